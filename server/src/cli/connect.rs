//! The connection flags of the subcommands that are clients. They are the same as etcdctl's.

use holdfast_net::tls::{Identity, Settings};

use super::usage_error;
use crate::config::{optional_path, syntax};

#[derive(Debug, clap::Args)]
pub(super) struct ConnectArgs {
    /// Comma-separated client endpoints
    #[arg(long, default_value = "127.0.0.1:2379")]
    endpoints: String,
    /// CA bundle to verify the servers with [default: the system's]
    #[arg(long)]
    cacert: Option<String>,
    /// Client certificate
    #[arg(long)]
    cert: Option<String>,
    /// Client key
    #[arg(long)]
    key: Option<String>,
}

impl ConnectArgs {
    /// Returns the endpoints as URLs, and the TLS settings if one of them uses TLS.
    pub(super) fn resolve(&self) -> Result<(Vec<String>, Option<Settings>), clap::Error> {
        let [authorities, certificate, key] = [&self.cacert, &self.cert, &self.key]
            .map(|path| path.as_deref().and_then(optional_path));
        let client_identity = match (certificate, key) {
            (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
            (None, None) => None,
            _ => return Err(usage_error("--cert and --key must be set together")),
        };
        // As in etcdctl, an endpoint without a scheme uses TLS if a certificate is given.
        let has_certificates = authorities.is_some() || client_identity.is_some();
        let default_scheme = if has_certificates { "https" } else { "http" };
        let urls = syntax::parse_list(&self.endpoints)
            .iter()
            .map(|endpoint| endpoint_url(endpoint, default_scheme))
            .collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            return Err(usage_error("--endpoints must name at least one address"));
        }
        let uses_tls = urls.iter().any(|url| url.starts_with("https:"));
        let settings = Settings {
            client_identity,
            ca_file: authorities,
            ..Settings::default()
        };
        Ok((urls, uses_tls.then_some(settings)))
    }
}

fn endpoint_url(endpoint: &str, default_scheme: &str) -> Result<String, clap::Error> {
    let (scheme, address) = match endpoint.split_once("://") {
        Some((scheme @ ("http" | "https"), address)) => (scheme, address),
        _ => (default_scheme, endpoint),
    };
    let address = address.trim_end_matches('/');
    let is_valid = address.parse::<http::uri::Authority>().is_ok_and(|parsed| {
        !parsed.host().is_empty() && parsed.port_u16().is_some() && !address.contains('@')
    });
    if !is_valid {
        return Err(usage_error(format!(
            "--endpoints: expected addresses such as 127.0.0.1:2379, found {endpoint:?}"
        )));
    }
    Ok(format!("{scheme}://{address}"))
}

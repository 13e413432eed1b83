//! The connection flags of the subcommands that are clients. They are the same as etcdctl's.

use std::path::PathBuf;

use holdfast_net::tls::{Identity, Settings};

use super::usage_error;
use crate::config::layout::Layout;
use crate::config::{Config, optional_path, syntax};

#[derive(Debug, clap::Args)]
pub(super) struct ConnectArgs {
    /// Comma-separated client endpoints [default: the member from init or join, or else 127.0.0.1:2379]
    #[arg(long)]
    endpoints: Option<String>,
    /// Use the endpoint and the certificates of the member that init or join created in this directory
    #[arg(long, conflicts_with_all = ["endpoints", "cacert", "cert", "key"])]
    data_dir: Option<PathBuf>,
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
    /// Returns the managed member to connect to, unless the flags name another endpoint.
    pub(super) fn local_member(&self) -> Option<Layout> {
        let flags = [&self.endpoints, &self.cacert, &self.cert, &self.key];
        let layout = Layout::find(self.data_dir.as_deref());
        (self.data_dir.is_some()
            || flags.iter().all(|flag| flag.is_none()) && layout.is_initialized())
        .then_some(layout)
    }

    /// Returns the endpoints as URLs, and the TLS settings if one of them uses TLS.
    pub(super) fn resolve(&self) -> Result<(Vec<String>, Option<Settings>), clap::Error> {
        if let Some(layout) = self.local_member() {
            if !layout.is_initialized() {
                return Err(usage_error(format!(
                    "--data-dir: cannot find {}; use --endpoints",
                    layout.config_file().display()
                )));
            }
            let mut urls = Config::from_data_dir(&layout)
                .map_err(usage_error)?
                .store
                .advertise_client_urls;
            urls.truncate(1);
            return Ok((urls, Some(layout.etcd_pki().client_settings("client"))));
        }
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
        let urls = syntax::parse_list(self.endpoints.as_deref().unwrap_or("127.0.0.1:2379"))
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

//! Resolves a cluster's endpoints and credentials from etcdctl's flags and environment variables.

use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use holdfast_proto::etcd::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio_rustls::rustls::ClientConfig;

use super::tls::TlsFiles;
use crate::args::{CLUSTER_HEADING, UsageError};
use crate::wire::{AdminClient, Endpoint};

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const DEFAULT_PORT: u16 = 2379;
/// Timeout for trying each address of a host name that resolves to several.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How to connect. The flags are etcdctl's, and fall back to its `ETCDCTL_*` variables.
// Not clap's `env`: a variable would then conflict with the flags for local servers.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = CLUSTER_HEADING)]
pub(crate) struct ConnectionArgs {
    /// Comma-separated client URLs; connections are spread over them (env: ETCDCTL_ENDPOINTS)
    #[arg(long, value_name = "URLS")]
    endpoints: Option<String>,
    /// CA bundle that verifies the servers' certificates (env: ETCDCTL_CACERT)
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// Client certificate (env: ETCDCTL_CERT)
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// Private key of the client certificate (env: ETCDCTL_KEY)
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Authenticate as NAME or NAME:PASSWORD (env: ETCDCTL_USER)
    #[arg(long)]
    user: Option<String>,
    /// Password, if --user has none (env: ETCDCTL_PASSWORD)
    #[arg(long)]
    password: Option<String>,
    /// Accept any server certificate (env: ETCDCTL_INSECURE_SKIP_TLS_VERIFY)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_skip_tls_verify: Option<bool>,
    /// Process IDs of the servers, if they run on this machine; adds their CPU time to the results
    #[arg(long, value_delimiter = ',')]
    pub(crate) pid: Option<Vec<u32>>,
}

impl ConnectionArgs {
    /// Returns `--endpoints`, or else `ETCDCTL_ENDPOINTS`.
    pub(crate) fn urls(&self) -> Option<String> {
        or_env(self.endpoints.as_ref(), "ENDPOINTS")
    }
}

/// Returns the value of a flag, or else of its etcdctl variable. An empty value counts as unset.
fn or_env(flag: Option<&impl ToString>, name: &str) -> Option<String> {
    let variable = || std::env::var(format!("ETCDCTL_{name}")).ok();
    let value = flag.map(ToString::to_string).or_else(variable);
    value.filter(|value| !value.is_empty())
}

/// Resolves `--endpoints`, else `ETCDCTL_ENDPOINTS`, else [`DEFAULT_ENDPOINT`]. If a user is configured, authenticates
/// and attaches the token to each endpoint.
pub(crate) fn endpoints(args: &ConnectionArgs) -> Result<Vec<Endpoint>> {
    let files = TlsFiles {
        ca: or_env(args.cacert.as_ref(), "CACERT"),
        certificate: or_env(args.cert.as_ref(), "CERT"),
        key: or_env(args.key.as_ref(), "KEY"),
        skip_verify: or_env(
            args.insecure_skip_tls_verify.as_ref(),
            "INSECURE_SKIP_TLS_VERIFY",
        )
        .as_deref()
            == Some("true"),
    };
    let urls = args.urls();
    let urls = urls.as_deref().unwrap_or(DEFAULT_ENDPOINT).split(',');
    let urls: Vec<Url<'_>> = urls.map(Url::parse).collect::<Result<_>>()?;
    let uses_tls = |url: &Url<'_>| url.has_tls.unwrap_or(files.is_configured());
    let tls: Option<&'static Arc<ClientConfig>> = if urls.iter().any(uses_tls) {
        // Leaked on purpose: it is needed until the process exits.
        Some(Box::leak(Box::new(Arc::new(files.load()?))))
    } else {
        None
    };
    let endpoints = urls
        .iter()
        .map(|url| url.endpoint(tls.filter(|_| uses_tls(url))));
    let mut endpoints: Vec<Endpoint> = endpoints.collect::<Result<_>>()?;
    if let Some(token) = authenticate(args, endpoints[0])? {
        for endpoint in &mut endpoints {
            endpoint.token = Some(token);
        }
    }
    Ok(endpoints)
}

/// Returns a token for the configured user, or `None` if there is no user or authentication is disabled.
fn authenticate(args: &ConnectionArgs, endpoint: Endpoint) -> Result<Option<&'static str>> {
    let Some(user) = or_env(args.user.as_ref(), "USER") else {
        return Ok(None);
    };
    let (name, password) = match user.split_once(':') {
        Some((name, password)) => (name, Some(password.to_owned())),
        None => (user.as_str(), or_env(args.password.as_ref(), "PASSWORD")),
    };
    if name.is_empty() {
        return Err(UsageError("--user: the name before the colon is missing".to_owned()).into());
    }
    let password = password.ok_or_else(|| {
        let options = "--user name:password, --password or ETCDCTL_PASSWORD";
        UsageError(format!(
            "--user {name}: the password is missing; set it with {options}"
        ))
    })?;
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password,
    };
    let path = "/etcdserverpb.Auth/Authenticate";
    let response: Result<AuthenticateResponse> = AdminClient::new(endpoint)?.fetch(path, &request);
    match response {
        Ok(response) => Ok(Some(response.token.leak())),
        Err(error) if format!("{error:#}").contains("authentication is not enabled") => Ok(None),
        Err(error) => Err(error).with_context(|| format!("authenticating as {name}")),
    }
}

/// A parsed but unresolved endpoint URL.
#[derive(Debug, PartialEq, Eq)]
struct Url<'a> {
    /// `None` if the URL has no scheme.
    has_tls: Option<bool>,
    host: &'a str,
    port: u16,
}

impl<'a> Url<'a> {
    fn parse(input: &'a str) -> Result<Url<'a>> {
        let input = input.trim();
        let invalid = |reason: &str| UsageError(format!("--endpoints: `{input}` {reason}"));
        let (has_tls, rest) = match input.split_once("://") {
            Some(("https", rest)) => (Some(true), rest),
            Some(("http", rest)) => (Some(false), rest),
            Some((scheme, _)) => {
                let reason = format!("has the unsupported scheme {scheme}://");
                return Err(invalid(&reason).into());
            }
            None => (None, input),
        };
        let rest = rest.trim_end_matches('/');
        // IPv6 addresses contain colons too, and are enclosed in brackets.
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => {
                let port = port.parse();
                (host, port.map_err(|_| invalid("has no valid port"))?)
            }
            _ => (rest, DEFAULT_PORT),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(invalid("has no host").into());
        }
        Ok(Url {
            has_tls,
            host,
            port,
        })
    }

    fn endpoint(&self, tls: Option<&'static Arc<ClientConfig>>) -> Result<Endpoint> {
        let (host, port) = (self.host, self.port);
        let addresses = (host, port).to_socket_addrs();
        let addresses: Vec<SocketAddr> = addresses
            .with_context(|| format!("resolving {host}"))?
            .collect();
        // `localhost` also resolves to an IPv6 address, on which few servers listen.
        let is_reachable = |address: &&SocketAddr| {
            addresses.len() == 1 || TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()
        };
        let address = addresses.iter().find(is_reachable).or(addresses.first());
        let is_host_name = host.parse::<IpAddr>().is_err();
        Ok(Endpoint {
            address: *address.with_context(|| format!("{host} has no address"))?,
            host: is_host_name.then(|| &*host.to_owned().leak()),
            tls,
            token: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Url;

    #[test]
    fn endpoints_are_parsed_as_in_etcdctl() {
        let parse = |input| {
            let url = Url::parse(input).map_err(|error| error.to_string())?;
            Ok::<_, String>((url.has_tls, url.host, url.port))
        };
        assert_eq!(
            parse("https://10.0.0.1:2379"),
            Ok((Some(true), "10.0.0.1", 2379))
        );
        assert_eq!(
            parse(" http://etcd-0.etcd:1/"),
            Ok((Some(false), "etcd-0.etcd", 1))
        );
        assert_eq!(parse("[::1]:12379"), Ok((None, "::1", 12379)));
        assert_eq!(parse("https://[::1]"), Ok((Some(true), "::1", 2379)));
        assert_eq!(parse("localhost"), Ok((None, "localhost", 2379)));
        assert!(parse("unix:///run/etcd").unwrap_err().contains("unix://"));
        assert!(parse("10.0.0.1:x").unwrap_err().contains("no valid port"));
        assert!(parse("").unwrap_err().contains("has no host"));
    }
}

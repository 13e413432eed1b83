//! A server address and the credentials for it.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// An address with its TLS configuration and token. It is `Copy` because every connection and method needs one, so the
/// referenced data is leaked. A run has only a few endpoints.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// The host name, unless the address was given as an IP address.
    pub(crate) host: Option<&'static str>,
    /// The client TLS configuration, if the endpoint uses TLS.
    pub(crate) tls: Option<&'static Arc<ClientConfig>>,
    /// The auth token, if authentication is enabled.
    pub(crate) token: Option<&'static str>,
}

impl Endpoint {
    /// Returns the URL.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        match self.host {
            Some(host) => format!("{scheme}://{host}:{}", self.address.port()),
            None => format!("{scheme}://{}", self.address),
        }
    }

    /// Returns the name to verify the server's certificate against.
    pub(super) fn server_name(&self) -> Result<ServerName<'static>> {
        match self.host {
            Some(host) => {
                ServerName::try_from(host).with_context(|| format!("invalid server name {host}"))
            }
            None => Ok(self.address.ip().into()),
        }
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Endpoint {
        Endpoint {
            address,
            host: None,
            tls: None,
            token: None,
        }
    }
}

//! Connection options: endpoints, TLS, credentials and timeouts.

use std::fmt;
use std::time::Duration;

use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::error::{Error, ErrorKind};

/// The HTTP/2 stream window. It is large, so that a big list does not stall on window updates.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The HTTP/2 connection window, at the protocol's maximum. With a small window, a few unread watches would block
/// everything else on the connection, including lease keep-alives.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

/// Longer timeouts could overflow a deadline.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Options for connecting to a cluster.
///
/// ```no_run
/// use std::time::Duration;
/// use holdfast_client::Options;
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let options = Options::new()
///     .ca_certificate(tokio::fs::read("ca.crt").await?)
///     .password("ann", "secret")
///     .request_timeout(Duration::from_secs(5));
/// let client = options.connect(["https://10.0.0.1:2379", "https://10.0.0.2:2379"]).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Options {
    tls: Tls,
    pub(crate) credentials: Credentials,
    connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    keep_alive: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            tls: Tls::default(),
            credentials: Credentials::None,
            connect_timeout: Duration::from_secs(3),
            request_timeout: Duration::from_secs(10),
            keep_alive: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// Returns the default options.
    pub fn new() -> Options {
        Options::default()
    }

    /// Trusts this CA (PEM) instead of the system's trust store. Endpoints without a scheme then use `https`.
    pub fn ca_certificate(mut self, pem: impl Into<Vec<u8>>) -> Options {
        self.tls.ca = pem.into();
        self
    }

    /// Sets the client certificate and its private key (PEM), for mutual TLS.
    pub fn identity(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Options {
        self.tls.certificate = certificate.into();
        self.tls.key = key.into();
        self
    }

    /// Authenticates with a user name and password, and again whenever the token expires.
    pub fn password(mut self, name: impl Into<String>, password: impl Into<String>) -> Options {
        self.credentials = Credentials::password(name, password);
        self
    }

    /// Authenticates with a token, which the client does not renew.
    pub fn token(mut self, token: impl Into<String>) -> Options {
        self.credentials = Credentials::Token(token.into());
        self
    }

    /// Sets the timeout for connecting and reconnecting. The default is 3 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Options {
        self.connect_timeout = timeout.min(MAX_TIMEOUT);
        self
    }

    /// Sets the timeout for a request, including retries. The default is 10 s, longer than the server's 7 s write
    /// timeout, so that the more specific error comes from the server.
    pub fn request_timeout(mut self, timeout: Duration) -> Options {
        self.request_timeout = timeout.min(MAX_TIMEOUT);
        self
    }

    /// Sets the HTTP/2 keep-alive interval. A connection with active streams is pinged after receiving nothing for this
    /// long, and closed if the ping is not acknowledged within half that time. This lets a watch fail over from a host
    /// that has lost power. The default is 10 s. etcd closes connections that ping more often than every 5 s.
    pub fn keep_alive(mut self, interval: Duration) -> Options {
        self.keep_alive = interval.min(MAX_TIMEOUT);
        self
    }

    /// Builds the transport configuration for one endpoint. Blocks while it loads the system's trust store.
    pub(crate) fn transport(&self, endpoint: &str) -> Result<Endpoint, Error> {
        let url = self.url(endpoint);
        let is_secure = url.starts_with("https:");
        let transport = Endpoint::from_shared(url).and_then(|transport| {
            if is_secure {
                transport.tls_config(self.tls.config().timeout(self.connect_timeout))
            } else {
                Ok(transport)
            }
        });
        let transport = transport.map_err(|error| {
            let message = format!("invalid endpoint {endpoint:?} or TLS configuration");
            Error::new(ErrorKind::Config, message).with_source(error)
        })?;
        Ok(transport
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(self.keep_alive)
            .keep_alive_timeout(self.keep_alive / 2))
    }

    /// Adds a scheme to an endpoint that has none: `https` if TLS is configured, otherwise `http`.
    fn url(&self, endpoint: &str) -> String {
        if endpoint.contains("://") {
            endpoint.to_owned()
        } else if self.tls == Tls::default() {
            format!("http://{endpoint}")
        } else {
            format!("https://{endpoint}")
        }
    }
}

/// TLS certificates in PEM format, as used by etcdctl.
#[derive(Clone, Default, PartialEq, Eq)]
struct Tls {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
}

impl fmt::Debug for Tls {
    /// Omits all fields, because certificate files often contain the private key too.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    fn config(&self) -> ClientTlsConfig {
        let config = if self.ca.is_empty() {
            ClientTlsConfig::new().with_native_roots()
        } else {
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&self.ca))
        };
        if self.certificate.is_empty() {
            return config;
        }
        config.identity(Identity::from_pem(&self.certificate, &self.key))
    }
}

/// The credentials of a client. None are needed if a client certificate identifies the user.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Credentials {
    #[default]
    None,
    Password {
        name: String,
        password: String,
    },
    Token(String),
}

impl Credentials {
    pub(crate) fn password(name: impl Into<String>, password: impl Into<String>) -> Credentials {
        Credentials::Password {
            name: name.into(),
            password: password.into(),
        }
    }
}

impl fmt::Debug for Credentials {
    /// Omits passwords and tokens.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Credentials::None => f.write_str("None"),
            Credentials::Password { name, .. } => write!(f, "Password({name:?})"),
            Credentials::Token(_) => f.write_str("Token"),
        }
    }
}

/// The endpoints of a cluster's members: `host:port`, `http://host:port`, or `https://host:port` for TLS. Converts from
/// a list, or from a comma-separated string as in etcdctl.
///
/// ```
/// use holdfast_client::Endpoints;
///
/// let from_string = Endpoints::from("10.0.0.1:2379, 10.0.0.2:2379");
/// assert_eq!(from_string, Endpoints::from(["10.0.0.1:2379", "10.0.0.2:2379"]));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints(pub(crate) Vec<String>);

impl From<&str> for Endpoints {
    fn from(text: &str) -> Endpoints {
        let parts = text.split(',').map(str::trim);
        let parts = parts.filter(|part| !part.is_empty());
        Endpoints(parts.map(str::to_owned).collect())
    }
}

impl From<String> for Endpoints {
    fn from(text: String) -> Endpoints {
        text.as_str().into()
    }
}

impl From<&String> for Endpoints {
    fn from(text: &String) -> Endpoints {
        text.as_str().into()
    }
}

impl<T: AsRef<str>> From<&[T]> for Endpoints {
    fn from(list: &[T]) -> Endpoints {
        Endpoints(
            list.iter()
                .map(|endpoint| endpoint.as_ref().to_owned())
                .collect(),
        )
    }
}

impl<T: AsRef<str>, const N: usize> From<[T; N]> for Endpoints {
    fn from(list: [T; N]) -> Endpoints {
        list.as_slice().into()
    }
}

impl<T: AsRef<str>> From<Vec<T>> for Endpoints {
    fn from(list: Vec<T>) -> Endpoints {
        list.as_slice().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_secrets() {
        let options = Options::new()
            .identity("SECRET", "SECRET")
            .password("ann", "SECRET");
        let printed = format!("{options:?} {:?}", Credentials::Token("SECRET".to_owned()));
        assert!(
            printed.contains("ann") && !printed.contains("SECRET"),
            "{printed}"
        );
    }

    #[test]
    fn scheme_defaults_to_https_with_tls_options() {
        let open = Options::default();
        assert_eq!(open.url("a:1"), "http://a:1");
        let secure = Options::new().ca_certificate("certificate");
        assert_eq!(secure.url("a:1"), "https://a:1");
        assert_eq!(secure.url("http://a:1"), "http://a:1");
    }

    #[test]
    fn invalid_endpoint_is_a_config_error() {
        let error = Options::default().transport("not an address");
        assert_eq!(error.unwrap_err().kind(), ErrorKind::Config);
    }
}

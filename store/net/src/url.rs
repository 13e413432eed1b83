//! Listen and advertise URLs, validated as in etcd.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The address that a listener binds: an IP address and port, or a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenUrl {
    text: String,
    address: SocketAddr,
    path: Option<PathBuf>,
    is_secure: bool,
}

impl ListenUrl {
    /// Parses `http://IP:port`, `http://localhost:port`, the same with `https`, `unix:path` or `unixs:path`. As in
    /// etcd, other host names are rejected, because they may resolve differently after a restart.
    pub fn parse(text: &str) -> Result<Self, String> {
        match unix_path(text) {
            None => Self::parse_tcp(text),
            Some(path) if path.as_os_str().is_empty() => {
                Err(format!("{text}: the socket path is missing"))
            }
            Some(path) => Ok(Self {
                text: text.to_owned(),
                address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
                path: Some(path.to_owned()),
                is_secure: text.starts_with("unixs:"),
            }),
        }
    }

    /// Like [`ListenUrl::parse`], but rejects Unix sockets: peers connect by host and port.
    pub fn parse_tcp(text: &str) -> Result<Self, String> {
        let (scheme, rest) = split_scheme(text)?;
        let (host, port) = host_and_port(rest, text)?;
        let ip = match host {
            "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            _ => host
                .parse()
                .map_err(|_| format!("expected IP in URL for binding ({text})"))?,
        };
        Ok(Self {
            text: text.to_owned(),
            address: SocketAddr::new(ip, port),
            path: None,
            is_secure: scheme == "https",
        })
    }

    /// Parses an `http` or `https` URL. Without TLS, only loopback addresses are accepted.
    pub fn parse_api(text: &str) -> Result<Self, String> {
        let url = Self::parse_tcp(text)?;
        if !url.is_secure && !url.address.ip().is_loopback() {
            return Err(format!(
                "{text}: the Kubernetes API is served without TLS on loopback addresses only; use https"
            ));
        }
        Ok(url)
    }

    /// Returns whether the URL uses TLS.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// Returns the address to bind. For a Unix socket, this is loopback with port 0.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the path of a Unix socket.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Returns the socket path of a `unix` or `unixs` URL. As in etcd, everything after `unix://` is taken literally.
pub fn unix_path(text: &str) -> Option<&Path> {
    let name = text
        .strip_prefix("unix:")
        .or_else(|| text.strip_prefix("unixs:"))?;
    Some(Path::new(name.strip_prefix("//").unwrap_or(name)))
}

/// Returns the host, without brackets, and the port of an `http` or `https` URL.
pub fn parse_host_port(text: &str) -> Result<(&str, u16), String> {
    let (_, rest) = split_scheme(text)?;
    host_and_port(rest, text)
}

/// Validates an advertised client URL: any host with a port and no path, or a Unix socket.
pub fn check_client(text: &str) -> Result<(), String> {
    match unix_path(text) {
        Some(_) => Ok(()),
        None => parse_host_port(text).map(drop),
    }
}

/// Returns whether two advertised URLs are equivalent, without DNS resolution.
pub fn is_same(a: &str, b: &str) -> bool {
    let plain = |text: &str| text.to_lowercase().replace("//localhost:", "//127.0.0.1:");
    plain(a) == plain(b)
}

/// Validates a peer URL: any host with a port and no path.
pub fn check_peer(text: &str) -> Result<(), String> {
    if text.contains(|letter: char| letter.is_whitespace() || letter.is_control()) {
        return Err(format!("URL must not contain white space: {text}"));
    }
    parse_host_port(text).map(drop)
}

/// Splits a TCP URL into its scheme and the rest.
fn split_scheme(text: &str) -> Result<(&str, &str), String> {
    match text.split_once("://") {
        Some((scheme @ ("http" | "https"), rest)) => Ok((scheme, rest)),
        _ if unix_path(text).is_some() => Err(format!(
            "{text}: unix sockets are for clients only; use http or https"
        )),
        _ => Err(format!(
            "URL scheme must be http, https, unix, or unixs: {text}"
        )),
    }
}

/// Parses the part of `text` that follows the scheme.
fn host_and_port<'a>(rest: &'a str, text: &str) -> Result<(&'a str, u16), String> {
    if rest.contains(['/', '?', '#']) {
        return Err(format!("URL must not contain a path: {text}"));
    }
    let no_port = || format!(r#"URL address does not have the form "host:port": {text}"#);
    let (host, port) = rest.rsplit_once(':').ok_or_else(no_port)?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']').ok_or_else(no_port)?,
        None if host.contains(':') => return Err(no_port()),
        None => host,
    };
    Ok((host, port.parse().map_err(|_| no_port())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_addresses_need_an_ip_or_localhost_and_a_port() {
        let good = [
            ("http://localhost:2379", "127.0.0.1:2379"),
            ("http://0.0.0.0:0", "0.0.0.0:0"),
            ("http://[::1]:2379", "[::1]:2379"),
            ("https://127.0.0.1:2379", "127.0.0.1:2379"),
        ];
        for (text, address) in good {
            let url = ListenUrl::parse(text).unwrap();
            assert_eq!(url.address().to_string(), address);
            assert_eq!(url.is_secure(), text.starts_with("https"));
        }
        let bad = [
            (
                "http://example.com:2379",
                "expected IP in URL for binding (http://example.com:2379)",
            ),
            (
                "http://127.0.0.1",
                r#"URL address does not have the form "host:port": http://127.0.0.1"#,
            ),
            (
                "http://::1:2379",
                r#"URL address does not have the form "host:port": http://::1:2379"#,
            ),
            (
                "http://127.0.0.1:70000",
                r#"URL address does not have the form "host:port": http://127.0.0.1:70000"#,
            ),
            (
                "http://127.0.0.1:2379/",
                "URL must not contain a path: http://127.0.0.1:2379/",
            ),
            (
                "127.0.0.1:2379",
                "URL scheme must be http, https, unix, or unixs: 127.0.0.1:2379",
            ),
            (
                "ftp://127.0.0.1:2379",
                "URL scheme must be http, https, unix, or unixs: ftp://127.0.0.1:2379",
            ),
            ("unix://", "unix://: the socket path is missing"),
        ];
        for (text, message) in bad {
            assert_eq!(ListenUrl::parse(text).unwrap_err(), message);
        }
    }

    #[test]
    fn unix_sockets_are_named_as_in_etcd() {
        for (text, path, is_secure) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock", false),
            ("unix:/run/etcd.sock", "/run/etcd.sock", false),
            ("unixs://localhost:2379", "localhost:2379", true),
        ] {
            let url = ListenUrl::parse(text).unwrap();
            assert_eq!(url.path(), Some(Path::new(path)));
            assert_eq!(url.is_secure(), is_secure);
            assert!(url.address().ip().is_loopback());
            assert_eq!(check_client(text), Ok(()));
            assert!(
                ListenUrl::parse_tcp(text)
                    .unwrap_err()
                    .contains("clients only")
            );
        }
    }

    #[test]
    fn peer_urls_need_a_host_and_a_port() {
        for good in [
            "http://a:1",
            "https://example.com:2380",
            "http://10.0.0.1:65535",
            "https://[fe80::1]:2380",
        ] {
            assert_eq!(check_peer(good), Ok(()));
        }
        for bad in [
            "",
            "a:1",
            "//a:1",
            "http://a",
            "http://a:",
            "http://a:65536",
            "http://a:x",
            "http://a:1/",
            "http://a:1?x",
            "http://a b:1",
            "http://fe80::1:2380",
            "ftp://a:1",
            "unix://a:1",
        ] {
            assert!(check_peer(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn localhost_and_127_0_0_1_are_the_same_address() {
        assert!(is_same("http://localhost:2380", "http://127.0.0.1:2380"));
        assert!(!is_same("http://localhost:2380", "http://127.0.0.1:2381"));
    }
}

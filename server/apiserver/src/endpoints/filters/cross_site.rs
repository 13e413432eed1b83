//! Rejects cross-site requests. A browser sends them to any address that it can reach, with the client certificate that
//! its user once selected.

use std::net::IpAddr;

use holdfast_machinery::meta::status::{Reason, Status};
use http::header::{HOST, ORIGIN};
use http::{Method, Request};

/// Rejects a request that a page of another site caused a browser to send. Other clients send none of these headers.
///
/// On the insecure port, `Host` must be an IP address or `localhost`. This prevents DNS rebinding, in which an attacker
/// points a name at this machine to give a page the same origin.
pub(crate) fn check<B>(request: &Request<B>, is_insecure: bool) -> Result<(), Status> {
    let header = |name: &str| {
        let value = request.headers().get(name)?;
        Some(value.to_str().unwrap_or_default())
    };
    let host = request.uri().authority().map(http::uri::Authority::as_str);
    let host = host.or_else(|| header(HOST.as_str())).unwrap_or_default();
    let site = header("sec-fetch-site").unwrap_or("none");
    // The user followed a link. Only the user sees the response, not the other page.
    let is_navigation = *request.method() == Method::GET
        && header("sec-fetch-mode") == Some("navigate")
        && header("sec-fetch-dest") == Some("document");
    if !matches!(site, "none" | "same-origin") && !is_navigation {
        return Err(forbidden(
            "the request comes from a web page of another site",
        ));
    }
    // Some WebSocket libraries always send an origin. A page cannot change the user agent of a WebSocket.
    let is_library = header("upgrade").is_some()
        && header("user-agent").is_none_or(|agent| !agent.starts_with("Mozilla/"));
    if let Some(origin) = header(ORIGIN.as_str()).filter(|_| !is_library)
        && origin.split_once("://").is_none_or(|(_, at)| at != host)
    {
        return Err(forbidden(&format!(
            "the request comes from a web page of {origin}"
        )));
    }
    if is_insecure && !is_ip_or_localhost(host) {
        return Err(forbidden(&format!(
            "{host} is neither an IP address nor localhost, and this port does not authenticate clients"
        )));
    }
    Ok(())
}

fn is_ip_or_localhost(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let address = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    name.is_empty()
        || name.eq_ignore_ascii_case("localhost")
        || address.unwrap_or(name).parse::<IpAddr>().is_ok()
}

fn forbidden(message: &str) -> Status {
    Status::new(Reason::Forbidden, format!("forbidden: {message}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(method: &str, headers: &[(&str, &str)], is_insecure: bool) -> bool {
        let mut request = Request::builder().method(method).uri("/api/v1/namespaces");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        check(&request.body(()).unwrap(), is_insecure).is_ok()
    }

    #[test]
    fn non_browser_and_same_origin_requests_are_allowed() {
        for host in [
            "127.0.0.1:8001",
            "[::1]:8001",
            "localhost:8001",
            "localhost",
        ] {
            assert!(is_allowed("POST", &[("host", host)], true), "{host}");
        }
        assert!(is_allowed(
            "GET",
            &[("host", "127.0.0.1:8001"), ("sec-fetch-site", "none")],
            true
        ));
        let own = [
            ("host", "127.0.0.1:8001"),
            ("sec-fetch-site", "same-origin"),
            ("origin", "http://127.0.0.1:8001"),
        ];
        assert!(is_allowed("POST", &own, true));
        assert!(is_allowed(
            "POST",
            &[("host", "kubernetes.default.svc")],
            false
        ));
    }

    #[test]
    fn cross_site_requests_are_rejected() {
        let here = ("host", "127.0.0.1:8001");
        for site in ["cross-site", "same-site", "new"] {
            for is_insecure in [true, false] {
                assert!(!is_allowed(
                    "POST",
                    &[here, ("sec-fetch-site", site)],
                    is_insecure
                ));
                assert!(!is_allowed(
                    "GET",
                    &[here, ("sec-fetch-site", site)],
                    is_insecure
                ));
            }
        }
        for origin in [
            "http://evil.example",
            "null",
            "http://127.0.0.1:8002",
            "127.0.0.1:8001",
        ] {
            assert!(
                !is_allowed("POST", &[here, ("origin", origin)], true),
                "{origin}"
            );
        }
    }

    #[test]
    fn a_link_from_another_site_may_be_opened_but_not_in_a_frame() {
        let link = |dest| {
            [
                ("host", "127.0.0.1:8001"),
                ("sec-fetch-site", "cross-site"),
                ("sec-fetch-mode", "navigate"),
                ("sec-fetch-dest", dest),
            ]
        };
        assert!(is_allowed("GET", &link("document"), true));
        assert!(!is_allowed("GET", &link("iframe"), true));
        assert!(!is_allowed("POST", &link("document"), true));
    }

    #[test]
    fn insecure_port_rejects_other_host_names() {
        for host in [
            "evil.example:8001",
            "localhost.evil.example",
            "127.0.0.1.nip.io:8001",
        ] {
            assert!(!is_allowed("GET", &[("host", host)], true), "{host}");
        }
    }
}

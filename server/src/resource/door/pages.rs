//! Keeps out requests of foreign web pages. A browser sends them to any address that it can reach, and shows the
//! certificate that its user chose once.

use std::net::IpAddr;

use holdfast_machinery::meta::status::{Reason, Status};
use http::header::{HOST, ORIGIN};
use http::{Method, Request};

/// Refuses a request that a foreign web page made a browser send. Other programs send none of these headers.
///
/// On a port that asks for no certificate, `Host` must be an address or `localhost`. Anybody who owns another name
/// could point it to this machine, and then their page would have the same origin.
pub(crate) fn admit<B>(request: &Request<B>, is_open: bool) -> Result<(), Status> {
    let header = |name: &str| {
        let value = request.headers().get(name)?;
        Some(value.to_str().unwrap_or_default())
    };
    let host = request.uri().authority().map(http::uri::Authority::as_str);
    let host = host.or_else(|| header(HOST.as_str())).unwrap_or_default();
    let site = header("sec-fetch-site").unwrap_or("none");
    // The user followed a link: only the user sees the answer, not the other page.
    let is_followed = *request.method() == Method::GET
        && header("sec-fetch-mode") == Some("navigate")
        && header("sec-fetch-dest") == Some("document");
    if !matches!(site, "none" | "same-origin") && !is_followed {
        return Err(refused("the request comes from a web page of another site"));
    }
    if let Some(origin) = header(ORIGIN.as_str())
        && origin.split_once("://").is_none_or(|(_, at)| at != host)
    {
        return Err(refused(&format!(
            "the request comes from a web page of {origin}"
        )));
    }
    if is_open && !is_of_this_machine(host) {
        return Err(refused(&format!(
            "{host} is neither an IP address nor localhost, and this port does not ask for certificates"
        )));
    }
    Ok(())
}

fn is_of_this_machine(host: &str) -> bool {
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

fn refused(why: &str) -> Status {
    Status::new(Reason::Forbidden, format!("forbidden: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(method: &str, headers: &[(&str, &str)], is_open: bool) -> bool {
        let mut request = Request::builder().method(method).uri("/api/v1/namespaces");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        admit(&request.body(()).unwrap(), is_open).is_ok()
    }

    #[test]
    fn requests_of_programs_and_of_the_servers_own_page_are_allowed() {
        for host in [
            "127.0.0.1:8001",
            "[::1]:8001",
            "localhost:8001",
            "localhost",
        ] {
            assert!(is_admitted("POST", &[("host", host)], true), "{host}");
        }
        assert!(is_admitted(
            "GET",
            &[("host", "127.0.0.1:8001"), ("sec-fetch-site", "none")],
            true
        ));
        let own = [
            ("host", "127.0.0.1:8001"),
            ("sec-fetch-site", "same-origin"),
            ("origin", "http://127.0.0.1:8001"),
        ];
        assert!(is_admitted("POST", &own, true));
        assert!(is_admitted(
            "POST",
            &[("host", "kubernetes.default.svc")],
            false
        ));
    }

    #[test]
    fn requests_from_pages_of_other_sites_are_refused() {
        let here = ("host", "127.0.0.1:8001");
        for site in ["cross-site", "same-site", "new"] {
            for is_open in [true, false] {
                assert!(!is_admitted(
                    "POST",
                    &[here, ("sec-fetch-site", site)],
                    is_open
                ));
                assert!(!is_admitted(
                    "GET",
                    &[here, ("sec-fetch-site", site)],
                    is_open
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
                !is_admitted("POST", &[here, ("origin", origin)], true),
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
        assert!(is_admitted("GET", &link("document"), true));
        assert!(!is_admitted("GET", &link("iframe"), true));
        assert!(!is_admitted("POST", &link("document"), true));
    }

    #[test]
    fn an_open_port_refuses_foreign_host_names() {
        for host in [
            "evil.example:8001",
            "localhost.evil.example",
            "127.0.0.1.nip.io:8001",
        ] {
            assert!(!is_admitted("GET", &[("host", host)], true), "{host}");
        }
    }
}

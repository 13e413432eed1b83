//! HTTP access control: the host whitelist and CORS.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    HeaderMap, HeaderValue, ORIGIN,
};
use http::{Request, Response};

/// Enforces `--cors` and `--host-whitelist`.
#[derive(Clone, Debug)]
pub struct AccessController {
    origins: Allowed,
    hosts: Allowed,
}

#[derive(Clone, Debug)]
enum Allowed {
    All,
    Only(Vec<String>),
}

impl Allowed {
    fn new(list: &[String]) -> Self {
        if list.iter().any(|entry| entry == "*") {
            Self::All
        } else {
            Self::Only(list.to_vec())
        }
    }

    fn contains(&self, entry: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(list) => list.iter().any(|allowed| allowed == entry),
        }
    }
}

impl AccessController {
    /// Allows the given origins and host names. `*` allows all.
    ///
    /// As in etcd, an empty host list allows all hosts. An empty origin list allows no origin, because any web page
    /// that a user opens could otherwise write to the store.
    pub fn new(origins: &[String], hosts: &[String]) -> Self {
        Self {
            origins: Allowed::new(origins),
            hosts: match hosts {
                [] => Allowed::All,
                hosts => Allowed::new(hosts),
            },
        }
    }

    /// Returns the request's host name if it is not allowed.
    pub(super) fn disallowed_host<'a, B>(&self, request: &'a Request<B>) -> Option<&'a str> {
        let host = host_name(request);
        (!self.hosts.contains(host)).then_some(host)
    }

    /// Returns the request's origin if it is not allowed. Browsers send `Origin` with every POST, even after DNS
    /// rebinding. Other clients do not send it.
    pub(super) fn disallowed_origin<'a>(&self, request_headers: &'a HeaderMap) -> Option<&'a str> {
        let origin = request_headers.get(ORIGIN)?.to_str().unwrap_or_default();
        (!self.origins.contains(origin)).then_some(origin)
    }

    /// Adds CORS headers to `response` if the request's origin is allowed.
    pub(super) fn add_cors_headers<B>(
        &self,
        request_headers: &HeaderMap,
        response: &mut Response<B>,
    ) {
        let origin = match &self.origins {
            Allowed::All => HeaderValue::from_static("*"),
            only @ Allowed::Only(_) => match request_headers.get(ORIGIN) {
                Some(origin) if origin.to_str().is_ok_and(|text| only.contains(text)) => {
                    origin.clone()
                }
                _ => return,
            },
        };
        let headers = response.headers_mut();
        headers.insert(
            ACCESS_CONTROL_ALLOW_METHODS,
            HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
        );
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(
            ACCESS_CONTROL_ALLOW_HEADERS,
            HeaderValue::from_static("accept, content-type, authorization"),
        );
    }
}

/// Returns the host name without the port. An IPv6 address that is followed by a port loses its brackets.
fn host_name<B>(request: &Request<B>) -> &str {
    let given = request.headers().get(HOST);
    let host = match (given.map(HeaderValue::to_str), request.uri().authority()) {
        (Some(Ok(host)), _) => host,
        (_, Some(authority)) => authority.as_str(),
        _ => return "",
    };
    match host.rsplit_once(':') {
        // Without a port, the brackets stay, as in etcd.
        _ if host.ends_with(']') => host,
        Some((name, _)) if name.starts_with('[') => {
            name.trim_start_matches('[').trim_end_matches(']')
        }
        Some((name, _)) if !name.contains(':') => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn a_host_name_is_compared_without_its_port() {
        let access = AccessController::new(&[], &list(&["example.com", "::1"]));
        let table = [
            ("example.com", None),
            ("example.com:2379", None),
            ("[::1]:2379", None),
            ("evil.com:2379", Some("evil.com")),
            ("a.example.com", Some("a.example.com")),
        ];
        for (host, disallowed) in table {
            let request = Request::get("/version")
                .header(HOST, host)
                .body(())
                .unwrap();
            assert_eq!(access.disallowed_host(&request), disallowed, "{host}");
        }
        let request = Request::get("http://evil.com/version").body(()).unwrap();
        assert_eq!(access.disallowed_host(&request), Some("evil.com"), "HTTP/2");
        let all = AccessController::new(&[], &list(&["example.com", "*"]));
        assert_eq!(all.disallowed_host(&request), None);
    }

    #[test]
    fn cors_headers_are_set_only_for_allowed_origins() {
        let allow_origin = |origins: &[&str], origin: &'static str| {
            let mut request_headers = HeaderMap::new();
            request_headers.insert(ORIGIN, HeaderValue::from_static(origin));
            let mut response = Response::new(());
            AccessController::new(&list(origins), &[])
                .add_cors_headers(&request_headers, &mut response);
            let allow_origin = response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN);
            allow_origin.map(|value| value.to_str().unwrap().to_owned())
        };
        assert_eq!(allow_origin(&["*"], "http://a").as_deref(), Some("*"));
        assert_eq!(allow_origin(&[], "http://a"), None);
        assert_eq!(
            allow_origin(&["http://a"], "http://a").as_deref(),
            Some("http://a")
        );
        assert_eq!(allow_origin(&["http://a"], "http://b"), None);
    }
}

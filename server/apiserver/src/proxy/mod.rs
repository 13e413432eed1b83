//! Forwards requests to kubelets, pods and extension API servers. Responses are streamed, and upgraded connections are
//! passed through without interpreting their protocol.

pub(crate) mod rewrite;
pub(crate) mod websocket;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_net::body::Body;
use holdfast_net::http_client::HttpClient;
use holdfast_net::tls::{Settings, Tls};
use http::header::{self, HeaderName};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;

use crate::options::ProxyOptions;

/// How long a backend may take to send the headers of its response.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// The headers that describe one connection.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The prefix of a WebSocket subprotocol that carries a token.
const BEARER_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

/// The clients for nodes and pods. Their addresses come from objects that kubelets write, and are not trusted.
pub(crate) struct Clients {
    pub(crate) kubelet: HttpClient,
    /// For `insecureSkipTLSVerifyBackend`.
    pub(crate) unverified_kubelet: HttpClient,
    /// Has no client certificate. As upstream, it does not verify the server: a pod has no certificate for its IP.
    pub(crate) workload: HttpClient,
}

impl Clients {
    pub(crate) fn open(options: &ProxyOptions) -> Result<Self, String> {
        let is_allowed = match options.allows_loopback {
            true => |address: IpAddr| address.is_loopback() || is_routable(address),
            false => is_routable,
        };
        let open = |flags: &str, settings: Settings| {
            let settings = Settings {
                is_http_1: true,
                insecure_skip_verify: settings.ca_file.is_none(),
                ..settings
            };
            Tls::open(settings).map_err(|error| format!("{flags}: {error}"))
        };
        let client = |tls: Arc<Tls>| HttpClient::for_any_host(tls, is_allowed);
        let kubelet = Settings {
            client_identity: options.kubelet_identity.clone(),
            ..Settings::default()
        };
        // Extension API servers get their clients later, but a bad file must be reported now.
        open(
            "--proxy-client-*",
            Settings {
                client_identity: options.aggregator_identity.clone(),
                ..Settings::default()
            },
        )?;
        Ok(Self {
            unverified_kubelet: client(open("--kubelet-client-*", kubelet.clone())?),
            kubelet: client(open(
                "--kubelet-certificate-authority",
                Settings {
                    ca_file: options.kubelet_ca_file.clone(),
                    ..kubelet
                },
            )?),
            workload: client(open("TLS", Settings::default())?),
        })
    }
}

/// Returns false for addresses that name this machine or its link, such as a cloud's metadata service.
fn is_routable(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(is_link_local || address.is_loopback() || address.is_unspecified() || address.is_multicast())
}

/// Returns `host:port` for a URL.
pub(crate) fn authority(host: &str, port: &str) -> String {
    let separator = if port.is_empty() { "" } else { ":" };
    match host.contains(':') {
        true => format!("[{host}]{separator}{port}"),
        false => format!("{host}{separator}{port}"),
    }
}

/// Returns the elements of a header whose value is a comma-separated list.
fn elements(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Returns whether a request asks to switch protocols.
pub(crate) fn is_upgrade(headers: &HeaderMap) -> bool {
    headers.contains_key(header::UPGRADE)
        && elements(headers, header::CONNECTION).any(|name| name.eq_ignore_ascii_case("upgrade"))
}

/// Returns the end-to-end headers for which `keep` is true, and those of an upgrade.
fn end_to_end(headers: &HeaderMap, keep: impl Fn(&str) -> bool) -> HeaderMap {
    let is_hop_by_hop = |name: &str| {
        HOP_BY_HOP.contains(&name)
            || elements(headers, header::CONNECTION).any(|other| other.eq_ignore_ascii_case(name))
    };
    let kept = headers
        .iter()
        .filter(|(name, _)| keep(name.as_str()) && !is_hop_by_hop(name.as_str()));
    let mut result: HeaderMap = kept
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    if is_upgrade(headers) {
        result.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        result.insert(header::UPGRADE, headers[header::UPGRADE].clone());
    }
    result
}

/// Returns the headers of a client that a backend may see. They have no credentials, and claim no identity.
pub(crate) fn request_headers(
    headers: &HeaderMap,
    client: IpAddr,
    is_identity: impl Fn(&str) -> bool,
) -> HeaderMap {
    let mut result = end_to_end(headers, |name| {
        !matches!(
            name,
            "authorization" | "content-length" | "expect" | "host" | "sec-websocket-protocol"
        ) && !name.starts_with("impersonate-")
            && !name.starts_with("x-remote-")
            && !is_identity(name)
    });
    let protocols = elements(headers, header::SEC_WEBSOCKET_PROTOCOL)
        .filter(|protocol| !protocol.starts_with(BEARER_PROTOCOL));
    let client = client.to_string();
    let forwarded_for = HeaderName::from_static("x-forwarded-for");
    let sources = elements(headers, forwarded_for.clone()).chain([&*client]);
    for (name, list) in [
        (header::SEC_WEBSOCKET_PROTOCOL, Vec::from_iter(protocols)),
        (forwarded_for, sources.collect()),
    ] {
        if !list.is_empty()
            && let Ok(value) = list.join(", ").try_into()
        {
            result.insert(name, value);
        }
    }
    result
}

/// Sends a request to a backend, and returns its response with a streaming body.
pub(crate) async fn forward(
    client: &HttpClient,
    method: &Method,
    url: &str,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response<Body>, Status> {
    let request = Request::builder().method(method).uri(url).body(body);
    let mut request = request.map_err(|error| {
        Status::bad_request(format!("the address of the backend is invalid: {error}"))
    })?;
    *request.headers_mut() = headers;
    let backend = request
        .uri()
        .authority()
        .map(ToString::to_string)
        .unwrap_or_default();
    let response = client.forward(request, HEADER_TIMEOUT).await;
    let (parts, body) = response
        .map_err(|error| {
            Status::new(
                Reason::ServiceUnavailable,
                format!("error trying to reach {backend}: {error}"),
            )
        })?
        .into_parts();
    let mut response = Response::new(body);
    *response.status_mut() = parts.status;
    *response.headers_mut() =
        end_to_end(&parts.headers, |name| !name.starts_with("access-control-"));
    Ok(response)
}

/// Fails if a backend has responded with a redirect. A client would follow it with its credentials.
pub(crate) fn reject_redirect(response: Response<Body>) -> Result<Response<Body>, Status> {
    if response.status().is_redirection() && response.headers().contains_key(header::LOCATION) {
        let message = "the backend attempted to redirect this request, which is not permitted";
        return Err(Status::new(Reason::InternalError, message)
            .sent_as(StatusCode::BAD_GATEWAY.as_u16(), ""));
    }
    Ok(response)
}

/// Keeps `guard` until the response has been sent, or its upgraded connection has been closed.
pub(crate) fn hold(response: Response<Body>, guard: impl Send + 'static) -> Response<Body> {
    response.map(|body| match body {
        Body::Upgrade(handler) => Body::Upgrade(Box::new(|connection| {
            Box::pin(async {
                handler(connection).await;
                drop(guard);
            })
        })),
        body => Body::Abortable(Box::pin(body.map_frame(move |frame| {
            let _held = &guard;
            frame
        }))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_this_machine_and_its_link_are_not_routable() {
        for address in [
            "127.0.0.2",
            "0.0.0.0",
            "169.254.169.254",
            "224.0.0.1",
            "::1",
            "::",
            "fe80::1",
            "::ffff:127.0.0.1",
        ] {
            assert!(!is_routable(address.parse().unwrap()), "{address}");
        }
        for address in ["10.0.0.1", "192.0.2.1", "fd00::1"] {
            assert!(is_routable(address.parse().unwrap()), "{address}");
        }
    }
}

//! The plain HTTP endpoints: health, version and metrics, plus access control in front of them and the JSON gateway.

mod access;
mod health;

use std::sync::Arc;
use std::time::Duration;

pub use access::AccessController;
use bytes::Bytes;
use health::{Check, HealthState};
use holdfast_net::body::Body;
use holdfast_net::listener::{Peer, RequestBody, Serve};
use holdfast_proto::etcd::etcdserverpb::{AlarmType, RangeRequest};
use holdfast_store::metrics::Metrics;
use holdfast_store::request::{NodeError, RequestContext};
use holdfast_store::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION, HOLDFAST_VERSION};
use holdfast_store::{Store, metrics};
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;

use crate::gateway::Gateway;
use crate::grpc::Status;
use crate::service::Service;

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Serves `/health`, `/livez`, `/readyz`, `/version`, `/metrics` and `/debug/vars`.
pub struct Endpoints {
    store: Store,
    metrics: Arc<Metrics>,
    request_timeout: Duration,
}

/// The service for `--listen-metrics-urls`: metrics and health only.
pub struct MetricsRouter(pub Arc<Endpoints>);

/// Handles all non-gRPC requests on a client port.
pub struct HttpHandler {
    endpoints: Arc<Endpoints>,
    has_gateway: bool,
    access: AccessController,
}

impl Serve for MetricsRouter {
    async fn respond(&self, _: &Peer, request: Request<RequestBody>) -> Response<Body> {
        let path = request.uri().path();
        let is_served = path == "/metrics" || Probe::from_path(path).is_some();
        boxed(if is_served {
            self.0.respond(request).await
        } else {
            not_found()
        })
    }
}

impl HttpHandler {
    /// Creates a handler for `endpoints` and, if `has_gateway`, the JSON gateway.
    pub fn new(endpoints: Arc<Endpoints>, access: AccessController, has_gateway: bool) -> Self {
        Self {
            endpoints,
            has_gateway,
            access,
        }
    }

    /// Handles a request. Gateway requests are forwarded to `service` as gRPC calls.
    pub(crate) async fn respond(
        &self,
        service: &Service,
        peer: &Peer,
        request: Request<RequestBody>,
    ) -> Response<Body> {
        // DNS rebinding is not possible with TLS, because the certificate would not match.
        let host = self.access.disallowed_host(&request);
        if let Some(host) = host.filter(|_| !peer.is_secure) {
            tracing::warn!(
                host,
                "rejected an HTTP request for a host that is not in --host-whitelist"
            );
            return boxed(misdirected(host));
        }
        let request_headers = request.headers().clone();
        let mut response = if request.method() == Method::OPTIONS {
            Response::new(Body::Empty)
        } else if let Some(origin) = self.access.disallowed_origin(&request_headers) {
            boxed(forbidden_origin(origin))
        } else if self.has_gateway && Gateway::serves(request.uri().path()) {
            // As in etcd, a client certificate does not authenticate gateway requests.
            let peer = &Peer {
                user: None,
                ..peer.clone()
            };
            Box::pin(Gateway::get().respond(service, peer, request)).await
        } else {
            boxed(self.endpoints.respond(request).await)
        };
        self.access
            .add_cors_headers(&request_headers, &mut response);
        response
    }
}

/// A health endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    /// `/health`.
    Health,
    /// `/livez`, `/readyz`: all checks of a group.
    Group(health::Group),
    /// `/livez/<check>`, `/readyz/<check>`.
    Single(health::Group, Check),
}

impl Probe {
    fn from_path(path: &str) -> Option<Self> {
        if path == "/health" {
            return Some(Self::Health);
        }
        let (group, check) = match path.strip_prefix('/')?.split_once('/') {
            Some((group, check)) => (group, Some(check)),
            None => (path.strip_prefix('/')?, None),
        };
        let group = health::Group::from_name(group)?;
        match check {
            None => Some(Self::Group(group)),
            Some(check) => group.check(check).map(|check| Self::Single(group, check)),
        }
    }
}

impl Endpoints {
    /// Creates the endpoints of a node. Health checks time out after `request_timeout`.
    pub fn new(store: Store, request_timeout: Duration) -> Self {
        let metrics = store.metrics().clone();
        Self {
            store,
            metrics,
            request_timeout,
        }
    }

    /// Handles a request. No endpoint reads the request body.
    async fn respond(&self, request: Request<RequestBody>) -> Response<Full<Bytes>> {
        let uri = request.uri();
        self.route(
            request.method(),
            uri.path(),
            uri.query().unwrap_or_default(),
        )
        .await
    }

    async fn route(&self, method: &Method, path: &str, query: &str) -> Response<Full<Bytes>> {
        let probe = Probe::from_path(path);
        if probe.is_none() && !matches!(path, "/version" | "/metrics" | "/debug/vars") {
            return not_found();
        }
        if method != Method::GET {
            let mut response = error(
                StatusCode::METHOD_NOT_ALLOWED,
                "Method Not Allowed".to_owned(),
            );
            response
                .headers_mut()
                .insert(ALLOW, HeaderValue::from_static("GET"));
            return response;
        }
        match (probe, path) {
            (Some(Probe::Health), _) => self.health(query).await,
            (Some(Probe::Group(group)), _) => {
                let excluded = health::parameters(query, "exclude");
                let included = |check: &&Check| !excluded.contains(&check.name());
                let checks: Vec<_> = group.checks().iter().filter(included).copied().collect();
                self.checks(group, &checks, query).await
            }
            (Some(Probe::Single(group, check)), _) => self.checks(group, &[check], query).await,
            (None, "/version") => plain(JSON, version()),
            (None, "/metrics") => plain(
                HeaderValue::from_static(metrics::CONTENT_TYPE),
                self.metrics.render(),
            ),
            (None, _) => plain(JSON, self.debug_vars()),
        }
    }

    async fn health(&self, query: &str) -> Response<Full<Bytes>> {
        let is_serializable = health::parameters(query, "serializable")
            .first()
            .is_some_and(|value| *value == "true");
        let state = self.probe(!is_serializable, is_serializable).await;
        let health_body = health::health_body(
            &state,
            &health::parameters(query, "exclude"),
            is_serializable,
        );
        match health_body {
            Ok(body) => {
                self.metrics.health_success.inc();
                plain(TEXT, body)
            }
            Err(body) => {
                self.metrics.health_failures.inc();
                tracing::warn!(output = body, "/health error");
                error(StatusCode::SERVICE_UNAVAILABLE, body)
            }
        }
    }

    async fn checks(
        &self,
        group: health::Group,
        checks: &[Check],
        query: &str,
    ) -> Response<Full<Bytes>> {
        let needs = |check| checks.contains(&check);
        let state = self
            .probe(
                needs(Check::LinearizableRead),
                needs(Check::SerializableRead),
            )
            .await;
        let mut lines = String::new();
        let mut is_healthy = true;
        for check in checks {
            let result = check.evaluate(&state);
            let (labels, status) = (
                [group.name(), check.name()],
                if result.is_ok() { "success" } else { "error" },
            );
            self.metrics
                .health_check
                .with_label_values(&labels)
                .set(result.is_ok().into());
            self.metrics
                .health_checks
                .with_label_values(&[labels[0], labels[1], status])
                .inc();
            is_healthy &= result.is_ok();
            lines.push_str(&match result {
                Ok(()) => format!("[+]{} ok\n", check.name()),
                Err(reason) => format!("[-]{} failed: {reason}\n", check.name()),
            });
        }
        if !is_healthy {
            tracing::warn!(output = lines, "/{} error", group.name());
            return error(StatusCode::SERVICE_UNAVAILABLE, lines);
        }
        if !health::has_parameter(query, "verbose") {
            lines.clear();
        }
        let mut response = plain(TEXT, lines + "ok\n");
        let nosniff = HeaderValue::from_static("nosniff");
        response
            .headers_mut()
            .insert(X_CONTENT_TYPE_OPTIONS, nosniff);
        response
    }

    /// Collects the node's health state, performing only the requested reads.
    async fn probe(&self, linearizable: bool, serializable: bool) -> HealthState {
        let status = self.store.status();
        let alarms = self
            .store
            .reader()
            .view()
            .alarms
            .list(AlarmType::None as i32);
        let message = |error: NodeError| Status::from(error).message().to_owned();
        let mut state = HealthState {
            alarms: alarms
                .iter()
                .map(|active| health::alarm_name(active.alarm))
                .collect(),
            has_leader: !self.store.is_isolated(),
            is_learner: status.is_learner,
            linearizable_read: Ok(()),
            serializable_read: Ok(()),
        };
        if let Some(reason) = self.store.unready_reason().filter(|_| linearizable) {
            state.linearizable_read = Err(reason);
        } else if linearizable {
            let confirmed = self
                .store
                .read_barrier(&RequestContext::new(self.request_timeout))
                .await;
            state.linearizable_read = confirmed.and_then(|()| self.read()).map_err(message);
        }
        if serializable {
            state.serializable_read = self.read().map_err(message);
        }
        state
    }

    /// Reads at most one key, as a client would.
    fn read(&self) -> Result<(), NodeError> {
        let reader = self.store.reader();
        let request = RangeRequest {
            key: Bytes::from_static(b"\0"),
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        };
        match reader.range(&reader.view(), &request) {
            Ok(output) => output.map(drop).map_err(NodeError::Rejected),
            Err(error) => Err(NodeError::Store(error.to_string().into())),
        }
    }

    /// Returns the equivalent of Go's `expvar` output.
    fn debug_vars(&self) -> String {
        let status = self.store.status();
        let debug_vars = serde_json::json!({
            "cmdline": std::env::args().collect::<Vec<_>>(),
            "holdfast": {
                "version": HOLDFAST_VERSION,
                "level": self.store.reader().view().feature_level,
                "cluster_id": format!("{:x}", status.cluster_id),
                "member_id": format!("{:x}", status.member_id),
                "leader": format!("{:x}", status.leader),
                "term": status.term,
                "committed_index": status.committed_index,
                "applied_index": status.applied_index,
                "pending_proposals": status.pending_proposals,
            },
        });
        format!("{debug_vars:#}\n")
    }
}

fn version() -> String {
    format!(
        r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}"}}"#
    )
}

fn plain(content_type: HeaderValue, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

fn boxed(response: Response<Full<Bytes>>) -> Response<Body> {
    response.map(|body| Body::Other(Box::pin(body)))
}

/// Rejects a host name that is not whitelisted, to prevent DNS rebinding.
fn misdirected(host: &str) -> Response<Full<Bytes>> {
    error(
        StatusCode::MISDIRECTED_REQUEST,
        format!(
            "This node does not accept requests for the host name {host:?}. To allow them, start it with \
             --host-whitelist={host}; requests over TLS are not restricted."
        ),
    )
}

/// Rejects a cross-origin request. A browser only hides the response, so the request itself must have no effect.
fn forbidden_origin(origin: &str) -> Response<Full<Bytes>> {
    error(
        StatusCode::FORBIDDEN,
        format!(
            "Cross-origin requests from {origin:?} are not allowed. To allow them, start this node with \
             --cors={origin}."
        ),
    )
}

fn not_found() -> Response<Full<Bytes>> {
    error(StatusCode::NOT_FOUND, "404 page not found".to_owned())
}

/// Builds an error response like Go's `http.Error`, with a trailing newline.
fn error(status: StatusCode, message: String) -> Response<Full<Bytes>> {
    let mut response = plain(TEXT, message + "\n");
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_paths_name_a_group_or_one_of_its_checks() {
        use health::Group;
        let cases = [
            ("/health", Some(Probe::Health)),
            ("/livez", Some(Probe::Group(Group::Livez))),
            ("/readyz", Some(Probe::Group(Group::Readyz))),
            (
                "/readyz/non_learner",
                Some(Probe::Single(Group::Readyz, Check::NonLearner)),
            ),
            (
                "/livez/serializable_read",
                Some(Probe::Single(Group::Livez, Check::SerializableRead)),
            ),
            ("/livez/non_learner", None),
            ("/readyz/", None),
            ("/health/", None),
            ("/", None),
            ("", None),
        ];
        for (path, probe) in cases {
            assert_eq!(Probe::from_path(path), probe, "{path:?}");
        }
    }

    #[test]
    fn version_response_matches_etcd() {
        assert_eq!(
            version(),
            r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#
        );
    }
}

//! The extension API servers that APIServices register.
//!
//! Each member watches the APIServices, and adds what their servers publish to its discovery documents. A built-in group
//! is never forwarded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_machinery::aggregation::{RemoteApi, is_builtin};
use holdfast_machinery::auth::{MASTERS_GROUP, UserInfo};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use holdfast_net::body::Body;
use holdfast_net::http_client::HttpClient;
use holdfast_net::tls::{Identity, Settings, Tls};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::{Semaphore, watch};

use crate::discovery::ResourceSetCache;
use crate::storage::client::StorageClient;
use crate::storage::codec;
use crate::storage::reflector::{Delta, Reflector};
use crate::webhook::{ServiceResolver as _, service_address};
use crate::{flowcontrol, meta, proxy};

const PREFIX: &str = "/registry/apiregistration.k8s.io/apiservices/";

/// How many requests may wait for the response headers of one server.
const MAX_PENDING_REQUESTS: usize = 1024;

/// The limits of a request that this server makes on its own behalf.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// What is escaped when the key of a user's extra attribute becomes part of a header name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

pub(crate) fn api_services() -> &'static Arc<ApiResource> {
    meta::builtin("apiregistration.k8s.io", "v1", "apiservices")
}

/// The backends, by the names of their APIServices.
type Backends = BTreeMap<String, Arc<Backend>>;

pub(crate) struct Aggregator {
    resource_sets: Arc<ResourceSetCache>,
    identity: Option<Identity>,
    pub(crate) reflector: Reflector,
    /// Notifies on the change of any APIService.
    backends: watch::Sender<Backends>,
}

impl Aggregator {
    pub(crate) fn new(resource_sets: Arc<ResourceSetCache>, identity: Option<Identity>) -> Self {
        Self {
            resource_sets,
            identity,
            reflector: Reflector::new(PREFIX),
            backends: watch::Sender::default(),
        }
    }

    pub(crate) fn backend(&self, group: &str, version: &str) -> Option<Arc<Backend>> {
        let backends = self.backends.borrow();
        backends
            .values()
            .find(|backend| backend.spec["group"] == group && backend.spec["version"] == version)
            .cloned()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Backends> {
        self.backends.subscribe()
    }

    /// Returns false if the APIService has been deleted or its spec has changed.
    pub(crate) fn is_current(&self, backend: &Arc<Backend>) -> bool {
        self.backends
            .borrow()
            .get(&backend.name)
            .is_some_and(|current| Arc::ptr_eq(current, backend))
    }

    /// Keeps the backends up to date. Never returns.
    pub(crate) async fn run(&self, storage: &StorageClient) {
        let apply = |delta: Delta<'_>| {
            let old = self.backends.borrow().clone();
            let mut new = if delta.is_relist {
                Backends::new()
            } else {
                old.clone()
            };
            for item in &delta.items {
                let name = String::from_utf8_lossy(&item.key[PREFIX.len()..]).into_owned();
                let service = item
                    .value
                    .map(|value| codec::decode(value, item.revision, api_services()))
                    .transpose()?
                    .unwrap_or_default();
                let spec = &service["spec"];
                if !spec["service"].is_object() || is_builtin(spec["group"].text()) {
                    new.remove(&name);
                    continue;
                }
                let backend = old
                    .get(&name)
                    .filter(|backend| backend.spec == *spec)
                    .cloned();
                let backend = backend.unwrap_or_else(|| {
                    Arc::new(Backend::new(name.clone(), spec, self.identity.clone()))
                });
                let mut conditions = service["status"]["conditions"].items().iter();
                let is_available = conditions.any(|condition| {
                    condition["type"] == "Available" && condition["status"] == "True"
                });
                backend.is_available.store(is_available, Ordering::Relaxed);
                new.insert(name, backend);
            }
            self.backends.send_replace(new);
            self.publish();
            Ok(())
        };
        self.reflector.run(storage, apply).await;
    }

    /// Records what a server has published.
    pub(crate) fn update(&self, backend: &Backend, api: RemoteApi) {
        if *backend.api() != api {
            *backend.api.lock() = Arc::new(api);
            self.publish();
        }
    }

    fn publish(&self) {
        let mut apis: Vec<_> = self
            .backends
            .borrow()
            .values()
            .map(|backend| backend.api())
            .collect();
        apis.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
        self.resource_sets.set_remote(apis);
    }
}

/// The server of one APIService.
pub(crate) struct Backend {
    pub(crate) name: String,
    pub(crate) spec: Value,
    /// The name that its certificate must have.
    host: String,
    client: Result<HttpClient, String>,
    pending: Semaphore,
    /// The stored `Available` condition.
    is_available: AtomicBool,
    api: Mutex<Arc<RemoteApi>>,
}

impl Backend {
    fn new(name: String, spec: &Value, identity: Option<Identity>) -> Self {
        let host = format!(
            "{}.{}.svc",
            spec["service"]["name"].text(),
            spec["service"]["namespace"].text()
        );
        let tls = Tls::open(Settings {
            ca_bundle: STANDARD
                .decode(spec["caBundle"].text())
                .ok()
                .filter(|bundle| !bundle.is_empty())
                .map(Bytes::from),
            insecure_skip_verify: spec["insecureSkipTLSVerify"] == true,
            client_identity: identity,
            is_http_1: true,
            ..Settings::default()
        });
        Self {
            name,
            spec: spec.clone(),
            client: tls
                .map(|tls| HttpClient::new(tls, &host))
                .map_err(|error| error.to_string()),
            host,
            pending: Semaphore::new(MAX_PENDING_REQUESTS),
            is_available: AtomicBool::new(false),
            api: Mutex::new(Arc::new(RemoteApi {
                spec: spec.clone(),
                ..RemoteApi::default()
            })),
        }
    }

    pub(crate) fn api(&self) -> Arc<RemoteApi> {
        self.api.lock().clone()
    }

    pub(crate) fn port(&self) -> u16 {
        self.spec["service"]["port"]
            .as_u64()
            .and_then(|port| port.try_into().ok())
            .unwrap_or(443)
    }

    pub(crate) fn check_available(&self) -> Result<(), Status> {
        match self.is_available.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(self.unavailable("its status has the reason")),
        }
    }

    fn unavailable(&self, reason: &str) -> Status {
        Status::new(
            Reason::ServiceUnavailable,
            format!("the APIService {} is unavailable: {reason}", self.name),
        )
    }

    /// Sends a request as a user. The headers must not claim an identity.
    pub(crate) async fn forward(
        &self,
        storage: &StorageClient,
        user: &UserInfo,
        (method, path): (&Method, &str),
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response<Body>, Status> {
        let _seat = flowcontrol::try_seat(&self.pending)?;
        let client = self
            .client
            .as_ref()
            .map_err(|error| self.unavailable(error))?;
        let (namespace, name) = (
            self.spec["service"]["namespace"].text(),
            self.spec["service"]["name"].text(),
        );
        let address = storage
            .service(namespace, name)
            .and_then(|service| service_address(&service, name, self.port()));
        let (host, port) = address.map_err(|error| self.unavailable(&error))?;
        let mut add = |name: &str, value: &str| {
            let header = HeaderName::try_from(name)
                .ok()
                .zip(HeaderValue::from_bytes(value.as_bytes()).ok());
            let (name, value) = header.ok_or_else(|| {
                Status::bad_request(format!("{value:?} cannot be sent in the header {name}"))
            })?;
            headers.append(name, value);
            Ok::<_, Status>(())
        };
        add("host", &format!("{}:{port}", self.host))?;
        add("x-remote-user", &user.name)?;
        if !user.uid.is_empty() {
            add("x-remote-uid", &user.uid)?;
        }
        user.groups
            .iter()
            .try_for_each(|group| add("x-remote-group", group))?;
        for (key, values) in &user.extra {
            let name = format!("x-remote-extra-{}", utf8_percent_encode(key, ESCAPED));
            values.iter().try_for_each(|value| add(&name, value))?;
        }
        let url = format!(
            "https://{}{path}",
            proxy::authority(&host, &port.to_string())
        );
        proxy::reject_redirect(proxy::forward(client, method, &url, headers, body).await?)
    }

    /// Exchanges JSON as an administrator. The body is omitted if it is null.
    pub(crate) async fn call(
        &self,
        storage: &StorageClient,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Value, Status> {
        let user = UserInfo::new("system:kube-aggregator", &[MASTERS_GROUP]);
        let json = HeaderValue::from_static("application/json");
        let headers = [(header::ACCEPT, json.clone()), (header::CONTENT_TYPE, json)]
            .into_iter()
            .collect();
        let body = if body.is_null() {
            Bytes::new()
        } else {
            codec::to_json(body).into()
        };
        let round_trip = async {
            let (parts, body) = self
                .forward(storage, &user, (&method, path), headers, body)
                .await?
                .into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
            let body = body
                .map_err(|error| self.unavailable(&error.to_string()))?
                .to_bytes();
            // The decoder of requests limits the number of maps and lists, and so the memory of the result.
            let body = decode(MediaType::Json, &body, Models::builtin(), None)
                .map_or(Value::Null, |decoded| decoded.value);
            let reason = match parts.status {
                code if code.is_success() && body.is_object() => return Ok(body),
                // Without a name, it is the resource that the server does not know, and not the object.
                StatusCode::NOT_FOUND if body["details"]["name"].is_string() => Reason::NotFound,
                StatusCode::CONFLICT => Reason::Conflict,
                _ => Reason::ServiceUnavailable,
            };
            Err(Status::new(
                reason,
                format!("bad response to {method} {path}: {}", parts.status),
            ))
        };
        let result = tokio::time::timeout(CALL_TIMEOUT, round_trip).await;
        result.unwrap_or_else(|_| Err(self.unavailable(&format!("{method} {path} timed out"))))
    }
}

//! The webhook client: sends JSON over HTTPS and returns the JSON response, without interpreting either.
//!
//! A webhook may be slow or unresponsive. Each one therefore has its own concurrency limits for the requests that need
//! it, so that those never take the seats of other requests.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::http_client::{HttpClient, HttpError};
use holdfast_net::offload::Offload;
use holdfast_net::tls::{Settings, Tls};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{Request, Response, StatusCode, Uri};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Semaphore;

use crate::flowcontrol::decode_budget::DecodeBudget;
use crate::flowcontrol::{FlowControl, MAX_CONCURRENT_LARGE_REQUESTS};
use crate::options::load_file;

/// The maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;

/// How many concurrent requests may depend on one webhook.
const MAX_SEATS: usize = 200;

/// See [`Webhook::event_bytes`].
pub(crate) const MAX_EVENT_BYTES: u32 = 8 << 20;

/// The capacity of the client cache, as in upstream.
const MAX_CACHED_CLIENTS: usize = 200;

const JSON: &str = "application/json";

/// Looks up the Service that a webhook's `clientConfig` refers to.
pub(crate) trait ServiceResolver: Sync {
    fn service(&self, namespace: &str, name: &str) -> Result<Value, String>;
}

/// A cache of webhook clients, by `clientConfig`.
#[derive(Default)]
pub(crate) struct Webhooks(Mutex<HashMap<String, Arc<Webhook>>>);

impl Webhooks {
    /// Returns the client for a `clientConfig`.
    pub(crate) fn get(&self, client: &Value) -> Arc<Webhook> {
        let name = client.to_string();
        let mut cache = self.0.lock();
        if let Some(webhook) = cache.get(&name) {
            return webhook.clone();
        }
        if cache.len() >= MAX_CACHED_CLIENTS {
            cache.clear();
        }
        let webhook = Arc::new(Webhook::new(client));
        cache.insert(name, webhook.clone());
        webhook
    }

    /// Returns the conversion webhook of a resource, if it has one.
    pub(crate) fn for_resource(&self, resource: &ApiResource) -> Option<Arc<Webhook>> {
        let webhook = resource.webhook()?;
        Some(self.get(&webhook["clientConfig"]))
    }
}

/// A host and a port to connect to.
type Address = (String, u16);

/// The client of one webhook, with its connection pool.
pub(crate) struct Webhook {
    /// The authority of the URL.
    authority: String,
    path: String,
    /// The host that the server's certificate must name, and the port. Unless there is a Service, this is also the
    /// address to connect to.
    address: Address,
    /// The namespace and the name of the webhook's Service.
    service: Option<(String, String)>,
    /// The CA bundle, or `None` for the system roots.
    bundle: Option<Bytes>,
    /// The client certificate and key, as PEM.
    identity: Option<Bytes>,
    /// The bearer token.
    token: Option<String>,
    client: OnceLock<Result<HttpClient, String>>,
    /// The seats of requests that depend on this webhook.
    pub(crate) seats: Semaphore,
    /// Shares the seats among users.
    pub(crate) flow_control: FlowControl,
    /// The bytes of events that watches may convert concurrently. Each watch decodes its own copy.
    pub(crate) event_bytes: Semaphore,
    /// The threads for those with a large body.
    pub(crate) large_requests: Offload,
    /// Writes that wait for this webhook do not use the budget of other writes.
    pub(crate) decode_budget: DecodeBudget,
}

impl Webhook {
    fn new(client: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let service = &client["service"];
        let (authority, path, address, service) = if service.is_object() {
            let (namespace, name) = (text(&service["namespace"]), text(&service["name"]));
            let port = service["port"].as_u64();
            let port = port.and_then(|port| u16::try_from(port).ok());
            let port = port.unwrap_or(443);
            let host = format!("{name}.{namespace}.svc");
            let authority = format!("{host}:{port}");
            let path = text(&service["path"]);
            (authority, path, (host, port), Some((namespace, name)))
        } else {
            let uri: Uri = text(&client["url"]).parse().unwrap_or_default();
            let authority = uri.authority().map(ToString::to_string);
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let address = (host.to_owned(), uri.port_u16().unwrap_or(443));
            let path = uri.path().to_owned();
            (authority.unwrap_or_default(), path, address, None)
        };
        let bundle = STANDARD.decode(text(&client["caBundle"]));
        let bundle = bundle.ok().filter(|bundle| !bundle.trim_ascii().is_empty());
        Self {
            authority,
            path: format!("/{}", path.trim_matches('/')),
            address,
            service,
            bundle: bundle.map(Bytes::from),
            identity: None,
            token: None,
            client: OnceLock::new(),
            seats: Semaphore::new(MAX_SEATS),
            flow_control: FlowControl::default(),
            event_bytes: Semaphore::new(MAX_EVENT_BYTES as usize),
            large_requests: Offload::new(MAX_CONCURRENT_LARGE_REQUESTS),
            decode_budget: DecodeBudget::default(),
        }
    }

    /// Creates a client for a URL. If `ca_bundle` is empty, the system roots are used.
    pub(crate) fn from_url(url: &str, ca_bundle: &[u8]) -> Result<Self, String> {
        let uri = url
            .parse::<Uri>()
            .ok()
            .filter(|uri| uri.scheme_str() == Some("https"));
        let uri = uri.ok_or_else(|| format!("{url:?} is not an https URL"))?;
        Ok(Self {
            path: uri
                .path_and_query()
                .map_or("/", |all| all.as_str())
                .to_owned(),
            ..Self::new(&json!({ "url": url, "caBundle": STANDARD.encode(ca_bundle) }))
        })
    }

    /// Creates a client for the current context of a kubeconfig. Relative paths start at `directory`.
    pub(crate) fn from_kubeconfig(text: &str, directory: &Path) -> Result<Self, String> {
        let config: Value = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        // Without a name, the first entry is used.
        let named = |section: &str, name: &Value| {
            let mut all = config[format!("{section}s")]
                .as_array()
                .into_iter()
                .flatten();
            all.find(|item| name.is_null() || item["name"] == *name)
                .map_or(&Value::Null, |item| &item[section])
        };
        let context = named("context", &config["current-context"]);
        let (cluster, user) = (
            named("cluster", &context["cluster"]),
            named("user", &context["user"]),
        );
        let bytes = |entry: &Value, name: &str| match (
            entry[format!("{name}-data")].as_str(),
            entry[name].as_str(),
        ) {
            (Some(data), _) => STANDARD
                .decode(data)
                .map_err(|error| format!("{name}-data: {error}")),
            (_, Some(file)) => {
                std::fs::read(directory.join(file)).map_err(|error| format!("{file}: {error}"))
            }
            _ => Ok(Vec::new()),
        };
        let identity = [
            bytes(user, "client-certificate")?,
            bytes(user, "client-key")?,
        ]
        .join(&b'\n');
        let webhook = Self {
            identity: (identity.len() > 1).then(|| identity.into()),
            token: user["token"].as_str().map(str::to_owned),
            ..Self::from_url(
                cluster["server"].as_str().unwrap_or_default(),
                &bytes(cluster, "certificate-authority")?,
            )?
        };
        webhook.client()?;
        Ok(webhook)
    }

    /// Fetches the JSON document at the URL.
    pub(crate) async fn get(
        &self,
        resolver: &dyn ServiceResolver,
        timeout: Duration,
    ) -> Result<Value, String> {
        self.send(
            resolver,
            (timeout, MAX_RESPONSE_BYTES),
            &self.path,
            Bytes::new(),
        )
        .await
    }

    /// Like [`Webhook::call`], but takes a seat first. Any client can trigger these calls, so their concurrency is
    /// limited.
    pub(crate) async fn call_with_seat(
        &self,
        resolver: &dyn ServiceResolver,
        timeout: Duration,
        request: &Value,
    ) -> Result<Value, String> {
        let seat = tokio::time::timeout(timeout, self.seats.acquire()).await;
        let _seat = seat.map_err(|_| "too many requests are waiting for the webhook")?;
        let response = self.call(resolver, timeout, request).await?;
        if !response["kind"].is_null() && response["kind"] != request["kind"] {
            return Err(format!(
                "the webhook's response is not a {}",
                request["kind"]
            ));
        }
        Ok(response)
    }

    /// Sends a request and returns the response. The webhook may receive the request twice; see [`HttpClient::send`].
    pub(crate) async fn call(
        &self,
        resolver: &dyn ServiceResolver,
        timeout: Duration,
        request: &impl Serialize,
    ) -> Result<Value, String> {
        self.call_with_limit(resolver, timeout, request, MAX_RESPONSE_BYTES)
            .await
    }

    /// Like [`Webhook::call`], with another limit on the size of the response.
    pub(crate) async fn call_with_limit(
        &self,
        resolver: &dyn ServiceResolver,
        timeout: Duration,
        request: &impl Serialize,
        max_response_bytes: usize,
    ) -> Result<Value, String> {
        let body = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let separator = if self.path.contains('?') { '&' } else { '?' };
        let path = format!("{}{separator}timeout={}s", self.path, timeout.as_secs());
        self.send(resolver, (timeout, max_response_bytes), &path, body.into())
            .await
    }

    /// Sends a POST, or a GET if the body is empty.
    async fn send(
        &self,
        resolver: &dyn ServiceResolver,
        limits: (Duration, usize),
        path: &str,
        body: Bytes,
    ) -> Result<Value, String> {
        let method = if body.is_empty() { "Get" } else { "Post" };
        let response = self
            .round_trip(resolver, limits, path, body)
            .await
            .map_err(|error| format!("{method} \"https://{}{path}\": {error}", self.authority))?;
        if !response.status().is_success() {
            return Err(status_error(response.status(), response.body()));
        }
        serde_json::from_slice(response.body())
            .map_err(|error| format!("couldn't get version/kind; json parse error: {error}"))
    }

    async fn round_trip(
        &self,
        resolver: &dyn ServiceResolver,
        (timeout, max_response_bytes): (Duration, usize),
        path: &str,
        body: Bytes,
    ) -> Result<Response<Bytes>, String> {
        let (host, port) = match &self.service {
            Some((namespace, name)) => {
                service_address(&resolver.service(namespace, name)?, name, self.address.1)?
            }
            None => self.address.clone(),
        };
        let uri = match host.contains(':') {
            true => format!("https://[{host}]:{port}{path}"),
            false => format!("https://{host}:{port}{path}"),
        };
        let mut request = if body.is_empty() {
            Request::get(uri)
        } else {
            Request::post(uri)
        };
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request
            .header(HOST, &self.authority)
            .header(CONTENT_TYPE, JSON)
            .header(ACCEPT, JSON)
            .header(USER_AGENT, "holdfast")
            .body(body)
            .map_err(|error| error.to_string())?;
        self.client()?
            .send(request, timeout, max_response_bytes)
            .await
            .map_err(|error| match error {
                // Clients look for upstream's wording.
                HttpError::Timeout => format!("{error}: context deadline exceeded"),
                HttpError::Failed(message) => message,
            })
    }

    fn client(&self) -> Result<&HttpClient, String> {
        let build = || {
            let settings = Settings {
                ca_bundle: self.bundle.clone(),
                client_pem: self.identity.clone(),
                is_http_1: true,
                ..Settings::default()
            };
            let tls = Tls::open(settings).map_err(|error| error.to_string())?;
            Ok(HttpClient::new(tls, &self.address.0))
        };
        self.client
            .get_or_init(build)
            .as_ref()
            .map_err(String::clone)
    }
}

pub(crate) fn service_address(service: &Value, name: &str, port: u16) -> Result<Address, String> {
    let spec = &service["spec"];
    let text = |field: &str| spec[field].as_str().unwrap_or_default();
    match text("type") {
        "ExternalName" => return Ok((text("externalName").to_owned(), port)),
        "" | "ClusterIP" | "LoadBalancer" | "NodePort" => {}
        other => return Err(format!("unsupported service type {other:?}")),
    }
    if text("clusterIP") == "None" {
        return Err("cannot route to service with ClusterIP \"None\"".to_owned());
    }
    let mut ports = spec["ports"].as_array().into_iter().flatten();
    if !ports.any(|item| item["port"] == i64::from(port)) {
        return Err(format!("no service port {port} found for service {name:?}"));
    }
    Ok((text("clusterIP").to_owned(), port))
}

/// Returns client-go's error message for an unsuccessful status code.
fn status_error(code: StatusCode, body: &[u8]) -> String {
    /// How much of the response body is quoted.
    const MAX_QUOTED_BYTES: usize = 2048;
    let excerpt = String::from_utf8_lossy(&body[..body.len().min(MAX_QUOTED_BYTES)]);
    match code {
        StatusCode::NOT_FOUND => "the server could not find the requested resource".to_owned(),
        StatusCode::BAD_REQUEST => {
            "the server rejected our request for an unknown reason".to_owned()
        }
        StatusCode::SERVICE_UNAVAILABLE => {
            "the server is currently unable to handle the request".to_owned()
        }
        _ if code.is_server_error() => {
            let excerpt = excerpt.trim();
            format!(
                "an error on the server ({excerpt:?}) has prevented the request from succeeding"
            )
        }
        _ => {
            let code = code.as_u16();
            format!(
                "the server responded with the status code {code} but did not return more information"
            )
        }
    }
}

/// Loads the webhook of the kubeconfig file that a flag names.
pub(crate) fn load_webhook(flag: &str, path: &Path) -> Result<Webhook, String> {
    load_file(flag, path, |text| {
        Webhook::from_kubeconfig(text, path.parent().unwrap_or(path))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_config_has_a_url_or_a_service() {
        let webhook =
            Webhook::new(&json!({ "url": "https://[::1]:8443/a/b/", "caBundle": "Cg==" }));
        assert_eq!(
            (&*webhook.authority, &*webhook.path),
            ("[::1]:8443", "/a/b")
        );
        assert_eq!(webhook.address, ("::1".to_owned(), 8443));
        assert_eq!(webhook.bundle, None);
        let webhook = Webhook::new(&json!({ "url": "https://example.com" }));
        assert_eq!((&*webhook.authority, &*webhook.path), ("example.com", "/"));
        assert_eq!(webhook.address.1, 443);
        let service = json!({ "namespace": "a", "name": "hook", "path": "/convert" });
        let webhook = Webhook::new(&json!({ "service": service, "caBundle": "YQ==" }));
        assert_eq!(webhook.authority, "hook.a.svc:443");
        assert_eq!(webhook.address.0, "hook.a.svc");
        assert_eq!(webhook.bundle.as_deref(), Some(&b"a"[..]));
    }

    #[test]
    fn service_resolves_to_its_cluster_ip() {
        let resolve = |spec: Value| service_address(&json!({ "spec": spec }), "hook", 443);
        let ports = json!([{ "port": 443, "targetPort": 9443 }]);
        let found =
            resolve(json!({ "type": "ClusterIP", "clusterIP": "10.96.0.9", "ports": ports }));
        assert_eq!(found, Ok(("10.96.0.9".to_owned(), 443)));
        let found = resolve(json!({ "type": "ExternalName", "externalName": "example.com" }));
        assert_eq!(found, Ok(("example.com".to_owned(), 443)));
        for (spec, message) in [
            (
                json!({ "type": "ClusterIP", "clusterIP": "None", "ports": ports }),
                "cannot route to service with ClusterIP \"None\"",
            ),
            (
                json!({ "type": "NodePort", "clusterIP": "10.96.0.9", "ports": [{ "port": 80 }] }),
                "no service port 443 found for service \"hook\"",
            ),
        ] {
            assert_eq!(resolve(spec), Err(message.to_owned()));
        }
    }
}

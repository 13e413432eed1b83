//! Calls webhooks: a request as JSON over HTTPS, and an answer in JSON. What both mean is not known here.
//!
//! A webhook may be slow, or not answer at all. So each one has its own places for the requests that need it: those
//! requests never take the places of others.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::kind::{Kind, Kinds};
use holdfast_net::offload::Offload;
use holdfast_net::tls::{Settings, Tls};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use crate::resource::objects::Registry;
use crate::resource::objects::budget::DecodeBudget;

/// The longest answer that is read.
const MAX_ANSWER: usize = 32 * 1024 * 1024;

/// How many requests may need the same webhook at a time, and how many of them may be large.
const PLACES: usize = 200;
const LARGE_AT_ONCE: usize = 2;

/// How many unused connections to a webhook are kept.
const KEPT: usize = 8;

/// How many webhooks are remembered, as in upstream.
const KNOWN: usize = 200;

const JSON: &str = "application/json";

/// The webhooks that were called, by their `clientConfig`.
#[derive(Default)]
pub(crate) struct Webhooks(Mutex<HashMap<String, Arc<Webhook>>>);

impl Webhooks {
    /// The webhook of a `clientConfig`, as definitions of custom kinds have it.
    pub(crate) fn of(&self, client: &Value) -> Arc<Webhook> {
        let name = client.to_string();
        let mut known = self.0.lock();
        if let Some(webhook) = known.get(&name) {
            return webhook.clone();
        }
        if known.len() >= KNOWN {
            known.clear();
        }
        let webhook = Arc::new(Webhook::new(client));
        known.insert(name, webhook.clone());
        webhook
    }

    /// The webhook that converts the objects of a kind, if there is one.
    pub(crate) fn of_kind(&self, kind: &Kind) -> Option<Arc<Webhook>> {
        let webhook = kind.webhook()?;
        Some(self.of(&webhook["clientConfig"]))
    }
}

/// A host and a port to connect to.
type Address = (String, u16);

type Sender = SendRequest<Full<Bytes>>;

/// One webhook, with its connections.
pub(crate) struct Webhook {
    /// The host and the port as the URL has them.
    authority: String,
    path: String,
    /// Whom the certificate must name, and where to connect unless it is a service.
    address: Address,
    /// The namespace and the name of the service that leads to it.
    service: Option<(String, String)>,
    /// The authorities that its certificate may come from; those of the system if none.
    bundle: Option<Bytes>,
    /// The certificate and the key that it is shown, as PEM.
    identity: Option<Bytes>,
    /// The token that it is shown.
    token: Option<String>,
    tls: OnceLock<Result<Arc<Tls>, String>>,
    unused: Mutex<Vec<(Address, Sender)>>,
    /// Places for requests that need it.
    pub(crate) places: Semaphore,
    /// The same for large ones.
    pub(crate) large: Offload,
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
            tls: OnceLock::new(),
            unused: Mutex::default(),
            places: Semaphore::new(PLACES),
            large: Offload::new(LARGE_AT_ONCE),
            decode_budget: DecodeBudget::default(),
        }
    }

    /// The server at a URL. Its certificate must come from these authorities, or from those of the system if there are none.
    pub(crate) fn at(url: &str, authorities: &[u8]) -> Result<Self, String> {
        let uri = url
            .parse::<Uri>()
            .ok()
            .filter(|uri| uri.scheme_str() == Some("https"));
        let uri = uri.ok_or_else(|| format!("{url:?} is not a URL with https"))?;
        Ok(Self {
            path: uri
                .path_and_query()
                .map_or("/", |all| all.as_str())
                .to_owned(),
            ..Self::new(&json!({ "url": url, "caBundle": STANDARD.encode(authorities) }))
        })
    }

    /// The server of a kubeconfig's current context. The names of its files start from a folder.
    pub(crate) fn of_kubeconfig(text: &str, folder: &Path) -> Result<Self, String> {
        let config: Value = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        // Without a name, the first one counts.
        let named = |what: &str, name: &Value| {
            let mut all = config[format!("{what}s")].as_array().into_iter().flatten();
            all.find(|one| name.is_null() || one["name"] == *name)
                .map_or(&Value::Null, |one| &one[what])
        };
        let context = named("context", &config["current-context"]);
        let (cluster, user) = (
            named("cluster", &context["cluster"]),
            named("user", &context["user"]),
        );
        let bytes = |part: &Value, name: &str| match (
            part[format!("{name}-data")].as_str(),
            part[name].as_str(),
        ) {
            (Some(data), _) => STANDARD
                .decode(data)
                .map_err(|error| format!("{name}-data: {error}")),
            (_, Some(file)) => {
                std::fs::read(folder.join(file)).map_err(|error| format!("{file}: {error}"))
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
            ..Self::at(
                cluster["server"].as_str().unwrap_or_default(),
                &bytes(cluster, "certificate-authority")?,
            )?
        };
        webhook.tls()?;
        Ok(webhook)
    }

    /// Fetches the JSON at its URL.
    pub(crate) async fn get(
        &self,
        registry: &Registry,
        timeout: Duration,
    ) -> Result<Value, String> {
        self.ask(registry, timeout, &self.path, Bytes::new()).await
    }

    /// [`Webhook::call`] with one of its places. Anybody can cause such calls, so their number has a limit.
    pub(crate) async fn call_in_turn(
        &self,
        registry: &Registry,
        timeout: Duration,
        request: &Value,
    ) -> Result<Value, String> {
        let place = tokio::time::timeout(timeout, self.places.acquire()).await;
        let _place = place.map_err(|_| "too many requests wait for the webhook")?;
        let response = self.call(registry, timeout, request).await?;
        if !response["kind"].is_null() && response["kind"] != request["kind"] {
            return Err(format!(
                "the webhook's response is not a {}",
                request["kind"]
            ));
        }
        Ok(response)
    }

    /// Sends a request and returns the answer. Errors are told as upstream does.
    ///
    /// If a connection that was kept turns out to be closed, the request is sent again. So a webhook may get it twice.
    pub(crate) async fn call(
        &self,
        registry: &Registry,
        timeout: Duration,
        request: &impl Serialize,
    ) -> Result<Value, String> {
        let body = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let mark = if self.path.contains('?') { '&' } else { '?' };
        let path = format!("{}{mark}timeout={}s", self.path, timeout.as_secs());
        self.ask(registry, timeout, &path, body.into()).await
    }

    /// Without a body, it is a GET.
    async fn ask(
        &self,
        registry: &Registry,
        timeout: Duration,
        path: &str,
        body: Bytes,
    ) -> Result<Value, String> {
        let method = if body.is_empty() { "Get" } else { "Post" };
        let answered = tokio::time::timeout(timeout, self.send(registry, path, body));
        let answered = answered.await;
        let answered = answered.unwrap_or_else(|_| Err("context deadline exceeded".to_owned()));
        let (code, body) = answered
            .map_err(|why| format!("{method} \"https://{}{path}\": {why}", self.authority))?;
        if !code.is_success() {
            return Err(refusal(code, &body));
        }
        let answer = serde_json::from_slice(&body);
        answer.map_err(|error| format!("couldn't get version/kind; json parse error: {error}"))
    }

    async fn send(
        &self,
        registry: &Registry,
        path: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), String> {
        let address = match &self.service {
            Some((namespace, name)) => resolve(registry, namespace, name, self.address.1)?,
            None => self.address.clone(),
        };
        if let Some(sender) = self.unused(&address) {
            let answered = self.exchange(sender, &address, path, body.clone()).await;
            if answered.is_ok() {
                return answered;
            }
        }
        let sender = self.connect(&address).await?;
        self.exchange(sender, &address, path, body).await
    }

    /// A connection that was kept, if there is one to this address.
    fn unused(&self, address: &Address) -> Option<Sender> {
        let mut unused = self.unused.lock();
        unused.retain(|(to, sender)| to == address && !sender.is_closed());
        unused.pop().map(|(_, sender)| sender)
    }

    fn tls(&self) -> Result<Arc<Tls>, String> {
        let open = || {
            let settings = Settings {
                bundle: self.bundle.clone(),
                client_pem: self.identity.clone(),
                is_http_1: true,
                ..Settings::default()
            };
            Tls::open(settings).map_err(|error| error.to_string())
        };
        self.tls.get_or_init(open).clone()
    }

    async fn connect(&self, address: &Address) -> Result<Sender, String> {
        let (host, port) = address;
        let connected = TcpStream::connect((host.as_str(), *port)).await;
        let stream = connected.map_err(|error| unreachable_at(address, &error))?;
        stream
            .set_nodelay(true)
            .map_err(|error| error.to_string())?;
        let stream = self.tls()?.connect(&self.address.0, stream).await;
        let stream = stream.map_err(|error| error.to_string())?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(told)?;
        // It ends with the sender. Whoever waits for an answer hears of errors.
        tokio::spawn(async move { drop(connection.await) });
        Ok(sender)
    }

    async fn exchange(
        &self,
        mut sender: Sender,
        address: &Address,
        path: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), String> {
        let mut request = if body.is_empty() {
            Request::get(path)
        } else {
            Request::post(path)
        };
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request
            .header(HOST, &self.authority)
            .header(CONTENT_TYPE, JSON)
            .header(ACCEPT, JSON)
            .header(USER_AGENT, "holdfast")
            .body(Full::new(body))
            .map_err(|error| error.to_string())?;
        sender.ready().await.map_err(told)?;
        let answer = sender.send_request(request).await.map_err(told)?;
        let code = answer.status();
        let body = Limited::new(answer.into_body(), MAX_ANSWER).collect();
        let body = body.await.map_err(|error| error.to_string())?.to_bytes();
        let mut unused = self.unused.lock();
        if unused.len() < KEPT {
            unused.push((address.clone(), sender));
        }
        Ok((code, body))
    }
}

/// Where the service of a webhook is: at its cluster IP.
fn resolve(registry: &Registry, namespace: &str, name: &str, port: u16) -> Result<Address, String> {
    let kinds = Kinds::builtin();
    let kind = kinds.at("", "v1", "services").ok_or("no services")?;
    let found = registry.look(&kind.key(namespace, name));
    let found = found.map_err(|error| error.message)?;
    let found = found.ok_or_else(|| format!("service {name:?} not found"))?;
    let service = found.value(kind).map_err(|error| error.message)?;
    address_of(&service, name, port)
}

fn address_of(service: &Value, name: &str, port: u16) -> Result<Address, String> {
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
    if !ports.any(|one| one["port"] == i64::from(port)) {
        return Err(format!("no service port {port} found for service {name:?}"));
    }
    Ok((text("clusterIP").to_owned(), port))
}

/// Why there is no connection, in Go's words if it is the usual reason.
fn unreachable_at((host, port): &Address, error: &io::Error) -> String {
    let host = match host.contains(':') {
        true => format!("[{host}]"),
        false => host.clone(),
    };
    match error.kind() {
        ErrorKind::ConnectionRefused => {
            format!("dial tcp {host}:{port}: connect: connection refused")
        }
        _ => format!("dial tcp {host}:{port}: {error}"),
    }
}

fn told(error: hyper::Error) -> String {
    match error.is_incomplete_message() {
        true => "EOF".to_owned(),
        false => error.to_string(),
    }
}

/// The error for an answer with another code than those of success.
fn refusal(code: StatusCode, body: &[u8]) -> String {
    /// How much of the answer is told.
    const TOLD: usize = 2048;
    let said = String::from_utf8_lossy(&body[..body.len().min(TOLD)]);
    match code {
        StatusCode::NOT_FOUND => "the server could not find the requested resource".to_owned(),
        StatusCode::BAD_REQUEST => {
            "the server rejected our request for an unknown reason".to_owned()
        }
        StatusCode::SERVICE_UNAVAILABLE => {
            "the server is currently unable to handle the request".to_owned()
        }
        _ if code.is_server_error() => {
            let said = said.trim();
            format!("an error on the server ({said:?}) has prevented the request from succeeding")
        }
        _ => {
            let code = code.as_u16();
            format!(
                "the server responded with the status code {code} but did not return more information"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_is_at_a_url_or_behind_a_service() {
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
    fn a_service_leads_to_its_cluster_address() {
        let of = |spec: Value| address_of(&json!({ "spec": spec }), "hook", 443);
        let ports = json!([{ "port": 443, "targetPort": 9443 }]);
        let found = of(json!({ "type": "ClusterIP", "clusterIP": "10.96.0.9", "ports": ports }));
        assert_eq!(found, Ok(("10.96.0.9".to_owned(), 443)));
        let found = of(json!({ "type": "ExternalName", "externalName": "example.com" }));
        assert_eq!(found, Ok(("example.com".to_owned(), 443)));
        for (spec, why) in [
            (
                json!({ "type": "ClusterIP", "clusterIP": "None", "ports": ports }),
                "cannot route to service with ClusterIP \"None\"",
            ),
            (
                json!({ "type": "NodePort", "clusterIP": "10.96.0.9", "ports": [{ "port": 80 }] }),
                "no service port 443 found for service \"hook\"",
            ),
        ] {
            assert_eq!(of(spec), Err(why.to_owned()));
        }
    }
}

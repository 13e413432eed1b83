//! Whole Kubernetes requests, with query and headers. None gets an internal error, and whatever they store can be listed
//! in every version and format, and deleted.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use holdfast_state::Record;
use holdfast_store::request::RequestContext;
use holdfast_testkit::{TIMEOUT, eventually};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::Harness;
use crate::seeds::{self, input, parse, to_protobuf};
use crate::server::{Client, RUNTIME, Server};

pub(super) const HARNESSES: &[(&str, Harness)] = &[("requests", |input| run(&parse(input)))];

const MAX_REQUESTS: usize = 12;

/// The server is replaced after this many revisions, because its log and history are in memory.
const MAX_REVISION: i64 = 2000;

const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

const FORMATS: [&str; 5] = [
    "application/json",
    "application/yaml",
    PROTOBUF,
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io",
];

/// Mistakes of the client, for which kube-apiserver responds with status 500 too.
const UPSTREAM_ERRORS: [&str; 8] = [
    "range is full",
    "failed calling webhook",
    "conversion webhook",
    "failed to create typed patch object",
    "failed to convert new object",
    "a pod can only be bound to a Node",
    "unsupported role reference kind",
    "more than one PodDisruptionBudget",
];

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut all = seeds::from_yaml("requests");
    for (resource, object, subresources) in seeds::objects() {
        let collection = collection(resource, "default");
        let path = format!("{collection}/{}", object["metadata"]["name"].text());
        let mut requests = vec![write("POST", &collection, FORMATS[all.len() % 3], &object)];
        for (name, body) in subresources.as_object().into_iter().flatten() {
            let (method, media_type) = match body["kind"].text() {
                "" => ("PATCH", "application/merge-patch+json"),
                "Scale" => ("PUT", FORMATS[0]),
                _ => ("POST", FORMATS[0]),
            };
            requests.push(write(method, &format!("{path}/{name}"), media_type, body));
        }
        all.push(input("requests", Value::Array(requests).to_string()));
    }
    all
}

/// Describes a request with a body.
pub(super) fn write(method: &str, path: &str, media_type: &str, body: &Value) -> Value {
    json!({
        "method": method, "path": path, "query": { "fieldManager": method },
        "headers": { "content-type": media_type }, "body": body,
    })
}

/// Returns the path of a collection. An empty namespace means all.
pub(super) fn collection(resource: &ApiResource, namespace: &str) -> String {
    let root = if resource.group.is_empty() {
        "api"
    } else {
        "apis"
    };
    let (version, plural) = (resource.api_version(), &resource.plural);
    match resource.namespaced && !namespace.is_empty() {
        true => format!("/{root}/{version}/namespaces/{namespace}/{plural}"),
        false => format!("/{root}/{version}/{plural}"),
    }
}

/// Sends a list of requests, checks what they stored, and resets the server.
pub(super) fn run(requests: &Value) -> usize {
    static API: Mutex<Option<Api>> = Mutex::new(None);
    let mut slot = API.lock().unwrap_or_else(PoisonError::into_inner);
    let mut api = slot.take().unwrap_or_else(Api::start);
    let before = api.revision();
    for request in requests.items().iter().take(MAX_REQUESTS) {
        api.send(request);
    }
    if api.revision() != before {
        api.check_stored(before);
        api.reset();
    }
    api.server.assert_healthy();
    *slot = Some(api).filter(|api| api.revision() < MAX_REVISION);
    0
}

/// A server that many inputs share, because it takes longer to start than hundreds of requests.
struct Api {
    client: Client,
    server: Server,
    bootstrap_objects: BTreeMap<Vec<u8>, Record>,
}

impl Api {
    fn start() -> Self {
        let server = Server::start(&[("listen-api-urls", "http://127.0.0.1:0")]);
        RUNTIME.block_on(server.running().bootstrapped());
        let client = Client::connect(server.running().api_addr().unwrap());
        let mut api = Self {
            client,
            server,
            bootstrap_objects: BTreeMap::new(),
        };
        let mut revision = 0;
        eventually("the controllers to be idle", || {
            let account = json!({ "path": "/api/v1/namespaces/default/serviceaccounts/default" });
            api.send(&account) == Some(200)
                && std::mem::replace(&mut revision, api.revision()) == revision
        });
        api.bootstrap_objects = api.stored();
        api
    }

    fn revision(&self) -> i64 {
        self.server.running().store().reader().view().revision
    }

    fn stored(&self) -> BTreeMap<Vec<u8>, Record> {
        let all = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..Default::default()
        };
        let reader = self.server.running().store().reader();
        let records = reader.range(&reader.view(), &all).unwrap().unwrap().records;
        records
            .into_iter()
            .map(|record| (record.key().to_vec(), record))
            .collect()
    }

    /// Sends a request, checks the response, and returns its status.
    fn send(&mut self, request: &Value) -> Option<u16> {
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        let pairs = |name: &str| {
            request[name]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(name, value)| (name.as_str(), text(value)))
        };
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(pairs("query"))
            .finish();
        let uri = format!(
            "http://localhost/{}?{query}",
            request["path"].text().strip_prefix('/')?
        );
        let head = http::Request::builder()
            .method(request["method"].as_str().unwrap_or("GET"))
            .uri(&uri);
        let head = pairs("headers").fold(head, |head, (name, value)| head.header(name, value));
        let body = match &request["body"] {
            Value::Null => Vec::new(),
            body if request["headers"]["content-type"] == PROTOBUF => to_protobuf(body)?,
            body => text(body).into_bytes(),
        };
        let may_block = ["watch", "resourceVersion", "changes"]
            .iter()
            .any(|word| uri.contains(word));
        let response = self.client.send(head, body, may_block)?;
        let (status, body) = (
            response.status().as_u16(),
            String::from_utf8_lossy(response.body()),
        );
        let is_health_check = body.contains("check failed");
        assert!(
            status != 500
                || is_health_check
                || UPSTREAM_ERRORS.iter().any(|known| body.contains(known)),
            "{uri}: {body}"
        );
        let headers = response.headers();
        if headers
            .get("content-type")
            .is_some_and(|value| value == FORMATS[0])
            && !headers.contains_key("content-encoding")
            && !may_block
        {
            let parsed = parse(response.body());
            assert!(parsed.is_object() || parsed.is_array(), "{uri}: {body}");
            assert!(
                status < 400 || parsed["code"] == i64::from(status),
                "{uri}: {body}"
            );
        }
        Some(status)
    }

    /// Lists and deletes the objects that were written after a revision.
    fn check_stored(&mut self, revision: i64) {
        let mut deletes = Vec::new();
        for (key, record) in self.stored() {
            if record.fields().mod_revision <= revision {
                continue;
            }
            let key = String::from_utf8(key).unwrap();
            for resource in Scheme::builtin()
                .all()
                .iter()
                .filter(|resource| resource.is_stored())
            {
                let Some(rest) = key.strip_prefix(&resource.key("", "")) else {
                    continue;
                };
                let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
                let path = collection(resource, namespace);
                self.list(&path);
                deletes.push(format!(
                    "{path}/{}",
                    utf8_percent_encode(name, NON_ALPHANUMERIC)
                ));
                if resource.kind == "CustomResourceDefinition" {
                    let spec = &parse(record.value())["spec"];
                    let (group, plural) = (spec["group"].text(), spec["names"]["plural"].text());
                    for version in spec["versions"].items() {
                        let root = format!("/apis/{group}/{}", version["name"].text());
                        self.list(&format!("{root}/{plural}"));
                        deletes.insert(0, format!("{root}/namespaces/default/{plural}"));
                    }
                }
            }
        }
        for path in deletes {
            self.send(&json!({ "method": "DELETE", "path": path }));
        }
    }

    fn list(&mut self, path: &str) {
        for format in FORMATS {
            let status = self.send(&json!({ "path": path, "headers": { "accept": format } }));
            assert!(
                !matches!(status, Some(400 | 413 | 422)),
                "{path} as {format}: {status:?}"
            );
        }
    }

    /// Restores the bootstrap objects directly in the store, where no finalizer or policy can interfere.
    fn reset(&self) {
        let propose = |op| {
            let node = self.server.running().store();
            RUNTIME
                .block_on(node.propose(&RequestContext::new(TIMEOUT), op))
                .unwrap();
        };
        let mut stored = self.stored();
        for (key, record) in &self.bootstrap_objects {
            if stored
                .remove(key)
                .is_none_or(|now| now.value() != record.value())
            {
                let (key, value) = (key.clone().into(), Bytes::copy_from_slice(record.value()));
                propose(Op::Put(PutRequest {
                    key,
                    value,
                    ..Default::default()
                }));
            }
        }
        for key in stored.into_keys() {
            propose(Op::DeleteRange(DeleteRangeRequest {
                key: key.into(),
                ..Default::default()
            }));
        }
    }
}

//! APIServices, with a scripted extension API server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::eventually;
use serde_json::{Value, json};

use crate::api::auth::{RBAC, binding};
use crate::api::backend::{Backend, Received, Reply};
use crate::api::harness::{Api, CONFIG_MAPS, NAMESPACES, config_map, config_map_with};
use crate::api::http_client::{delete, get, post};

const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const GROUP: &str = "/apis/example.com/v1";
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// The stored things, by path.
type Things = Arc<Mutex<BTreeMap<String, Value>>>;

fn respond(things: &Things, request: &Received) -> Reply {
    let (method, path) = request
        .line
        .split('?')
        .next()
        .unwrap()
        .split_once(' ')
        .unwrap();
    let mut things = things.lock().unwrap();
    let body = match (method, path) {
        (_, GROUP) => json!({ "resources": [
            { "name": "things", "kind": "Thing", "namespaced": true, "verbs": ["delete", "get", "list", "watch"] },
            { "name": "things/status", "kind": "Thing", "namespaced": true, "verbs": ["get"] },
        ] }),
        (_, "/openapi/v2") => {
            let kinds = json!([{ "group": "", "kind": "Secret" }, { "group": "example.com", "kind": "Thing" }]);
            let definitions =
                json!({ "Thing": { "type": "object", "x-kubernetes-group-version-kind": kinds } });
            json!({ "paths": { "/apis/example.com/v1/things": {}, "/version/other": {} }, "definitions": definitions })
        }
        (_, "/openapi/v3") => {
            json!({ "paths": { "apis/example.com/v1": { "serverRelativeURL": "/openapi/v3/apis/example.com/v1?hash=AB" } } })
        }
        (_, "/openapi/v3/apis/example.com/v1") => json!({ "openapi": "remote" }),
        _ if path.ends_with("/redirect") => {
            return Reply::Complete(307, "location: https://192.0.2.1/\r\n", String::new());
        }
        _ if path.ends_with("/hang") => return Reply::Hang,
        _ if path.contains("/namespaces/endless/") => {
            let thing = json!({ "metadata": { "name": "a", "finalizers": ["a".repeat(4 << 20)] } });
            json!({ "metadata": { "continue": "more" }, "items": [thing] })
        }
        _ if path.contains("/namespaces/nested/") => json!({ "items": vec![json!({}); 300_000] }),
        ("GET", _) if path.ends_with("/things") => {
            let listed = things
                .iter()
                .filter(|(key, _)| key.starts_with(path) || !path.contains("/namespaces/"));
            json!({ "items": listed.map(|(_, thing)| thing).collect::<Vec<_>>() })
        }
        ("PUT", _) => things
            .insert(
                path.to_owned(),
                serde_json::from_str(&request.body).unwrap(),
            )
            .unwrap(),
        _ if !things.contains_key(path) => {
            return Reply::json(404, &json!({ "details": { "name": "a" } }));
        }
        ("DELETE", _) => things.remove(path).unwrap(),
        _ => things[path].clone(),
    };
    Reply::json(200, &body)
}

impl Api {
    fn wait_for_availability(&self, reason: &str) {
        self.wait(&format!("{SERVICES}/v1.example.com"), |service| {
            service.json()["status"]["conditions"][0]["reason"] == reason
        });
    }

    fn discovered_version(&self) -> Value {
        let list = self.send(&get("/apis").accept(AGGREGATED)).ok(200);
        let group = list["items"]
            .as_array()
            .unwrap()
            .iter()
            .find(|group| group["metadata"]["name"] == "example.com");
        group.map_or(Value::Null, |group| group["versions"][0].clone())
    }
}

fn start() -> (Api, Backend, Things) {
    let things = Things::default();
    let shared = things.clone();
    let backend = Backend::start(move |request| respond(&shared, request));
    let api = Api::start_with(&[
        format!("--proxy-client-cert-file={}", backend.ca.file("client.crt")),
        format!("--proxy-client-key-file={}", backend.ca.file("client.key")),
    ]);
    let spec = json!({
        "group": "example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": { "namespace": "default", "name": "backend", "port": backend.port },
        "caBundle": STANDARD.encode(std::fs::read(backend.ca.file("ca.crt")).unwrap()),
    });
    api.create(
        SERVICES,
        &json!({ "metadata": { "name": "v1.example.com" }, "spec": spec }),
    );
    api.send(&get(GROUP)).assert_error_contains(
        503,
        "ServiceUnavailable",
        "v1.example.com is unavailable",
    );
    api.wait_for_availability("ServiceNotFound");
    let service = json!({ "metadata": { "name": "backend" }, "spec": { "type": "ExternalName", "externalName": "localhost" } });
    api.create("/api/v1/namespaces/default/services", &service);
    api.wait_for_availability("Passed");
    api.wait_for(GROUP);
    (api, backend, things)
}

/// Stores a thing whose UID is its name, and returns its path.
fn add_thing(things: &Things, namespace: &str, name: &str, owners: &Value) -> String {
    let path = format!("{GROUP}/namespaces/{namespace}/things/{name}");
    let metadata = json!({ "namespace": namespace, "name": name, "uid": name, "resourceVersion": "1", "ownerReferences": owners });
    things
        .lock()
        .unwrap()
        .insert(path.clone(), json!({ "metadata": metadata }));
    path
}

#[test]
fn a_request_is_authorized_and_forwarded_with_the_identity_of_its_user() {
    let (api, backend, _) = start();
    let request = post(
        format!("{GROUP}/namespaces/default/things?a=b"),
        &json!({ "a": 1 }),
    )
    .bearer(&api.account("user"))
    .header("x-remote-group", "system:masters")
    .header("connection", "x-remote-user");
    api.send(&request).ok(403);
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("user", "cluster-admin"),
    );
    api.send(&request).ok(404);
    let [received] =
        &backend.received("POST /apis/example.com/v1/namespaces/default/things?a=b")[..]
    else {
        panic!("expected one request")
    };
    assert!(received.is_authenticated && received.header("authorization").is_empty());
    assert_eq!(received.body, r#"{"a":1}"#);
    assert_eq!(
        received.header("x-remote-user"),
        ["system:serviceaccount:default:user"]
    );
    assert_eq!(
        received.header("x-remote-group"),
        [
            "system:serviceaccounts",
            "system:serviceaccounts:default",
            "system:authenticated"
        ]
    );
    assert_eq!(
        received
            .header("x-remote-extra-authentication.kubernetes.io%2fcredential-id")
            .len(),
        1
    );
    // CVE-2022-3172.
    let response = api.send(&get(format!("{GROUP}/redirect")));
    assert_eq!((response.status, response.header("location")), (502, None));
}

#[test]
fn the_server_reads_the_path_and_the_query_as_they_were_authorized() {
    let (api, backend, _) = start();
    for path in [
        "default%2Fothers%2Fa",
        "default/things/a%2fexec",
        "default/things/a/b/%2e%2e/c",
    ] {
        api.send(&get(format!("{GROUP}/namespaces/{path}"))).ok(400);
    }
    api.read(&format!(
        "{GROUP}/things?fieldSelector=metadata.name=a,b!=;%zz"
    ));
    let encoded = "?fieldSelector=metadata.name%3Da%2Cb%21%3D%3B%25zz";
    assert_eq!(backend.received(encoded).len(), 1);
}

#[test]
fn the_controllers_read_no_endless_or_huge_lists() {
    let (api, _backend, _) = start();
    for (name, message) in [("endless", "are too many"), ("nested", "bad response")] {
        let path = format!("{NAMESPACES}/{name}");
        api.namespace(name);
        api.send(&delete(&path)).ok(200);
        api.wait(&path, |namespace| namespace.text().contains(message));
    }
}

#[test]
fn discovery_and_openapi_include_the_extension_server_until_its_apiservice_is_deleted() {
    let (api, _backend, _) = start();
    let version = api.discovered_version();
    assert_eq!(version["freshness"], "Current");
    assert_eq!(
        version["resources"][0]["subresources"][0]["subresource"],
        "status"
    );
    assert_eq!(
        api.read("/apis/example.com")["preferredVersion"]["version"],
        "v1"
    );
    let v2 = api.read("/openapi/v2");
    assert!(
        v2["paths"]["/apis/example.com/v1/things"].is_object()
            && v2["definitions"]["Thing"].is_object()
    );
    assert!(v2["paths"]["/version/other"].is_null());
    assert_eq!(
        v2["definitions"]["Thing"]["x-kubernetes-group-version-kind"],
        json!([{ "group": "example.com", "kind": "Thing" }])
    );
    let url = api.read("/openapi/v3")["paths"]["apis/example.com/v1"]["serverRelativeURL"].take();
    assert_eq!(api.read(url.as_str().unwrap())["openapi"], "remote");
    api.send(&delete(format!("{SERVICES}/v1.example.com")))
        .ok(200);
    assert_eq!(api.discovered_version(), Value::Null);
    api.send(&get(GROUP)).ok(404);
}

#[test]
fn a_server_that_hangs_or_is_down_affects_only_its_own_group() {
    let (api, backend, _) = start();
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("user", "cluster-admin"),
    );
    let token = api.account("user");
    let hanging = [(); 70].map(|()| {
        let mut connection = api.connect();
        connection
            .write(&get(format!("{GROUP}/hang")).bearer(&token))
            .unwrap();
        connection
    });
    eventually("all requests", || {
        backend.received("/hang").len() == hanging.len()
    });
    api.send(&get(CONFIG_MAPS).bearer(&token)).ok(200);
    drop(backend);
    api.wait_for_availability("FailedDiscoveryCheck");
    assert_eq!(api.discovered_version()["freshness"], "Stale");
    api.send(&get(GROUP)).ok(503);
    // The server may have objects in the namespace.
    api.namespace("waiting");
    api.send(&delete(format!("{NAMESPACES}/waiting"))).ok(200);
    api.wait(&format!("{NAMESPACES}/waiting"), |namespace| {
        namespace.text().contains("example.com/v1 is unavailable")
    });
    api.send(&delete(format!("{SERVICES}/v1.example.com")))
        .ok(200);
    api.wait_until_gone(&format!("{NAMESPACES}/waiting"));
}

#[test]
fn namespace_deletion_and_garbage_collection_include_aggregated_objects() {
    let (api, _backend, things) = start();
    let reference = |api_version, kind, name, uid: &Value| json!([{ "apiVersion": api_version, "kind": kind, "name": name, "uid": uid }]);
    api.namespace("doomed");
    let content = add_thing(&things, "doomed", "content", &json!([]));
    api.send(&delete(format!("{NAMESPACES}/doomed"))).ok(200);
    let [collected, orphaned] =
        [("collected", "Background"), ("orphaned", "Orphan")].map(|(name, policy)| {
            let owner = api.create(CONFIG_MAPS, &config_map(name));
            let path = add_thing(
                &things,
                "default",
                name,
                &reference("v1", "ConfigMap", name, &owner["metadata"]["uid"]),
            );
            assert!(
                api.send(&delete(format!(
                    "{CONFIG_MAPS}/{name}?propagationPolicy={policy}"
                )))
                .status
                    < 300
            );
            path
        });
    let owner = add_thing(&things, "default", "owner", &json!([]));
    api.create(
        CONFIG_MAPS,
        &config_map_with(
            "dependent",
            "ownerReferences",
            reference("example.com/v1", "Thing", "owner", &json!("owner")),
        ),
    );

    api.wait_until_gone(&format!("{NAMESPACES}/doomed"));
    api.send(&get(content)).ok(404);
    api.wait_until_gone(&collected);
    api.wait_until_gone(&format!("{CONFIG_MAPS}/orphaned"));
    assert!(api.read(&orphaned)["metadata"]["ownerReferences"].is_null());
    api.read(&format!("{CONFIG_MAPS}/dependent"));
    api.send(&delete(owner)).ok(200);
    api.wait_until_gone(&format!("{CONFIG_MAPS}/dependent"));
}

#[test]
fn built_in_groups_and_crds_have_local_apiservices() {
    let api = Api::start();
    for group in api.read("/apis")["groups"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|group| group["name"] != "apiregistration.k8s.io")
    {
        for version in group["versions"].as_array().unwrap() {
            let name = format!(
                "{}.{}",
                version["version"].as_str().unwrap(),
                group["name"].as_str().unwrap()
            );
            assert_eq!(
                api.read(&format!("{SERVICES}/{name}"))["status"]["conditions"][0]["reason"],
                "Local"
            );
        }
    }
    let versions = json!([{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": { "type": "object" } } }]);
    let spec = json!({ "group": "example.com", "scope": "Cluster", "names": { "plural": "things", "kind": "Thing" }, "versions": versions });
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    api.create(
        crds,
        &json!({ "metadata": { "name": "things.example.com" }, "spec": spec }),
    );
    api.wait_for_availability("Local");
    api.send(&delete(format!("{crds}/things.example.com")))
        .ok(200);
    api.wait_until_gone(&format!("{SERVICES}/v1.example.com"));
}

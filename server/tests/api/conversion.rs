//! Conversion webhooks for custom resources.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::harness::Api;
use super::http_client::{MERGE, delete, get, patch, post, put};
use crate::api::auth::{RBAC, binding};
use crate::api::json_server::JsonServer;

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/doors.example.com";
const V1: &str = "/apis/example.com/v1/namespaces/default/doors";
const V2: &str = "/apis/example.com/v2/namespaces/default/doors";

/// How the webhook behaves.
#[derive(Clone, Copy)]
enum Behavior {
    Correct,
    /// Returns no objects.
    DropsObjects,
    /// Changes the names of the objects.
    RenamesObjects,
    /// Adds more levels than can be stored.
    NestsObjects,
}

/// State shared between the webhook's handler and the test.
struct State {
    behavior: Mutex<Behavior>,
    requests: AtomicUsize,
}

impl State {
    fn handle(&self, review: &Value) -> Value {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let request = &review["request"];
        let desired = request["desiredAPIVersion"].as_str().unwrap();
        let mut objects = request["objects"].as_array().unwrap().clone();
        for object in &mut objects {
            convert(object, desired);
        }
        match *self.behavior.lock().unwrap() {
            Behavior::Correct => {}
            Behavior::DropsObjects => objects.clear(),
            Behavior::NestsObjects => {
                objects[0]["spec"] = (0..105).fold(json!({}), |inner, _| json!({ "a": inner }))
            }
            Behavior::RenamesObjects => {
                for object in &mut objects {
                    object["metadata"]["name"] = json!("z");
                }
            }
        }
        json!({
            "kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1",
            "response": { "uid": request["uid"], "result": { "status": "Success" }, "convertedObjects": objects },
        })
    }
}

/// Converts a door. The field is spelled `color` in v1 and `colour` in v2.
fn convert(object: &mut Value, desired: &str) {
    let (from, to) = match desired {
        "example.com/v1" => ("colour", "color"),
        _ => ("color", "colour"),
    };
    assert_ne!(object["apiVersion"], desired, "unnecessary conversion");
    object["apiVersion"] = json!(desired);
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut)
        && let Some(colour) = spec.remove(from)
    {
        spec.insert(to.to_owned(), colour);
    }
}

/// A running conversion webhook.
struct Webhook {
    hook: JsonServer,
    state: Arc<State>,
}

impl Webhook {
    fn start() -> Self {
        let state = Arc::new(State {
            behavior: Mutex::new(Behavior::Correct),
            requests: AtomicUsize::new(0),
        });
        let shared = state.clone();
        let hook = JsonServer::start(move |_, path, review| {
            assert_eq!(path, "/convert?timeout=30s");
            shared.handle(review)
        });
        Self { hook, state }
    }

    /// Returns the Door CRD, with v1 as the storage version.
    fn crd(&self) -> Value {
        let certificate = self.hook.ca_pem();
        let version = |name: &str, colour: &str| {
            let mut fields = json!({ "size": { "type": "integer" } });
            fields[colour] = json!({ "type": "string" });
            let spec = json!({ "type": "object", "properties": fields });
            json!({
                "name": name, "served": true, "storage": name == "v1",
                "schema": { "openAPIV3Schema": { "type": "object", "properties": { "spec": spec } } },
                "subresources": { "scale": { "specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size" } },
            })
        };
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": { "name": "doors.example.com" },
            "spec": {
                "group": "example.com", "scope": "Namespaced",
                "names": { "plural": "doors", "singular": "door", "kind": "Door", "listKind": "DoorList" },
                "versions": [version("v1", "color"), version("v2", "colour")],
                "conversion": { "strategy": "Webhook", "webhook": {
                    "conversionReviewVersions": ["v1"],
                    "clientConfig": {
                        "url": format!("{}/convert", self.hook.url),
                        "caBundle": STANDARD.encode(certificate),
                    },
                } },
            },
        })
    }

    fn requests(&self) -> usize {
        self.state.requests.load(Ordering::Relaxed)
    }

    fn set_behavior(&self, behavior: Behavior) {
        *self.state.behavior.lock().unwrap() = behavior;
    }
}

fn door(version: &str, name: &str, field: &str, colour: &str) -> Value {
    let mut door = json!({
        "apiVersion": format!("example.com/{version}"), "kind": "Door", "metadata": { "name": name }, "spec": {},
    });
    door["spec"][field] = json!(colour);
    door
}

/// Starts a node with the Door CRD and one red v1 door.
fn start(webhook: &Webhook) -> Api {
    let api = Api::start();
    api.create(CRDS, &webhook.crd());
    api.wait_for(V1);
    api.create(V1, &door("v1", "a", "color", "red"));
    api
}

/// Returns the stored version and spec of every door.
fn stored(api: &Api) -> Vec<(Value, Value)> {
    let found = api.stored("/registry/example.com/doors/").into_iter();
    let found = found.map(|(_, value)| {
        let door: Value = serde_json::from_slice(&value).unwrap();
        (door["apiVersion"].clone(), door["spec"].clone())
    });
    found.collect()
}

#[test]
fn webhook_converts_between_the_storage_and_requested_versions() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let first = api.read(&format!("{V1}/a"));
    assert_eq!(webhook.requests(), 0, "nothing had to be converted");

    let read = api.read(&format!("{V2}/a"));
    assert_eq!(read["apiVersion"], "example.com/v2");
    assert_eq!(read["spec"], json!({ "colour": "red" }));
    assert_eq!(read["metadata"], first["metadata"]);
    let created = api.create(V2, &door("v2", "b", "colour", "blue"));
    assert_eq!(created["spec"], json!({ "colour": "blue" }));
    assert_eq!(
        stored(&api),
        [
            (json!("example.com/v1"), json!({ "color": "red" })),
            (json!("example.com/v1"), json!({ "color": "blue" })),
        ]
    );

    let before = webhook.requests();
    let list = api.read(V2);
    assert_eq!(list["items"][0]["spec"], json!({ "colour": "red" }));
    assert_eq!(list["items"][1]["spec"], json!({ "colour": "blue" }));
    assert_eq!(webhook.requests(), before + 1, "one request for all");

    let version = first["metadata"]["resourceVersion"].as_str().unwrap();
    let changed = r#"{"spec":{"colour":"green"}}"#;
    let changed = api.send(&patch(MERGE, format!("{V2}/a"), changed)).ok(200);
    assert_eq!(changed["spec"], json!({ "colour": "green" }));
    api.send(&delete(format!("{V2}/b"))).ok(200);
    let mut watch = api.watch(format!(
        "{V2}?watch=true&timeoutSeconds=60&resourceVersion={version}"
    ));
    for (event_type, name, colour) in [
        ("ADDED", "b", "blue"),
        ("MODIFIED", "a", "green"),
        ("DELETED", "b", "blue"),
    ] {
        let event = watch.next().unwrap().unwrap();
        assert_eq!(
            (event.event_type.as_str(), event.name()),
            (event_type, name)
        );
        assert_eq!(event.object["apiVersion"], "example.com/v2");
        assert_eq!(event.object["spec"], json!({ "colour": colour }));
    }
    // From here on, the watch is served by the shared cacher.
    let scale = patch(MERGE, format!("{V2}/a/scale"), r#"{"spec":{"replicas":3}}"#);
    assert_eq!(api.send(&scale).ok(200)["spec"]["replicas"], 3);
    let event = watch.next().unwrap().unwrap();
    assert_eq!(
        event.object["spec"],
        json!({ "colour": "green", "size": 3 })
    );
}

#[test]
fn objects_in_an_old_storage_version_are_converted_on_read_and_write() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let mut crd = api.read(CRD);
    crd["spec"]["versions"][0]["storage"] = json!(false);
    crd["spec"]["versions"][1]["storage"] = json!(true);
    api.send(&put(CRD, &crd)).ok(200);
    let same = api.read(&format!("{V2}/a"));
    assert_eq!(same["spec"], json!({ "colour": "red" }));
    let migrated = [(json!("example.com/v2"), json!({ "colour": "red" }))];
    assert_ne!(stored(&api), migrated);
    // A no-op write is enough to migrate it to the new storage version.
    api.send(&put(format!("{V2}/a"), &same)).ok(200);
    assert_eq!(stored(&api), migrated);
    let label = r#"{"metadata":{"labels":{"is":"new"}}}"#;
    let changed = api.send(&patch(MERGE, format!("{V1}/a"), label)).ok(200);
    assert_eq!(changed["spec"], json!({ "color": "red" }));
    assert_eq!(stored(&api), migrated);
    for (path, field) in [(V1, "color"), (V2, "colour")] {
        let list = api.read(&format!("{path}?labelSelector=is%3Dnew"));
        assert_eq!(list["items"][0]["spec"][field], "red");
    }
}

#[test]
fn only_the_storage_version_is_served_while_the_webhook_is_down() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    // A pooled connection must not hide that the webhook is down.
    api.read(&format!("{V2}/a"));
    let port = webhook.hook.url.rsplit_once(':').unwrap().1.to_owned();
    drop(webhook);
    let error_for = |version: &str| {
        format!(
            "conversion webhook for example.com/{version}, Kind=Door failed: Post \
             \"https://127.0.0.1:{port}/convert?timeout=30s\": connection refused"
        )
    };
    api.wait(&format!("{V2}/a"), |handle| {
        handle.status == 500 && handle.text().contains("connection refused")
    });
    for path in [format!("{V2}/a"), V2.to_owned()] {
        api.send(&get(path)).assert_error(500, "", &error_for("v1"));
    }
    let new = door("v2", "b", "colour", "blue");
    api.send(&post(V2, &new))
        .assert_error(500, "", &error_for("v2"));
    api.create(V1, &door("v1", "c", "color", "blue"));
    assert_eq!(stored(&api).len(), 2);
    // Deleting the CRD still deletes all its objects.
    api.send(&delete(CRD)).ok(200);
    api.wait_until_gone(CRD);
    assert!(stored(&api).is_empty());
}

#[test]
fn invalid_webhook_responses_are_rejected() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let prefix = "conversion webhook for example.com/v1, Kind=Door returned";
    let new = door("v2", "b", "colour", "blue");
    for (behavior, message) in [
        (Behavior::DropsObjects, "0 objects, expected 1"),
        (
            Behavior::RenamesObjects,
            "invalid object: must have the same name: a != z",
        ),
    ] {
        webhook.set_behavior(behavior);
        api.send(&get(format!("{V2}/a")))
            .assert_error(500, "", &format!("{prefix} {message}"));
        assert_eq!(api.send(&post(V2, &new)).status, 500);
        assert_eq!(stored(&api).len(), 1);
    }
    webhook.set_behavior(Behavior::NestsObjects);
    api.send(&post(V2, &new)).assert_error(
        500,
        "",
        "the conversion webhook returned an object with more than 100 levels",
    );
    webhook.set_behavior(Behavior::Correct);
    api.create(V2, &new);
}

#[test]
fn one_user_cannot_take_all_seats_of_a_webhook() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let token = api.account("tenant");
    api.create(
        &format!("{RBAC}/clusterrolebindings"),
        &binding("tenant", "cluster-admin"),
    );
    let _hangs = webhook.state.behavior.lock().unwrap();
    let mut waiting = Vec::new();
    while api.send(&get(format!("{V1}/a")).bearer(&token)).status != 429 {
        waiting.push(api.connect());
        waiting
            .last_mut()
            .unwrap()
            .write(&get(V2).bearer(&token))
            .unwrap();
    }
    api.read(V1);
}

#[test]
fn field_ownership_follows_a_field_that_is_renamed_between_versions() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let apply = |options: &str, door: &Value| {
        api.send(&patch(
            "application/apply-patch+yaml",
            format!("{V2}/a?fieldManager=painter{options}"),
            door.to_string(),
        ))
    };
    let mut blue = door("v2", "a", "colour", "blue");
    apply("", &blue).assert_error_contains(409, "Conflict", "using example.com/v1: .spec.color");
    apply("&force=true", &blue).ok(200);
    assert_eq!(stored(&api)[0].1, json!({ "color": "blue" }));
    blue["spec"] = json!({ "size": 1 });
    apply("", &blue).ok(200);
    assert_eq!(stored(&api)[0].1, json!({ "size": 1 }));
}

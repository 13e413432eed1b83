//! Custom objects whose versions are converted by a webhook.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::shared::Api;
use super::wire::{MERGE, delete, get, patch, post, put};
use crate::hook::Hook;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const DEFINITION: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/doors.example.com";
const V1: &str = "/apis/example.com/v1/namespaces/default/doors";
const V2: &str = "/apis/example.com/v2/namespaces/default/doors";

/// How a webhook behaves.
#[derive(Clone, Copy)]
enum Mood {
    Honest,
    /// It returns no objects.
    Forgets,
    /// It gives objects another name.
    Renames,
}

/// What the service of a webhook shares with the test.
struct State {
    mood: Mutex<Mood>,
    requests: AtomicUsize,
}

impl State {
    fn answer(&self, review: &Value) -> Value {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let request = &review["request"];
        let wanted = request["desiredAPIVersion"].as_str().unwrap();
        let mut objects = request["objects"].as_array().unwrap().clone();
        for object in &mut objects {
            convert(object, wanted);
        }
        match *self.mood.lock().unwrap() {
            Mood::Honest => {}
            Mood::Forgets => objects.clear(),
            Mood::Renames => {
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

/// The colour of a door is its `color` in version 1, and its `colour` in version 2.
fn convert(object: &mut Value, wanted: &str) {
    let (from, to) = match wanted {
        "example.com/v1" => ("colour", "color"),
        _ => ("color", "colour"),
    };
    assert_ne!(object["apiVersion"], wanted, "it needs no conversion");
    object["apiVersion"] = json!(wanted);
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut)
        && let Some(colour) = spec.remove(from)
    {
        spec.insert(to.to_owned(), colour);
    }
}

/// A webhook that runs.
struct Webhook {
    hook: Hook,
    state: Arc<State>,
}

impl Webhook {
    fn start() -> Self {
        let state = Arc::new(State {
            mood: Mutex::new(Mood::Honest),
            requests: AtomicUsize::new(0),
        });
        let shared = state.clone();
        let hook = Hook::start(move |_, path, review| {
            assert_eq!(path, "/convert?timeout=30s");
            shared.answer(review)
        });
        Self { hook, state }
    }

    /// The definition of doors, which are stored in version 1.
    fn definition(&self) -> Value {
        let certificate = self.hook.authority();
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

    fn behave(&self, mood: Mood) {
        *self.state.mood.lock().unwrap() = mood;
    }
}

fn door(version: &str, name: &str, field: &str, colour: &str) -> Value {
    let mut door = json!({
        "apiVersion": format!("example.com/{version}"), "kind": "Door", "metadata": { "name": name }, "spec": {},
    });
    door["spec"][field] = json!(colour);
    door
}

/// A node that serves doors, with a red one in version 1.
fn start(webhook: &Webhook) -> Api {
    let api = Api::start();
    api.create(DEFINITIONS, &webhook.definition());
    api.wait_for(V1);
    api.create(V1, &door("v1", "a", "color", "red"));
    api
}

/// Versions and specs of all doors, as they are stored.
fn stored(api: &Api) -> Vec<(Value, Value)> {
    let found = api.stored("/registry/example.com/doors/").into_iter();
    let found = found.map(|(_, value)| {
        let door: Value = serde_json::from_slice(&value).unwrap();
        (door["apiVersion"].clone(), door["spec"].clone())
    });
    found.collect()
}

#[test]
fn a_webhook_converts_objects_between_the_stored_version_and_the_one_that_a_client_uses() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let first = api.read(&format!("{V1}/a"));
    assert_eq!(webhook.requests(), 0, "nothing had to be converted");

    let read = api.read(&format!("{V2}/a"));
    assert_eq!(read["apiVersion"], "example.com/v2");
    assert_eq!(read["spec"], json!({ "colour": "red" }));
    assert_eq!(read["metadata"], first["metadata"]);
    let made = api.create(V2, &door("v2", "b", "colour", "blue"));
    assert_eq!(made["spec"], json!({ "colour": "blue" }));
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
    for (what, name, colour) in [
        ("ADDED", "b", "blue"),
        ("MODIFIED", "a", "green"),
        ("DELETED", "b", "blue"),
    ] {
        let event = watch.next().unwrap().unwrap();
        assert_eq!((event.what.as_str(), event.name()), (what, name));
        assert_eq!(event.object["apiVersion"], "example.com/v2");
        assert_eq!(event.object["spec"], json!({ "colour": colour }));
    }
    // From here on, the watch shares a feed with others.
    let scale = patch(MERGE, format!("{V2}/a/scale"), r#"{"spec":{"replicas":3}}"#);
    assert_eq!(api.send(&scale).ok(200)["spec"]["replicas"], 3);
    let event = watch.next().unwrap().unwrap();
    assert_eq!(
        event.object["spec"],
        json!({ "colour": "green", "size": 3 })
    );
}

#[test]
fn objects_of_the_former_stored_version_are_converted_when_they_are_read_and_written() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let mut definition = api.read(DEFINITION);
    definition["spec"]["versions"][0]["storage"] = json!(false);
    definition["spec"]["versions"][1]["storage"] = json!(true);
    api.send(&put(DEFINITION, &definition)).ok(200);
    let same = api.read(&format!("{V2}/a"));
    assert_eq!(same["spec"], json!({ "colour": "red" }));
    let renewed = [(json!("example.com/v2"), json!({ "colour": "red" }))];
    assert_ne!(stored(&api), renewed);
    // A write that changes nothing is enough to store it in the new version.
    api.send(&put(format!("{V2}/a"), &same)).ok(200);
    assert_eq!(stored(&api), renewed);
    let label = r#"{"metadata":{"labels":{"is":"new"}}}"#;
    let changed = api.send(&patch(MERGE, format!("{V1}/a"), label)).ok(200);
    assert_eq!(changed["spec"], json!({ "color": "red" }));
    assert_eq!(stored(&api), renewed);
    for (path, field) in [(V1, "color"), (V2, "colour")] {
        let list = api.read(&format!("{path}?labelSelector=is%3Dnew"));
        assert_eq!(list["items"][0]["spec"][field], "red");
    }
}

#[test]
fn without_its_webhook_a_kind_is_only_served_as_it_is_stored() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    // A connection that is kept must not hide that the webhook is gone.
    api.read(&format!("{V2}/a"));
    let port = webhook.hook.url.rsplit_once(':').unwrap().1.to_owned();
    drop(webhook);
    let refusal = |version: &str| {
        format!(
            "conversion webhook for example.com/{version}, Kind=Door failed: Post \
             \"https://127.0.0.1:{port}/convert?timeout=30s\": dial tcp 127.0.0.1:{port}: connect: connection refused"
        )
    };
    api.wait(&format!("{V2}/a"), |answer| {
        answer.status == 500 && answer.text().contains("connection refused")
    });
    for path in [format!("{V2}/a"), V2.to_owned()] {
        api.send(&get(path)).refuses(500, "", &refusal("v1"));
    }
    let new = door("v2", "b", "colour", "blue");
    api.send(&post(V2, &new)).refuses(500, "", &refusal("v2"));
    api.create(V1, &door("v1", "c", "color", "blue"));
    assert_eq!(stored(&api).len(), 2);
    // The server can still delete everything itself.
    api.send(&delete(DEFINITION)).ok(200);
    api.wait_until_gone(DEFINITION);
    assert!(stored(&api).is_empty());
}

#[test]
fn a_webhook_that_returns_something_else_is_not_believed() {
    let webhook = Webhook::start();
    let api = start(&webhook);
    let about = "conversion webhook for example.com/v1, Kind=Door returned";
    let new = door("v2", "b", "colour", "blue");
    for (mood, why) in [
        (Mood::Forgets, "0 objects, expected 1"),
        (
            Mood::Renames,
            "invalid object: must have the same name: a != z",
        ),
    ] {
        webhook.behave(mood);
        api.send(&get(format!("{V2}/a")))
            .refuses(500, "", &format!("{about} {why}"));
        assert_eq!(api.send(&post(V2, &new)).status, 500);
        assert_eq!(stored(&api).len(), 1);
    }
    webhook.behave(Mood::Honest);
    api.create(V2, &new);
}

#[test]
fn an_owner_keeps_a_field_that_has_another_name_in_another_version() {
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
    apply("", &blue).refuses_with(409, "Conflict", "using example.com/v1: .spec.color");
    apply("&force=true", &blue).ok(200);
    assert_eq!(stored(&api)[0].1, json!({ "color": "blue" }));
    blue["spec"] = json!({ "size": 1 });
    apply("", &blue).ok(200);
    assert_eq!(stored(&api)[0].1, json!({ "size": 1 }));
}

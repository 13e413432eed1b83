//! Custom kinds over HTTP: served as soon as they are defined, by what their newest definition says.

use serde_json::{Value, json};

use crate::shared::Api;
use crate::wire::{MERGE, delete, get, patch, post, put};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// The definition of a kind `Task` in a group, with a version for each schema. The first version is the stored one.
pub(crate) fn definition(group: &str, schemas: &[(&str, Value)]) -> Value {
    let versions = schemas.iter().enumerate().map(|(place, (name, spec))| {
        let properties = json!({ "spec": spec, "status": { "type": "object", "properties": { "done": { "type": "boolean" } } } });
        json!({
            "name": name, "served": true, "storage": place == 0,
            "schema": { "openAPIV3Schema": { "type": "object", "properties": properties } },
            "subresources": { "status": {} },
        })
    });
    json!({
        "metadata": { "name": format!("tasks.{group}") },
        "spec": {
            "group": group, "scope": "Namespaced",
            "names": { "plural": "tasks", "singular": "task", "kind": "Task", "shortNames": ["tk"] },
            "versions": versions.collect::<Value>(),
        },
    })
}

fn spec(size: Value) -> Value {
    json!({ "type": "object", "properties": { "text": { "type": "string" }, "size": size } })
}

fn number() -> Value {
    json!({ "type": "integer", "minimum": 1, "default": 3 })
}

fn task(name: &str, spec: Value) -> Value {
    json!({ "metadata": { "name": name }, "spec": spec })
}

fn condition<'a>(definition: &'a Value, name: &str) -> &'a Value {
    let mut conditions = definition["status"]["conditions"]
        .as_array()
        .unwrap()
        .iter();
    conditions.find(|one| one["type"] == name).unwrap()
}

#[test]
fn a_kind_is_served_as_soon_as_it_is_defined() {
    let api = Api::shared();
    let path = "/apis/soon.example.com/v1/namespaces/default/tasks";
    api.send(&get(path)).ok(404);
    let defined = api.create(
        DEFINITIONS,
        &definition("soon.example.com", &[("v1", spec(number()))]),
    );
    assert_eq!(condition(&defined, "Established")["status"], "True");
    let made = api.create(path, &task("a", json!({ "text": "x", "other": 1 })));
    assert_eq!(made["spec"], json!({ "text": "x", "size": 3 }));
    assert_eq!(made["metadata"]["generation"], 1);
    assert_eq!(api.read(&format!("{path}/a")), made);
    let wrong = api.send(&post(path, &task("b", json!({ "size": 0 }))));
    wrong.refuses_with(
        422,
        "Invalid",
        "spec.size in body should be greater than or equal to 1",
    );
    // The status has a way of its own.
    let status = json!({ "status": { "done": true }, "spec": { "size": 9 } });
    let answer = api.send(&patch(
        MERGE,
        format!("{path}/a/status"),
        status.to_string(),
    ));
    assert_eq!(answer.json()["status"]["done"], true);
    assert_eq!(answer.json()["spec"]["size"], 3);
    let listed = api.read("/apis/soon.example.com/v1");
    assert_eq!(listed["resources"][0]["name"], "tasks");
    assert_eq!(listed["resources"][0]["shortNames"], json!(["tk"]));
}

#[test]
fn objects_follow_their_definition_when_it_changes() {
    let api = Api::shared();
    let group = "change.example.com";
    let there = format!("{DEFINITIONS}/tasks.{group}");
    let path = |version: &str| format!("/apis/{group}/{version}/namespaces/default/tasks");
    api.create(DEFINITIONS, &definition(group, &[("v1", spec(number()))]));
    api.create(&path("v1"), &task("old", json!({ "text": "x" })));
    let mut watch = api.watch(format!("{}?watch=1", path("v1")));
    assert_eq!(watch.next().unwrap().unwrap().what, "ADDED");
    // A new version is stored from now on. It has another default, and a field less.
    let mut new = definition(
        group,
        &[
            (
                "v2",
                json!({ "type": "object", "properties": { "size": number(), "color": { "type": "string", "default": "red" } } }),
            ),
            ("v1", spec(number())),
        ],
    );
    new["metadata"]["resourceVersion"] = api.read(&there)["metadata"]["resourceVersion"].clone();
    let changed = api.send(&put(there.as_str(), &new));
    assert_eq!(
        changed.json()["status"]["storedVersions"],
        json!(["v1", "v2"]),
        "{}",
        changed.text()
    );
    // The watch ends, so that its client asks again.
    assert!(watch.next().unwrap().is_none());
    let read = api.read(&format!("{}/old", path("v2")));
    assert_eq!(read["apiVersion"], format!("{group}/v2"));
    // It gets the defaults of the version in which it is stored.
    assert_eq!(read["spec"], json!({ "size": 3 }));
    let read = api.read(&format!("{}/old", path("v1")));
    assert_eq!(read["spec"], json!({ "size": 3, "text": "x" }));
    // Writing stores the new version.
    let answer = api.send(&patch(
        MERGE,
        format!("{}/old", path("v2")),
        r#"{"spec":{"size":4}}"#,
    ));
    answer.ok(200);
    let stored = api.stored(&format!("/registry/{group}/tasks/default/old"));
    let stored: Value = serde_json::from_slice(&stored[0].1).unwrap();
    assert_eq!(stored["apiVersion"], format!("{group}/v2"));
    assert_eq!(stored["spec"], json!({ "size": 4, "color": "red" }));
}

#[test]
fn a_deleted_definition_takes_its_objects_with_it() {
    let api = Api::shared();
    let group = "gone.example.com";
    let there = format!("{DEFINITIONS}/tasks.{group}");
    let path = format!("/apis/{group}/v1/namespaces/default/tasks");
    api.create(DEFINITIONS, &definition(group, &[("v1", spec(number()))]));
    let mut held = task("held", json!({}));
    held["metadata"]["finalizers"] = json!(["plain"]);
    api.create(&path, &held);
    api.create(&path, &task("free", json!({})));
    api.send(&delete(there.as_str())).ok(200);
    api.wait_until_gone(&format!("{path}/free"));
    let ending = api.read(&there);
    assert_eq!(condition(&ending, "Terminating")["status"], "True");
    let refused = api.send(&post(path.as_str(), &task("late", json!({}))));
    refused.refuses_with(
        403,
        "Forbidden",
        "create not allowed while custom resource definition is terminating",
    );
    let free = r#"{"metadata":{"finalizers":null}}"#;
    api.send(&patch(MERGE, format!("{path}/held"), free))
        .ok(200);
    api.wait_until_gone(&there);
    api.send(&get(path)).ok(404);
    assert!(api.stored(&format!("/registry/{group}/")).is_empty());
}

#[test]
fn a_definition_waits_for_names_that_another_one_has() {
    let api = Api::shared();
    let group = "names.example.com";
    api.create(DEFINITIONS, &definition(group, &[("v1", spec(number()))]));
    let mut second = definition(group, &[("v1", spec(number()))]);
    second["metadata"]["name"] = json!(format!("works.{group}"));
    second["spec"]["names"]["plural"] = json!("works");
    second["spec"]["names"]["singular"] = json!("work");
    let made = api.create(DEFINITIONS, &second);
    assert_eq!(condition(&made, "NamesAccepted")["status"], "False");
    assert_eq!(condition(&made, "Established")["status"], "False");
    let works = format!("/apis/{group}/v1/namespaces/default/works");
    api.send(&get(works.as_str())).ok(404);
    api.send(&delete(format!("{DEFINITIONS}/tasks.{group}")))
        .ok(200);
    api.wait_for(&works);
}

#[test]
fn defaults_cannot_make_an_object_larger_than_objects_may_be() {
    let api = Api::shared();
    let path = "/apis/large.example.com/v1/namespaces/default/tasks";
    let part = |default: Value| {
        let parts = (0..500).map(|number| {
            let mut part = json!({ "type": "string" });
            if default.is_string() {
                part["default"] = default.clone();
            }
            (format!("d{number}"), part)
        });
        let items = json!({ "type": "object", "properties": parts.collect::<Value>() });
        json!({ "type": "object", "properties": { "parts": { "type": "array", "items": items } } })
    };
    let mut definition = definition("large.example.com", &[("v1", part(Value::Null))]);
    api.create(DEFINITIONS, &definition);
    let many = json!({ "parts": vec![json!({}); 3_000] });
    api.create(path, &task("old", many.clone()));
    let own = format!("{DEFINITIONS}/tasks.large.example.com");
    definition["metadata"]["resourceVersion"] =
        api.read(&own)["metadata"]["resourceVersion"].clone();
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] =
        part(json!("x".repeat(1_000)));
    api.send(&put(own.as_str(), &definition)).ok(200);
    let answer = api.send(&post(path, &task("new", many)));
    answer.refuses_with(413, "RequestEntityTooLarge", "larger than objects may be");
    // It is served without the defaults, so that it breaks no list.
    assert_eq!(api.read(path)["items"][0]["spec"]["parts"][0], json!({}));
    // It can still be deleted, by its definition.
    api.send(&delete(own.as_str())).ok(200);
    api.wait_until_gone(&own);
}

#[test]
fn patterns_that_would_take_long_to_use_are_refused() {
    let api = Api::shared();
    let with = |pattern: &str| spec(json!({ "type": "string", "pattern": pattern }));
    for (number, pattern) in [r"^\pL{1,1000}$", "^(a{1,1000}){1,1000}$"]
        .into_iter()
        .enumerate()
    {
        let group = format!("pattern{number}.example.com");
        let answer = api.send(&post(
            DEFINITIONS,
            &definition(&group, &[("v1", with(pattern))]),
        ));
        answer.refuses_with(422, "Invalid", "too large");
    }
    let group = "pattern.example.com";
    api.create(
        DEFINITIONS,
        &definition(group, &[("v1", with(r"^\pL{1,100}$"))]),
    );
    let path = format!("/apis/{group}/v1/namespaces/default/tasks");
    api.send(&post(path.as_str(), &task("a", json!({ "size": "!" }))))
        .ok(422);
    api.create(&path, &task("b", json!({ "size": "\u{e4}" })));
}

#[test]
fn lists_and_statuses_of_custom_kinds_are_those_of_upstream() {
    let api = Api::shared();
    let path = "/apis/forms.example.com/v1/namespaces/default/tasks";
    api.create(
        DEFINITIONS,
        &definition("forms.example.com", &[("v1", spec(number()))]),
    );
    let mut made = api.create(path, &task("a", json!({})));
    let item = &api.read(path)["items"][0];
    assert_eq!(
        (&item["kind"], &item["apiVersion"]),
        (&json!("Task"), &json!("forms.example.com/v1"))
    );
    made["metadata"]["labels"] = json!({ "new": "yes" });
    made["status"] = json!({ "done": true });
    let written = api.send(&put(format!("{path}/a/status"), &made)).ok(200);
    assert_eq!(written["status"]["done"], true);
    assert!(written["metadata"].get("labels").is_none());
}

#[test]
fn two_hundred_crds_appear_in_discovery() {
    const COUNT: usize = 200;
    let api = Api::start();
    let versions: Vec<(&str, Value)> = ["v1", "v2", "v3", "v1beta1", "v1alpha1"]
        .map(|name| (name, spec(number())))
        .to_vec();
    for number in 0..COUNT {
        api.create(
            DEFINITIONS,
            &definition(&format!("g{number}.example.com"), &versions),
        );
    }
    let groups = api.read("/apis");
    let groups = groups["groups"].as_array().unwrap();
    let own = |group: &&Value| group["name"].as_str().unwrap().ends_with(".example.com");
    assert_eq!(groups.iter().filter(own).count(), COUNT);
}

/// kube-apiserver answers each apply after the first with 500.
#[test]
fn owners_work_with_fields_that_a_version_lacks_and_with_versions_that_are_gone() {
    let api = Api::shared();
    let group = "owned.example.com";
    let fewer = json!({ "type": "object", "properties": { "size": number() } });
    api.create(
        DEFINITIONS,
        &definition(group, &[("v1", spec(number())), ("v2", fewer)]),
    );
    let apply = |version: &str, manager: &str, spec: Value| {
        let object = json!({ "apiVersion": format!("{group}/{version}"), "kind": "Task", "metadata": { "name": "a" }, "spec": spec });
        let path =
            format!("/apis/{group}/{version}/namespaces/default/tasks/a?fieldManager={manager}");
        api.send(&patch(
            "application/apply-patch+yaml",
            path,
            object.to_string(),
        ))
    };
    apply("v2", "two", json!({ "size": 2 })).ok(201);
    assert_eq!(
        apply("v1", "one", json!({ "text": "a" })).ok(200)["spec"],
        json!({ "size": 2, "text": "a" })
    );
    apply("v1", "one", json!({ "size": 1 })).refuses_with(
        409,
        "Conflict",
        "conflict with \"two\": .spec.size",
    );
    let only_one = definition(group, &[("v1", spec(number()))]).to_string();
    api.send(&patch(
        MERGE,
        format!("{DEFINITIONS}/tasks.{group}"),
        only_one,
    ))
    .ok(200);
    assert_eq!(
        apply("v1", "one", json!({ "size": 1 })).ok(200)["spec"],
        json!({ "size": 1 })
    );
}

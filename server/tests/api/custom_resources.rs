//! Custom resources over HTTP: they are served as soon as their CRD exists, according to its latest version.

use serde_json::{Value, json};

use crate::api::harness::Api;
use crate::api::http_client::{MERGE, delete, get, patch, post, put};

pub(crate) const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Returns a CRD for the kind `Task` in `group`, with one version per schema. The first is the storage version.
pub(crate) fn crd(group: &str, schemas: &[(&str, Value)]) -> Value {
    let versions = schemas.iter().enumerate().map(|(index, (name, spec))| {
        let properties = json!({ "spec": spec, "status": { "type": "object", "properties": { "done": { "type": "boolean" } } } });
        json!({
            "name": name, "served": true, "storage": index == 0,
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

fn condition<'a>(crd: &'a Value, name: &str) -> &'a Value {
    let mut conditions = crd["status"]["conditions"].as_array().unwrap().iter();
    conditions.find(|one| one["type"] == name).unwrap()
}

#[test]
fn custom_resource_is_served_as_soon_as_its_crd_is_created() {
    let api = Api::shared();
    let path = "/apis/soon.example.com/v1/namespaces/default/tasks";
    api.send(&get(path)).ok(404);
    let defined = api.create(CRDS, &crd("soon.example.com", &[("v1", spec(number()))]));
    assert_eq!(condition(&defined, "Established")["status"], "True");
    let created = api.create(path, &task("a", json!({ "text": "x", "other": 1 })));
    assert_eq!(created["spec"], json!({ "text": "x", "size": 3 }));
    assert_eq!(created["metadata"]["generation"], 1);
    assert_eq!(api.read(&format!("{path}/a")), created);
    let invalid = api.send(&post(path, &task("b", json!({ "size": 0 }))));
    invalid.assert_error_contains(
        422,
        "Invalid",
        "spec.size in body should be greater than or equal to 1",
    );
    // The status is written through its subresource.
    let status = json!({ "status": { "done": true }, "spec": { "size": 9 } });
    let response = api.send(&patch(
        MERGE,
        format!("{path}/a/status"),
        status.to_string(),
    ));
    assert_eq!(response.json()["status"]["done"], true);
    assert_eq!(response.json()["spec"]["size"], 3);
    let listed = api.read("/apis/soon.example.com/v1");
    assert_eq!(listed["resources"][0]["name"], "tasks");
    assert_eq!(listed["resources"][0]["shortNames"], json!(["tk"]));
}

#[test]
fn crd_updates_apply_to_existing_objects() {
    let api = Api::shared();
    let group = "change.example.com";
    let crd_path = format!("{CRDS}/tasks.{group}");
    let path = |version: &str| format!("/apis/{group}/{version}/namespaces/default/tasks");
    api.create(CRDS, &crd(group, &[("v1", spec(number()))]));
    api.create(&path("v1"), &task("old", json!({ "text": "x" })));
    let mut watch = api.watch(format!("{}?watch=1", path("v1")));
    assert_eq!(watch.next().unwrap().unwrap().event_type, "ADDED");
    // Switch to a new storage version, which adds a default and removes a field.
    let mut new = crd(
        group,
        &[
            (
                "v2",
                json!({ "type": "object", "properties": { "size": number(), "color": { "type": "string", "default": "red" } } }),
            ),
            ("v1", spec(number())),
        ],
    );
    new["metadata"]["resourceVersion"] = api.read(&crd_path)["metadata"]["resourceVersion"].clone();
    let changed = api.send(&put(crd_path.as_str(), &new));
    assert_eq!(
        changed.json()["status"]["storedVersions"],
        json!(["v1", "v2"]),
        "{}",
        changed.text()
    );
    // The watch is closed so that the client reconnects.
    assert!(watch.next().unwrap().is_none());
    let read = api.read(&format!("{}/old", path("v2")));
    assert_eq!(read["apiVersion"], format!("{group}/v2"));
    // Defaults come from the version in which the object is stored.
    assert_eq!(read["spec"], json!({ "size": 3 }));
    let read = api.read(&format!("{}/old", path("v1")));
    assert_eq!(read["spec"], json!({ "size": 3, "text": "x" }));
    // A write migrates the object to the new storage version.
    let response = api.send(&patch(
        MERGE,
        format!("{}/old", path("v2")),
        r#"{"spec":{"size":4}}"#,
    ));
    response.ok(200);
    let stored = api.stored(&format!("/registry/{group}/tasks/default/old"));
    let stored: Value = serde_json::from_slice(&stored[0].1).unwrap();
    assert_eq!(stored["apiVersion"], format!("{group}/v2"));
    assert_eq!(stored["spec"], json!({ "size": 4, "color": "red" }));
}

#[test]
fn deleting_a_crd_deletes_its_objects() {
    let api = Api::shared();
    let group = "gone.example.com";
    let crd_path = format!("{CRDS}/tasks.{group}");
    let path = format!("/apis/{group}/v1/namespaces/default/tasks");
    api.create(CRDS, &crd(group, &[("v1", spec(number()))]));
    let mut held = task("held", json!({}));
    held["metadata"]["finalizers"] = json!(["plain"]);
    api.create(&path, &held);
    api.create(&path, &task("free", json!({})));
    api.send(&delete(crd_path.as_str())).ok(200);
    api.wait_until_gone(&format!("{path}/free"));
    let terminating = api.read(&crd_path);
    assert_eq!(condition(&terminating, "Terminating")["status"], "True");
    let rejected = api.send(&post(path.as_str(), &task("late", json!({}))));
    rejected.assert_error_contains(
        403,
        "Forbidden",
        "create not allowed while custom resource definition is terminating",
    );
    let free = r#"{"metadata":{"finalizers":null}}"#;
    api.send(&patch(MERGE, format!("{path}/held"), free))
        .ok(200);
    api.wait_until_gone(&crd_path);
    api.send(&get(path)).ok(404);
    assert!(api.stored(&format!("/registry/{group}/")).is_empty());
}

#[test]
fn crd_with_conflicting_names_is_established_once_they_are_free() {
    let api = Api::shared();
    let group = "names.example.com";
    api.create(CRDS, &crd(group, &[("v1", spec(number()))]));
    let mut second = crd(group, &[("v1", spec(number()))]);
    second["metadata"]["name"] = json!(format!("works.{group}"));
    second["spec"]["names"]["plural"] = json!("works");
    second["spec"]["names"]["singular"] = json!("work");
    let created = api.create(CRDS, &second);
    assert_eq!(condition(&created, "NamesAccepted")["status"], "False");
    assert_eq!(condition(&created, "Established")["status"], "False");
    let works = format!("/apis/{group}/v1/namespaces/default/works");
    api.send(&get(works.as_str())).ok(404);
    api.send(&delete(format!("{CRDS}/tasks.{group}"))).ok(200);
    api.wait_for(&works);
}

#[test]
fn defaulting_cannot_exceed_the_object_size_limit() {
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
    let mut crd = crd("large.example.com", &[("v1", part(Value::Null))]);
    api.create(CRDS, &crd);
    let many = json!({ "parts": vec![json!({}); 3_000] });
    api.create(path, &task("old", many.clone()));
    let crd_path = format!("{CRDS}/tasks.large.example.com");
    crd["metadata"]["resourceVersion"] = api.read(&crd_path)["metadata"]["resourceVersion"].clone();
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] =
        part(json!("x".repeat(1_000)));
    api.send(&put(crd_path.as_str(), &crd)).ok(200);
    let response = api.send(&post(path, &task("new", many)));
    response.assert_error_contains(413, "RequestEntityTooLarge", "maximum object size");
    // The object is served without the defaults, so that it does not break lists.
    assert_eq!(api.read(path)["items"][0]["spec"]["parts"][0], json!({}));
    // Deleting the CRD still deletes it.
    api.send(&delete(crd_path.as_str())).ok(200);
    api.wait_until_gone(&crd_path);
}

#[test]
fn expensive_regex_patterns_are_rejected() {
    let api = Api::shared();
    let with = |pattern: &str| spec(json!({ "type": "string", "pattern": pattern }));
    for (number, pattern) in [r"^\pL{1,1000}$", "^(a{1,1000}){1,1000}$"]
        .into_iter()
        .enumerate()
    {
        let group = format!("pattern{number}.example.com");
        let response = api.send(&post(CRDS, &crd(&group, &[("v1", with(pattern))])));
        response.assert_error_contains(422, "Invalid", "too large");
    }
    let group = "pattern.example.com";
    api.create(CRDS, &crd(group, &[("v1", with(r"^\pL{1,100}$"))]));
    let path = format!("/apis/{group}/v1/namespaces/default/tasks");
    api.send(&post(path.as_str(), &task("a", json!({ "size": "!" }))))
        .ok(422);
    api.create(&path, &task("b", json!({ "size": "\u{e4}" })));
}

#[test]
fn custom_resource_lists_and_status_updates_match_upstream() {
    let api = Api::shared();
    let path = "/apis/forms.example.com/v1/namespaces/default/tasks";
    api.create(CRDS, &crd("forms.example.com", &[("v1", spec(number()))]));
    let mut created = api.create(path, &task("a", json!({})));
    let item = &api.read(path)["items"][0];
    assert_eq!(
        (&item["kind"], &item["apiVersion"]),
        (&json!("Task"), &json!("forms.example.com/v1"))
    );
    created["metadata"]["labels"] = json!({ "new": "yes" });
    created["status"] = json!({ "done": true });
    let written = api.send(&put(format!("{path}/a/status"), &created)).ok(200);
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
        api.create(CRDS, &crd(&format!("g{number}.example.com"), &versions));
    }
    let groups = api.read("/apis");
    let groups = groups["groups"].as_array().unwrap();
    let is_custom = |group: &&Value| group["name"].as_str().unwrap().ends_with(".example.com");
    assert_eq!(groups.iter().filter(is_custom).count(), COUNT);
}

/// kube-apiserver returns 500 for every apply after the first.
#[test]
fn apply_handles_fields_missing_from_a_version_and_removed_versions() {
    let api = Api::shared();
    let group = "owned.example.com";
    let fewer = json!({ "type": "object", "properties": { "size": number() } });
    api.create(CRDS, &crd(group, &[("v1", spec(number())), ("v2", fewer)]));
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
    apply("v1", "one", json!({ "size": 1 })).assert_error_contains(
        409,
        "Conflict",
        "conflict with \"two\": .spec.size",
    );
    let only_one = crd(group, &[("v1", spec(number()))]).to_string();
    api.send(&patch(MERGE, format!("{CRDS}/tasks.{group}"), only_one))
        .ok(200);
    assert_eq!(
        apply("v1", "one", json!({ "size": 1 })).ok(200)["spec"],
        json!({ "size": 1 })
    );
}

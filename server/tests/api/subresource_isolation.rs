//! A subresource changes only its own fields. The cases are derived from the built-in resources and the manifests.

use std::collections::BTreeSet;

use holdfast_machinery::scheme::api_resource::Scheme;
use serde_json::{Value, json};

use crate::api::harness::{Api, NAMESPACES};
use crate::api::http_client::put;
use crate::api::manifests::Manifest;

/// Returns objects of the resources that have subresources but no manifest.
fn more_objects() -> Vec<(String, Value)> {
    let objects = include_str!("manifests/subresources.yaml");
    let mut objects: Vec<(String, Value)> = serde_saphyr::from_str(objects).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::default().serialize_request(&key);
    let request = request.unwrap().pem().unwrap();
    let request = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, request);
    objects.push((
        "/apis/certificates.k8s.io/v1/certificatesigningrequests".to_owned(),
        json!({
            "metadata": { "name": "one" },
            "spec": { "request": request, "signerName": "example.com/a", "usages": ["client auth"] },
        }),
    ));
    objects
}

/// Returns whether a subresource may change the value at a JSON pointer.
fn owns(subresource: &str, pointer: &str) -> bool {
    match subresource {
        "status" => pointer.starts_with("/status/"),
        "approval" => pointer.starts_with("/status/conditions"),
        "finalize" => pointer.starts_with("/spec/finalizers"),
        "ephemeralcontainers" => pointer.starts_with("/spec/ephemeralContainers"),
        "resize" => {
            pointer.starts_with("/spec/")
                && (pointer.contains("/resources/") || pointer.contains("/resizePolicy/"))
        }
        _ => panic!("list here the fields of the subresource {subresource}"),
    }
}

/// Collects the JSON pointer of each scalar, with a different value for it.
fn changes(pointer: &str, value: &Value, all: &mut Vec<(String, Value)>) {
    let other = match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let name = name.replace('~', "~0").replace('/', "~1");
                changes(&format!("{pointer}/{name}"), field, all);
            }
            return;
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                changes(&format!("{pointer}/{index}"), item, all);
            }
            return;
        }
        Value::Bool(is_set) => json!(!is_set),
        Value::Number(number) => json!(number.as_i64().unwrap_or(0) + 1),
        Value::String(text) => json!(format!("{text}0")),
        Value::Null => return,
    };
    all.push((pointer.to_owned(), other));
}

#[test]
fn every_subresource_changes_only_its_own_fields() {
    let api = Api::start();
    api.namespace("one");
    let manifests = Manifest::all("one").into_iter();
    let manifests = manifests.map(|one| (one.collection("one"), one.object));
    let mut tested = BTreeSet::new();
    let mut paths = vec![format!("{NAMESPACES}/one")];
    for (collection, object) in manifests.chain(more_objects()) {
        let name = api.create(&collection, &object)["metadata"]["name"].take();
        paths.push(format!("{collection}/{}", name.as_str().unwrap()));
    }
    // Subresources with a different kind, such as `scale`, cannot carry the object's fields.
    let writable =
        |resource: &holdfast_machinery::scheme::api_resource::ApiResource| -> Vec<String> {
            let all = resource.subresources.iter();
            let same_kind = all
                .filter(|one| one.kind.is_none() && one.verbs.iter().any(|verb| verb == "update"));
            same_kind.map(|one| one.name.clone()).collect()
        };
    for path in paths {
        let mut stored = api.read(&path);
        let version = stored["apiVersion"].as_str().unwrap();
        let (group, version) = version.rsplit_once('/').unwrap_or(("", version));
        let resource =
            Scheme::builtin().find_kind(group, version, stored["kind"].as_str().unwrap());
        let resource = resource.unwrap();
        let mut all = Vec::new();
        for part in ["spec", "status"] {
            changes(&format!("/{part}"), &stored[part], &mut all);
        }
        for subresource in writable(resource) {
            for (pointer, other) in all
                .iter()
                .filter(|(pointer, _)| !owns(&subresource, pointer))
            {
                let response = loop {
                    let mut sent = stored.clone();
                    *sent.pointer_mut(pointer).unwrap() = other.clone();
                    let response =
                        api.send(&put(format!("{path}/{subresource}?dryRun=All"), &sent));
                    if response.status != 409 {
                        break response;
                    }
                    // A controller updated the status concurrently.
                    stored = api.read(&path);
                };
                if response.status == 200 {
                    tested.insert((resource.kind.clone(), subresource.clone()));
                    let written = response.json();
                    assert_eq!(
                        written.pointer(pointer),
                        stored.pointer(pointer),
                        "{path}/{subresource} changes {pointer}"
                    );
                } else {
                    assert!(matches!(response.status, 400 | 422), "{}", response.text());
                }
            }
        }
    }
    let resources = Scheme::builtin().all().iter();
    let all = resources.flat_map(|resource| {
        writable(resource)
            .into_iter()
            .map(|name| (resource.kind.clone(), name))
    });
    let untested: Vec<_> = all.filter(|one| !tested.contains(one)).collect();
    assert!(
        untested.is_empty(),
        "add an object to manifests/subresources.yaml for {untested:?}"
    );
}

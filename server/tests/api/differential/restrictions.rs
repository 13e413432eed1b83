//! Writes that must be rejected or have fields dropped: the scenarios in `restrictions.yaml`, and zero values in
//! immutable specs.

use serde_json::{Value, json};

use super::scenario::{Method, Scenario, Step, load};
use super::{compare, recorded, replay};
use crate::api::harness::Api;

/// kube-apiserver silently drops these fields (feature-gated or incomplete), whereas Holdfast rejects the update.
const DROPPED: [&str; 3] = [".lifecycle.stopSignal", ".schedulingGroup", ".dataSource."];

/// Returns copies of `value` that each set one missing field, at any depth, to its zero value, with the path of that
/// field.
fn with_zero_values(schemas: &Value, schema: &Value, value: &Value) -> Vec<(String, Value)> {
    let schema = resolve(schemas, schema);
    let mut copies = Vec::new();
    if let Some(first) = value.get(0) {
        for (path, item) in with_zero_values(schemas, &schema["items"], first) {
            let mut copy = value.clone();
            copy[0] = item;
            copies.push((path, copy));
        }
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let zero = match resolve(schemas, field)["type"].as_str() {
            Some("integer") => json!(0),
            Some("boolean") => json!(false),
            Some("string") => json!(""),
            Some("array") => json!([]),
            Some("object") => json!({}),
            _ => continue,
        };
        let mut variants = with_zero_values(schemas, field, value.get(name).unwrap_or(&zero));
        if value.get(name).is_none() {
            variants.push((String::new(), zero));
        }
        for (path, variant) in variants {
            let mut copy = value.clone();
            copy[name] = variant;
            copies.push((format!(".{name}{path}"), copy));
        }
    }
    copies
}

fn resolve<'a>(schemas: &'a Value, schema: &'a Value) -> &'a Value {
    match schema["$ref"].as_str() {
        Some(reference) => &schemas[reference.trim_start_matches("#/definitions/")],
        None => schema,
    }
}

/// Returns the scenarios of the file, and one for each unset field of the specs that are immutable.
fn scenarios() -> Vec<Scenario> {
    let resources = json!({ "requests": { "cpu": 1, "memory": "1Gi" }, "limits": { "cpu": 2, "memory": "1Gi" } });
    let containers = json!([{ "name": "main", "image": "app", "resources": resources }]);
    let pod = json!({ "automountServiceAccountToken": false, "securityContext": { "runAsNonRoot": true }, "containers": containers });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    let job = json!({
        "manualSelector": true, "selector": { "matchLabels": { "a": "b" } },
        "template": { "metadata": { "labels": { "a": "b" } }, "spec": { "restartPolicy": "Never", "containers": containers } },
    });
    let set = json!({
        "selector": job["selector"], "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }],
        "template": { "metadata": { "labels": { "a": "b" } }, "spec": { "containers": containers } },
    });
    let mutable_in_set = [
        "template",
        "updateStrategy",
        "persistentVolumeClaimRetentionPolicy",
    ];
    let schemas = &Api::shared().read("/openapi/v2")["definitions"];
    let mut scenarios = load("restrictions");
    for (prefix, group, kind, spec, mutable) in [
        ("api", "core", "Pod", pod, &[][..]),
        ("apis/batch", "batch", "Job", job, &[]),
        ("apis/apps", "apps", "StatefulSet", set, &mutable_in_set),
        ("api", "core", "PersistentVolumeClaim", claim, &[]),
    ] {
        let path = format!("/{prefix}/v1/namespaces/default/{}s", kind.to_lowercase());
        let object = json!({ "metadata": { "name": "immutable" }, "spec": spec });
        scenarios.push(vec![Step::new(Method::Post, &path, object).comparing(&[])]);
        let mut schema = schemas[format!("io.k8s.api.{group}.v1.{kind}Spec")].clone();
        schema["properties"]
            .as_object_mut()
            .unwrap()
            .retain(|name, _| !mutable.contains(&&**name));
        for (field, spec) in with_zero_values(schemas, &schema, &spec) {
            if !DROPPED
                .iter()
                .any(|part| format!("{field}.").contains(part))
            {
                // The field manager only serves to identify the case in a failure message.
                let path = format!("{path}/immutable?dryRun=All&fieldManager={field:.120}");
                scenarios.push(vec![
                    Step::new(Method::MergePatch, path, json!({ "spec": spec })).comparing(&[]),
                ]);
            }
        }
    }
    scenarios
}

#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn write_restrictions_match_kube_apiserver() {
    compare("restrictions", usize::MAX, scenarios());
}

#[test]
fn write_restrictions_match_the_recording() {
    assert_eq!(
        scenarios().len(),
        recorded::<Vec<Scenario>>("restrictions").len(),
        "run `make compare-api RECORD=1`"
    );
    replay("restrictions");
}

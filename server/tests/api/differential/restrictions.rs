//! Writes that must be rejected or have fields dropped: the scenarios in `restrictions.yaml`, and zero values in
//! immutable specs.

use serde_json::{Value, json};

use super::{CRDS, Scenario, Step, compare, replay, step};
use crate::api::harness::Api;

/// Returns a step that compares only the status code and the given response fields.
fn partial_step(verb: &str, path: impl Into<String>, body: Value, fields: Vec<String>) -> Step {
    Step {
        fields: Some(fields),
        ..step(verb, path, body)
    }
}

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

fn scenarios() -> Vec<Scenario> {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut ca = rcgen::CertificateParams::default();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = json!(ca.self_signed(&key).unwrap().pem()).to_string();
    let mut text = include_str!("restrictions.yaml").to_owned();
    for (name, value) in [
        ("$CERTIFICATE", &*certificate),
        ("$DEFINITIONS", CRDS),
        ("$PODS", "/api/v1/namespaces/default/pods"),
        ("$SERVICES", "/api/v1/namespaces/default/services"),
        (
            "$CLAIMS",
            "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims",
        ),
        (
            "$BUNDLES",
            "/apis/certificates.k8s.io/v1/clustertrustbundles",
        ),
    ] {
        text = text.replace(name, value);
    }
    let file: Value = serde_saphyr::from_str(&text).unwrap();
    let parse_step = |one: &Value| {
        let fields = serde_json::from_value(one[3].clone()).unwrap_or_default();
        let (verb, path) = (one[0].as_str().unwrap(), one[1].as_str().unwrap());
        partial_step(verb, path, one[2].clone(), fields)
    };
    let scenarios = file["stories"].as_array().unwrap().iter();
    let mut scenarios: Vec<Scenario> = scenarios
        .map(|scenario| {
            scenario
                .as_array()
                .unwrap()
                .iter()
                .map(parse_step)
                .collect()
        })
        .collect();

    let schemas = &Api::shared().read("/openapi/v2")["definitions"];
    for subject in file["immutable"].as_array().unwrap() {
        let (path, object) = (subject["path"].as_str().unwrap(), &subject["object"]);
        scenarios.push(vec![partial_step("POST", path, object.clone(), Vec::new())]);
        let mut schema = schemas[subject["schema"].as_str().unwrap()].clone();
        for name in subject["mutable"].as_array().into_iter().flatten() {
            let properties = schema["properties"].as_object_mut().unwrap();
            properties.remove(name.as_str().unwrap());
        }
        for (field, spec) in with_zero_values(schemas, &schema, &object["spec"]) {
            let mut dropped = file["dropped"].as_array().unwrap().iter();
            if dropped.any(|part| format!("{field}.").contains(part.as_str().unwrap())) {
                continue;
            }
            // The field manager only serves to identify the case in a failure message.
            let path = format!("{path}/immutable?dryRun=All&fieldManager={field:.120}");
            scenarios.push(vec![partial_step(
                "MERGE",
                path,
                json!({ "spec": spec }),
                Vec::new(),
            )]);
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
    replay("restrictions");
}

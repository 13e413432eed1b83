//! Tests of CRD validation. The cases and the expected errors are upstream's.

mod names;
mod schemas;
mod updates;
mod versions;

use super::*;
use crate::json::{Value, json};

/// A valid CRD with one version.
const VALID_CRD: &str = r#"
metadata: {name: crontabs.stable.example.com}
spec:
  group: stable.example.com
  scope: Namespaced
  names: {plural: crontabs, singular: crontab, kind: CronTab, listKind: CronTabList}
  conversion: {strategy: None}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {color: {type: string}, size: {type: number}}}
status: {storedVersions: [v1]}
"#;

fn valid() -> Value {
    serde_saphyr::from_str(VALID_CRD).unwrap()
}

/// Returns the valid CRD with values replaced by JSON pointer. Null removes a value.
fn with(changes: &[(&str, Value)]) -> Value {
    let mut crd = valid();
    for (pointer, value) in changes {
        let (parent, name) = pointer.rsplit_once('/').unwrap();
        let parent = crd.pointer_mut(parent).unwrap();
        match parent {
            Value::Array(items) if name == "-" => items.push(value.clone()),
            Value::Array(items) => items[name.parse::<usize>().unwrap()] = value.clone(),
            Value::Object(fields) if value.is_null() => drop(fields.remove(name)),
            _ => parent[name] = value.clone(),
        }
    }
    crd
}

fn errors(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut errs = ErrorList::default();
    let old = old.map(Field::root);
    validate(&Field::root(new), old.as_ref(), &mut errs);
    let line =
        |error: &crate::meta::status::FieldError| format!("{}: {}", error.field, error.body());
    errs.into_errors().iter().map(line).collect()
}

/// Asserts the errors for creating the valid CRD with the given changes.
#[track_caller]
fn assert_errors(changes: &[(&str, Value)], expected: &[&str]) {
    assert_eq!(errors(&with(changes), None), expected);
}

#[test]
fn valid_crd_has_no_errors() {
    assert_errors(&[], &[]);
    let valid = valid();
    assert!(errors(&valid, Some(&valid)).is_empty());
}

#[test]
fn malformed_crds_do_not_panic() {
    for malformed in [
        json!(null),
        json!({ "spec": { "versions": [1, { "schema": [2] }, { "schema": { "openAPIV3Schema": 3 } }] } }),
        with(&[(
            "/spec/versions/0/schema/openAPIV3Schema",
            json!({ "properties": 1, "items": [1], "allOf": {} }),
        )]),
    ] {
        assert!(!errors(&malformed, None).is_empty());
        errors(&malformed, Some(&malformed));
    }
}

/// Checks that all CRDs in the YAML files under the directory `HOLDFAST_DEFINITIONS` are accepted.
#[test]
#[ignore = "needs a directory of CRDs in HOLDFAST_DEFINITIONS"]
fn third_party_crds_are_accepted() {
    let dir = std::env::var_os("HOLDFAST_DEFINITIONS").expect("HOLDFAST_DEFINITIONS");
    let mut dirs = vec![std::path::PathBuf::from(dir)];
    let mut count = 0;
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|end| end == "yaml") {
                count += accept_file(&std::fs::read_to_string(&path).unwrap());
            }
        }
    }
    assert!(count > 0);
}

fn accept_file(str_value: &str) -> usize {
    let builtin = crate::scheme::api_resource::Scheme::builtin();
    let resource = builtin
        .find_kind("apiextensions.k8s.io", "v1", "CustomResourceDefinition")
        .unwrap();
    let mut count = 0;
    for part in str_value.split("\n---") {
        let Ok(mut crd) = serde_saphyr::from_str::<Value>(part) else {
            panic!("invalid YAML: {part:.200}");
        };
        if crd["kind"] != "CustomResourceDefinition" {
            continue;
        }
        let name = crd["metadata"]["name"].clone();
        crate::scheme::defaulting::set_defaults(resource, &mut crd);
        crate::scheme::defaulting::prepare_for_create(resource, &mut crd);
        assert_eq!(
            crate::strategy::validate_create(resource, &crd),
            [],
            "{name}"
        );
        update_status(&mut crd, builtin, [], "2026-01-10T12:00:00Z");
        let served = crate::apiextensions::served_resources(&crd, &[], 1);
        assert!(!served.is_empty(), "{name}");
        let scheme = builtin.with_custom_resources(served.iter().cloned().map(std::sync::Arc::new));
        for custom in served {
            let document = format!("apis/{}/{}", custom.group, custom.version);
            let document = crate::openapi::document(&scheme, &document).unwrap();
            assert!(
                document["components"]["schemas"].as_object().unwrap().len() > 10,
                "{name}"
            );
        }
        count += 1;
    }
    count
}

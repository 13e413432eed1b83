//! Table-driven tests: small edits to valid objects, each with the complete list of expected errors.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::*;
use crate::json::Map;
use crate::scheme::api_resource::Scheme;
use crate::scheme::defaulting;

const CASES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/src/validation/tests/cases.yaml"
);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// Values by path, such as `spec/ports/0/name`. Null removes a field or item.
    set: Map,
    #[serde(default)]
    operation: Operation,
    /// Validates the object without applying defaults, which would hide some errors.
    #[serde(default)]
    without_defaults: bool,
    errors: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Operation {
    #[default]
    Create,
    Update,
    UpdateStatus,
}

/// Sets the value at a path, creating missing parents.
fn put(object: &mut Value, path: &str, value: &Value) {
    let (name, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_removed = rest.is_empty() && value.is_null();
    let inner = if let Ok(index) = name.parse::<usize>() {
        if !object.is_array() {
            *object = json!([]);
        }
        let items = object.as_array_mut().unwrap();
        items.resize(items.len().max(index + 1), Value::Null);
        if is_removed {
            items.remove(index);
            return;
        }
        &mut items[index]
    } else {
        if !object.is_object() {
            *object = json!({});
        }
        let fields = object.as_object_mut().unwrap();
        if is_removed {
            fields.remove(name);
            return;
        }
        fields.entry(name).or_insert(Value::Null)
    };
    match rest {
        "" => *inner = value.clone(),
        _ => put(inner, rest, value),
    }
}

#[test]
fn invalid_fields_return_upstream_errors() {
    let cases: BTreeMap<String, Vec<Case>> =
        serde_saphyr::from_str(&std::fs::read_to_string(CASES).unwrap()).unwrap();
    let mut unused: BTreeSet<_> = cases.keys().collect();
    let mut failures = Vec::new();
    for mut valid in valid_objects() {
        let version = valid["apiVersion"].as_str().unwrap();
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let name = valid["kind"].as_str().unwrap();
        let Some(resource) = Scheme::builtin().find_kind(group, version, name) else {
            continue;
        };
        if resource.needs_version {
            valid["metadata"]["resourceVersion"] = json!("1");
        }
        let title = match resource.group.as_str() {
            "" => resource.kind.clone(),
            group => format!("{group}/{}", resource.kind),
        };
        unused.remove(&title);
        for (index, case) in cases.get(&title).into_iter().flatten().enumerate() {
            let set_defaults = |object: &mut Value| {
                if !case.without_defaults {
                    defaulting::set_defaults(resource, object);
                }
            };
            let mut valid = valid.clone();
            set_defaults(&mut valid);
            let mut object = valid.clone();
            for (path, value) in &case.set {
                put(&mut object, path, value);
            }
            set_defaults(&mut object);
            let errors = match case.operation {
                Operation::Update => validate_update(resource, &object, &valid, ""),
                Operation::UpdateStatus => validate_update(resource, &object, &valid, "status"),
                Operation::Create => validate_create(resource, &object),
            };
            if lines(&errors) != case.errors {
                failures.push(format!(
                    "{title}[{index}] {case:#?} but {:#?}",
                    lines(&errors)
                ));
            }
        }
    }
    assert!(
        unused.is_empty(),
        "no valid object has these kinds: {unused:?}"
    );
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

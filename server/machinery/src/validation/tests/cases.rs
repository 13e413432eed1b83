//! Table-driven tests: small edits to valid objects, each with the complete list of expected errors.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;
use crate::json::Map;
use crate::scheme::api_resource::Scheme;
use crate::scheme::defaulting;

const CASES: &str = include_str!("cases.yaml");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// Values by path, such as `spec/ports/0/name`. Null removes a field or item.
    set: Map,
    /// `change` for an update, `status` for a status update, or empty for a create.
    #[serde(default)]
    r#as: String,
    errors: Vec<String>,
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
    let cases: BTreeMap<String, Vec<Case>> = serde_saphyr::from_str(CASES).unwrap();
    let mut failures = Vec::new();
    for mut valid in valid_objects() {
        let version = valid["apiVersion"].as_str().unwrap();
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let name = valid["kind"].as_str().unwrap();
        let Some(resource) = Scheme::builtin().find_kind(group, version, name) else {
            continue;
        };
        defaulting::set_defaults(resource, &mut valid);
        if resource.needs_version {
            valid["metadata"]["resourceVersion"] = json!("1");
        }
        let title = match resource.group.as_str() {
            "" => resource.kind.clone(),
            group => format!("{group}/{}", resource.kind),
        };
        for case in cases.get(&title).into_iter().flatten() {
            let mut object = valid.clone();
            for (path, value) in &case.set {
                put(&mut object, path, value);
            }
            defaulting::set_defaults(resource, &mut object);
            let errors = match case.r#as.as_str() {
                "change" => validate_update(resource, &object, &valid, ""),
                "status" => validate_update(resource, &object, &valid, "status"),
                _ => validate_create(resource, &object),
            };
            if lines(&errors) != case.errors {
                failures.push(format!("{title} {case:#?} but {:#?}", lines(&errors)));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

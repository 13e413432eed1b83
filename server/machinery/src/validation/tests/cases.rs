//! Small changes of good objects, each with all errors that it leads to.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;
use crate::json::Map;
use crate::scheme::defaulting;
use crate::scheme::kind::Kinds;

const CASES: &str = include_str!("cases.yaml");

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// Values by their places, such as `spec/ports/0/name`; null removes a field or an item.
    set: Map,
    /// `change` if the object replaces the good one, `status` if only its status does; otherwise it is new.
    #[serde(default)]
    r#as: String,
    errors: Vec<String>,
}

/// Puts a value at a place. What is on the way there is made if it is missing.
fn put(object: &mut Value, path: &str, value: &Value) {
    let (name, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_removed = rest.is_empty() && value.is_null();
    let inner = if let Ok(place) = name.parse::<usize>() {
        if !object.is_array() {
            *object = json!([]);
        }
        let items = object.as_array_mut().unwrap();
        items.resize(items.len().max(place + 1), Value::Null);
        if is_removed {
            items.remove(place);
            return;
        }
        &mut items[place]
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
fn each_wrong_field_has_the_errors_of_upstream() {
    let cases: BTreeMap<String, Vec<Case>> = serde_saphyr::from_str(CASES).unwrap();
    let mut wrong = Vec::new();
    for mut good in good_objects() {
        let version = good["apiVersion"].as_str().unwrap();
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let name = good["kind"].as_str().unwrap();
        let Some(kind) = Kinds::builtin().named(group, version, name) else {
            continue;
        };
        defaulting::fill(kind, &mut good);
        if kind.needs_version {
            good["metadata"]["resourceVersion"] = json!("1");
        }
        let title = match kind.group.as_str() {
            "" => kind.kind.clone(),
            group => format!("{group}/{}", kind.kind),
        };
        for case in cases.get(&title).into_iter().flatten() {
            let mut object = good.clone();
            for (path, value) in &case.set {
                put(&mut object, path, value);
            }
            defaulting::fill(kind, &mut object);
            let errors = match case.r#as.as_str() {
                "change" => updated(kind, &object, &good, ""),
                "status" => updated(kind, &object, &good, "status"),
                _ => created(kind, &object),
            };
            if lines(&errors) != case.errors {
                wrong.push(format!("{title} {case:#?} but {:#?}", lines(&errors)));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

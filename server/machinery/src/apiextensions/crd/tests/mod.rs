//! Definitions with and without faults. The cases are upstream's, the errors, too.

mod changes;
mod names;
mod schemas;
mod versions;

use super::*;
use crate::json::{Value, json};

/// A good definition with one version.
const GOOD: &str = r#"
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

fn good() -> Value {
    serde_saphyr::from_str(GOOD).unwrap()
}

/// The good definition with some values changed, by their places. Null removes a value.
fn with(changes: &[(&str, Value)]) -> Value {
    let mut definition = good();
    for (place, value) in changes {
        let (above, name) = place.rsplit_once('/').unwrap();
        let above = definition.pointer_mut(above).unwrap();
        match above {
            Value::Array(items) if name == "-" => items.push(value.clone()),
            Value::Array(items) => items[name.parse::<usize>().unwrap()] = value.clone(),
            Value::Object(fields) if value.is_null() => drop(fields.remove(name)),
            _ => above[name] = value.clone(),
        }
    }
    definition
}

fn errors(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut report = Report::default();
    let old = old.map(Place::whole);
    check(&Place::whole(new), old.as_ref(), &mut report);
    let line =
        |error: &crate::meta::status::FieldError| format!("{}: {}", error.field, error.body());
    report.into_errors().iter().map(line).collect()
}

/// Checks a new definition that differs from the good one.
#[track_caller]
fn refuses(changes: &[(&str, Value)], expected: &[&str]) {
    assert_eq!(errors(&with(changes), None), expected);
}

#[test]
fn the_good_definition_has_no_faults() {
    refuses(&[], &[]);
    let good = good();
    assert!(errors(&good, Some(&good)).is_empty());
}

#[test]
fn damaged_definitions_do_not_panic() {
    for damaged in [
        json!(null),
        json!({ "spec": { "versions": [1, { "schema": [2] }, { "schema": { "openAPIV3Schema": 3 } }] } }),
        with(&[(
            "/spec/versions/0/schema/openAPIV3Schema",
            json!({ "properties": 1, "items": [1], "allOf": {} }),
        )]),
    ] {
        assert!(!errors(&damaged, None).is_empty());
        errors(&damaged, Some(&damaged));
    }
}

/// Set `HOLDFAST_DEFINITIONS` to a folder with definitions as YAML, to see whether they would be accepted.
#[test]
#[ignore = "needs a folder with definitions in HOLDFAST_DEFINITIONS"]
fn definitions_of_other_projects_are_accepted() {
    let folder = std::env::var_os("HOLDFAST_DEFINITIONS").expect("HOLDFAST_DEFINITIONS");
    let mut folders = vec![std::path::PathBuf::from(folder)];
    let mut count = 0;
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|end| end == "yaml") {
                count += accept_file(&std::fs::read_to_string(&path).unwrap());
            }
        }
    }
    assert!(count > 0);
}

fn accept_file(text: &str) -> usize {
    let builtin = crate::scheme::kind::Kinds::builtin();
    let kind = builtin
        .named("apiextensions.k8s.io", "v1", "CustomResourceDefinition")
        .unwrap();
    let mut count = 0;
    for part in text.split("\n---") {
        let Ok(mut definition) = serde_saphyr::from_str::<Value>(part) else {
            panic!("unreadable: {part:.200}");
        };
        if definition["kind"] != "CustomResourceDefinition" {
            continue;
        }
        let name = definition["metadata"]["name"].clone();
        crate::scheme::defaulting::fill(kind, &mut definition);
        crate::scheme::defaulting::prepare_create(kind, &mut definition);
        assert_eq!(crate::validation::created(kind, &definition), [], "{name}");
        settle(&mut definition, builtin, [], "2026-01-10T12:00:00Z");
        let customs = crate::apiextensions::kinds(&definition, &[], 1);
        assert!(!customs.is_empty(), "{name}");
        let kinds = builtin.with(customs.iter().cloned().map(std::sync::Arc::new));
        for custom in customs {
            let document = format!("apis/{}/{}", custom.group, custom.version);
            let document = crate::openapi::document(&kinds, &document).unwrap();
            assert!(
                document["components"]["schemas"].as_object().unwrap().len() > 10,
                "{name}"
            );
        }
        count += 1;
    }
    count
}

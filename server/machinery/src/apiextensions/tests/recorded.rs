//! Plays the cases of `recorded.yaml`: schemas and objects, and what upstream's packages (v0.37.2) made of them.

use serde::Deserialize;

use super::{custom, object, with_spec};
use crate::apiextensions::{conform, created, fill, updated};
use crate::json::Value;
use crate::meta::status::FieldError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    /// Schema and values are those of the whole object, not of `spec`.
    #[serde(default)]
    whole: bool,
    schema: Value,
    value: Value,
    /// The object before an update.
    old: Option<Value>,
    /// The update is one of the status.
    #[serde(default)]
    status: bool,
    /// Why the object cannot be read.
    refused: Option<String>,
    /// The paths of unknown fields.
    #[serde(default)]
    unknown: Vec<String>,
    /// What is stored, if it is not the same.
    kept: Option<Value>,
    /// In any order: upstream's changes from run to run.
    #[serde(default)]
    errors: Vec<String>,
}

fn line(error: &FieldError) -> String {
    format!("{} {}: {}", error.fault.reason(), error.field, error.body())
}

fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

#[test]
fn custom_objects_are_treated_as_upstream_treats_them() {
    let cases: Vec<Case> = serde_saphyr::from_str(include_str!("recorded.yaml")).unwrap();
    for case in cases {
        let name = &case.name;
        let make = if case.whole { custom } else { with_spec };
        let kind = make(&case.schema);
        let whole = |value: &Value| {
            if case.whole {
                value.clone()
            } else {
                object(value)
            }
        };
        let decoded = match (conform(&kind, whole(&case.value)), &case.refused) {
            (Ok(decoded), None) => decoded,
            (Err(status), Some(why)) => {
                let start = r#"Thing in version "v1" cannot be handled as a Thing: "#;
                assert_eq!(status.message, format!("{start}{why}"), "{name}");
                continue;
            }
            (result, why) => panic!("{name}: {result:?}, expected {why:?}"),
        };
        let unknown = case.unknown.iter();
        let unknown: Vec<String> = unknown
            .map(|path| format!("unknown field \"{path}\""))
            .collect();
        assert_eq!(decoded.faults, unknown, "{name}");
        let mut new = decoded.value;
        assert!(fill(&kind, &mut new));
        assert_eq!(
            new,
            whole(case.kept.as_ref().unwrap_or(&case.value)),
            "{name}"
        );
        let errors = match &case.old {
            None => created(&kind, &new),
            Some(old) => {
                let mut old = conform(&kind, whole(old)).unwrap().value;
                assert!(fill(&kind, &mut old));
                let subresource = if case.status { "status" } else { "" };
                updated(&kind, &new, &old, subresource)
            }
        };
        let errors = errors.iter().map(line).collect();
        assert_eq!(sorted(errors), sorted(case.errors), "{name}");
    }
}

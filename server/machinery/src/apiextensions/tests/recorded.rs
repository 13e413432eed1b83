//! Replays `recorded.yaml`: schemas and objects, with the results of upstream's packages (v0.37.2).

use serde::Deserialize;

use super::{custom, object, with_spec};
use crate::apiextensions::{
    apply_defaults, coerce, validate_custom_resource, validate_custom_resource_update,
};
use crate::json::Value;
use crate::meta::status::FieldError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    /// Whether the schema and values describe the whole object instead of `spec`.
    #[serde(default)]
    whole: bool,
    schema: Value,
    value: Value,
    /// The object before an update.
    old: Option<Value>,
    /// Whether the update goes to the `status` subresource.
    #[serde(default)]
    status: bool,
    /// The expected decoding error.
    refused: Option<String>,
    /// The paths of unknown fields.
    #[serde(default)]
    unknown: Vec<String>,
    /// The stored value, if it differs from the input.
    kept: Option<Value>,
    /// Unordered, because upstream's order is not deterministic.
    #[serde(default)]
    errors: Vec<String>,
}

fn line(error: &FieldError) -> String {
    format!(
        "{} {}: {}",
        error.error_type.reason(),
        error.field,
        error.body()
    )
}

fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

#[test]
fn custom_resources_behave_as_in_upstream() {
    let cases: Vec<Case> = serde_saphyr::from_str(include_str!("recorded.yaml")).unwrap();
    for case in cases {
        let name = &case.name;
        let build = if case.whole { custom } else { with_spec };
        let resource = build(&case.schema);
        let whole = |value: &Value| {
            if case.whole {
                value.clone()
            } else {
                object(value)
            }
        };
        let decoded = match (coerce(&resource, whole(&case.value)), &case.refused) {
            (Ok(decoded), None) => decoded,
            (Err(status), Some(message)) => {
                let start = r#"Thing in version "v1" cannot be handled as a Thing: "#;
                assert_eq!(status.message, format!("{start}{message}"), "{name}");
                continue;
            }
            (result, message) => panic!("{name}: {result:?}, expected {message:?}"),
        };
        let unknown = case.unknown.iter();
        let unknown: Vec<String> = unknown
            .map(|path| format!("unknown field \"{path}\""))
            .collect();
        assert_eq!(decoded.strict_errors, unknown, "{name}");
        let mut new = decoded.value;
        assert!(apply_defaults(&resource, &mut new));
        assert_eq!(
            new,
            whole(case.kept.as_ref().unwrap_or(&case.value)),
            "{name}"
        );
        let errors = match &case.old {
            None => validate_custom_resource(&resource, &new),
            Some(old) => {
                let mut old = coerce(&resource, whole(old)).unwrap().value;
                assert!(apply_defaults(&resource, &mut old));
                let subresource = if case.status { "status" } else { "" };
                validate_custom_resource_update(&resource, &new, &old, subresource)
            }
        };
        let errors = errors.iter().map(line).collect();
        assert_eq!(sorted(errors), sorted(case.errors), "{name}");
    }
}

//! Patches: JSON patch, merge patch, strategic merge patch.

mod json;
mod merge;
mod strategic;

pub(crate) use self::json::apply_if_tests_pass;
use crate::json::Value;
use crate::meta::status::{Reason, Status};
use crate::scheme::schema::{Model, Models};

/// The maximum nesting depth of a patch and of the result of a JSON patch. It bounds all recursion in this module.
const MAX_DEPTH: usize = 100;

/// The type of a patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchType {
    /// `application/json-patch+json`.
    Json,
    /// `application/merge-patch+json`.
    Merge,
    /// `application/strategic-merge-patch+json`.
    Strategic,
}

/// Applies an already parsed patch to an object.
///
/// # Errors
///
/// As upstream, returns 400 or 422 if the patch is malformed or cannot be applied. Returns 413 if it has too many
/// operations or moves or merges too much, and 415 for a strategic merge patch on an object without a built-in schema.
pub fn apply(
    patch_type: PatchType,
    object: &Value,
    patch: &Value,
    schemas: &Models,
    definition: Option<Model>,
) -> Result<Value, Status> {
    if is_deeper(patch, MAX_DEPTH) {
        return Err(Status::bad_request("exceeded max depth"));
    }
    match (patch_type, definition) {
        (PatchType::Json, _) => json::apply(object, patch),
        (PatchType::Merge, _) => merge::apply(object, patch),
        (PatchType::Strategic, Some(definition)) => {
            strategic::apply(object, patch, schemas, schemas.get(definition))
        }
        (PatchType::Strategic, None) => Err(Status::new(
            Reason::UnsupportedMediaType,
            "the body of the request was in an unknown format - accepted media types include: \
             application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml",
        )),
    }
}

/// Formats a value like Go's `%v`, as it appears in upstream's error messages.
pub fn go_string(patch: &Value) -> String {
    strategic::go_string(patch)
}

/// Returns whether a value is nested more than `levels` deep, without descending any further.
fn is_deeper(value: &Value, levels: usize) -> bool {
    let is_inner_deeper = |inner: &Value| levels == 0 || is_deeper(inner, levels - 1);
    match value {
        Value::Object(fields) => fields.values().any(is_inner_deeper),
        Value::Array(items) => items.iter().any(is_inner_deeper),
        _ => false,
    }
}

/// Returns upstream's generic error for a well-formed patch that cannot be applied.
fn inapplicable() -> Status {
    Status::new(
        Reason::Invalid,
        "the server rejected our request due to an error in our request",
    )
}

/// Returns Go's error for a JSON value of the wrong type.
fn cannot_unmarshal(value: &Value, go_type: &str) -> String {
    let json_type = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    format!("json: cannot unmarshal {json_type} into Go {go_type}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    const TYPES: [PatchType; 3] = [PatchType::Json, PatchType::Merge, PatchType::Strategic];

    fn nested(levels: usize) -> Value {
        (0..levels).fold(json!(1), |inner, _| json!({ "a": inner }))
    }

    #[test]
    fn a_strategic_patch_needs_a_definition() {
        let patch = json!({ "spec": {} });
        let rejected = apply(
            PatchType::Strategic,
            &json!({}),
            &patch,
            &Models::default(),
            None,
        );
        let status = rejected.unwrap_err();
        assert_eq!(status.reason.code(), 415);
        assert_eq!(
            status.message,
            "the body of the request was in an unknown format - accepted media types include: \
             application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml"
        );
    }

    #[test]
    fn deeply_nested_patch_is_rejected() {
        let schemas = Models::builtin();
        let pod = schemas.by_gvk("", "v1", "Pod");
        for patch_type in TYPES {
            for levels in [MAX_DEPTH + 1, 1_000] {
                let deep = nested(levels);
                let patch = match patch_type {
                    PatchType::Json => json!([{ "op": "add", "path": "/a", "value": deep }]),
                    _ => deep,
                };
                let status = apply(patch_type, &json!({}), &patch, schemas, pod).unwrap_err();
                assert_eq!(status.reason.code(), 400);
            }
        }
        assert!(!is_deeper(&nested(MAX_DEPTH), MAX_DEPTH));
        assert!(is_deeper(&nested(MAX_DEPTH + 1), MAX_DEPTH));
    }

    #[test]
    fn a_patch_does_not_change_the_original_object() {
        let schemas = Models::builtin();
        let pod = schemas.by_gvk("", "v1", "Pod");
        let object = json!({ "metadata": { "name": "a" } });
        for patch_type in TYPES {
            let patch = match patch_type {
                PatchType::Json => json!([{ "op": "remove", "path": "/metadata" }]),
                _ => json!({ "metadata": null }),
            };
            let patched = apply(patch_type, &object, &patch, schemas, pod).unwrap();
            assert_eq!(patched, json!({}));
            assert_eq!(object, json!({ "metadata": { "name": "a" } }));
        }
    }
}

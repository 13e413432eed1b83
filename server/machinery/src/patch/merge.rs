//! JSON merge patch (RFC 7396): maps are merged, null deletes, and any other value replaces.

use super::cannot_unmarshal;
use crate::json::{Map, Value};
use crate::meta::status::Status;

/// Applies a merge patch. It must be a map: the RFC allows other values, but they would replace the whole object.
pub(super) fn apply(object: &Value, patch: &Value) -> Result<Value, Status> {
    match patch {
        Value::Object(patch) => {
            let mut merged = object.clone();
            merge(&mut merged, patch);
            Ok(merged)
        }
        Value::Null => Err(Status::bad_request("Invalid JSON Patch")),
        other => Err(Status::bad_request(format!(
            "error decoding patch: {}",
            cannot_unmarshal(other, "value of type map[string]interface {}")
        ))),
    }
}

fn merge(target: &mut Value, patch: &Map) {
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let Value::Object(fields) = target else {
        return;
    };
    for (name, value) in patch {
        match value {
            Value::Null => {
                fields.remove(name);
            }
            Value::Object(inner) => {
                merge(fields.entry(name.as_str()).or_insert(Value::Null), inner)
            }
            other => {
                fields.insert(name.clone(), other.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn the_merge_follows_the_examples_of_the_rfc() {
        // Appendix A, without the rows whose patch is not a map.
        for (object, patch, merged) in [
            (json!({"a":"b"}), json!({"a":"c"}), json!({"a":"c"})),
            (json!({"a":"b"}), json!({"b":"c"}), json!({"a":"b","b":"c"})),
            (json!({"a":"b"}), json!({"a":null}), json!({})),
            (
                json!({"a":"b","b":"c"}),
                json!({"a":null}),
                json!({"b":"c"}),
            ),
            (json!({"a":["b"]}), json!({"a":"c"}), json!({"a":"c"})),
            (json!({"a":"c"}), json!({"a":["b"]}), json!({"a":["b"]})),
            (
                json!({"a":{"b":"c"}}),
                json!({"a":{"b":"d","c":null}}),
                json!({"a":{"b":"d"}}),
            ),
            (json!({"a":[{"b":"c"}]}), json!({"a":[1]}), json!({"a":[1]})),
            (json!({"e":null}), json!({"a":1}), json!({"e":null,"a":1})),
            (json!([1, 2]), json!({"a":"b","c":null}), json!({"a":"b"})),
            (
                json!({}),
                json!({"a":{"bb":{"ccc":null}}}),
                json!({"a":{"bb":{}}}),
            ),
        ] {
            assert_eq!(apply(&object, &patch), Ok(merged), "{object} {patch}");
        }
    }

    #[test]
    fn non_object_patch_is_rejected() {
        let rejected = |patch: Value| apply(&json!({}), &patch).unwrap_err();
        assert_eq!(rejected(json!(null)).message, "Invalid JSON Patch");
        let status = rejected(json!([1]));
        assert_eq!(status.reason.code(), 400);
        assert_eq!(
            status.message,
            "error decoding patch: json: cannot unmarshal array into Go value of type map[string]interface {}"
        );
    }
}

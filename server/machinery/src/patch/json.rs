//! JSON patch (RFC 6902), with the limits and extensions of upstream's library.
//!
//! Extensions: a negative index counts from the end, `add` and `replace` without a value write null, and a `test` for
//! null succeeds on a missing field. One restriction: the empty path (the whole object) is rejected.

use super::{MAX_DEPTH, cannot_unmarshal, inapplicable, is_deeper};
use crate::json::Value;
use crate::meta::status::{Reason, Status};

/// The maximum number of operations in a patch.
const MAX_OPERATIONS: usize = 10_000;

/// Limits the total JSON size added by `copy` operations. Otherwise a few operations that each copy the previous result
/// would exhaust memory.
const MAX_COPIED_BYTES: usize = 3 << 20;

/// Limits the total number of items that a patch moves. Inserting at the front of a list moves all of its items, and
/// `move` counts every nested value.
const MAX_MOVED_ITEMS: usize = 50_000_000;

/// Applies a JSON patch atomically.
pub(super) fn apply(object: &Value, patch: &Value) -> Result<Value, Status> {
    apply_if_tests_pass(object, patch)?.ok_or_else(inapplicable)
}

/// Like [`apply`], but returns `None` if a `test` operation fails.
pub(crate) fn apply_if_tests_pass(object: &Value, patch: &Value) -> Result<Option<Value>, Status> {
    let operations = parse_patch(patch)
        .map_err(|error| Status::bad_request(format!("error decoding patch: {error}")))?;
    if operations.len() > MAX_OPERATIONS {
        let message = format!(
            "Request entity too large: The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {}",
            operations.len()
        );
        return Err(Status::new(Reason::RequestEntityTooLarge, message));
    }
    let mut patched = object.clone();
    let mut usage = Usage::default();
    for operation in &operations {
        match operation.apply(&mut patched, &mut usage) {
            Some(()) => {}
            None if operation.op == "test" => return Ok(None),
            None => return Err(inapplicable()),
        }
        if usage.moved > MAX_MOVED_ITEMS {
            let message = format!(
                "Request entity too large: The allowed maximum of items that a JSON patch moves is {MAX_MOVED_ITEMS}"
            );
            return Err(Status::new(Reason::RequestEntityTooLarge, message));
        }
    }
    Ok(Some(patched))
}

/// The resources that a patch has used so far.
#[derive(Default)]
struct Usage {
    /// Counted against [`MAX_COPIED_BYTES`].
    copied: usize,
    /// Counted against [`MAX_MOVED_ITEMS`].
    moved: usize,
}

/// An operation as sent by the client. As upstream, missing fields are only detected when it is applied.
struct Operation<'a> {
    op: &'a str,
    path: Option<&'a str>,
    from: Option<&'a str>,
    value: &'a Value,
}

fn parse_patch(patch: &Value) -> Result<Vec<Operation<'_>>, String> {
    match patch {
        // Upstream treats null as an empty list.
        Value::Null => Ok(Vec::new()),
        Value::Array(operations) => operations.iter().map(parse_operation).collect(),
        other => Err(cannot_unmarshal(
            other,
            "value of type []handlers.jsonPatchOp",
        )),
    }
}

fn parse_operation(raw: &Value) -> Result<Operation<'_>, String> {
    if !matches!(raw, Value::Object(_) | Value::Null) {
        return Err(cannot_unmarshal(raw, "value of type handlers.jsonPatchOp"));
    }
    let text = |name: &str| match raw.get(name) {
        Some(Value::String(text)) => Ok(Some(text.as_str())),
        None | Some(Value::Null) => Ok(None),
        Some(other) => {
            let go_type = format!("struct field jsonPatchOp.{name} of type string");
            Err(cannot_unmarshal(other, &go_type))
        }
    };
    Ok(Operation {
        op: text("op")?.unwrap_or_default(),
        path: text("path")?,
        from: text("from")?,
        value: raw.get("value").unwrap_or(&Value::Null),
    })
}

impl Operation<'_> {
    /// Returns `None` if the operation cannot be applied.
    fn apply(&self, root: &mut Value, usage: &mut Usage) -> Option<()> {
        let path = pointer(self.path?)?;
        match self.op {
            "add" => add(root, &path, self.value.clone(), usage),
            "remove" => remove(root, &path, usage).map(drop),
            "replace" => {
                check_depth(&path, self.value)?;
                *find(root, &path)? = self.value.clone();
                Some(())
            }
            "move" => {
                let moved = remove(root, &pointer(self.from?)?, usage)?;
                // The depth check visits every nested value.
                usage.moved += count(&moved);
                add(root, &path, moved, usage)
            }
            "copy" => {
                let copy = find(root, &pointer(self.from?)?)?.clone();
                usage.copied += copy.to_string().len();
                if usage.copied > MAX_COPIED_BYTES {
                    return None;
                }
                add(root, &path, copy, usage)
            }
            "test" => {
                let (container, last) = container(root, &path)?;
                let found = match container {
                    Value::Object(fields) => fields.get(last).unwrap_or(&Value::Null),
                    Value::Array(items) => &items[index(last, items.len())?],
                    _ => return None,
                };
                (found == self.value).then_some(())
            }
            _ => None,
        }
    }
}

/// Splits a JSON pointer (RFC 6901) into reference tokens. Returns `None` for the empty pointer.
fn pointer(text: &str) -> Option<Vec<String>> {
    let tokens = text.strip_prefix('/')?.split('/');
    // This order matters: `~01` stands for `~1`.
    Some(
        tokens
            .map(|token| token.replace("~1", "/").replace("~0", "~"))
            .collect(),
    )
}

/// Returns the container of the value at `path`, and the last token of the path.
fn container<'a, 'b>(root: &'a mut Value, path: &'b [String]) -> Option<(&'a mut Value, &'b str)> {
    let (last, parents) = path.split_last()?;
    let mut container = root;
    for token in parents {
        container = inner(container, token)?;
    }
    Some((container, last))
}

fn inner<'a>(container: &'a mut Value, token: &str) -> Option<&'a mut Value> {
    match container {
        Value::Object(fields) => fields.get_mut(token),
        Value::Array(items) => {
            let position = index(token, items.len())?;
            items.get_mut(position)
        }
        _ => None,
    }
}

/// Resolves a reference token to an index in a list of `count` items.
fn index(token: &str, count: usize) -> Option<usize> {
    let position: isize = token.parse().ok()?;
    let position = match usize::try_from(position) {
        Ok(position) => position,
        Err(_) => count.checked_sub(position.unsigned_abs())?,
    };
    (position < count).then_some(position)
}

fn find<'a>(root: &'a mut Value, path: &[String]) -> Option<&'a mut Value> {
    let (container, last) = container(root, path)?;
    inner(container, last)
}

fn add(root: &mut Value, path: &[String], value: Value, usage: &mut Usage) -> Option<()> {
    check_depth(path, &value)?;
    let (container, last) = container(root, path)?;
    match container {
        Value::Object(fields) => {
            fields.insert(last, value);
        }
        Value::Array(items) => {
            let position = match last {
                "-" => items.len(),
                _ => index(last, items.len() + 1)?,
            };
            usage.moved += items.len() - position;
            items.insert(position, value);
        }
        _ => return None,
    }
    Some(())
}

fn remove(root: &mut Value, path: &[String], usage: &mut Usage) -> Option<Value> {
    let (container, last) = container(root, path)?;
    match container {
        Value::Object(fields) => fields.remove(last),
        Value::Array(items) => {
            let position = index(last, items.len())?;
            usage.moved += items.len() - position;
            Some(items.remove(position))
        }
        _ => None,
    }
}

/// Counts a value and all values nested in it.
fn count(value: &Value) -> usize {
    let inner: usize = match value {
        Value::Object(fields) => fields.values().map(count).sum(),
        Value::Array(items) => items.iter().map(count).sum(),
        _ => 0,
    };
    1 + inner
}

/// Prevents a sequence of operations from building a tree too deep to traverse recursively.
fn check_depth(path: &[String], value: &Value) -> Option<()> {
    let levels = MAX_DEPTH.checked_sub(path.len())?;
    (!is_deeper(value, levels)).then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[track_caller]
    fn patched(object: Value, patch: Value, expected: Value) {
        assert_eq!(apply(&object, &patch), Ok(expected), "{object} {patch}");
    }

    #[track_caller]
    fn rejected(object: Value, patch: Value) -> Status {
        apply(&object, &patch).unwrap_err()
    }

    #[track_caller]
    fn does_not_apply(object: Value, patch: Value) {
        let status = rejected(object, patch);
        assert_eq!(status.reason, Reason::Invalid);
        assert_eq!(
            status.message,
            "the server rejected our request due to an error in our request"
        );
        assert_eq!(status.details.causes, []);
    }

    #[test]
    fn add_inserts_values_into_maps_and_lists() {
        patched(
            json!({"a": 1}),
            json!([{"op": "add", "path": "/b", "value": {"c": 2}}]),
            json!({"a": 1, "b": {"c": 2}}),
        );
        patched(
            json!({"a": 1}),
            json!([{"op": "add", "path": "/a", "value": 2}]),
            json!({"a": 2}),
        );
        for (position, expected) in [
            ("0", json!([9, 1, 2])),
            ("1", json!([1, 9, 2])),
            ("2", json!([1, 2, 9])),
            ("-", json!([1, 2, 9])),
            ("-1", json!([1, 2, 9])),
        ] {
            patched(
                json!({"a": [1, 2]}),
                json!([{"op": "add", "path": format!("/a/{position}"), "value": 9}]),
                json!({ "a": expected }),
            );
        }
        does_not_apply(
            json!({"a": [1, 2]}),
            json!([{"op": "add", "path": "/a/3", "value": 9}]),
        );
        does_not_apply(
            json!({}),
            json!([{"op": "add", "path": "/a/b", "value": 9}]),
        );
        does_not_apply(
            json!({"a": 1}),
            json!([{"op": "add", "path": "/a/b", "value": 9}]),
        );
    }

    #[test]
    fn remove_and_replace_need_an_existing_path() {
        patched(
            json!({"a": [1, 2, 3], "b": 1}),
            json!([
                {"op": "remove", "path": "/a/1"},
                {"op": "remove", "path": "/a/-1"},
                {"op": "remove", "path": "/b"},
            ]),
            json!({"a": [1]}),
        );
        patched(
            json!({"a": [1, 2]}),
            json!([{"op": "replace", "path": "/a/0", "value": {}}]),
            json!({"a": [{}, 2]}),
        );
        for op in ["remove", "replace"] {
            for path in ["/b", "/a/2", "/a/x", "/a/-", "/b/c", "", "a"] {
                does_not_apply(
                    json!({"a": [1, 2]}),
                    json!([{"op": op, "path": path, "value": 1}]),
                );
            }
        }
    }

    #[test]
    fn move_and_copy_take_the_value_from_another_path() {
        patched(
            json!({"a": {"b": 1}, "c": [2]}),
            json!([{"op": "move", "from": "/a/b", "path": "/c/0"}]),
            json!({"a": {}, "c": [1, 2]}),
        );
        patched(
            json!({"a": {"b": 1}}),
            json!([{"op": "copy", "from": "/a", "path": "/a/c"}]),
            json!({"a": {"b": 1, "c": {"b": 1}}}),
        );
        does_not_apply(
            json!({"a": {"b": 1}}),
            json!([{"op": "move", "from": "/a", "path": "/a/b/c"}]),
        );
        does_not_apply(json!({"a": 1}), json!([{"op": "move", "path": "/b"}]));
        does_not_apply(
            json!({"a": 1}),
            json!([{"op": "copy", "from": "/x", "path": "/b"}]),
        );
    }

    #[test]
    fn failed_test_operation_rejects_the_patch() {
        let object =
            json!({"metadata": {"resourceVersion": "7"}, "list": [1], "map": {"a": 1, "b": null}});
        for (path, value) in [
            ("/metadata/resourceVersion", json!("7")),
            ("/list/0", json!(1)),
            ("/list", json!([1])),
            ("/map", json!({"b": null, "a": 1})),
            ("/map/b", json!(null)),
            // As upstream, a missing field equals null.
            ("/map/c", json!(null)),
        ] {
            let patch = json!([{"op": "test", "path": path, "value": value}]);
            patched(object.clone(), patch, object.clone());
        }
        for (path, value) in [
            ("/metadata/resourceVersion", json!("8")),
            ("/metadata/resourceVersion", json!(7)),
            ("/list/1", json!(null)),
            ("/map", json!({"a": 1})),
            ("/map/c", json!(1)),
            ("/none/c", json!(null)),
        ] {
            let patch = json!([{"op": "test", "path": path, "value": value}]);
            does_not_apply(object.clone(), patch);
        }
        does_not_apply(
            json!({"a": 1}),
            json!([{"op": "add", "path": "/b", "value": 1}, {"op": "test", "path": "/a", "value": 2}]),
        );
    }

    #[test]
    fn pointers_are_unescaped() {
        patched(
            json!({"metadata": {"labels": {}}}),
            json!([
                {"op": "add", "path": "/metadata/labels/example.com~1name", "value": "a"},
                {"op": "add", "path": "/metadata/labels/~01", "value": "b"},
            ]),
            json!({"metadata": {"labels": {"example.com/name": "a", "~1": "b"}}}),
        );
    }

    #[test]
    fn an_invalid_patch_and_a_patch_that_does_not_apply_are_different_errors() {
        for (patch, message) in [
            (
                json!({"op": "add"}),
                "error decoding patch: json: cannot unmarshal object into Go value of type []handlers.jsonPatchOp",
            ),
            (
                json!([1]),
                "error decoding patch: json: cannot unmarshal number into Go value of type handlers.jsonPatchOp",
            ),
            (
                json!([{"op": "add", "path": 1}]),
                "error decoding patch: json: cannot unmarshal number into Go struct field jsonPatchOp.path of type \
                 string",
            ),
        ] {
            let status = rejected(json!({}), patch);
            assert_eq!(status.reason, Reason::BadRequest);
            assert_eq!(status.message, message);
        }
        does_not_apply(json!({}), json!([{"op": "mend", "path": "/a"}]));
        does_not_apply(json!({}), json!([{"op": "add", "value": 1}]));
        patched(json!({"a": 1}), json!([]), json!({"a": 1}));
        patched(json!({"a": 1}), json!(null), json!({"a": 1}));
    }

    #[test]
    fn a_patch_has_ten_thousand_operations_at_most() {
        let patch =
            |count| Value::Array(vec![json!({"op": "add", "path": "/a", "value": 1}); count]);
        patched(json!({}), patch(10_000), json!({"a": 1}));
        let status = rejected(json!({}), patch(10_001));
        assert_eq!(status.reason.code(), 413);
        assert_eq!(
            status.message,
            "Request entity too large: The allowed maximum operations in a JSON patch is 10000, got 10001"
        );
    }

    #[test]
    fn the_total_size_of_copied_values_is_limited() {
        let doubled = |count| {
            Value::Array(vec![
                json!({"op": "copy", "from": "/a", "path": "/a/-"});
                count
            ])
        };
        assert!(apply(&json!({"a": ["0123456789"]}), &doubled(10)).is_ok());
        does_not_apply(json!({"a": ["0123456789"]}), doubled(60));
    }

    #[test]
    fn the_total_number_of_moved_items_is_limited() {
        let object = json!({"a": vec![0; 20_000]});
        for operation in [
            json!({"op": "move", "from": "/a/0", "path": "/a/0"}),
            json!({"op": "add", "path": "/a/0", "value": 1}),
        ] {
            let status = rejected(object.clone(), Value::Array(vec![operation; 10_000]));
            assert_eq!(status.reason.code(), 413);
            assert_eq!(
                status.message,
                "Request entity too large: The allowed maximum of items that a JSON patch moves is 50000000"
            );
        }
    }

    #[test]
    fn a_patched_object_cannot_be_nested_too_deeply() {
        let deeper = |count| {
            Value::Array(vec![
                json!({"op": "copy", "from": "/a", "path": "/a/b/b"});
                count
            ])
        };
        does_not_apply(json!({"a": {"b": {}}}), deeper(1_000));
        let moved: Vec<Value> = (0..200)
            .flat_map(|_| {
                [
                    json!({"op": "add", "path": "/b", "value": {}}),
                    json!({"op": "move", "from": "/a", "path": "/b/a"}),
                    json!({"op": "move", "from": "/b", "path": "/a"}),
                ]
            })
            .collect();
        does_not_apply(json!({"a": {}}), Value::Array(moved));
    }
}

//! JSON accessors that treat a missing value as its zero value, as Go does.

use crate::json::{Text, Value};

/// Returns the string, or an empty string.
pub(super) fn as_str(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the integer, or 0.
pub(super) fn as_int(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default()
}

/// Returns the items of a list, or an empty slice.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub(super) fn is_true(value: &Value) -> bool {
    value == &Value::Bool(true)
}

/// Returns the number of items or fields.
pub(super) fn size(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.len(),
        Value::Object(fields) => fields.len(),
        _ => 0,
    }
}

/// Returns the fields of an object, sorted by name.
pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&Text, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Formats a value for a cell: strings verbatim, other values as JSON.
pub(super) fn display(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(string) => string.to_string(),
        other => other.to_string(),
    }
}

/// Returns whether a value is null or the empty string.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(string) => string.is_empty(),
        _ => false,
    }
}

/// Returns the first condition of the given type.
pub(super) fn condition<'a>(conditions: &'a Value, name: &str) -> Option<&'a Value> {
    items(conditions)
        .iter()
        .find(|one| as_str(&one["type"]) == name)
}

/// Returns whether the first condition of the given type is `True`.
pub(super) fn has_condition(conditions: &Value, name: &str) -> bool {
    condition(conditions, name).is_some_and(|one| as_str(&one["status"]) == "True")
}

/// Joins the first `max` items with commas and appends the number of omitted items.
pub(super) fn join_truncated<'a>(
    all: impl Iterator<Item = impl AsRef<str> + 'a>,
    max: usize,
) -> String {
    let mut displayed = String::new();
    let mut count = 0;
    for one in all {
        if count < max {
            if count > 0 {
                displayed.push(',');
            }
            displayed.push_str(one.as_ref());
        }
        count += 1;
    }
    if count > max {
        displayed.push_str(&format!(" + {} more...", count - max));
    }
    displayed
}

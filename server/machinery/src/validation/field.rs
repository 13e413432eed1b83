//! A value together with its field path, like upstream's `field.Path`.

use std::collections::BTreeSet;

use crate::budget;
use crate::json::{Map, Text, Value};
use crate::resource::quantity::Quantity;

/// The value of a missing field.
static NULL: Value = Value::Null;

/// A possibly missing value and its path in the object. Accessors never fail: a missing or mistyped value reads as the
/// zero value, as in Go.
#[derive(Clone, Debug)]
pub(crate) struct Field<'a> {
    /// A path such as `spec.containers[0].name`; empty for the root.
    pub(crate) path: String,
    /// The value; null if the field is missing.
    pub(crate) value: &'a Value,
}

impl<'a> Field<'a> {
    /// Returns the root of an object.
    pub(crate) fn root(object: &'a Value) -> Self {
        Self {
            path: String::new(),
            value: object,
        }
    }

    /// Returns the field at a dotted path such as `a.b`.
    pub(crate) fn at(&self, names: &str) -> Self {
        let (mut value, mut rest) = (self.value, names);
        // Rules look up hundreds of missing fields. This is faster than `split` and exits early.
        while let Some(dot) = rest
            .bytes()
            .position(|byte| byte == b'.')
            .filter(|_| value.is_object())
        {
            value = value.get(&rest[..dot]).unwrap_or(&NULL);
            rest = &rest[dot + 1..];
        }
        self.child(names, value.get(rest).unwrap_or(&NULL))
    }

    /// Returns a child field whose value has already been looked up.
    pub(super) fn child(&self, names: &str, value: &'a Value) -> Self {
        budget::charge_steps(budget::NODE_STEPS + self.path.len());
        let mut path = String::with_capacity(self.path.len() + 1 + names.len());
        path.push_str(&self.path);
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(names);
        Self { path, value }
    }

    /// Returns a map entry. The key may contain dots.
    pub(crate) fn key(&self, key: &str) -> Self {
        Self {
            path: subscript(&self.path, key),
            value: self.value.get(key).unwrap_or(&NULL),
        }
    }

    /// Returns the same value with a different path, to match the path in upstream's errors.
    pub(crate) fn with_path(&self, path: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            value: self.value,
        }
    }

    /// Iterates over the items of a list.
    pub(crate) fn items(&self) -> impl Iterator<Item = Field<'a>> + use<'a> {
        let path = self.path_if_not_empty();
        let items = self.value.as_array().map_or(&[][..], Vec::as_slice);
        items.iter().enumerate().map(move |(index, value)| Field {
            path: subscript(&path, itoa::Buffer::new().format(index)),
            value,
        })
    }

    /// Iterates over the entries of a map.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> + use<'a> {
        let path = self.path_if_not_empty();
        let entries = self.value.as_object().into_iter().flatten();
        entries.map(move |(key, value)| {
            let field = Field {
                path: subscript(&path, key),
                value,
            };
            (key.as_str(), field)
        })
    }

    /// Clones the path only if there are items or entries that need it.
    fn path_if_not_empty(&self) -> String {
        if self.is_empty() {
            String::new()
        } else {
            self.path.clone()
        }
    }

    /// Returns the string, or an empty string.
    pub(crate) fn as_str(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    /// Formats the value for a message: strings verbatim, other values as JSON.
    pub(super) fn to_display_string(&self) -> String {
        let string = self.value.as_str().map(str::to_owned);
        string.unwrap_or_else(|| self.value.to_string())
    }

    /// Returns the strings in a list.
    pub(crate) fn strings(&self) -> Vec<&'a str> {
        self.value
            .items()
            .iter()
            .filter_map(Value::as_str)
            .collect()
    }

    /// Returns the value if it is an integer.
    pub(crate) fn as_i64(&self) -> Option<i64> {
        self.value.as_i64()
    }

    /// Returns whether the value is `true`.
    pub(crate) fn is_true(&self) -> bool {
        self.value.as_bool() == Some(true)
    }

    /// Returns whether a status has a condition of this type with this status.
    pub(super) fn has_condition(&self, kind: &str, status: &str) -> bool {
        let mut conditions = self.value["conditions"].items().iter();
        conditions.any(|condition| condition["type"] == kind && condition["status"] == status)
    }

    /// Returns whether the value is not null.
    pub(crate) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// Returns whether the value is null or an empty string, list or map.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
            && matches!(
                self.value,
                Value::Null | Value::String(_) | Value::Array(_) | Value::Object(_)
            )
    }

    /// Returns the number of items, entries or bytes.
    pub(crate) fn len(&self) -> usize {
        match self.value {
            Value::Array(items) => items.len(),
            Value::Object(entries) => entries.len(),
            Value::String(string) => string.len(),
            _ => 0,
        }
    }
}

fn subscript(path: &str, key: &str) -> String {
    budget::charge_steps(budget::NODE_STEPS + path.len() + key.len());
    let mut subscript = String::with_capacity(path.len() + key.len() + 2);
    subscript.push_str(path);
    subscript.push('[');
    subscript.push_str(key);
    subscript.push(']');
    subscript
}

/// Fields of type `ResourceList`.
const RESOURCE_LIST_FIELDS: [&str; 4] = ["capacity", "limits", "overhead", "requests"];

/// Values nested deeper than this never compare equal. No resource nests that deep, and it bounds the stack.
const MAX_DEPTH: usize = 200;

/// Returns whether two defaulted values are semantically equal. Defaulting has removed the zero values that upstream's
/// types cannot distinguish from a missing field, so a remaining `0`, `false`, `""` or `{}` is significant: `runAsUser:
/// 0` is root.
pub(crate) fn semantic_eq(one: &Value, other: &Value) -> bool {
    semantic_eq_bounded(one, other, MAX_DEPTH)
}

fn semantic_eq_bounded(one: &Value, other: &Value, depth: usize) -> bool {
    if depth == 0 {
        return false;
    }
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let matches_other = |(key, value): (&Text, &Value)| {
                let counterpart = other.get(key).unwrap_or(&NULL);
                semantic_eq_bounded(value, counterpart, depth - 1)
                    || (RESOURCE_LIST_FIELDS.contains(&key.as_str())
                        && resource_lists_eq(value, counterpart))
            };
            one.iter().all(matches_other)
                && other
                    .iter()
                    .all(|(key, value)| one.contains_key(key) || is_unset(value))
        }
        (Value::Array(one), Value::Array(other)) => {
            let mut pairs = one.iter().zip(other);
            one.len() == other.len()
                && pairs.all(|(one, other)| semantic_eq_bounded(one, other, depth - 1))
        }
        (Value::Null, other) | (other, Value::Null) => is_unset(other),
        _ => one == other,
    }
}

/// Compares two resource lists by value, because clients may rewrite quantities in another notation.
fn resource_lists_eq(one: &Value, other: &Value) -> bool {
    let (Some(one), Some(other)) = (one.as_object(), other.as_object()) else {
        return false;
    };
    let semantic_eq = |(key, value): (&Text, &Value)| {
        let quantity = Quantity::from_value(value).ok();
        let counterpart = other
            .get(key)
            .and_then(|value| Quantity::from_value(value).ok());
        quantity.is_some() && counterpart == quantity
    };
    one.len() == other.len() && one.iter().all(semantic_eq)
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// Lists the fields that differ. Upstream prints a diff of Go structs instead.
pub(super) fn diff(new: &Value, old: &Value) -> String {
    let objects = [new, old].map(Value::as_object);
    let names: BTreeSet<&Text> = objects.into_iter().flatten().flat_map(Map::keys).collect();
    let mut lines = String::new();
    for name in names {
        let [after, before] = [new, old].map(|object| object.get(name).unwrap_or(&NULL));
        if !semantic_eq(after, before) {
            lines.push_str(&format!("- {name}: {before}\n+ {name}: {after}\n"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn field_paths_are_written_as_in_upstream() {
        let object = json!({ "spec": { "ports": [{ "port": 1 }], "map": { "a.b/c": "x" } } });
        let root = Field::root(&object);
        let port = root.at("spec.ports").items().next().unwrap().at("port");
        assert_eq!(
            (port.path.as_str(), port.as_i64()),
            ("spec.ports[0].port", Some(1))
        );
        let entry = root.at("spec.map").key("a.b/c");
        assert_eq!(
            (entry.path.as_str(), entry.as_str()),
            ("spec.map[a.b/c]", "x")
        );
        assert!(!root.at("spec.none.below").is_set());
    }

    #[test]
    fn a_zero_value_differs_from_a_missing_field() {
        for zero in [json!(0), json!(false), json!(""), json!({})] {
            let set = json!({ "a": zero });
            assert!(!semantic_eq(&set, &json!({})) && !semantic_eq(&json!({}), &set));
        }
        assert!(semantic_eq(&json!({ "a": 1 }), &json!({ "a": 1, "b": [] })));
        assert!(semantic_eq(&json!({ "b": null }), &json!({})));
        assert!(!semantic_eq(&json!({ "a": 1 }), &json!({ "a": 2 })));
        assert!(!semantic_eq(&json!([1]), &json!([1, 2])));
        assert!(!semantic_eq(&json!({}), &json!({ "a": true })));
    }

    #[test]
    fn quantities_in_different_notations_are_equal() {
        let of = |cpu: &str| json!({ "limits": { "cpu": cpu }, "labels": { "cpu": "1" } });
        assert!(semantic_eq(&of("0.5"), &of("500m")));
        assert!(!semantic_eq(&of("0.5"), &of("501m")));
        let labels = |cpu: &str| json!({ "labels": { "cpu": cpu } });
        assert!(!semantic_eq(&labels("1"), &labels("1.0")));
    }

    #[test]
    fn objects_that_are_nested_too_deeply_are_never_equal() {
        let mut deep = json!(1);
        for _ in 0..1000 {
            deep = json!([deep]);
        }
        assert!(!semantic_eq(&deep, &deep));
    }
}

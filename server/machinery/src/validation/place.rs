//! A value and where it is in its object: what rules read, and what their errors name.

use std::collections::BTreeSet;

use crate::json::{Map, Text, Value};
use crate::resource::quantity::Quantity;

/// The value of a place where nothing is.
static NOTHING: Value = Value::Null;

/// A value at a place of an object, or nothing. Reading never fails: the text of a number is empty, as a missing text
/// is in upstream's types.
#[derive(Clone, Debug)]
pub(crate) struct Place<'a> {
    /// Such as `spec.containers[0].name`; empty for the whole object.
    pub(crate) path: String,
    /// What is there; null if nothing is.
    pub(crate) value: &'a Value,
}

impl<'a> Place<'a> {
    /// A whole object.
    pub(crate) fn whole(object: &'a Value) -> Self {
        Self {
            path: String::new(),
            value: object,
        }
    }

    /// A field; `a.b` for a field of a field.
    pub(crate) fn at(&self, names: &str) -> Self {
        let (mut value, mut rest) = (self.value, names);
        // Rules ask for hundreds of fields that are not there. This is quicker than `split`, and ends early.
        while let Some(dot) = rest
            .bytes()
            .position(|byte| byte == b'.')
            .filter(|_| value.is_object())
        {
            value = value.get(&rest[..dot]).unwrap_or(&NOTHING);
            rest = &rest[dot + 1..];
        }
        self.below(names, value.get(rest).unwrap_or(&NOTHING))
    }

    /// A field whose value is known already.
    pub(super) fn below(&self, names: &str, value: &'a Value) -> Self {
        let mut path = String::with_capacity(self.path.len() + 1 + names.len());
        path.push_str(&self.path);
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(names);
        Self { path, value }
    }

    /// The value of a map at a key, which may have dots in it.
    pub(crate) fn key(&self, key: &str) -> Self {
        Self {
            path: within(&self.path, key),
            value: self.value.get(key).unwrap_or(&NOTHING),
        }
    }

    /// The same value with the name of another place, because upstream's errors use that name.
    pub(crate) fn called(&self, path: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            value: self.value,
        }
    }

    /// The items of a list.
    pub(crate) fn items(&self) -> impl Iterator<Item = Place<'a>> + use<'a> {
        let path = self.path_of_many();
        let items = self.value.as_array().map_or(&[][..], Vec::as_slice);
        items.iter().enumerate().map(move |(index, value)| Place {
            path: within(&path, itoa::Buffer::new().format(index)),
            value,
        })
    }

    /// The entries of a map.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'a str, Place<'a>)> + use<'a> {
        let path = self.path_of_many();
        let entries = self.value.as_object().into_iter().flatten();
        entries.map(move |(key, value)| {
            let place = Place {
                path: within(&path, key),
                value,
            };
            (key.as_str(), place)
        })
    }

    /// The path, if there are items or entries that need it.
    fn path_of_many(&self) -> String {
        if self.is_empty() {
            String::new()
        } else {
            self.path.clone()
        }
    }

    /// Text; empty if there is none.
    pub(crate) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    /// The value for people: text as it is, everything else as JSON.
    pub(super) fn shown(&self) -> String {
        let text = self.value.as_str().map(str::to_owned);
        text.unwrap_or_else(|| self.value.to_string())
    }

    /// The texts of a list.
    pub(crate) fn texts(&self) -> Vec<&'a str> {
        let items = self.value.as_array().into_iter().flatten();
        items.filter_map(Value::as_str).collect()
    }

    /// A whole number, if there is one.
    pub(crate) fn number(&self) -> Option<i64> {
        self.value.as_i64()
    }

    /// Whether it is `true`.
    pub(crate) fn is_true(&self) -> bool {
        self.value.as_bool() == Some(true)
    }

    /// Whether there is anything.
    pub(crate) fn is_there(&self) -> bool {
        !self.value.is_null()
    }

    /// Whether there is nothing, or nothing in it.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
            && matches!(
                self.value,
                Value::Null | Value::String(_) | Value::Array(_) | Value::Object(_)
            )
    }

    /// How many items, entries or bytes there are.
    pub(crate) fn len(&self) -> usize {
        match self.value {
            Value::Array(items) => items.len(),
            Value::Object(entries) => entries.len(),
            Value::String(text) => text.len(),
            _ => 0,
        }
    }
}

fn within(path: &str, key: &str) -> String {
    [path, "[", key, "]"].concat()
}

/// Fields that are maps of amounts.
const AMOUNTS: [&str; 4] = ["capacity", "limits", "overhead", "requests"];

/// Values deeper than this are never the same: no kind has any, and the stack is finite.
const DEEPEST: usize = 200;

/// Whether two defaulted values are semantically equal. Defaulting has removed the zero values that upstream's types cannot
/// tell from a missing field. So a `0`, `false`, `""` or `{}` that is left is a value: `runAsUser: 0` is root.
pub(crate) fn is_same(one: &Value, other: &Value) -> bool {
    is_same_below(one, other, DEEPEST)
}

fn is_same_below(one: &Value, other: &Value, depth: usize) -> bool {
    if depth == 0 {
        return false;
    }
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let is_in_both = |(key, value): (&Text, &Value)| {
                let counterpart = other.get(key).unwrap_or(&NOTHING);
                is_same_below(value, counterpart, depth - 1)
                    || (AMOUNTS.contains(&key.as_str()) && are_same_amounts(value, counterpart))
            };
            one.iter().all(is_in_both)
                && other
                    .iter()
                    .all(|(key, value)| one.contains_key(key) || is_unset(value))
        }
        (Value::Array(one), Value::Array(other)) => {
            let mut pairs = one.iter().zip(other);
            one.len() == other.len()
                && pairs.all(|(one, other)| is_same_below(one, other, depth - 1))
        }
        (Value::Null, other) | (other, Value::Null) => is_unset(other),
        _ => one == other,
    }
}

/// Whether two maps have the same amounts, even if these are written differently: clients may rewrite them.
fn are_same_amounts(one: &Value, other: &Value) -> bool {
    let (Some(one), Some(other)) = (one.as_object(), other.as_object()) else {
        return false;
    };
    let is_same = |(key, value): (&Text, &Value)| {
        let amount = Quantity::of(value).ok();
        let counterpart = other.get(key).and_then(|value| Quantity::of(value).ok());
        amount.is_some() && counterpart == amount
    };
    one.len() == other.len() && one.iter().all(is_same)
}

fn is_unset(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// The fields that differ, for people. Upstream shows a difference of its Go types instead.
pub(super) fn difference(new: &Value, old: &Value) -> String {
    let objects = [new, old].map(Value::as_object);
    let names: BTreeSet<&Text> = objects.into_iter().flatten().flat_map(Map::keys).collect();
    let mut lines = String::new();
    for name in names {
        let [after, before] = [new, old].map(|object| object.get(name).unwrap_or(&NOTHING));
        if !is_same(after, before) {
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
        let whole = Place::whole(&object);
        let port = whole.at("spec.ports").items().next().unwrap().at("port");
        assert_eq!(
            (port.path.as_str(), port.number()),
            ("spec.ports[0].port", Some(1))
        );
        let entry = whole.at("spec.map").key("a.b/c");
        assert_eq!(
            (entry.path.as_str(), entry.text()),
            ("spec.map[a.b/c]", "x")
        );
        assert!(!whole.at("spec.none.below").is_there());
    }

    #[test]
    fn a_zero_value_differs_from_a_missing_field() {
        for zero in [json!(0), json!(false), json!(""), json!({})] {
            let set = json!({ "a": zero });
            assert!(!is_same(&set, &json!({})) && !is_same(&json!({}), &set));
        }
        assert!(is_same(&json!({ "a": 1 }), &json!({ "a": 1, "b": [] })));
        assert!(is_same(&json!({ "b": null }), &json!({})));
        assert!(!is_same(&json!({ "a": 1 }), &json!({ "a": 2 })));
        assert!(!is_same(&json!([1]), &json!([1, 2])));
        assert!(!is_same(&json!({}), &json!({ "a": true })));
    }

    #[test]
    fn equal_amounts_in_different_notations_are_the_same() {
        let of = |cpu: &str| json!({ "limits": { "cpu": cpu }, "labels": { "cpu": "1" } });
        assert!(is_same(&of("0.5"), &of("500m")));
        assert!(!is_same(&of("0.5"), &of("501m")));
        let labels = |cpu: &str| json!({ "labels": { "cpu": cpu } });
        assert!(!is_same(&labels("1"), &labels("1.0")));
    }

    #[test]
    fn objects_that_are_nested_too_deeply_are_never_equal() {
        let mut deep = json!(1);
        for _ in 0..1000 {
            deep = json!([deep]);
        }
        assert!(!is_same(&deep, &deep));
    }
}

//! Validates the uniqueness of items in lists whose `x-kubernetes-list-type` is `set` or `map`.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};

use super::errors::ErrorCollector;
use crate::json::{Map, Value};
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::schema::constraints::{FieldLookup, contains, field};
use crate::scheme::schema::path::FieldPath;
use crate::scheme::schema::{ListType, Schema, Shape};

/// Returns the errors for duplicate items in all lists of an object.
pub(super) fn errors(schema: &Schema, object: &Value) -> Vec<FieldError> {
    let mut errs = ErrorCollector::default();
    check(schema, object, &FieldPath::Root, &mut errs);
    errs.into_errors()
}

fn check(schema: &Schema, value: &Value, at: &FieldPath<'_>, errs: &mut ErrorCollector) {
    if !contains(schema).keys || errs.is_full() {
        return;
    }
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                if let FieldLookup::Schema(inner) = field(schema, name) {
                    check(inner, value, &FieldPath::child(at, schema, name), errs);
                }
            }
        }
        Value::Array(items) => {
            match &schema.list {
                ListType::Atomic => {}
                ListType::Set => check_set(items, at, errs),
                ListType::Map(names) => check_map(items, names, at, errs),
            }
            if let Shape::List(schema) = &schema.shape
                && contains(schema).keys
            {
                for (index, item) in items.iter().enumerate() {
                    check(schema, item, &FieldPath::Index(at, index), errs);
                }
            }
        }
        _ => {}
    }
}

fn check_set(items: &[Value], at: &FieldPath<'_>, errs: &mut ErrorCollector) {
    for index in duplicates(items.iter()) {
        errs.add_at(
            &FieldPath::Index(at, index),
            ErrorType::Duplicate,
            Some(&items[index]),
            "",
        );
    }
}

fn check_map(items: &[Value], names: &[Box<str>], at: &FieldPath<'_>, errs: &mut ErrorCollector) {
    let is_invalid = |item: &Value| !item.is_null() && !item.is_object();
    if let Some(index) = items.iter().position(is_invalid) {
        let detail = "must be an object for an array of list-type map";
        errs.add_at(
            &FieldPath::Index(at, index),
            ErrorType::Invalid,
            Some(&items[index]),
            detail,
        );
        return;
    }
    for index in duplicates(items.iter().map(|item| Key { names, item })) {
        if errs.is_full() {
            return;
        }
        let key: Map = names
            .iter()
            .filter_map(|name| Some((name.to_string(), items[index].get(name)?.clone())))
            .collect();
        errs.add_at(
            &FieldPath::Index(at, index),
            ErrorType::Duplicate,
            Some(&key.into()),
            "",
        );
    }
}

/// Returns the index of the second occurrence of each duplicated item.
pub(super) fn duplicates<T: Eq + Hash>(items: impl ExactSizeIterator<Item = T>) -> Vec<usize> {
    if items.len() <= 1 {
        return Vec::new();
    }
    let mut seen = HashMap::with_capacity(items.len());
    let mut found = Vec::new();
    for (index, item) in items.enumerate() {
        let times = seen.entry(item).or_insert(0_u32);
        *times += 1;
        if *times == 2 {
            found.push(index);
        }
    }
    found
}

/// The keys of an item. A missing key is distinct from all values.
struct Key<'a> {
    names: &'a [Box<str>],
    item: &'a Value,
}

impl Key<'_> {
    fn values(&self) -> impl Iterator<Item = Option<&Value>> {
        self.names.iter().map(|name| self.item.get(name))
    }
}

impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

impl Eq for Key<'_> {}

impl Hash for Key<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.values().for_each(|value| value.hash(state));
    }
}

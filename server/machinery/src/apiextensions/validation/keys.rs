//! Lists whose items must differ: `x-kubernetes-list-type` is `set` or `map`.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};

use super::report::Report;
use crate::apiextensions::place::Place;
use crate::apiextensions::rules::{Said, field, inside};
use crate::json::{Map, Value};
use crate::meta::status::{Fault, FieldError};
use crate::scheme::schema::{ListKind, Schema, Shape};

/// The items that are there twice, in all lists of an object.
pub(super) fn errors(schema: &Schema, object: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    check(schema, object, &Place::Root, &mut report);
    report.into_errors()
}

fn check(schema: &Schema, value: &Value, place: &Place<'_>, report: &mut Report) {
    if !inside(schema).keys || report.is_full() {
        return;
    }
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                if let Said::Schema(inner) = field(schema, name) {
                    check(inner, value, &Place::below(place, schema, name), report);
                }
            }
        }
        Value::Array(items) => {
            match &schema.list {
                ListKind::Atomic => {}
                ListKind::Set => check_set(items, place, report),
                ListKind::Map(names) => check_map(items, names, place, report),
            }
            if let Shape::List(schema) = &schema.shape
                && inside(schema).keys
            {
                for (index, item) in items.iter().enumerate() {
                    check(schema, item, &Place::Index(place, index), report);
                }
            }
        }
        _ => {}
    }
}

fn check_set(items: &[Value], place: &Place<'_>, report: &mut Report) {
    for index in repeated(items.iter()) {
        report.add_at(
            &Place::Index(place, index),
            Fault::Duplicate,
            Some(&items[index]),
            "",
        );
    }
}

fn check_map(items: &[Value], names: &[Box<str>], place: &Place<'_>, report: &mut Report) {
    let is_wrong = |item: &Value| !item.is_null() && !item.is_object();
    if let Some(index) = items.iter().position(is_wrong) {
        let detail = "must be an object for an array of list-type map";
        report.add_at(
            &Place::Index(place, index),
            Fault::Invalid,
            Some(&items[index]),
            detail,
        );
        return;
    }
    for index in repeated(items.iter().map(|item| Key { names, item })) {
        if report.is_full() {
            return;
        }
        let key: Map = names
            .iter()
            .filter_map(|name| Some((name.to_string(), items[index].get(name)?.clone())))
            .collect();
        report.add_at(
            &Place::Index(place, index),
            Fault::Duplicate,
            Some(&key.into()),
            "",
        );
    }
}

/// The place of the second one of equal items.
pub(super) fn repeated<T: Eq + Hash>(items: impl ExactSizeIterator<Item = T>) -> Vec<usize> {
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

/// The fields that identify an item. A missing field is a value of its own.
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

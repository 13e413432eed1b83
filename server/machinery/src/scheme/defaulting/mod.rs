//! The defaults of objects: `data/defaults.yaml`, and a few rules that need more than a row.
//!
//! Upstream reads an object into a Go struct, fills in defaults, and writes the struct. All three steps change the
//! object. [`fill`] does the same in one walk along the schema, and at each object in this order:
//!
//! 1. empty optional fields are removed, if Go would not write them (`data/forms.yaml`);
//! 2. rows of the table set fields that are missing;
//! 3. code does what rows cannot express (`rules.rs`);
//! 4. fields that Go always writes are added, such as `resources: {}`.
//!
//! After that, the fields of the object are visited. So if a default adds an object, that object gets its defaults,
//! too. Amounts and times are written in their standard form.

mod create;
mod image;
mod rules;
mod table;

pub use create::{prepare_create, prepare_status, prepare_update};
use table::Table;

use super::kind::Kind;
use super::schema::{Format, Schema, Schemas, Shape};
use crate::json::{Map, Value};
use crate::meta::time;
use crate::meta::time::Precision;
use crate::resource::quantity;

/// The depth below which an object is left as it is. Only schemas of custom kinds nest without end.
const DEEPEST: usize = 200;

/// Fills in what is missing, as upstream does on create and on every write. Idempotent.
///
/// Existing values stay, except for those that upstream does not keep either: empty optional fields, `stringData`, and
/// the spelling of amounts and times. Values of wrong types are left alone.
pub fn fill(kind: &Kind, object: &mut Value) {
    let schemas = Schemas::builtin();
    match kind.schema {
        Some(definition) => Walk::builtin().visit(&defined(definition), object, 0),
        // Custom kinds have defaults in their own schema ([`crate::apiextensions::fill`]). Only their metadata is like that of all kinds.
        None => {
            let metadata = schemas.named("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
            if let (Some(metadata), Some(value)) = (metadata, object.get_mut("metadata")) {
                Walk::builtin().visit(&defined(metadata), value, 0);
            }
        }
    }
}

/// Gives an object the form that Go would write, without any default.
pub(crate) fn shape(kind: &Kind, object: &mut Value) {
    if let Some(definition) = kind.schema {
        let walk = Walk {
            has_defaults: false,
            ..Walk::builtin()
        };
        walk.visit(&defined(definition), object, 0);
    }
}

fn defined(definition: super::schema::Definition) -> Schema {
    Schema {
        shape: Shape::Defined(definition),
        ..Schema::default()
    }
}

/// What each step of the walk needs.
#[derive(Clone, Copy)]
struct Walk {
    schemas: &'static Schemas,
    table: &'static Table,
    /// Whether amounts in the maps of the current object keep parts that are smaller than a thousandth.
    is_unrounded: bool,
    /// Whether steps 2 and 3 are done.
    has_defaults: bool,
}

impl Walk {
    fn builtin() -> Self {
        Self {
            schemas: Schemas::builtin(),
            table: Table::builtin(),
            is_unrounded: false,
            has_defaults: true,
        }
    }

    fn visit(&self, schema: &Schema, value: &mut Value, depth: usize) {
        if depth > DEEPEST {
            return;
        }
        match (&schema.shape, value) {
            (Shape::Defined(definition), value) => {
                if Some(*definition) == self.table.micro_time {
                    time::normalise(value, Precision::Microseconds);
                    return;
                }
                let schema = self.schemas.get(*definition);
                let plan = self.table.plan(*definition);
                if let (Some(plan), Value::Object(object)) = (plan, &mut *value) {
                    plan.apply(object, self.has_defaults);
                }
                let walk = Self {
                    is_unrounded: plan.is_some_and(|plan| plan.is_unrounded),
                    ..*self
                };
                walk.visit(schema, value, depth + 1);
            }
            (Shape::Object(fields), Value::Object(object)) => {
                for (name, value) in object {
                    if let Some(field) = fields.fields.get(name) {
                        self.visit(field, value, depth + 1);
                    }
                }
            }
            (Shape::Map(values), Value::Object(entries)) => {
                let are_amounts = matches!(self.schemas.shape(values), Shape::Quantity);
                for value in entries.values_mut() {
                    if are_amounts && !self.is_unrounded {
                        quantity::canonicalise_resource(value);
                    } else {
                        self.visit(values, value, depth + 1);
                    }
                }
            }
            (Shape::List(items), Value::Array(values)) => {
                for value in values {
                    self.visit(items, value, depth + 1);
                }
            }
            (Shape::Quantity, value) => quantity::canonicalise(value),
            (Shape::Text(Format::DateTime), value) => time::normalise(value, Precision::Seconds),
            _ => {}
        }
    }
}

/// The object in a field. `None` if the field is missing or has another type.
fn object_at<'a>(object: &'a Map, name: &str) -> Option<&'a Map> {
    object.get(name)?.as_object()
}

/// The same to be changed.
fn object_in<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    object.get_mut(name)?.as_object_mut()
}

/// The same, created if it is missing. `None` if the field has another type.
fn object_of<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    object
        .entry(name)
        .or_insert_with(|| Value::Object(Map::new()))
        .as_object_mut()
}

/// The objects in the list of a field.
fn objects_at<'a>(object: &'a Map, name: &str) -> impl Iterator<Item = &'a Map> {
    let items = object.get(name).and_then(Value::as_array);
    items.into_iter().flatten().filter_map(Value::as_object)
}

/// The same to be changed. A missing list stays missing, while an index into a mutable tree would put null there.
pub fn objects_in<'a>(object: &'a mut Map, name: &str) -> impl Iterator<Item = &'a mut Map> {
    let items = object.get_mut(name).and_then(Value::as_array_mut);
    items.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// The text in a field; empty if the field is missing or has another type.
fn text_at<'a>(object: &'a Map, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests;

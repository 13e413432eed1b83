//! Defaulting of built-in resources, driven by `data/defaults.yaml` and a few functions in `rules.rs`.
//!
//! Upstream decodes an object into a Go struct, defaults it, and encodes it again. All three steps change the object.
//! [`set_defaults`] has the same effect in a single traversal of the schema. For each nested object it:
//!
//! 1. removes empty optional fields that Go would omit (`omitempty`, see `data/omitempty.yaml`);
//! 2. sets missing fields from the table of defaults;
//! 3. calls a defaulting function for what the table cannot express;
//! 4. adds the fields that Go always serializes, such as `resources: {}`.
//!
//! The fields of the object are visited afterwards, so an object that a default adds is defaulted too. Quantities and
//! timestamps are canonicalized.

mod create;
mod disabled;
mod image;
mod rules;
mod table;

pub use create::{prepare_for_create, prepare_for_resize, prepare_for_update, prepare_status};
pub(crate) use rules::HPA_METRICS_ANNOTATION;
use table::Table;

use super::api_resource::ApiResource;
use super::schema::{Format, Models, Schema, Shape};
use crate::json::{Map, Value};
use crate::meta::time;
use crate::meta::time::Precision;
use crate::resource::quantity;

/// The maximum depth that is defaulted. Only the schemas inside CRDs can nest without bound.
const MAX_DEPTH: usize = 200;

/// Applies defaults, as upstream does on every write. Idempotent.
///
/// Existing values are preserved, except where upstream changes them too: empty optional fields, `stringData`, and the
/// notation of quantities and timestamps. Values of the wrong type are ignored.
pub fn set_defaults(resource: &ApiResource, object: &mut Value) {
    let models = Models::builtin();
    match resource.schema {
        Some(model) => Defaulter::builtin().visit(&model_ref(model), object, 0),
        // Custom resources are defaulted from their own schema. Only their metadata is handled here.
        None => {
            let metadata = models.by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
            if let (Some(metadata), Some(value)) = (metadata, object.get_mut("metadata")) {
                Defaulter::builtin().visit(&model_ref(metadata), value, 0);
            }
        }
    }
}

/// Normalizes an object as a round trip through its Go type would, without applying defaults.
pub(crate) fn normalize(resource: &ApiResource, object: &mut Value) {
    if let Some(model) = resource.schema {
        let defaulter = Defaulter {
            applies_defaults: false,
            ..Defaulter::builtin()
        };
        defaulter.visit(&model_ref(model), object, 0);
    }
}

fn model_ref(model: super::schema::Model) -> Schema {
    Schema {
        shape: Shape::Ref(model),
        ..Schema::default()
    }
}

/// The context of the traversal.
#[derive(Clone, Copy)]
struct Defaulter {
    models: &'static Models,
    table: &'static Table,
    /// Whether quantities in the maps of the current object keep their precision instead of being rounded to
    /// milli-units.
    keeps_precision: bool,
    /// Whether to apply defaults (steps 2 and 3).
    applies_defaults: bool,
}

impl Defaulter {
    fn builtin() -> Self {
        Self {
            models: Models::builtin(),
            table: Table::builtin(),
            keeps_precision: false,
            applies_defaults: true,
        }
    }

    fn visit(&self, schema: &Schema, value: &mut Value, depth: usize) {
        if depth > MAX_DEPTH {
            return;
        }
        match (&schema.shape, value) {
            (Shape::Ref(model), value) => {
                if Some(*model) == self.table.micro_time {
                    time::normalize(value, Precision::Microseconds);
                    return;
                }
                let schema = self.models.get(*model);
                let plan = self.table.plan(*model);
                if let (Some(plan), Value::Object(object)) = (plan, &mut *value) {
                    plan.apply(object, self.applies_defaults);
                }
                let defaulter = Self {
                    keeps_precision: plan.is_some_and(|plan| plan.keeps_precision),
                    ..*self
                };
                defaulter.visit(schema, value, depth + 1);
            }
            (Shape::Object(fields), Value::Object(object)) => {
                for (name, value) in object {
                    if let Some(field) = fields.fields.get(name) {
                        self.visit(field, value, depth + 1);
                    }
                }
            }
            (Shape::Map(values), Value::Object(entries)) => {
                let are_quantities = matches!(self.models.shape(values), Shape::Quantity);
                for value in entries.values_mut() {
                    if are_quantities && !self.keeps_precision {
                        quantity::canonicalize_resource(value);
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
            (Shape::Quantity, value) => quantity::canonicalize(value),
            (Shape::String(Format::DateTime), value) => time::normalize(value, Precision::Seconds),
            _ => {}
        }
    }
}

/// Returns the object in a field, or `None` if the field is missing or has another type.
fn object_at<'a>(object: &'a Map, name: &str) -> Option<&'a Map> {
    object.get(name)?.as_object()
}

/// The mutable variant of [`object_at`].
fn object_at_mut<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    object.get_mut(name)?.as_object_mut()
}

/// Returns the object in a field, inserting an empty one if it is missing. Returns `None` if it has another type.
fn ensure_object<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    object
        .entry(name)
        .or_insert_with(|| Value::Object(Map::new()))
        .as_object_mut()
}

/// Returns the objects in a list field.
fn objects_at<'a>(object: &'a Map, name: &str) -> impl Iterator<Item = &'a Map> {
    let items = object.get(name).and_then(Value::as_array);
    items.into_iter().flatten().filter_map(Value::as_object)
}

/// Returns the objects in a list field, mutably. Unlike mutable indexing, this does not insert null for a missing list.
pub fn objects_mut<'a>(object: &'a mut Map, name: &str) -> impl Iterator<Item = &'a mut Map> {
    let items = object.get_mut(name).and_then(Value::as_array_mut);
    items.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Returns the string in a field, or `""` if the field is missing or has another type.
fn str_at<'a>(object: &'a Map, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests;

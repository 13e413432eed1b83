//! Checks an already parsed value against the schema, in place.

use super::errors::{DecodeErrors, FieldPath};
use super::scalar::{RawNumber, Scalar, ScalarDecoder};
use super::{MAX_DEPTH, scalar};
use crate::json::{Map, Value};
use crate::scheme::schema::{Model, Models, Schema, Shape};

/// Normalizes a value to its schema, dropping unknown fields.
pub(super) fn coerce(
    value: &mut Value,
    schemas: &Models,
    definition: Model,
    errors: &mut DecodeErrors<'_>,
) {
    let schema = Schema {
        shape: Shape::Ref(definition),
        ..Schema::default()
    };
    if value.is_null() {
        *value = Value::Object(Map::new());
    }
    let mut walker = Walker {
        schemas,
        scalars: ScalarDecoder::new(schemas),
        errors,
    };
    walker.typed(value, &schema, &FieldPath::Root, 0);
}

struct Walker<'f, 's, 'g> {
    schemas: &'s Models,
    scalars: ScalarDecoder,
    errors: &'f mut DecodeErrors<'g>,
}

impl Walker<'_, '_, '_> {
    /// Checks a non-null value that has a schema.
    fn typed(&mut self, value: &mut Value, schema: &Schema, path: &FieldPath<'_>, depth: usize) {
        let (shape, definition) = scalar::resolve(self.schemas, schema);
        let is_nested = value.is_object() || value.is_array();
        if depth >= MAX_DEPTH && is_nested {
            self.fail_depth(value);
            return;
        }
        let scalar = match (shape, value) {
            (Shape::Any, value) => {
                if !is_within(value, MAX_DEPTH - depth.min(MAX_DEPTH)) {
                    self.fail_depth(value);
                }
                return;
            }
            (Shape::Object(fields), Value::Object(object)) => {
                object.retain(|key, value| {
                    let Some((name, schema)) = fields.fields.get_key_value(key.as_str()) else {
                        self.errors.unknown(path, key);
                        return false;
                    };
                    if !value.is_null() {
                        let element = FieldPath::Field(path, name, definition);
                        self.typed(value, schema, &element, depth + 1);
                    }
                    !value.is_null()
                });
                return;
            }
            (Shape::Map(values), Value::Object(map)) => {
                for (key, value) in map.iter_mut() {
                    self.element(value, values, &FieldPath::Key(path, key), depth + 1);
                }
                return;
            }
            (Shape::List(items), Value::Array(list)) => {
                for (index, value) in list.iter_mut().enumerate() {
                    self.element(value, items, &FieldPath::Index(path, index), depth + 1);
                }
                return;
            }
            // Fast path: plain strings need no normalization.
            (Shape::String(crate::scheme::schema::Format::Plain), Value::String(_)) => return,
            (_, value) => (take_scalar(value), value),
        };
        let (scalar, value) = scalar;
        let resolved = (shape, definition);
        *value = self
            .scalars
            .coerce(scalar, schema, resolved, path, self.errors);
    }

    fn fail_depth(&mut self, value: &mut Value) {
        self.errors.fail(|| "exceeded max depth".to_owned());
        *value = Value::Null;
    }

    /// Checks a map value or list element. Null becomes Go's zero value.
    fn element(&mut self, value: &mut Value, schema: &Schema, path: &FieldPath<'_>, depth: usize) {
        if value.is_null() {
            *value = scalar::zero(self.schemas.shape(schema));
        } else {
            self.typed(value, schema, path, depth);
        }
    }
}

/// Returns whether a value is nested at most `depth` levels deep.
pub fn is_within(value: &Value, depth: usize) -> bool {
    match value {
        Value::Object(map) => depth > 0 && map.values().all(|value| is_within(value, depth - 1)),
        Value::Array(list) => depth > 0 && list.iter().all(|value| is_within(value, depth - 1)),
        _ => true,
    }
}

/// Takes a value, leaving null in its place.
fn take_scalar(value: &mut Value) -> Scalar<'static> {
    match value.take() {
        Value::Null | Value::Object(_) => Scalar::Object,
        Value::Bool(value) => Scalar::Bool(value),
        Value::Number(number) => Scalar::Number(RawNumber::Number(number)),
        Value::String(text) => Scalar::Text(text.into()),
        Value::Array(_) => Scalar::List,
    }
}

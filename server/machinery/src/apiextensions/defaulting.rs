//! Fills in the defaults of custom objects.

use super::Custom;
use super::rules::{Said, default, field, inside, is_nullable, own};
use crate::json::Value;
use crate::scheme::schema::{Schema, Shape};

/// How much may be filled into one object, about as bytes of JSON. No object may be as large as that.
const MOST: usize = 4 << 20;

/// Fills in what is missing and has a default in the schema. Idempotent. Returns false if that is too much: a list of empty
/// objects can get very large. Then a part is missing.
#[must_use]
pub fn fill(custom: &Custom, object: &mut Value) -> bool {
    fill_by(&custom.schema, object)
}

pub(super) fn fill_by(schema: &Schema, object: &mut Value) -> bool {
    let mut room = Room(MOST);
    fill_inside(object, schema, &mut room);
    room.0 > 0
}

/// How much may still be filled in.
struct Room(usize);

impl Room {
    /// A default to be put into the object. `None` if there is no room for it.
    fn take(&mut self, default: &Value) -> Option<Value> {
        self.0 = self.0.saturating_sub(weight(default));
        (self.0 > 0).then(|| default.clone())
    }
}

/// About the length of a value as JSON, where each value counts as at least 16 bytes.
fn weight(value: &Value) -> usize {
    16 + match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| name.len() + weight(field))
            .sum(),
        _ => 0,
    }
}

fn fill_inside(value: &mut Value, schema: &Schema, room: &mut Room) {
    if !inside(schema).defaults || room.0 == 0 {
        return;
    }
    match (value, &schema.shape) {
        (Value::Object(object), Shape::Object(fields)) => {
            for (name, field) in fields.fields.iter() {
                let Some(schema) = own(field) else {
                    continue;
                };
                if default(schema).is_none() && !inside(schema).defaults {
                    continue;
                }
                match (object.get_mut(name), default(schema)) {
                    (Some(value), _) => fill_value(value, schema, room),
                    (None, Some(default)) => {
                        let Some(mut value) = room.take(default) else {
                            return;
                        };
                        fill_inside(&mut value, schema, room);
                        object.insert(name, value);
                    }
                    (None, None) => {}
                }
            }
        }
        (Value::Object(map), Shape::Map(_)) => {
            for (key, value) in map {
                if let Said::Schema(schema) = field(schema, key) {
                    fill_value(value, schema, room);
                }
            }
        }
        (Value::Array(items), Shape::List(schema)) => {
            for item in items {
                fill_value(item, schema, room);
            }
        }
        _ => {}
    }
}

/// A value that is there. Null counts as missing, unless the schema allows it.
fn fill_value(value: &mut Value, schema: &Schema, room: &mut Room) {
    if value.is_null()
        && !is_nullable(schema)
        && let Some(default) = default(schema)
        && let Some(default) = room.take(default)
    {
        *value = default;
    }
    fill_inside(value, schema, room);
}

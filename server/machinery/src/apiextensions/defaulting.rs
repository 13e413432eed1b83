//! Defaulting of custom resources.

use super::CrdInfo;
use crate::budget;
use crate::json::Value;
use crate::scheme::schema::constraints::{
    FieldLookup, contains, declared_schema, default, field, is_nullable,
};
use crate::scheme::schema::{Schema, Shape};

/// The approximate number of JSON bytes that defaulting may add to one object. It exceeds the maximum object size.
const MAX_DEFAULTED_BYTES: usize = 4 << 20;

/// Applies the defaults of the schema. Idempotent. Returns false, leaving the object partly defaulted, if they exceed
/// the size budget: a list of empty objects can grow very large.
#[must_use]
pub fn apply_defaults(custom: &CrdInfo, object: &mut Value) -> bool {
    apply_schema_defaults(&custom.schema, object)
}

pub(super) fn apply_schema_defaults(schema: &Schema, object: &mut Value) -> bool {
    let mut budget = Budget(MAX_DEFAULTED_BYTES);
    default_children(object, schema, &mut budget);
    budget.0 > 0
}

/// The number of bytes that defaulting may still add.
struct Budget(usize);

impl Budget {
    /// Returns a copy of a default, or `None` if the budget is exhausted.
    fn take(&mut self, default: &Value) -> Option<Value> {
        self.0 = self.0.saturating_sub(default.estimated_size());
        (self.0 > 0).then(|| default.clone())
    }
}

fn default_children(value: &mut Value, schema: &Schema, budget: &mut Budget) {
    if !contains(schema).defaults || budget.0 == 0 {
        return;
    }
    match (value, &schema.shape) {
        (Value::Object(object), Shape::Object(fields)) => {
            for (name, field) in fields.fields.iter() {
                budget::charge_steps(budget::NODE_STEPS);
                let Some(schema) = declared_schema(field) else {
                    continue;
                };
                if default(schema).is_none() && !contains(schema).defaults {
                    continue;
                }
                match (object.get_mut(name), default(schema)) {
                    (Some(value), _) => default_value(value, schema, budget),
                    (None, Some(default)) => {
                        let Some(mut value) = budget.take(default) else {
                            return;
                        };
                        default_children(&mut value, schema, budget);
                        object.insert(name, value);
                    }
                    (None, None) => {}
                }
            }
        }
        (Value::Object(map), Shape::Map(_)) => {
            for (key, value) in map {
                if let FieldLookup::Schema(schema) = field(schema, key) {
                    default_value(value, schema, budget);
                }
            }
        }
        (Value::Array(items), Shape::List(schema)) => {
            for item in items {
                default_value(item, schema, budget);
            }
        }
        _ => {}
    }
}

/// Defaults a value that is present. Null counts as missing unless the schema is nullable.
fn default_value(value: &mut Value, schema: &Schema, budget: &mut Budget) {
    if value.is_null()
        && !is_nullable(schema)
        && let Some(default) = default(schema)
        && let Some(default) = budget.take(default)
    {
        *value = default;
    }
    default_children(value, schema, budget);
}

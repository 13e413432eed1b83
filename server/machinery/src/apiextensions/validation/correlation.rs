//! Correlates the values of a new object with those of the old one, for ratcheting and `oldSelf`.

use std::collections::HashMap;

use crate::json::{Text, Value};
use crate::scheme::schema::constraints::{FieldLookup, field};
use crate::scheme::schema::{ListType, Schema, Shape};

/// An old value, with the schema that determines how its items are correlated.
#[derive(Clone, Copy)]
pub(super) struct OldValue<'a> {
    pub(super) value: &'a Value,
    pub(super) schema: &'a Schema,
}

impl<'a> OldValue<'a> {
    /// Returns the old value of a field. Fields that the schema does not declare have none.
    pub(super) fn field(self, name: &str) -> Option<Self> {
        let FieldLookup::Schema(schema) = field(self.schema, name) else {
            return None;
        };
        let value = self.value.as_object()?.get(name)?;
        Some(Self { value, schema })
    }

    /// Indexes the old items by their keys. Returns `None` unless the list type is `map`.
    pub(super) fn items(self) -> Option<Items<'a>> {
        let (Shape::List(schema), ListType::Map(names)) = (&self.schema.shape, &self.schema.list)
        else {
            return None;
        };
        let mut items = HashMap::new();
        for item in self.value.as_array().into_iter().flatten() {
            if let Some(key) = key(item, names) {
                items.entry(key).or_insert(item);
            }
        }
        Some(Items {
            names,
            schema,
            items,
        })
    }

    /// Returns whether the value is unchanged. The order of a map list is ignored. Undeclared fields count as changed,
    /// because upstream cannot correlate them.
    pub(super) fn is_unchanged(self, new: &Value) -> bool {
        match (self.value, new) {
            (Value::Object(old), Value::Object(new)) => {
                let is_unchanged = |(name, new): (&Text, &Value)| {
                    self.field(name)
                        .is_some_and(|old_value| old_value.is_unchanged(new))
                };
                old.len() == new.len() && new.iter().all(is_unchanged)
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                match self.items() {
                    Some(items) => new.iter().all(|new| {
                        let old_value = items.get(new);
                        old_value.is_some_and(|old_value| old_value.is_unchanged(new))
                    }),
                    None => old == new,
                }
            }
            (old, new) => old == new,
        }
    }
}

/// The items of an old map list, by their keys.
pub(super) struct Items<'a> {
    names: &'a [Box<str>],
    schema: &'a Schema,
    items: HashMap<Vec<&'a Value>, &'a Value>,
}

impl<'a> Items<'a> {
    /// Returns the old item with the same keys.
    pub(super) fn get(&self, item: &Value) -> Option<OldValue<'a>> {
        let value = self.items.get(&key(item, self.names)?)?;
        Some(OldValue {
            value,
            schema: self.schema,
        })
    }
}

/// Returns the keys of an item. All of them must be present and scalar.
fn key<'a>(item: &'a Value, names: &[Box<str>]) -> Option<Vec<&'a Value>> {
    let item = item.as_object()?;
    let is_scalar = |value: &&Value| value.is_string() || value.is_number() || value.is_boolean();
    let key = names.iter().map(|name| item.get(name).filter(is_scalar));
    key.collect()
}

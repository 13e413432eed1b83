//! Which part of an old object belongs to a part of the new one, and whether it has changed.

use std::collections::HashMap;

use crate::apiextensions::rules::{Said, field};
use crate::json::{Text, Value};
use crate::scheme::schema::{ListKind, Schema, Shape};

/// What a value was before, with the schema that says how its items are told apart.
#[derive(Clone, Copy)]
pub(super) struct Before<'a> {
    pub(super) value: &'a Value,
    pub(super) schema: &'a Schema,
}

impl<'a> Before<'a> {
    /// The old value of a field. There is none if the schema does not have the field.
    pub(super) fn field(self, name: &str) -> Option<Self> {
        let Said::Schema(schema) = field(self.schema, name) else {
            return None;
        };
        let value = self.value.as_object()?.get(name)?;
        Some(Self { value, schema })
    }

    /// The old items by their keys. `None` if the items of the list cannot be told apart.
    pub(super) fn items(self) -> Option<Items<'a>> {
        let (Shape::List(schema), ListKind::Map(names)) = (&self.schema.shape, &self.schema.list)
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

    /// Whether nothing has changed. The order of items does not matter if they have keys. Fields that the schema does
    /// not have count as changed, because upstream finds no old value for them.
    pub(super) fn is_same(self, new: &Value) -> bool {
        match (self.value, new) {
            (Value::Object(old), Value::Object(new)) => {
                let is_same = |(name, new): (&Text, &Value)| {
                    self.field(name).is_some_and(|before| before.is_same(new))
                };
                old.len() == new.len() && new.iter().all(is_same)
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                match self.items() {
                    Some(items) => new.iter().all(|new| {
                        let before = items.get(new);
                        before.is_some_and(|before| before.is_same(new))
                    }),
                    None => old == new,
                }
            }
            (old, new) => old == new,
        }
    }
}

/// The items of an old list by their keys.
pub(super) struct Items<'a> {
    names: &'a [Box<str>],
    schema: &'a Schema,
    items: HashMap<Vec<&'a Value>, &'a Value>,
}

impl<'a> Items<'a> {
    /// The old item with the same keys.
    pub(super) fn get(&self, item: &Value) -> Option<Before<'a>> {
        let value = self.items.get(&key(item, self.names)?)?;
        Some(Before {
            value,
            schema: self.schema,
        })
    }
}

/// What identifies an item. All keys must be there, and simple.
fn key<'a>(item: &'a Value, names: &[Box<str>]) -> Option<Vec<&'a Value>> {
    let item = item.as_object()?;
    let is_simple = |value: &&Value| value.is_string() || value.is_number() || value.is_boolean();
    let key = names.iter().map(|name| item.get(name).filter(is_simple));
    key.collect()
}

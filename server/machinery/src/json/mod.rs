//! A JSON value type optimized for Kubernetes objects, which consist of many small maps with short keys.
//!
//! It has the API and the serialization of `serde_json::Value`, but a small map is a single allocation, and short
//! strings are stored inline. This makes values much cheaper to build, clone, search and drop, which is most of the
//! work of a write.
//!
//! - `map`: JSON objects;
//! - `build`: conversions from Rust values, and the [`json!`] macro;
//! - `with_serde`: serialization and deserialization.

mod build;
mod map;
pub mod name_map;
#[cfg(test)]
mod tests;
mod with_serde;

use std::ops;

pub use compact_str::CompactString as Text;
pub use serde_json::Number;

pub use self::build::ToJson;
pub use self::map::Map;
pub(crate) use self::map::are_equal;
use crate::budget;
pub use crate::json_tree as json;

/// Reading a longer string is charged like copying it, because the caller may well do that.
const MAX_FREE_READ_BYTES: usize = 256;

/// A JSON value.
#[derive(Default, Eq, Hash)]
#[expect(missing_docs, reason = "the variants are the JSON types")]
#[allow(
    clippy::derived_hash_with_manual_eq,
    reason = "the manual `eq` is equivalent to the derived one, but faster"
)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    String(Text),
    Array(Vec<Value>),
    Object(Map),
}

impl Clone for Value {
    fn clone(&self) -> Self {
        match self {
            Self::Null => Self::Null,
            Self::Bool(value) => Self::Bool(*value),
            Self::Number(number) => Self::Number(number.clone()),
            Self::String(string) => string.clone().into(),
            Self::Array(items) => {
                budget::charge_bytes(size_of_val(&items[..]));
                Self::Array(items.clone())
            }
            Self::Object(fields) => Self::Object(fields.clone()),
        }
    }
}

/// Charges a new string to the budget.
#[inline]
fn charged(string: Text) -> Text {
    if string.is_heap_allocated() {
        budget::charge_bytes(string.len());
    }
    string
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, right: &Self) -> bool {
        match (self, right) {
            (Self::String(left), Self::String(right)) => are_equal(left, right),
            (Self::Object(left), Self::Object(right)) => left == right,
            (Self::Array(left), Self::Array(right)) => left == right,
            (Self::Number(left), Self::Number(right)) => left == right,
            (Self::Bool(left), Self::Bool(right)) => left == right,
            (left, right) => left.is_null() && right.is_null(),
        }
    }
}

/// Defines the `is_*` and `as_*` accessors of a variant.
macro_rules! accessors {
    ($is:ident, $as:ident -> $type:ty, $variant:ident($inner:ident) => $result:expr) => {
        /// Returns the value if it has this type.
        #[inline]
        pub fn $as(&self) -> Option<$type> {
            match self {
                Self::$variant($inner) => $result,
                _ => None,
            }
        }

        /// Returns whether the value has this type.
        #[inline]
        pub fn $is(&self) -> bool {
            self.$as().is_some()
        }
    };
}

impl Value {
    accessors!(is_boolean, as_bool -> bool, Bool(value) => Some(*value));
    accessors!(is_number, as_number -> &Number, Number(number) => Some(number));
    accessors!(is_i64, as_i64 -> i64, Number(number) => number.as_i64());
    accessors!(is_u64, as_u64 -> u64, Number(number) => number.as_u64());
    accessors!(is_array, as_array -> &Vec<Self>, Array(items) => Some(items));
    accessors!(is_object, as_object -> &Map, Object(fields) => Some(fields));

    /// Returns whether the value is a string.
    #[inline]
    pub fn is_string(&self) -> bool {
        matches!(self, Self::String(_))
    }

    /// Returns the value if it is a string.
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        let Self::String(string) = self else {
            return None;
        };
        let string = string.as_str();
        if string.len() > MAX_FREE_READ_BYTES {
            budget::charge_bytes(string.len());
        }
        Some(string)
    }

    /// Returns whether the value is null.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the items of an array. Any other value has none.
    pub fn items(&self) -> &[Self] {
        let items = self.as_array().map_or(&[][..], Vec::as_slice);
        budget::charge_steps(items.len() * budget::NODE_STEPS);
        items
    }

    /// Returns the string, or an empty one for any other value.
    pub fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    /// Returns any number as a float, which may lose precision.
    pub fn as_f64(&self) -> Option<f64> {
        self.as_number()?.as_f64()
    }

    /// Returns the items mutably if the value is an array.
    #[inline]
    pub fn as_array_mut(&mut self) -> Option<&mut Vec<Self>> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the map mutably if the value is an object.
    #[inline]
    pub fn as_object_mut(&mut self) -> Option<&mut Map> {
        match self {
            Self::Object(fields) => Some(fields),
            _ => None,
        }
    }

    /// Returns a field of an object.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    /// Returns a mutable reference to a field of an object.
    #[inline]
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Self> {
        self.as_object_mut()?.get_mut(name)
    }

    /// Returns an item of an array.
    pub fn item(&self, index: usize) -> Option<&Self> {
        self.as_array()?.get(index)
    }

    /// Returns a mutable reference to an item of an array.
    pub fn item_mut(&mut self, index: usize) -> Option<&mut Self> {
        self.as_array_mut()?.get_mut(index)
    }

    /// Looks up a JSON pointer such as `/spec/ports/0`. Escapes are not supported.
    pub fn pointer(&self, path: &str) -> Option<&Self> {
        path.split('/').skip(1).try_fold(self, |at, step| match at {
            Self::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => at.get(step),
        })
    }

    /// The mutable variant of [`Self::pointer`].
    pub fn pointer_mut(&mut self, path: &str) -> Option<&mut Self> {
        path.split('/').skip(1).try_fold(self, |at, step| match at {
            Self::Array(items) => items.get_mut(step.parse::<usize>().ok()?),
            _ => at.get_mut(step),
        })
    }

    /// Serializes a Rust value.
    pub fn from_serialize(value: &impl serde::Serialize) -> Self {
        let tree = serde_json::to_value(value).and_then(serde_json::from_value);
        tree.expect("all map keys are strings")
    }

    /// Estimates the size as JSON, counting at least 16 bytes for each value.
    pub(crate) fn estimated_size(&self) -> usize {
        16 + match self {
            Self::String(text) => text.len(),
            Self::Array(items) => items.iter().map(Self::estimated_size).sum(),
            Self::Object(fields) => fields
                .iter()
                .map(|(name, field)| name.len() + field.estimated_size())
                .sum(),
            _ => 0,
        }
    }

    /// Takes the value, leaving null in its place.
    pub fn take(&mut self) -> Self {
        std::mem::take(self)
    }
}

static NULL: Value = Value::Null;

/// Implements indexing by the given key types.
macro_rules! by_name {
    ($($name:ty),*) => {$(
        /// Returns the field, or null if it is missing.
        impl ops::Index<$name> for Value {
            type Output = Self;

            #[inline]
            fn index(&self, name: $name) -> &Self {
                self.get(name.as_ref()).unwrap_or(&NULL)
            }
        }

        /// Inserts the field if it is missing. Null becomes an object; any other non-object panics.
        impl ops::IndexMut<$name> for Value {
            fn index_mut(&mut self, name: $name) -> &mut Self {
                field(self, name.as_ref())
            }
        }
    )*};
}

by_name!(&str, &&str, String, &String, &Text);

fn field<'v>(object: &'v mut Value, name: &str) -> &'v mut Value {
    if object.is_null() {
        *object = Value::Object(Map::new());
    }
    let fields = object.as_object_mut().expect("only objects have fields");
    fields.entry(name).or_insert(Value::Null)
}

/// Returns the item, or null if it is missing.
impl ops::Index<usize> for Value {
    type Output = Self;

    fn index(&self, index: usize) -> &Self {
        self.item(index).unwrap_or(&NULL)
    }
}

/// Panics if the item is missing.
impl ops::IndexMut<usize> for Value {
    fn index_mut(&mut self, index: usize) -> &mut Self {
        &mut self.as_array_mut().expect("only arrays have items")[index]
    }
}

/// Implements comparisons with Rust values.
macro_rules! equal {
    ($($type:ty => |$tree:ident, $right:ident| $is_equal:expr;)*) => {$(
        impl PartialEq<$type> for Value {
            #[inline]
            fn eq(&self, $right: &$type) -> bool {
                let $tree = self;
                $is_equal
            }
        }
    )*};
}

equal! {
    str => |tree, string| matches!(tree, Value::String(own) if own.as_str() == string);
    &str => |tree, string| *tree == **string;
    String => |tree, string| *tree == **string;
    Text => |tree, string| *tree == **string;
    bool => |tree, value| tree.as_bool() == Some(*value);
    i32 => |tree, number| tree.as_i64() == Some(i64::from(*number));
    i64 => |tree, number| tree.as_i64() == Some(*number);
}

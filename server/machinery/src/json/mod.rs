//! JSON as a tree, made for objects of Kubernetes: many small maps with short names.
//!
//! It is used like `serde_json::Value`, and has the same text. But a small map is one piece of memory, and a short text takes
//! none of its own. So a tree is much cheaper to build, copy, search and drop, and a write does little else.
//!
//! - here: the tree and how to look into it; `map`: the fields of an object;
//! - `build`: trees from values of Rust, and the macro [`json!`]; `with_serde`: trees from text and to text.

mod build;
pub mod by_name;
mod map;
#[cfg(test)]
mod tests;
mod with_serde;

use std::ops;

pub use compact_str::CompactString as Text;
pub use serde_json::Number;

pub use self::build::ToJson;
pub use self::map::Map;
pub(crate) use self::map::are_equal;
pub use crate::json_tree as json;

/// Any value of JSON.
#[derive(Clone, Default, Eq, Hash)]
#[expect(missing_docs, reason = "JSON says what they are")]
#[allow(
    clippy::derived_hash_with_manual_eq,
    reason = "it is the same, only quicker"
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

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::String(one), Self::String(other)) => are_equal(one, other),
            (Self::Object(one), Self::Object(other)) => one == other,
            (Self::Array(one), Self::Array(other)) => one == other,
            (Self::Number(one), Self::Number(other)) => one == other,
            (Self::Bool(one), Self::Bool(other)) => one == other,
            (one, other) => one.is_null() && other.is_null(),
        }
    }
}

/// Defines `is_x` and `as_x` for a sort of value.
macro_rules! sort {
    ($is:ident, $as:ident -> $type:ty, $variant:ident($inner:ident) => $result:expr) => {
        /// The value, if it is of this sort.
        #[inline]
        pub fn $as(&self) -> Option<$type> {
            match self {
                Self::$variant($inner) => $result,
                _ => None,
            }
        }

        /// Whether the value is of this sort.
        #[inline]
        pub fn $is(&self) -> bool {
            self.$as().is_some()
        }
    };
}

impl Value {
    sort!(is_boolean, as_bool -> bool, Bool(value) => Some(*value));
    sort!(is_number, as_number -> &Number, Number(number) => Some(number));
    sort!(is_i64, as_i64 -> i64, Number(number) => number.as_i64());
    sort!(is_u64, as_u64 -> u64, Number(number) => number.as_u64());
    sort!(is_string, as_str -> &str, String(text) => Some(text));
    sort!(is_array, as_array -> &Vec<Self>, Array(items) => Some(items));
    sort!(is_object, as_object -> &Map, Object(fields) => Some(fields));

    /// Whether it is null.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Any number, rounded if need be.
    pub fn as_f64(&self) -> Option<f64> {
        self.as_number()?.as_f64()
    }

    /// The items, if it is a list.
    #[inline]
    pub fn as_array_mut(&mut self) -> Option<&mut Vec<Self>> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    /// The fields, if it is an object.
    #[inline]
    pub fn as_object_mut(&mut self) -> Option<&mut Map> {
        match self {
            Self::Object(fields) => Some(fields),
            _ => None,
        }
    }

    /// A field of an object, if it is there.
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    /// A field of an object, if it is there.
    #[inline]
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Self> {
        self.as_object_mut()?.get_mut(name)
    }

    /// An item of a list, if it is there.
    pub fn item(&self, place: usize) -> Option<&Self> {
        self.as_array()?.get(place)
    }

    /// An item of a list, if it is there.
    pub fn item_mut(&mut self, place: usize) -> Option<&mut Self> {
        self.as_array_mut()?.get_mut(place)
    }

    /// The value at a path such as `/spec/ports/0`. Names cannot have a slash.
    pub fn pointer(&self, path: &str) -> Option<&Self> {
        path.split('/').skip(1).try_fold(self, |at, step| match at {
            Self::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => at.get(step),
        })
    }

    /// The same to be changed.
    pub fn pointer_mut(&mut self, path: &str) -> Option<&mut Self> {
        path.split('/').skip(1).try_fold(self, |at, step| match at {
            Self::Array(items) => items.get_mut(step.parse::<usize>().ok()?),
            _ => at.get_mut(step),
        })
    }

    /// What serde makes of a value of Rust.
    pub fn of(value: &impl serde::Serialize) -> Self {
        let tree = serde_json::to_value(value).and_then(serde_json::from_value);
        tree.expect("the names of its maps are texts")
    }

    /// Takes the value, and leaves null.
    pub fn take(&mut self) -> Self {
        std::mem::take(self)
    }
}

static NULL: Value = Value::Null;

/// Lets names of these types stand in brackets.
macro_rules! by_name {
    ($($name:ty),*) => {$(
        /// A field; null if there is none.
        impl ops::Index<$name> for Value {
            type Output = Self;

            #[inline]
            fn index(&self, name: $name) -> &Self {
                self.get(name.as_ref()).unwrap_or(&NULL)
            }
        }

        /// A field, which is added if it is missing. Null becomes an object. Any other value panics.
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

/// An item; null if there is none.
impl ops::Index<usize> for Value {
    type Output = Self;

    fn index(&self, place: usize) -> &Self {
        self.item(place).unwrap_or(&NULL)
    }
}

/// An item, which must be there.
impl ops::IndexMut<usize> for Value {
    fn index_mut(&mut self, place: usize) -> &mut Self {
        &mut self.as_array_mut().expect("only lists have items")[place]
    }
}

/// Lets trees be compared with values of Rust.
macro_rules! equal {
    ($($type:ty => |$tree:ident, $other:ident| $is_equal:expr;)*) => {$(
        impl PartialEq<$type> for Value {
            #[inline]
            fn eq(&self, $other: &$type) -> bool {
                let $tree = self;
                $is_equal
            }
        }
    )*};
}

equal! {
    str => |tree, text| tree.as_str() == Some(text);
    &str => |tree, text| tree.as_str() == Some(*text);
    String => |tree, text| tree.as_str() == Some(text.as_str());
    Text => |tree, text| tree.as_str() == Some(text.as_str());
    bool => |tree, value| tree.as_bool() == Some(*value);
    i32 => |tree, number| tree.as_i64() == Some(i64::from(*number));
    i64 => |tree, number| tree.as_i64() == Some(*number);
}

//! Conversions from Rust values to JSON values, and the `json!` macro.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::{Map, Number, Text, Value, charged};

/// Builds a value from a JSON literal with embedded Rust expressions, which are cloned. A key that is more than one
/// token needs parentheses.
#[macro_export]
#[doc(hidden)]
macro_rules! json_tree {
    (@items [$($done:expr),*]) => { ::std::vec![$($done),*] };
    (@items [$($done:expr),*] $item:tt $(, $($rest:tt)*)?) => {
        $crate::json_tree!(@items [$($done,)* $crate::json_tree!($item)] $($($rest)*)?)
    };
    (@items [$($done:expr),*] $item:expr $(, $($rest:tt)*)?) => {
        $crate::json_tree!(@items [$($done,)* $crate::json_tree!($item)] $($($rest)*)?)
    };

    (@fields $map:ident) => {};
    (@fields $map:ident ($name:expr) : $($rest:tt)*) => { $crate::json_tree!(@field $map $name, $($rest)*) };
    (@fields $map:ident $name:tt : $($rest:tt)*) => { $crate::json_tree!(@field $map $name, $($rest)*) };
    (@field $map:ident $name:expr, $value:tt $(, $($rest:tt)*)?) => {
        $map.insert($name, $crate::json_tree!($value));
        $crate::json_tree!(@fields $map $($($rest)*)?);
    };
    (@field $map:ident $name:expr, $value:expr $(, $($rest:tt)*)?) => {
        $map.insert($name, $crate::json_tree!($value));
        $crate::json_tree!(@fields $map $($($rest)*)?);
    };

    (null) => { $crate::json::Value::Null };
    ([$($items:tt)*]) => { $crate::json::Value::Array($crate::json_tree!(@items [] $($items)*)) };
    ({}) => { $crate::json::Value::Object($crate::json::Map::new()) };
    ({$($fields:tt)+}) => {{
        let mut map = $crate::json::Map::new();
        $crate::json_tree!(@fields map $($fields)+);
        $crate::json::Value::Object(map)
    }};
    ($right:expr) => { $crate::json::ToJson::to_json(&$right) };
}

/// A type that can be interpolated in [`json!`](super::json).
pub trait ToJson {
    /// Returns a copy as a JSON value.
    fn to_json(&self) -> Value;
}

/// Implements the conversions to [`Value`] for owned and borrowed values of the given types.
macro_rules! simple {
    ($($($type:ty),* => |$value:ident| $tree:expr;)*) => {$($(
        impl From<$type> for Value {
            #[inline]
            fn from($value: $type) -> Self {
                $tree
            }
        }

        impl ToJson for $type {
            fn to_json(&self) -> Value {
                self.clone().into()
            }
        }
    )*)*};
}

simple! {
    bool => |value| Self::Bool(value);
    u8, u16, u32, u64, usize, i32, i64 => |number| Self::Number(number.into());
    Number => |number| Self::Number(number);
    f64 => |number| Number::from_f64(number).map_or(Self::Null, Self::Number);
    String, Cow<'_, str> => |string| Self::String(charged(string.into()));
    Text => |string| Self::String(charged(string));
    Map => |fields| Self::Object(fields);
}

impl From<&str> for Value {
    #[inline]
    fn from(string: &str) -> Self {
        Self::String(charged(string.into()))
    }
}

impl<T: Into<Self>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Self {
        items.into_iter().collect()
    }
}

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

impl<N: Into<Text>, T: Into<Self>> FromIterator<(N, T)> for Value {
    fn from_iter<I: IntoIterator<Item = (N, T)>>(fields: I) -> Self {
        let fields = fields.into_iter().map(|(name, value)| (name, value.into()));
        Self::Object(fields.collect())
    }
}

impl ToJson for Value {
    fn to_json(&self) -> Value {
        self.clone()
    }
}

impl ToJson for str {
    fn to_json(&self) -> Value {
        self.into()
    }
}

impl<T: ToJson + ?Sized> ToJson for &T {
    fn to_json(&self) -> Value {
        (**self).to_json()
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn to_json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_json)
    }
}

impl<T: ToJson> ToJson for [T] {
    fn to_json(&self) -> Value {
        self.iter().map(T::to_json).collect()
    }
}

impl<T: ToJson, const N: usize> ToJson for [T; N] {
    fn to_json(&self) -> Value {
        self[..].to_json()
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn to_json(&self) -> Value {
        self[..].to_json()
    }
}

impl<T: ToJson> ToJson for BTreeSet<T> {
    fn to_json(&self) -> Value {
        self.iter().map(T::to_json).collect()
    }
}

impl<N: AsRef<str>, T: ToJson> ToJson for BTreeMap<N, T> {
    fn to_json(&self) -> Value {
        self.iter()
            .map(|(name, value)| (name.as_ref(), value.to_json()))
            .collect()
    }
}

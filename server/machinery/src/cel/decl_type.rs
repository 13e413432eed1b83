//! What an expression sees of a schema: types, and how large values can be.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::parser::RESERVED;
use super::types::Type;
use crate::apiextensions;
use crate::json::{Value, json};
use crate::scheme::schema::ListKind;

/// Estimates assume a request of this size.
const REQUEST: u64 = 3 * 1024 * 1024;

/// What values at a place of a schema are like.
pub struct Declared {
    pub(super) shape: Shape,
    /// The most bytes, items or entries.
    pub(super) most: u64,
    /// The fewest bytes of such a value in JSON.
    least_bytes: u64,
}

pub(super) enum Shape {
    Any,
    /// By the name of its type.
    Plain(&'static str),
    List(Arc<Declared>, ListKind),
    Map(Arc<Declared>),
    Object(BTreeMap<String, Arc<Declared>>),
}

/// Any JSON.
pub(super) static ANY: Declared = Declared {
    shape: Shape::Any,
    most: REQUEST - 2,
    least_bytes: 1,
};

/// The key of a map. Upstream's estimates count it as empty.
pub(super) static KEY: Declared = Declared {
    shape: Shape::Plain("string"),
    most: 0,
    least_bytes: 2,
};

/// Objects at two places of a schema have different types, even if they look the same.
impl PartialEq for Declared {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Declared {
    /// Reads an OpenAPI schema; `is_root` if it is that of whole objects. `None` if it names no type.
    #[must_use]
    pub fn of(schema: &Value, is_root: bool) -> Option<Arc<Self>> {
        let limit = |word: &str| schema[word].as_i64().map(|most| most.max(0).unsigned_abs());
        // A character has up to four bytes.
        let length = limit("maxLength").map(|most| most.saturating_mul(4));
        let text = |word: &str| schema[word].as_str().unwrap_or_default();
        let (shape, most, least_bytes) = match (text("type"), text("format")) {
            _ if schema["x-kubernetes-int-or-string"] == true => {
                (Shape::Any, length.unwrap_or(REQUEST - 2), 1)
            }
            ("boolean", _) => (Shape::Plain("bool"), 0, 4),
            ("integer", _) => (Shape::Plain("int"), 0, 1),
            ("number", _) => (Shape::Plain("double"), 0, 1),
            ("string", "byte") => (
                Shape::Plain("bytes"),
                limit("maxLength").unwrap_or(REQUEST - 2),
                2,
            ),
            ("string", "duration") => (Shape::Plain("duration"), 32, 3),
            ("string", "date") => (Shape::Plain("timestamp"), 12, 12),
            ("string", "date-time") => (Shape::Plain("timestamp"), 32, 21),
            ("string", _) => {
                let choices = schema["enum"].as_array().into_iter().flatten();
                let longest = choices
                    .map(|one| one.as_str().map_or(0, str::len) as u64)
                    .max();
                (
                    Shape::Plain("string"),
                    length.or(longest).unwrap_or(REQUEST - 2),
                    2,
                )
            }
            ("array", _) => {
                let items = Self::of(&schema["items"], false)?;
                let most = limit("maxItems").unwrap_or((REQUEST - 2) / (items.least_bytes + 1));
                (
                    Shape::List(items, apiextensions::list_kind(schema.as_object()?)),
                    most,
                    2,
                )
            }
            ("object", _) if schema["additionalProperties"].is_object() => {
                let values = Self::of(&schema["additionalProperties"], false)?;
                let most =
                    limit("maxProperties").unwrap_or((REQUEST - 2) / (values.least_bytes + 6));
                (Shape::Map(values), most, 2)
            }
            ("object", _) => {
                return Some(Self::object(
                    schema,
                    is_root || schema["x-kubernetes-embedded-resource"] == true,
                ));
            }
            _ => return None,
        };
        Some(Arc::new(Self {
            shape,
            most,
            least_bytes,
        }))
    }

    fn object(schema: &Value, is_resource: bool) -> Arc<Self> {
        let properties = &schema["properties"];
        let implied = if is_resource {
            implied(properties)
        } else {
            Value::Null
        };
        let all = [properties, &implied]
            .into_iter()
            .filter_map(Value::as_object)
            .flatten();
        let fields: BTreeMap<_, _> = all
            .filter_map(|(name, field)| Some((name.to_string(), Self::of(field, false)?)))
            .collect();
        let required = schema["required"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let required = required.filter(|name| properties[name]["default"].is_null());
        let sizes: BTreeMap<_, _> = required
            .filter_map(|name| Some((name, name.len() as u64 + fields.get(name)?.least_bytes + 4)))
            .collect();
        Arc::new(Self {
            least_bytes: 2 + sizes.values().sum::<u64>(),
            shape: Shape::Object(fields),
            most: 0,
        })
    }

    /// How many such values fit into a request.
    pub(crate) fn most_in_request(&self) -> u64 {
        REQUEST / (self.least_bytes + 1)
    }

    /// A field of an object, by its name in JSON.
    pub(crate) fn field(&self, name: &str) -> Option<&Arc<Self>> {
        if let Shape::Object(fields) = &self.shape {
            fields.get(name)
        } else {
            None
        }
    }

    /// The items of a list, or the values of a map.
    pub(crate) fn inner(&self) -> Option<&Arc<Self>> {
        if let Shape::List(inner, _) | Shape::Map(inner) = &self.shape {
            Some(inner)
        } else {
            None
        }
    }

    pub(super) fn to_type(self: &Arc<Self>) -> Type {
        match &self.shape {
            Shape::Any => Type::Dyn,
            Shape::Plain(name) => Type::Plain(name),
            Shape::List(items, _) => Type::list(items.to_type()),
            Shape::Map(values) => Type::map(Type::TEXT, values.to_type()),
            Shape::Object(_) => Type::Object(self.clone()),
        }
    }
}

/// The fields that rules see of every object of Kubernetes, unless the schema has all of them itself.
fn implied(properties: &Value) -> Value {
    let names = &properties["metadata"]["properties"];
    let all = [
        &properties["kind"],
        &properties["apiVersion"],
        &names["name"],
        &names["generateName"],
    ];
    if all.iter().all(|field| field["type"] == "string") {
        return Value::Null;
    }
    let name = |name: &str, most: i64| json!({ "type": "string", "maxLength": names[name]["maxLength"].as_i64().unwrap_or(most).min(most) });
    json!({
        "kind": { "type": "string" },
        "apiVersion": { "type": "string" },
        "metadata": { "type": "object", "properties": { "name": name("name", 253), "generateName": name("generateName", 252) } },
    })
}

/// The name in JSON of a field that an expression names: `a__dash__b` is `a-b`.
pub(super) fn unescaped(name: &str) -> Cow<'_, str> {
    const ESCAPES: [(&str, &str); 4] = [
        ("underscores__", "__"),
        ("dot__", "."),
        ("dash__", "-"),
        ("slash__", "/"),
    ];
    if !name.as_bytes().contains(&b'_') {
        return name.into();
    }
    let word = name
        .strip_prefix("__")
        .and_then(|rest| rest.strip_suffix("__"));
    if let Some(word) = word.filter(|word| RESERVED.contains(word)) {
        return word.into();
    }
    let (mut out, mut rest) = (String::new(), name);
    while let Some((before, after)) = rest.split_once("__") {
        let known = ESCAPES
            .iter()
            .find_map(|(escape, meaning)| Some((*meaning, after.strip_prefix(escape)?)));
        let (meaning, after) = known.unwrap_or(("_", &rest[before.len() + 1..]));
        out.extend([before, meaning]);
        rest = after;
    }
    (out + rest).into()
}

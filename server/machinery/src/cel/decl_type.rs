//! CEL declarations derived from a schema: types and size bounds.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::parser::RESERVED;
use super::types::Type;
use crate::json::{Value, json};
use crate::scheme::schema::{self, Format, ListType, Models, Schema, structural};

/// The request size that cost estimates assume.
const MAX_REQUEST_BYTES: u64 = 3 * 1024 * 1024;

/// The CEL type and size bounds of a schema node.
pub struct DeclType {
    pub(super) shape: Shape,
    /// The maximum number of bytes, elements or entries.
    pub(super) max: u64,
    /// The minimum size of such a value in JSON.
    min_serialized_size: u64,
}

pub(super) enum Shape {
    Any,
    /// A type without parameters, by name.
    Primitive(&'static str),
    List(Arc<DeclType>, ListType),
    Map(Arc<DeclType>),
    Object(BTreeMap<String, Arc<DeclType>>),
}

/// Deeper fields of a resource are not type-checked.
const MAX_SCHEMA_DEPTH: usize = 32;

const RECURSIVE_MODEL: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

/// Any JSON value.
pub(super) static ANY: DeclType = DeclType {
    shape: Shape::Any,
    max: MAX_REQUEST_BYTES - 2,
    min_serialized_size: 1,
};

/// A map key. Upstream's cost estimates treat it as empty.
pub(super) static MAP_KEY: DeclType = DeclType {
    shape: Shape::Primitive("string"),
    max: 0,
    min_serialized_size: 2,
};

/// Objects at different schema nodes have distinct types, even if they are structurally equal.
impl PartialEq for DeclType {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl DeclType {
    /// Converts an OpenAPI schema. `is_root` is set if it describes a whole resource. Returns `None` if it declares no
    /// type.
    #[must_use]
    pub fn from_schema(schema: &Value, is_root: bool) -> Option<Arc<Self>> {
        let limit = |keyword: &str| {
            schema[keyword]
                .as_i64()
                .map(|max| max.max(0).unsigned_abs())
        };
        // A character takes up to four bytes.
        let length = limit("maxLength").map(|max| max.saturating_mul(4));
        let text = |keyword: &str| schema[keyword].as_str().unwrap_or_default();
        let (shape, max, min_serialized_size) = match (text("type"), text("format")) {
            _ if schema["x-kubernetes-int-or-string"] == true => {
                (Shape::Any, length.unwrap_or(MAX_REQUEST_BYTES - 2), 1)
            }
            ("boolean", _) => (Shape::Primitive("bool"), 0, 4),
            ("integer", _) => (Shape::Primitive("int"), 0, 1),
            ("number", _) => (Shape::Primitive("double"), 0, 1),
            ("string", "byte") => (
                Shape::Primitive("bytes"),
                limit("maxLength").unwrap_or(MAX_REQUEST_BYTES - 2),
                2,
            ),
            ("string", "duration") => (Shape::Primitive("duration"), 32, 3),
            ("string", "date") => (Shape::Primitive("timestamp"), 12, 12),
            ("string", "date-time") => (Shape::Primitive("timestamp"), 32, 21),
            ("string", _) => {
                let choices = schema["enum"].as_array().into_iter().flatten();
                let longest = choices
                    .map(|choice| choice.as_str().map_or(0, str::len) as u64)
                    .max();
                (
                    Shape::Primitive("string"),
                    length.or(longest).unwrap_or(MAX_REQUEST_BYTES - 2),
                    2,
                )
            }
            ("array", _) => {
                let items = Self::from_schema(&schema["items"], false)?;
                let max = limit("maxItems")
                    .unwrap_or((MAX_REQUEST_BYTES - 2) / (items.min_serialized_size + 1));
                (
                    Shape::List(items, structural::list_type(schema.as_object()?)),
                    max,
                    2,
                )
            }
            ("object", _) if schema["additionalProperties"].is_object() => {
                let values = Self::from_schema(&schema["additionalProperties"], false)?;
                let max = limit("maxProperties")
                    .unwrap_or((MAX_REQUEST_BYTES - 2) / (values.min_serialized_size + 6));
                (Shape::Map(values), max, 2)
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
            max,
            min_serialized_size,
        }))
    }

    fn object(schema: &Value, is_resource: bool) -> Arc<Self> {
        let properties = &schema["properties"];
        let implicit_fields = if is_resource {
            implicit_fields(properties)
        } else {
            Value::Null
        };
        let all = [properties, &implicit_fields]
            .into_iter()
            .filter_map(Value::as_object)
            .flatten();
        let fields: BTreeMap<_, _> = all
            .filter_map(|(name, field)| Some((name.to_string(), Self::from_schema(field, false)?)))
            .collect();
        let required = schema["required"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let required = required.filter(|name| properties[name]["default"].is_null());
        let sizes: BTreeMap<_, _> = required
            .filter_map(|name| {
                Some((
                    name,
                    name.len() as u64 + fields.get(name)?.min_serialized_size + 4,
                ))
            })
            .collect();
        Arc::new(Self {
            min_serialized_size: 2 + sizes.values().sum::<u64>(),
            shape: Shape::Object(fields),
            max: 0,
        })
    }

    /// Creates a type without size bounds, for expressions whose cost is not estimated.
    fn unbounded(shape: Shape) -> Arc<Self> {
        Arc::new(Self {
            shape,
            max: ANY.max,
            min_serialized_size: ANY.min_serialized_size,
        })
    }

    /// Returns the type of any JSON value.
    pub(crate) fn any() -> Arc<Self> {
        Self::unbounded(Shape::Any)
    }

    /// Returns a type without parameters, by name.
    pub(crate) fn opaque(name: &'static str) -> Arc<Self> {
        Self::unbounded(Shape::Primitive(name))
    }

    /// Returns the closest type to that of an expression.
    pub(super) fn from_type(ty: &Type) -> Arc<Self> {
        Self::unbounded(match ty.decompose() {
            (
                name @ ("bool" | "int" | "uint" | "double" | "string" | "bytes" | "duration"
                | "timestamp"),
                [],
            ) => Shape::Primitive(name),
            ("list", [item]) => Shape::List(Self::from_type(item), ListType::Atomic),
            ("map", [key, value]) if *key == Type::STRING => Shape::Map(Self::from_type(value)),
            _ => Shape::Any,
        })
    }

    /// Converts the schema of a resource. A custom resource also gets the fields that all objects have.
    pub(crate) fn from_resource_schema(schema: &Schema) -> Arc<Self> {
        let models = Models::builtin();
        let schema::Shape::Object(declared) = models.shape(schema) else {
            return Self::any();
        };
        let convert = |schema| Self::from_structural(schema, MAX_SCHEMA_DEPTH);
        let fields = declared.fields.iter();
        let mut fields: BTreeMap<_, _> = fields
            .map(|(name, field)| (name.to_string(), convert(field)))
            .collect();
        let metadata = models.by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
        fields.extend(metadata.map(|model| ("metadata".to_owned(), convert(models.get(model)))));
        fields.extend(["apiVersion", "kind"].map(|name| (name.to_owned(), Self::opaque("string"))));
        Self::unbounded(Shape::Object(fields))
    }

    fn from_structural(schema: &Schema, depth: usize) -> Arc<Self> {
        // Only the schema of a CRD is recursive. It has too many branches to expand.
        let is_recursive = matches!(schema.shape, schema::Shape::Ref(model)
            if Models::builtin().by_name(RECURSIVE_MODEL) == Some(model));
        if depth == 0 || is_recursive {
            return Self::any();
        }
        let convert = |schema| Self::from_structural(schema, depth - 1);
        Self::unbounded(match Models::builtin().shape(schema) {
            schema::Shape::Boolean => Shape::Primitive("bool"),
            schema::Shape::Integer { .. } => Shape::Primitive("int"),
            schema::Shape::Number => Shape::Primitive("double"),
            schema::Shape::String(Format::Plain) => Shape::Primitive("string"),
            schema::Shape::String(Format::DateTime) => Shape::Primitive("timestamp"),
            schema::Shape::String(Format::Bytes) => Shape::Primitive("bytes"),
            schema::Shape::List(items) => Shape::List(convert(items), ListType::Atomic),
            schema::Shape::Map(values) => Shape::Map(convert(values)),
            schema::Shape::Object(declared) => {
                let fields = declared.fields.iter();
                let fields = fields.map(|(name, field)| (name.to_string(), convert(field)));
                Shape::Object(fields.collect())
            }
            _ => Shape::Any,
        })
    }

    /// Returns the number of such values that fit in one request.
    pub(crate) fn max_cardinality(&self) -> u64 {
        MAX_REQUEST_BYTES / (self.min_serialized_size + 1)
    }

    /// Looks up an object field by its JSON name.
    pub(crate) fn field(&self, name: &str) -> Option<&Arc<Self>> {
        if let Shape::Object(fields) = &self.shape {
            fields.get(name)
        } else {
            None
        }
    }

    /// Returns the type of a list's elements or a map's values.
    pub(crate) fn elem_type(&self) -> Option<&Arc<Self>> {
        if let Shape::List(inner, _) | Shape::Map(inner) = &self.shape {
            Some(inner)
        } else {
            None
        }
    }

    pub(super) fn to_type(self: &Arc<Self>) -> Type {
        match &self.shape {
            Shape::Any => Type::Dyn,
            Shape::Primitive(name) => Type::Primitive(name),
            Shape::List(items, _) => Type::list(items.to_type()),
            Shape::Map(values) => Type::map(Type::STRING, values.to_type()),
            Shape::Object(_) => Type::Object(self.clone()),
        }
    }
}

/// Returns the fields that rules can access on every Kubernetes object, or null if the schema declares them all.
fn implicit_fields(properties: &Value) -> Value {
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
    let name = |name: &str, max: i64| json!({ "type": "string", "maxLength": names[name]["maxLength"].as_i64().unwrap_or(max).min(max) });
    json!({
        "kind": { "type": "string" },
        "apiVersion": { "type": "string" },
        "metadata": { "type": "object", "properties": { "name": name("name", 253), "generateName": name("generateName", 252) } },
    })
}

/// Converts a field name in an expression to its JSON name: `a__dash__b` becomes `a-b`.
pub(super) fn unescape_field(name: &str) -> Cow<'_, str> {
    const ESCAPES: [(&str, &str); 4] = [
        ("underscores__", "__"),
        ("dot__", "."),
        ("dash__", "-"),
        ("slash__", "/"),
    ];
    if !name.as_bytes().contains(&b'_') {
        return name.into();
    }
    let keyword = name
        .strip_prefix("__")
        .and_then(|rest| rest.strip_suffix("__"));
    if let Some(keyword) = keyword.filter(|keyword| RESERVED.contains(keyword)) {
        return keyword.into();
    }
    let (mut out, mut rest) = (String::new(), name);
    while let Some((before, after)) = rest.split_once("__") {
        let known = ESCAPES
            .iter()
            .find_map(|(escape, replacement)| Some((*replacement, after.strip_prefix(escape)?)));
        let (replacement, after) = known.unwrap_or(("_", &rest[before.len() + 1..]));
        out.extend([before, replacement]);
        rest = after;
    }
    (out + rest).into()
}

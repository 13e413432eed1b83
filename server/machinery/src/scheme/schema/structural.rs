//! Builds a structural schema from the `openAPIV3Schema` of a CRD version.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Fields, ListType, Model, Models, Schema, Shape};
use crate::budget::Lazy;
use crate::json::{Map, Text, Value};
use crate::regexp::Pattern;
use crate::scheme::schema::constraints::{
    Bound, Constraints, Contains, Range, ValueFormat, contains,
};
use crate::strfmt;

/// The model of `ObjectMeta`.
pub(crate) static METADATA: Lazy<Option<Model>> =
    Lazy::new(|| Models::builtin().by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"));

/// The keywords that do not require [`Constraints`].
const PLAIN_KEYWORDS: [&str; 9] = [
    "description",
    "example",
    "externalDocs",
    "items",
    "properties",
    "required",
    "title",
    "type",
    "x-kubernetes-map-type",
];

/// Parses a validated `openAPIV3Schema`. Malformed subschemas accept any value. `apiVersion`, `kind` and `metadata` are
/// added implicitly.
pub(crate) fn parse_structural(document: &Value) -> Schema {
    let mut root = Parser::default().schema(document);
    if !matches!(root.shape, Shape::Object(_)) {
        root.shape = Shape::Object(Fields::default());
        root.constraints.get_or_insert_default().is_untyped = true;
    }
    add_implicit_properties(&mut root);
    root
}

/// Parses schemas. Patterns are interned, because the same one often occurs hundreds of times.
#[derive(Default)]
struct Parser<'d> {
    patterns: HashMap<&'d str, Option<Arc<Pattern>>>,
}

impl<'d> Parser<'d> {
    fn schema(&mut self, document: &'d Value) -> Schema {
        let Some(keywords) = document.as_object() else {
            let any_value = Constraints {
                is_untyped: true,
                preserves_unknown_fields: true,
                ..Constraints::default()
            };
            return Schema {
                constraints: Some(Box::new(any_value)),
                ..Schema::default()
            };
        };
        let mut schema = Schema {
            shape: self.shape(keywords),
            list: list_type(keywords),
            is_atomic: str_keyword(keywords, "x-kubernetes-map-type") == "atomic",
            ..Schema::default()
        };
        let contains = compute_contains(&schema);
        if contains != Contains::default() || !is_plain(keywords) {
            schema.constraints = Some(Box::new(self.constraints(keywords, contains)));
        }
        if is_true(keywords, "x-kubernetes-embedded-resource") {
            add_implicit_properties(&mut schema);
        }
        schema
    }

    /// Returns the type. If `type` is missing, it is inferred from the other keywords.
    fn shape(&mut self, keywords: &'d Map) -> Shape {
        let has = |name: &str| keywords.contains_key(name);
        if is_true(keywords, "x-kubernetes-int-or-string") {
            return Shape::IntOrString;
        }
        match str_keyword(keywords, "type") {
            "boolean" => Shape::Boolean,
            "integer" => Shape::Integer {
                is_int64: str_keyword(keywords, "format") != "int32",
            },
            "number" => Shape::Number,
            "string" => Shape::String(super::Format::Plain),
            "array" => self.list(keywords),
            "object" => self.object(keywords),
            _ if has("properties") || has("required") || has("additionalProperties") => {
                self.object(keywords)
            }
            _ if has("items") => self.list(keywords),
            _ => Shape::Any,
        }
    }

    fn list(&mut self, keywords: &'d Map) -> Shape {
        let items = keywords.get("items").unwrap_or(&Value::Null);
        Shape::List(Box::new(self.schema(items)))
    }

    fn object(&mut self, keywords: &'d Map) -> Shape {
        if let Some(values @ Value::Object(_)) = keywords.get("additionalProperties") {
            return Shape::Map(Box::new(self.schema(values)));
        }
        let properties = keywords.get("properties").and_then(Value::as_object);
        let properties = properties.into_iter().flatten();
        Shape::Object(Fields {
            fields: properties
                .map(|(name, field)| (name.as_str().into(), self.schema(field)))
                .collect(),
            required: strings(keywords, "required"),
        })
    }

    fn constraints(&mut self, keywords: &'d Map, contains: Contains) -> Constraints {
        let number = |name: &str| keywords.get(name).and_then(Value::as_f64);
        let range = |min: &str, max: &str| Range {
            min: keywords.get(min).and_then(Value::as_i64),
            max: keywords.get(max).and_then(Value::as_i64),
        };
        let bound = |name: &str, exclusive: &str| {
            Some(Bound {
                value: number(name)?,
                is_exclusive: is_true(keywords, exclusive),
            })
        };
        let list = |name: &str| keywords.get(name).and_then(Value::as_array);
        let has_map = keywords
            .get("additionalProperties")
            .is_some_and(Value::is_object);
        Constraints {
            is_untyped: str_keyword(keywords, "type").is_empty()
                && !is_true(keywords, "x-kubernetes-int-or-string"),
            is_nullable: is_true(keywords, "nullable"),
            preserves_unknown_fields: is_true(keywords, "x-kubernetes-preserve-unknown-fields"),
            is_object: is_true(keywords, "x-kubernetes-embedded-resource"),
            is_implicit: false,
            declared: None,
            additional_properties: keywords
                .get("additionalProperties")
                .and_then(Value::as_bool),
            default: keywords
                .get("default")
                .filter(|value| !value.is_null())
                .cloned(),
            enum_values: list("enum").cloned().unwrap_or_default(),
            format: format(keywords),
            pattern: self.pattern(str_keyword(keywords, "pattern")),
            length: range("minLength", "maxLength"),
            items: range("minItems", "maxItems"),
            properties: range("minProperties", "maxProperties"),
            minimum: bound("minimum", "exclusiveMinimum"),
            maximum: bound("maximum", "exclusiveMaximum"),
            multiple_of: number("multipleOf"),
            has_unique_items: is_true(keywords, "uniqueItems"),
            required: if has_map {
                strings(keywords, "required")
            } else {
                Vec::new()
            },
            all_of: self.subschemas(list("allOf")),
            any_of: self.subschemas(list("anyOf")),
            one_of: self.subschemas(list("oneOf")),
            not: keywords
                .get("not")
                .map(|value| Box::new(self.schema(value))),

            contains: Contains {
                objects: contains.objects || is_true(keywords, "x-kubernetes-embedded-resource"),
                ..contains
            },
        }
    }

    fn subschemas(&mut self, documents: Option<&'d Vec<Value>>) -> Vec<Schema> {
        let documents = documents.into_iter().flatten();
        documents.map(|document| self.schema(document)).collect()
    }

    fn pattern(&mut self, source: &'d str) -> Option<Arc<Pattern>> {
        if source.is_empty() {
            return None;
        }
        let parse = || Pattern::parse(source).map(Arc::new);
        self.patterns.entry(source).or_insert_with(parse).clone()
    }
}

fn str_keyword<'d>(keywords: &'d Map, name: &str) -> &'d str {
    keywords
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn strings(keywords: &Map, name: &str) -> Vec<Box<str>> {
    let strings = keywords.get(name).and_then(Value::as_array);
    let strings = strings.into_iter().flatten().filter_map(Value::as_str);
    strings.map(Into::into).collect()
}

fn is_true(keywords: &Map, name: &str) -> bool {
    keywords.get(name) == Some(&Value::Bool(true))
}

fn is_plain(keywords: &Map) -> bool {
    let is_known = |(name, value): (&Text, &Value)| {
        PLAIN_KEYWORDS.contains(&name.as_str())
            || name == "additionalProperties"
                && value.is_object()
                && !keywords.contains_key("required")
    };
    !str_keyword(keywords, "type").is_empty() && keywords.iter().all(is_known)
}

pub(crate) fn list_type(keywords: &Map) -> ListType {
    match str_keyword(keywords, "x-kubernetes-list-type") {
        "set" => ListType::Set,
        "map" => ListType::Map(strings(keywords, "x-kubernetes-list-map-keys")),
        _ => ListType::Atomic,
    }
}

/// Returns the format, if upstream supports it for this type.
fn format(keywords: &Map) -> Option<ValueFormat> {
    let name = str_keyword(keywords, "format");
    let check = match str_keyword(keywords, "type") {
        "integer" if matches!(name, "int32" | "int64") => None,
        "number" if matches!(name, "float" | "double") => None,
        "" | "string" => Some(strfmt::validator(name)?),
        _ if is_true(keywords, "x-kubernetes-int-or-string") => Some(strfmt::validator(name)?),
        _ => return None,
    };
    Some(ValueFormat {
        name: name.into(),
        check,
    })
}

/// Computes which features occur in the subschemas of a schema.
fn compute_contains(schema: &Schema) -> Contains {
    let subschema = |subschema: &Schema| {
        let has_default = subschema
            .constraints
            .as_ref()
            .is_some_and(|constraints| constraints.default.is_some());
        let contains = contains(subschema);
        Contains {
            defaults: contains.defaults || has_default,
            ..contains
        }
    };
    let nested = match &schema.shape {
        Shape::Object(fields) => fields
            .fields
            .values()
            .map(subschema)
            .fold(Contains::default(), Contains::union),
        Shape::Map(inner) | Shape::List(inner) => subschema(inner),
        _ => Contains::default(),
    };
    Contains {
        keys: nested.keys || schema.list != ListType::Atomic,
        ..nested
    }
}

/// Adds the implicit properties `apiVersion`, `kind` and `metadata`.
fn add_implicit_properties(object: &mut Schema) {
    let Shape::Object(fields) = &mut object.shape else {
        return;
    };
    let implicit = || {
        Some(Box::new(Constraints {
            is_implicit: true,
            ..Constraints::default()
        }))
    };
    fields.fields.modify(|fields| {
        for name in ["apiVersion", "kind"] {
            fields.entry(name.into()).or_insert_with(|| Schema {
                shape: Shape::String(super::Format::Plain),
                constraints: implicit(),
                ..Schema::default()
            });
        }
        let Some(metadata) = *METADATA else {
            return;
        };
        let constraints = match fields.remove("metadata") {
            None => implicit(),
            Some(declared) => Some(Box::new(Constraints {
                contains: contains(&declared),
                declared: Some(Box::new(declared)),
                ..Constraints::default()
            })),
        };
        let metadata = Schema {
            shape: Shape::Ref(metadata),
            constraints,
            ..Schema::default()
        };
        fields.insert("metadata".into(), metadata);
    });
}

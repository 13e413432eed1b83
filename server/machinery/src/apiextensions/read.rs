//! Reads the schema of a version of a custom kind.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use super::formats;
use super::pattern::Pattern;
use super::rules::{Bound, Format, Inside, Range, Rules, inside};
use crate::json::{Map, Text, Value};
use crate::scheme::schema;
use crate::scheme::schema::{Definition, Fields, ListKind, Schema, Schemas, Shape};

/// The definition of the metadata of all objects.
pub(super) static METADATA: LazyLock<Option<Definition>> =
    LazyLock::new(|| Schemas::builtin().named("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"));

/// What may be said of a value that needs no [`Rules`].
const PLAIN: [&str; 9] = [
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

/// The schema of objects, from an `openAPIV3Schema` that [`super::crd`] has accepted. What cannot be read counts as
/// "anything". `apiVersion`, `kind` and `metadata` are added, as all objects have them.
pub fn schema(document: &Value) -> Schema {
    let mut whole = Reader::default().schema(document);
    if !matches!(whole.shape, Shape::Object(_)) {
        whole.shape = Shape::Object(Fields::default());
        whole.rules.get_or_insert_default().is_untyped = true;
    }
    complete(&mut whole);
    whole
}

/// Reads schemas. The same expression often occurs hundreds of times, and is kept only once.
#[derive(Default)]
struct Reader<'d> {
    patterns: HashMap<&'d str, Option<Arc<Pattern>>>,
}

impl<'d> Reader<'d> {
    fn schema(&mut self, document: &'d Value) -> Schema {
        let Some(said) = document.as_object() else {
            let anything = Rules {
                is_untyped: true,
                keeps_unknown: true,
                ..Rules::default()
            };
            return Schema {
                rules: Some(Box::new(anything)),
                ..Schema::default()
            };
        };
        let mut schema = Schema {
            shape: self.shape(said),
            list: list_kind(said),
            is_atomic: text(said, "x-kubernetes-map-type") == "atomic",
            ..Schema::default()
        };
        let inside = inside_of(&schema);
        if inside != Inside::default() || !is_plain(said) {
            schema.rules = Some(Box::new(self.rules(said, inside)));
        }
        if is(said, "x-kubernetes-embedded-resource") {
            complete(&mut schema);
        }
        schema
    }

    /// The type. If none is named, what else is said shows which one is meant.
    fn shape(&mut self, said: &'d Map) -> Shape {
        let has = |name: &str| said.contains_key(name);
        if is(said, "x-kubernetes-int-or-string") {
            return Shape::IntOrString;
        }
        match text(said, "type") {
            "boolean" => Shape::Boolean,
            "integer" => Shape::Integer {
                is_long: text(said, "format") != "int32",
            },
            "number" => Shape::Number,
            "string" => Shape::Text(schema::Format::Plain),
            "array" => self.list(said),
            "object" => self.object(said),
            _ if has("properties") || has("required") || has("additionalProperties") => {
                self.object(said)
            }
            _ if has("items") => self.list(said),
            _ => Shape::Any,
        }
    }

    fn list(&mut self, said: &'d Map) -> Shape {
        let items = said.get("items").unwrap_or(&Value::Null);
        Shape::List(Box::new(self.schema(items)))
    }

    fn object(&mut self, said: &'d Map) -> Shape {
        if let Some(values @ Value::Object(_)) = said.get("additionalProperties") {
            return Shape::Map(Box::new(self.schema(values)));
        }
        let properties = said.get("properties").and_then(Value::as_object);
        let properties = properties.into_iter().flatten();
        Shape::Object(Fields {
            fields: properties
                .map(|(name, field)| (name.as_str().into(), self.schema(field)))
                .collect(),
            required: texts(said, "required"),
        })
    }

    fn rules(&mut self, said: &'d Map, inside: Inside) -> Rules {
        let number = |name: &str| said.get(name).and_then(Value::as_f64);
        let range = |least: &str, most: &str| Range {
            least: said.get(least).and_then(Value::as_i64),
            most: said.get(most).and_then(Value::as_i64),
        };
        let bound = |name: &str, exclusive: &str| {
            Some(Bound {
                value: number(name)?,
                is_exclusive: is(said, exclusive),
            })
        };
        let list = |name: &str| said.get(name).and_then(Value::as_array);
        let has_map = said
            .get("additionalProperties")
            .is_some_and(Value::is_object);
        Rules {
            is_untyped: text(said, "type").is_empty() && !is(said, "x-kubernetes-int-or-string"),
            is_nullable: is(said, "nullable"),
            keeps_unknown: is(said, "x-kubernetes-preserve-unknown-fields"),
            is_object: is(said, "x-kubernetes-embedded-resource"),
            is_implied: false,
            declared: None,
            others: said.get("additionalProperties").and_then(Value::as_bool),
            default: said.get("default").filter(|one| !one.is_null()).cloned(),
            choices: list("enum").cloned().unwrap_or_default(),
            format: format(said),
            pattern: self.pattern(text(said, "pattern")),
            length: range("minLength", "maxLength"),
            items: range("minItems", "maxItems"),
            properties: range("minProperties", "maxProperties"),
            minimum: bound("minimum", "exclusiveMinimum"),
            maximum: bound("maximum", "exclusiveMaximum"),
            multiple_of: number("multipleOf"),
            has_unique_items: is(said, "uniqueItems"),
            required: if has_map {
                texts(said, "required")
            } else {
                Vec::new()
            },
            all_of: self.schemas(list("allOf")),
            any_of: self.schemas(list("anyOf")),
            one_of: self.schemas(list("oneOf")),
            not: said.get("not").map(|one| Box::new(self.schema(one))),

            inside: Inside {
                objects: inside.objects || is(said, "x-kubernetes-embedded-resource"),
                ..inside
            },
        }
    }

    fn schemas(&mut self, documents: Option<&'d Vec<Value>>) -> Vec<Schema> {
        let documents = documents.into_iter().flatten();
        documents.map(|document| self.schema(document)).collect()
    }

    fn pattern(&mut self, text: &'d str) -> Option<Arc<Pattern>> {
        if text.is_empty() {
            return None;
        }
        let read = || Pattern::read(text).map(Arc::new);
        self.patterns.entry(text).or_insert_with(read).clone()
    }
}

fn text<'d>(said: &'d Map, name: &str) -> &'d str {
    said.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn texts(said: &Map, name: &str) -> Vec<Box<str>> {
    let texts = said.get(name).and_then(Value::as_array);
    let texts = texts.into_iter().flatten().filter_map(Value::as_str);
    texts.map(Into::into).collect()
}

fn is(said: &Map, name: &str) -> bool {
    said.get(name) == Some(&Value::Bool(true))
}

fn is_plain(said: &Map) -> bool {
    let is_known = |(name, value): (&Text, &Value)| {
        PLAIN.contains(&name.as_str())
            || name == "additionalProperties" && value.is_object() && !said.contains_key("required")
    };
    !text(said, "type").is_empty() && said.iter().all(is_known)
}

pub(crate) fn list_kind(said: &Map) -> ListKind {
    match text(said, "x-kubernetes-list-type") {
        "set" => ListKind::Set,
        "map" => ListKind::Map(texts(said, "x-kubernetes-list-map-keys")),
        _ => ListKind::Atomic,
    }
}

/// The format, if upstream knows it for this type.
fn format(said: &Map) -> Option<Format> {
    let name = text(said, "format");
    let check = match text(said, "type") {
        "integer" if matches!(name, "int32" | "int64") => None,
        "number" if matches!(name, "float" | "double") => None,
        "" | "string" => Some(formats::named(name)?),
        _ if is(said, "x-kubernetes-int-or-string") => Some(formats::named(name)?),
        _ => return None,
    };
    Some(Format {
        name: name.into(),
        check,
    })
}

/// What is in the parts of a schema.
fn inside_of(schema: &Schema) -> Inside {
    let part = |part: &Schema| {
        let has_default = part
            .rules
            .as_ref()
            .is_some_and(|rules| rules.default.is_some());
        let inside = inside(part);
        Inside {
            defaults: inside.defaults || has_default,
            ..inside
        }
    };
    let parts = match &schema.shape {
        Shape::Object(fields) => fields
            .fields
            .values()
            .map(part)
            .fold(Inside::default(), Inside::and),
        Shape::Map(inner) | Shape::List(inner) => part(inner),
        _ => Inside::default(),
    };
    Inside {
        keys: parts.keys || schema.list != ListKind::Atomic,
        ..parts
    }
}

/// Adds what all objects of Kubernetes have.
fn complete(object: &mut Schema) {
    let Shape::Object(fields) = &mut object.shape else {
        return;
    };
    let implied = || {
        Some(Box::new(Rules {
            is_implied: true,
            ..Rules::default()
        }))
    };
    fields.fields.change(|fields| {
        for name in ["apiVersion", "kind"] {
            fields.entry(name.into()).or_insert_with(|| Schema {
                shape: Shape::Text(schema::Format::Plain),
                rules: implied(),
                ..Schema::default()
            });
        }
        let Some(metadata) = *METADATA else {
            return;
        };
        let rules = match fields.remove("metadata") {
            None => implied(),
            Some(declared) => Some(Box::new(Rules {
                inside: inside(&declared),
                declared: Some(Box::new(declared)),
                ..Rules::default()
            })),
        };
        let metadata = Schema {
            shape: Shape::Defined(metadata),
            rules,
            ..Schema::default()
        };
        fields.insert("metadata".into(), metadata);
    });
}

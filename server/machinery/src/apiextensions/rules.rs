//! What the schema of a custom kind says of a value, beyond its type.

use std::sync::Arc;

use super::formats;
use super::pattern::Pattern;
use crate::json::Value;
use crate::scheme::schema::{Schema, Shape};

/// The rules for a value. All of them apply only to values of the type that they are about: a length says nothing of
/// numbers.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// The schema names no type.
    pub is_untyped: bool,
    /// The value may be null.
    pub is_nullable: bool,
    /// Fields that the schema does not have are kept.
    pub keeps_unknown: bool,
    /// The value is an object of Kubernetes, with `apiVersion`, `kind` and `metadata`.
    pub is_object: bool,
    /// The definition does not have this field: it is here because all objects have it.
    pub is_implied: bool,
    /// What the definition says of `metadata`, whose shape is the same for all kinds.
    pub declared: Option<Box<Schema>>,
    /// `additionalProperties`, if it is `true` or `false`.
    pub others: Option<bool>,
    /// What a missing value becomes.
    pub default: Option<Value>,
    /// `enum`.
    pub choices: Vec<Value>,
    /// What text, or which range of numbers.
    pub format: Option<Format>,
    /// What text must match.
    pub pattern: Option<Arc<Pattern>>,
    /// How many characters text may have.
    pub length: Range,
    /// How many items a list may have.
    pub items: Range,
    /// How many fields an object may have.
    pub properties: Range,
    /// The least number.
    pub minimum: Option<Bound>,
    /// The greatest number.
    pub maximum: Option<Bound>,
    /// What a number must be a multiple of.
    pub multiple_of: Option<f64>,
    /// No two items of a list may be equal.
    pub has_unique_items: bool,
    /// The fields that must be there, if the shape has none.
    pub required: Vec<Box<str>>,
    /// Schemas that the value must follow, too.
    pub all_of: Vec<Schema>,
    /// Schemas of which the value must follow at least one.
    pub any_of: Vec<Schema>,
    /// Schemas of which the value must follow exactly one.
    pub one_of: Vec<Schema>,
    /// A schema that the value may not follow.
    pub not: Option<Box<Schema>>,

    /// What there is in the value.
    pub inside: Inside,
}

/// What a schema has in it, at any depth: who looks for that leaves out the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inside {
    /// Fields, values or items with a default.
    pub defaults: bool,
    /// Objects of Kubernetes, or the value is one.
    pub objects: bool,
    /// Lists whose items must differ, or the value is one.
    pub keys: bool,
}

impl Inside {
    /// What is in either of two.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            defaults: self.defaults || other.defaults,
            objects: self.objects || other.objects,
            keys: self.keys || other.keys,
        }
    }
}

/// How many there may be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// At least.
    pub least: Option<i64>,
    /// At most.
    pub most: Option<i64>,
}

/// The least or the greatest number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    /// The number.
    pub value: f64,
    /// The number itself is not allowed.
    pub is_exclusive: bool,
}

/// A `format` that upstream knows for the type.
#[derive(Clone, Debug)]
pub struct Format {
    /// As it is written.
    pub name: Box<str>,
    /// Whether text has it; formats of numbers have none.
    pub check: Option<formats::Check>,
}

/// What a schema says of a field.
pub(super) enum Said<'s> {
    /// There is no such field.
    Nothing,
    /// The field may be there. Objects in it have no fields.
    Allowed,
    /// This.
    Schema(&'s Schema),
}

/// What a schema says of a field of an object or of a value of a map.
pub(super) fn field<'s>(schema: &'s Schema, name: &str) -> Said<'s> {
    let rules = schema.rules.as_deref();
    let known = match &schema.shape {
        Shape::Object(fields) => fields.fields.get(name).and_then(own),
        Shape::Map(values) => Some(&**values),
        _ => None,
    };
    match known {
        Some(known) => Said::Schema(known),
        None if rules.is_some_and(|rules| rules.others.is_some()) => Said::Allowed,
        None => Said::Nothing,
    }
}

/// The schema of a field as the definition has it; `None` if it has none.
pub(super) fn own(schema: &Schema) -> Option<&Schema> {
    match schema.rules.as_deref() {
        Some(rules) if rules.is_implied => None,
        Some(Rules {
            declared: Some(declared),
            ..
        }) => Some(declared),
        _ => Some(schema),
    }
}

/// What there is in a value of a schema.
pub(super) fn inside(schema: &Schema) -> Inside {
    schema
        .rules
        .as_ref()
        .map_or_else(Inside::default, |rules| rules.inside)
}

/// Whether a value may be null.
pub(super) fn is_nullable(schema: &Schema) -> bool {
    schema.rules.as_ref().is_some_and(|rules| rules.is_nullable)
}

/// What a missing value becomes.
pub(super) fn default(schema: &Schema) -> Option<&Value> {
    schema.rules.as_ref()?.default.as_ref()
}

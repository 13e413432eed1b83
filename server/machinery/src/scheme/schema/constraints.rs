//! The value validations and Kubernetes extensions of a structural schema.

use std::sync::Arc;

use super::{Schema, Shape};
use crate::json::Value;
use crate::regexp::Pattern;
use crate::strfmt;

/// The keywords of a schema other than its type. Each only applies to values of the matching type: for example,
/// `maxLength` does not constrain numbers.
#[derive(Clone, Debug, Default)]
pub struct Constraints {
    /// Whether the schema has no `type`.
    pub is_untyped: bool,
    /// `nullable`.
    pub is_nullable: bool,
    /// `x-kubernetes-preserve-unknown-fields`.
    pub preserves_unknown_fields: bool,
    /// `x-kubernetes-embedded-resource`.
    pub is_object: bool,
    /// Whether this is an `apiVersion`, `kind` or `metadata` property that the CRD does not declare.
    pub is_implicit: bool,
    /// The schema that the CRD declares for `metadata`, whose type is always `ObjectMeta`.
    pub declared: Option<Box<Schema>>,
    /// `additionalProperties`, if it is a boolean.
    pub additional_properties: Option<bool>,
    /// `default`.
    pub default: Option<Value>,
    /// `enum`.
    pub enum_values: Vec<Value>,
    /// `format`, of a string or a number.
    pub format: Option<ValueFormat>,
    /// `pattern`.
    pub pattern: Option<Arc<Pattern>>,
    /// `minLength` and `maxLength`.
    pub length: Range,
    /// `minItems` and `maxItems`.
    pub items: Range,
    /// `minProperties` and `maxProperties`.
    pub properties: Range,
    /// `minimum` and `exclusiveMinimum`.
    pub minimum: Option<Bound>,
    /// `maximum` and `exclusiveMaximum`.
    pub maximum: Option<Bound>,
    /// `multipleOf`.
    pub multiple_of: Option<f64>,
    /// `uniqueItems`.
    pub has_unique_items: bool,
    /// `required`, for maps. Objects have it in their [`Shape`].
    pub required: Vec<Box<str>>,
    /// `allOf`.
    pub all_of: Vec<Schema>,
    /// `anyOf`.
    pub any_of: Vec<Schema>,
    /// `oneOf`.
    pub one_of: Vec<Schema>,
    /// `not`.
    pub not: Option<Box<Schema>>,

    /// The features that occur in this subtree.
    pub contains: Contains,
}

/// The features that occur in a schema at any depth. Traversals use this to skip subtrees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contains {
    /// Whether a subschema has a default.
    pub defaults: bool,
    /// Whether the schema or a subschema is an embedded resource.
    pub objects: bool,
    /// Whether the schema or a subschema is a list of type `set` or `map`.
    pub keys: bool,
}

impl Contains {
    /// Returns the union of both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            defaults: self.defaults || other.defaults,
            objects: self.objects || other.objects,
            keys: self.keys || other.keys,
        }
    }
}

/// Inclusive bounds on a length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// The minimum.
    pub min: Option<i64>,
    /// The maximum.
    pub max: Option<i64>,
}

/// A lower or upper bound on a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    /// The bound.
    pub value: f64,
    /// Whether the bound is exclusive.
    pub is_exclusive: bool,
}

/// A `format` that upstream supports for the type.
#[derive(Clone, Debug)]
pub struct ValueFormat {
    /// The name, as given in the schema.
    pub name: Box<str>,
    /// The validator of a string format; `None` for numeric formats.
    pub check: Option<strfmt::Validator>,
}

/// The result of looking up a field in a schema.
pub(crate) enum FieldLookup<'s> {
    /// The field is unknown.
    Unknown,
    /// The field is covered by a boolean `additionalProperties`. It has no schema, so nested fields are pruned.
    Allowed,
    /// The field has this schema.
    Schema(&'s Schema),
}

/// Looks up a property of an object or a value of a map.
pub(crate) fn field<'s>(schema: &'s Schema, name: &str) -> FieldLookup<'s> {
    let constraints = schema.constraints.as_deref();
    let found = match &schema.shape {
        Shape::Object(fields) => fields.fields.get(name).and_then(declared_schema),
        Shape::Map(values) => Some(&**values),
        _ => None,
    };
    match found {
        Some(found) => FieldLookup::Schema(found),
        None if constraints
            .is_some_and(|constraints| constraints.additional_properties.is_some()) =>
        {
            FieldLookup::Allowed
        }
        None => FieldLookup::Unknown,
    }
}

/// Returns the schema of a property as the CRD declares it, or `None` if the property is implicit.
pub(crate) fn declared_schema(schema: &Schema) -> Option<&Schema> {
    match schema.constraints.as_deref() {
        Some(constraints) if constraints.is_implicit => None,
        Some(Constraints {
            declared: Some(declared),
            ..
        }) => Some(declared),
        _ => Some(schema),
    }
}

/// Returns the features that occur in a schema.
pub(crate) fn contains(schema: &Schema) -> Contains {
    schema
        .constraints
        .as_ref()
        .map_or_else(Contains::default, |constraints| constraints.contains)
}

/// Returns whether a schema is nullable.
pub(crate) fn is_nullable(schema: &Schema) -> bool {
    schema
        .constraints
        .as_ref()
        .is_some_and(|constraints| constraints.is_nullable)
}

/// Returns the default of a schema.
pub(crate) fn default(schema: &Schema) -> Option<&Value> {
    schema.constraints.as_ref()?.default.as_ref()
}

//! Schemas as server-side apply sees them: which values are atomic, and how list items are identified.

use std::collections::BTreeSet;

use super::fieldpath::{ElementKind, PathElement, write_escaped};
use super::table::{Overrides, TABLE};
use crate::budget::{self, Lazy};
use crate::json::Value;
use crate::patch;
use crate::scheme::schema::{Format, ListType, Model, Models, Schema, Shape};

static UNTYPED: Lazy<Schema> = Lazy::new(Schema::default);

/// No more errors are collected once they reach this size.
pub(super) const MAX_ERROR_BYTES: usize = 256 * 1024;

/// The type of a value.
#[derive(Clone, Copy)]
pub(super) struct Type<'s> {
    schema: &'s Schema,
    overrides: Option<&'static Overrides>,
    is_atomic: bool,
    /// Whether unknown fields are preserved, here or in an ancestor.
    preserves_unknown: bool,
}

/// The granularity at which a value is managed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Granularity {
    Atomic,
    ByFields,
    ByItems,
}

impl<'s> Type<'s> {
    pub(super) fn from_schema(schema: &'s Schema) -> Self {
        Self::inside(schema, false)
    }

    pub(super) fn from_model(model: Model) -> Self {
        let schema = Models::builtin().get(model);
        Self {
            schema,
            overrides: TABLE.overrides(model),
            is_atomic: schema.is_atomic || Some(model) == TABLE.raw,
            preserves_unknown: false,
        }
    }

    pub(super) fn untyped() -> Self {
        Self::from_schema(&UNTYPED)
    }

    fn inside(schema: &'s Schema, preserves_unknown: bool) -> Self {
        if let Shape::Ref(model) = schema.shape {
            return Self::from_model(model);
        }
        let declares_preserve_unknown = schema
            .constraints
            .as_ref()
            .is_some_and(|constraints| constraints.preserves_unknown_fields);
        Self {
            schema,
            overrides: None,
            is_atomic: schema.is_atomic,
            preserves_unknown: preserves_unknown || declares_preserve_unknown,
        }
    }

    fn is_untyped(self) -> bool {
        matches!(self.schema.shape, Shape::Any | Shape::IntOrString)
            || self
                .schema
                .constraints
                .as_ref()
                .is_some_and(|constraints| constraints.is_untyped)
    }

    /// Returns how a value of this type is managed. The value matters only if the schema has no type.
    pub(super) fn granularity(self, value: &Value) -> Granularity {
        let (is_map, is_list) = match &self.schema.shape {
            _ if self.is_untyped() => (value.is_object() || value.is_null(), value.is_array()),
            Shape::Object(_) | Shape::Map(_) => (true, false),
            shape => (false, matches!(shape, Shape::List(_))),
        };
        if is_map && !self.is_atomic {
            Granularity::ByFields
        } else if is_list && self.schema.list != ListType::Atomic {
            Granularity::ByItems
        } else {
            Granularity::Atomic
        }
    }

    /// Returns whether the schema declares an atomic list or map.
    pub(super) fn is_declared_atomic(self) -> bool {
        match &self.schema.shape {
            Shape::List(_) => self.schema.list == ListType::Atomic,
            Shape::Object(fields) => self.is_atomic && !fields.fields.is_empty(),
            _ => self.is_atomic,
        }
    }

    /// Returns the type of a field, and whether the schema declares the field.
    pub(super) fn field(self, name: &str) -> (Self, bool) {
        let (schema, is_declared) = match &self.schema.shape {
            Shape::Object(fields) => fields
                .fields
                .get(name)
                .map_or((&*UNTYPED, false), |field| (field, true)),
            Shape::Map(values) => (&**values, false),
            _ => (&*UNTYPED, false),
        };
        let mut field = Self::inside(schema, self.preserves_unknown);
        field.is_atomic &= !self
            .overrides
            .is_some_and(|overrides| overrides.granular.iter().any(|one| one == name));
        (field, is_declared)
    }

    pub(super) fn items(self) -> Self {
        match &self.schema.shape {
            Shape::List(items) => Self::inside(items, self.preserves_unknown),
            _ => Self::untyped(),
        }
    }

    /// Returns the type of a child, and whether it is a declared field.
    pub(super) fn child(self, element: &PathElement) -> (Self, bool) {
        match element.kind {
            ElementKind::Name => self.field(&element.text),
            _ => (self.items(), false),
        }
    }

    /// Returns the fields that upstream serializes as null and that Holdfast omits.
    pub(super) fn nulls(self) -> &'static [String] {
        self.overrides.map_or(&[], |overrides| &overrides.nulls)
    }

    /// Returns whether a value lacks one of the [`Type::nulls`], at any depth.
    pub(super) fn lacks_nulls(self, value: &Value) -> bool {
        match value {
            Value::Object(fields) => {
                let mut nested = fields
                    .iter()
                    .filter(|(_, one)| one.is_object() || one.is_array());
                self.nulls().iter().any(|name| !fields.contains_key(name))
                    || nested.any(|(name, field)| self.field(name).0.lacks_nulls(field))
            }
            Value::Array(items) => items.iter().any(|item| self.items().lacks_nulls(item)),
            _ => false,
        }
    }

    /// Adds the missing [`Type::nulls`], at any depth.
    pub(super) fn add_nulls(self, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields
                    .iter_mut()
                    .filter(|(_, one)| one.is_object() || one.is_array())
                {
                    self.field(name).0.add_nulls(field);
                }
                for name in self.nulls() {
                    if !fields.contains_key(name) {
                        fields.insert(name.clone(), Value::Null);
                    }
                }
            }
            Value::Array(items) => items
                .iter_mut()
                .for_each(|item| self.items().add_nulls(item)),
            _ => {}
        }
    }

    /// Returns the path element of an item of this list.
    pub(super) fn element(self, item: &Value) -> PathElement {
        let ListType::Map(keys) = &self.schema.list else {
            return PathElement::new(ElementKind::Value, item.to_string());
        };
        let items = self.items();
        let default = |name: &str| match items.overrides {
            Some(overrides) => overrides.keys.get(name),
            None => items
                .field(name)
                .0
                .schema
                .constraints
                .as_ref()?
                .default
                .as_ref(),
        };
        let mut keys: Vec<&str> = keys.iter().map(|name| &**name).collect();
        budget::charge_steps(keys.len() * budget::NODE_STEPS);
        keys.sort_unstable();
        let mut text = String::with_capacity(48);
        text.push('{');
        for name in keys {
            let Some(value) = item.get(name).or_else(|| default(name)) else {
                continue;
            };
            text.push_str(if text.len() > 1 { ",\"" } else { "\"" });
            write_escaped(name, &mut text);
            text.push_str("\":");
            text.push_str(&value.to_string());
        }
        text.push('}');
        budget::charge_bytes(text.len());

        PathElement::new(ElementKind::Keys, text)
    }

    /// Validates an apply configuration. The error messages are upstream's.
    pub(super) fn check(self, value: &Value) -> Result<(), String> {
        let mut check = Check::default();
        check.value(self, value);
        match check.errors.len() {
            0 => Ok(()),
            1 => Err(check.errors.concat()),
            _ => Err(format!("errors:\n  {}", check.errors.join("\n  "))),
        }
    }

    fn allows_unknown_fields(self) -> bool {
        let Shape::Object(fields) = &self.schema.shape else {
            return true;
        };
        let declared = self
            .schema
            .constraints
            .as_ref()
            .and_then(|constraints| constraints.additional_properties);
        declared.unwrap_or(self.preserves_unknown || fields.fields.is_empty())
    }

    /// Returns the error if the value itself has the wrong type.
    fn type_error(self, value: &Value) -> Option<String> {
        let has_format = self.schema.constraints.as_ref().is_some_and(|constraints| {
            constraints
                .format
                .as_ref()
                .is_some_and(|format| &*format.name != "byte")
        });
        let is_scalar = !value.is_object() && !value.is_array();
        let (fits, expected) = match &self.schema.shape {
            _ if value.is_null() || self.is_untyped() => return None,
            Shape::Object(_) | Shape::Map(_) => (value.is_object(), "map"),
            Shape::List(_) => (value.is_array(), "list"),
            Shape::Boolean => (value.is_boolean(), "boolean"),
            Shape::Integer { .. } | Shape::Number => (value.is_number(), "numeric (int or float)"),
            Shape::String(Format::Plain | Format::Bytes) if !has_format => {
                (value.is_string(), "string")
            }
            _ => (is_scalar, "any scalar"),
        };
        let got = || match (expected, value) {
            ("string", _) => format!("&value.valueUnstructured{{Value:{value}}}"),
            ("numeric (int or float)", Value::String(_)) => "string".to_owned(),
            ("numeric (int or float)", Value::Bool(_)) => "bool".to_owned(),
            ("numeric (int or float)", Value::Array(_)) => "[]interface {}".to_owned(),
            ("numeric (int or float)", _) => "map[string]interface {}".to_owned(),
            _ => format!("&{{{}}}", patch::go_string(value)),
        };
        (!fits).then(|| format!("expected {expected}, got {}", got()))
    }

    /// Returns the error if an item of this list cannot be identified.
    fn identity_error(self, item: &Value, element: &PathElement) -> Option<String> {
        Some(match (&self.schema.list, item) {
            (ListType::Map(keys), Value::Object(_)) if &*element.text == "{}" => {
                let keys: Vec<_> = keys.iter().map(|key| format!("{key:?}")).collect();
                format!(
                    "with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
                    keys.join(" ")
                )
            }
            (ListType::Map(_), Value::Object(_)) => return None,
            (ListType::Map(_), Value::Null) => "with keys may not have a null element".to_owned(),
            (ListType::Map(_), _) => "with keys may not have non-map elements".to_owned(),
            (ListType::Set, Value::Null) => {
                "without keys has an element that's an explicit null".to_owned()
            }
            _ => return None,
        })
    }
}

#[derive(Default)]
struct Check<'v> {
    path: Vec<PathSegment<'v>>,
    errors: Vec<String>,
    error_bytes: usize,
}

enum PathSegment<'v> {
    Field(&'v str),
    Item(PathElement),
}

impl<'v> Check<'v> {
    fn report(&mut self, message: &str) {
        if self.error_bytes > MAX_ERROR_BYTES {
            return;
        }
        let path = self.path.iter().map(|segment| match segment {
            PathSegment::Field(name) => format!(".{name}"),
            PathSegment::Item(element) => element.to_string(),
        });
        let error = format!("{}: {message}", path.collect::<String>());
        self.error_bytes += error.len();
        self.errors.push(error);
    }

    fn value(&mut self, ty: Type<'_>, value: &'v Value) {
        if let Some(message) = ty.type_error(value) {
            return self.report(&message);
        }
        for (name, field) in value.as_object().into_iter().flatten() {
            self.path.push(PathSegment::Field(name));
            match ty.field(name) {
                (_, false) if !ty.allows_unknown_fields() => {
                    self.report("field not declared in schema")
                }
                (inner, _) => self.value(inner, field),
            }
            self.path.pop();
        }
        let mut seen = BTreeSet::new();
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            let element = match ty.schema.list {
                ListType::Atomic => PathElement::new(ElementKind::Index, index.to_string()),
                _ => ty.element(item),
            };
            if let Some(message) = ty.identity_error(item, &element) {
                return self.report(&format!("element {index}: associative list {message}"));
            }
            if element.kind != ElementKind::Index && !seen.insert(element.clone()) {
                self.report(&format!("duplicate entries for key {element}"));
            }
            self.path.push(PathSegment::Item(element));
            self.value(ty.items(), item);
            self.path.pop();
        }
    }
}

//! Validates values against their schema. It reproduces upstream's quirks, because they show in the error messages.

use super::correlation::OldValue;
use super::errors::{ErrorCollector, at_most};
use super::{list_type, numbers};
use crate::budget;
use crate::json::{Map, Value};
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::schema::constraints::{Constraints, FieldLookup, field};
use crate::scheme::schema::path::FieldPath;
use crate::scheme::schema::{Schema, Shape};

/// Traverses a value. The methods return the number of passed checks: if a value fails all alternatives of `anyOf` or
/// `oneOf`, the errors of the one with the most passed checks are reported.
#[derive(Default)]
pub(super) struct Validator {
    pub(super) errs: ErrorCollector,
}

impl Validator {
    /// Creates a validator for one top-level field.
    pub(super) fn child(base: &'static str) -> Self {
        Self {
            errs: ErrorCollector::child(base),
        }
    }

    pub(super) fn into_errors(self) -> Vec<FieldError> {
        self.errs.into_errors()
    }

    /// Validates a value with ratcheting: an unchanged value is not validated.
    pub(super) fn ratcheted_value(
        &mut self,
        value: &Value,
        schema: &Schema,
        old_value: Option<OldValue<'_>>,
        at: &FieldPath<'_>,
    ) -> usize {
        if old_value.is_some_and(|old_value| old_value.is_unchanged(value)) {
            return 0;
        }
        self.value(value, schema, old_value, at)
    }

    pub(super) fn value(
        &mut self,
        value: &Value,
        schema: &Schema,
        old_value: Option<OldValue<'_>>,
        at: &FieldPath<'_>,
    ) -> usize {
        let constraints = schema.constraints.as_deref();
        let length = if let Value::String(text) = value {
            text.len()
        } else {
            0
        };
        budget::charge_steps(budget::NODE_STEPS + length);
        let types = type_names(schema);
        let format = constraints.and_then(|constraints| constraints.format.as_ref());
        if value.is_null() {
            let is_allowed =
                types.is_empty() || constraints.is_some_and(|constraints| constraints.is_nullable);
            if !is_allowed {
                self.type_mismatch(at, types, "null");
            }
            self.check_enum(value, constraints, at);
            return usize::from(is_allowed);
        }
        let mut passed = 4;
        if !types.is_empty() || format.is_some() {
            let is_valid = has_type(&schema.shape, value) && !types.is_empty();
            let format = format.map_or("", |format| &format.name);
            passed += 1 + usize::from(is_valid || self.check_type(value, types, format, at));
        }
        if let Some(constraints) = constraints {
            passed += self.check_combinators(value, constraints, at);
        }
        passed += match value {
            Value::String(text) => self.check_string(text, value, constraints, at),
            Value::Number(number) => {
                numbers::check(number, value, schema, at, &mut self.errs);
                2
            }
            Value::Array(items) => 2 + self.check_items(items, schema, old_value, at),
            _ => 0,
        };
        self.check_enum(value, constraints, at);
        if let Value::Object(object) = value {
            passed += 1 + self.check_fields(object, schema, old_value, at);
        }
        passed
    }

    fn type_mismatch(&mut self, at: &FieldPath<'_>, expected: &str, actual: &str) {
        self.errs
            .add(at, ErrorType::TypeInvalid, Some(&actual.into()), |path| {
                format!("{path} in body must be of type {expected}: {actual:?}")
            });
    }

    /// Handles an apparent type mismatch, and returns whether it is accepted anyway. If a format is set, upstream does
    /// not check the type of strings and lists, and its message names the format instead of the type.
    fn check_type(&mut self, value: &Value, types: &str, format: &str, at: &FieldPath<'_>) -> bool {
        let (actual, actual_format) = match value {
            Value::Null => ("null", ""),
            Value::Bool(_) => ("boolean", ""),
            Value::Number(number) if number.is_i64() => ("integer", "int64"),
            Value::Number(_) => ("number", "float64"),
            Value::String(_) => ("string", ""),
            Value::Array(_) => ("array", ""),
            Value::Object(_) => ("object", ""),
        };
        let is_string_or_list = matches!(value, Value::String(_) | Value::Array(_));
        if !format.is_empty() && !is_string_or_list && actual_format != format {
            self.type_mismatch(at, format, actual_format);
            return false;
        }
        let is_numeric = types.contains("integer") || types.contains("number");
        if !format.is_empty() && !is_numeric && is_string_or_list {
            return true;
        }
        self.type_mismatch(at, types, actual);
        false
    }

    fn check_string(
        &mut self,
        text: &str,
        value: &Value,
        constraints: Option<&Constraints>,
        at: &FieldPath<'_>,
    ) -> usize {
        let Some(constraints) = constraints else {
            return 1;
        };
        let (min, max) = (constraints.length.min, constraints.length.max);
        // A string has at most as many characters as bytes.
        let is_short = |max: i64| usize::try_from(max).is_ok_and(|max| text.len() <= max);
        let is_counted = min.is_some() || max.is_some_and(|max| !is_short(max));
        let count = match is_counted {
            true => i64::try_from(text.chars().count()).unwrap_or(i64::MAX),
            false => 0,
        };
        if let Some(max) = max.filter(|max| count > *max) {
            self.errs.add(at, ErrorType::TooLong, None, |_| {
                let bytes = if max == 1 { "byte" } else { "bytes" };
                format!("may not be more than {max} {bytes}")
            });
        } else if let Some(min) = min.filter(|min| count < *min) {
            self.errs.add(at, ErrorType::Invalid, Some(value), |path| {
                format!("{path} in body should be at least {min} chars long")
            });
        } else if let Some(regexp) = &constraints.pattern
            && !regexp.matches(text)
        {
            self.errs.add(at, ErrorType::Invalid, Some(value), |path| {
                format!("{path} in body should match '{}'", regexp.source)
            });
        }
        let format = constraints.format.as_ref();
        let Some((format, check)) = format.and_then(|format| Some((format, format.check?))) else {
            return 1;
        };
        if !check(text) {
            self.errs
                .add(at, ErrorType::TypeInvalid, Some(value), |path| {
                    format!("{path} in body must be of type {}: {text:?}", format.name)
                });
        }
        2
    }

    fn check_items(
        &mut self,
        items: &[Value],
        schema: &Schema,
        old_value: Option<OldValue<'_>>,
        at: &FieldPath<'_>,
    ) -> usize {
        let mut passed = 0;
        if let Shape::List(schema) = &schema.shape {
            let old = old_value.and_then(OldValue::items);
            for (index, item) in items.iter().enumerate() {
                let old_value = old.as_ref().and_then(|old| old.get(item));
                passed +=
                    self.ratcheted_value(item, schema, old_value, &FieldPath::Index(at, index));
            }
        }
        let Some(constraints) = schema.constraints.as_deref() else {
            return passed;
        };
        let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
        if let Some(min) = constraints.items.min.filter(|min| count < *min) {
            self.errs
                .add(at, ErrorType::Invalid, Some(&count.into()), |path| {
                    format!("{path} in body should have at least {min} items")
                });
        }
        if let Some(max) = constraints.items.max.filter(|max| count > *max) {
            self.errs
                .add(at, ErrorType::TooMany, Some(&count.into()), |_| {
                    at_most(max)
                });
        }
        if constraints.has_unique_items && !list_type::duplicates(items.iter()).is_empty() {
            self.errs
                .add(at, ErrorType::Invalid, Some(&"".into()), |path| {
                    format!("{path} in body shouldn't contain duplicates")
                });
        }
        passed
    }

    fn check_fields(
        &mut self,
        object: &Map,
        schema: &Schema,
        old_value: Option<OldValue<'_>>,
        at: &FieldPath<'_>,
    ) -> usize {
        let constraints = schema.constraints.as_deref();
        if let Some(constraints) = constraints {
            self.check_count(object.len(), constraints, at);
        }
        let mut passed = 0;
        for (name, value) in object {
            match field(schema, name) {
                FieldLookup::Schema(inner) => {
                    // These vary with the requested version, so they are not correlated.
                    let is_meta = at.is_root() && matches!(name.as_str(), "apiVersion" | "kind");
                    let old_value = old_value.filter(|_| !is_meta);
                    let old_value = old_value.and_then(|old_value| old_value.field(name));
                    let at = FieldPath::child(at, schema, name);
                    passed += self.ratcheted_value(value, inner, old_value, &at);
                }
                FieldLookup::Allowed
                    if constraints.is_some_and(|constraints| {
                        constraints.additional_properties == Some(false)
                    }) =>
                {
                    let value = Value::from(name.as_str());
                    self.errs.add(at, ErrorType::Invalid, Some(&value), |path| {
                        format!("{path}.{name} in body is a forbidden property")
                    });
                }
                _ => {}
            }
        }
        let required: &[Box<str>] = match &schema.shape {
            Shape::Object(fields) => &fields.required,
            _ => constraints.map_or(&[][..], |constraints| &constraints.required),
        };
        budget::charge_steps((object.len() + required.len()) * budget::NODE_STEPS);
        for name in required {
            if !object.contains_key(name) {
                self.errs.required(&FieldPath::Field(at, name));
            }
        }
        passed
    }

    fn check_count(&mut self, count: usize, constraints: &Constraints, at: &FieldPath<'_>) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        if let Some(min) = constraints.properties.min.filter(|min| count < *min) {
            self.errs
                .add(at, ErrorType::Invalid, Some(&count.into()), |path| {
                    format!("{path} in body should have at least {min} properties")
                });
        }
        if let Some(max) = constraints.properties.max.filter(|max| count > *max) {
            self.errs
                .add(at, ErrorType::TooMany, Some(&count.into()), |_| {
                    at_most(max)
                });
        }
    }

    fn check_enum(&mut self, value: &Value, constraints: Option<&Constraints>, at: &FieldPath<'_>) {
        let Some(constraints) =
            constraints.filter(|constraints| !constraints.enum_values.is_empty())
        else {
            return;
        };
        if constraints
            .enum_values
            .iter()
            .any(|choice| equals_enum_value(value, choice))
        {
            return;
        }
        self.errs
            .add(at, ErrorType::NotSupported, Some(value), |_| {
                let quoted = |choice: &Value| match choice {
                    Value::String(text) => format!("{text:?}"),
                    other => format!("{:?}", other.to_string()),
                };
                let enum_values: Vec<String> = constraints.enum_values.iter().map(quoted).collect();
                format!("supported values: {}", enum_values.join(", "))
            });
    }
}

/// Returns the types of a schema as they appear in error messages.
fn type_names(schema: &Schema) -> &'static str {
    if schema
        .constraints
        .as_ref()
        .is_some_and(|constraints| constraints.is_untyped)
    {
        return "";
    }
    match schema.shape {
        Shape::Any => "",
        Shape::Boolean => "boolean",
        Shape::Integer { .. } => "integer",
        Shape::Number => "number",
        Shape::String(_) | Shape::Quantity => "string",
        Shape::IntOrString => "integer,string",
        Shape::List(_) => "array",
        Shape::Map(_) | Shape::Object(_) | Shape::Ref(_) => "object",
    }
}

fn has_type(shape: &Shape, value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(_) => matches!(shape, Shape::Boolean),
        Value::Number(number) => match shape {
            Shape::Number => true,
            Shape::Integer { .. } | Shape::IntOrString => {
                number.is_i64() || number.as_f64().is_some_and(numbers::is_integer)
            }
            _ => false,
        },
        Value::String(_) => matches!(shape, Shape::String(_) | Shape::IntOrString),
        Value::Array(_) => matches!(shape, Shape::List(_)),
        Value::Object(_) => matches!(shape, Shape::Map(_) | Shape::Object(_) | Shape::Ref(_)),
    }
}

/// Returns whether a value equals an `enum` entry. Numbers are first converted to the entry's type. Null never matches.
fn equals_enum_value(value: &Value, choice: &Value) -> bool {
    budget::charge_steps(budget::NODE_STEPS);
    match (value, choice) {
        (Value::Null, _) | (_, Value::Null) => false,
        (Value::Number(one), Value::Number(other)) if one.is_i64() != other.is_i64() => {
            let (Some(value), Some(choice)) = (one.as_f64(), other.as_f64()) else {
                return false;
            };
            value == choice || !one.is_i64() && value.trunc() == choice
        }
        _ => value == choice,
    }
}

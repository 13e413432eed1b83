//! Compares values with their schema, as upstream does it: also where it is odd, because people see the errors.

use super::before::Before;
use super::report::{Report, at_most};
use super::{keys, numbers};
use crate::apiextensions::place::Place;
use crate::apiextensions::rules::{Rules, Said, field};
use crate::json::{Map, Value};
use crate::meta::status::{Fault, FieldError};
use crate::scheme::schema::{Schema, Shape};

/// Goes through a value. Each method says how many checks were passed: if a value fits into none of several schemas, the
/// errors of that with the most passed checks are shown.
#[derive(Default)]
pub(super) struct Walk {
    pub(super) report: Report,
}

impl Walk {
    /// A walk through the value of one field of the whole object.
    pub(super) fn below(base: &'static str) -> Self {
        Self {
            report: Report::below(base),
        }
    }

    pub(super) fn into_errors(self) -> Vec<FieldError> {
        self.report.into_errors()
    }

    /// The whole, a field or an item. What has not changed may be wrong.
    pub(super) fn part(
        &mut self,
        value: &Value,
        schema: &Schema,
        before: Option<Before<'_>>,
        place: &Place<'_>,
    ) -> usize {
        if before.is_some_and(|before| before.is_same(value)) {
            return 0;
        }
        self.value(value, schema, before, place)
    }

    pub(super) fn value(
        &mut self,
        value: &Value,
        schema: &Schema,
        before: Option<Before<'_>>,
        place: &Place<'_>,
    ) -> usize {
        let rules = schema.rules.as_deref();
        let types = type_names(schema);
        let format = rules.and_then(|rules| rules.format.as_ref());
        if value.is_null() {
            let is_allowed = types.is_empty() || rules.is_some_and(|rules| rules.is_nullable);
            if !is_allowed {
                self.mistyped(place, types, "null");
            }
            self.check_choices(value, rules, place);
            return usize::from(is_allowed);
        }
        let mut passed = 4;
        if !types.is_empty() || format.is_some() {
            let is_right = has_type(&schema.shape, value) && !types.is_empty();
            let format = format.map_or("", |format| &format.name);
            passed += 1 + usize::from(is_right || self.check_type(value, types, format, place));
        }
        if let Some(rules) = rules {
            passed += self.check_alternatives(value, rules, place);
        }
        passed += match value {
            Value::String(text) => self.check_text(text, value, rules, place),
            Value::Number(number) => {
                numbers::check(number, value, schema, place, &mut self.report);
                2
            }
            Value::Array(items) => 2 + self.check_items(items, schema, before, place),
            _ => 0,
        };
        self.check_choices(value, rules, place);
        if let Value::Object(object) = value {
            passed += 1 + self.check_fields(object, schema, before, place);
        }
        passed
    }

    fn mistyped(&mut self, place: &Place<'_>, wanted: &str, is: &str) {
        self.report
            .add(place, Fault::TypeInvalid, Some(&is.into()), |path| {
                format!("{path} in body must be of type {wanted}: {is:?}")
            });
    }

    /// Whether a value has a type though it does not look like it: if a format is given, upstream does not look at the
    /// type of text and lists, and speaks of the format instead of the type.
    fn check_type(&mut self, value: &Value, types: &str, format: &str, place: &Place<'_>) -> bool {
        let (kind, kind_format) = match value {
            Value::Null => ("null", ""),
            Value::Bool(_) => ("boolean", ""),
            Value::Number(number) if number.is_i64() => ("integer", "int64"),
            Value::Number(_) => ("number", "float64"),
            Value::String(_) => ("string", ""),
            Value::Array(_) => ("array", ""),
            Value::Object(_) => ("object", ""),
        };
        let is_text_or_list = matches!(value, Value::String(_) | Value::Array(_));
        if !format.is_empty() && !is_text_or_list && kind_format != format {
            self.mistyped(place, format, kind_format);
            return false;
        }
        let is_numeric = types.contains("integer") || types.contains("number");
        if !format.is_empty() && !is_numeric && is_text_or_list {
            return true;
        }
        self.mistyped(place, types, kind);
        false
    }

    fn check_text(
        &mut self,
        text: &str,
        value: &Value,
        rules: Option<&Rules>,
        place: &Place<'_>,
    ) -> usize {
        let Some(rules) = rules else {
            return 1;
        };
        let (least, most) = (rules.length.least, rules.length.most);
        // No text has more characters than bytes.
        let is_short = |most: i64| usize::try_from(most).is_ok_and(|most| text.len() <= most);
        let is_counted = least.is_some() || most.is_some_and(|most| !is_short(most));
        let count = match is_counted {
            true => i64::try_from(text.chars().count()).unwrap_or(i64::MAX),
            false => 0,
        };
        if let Some(most) = most.filter(|most| count > *most) {
            self.report.add(place, Fault::TooLong, None, |_| {
                let bytes = if most == 1 { "byte" } else { "bytes" };
                format!("may not be more than {most} {bytes}")
            });
        } else if let Some(least) = least.filter(|least| count < *least) {
            self.report.add(place, Fault::Invalid, Some(value), |path| {
                format!("{path} in body should be at least {least} chars long")
            });
        } else if let Some(pattern) = &rules.pattern
            && !pattern.matches(text)
        {
            self.report.add(place, Fault::Invalid, Some(value), |path| {
                format!("{path} in body should match '{}'", pattern.text)
            });
        }
        let format = rules.format.as_ref();
        let Some((format, check)) = format.and_then(|format| Some((format, format.check?))) else {
            return 1;
        };
        if !check(text) {
            self.report
                .add(place, Fault::TypeInvalid, Some(value), |path| {
                    format!("{path} in body must be of type {}: {text:?}", format.name)
                });
        }
        2
    }

    fn check_items(
        &mut self,
        items: &[Value],
        schema: &Schema,
        before: Option<Before<'_>>,
        place: &Place<'_>,
    ) -> usize {
        let mut passed = 0;
        if let Shape::List(schema) = &schema.shape {
            let old = before.and_then(Before::items);
            for (index, item) in items.iter().enumerate() {
                let before = old.as_ref().and_then(|old| old.get(item));
                passed += self.part(item, schema, before, &Place::Index(place, index));
            }
        }
        let Some(rules) = schema.rules.as_deref() else {
            return passed;
        };
        let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
        if let Some(least) = rules.items.least.filter(|least| count < *least) {
            self.report
                .add(place, Fault::Invalid, Some(&count.into()), |path| {
                    format!("{path} in body should have at least {least} items")
                });
        }
        if let Some(most) = rules.items.most.filter(|most| count > *most) {
            self.report
                .add(place, Fault::TooMany, Some(&count.into()), |_| {
                    at_most(most)
                });
        }
        if rules.has_unique_items && !keys::repeated(items.iter()).is_empty() {
            self.report
                .add(place, Fault::Invalid, Some(&"".into()), |path| {
                    format!("{path} in body shouldn't contain duplicates")
                });
        }
        passed
    }

    fn check_fields(
        &mut self,
        object: &Map,
        schema: &Schema,
        before: Option<Before<'_>>,
        place: &Place<'_>,
    ) -> usize {
        let rules = schema.rules.as_deref();
        if let Some(rules) = rules {
            self.check_count(object.len(), rules, place);
        }
        let mut passed = 0;
        for (name, value) in object {
            match field(schema, name) {
                Said::Schema(inner) => {
                    // These change with the version that a client asks for.
                    let is_meta = place.is_root() && matches!(name.as_str(), "apiVersion" | "kind");
                    let before = before.filter(|_| !is_meta);
                    let before = before.and_then(|before| before.field(name));
                    let place = Place::below(place, schema, name);
                    passed += self.part(value, inner, before, &place);
                }
                Said::Allowed if rules.is_some_and(|rules| rules.others == Some(false)) => {
                    let value = Value::from(name.as_str());
                    self.report
                        .add(place, Fault::Invalid, Some(&value), |path| {
                            format!("{path}.{name} in body is a forbidden property")
                        });
                }
                _ => {}
            }
        }
        let required: &[Box<str>] = match &schema.shape {
            Shape::Object(fields) => &fields.required,
            _ => rules.map_or(&[][..], |rules| &rules.required),
        };
        for name in required {
            if !object.contains_key(name) {
                self.report.required(&Place::Field(place, name));
            }
        }
        passed
    }

    fn check_count(&mut self, count: usize, rules: &Rules, place: &Place<'_>) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        if let Some(least) = rules.properties.least.filter(|least| count < *least) {
            self.report
                .add(place, Fault::Invalid, Some(&count.into()), |path| {
                    format!("{path} in body should have at least {least} properties")
                });
        }
        if let Some(most) = rules.properties.most.filter(|most| count > *most) {
            self.report
                .add(place, Fault::TooMany, Some(&count.into()), |_| {
                    at_most(most)
                });
        }
    }

    fn check_choices(&mut self, value: &Value, rules: Option<&Rules>, place: &Place<'_>) {
        let Some(rules) = rules.filter(|rules| !rules.choices.is_empty()) else {
            return;
        };
        if rules.choices.iter().any(|choice| is_choice(value, choice)) {
            return;
        }
        self.report
            .add(place, Fault::NotSupported, Some(value), |_| {
                let quoted = |choice: &Value| match choice {
                    Value::String(text) => format!("{text:?}"),
                    other => format!("{:?}", other.to_string()),
                };
                let choices: Vec<String> = rules.choices.iter().map(quoted).collect();
                format!("supported values: {}", choices.join(", "))
            });
    }
}

/// The types that a schema names, as errors write them.
fn type_names(schema: &Schema) -> &'static str {
    if schema.rules.as_ref().is_some_and(|rules| rules.is_untyped) {
        return "";
    }
    match schema.shape {
        Shape::Any => "",
        Shape::Boolean => "boolean",
        Shape::Integer { .. } => "integer",
        Shape::Number => "number",
        Shape::Text(_) | Shape::Quantity => "string",
        Shape::IntOrString => "integer,string",
        Shape::List(_) => "array",
        Shape::Map(_) | Shape::Object(_) | Shape::Defined(_) => "object",
    }
}

fn has_type(shape: &Shape, value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(_) => matches!(shape, Shape::Boolean),
        Value::Number(number) => match shape {
            Shape::Number => true,
            Shape::Integer { .. } | Shape::IntOrString => {
                number.is_i64() || number.as_f64().is_some_and(numbers::is_whole)
            }
            _ => false,
        },
        Value::String(_) => matches!(shape, Shape::Text(_) | Shape::IntOrString),
        Value::Array(_) => matches!(shape, Shape::List(_)),
        Value::Object(_) => matches!(shape, Shape::Map(_) | Shape::Object(_) | Shape::Defined(_)),
    }
}

/// Whether a value is one of the possible ones. Numbers are converted to the type of the choice first. Null never is.
fn is_choice(value: &Value, choice: &Value) -> bool {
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

//! Validates numbers.

use super::errors::ErrorCollector;
use crate::json::{Number, Value};
use crate::meta::status::{ErrorType, format_float};
use crate::scheme::schema::constraints::{Bound, Constraints};
use crate::scheme::schema::path::FieldPath;
use crate::scheme::schema::{Schema, Shape};

/// The largest integer up to which all integers are exact as `f64`.
const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_991.0;

/// Returns whether upstream considers a float an integer, which allows a small relative error.
pub(super) fn is_integer(number: f64) -> bool {
    let rounded = number.round();
    let is_near = (number - rounded).abs() < 1e-9 * rounded.abs();
    number.abs() <= MAX_SAFE_INTEGER && (number == rounded || is_near)
}

/// Validates the range of the type, `multipleOf`, `minimum` and `maximum`.
pub(super) fn check(
    number: &Number,
    value: &Value,
    schema: &Schema,
    at: &FieldPath<'_>,
    errs: &mut ErrorCollector,
) {
    let constraints = schema.constraints.as_deref();
    if constraints.is_none() && number.is_i64() {
        return;
    }
    let number_type = NumberType::new(schema, constraints);
    let float = number.as_f64().unwrap_or_default();
    let is_in_range = match number.as_i64() {
        Some(integer) => number_type.fits_integer(integer),
        None => number_type.fits_float(float),
    };
    if !is_in_range {
        number_type.errs("Checked", at, errs);
    }
    let Some(constraints) = constraints else {
        return;
    };
    let subject = Subject {
        value,
        integer: number.as_i64(),
        float,
        number_type,
        at,
    };
    if let Some(factor) = constraints.multiple_of {
        subject.check_factor(factor, errs);
    }
    if let Some(bound) = constraints.minimum {
        subject.check_bound(bound, false, errs);
    }
    if let Some(bound) = constraints.maximum {
        subject.check_bound(bound, true, errs);
    }
}

/// The numeric type and format of a schema. The name is empty unless the type is exactly `integer` or `number`.
#[derive(Clone, Copy)]
struct NumberType<'a> {
    name: &'static str,
    format: &'a str,
}

impl<'a> NumberType<'a> {
    fn new(schema: &Schema, constraints: Option<&'a Constraints>) -> Self {
        let name = match schema.shape {
            Shape::Integer { .. } => "integer",
            Shape::Number => "number",
            _ => "",
        };
        let format = constraints.and_then(|constraints| constraints.format.as_ref());
        let format = format.filter(|_| !name.is_empty());
        Self {
            name,
            format: format.map_or("", |format| &format.name),
        }
    }

    fn fits_integer(self, number: i64) -> bool {
        self.format != "int32" || i32::try_from(number).is_ok()
    }

    fn fits_float(self, number: f64) -> bool {
        match (self.name, self.format) {
            ("integer", _) => number
                .to_string()
                .parse()
                .is_ok_and(|integer| self.fits_integer(integer)),
            (_, "float") => number.abs() <= f64::from(f32::MAX),
            _ => true,
        }
    }

    /// Reports a number that is out of range for the type.
    fn errs(self, label: &str, at: &FieldPath<'_>, errs: &mut ErrorCollector) {
        let Self { name, format } = self;
        errs.add_without_field(at, |path| match format {
            "" => format!("{label} value must be of type {name} (default format) in {path}"),
            _ => format!("{label} value must be of type {name} with format {format} in {path}"),
        });
    }
}

/// The number being validated.
struct Subject<'a> {
    value: &'a Value,
    integer: Option<i64>,
    float: f64,
    number_type: NumberType<'a>,
    at: &'a FieldPath<'a>,
}

impl Subject<'_> {
    /// Returns the number and the truncated operand if they are compared as integers, or `None` if as floats.
    fn integer_operands(
        &self,
        other: f64,
        label: &str,
        errs: &mut ErrorCollector,
    ) -> Option<(i64, i64)> {
        if !self.number_type.fits_float(other) {
            self.number_type.errs(label, self.at, errs);
            return None;
        }
        Some((self.integer?, truncated(other)))
    }

    fn check_factor(&self, factor: f64, errs: &mut ErrorCollector) {
        let integer = self.integer_operands(factor, "MultipleOf", errs);
        let (is_multiple, is_positive, formatted) = match integer {
            Some((number, factor)) => (
                factor > 0 && number % factor == 0,
                factor > 0,
                factor.to_string(),
            ),
            None => {
                let times = match factor < 1.0 {
                    true => 1.0 / factor * self.float,
                    false => self.float / factor,
                };
                (is_integer(times), factor > 0.0, format_float(factor))
            }
        };
        if !is_positive {
            let value = formatted.parse().map_or(Value::Null, Value::Number);
            errs.add(self.at, ErrorType::Invalid, Some(&value), |path| {
                format!("factor MultipleOf declared for {path} must be positive: {formatted}")
            });
        } else if !is_multiple {
            errs.add(self.at, ErrorType::Invalid, Some(self.value), |path| {
                format!("{path} in body should be a multiple of {formatted}")
            });
        }
    }

    fn check_bound(&self, bound: Bound, is_maximum: bool, errs: &mut ErrorCollector) {
        let label = match is_maximum {
            true => "Maximum boundary",
            false => "Minimum boundary",
        };
        let integer = self.integer_operands(bound.value, label, errs);
        let (order, formatted) = match integer {
            Some((number, bound)) => (Some(number.cmp(&bound)), bound.to_string()),
            None => (
                self.float.partial_cmp(&bound.value),
                format_float(bound.value),
            ),
        };
        let is_valid = order.is_some_and(|order| match (is_maximum, bound.is_exclusive) {
            (true, false) => order.is_le(),
            (true, true) => order.is_lt(),
            (false, false) => order.is_ge(),
            (false, true) => order.is_gt(),
        });
        if is_valid {
            return;
        }
        let message = match (is_maximum, bound.is_exclusive) {
            (true, false) => "less than or equal to",
            (true, true) => "less than",
            (false, false) => "greater than or equal to",
            (false, true) => "greater than",
        };
        errs.add(self.at, ErrorType::Invalid, Some(self.value), |path| {
            format!("{path} in body should be {message} {formatted}")
        });
    }
}

/// Truncates a float to an integer.
fn truncated(number: f64) -> i64 {
    // The cast saturates.
    #[expect(clippy::cast_possible_truncation)]
    let integer = number as i64;
    integer
}

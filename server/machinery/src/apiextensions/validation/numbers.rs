//! Checks numbers against their bounds.

use super::report::Report;
use crate::apiextensions::place::Place;
use crate::apiextensions::rules::{Bound, Rules};
use crate::json::{Number, Value};
use crate::meta::status::{Fault, printed};
use crate::scheme::schema::{Schema, Shape};

/// Whole numbers up to here are exact as floating-point numbers.
const EXACT: f64 = 9_007_199_254_740_991.0;

/// Whether upstream takes a number for a whole one: it may be a little beside.
pub(super) fn is_whole(number: f64) -> bool {
    let rounded = number.round();
    let is_near = (number - rounded).abs() < 1e-9 * rounded.abs();
    number.abs() <= EXACT && (number == rounded || is_near)
}

/// Checks the range of the type, the factor and the bounds.
pub(super) fn check(
    number: &Number,
    value: &Value,
    schema: &Schema,
    place: &Place<'_>,
    report: &mut Report,
) {
    let rules = schema.rules.as_deref();
    if rules.is_none() && number.is_i64() {
        return;
    }
    let kind = Kind::of(schema, rules);
    let real = number.as_f64().unwrap_or_default();
    let is_in_range = match number.as_i64() {
        Some(whole) => kind.holds_whole(whole),
        None => kind.holds(real),
    };
    if !is_in_range {
        kind.report("Checked", place, report);
    }
    let Some(rules) = rules else {
        return;
    };
    let subject = Subject {
        value,
        whole: number.as_i64(),
        real,
        kind,
        place,
    };
    if let Some(factor) = rules.multiple_of {
        subject.check_factor(factor, report);
    }
    if let Some(bound) = rules.minimum {
        subject.check_bound(bound, false, report);
    }
    if let Some(bound) = rules.maximum {
        subject.check_bound(bound, true, report);
    }
}

/// The type and format that a schema names. Only one type counts.
#[derive(Clone, Copy)]
struct Kind<'a> {
    name: &'static str,
    format: &'a str,
}

impl<'a> Kind<'a> {
    fn of(schema: &Schema, rules: Option<&'a Rules>) -> Self {
        let name = match schema.shape {
            Shape::Integer { .. } => "integer",
            Shape::Number => "number",
            _ => "",
        };
        let format = rules.and_then(|rules| rules.format.as_ref());
        let format = format.filter(|_| !name.is_empty());
        Self {
            name,
            format: format.map_or("", |format| &format.name),
        }
    }

    fn holds_whole(self, number: i64) -> bool {
        self.format != "int32" || i32::try_from(number).is_ok()
    }

    fn holds(self, number: f64) -> bool {
        match (self.name, self.format) {
            ("integer", _) => number
                .to_string()
                .parse()
                .is_ok_and(|whole| self.holds_whole(whole)),
            (_, "float") => number.abs() <= f64::from(f32::MAX),
            _ => true,
        }
    }

    /// The error for a number that the type cannot have.
    fn report(self, what: &str, place: &Place<'_>, report: &mut Report) {
        let Self { name, format } = self;
        report.add_unplaced(place, |path| match format {
            "" => format!("{what} value must be of type {name} (default format) in {path}"),
            _ => format!("{what} value must be of type {name} with format {format} in {path}"),
        });
    }
}

/// The number that is checked.
struct Subject<'a> {
    value: &'a Value,
    whole: Option<i64>,
    real: f64,
    kind: Kind<'a>,
    place: &'a Place<'a>,
}

impl Subject<'_> {
    /// The number as a whole one, and what it is compared with, without its fraction. `None` if both are compared as they
    /// are.
    fn whole_with(&self, other: f64, what: &str, report: &mut Report) -> Option<(i64, i64)> {
        if !self.kind.holds(other) {
            self.kind.report(what, self.place, report);
            return None;
        }
        Some((self.whole?, truncated(other)))
    }

    fn check_factor(&self, factor: f64, report: &mut Report) {
        let whole = self.whole_with(factor, "MultipleOf", report);
        let (is_multiple, is_positive, shown) = match whole {
            Some((number, factor)) => (
                factor > 0 && number % factor == 0,
                factor > 0,
                factor.to_string(),
            ),
            None => {
                let times = match factor < 1.0 {
                    true => 1.0 / factor * self.real,
                    false => self.real / factor,
                };
                (is_whole(times), factor > 0.0, printed(factor))
            }
        };
        if !is_positive {
            let value = shown.parse().map_or(Value::Null, Value::Number);
            report.add(self.place, Fault::Invalid, Some(&value), |path| {
                format!("factor MultipleOf declared for {path} must be positive: {shown}")
            });
        } else if !is_multiple {
            report.add(self.place, Fault::Invalid, Some(self.value), |path| {
                format!("{path} in body should be a multiple of {shown}")
            });
        }
    }

    fn check_bound(&self, bound: Bound, is_most: bool, report: &mut Report) {
        let what = match is_most {
            true => "Maximum boundary",
            false => "Minimum boundary",
        };
        let whole = self.whole_with(bound.value, what, report);
        let (order, shown) = match whole {
            Some((number, bound)) => (Some(number.cmp(&bound)), bound.to_string()),
            None => (self.real.partial_cmp(&bound.value), printed(bound.value)),
        };
        let is_right = order.is_some_and(|order| match (is_most, bound.is_exclusive) {
            (true, false) => order.is_le(),
            (true, true) => order.is_lt(),
            (false, false) => order.is_ge(),
            (false, true) => order.is_gt(),
        });
        if is_right {
            return;
        }
        let words = match (is_most, bound.is_exclusive) {
            (true, false) => "less than or equal to",
            (true, true) => "less than",
            (false, false) => "greater than or equal to",
            (false, true) => "greater than",
        };
        report.add(self.place, Fault::Invalid, Some(self.value), |path| {
            format!("{path} in body should be {words} {shown}")
        });
    }
}

/// A number without its fraction.
fn truncated(number: f64) -> i64 {
    // A number that is too large becomes the largest one.
    #[expect(clippy::cast_possible_truncation)]
    let whole = number as i64;
    whole
}

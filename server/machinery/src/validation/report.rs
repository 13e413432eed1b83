//! The errors that rules find, and the small checks that many rules are made of.

use std::collections::HashSet;

use super::names;
use super::place::{Place, is_same};
use crate::json::{Value, json};
use crate::meta::status::{Fault, FieldError};
use crate::scheme::kind::NameRule;

/// More errors than this are not kept: nobody reads them, and an object of a few megabytes can have a great many.
const MOST: usize = 1000;

/// Upstream's error for a field that may not change.
pub(super) const IMMUTABLE: &str = "field is immutable";

/// Upstream's error for a number below zero.
const NEGATIVE: &str = "must be greater than or equal to 0";

/// Errors in the order in which they were found.
#[derive(Debug, Default)]
pub(crate) struct Report {
    errors: Vec<FieldError>,
    /// What does not keep an object from being stored.
    pub(crate) warnings: Vec<String>,
    /// An update leaves the spec or the template of pods as it is. It was checked when it was stored, and that is most of the work.
    pub(super) is_pod_known: bool,
}

impl Report {
    /// All errors, each only once.
    pub(crate) fn into_errors(self) -> Vec<FieldError> {
        let mut known = HashSet::new();
        let mut errors = self.errors;
        errors.retain(|error| known.insert((error.field.clone(), error.body())));
        errors
    }

    /// How many there are so far.
    pub(crate) fn len(&self) -> usize {
        self.errors.len()
    }

    /// Whether no more errors are kept.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.len() >= MOST
    }

    /// Adds errors that another check has made.
    pub(crate) fn add_all(&mut self, errors: impl IntoIterator<Item = FieldError>) {
        let free = MOST.saturating_sub(self.errors.len());
        self.errors.extend(errors.into_iter().take(free));
    }

    /// The same, sorted by their texts.
    pub(crate) fn add_sorted(&mut self, other: Self) {
        let mut errors = other.errors;
        errors.sort_by_cached_key(|error| format!("{}: {}", error.field, error.body()));
        self.add_all(errors);
    }

    /// Adds an error, which is made only if it is kept.
    fn add(&mut self, error: impl FnOnce() -> FieldError) {
        if self.errors.len() < MOST {
            self.errors.push(error());
        }
    }

    /// Adds a warning.
    pub(crate) fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    /// The value is missing.
    pub(crate) fn required(&mut self, place: &Place<'_>, detail: &str) {
        self.add(|| FieldError::new(&place.path, Fault::Required, detail));
    }

    /// The value is not allowed.
    pub(crate) fn invalid(&mut self, place: &Place<'_>, detail: impl Into<String>) {
        self.add(|| FieldError::new(&place.path, Fault::Invalid, detail).of(place.value.clone()));
    }

    /// The same for text. A missing text is shown as the empty text.
    pub(crate) fn invalid_text(&mut self, place: &Place<'_>, detail: impl Into<String>) {
        self.add(|| FieldError::new(&place.path, Fault::Invalid, detail).of(place.text()));
    }

    /// The same with another value than that of the place.
    pub(crate) fn invalid_value(
        &mut self,
        place: &Place<'_>,
        value: Value,
        detail: impl Into<String>,
    ) {
        self.add(|| FieldError::new(&place.path, Fault::Invalid, detail).of(value));
    }

    /// The field may not be set, or may not change.
    pub(crate) fn forbidden(&mut self, place: &Place<'_>, detail: impl Into<String>) {
        self.add(|| FieldError::new(&place.path, Fault::Forbidden, detail));
    }

    /// Another item has the same value.
    pub(crate) fn duplicate(&mut self, place: &Place<'_>) {
        self.add(|| FieldError::new(&place.path, Fault::Duplicate, "").of(place.value.clone()));
    }

    /// The same with another value, and more words.
    pub(crate) fn duplicate_value(&mut self, place: &Place<'_>, value: Value, detail: &str) {
        self.add(|| FieldError::new(&place.path, Fault::Duplicate, detail).of(value));
    }

    /// The field names something that does not exist.
    pub(crate) fn not_found(&mut self, place: &Place<'_>, detail: &str) {
        self.add(|| FieldError::new(&place.path, Fault::NotFound, detail).of(place.text()));
    }

    /// Too many bytes.
    pub(crate) fn too_long(&mut self, place: &Place<'_>, most: usize) {
        let detail = format!("may not be more than {most} bytes");
        self.add(|| FieldError::new(&place.path, Fault::TooLong, detail));
    }

    /// Too many items.
    pub(crate) fn too_many(&mut self, place: &Place<'_>, most: usize) {
        let detail = format!("must have at most {most} items");
        self.add(|| FieldError::new(&place.path, Fault::TooMany, detail));
    }

    /// The same, with how many there are.
    pub(crate) fn too_many_of(&mut self, place: &Place<'_>, count: usize, most: usize) {
        let detail = format!("must have at most {most} items");
        self.add(|| FieldError::new(&place.path, Fault::TooMany, detail).of(json!(count)));
    }

    /// The value is not one of the supported ones.
    pub(crate) fn unsupported(&mut self, place: &Place<'_>, supported: &[impl AsRef<str>]) {
        self.add(|| {
            let value = match place.value {
                Value::Null => json!(""),
                other => other.clone(),
            };
            not_supported(place, value, supported)
        });
    }

    /// The same with another value than that of the place.
    pub(crate) fn unsupported_value(
        &mut self,
        place: &Place<'_>,
        value: Value,
        supported: &[&str],
    ) {
        self.add(|| not_supported(place, value, supported));
    }

    /// If a text is given, it must be one of the supported ones.
    pub(crate) fn check_choice(&mut self, place: &Place<'_>, supported: &[impl AsRef<str>]) {
        let is_supported = supported.iter().any(|one| one.as_ref() == place.text());
        if place.is_there() && !is_supported {
            self.unsupported(place, supported);
        }
    }

    /// The same for a text that must be given.
    pub(crate) fn check_needed_choice(&mut self, place: &Place<'_>, supported: &[&str]) {
        match place.text() {
            "" => self.required(place, ""),
            _ => self.check_choice(place, supported),
        }
    }

    /// A number that is given may not be negative.
    pub(crate) fn check_not_negative(&mut self, place: &Place<'_>) {
        if place.number().is_some_and(|number| number < 0) {
            self.invalid(place, NEGATIVE);
        }
    }

    /// A port must be given.
    pub(crate) fn check_port(&mut self, place: &Place<'_>) {
        match place.number() {
            Some(number) if (1..=65535).contains(&number) => {}
            number => self.invalid_value(
                place,
                json!(number.unwrap_or_default()),
                "must be between 1 and 65535, inclusive",
            ),
        }
    }

    /// A port, by its number or name.
    pub(crate) fn check_port_or_name(&mut self, place: &Place<'_>) {
        match place.value {
            Value::String(name) => self.invalid_each(place, names::port_name(name)),
            _ => self.check_port(place),
        }
    }

    /// A number that is not negative, or a percentage.
    pub(crate) fn check_amount_or_percent(&mut self, place: &Place<'_>) {
        match place.value {
            Value::String(percent) => self.invalid_each(place, names::percent(percent)),
            _ => self.check_not_negative(place),
        }
    }

    /// A percentage may not be more than 100%.
    pub(crate) fn check_at_most_whole(&mut self, place: &Place<'_>) {
        if place.value.is_string() && amount_or_percent(place) > 100 {
            self.invalid(place, "must not be greater than 100%");
        }
    }

    /// A number that is not negative, or a percentage up to 100%.
    pub(super) fn check_share(&mut self, place: &Place<'_>) {
        self.check_amount_or_percent(place);
        self.check_at_most_whole(place);
    }

    /// A number must be given, and must be more than zero.
    pub(super) fn check_positive(&mut self, place: &Place<'_>) {
        let number = place.number().unwrap_or_default();
        if number <= 0 {
            self.invalid_value(place, json!(number), "must be greater than zero");
        }
    }

    /// An error for each text that a check of names found.
    pub(crate) fn invalid_each(&mut self, place: &Place<'_>, details: Vec<String>) {
        for detail in details {
            self.invalid_text(place, detail);
        }
    }

    /// If a name is given, it must follow a rule.
    pub(crate) fn check_name(&mut self, place: &Place<'_>, rule: NameRule) {
        if !place.text().is_empty() {
            self.invalid_each(place, names::name_errors(rule, place.text()));
        }
    }

    /// A name must be given, and must follow a rule.
    pub(crate) fn check_needed_name(&mut self, place: &Place<'_>, rule: NameRule) {
        match place.text() {
            "" => self.required(place, ""),
            _ => self.check_name(place, rule),
        }
    }

    /// Text must be given.
    pub(crate) fn check_there(&mut self, place: &Place<'_>) {
        if place.is_empty() {
            self.required(place, "");
        }
    }

    /// The items of a list, or a field of theirs, must differ.
    pub(crate) fn check_unique<'a>(&mut self, places: impl Iterator<Item = Place<'a>>) {
        let mut known = HashSet::new();
        for place in places {
            if !place.text().is_empty() && !known.insert(place.text()) {
                self.duplicate(&place);
            }
        }
    }

    /// The items of a list must have different names.
    pub(super) fn check_unique_names(&mut self, list: &Place<'_>) {
        self.check_unique(list.items().map(|item| item.at("name")));
    }

    /// A field may not change.
    pub(crate) fn check_unchanged(&mut self, new: &Place<'_>, old: &Place<'_>) {
        if !is_same(new.value, old.value) {
            self.invalid(new, IMMUTABLE);
        }
    }

    /// The same, but as a forbidden change, and with other words.
    pub(crate) fn forbid_change(&mut self, new: &Place<'_>, old: &Place<'_>, detail: &str) {
        if !is_same(new.value, old.value) {
            self.forbidden(new, detail);
        }
    }
}

fn not_supported(place: &Place<'_>, value: Value, supported: &[impl AsRef<str>]) -> FieldError {
    let quoted = supported.iter().map(|one| format!("{:?}", one.as_ref()));
    let quoted: Vec<String> = quoted.collect();
    let detail = format!("supported values: {}", quoted.join(", "));
    FieldError::new(&place.path, Fault::NotSupported, detail).of(value)
}

/// A number, or that of a percentage; 0 if it is neither.
pub(super) fn amount_or_percent(place: &Place<'_>) -> i64 {
    match place.value {
        Value::String(percent) => {
            let digits = percent.strip_suffix('%').unwrap_or_default();
            // A number that is too large to be read is more than 100% in any case.
            match names::percent(percent).is_empty() {
                true => digits.parse().unwrap_or(i64::MAX),
                false => 0,
            }
        }
        _ => place.number().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(report: Report) -> Vec<String> {
        let line = |error: &FieldError| format!("{}: {}", error.field, error.body());
        report.into_errors().iter().map(line).collect()
    }

    #[test]
    fn errors_have_the_same_text_as_upstream() {
        let object = json!({ "a": -1, "b": "x", "c": 70000, "d": "150%" });
        let whole = Place::whole(&object);
        let mut report = Report::default();
        report.check_not_negative(&whole.at("a"));
        report.check_choice(&whole.at("b"), &["A", "B"]);
        report.check_needed_choice(&whole.at("none"), &["A"]);
        report.check_port(&whole.at("c"));
        report.check_at_most_whole(&whole.at("d"));
        report.too_long(&whole.at("b"), 3);
        assert_eq!(
            texts(report),
            [
                "a: Invalid value: -1: must be greater than or equal to 0",
                "b: Unsupported value: \"x\": supported values: \"A\", \"B\"",
                "none: Required value",
                "c: Invalid value: 70000: must be between 1 and 65535, inclusive",
                "d: Invalid value: \"150%\": must not be greater than 100%",
                "b: Too long: may not be more than 3 bytes",
            ]
        );
    }

    #[test]
    fn errors_beyond_the_maximum_are_not_created() {
        let large = json!(vec![""; 20_000]);
        let small = json!(1);
        let mut report = Report::default();
        for _ in 0..MOST {
            report.invalid(&Place::whole(&small), "x");
        }
        for _ in 0..10_000 {
            report.invalid(&Place::whole(&large), "x");
            report.duplicate(&Place::whole(&large));
            report.unsupported(&Place::whole(&large), &["a"]);
        }
        assert_eq!(report.into_errors().len(), 1);
    }

    #[test]
    fn a_repeated_error_is_kept_only_once() {
        let object = json!({});
        let mut report = Report::default();
        report.required(&Place::whole(&object).at("a"), "");
        report.required(&Place::whole(&object).at("a"), "");
        assert_eq!(report.into_errors().len(), 1);
    }
}

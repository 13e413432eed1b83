//! A list of validation errors, like upstream's `field.ErrorList`, and basic checks that add to it.

use std::collections::HashSet;

use super::field::{Field, semantic_eq};
use super::names;
use crate::budget;
use crate::json::{Value, json};
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::api_resource::NameRule;

/// The maximum number of errors that are kept. An object of a few megabytes can produce far more than is useful.
const MAX_ERRORS: usize = 1000;

/// Errors beyond this total size are dropped. Each may quote a long key or value.
const MAX_ERROR_BYTES: usize = 4 << 20;

/// Warnings beyond this total size are dropped. The response is truncated to less than this anyway.
const MAX_WARNING_BYTES: usize = 16 << 10;

/// Upstream's message for an immutable field.
pub(super) const IMMUTABLE: &str = "field is immutable";

/// Upstream's message for a negative number.
const NEGATIVE_MSG: &str = "must be greater than or equal to 0";

/// Validation errors and warnings, in the order in which they were found.
#[derive(Debug, Default)]
pub(crate) struct ErrorList {
    errors: Vec<FieldError>,
    error_bytes: usize,
    warning_bytes: usize,
    /// Warnings, which do not prevent the object from being stored.
    pub(crate) warnings: Vec<String>,
    /// Set if an update leaves the pod spec or template unchanged. It was validated when it was stored, and accounts
    /// for most of the work.
    pub(super) skip_pod_spec: bool,
}

impl ErrorList {
    /// Returns the errors without duplicates.
    pub(crate) fn into_errors(self) -> Vec<FieldError> {
        let mut seen = HashSet::new();
        let mut errors = self.errors;
        errors.retain(|error| seen.insert((error.field.clone(), error.body())));
        errors
    }

    /// Returns the number of errors.
    pub(crate) fn len(&self) -> usize {
        self.errors.len()
    }

    /// Returns whether further errors are dropped.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.len() >= MAX_ERRORS || self.error_bytes >= MAX_ERROR_BYTES
    }

    /// Returns whether further warnings are kept.
    pub(super) fn accepts_warnings(&self) -> bool {
        self.warning_bytes <= MAX_WARNING_BYTES
    }

    /// Appends errors from another validator.
    pub(crate) fn add_all(&mut self, errors: impl IntoIterator<Item = FieldError>) {
        for error in errors.into_iter().take(MAX_ERRORS) {
            self.add(|| error);
        }
    }

    /// Removes the errors that are also in `other`.
    pub(super) fn remove_all(&mut self, other: Self) {
        let other: HashSet<_> = other
            .errors
            .iter()
            .map(|error| (error.field.clone(), error.body()))
            .collect();
        self.errors
            .retain(|error| !other.contains(&(error.field.clone(), error.body())));
        self.error_bytes = self.errors.iter().map(FieldError::size).sum();
    }

    /// Appends the errors of `other`, sorted by message.
    pub(crate) fn add_sorted(&mut self, other: Self) {
        let mut errors = other.errors;
        errors.sort_by_cached_key(|error| format!("{}: {}", error.field, error.body()));
        self.add_all(errors);
    }

    /// Adds an error. It is only constructed if the list is not full.
    fn add(&mut self, error: impl FnOnce() -> FieldError) {
        if !self.is_full() {
            let error = error();
            self.error_bytes += error.size();
            self.errors.push(error);
        }
    }

    /// Adds a warning.
    pub(crate) fn warn(&mut self, message: impl Into<String>) {
        let message = message.into();
        budget::charge_steps(message.len());
        if self.accepts_warnings() {
            self.warning_bytes += message.len();
            self.warnings.push(message);
        }
    }

    /// Adds a `Required` error.
    pub(crate) fn required(&mut self, field: &Field<'_>, detail: &str) {
        self.add(|| FieldError::new(&field.path, ErrorType::Required, detail));
    }

    /// Adds an `Invalid` error with the field's value.
    pub(crate) fn invalid(&mut self, field: &Field<'_>, detail: impl Into<String>) {
        self.add(|| {
            FieldError::new(&field.path, ErrorType::Invalid, detail).with_value(field.value.clone())
        });
    }

    /// Adds an `Invalid` error for a string field. A missing value is reported as `""`.
    pub(crate) fn invalid_str(&mut self, field: &Field<'_>, detail: impl Into<String>) {
        self.add(|| {
            FieldError::new(&field.path, ErrorType::Invalid, detail).with_value(field.as_str())
        });
    }

    /// Adds an `Invalid` error with an explicit value.
    pub(crate) fn invalid_value(
        &mut self,
        field: &Field<'_>,
        value: Value,
        detail: impl Into<String>,
    ) {
        self.add(|| FieldError::new(&field.path, ErrorType::Invalid, detail).with_value(value));
    }

    /// Adds a `Forbidden` error.
    pub(crate) fn forbidden(&mut self, field: &Field<'_>, detail: impl Into<String>) {
        self.add(|| FieldError::new(&field.path, ErrorType::Forbidden, detail));
    }

    /// Adds a `Duplicate` error with the field's value.
    pub(crate) fn duplicate(&mut self, field: &Field<'_>) {
        self.add(|| {
            FieldError::new(&field.path, ErrorType::Duplicate, "").with_value(field.value.clone())
        });
    }

    /// Adds a `Duplicate` error with an explicit value and detail.
    pub(crate) fn duplicate_value(&mut self, field: &Field<'_>, value: Value, detail: &str) {
        self.add(|| FieldError::new(&field.path, ErrorType::Duplicate, detail).with_value(value));
    }

    /// Adds a `NotFound` error.
    pub(crate) fn not_found(&mut self, field: &Field<'_>, detail: &str) {
        self.add(|| {
            FieldError::new(&field.path, ErrorType::NotFound, detail).with_value(field.as_str())
        });
    }

    /// Adds a `TooLong` error for more than `max` bytes.
    pub(crate) fn too_long(&mut self, field: &Field<'_>, max: usize) {
        let detail = format!("may not be more than {max} bytes");
        self.add(|| FieldError::new(&field.path, ErrorType::TooLong, detail));
    }

    /// Adds a `TooMany` error for more than `max` items.
    pub(crate) fn too_many(&mut self, field: &Field<'_>, max: usize) {
        let detail = format!("must have at most {max} items");
        self.add(|| FieldError::new(&field.path, ErrorType::TooMany, detail));
    }

    /// Adds a `TooMany` error that includes the actual count.
    pub(crate) fn too_many_with_count(&mut self, field: &Field<'_>, count: usize, max: usize) {
        let detail = format!("must have at most {max} items");
        self.add(|| {
            FieldError::new(&field.path, ErrorType::TooMany, detail).with_value(json!(count))
        });
    }

    /// Adds a `NotSupported` error with the field's value.
    pub(crate) fn unsupported(&mut self, field: &Field<'_>, supported: &[impl AsRef<str>]) {
        self.add(|| {
            let value = match field.value {
                Value::Null => json!(""),
                other => other.clone(),
            };
            not_supported(field, value, supported)
        });
    }

    /// Adds a `NotSupported` error with an explicit value.
    pub(crate) fn unsupported_value(
        &mut self,
        field: &Field<'_>,
        value: Value,
        supported: &[&str],
    ) {
        self.add(|| not_supported(field, value, supported));
    }

    /// Checks that a field, if set, has one of the supported values.
    pub(crate) fn check_enum(&mut self, field: &Field<'_>, supported: &[impl AsRef<str>]) {
        let is_supported = supported.iter().any(|one| one.as_ref() == field.as_str());
        if field.is_set() && !is_supported {
            self.unsupported(field, supported);
        }
    }

    /// Checks that a field is set to one of the supported values.
    pub(crate) fn check_required_enum(&mut self, field: &Field<'_>, supported: &[&str]) {
        match field.as_str() {
            "" => self.required(field, ""),
            _ => self.check_enum(field, supported),
        }
    }

    /// Checks that a number, if set, is not negative.
    pub(crate) fn check_non_negative(&mut self, field: &Field<'_>) {
        if field.as_i64().is_some_and(|number| number < 0) {
            self.invalid(field, NEGATIVE_MSG);
        }
    }

    /// Checks that a field is set to a valid port number.
    pub(crate) fn check_port(&mut self, field: &Field<'_>) {
        match field.as_i64() {
            Some(number) if (1..=65535).contains(&number) => {}
            number => self.invalid_value(
                field,
                json!(number.unwrap_or_default()),
                "must be between 1 and 65535, inclusive",
            ),
        }
    }

    /// Checks a port number or name.
    pub(crate) fn check_port_or_name(&mut self, field: &Field<'_>) {
        match field.value {
            Value::String(name) => self.invalid_each(field, names::port_name(name)),
            _ => self.check_port(field),
        }
    }

    /// Checks for a non-negative integer or a percentage.
    pub(crate) fn check_int_or_percent(&mut self, field: &Field<'_>) {
        match field.value {
            Value::String(percent) => self.invalid_each(field, names::percent(percent)),
            _ => self.check_non_negative(field),
        }
    }

    /// Checks that a percentage does not exceed 100%.
    pub(crate) fn check_max_100_percent(&mut self, field: &Field<'_>) {
        if field.value.is_string() && int_or_percent(field) > 100 {
            self.invalid(field, "must not be greater than 100%");
        }
    }

    /// Checks for a non-negative integer or a percentage of at most 100%.
    pub(super) fn check_int_or_max_100_percent(&mut self, field: &Field<'_>) {
        self.check_int_or_percent(field);
        self.check_max_100_percent(field);
    }

    /// Checks that a number is set and positive.
    pub(super) fn check_positive(&mut self, field: &Field<'_>) {
        let number = field.as_i64().unwrap_or_default();
        if number <= 0 {
            self.invalid_value(field, json!(number), "must be greater than zero");
        }
    }

    /// Adds an `Invalid` error for each message.
    pub(crate) fn invalid_each(&mut self, field: &Field<'_>, details: Vec<String>) {
        for detail in details {
            self.invalid_str(field, detail);
        }
    }

    /// Checks a name, if set.
    pub(crate) fn check_name(&mut self, field: &Field<'_>, rule: NameRule) {
        if !field.as_str().is_empty() {
            self.invalid_each(field, names::name_errors(rule, field.as_str()));
        }
    }

    /// Checks that a name is set and valid.
    pub(crate) fn check_required_name(&mut self, field: &Field<'_>, rule: NameRule) {
        match field.as_str() {
            "" => self.required(field, ""),
            _ => self.check_name(field, rule),
        }
    }

    /// Checks that a field is not empty.
    pub(crate) fn check_required(&mut self, field: &Field<'_>) {
        if field.is_empty() {
            self.required(field, "");
        }
    }

    /// Checks that the non-empty strings in `fields` are unique.
    pub(crate) fn check_unique<'a>(&mut self, fields: impl Iterator<Item = Field<'a>>) {
        let mut seen = HashSet::new();
        for field in fields {
            if !field.as_str().is_empty() && !seen.insert(field.as_str()) {
                self.duplicate(&field);
            }
        }
    }

    /// Checks that the items of a list have unique names.
    pub(super) fn check_unique_names(&mut self, list: &Field<'_>) {
        self.check_unique(list.items().map(|item| item.at("name")));
    }

    /// Adds an `Invalid` error if a field has changed.
    pub(crate) fn check_immutable(&mut self, new: &Field<'_>, old: &Field<'_>) {
        if !semantic_eq(new.value, old.value) {
            self.invalid(new, IMMUTABLE);
        }
    }

    /// Adds a `Forbidden` error with the given detail if a field has changed.
    pub(crate) fn forbid_change(&mut self, new: &Field<'_>, old: &Field<'_>, detail: &str) {
        if !semantic_eq(new.value, old.value) {
            self.forbidden(new, detail);
        }
    }
}

fn not_supported(field: &Field<'_>, value: Value, supported: &[impl AsRef<str>]) -> FieldError {
    let quoted = supported.iter().map(|one| format!("{:?}", one.as_ref()));
    let quoted: Vec<String> = quoted.collect();
    let detail = format!("supported values: {}", quoted.join(", "));
    FieldError::new(&field.path, ErrorType::NotSupported, detail).with_value(value)
}

/// Returns the integer or percentage value, or 0 if it is neither.
pub(super) fn int_or_percent(field: &Field<'_>) -> i64 {
    match field.value {
        Value::String(percent) => {
            let digits = percent.strip_suffix('%').unwrap_or_default();
            // A number too large to parse certainly exceeds 100%.
            match names::percent(percent).is_empty() {
                true => digits.parse().unwrap_or(i64::MAX),
                false => 0,
            }
        }
        _ => field.as_i64().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(errs: ErrorList) -> Vec<String> {
        let line = |error: &FieldError| format!("{}: {}", error.field, error.body());
        errs.into_errors().iter().map(line).collect()
    }

    #[test]
    fn errors_have_the_same_text_as_upstream() {
        let object = json!({ "a": -1, "b": "x", "c": 70000, "d": "150%" });
        let root = Field::root(&object);
        let mut errs = ErrorList::default();
        errs.check_non_negative(&root.at("a"));
        errs.check_enum(&root.at("b"), &["A", "B"]);
        errs.check_required_enum(&root.at("none"), &["A"]);
        errs.check_port(&root.at("c"));
        errs.check_max_100_percent(&root.at("d"));
        errs.too_long(&root.at("b"), 3);
        assert_eq!(
            messages(errs),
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
        let mut errs = ErrorList::default();
        for _ in 0..MAX_ERRORS {
            errs.invalid(&Field::root(&small), "x");
        }
        for _ in 0..10_000 {
            errs.invalid(&Field::root(&large), "x");
            errs.duplicate(&Field::root(&large));
            errs.unsupported(&Field::root(&large), &["a"]);
        }
        assert_eq!(errs.into_errors().len(), 1);
    }

    #[test]
    fn a_repeated_error_is_kept_only_once() {
        let object = json!({});
        let mut errs = ErrorList::default();
        errs.required(&Field::root(&object).at("a"), "");
        errs.required(&Field::root(&object).at("a"), "");
        assert_eq!(errs.into_errors().len(), 1);
    }
}

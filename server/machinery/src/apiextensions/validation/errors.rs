//! Collects schema validation errors in upstream's format.

use std::collections::HashSet;

use crate::json::Value;
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::schema::path::FieldPath;

/// The maximum number of errors that are kept. An object of a few megabytes can produce a huge number.
const MAX_ERRORS: usize = 1000;

/// The maximum total size of the errors. Each may contain a long key or value.
const MAX_ERROR_BYTES: usize = 4 << 20;

/// Errors in the order of their discovery. The first one is always kept.
#[derive(Default)]
pub(super) struct ErrorCollector {
    /// The field being validated; empty for the whole object.
    pub(super) base: &'static str,
    /// Whether to record only that an error occurred, without building it.
    pub(super) is_quiet: bool,
    has_quiet_errors: bool,
    errors: Vec<FieldError>,
    bytes: usize,
}

impl ErrorCollector {
    pub(super) fn child(base: &'static str) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.errors.is_empty() && !self.has_quiet_errors
    }

    /// Appends the errors of another collector.
    pub(super) fn append(&mut self, other: Self) {
        self.has_quiet_errors |= other.has_quiet_errors;
        other.errors.into_iter().for_each(|error| self.push(error));
    }

    /// Returns the errors, deduplicated.
    pub(super) fn into_errors(self) -> Vec<FieldError> {
        let mut errors = self.errors;
        if errors.len() > 1 {
            let mut known = HashSet::new();
            errors.retain(|error| known.insert((error.field.clone(), error.body())));
        }
        errors
    }

    /// Returns whether further errors are dropped.
    pub(super) fn is_full(&self) -> bool {
        self.errors.len() >= MAX_ERRORS || self.bytes >= MAX_ERROR_BYTES
    }

    /// Adds an error.
    pub(super) fn push(&mut self, error: FieldError) {
        if self.is_full() {
            return;
        }
        self.bytes += error.size();
        self.errors.push(error);
    }

    /// Adds a schema error. `detail` receives the path of the value, in the notation of upstream's messages.
    pub(super) fn add(
        &mut self,
        at: &FieldPath<'_>,
        error_type: ErrorType,
        value: Option<&Value>,
        detail: impl FnOnce(&str) -> String,
    ) {
        if self.is_quiet {
            self.has_quiet_errors = true;
            return;
        }
        if self.is_full() {
            return;
        }
        let path = at.dotted();
        let mut error = FieldError::new(self.field(&path), error_type, detail(&path));
        error.value = value.cloned();
        self.push(error);
    }

    /// Adds an error that does not come from OpenAPI validation. Such errors have map keys in brackets.
    pub(super) fn add_at(
        &mut self,
        at: &FieldPath<'_>,
        error_type: ErrorType,
        value: Option<&Value>,
        detail: &str,
    ) {
        if !self.is_full() {
            let mut error = FieldError::new(at.path(), error_type, detail);
            error.value = value.cloned();
            self.push(error);
        }
    }

    /// Adds an error for which upstream has no field path, so that only the detail names the field.
    pub(super) fn add_without_field(
        &mut self,
        at: &FieldPath<'_>,
        detail: impl FnOnce(&str) -> String,
    ) {
        let start = self.errors.len();
        self.add(at, ErrorType::Invalid, Some(&Value::from("")), detail);
        let field = self.field("");
        if let Some(error) = self.errors.get_mut(start) {
            error.field = field;
        }
    }

    /// Adds an error for a missing field.
    pub(super) fn required(&mut self, at: &FieldPath<'_>) {
        self.add(at, ErrorType::Required, None, |_| String::new());
    }

    /// Converts the path used in a message to the field path of the error.
    fn field(&self, path: &str) -> String {
        let path = path.strip_prefix('.').unwrap_or(path);
        match (self.base, path) {
            ("", "") => "<nil>".to_owned(),
            ("", path) => path.to_owned(),
            (base, "") => base.to_owned(),
            (base, path) => format!("{base}.{path}"),
        }
    }
}

/// Returns a detail such as `must have at max 3 items`.
pub(super) fn at_most(max: i64) -> String {
    let items = if max == 1 { "item" } else { "items" };
    format!("must have at most {max} {items}")
}

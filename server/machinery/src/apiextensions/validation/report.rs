//! Errors of values in upstream's words.

use std::collections::HashSet;

use crate::apiextensions::place::Place;
use crate::json::Value;
use crate::meta::status::{Fault, FieldError};

/// More errors than this are not kept: nobody reads them, and an object of a few megabytes can have a great many.
const MOST: usize = 1000;

/// The most bytes of all errors together: each may contain a long key or text.
const MOST_BYTES: usize = 4 << 20;

/// Errors in the order in which they were found. The first one is always kept.
#[derive(Default)]
pub(super) struct Report {
    /// The field that was checked; empty for the whole object.
    pub(super) base: &'static str,
    /// Only whether there is an error matters.
    pub(super) is_quiet: bool,
    has_quiet_errors: bool,
    errors: Vec<FieldError>,
    bytes: usize,
}

impl Report {
    pub(super) fn below(base: &'static str) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.errors.is_empty() && !self.has_quiet_errors
    }

    /// Takes over the errors of another report.
    pub(super) fn append(&mut self, mut other: Self) {
        self.has_quiet_errors |= other.has_quiet_errors;
        self.bytes += other.bytes;
        self.errors.append(&mut other.errors);
        self.errors.truncate(MOST);
    }

    /// All errors, each only once.
    pub(super) fn into_errors(self) -> Vec<FieldError> {
        let mut errors = self.errors;
        if errors.len() > 1 {
            let mut known = HashSet::new();
            errors.retain(|error| known.insert((error.field.clone(), error.body())));
        }
        errors
    }

    /// Whether no more errors are kept.
    pub(super) fn is_full(&self) -> bool {
        self.errors.len() >= MOST || self.bytes >= MOST_BYTES
    }

    /// Adds an error.
    pub(super) fn push(&mut self, error: FieldError) {
        if self.is_full() {
            return;
        }
        self.bytes += error.field.len() + error.detail.len();
        if let Some(Value::String(text)) = &error.value {
            self.bytes += text.len();
        }
        self.errors.push(error);
    }

    /// Adds an error. Its detail is made from the path of the value, as upstream writes it there.
    pub(super) fn add(
        &mut self,
        place: &Place<'_>,
        fault: Fault,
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
        let path = place.dotted();
        let mut error = FieldError::new(self.field(&path), fault, detail(&path));
        error.value = value.cloned();
        self.push(error);
    }

    /// Adds an error of the rules that are not those of schemas: they write paths in another way.
    pub(super) fn add_at(
        &mut self,
        place: &Place<'_>,
        fault: Fault,
        value: Option<&Value>,
        detail: &str,
    ) {
        if !self.is_full() {
            let mut error = FieldError::new(place.path(), fault, detail);
            error.value = value.cloned();
            self.push(error);
        }
    }

    /// An error whose field upstream does not know, so that only the detail names it.
    pub(super) fn add_unplaced(&mut self, place: &Place<'_>, detail: impl FnOnce(&str) -> String) {
        let start = self.errors.len();
        self.add(place, Fault::Invalid, Some(&Value::from("")), detail);
        let field = self.field("");
        if let Some(error) = self.errors.get_mut(start) {
            error.field = field;
        }
    }

    /// A missing field.
    pub(super) fn required(&mut self, place: &Place<'_>) {
        self.add(place, Fault::Required, None, |_| String::new());
    }

    /// The field of an error, from the path that the message has.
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

/// `must have at most 3 items`
pub(super) fn at_most(most: i64) -> String {
    let items = if most == 1 { "item" } else { "items" };
    format!("must have at most {most} {items}")
}

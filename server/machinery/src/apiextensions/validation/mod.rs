//! Validates custom resources against their schema.
//!
//! - `validator`: types and value validations, with `numbers` and `combinators`;
//! - `errors`: collects errors in upstream's format;
//! - `correlation`: finds the old values for ratcheting;
//! - `embedded`, `list_type`, `scale`: embedded resources, set and map lists, and the `scale` subresource;
//! - `cel_evaluation`: the CEL rules, which run last.

mod cel_evaluation;
mod combinators;
mod correlation;
mod embedded;
mod errors;
mod list_type;
mod numbers;
mod scale;
mod validator;

pub use cel_evaluation::validate_cel_rules;
pub(super) use cel_evaluation::validate_default;
use correlation::OldValue;
use validator::Validator;

use super::CrdInfo;
use crate::json::Value;
use crate::meta::status::FieldError;
use crate::scheme::schema::Schema;
use crate::scheme::schema::constraints::{FieldLookup, field};
use crate::scheme::schema::path::FieldPath;

/// Validates a new custom resource.
pub fn validate_custom_resource(custom: &CrdInfo, object: &Value) -> Vec<FieldError> {
    let mut validator = Validator::default();
    validator.ratcheted_value(object, &custom.schema, None, &FieldPath::Root);
    let mut errors = validator.into_errors();
    scale::check_spec_replicas(custom, object, &mut errors);
    scale::check_status_replicas(custom, object, &mut errors);
    errors.extend(embedded::errors(&custom.schema, object));
    errors.extend(list_type::errors(&custom.schema, object));
    errors
}

/// Validates an update of a custom resource. Errors in unchanged values are ratcheted. `subresource` is the subresource
/// that was written, or empty.
pub fn validate_custom_resource_update(
    custom: &CrdInfo,
    new: &Value,
    old: &Value,
    subresource: &str,
) -> Vec<FieldError> {
    let is_status = subresource == "status";
    let mut errors = if is_status {
        validate_status(custom, new, old)
    } else {
        validate_ratcheted(&custom.schema, new, Some(old), "")
    };
    if !is_status {
        scale::check_spec_replicas(custom, new, &mut errors);
    }
    scale::check_status_replicas(custom, new, &mut errors);
    if !is_status {
        errors.extend(embedded::errors(&custom.schema, new));
    }
    let duplicates = list_type::errors(&custom.schema, new);
    if !duplicates.is_empty() && list_type::errors(&custom.schema, old).is_empty() {
        errors.extend(duplicates);
    }
    errors
}

/// Validates only `status`, as upstream does for status updates.
fn validate_status(custom: &CrdInfo, new: &Value, old: &Value) -> Vec<FieldError> {
    match (new.get("status"), field(&custom.schema, "status")) {
        (Some(status), FieldLookup::Schema(schema)) => {
            validate_ratcheted(schema, status, old.get("status"), "status")
        }
        _ => Vec::new(),
    }
}

/// Validates with ratcheting. The old value is only consulted if there are errors.
fn validate_ratcheted(
    schema: &Schema,
    new: &Value,
    old: Option<&Value>,
    base: &'static str,
) -> Vec<FieldError> {
    let mut validator = Validator::child(base);
    validator.ratcheted_value(new, schema, None, &FieldPath::Root);
    let errors = validator.into_errors();
    let Some(old) = old.filter(|_| !errors.is_empty()) else {
        return errors;
    };
    let mut validator = Validator::child(base);
    let old_value = OldValue { value: old, schema };
    validator.ratcheted_value(new, schema, Some(old_value), &FieldPath::Root);
    validator.into_errors()
}

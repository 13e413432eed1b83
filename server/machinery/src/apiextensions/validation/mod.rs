//! Checks custom objects against their schema.
//!
//! - `walk`: types and value validations; `numbers`: those of numbers; `alternatives`: several schemas for one value;
//!   `report`: their errors in upstream's words;
//! - `before`: what of an object was there before, so that old errors can be tolerated;
//! - `objects`: objects of Kubernetes inside of others; `keys`: lists whose items must differ; `scale`: the numbers that
//!   the subresource `scale` shows;
//! - `expressions`: rules in CEL, which come last.

mod alternatives;
mod before;
mod expressions;
mod keys;
mod numbers;
mod objects;
mod report;
mod scale;
mod walk;

use before::Before;
pub use expressions::follow_rules;
pub(super) use expressions::of_default;
use walk::Walk;

use super::Custom;
use super::place::Place;
use super::rules::{Said, field};
use crate::json::Value;
use crate::meta::status::FieldError;
use crate::scheme::schema::Schema;

/// The errors of a new object.
pub fn created(custom: &Custom, object: &Value) -> Vec<FieldError> {
    let mut walk = Walk::default();
    walk.part(object, &custom.schema, None, &Place::Root);
    let mut errors = walk.into_errors();
    scale::check_wanted(custom, object, &mut errors);
    scale::check_current(custom, object, &mut errors);
    errors.extend(objects::errors(&custom.schema, object));
    errors.extend(keys::errors(&custom.schema, object));
    errors
}

/// The errors of a changed object. What was wrong before, and has not changed, is no error. `subresource` is the one that
/// was written, or empty.
pub fn updated(custom: &Custom, new: &Value, old: &Value, subresource: &str) -> Vec<FieldError> {
    let is_status = subresource == "status";
    let mut errors = if is_status {
        changed_status(custom, new, old)
    } else {
        changed(&custom.schema, new, Some(old), "")
    };
    if !is_status {
        scale::check_wanted(custom, new, &mut errors);
    }
    scale::check_current(custom, new, &mut errors);
    if !is_status {
        errors.extend(objects::errors(&custom.schema, new));
    }
    let repeated = keys::errors(&custom.schema, new);
    if !repeated.is_empty() && keys::errors(&custom.schema, old).is_empty() {
        errors.extend(repeated);
    }
    errors
}

/// Of the status, upstream checks only the status.
fn changed_status(custom: &Custom, new: &Value, old: &Value) -> Vec<FieldError> {
    match (new.get("status"), field(&custom.schema, "status")) {
        (Some(status), Said::Schema(schema)) => {
            changed(schema, status, old.get("status"), "status")
        }
        _ => Vec::new(),
    }
}

/// The old value matters only if there are errors.
fn changed(
    schema: &Schema,
    new: &Value,
    old: Option<&Value>,
    base: &'static str,
) -> Vec<FieldError> {
    let mut walk = Walk::below(base);
    walk.part(new, schema, None, &Place::Root);
    let errors = walk.into_errors();
    let Some(old) = old.filter(|_| !errors.is_empty()) else {
        return errors;
    };
    let mut walk = Walk::below(base);
    let before = Before { value: old, schema };
    walk.part(new, schema, Some(before), &Place::Root);
    walk.into_errors()
}

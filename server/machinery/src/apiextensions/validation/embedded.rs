//! Validates embedded resources (`x-kubernetes-embedded-resource`).

use super::errors::ErrorCollector;
use crate::json::{Map, Value};
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::api_resource::NameRule;
use crate::scheme::schema::constraints::{FieldLookup, contains, field};
use crate::scheme::schema::path::FieldPath;
use crate::scheme::schema::{Schema, Shape};
use crate::validation;

/// Returns the errors in the `TypeMeta` and `ObjectMeta` of all embedded resources.
pub(super) fn errors(schema: &Schema, object: &Value) -> Vec<FieldError> {
    let mut errs = ErrorCollector::default();
    check(schema, object, &FieldPath::Root, &mut errs);
    errs.into_errors()
}

fn check(schema: &Schema, value: &Value, at: &FieldPath<'_>, errs: &mut ErrorCollector) {
    if !contains(schema).objects {
        return;
    }
    match value {
        Value::Object(object) => {
            if schema
                .constraints
                .as_ref()
                .is_some_and(|constraints| constraints.is_object)
            {
                check_object(object, at, errs);
            }
            for (name, value) in object {
                if let FieldLookup::Schema(inner) = field(schema, name) {
                    check(inner, value, &FieldPath::child(at, schema, name), errs);
                }
            }
        }
        Value::Array(items) => {
            if let Shape::List(schema) = &schema.shape {
                for (index, item) in items.iter().enumerate() {
                    check(schema, item, &FieldPath::Index(at, index), errs);
                }
            }
        }
        _ => {}
    }
}

fn check_object(object: &Map, at: &FieldPath<'_>, errs: &mut ErrorCollector) {
    for name in ["apiVersion", "kind"] {
        if !object.contains_key(name) {
            errs.add_at(&FieldPath::Field(at, name), ErrorType::Required, None, "");
        }
    }
    for (name, check) in [
        ("apiVersion", version_error as fn(&str) -> Option<String>),
        ("kind", kind_error),
    ] {
        let message = match object.get(name) {
            None => None,
            Some(Value::String(text)) if text.is_empty() => Some("must not be empty".to_owned()),
            Some(Value::String(text)) => check(text),
            Some(_) => Some("must be a string".to_owned()),
        };
        if let (Some(message), Some(value)) = (message, object.get(name)) {
            errs.add_at(
                &FieldPath::Field(at, name),
                ErrorType::Invalid,
                Some(value),
                &message,
            );
        }
    }
    if let Some(metadata) = object.get("metadata") {
        for mut error in validation::validate_embedded_metadata(metadata) {
            if errs.is_full() {
                return;
            }
            let metadata = FieldPath::Field(at, "metadata").path();
            error.field = format!("{metadata}.{}", error.field);
            errs.push(error);
        }
    }
}

fn version_error(text: &str) -> Option<String> {
    let is_invalid = text.matches('/').count() > 1;
    is_invalid.then(|| format!("unexpected GroupVersion string: {text}"))
}

fn kind_error(text: &str) -> Option<String> {
    let errors = validation::name_errors(NameRule::ServiceLabel, &text.to_lowercase());
    let prefix = "may have mixed case, but should otherwise match: ";
    (!errors.is_empty()).then(|| format!("{prefix}{}", errors.join(",")))
}

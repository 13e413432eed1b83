//! Validates the fields that the `scale` subresource exposes.

use crate::apiextensions::CrdInfo;
use crate::json::{Value, json};
use crate::meta::status::{ErrorType, FieldError};

/// Validates the field at `specReplicasPath`.
pub(super) fn check_spec_replicas(custom: &CrdInfo, object: &Value, errors: &mut Vec<FieldError>) {
    if let Some(scale) = &custom.scale {
        check_number(&scale.spec_replicas, object, errors);
    }
}

/// Validates the fields at `statusReplicasPath` and `labelSelectorPath`.
pub(super) fn check_status_replicas(
    custom: &CrdInfo,
    object: &Value,
    errors: &mut Vec<FieldError>,
) {
    let Some(scale) = &custom.scale else {
        return;
    };
    check_number(&scale.status_replicas, object, errors);
    let Some(names) = &scale.selector else {
        return;
    };
    let message = match find(names, object) {
        Ok(None | Some(Value::String(_))) => return,
        Ok(Some(value)) => wrong_type(names, value, "string"),
        Err(message) => message,
    };
    errors.push(FieldError::new(path(names), ErrorType::Invalid, message).with_value(""));
}

fn check_number(names: &[String], object: &Value, errors: &mut Vec<FieldError>) {
    let (number, message) = match find(names, object) {
        Ok(None) => return,
        Ok(Some(value)) => match value.as_i64() {
            Some(number) if number < 0 => (number, "should be a non-negative integer".to_owned()),
            Some(number) if number > i64::from(i32::MAX) => {
                let message = format!("should be less than or equal to {}", i32::MAX);
                (number, message)
            }
            Some(_) => return,
            None => (0, wrong_type(names, value, "int64")),
        },
        Err(message) => (0, message),
    };
    errors
        .push(FieldError::new(path(names), ErrorType::Invalid, message).with_value(json!(number)));
}

fn path(names: &[String]) -> String {
    format!(".{}", names.join("."))
}

/// Returns the value at a path. Fails if an ancestor is not an object.
fn find<'a>(names: &[String], object: &'a Value) -> Result<Option<&'a Value>, String> {
    let mut value = object;
    for (index, name) in names.iter().enumerate() {
        value = match value {
            Value::Null => return Ok(None),
            Value::Object(object) => match object.get(name) {
                Some(value) => value,
                None => return Ok(None),
            },
            other => {
                return Err(wrong_type(
                    &names[..=index],
                    other,
                    "map[string]interface{}",
                ));
            }
        };
    }
    Ok(Some(value))
}

fn wrong_type(names: &[String], value: &Value, expected: &str) -> String {
    let (formatted, is) = match value {
        Value::Null => ("<nil>".to_owned(), "<nil>"),
        Value::Bool(value) => (value.to_string(), "bool"),
        Value::Number(number) if number.is_i64() => (number.to_string(), "int64"),
        Value::Number(number) => (number.to_string(), "float64"),
        Value::String(text) => (text.to_string(), "string"),
        Value::Array(_) => (value.to_string(), "[]interface {}"),
        Value::Object(_) => (value.to_string(), "map[string]interface {}"),
    };
    let path = path(names);
    format!("{path} accessor error: {formatted} is of the type {is}, expected {expected}")
}

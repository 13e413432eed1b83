//! The numbers that the subresource `scale` shows.

use crate::apiextensions::Custom;
use crate::json::{Value, json};
use crate::meta::status::{Fault, FieldError};

/// Checks the wanted number.
pub(super) fn check_wanted(custom: &Custom, object: &Value, errors: &mut Vec<FieldError>) {
    if let Some(scale) = &custom.scale {
        check_number(&scale.wanted, object, errors);
    }
}

/// Checks the current number, and the selector.
pub(super) fn check_current(custom: &Custom, object: &Value, errors: &mut Vec<FieldError>) {
    let Some(scale) = &custom.scale else {
        return;
    };
    check_number(&scale.current, object, errors);
    let Some(names) = &scale.selector else {
        return;
    };
    let why = match find(names, object) {
        Ok(None | Some(Value::String(_))) => return,
        Ok(Some(value)) => wrong_type(names, value, "string"),
        Err(why) => why,
    };
    errors.push(FieldError::new(path(names), Fault::Invalid, why).of(""));
}

fn check_number(names: &[String], object: &Value, errors: &mut Vec<FieldError>) {
    let (number, why) = match find(names, object) {
        Ok(None) => return,
        Ok(Some(value)) => match value.as_i64() {
            Some(number) if number < 0 => (number, "should be a non-negative integer".to_owned()),
            Some(number) if number > i64::from(i32::MAX) => {
                let why = format!("should be less than or equal to {}", i32::MAX);
                (number, why)
            }
            Some(_) => return,
            None => (0, wrong_type(names, value, "int64")),
        },
        Err(why) => (0, why),
    };
    errors.push(FieldError::new(path(names), Fault::Invalid, why).of(json!(number)));
}

fn path(names: &[String]) -> String {
    format!(".{}", names.join("."))
}

/// The value at a path. Fails if something on the way is no object.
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

fn wrong_type(names: &[String], value: &Value, wanted: &str) -> String {
    let (shown, is) = match value {
        Value::Null => ("<nil>".to_owned(), "<nil>"),
        Value::Bool(value) => (value.to_string(), "bool"),
        Value::Number(number) if number.is_i64() => (number.to_string(), "int64"),
        Value::Number(number) => (number.to_string(), "float64"),
        Value::String(text) => (text.to_string(), "string"),
        Value::Array(_) => (value.to_string(), "[]interface {}"),
        Value::Object(_) => (value.to_string(), "map[string]interface {}"),
    };
    let path = path(names);
    format!("{path} accessor error: {shown} is of the type {is}, expected {wanted}")
}

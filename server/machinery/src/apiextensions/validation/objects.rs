//! Objects of Kubernetes inside of others: `x-kubernetes-embedded-resource`.

use super::report::Report;
use crate::apiextensions::place::Place;
use crate::apiextensions::rules::{Said, field, inside};
use crate::json::{Map, Value};
use crate::meta::status::{Fault, FieldError};
use crate::scheme::kind::NameRule;
use crate::scheme::schema::{Schema, Shape};
use crate::validation;

/// What is wrong with type and metadata of the objects inside of an object.
pub(super) fn errors(schema: &Schema, object: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    check(schema, object, &Place::Root, &mut report);
    report.into_errors()
}

fn check(schema: &Schema, value: &Value, place: &Place<'_>, report: &mut Report) {
    if !inside(schema).objects {
        return;
    }
    match value {
        Value::Object(object) => {
            if schema.rules.as_ref().is_some_and(|rules| rules.is_object) {
                check_object(object, place, report);
            }
            for (name, value) in object {
                if let Said::Schema(inner) = field(schema, name) {
                    check(inner, value, &Place::below(place, schema, name), report);
                }
            }
        }
        Value::Array(items) => {
            if let Shape::List(schema) = &schema.shape {
                for (index, item) in items.iter().enumerate() {
                    check(schema, item, &Place::Index(place, index), report);
                }
            }
        }
        _ => {}
    }
}

fn check_object(object: &Map, place: &Place<'_>, report: &mut Report) {
    for name in ["apiVersion", "kind"] {
        if !object.contains_key(name) {
            report.add_at(&Place::Field(place, name), Fault::Required, None, "");
        }
    }
    for (name, check) in [
        ("apiVersion", version_error as fn(&str) -> Option<String>),
        ("kind", kind_error),
    ] {
        let why = match object.get(name) {
            None => None,
            Some(Value::String(text)) if text.is_empty() => Some("must not be empty".to_owned()),
            Some(Value::String(text)) => check(text),
            Some(_) => Some("must be a string".to_owned()),
        };
        if let (Some(why), Some(value)) = (why, object.get(name)) {
            report.add_at(
                &Place::Field(place, name),
                Fault::Invalid,
                Some(value),
                &why,
            );
        }
    }
    if let Some(metadata) = object.get("metadata") {
        for mut error in validation::embedded(metadata) {
            if report.is_full() {
                return;
            }
            let metadata = Place::Field(place, "metadata").path();
            error.field = format!("{metadata}.{}", error.field);
            report.push(error);
        }
    }
}

fn version_error(text: &str) -> Option<String> {
    let is_wrong = text.matches('/').count() > 1;
    is_wrong.then(|| format!("unexpected GroupVersion string: {text}"))
}

fn kind_error(text: &str) -> Option<String> {
    let why = validation::name_errors(NameRule::ServiceLabel, &text.to_lowercase());
    let words = "may have mixed case, but should otherwise match: ";
    (!why.is_empty()).then(|| format!("{words}{}", why.join(",")))
}

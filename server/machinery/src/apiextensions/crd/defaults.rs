//! Defaults in a schema: each must be a value that the schema accepts.

use super::node::Node;
use crate::apiextensions;
use crate::apiextensions::Custom;
use crate::json::{Value, json};
use crate::meta::status::FieldError;
use crate::validation::Report;

/// The field of an object that has a default as its value.
const FIELD: &str = "value";

/// Checks all defaults. The schema must be structural. `no_unknown` refuses fields that would be left out.
pub(super) fn check(schema: &Node<'_>, no_unknown: bool, report: &mut Report) {
    let default = schema.at("default");
    if default.is_there() {
        let (has_unknown, errors) = try_out(schema.value, default.value);
        if has_unknown && no_unknown {
            report.invalid(&default.place(), "must not have unknown fields");
        }
        let path = default.path();
        report.add_all(errors.into_iter().map(|mut error| {
            let below = error.field.strip_prefix(FIELD).unwrap_or_default();
            error.field = format!("{path}{below}");
            // Details name the place within the default, so nothing for the default itself.
            if let Some(rest) = error.detail.strip_prefix(FIELD) {
                error.detail = rest.strip_prefix('.').unwrap_or(rest).to_owned();
            }
            error
        }));
    }
    let items = schema.at("items");
    if items.is_there() {
        check(&items, no_unknown, report);
    }
    // There are no defaults in `additionalProperties`.
    for (_, property) in schema.at("properties").entries() {
        check(&property, no_unknown, report);
    }
}

/// Whether a schema has defaults with unknown fields.
pub(super) fn has_unknown_fields(schema: &Value) -> bool {
    super::structural::is_structural(schema)
        && super::node::any(schema, |node| {
            let default = node.get("default");
            !default.is_null() && try_out(node.value, default).0
        })
}

/// Makes an object with a default in it. Says whether the default has unknown fields, and what else is wrong.
fn try_out(schema: &Value, default: &Value) -> (bool, Vec<FieldError>) {
    let document = json!({ "type": "object", "properties": { FIELD: schema } });
    let custom = Custom {
        schema: apiextensions::schema(&document).into(),
        ..Custom::default()
    };
    let object = json!({
        "apiVersion": "validation/v1",
        "kind": "Validation",
        "metadata": { "name": "validation" },
        FIELD: default,
    });
    let Ok(decoded) = apiextensions::conform(&custom, object) else {
        return (false, Vec::new());
    };
    let mut errors = apiextensions::created(&custom, &decoded.value);
    errors.retain(|error| error.field.starts_with(FIELD));
    (!decoded.faults.is_empty(), errors)
}

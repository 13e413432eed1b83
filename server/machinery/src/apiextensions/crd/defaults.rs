//! Validates the defaults of a schema against that schema.

use super::node::Node;
use crate::apiextensions;
use crate::apiextensions::CrdInfo;
use crate::json::{Value, json};
use crate::meta::status::FieldError;
use crate::validation::ErrorList;

/// The field of the synthetic object in which a default is validated.
const FIELD: &str = "value";

/// Validates all defaults of a structural schema. `reject_unknown` rejects fields that would be pruned.
pub(super) fn check(schema: &Node<'_>, reject_unknown: bool, errs: &mut ErrorList) {
    let default = schema.at("default");
    if default.is_set() {
        let (has_unknown, errors) = validate_default_value(schema.value, default.value);
        if has_unknown && reject_unknown {
            errs.invalid(&default.field_path(), "must not have unknown fields");
        }
        let path = default.path();
        errs.add_all(errors.into_iter().map(|mut error| {
            let below = error.field.strip_prefix(FIELD).unwrap_or_default();
            error.field = format!("{path}{below}");
            // Paths in the detail are relative to the default, and empty for the default itself.
            if let Some(rest) = error.detail.strip_prefix(FIELD) {
                error.detail = rest.strip_prefix('.').unwrap_or(rest).to_owned();
            }
            error
        }));
    }
    let items = schema.at("items");
    if items.is_set() {
        check(&items, reject_unknown, errs);
    }
    // Defaults under `additionalProperties` are not validated.
    for (_, property) in schema.at("properties").entries() {
        check(&property, reject_unknown, errs);
    }
}

/// Returns whether a schema has defaults with unknown fields.
pub(super) fn has_unknown_fields(schema: &Value) -> bool {
    super::structural::is_structural(schema)
        && super::node::any(schema, |node| {
            let default = node.get("default");
            !default.is_null() && validate_default_value(node.value, default).0
        })
}

/// Validates a default inside a synthetic object. Returns whether it has unknown fields, and the other errors.
fn validate_default_value(schema: &Value, default: &Value) -> (bool, Vec<FieldError>) {
    let document = json!({ "type": "object", "properties": { FIELD: schema } });
    let custom = CrdInfo {
        schema: crate::scheme::schema::structural::parse_structural(&document).into(),
        ..CrdInfo::default()
    };
    let object = json!({
        "apiVersion": "validation/v1",
        "kind": "Validation",
        "metadata": { "name": "validation" },
        FIELD: default,
    });
    let Ok(decoded) = apiextensions::coerce(&custom, object) else {
        return (false, Vec::new());
    };
    let mut errors = apiextensions::validate_custom_resource(&custom, &decoded.value);
    errors.retain(|error| error.field.starts_with(FIELD));
    (!decoded.strict_errors.is_empty(), errors)
}

//! Merges an apply configuration into an object without tracking its fields, as mutating admission policies do.

use super::typed::{Granularity, Type};
use super::walk::merge;
use crate::json::Value;
use crate::scheme::api_resource::ApiResource;

/// Returns the merged object. Fails if the configuration does not match the schema, or if it has an atomic list or map,
/// because that would silently replace what the user wrote.
pub(crate) fn merge_configuration(
    resource: &ApiResource,
    object: &Value,
    configuration: &Value,
) -> Result<Value, String> {
    let root = match (&resource.custom, resource.schema) {
        (Some(crd), _) => Type::from_schema(&crd.schema),
        (None, model) => model.map_or_else(Type::untyped, Type::from_model),
    };
    root.check(configuration)
        .map_err(|error| format!("failed to convert patch object to typed object: {error}"))?;
    let mut atomics = Vec::new();
    find_atomics(root, configuration, "", &mut atomics);
    if !atomics.is_empty() {
        return Err(format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {}",
            atomics.join(", ")
        ));
    }
    let mut merged = object.clone();
    merge(root, &mut merged, configuration);
    Ok(merged)
}

fn find_atomics(ty: Type<'_>, value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(_) | Value::Array(_) if ty.granularity(value) == Granularity::Atomic => {
            found.push(path.to_owned());
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                if let (field_type, true) = ty.field(name) {
                    find_atomics(field_type, field, &format!("{path}.{name}"), found);
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                find_atomics(ty.items(), item, &format!("{path}[{index}]"), found);
            }
        }
        _ => {}
    }
}

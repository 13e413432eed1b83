//! Helpers for object metadata and for built-in resources.

use std::sync::Arc;

use holdfast_machinery::apiextensions;
use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::meta::status::{FieldError, ObjectRef, Reason, Status};
pub(crate) use holdfast_machinery::meta::time::timestamp;
use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::defaulting::objects_mut;

/// The alphabet of generated names. It has no vowels, so that no words are formed.
const NAME_ALPHABET: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";

/// The length of the random suffix of a generated name.
const NAME_SUFFIX_LENGTH: usize = 5;

/// The maximum length of the prefix of a generated name.
const MAX_NAME_PREFIX_LENGTH: usize = 58;

/// Returns the metadata of an object, and creates it if it is missing.
pub(crate) fn metadata_mut(object: &mut Value) -> &mut Map {
    if !object.is_object() {
        *object = json!({});
    }
    let fields = object.as_object_mut().expect("the type was set above");
    let metadata = fields.entry("metadata").or_insert_with(|| json!({}));
    if !metadata.is_object() {
        *metadata = json!({});
    }
    metadata.as_object_mut().expect("the type was set above")
}

/// Returns a string field of the metadata; empty if it is missing.
pub(crate) fn field<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"][name].as_str().unwrap_or_default()
}

/// Iterates mutably over the objects in a list field. A missing list is not created.
pub(crate) fn items_mut<'a>(
    object: &'a mut Value,
    name: &str,
) -> impl Iterator<Item = &'a mut Map> {
    let fields = object.as_object_mut().into_iter();
    fields.flat_map(move |fields| objects_mut(fields, name))
}

/// Appends to a list, and creates it if it is missing.
pub(crate) fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = Value::Array(vec![item]),
    }
}

/// Returns the finalizers of an object.
pub(crate) fn finalizers(object: &Value) -> Vec<&str> {
    let list = object["metadata"]["finalizers"].as_array();
    list.into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}

/// Returns whether an object has a deletion timestamp.
pub(crate) fn is_terminating(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// Returns whether an object has a status condition with all the fields of `condition`.
pub(crate) fn has_condition(object: &Value, condition: &Value) -> bool {
    let mut conditions = object["status"]["conditions"].items().iter();
    conditions.any(|other| {
        condition
            .as_object()
            .into_iter()
            .flatten()
            .all(|(name, value)| other[name] == *value)
    })
}

/// Sets a status condition, replacing the one of the same type. `lastTransitionTime` is kept if the status is
/// unchanged.
pub(crate) fn set_condition(object: &mut Value, mut condition: Value, now: i64) {
    let conditions = &mut object["status"]["conditions"];
    if !conditions.is_array() {
        *conditions = json!([]);
    }
    let list = conditions.as_array_mut().expect("the type was set above");
    let index = list
        .iter()
        .position(|item| item["type"] == condition["type"]);
    let existing = index.map(|index| &list[index]);
    let existing = existing.filter(|existing| existing["status"] == condition["status"]);
    let transition_time = existing.map(|existing| existing["lastTransitionTime"].clone());
    condition["lastTransitionTime"] = transition_time.unwrap_or_else(|| timestamp(now).into());
    match index {
        Some(index) => list[index] = condition,
        None => list.push(condition),
    }
}

/// Returns the group, resource and name with which errors identify an object.
pub(crate) fn object_ref(resource: &ApiResource, name: &str) -> ObjectRef {
    ObjectRef {
        group: resource.group.clone(),
        kind: resource.plural.clone(),
        name: name.to_owned(),
    }
}

/// Returns the error for an object with invalid fields.
pub(crate) fn invalid(resource: &ApiResource, name: &str, errors: &[FieldError]) -> Status {
    let object_ref = ObjectRef {
        group: resource.group.clone(),
        kind: resource.kind.clone(),
        name: name.to_owned(),
    };
    Status::invalid(object_ref, errors)
}

/// Returns the error for a write that conflicted on every attempt.
pub(crate) fn too_many_conflicts(resource: &ApiResource, name: &str) -> Status {
    let details = object_ref(resource, name);
    let message = "other clients kept changing the object; please try again";
    Status::conflict(details, message)
}

/// Returns `base` with a random suffix.
pub(crate) fn generate_name(base: &str) -> String {
    let cut = base.char_indices().nth(MAX_NAME_PREFIX_LENGTH);
    let base = cut.map_or(base, |(end, _)| &base[..end]);
    let random: [u8; NAME_SUFFIX_LENGTH] = random();
    let suffix =
        random.map(|byte| char::from(NAME_ALPHABET[usize::from(byte) % NAME_ALPHABET.len()]));
    base.chars().chain(suffix).collect()
}

/// Returns random bytes.
pub(crate) fn random<const LENGTH: usize>() -> [u8; LENGTH] {
    let mut random = [0; LENGTH];
    for chunk in random.chunks_mut(8) {
        let uuid = uuid::Uuid::new_v4();
        // Use the second half of the UUID, which has only two fixed bits. The first half has four, in one byte.
        chunk.copy_from_slice(&uuid.as_bytes()[8..][8 - chunk.len()..]);
    }
    random
}

/// Returns a built-in resource.
pub(crate) fn builtin(group: &str, version: &str, plural: &str) -> &'static Arc<ApiResource> {
    Scheme::builtin()
        .find_resource(group, version, plural)
        .expect("the resource is built in")
}

/// Returns the `customresourcedefinitions` resource.
pub(crate) fn crds() -> &'static Arc<ApiResource> {
    builtin("apiextensions.k8s.io", "v1", "customresourcedefinitions")
}

/// Returns whether a resource has this group and kind.
pub(crate) fn has_group_kind(resource: &ApiResource, group: &str, kind: &str) -> bool {
    resource.group == group && resource.kind == kind
}

/// Removes `managedFields` from an object and returns it.
pub(crate) fn take_managed_fields(value: &mut Value) -> Option<Value> {
    value
        .get_mut("metadata")?
        .as_object_mut()?
        .remove("managedFields")
}

/// Applies the defaults to an object.
pub(crate) fn set_defaults(resource: &ApiResource, value: &mut Value) -> Result<(), Status> {
    defaulting::set_defaults(resource, value);
    let crd_info = resource.custom.as_ref();
    if crd_info.is_none_or(|crd_info| apiextensions::apply_defaults(crd_info, value)) {
        return Ok(());
    }
    let message = format!(
        "with the defaults from the CRD of {}, {} exceeds the maximum object size",
        resource.plural,
        field(value, "name")
    );
    Err(Status::new(Reason::RequestEntityTooLarge, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_written_in_rfc_3339_format() {
        assert_eq!(timestamp(0), "1970-01-01T00:00:00Z");
        assert_eq!(timestamp(951_782_399), "2000-02-28T23:59:59Z");
        assert_eq!(timestamp(951_782_400), "2000-02-29T00:00:00Z");
        assert_eq!(timestamp(1_795_745_137), "2026-11-27T02:05:37Z");
    }

    #[test]
    fn a_condition_replaces_the_one_of_its_type_and_keeps_the_time_of_the_last_transition() {
        let condition = |status: &str| json!({ "type": "Ready", "status": status });
        let mut object = json!({ "status": { "conditions": [{ "type": "Other" }] } });
        set_condition(&mut object, condition("True"), 0);
        set_condition(&mut object, condition("True"), 60);
        let transition_time =
            |object: &Value| object["status"]["conditions"][1]["lastTransitionTime"].clone();
        assert_eq!(transition_time(&object), timestamp(0));
        set_condition(&mut object, condition("False"), 60);
        assert_eq!(transition_time(&object), timestamp(60));
        let count = object["status"]["conditions"].as_array().map(Vec::len);
        assert_eq!(count, Some(2));
        let mut empty = json!({});
        set_condition(&mut empty, condition("True"), 0);
        assert_eq!(empty["status"]["conditions"][0]["type"], "Ready");
    }

    #[test]
    fn generated_names_start_with_the_prefix_and_are_short_enough() {
        let name = generate_name("web-");
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        assert_eq!(generate_name(&"x".repeat(80)).len(), 63);
    }
}

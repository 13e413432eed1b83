//! Metadata of objects: what the server writes into it.

use holdfast_machinery::json::{Map, Text, Value, json};
use holdfast_machinery::meta::status::{About, FieldError, Status};
pub(crate) use holdfast_machinery::meta::time::timestamp;
use holdfast_machinery::scheme::defaulting::objects_in;
use holdfast_machinery::scheme::kind::Kind;

/// Letters of generated names: no vowels, so that no words come out.
const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";

/// How many letters a generated name gets.
const GENERATED: usize = 5;

/// The longest name that letters are appended to.
const GENERATED_BASE: usize = 58;

/// The metadata of an object, made if there is none.
pub(crate) fn of(object: &mut Value) -> &mut Map {
    if !object.is_object() {
        *object = json!({});
    }
    let fields = object.as_object_mut().expect("it has just been made one");
    let metadata = fields.entry("metadata").or_insert_with(|| json!({}));
    if !metadata.is_object() {
        *metadata = json!({});
    }
    metadata.as_object_mut().expect("it has just been made one")
}

/// A text of the metadata; empty if there is none.
pub(crate) fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"][name].as_str().unwrap_or_default()
}

/// The objects of a list, to be changed. A list that is missing is not created.
pub(crate) fn items_mut<'a>(
    object: &'a mut Value,
    name: &str,
) -> impl Iterator<Item = &'a mut Map> {
    let fields = object.as_object_mut().into_iter();
    fields.flat_map(move |fields| objects_in(fields, name))
}

/// The finalizers of an object.
pub(crate) fn finalizers(object: &Value) -> Vec<&str> {
    let listed = object["metadata"]["finalizers"].as_array();
    listed
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}

/// Whether the deletion of an object has begun.
pub(crate) fn is_being_deleted(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// Writes a condition into the status, in place of the one of the same type. The time of the old one stays if both say
/// the same.
pub(crate) fn set_condition(object: &mut Value, mut condition: Value, now: i64) {
    let conditions = &mut object["status"]["conditions"];
    if !conditions.is_array() {
        *conditions = json!([]);
    }
    let listed = conditions
        .as_array_mut()
        .expect("it has just been made one");
    let place = listed
        .iter()
        .position(|one| one["type"] == condition["type"]);
    let held = place.map(|place| &listed[place]);
    let held = held.filter(|held| held["status"] == condition["status"]);
    let since = held.map(|held| held["lastTransitionTime"].clone());
    condition["lastTransitionTime"] = since.unwrap_or_else(|| timestamp(now).into());
    match place {
        Some(place) => listed[place] = condition,
        None => listed.push(condition),
    }
}

/// What an error is about, named by its resource.
pub(crate) fn about(kind: &Kind, name: &str) -> About {
    About {
        group: kind.group.clone(),
        kind: kind.plural.clone(),
        name: name.to_owned(),
    }
}

/// The error for an object with invalid fields.
pub(crate) fn invalid(kind: &Kind, name: &str, errors: &[FieldError]) -> Status {
    let about = About {
        group: kind.group.clone(),
        kind: kind.kind.clone(),
        name: name.to_owned(),
    };
    Status::invalid(about, errors)
}

/// The error after many tries: others change the object all the time.
pub(crate) fn too_busy(kind: &Kind, name: &str) -> Status {
    let about = about(kind, name);
    let why = "other clients kept changing the object; please try again";
    Status::conflict(about, why)
}

/// Makes a name from its beginning and random letters.
pub(crate) fn generate_name(base: &str) -> String {
    let cut = base.char_indices().nth(GENERATED_BASE);
    let base = cut.map_or(base, |(end, _)| &base[..end]);
    let random: [u8; GENERATED] = crate::resource::random();
    let letters = random.map(|byte| char::from(LETTERS[usize::from(byte) % LETTERS.len()]));
    base.chars().chain(letters).collect()
}

/// The time of a change, from the store's milliseconds since 1970. `None` if the store does not know it (0).
pub(crate) fn time_of_change(time_ms: u64) -> Option<Text> {
    let seconds = i64::try_from(time_ms / 1000).ok()?;
    (seconds > 0).then(|| timestamp(seconds))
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
        let said = |status: &str| json!({ "type": "Ready", "status": status });
        let mut object = json!({ "status": { "conditions": [{ "type": "Other" }] } });
        set_condition(&mut object, said("True"), 0);
        set_condition(&mut object, said("True"), 60);
        let since =
            |object: &Value| object["status"]["conditions"][1]["lastTransitionTime"].clone();
        assert_eq!(since(&object), timestamp(0));
        set_condition(&mut object, said("False"), 60);
        assert_eq!(since(&object), timestamp(60));
        let count = object["status"]["conditions"].as_array().map(Vec::len);
        assert_eq!(count, Some(2));
        let mut without = json!({});
        set_condition(&mut without, said("True"), 0);
        assert_eq!(without["status"]["conditions"][0]["type"], "Ready");
    }

    #[test]
    fn generated_names_start_with_the_prefix_and_are_short_enough() {
        let name = generate_name("web-");
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        assert_eq!(generate_name(&"x".repeat(80)).len(), 63);
    }
}

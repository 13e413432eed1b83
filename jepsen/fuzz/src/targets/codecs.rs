//! JSON, YAML, protobuf and conversion. An object that passes defaulting and validation must round-trip unchanged.

use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::printers::IncludeObject;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode, decode_value as conform};
use holdfast_machinery::{conversion, printers};

use super::Harness;
use crate::seeds::{self, input, resource_of, to_protobuf};

pub(super) const HARNESSES: &[(&str, Harness)] = &[
    ("json", |body| {
        round_trip(MediaType::Json, body).unwrap_or(0)
    }),
    ("yaml", |body| {
        round_trip(MediaType::Yaml, body).unwrap_or(0)
    }),
    ("protobuf", |body| {
        round_trip(MediaType::Protobuf, body).unwrap_or(0)
    }),
];

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for (_, object, _) in seeds::objects() {
        all.push(input("json", object.to_string()));
        all.extend(to_protobuf(&object).map(|body| input("protobuf", body)));
    }
    for file in std::fs::read_dir(seeds::path("server/tests/api/manifests")).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        all.extend(
            text.split("\n---\n")
                .map(|document| input("yaml", document)),
        );
    }
    all
}

/// Sets the fields that the server fills in before it validates a new object.
fn prepare(resource: &ApiResource, object: &mut Value) {
    if !object["metadata"].is_object() {
        object["metadata"] = json!({});
    }
    if resource.namespaced {
        object["metadata"]["namespace"] = json!("fuzz");
    }
    // Admission sets this, and projected tokens require it.
    if resource.kind == "Pod"
        && object["spec"].is_object()
        && object["spec"]["serviceAccountName"].is_null()
    {
        object["spec"]["serviceAccountName"] = json!("default");
    }
    object["apiVersion"] = resource.api_version().into();
    object["kind"] = resource.kind.clone().into();
    object["metadata"]["uid"] = json!("00000000-0000-0000-0000-000000000000");
    object["metadata"]["creationTimestamp"] = json!("2026-01-02T03:04:05Z");
}

/// Removes empty, false and zero fields, which protobuf may omit.
fn without_zeros(value: Value) -> Value {
    let is_zero = |value: &Value| {
        matches!(value, Value::Null | Value::Bool(false))
            || value.as_f64() == Some(0.0)
            || matches!(value.as_str(), Some("" | "0"))
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_object().is_some_and(Map::is_empty)
    };
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter();
            let fields = fields.map(|(name, value)| (name, without_zeros(value)));
            Value::Object(fields.filter(|(_, value)| !is_zero(value)).collect())
        }
        Value::Array(items) => items.into_iter().map(without_zeros).collect(),
        // An integer may be written as a float.
        Value::Number(number) => json!(number.as_f64()),
        value => value,
    }
}

/// Checks that a body round-trips. Returns the size of the object, or `None` if it is rejected.
fn round_trip(media_type: MediaType, body: &[u8]) -> Option<usize> {
    let schemas = Models::builtin();
    let resource = resource_of(&decode(media_type, body, schemas, None).ok()?.value)?;
    let mut object = decode(media_type, body, schemas, resource.schema)
        .ok()?
        .value;
    prepare(resource, &mut object);
    defaulting::set_defaults(resource, &mut object);
    defaulting::prepare_for_create(resource, &mut object);
    let _ = printers::object_table(
        resource,
        &object,
        IncludeObject::Object,
        true,
        json!({}),
        1_767_323_045,
    );
    if !holdfast_machinery::strategy::validate_create(resource, &object).is_empty() {
        return None;
    }
    // The object must round-trip through every decoder.
    let text = object.to_string();
    let again: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(again, object, "parsed again");
    let strict = decode(MediaType::Json, text.as_bytes(), schemas, resource.schema).unwrap();
    assert_eq!(strict.strict_errors, Vec::<String>::new());
    assert_eq!(strict.value, object, "decoded again");
    let conforming = conform(object.clone(), schemas, resource.schema.unwrap()).unwrap();
    assert_eq!(conforming.value, object, "checked against the schema again");
    let protobuf = to_protobuf(&object).unwrap();
    let protobuf = decode(MediaType::Protobuf, &protobuf, schemas, resource.schema).unwrap();
    assert_eq!(protobuf.strict_errors, Vec::<String>::new());
    let normalize = |object: &Value| {
        let mut object = without_zeros(object.clone());
        // Protobuf omits the kind of embedded objects.
        if let Some(claims) = object.pointer_mut("/spec/volumeClaimTemplates") {
            for claim in claims.as_array_mut().into_iter().flatten() {
                claim["kind"].take();
                claim["apiVersion"].take();
            }
        }
        object
    };
    assert_eq!(
        normalize(&protobuf.value),
        normalize(&object),
        "read from protobuf"
    );
    let mut filled = object.clone();
    defaulting::set_defaults(resource, &mut filled);
    defaulting::prepare_for_update(resource, &mut filled, &object);
    assert_eq!(filled, object, "defaulted again");
    // Some resources require a resourceVersion on update.
    filled["metadata"]["resourceVersion"] = json!("1");
    let errors = holdfast_machinery::strategy::validate_update(resource, &filled, &filled, "");
    assert!(errors.is_empty(), "updated with itself: {errors:?}");
    let store_and_serve = |mut object: Value| {
        conversion::to_storage_version(resource, &mut object);
        conversion::to_served_version(resource, &mut object);
        object
    };
    // This version has JSON in annotations. As upstream, the first write parses it, and drops what is not a field.
    if resource.api_version() == "autoscaling/v1" {
        object = store_and_serve(object);
    }
    assert_eq!(store_and_serve(object.clone()), object, "stored and served");
    Some(text.len())
}

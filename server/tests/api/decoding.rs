//! Fuzzes the whole write path (decoding, defaulting, validation, encoding) with nearly valid bodies. Nothing may
//! panic, and every accepted object must round-trip unchanged.

use std::panic::{AssertUnwindSafe, catch_unwind};

use holdfast_machinery::json::{Map, Value, json};
use holdfast_machinery::patch::{self, PatchType};
use holdfast_machinery::printers::IncludeObject;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode, decode_value as conform};
use holdfast_machinery::serializer::encode::protobuf::{Encoder, MessageType};
use holdfast_machinery::{conversion, printers};

use crate::manifests::Manifest;
use crate::mutate::{self, FORMATS, Format, Rng, mutated};

/// Number of bodies per run. The `BODIES` environment variable overrides it.
const BODIES: usize = 20_000;

fn media(format: Format) -> MediaType {
    match format {
        Format::Json => MediaType::Json,
        Format::Yaml => MediaType::Yaml,
        Format::Protobuf => MediaType::Protobuf,
    }
}

/// Sets the fields that the server fills in before it validates a new object.
fn prepare(manifest: &Manifest, object: &mut Value) {
    if !object["metadata"].is_object() {
        object["metadata"] = json!({});
    }
    if manifest.resource.namespaced {
        object["metadata"]["namespace"] = json!("fuzz");
    }
    // Admission sets this, and projected tokens require it.
    if manifest.resource.kind == "Pod"
        && object["spec"].is_object()
        && object["spec"]["serviceAccountName"].is_null()
    {
        object["spec"]["serviceAccountName"] = json!("default");
    }
    object["apiVersion"] = manifest.resource.api_version().into();
    object["kind"] = manifest.resource.kind.clone().into();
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

/// Returns whether a body is accepted, and checks that an accepted body round-trips.
fn is_accepted(manifest: &Manifest, format: Format, body: &[u8]) -> bool {
    let resource = manifest.resource;
    let schemas = Models::builtin();
    let Ok(decoded) = decode(media(format), body, schemas, resource.schema) else {
        return false;
    };
    let mut object = decoded.value;
    if !object.is_object() {
        return false;
    }
    prepare(manifest, &mut object);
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
        return false;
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
    let mut protobuf = Vec::new();
    let message_type = MessageType::for_kind(&resource.api_version(), &resource.kind).unwrap();
    let written = Encoder::default().encode(message_type, text.as_bytes(), &mut protobuf);
    written.unwrap();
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
    let mut stored = object.clone();
    conversion::to_storage_version(resource, &mut stored);
    conversion::to_served_version(resource, &mut stored);
    assert_eq!(stored, object, "stored and served");
    true
}

/// Applies a random patch and returns whether the result is accepted.
fn is_patch_accepted(rng: &mut Rng, manifest: &Manifest) -> bool {
    let patch = mutated(rng, Format::Json, &manifest.object);
    let schemas = Models::builtin();
    let Ok(patch) = decode(MediaType::Json, &patch, schemas, None) else {
        return false;
    };
    let patch_type = *rng.pick(&[PatchType::Merge, PatchType::Strategic, PatchType::Json]);
    let value = match patch_type {
        PatchType::Json => json!([{ "op": "add", "path": "/spec", "value": patch.value }]),
        _ => patch.value,
    };
    let crd = manifest.resource.schema;
    let mut old = Value::from_serialize(&manifest.object);
    let patched = patch::apply(patch_type, &old, &value, schemas, crd);
    let Ok(patched) = patched else {
        return false;
    };
    let Ok(conforming) = conform(patched, schemas, crd.unwrap()) else {
        return false;
    };
    if !conforming.value.is_object() {
        return false;
    }
    let mut object = conforming.value;
    prepare(manifest, &mut old);
    prepare(manifest, &mut object);
    defaulting::set_defaults(manifest.resource, &mut object);
    defaulting::prepare_for_update(manifest.resource, &mut object, &old);
    holdfast_machinery::strategy::validate_update(manifest.resource, &object, &old, "").is_empty()
}

#[test]
fn mutated_bodies_never_break_the_decoders() {
    let manifests = Manifest::all("fuzz");
    for manifest in &manifests {
        for format in FORMATS {
            let valid = mutate::encoded(format, &manifest.object);
            assert!(
                is_accepted(manifest, format, &valid),
                "{format:?} {}",
                manifest.yaml
            );
        }
    }
    let seed = holdfast_testkit::seed();
    let bodies = holdfast_testkit::from_env("BODIES");
    let bodies = bodies.map_or(BODIES, |bodies| usize::try_from(bodies).unwrap());
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let run = |thread: usize| {
        let manifests = Manifest::all("fuzz");
        let mut rng = Rng::from_seed(seed ^ (thread as u64) << 48);
        let mut passed = 0;
        let mut failures = Vec::new();
        for number in 0..bodies / threads {
            let manifest = rng.pick(&manifests);
            let result = if number % 8 == 0 {
                let before = rng.clone();
                let result =
                    catch_unwind(AssertUnwindSafe(|| is_patch_accepted(&mut rng, manifest)));
                result.map_err(|_| format!("a patch of {} by {before:?}", manifest.yaml))
            } else {
                let format = *rng.pick(&FORMATS);
                let body = mutated(&mut rng, format, &manifest.object);
                let result =
                    catch_unwind(AssertUnwindSafe(|| is_accepted(manifest, format, &body)));
                result.map_err(|_| format!("{format:?} {}", String::from_utf8_lossy(&body)))
            };
            match result {
                Ok(has_passed) => passed += usize::from(has_passed),
                Err(failure) => failures.push(failure),
            }
            if failures.len() > 20 {
                break;
            }
        }
        (passed, failures)
    };
    let (mut passed, mut failures) = (0, Vec::new());
    std::thread::scope(|scope| {
        let runs: Vec<_> = (0..threads)
            .map(|thread| scope.spawn(move || run(thread)))
            .collect();
        for run in runs {
            let (count, found) = run.join().unwrap();
            passed += count;
            failures.extend(found);
        }
    });
    assert!(failures.is_empty(), "seed {seed}:\n{}", failures.join("\n"));
    assert!(
        passed > bodies / 20,
        "seed {seed}: only {passed} of {bodies} were accepted"
    );
}

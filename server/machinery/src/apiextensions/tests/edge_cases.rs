//! Cases that the recordings do not cover: the `scale` subresource and adversarial objects.

use super::{custom, object, with_spec};
use crate::apiextensions::{
    CrdInfo, Scale, apply_defaults, coerce, validate_custom_resource,
    validate_custom_resource_update,
};
use crate::json::{Map, Value, json};
use crate::meta::status::FieldError;

fn lines(errors: &[FieldError]) -> Vec<String> {
    let line = |error: &FieldError| format!("{}: {}", error.field, error.body());
    errors.iter().map(line).collect()
}

#[test]
fn scale_replicas_must_be_non_negative_int32() {
    let names = |path: &str| path.split('.').map(str::to_owned).collect();
    let resource = CrdInfo {
        scale: Some(Scale {
            spec_replicas: names("spec.replicas"),
            status_replicas: names("status.replicas"),
            selector: Some(names("status.selector")),
        }),
        ..custom(&json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }))
    };
    let good = json!({ "spec": { "replicas": 1 }, "status": { "selector": "a=b" } });
    assert!(validate_custom_resource(&resource, &good).is_empty());
    assert!(validate_custom_resource(&resource, &json!({ "status": null })).is_empty());
    let bad =
        json!({ "spec": { "replicas": -1 }, "status": { "replicas": 1_i64 << 40, "selector": 5 } });
    let status_errors = [
        ".status.replicas: Invalid value: 1099511627776: should be less than or equal to 2147483647",
        ".status.selector: Invalid value: \"\": .status.selector accessor error: 5 is of the type int64, expected string",
    ];
    let spec_error = ".spec.replicas: Invalid value: -1: should be a non-negative integer";
    assert_eq!(
        lines(&validate_custom_resource(&resource, &bad)),
        [&[spec_error][..], &status_errors].concat()
    );
    assert_eq!(
        lines(&validate_custom_resource_update(
            &resource, &bad, &good, "status"
        )),
        status_errors
    );
    assert_eq!(
        lines(&validate_custom_resource(
            &resource,
            &json!({ "spec": "x" })
        )),
        [
            ".spec.replicas: Invalid value: 0: .spec.replicas accessor error: x is of the type string, expected \
             map[string]interface{}"
        ]
    );
}

#[test]
fn whole_numbers_are_stored_without_a_fraction() {
    let resource =
        with_spec(&json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }));
    let decoded = coerce(
        &resource,
        object(&json!({ "a": 3.0, "b": [1.5, -2.0], "c": 1e300 })),
    )
    .unwrap();
    let text = decoded.value["spec"].to_string();
    assert_eq!(text, r#"{"a":3,"b":[1.5,-2],"c":1e+300}"#);
}

#[test]
fn deeply_nested_objects_are_rejected() {
    let resource =
        with_spec(&json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }));
    let mut deep = json!(1);
    for _ in 0..100 {
        deep = Value::Array(vec![deep]);
    }
    let status = coerce(&resource, object(&deep)).unwrap_err();
    assert!(
        status.message.ends_with("exceeded max depth"),
        "{}",
        status.message
    );
}

/// Prunes, defaults and validates an object, and returns the number of errors.
fn run(resource: &CrdInfo, new: &Value, old: &Value) -> usize {
    let mut new = coerce(resource, new.clone()).unwrap().value;
    assert!(apply_defaults(resource, &mut new));
    validate_custom_resource_update(resource, &new, old, "").len()
        + validate_custom_resource(resource, &new).len()
}

#[test]
fn large_hostile_objects_yield_a_bounded_number_of_errors() {
    let key = "k".repeat(1 << 20);
    let item = json!({ "type": "object", "required": ["x"], "properties": { "name": { "type": "integer" } } });
    let list = |list_type: &str| {
        json!({
            "type": "array", "x-kubernetes-list-type": list_type, "x-kubernetes-list-map-keys": ["name"], "items": item,
        })
    };
    let resource = with_spec(&json!({
        "type": "object",
        "properties": {
            "set": list("set"), "map": list("map"), "atomic": list("atomic"),
            "long": { "type": "object", "additionalProperties": list("map") },
        },
    }));
    let items: Vec<Value> = (0..100_000)
        .map(|name| json!({ "name": name / 2 }))
        .collect();
    let unknown: Map = (0..100_000)
        .map(|key| (key.to_string(), json!(1)))
        .collect();
    for spec in [
        json!({ "set": items }),
        json!({ "map": items }),
        json!({ "atomic": items }),
        json!({ "atomic": vec!["x"; 100_000] }),
        json!({ "long": { key: items } }),
        json!({ "atomic": [unknown] }),
    ] {
        let (object, old) = (object(&spec), object(&json!({ "atomic": [1], "map": [] })));
        for old in [&object, &old] {
            let errors = run(&resource, &object, old);
            assert!(errors > 0 && errors < 5000, "{errors}");
        }
    }
}

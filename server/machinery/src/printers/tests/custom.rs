//! Printer columns of custom resources.

use std::sync::Arc;

use super::*;
use crate::apiextensions::CrdInfo;

fn custom(columns: &Value) -> ApiResource {
    let mut kind = kind("example.com", "Thing");
    kind.custom = Some(Arc::new(CrdInfo {
        printer_columns: columns.clone(),
        ..CrdInfo::default()
    }));
    kind
}

#[test]
fn custom_resources_use_additional_printer_columns() {
    let kind = custom(&json!([
        {"name": "Ready", "type": "string", "jsonPath": ".status.conditions[?(@.type==\"Ready\")].status"},
        {"name": "Size", "type": "integer", "jsonPath": ".spec.size", "description": "How many.", "priority": 1},
        {"name": "Load", "type": "number", "jsonPath": ".status.load"},
        {"name": "On", "type": "boolean", "jsonPath": ".spec.on"},
        {"name": "Since", "type": "date", "jsonPath": ".status.since"},
        {"name": "Spec", "type": "string", "jsonPath": ".spec"},
    ]));
    let objects = [
        json!({
            "metadata": {"name": "a"},
            "spec": {"on": true, "size": 2.5},
            "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "load": 1,
                "since": "2026-01-10T11:00:00Z",
            },
        }),
        json!({"metadata": {"name": "b"}, "spec": {"on": "yes", "size": "x"}, "status": {"since": "x"}}),
    ];
    let table = table(&kind, &objects, IncludeObject::None, true, json!({}), NOW);
    assert_eq!(
        table["rows"],
        json!([
            {"cells": ["a", "True", 2, 1, true, "60m", r#"{"on":true,"size":2.5}"#]},
            {"cells": ["b", null, null, null, null, "<invalid>", r#"{"on":"yes","size":"x"}"#]},
        ])
    );
    assert_eq!(
        table["columnDefinitions"][2],
        json!({"name": "Size", "type": "integer", "format": "", "description": "How many.", "priority": 1})
    );
    assert_eq!(
        table["columnDefinitions"][4]["description"],
        "Custom resource definition column (in JSONPath format): .spec.on"
    );
}

#[test]
fn custom_resources_without_columns_show_name_and_age() {
    let kind = custom(&Value::Null);
    let objects = [json!({"metadata": {"name": "a", "creationTimestamp": "2026-01-10T11:00:00Z"}})];
    let table = table(&kind, &objects, IncludeObject::None, true, json!({}), NOW);
    assert_eq!(table["rows"], json!([{"cells": ["a", "60m"]}]));
    assert_eq!(table["columnDefinitions"][1]["type"], "date");
    assert!(
        custom_columns(&json!([{"name": "a", "type": "string", "jsonPath": "spec["}])).is_err()
    );
}

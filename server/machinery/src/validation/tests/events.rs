//! Validation of events in both API groups.

use super::*;
use crate::json::json;

#[test]
fn events_of_events_k8s_io_are_checked_strictly_and_change_only_their_series() {
    let group = "events.k8s.io";
    let valid = valid_objects()
        .into_iter()
        .find(|object| object["apiVersion"].as_str().unwrap().starts_with(group))
        .unwrap();
    let kind = resource_of(&valid);
    let with = |edits: &[(&str, Value)]| {
        let mut object = valid.clone();
        for (name, value) in edits {
            object[*name] = value.clone();
        }
        object
    };
    let long = "x".repeat(129);
    let bad = with(&[
        ("reportingController", json!("")),
        ("reportingInstance", json!(long)),
        ("reason", json!("")),
        ("note", json!("x".repeat(1025))),
        ("type", json!("Odd")),
        ("deprecatedCount", json!(1)),
        ("deprecatedSource", json!({ "host": "h" })),
        ("deprecatedFirstTimestamp", json!("2025-01-01T00:00:00Z")),
        ("series", json!({ "count": 1 })),
    ]);
    let found = lines(&validate_create(&kind, &bad));
    for expected in [
        "reportingController: Required value",
        "reportingInstance: Invalid value: \"\": can have at most 128 characters",
        "reason: Required value",
        "message: Invalid value: \"\": can have at most 1024 characters",
        "type: Invalid value: \"\": has invalid value: Odd",
        "count: Invalid value: \"\": needs to be unset",
        "source: Invalid value: \"\": needs to be unset",
        "firstTimestamp: Invalid value: \"\": needs to be unset",
        "series.count: Invalid value: \"\": should be at least 2",
        "series.lastObservedTime: Required value",
    ] {
        assert!(
            found.iter().any(|line| line == expected),
            "{expected}: {found:?}"
        );
    }

    let changed = with(&[("note", json!("other")), ("action", json!("Other"))]);
    assert_eq!(
        lines(&validate_update(&kind, &changed, &valid, "")),
        [
            "message: Invalid value: \"other\": field is immutable",
            "action: Invalid value: \"Other\": field is immutable",
        ]
    );
    let without = with(&[("note", Value::Null)]);
    let with_note = with(&[("note", json!("told"))]);
    assert_eq!(
        lines(&validate_update(&kind, &without, &with_note, "")),
        ["message: Invalid value: \"\": field is immutable"]
    );
    let empty = with(&[("series", json!({}))]);
    assert_eq!(
        lines(&validate_update(&kind, &empty, &valid, "")),
        [
            "series.count: Invalid value: \"\": should be at least 2",
            "series.lastObservedTime: Required value",
        ]
    );
    let series_update = json!({ "count": 2, "lastObservedTime": "2025-01-01T00:00:09.000000Z" });
    let repeated = with(&[("series", series_update)]);
    assert_eq!(
        lines(&validate_update(&kind, &repeated, &valid, "")),
        Vec::<String>::new()
    );
}

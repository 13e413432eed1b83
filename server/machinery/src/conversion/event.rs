//! Converts Events. `events.k8s.io/v1` and the core group have the same fields under different names.

use super::rename;
use crate::json::Value;

/// The fields that differ, as pairs of the name in `events.k8s.io/v1` and the name in the core group.
pub(crate) const NAMES: [(&str, &str); 7] = [
    ("deprecatedCount", "count"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedSource", "source"),
    ("note", "message"),
    ("regarding", "involvedObject"),
    ("reportingController", "reportingComponent"),
];

/// Fields that the core group serializes even when empty, unlike `events.k8s.io/v1`. These are the core names.
const ALWAYS_IN_CORE: [&str; 2] = ["reportingComponent", "reportingInstance"];

pub(super) fn to_core(event: &mut Value) {
    rename(event, NAMES);
    if let Some(fields) = event.as_object_mut() {
        for name in ALWAYS_IN_CORE {
            fields.entry(name).or_insert_with(|| "".into());
        }
    }
}

pub(super) fn from_core(event: &mut Value) {
    if let Some(fields) = event.as_object_mut() {
        for name in ALWAYS_IN_CORE {
            if fields.get(name).is_some_and(|value| value == "") {
                fields.remove(name);
            }
        }
    }
    rename(event, NAMES.map(|(name, core_name)| (core_name, name)));
}

//! Checks for events. The core group is lenient toward legacy clients, while `events.k8s.io` is strict.

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::{Field, semantic_eq};
use super::names;
use crate::conversion::EVENT_NAMES;
use crate::json::{Value, json};

/// The maximum length in bytes of `reportingInstance`, `action` and `reason`.
const MAX_FIELD_LEN: usize = 128;

/// The maximum length in bytes of the note.
const MAX_NOTE_LEN: usize = 1024;

/// Returns a field of an `events.k8s.io` event. Errors use the core field name, except for `reportingController`.
fn event_field<'a>(event: &Field<'a>, name: &str) -> Field<'a> {
    let field = event.at(name);
    let (first, rest) = name.split_at(name.find('.').unwrap_or(name.len()));
    match EVENT_NAMES.iter().find(|(new_name, _)| *new_name == first) {
        Some((_, core_name)) if first != "reportingController" => {
            field.with_path(format!("{core_name}{rest}"))
        }
        _ => field,
    }
}

/// Checks a core event.
pub(super) fn check_core(new: &Field<'_>, _: Option<&Field<'_>>, errs: &mut ErrorList) {
    let fields = EventFields {
        involved_namespace: new.at("involvedObject.namespace"),
        reporter: new.at("reportingComponent"),
        note: new.at("message"),
    };
    check_common(new, &fields, errs);
}

/// Checks an `events.k8s.io` event.
pub(super) fn check(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let fields = EventFields {
        involved_namespace: event_field(new, "regarding.namespace"),
        reporter: new.at("reportingController"),
        note: event_field(new, "note"),
    };
    check_common(new, &fields, errs);
    let series = new.at("series");
    let is_same_series = old.is_some_and(|old| {
        let before = old.at("series");
        semantic_eq(series.value, before.value) && series.is_set() == before.is_set()
    });
    if series.is_set() && !is_same_series {
        let count = series.at("count");
        if count.as_i64().unwrap_or_default() < 2 {
            errs.invalid_value(&count, json!(""), "should be at least 2");
        }
        errs.check_required(&series.at("lastObservedTime"));
    }
    match old {
        Some(old) => check_immutable(new, old, errs),
        None => check_new(new, errs),
    }
}

/// Checks that a new event has an `eventTime` and no deprecated fields.
fn check_new(new: &Field<'_>, errs: &mut ErrorList) {
    errs.check_required(&new.at("eventTime"));
    let kind = new.at("type");
    if !["Normal", "Warning"].contains(&kind.as_str()) {
        errs.invalid_value(
            &kind,
            json!(""),
            format!("has invalid value: {}", kind.as_str()),
        );
    }
    for name in ["deprecatedFirstTimestamp", "deprecatedLastTimestamp"] {
        check_unset(&event_field(new, name), new.at(name).is_set(), errs);
    }
    let count = event_field(new, "deprecatedCount");
    check_unset(&count, count.as_i64().is_some_and(|count| count != 0), errs);
    let source = event_field(new, "deprecatedSource");
    let is_set = ["component", "host"].map(|name| !source.at(name).is_empty());
    check_unset(&source, is_set.contains(&true), errs);
}

fn check_unset(field: &Field<'_>, is_set: bool, errs: &mut ErrorList) {
    if is_set {
        errs.invalid_value(field, json!(""), "needs to be unset");
    }
}

/// Checks that only the series has changed.
fn check_immutable(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    const FIELDS: [&str; 13] = [
        "regarding",
        "reason",
        "note",
        "deprecatedSource",
        "deprecatedFirstTimestamp",
        "deprecatedLastTimestamp",
        "deprecatedCount",
        "type",
        "eventTime",
        "action",
        "related",
        "reportingController",
        "reportingInstance",
    ];
    for name in FIELDS {
        let (new, old) = (event_field(new, name), old.at(name));
        if semantic_eq(new.value, old.value) {
            continue;
        }
        // A missing value is reported as the zero value of its type.
        let value = match (new.value, old.value) {
            (Value::Null, Value::String(_)) => json!(""),
            (Value::Null, Value::Number(_)) => json!(0),
            (value, _) => value.clone(),
        };
        errs.invalid_value(&new, value, IMMUTABLE);
    }
}

/// The fields whose names differ between the two API groups.
struct EventFields<'a> {
    involved_namespace: Field<'a>,
    reporter: Field<'a>,
    note: Field<'a>,
}

/// Applies the checks that both API groups share.
fn check_common(event: &Field<'_>, fields: &EventFields<'_>, errs: &mut ErrorList) {
    // An event must be in its object's namespace, or in a built-in namespace if the object is cluster-scoped.
    let namespace = event.at("metadata.namespace").as_str();
    let has_event_time = event.at("eventTime").is_set();
    let is_valid = match (has_event_time, fields.involved_namespace.as_str()) {
        (true, "") => ["default", "kube-system"].contains(&namespace),
        (false, "") => ["", "default"].contains(&namespace),
        (true, _) => true,
        (false, involved_namespace) => involved_namespace == namespace,
    };
    if !is_valid {
        errs.invalid_str(&fields.involved_namespace, "does not match event.namespace");
    }
    if !has_event_time {
        return;
    }
    // Events with an `eventTime` must identify their reporter, action and reason.
    let reporter = fields.reporter.with_path("reportingController");
    errs.check_required(&reporter);
    errs.invalid_each(&reporter, names::qualified(reporter.as_str()));
    for name in ["reportingInstance", "action", "reason"] {
        let field = event.at(name);
        errs.check_required(&field);
        check_length(&field, MAX_FIELD_LEN, errs);
    }
    check_length(&fields.note, MAX_NOTE_LEN, errs);
}

fn check_length(field: &Field<'_>, max: usize, errs: &mut ErrorList) {
    if field.as_str().len() > max {
        let detail = format!("can have at most {max} characters");
        errs.invalid_value(field, json!(""), detail);
    }
}

//! Cells for volumes, claims and storage classes.

use std::cmp::Reverse;

use super::accessors::{as_str, items};
use super::duration;
use super::expression::Call;
use super::functions::format_quantity;
use crate::json::Value;

/// The abbreviations of access modes, in display order.
const MODES: [(&str, &str); 4] = [
    ("ReadWriteOnce", "RWO"),
    ("ReadOnlyMany", "ROX"),
    ("ReadWriteMany", "RWX"),
    ("ReadWriteOncePod", "RWOP"),
];

/// Either of these annotations marks the default storage class.
const IS_DEFAULT: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];

/// Returns modes such as `RWO,ROX`.
pub(super) fn access_modes(call: &Call<'_>) -> Option<Value> {
    Some(short_modes(call.arg(0)).into())
}

fn short_modes(modes: &Value) -> String {
    let has = |mode: &str| items(modes).iter().any(|one| as_str(one) == mode);
    let known = MODES.iter().filter(|(mode, _)| has(mode));
    let short: Vec<&str> = known.map(|(_, short)| *short).collect();
    short.join(",")
}

/// Returns the capacity of a bound PVC.
pub(super) fn claim_capacity(call: &Call<'_>) -> Option<Value> {
    let claim = bound(call)?;
    Some(format_quantity(&claim["status"]["capacity"]["storage"]).into())
}

/// Returns the access modes of a bound PVC.
pub(super) fn claim_modes(call: &Call<'_>) -> Option<Value> {
    let claim = bound(call)?;
    Some(short_modes(&claim["status"]["accessModes"]).into())
}

fn bound<'a>(call: &Call<'a>) -> Option<&'a Value> {
    let claim = call.object();
    let is_bound = !as_str(&claim["spec"]["volumeName"]).is_empty();
    is_bound.then_some(claim)
}

/// Returns the name of a storage class. In a list, the default class is marked.
pub(super) fn class_name(call: &Call<'_>) -> Option<Value> {
    let name = as_str(&call.object()["metadata"]["name"]);
    let list = call.context.list;
    let default = list
        .default_class
        .get_or_init(|| default_class(list.objects).map(str::to_owned));
    Some(match default {
        Some(default) if default == name => format!("{name} (default)").into(),
        _ => name.into(),
    })
}

/// Returns the newest class that is annotated as the default. Ties are broken by name.
fn default_class(classes: &[Value]) -> Option<&str> {
    let is_marked = |class: &&Value| {
        let annotations = &class["metadata"]["annotations"];
        IS_DEFAULT
            .iter()
            .any(|mark| as_str(&annotations[*mark]) == "true")
    };
    let rank = |class: &&Value| {
        let created = duration::parse_timestamp(as_str(&class["metadata"]["creationTimestamp"]));
        (
            Reverse(created),
            as_str(&class["metadata"]["name"]).to_owned(),
        )
    };
    let default = classes.iter().filter(is_marked).min_by_key(rank)?;
    Some(as_str(&default["metadata"]["name"]))
}

/// Returns the state of a ResourceClaim.
pub(super) fn claim_state(call: &Call<'_>) -> Option<Value> {
    let claim = call.object();
    let is_deleted = !claim["metadata"]["deletionTimestamp"].is_null();
    let is_allocated = !claim["status"]["allocation"].is_null();
    let is_reserved = is_allocated && !items(&claim["status"]["reservedFor"]).is_empty();
    let states = [
        ("deleted", is_deleted),
        ("pending", !is_allocated && !is_deleted),
        ("allocated", is_allocated),
        ("reserved", is_reserved),
    ];
    let active = states.iter().filter(|(_, is_active)| *is_active);
    let active: Vec<&str> = active.map(|(state, _)| *state).collect();
    Some(active.join(",").into())
}

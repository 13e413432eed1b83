//! Cells for nodes, quotas, RBAC and API extensions.

use std::collections::BTreeSet;

use super::accessors::{as_str, condition, fields, is_empty, is_true, items};
use super::expression::Call;
use super::functions::{condition_with_reason, format_quantity};
use crate::json::{Text, Value};

/// Returns a status such as `Ready` or `NotReady,SchedulingDisabled`.
pub(super) fn node_status(call: &Call<'_>) -> Option<Value> {
    let node = call.object();
    // Upstream collects conditions into a map, so the last one of a type wins.
    let conditions = items(&node["status"]["conditions"]).iter().rev();
    let ready = conditions
        .filter(|condition| as_str(&condition["type"]) == "Ready")
        .map(|condition| as_str(&condition["status"]) == "True")
        .next();
    let mut status = match ready {
        Some(true) => "Ready",
        Some(false) => "NotReady",
        None => "Unknown",
    }
    .to_owned();
    if is_true(&node["spec"]["unschedulable"]) {
        status.push_str(",SchedulingDisabled");
    }
    Some(status.into())
}

/// Returns the roles in a node's labels.
pub(super) fn node_roles(call: &Call<'_>) -> Option<Value> {
    let labels = call.object()["metadata"]["labels"].as_object()?;
    let role = |(name, value): (&Text, &Value)| match name.as_str() {
        "kubernetes.io/role" => Some(as_str(value).to_owned()),
        name => name
            .strip_prefix("node-role.kubernetes.io/")
            .map(str::to_owned),
    };
    let roles: BTreeSet<String> = labels
        .iter()
        .filter_map(role)
        .filter(|role| !role.is_empty())
        .collect();
    Some(Vec::from_iter(roles).join(",").into())
}

/// Returns a node's kernel version and architecture.
pub(super) fn node_kernel(call: &Call<'_>) -> Option<Value> {
    let node = &call.object()["status"]["nodeInfo"];
    let kernel = match as_str(&node["kernelVersion"]) {
        "" => "<unknown>",
        version => version,
    };
    Some(match as_str(&node["architecture"]) {
        "" => kernel.into(),
        architecture => format!("{kernel} ({architecture})").into(),
    })
}

/// Returns the usage and hard limit of each resource. The keyword `limits` selects the resources that start with
/// `limits.`; without it, all others are selected.
pub(super) fn quota(call: &Call<'_>) -> Option<Value> {
    let wants_limits = call.keywords().next() == Some("limits");
    let status = &call.object()["status"];
    let lines = fields(&status["hard"]);
    let lines = lines
        .filter(|(resource, _)| resource.starts_with("limits.") == wants_limits)
        .map(|(resource, bound)| {
            let used = format_quantity(&status["used"][resource]);
            format!("{resource}: {used}/{}", format_quantity(bound))
        });
    Some(lines.collect::<Vec<_>>().join(", ").into())
}

/// Returns the service account subjects, such as `default/web`.
pub(super) fn accounts(call: &Call<'_>) -> Option<Value> {
    let subjects = items(call.arg(0)).iter();
    let accounts = subjects
        .filter(|subject| as_str(&subject["kind"]) == "ServiceAccount")
        .map(|subject| {
            format!(
                "{}/{}",
                as_str(&subject["namespace"]),
                as_str(&subject["name"])
            )
        });
    Some(accounts.collect::<Vec<_>>().join(", ").into())
}

/// Returns the health of a ComponentStatus.
pub(super) fn healthy(call: &Call<'_>) -> Option<Value> {
    let status = match condition(call.arg(0), "Healthy") {
        None => "Unknown",
        Some(condition) if as_str(&condition["status"]) == "True" => "Healthy",
        Some(_) => "Unhealthy",
    };
    Some(status.into())
}

/// Returns the state of a CertificateSigningRequest.
pub(super) fn signing_condition(call: &Call<'_>) -> Option<Value> {
    let status = &call.object()["status"];
    let has = |name| condition(&status["conditions"], name).is_some();
    let mut parts = vec![if has("Denied") {
        "Denied"
    } else if has("Approved") {
        "Approved"
    } else {
        "Pending"
    }];
    if has("Failed") {
        parts.push("Failed");
    }
    if !is_empty(&status["certificate"]) {
        parts.push("Issued");
    }
    Some(parts.join(",").into())
}

/// Returns whether an APIService is available, with the reason if it is not.
pub(super) fn availability(call: &Call<'_>) -> Option<Value> {
    Some(condition_with_reason(call.arg(0), "Available").into())
}

/// Returns the served versions of a CRD, such as `v1(storage),v1beta1`.
pub(super) fn served_versions(call: &Call<'_>) -> Option<Value> {
    let served = items(call.arg(0))
        .iter()
        .filter(|version| is_true(&version["served"]));
    let mut names: Vec<String> = served
        .map(|version| match is_true(&version["storage"]) {
            true => format!("{}(storage)", as_str(&version["name"])),
            false => as_str(&version["name"]).to_owned(),
        })
        .collect();
    names.sort_unstable();
    Some(names.join(",").into())
}

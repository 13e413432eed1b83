//! The functions available in column expressions. Generic ones are defined here, and resource-specific ones in `pods`,
//! `workloads`, `networking`, `storage` and `cluster`.

use super::accessors::{
    as_str, condition, display, has_condition, is_true, items, join_truncated, size,
};
use super::expression::{Call, Function};
use super::{cluster, duration, networking, pods, selectors, storage, workloads};
use crate::json::Value;

/// Looks up a function by its name in `columns.yaml`.
pub(super) fn lookup(name: &str) -> Option<Function> {
    Some(match name {
        "age" => age,
        "since" => since,
        "span" => span,
        "duration" => duration,
        "count" => count,
        "join" => join,
        "list" => list,
        "firstThree" => first_three,
        "slash" => slash,
        "dots" => dots,
        "ratio" => ratio,
        "object" => object,
        "trim" => trim,
        "print" => print,
        "quantity" => quantity,
        "flag" => flag,
        "phase" => phase,
        "controller" => controller,
        "isTrue" => is_condition_true,
        "lastCondition" => last_condition,
        "lastTrueCondition" => last_true_condition,
        "labels" => selectors::labels,
        "selector" => selectors::selector,
        "parameters" => selectors::parameters,
        "podReady" => pods::ready,
        "podStatus" => pods::status,
        "podRestarts" => pods::restarts,
        "podGates" => pods::gates,
        "groupPolicy" => pods::group_policy,
        "groupStatus" => pods::group_status,
        "jobStatus" => workloads::job_status,
        "jobCompletions" => workloads::job_completions,
        "scalingTargets" => workloads::scaling_targets,
        "servicePorts" => networking::service_ports,
        "externalAddresses" => networking::external_addresses,
        "endpoints" => networking::endpoints,
        "slicePorts" => networking::slice_ports,
        "hosts" => networking::hosts,
        "balancers" => networking::balancers,
        "ingressPorts" => networking::ingress_ports,
        "classParameters" => networking::class_parameters,
        "addressParent" => networking::address_parent,
        "accessModes" => storage::access_modes,
        "claimCapacity" => storage::claim_capacity,
        "claimModes" => storage::claim_modes,
        "storageClassName" => storage::class_name,
        "claimState" => storage::claim_state,
        "nodeStatus" => cluster::node_status,
        "nodeRoles" => cluster::node_roles,
        "nodeKernel" => cluster::node_kernel,
        "quota" => cluster::quota,
        "accounts" => cluster::accounts,
        "healthy" => cluster::healthy,
        "signingCondition" => cluster::signing_condition,
        "availability" => cluster::availability,
        "servedVersions" => cluster::served_versions,
        _ => return None,
    })
}

/// Returns the time since a timestamp, or `<unknown>` if it is missing.
fn age(call: &Call<'_>) -> Option<Value> {
    Some(duration::since(call.str_arg(0), call.context.now).into())
}

/// Like [`age`], but returns `None` if the timestamp is missing.
fn since(call: &Call<'_>) -> Option<Value> {
    call.value(0)?;
    age(call)
}

/// Returns the duration from a start time to an end time, which defaults to now.
fn span(call: &Call<'_>) -> Option<Value> {
    let start = duration::parse_timestamp(call.str_arg(0))?;
    let end = duration::parse_timestamp(call.str_arg(1)).unwrap_or(call.context.now);
    Some(duration::human_duration(end.saturating_sub(start)).into())
}

/// Formats a number of seconds.
fn duration(call: &Call<'_>) -> Option<Value> {
    Some(duration::human_duration(call.value(0)?.as_i64()?).into())
}

/// Returns the total number of items or fields in all arguments.
fn count(call: &Call<'_>) -> Option<Value> {
    let sizes = call.values().into_iter().map(size);
    Some(sizes.sum::<usize>().into())
}

/// Joins all values with `,`.
fn join(call: &Call<'_>) -> Option<Value> {
    joined(call, ",")
}

/// Joins all values with `, `.
fn list(call: &Call<'_>) -> Option<Value> {
    joined(call, ", ")
}

/// Joins all values with `.`.
fn dots(call: &Call<'_>) -> Option<Value> {
    joined(call, ".")
}

fn joined(call: &Call<'_>, separator: &str) -> Option<Value> {
    let all: Vec<String> = call.values().into_iter().map(display).collect();
    Some(all.join(separator).into())
}

/// Joins the first three values with `,` and appends the number of omitted values.
fn first_three(call: &Call<'_>) -> Option<Value> {
    let all = call.values().into_iter().map(display);
    Some(join_truncated(all, 3).into())
}

/// Joins two strings with `/`. Returns `None` if both are missing.
fn slash(call: &Call<'_>) -> Option<Value> {
    let (first, second) = (call.str_arg(0), call.str_arg(1));
    (!first.is_empty() || !second.is_empty()).then(|| format!("{first}/{second}").into())
}

/// Joins two integers with `/`.
fn ratio(call: &Call<'_>) -> Option<Value> {
    Some(format!("{}/{}", call.int_arg(0), call.int_arg(1)).into())
}

/// Formats a kind and a name as kubectl does: `pod/web`.
fn object(call: &Call<'_>) -> Option<Value> {
    let kind = call.str_arg(0).to_lowercase();
    Some(match call.str_arg(1) {
        "" => kind.into(),
        name => format!("{kind}/{name}").into(),
    })
}

/// Trims whitespace from a string.
fn trim(call: &Call<'_>) -> Option<Value> {
    Some(call.str_arg(0).trim().into())
}

/// Formats a number or string as a string.
fn print(call: &Call<'_>) -> Option<Value> {
    Some(display(call.value(0)?).into())
}

/// Returns a quantity, or `0` if it is missing.
fn quantity(call: &Call<'_>) -> Option<Value> {
    Some(format_quantity(call.arg(0)).into())
}

/// Formats a quantity, or `0` if it is missing.
pub(super) fn format_quantity(value: &Value) -> String {
    match value {
        Value::Null => "0".to_owned(),
        other => display(other),
    }
}

/// Formats a boolean as `True` or `False`.
fn flag(call: &Call<'_>) -> Option<Value> {
    let is_set = call.value(0)?.as_bool()?;
    Some(if is_set { "True" } else { "False" }.into())
}

/// Returns the phase, or `Terminating` if the object is being deleted.
fn phase(call: &Call<'_>) -> Option<Value> {
    match &call.object()["metadata"]["deletionTimestamp"] {
        Value::Null => call.value(0).cloned(),
        _ => Some("Terminating".into()),
    }
}

/// Returns the controller owner reference, such as `replicaset.apps/web`.
fn controller(call: &Call<'_>) -> Option<Value> {
    let owners = &call.object()["metadata"]["ownerReferences"];
    let owner = items(owners)
        .iter()
        .find(|owner| is_true(&owner["controller"]))?;
    let mut kind = as_str(&owner["kind"]).to_lowercase();
    if let Some((group, _)) = as_str(&owner["apiVersion"]).split_once('/') {
        kind = format!("{kind}.{}", group.to_lowercase());
    }
    Some(format!("{kind}/{}", as_str(&owner["name"])).into())
}

/// Returns whether a condition is `True`.
fn is_condition_true(call: &Call<'_>) -> Option<Value> {
    let name = call.keywords().next()?;
    Some(has_condition(call.arg(0), name).into())
}

/// Returns the type of the last condition among those listed.
fn last_condition(call: &Call<'_>) -> Option<Value> {
    last_of(call, |_| true)
}

/// Returns the type of the last `True` condition among those listed.
fn last_true_condition(call: &Call<'_>) -> Option<Value> {
    last_of(call, |condition| as_str(&condition["status"]) == "True")
}

fn last_of(call: &Call<'_>, predicate: fn(&Value) -> bool) -> Option<Value> {
    let mut conditions = items(call.arg(0)).iter().rev();
    let is_named = |condition: &&Value| {
        let name = as_str(&condition["type"]);
        predicate(condition) && call.keywords().any(|keyword| keyword == name)
    };
    Some(conditions.find(is_named)?["type"].clone())
}

/// Returns the status of a condition, with its reason unless it is `True`. Returns `Unknown` if the condition is
/// missing.
pub(super) fn condition_with_reason(conditions: &Value, name: &str) -> String {
    let Some(condition) = condition(conditions, name) else {
        return "Unknown".to_owned();
    };
    match (as_str(&condition["status"]), as_str(&condition["reason"])) {
        (status, "") | (status @ "True", _) => status.to_owned(),
        (status, reason) => format!("{status} ({reason})"),
    }
}

//! RuntimeClass: applies the overhead and the scheduling constraints of a runtime class to its pods.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::resource::quantity::Quantity;

use crate::admission::Chain;

const OVERHEAD_MISMATCH: &str =
    "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";

/// Merging is quadratic. Longer lists are only concatenated, which tolerates the same taints.
const MAX_MERGED_TOLERATIONS: usize = 500;

pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &mut Value,
) -> Result<(), Status> {
    if !attrs.creates("", "pods") {
        return Ok(());
    }
    let class = runtime_class(chain, attrs, pod)?;
    if let Some(overhead) = class["overhead"].get("podFixed") {
        if pod["spec"]
            .get("overhead")
            .is_some_and(|sent| !is_same_overhead(sent, overhead))
        {
            return Err(attrs.forbidden(pod, OVERHEAD_MISMATCH));
        }
        pod["spec"]["overhead"] = overhead.clone();
    }
    let scheduling = &class["scheduling"];
    for (key, value) in scheduling["nodeSelector"].as_object().into_iter().flatten() {
        if let Some(sent) = pod["spec"]["nodeSelector"]
            .get(key)
            .filter(|sent| *sent != value)
        {
            let (value, sent) = (value.text(), sent.text());
            let message = format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec.nodeSelector[{key}] = {sent}"
            );
            return Err(attrs.forbidden(pod, &message));
        }
        pod["spec"]["nodeSelector"][key] = value.clone();
    }
    if scheduling.is_object() {
        let all = [
            pod["spec"]["tolerations"].items(),
            scheduling["tolerations"].items(),
        ]
        .concat();
        if !all.is_empty() {
            pod["spec"]["tolerations"] = without_redundant(all).into();
        }
    }
    Ok(())
}

pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<(), Status> {
    if !attrs.creates("", "pods") {
        return Ok(());
    }
    let (class, overhead) = (runtime_class(chain, attrs, pod)?, &pod["spec"]["overhead"]);
    let message = match class.get("overhead") {
        Some(expected) if !is_same_overhead(overhead, &expected["podFixed"]) => OVERHEAD_MISMATCH,
        None if !overhead.is_null() => {
            "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
        }
        _ => return Ok(()),
    };
    Err(attrs.forbidden(pod, message))
}

/// Returns the runtime class of a pod, or null if it names none.
fn runtime_class(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<Value, Status> {
    let Some(name) = pod["spec"]["runtimeClassName"].as_str() else {
        return Ok(Value::Null);
    };
    match chain.get(("node.k8s.io", "runtimeclasses"), "", name)? {
        Value::Null => Err(attrs.forbidden(
            pod,
            &format!("pod rejected: RuntimeClass {name:?} not found"),
        )),
        class => Ok(class),
    }
}

fn is_same_overhead(one: &Value, other: &Value) -> bool {
    let parse = |list: &Value| -> Vec<_> {
        let entries = list.as_object().into_iter().flatten();
        entries
            .map(|(name, quantity)| (name.clone(), Quantity::from_value(quantity).ok()))
            .collect()
    };
    parse(one) == parse(other)
}

/// Removes the tolerations that another one covers.
fn without_redundant(all: Vec<Value>) -> Vec<Value> {
    if all.len() > MAX_MERGED_TOLERATIONS {
        return all;
    }
    let mut merged: Vec<Value> = Vec::new();
    for (index, toleration) in all.iter().enumerate() {
        let later = all[index + 1..].iter().filter(|other| *other != toleration);
        if !merged
            .iter()
            .chain(later)
            .any(|other| covers(other, toleration))
        {
            merged.push(toleration.clone());
        }
    }
    merged
}

fn covers(wide: &Value, narrow: &Value) -> bool {
    let is_same_or_unset = |field: &str| wide[field].is_null() || wide[field] == narrow[field];
    let lasts_longer = wide["effect"] != "NoExecute"
        || wide["tolerationSeconds"].as_i64().is_none_or(|limit| {
            narrow["tolerationSeconds"]
                .as_i64()
                .is_some_and(|seconds| seconds <= limit)
        });
    let covers_label = match wide["operator"].text() {
        "Exists" => is_same_or_unset("key"),
        "" | "Equal" => {
            narrow["operator"] == "Equal"
                && wide["key"] == narrow["key"]
                && wide["value"] == narrow["value"]
        }
        _ => false,
    };
    wide == narrow || covers_label && is_same_or_unset("effect") && lasts_longer
}

//! Pods. If no scheduler is running, a new pod gets a FailedScheduling event.

pub(crate) mod binding;
pub(crate) mod eviction;

use std::collections::HashMap;

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::defaulting;
use http::StatusCode;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::response::RestResponse;

pub(crate) struct PodStrategy;

impl Strategy for PodStrategy {
    fn creation_event(&self, registry: &Registry, object: &Value) -> Result<Option<Value>, Status> {
        let is_unscheduled =
            registry.options.runs_controllers && lacks_scheduler(registry, object)?;
        Ok(is_unscheduled.then(|| failed_scheduling_event(registry, object)))
    }

    fn prepare_for_update(
        &self,
        _registry: &Registry,
        old: &Value,
        new: &mut Value,
        subresource: &str,
    ) {
        restrict_to_subresource(old, new, subresource);
        if new["status"]["qosClass"].is_null() && old["status"]["qosClass"].is_string() {
            new["status"]["qosClass"] = old["status"]["qosClass"].clone();
        }
        match subresource {
            "resize" => defaulting::prepare_for_resize(new),
            "status" => preserve_status(&old["status"], &mut new["status"]),
            _ => {}
        }
        // Clients may omit the fields that admission or the scheduler has set.
        if subresource.is_empty() && new["spec"].is_object() {
            for name in [
                "nodeName",
                "serviceAccount",
                "serviceAccountName",
                "priority",
                "preemptionPolicy",
            ] {
                if new["spec"][name].is_null() && !old["spec"][name].is_null() {
                    new["spec"][name] = old["spec"][name].clone();
                }
            }
        }
    }

    fn delays_deletion(&self, object: &Value) -> bool {
        object["metadata"]["deletionGracePeriodSeconds"]
            .as_i64()
            .unwrap_or(0)
            > 0
    }
}

/// Keeps the fields of a status that a kubelet of an older release would omit.
fn preserve_status(old: &Value, new: &mut Value) {
    let keep = |old: &Value, new: &mut Value, name: &str| {
        if new[name].is_null() && !old[name].is_null() {
            new[name] = old[name].clone();
        }
    };
    for name in [
        "extendedResourceClaimStatus",
        "observedGeneration",
        "resourceClaimStatuses",
    ] {
        keep(old, new, name);
    }
    let before: HashMap<&str, &Value> = old["conditions"]
        .items()
        .iter()
        .map(|condition| (condition["type"].text(), condition))
        .collect();
    for condition in new
        .get_mut("conditions")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        if let Some(before) = before.get(condition["type"].text()) {
            keep(before, condition, "observedGeneration");
        }
    }
}

/// Discards all changes to the spec that the subresource may not make.
fn restrict_to_subresource(old: &Value, new: &mut Value, subresource: &str) {
    if !matches!(subresource, "ephemeralcontainers" | "resize") {
        return;
    }
    let sent = std::mem::replace(&mut new["spec"], old["spec"].clone());
    let spec = &mut new["spec"];
    if subresource == "ephemeralcontainers" {
        return copy_field(&sent, spec, "ephemeralContainers");
    }
    copy_field(&sent, spec, "resources");
    for list in ["containers", "initContainers"] {
        fn names(containers: &Value) -> impl Iterator<Item = &Value> {
            let containers = containers.as_array().into_iter().flatten();
            containers.map(|container| &container["name"])
        }
        if !names(&sent[list]).eq(names(&old["spec"][list])) {
            // Validation rejects the list.
            copy_field(&sent, spec, list);
            continue;
        }
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for (index, container) in containers.into_iter().flatten().enumerate() {
            copy_field(&sent[list][index], container, "resources");
            copy_field(&sent[list][index], container, "resizePolicy");
        }
    }
}

fn copy_field(from: &Value, to: &mut Value, name: &str) {
    if let Some(to) = to.as_object_mut() {
        match from.get(name) {
            Some(value) => to.insert(name, value.clone()),
            None => to.remove(name),
        };
    }
}

/// For how many seconds after renewing its lease a scheduler is considered to be running.
const SCHEDULER_LEASE_SECONDS: i64 = 60;

/// Returns whether a new pod waits for kube-scheduler while none is running.
fn lacks_scheduler(registry: &Registry, pod: &Value) -> Result<bool, Status> {
    let spec = &pod["spec"];
    let has_node = spec["nodeName"]
        .as_str()
        .is_some_and(|node| !node.is_empty());
    let gates = spec["schedulingGates"].as_array();
    let is_gated = gates.is_some_and(|gates| !gates.is_empty());
    if has_node || is_gated || spec["schedulerName"] != "default-scheduler" {
        return Ok(false);
    }
    let leases = meta::builtin("coordination.k8s.io", "v1", "leases");
    let key = leases.key("kube-system", "kube-scheduler");
    let Some(lease) = registry.storage.get(&key)? else {
        return Ok(true);
    };
    let lease = lease.value(leases)?;
    let renewed = lease["spec"]["renewTime"].as_str().unwrap_or_default();
    // RFC 3339 timestamps in UTC sort as strings.
    Ok(renewed < meta::timestamp(registry.storage.now() - SCHEDULER_LEASE_SECONDS).as_str())
}

/// Returns the Event that explains why a new pod stays `Pending`.
fn failed_scheduling_event(registry: &Registry, pod: &Value) -> Value {
    const MESSAGE: &str = "no scheduler is running to assign this pod to a node. Holdfast only stores objects: \
                           run kube-scheduler, or bind the pod manually. Ignore this if a scheduler is running with --leader-elect=false";
    let events = meta::builtin("", "v1", "events");
    let (namespace, name) = (meta::field(pod, "namespace"), meta::field(pod, "name"));
    let uid = meta::field(pod, "uid");
    let now = meta::timestamp(registry.storage.now());
    let event_name = format!("{name}.{uid}");
    let mut event = json!({
        "kind": "Event",
        "apiVersion": "v1",
        "metadata": {
            "name": event_name,
            "namespace": namespace,
            "uid": uuid::Uuid::new_v4().to_string(),
            "creationTimestamp": now,
        },
        "involvedObject": {
            "kind": "Pod", "apiVersion": "v1", "namespace": namespace, "name": name, "uid": uid,
        },
        "type": "Warning",
        "reason": "FailedScheduling",
        "message": MESSAGE,
        "source": { "component": "holdfast" },
        "firstTimestamp": now,
        "lastTimestamp": now,
        "count": 1,
    });
    defaulting::set_defaults(events, &mut event);
    event
}

fn success_response(code: StatusCode) -> RestResponse {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": code.as_u16(),
    });
    RestResponse::value(code, &status)
}

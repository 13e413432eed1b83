//! `ResourceList` arithmetic, and the total resources and QoS class of a pod.

use std::collections::{BTreeMap, HashMap};

use super::quantity::Quantity;
use crate::json::{Map, Text, Value};

/// Quantities by resource name.
pub(crate) type ResourceList = BTreeMap<String, Quantity>;

/// Parses a `ResourceList`, skipping invalid quantities.
pub(crate) fn from_value(list: &Value) -> ResourceList {
    let entries = list.as_object().into_iter().flatten();
    let quantity = |(name, value): (&Text, &Value)| {
        Some((name.to_string(), Quantity::from_value(value).ok()?))
    };
    entries.filter_map(quantity).collect()
}

/// Serializes a `ResourceList`.
pub(crate) fn to_value(list: &ResourceList) -> Value {
    let entries = list.iter();
    entries
        .map(|(name, quantity)| (name, quantity.to_string()))
        .collect()
}

/// Adds `other` to `list`.
pub(crate) fn add(list: &mut ResourceList, other: &ResourceList) {
    for (name, quantity) in other {
        let sum = match list.get(name) {
            Some(existing) => existing.plus(quantity),
            None => quantity.clone(),
        };
        list.insert(name.clone(), sum);
    }
}

/// Sets each quantity in `list` to the maximum of itself and the one in `other`.
pub(crate) fn merge_max(list: &mut ResourceList, other: &ResourceList) {
    for (name, quantity) in other {
        if list.get(name).is_none_or(|existing| quantity > existing) {
            list.insert(name.clone(), quantity.clone());
        }
    }
}

/// Which quantities count towards the total of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accounting {
    /// Only the spec. LimitRanger uses this.
    Spec,
    /// Also the resources allocated during a resize, and the pod overhead. ResourceQuota uses this.
    Allocated,
}

/// Returns the container statuses that report resources, by container name. Empty if only the spec counts.
fn statuses<'a>(pod: &'a Value, list: &str, accounting: Accounting) -> HashMap<&'a str, &'a Value> {
    let mut statuses = HashMap::new();
    if accounting == Accounting::Spec {
        return statuses;
    }
    for status in pod["status"][list].as_array().into_iter().flatten() {
        if status["resources"].is_object() {
            statuses.entry(name_of(status)).or_insert(status);
        }
    }
    statuses
}

fn name_of(container: &Value) -> &str {
    container["name"].as_str().unwrap_or_default()
}

/// Returns the maximum of a container's desired and allocated resources. `field` is `requests` or `limits`.
fn container_resources(
    container: &Value,
    status: Option<&Value>,
    field: &str,
    is_resize_infeasible: bool,
) -> ResourceList {
    let desired = from_value(&container["resources"][field]);
    let Some(status) = status else {
        return desired;
    };
    // If the resize is infeasible, only the allocated resources count.
    let mut allocated = match is_resize_infeasible {
        true => ResourceList::new(),
        false => desired,
    };
    merge_max(&mut allocated, &from_value(&status["resources"][field]));
    if field == "requests" {
        merge_max(&mut allocated, &from_value(&status["allocatedResources"]));
    }
    allocated
}

fn is_resize_infeasible(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|condition| {
        condition["type"] == "PodResizePending" && condition["reason"] == "Infeasible"
    })
}

/// Returns the peak resources of a pod over its lifetime. `field` is `requests` or `limits`.
pub(crate) fn pod_totals(pod: &Value, field: &str, accounting: Accounting) -> ResourceList {
    let spec = &pod["spec"];
    let is_infeasible = is_resize_infeasible(pod);
    // If container names are duplicated, only the first gets the status, so that no status is counted twice.
    let mut existing = statuses(pod, "containerStatuses", accounting);
    let mut init_statuses = statuses(pod, "initContainerStatuses", accounting);
    let mut sum = aggregate(spec, |container, is_init| {
        let name = name_of(container);
        let status = match is_init {
            true => init_statuses.remove(name).filter(|_| is_sidecar(container)),
            false => existing.remove(name),
        };
        container_resources(container, status, field, is_infeasible)
    });
    for (name, quantity) in from_value(&spec["resources"][field]) {
        if is_pod_level_resource(&name, accounting) {
            sum.insert(name, quantity);
        }
    }
    if accounting == Accounting::Allocated {
        let mut overhead = from_value(&spec["overhead"]);
        // The overhead does not add a limit to an unlimited resource.
        overhead.retain(|name, _| field == "requests" || sum.contains_key(name));
        add(&mut sum, &overhead);
    }
    sum
}

/// Returns the aggregated requests or limits of a pod's containers.
pub(crate) fn container_totals(spec: &Value, field: &str) -> ResourceList {
    aggregate(spec, |container, _| {
        from_value(&container["resources"][field])
    })
}

fn is_sidecar(container: &Value) -> bool {
    container["restartPolicy"] == "Always"
}

/// Returns the containers in a list of a pod spec.
pub(crate) fn containers<'a>(spec: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> {
    spec[list].as_array().into_iter().flatten()
}

/// Returns the larger of the sum of all long-running containers, and the peak of any init container plus the sidecars
/// started before it. The callback returns a container's resources; its flag is set for init containers.
fn aggregate(
    spec: &Value,
    mut resources_of: impl FnMut(&Value, bool) -> ResourceList,
) -> ResourceList {
    let mut sum = ResourceList::new();
    for container in containers(spec, "containers") {
        add(&mut sum, &resources_of(container, false));
    }
    // Init containers run sequentially, but sidecars keep running and count towards all later ones.
    let (mut sidecars, mut peak) = (ResourceList::new(), ResourceList::new());
    for container in containers(spec, "initContainers") {
        let mut resources = resources_of(container, true);
        let is_sidecar = is_sidecar(container);
        if is_sidecar {
            add(&mut sum, &resources);
        }
        // The peak can only grow for resources that this container itself specifies.
        for (name, quantity) in &mut resources {
            if let Some(others) = sidecars.get(name) {
                *quantity = match is_sidecar {
                    true => others.plus(quantity),
                    false => quantity.plus(others),
                };
            }
        }
        merge_max(&mut peak, &resources);
        if is_sidecar {
            sidecars.extend(resources);
        }
    }
    merge_max(&mut sum, &peak);
    sum
}

/// Returns whether a resource can be specified at the pod level.
pub(crate) fn is_pod_level_resource(name: &str, accounting: Accounting) -> bool {
    matches!(name, "cpu" | "memory")
        || (accounting == Accounting::Allocated && name.starts_with("hugepages-"))
}

/// Returns whether a pod specifies pod-level resources.
pub(crate) fn has_pod_level_resources(spec: &Value) -> bool {
    let lists = ["requests", "limits"].map(|field| spec["resources"][field].as_object());
    let mut names = lists.into_iter().flatten().flat_map(Map::keys);
    names.any(|name| is_pod_level_resource(name, Accounting::Allocated))
}

const BEST_EFFORT: &str = "BestEffort";
const BURSTABLE: &str = "Burstable";
const GUARANTEED: &str = "Guaranteed";

/// Returns the QoS class of a pod.
pub(crate) fn qos_class(spec: &Value) -> &'static str {
    if has_pod_level_resources(spec) {
        return qos_class_of(spec);
    }
    let lists = ["initContainers", "containers"].into_iter();
    common_class(lists.flat_map(|list| containers(spec, list).map(qos_class_of)))
}

/// Returns the QoS class of a container, or of a pod with pod-level resources.
fn qos_class_of(object: &Value) -> &'static str {
    let quantity = |field: &str, name: &str| {
        let quantity = Quantity::from_value(&object["resources"][field][name]);
        quantity.unwrap_or(Quantity::ZERO)
    };
    common_class(["cpu", "memory"].into_iter().map(|name| {
        let request = quantity("requests", name);
        match request == quantity("limits", name) {
            false => BURSTABLE,
            true if request.is_zero() => BEST_EFFORT,
            true => GUARANTEED,
        }
    }))
}

/// Returns the class that all have in common, or else `Burstable`.
fn common_class(mut classes: impl Iterator<Item = &'static str>) -> &'static str {
    match classes.next() {
        None => BEST_EFFORT,
        Some(first) if classes.all(|class| class == first) => first,
        Some(_) => BURSTABLE,
    }
}

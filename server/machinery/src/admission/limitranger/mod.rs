//! The LimitRanger admission plugin: applies default requests and limits, and enforces LimitRange constraints.

use std::collections::HashSet;

use crate::json::{Map, Value};
use crate::resource::list;
use crate::resource::list::{Accounting, ResourceList};
use crate::resource::quantity::Quantity;
use crate::scheme::api_resource::ApiResource;

/// The annotation that records which defaults were applied.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// The maximum number of bytes that defaults may add to a pod. A larger pod could not be stored anyway.
const MAX_ADDED_BYTES: usize = 4 << 20;

/// Validation of a pod stops after this many errors.
const MAX_ERRORS: usize = 10_000;

/// The largest quantity that upstream compares in milli-units.
const MAX_MILLI_VALUE: i128 = i64::MAX as i128 / 1000;

/// Applies the defaults of a LimitRange to all containers of a new pod, and records them in an annotation. Both objects
/// must already be defaulted. If several LimitRanges define a default, the first one applied wins.
pub fn apply_defaults(range: &Value, pod: &mut Value) {
    let (mut requests, mut limits) = (ResourceList::new(), ResourceList::new());
    for limit in limits_of_type(range, "Container") {
        requests.extend(list::from_value(&limit["defaultRequest"]));
        limits.extend(list::from_value(&limit["default"]));
    }
    let mut notes = Vec::new();
    let mut budget = MAX_ADDED_BYTES;
    for (list, container_label) in [
        ("containers", "container"),
        ("initContainers", "init container"),
    ] {
        let containers = pod.pointer_mut(&format!("/spec/{list}"));
        let containers = containers.and_then(Value::as_array_mut);
        for container in containers
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            let name = container.get("name").and_then(Value::as_str);
            let name = name.unwrap_or_default().to_owned();
            for (field, field_label, defaults) in [
                ("requests", "request", &requests),
                ("limits", "limit", &limits),
            ] {
                let set = merge_defaults(container, field, defaults, &mut budget);
                if !set.is_empty() {
                    notes.push(format!(
                        "{} {field_label} for {container_label} {name}",
                        set.join(", ")
                    ));
                }
            }
        }
    }
    let metadata = pod.get_mut("metadata").and_then(Value::as_object_mut);
    if let Some(metadata) = metadata.filter(|_| !notes.is_empty())
        && let Some(annotations) = object_entry(metadata, "annotations")
    {
        let note = format!("LimitRanger plugin set: {}", notes.join("; "));
        annotations.insert(ANNOTATION, note.into());
    }
}

/// Sets the resources that a container does not specify, until the budget is spent. Returns their names.
fn merge_defaults<'a>(
    container: &mut Map,
    field: &str,
    defaults: &'a ResourceList,
    budget: &mut usize,
) -> Vec<&'a str> {
    let known = |container: &Map, name: &str| {
        let list = container.get("resources").and_then(|all| all.get(field));
        list.is_some_and(|list| list.get(name).is_some())
    };
    let mut set = Vec::new();
    for (name, quantity) in defaults {
        if known(container, name) {
            continue;
        }
        // The JSON size of the entry: `"name":"1",`.
        let Some(rest) = budget.checked_sub(name.len() + 7) else {
            break;
        };
        *budget = rest;
        let list = object_entry(container, "resources").and_then(|all| object_entry(all, field));
        if let Some(list) = list {
            list.insert(name.clone(), quantity.to_string().into());
            set.push(name.as_str());
        }
    }
    set
}

/// Returns the object in a field, creating it if missing. Returns `None` if the field has another type.
fn object_entry<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    let value = object.entry(name).or_insert(Value::Null);
    if value.is_null() {
        *value = Value::Object(Map::new());
    }
    value.as_object_mut()
}

fn limits_of_type<'a>(range: &'a Value, kind: &'static str) -> impl Iterator<Item = &'a Value> {
    let limits = range["spec"]["limits"].as_array();
    let limits = limits.into_iter().flatten();
    limits.filter(move |limit| limit["type"] == kind)
}

/// Validates a pod or PVC against a LimitRange. Call it when a pod is created or resized, and when a PVC is created or
/// updated, unless the object is being deleted. Other resources always pass.
///
/// # Errors
///
/// Returns the violated constraints, as the message that follows `is forbidden: `.
pub fn validate_limits(
    range: &Value,
    resource: &ApiResource,
    object: &Value,
) -> Result<(), String> {
    let mut errors = Vec::new();
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Pod") => check_pod(range, object, &mut errors),
        ("", "PersistentVolumeClaim") => {
            for limit in limits_of_type(range, "PersistentVolumeClaim") {
                let requirements = Requirements {
                    limit_type: "PersistentVolumeClaim",
                    requests: list::from_value(&object["spec"]["resources"]["requests"]),
                    limits: ResourceList::new(),
                };
                for (name, min) in list::from_value(&limit["min"]) {
                    errors.extend(requirements.min_constraint(&name, &min));
                }
                for (name, max) in list::from_value(&limit["max"]) {
                    errors.extend(requirements.max_request_constraint(&name, &max));
                }
            }
        }
        _ => {}
    }
    match aggregate_errors(&errors) {
        None => Ok(()),
        Some(message) => Err(message),
    }
}

/// Joins deduplicated errors like upstream's `NewAggregate`. Returns `None` if there are none.
fn aggregate_errors(errors: &[String]) -> Option<String> {
    let mut known = HashSet::new();
    let errors = errors.iter().map(String::as_str);
    let errors: Vec<&str> = errors.filter(|error| known.insert(*error)).collect();
    match errors.as_slice() {
        [] => None,
        [one] => Some((*one).to_owned()),
        several => Some(format!("[{}]", several.join(", "))),
    }
}

fn check_pod(range: &Value, pod: &Value, errors: &mut Vec<String>) {
    let limits = range["spec"]["limits"].as_array();
    for limit in limits.into_iter().flatten() {
        match limit["type"].as_str() {
            Some("Container") => {
                let lists = ["containers", "initContainers"];
                let lists = lists.iter().map(|list| pod["spec"][*list].as_array());
                for container in lists.flatten().flatten() {
                    if errors.len() > MAX_ERRORS {
                        return;
                    }
                    let resources = &container["resources"];
                    let requirements = Requirements {
                        limit_type: "Container",
                        requests: list::from_value(&resources["requests"]),
                        limits: list::from_value(&resources["limits"]),
                    };
                    requirements.check(limit, errors);
                }
            }
            Some("Pod") => {
                let requirements = Requirements {
                    limit_type: "Pod",
                    requests: list::pod_totals(pod, "requests", Accounting::Spec),
                    limits: list::pod_totals(pod, "limits", Accounting::Spec),
                };
                requirements.check(limit, errors);
            }
            _ => {}
        }
    }
}

/// The requests and limits of a container, pod or PVC.
struct Requirements {
    /// The `type` of the LimitRange item that applies.
    limit_type: &'static str,
    requests: ResourceList,
    limits: ResourceList,
}

impl Requirements {
    fn check(&self, limit: &Value, errors: &mut Vec<String>) {
        for (name, min) in list::from_value(&limit["min"]) {
            errors.extend(self.min_constraint(&name, &min));
        }
        for (name, max) in list::from_value(&limit["max"]) {
            errors.extend(self.max_constraint(&name, &max));
        }
        for (name, ratio) in list::from_value(&limit["maxLimitRequestRatio"]) {
            errors.extend(self.ratio_constraint(&name, &ratio));
        }
    }

    /// Returns the request, limit and bound as integers that compare as they do upstream.
    fn comparable_values(&self, name: &str, bound: &Quantity) -> (i128, i128, i128) {
        let zero = Quantity::ZERO;
        let request = self.requests.get(name).unwrap_or(&zero);
        let limit = self.limits.get(name).unwrap_or(&zero);
        let all = [request, limit, bound];
        match all
            .iter()
            .all(|quantity| quantity.units() <= MAX_MILLI_VALUE)
        {
            true => (request.millis(), limit.millis(), bound.millis()),
            false => (request.units(), limit.units(), bound.units()),
        }
    }

    fn min_constraint(&self, name: &str, min: &Quantity) -> Option<String> {
        let (request, limit, bound) = self.comparable_values(name, min);
        let prefix = format!("minimum {name} usage per {} is {min}", self.limit_type);
        match (self.requests.get(name), self.limits.get(name)) {
            (None, _) => Some(format!("{prefix}.  No request is specified")),
            (Some(value), _) if request < bound => {
                Some(format!("{prefix}, but request is {value}"))
            }
            (_, Some(value)) if limit < bound => Some(format!("{prefix}, but limit is {value}")),
            _ => None,
        }
    }

    fn max_constraint(&self, name: &str, max: &Quantity) -> Option<String> {
        let (request, limit, bound) = self.comparable_values(name, max);
        let prefix = format!("maximum {name} usage per {} is {max}", self.limit_type);
        match (self.requests.get(name), self.limits.get(name)) {
            (_, None) => Some(format!("{prefix}.  No limit is specified")),
            (_, Some(value)) if limit > bound => Some(format!("{prefix}, but limit is {value}")),
            (Some(value), _) if request > bound => {
                Some(format!("{prefix}, but request is {value}"))
            }
            _ => None,
        }
    }

    /// Like [`Self::max_constraint`], for objects that have no limits.
    fn max_request_constraint(&self, name: &str, max: &Quantity) -> Option<String> {
        let (request, _, bound) = self.comparable_values(name, max);
        let prefix = format!("maximum {name} usage per {} is {max}", self.limit_type);
        match self.requests.get(name) {
            None => Some(format!("{prefix}.  No request is specified")),
            Some(value) if request > bound => Some(format!("{prefix}, but request is {value}")),
            _ => None,
        }
    }

    fn ratio_constraint(&self, name: &str, max: &Quantity) -> Option<String> {
        let (request, limit, _) = self.comparable_values(name, max);
        let prefix = format!(
            "{name} max limit to request ratio per {} is {max}",
            self.limit_type
        );
        if request == 0 {
            return Some(format!(
                "{prefix}, but no request is specified or request is 0"
            ));
        }
        if limit == 0 {
            return Some(format!("{prefix}, but no limit is specified or limit is 0"));
        }
        let ratio = limit as f64 / request as f64;
        let is_above = match max.units() <= MAX_MILLI_VALUE {
            true => ratio * 1000.0 > max.millis() as f64,
            false => ratio > max.units() as f64,
        };
        is_above.then(|| format!("{prefix}, but provided ratio is {ratio:.6}"))
    }
}

#[cfg(test)]
mod tests;

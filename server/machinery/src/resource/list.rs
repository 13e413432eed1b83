//! Lists of resources, and the resources that a whole pod asks for.

use std::collections::{BTreeMap, HashMap};

use super::quantity::Quantity;
use crate::json::{Map, Text, Value};

/// Amounts by the names of resources.
pub(crate) type Amounts = BTreeMap<String, Quantity>;

/// Reads a list of resources; what is no amount is left out.
pub(crate) fn read(list: &Value) -> Amounts {
    let entries = list.as_object().into_iter().flatten();
    let amount =
        |(name, value): (&Text, &Value)| Some((name.to_string(), Quantity::of(value).ok()?));
    entries.filter_map(amount).collect()
}

/// Writes a list of resources.
pub(crate) fn write(list: &Amounts) -> Value {
    let entries = list.iter();
    entries
        .map(|(name, amount)| (name, amount.to_string()))
        .collect()
}

/// Adds one list to another.
pub(crate) fn add(list: &mut Amounts, other: &Amounts) {
    for (name, amount) in other {
        let sum = match list.get(name) {
            Some(known) => known.plus(amount),
            None => amount.clone(),
        };
        list.insert(name.clone(), sum);
    }
}

/// Raises each amount to that of another list, if that is more.
pub(crate) fn raise(list: &mut Amounts, other: &Amounts) {
    for (name, amount) in other {
        if list.get(name).is_none_or(|known| amount > known) {
            list.insert(name.clone(), amount.clone());
        }
    }
}

/// Which amounts of a pod count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// The amounts in its spec. Ranges of limits use these.
    Spec,
    /// Also what the pod holds while it is resized, and its overhead. Quotas use these.
    Held,
}

/// The statuses of a pod's containers, by name, if they say what a container holds. Empty if only the spec counts.
fn statuses<'a>(pod: &'a Value, list: &str, view: View) -> HashMap<&'a str, &'a Value> {
    let mut statuses = HashMap::new();
    if view == View::Spec {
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

/// What a container asks for, or what it holds, whichever is more. `field` is `requests` or `limits`.
fn of_container(
    container: &Value,
    status: Option<&Value>,
    field: &str,
    is_resize_infeasible: bool,
) -> Amounts {
    let wanted = read(&container["resources"][field]);
    let Some(status) = status else {
        return wanted;
    };
    // If a resize is impossible, only what the container holds counts.
    let mut held = match is_resize_infeasible {
        true => Amounts::new(),
        false => wanted,
    };
    raise(&mut held, &read(&status["resources"][field]));
    if field == "requests" {
        raise(&mut held, &read(&status["allocatedResources"]));
    }
    held
}

fn is_resize_infeasible(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|condition| {
        condition["type"] == "PodResizePending" && condition["reason"] == "Infeasible"
    })
}

/// The most that a whole pod needs at any time of its life. `field` is `requests` or `limits`.
pub(crate) fn of_pod(pod: &Value, field: &str, view: View) -> Amounts {
    let spec = &pod["spec"];
    let is_infeasible = is_resize_infeasible(pod);
    // Only the first container of a name gets the status of that name, so that no status counts twice.
    let mut known = statuses(pod, "containerStatuses", view);
    let mut known_first = statuses(pod, "initContainerStatuses", view);
    let mut sum = together(spec, |container, is_first| {
        let name = name_of(container);
        let status = match is_first {
            true => known_first.remove(name).filter(|_| does_stay(container)),
            false => known.remove(name),
        };
        of_container(container, status, field, is_infeasible)
    });
    for (name, amount) in read(&spec["resources"][field]) {
        if is_of_whole_pods(&name, view) {
            sum.insert(name, amount);
        }
    }
    if view == View::Held {
        let mut overhead = read(&spec["overhead"]);
        // A resource without a limit does not get one from the overhead.
        overhead.retain(|name, _| field == "requests" || sum.contains_key(name));
        add(&mut sum, &overhead);
    }
    sum
}

/// What the containers of a pod ask for together.
pub(crate) fn of_containers(spec: &Value, field: &str) -> Amounts {
    together(spec, |container, _| read(&container["resources"][field]))
}

fn does_stay(container: &Value) -> bool {
    container["restartPolicy"] == "Always"
}

/// The containers in a list of a pod's spec.
pub(crate) fn containers<'a>(spec: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> {
    spec[list].as_array().into_iter().flatten()
}

/// The sum of all containers, or an init container with those that run beside it, whichever is more. `of` says what a
/// container needs, and is told whether it is an init container.
fn together(spec: &Value, mut of: impl FnMut(&Value, bool) -> Amounts) -> Amounts {
    let mut sum = Amounts::new();
    for container in containers(spec, "containers") {
        add(&mut sum, &of(container, false));
    }
    // Init containers run one after the other, but some keep running. These count for all that follow.
    let (mut staying, mut highest) = (Amounts::new(), Amounts::new());
    for container in containers(spec, "initContainers") {
        let mut own = of(container, true);
        let does_stay = does_stay(container);
        if does_stay {
            add(&mut sum, &own);
        }
        // The need can only grow for resources that this container itself asks for.
        for (name, amount) in &mut own {
            if let Some(others) = staying.get(name) {
                *amount = match does_stay {
                    true => others.plus(amount),
                    false => amount.plus(others),
                };
            }
        }
        raise(&mut highest, &own);
        if does_stay {
            staying.extend(own);
        }
    }
    raise(&mut sum, &highest);
    sum
}

/// Whether a pod as a whole may ask for a resource.
pub(crate) fn is_of_whole_pods(name: &str, view: View) -> bool {
    matches!(name, "cpu" | "memory") || (view == View::Held && name.starts_with("hugepages-"))
}

/// Whether a pod asks for something as a whole.
pub(crate) fn has_own(spec: &Value) -> bool {
    let lists = ["requests", "limits"].map(|field| spec["resources"][field].as_object());
    let mut names = lists.into_iter().flatten().flat_map(Map::keys);
    names.any(|name| is_of_whole_pods(name, View::Held))
}

const BEST_EFFORT: &str = "BestEffort";
const BURSTABLE: &str = "Burstable";
const GUARANTEED: &str = "Guaranteed";

/// The quality of service of a pod: how well it is treated when there is not enough for all.
pub(crate) fn qos_class(spec: &Value) -> &'static str {
    if has_own(spec) {
        return qos_class_of(spec);
    }
    let lists = ["initContainers", "containers"].into_iter();
    common(lists.flat_map(|list| containers(spec, list).map(qos_class_of)))
}

/// The class of one container, or of a pod that has resources of its own.
fn qos_class_of(object: &Value) -> &'static str {
    let amount = |field: &str, name: &str| {
        let amount = Quantity::of(&object["resources"][field][name]);
        amount.unwrap_or(Quantity::ZERO)
    };
    common(["cpu", "memory"].into_iter().map(|name| {
        let request = amount("requests", name);
        match request == amount("limits", name) {
            false => BURSTABLE,
            true if request.is_zero() => BEST_EFFORT,
            true => GUARANTEED,
        }
    }))
}

/// The class that all have, or else `Burstable`.
fn common(mut classes: impl Iterator<Item = &'static str>) -> &'static str {
    match classes.next() {
        None => BEST_EFFORT,
        Some(first) if classes.all(|class| class == first) => first,
        Some(_) => BURSTABLE,
    }
}

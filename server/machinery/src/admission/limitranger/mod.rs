//! Ranges of limits: the default amounts of containers, and the bounds for what they may ask for.

use std::collections::HashSet;

use crate::json::{Map, Value};
use crate::resource::list;
use crate::resource::list::{Amounts, View};
use crate::resource::quantity::Quantity;
use crate::scheme::kind::Kind;

/// The annotation that says which amounts were filled in.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// The most bytes that defaults may add to a pod. With more, the pod would be too large to be stored anyway.
const MOST_ADDED: usize = 4 << 20;

/// The check of a pod stops once it has more errors than this.
const MOST_ERRORS: usize = 10_000;

/// The most units that upstream counts in thousandths.
const MOST_IN_MILLIS: i128 = i64::MAX as i128 / 1000;

/// Puts the defaults of a range into all containers of a new pod, and says so in an annotation. Both must have been
/// through [`crate::scheme::defaulting::fill`]. If several ranges have a default, the first one counts.
pub fn apply_limits(range: &Value, pod: &mut Value) {
    let (mut requests, mut limits) = (Amounts::new(), Amounts::new());
    for limit in of_type(range, "Container") {
        requests.extend(list::read(&limit["defaultRequest"]));
        limits.extend(list::read(&limit["default"]));
    }
    let mut notes = Vec::new();
    let mut room = MOST_ADDED;
    for (list, word) in [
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
            for (field, words, defaults) in [
                ("requests", "request", &requests),
                ("limits", "limit", &limits),
            ] {
                let set = complete(container, field, defaults, &mut room);
                if !set.is_empty() {
                    notes.push(format!("{} {words} for {word} {name}", set.join(", ")));
                }
            }
        }
    }
    let metadata = pod.get_mut("metadata").and_then(Value::as_object_mut);
    if let Some(metadata) = metadata.filter(|_| !notes.is_empty())
        && let Some(annotations) = object_of(metadata, "annotations")
    {
        let note = format!("LimitRanger plugin set: {}", notes.join("; "));
        annotations.insert(ANNOTATION, note.into());
    }
}

/// Sets the amounts that a container does not ask for, as long as there is room. Returns their names.
fn complete<'a>(
    container: &mut Map,
    field: &str,
    defaults: &'a Amounts,
    room: &mut usize,
) -> Vec<&'a str> {
    let known = |container: &Map, name: &str| {
        let list = container.get("resources").and_then(|all| all.get(field));
        list.is_some_and(|list| list.get(name).is_some())
    };
    let mut set = Vec::new();
    for (name, amount) in defaults {
        if known(container, name) {
            continue;
        }
        // Its length in JSON: the name, the amount, and the signs around them, `"name":"1",`.
        let Some(rest) = room.checked_sub(name.len() + 7) else {
            break;
        };
        *room = rest;
        let list = object_of(container, "resources").and_then(|all| object_of(all, field));
        if let Some(list) = list {
            list.insert(name.clone(), amount.to_string().into());
            set.push(name.as_str());
        }
    }
    set
}

/// The object in a field, created if the field is missing. `None` if the field has another type.
fn object_of<'a>(object: &'a mut Map, name: &str) -> Option<&'a mut Map> {
    let value = object.entry(name).or_insert(Value::Null);
    if value.is_null() {
        *value = Value::Object(Map::new());
    }
    value.as_object_mut()
}

fn of_type<'a>(range: &'a Value, kind: &'static str) -> impl Iterator<Item = &'a Value> {
    let limits = range["spec"]["limits"].as_array();
    let limits = limits.into_iter().flatten();
    limits.filter(move |limit| limit["type"] == kind)
}

/// Checks a pod or claim against a range. This is for pods that are created or resized, and for claims that are created
/// or changed, but not once they are being deleted. Other kinds always pass.
///
/// # Errors
///
/// Which amounts are out of range, in the words that follow `is forbidden: `.
pub fn check_limits(range: &Value, kind: &Kind, object: &Value) -> Result<(), String> {
    let mut errors = Vec::new();
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("", "Pod") => check_pod(range, object, &mut errors),
        ("", "PersistentVolumeClaim") => {
            for limit in of_type(range, "PersistentVolumeClaim") {
                let asked = Asked {
                    of: "PersistentVolumeClaim",
                    requests: list::read(&object["spec"]["resources"]["requests"]),
                    limits: Amounts::new(),
                };
                for (name, least) in list::read(&limit["min"]) {
                    errors.extend(asked.below(&name, &least));
                }
                for (name, most) in list::read(&limit["max"]) {
                    errors.extend(asked.request_above(&name, &most));
                }
            }
        }
        _ => {}
    }
    match joined(&errors) {
        None => Ok(()),
        Some(text) => Err(text),
    }
}

/// Joins errors as upstream does, each only once. `None` if there are none.
fn joined(errors: &[String]) -> Option<String> {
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
                    if errors.len() > MOST_ERRORS {
                        return;
                    }
                    let resources = &container["resources"];
                    let asked = Asked {
                        of: "Container",
                        requests: list::read(&resources["requests"]),
                        limits: list::read(&resources["limits"]),
                    };
                    asked.check(limit, errors);
                }
            }
            Some("Pod") => {
                let asked = Asked {
                    of: "Pod",
                    requests: list::of_pod(pod, "requests", View::Spec),
                    limits: list::of_pod(pod, "limits", View::Spec),
                };
                asked.check(limit, errors);
            }
            _ => {}
        }
    }
}

/// What a container, pod or claim asks for.
struct Asked {
    /// The type of limit that applies.
    of: &'static str,
    requests: Amounts,
    limits: Amounts,
}

impl Asked {
    fn check(&self, limit: &Value, errors: &mut Vec<String>) {
        for (name, least) in list::read(&limit["min"]) {
            errors.extend(self.below(&name, &least));
        }
        for (name, most) in list::read(&limit["max"]) {
            errors.extend(self.above(&name, &most));
        }
        for (name, ratio) in list::read(&limit["maxLimitRequestRatio"]) {
            errors.extend(self.too_far_apart(&name, &ratio));
        }
    }

    /// Request, limit and bound as whole numbers that compare as upstream compares them.
    fn numbers(&self, name: &str, bound: &Quantity) -> (i128, i128, i128) {
        let zero = Quantity::ZERO;
        let request = self.requests.get(name).unwrap_or(&zero);
        let limit = self.limits.get(name).unwrap_or(&zero);
        let all = [request, limit, bound];
        match all.iter().all(|amount| amount.units() <= MOST_IN_MILLIS) {
            true => (request.millis(), limit.millis(), bound.millis()),
            false => (request.units(), limit.units(), bound.units()),
        }
    }

    fn below(&self, name: &str, least: &Quantity) -> Option<String> {
        let (request, limit, bound) = self.numbers(name, least);
        let start = format!("minimum {name} usage per {} is {least}", self.of);
        match (self.requests.get(name), self.limits.get(name)) {
            (None, _) => Some(format!("{start}.  No request is specified")),
            (Some(asked), _) if request < bound => Some(format!("{start}, but request is {asked}")),
            (_, Some(asked)) if limit < bound => Some(format!("{start}, but limit is {asked}")),
            _ => None,
        }
    }

    fn above(&self, name: &str, most: &Quantity) -> Option<String> {
        let (request, limit, bound) = self.numbers(name, most);
        let start = format!("maximum {name} usage per {} is {most}", self.of);
        match (self.requests.get(name), self.limits.get(name)) {
            (_, None) => Some(format!("{start}.  No limit is specified")),
            (_, Some(asked)) if limit > bound => Some(format!("{start}, but limit is {asked}")),
            (Some(asked), _) if request > bound => Some(format!("{start}, but request is {asked}")),
            _ => None,
        }
    }

    /// The same check for objects that have no limits.
    fn request_above(&self, name: &str, most: &Quantity) -> Option<String> {
        let (request, _, bound) = self.numbers(name, most);
        let start = format!("maximum {name} usage per {} is {most}", self.of);
        match self.requests.get(name) {
            None => Some(format!("{start}.  No request is specified")),
            Some(asked) if request > bound => Some(format!("{start}, but request is {asked}")),
            _ => None,
        }
    }

    fn too_far_apart(&self, name: &str, most: &Quantity) -> Option<String> {
        let (request, limit, _) = self.numbers(name, most);
        let start = format!(
            "{name} max limit to request ratio per {} is {most}",
            self.of
        );
        if request == 0 {
            return Some(format!(
                "{start}, but no request is specified or request is 0"
            ));
        }
        if limit == 0 {
            return Some(format!("{start}, but no limit is specified or limit is 0"));
        }
        let ratio = limit as f64 / request as f64;
        let is_above = match most.units() <= MOST_IN_MILLIS {
            true => ratio * 1000.0 > most.millis() as f64,
            false => ratio > most.units() as f64,
        };
        is_above.then(|| format!("{start}, but provided ratio is {ratio:.6}"))
    }
}

#[cfg(test)]
mod tests;

//! The ResourceQuota admission plugin: usage evaluation, scope matching and enforcement.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::json::{Value, json};
use crate::resource::list;
use crate::resource::list::{Accounting, ResourceList};
use crate::resource::quantity::Quantity;
use crate::scheme::api_resource::ApiResource;

/// The quota resource names for pods.
const POD_RESOURCES: [&str; 11] = [
    "count/pods",
    "cpu",
    "ephemeral-storage",
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "memory",
    "pods",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// If a quota tracks one of these, every container must specify it.
const REQUIRED_RESOURCES: [&str; 6] = [
    "cpu",
    "limits.cpu",
    "limits.memory",
    "memory",
    "requests.cpu",
    "requests.memory",
];

/// The quota resource names for services.
const SERVICE_RESOURCES: [&str; 4] = [
    "count/services",
    "services",
    "services.loadbalancers",
    "services.nodeports",
];

/// The quota resource names for PVCs, in total or per storage class.
const PVC_RESOURCES: [&str; 2] = ["persistentvolumeclaims", "requests.storage"];

/// Separates a storage class from one of [`PVC_RESOURCES`].
const STORAGE_CLASS_INFIX: &str = ".storageclass.storage.k8s.io/";

/// Follows the name of a device class.
const DEVICES_SUFFIX: &str = ".deviceclass.resource.k8s.io/devices";

/// Precedes the name of a device class that pods request as an extended resource.
const DEVICE_CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

/// The maximum number of devices that a claim gets with `allocationMode: All`.
const MAX_ALLOCATED_DEVICES: u32 = 32;

/// Resources that are also counted under their name without the `count/` prefix.
const LEGACY_COUNT_ALIASES: [&str; 4] = [
    "configmaps",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
];

/// The reason why a quota rejects a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaError {
    /// The quota is exceeded, or the object omits required resources. Holds the message that follows `is forbidden: `.
    Forbidden(String),
    /// The current usage is unknown. The caller must call [`calculate_status`] and retry. Holds upstream's message.
    StatusUnknown(String),
}

/// Determines how the usage of a resource is calculated.
#[derive(Clone, Copy, Debug)]
enum Evaluator<'a> {
    Ignored,
    Pods,
    Services,
    PersistentVolumeClaims,
    ResourceClaims,
    /// Counts only the number of objects.
    ObjectCount(&'a ApiResource),
}

impl<'a> Evaluator<'a> {
    fn new(resource: &'a ApiResource) -> Self {
        // Virtual resources and events are not subject to quota.
        if !resource.namespaced || !resource.is_stored() {
            return Self::Ignored;
        }
        match (resource.group.as_str(), resource.plural.as_str()) {
            ("" | "events.k8s.io", "events") => Self::Ignored,
            ("", "pods") => Self::Pods,
            ("", "services") => Self::Services,
            ("", "persistentvolumeclaims") => Self::PersistentVolumeClaims,
            ("resource.k8s.io", "resourceclaims") => Self::ResourceClaims,
            _ => Self::ObjectCount(resource),
        }
    }

    /// Returns whether objects can contribute to the quota resource `name`.
    fn matches_resource(self, name: &str) -> bool {
        match self {
            Self::Ignored => false,
            Self::Pods => {
                POD_RESOURCES.contains(&name)
                    || name.starts_with("hugepages-")
                    || name.starts_with("requests.hugepages-")
                    || name.strip_prefix("requests.").is_some_and(|resource| {
                        !is_native(name) || resource.starts_with(DEVICE_CLASS_PREFIX)
                    })
            }
            Self::Services => SERVICE_RESOURCES.contains(&name),
            Self::PersistentVolumeClaims => {
                let class_resource = name.split_once(STORAGE_CLASS_INFIX).map(|(_, rest)| rest);
                name == "count/persistentvolumeclaims"
                    || PVC_RESOURCES.contains(&name)
                    || class_resource.is_some_and(|rest| PVC_RESOURCES.contains(&rest))
            }
            Self::ResourceClaims => {
                name == "count/resourceclaims.resource.k8s.io" || name.ends_with(DEVICES_SUFFIX)
            }
            Self::ObjectCount(resource) => {
                name == object_count_name(resource) || alias(resource) == Some(name)
            }
        }
    }
}

/// Returns a name such as `count/deployments.apps`.
fn object_count_name(resource: &ApiResource) -> String {
    match resource.group.as_str() {
        "" => format!("count/{}", resource.plural),
        group => format!("count/{}.{group}", resource.plural),
    }
}

fn alias(resource: &ApiResource) -> Option<&str> {
    (resource.group.is_empty() && LEGACY_COUNT_ALIASES.contains(&resource.plural.as_str()))
        .then_some(&resource.plural)
}

/// Returns whether a resource name has no domain or is in the `kubernetes.io` domain.
fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// Returns the usage of an object for every quota resource name that applies to it.
///
/// A terminal pod contributes only to the object count. A pod whose grace period has expired counts until it is
/// removed, because this crate has no clock. Devices allocated through extended resources are counted by the pod's
/// requests.
pub fn usage(resource: &ApiResource, object: &Value) -> BTreeMap<String, Quantity> {
    let one = || Quantity::from_units(1);
    match Evaluator::new(resource) {
        Evaluator::Ignored => ResourceList::new(),
        Evaluator::Pods => pod_usage(object),
        Evaluator::Services => service_usage(object),
        Evaluator::PersistentVolumeClaims => pvc_usage(object),
        Evaluator::ResourceClaims => device_usage(object),
        Evaluator::ObjectCount(resource) => {
            let names = [
                Some(object_count_name(resource)),
                alias(resource).map(str::to_owned),
            ];
            names
                .into_iter()
                .flatten()
                .map(|name| (name, one()))
                .collect()
        }
    }
}

fn pod_usage(pod: &Value) -> ResourceList {
    let mut usage = ResourceList::from([("count/pods".to_owned(), Quantity::from_units(1))]);
    if matches!(
        pod["status"]["phase"].as_str(),
        Some("Failed" | "Succeeded")
    ) {
        return usage;
    }
    let requests = list::pod_totals(pod, "requests", Accounting::Allocated);
    let limits = list::pod_totals(pod, "limits", Accounting::Allocated);
    usage.extend(compute_usage(&requests, &limits));
    usage
}

/// Returns the usage for a set of requests and limits.
fn compute_usage(requests: &ResourceList, limits: &ResourceList) -> ResourceList {
    let mut usage = ResourceList::from([("pods".to_owned(), Quantity::from_units(1))]);
    for name in ["cpu", "ephemeral-storage", "memory"] {
        if let Some(request) = requests.get(name) {
            usage.insert(name.to_owned(), request.clone());
            usage.insert(format!("requests.{name}"), request.clone());
        }
        if let Some(limit) = limits.get(name) {
            usage.insert(format!("limits.{name}"), limit.clone());
        }
    }
    for (name, request) in requests {
        let is_huge = name.starts_with("hugepages-");
        if is_huge {
            usage.insert(name.clone(), request.clone());
        }
        let is_extended = !is_native(name) && !name.starts_with("requests.");
        if is_huge || is_extended || name.starts_with(DEVICE_CLASS_PREFIX) {
            usage.insert(format!("requests.{name}"), request.clone());
        }
    }
    usage
}

fn service_usage(service: &Value) -> ResourceList {
    let spec = &service["spec"];
    let ports = spec["ports"].as_array().map_or(&[][..], Vec::as_slice);
    let with_node_ports = ports
        .iter()
        .filter(|port| port["nodePort"].as_i64().unwrap_or_default() != 0);
    let (load_balancers, node_ports) = match spec["type"].as_str() {
        Some("NodePort") => (0, ports.len()),
        // If node ports are not allocated automatically, only those specified by the client count.
        Some("LoadBalancer") if spec["allocateLoadBalancerNodePorts"] == false => {
            (1, with_node_ports.count())
        }
        Some("LoadBalancer") => (1, ports.len()),
        _ => (0, 0),
    };
    let node_ports = u32::try_from(node_ports).unwrap_or(u32::MAX);
    let counts = [1, 1, load_balancers, node_ports];
    let counts = SERVICE_RESOURCES.iter().zip(counts);
    counts
        .map(|(name, number)| ((*name).to_owned(), Quantity::from_units(number)))
        .collect()
}

fn pvc_usage(claim: &Value) -> ResourceList {
    let spec = &claim["spec"];
    let one = || Quantity::from_units(1);
    let mut usage = ResourceList::from([
        ("count/persistentvolumeclaims".to_owned(), one()),
        ("persistentvolumeclaims".to_owned(), one()),
    ]);
    let storage = |list: &Value| Quantity::from_value(list.get("storage")?).ok();
    let requested = storage(&spec["resources"]["requests"]).map(Quantity::rounded_to_units);
    let allocated = storage(&claim["status"]["allocatedResources"]);
    let held = requested.map(|requested| match allocated {
        Some(allocated) if allocated > requested => allocated.rounded_to_units(),
        _ => requested,
    });
    // The annotation takes precedence over the field.
    let annotations = &claim["metadata"]["annotations"];
    let class = annotations["volume.beta.kubernetes.io/storage-class"].as_str();
    let class = class
        .or_else(|| spec["storageClassName"].as_str())
        .unwrap_or_default();
    let class_resource = |name: &str| format!("{class}{STORAGE_CLASS_INFIX}{name}");
    if !class.is_empty() {
        usage.insert(class_resource("persistentvolumeclaims"), one());
    }
    if let Some(held) = held {
        if !class.is_empty() {
            usage.insert(class_resource("requests.storage"), held.clone());
        }
        usage.insert("requests.storage".to_owned(), held);
    }
    usage
}

fn device_usage(claim: &Value) -> ResourceList {
    let name = "count/resourceclaims.resource.k8s.io".to_owned();
    let mut usage = ResourceList::from([(name, Quantity::from_units(1))]);
    let usage_of = |request: &Value| {
        let class = request["deviceClassName"].as_str().unwrap_or_default();
        let number = match request["allocationMode"].as_str() {
            Some("ExactCount") => {
                let count = request["count"].as_u64().unwrap_or_default();
                u32::try_from(count).unwrap_or(u32::MAX)
            }
            Some("All") => MAX_ALLOCATED_DEVICES,
            _ => 0,
        };
        ResourceList::from([(
            format!("{class}{DEVICES_SUFFIX}"),
            Quantity::from_units(number),
        )])
    };
    let requests = claim["spec"]["devices"]["requests"].as_array();
    for request in requests.into_iter().flatten() {
        match request["firstAvailable"].as_array() {
            // The selected subrequest is not known yet, so charge the maximum for each class.
            Some(choices) if !choices.is_empty() => {
                let mut max = ResourceList::new();
                for choice in choices {
                    list::merge_max(&mut max, &usage_of(choice));
                }
                max.retain(|_, quantity| !quantity.is_zero());
                list::add(&mut usage, &max);
            }
            _ if request["exactly"].is_object() => {
                list::add(&mut usage, &usage_of(&request["exactly"]));
            }
            _ => {}
        }
    }
    usage
}

/// Returns the resource names in a quota that objects of `resource` can contribute to.
fn matching_resources<'a>(
    quota: &'a Value,
    resource: &'a ApiResource,
) -> impl Iterator<Item = &'a str> {
    let hard = quota["spec"]["hard"].as_object();
    let evaluator = Evaluator::new(resource);
    let names = hard.into_iter().flatten().map(|(name, _)| name.as_str());
    names.filter(move |name| evaluator.matches_resource(name))
}

/// Returns whether a quota tracks objects of `resource`. Considers only resource names, not scopes.
pub fn tracks(quota: &Value, resource: &ApiResource) -> bool {
    matching_resources(quota, resource).next().is_some()
}

/// Returns whether an object matches at least one resource name and all scopes of a quota.
pub fn matches(quota: &Value, resource: &ApiResource, object: &Value) -> bool {
    tracks(quota, resource) && is_in_scopes(quota, resource, object)
}

fn is_in_scopes(quota: &Value, resource: &ApiResource, object: &Value) -> bool {
    let spec = &quota["spec"];
    let evaluator = Evaluator::new(resource);
    let is_in = |scope: &str, operator: &str, values: &Value| match evaluator {
        Evaluator::Pods => is_pod_in_scope(object, scope, operator, values),
        Evaluator::PersistentVolumeClaims if scope == "VolumeAttributesClass" => {
            let classes = attribute_classes(object);
            match operator {
                "Exists" => !classes.is_empty(),
                _ if classes.is_empty() => selects(operator, values, None),
                _ => classes
                    .iter()
                    .any(|class| selects(operator, values, Some(class))),
            }
        }
        _ => false,
    };
    let mut scopes = distinct(&spec["scopes"]);
    let mut selectors = distinct(&spec["scopeSelector"]["matchExpressions"]);
    let string = |value: &'_ Value| value.as_str().unwrap_or_default().to_owned();
    scopes.all(|scope| is_in(&string(scope), "Exists", &Value::Null))
        && selectors.all(|selector| {
            let (scope, operator) = (
                string(&selector["scopeName"]),
                string(&selector["operator"]),
            );
            is_in(&scope, &operator, &selector["values"])
        })
}

/// Deduplicates a list, because matching a scope may scan all containers of a pod.
fn distinct(list: &Value) -> impl Iterator<Item = &Value> {
    let mut known = HashSet::new();
    let items = list.as_array().into_iter().flatten();
    items.filter(move |item| known.insert(*item))
}

fn is_pod_in_scope(pod: &Value, scope: &str, operator: &str, values: &Value) -> bool {
    match scope {
        "Terminating" => is_terminating(pod),
        "NotTerminating" => !is_terminating(pod),
        "BestEffort" => is_best_effort(pod),
        "NotBestEffort" => !is_best_effort(pod),
        "PriorityClass" => {
            let class = pod["spec"]["priorityClassName"].as_str();
            selects(operator, values, class.filter(|class| !class.is_empty()))
        }
        "CrossNamespacePodAffinity" => uses_cross_namespace_affinity(pod),
        _ => false,
    }
}

/// Returns whether a scope selector matches a value, which may be absent.
fn selects(operator: &str, values: &Value, value: Option<&str>) -> bool {
    let mut values = values.as_array().into_iter().flatten();
    let is_listed = value.is_some_and(|value| values.any(|one| one == value));
    match operator {
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "In" => is_listed,
        "NotIn" => !is_listed,
        _ => false,
    }
}

/// Returns whether a pod has an active deadline.
fn is_terminating(pod: &Value) -> bool {
    let seconds = pod["spec"]["activeDeadlineSeconds"].as_i64();
    seconds.is_some_and(|seconds| seconds >= 0)
}

fn is_best_effort(pod: &Value) -> bool {
    match pod["status"]["qosClass"].as_str() {
        Some(class) if !class.is_empty() => class == "BestEffort",
        _ => list::qos_class(&pod["spec"]) == "BestEffort",
    }
}

/// Returns whether a pod has affinity terms that refer to other namespaces.
fn uses_cross_namespace_affinity(pod: &Value) -> bool {
    let affinity = &pod["spec"]["affinity"];
    let terms = |side: &str, list: &str, inner: &str| {
        let terms = affinity[side][list].as_array().into_iter().flatten();
        let mut terms = terms.filter_map(|term| term.pointer(inner));
        terms.any(|term| {
            let namespaces = term["namespaces"].as_array();
            namespaces.is_some_and(|list| !list.is_empty()) || term["namespaceSelector"].is_object()
        })
    };
    let (required, preferred) = (
        "requiredDuringSchedulingIgnoredDuringExecution",
        "preferredDuringSchedulingIgnoredDuringExecution",
    );
    let mut sides = ["podAffinity", "podAntiAffinity"].into_iter();
    sides.any(|side| terms(side, required, "") || terms(side, preferred, "/podAffinityTerm"))
}

/// Returns the desired, current and target VolumeAttributesClass of a PVC.
fn attribute_classes(claim: &Value) -> BTreeSet<&str> {
    let status = &claim["status"];
    let classes = [
        &claim["spec"]["volumeAttributesClassName"],
        &status["currentVolumeAttributesClassName"],
        &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
    ];
    let classes = classes.into_iter().filter_map(Value::as_str);
    classes.filter(|class| !class.is_empty()).collect()
}

/// Checks a request against a quota. `old` is the object before an update, or `None` for a create. Call it for creates,
/// updates and the `resize` subresource of pods, but for no other subresource.
///
/// Returns the quota with its new usage, which must be stored before the request is executed, or `None` if the usage is
/// unchanged. Usage freed by a delete or update is released by [`calculate_status`], not here.
///
/// # Errors
///
/// Fails if the quota would be exceeded or its usage is unknown.
pub fn admit(
    quota: &Value,
    resource: &ApiResource,
    old: Option<&Value>,
    new: &Value,
) -> Result<Option<Value>, QuotaError> {
    let evaluator = Evaluator::new(resource);
    if !old.is_none_or(|old| may_increase_usage(evaluator, resource, old, new))
        || !matches(quota, resource, new)
    {
        return Ok(None);
    }
    let quota_name = quota["metadata"]["name"].as_str().unwrap_or_default();
    let names: BTreeSet<&str> = matching_resources(quota, resource).collect();
    if matches!(evaluator, Evaluator::Pods)
        && let Some(missing) = missing_requirements(&names, new)
    {
        let message = format!("failed quota: {quota_name}: {missing}");
        return Err(QuotaError::Forbidden(message));
    }
    let mut used = list::from_value(&quota["status"]["used"]);
    if names.iter().any(|name| !used.contains_key(*name)) {
        let names: Vec<&str> = names.into_iter().collect();
        let message = format!(
            "status unknown for quota: {quota_name}, resources: {}",
            names.join(",")
        );
        return Err(QuotaError::StatusUnknown(message));
    }

    let mut requested = usage(resource, new);
    let negative: Vec<&str> = requested
        .iter()
        .filter_map(|(name, quantity)| quantity.is_negative().then_some(name.as_str()))
        .collect();
    if !negative.is_empty() {
        let message = format!(
            "quota usage is negative for resource(s): {}",
            negative.join(",")
        );
        return Err(QuotaError::Forbidden(message));
    }
    if let Some(old) = old.filter(|old| matches(quota, resource, old)) {
        let before = usage(resource, old);
        for (name, quantity) in &mut requested {
            if let Some(before) = before.get(name) {
                *quantity = quantity.minus(before);
            }
        }
    }
    let hard = list::from_value(&quota["spec"]["hard"]);
    requested.retain(|name, quantity| *quantity > Quantity::ZERO && hard.contains_key(name));
    if requested.is_empty() {
        return Ok(None);
    }

    let before = used.clone();
    list::add(&mut used, &requested);
    let exceeded: BTreeSet<&str> = requested
        .keys()
        .map(String::as_str)
        .filter(|name| used.get(*name) > hard.get(*name))
        .collect();
    if !exceeded.is_empty() {
        let message = format!(
            "exceeded quota: {quota_name}, requested: {}, used: {}, limited: {}",
            format_resources(&requested, &exceeded),
            format_resources(&before, &exceeded),
            format_resources(&hard, &exceeded)
        );
        return Err(QuotaError::Forbidden(message));
    }
    let mut changed = quota.clone();
    changed["status"]["hard"] = list::to_value(&hard);
    changed["status"]["used"] = list::to_value(&used);
    Ok(Some(changed))
}

/// Returns whether an update can increase usage. For pods, only changes to resources and the deadline are considered,
/// so that pods which predate a quota can still be updated.
fn may_increase_usage(
    evaluator: Evaluator<'_>,
    resource: &ApiResource,
    old: &Value,
    new: &Value,
) -> bool {
    match evaluator {
        Evaluator::Ignored | Evaluator::ObjectCount(_) => false,
        Evaluator::Pods => {
            is_terminating(old) != is_terminating(new)
                || usage(resource, old) != usage(resource, new)
        }
        Evaluator::Services | Evaluator::PersistentVolumeClaims | Evaluator::ResourceClaims => true,
    }
}

/// Formats the given resources as `pods=1,requests.cpu=2`.
fn format_resources(list: &ResourceList, names: &BTreeSet<&str>) -> String {
    let parts: Vec<String> = list
        .iter()
        .filter(|(name, _)| names.contains(name.as_str()))
        .map(|(name, quantity)| format!("{name}={quantity}"))
        .collect();
    parts.join(",")
}

/// Returns a message that lists the required resources that a pod's containers do not specify.
fn missing_requirements(names: &BTreeSet<&str>, pod: &Value) -> Option<String> {
    let spec = &pod["spec"];
    if list::has_pod_level_resources(spec) {
        return None;
    }
    let mut missing: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let lists = ["containers", "initContainers"].map(|list| spec[list].as_array());
    for container in lists.into_iter().flatten().flatten() {
        let resources = &container["resources"];
        let specified = compute_usage(
            &list::from_value(&resources["requests"]),
            &list::from_value(&resources["limits"]),
        );
        for name in names
            .iter()
            .filter(|name| REQUIRED_RESOURCES.contains(*name))
        {
            if !specified.contains_key(*name) {
                let container = container["name"].as_str().unwrap_or_default();
                missing.entry(name).or_default().insert(container);
            }
        }
    }
    let parts: Vec<String> = missing
        .into_iter()
        .map(|(name, containers)| {
            let containers: Vec<&str> = containers.into_iter().collect();
            format!("{name} for: {}", containers.join(","))
        })
        .collect();
    (!parts.is_empty()).then(|| format!("must specify {}", parts.join("; ")))
}

/// Calculates the status (`hard` and `used`) of a quota from all objects in its namespace. Resource names that no
/// evaluator knows are omitted from `used`.
pub fn calculate_status<'a>(
    quota: &Value,
    objects: impl Iterator<Item = (&'a ApiResource, impl Borrow<Value>)>,
) -> Value {
    let hard = list::from_value(&quota["spec"]["hard"]);
    let known = [
        Evaluator::Pods,
        Evaluator::Services,
        Evaluator::PersistentVolumeClaims,
        Evaluator::ResourceClaims,
    ];
    let is_known = |name: &str| {
        name.starts_with("count/")
            || LEGACY_COUNT_ALIASES.contains(&name)
            || known
                .iter()
                .any(|evaluator| evaluator.matches_resource(name))
    };
    let names = hard.keys().filter(|name| is_known(name));
    let mut used: ResourceList = names.map(|name| (name.clone(), Quantity::ZERO)).collect();
    for (resource, object) in objects {
        let object = object.borrow();
        if matches(quota, resource, object) {
            let mut usage = usage(resource, object);
            usage.retain(|name, _| used.contains_key(name));
            list::add(&mut used, &usage);
        }
    }
    json!({ "hard": list::to_value(&hard), "used": list::to_value(&used) })
}

#[cfg(test)]
mod tests;

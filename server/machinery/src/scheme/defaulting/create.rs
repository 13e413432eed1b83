//! What the server writes into an object when it is created or changed, but not when it is read: the status, and what
//! upstream's strategies derive from other fields.

use std::collections::HashSet;

use super::table::Table;
use super::{Walk, defined, object_at, object_in, object_of, objects_at, objects_in, text_at};
use crate::json::{Map, Value, json};
use crate::resource::list;
use crate::resource::list::View;
use crate::resource::quantity::Quantity;
use crate::scheme::kind::Kind;

type Object = Map;

/// The finalizer that keeps a namespace until it is empty.
const NAMESPACE_FINALIZER: &str = "kubernetes";

/// The annotation that counts the changes of a DaemonSet's template, for old clients.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

/// The most bytes that the value of a label may have.
const LONGEST_LABEL: usize = 63;

/// Prepares a new object: writes its status, and what else is only derived once. Call this after [`super::fill`] and
/// after admission, but before validation.
pub fn prepare_create(kind: &Kind, object: &mut Value) {
    let Value::Object(fields) = object else {
        return;
    };
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("", "Namespace") => namespace(fields),
        ("", "PersistentVolumeClaim") => claim(fields),
        ("", "Pod") => pod(fields),
        ("", "ServiceAccount") => service_account(fields),
        ("resource.k8s.io", "DeviceTaintRule" | "ResourceSlice") => device_taints(fields),
        ("apps", "DaemonSet") => {
            let generation = template_generation(fields).max(1);
            set_template_generation(fields, generation);
        }
        _ => {}
    }
    prepare_status(kind, object);
}

/// Replaces the status that the client sent by the first status of a new object. Some kinds keep the client's status.
/// Times in the new status are that of `metadata.creationTimestamp`.
pub fn prepare_status(kind: &Kind, object: &mut Value) {
    let Value::Object(fields) = object else {
        return;
    };
    let Some(definition) = kind.schema else {
        if kind.has_status() {
            fields.remove("status");
        }
        return;
    };
    let Some(status) = Table::builtin().created_status(definition) else {
        return;
    };
    let mut status = status.clone();
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("", "Pod") => pod_status(fields, &mut status),
        ("", "PersistentVolume") => {
            status["phase"] = Value::from("Pending");
            status["lastPhaseTransitionTime"] = created_at(fields);
        }
        ("apiregistration.k8s.io", "APIService") => api_service_status(fields, &mut status),
        _ => {}
    }
    fields.insert("status", status);
    // The status gets its own defaults, as it would when it is read.
    Walk::builtin().visit(&defined(definition), object, 0);
}

/// When an object was created. If the object does not say so: null, which is removed later.
fn created_at(object: &Object) -> Value {
    let metadata = object_at(object, "metadata");
    let created = metadata.and_then(|metadata| metadata.get("creationTimestamp"));
    created.cloned().unwrap_or_default()
}

fn pod_status(pod: &Object, status: &mut Value) {
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    status["qosClass"] = Value::from(list::qos_class(spec));
    let gates = spec["schedulingGates"].as_array();
    if gates.is_some_and(|gates| gates.iter().any(Value::is_object)) {
        status["conditions"] = json!([{
            "type": "PodScheduled",
            "status": "False",
            "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
        }]);
    }
}

/// API versions that this server answers itself are always available.
fn api_service_status(service: &Object, status: &mut Value) {
    if object_at(service, "spec").is_none_or(|spec| !spec.contains_key("service")) {
        status["conditions"] = json!([{
            "type": "Available",
            "status": "True",
            "reason": "Local",
            "message": "Local APIServices are always available",
            "lastTransitionTime": created_at(service),
        }]);
    }
}

/// Prepares a changed object, with the help of the old one. Call this after [`super::fill`].
pub fn prepare_update(kind: &Kind, new: &mut Value, old: &Value) {
    let (Value::Object(new), Value::Object(old)) = (new, old) else {
        return;
    };
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("", "Pod") => keep_pod_resources(new, old),
        ("", "Service") => match_addresses(new, old),
        ("apps", "DaemonSet") => {
            let template =
                |object| object_at(object, "spec").and_then(|spec: &Object| spec.get("template"));
            let is_changed = template(new) != template(old);
            let generation = template_generation(old).saturating_add(i64::from(is_changed));
            set_template_generation(new, generation);
        }
        ("apiextensions.k8s.io", "CustomResourceDefinition") => list_stored_version(new),
        _ => {}
    }
}

/// A definition lists all versions that objects may be stored in, so also the one that is stored from now on.
fn list_stored_version(definition: &mut Object) {
    let stored = object_at(definition, "spec").and_then(|spec| {
        let mut versions = objects_at(spec, "versions");
        let stored = versions.find(|version| version.get("storage") == Some(&Value::Bool(true)));
        stored?.get("name").cloned()
    });
    let Some(name) = stored else { return };
    let status = object_of(definition, "status");
    let listed = status.map(|status| status.entry("storedVersions").or_insert_with(|| json!([])));
    if let Some(Value::Array(listed)) = listed
        && !listed.contains(&name)
    {
        listed.push(name);
    }
}

/// Keeps the resources of the whole pod if a client does not know them and leaves them out.
fn keep_pod_resources(new: &mut Object, old: &Object) {
    let resources = object_at(old, "spec").and_then(|spec| spec.get("resources"));
    if let (Some(resources), Some(spec)) = (resources, object_in(new, "spec")) {
        spec.entry("resources").or_insert_with(|| resources.clone());
    }
}

/// If a client changes the single address of a service, but not the list, the list follows.
fn match_addresses(new: &mut Object, old: &Object) {
    let (Some(new), Some(old)) = (object_in(new, "spec"), object_at(old, "spec")) else {
        return;
    };
    let (now, before) = (text_at(new, "clusterIP"), text_at(old, "clusterIP"));
    if now == before || new.get("clusterIPs") != old.get("clusterIPs") {
        return;
    }
    if now.is_empty() {
        new.remove("clusterIPs");
    } else {
        let list = json!([now]);
        new.insert("clusterIPs", list);
    }
}

fn template_generation(object: &Object) -> i64 {
    object_at(object, "metadata")
        .and_then(|metadata| object_at(metadata, "annotations"))
        .and_then(|annotations| text_at(annotations, TEMPLATE_GENERATION).parse().ok())
        .unwrap_or(0)
}

fn set_template_generation(object: &mut Object, generation: i64) {
    let annotations =
        object_of(object, "metadata").and_then(|metadata| object_of(metadata, "annotations"));
    if let Some(annotations) = annotations {
        annotations.insert(TEMPLATE_GENERATION, Value::from(generation.to_string()));
    }
}

fn namespace(namespace: &mut Object) {
    let Some(spec) = object_of(namespace, "spec") else {
        return;
    };
    let finalizers = spec.entry("finalizers").or_insert_with(|| json!([]));
    if let Value::Array(finalizers) = finalizers
        && !finalizers.iter().any(|one| one == NAMESPACE_FINALIZER)
    {
        finalizers.push(Value::from(NAMESPACE_FINALIZER));
    }
}

/// References to secrets keep only the name.
fn service_account(account: &mut Object) {
    for secret in objects_in(account, "secrets") {
        secret.retain(|name, _| name == "name");
    }
}

/// Writes into new taints when they were added.
fn device_taints(object: &mut Object) {
    let created = created_at(object);
    let Some(spec) = object_in(object, "spec").filter(|_| !created.is_null()) else {
        return;
    };
    if let Some(taint) = object_in(spec, "taint") {
        taint.entry("timeAdded").or_insert_with(|| created.clone());
    }
    for device in objects_in(spec, "devices") {
        for taint in objects_in(device, "taints") {
            taint.entry("timeAdded").or_insert_with(|| created.clone());
        }
    }
}

/// The source of a claim is in two fields. The old one is for clients that know no other namespaces.
fn claim(claim: &mut Object) {
    let Some(spec) = object_in(claim, "spec") else {
        return;
    };
    let (old, new) = ("dataSource", "dataSourceRef");
    match (object_at(spec, old).cloned(), object_at(spec, new).cloned()) {
        (Some(source), None) => {
            spec.insert(new, Value::Object(source));
        }
        (None, Some(mut source)) if text_at(&source, "namespace").is_empty() => {
            source.remove("namespace");
            spec.insert(old, Value::Object(source));
        }
        _ => {}
    }
}

fn pod(pod: &mut Object) {
    let labels = object_at(pod, "metadata")
        .and_then(|metadata| object_at(metadata, "labels"))
        .cloned();
    let labels = labels.unwrap_or_default();
    let Some(spec) = object_in(pod, "spec") else {
        return;
    };
    for constraint in objects_in(spec, "topologySpreadConstraints") {
        select_by_label_keys(constraint, &labels);
    }
    if let Some(affinity) = object_in(spec, "affinity") {
        for side in ["podAffinity", "podAntiAffinity"] {
            let Some(side) = object_in(affinity, side) else {
                continue;
            };
            for term in objects_in(side, "preferredDuringSchedulingIgnoredDuringExecution") {
                if let Some(term) = object_in(term, "podAffinityTerm") {
                    select_by_label_keys(term, &labels);
                }
            }
            for term in objects_in(side, "requiredDuringSchedulingIgnoredDuringExecution") {
                select_by_label_keys(term, &labels);
            }
        }
    }
    pod_resources(pod);
}

/// Adds the pod's values for the listed label keys to the selector. Values that are too long are left out: validation
/// refuses the pod anyway, and each copy would take as much memory as the first.
fn select_by_label_keys(term: &mut Object, labels: &Object) {
    let is_short = |value: &&Value| {
        let text = value.as_str();
        text.is_some_and(|text| text.len() <= LONGEST_LABEL)
    };
    let mut requirements = Vec::new();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        let keys = term
            .get(list)
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        let mut known = HashSet::new();
        for key in keys.filter_map(Value::as_str) {
            if let Some(value) = labels.get(key).filter(is_short)
                && known.insert(key)
            {
                requirements.push(json!({ "key": key, "operator": operator, "values": [value] }));
            }
        }
    }
    if requirements.is_empty() {
        return;
    }
    if let Some(selector) = object_in(term, "labelSelector") {
        let expressions = selector
            .entry("matchExpressions")
            .or_insert_with(|| json!([]));
        if let Value::Array(expressions) = expressions {
            expressions.extend(requirements);
        }
    }
}

/// Completes the resources of a whole pod, if it has some. Missing ones follow from its containers, or a request
/// follows from its limit.
fn pod_resources(pod: &mut Object) {
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let own = |list: &str| list::read(&spec["resources"][list]);
    let (mut requests, mut limits) = (own("requests"), own("limits"));
    if requests.is_empty() && limits.is_empty() {
        return;
    }
    let is_of_whole_pods = |name: &str| list::is_of_whole_pods(name, View::Held);
    let is_huge = |name: &str| name.starts_with("hugepages-");
    let is_limited_everywhere = |name: &str| {
        let lists = ["containers", "initContainers"].into_iter();
        let mut containers = lists.flat_map(|list| list::containers(spec, list));
        containers.all(|one| Quantity::of(&one["resources"]["limits"][name]).is_ok())
    };
    let mut limited = list::of_containers(spec, "limits");
    for (name, limit) in &limited {
        if is_huge(name) && !requests.contains_key(name) {
            limits.entry(name.clone()).or_insert_with(|| limit.clone());
        }
    }
    for (name, request) in list::of_containers(spec, "requests") {
        if is_of_whole_pods(&name) && !is_huge(&name) {
            requests.entry(name).or_insert(request);
        }
    }
    for (name, limit) in limits.iter().filter(|(name, _)| is_of_whole_pods(name)) {
        requests
            .entry(name.clone())
            .or_insert_with(|| limit.clone());
    }
    limited.retain(|name, _| is_of_whole_pods(name) && is_limited_everywhere(name));
    for (name, limit) in limited {
        if let (Some(request), false) = (requests.get(&name), limits.contains_key(&name)) {
            // A limit below the request would be refused.
            limits.insert(name, limit.max(request.clone()));
        }
    }
    let resources = object_in(pod, "spec").and_then(|spec| object_of(spec, "resources"));
    if let Some(resources) = resources {
        for (list, amounts) in [("requests", requests), ("limits", limits)] {
            if !amounts.is_empty() {
                resources.insert(list, list::write(&amounts));
            }
        }
    }
}

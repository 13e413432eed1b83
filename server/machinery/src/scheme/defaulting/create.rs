//! The equivalent of upstream's `PrepareForCreate` and `PrepareForUpdate`: sets the initial status and derived fields.
//! Unlike defaulting, this is not applied on reads.

use std::collections::{HashMap, HashSet};

use super::disabled;
use super::table::Table;
use super::{
    Defaulter, ensure_object, model_ref, object_at, object_at_mut, objects_at, objects_mut, str_at,
};
use crate::json::{Map, Text, Value, json};
use crate::resource::list;
use crate::resource::list::Accounting;
use crate::resource::quantity::Quantity;
use crate::scheme::api_resource::ApiResource;

type Object = Map;

/// The finalizer that blocks the deletion of a namespace until it is empty.
const NAMESPACE_FINALIZER: &str = "kubernetes";

/// The annotation that holds the generation of a DaemonSet's template, for old clients.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

/// The label that identifies the pods of a Job.
const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";

/// The maximum length of a label value, in bytes.
const MAX_LABEL_VALUE_LEN: usize = 63;

/// Sets the initial status of a new object and the fields that are derived only once. Call this after
/// [`super::set_defaults`] and admission, and before validation.
pub fn prepare_for_create(resource: &ApiResource, object: &mut Value) {
    disabled::drop_fields(resource, object, &Value::Null);
    deduplicate_owners(object);
    let Value::Object(fields) = object else {
        return;
    };
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Namespace") => namespace(fields),
        ("", "PersistentVolumeClaim") => claim(fields, None),
        ("", "Pod") => pod(fields),
        ("", "ServiceAccount") => service_account(fields),
        ("resource.k8s.io", "DeviceTaintRule" | "ResourceSlice") => device_taints(fields),
        ("batch", "Job") => job(fields),
        ("apps", "DaemonSet") => {
            let generation = template_generation(fields).max(1);
            set_template_generation(fields, generation);
        }
        _ => {}
    }
    prepare_status(resource, object);
}

/// Replaces the client's status with the initial status, except for resources that keep the client's. Timestamps in the
/// new status are taken from `metadata.creationTimestamp`.
pub fn prepare_status(resource: &ApiResource, object: &mut Value) {
    let Value::Object(fields) = object else {
        return;
    };
    let Some(model) = resource.schema else {
        if resource.has_status() {
            fields.remove("status");
        }
        return;
    };
    let Some(status) = Table::builtin().initial_status(model) else {
        return;
    };
    let mut status = status.clone();
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Pod") => pod_status(fields, &mut status),
        ("", "PersistentVolume") => {
            status["phase"] = Value::from("Pending");
            status["lastPhaseTransitionTime"] = creation_timestamp(fields);
        }
        ("apiregistration.k8s.io", "APIService") => api_service_status(fields, &mut status),
        _ => {}
    }
    fields.insert("status", status);
    // Default the status, as a read would.
    Defaulter::builtin().visit(&model_ref(model), object, 0);
}

/// Returns `metadata.creationTimestamp`, or null, which defaulting removes later.
fn creation_timestamp(object: &Object) -> Value {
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
            "lastTransitionTime": creation_timestamp(pod),
            "message": "Scheduling is blocked due to non-empty scheduling gates",
        }]);
    }
}

/// Generates the selector of a Job from its UID, unless `manualSelector` is set.
fn job(job: &mut Object) {
    let metadata_field = |field| {
        Value::from(object_at(job, "metadata").map_or("", |metadata| str_at(metadata, field)))
    };
    let (name, uid) = (metadata_field("name"), metadata_field("uid"));
    let Some(spec) = object_at_mut(job, "spec")
        .filter(|spec| spec.get("manualSelector") == Some(&Value::Bool(false)))
    else {
        return;
    };
    let labels = ensure_object(spec, "template")
        .and_then(|template| ensure_object(template, "metadata"))
        .and_then(|metadata| ensure_object(metadata, "labels"));
    if let Some(labels) = labels {
        for (label, value) in [
            ("job-name", &name),
            ("batch.kubernetes.io/job-name", &name),
            ("controller-uid", &uid),
            (CONTROLLER_UID, &uid),
        ] {
            labels.entry(label).or_insert_with(|| value.clone());
        }
    }
    let selected =
        ensure_object(spec, "selector").and_then(|selector| ensure_object(selector, "matchLabels"));
    if let Some(selected) = selected {
        selected.entry(CONTROLLER_UID).or_insert(uid);
    }
}

/// Marks a local APIService as available.
fn api_service_status(service: &Object, status: &mut Value) {
    if object_at(service, "spec").is_none_or(|spec| !spec.contains_key("service")) {
        status["conditions"] = json!([{
            "type": "Available",
            "status": "True",
            "reason": "Local",
            "message": "Local APIServices are always available",
            "lastTransitionTime": creation_timestamp(service),
        }]);
    }
}

/// Derives fields of an updated object from the old object. Call this after [`super::set_defaults`].
pub fn prepare_for_update(resource: &ApiResource, new: &mut Value, old: &Value) {
    disabled::drop_fields(resource, new, old);
    deduplicate_owners(new);
    let (Value::Object(new), Value::Object(old)) = (new, old) else {
        return;
    };
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "PersistentVolumeClaim") => claim(new, object_at(old, "spec")),
        ("", "Pod") => keep_pod_resources(new, old),
        ("", "ServiceAccount") => service_account(new),
        ("", "Service") => sync_cluster_ips(new, old),
        ("apps", "DaemonSet") => {
            let template =
                |object| object_at(object, "spec").and_then(|spec: &Object| spec.get("template"));
            let is_changed = template(new) != template(old);
            let generation = template_generation(old).saturating_add(i64::from(is_changed));
            set_template_generation(new, generation);
        }
        ("apiextensions.k8s.io", "CustomResourceDefinition") => record_storage_version(new),
        _ => {}
    }
}

fn deduplicate_owners(object: &mut Value) {
    let owners = object
        .get_mut("metadata")
        .and_then(|metadata| metadata.get_mut("ownerReferences"));
    if let Some(owners) = owners
        .and_then(Value::as_array_mut)
        .filter(|owners| owners.len() > 1)
    {
        let mut seen = HashSet::new();
        owners.retain(|owner| seen.insert(owner.to_string()));
    }
}

/// Derives the pod-level resources that a resize has omitted.
pub fn prepare_for_resize(pod: &mut Value) {
    if let Value::Object(pod) = pod {
        pod_resources(pod);
    }
}

/// Adds the current storage version to `status.storedVersions` of a CRD.
fn record_storage_version(crd: &mut Object) {
    let stored = object_at(crd, "spec").and_then(|spec| {
        let mut versions = objects_at(spec, "versions");
        let stored = versions.find(|version| version.get("storage") == Some(&Value::Bool(true)));
        stored?.get("name").cloned()
    });
    let Some(name) = stored else { return };
    let status = ensure_object(crd, "status");
    let listed = status.map(|status| status.entry("storedVersions").or_insert_with(|| json!([])));
    if let Some(Value::Array(listed)) = listed
        && !listed.contains(&name)
    {
        listed.push(name);
    }
}

/// Preserves pod-level resources when an old client omits them.
fn keep_pod_resources(new: &mut Object, old: &Object) {
    let resources = object_at(old, "spec").and_then(|spec| spec.get("resources"));
    if let (Some(resources), Some(spec)) = (resources, object_at_mut(new, "spec")) {
        spec.entry("resources").or_insert_with(|| resources.clone());
    }
}

/// Updates `clusterIPs` if the client changed only `clusterIP`.
fn sync_cluster_ips(new: &mut Object, old: &Object) {
    let (Some(new), Some(old)) = (object_at_mut(new, "spec"), object_at(old, "spec")) else {
        return;
    };
    let (new_ip, old_ip) = (str_at(new, "clusterIP"), str_at(old, "clusterIP"));
    if new_ip == old_ip || new.get("clusterIPs") != old.get("clusterIPs") {
        return;
    }
    if new_ip.is_empty() {
        new.remove("clusterIPs");
    } else {
        let list = json!([new_ip]);
        new.insert("clusterIPs", list);
    }
}

fn template_generation(object: &Object) -> i64 {
    object_at(object, "metadata")
        .and_then(|metadata| object_at(metadata, "annotations"))
        .and_then(|annotations| str_at(annotations, TEMPLATE_GENERATION).parse().ok())
        .unwrap_or(0)
}

fn set_template_generation(object: &mut Object, generation: i64) {
    let annotations = ensure_object(object, "metadata")
        .and_then(|metadata| ensure_object(metadata, "annotations"));
    if let Some(annotations) = annotations {
        annotations.insert(TEMPLATE_GENERATION, Value::from(generation.to_string()));
    }
}

fn namespace(namespace: &mut Object) {
    let Some(spec) = ensure_object(namespace, "spec") else {
        return;
    };
    let finalizers = spec.entry("finalizers").or_insert_with(|| json!([]));
    if let Value::Array(finalizers) = finalizers
        && !finalizers.iter().any(|item| item == NAMESPACE_FINALIZER)
    {
        finalizers.push(Value::from(NAMESPACE_FINALIZER));
    }
}

/// Strips secret references down to their name.
fn service_account(account: &mut Object) {
    for secret in objects_mut(account, "secrets") {
        secret.retain(|name, _| name == "name");
    }
}

/// Sets `timeAdded` on new taints.
fn device_taints(object: &mut Object) {
    let created = creation_timestamp(object);
    let Some(spec) = object_at_mut(object, "spec").filter(|_| !created.is_null()) else {
        return;
    };
    if let Some(taint) = object_at_mut(spec, "taint") {
        taint.entry("timeAdded").or_insert_with(|| created.clone());
    }
    for device in objects_mut(spec, "devices") {
        for taint in objects_mut(device, "taints") {
            taint.entry("timeAdded").or_insert_with(|| created.clone());
        }
    }
}

/// Keeps `dataSource` and `dataSourceRef` of a PVC in sync.
fn claim(claim: &mut Object, stored_spec: Option<&Object>) {
    let Some(spec) = object_at_mut(claim, "spec") else {
        return;
    };
    let (old, new) = ("dataSource", "dataSourceRef");
    let is_stored = |name: &str| stored_spec.is_some_and(|spec| spec.contains_key(name));
    // References to other namespaces are a disabled feature.
    if !is_stored(new)
        && object_at(spec, new).is_some_and(|source| !str_at(source, "namespace").is_empty())
    {
        spec.remove(new);
    }
    let is_supported = |source: &Object| {
        matches!(
            (str_at(source, "apiGroup"), str_at(source, "kind")),
            ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
        )
    };
    match (object_at(spec, old).cloned(), object_at(spec, new).cloned()) {
        (Some(source), None) if !is_supported(&source) && !is_stored(old) && !is_stored(new) => {
            spec.remove(old);
        }
        (Some(source), None) => {
            spec.insert(new, Value::Object(source));
        }
        (None, Some(mut source)) if str_at(&source, "namespace").is_empty() => {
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
    let Some(spec) = object_at_mut(pod, "spec") else {
        return;
    };
    for constraint in objects_mut(spec, "topologySpreadConstraints") {
        merge_match_label_keys(constraint, &labels);
    }
    if let Some(affinity) = object_at_mut(spec, "affinity") {
        for side in ["podAffinity", "podAntiAffinity"] {
            let Some(side) = object_at_mut(affinity, side) else {
                continue;
            };
            for term in objects_mut(side, "preferredDuringSchedulingIgnoredDuringExecution") {
                if let Some(term) = object_at_mut(term, "podAffinityTerm") {
                    merge_match_label_keys(term, &labels);
                }
            }
            for term in objects_mut(side, "requiredDuringSchedulingIgnoredDuringExecution") {
                merge_match_label_keys(term, &labels);
            }
        }
    }
    pod_resources(pod);
    apparmor_profiles(pod);
}

/// Converts the deprecated AppArmor annotations to fields.
fn apparmor_profiles(pod: &mut Object) {
    const PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";
    let annotations =
        object_at(pod, "metadata").and_then(|metadata| object_at(metadata, "annotations"));
    let profile = |(key, value): (&Text, &Value)| {
        let container = key.strip_prefix(PREFIX)?.to_owned();
        match (value.text(), value.text().strip_prefix("localhost/")) {
            ("unconfined", _) => Some((container, json!({ "type": "Unconfined" }))),
            ("runtime/default", _) => Some((container, json!({ "type": "RuntimeDefault" }))),
            (_, Some(name)) if (1..4096).contains(&name.len()) && name == name.trim() => Some((
                container,
                json!({ "type": "Localhost", "localhostProfile": name }),
            )),
            _ => None,
        }
    };
    let mut profiles: HashMap<String, Value> = annotations
        .into_iter()
        .flatten()
        .filter_map(profile)
        .collect();
    let Some(spec) = pod
        .get_mut("spec")
        .filter(|spec| !profiles.is_empty() && spec["os"]["name"] != "windows")
    else {
        return;
    };
    profiles.retain(|_, profile| *profile != spec["securityContext"]["appArmorProfile"]);
    let Some(spec) = spec.as_object_mut() else {
        return;
    };
    for list in ["initContainers", "containers"] {
        for container in objects_mut(spec, list) {
            if let Some(profile) = profiles.remove(str_at(container, "name"))
                && let Some(context) = ensure_object(container, "securityContext")
            {
                context.entry("appArmorProfile").or_insert(profile);
            }
        }
    }
}

/// Merges `matchLabelKeys` and `mismatchLabelKeys` into the label selector. Oversized label values are skipped:
/// validation rejects the pod anyway, and copying them would amplify memory use.
fn merge_match_label_keys(term: &mut Object, labels: &Object) {
    let is_short = |value: &&Value| {
        let string = value.as_str();
        string.is_some_and(|string| string.len() <= MAX_LABEL_VALUE_LEN)
    };
    let mut requirements = Vec::new();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        let keys = term
            .get(list)
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        // Validation rejects a repeated key, and one repetition is enough for that.
        let (mut seen, mut repeated) = (HashSet::new(), HashSet::new());
        for key in keys.filter_map(Value::as_str) {
            if let Some(value) = labels.get(key).filter(is_short)
                && (seen.insert(key) || repeated.insert(key))
            {
                requirements.push(json!({ "key": key, "operator": operator, "values": [value] }));
            }
        }
    }
    if requirements.is_empty() {
        return;
    }
    if let Some(selector) = object_at_mut(term, "labelSelector") {
        let expressions = selector
            .entry("matchExpressions")
            .or_insert_with(|| json!([]));
        if let Value::Array(expressions) = expressions {
            expressions.extend(requirements);
        }
    }
}

/// Defaults the pod-level resources, if any are set. Missing entries are derived from the containers; a missing request
/// falls back to the limit.
fn pod_resources(pod: &mut Object) {
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let pod_level = |list: &str| list::from_value(&spec["resources"][list]);
    let (mut requests, mut limits) = (pod_level("requests"), pod_level("limits"));
    if requests.is_empty() && limits.is_empty() {
        return;
    }
    let is_pod_level_resource =
        |name: &str| list::is_pod_level_resource(name, Accounting::Allocated);
    let is_hugepages = |name: &str| name.starts_with("hugepages-");
    let is_limited_everywhere = |name: &str| {
        let lists = ["containers", "initContainers"].into_iter();
        let mut containers = lists.flat_map(|list| list::containers(spec, list));
        containers.all(|item| Quantity::from_value(&item["resources"]["limits"][name]).is_ok())
    };
    let mut limited = list::container_totals(spec, "limits");
    for (name, limit) in &limited {
        if is_hugepages(name) && !requests.contains_key(name) {
            limits.entry(name.clone()).or_insert_with(|| limit.clone());
        }
    }
    for (name, request) in list::container_totals(spec, "requests") {
        if is_pod_level_resource(&name) && !is_hugepages(&name) {
            requests.entry(name).or_insert(request);
        }
    }
    for (name, limit) in limits
        .iter()
        .filter(|(name, _)| is_pod_level_resource(name))
    {
        requests
            .entry(name.clone())
            .or_insert_with(|| limit.clone());
    }
    limited.retain(|name, _| is_pod_level_resource(name) && is_limited_everywhere(name));
    for (name, limit) in limited {
        if let (Some(request), false) = (requests.get(&name), limits.contains_key(&name)) {
            // Validation would reject a limit below the request.
            limits.insert(name, limit.max(request.clone()));
        }
    }
    let resources = object_at_mut(pod, "spec").and_then(|spec| ensure_object(spec, "resources"));
    if let Some(resources) = resources {
        for (list, quantities) in [("requests", requests), ("limits", limits)] {
            if !quantities.is_empty() {
                resources.insert(list, list::to_value(&quantities));
            }
        }
    }
}

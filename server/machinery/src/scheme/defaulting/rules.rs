//! Defaulting functions for values that are derived from other fields, which the table cannot express.
//!
//! Each function applies to the objects of one model. It runs after the table's rows for that object and before the
//! object's fields are visited, so nested objects are not defaulted yet.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::image::default_pull_policy;
use super::{ensure_object, object_at, object_at_mut, objects_mut, str_at};
use crate::json::{Map, Value, json};

type Object = Map;

/// A defaulting function.
pub(super) type Rule = fn(&mut Object);

/// The defaulting functions by model name.
pub(super) const RULES: &[(&str, Rule)] = &[
    ("apps.v1.StatefulSetSpec", claim_templates),
    ("autoscaling.v1.HorizontalPodAutoscaler", autoscaler),
    ("batch.v1.Job", inherit_template_labels),
    ("core.v1.Container", container),
    ("core.v1.EphemeralContainer", container),
    ("core.v1.ImageVolumeSource", image_volume),
    ("core.v1.LimitRangeItem", limit_range_item),
    ("core.v1.Namespace", namespace),
    ("core.v1.NodeSpec", node_spec),
    ("core.v1.NodeStatus", node_status),
    ("core.v1.Pod", pod),
    ("core.v1.PodSpec", pod_spec),
    ("core.v1.PodStatus", pod_status),
    ("core.v1.ReplicationController", replication_controller),
    ("core.v1.Secret", secret),
    ("core.v1.Service", service),
    ("core.v1.ServicePort", service_port),
    ("core.v1.ServiceSpec", service_spec),
    ("core.v1.Volume", volume),
    (CRD_MODEL, crd),
];

const CRD_MODEL: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition";

/// The annotation in which an `autoscaling/v1` HPA stores the metrics that it has no field for.
pub(crate) const HPA_METRICS_ANNOTATION: &str = "autoscaling.alpha.kubernetes.io/metrics";

/// Sets a field if it is missing.
fn default(object: &mut Object, name: &str, value: impl FnOnce() -> Value) {
    if !object.contains_key(name) {
        object.insert(name, value());
    }
}

/// Returns whether a field is missing, null, or an empty map or list.
fn is_missing_or_empty(object: &Object, name: &str) -> bool {
    match object.get(name) {
        None | Some(Value::Null) => true,
        Some(Value::Object(entries)) => entries.is_empty(),
        Some(Value::Array(items)) => items.is_empty(),
        Some(_) => false,
    }
}

/// Copies the entries of the map `from` that the map `to` lacks, creating `to` if necessary.
fn default_entries(object: &mut Object, from: &str, to: &str) {
    let Some(entries) = object_at(object, from).cloned() else {
        return;
    };
    if entries.is_empty() {
        return;
    }
    if let Some(target) = ensure_object(object, to) {
        for (name, value) in entries {
            target.entry(name).or_insert(value);
        }
    }
}

/// Sets `apiVersion` and `kind` on claim templates, which upstream does for compatibility with versions before 1.17.
fn claim_templates(spec: &mut Object) {
    for template in objects_mut(spec, "volumeClaimTemplates") {
        template.insert("apiVersion", Value::from("v1"));
        template.insert("kind", Value::from("PersistentVolumeClaim"));
    }
}

/// Defaults an `autoscaling/v1` HPA without any metrics, including annotated ones, to 80% CPU utilization.
fn autoscaler(autoscaler: &mut Object) {
    if has_annotated_metrics(autoscaler) {
        return;
    }
    if let Some(spec) = ensure_object(autoscaler, "spec") {
        default(spec, "targetCPUUtilizationPercentage", || json!(80));
    }
}

fn has_annotated_metrics(autoscaler: &Object) -> bool {
    let annotation = autoscaler.get("metadata").and_then(|metadata| {
        metadata
            .get("annotations")?
            .get(HPA_METRICS_ANNOTATION)?
            .as_str()
    });
    let metrics: Option<Vec<Value>> = annotation.and_then(|json| serde_json::from_str(json).ok());
    metrics.is_some_and(|metrics| !metrics.is_empty())
}

/// Copies the labels of the pod template to an object that has none.
fn inherit_template_labels(object: &mut Object) {
    let labels = template_labels(object);
    if let (Some(labels), Some(metadata)) = (labels, ensure_object(object, "metadata"))
        && is_missing_or_empty(metadata, "labels")
    {
        metadata.insert("labels", Value::Object(labels));
    }
}

fn template_labels(object: &Object) -> Option<Object> {
    let template = object_at(object_at(object, "spec")?, "template")?;
    let labels = object_at(object_at(template, "metadata")?, "labels")?;
    (!labels.is_empty()).then(|| labels.clone())
}

fn container(container: &mut Object) {
    default_pull_policy(container, "image", "imagePullPolicy");
}

fn image_volume(volume: &mut Object) {
    default_pull_policy(volume, "reference", "pullPolicy");
}

/// Defaults a container's LimitRange item: `default` from `max`, and `defaultRequest` from `default` or else `min`.
fn limit_range_item(item: &mut Object) {
    if str_at(item, "type") == "Container" {
        default_entries(item, "max", "default");
        default_entries(item, "default", "defaultRequest");
        default_entries(item, "min", "defaultRequest");
    }
}

fn namespace(namespace: &mut Object) {
    let Some(metadata) = object_at_mut(namespace, "metadata") else {
        return;
    };
    let name = str_at(metadata, "name").to_owned();
    if !name.is_empty()
        && let Some(labels) = ensure_object(metadata, "labels")
    {
        labels.insert("kubernetes.io/metadata.name", Value::from(name));
    }
}

/// Keeps `podCIDR` and the first of `podCIDRs` in sync. If they differ, `podCIDR` wins.
fn node_spec(spec: &mut Object) {
    let first = spec
        .get("podCIDRs")
        .and_then(|ranges| ranges.item(0))
        .cloned();
    match (str_at(spec, "podCIDR"), first) {
        ("", Some(Value::String(first))) if !first.is_empty() => {
            spec.insert("podCIDR", Value::from(first));
        }
        ("", _) => {}
        (single, first) if first.as_ref().and_then(Value::as_str) != Some(single) => {
            let ranges = json!([single]);
            spec.insert("podCIDRs", ranges);
        }
        _ => {}
    }
}

fn node_status(status: &mut Object) {
    if let Some(capacity) = status.get("capacity").cloned() {
        default(status, "allocatable", || capacity);
    }
}

fn pod(pod: &mut Object) {
    let Some(spec) = object_at_mut(pod, "spec") else {
        return;
    };
    // These defaults apply to pods only, not to pod templates.
    let grace = spec
        .get("terminationGracePeriodSeconds")
        .and_then(Value::as_i64);
    if grace.is_some_and(|seconds| seconds < 0) {
        spec.insert("terminationGracePeriodSeconds", Value::from(1));
    }
    let is_host_network = spec.get("hostNetwork") == Some(&Value::Bool(true));
    for list in ["containers", "initContainers"] {
        for container in objects_mut(spec, list) {
            if let Some(resources) = object_at_mut(container, "resources") {
                default_entries(resources, "limits", "requests");
            }
            if is_host_network {
                objects_mut(container, "ports").for_each(host_port);
            }
        }
    }
}

/// Defaults `hostPort` to `containerPort`, for pods on the host network.
fn host_port(port: &mut Object) {
    let has_host_port = port
        .get("hostPort")
        .and_then(Value::as_i64)
        .is_some_and(|port| port != 0);
    if let (false, Some(container_port)) = (has_host_port, port.get("containerPort").cloned()) {
        port.insert("hostPort", container_port);
    }
}

/// Keeps `serviceAccountName` and the deprecated `serviceAccount` in sync.
fn pod_spec(spec: &mut Object) {
    let deprecated = "serviceAccount";
    let name = match str_at(spec, "serviceAccountName") {
        "" => str_at(spec, deprecated),
        name => name,
    };
    if !name.is_empty() {
        let name = Value::from(name);
        spec.insert(deprecated, name.clone());
        spec.insert("serviceAccountName", name);
    }
}

/// Keeps `podIP` and the first of `podIPs` in sync. If they differ, `podIP` wins.
fn pod_status(status: &mut Object) {
    let single = str_at(status, "podIP").to_owned();
    let first = super::objects_at(status, "podIPs")
        .next()
        .map(|first| str_at(first, "ip").to_owned());
    match (single.as_str(), first) {
        ("", Some(first)) => {
            status.insert("podIP", Value::from(first));
        }
        ("", None) => {}
        (single, first) if first.as_deref() != Some(single) => {
            status.insert("podIPs", json!([{ "ip": single }]));
        }
        _ => {}
    }
}

fn replication_controller(controller: &mut Object) {
    if let (Some(labels), Some(spec)) = (
        template_labels(controller),
        object_at_mut(controller, "spec"),
    ) && is_missing_or_empty(spec, "selector")
    {
        spec.insert("selector", Value::Object(labels));
    }
    inherit_template_labels(controller);
}

/// Merges `stringData` into `data`, overwriting existing keys.
fn secret(secret: &mut Object) {
    let Some(Value::Object(string_data)) = secret.remove("stringData") else {
        return;
    };
    if let (false, Some(data)) = (string_data.is_empty(), ensure_object(secret, "data")) {
        for (name, value) in string_data {
            let bytes = value.as_str().unwrap_or_default();
            data.insert(name, Value::from(STANDARD.encode(bytes)));
        }
    }
}

/// Defaults `ipMode`, for services of type `LoadBalancer` only.
fn service(service: &mut Object) {
    let is_load_balancer =
        object_at(service, "spec").is_some_and(|spec| str_at(spec, "type") == "LoadBalancer");
    let balancer =
        object_at_mut(service, "status").and_then(|status| object_at_mut(status, "loadBalancer"));
    if let (true, Some(balancer)) = (is_load_balancer, balancer) {
        for ingress in objects_mut(balancer, "ingress") {
            if !str_at(ingress, "ip").is_empty() {
                default(ingress, "ipMode", || Value::from("VIP"));
            }
        }
    }
}

fn service_port(port: &mut Object) {
    let target = port.get("targetPort");
    let is_missing = target.is_none_or(|target| target == &json!(0) || target == "");
    if let (true, Some(number)) = (is_missing, port.get("port").cloned()) {
        port.insert("targetPort", number);
    }
}

/// Removes the settings that do not apply to a service.
fn service_spec(spec: &mut Object) {
    if str_at(spec, "sessionAffinity") == "None" {
        spec.remove("sessionAffinityConfig");
    }
    // An invalid policy is left for validation to report.
    if str_at(spec, "type") == "ExternalName"
        && matches!(str_at(spec, "internalTrafficPolicy"), "Cluster" | "Local")
    {
        spec.remove("internalTrafficPolicy");
    }
}

/// Defaults a volume without a source to `emptyDir`.
fn volume(volume: &mut Object) {
    if volume.keys().all(|name| name == "name") {
        volume.insert("emptyDir", json!({}));
    }
}

/// Derives the missing names of a CRD from its kind, and defaults `storedVersions` to the storage version.
fn crd(object: &mut Object) {
    if let Some(names) = object_at_mut(object, "spec").and_then(|spec| object_at_mut(spec, "names"))
    {
        let kind = str_at(names, "kind").to_owned();
        if str_at(names, "singular").is_empty() && !kind.is_empty() {
            names.insert("singular", Value::from(kind.to_lowercase()));
        }
        if str_at(names, "listKind").is_empty() && !kind.is_empty() {
            names.insert("listKind", Value::from(format!("{kind}List")));
        }
    }
    let stored = object_at(object, "spec").and_then(|spec| {
        let mut versions = super::objects_at(spec, "versions");
        let stored = versions.find(|version| version.get("storage") == Some(&Value::Bool(true)))?;
        stored.get("name").cloned()
    });
    if let (Some(stored), Some(status)) = (stored, ensure_object(object, "status"))
        && is_missing_or_empty(status, "storedVersions")
    {
        status.insert("storedVersions", Value::Array(vec![stored]));
    }
}

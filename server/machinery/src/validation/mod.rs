//! Validation of object names, metadata and the specs of built-in resources.
//!
//! Validation runs on defaulted objects whose types match the schema. It never requires a value that defaulting or the
//! server provides (cluster IPs, job selectors, UIDs). Where upstream's strictness is unknown, it is lenient: an
//! invalid stored object can be repaired, but a wrong rejection has no workaround.
//!
//! All rules are declared in `data/rules.yaml`. Where a declarative rule is not enough, it names a check in one of the
//! submodules. Errors have upstream's field paths, types and messages, and upstream's order as far as it is known.
//! Where upstream prints a diff of Go structs, the changed fields are listed.
//!
//! What is enforced:
//!
//! - *All resources*: the name, the namespace if namespaced, label keys and values, annotations (keys, 256 KiB), owner
//!   references (complete, one controller), finalizers (names, none added during deletion) and managed fields. Name,
//!   namespace, UID and timestamps are immutable. `resourceVersion` is required if the resource disallows unconditional
//!   updates.
//! - *Pods and pod templates*: containers (name, image, ports, environment, volume mounts, devices, probes, lifecycle
//!   hooks, requests within limits, claims), init and ephemeral containers, volumes (name, exactly one complete source,
//!   items, modes), policies, DNS, security context IDs, affinity, tolerations, topology spread, scheduling gates,
//!   hostnames and aliases, host ports. An update may only change images, shorten the deadline, add tolerations, remove
//!   gates, and set a negative grace period to 1.
//! - *Deployment, ReplicaSet, StatefulSet, DaemonSet, ReplicationController*: replica counts (also in the status), a
//!   non-empty selector that matches the template, strategies, restart policy `Always`. Selectors and most StatefulSet
//!   fields are immutable. ControllerRevision: immutable data.
//! - *Job, CronJob*: counts, completion modes, restart policies, an immutable template once the job has started;
//!   schedules, time zones (syntax only), concurrency policy, name length.
//! - *HorizontalPodAutoscaler, PodDisruptionBudget*: bounds, target, metrics by type, behavior; one bound, selector.
//! - *Service, Endpoints, EndpointSlice*: ports (names, numbers, protocols, node ports 30000-32767), types, immutable
//!   cluster IPs, session affinity, traffic policies, external names; addresses of each type.
//! - *Ingress, IngressClass, NetworkPolicy*: hosts, paths, backends; an immutable controller; ports, peers, CIDRs.
//! - *ConfigMap, Secret*: keys, 1 MiB, `immutable`; base64, an immutable type, and the keys of well-known types.
//! - *PersistentVolume, PersistentVolumeClaim, StorageClass, VolumeAttributesClass, VolumeAttachment, CSIDriver,
//!   CSINode*: modes, capacity, one immutable volume source; a request that never shrinks to the current capacity or
//!   below; an immutable provisioner and parameters.
//! - *Role, ClusterRole and their bindings*: rules, subjects, an immutable `roleRef`.
//! - *Node, Namespace, ResourceQuota, LimitRange, PriorityClass, RuntimeClass, Lease, Event*: taints, CIDRs,
//!   quantities; finalizers; resource names, immutable scopes; the order of limits; an immutable value, reserved names;
//!   an immutable handler; durations; namespaces.
//! - *CustomResourceDefinition*: see [`crate::apiextensions::crd`].
//! - *APIService, webhook configurations, admission policies, FlowSchema, PriorityLevelConfiguration*: composite names,
//!   versions, required fields, enums. [`crate::admission`] compiles the CEL expressions.
//!
//! For all other resources, only the metadata is validated.
//!
//! Before validating an update, the caller must do what upstream does: carry over the UID, the timestamps, and a
//! service's cluster IPs and node ports if they are omitted, and drop fields that do not apply to a service's new type.

use std::borrow::Cow;

use crate::conversion;
use crate::json::Value;
use crate::meta::status::FieldError;
use crate::scheme::api_resource::ApiResource;

mod admission_policy;
mod batch;
mod checks;
mod cluster;
mod config;
mod container;
mod cron;
mod error_list;
mod event;
mod field;
mod ip;
mod labels;
mod metadata;
mod names;
mod network;
mod pod;
mod rbac;
mod registration;
mod resources;
pub(crate) mod rules;
mod scheduling;
mod service;
mod storage;
#[cfg(test)]
mod tests;
mod volume;
pub mod warnings;
mod workload;

pub(crate) use admission_policy::MAX_VARIABLES;
pub(crate) use error_list::ErrorList;
pub(crate) use field::Field;
pub use names::{generate_name_base, generate_name_errors, name_errors};
pub(crate) use names::{label_value, qualified};

/// Validates a new object. It must be defaulted, and its name must already be generated.
pub(crate) fn create_errors(resource: &ApiResource, object: &Value) -> ErrorList {
    let mut errs = ErrorList::default();
    let object = to_validated_version(resource, object);
    let object = Field::root(&object);
    metadata::check(resource, &object.at("metadata"), &mut errs);
    check_resource(resource, &object, None, &mut errs);
    errs
}

/// Validates the name lengths in client-supplied `managedFields`. Malformed entries are ignored.
pub fn validate_managed_fields(managed_fields: &Value) -> Vec<FieldError> {
    let mut errs = ErrorList::default();
    metadata::check_managed_fields(
        &Field::root(managed_fields).with_path("metadata.managedFields"),
        &mut errs,
    );
    let mut errors = errs.into_errors();
    errors.retain(|error| error.error_type == crate::meta::status::ErrorType::TooLong);
    errors
}

/// Validates the metadata of a resource embedded in a custom resource. The name is optional.
pub(crate) fn validate_embedded_metadata(metadata: &Value) -> Vec<FieldError> {
    let mut errs = ErrorList::default();
    metadata::check_embedded(&Field::root(metadata), &mut errs);
    errs.into_errors()
}

/// Validates an update: applies the rules for new objects and rejects forbidden changes. `subresource` is empty for the
/// main resource. The caller must have reset the fields that the subresource may not change.
pub(crate) fn update_errors(
    resource: &ApiResource,
    new: &Value,
    old: &Value,
    subresource: &str,
) -> ErrorList {
    let mut errs = ErrorList::default();
    let (new, old) = (
        to_validated_version(resource, new),
        to_validated_version(resource, old),
    );
    let (new, old) = (Field::root(&new), Field::root(&old));
    let (metadata, before) = (new.at("metadata"), old.at("metadata"));
    metadata::check(resource, &metadata, &mut errs);
    metadata::check_update(resource, &metadata, &before, &mut errs);
    if resource.kind == "Pod" && resource.custom.is_none() {
        pod::check_annotation_update(&new, &old, &mut errs);
    }
    match subresource {
        "status" => {
            let name = format!("{} status", rules::rule_set_name(resource));
            rules::check_object(&name, &new, Some(&old), &mut errs);
        }
        "binding" => rules::check("Pod binding", &new, &mut errs),
        "ephemeralcontainers" => pod::check_ephemeral_containers(&new, &old, &mut errs),
        "resize" => pod::check_resize(&new, &old, &mut errs),
        _ => {
            let pod = if resource.kind == "Pod" {
                "spec"
            } else {
                "spec.template"
            };
            errs.skip_pod_spec = resource.custom.is_none()
                && new.at(pod).is_set()
                && new.at(pod).value == old.at(pod).value;
            check_resource(resource, &new, Some(&old), &mut errs);
        }
    }
    errs
}

/// Converts an object to the version that is validated, as upstream validates its internal version. `autoscaling/v1`
/// keeps some fields in annotations, which would otherwise go unchecked.
fn to_validated_version<'a>(resource: &ApiResource, object: &'a Value) -> Cow<'a, Value> {
    if resource.stored_as.is_none() || resource.group != "autoscaling" {
        return Cow::Borrowed(object);
    }
    let mut stored = object.clone();
    conversion::to_storage_version(resource, &mut stored);
    Cow::Owned(stored)
}

fn check_resource(
    resource: &ApiResource,
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let name = rules::rule_set_name(resource);
    rules::check_object(&name, new, old, errs);
    if let Some(old) = old {
        rules::check_update(&name, new, old, errs);
    }
}

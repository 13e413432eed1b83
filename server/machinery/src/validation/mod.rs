//! Checks whether an object may be stored: names, metadata, and the rules of the common kinds.
//!
//! Rules run on objects whose defaults are filled in, and whose types fit the schema. They never require what a default
//! or the server itself provides (addresses of services, selectors of jobs, uids). If it is not known how strict
//! upstream is, they are lenient: a bad object that was stored can be repaired, but there is no way around a wrong
//! refusal. All rules are rows of `data/rules.yaml`. Where a row is not enough, it names a check in code; these are
//! here, in a module for each family of kinds. Errors have upstream's fields, reasons and words, and upstream's order as far as it is known. Where upstream
//! shows a difference of Go types, the changed fields are shown.
//!
//! What is enforced:
//!
//! - *All kinds*: names by the rule of the kind, a namespace where one belongs, keys and values of labels,
//!   annotations (keys, 256 KiB), owners (complete, one controller), finalizers (names, none added once deletion
//!   began), managed fields, and that name, namespace, uid and times stay. `resourceVersion` where the kind needs
//!   one.
//! - *Pods and templates*: containers (name, image, ports, variables and their sources, mounts that name volumes,
//!   devices, probes, hooks, resources with requests up to limits, claims), init and ephemeral containers, volumes
//!   (name, one complete kind, items, modes), policies, DNS, security numbers, affinities, tolerations, spreading,
//!   gates, host names and aliases, host ports. Of a pod only images, the deadline (shorter), tolerations (more),
//!   gates (fewer) and a negative grace (to 1) may change.
//! - *Deployment, ReplicaSet, StatefulSet, DaemonSet, ReplicationController*: counts, a selector that is not empty
//!   and matches the template, strategies, restart policy `Always`; selectors stay, of a StatefulSet all but a few
//!   fields. Counts in their status. ControllerRevision: data, which stay.
//! - *Job, CronJob*: counts, completion modes, restart policies, the template of a job that has started stays;
//!   schedules, time zones by their letters only, concurrency, short names.
//! - *HorizontalPodAutoscaler, PodDisruptionBudget*: bounds, target, metrics by type, behaviour; one bound, selector.
//! - *Service, Endpoints, EndpointSlice*: ports (names, numbers, protocols, node ports 30000-32767), types, addresses
//!   that stay, affinity, traffic policies, external names; addresses of each type.
//! - *Ingress, IngressClass, NetworkPolicy*: hosts, paths, backends; controller, which stays; ports, peers, ranges.
//! - *ConfigMap, Secret*: keys, 1 MiB, `immutable`; base64, type, which stays, and keys of well-known types.
//! - *PersistentVolume, PersistentVolumeClaim, StorageClass, VolumeAttributesClass, VolumeAttachment, CSIDriver,
//!   CSINode*: modes, capacity, one kind of volume, which stays; size, which never shrinks to the present capacity or
//!   below; provisioner and parameters, which stay.
//! - *Role, ClusterRole and their bindings*: rules, subjects, `roleRef`, which stays.
//! - *Node, Namespace, ResourceQuota, LimitRange, PriorityClass, RuntimeClass, Lease, Event*: taints, ranges,
//!   amounts; finalizers; names of resources, scopes, which stay; order of limits; values, which stay, and system
//!   names; handler, which stays; durations; namespaces.
//! - *CustomResourceDefinition*: see [`crate::apiextensions::crd`].
//! - *APIService, webhook configurations, admission policies, FlowSchema, PriorityLevelConfiguration*: names made of
//!   parts, versions, required parts, choices. Expressions are not looked into.
//!
//! Any other kind: metadata only.
//!
//! Before an update, the caller must do what upstream does: fill in the uid, the times, and the addresses and ports of
//! a service if they are left out, and remove fields that a service of another type no longer has.

use std::borrow::Cow;

use crate::apiextensions;
use crate::json::Value;
use crate::meta::status::FieldError;
use crate::scheme::conversion;
use crate::scheme::kind::Kind;

mod access;
mod address;
mod batch;
mod checks;
mod cluster;
mod config;
mod container;
mod cron;
mod event;
mod extension;
mod labels;
mod metadata;
mod names;
mod network;
mod place;
mod pod;
mod report;
mod resources;
pub(crate) mod rows;
mod scheduling;
mod service;
mod storage;
#[cfg(test)]
mod tests;
mod volume;
pub mod warnings;
mod workload;

pub use names::{generate_name_base, generate_name_errors, name_errors};
pub(crate) use names::{label_value, qualified};
pub(crate) use place::Place;
pub(crate) use report::Report;

/// Checks a new object. Its defaults must be filled in, and its name must be made.
pub fn created(kind: &Kind, object: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    let object = checked_form(kind, object);
    let object = Place::whole(&object);
    metadata::check(kind, &object.at("metadata"), &mut report);
    check_kind(kind, &object, None, &mut report);
    let mut errors = report.into_errors();
    if let Some(custom) = &kind.custom {
        errors.extend(apiextensions::created(custom, object.value));
    }
    errors
}

/// Checks the names in `managedFields` that a client sends. Entries that cannot be read are no error: they are ignored.
pub fn owners(owners: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    metadata::check_managed_fields(
        &Place::whole(owners).called("metadata.managedFields"),
        &mut report,
    );
    let mut errors = report.into_errors();
    errors.retain(|error| error.fault == crate::meta::status::Fault::TooLong);
    errors
}

/// Checks the metadata of an object inside of a custom one. Its name may be missing.
pub(crate) fn embedded(metadata: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    metadata::check_embedded(&Place::whole(metadata), &mut report);
    report.into_errors()
}

/// Checks a changed object: by the rules for new ones, and for changes that are not allowed. `subresource` is the one
/// that was written, or empty. The caller has restored the fields that the subresource may not change.
pub fn updated(kind: &Kind, new: &Value, old: &Value, subresource: &str) -> Vec<FieldError> {
    let mut report = Report::default();
    let (new, old) = (checked_form(kind, new), checked_form(kind, old));
    let (new, old) = (Place::whole(&new), Place::whole(&old));
    let (metadata, before) = (new.at("metadata"), old.at("metadata"));
    metadata::check(kind, &metadata, &mut report);
    metadata::check_change(kind, &metadata, &before, &mut report);
    if kind.kind == "Pod" && kind.custom.is_none() {
        pod::check_annotation_update(&new, &old, &mut report);
    }
    match subresource {
        "status" => {
            let name = format!("{} status", rows::name_of(kind));
            rows::check_object(&name, &new, Some(&old), &mut report);
        }
        "binding" => rows::check("Pod binding", &new, &mut report),
        "ephemeralcontainers" => pod::check_ephemeral_containers(&new, &old, &mut report),
        "resize" => pod::check_resize(&new, &old, &mut report),
        _ => {
            let pod = if kind.kind == "Pod" {
                "spec"
            } else {
                "spec.template"
            };
            report.is_pod_known = kind.custom.is_none()
                && new.at(pod).is_there()
                && new.at(pod).value == old.at(pod).value;
            check_kind(kind, &new, Some(&old), &mut report);
        }
    }
    let mut errors = report.into_errors();
    if let Some(custom) = &kind.custom {
        errors.extend(apiextensions::updated(
            custom,
            new.value,
            old.value,
            subresource,
        ));
    }
    errors
}

/// The form in which an object is checked: upstream has one for all versions of a kind. The older version of
/// autoscalers has some parts in annotations, which would not be checked otherwise.
fn checked_form<'a>(kind: &Kind, object: &'a Value) -> Cow<'a, Value> {
    if kind.stored_as.is_none() || kind.group != "autoscaling" {
        return Cow::Borrowed(object);
    }
    let mut stored = object.clone();
    conversion::to_stored(kind, &mut stored);
    Cow::Owned(stored)
}

fn check_kind(kind: &Kind, new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let name = rows::name_of(kind);
    rows::check_object(&name, new, old, report);
    if let Some(old) = old {
        rows::check_change(&name, new, old, report);
    }
}

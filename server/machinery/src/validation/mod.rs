//! Validation of object names, metadata and the specs of built-in resources.
//!
//! Validation runs on defaulted objects whose types match the schema. It never requires a value that defaulting or the
//! server provides (cluster IPs, job selectors, UIDs).
//!
//! All rules are declared in `data/rules/`. Where a declarative rule is not enough, it names a check in one of the
//! submodules. Errors have upstream's types and messages. Where upstream prints a diff of Go structs, the changed fields
//! are listed. The tests in `server/tests/api/differential/mutation/` compare the result with kube-apiserver's.
//!
//! An update is not rejected for an error that the stored object already has, so that such an object can still be
//! repaired or deleted.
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
mod certificates;
mod checks;
mod cluster;
mod config;
mod container;
mod cron;
mod devices;
mod error_list;
mod event;
mod field;
mod flowcontrol;
mod ip;
mod job_status;
mod labels;
mod metadata;
mod names;
mod network;
mod pod;
mod pod_status;
mod rbac;
mod registration;
mod resources;
pub(crate) mod rules;
mod scheduling;
mod security;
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

/// Validates the attributes in the spec of an access review.
#[must_use]
pub fn validate_review_attributes(review: &Value) -> Vec<FieldError> {
    let mut errs = ErrorList::default();
    rules::check(
        "authorization.k8s.io/SubjectAccessReview",
        &Field::root(review),
        &mut errs,
    );
    errs.into_errors()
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
    let mut errs = all_update_errors(resource, new, old, subresource);
    if errs.len() > 0 && !errs.is_full() {
        let stored = match subresource {
            "" => create_errors(resource, old),
            "status" => all_update_errors(resource, old, old, subresource),
            _ => return errs,
        };
        errs.remove_all(stored);
    }
    errs
}

fn all_update_errors(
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
        "approval" | "finalize" | "status" => {
            let name = format!("{} {subresource}", rules::rule_set_name(resource));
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

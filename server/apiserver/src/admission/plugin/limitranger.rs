//! LimitRanger: applies the defaults and enforces the limits of LimitRange objects.

use holdfast_machinery::admission::limitranger;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::admission::{Admission, forbidden, is_pod, is_pvc};
use crate::meta;
use crate::options::AdmissionPlugin;

fn limit_ranges(admission: &Admission, namespace: &str) -> Result<Vec<Value>, Status> {
    if !admission.is_enabled(AdmissionPlugin::LimitRanger) {
        return Ok(Vec::new());
    }
    let snapshot = admission.storage.snapshot();
    admission
        .storage
        .list_decoded(&snapshot, meta::builtin("", "v1", "limitranges"), namespace)?
        .collect()
}

/// Applies the default requests and limits to a pod.
pub(crate) fn admit(admission: &Admission, namespace: &str, pod: &mut Value) -> Result<(), Status> {
    for range in limit_ranges(admission, namespace)? {
        limitranger::apply_defaults(&range, pod);
    }
    Ok(())
}

/// Checks that an object is within the limits of its namespace.
pub(crate) fn validate(
    admission: &Admission,
    resource: &ApiResource,
    object: &Value,
) -> Result<(), Status> {
    for range in limit_ranges(admission, meta::field(object, "namespace"))? {
        limitranger::validate_limits(&range, resource, object)
            .map_err(|message| forbidden(resource, object, &message))?;
    }
    Ok(())
}

/// Validates an update if it changes the resources of a pod or of a claim.
pub(crate) fn validate_update(
    admission: &Admission,
    resource: &ApiResource,
    old: &Value,
    new: &Value,
) -> Result<(), Status> {
    let is_resized = (is_pod(resource) && resources(old) != resources(new))
        || (is_pvc(resource) && old["spec"]["resources"] != new["spec"]["resources"]);
    if is_resized && !meta::is_terminating(old) {
        validate(admission, resource, new)?;
    }
    Ok(())
}

/// Returns the resource requirements of a pod and of its containers.
fn resources(pod: &Value) -> Vec<&Value> {
    let lists = ["initContainers", "containers"].map(|list| &pod["spec"][list]);
    let containers = lists.into_iter().filter_map(Value::as_array).flatten();
    containers
        .chain([&pod["spec"]])
        .map(|container| &container["resources"])
        .collect()
}

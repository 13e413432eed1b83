//! LimitRanger: applies the defaults and enforces the limits of LimitRange objects.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::limitranger;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

/// Applies the default requests and limits to a new pod.
pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &mut Value,
) -> Result<(), Status> {
    if attrs.creates("", "pods") {
        for range in chain.list(("", "limitranges"), attrs.namespace)? {
            limitranger::apply_defaults(&range, pod);
        }
    }
    Ok(())
}

/// Checks that a new or resized pod or claim is within the limits of its namespace.
pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<(), Status> {
    let old = attrs.old;
    let is_resized = attrs.updates("", "pods", "resize") && resources(old) != resources(object)
        || attrs.updates("", "persistentvolumeclaims", "")
            && old["spec"]["resources"] != object["spec"]["resources"];
    if attrs.creates("", "pods")
        || attrs.creates("", "persistentvolumeclaims")
        || is_resized && !meta::is_terminating(old)
    {
        for range in chain.list(("", "limitranges"), attrs.namespace)? {
            limitranger::validate_limits(&range, attrs.resource, object)
                .map_err(|message| attrs.forbidden(object, &message))?;
        }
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

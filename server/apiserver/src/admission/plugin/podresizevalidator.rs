//! PodResizeValidator: rejects a resize that the node of the pod can never apply.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::podresize;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;

pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<(), Status> {
    if !attrs.updates("", "pods", "resize") || !changes_scheduled_pod(attrs, pod) {
        return Ok(());
    }
    podresize::check_node(pod, &node_of(chain, attrs, pod)?)
        .map_err(|(cause, message)| attrs.forbidden(pod, &message).with_cause(cause, "", ""))
}

/// Returns whether an update changes the spec of a pod that is bound to a node.
pub(super) fn changes_scheduled_pod(attrs: &Attributes<'_>, pod: &Value) -> bool {
    !pod["spec"]["nodeName"].text().is_empty()
        && pod["metadata"]["generation"] != attrs.old["metadata"]["generation"]
}

pub(super) fn node_of(
    chain: &Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<Value, Status> {
    let name = pod["spec"]["nodeName"].text();
    match chain.node(name)? {
        Value::Null => Err(attrs.forbidden(pod, &format!("node {name:?} not found"))),
        node => Ok(node),
    }
}

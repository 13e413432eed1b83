//! NodeDeclaredFeatureValidator: rejects an update of a pod that its kubelet does not support.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::podresize;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::podresizevalidator::{changes_scheduled_pod, node_of};
use crate::admission::Chain;

pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<(), Status> {
    if !attrs.updates("", "pods", "resize") || !changes_scheduled_pod(attrs, pod) {
        return Ok(());
    }
    let mut missing = podresize::required_features(attrs.old, pod);
    if missing.is_empty() {
        return Ok(());
    }
    let node = node_of(chain, attrs, pod)?;
    missing.retain(|feature| {
        !node["status"]["declaredFeatures"]
            .items()
            .iter()
            .any(|declared| declared == feature)
    });
    if missing.is_empty() {
        return Ok(());
    }
    let (features, name) = (missing.join(", "), pod["spec"]["nodeName"].text());
    let message =
        format!("pod update requires features {features} which are not available on node {name:?}");
    Err(attrs.forbidden(pod, &message))
}

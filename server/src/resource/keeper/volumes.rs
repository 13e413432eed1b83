//! Lets volumes, and claims to them, go once nothing uses them. If there is a controller manager, it does the same.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::garbage;
use super::graph::Graph;
use crate::resource::{Api, meta, strategy};

/// Removes the finalizer that protects an object from being deleted while it is in use. False if it still is.
pub(super) async fn release(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    let Some(finalizer) = strategy::protection(&head.kind) else {
        return Ok(true);
    };
    let metadata = &head.metadata;
    let (kind, is_used) = if metadata.namespace.is_empty() {
        let kind = api.kind("", "v1", "persistentvolumes");
        let found = api.registry.look(key)?;
        let found = found.map(|found| found.value(kind)).transpose()?;
        let is_bound = found.is_some_and(|volume| volume["status"]["phase"] == "Bound");
        (kind, is_bound)
    } else {
        let pods = api.kind("", "v1", "pods");
        let pods = strategy::objects(
            api,
            &api.registry.reader().view(),
            pods,
            &metadata.namespace,
        )?;
        let mut is_claimed = false;
        for pod in pods {
            is_claimed |= uses(&pod?, &metadata.name);
        }
        (api.kind("", "v1", "persistentvolumeclaims"), is_claimed)
    };
    if is_used {
        return Ok(false);
    }
    garbage::unhold(api, kind, metadata, finalizer).await
}

/// Whether a pod uses a claim. Without a node it does not: no node starts a pod whose claim is being deleted.
fn uses(pod: &Value, claim: &str) -> bool {
    let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let is_over = meta::is_being_deleted(pod) && pod["metadata"]["deletionGracePeriodSeconds"] == 0;
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    !node.is_empty()
        && volumes.any(|volume| {
            // The claim of an ephemeral volume is named after the pod and the volume.
            let own = || {
                let name = volume["name"].as_str().unwrap_or_default();
                format!("{}-{name}", meta::text(pod, "name"))
            };
            volume["persistentVolumeClaim"]["claimName"] == claim
                || !is_over && volume["ephemeral"].is_object() && own() == claim
        })
}

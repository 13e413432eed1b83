//! The protection controller: removes the finalizer of a volume, a claim or an attributes class that is not in use.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::garbagecollector;
use super::graph::Graph;
use crate::admission::plugin::storageobjectinuseprotection::protection_finalizer;
use crate::meta;
use crate::registry::Registry;
use crate::storage::{KeyValue, codec};

/// Removes the protection finalizer of a terminating object. Returns false if the object is still in use.
pub(super) async fn sync(registry: &Registry, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(object) = graph.get(key) else {
        return Ok(true);
    };
    let Some(finalizer) = protection_finalizer(&object.kind) else {
        return Ok(true);
    };
    let metadata = &object.metadata;
    let (resource, is_used) = if object.kind == "VolumeAttributesClass" {
        let resource = meta::builtin("storage.k8s.io", "v1", "volumeattributesclasses");
        (resource, is_class_used(registry, &metadata.name).await?)
    } else if metadata.namespace.is_empty() {
        let resource = meta::builtin("", "v1", "persistentvolumes");
        let found = registry.storage.get(key)?;
        let found = found.map(|found| found.value(resource)).transpose()?;
        let is_bound = found.is_some_and(|volume| volume["status"]["phase"] == "Bound");
        (resource, is_bound)
    } else {
        let pods = meta::builtin("", "v1", "pods");
        let pods =
            registry
                .storage
                .list_decoded(&registry.storage.snapshot(), pods, &metadata.namespace);
        let mut is_claimed = false;
        for pod in pods {
            is_claimed = uses(&pod?, &metadata.name);
            if is_claimed {
                break;
            }
            // This thread also serves clients.
            tokio::task::yield_now().await;
        }
        (
            meta::builtin("", "v1", "persistentvolumeclaims"),
            is_claimed,
        )
    };
    if is_used {
        return Ok(false);
    }
    garbagecollector::remove_finalizer(registry, resource, metadata, finalizer).await
}

/// Returns whether a volume or a claim has a VolumeAttributesClass, or is being changed to it.
async fn is_class_used(registry: &Registry, class: &str) -> Result<bool, Status> {
    let (snapshot, mut is_used) = (registry.storage.snapshot(), false);
    for plural in ["persistentvolumes", "persistentvolumeclaims"] {
        let resource = meta::builtin("", "v1", plural);
        let visit = |record: &KeyValue| {
            // An object that cannot be read may use it.
            is_used |= codec::decode(&record.value, record.mod_revision, resource).map_or(
                true,
                |object| {
                    let status = &object["status"];
                    object["spec"]["volumeAttributesClassName"] == class
                        || status["currentVolumeAttributesClassName"] == class
                        || status["modifyVolumeStatus"]["targetVolumeAttributesClassName"] == class
                },
            );
        };
        registry
            .storage
            .for_each(&snapshot, &resource.key("", ""), visit)
            .await?;
    }
    Ok(is_used)
}

/// Returns whether a pod uses a claim. An unscheduled pod does not, because no kubelet starts a pod whose claim is
/// terminating.
fn uses(pod: &Value, claim: &str) -> bool {
    let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    let is_shut_down =
        meta::is_terminating(pod) && pod["metadata"]["deletionGracePeriodSeconds"] == 0;
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    !node.is_empty()
        && volumes.any(|volume| {
            // The claim of an ephemeral volume is named after the pod and the volume.
            let ephemeral_claim = || {
                let name = volume["name"].as_str().unwrap_or_default();
                format!("{}-{name}", meta::field(pod, "name"))
            };
            volume["persistentVolumeClaim"]["claimName"] == claim
                || !is_shut_down && volume["ephemeral"].is_object() && ephemeral_claim() == claim
        })
}

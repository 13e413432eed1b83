//! The CRD controller: accepts names that have become available, and deletes the objects of terminating CRDs.

use std::sync::Arc;

use holdfast_machinery::apiextensions::crd::CLEANUP_FINALIZER;
use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::deleter::Deleter;
use super::garbagecollector;
use super::graph::{Graph, PartialObject};
use crate::meta;
use crate::registry::Registry;
use crate::registry::apiextensions::customresourcedefinition::update_status;
use crate::registry::generic::delete::DeleteOptions;
use crate::storage::KeyValue;

/// Updates the status of a CRD, or finalizes its deletion.
pub(super) async fn sync(
    registry: &Registry,
    deleter: &Deleter<'_>,
    graph: &Graph,
    key: &str,
) -> Result<bool, Status> {
    let Some(object) = graph.get(key) else {
        return Ok(true);
    };
    let crds = meta::crds();
    let name = &object.metadata.name;
    let resource_set = registry.resource_sets.latest(&registry.storage).await?;
    let is_terminating = object.metadata.deletion_timestamp.is_some();
    if !is_terminating
        || !object
            .metadata
            .finalizers
            .iter()
            .any(|item| item == CLEANUP_FINALIZER)
    {
        let update = |crd: &mut _| {
            update_status(registry, crd);
        };
        return garbagecollector::update_object(registry, crds, "", name, &update).await;
    }
    let mut resources = resource_set.keys.resources().iter();
    let resource = resources.find(|resource| {
        let crd_info = resource.custom.as_ref();
        crd_info.is_some_and(|crd_info| crd_info.crd_name == *name)
    });
    if let Some(resource) = resource
        && !delete_all(registry, deleter, &without_conversion(resource)).await?
    {
        return Ok(false);
    }
    garbagecollector::remove_finalizer(registry, crds, &object.metadata, CLEANUP_FINALIZER).await
}

/// Deletes all objects of a resource. Returns whether all are gone; some may have finalizers or be unreadable.
async fn delete_all(
    registry: &Registry,
    deleter: &Deleter<'_>,
    resource: &Arc<ApiResource>,
) -> Result<bool, Status> {
    let snapshot = registry.storage.snapshot();
    let mut objects = Vec::new();
    let collect = |record: &KeyValue| {
        if let Some(mut object) = PartialObject::decode(&record.value) {
            object.shrink();
            objects.push(object.metadata);
        }
    };
    registry
        .storage
        .for_each(&snapshot, &resource.key("", ""), collect)
        .await?;
    for object in objects {
        let options = DeleteOptions {
            policy: Some("Background".to_owned()),
            skips_admission: true,
            ..DeleteOptions::default()
        };
        let deletion = deleter.delete(
            garbagecollector::SERVICE_ACCOUNT,
            resource,
            &object,
            options,
        );
        deletion.await?;
    }
    Ok(registry.storage.first_key(&resource.key("", ""))?.is_none())
}

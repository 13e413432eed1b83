//! Custom resources. A write commits only if the CRD that validated it is still current.

use holdfast_machinery::apiextensions::CrdInfo;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::meta;
use crate::registry::generic::strategy::Strategy;
use crate::registry::{Registry, strategy_for};
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct CustomResourceStrategy;

impl Strategy for CustomResourceStrategy {
    fn prepare_for_create(
        &self,
        _registry: &Registry,
        request: &Request,
        object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        let resource = &request.resource;
        if resource
            .custom
            .as_ref()
            .is_some_and(|crd_info| crd_info.is_terminating)
        {
            let object_ref = meta::object_ref(resource, meta::field(object, "name"));
            let message = "create not allowed while custom resource definition is terminating";
            return Err(Status::forbidden(object_ref, message));
        }
        // The client's status has been dropped, but the schema may have a default for it.
        if resource.has_status() {
            meta::set_defaults(resource, object)?;
        }
        Ok(())
    }
}

/// Makes a transaction that writes a custom resource fail if its CRD has changed.
pub(crate) fn require_crd_unchanged(resource: &ApiResource, txn: &mut Txn) {
    if let Some(crd_info) = &resource.custom {
        let key = meta::crds().key("", &crd_info.crd_name);
        txn.compare_mod_revision(&key, crd_info.revision);
    }
}

/// Runs before a retry. For a CRD, waits for the latest resource set. For a custom resource, fails if its CRD has
/// changed.
pub(crate) async fn check_crd_current(
    registry: &Registry,
    resource: &ApiResource,
) -> Result<(), Status> {
    if strategy_for(resource).requires_latest_resource_set() {
        registry.resource_sets.latest(&registry.storage).await?;
    }
    let Some(crd_info) = &resource.custom else {
        return Ok(());
    };
    if revision(registry, crd_info) == crd_info.revision {
        return Ok(());
    }
    let message = "the CRD of this resource has changed; please try again";
    Err(Status::new(Reason::Conflict, message))
}

/// Returns the current revision of a CRD, or 0 if it does not exist.
fn revision(registry: &Registry, crd_info: &CrdInfo) -> i64 {
    let key = meta::crds().key("", &crd_info.crd_name);
    registry
        .storage
        .revisions(&registry.storage.snapshot(), &key)
        .map_or(0, |(_, mod_revision)| mod_revision)
}

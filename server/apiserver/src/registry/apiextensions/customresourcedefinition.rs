//! CustomResourceDefinitions.

use holdfast_machinery::apiextensions::crd;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::Scheme;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct CrdStrategy;

impl Strategy for CrdStrategy {
    fn requires_latest_resource_set(&self) -> bool {
        true
    }

    fn prepare_for_create(
        &self,
        registry: &Registry,
        _request: &Request,
        object: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        update_status_in_txn(registry, object, txn);
        Ok(())
    }

    fn begin_update(
        &self,
        registry: &Registry,
        _request: &Request,
        _old: &Value,
        new: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        update_status_in_txn(registry, new, txn);
        Ok(())
    }

    fn deletion_finalizer(&self) -> Option<&'static str> {
        Some(crd::CLEANUP_FINALIZER)
    }
}

/// Updates the status of a CRD. Which names are accepted depends on the other CRDs of its group. Returns the revision
/// at which those were read.
pub(crate) fn update_status(registry: &Registry, crd: &mut Value) -> i64 {
    let (resource_set, revision) = registry.resource_sets.current_with_revision();
    let name = meta::field(crd, "name").to_owned();
    let group = crd["spec"]["group"].clone();
    let others = resource_set.crds.iter();
    let others = others.filter(|other| {
        other["spec"]["group"] == group && other["metadata"]["name"] != name.as_str()
    });
    let now = meta::timestamp(registry.storage.now());
    crd::update_status(crd, Scheme::builtin(), others.map(|other| &**other), &now);
    revision
}

/// Like [`update_status`], and makes the transaction fail if another CRD changes concurrently.
fn update_status_in_txn(registry: &Registry, crd: &mut Value, txn: &mut Txn) {
    let revision = update_status(registry, crd);
    txn.compare_unmodified_since(&meta::crds().key("", ""), revision);
}

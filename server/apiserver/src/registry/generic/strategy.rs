//! The per-resource hooks of the write loop.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::registry::Registry;
use crate::request::Request;
use crate::storage::Txn;
use crate::storage::codec::StoredObject;

/// The rules of one resource that its schema and the data tables cannot express. Every method has a neutral default.
///
/// Hooks that receive a transaction may add compares and operations, which commit atomically with the object.
pub(crate) trait Strategy: Sync {
    /// Returns whether reads always need a read barrier, whatever resourceVersion they request.
    fn requires_consistent_read(&self) -> bool {
        false
    }

    /// Returns whether one revision can change several objects. This is true of objects with a TTL, which share leases.
    fn shares_revisions(&self, resource: &ApiResource) -> bool {
        resource.ttl > 0
    }

    /// Returns whether a write must wait for the latest resource set before it is retried.
    fn requires_latest_resource_set(&self) -> bool {
        false
    }

    /// Returns whether a write to a subresource may create the object.
    fn allow_create_on_subresource(&self, _subresource: &str) -> bool {
        false
    }

    /// Returns the name of a new object that has neither `name` nor `generateName`.
    fn default_name(&self) -> Option<String> {
        None
    }

    /// Returns whether defaults derive from the name or the UID, so that a create must apply them again.
    fn defaults_depend_on_metadata(&self) -> bool {
        false
    }

    /// Runs on create after the mutating admission phase, while the object still has the client's status.
    fn begin_create(
        &self,
        _api: &Registry,
        _request: &Request,
        _object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Runs on create after the status has been reset, just before validation.
    fn prepare_for_create(
        &self,
        _api: &Registry,
        _request: &Request,
        _object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Returns an Event to create together with a new object.
    fn creation_event(&self, _api: &Registry, _object: &Value) -> Result<Option<Value>, Status> {
        Ok(None)
    }

    /// Runs on update before validation. Restores the fields that the client may omit or may not change.
    fn prepare_for_update(
        &self,
        _api: &Registry,
        _old: &Value,
        _new: &mut Value,
        _subresource: &str,
    ) {
    }

    /// Returns whether a metadata change increments `metadata.generation`.
    fn increments_generation(&self, _old: &Value, _new: &Value) -> bool {
        false
    }

    /// Runs after validation, if the update changes the object.
    fn begin_update(
        &self,
        _api: &Registry,
        _request: &Request,
        _old: &Value,
        _new: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Fails if the object may not be deleted.
    fn validate_delete(
        &self,
        _api: &Registry,
        _resource: &ApiResource,
        _object: &Value,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Returns whether a delete without a propagation policy orphans the dependents.
    fn orphans_by_default(&self) -> bool {
        false
    }

    /// Returns the warning for a delete without a propagation policy.
    fn default_propagation_warning(&self) -> Option<&'static str> {
        None
    }

    /// Returns the finalizer that an object gets when its deletion starts.
    fn deletion_finalizer(&self) -> Option<&'static str> {
        None
    }

    /// Returns whether anything other than `metadata.finalizers` delays the removal of an object.
    fn delays_deletion(&self, _object: &Value) -> bool {
        false
    }

    /// Updates the status of an object that has been given a deletion timestamp.
    fn mark_terminating(&self, _object: &mut Value) {}

    /// Runs when the object is removed from storage. Releases what was allocated for it.
    fn begin_delete(
        &self,
        _resource: &ApiResource,
        _current: &StoredObject,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        Ok(())
    }
}

/// The strategy of resources without special rules.
pub(crate) struct DefaultStrategy;

impl Strategy for DefaultStrategy {}

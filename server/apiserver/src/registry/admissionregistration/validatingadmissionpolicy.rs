//! ValidatingAdmissionPolicies. They are type-checked when they are written, which upstream leaves to a controller.

use holdfast_machinery::admission::policy::check_types;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct ValidatingAdmissionPolicyStrategy;

impl Strategy for ValidatingAdmissionPolicyStrategy {
    fn prepare_for_create(
        &self,
        registry: &Registry,
        _request: &Request,
        object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        set_status(registry, object);
        Ok(())
    }

    fn begin_update(
        &self,
        registry: &Registry,
        _request: &Request,
        old: &Value,
        new: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        if old["spec"] != new["spec"] {
            set_status(registry, new);
        }
        Ok(())
    }
}

fn set_status(registry: &Registry, policy: &mut Value) {
    policy["status"]["typeChecking"] =
        check_types(&policy["spec"], &registry.resource_sets.current().scheme);
    policy["status"]["observedGeneration"] = policy["metadata"]["generation"].clone();
}

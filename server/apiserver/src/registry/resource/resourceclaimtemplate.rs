//! ResourceClaimTemplates.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::resourceclaim::{check_admin_access, requested_admin_access};
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct ResourceClaimTemplateStrategy;

impl Strategy for ResourceClaimTemplateStrategy {
    fn begin_create(
        &self,
        registry: &Registry,
        request: &Request,
        object: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        check_admin_access(
            registry,
            &request.resource,
            requested_admin_access(&object["spec"]["spec"]),
            object,
            txn,
        )
    }
}

//! ResourceClaims. Admin access reaches devices that others use, so it requires a label on the claim's namespace.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct ResourceClaimStrategy;

impl Strategy for ResourceClaimStrategy {
    /// The spec is immutable, so it is checked only on create.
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
            requested_admin_access(&object["spec"]),
            object,
            txn,
        )
    }

    fn begin_update(
        &self,
        registry: &Registry,
        request: &Request,
        old: &Value,
        new: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        if allocated_admin_access(old).is_some() {
            return Ok(());
        }
        check_admin_access(
            registry,
            &request.resource,
            allocated_admin_access(new),
            new,
            txn,
        )
    }
}

const ADMIN_ACCESS_LABEL: &str = "resource.kubernetes.io/admin-access";

/// If `field` requests admin access, checks that the namespace has the label, and makes the transaction depend on it.
pub(crate) fn check_admin_access(
    registry: &Registry,
    resource: &ApiResource,
    field: Option<String>,
    new: &Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    let Some(field) = field else { return Ok(()) };
    let namespaces = meta::builtin("", "v1", "namespaces");
    let key = namespaces.key("", meta::field(new, "namespace"));
    if let Some(namespace) = registry.storage.get(&key)?
        && namespace.decode_object(namespaces)?.value["metadata"]["labels"][ADMIN_ACCESS_LABEL]
            == "true"
    {
        txn.compare_mod_revision(&key, namespace.revision);
        return Ok(());
    }
    let detail = format!(
        "admin access to devices requires the `{ADMIN_ACCESS_LABEL}: true` label on the containing namespace"
    );
    let error = FieldError::new(field, ErrorType::Forbidden, detail);
    Err(meta::invalid(resource, meta::field(new, "name"), &[error]))
}

/// Returns the field path of the first request for admin access.
pub(super) fn requested_admin_access(spec: &Value) -> Option<String> {
    let mut requests = spec["devices"]["requests"].as_array()?.iter();
    let index = requests.position(|request| request["exactly"]["adminAccess"] == true)?;
    Some(format!("spec.devices.requests[{index}].adminAccess"))
}

/// Returns the field path of the first allocation with admin access.
fn allocated_admin_access(claim: &Value) -> Option<String> {
    let mut results = claim["status"]["allocation"]["devices"]["results"]
        .as_array()?
        .iter();
    let index = results.position(|result| result["adminAccess"] == true)?;
    Some(format!(
        "status.allocation.devices.results[{index}].adminAccess"
    ))
}

//! Admin access to devices, which reaches devices that others use. It needs a label on the namespace of the claim.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Fault, FieldError, Status};
use holdfast_machinery::scheme::kind::Kind;

use crate::resource::objects::Change;
use crate::resource::{Api, meta};

const LABEL: &str = "resource.kubernetes.io/admin-access";

/// Checks that an object which gains admin access is in a namespace with the label, and makes the transaction depend on that.
pub(super) fn check_admin_access(
    api: &Api,
    kind: &Kind,
    old: Option<&Value>,
    new: &Value,
    change: &mut Change,
) -> Result<(), Status> {
    if kind.group != "resource.k8s.io" {
        return Ok(());
    }
    // The spec is immutable, and the status of a new object is discarded.
    let field = match (kind.kind.as_str(), old) {
        ("ResourceClaim", None) => requested(&new["spec"]),
        ("ResourceClaimTemplate", None) => requested(&new["spec"]["spec"]),
        ("ResourceClaim", Some(old)) if allocated(old).is_none() => allocated(new),
        _ => None,
    };
    let Some(field) = field else { return Ok(()) };
    let namespaces = api.kind("", "v1", "namespaces");
    let key = namespaces.key("", meta::text(new, "namespace"));
    if let Some(namespace) = api.registry.look(&key)?
        && namespace.apart(namespaces)?.value["metadata"]["labels"][LABEL] == "true"
    {
        change.only_at(&key, namespace.revision);
        return Ok(());
    }
    let detail = format!(
        "admin access to devices requires the `{LABEL}: true` label on the containing namespace"
    );
    let error = FieldError::new(field, Fault::Forbidden, detail);
    Err(meta::invalid(kind, meta::text(new, "name"), &[error]))
}

/// The field path of the first request for admin access.
fn requested(spec: &Value) -> Option<String> {
    let mut requests = spec["devices"]["requests"].as_array()?.iter();
    let index = requests.position(|request| request["exactly"]["adminAccess"] == true)?;
    Some(format!("spec.devices.requests[{index}].adminAccess"))
}

/// The field path of the first allocation with admin access.
fn allocated(claim: &Value) -> Option<String> {
    let mut results = claim["status"]["allocation"]["devices"]["results"]
        .as_array()?
        .iter();
    let index = results.position(|result| result["adminAccess"] == true)?;
    Some(format!(
        "status.allocation.devices.results[{index}].adminAccess"
    ))
}

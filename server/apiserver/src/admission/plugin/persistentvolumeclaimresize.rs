//! PersistentVolumeClaimResize: a claim can grow only if its storage class allows that.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::resource::quantity::Quantity;

use super::defaultstorageclass::class_of;
use crate::admission::Chain;

pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    claim: &Value,
) -> Result<(), Status> {
    let size = |claim: &Value| {
        Quantity::from_value(&claim["spec"]["resources"]["requests"]["storage"])
            .unwrap_or(Quantity::ZERO)
    };
    if !attrs.updates("", "persistentvolumeclaims", "") || size(claim) <= size(attrs.old) {
        return Ok(());
    }
    if attrs.old["status"]["phase"] != "Bound" {
        return Err(attrs.forbidden(claim, "Only bound persistent volume claims can be expanded"));
    }
    if let Some(name) =
        class_of(claim).filter(|name| !name.is_empty() && class_of(attrs.old) == Some(name))
        && chain.get(("storage.k8s.io", "storageclasses"), "", name)?["allowVolumeExpansion"]
            == true
    {
        return Ok(());
    }
    let message = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";
    Err(attrs.forbidden(claim, message))
}

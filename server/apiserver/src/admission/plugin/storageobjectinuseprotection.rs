//! StorageObjectInUseProtection: adds the protection finalizer to volumes, claims and their attribute classes.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::Operation;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

/// Returns the finalizer that protects an object while it is in use. The protection controller removes it.
pub(crate) fn protection_finalizer(kind: &str) -> Option<&'static str> {
    match kind {
        "PersistentVolumeClaim" => Some("kubernetes.io/pvc-protection"),
        "PersistentVolume" => Some("kubernetes.io/pv-protection"),
        "VolumeAttributesClass" => Some("kubernetes.io/vac-protection"),
        _ => None,
    }
}

/// Unlike upstream's plugin, this also runs on update, where upstream's controller would restore the finalizer.
pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &mut Value,
) -> Result<(), Status> {
    if let Some(finalizer) = protection_finalizer(&attrs.resource.kind)
        && attrs.resource.custom.is_none()
        && (attrs.operation == Operation::Create
            || attrs.operation == Operation::Update && chain.admission.runs_controllers)
        && attrs.subresource.is_empty()
        && !meta::is_terminating(attrs.old)
        && !meta::finalizers(object).contains(&finalizer)
    {
        meta::push(&mut object["metadata"]["finalizers"], finalizer.into());
    }
    Ok(())
}

//! StorageObjectInUseProtection: adds the protection finalizer to volumes and claims.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::admission::Admission;
use crate::meta;
use crate::options::AdmissionPlugin;

/// Returns the finalizer that protects a volume or a claim while it is in use. The protection controller removes it.
pub(crate) fn protection_finalizer(kind: &str) -> Option<&'static str> {
    match kind {
        "PersistentVolumeClaim" => Some("kubernetes.io/pvc-protection"),
        "PersistentVolume" => Some("kubernetes.io/pv-protection"),
        _ => None,
    }
}

pub(crate) fn admit(admission: &Admission, resource: &ApiResource, object: &mut Value) {
    let Some(finalizer) = protection_finalizer(&resource.kind)
        .filter(|_| admission.is_enabled(AdmissionPlugin::StorageObjectInUseProtection))
    else {
        return;
    };
    if meta::is_terminating(object) || meta::finalizers(object).contains(&finalizer) {
        return;
    }
    let finalizers = &mut object["metadata"]["finalizers"];
    match finalizers.as_array_mut() {
        Some(finalizers) => finalizers.push(json!(finalizer)),
        None => *finalizers = json!([finalizer]),
    }
}

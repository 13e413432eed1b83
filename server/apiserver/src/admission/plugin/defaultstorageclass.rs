//! DefaultStorageClass: sets the class of a PersistentVolumeClaim that has none.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;

const DEFAULT_ANNOTATIONS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];

pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    claim: &mut Value,
) -> Result<(), Status> {
    if attrs.creates("", "persistentvolumeclaims")
        && class_of(claim).is_none()
        && let Some(name) = super::default_class(
            &chain.list(("storage.k8s.io", "storageclasses"), "")?,
            &DEFAULT_ANNOTATIONS,
        )
    {
        claim["spec"]["storageClassName"] = name;
    }
    Ok(())
}

/// Returns the storage class of a claim. An empty name means that it must have none.
pub(super) fn class_of(claim: &Value) -> Option<&str> {
    let annotation = &claim["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"];
    annotation
        .as_str()
        .or(claim["spec"]["storageClassName"].as_str())
}

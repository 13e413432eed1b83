//! NamespaceLifecycle: rejects new objects in a namespace that is missing or terminating.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::admission::Admission;
use crate::meta;
use crate::storage::Txn;

/// Checks that the namespace of a new object exists and is not terminating.
pub(crate) fn admit(
    admission: &Admission,
    resource: &ApiResource,
    namespace: &str,
    object: &Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    let namespaces = meta::builtin("", "v1", "namespaces");
    let key = namespaces.key("", namespace);
    let found = admission.storage.get(&key)?;
    let found = found.ok_or_else(|| Status::not_found(meta::object_ref(namespaces, namespace)))?;
    let existing = found.decode_object(namespaces)?.value;
    if meta::is_terminating(&existing) || existing["status"]["phase"] == "Terminating" {
        let message = format!(
            "unable to create new content in namespace {namespace} because it is being terminated"
        );
        let object_ref = meta::object_ref(resource, meta::field(object, "name"));
        let cause = format!("namespace {namespace} is being terminated");
        return Err(Status::forbidden(object_ref, &message).with_cause(
            "NamespaceTerminating",
            cause,
            "metadata.namespace",
        ));
    }
    txn.compare_mod_revision(&key, found.revision);
    Ok(())
}

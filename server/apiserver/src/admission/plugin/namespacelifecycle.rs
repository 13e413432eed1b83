//! NamespaceLifecycle: rejects new objects in a namespace that is missing or terminating.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::admission::Operation;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &mut Value,
) -> Result<(), Status> {
    if attrs.operation != Operation::Create || !attrs.resource.namespaced {
        return Ok(());
    }
    let (namespace, name) = (chain.existing_namespace()?, attrs.namespace);
    if !meta::is_terminating(&namespace) && namespace["status"]["phase"] != "Terminating" {
        return Ok(());
    }
    let message =
        format!("unable to create new content in namespace {name} because it is being terminated");
    let cause = format!("namespace {name} is being terminated");
    Err(attrs.forbidden(object, &message).with_cause(
        "NamespaceTerminating",
        cause,
        "metadata.namespace",
    ))
}

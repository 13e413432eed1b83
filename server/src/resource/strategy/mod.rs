//! Rules for single kinds that the tables cannot express. All of them are here, and docs/resource-api.md lists them.

mod budgets;
mod certificates;
mod definitions;
mod devices;
mod pods;
mod quotas;
mod services;

use holdfast_machinery::apiextensions::crd::CLEANUP;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_state::{Record, View};

pub(crate) use self::definitions::{check_definition, definitions, require_definition, settle};
pub(crate) use self::quotas::recounted;
pub use self::services::Network;
use crate::resource::access::Plugin;
use crate::resource::objects::{Change, stored};
use crate::resource::request::Request;
use crate::resource::{Api, meta};

/// Namespaces that are always there.
const LASTING: [&str; 3] = ["default", "kube-system", "kube-public"];

fn is(kind: &Kind, group: &str, name: &str) -> bool {
    kind.group == group && kind.kind == name
}

fn is_namespace(kind: &Kind) -> bool {
    is(kind, "", "Namespace")
}

pub(crate) fn is_pod(kind: &Kind) -> bool {
    is(kind, "", "Pod")
}

fn is_claim(kind: &Kind) -> bool {
    is(kind, "", "PersistentVolumeClaim")
}

fn is_signing_request(kind: &Kind) -> bool {
    is(kind, "certificates.k8s.io", "CertificateSigningRequest")
}

fn is_service(kind: &Kind) -> bool {
    is(kind, "", "Service")
}

pub(crate) fn is_secret(kind: &Kind) -> bool {
    is(kind, "", "Secret")
}

pub(crate) fn is_job(kind: &Kind) -> bool {
    is(kind, "batch", "Job")
}

/// Whether several objects of a kind can change in one revision: a create charges all quotas of its namespace, and
/// objects with a TTL share leases.
pub(crate) fn shares_revisions(kind: &Kind) -> bool {
    is(kind, "", "ResourceQuota") || kind.ttl > 0
}

/// All objects of a kind in a namespace, at a view. They are decoded one at a time: a tree is many times as large as its text.
pub(crate) fn objects<'a>(
    api: &Api,
    view: &View,
    kind: &'a Kind,
    namespace: &str,
) -> Result<impl Iterator<Item = Result<Value, Status>> + use<'a>, Status> {
    let records = api.registry.all_at(view, &kind.key(namespace, ""))?;
    let parse = |record: Record| stored::parse(record.value(), record.mod_revision(), kind);
    Ok(records.into_iter().map(parse))
}

/// The top-level fields that a subresource writes. [`merging`] narrows them down.
pub(crate) fn parts(subresource: &str) -> &'static [&'static str] {
    match subresource {
        "finalize" | "ephemeralcontainers" | "resize" => &["spec"],
        "binding" => &["spec", "status"],
        _ => &["status"],
    }
}

/// Whether a write to a part of an object may create the object. Upstream allows that only for the status of a service.
pub(crate) fn may_create(kind: &Kind, subresource: &str) -> bool {
    subresource.is_empty() || is_service(kind) && subresource == "status"
}

/// Completes a new object, and adds to the transaction what is created with it.
pub(crate) fn creating(
    api: &Api,
    request: &Request,
    object: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let (kind, namespace) = (&*request.kind, &request.target.namespace);
    if kind.namespaced {
        in_namespace(api, kind, namespace, object, change)?;
    }
    if is_pod(kind) {
        pods::creating(api, namespace, object, change)?;
        quotas::limit(api, namespace, object)?;
    }
    if is_service(kind) {
        services::creating(api, object, change)?;
    }
    devices::check_admin_access(api, kind, None, object, change)?;
    if is_signing_request(kind) {
        certificates::creating(object, &request.pass.user);
    }
    protect(api, kind, object);
    holdfast_machinery::scheme::defaulting::prepare_create(kind, object);
    if definitions::is_definition(kind) {
        definitions::writing(api, object, change);
    }
    if let Some(custom) = &kind.custom {
        if custom.is_ending {
            let about = meta::about(kind, meta::text(object, "name"));
            let why = "create not allowed while custom resource definition is terminating";
            return Err(Status::forbidden(about, why));
        }
        // The client's status is gone, but the schema may have a default for it.
        if kind.has_status() {
            stored::complete(kind, object)?;
        }
    }
    if is_namespace(kind) {
        furnish(api, meta::text(object, "name"), change)?;
    }
    Ok(())
}

/// The finalizer that keeps a volume, or a claim to one, while it is in use. The keeper removes it, and so does a
/// controller manager.
pub(crate) fn protection(kind: &str) -> Option<&'static str> {
    match kind {
        "PersistentVolumeClaim" => Some("kubernetes.io/pvc-protection"),
        "PersistentVolume" => Some("kubernetes.io/pv-protection"),
        _ => None,
    }
}

fn protect(api: &Api, kind: &Kind, object: &mut Value) {
    let Some(finalizer) =
        protection(&kind.kind).filter(|_| api.has(Plugin::StorageObjectInUseProtection))
    else {
        return;
    };
    if meta::is_being_deleted(object) || meta::finalizers(object).contains(&finalizer) {
        return;
    }
    let listed = &mut object["metadata"]["finalizers"];
    match listed.as_array_mut() {
        Some(listed) => listed.push(json!(finalizer)),
        None => *listed = json!([finalizer]),
    }
}

/// A new namespace gets the service account `default`, which pods use if they name none.
fn furnish(api: &Api, namespace: &str, change: &mut Change) -> Result<(), Status> {
    let accounts = api.kind("", "v1", "serviceaccounts");
    let key = accounts.key(namespace, "default");
    if api.registry.look(&key)?.is_none() {
        let account = json!({
            "kind": "ServiceAccount",
            "apiVersion": "v1",
            "metadata": {
                "name": "default",
                "namespace": namespace,
                "uid": uuid::Uuid::new_v4().to_string(),
                "creationTimestamp": meta::timestamp(api.registry.now()),
            },
        });
        change.only_at(&key, 0);
        change.put(&key, stored::keep(accounts, &account), 0);
    }
    Ok(())
}

/// Checks that the namespace of a new object exists and is not being deleted.
fn in_namespace(
    api: &Api,
    kind: &Kind,
    namespace: &str,
    object: &Value,
    change: &mut Change,
) -> Result<(), Status> {
    let namespaces = api.kind("", "v1", "namespaces");
    let key = namespaces.key("", namespace);
    let found = api.registry.look(&key)?;
    let found = found.ok_or_else(|| Status::not_found(meta::about(namespaces, namespace)))?;
    let held = found.apart(namespaces)?.value;
    if meta::is_being_deleted(&held) || held["status"]["phase"] == "Terminating" {
        let why = format!(
            "unable to create new content in namespace {namespace} because it is being terminated"
        );
        let about = meta::about(kind, meta::text(object, "name"));
        let message = format!("namespace {namespace} is being terminated");
        return Err(Status::forbidden(about, &why).because(
            "NamespaceTerminating",
            message,
            "metadata.namespace",
        ));
    }
    change.only_at(&key, found.revision);
    Ok(())
}

/// Fills in what an update may leave out because the server wrote it, and restores what it may not change.
pub(crate) fn merging(api: &Api, kind: &Kind, old: &Value, new: &mut Value, subresource: &str) {
    if is_service(kind) && subresource.is_empty() {
        services::merging(old, new);
    }
    if is_signing_request(kind) {
        certificates::merging(old, new, subresource, api.registry.now());
    }
    if is_pod(kind) {
        pods::restrict_to_subresource(old, new, subresource);
    }
    // Only the `finalize` subresource changes the finalizers in the spec.
    if is_namespace(kind) && subresource.is_empty() {
        new["spec"] = old["spec"].clone();
    }
    protect(api, kind, new);
    if is_pod(kind) && new["status"]["qosClass"].is_null() && old["status"]["qosClass"].is_string()
    {
        new["status"]["qosClass"] = old["status"]["qosClass"].clone();
    }
    // Clients need not know what admission added.
    if is_pod(kind) && subresource.is_empty() && new["spec"].is_object() {
        for name in [
            "nodeName",
            "serviceAccount",
            "serviceAccountName",
            "priority",
            "preemptionPolicy",
        ] {
            if new["spec"][name].is_null() && !old["spec"][name].is_null() {
                new["spec"][name] = old["spec"][name].clone();
            }
        }
        pods::tolerate(api, &mut new["spec"]);
    }
}

/// Checks an update against limits and quotas, and adds to the transaction what is written or freed with it.
pub(crate) fn updating(
    api: &Api,
    request: &Request,
    old: &Value,
    new: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let kind = &*request.kind;
    if is_service(kind) {
        services::updating(api, old, new, change)?;
    }
    if definitions::is_definition(kind) {
        definitions::writing(api, new, change);
    }
    devices::check_admin_access(api, kind, Some(old), new, change)?;
    let is_resized = (is_pod(kind) && resources(old) != resources(new))
        || (is_claim(kind) && old["spec"]["resources"] != new["spec"]["resources"]);
    if is_resized && !meta::is_being_deleted(old) {
        quotas::check_limits(api, kind, new)?;
    }
    if is_service(kind) || is_pod(kind) || is_claim(kind) {
        quotas::charge(api, kind, Some(old), new, change)?;
    }
    Ok(())
}

/// The resources of a pod and of its containers.
fn resources(pod: &Value) -> Vec<&Value> {
    let lists = ["initContainers", "containers"].map(|list| &pod["spec"][list]);
    let containers = lists.into_iter().filter_map(Value::as_array).flatten();
    containers
        .chain([&pod["spec"]])
        .map(|container| &container["resources"])
        .collect()
}

/// Checks a valid new object against the limits and quotas of its namespace.
pub(crate) fn charging(
    api: &Api,
    kind: &Kind,
    object: &Value,
    change: &mut Change,
) -> Result<(), Status> {
    if !kind.namespaced {
        return Ok(());
    }
    if is_pod(kind) || is_claim(kind) {
        quotas::check_limits(api, kind, object)?;
    }
    quotas::charge(api, kind, None, object, change)
}

/// Adds to the transaction that creates an object what tells people why nothing becomes of it.
pub(crate) async fn explaining(
    api: &Api,
    kind: &Kind,
    object: &Value,
    change: &mut Change,
) -> Result<(), Status> {
    if is_pod(kind) && pods::is_stranded(api, object)? {
        pods::explain(api, object, change).await?;
    }
    Ok(())
}

/// Adds to the transaction what is freed when an object is deleted.
pub(crate) fn deleting(
    kind: &Kind,
    current: &stored::Stored,
    change: &mut Change,
) -> Result<(), Status> {
    if is_service(kind) {
        services::deleting(&current.apart(kind)?.value, change);
    }
    Ok(())
}

/// Checks whether a pod may be evicted, and adds to the transaction what counts the eviction.
pub(crate) fn evicting(api: &Api, pod: &Value, change: &mut Change) -> Result<(), Status> {
    budgets::charge(api, pod, change)
}

/// The finalizer that an object gets when its deletion begins.
pub(crate) fn finalizer_of_deletion(kind: &Kind) -> Option<&'static str> {
    definitions::is_definition(kind).then_some(CLEANUP)
}

/// Whether something must still happen before an object can be deleted.
pub(crate) fn is_held(kind: &Kind, object: &Value) -> bool {
    let waits = is_pod(kind)
        && object["metadata"]["deletionGracePeriodSeconds"]
            .as_i64()
            .unwrap_or(0)
            > 0;
    let is_full = is_namespace(kind)
        && object["spec"]["finalizers"]
            .as_array()
            .is_some_and(|list| !list.is_empty());
    waits || is_full || !meta::finalizers(object).is_empty()
}

/// Whether two versions with the same spec are the same generation. Deployments also count changes of annotations.
pub(crate) fn counts_same(kind: &Kind, old: &Value, new: &Value) -> bool {
    !is(kind, "apps", "Deployment")
        || old["metadata"]["annotations"] == new["metadata"]["annotations"]
}

/// Whether a delete without a propagation policy orphans the dependents.
pub(crate) fn orphans_by_default(kind: &Kind) -> bool {
    is_job(kind) || is(kind, "", "ReplicationController")
}

/// Fails if an object may not be deleted at all.
pub(crate) fn may_delete(kind: &Kind, object: &Value) -> Result<(), Status> {
    let name = meta::text(object, "name");
    if is_namespace(kind) && LASTING.contains(&name) {
        let about = meta::about(kind, name);
        return Err(Status::forbidden(
            about,
            "this namespace may not be deleted",
        ));
    }
    if is_namespace(kind) && meta::is_being_deleted(object) {
        let why = "The system is ensuring all content is removed from this namespace.  Upon completion, this \
                   namespace will automatically be purged by the system.";
        return Err(Status::conflict(meta::about(kind, name), why));
    }
    Ok(())
}

/// The grace period of a deletion, in seconds.
pub(crate) fn grace(kind: &Kind, object: &Value, asked: Option<i64>) -> i64 {
    if !kind.graceful {
        return 0;
    }
    let is_finished = matches!(
        object["status"]["phase"].as_str(),
        Some("Succeeded" | "Failed")
    );
    let is_scheduled = object["spec"]["nodeName"]
        .as_str()
        .is_some_and(|node| !node.is_empty());
    if !is_scheduled || is_finished {
        return 0;
    }
    let own = object["spec"]["terminationGracePeriodSeconds"]
        .as_i64()
        .unwrap_or(30);
    match asked.unwrap_or(own) {
        seconds if seconds < 0 => 1,
        seconds => seconds,
    }
}

/// Shows outside of the metadata, too, that the deletion of an object has begun.
pub(crate) fn marking(kind: &Kind, object: &mut Value) {
    if is_namespace(kind) {
        object["status"]["phase"] = json!("Terminating");
    }
}

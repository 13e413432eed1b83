//! The garbage collector: deletes objects whose owners are gone, and finalizes owners that wait for their dependents.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use holdfast_machinery::aggregation::is_remote;
use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::Method;

use super::deleter::{Deleter, Deletion};
use super::graph::{FOREGROUND, Graph, Metadata, ORPHAN, OwnerReference, PartialObject};
use super::remote;
use crate::registry::Registry;
use crate::registry::generic::delete::DeleteOptions;
use crate::registry::generic::mutation::Mutation;
use crate::storage::list::TimeSlice;
use crate::{error, meta};

/// The user of its deletes.
pub(super) const SERVICE_ACCOUNT: &str = "generic-garbage-collector";

/// Returns the resource for an `apiVersion` and `kind`. If the stored version is no longer served, any other
/// version is used. Only metadata is modified here, so no conversion webhook is needed.
pub(super) fn resource_for(
    registry: &Registry,
    api_version: &str,
    kind: &str,
) -> Option<Arc<ApiResource>> {
    let (group, version) = PartialObject::group_version(api_version);
    let resource_set = registry.resource_sets.current();
    let mut remote = resource_set.remote_resources.iter();
    if let Some(resource) = remote.find(|resource| resource.group == group && resource.kind == kind)
    {
        return Some(resource.clone());
    }
    let scheme = &resource_set.scheme;
    let other = || {
        let mut all = resource_set.keys.resources().iter();
        all.find(|item| item.group == group && item.kind == kind && item.custom.is_some())
    };
    let found = scheme.find_kind(group, version, kind).or_else(other)?;
    Some(without_conversion(found))
}

/// The state of an owner reference.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReferenceState {
    /// The owner exists.
    Solid,
    /// The owner is being deleted in the foreground, and waits for its dependents.
    Waiting,
    /// The owner is being deleted, and orphans its dependents.
    Orphaning,
    /// The owner does not exist.
    Dangling,
    /// The owner cannot be looked up: its resource is unknown, or it is namespaced and the dependent is not. Such a
    /// reference never causes a deletion.
    Unresolvable,
}

/// Returns the current metadata and resourceVersion of an object. The graph may be stale.
async fn latest(
    registry: &Registry,
    resource: &ApiResource,
    namespace: &str,
    name: &str,
) -> Result<Option<(PartialObject, String)>, Status> {
    if is_remote(resource) {
        let object = remote::call(
            registry,
            resource,
            (namespace, name),
            Method::GET,
            &Value::Null,
        )
        .await?;
        let with_version = |object| {
            Ok((
                remote::to_partial(resource, &object)?,
                meta::field(&object, "resourceVersion").to_owned(),
            ))
        };
        return object.map(with_version).transpose();
    }
    let Some(stored) = registry.storage.get(&resource.key(namespace, name))? else {
        return Ok(None);
    };
    let partial = match PartialObject::decode(&stored.encoded) {
        Some(partial) => partial,
        // kube-apiserver stored it as protobuf.
        None => remote::to_partial(resource, &stored.value(resource)?)?,
    };
    Ok(Some((partial, stored.revision.to_string())))
}

/// Returns the resource and the key of the object that an owner reference names.
fn resolve(
    registry: &Registry,
    dependent: &Metadata,
    reference: &OwnerReference,
) -> Option<(Arc<ApiResource>, String)> {
    let resource = resource_for(registry, &reference.api_version, &reference.kind)?;
    if !resource.is_stored() || resource.namespaced && dependent.namespace.is_empty() {
        return None;
    }
    let namespace = if resource.namespaced {
        &*dependent.namespace
    } else {
        ""
    };
    let key = resource.key(namespace, &reference.name);
    Some((resource, key))
}

/// Classifies the owner references of an object, in order. Each owner is read once, however often it is referenced.
async fn classify(
    registry: &Registry,
    dependent: &Metadata,
) -> Result<Vec<ReferenceState>, Status> {
    let (mut owners, mut states) = (HashMap::new(), Vec::new());
    let mut slice = TimeSlice::start();
    for reference in &dependent.owner_references {
        slice.yield_if_used().await;
        let Some((resource, key)) = resolve(registry, dependent, reference) else {
            states.push(ReferenceState::Unresolvable);
            continue;
        };
        let owner = match owners.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let namespace = if resource.namespaced {
                    &*dependent.namespace
                } else {
                    ""
                };
                let owner = latest(registry, &resource, namespace, &reference.name).await?;
                entry.insert(
                    owner.map(|(owner, _)| (owner_state(&owner.metadata), owner.metadata.uid)),
                )
            }
        };
        states.push(match owner {
            Some((state, uid)) if *uid == reference.uid => *state,
            _ => ReferenceState::Dangling,
        });
    }
    Ok(states)
}

/// Returns the state of the references to an owner.
fn owner_state(owner: &Metadata) -> ReferenceState {
    if owner.deletion_timestamp.is_some() && owner.has_finalizer(ORPHAN) {
        ReferenceState::Orphaning
    } else if owner.is_deleting_dependents() {
        ReferenceState::Waiting
    } else {
        ReferenceState::Solid
    }
}

/// Deletes an object if none of its owners keeps it. Otherwise, removes the references to owners that are gone or being
/// deleted.
pub(super) async fn attempt_to_delete(
    registry: &Registry,
    deleter: &Deleter<'_>,
    graph: &Graph,
    key: &str,
) -> Result<bool, Status> {
    let Some(known) = graph.get(key) else {
        return Ok(true);
    };
    let Some(resource) = resource_for(registry, &known.api_version, &known.kind) else {
        return Ok(true);
    };
    let Some((partial, version)) = latest(
        registry,
        &resource,
        &known.metadata.namespace,
        &known.metadata.name,
    )
    .await?
    else {
        return Ok(true);
    };
    let metadata = &partial.metadata;
    let references = classify(registry, metadata).await?;
    let keeps_alive = |reference: &ReferenceState| {
        matches!(
            reference,
            ReferenceState::Solid | ReferenceState::Unresolvable
        )
    };
    if references.is_empty()
        || references.contains(&ReferenceState::Orphaning)
        || references.iter().any(keeps_alive)
    {
        let owners = metadata.owner_references.iter().zip(&references);
        let obsolete: Vec<String> = owners
            .filter(|(_, reference)| !keeps_alive(reference))
            .map(|(owner, _)| owner.uid.clone())
            .collect();
        return remove_owner_references(registry, &resource, &partial, &obsolete).await;
    }
    if metadata.deletion_timestamp.is_some() {
        return Ok(true);
    }
    let is_awaited = references.contains(&ReferenceState::Waiting);
    let is_waiting = |(_, dependent, _): Dependent<'_>| dependent.metadata.is_deleting_dependents();
    let blocks = |owner: &OwnerReference| owner.block_owner_deletion == Some(true);
    if is_awaited
        && metadata.owner_references.iter().any(blocks)
        && (graph.dependents_of(&metadata.uid).any(is_waiting)
            || any_unindexed(registry, graph, metadata, &is_waiting).await?)
    {
        // The references may form a cycle, in which all objects would wait for each other. The update triggers this
        // check again.
        return update_object(
            registry,
            &resource,
            &metadata.namespace,
            &metadata.name,
            &unblock_owners,
        )
        .await;
    }
    let policy = if metadata.has_finalizer(ORPHAN) {
        "Orphan"
    } else if is_awaited || metadata.has_finalizer(FOREGROUND) {
        "Foreground"
    } else {
        "Background"
    };
    let delete_options = DeleteOptions {
        policy: Some(policy.to_owned()),
        uid: Some(metadata.uid.clone()),
        // The object may get a new owner in the meantime.
        resource_version: Some(version),
        ..DeleteOptions::default()
    };
    let deletion = deleter.delete(SERVICE_ACCOUNT, &resource, metadata, delete_options);
    Ok(!matches!(deletion.await?, Deletion::Pending))
}

/// The key of a dependent, the dependent, and its reference to an owner.
type Dependent<'a> = (&'a str, &'a PartialObject, &'a OwnerReference);

/// Returns whether an owner has a matching dependent among the objects whose references the graph does not keep.
async fn any_unindexed(
    registry: &Registry,
    graph: &Graph,
    owner: &Metadata,
    matches: &(dyn Fn(Dependent<'_>) -> bool + Sync),
) -> Result<bool, Status> {
    for key in graph.unindexed(&owner.namespace) {
        tokio::task::yield_now().await;
        if let Some(known) = graph.get(key)
            && let Some(resource) = resource_for(registry, &known.api_version, &known.kind)
            && let Some((object, _)) = latest(
                registry,
                &resource,
                &known.metadata.namespace,
                &known.metadata.name,
            )
            .await?
            && object
                .metadata
                .owner_references
                .iter()
                .any(|reference| reference.uid == owner.uid && matches((key, &object, reference)))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn unblock_owners(object: &mut Value) {
    for owner in meta::items_mut(&mut object["metadata"], "ownerReferences") {
        if let Some(blocks) = owner.get_mut("blockOwnerDeletion") {
            *blocks = false.into();
        }
    }
}

/// Removes the references to these owners from an object.
async fn remove_owner_references(
    registry: &Registry,
    resource: &Arc<ApiResource>,
    partial: &PartialObject,
    owners: &[String],
) -> Result<bool, Status> {
    if owners.is_empty() {
        return Ok(true);
    }
    let metadata = &partial.metadata;
    let owners: HashSet<&str> = owners.iter().map(String::as_str).collect();
    update_object(
        registry,
        resource,
        &metadata.namespace,
        &metadata.name,
        &|object| {
            let metadata = meta::metadata_mut(object);
            if let Some(list) = metadata
                .get_mut("ownerReferences")
                .and_then(Value::as_array_mut)
            {
                list.retain(|owner| !owners.contains(owner["uid"].as_str().unwrap_or_default()));
                if list.is_empty() {
                    metadata.remove("ownerReferences");
                }
            }
        },
    )
    .await
}

/// Applies an internal update to an object. Returns false on a conflict, in which case it must be retried.
pub(super) async fn update_object(
    registry: &Registry,
    resource: &Arc<ApiResource>,
    namespace: &str,
    name: &str,
    mutation: &(dyn Fn(&mut Value) + Sync),
) -> Result<bool, Status> {
    let update = async {
        if !is_remote(resource) {
            let request = registry.internal_request("update", resource, namespace, name);
            return registry
                .write(&request, Mutation::Internal(mutation))
                .await
                .map(drop);
        }
        if let Some(mut object) = remote::call(
            registry,
            resource,
            (namespace, name),
            Method::GET,
            &Value::Null,
        )
        .await?
        {
            mutation(&mut object);
            remote::call(registry, resource, (namespace, name), Method::PUT, &object).await?;
        }
        Ok(())
    };
    match Box::pin(update).await {
        Ok(()) => Ok(true),
        Err(error) if error.reason == Reason::NotFound => Ok(true),
        Err(error) if error.reason == Reason::Conflict => Ok(false),
        Err(error) => Err(error),
    }
}

/// Removes the `orphan` or `foregroundDeletion` finalizer of an owner once no dependent blocks it.
pub(super) async fn finalize_owner(
    registry: &Registry,
    graph: &Graph,
    key: &str,
) -> Result<bool, Status> {
    let Some(partial) = graph.get(key) else {
        return Ok(true);
    };
    let metadata = &partial.metadata;
    if metadata.deletion_timestamp.is_none() {
        return Ok(true);
    }
    let Some(resource) = resource_for(registry, &partial.api_version, &partial.kind) else {
        return Ok(true);
    };
    let finalizer = [ORPHAN, FOREGROUND]
        .into_iter()
        .find(|item| metadata.has_finalizer(item));
    let Some(finalizer) = finalizer else {
        return Ok(true);
    };
    // A reference that does not resolve to this owner must not block it: any user who knows the UID can write one.
    let is_blocking = |(dependent_key, dependent, reference): Dependent<'_>| {
        dependent_key != key
            && (finalizer == ORPHAN || reference.block_owner_deletion == Some(true))
            && resource_for(registry, &dependent.api_version, &dependent.kind).is_some()
            && resolve(registry, &dependent.metadata, reference)
                .is_some_and(|(_, owner_key)| owner_key == key)
    };
    if graph.dependents_of(&metadata.uid).any(is_blocking) {
        // Each dependent has its own task, and its update triggers this one again.
        return Ok(true);
    }
    if any_unindexed(registry, graph, metadata, &is_blocking).await? {
        return Ok(false);
    }
    let resource_set = registry.resource_sets.current();
    let may_be_dependent = |key: &&String| {
        let parsed = resource_set.keys.parse(key);
        parsed.resource.is_some()
            && (!resource.namespaced || parsed.namespace == metadata.namespace)
    };
    if let Some(unreadable) = graph.unreadable.iter().find(may_be_dependent) {
        return Err(error::blocks_deletion(unreadable));
    }
    // The graph may not have a remote dependent yet.
    let is_dependent = |other: &Metadata| {
        let blocks = |owner: &OwnerReference| {
            owner.uid == metadata.uid
                && (finalizer == ORPHAN || owner.block_owner_deletion == Some(true))
        };
        other.uid != metadata.uid && other.owner_references.iter().any(blocks)
    };
    if remote::any(registry, &metadata.namespace, is_dependent).await? {
        return Ok(false);
    }
    remove_finalizer(registry, &resource, metadata, finalizer).await
}

/// Removes a finalizer from an object.
pub(super) async fn remove_finalizer(
    registry: &Registry,
    resource: &Arc<ApiResource>,
    metadata: &Metadata,
    finalizer: &str,
) -> Result<bool, Status> {
    update_object(
        registry,
        resource,
        &metadata.namespace,
        &metadata.name,
        &|object| {
            // The object may have been deleted and recreated.
            if meta::field(object, "uid") != metadata.uid {
                return;
            }
            let metadata = meta::metadata_mut(object);
            if let Some(list) = metadata.get_mut("finalizers").and_then(Value::as_array_mut) {
                list.retain(|item| item != finalizer);
                if list.is_empty() {
                    metadata.remove("finalizers");
                }
            }
        },
    )
    .await
}

//! Deletes objects whose owners are gone, and owners that waited for the objects they own.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use holdfast_machinery::apiextensions::in_place;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;

use super::graph::{FOREGROUND, Graph, Head, Metadata, ORPHAN, Owner};
use crate::resource::objects::stored::Stored;
use crate::resource::write::{Deletion, Edit};
use crate::resource::{Api, meta};

/// The kind of a head, if it is served. Objects may be stored in a version that is served no more: then another one will do.
/// Only metadata is changed here, so nothing has to wait for webhooks.
pub(super) fn kind_of(api: &Api, api_version: &str, kind: &str) -> Option<Arc<Kind>> {
    let (group, version) = Head::group_version(api_version);
    let kinds = &api.live.now().kinds;
    let other = || {
        let mut all = kinds.all().iter();
        all.find(|one| one.group == group && one.kind == kind && one.custom.is_some())
    };
    let found = kinds.named(group, version, kind).or_else(other)?;
    Some(in_place(found))
}

/// What an owner reference means for its dependent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reference {
    /// The owner exists.
    Solid,
    /// The owner is being deleted in the foreground, and waits for its dependents.
    Waiting,
    /// The owner is being deleted, and its dependents are to stay.
    Orphaning,
    /// The owner does not exist.
    Dangling,
    /// The owner cannot be looked up: its kind is not served, or it is namespaced and the dependent is not. Such a
    /// reference never causes a deletion.
    Unresolvable,
}

/// The metadata and the revision of an object, as the store has it now. The graph may be older.
fn latest(api: &Api, key: &str) -> Result<Option<(Head, i64)>, Status> {
    let Some(stored) = api.registry.look(key)? else {
        return Ok(None);
    };
    let unreadable = || {
        Status::new(
            Reason::InternalError,
            format!("the metadata of {key} cannot be read"),
        )
    };
    let head = Head::read(&stored.bytes).ok_or_else(unreadable)?;
    Ok(Some((head, stored.revision)))
}

/// The kind and the key of the object that an owner reference names.
fn resolve(api: &Api, dependent: &Metadata, reference: &Owner) -> Option<(Arc<Kind>, String)> {
    let kind = kind_of(api, &reference.api_version, &reference.kind)?;
    if !kind.is_stored() || kind.namespaced && dependent.namespace.is_empty() {
        return None;
    }
    let namespace = if kind.namespaced {
        &*dependent.namespace
    } else {
        ""
    };
    let key = kind.key(namespace, &reference.name);
    Some((kind, key))
}

/// Classifies the owner references of an object, in their order. Each owner is read once, however often it is named.
fn classify(api: &Api, dependent: &Metadata) -> Result<Vec<Reference>, Status> {
    let mut owners: HashMap<String, Option<(String, Reference)>> = HashMap::new();
    let classify_one = |reference: &Owner| {
        let Some((kind, key)) = resolve(api, dependent, reference) else {
            return Ok(Reference::Unresolvable);
        };
        let owner = match owners.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let owner = api.registry.look(entry.key())?;
                entry.insert(owner.map(|owner| identify(&owner, &kind)).transpose()?)
            }
        };
        Ok(match owner {
            Some((uid, class)) if *uid == reference.uid => *class,
            _ => Reference::Dangling,
        })
    };
    dependent
        .owner_references
        .iter()
        .map(classify_one)
        .collect()
}

/// The uid of an owner, and the class of references to it.
fn identify(owner: &Stored, kind: &Kind) -> Result<(String, Reference), Status> {
    if let Some(Head { metadata, .. }) = Head::read(&owner.bytes) {
        let class = if metadata.deletion_timestamp.is_some() && metadata.has_finalizer(ORPHAN) {
            Reference::Orphaning
        } else if metadata.is_deleting_dependents() {
            Reference::Waiting
        } else {
            Reference::Solid
        };
        return Ok((metadata.uid, class));
    }
    // kube-apiserver has stored it as protobuf.
    let owner = owner.value(kind)?;
    Ok((meta::text(&owner, "uid").to_owned(), Reference::Solid))
}

/// Deletes an object if none of its owners keeps it. Otherwise, removes the references to owners that are gone or being deleted.
pub(super) async fn check(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some((head, revision)) = latest(api, key)? else {
        return Ok(true);
    };
    let Some(kind) = kind_of(api, &head.api_version, &head.kind) else {
        return Ok(true);
    };
    let metadata = &head.metadata;
    let references = classify(api, metadata)?;
    let keeps =
        |reference: &Reference| matches!(reference, Reference::Solid | Reference::Unresolvable);
    if references.is_empty()
        || references.contains(&Reference::Orphaning)
        || references.iter().any(keeps)
    {
        let owners = metadata.owner_references.iter().zip(&references);
        let obsolete: Vec<String> = owners
            .filter(|(_, reference)| !keeps(reference))
            .map(|(owner, _)| owner.uid.clone())
            .collect();
        return disown(api, &kind, &head, &obsolete).await;
    }
    if metadata.deletion_timestamp.is_some() {
        return Ok(true);
    }
    let is_awaited = references.contains(&Reference::Waiting);
    let mut dependents = graph.owned_by(&metadata.uid);
    let blocks = |owner: &Owner| owner.block_owner_deletion == Some(true);
    if is_awaited
        && metadata.owner_references.iter().any(blocks)
        && dependents.any(|(_, dependent, _)| dependent.metadata.is_deleting_dependents())
    {
        // The references may form a cycle, in which all would wait for each other. The update triggers this check again.
        return change(
            api,
            &kind,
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
    let deletion = Deletion {
        policy: Some(policy.to_owned()),
        uid: Some(metadata.uid.clone()),
        // The object may get a new owner meanwhile.
        version: Some(revision.to_string()),
        ..Deletion::default()
    };
    let deleted = api.delete_own(&kind, &metadata.namespace, &metadata.name, &deletion);
    match deleted.await {
        Ok(_) => Ok(true),
        Err(error) if error.reason == Reason::NotFound => Ok(true),
        Err(error) if error.reason == Reason::Conflict => Ok(false),
        Err(error) => Err(error),
    }
}

fn unblock_owners(object: &mut Value) {
    for owner in meta::items_mut(&mut object["metadata"], "ownerReferences") {
        if let Some(blocks) = owner.get_mut("blockOwnerDeletion") {
            *blocks = false.into();
        }
    }
}

/// Takes owners out of an object's list.
async fn disown(
    api: &Api,
    kind: &Arc<Kind>,
    head: &Head,
    owners: &[String],
) -> Result<bool, Status> {
    if owners.is_empty() {
        return Ok(true);
    }
    let metadata = &head.metadata;
    let owners: HashSet<&str> = owners.iter().map(String::as_str).collect();
    change(api, kind, &metadata.namespace, &metadata.name, &|object| {
        let metadata = meta::of(object);
        if let Some(list) = metadata
            .get_mut("ownerReferences")
            .and_then(Value::as_array_mut)
        {
            list.retain(|owner| !owners.contains(owner["uid"].as_str().unwrap_or_default()));
            if list.is_empty() {
                metadata.remove("ownerReferences");
            }
        }
    })
    .await
}

/// Changes an object. False if somebody else changed it at the same time, so that it must be tried again.
pub(super) async fn change(
    api: &Api,
    kind: &Arc<Kind>,
    namespace: &str,
    name: &str,
    edit: &(dyn Fn(&mut Value) + Sync),
) -> Result<bool, Status> {
    match api
        .write(&api.own("update", kind, namespace, name), Edit::Tend(edit))
        .await
    {
        Ok(_) => Ok(true),
        Err(error) if error.reason == Reason::NotFound => Ok(true),
        Err(error) if error.reason == Reason::Conflict => Ok(false),
        Err(error) => Err(error),
    }
}

/// Lets an owner go that waits for the objects it owns, once they are gone or do not need it any more.
pub(super) async fn finish(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    let metadata = &head.metadata;
    if metadata.deletion_timestamp.is_none() {
        return Ok(true);
    }
    let Some(kind) = kind_of(api, &head.api_version, &head.kind) else {
        return Ok(true);
    };
    let finalizer = [ORPHAN, FOREGROUND]
        .into_iter()
        .find(|one| metadata.has_finalizer(one));
    let Some(finalizer) = finalizer else {
        return Ok(true);
    };
    // A reference that does not resolve to this owner must not hold it: anybody who knows the uid can write one.
    let holds = |(dependent_key, dependent, reference): (&str, &Head, &Owner)| {
        dependent_key != key
            && (finalizer == ORPHAN || reference.block_owner_deletion == Some(true))
            && kind_of(api, &dependent.api_version, &dependent.kind).is_some()
            && resolve(api, &dependent.metadata, reference)
                .is_some_and(|(_, owner_key)| owner_key == key)
    };
    if graph.owned_by(&metadata.uid).any(holds) {
        // Each dependent has a task of its own, and its change starts this one again.
        return Ok(true);
    }
    unhold(api, &kind, metadata, finalizer).await
}

/// Removes a finalizer of an object.
pub(super) async fn unhold(
    api: &Api,
    kind: &Arc<Kind>,
    metadata: &Metadata,
    finalizer: &str,
) -> Result<bool, Status> {
    change(api, kind, &metadata.namespace, &metadata.name, &|object| {
        // Another object may have the name by now.
        if meta::text(object, "uid") != metadata.uid {
            return;
        }
        let metadata = meta::of(object);
        if let Some(list) = metadata.get_mut("finalizers").and_then(Value::as_array_mut) {
            list.retain(|one| one != finalizer);
            if list.is_empty() {
                metadata.remove("finalizers");
            }
        }
    })
    .await
}

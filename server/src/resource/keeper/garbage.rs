//! Deletes objects whose owners are gone, and owners that waited for the objects they own.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use machinery::custom::in_place;
use machinery::json::Value;
use machinery::kind::Kind;
use machinery::status::{Reason, Status};

use super::graph::{FOREGROUND, Graph, Head, Metadata, ORPHAN, Owner};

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

/// The owners of an object, as the store has them now. Each is read once, however often it is named.
struct Owners<'a> {
    api: &'a Api,
    owned: &'a Head,
    /// The uids of the owners that were read, by key. `None` if there is no object.
    uids: HashMap<String, Option<String>>,
}

impl<'a> Owners<'a> {
    fn of(api: &'a Api, owned: &'a Head) -> Self {
        Self {
            api,
            owned,
            uids: HashMap::new(),
        }
    }

    /// Whether an owner exists. `None` if its kind is not served, so that nobody knows.
    fn has(&mut self, owner: &Owner) -> Result<Option<bool>, Status> {
        let Some(kind) = kind_of(self.api, &owner.api_version, &owner.kind) else {
            return Ok(None);
        };
        let namespace = if kind.namespaced {
            self.owned.metadata.namespace.as_str()
        } else {
            ""
        };
        let key = kind.key(namespace, &owner.name);
        if !self.uids.contains_key(&key) {
            let found = self.api.registry.look(&key)?;
            let found = found.map(|found| found.value(&kind)).transpose()?;
            let uid = found.map(|object| meta::text(&object, "uid").to_owned());
            self.uids.insert(key.clone(), uid);
        }
        let uid = self.uids.get(&key).and_then(Option::as_ref);
        Ok(Some(uid == Some(&owner.uid)))
    }
}

/// Whether an owner is being deleted, but waits until the objects that it owns are gone.
fn waits(graph: &Graph, owner: &Owner) -> bool {
    graph.of_uid(&owner.uid).is_some_and(|owner| {
        let metadata = &owner.metadata;
        metadata.deletion_timestamp.is_some()
            && metadata.finalizers.iter().any(|one| one == FOREGROUND)
    })
}

/// Whether an object has an owner that exists and will stay.
fn is_kept(api: &Api, graph: &Graph, owned: &Head) -> Result<bool, Status> {
    let mut owners = Owners::of(api, owned);
    for owner in &owned.metadata.owner_references {
        if !waits(graph, owner) && owners.has(owner)? != Some(false) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes an object if none of its owners exists. Otherwise, removes missing owners from its list.
pub(super) async fn check(api: &Api, graph: &Graph, key: &str) -> Result<bool, Status> {
    let Some(head) = graph.head(key) else {
        return Ok(true);
    };
    let mut gone = Vec::new();
    let mut has_owner = false;
    let mut only_waiting = true;
    let mut owners = Owners::of(api, head);
    for owner in &head.metadata.owner_references {
        match owners.has(owner)? {
            Some(false) => gone.push(owner.uid.clone()),
            _ => {
                has_owner = true;
                let blocks = owner.block_owner_deletion == Some(true);
                only_waiting &= blocks && waits(graph, owner);
            }
        }
    }
    let Some(kind) = kind_of(api, &head.api_version, &head.kind) else {
        return Ok(true);
    };
    let policy = if !has_owner && !gone.is_empty() {
        "Background"
    } else if has_owner && only_waiting {
        "Foreground"
    } else {
        return disown(api, &kind, head, &gone).await;
    };
    delete(api, &kind, head, policy).await
}

async fn delete(api: &Api, kind: &Arc<Kind>, head: &Head, policy: &str) -> Result<bool, Status> {
    let metadata = &head.metadata;
    let deletion = Deletion {
        policy: Some(policy.to_owned()),
        uid: Some(metadata.uid.clone()),
        ..Deletion::default()
    };

    let deleted = api
        .delete_own(kind, &metadata.namespace, &metadata.name, &deletion)
        .await;
    match deleted {
        Ok(_) => Ok(true),
        Err(gone) if gone.reason == Reason::NotFound => Ok(true),
        // Another object has its name now, or its kind has another definition. The next look at the graph decides.
        Err(error) if error.reason == Reason::Conflict => Ok(false),
        Err(error) => Err(error),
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
    let waits_for = |finalizer: &str| metadata.finalizers.iter().any(|one| one == finalizer);
    let finalizer = if waits_for(ORPHAN) {
        let mut all_done = true;
        for (_, owned, _) in graph.owned_by(&metadata.uid) {
            let Some(kind) = kind_of(api, &owned.api_version, &owned.kind) else {
                continue;
            };
            all_done &= disown(api, &kind, owned, std::slice::from_ref(&metadata.uid)).await?;
        }
        if !all_done {
            return Ok(false);
        }
        ORPHAN
    } else if waits_for(FOREGROUND) {
        let mut is_blocked = false;
        for (_, owned, owner) in graph.owned_by(&metadata.uid) {
            let Some(kind) = kind_of(api, &owned.api_version, &owned.kind) else {
                continue;
            };
            if is_kept(api, graph, owned)? {
                // Another owner keeps it: take this owner out of its list. That event starts this task again.
                if !disown(api, &kind, owned, std::slice::from_ref(&metadata.uid)).await? {
                    return Ok(false);
                }
                is_blocked = true;
                continue;
            }
            is_blocked |= owner.block_owner_deletion == Some(true);
            if owned.metadata.deletion_timestamp.is_none() {
                delete(api, &kind, owned, "Foreground").await?;
            }
        }
        if is_blocked {
            // When a blocking object is deleted, the event starts this task again.
            return Ok(true);
        }
        FOREGROUND
    } else {
        return Ok(true);
    };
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

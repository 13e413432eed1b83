//! The graph of objects and their owners, and the tasks that follow from a change. This module only computes.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use holdfast_machinery::json::Value;
use serde::Deserialize;

use crate::resource::objects::stored;
use crate::resource::strategy;

/// The finalizers that this server removes itself.
pub(super) const ORPHAN: &str = "orphan";
pub(super) const FOREGROUND: &str = "foregroundDeletion";

/// What the graph knows of an object.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Head {
    pub(super) kind: String,
    pub(super) api_version: String,
    pub(super) metadata: Metadata,
    /// Whether this is a quota whose status does not match its limits yet.
    #[serde(skip)]
    pub(super) is_uncounted: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) deletion_timestamp: Option<String>,
    pub(super) finalizers: Vec<String>,
    pub(super) owner_references: Vec<Owner>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Owner {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) block_owner_deletion: Option<bool>,
}

impl Metadata {
    pub(super) fn has_finalizer(&self, finalizer: &str) -> bool {
        self.finalizers.iter().any(|one| one == finalizer)
    }

    /// Whether the object is being deleted in the foreground, and waits for its dependents.
    pub(super) fn is_deleting_dependents(&self) -> bool {
        self.deletion_timestamp.is_some() && self.has_finalizer(FOREGROUND)
    }
}

impl Head {
    /// Reads the value of a key. `None` if it is not an object.
    pub(super) fn read(value: &[u8]) -> Option<Self> {
        let mut head = match stored::head(value) {
            Some((kind, api_version, metadata)) => Self {
                kind: kind.to_owned(),
                api_version: api_version.to_owned(),
                metadata,
                is_uncounted: false,
            },
            None => serde_json::from_slice(value).ok()?,
        };
        if head.is_quota() {
            let quota: Value = serde_json::from_slice(value).ok()?;
            let hard = &quota["spec"]["hard"];
            head.is_uncounted = *hard != quota["status"]["hard"]
                || hard.is_object() && quota["status"]["used"].is_null();
        }
        (!head.kind.is_empty()).then_some(head)
    }

    /// Splits an apiVersion into group and version.
    pub(super) fn group_version(api_version: &str) -> (&str, &str) {
        api_version.split_once('/').unwrap_or(("", api_version))
    }

    fn is_being_deleted(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    fn has_work(&self) -> bool {
        let finalizers = &self.metadata.finalizers;
        self.is_being_deleted()
            && finalizers
                .iter()
                .any(|one| one == ORPHAN || one == FOREGROUND)
    }

    /// Whether this is a volume, or a claim to one, that is to be deleted once nothing uses it.
    fn is_protected(&self) -> bool {
        let finalizers = &self.metadata.finalizers;
        self.is_being_deleted()
            && strategy::protection(&self.kind)
                .is_some_and(|protection| finalizers.iter().any(|one| one == protection))
    }

    fn is_quota(&self) -> bool {
        self.kind == "ResourceQuota" && self.api_version == "v1"
    }

    fn is_definition(&self) -> bool {
        self.kind == "CustomResourceDefinition"
            && self.api_version.starts_with("apiextensions.k8s.io/")
    }

    /// The name of a definition is `<plural>.<group>`.
    fn group_of_definition(&self) -> &str {
        let name = &self.metadata.name;
        name.split_once('.').map_or("", |(_, group)| group)
    }

    fn is_namespace(&self) -> bool {
        self.kind == "Namespace" && self.api_version == "v1"
    }
}

/// Something to check, by the key of the object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    /// A definition of a custom kind, which may get names, or whose objects must be deleted.
    Definition(String),
    /// A namespace that needs its objects, or that is being deleted.
    Namespace(String),
    /// An object with owners: does one of them exist?
    Owned(String),
    /// An object that waits for what it owns.
    Owner(String),
    /// A volume, or a claim to one, that waits until nothing uses it.
    Protected(String),
    /// A quota that may have to be counted again, because something in its namespace is gone or no longer counts.
    Quota(String),
    /// A cluster role has changed, and others may be made of it.
    Roles,
}

impl Task {
    /// The key of its object.
    pub(super) fn key(&self) -> Option<&str> {
        match self {
            Task::Definition(key)
            | Task::Namespace(key)
            | Task::Owned(key)
            | Task::Owner(key)
            | Task::Protected(key)
            | Task::Quota(key) => Some(key),
            Task::Roles => None,
        }
    }
}

/// The keys of dependents, by a hash of their owner's uid. An object can name thousands of owners, so an entry is small.
#[derive(Debug, Default)]
struct Dependents {
    entries: BTreeSet<(u64, Arc<str>)>,
    hasher: RandomState,
}

impl Dependents {
    fn insert(&mut self, key: &str, owners: &[Owner]) {
        let key: Arc<str> = key.into();
        for owner in owners {
            self.entries
                .insert((self.hasher.hash_one(&*owner.uid), key.clone()));
        }
    }

    fn remove(&mut self, key: &str, owners: &[Owner]) {
        let key: Arc<str> = key.into();
        for owner in owners {
            self.entries
                .remove(&(self.hasher.hash_one(&*owner.uid), key.clone()));
        }
    }

    /// The dependents of an owner, and perhaps of another one whose uid has the same hash.
    fn of(&self, uid: &str) -> impl Iterator<Item = &str> + use<'_> {
        let hash = self.hasher.hash_one(uid);
        let entries = self.entries.range((hash, Arc::default())..);
        entries
            .take_while(move |(other, _)| *other == hash)
            .map(|(_, key)| &**key)
    }
}

/// All objects.
#[derive(Debug, Default)]
pub(super) struct Graph {
    heads: HashMap<String, Head>,
    /// Keys by uid.
    keys: HashMap<String, String>,
    dependents: Dependents,
    /// Keys of the quotas of a namespace.
    quotas: HashMap<String, BTreeSet<String>>,
}

impl Graph {
    pub(super) fn head(&self, key: &str) -> Option<&Head> {
        self.heads.get(key)
    }

    /// The objects that an owner has, each with the entry that names the owner.
    pub(super) fn owned_by<'a>(
        &'a self,
        uid: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Head, &'a Owner)> {
        self.dependents.of(uid).filter_map(move |key| {
            let head = self.heads.get(key)?;
            let owners = &head.metadata.owner_references;
            let owner = owners.iter().find(|owner| owner.uid == uid)?;
            Some((key, head, owner))
        })
    }

    /// The objects in a namespace, with their keys.
    pub(super) fn in_namespace<'a>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Head)> {
        let heads = self.heads.iter();
        heads
            .filter(move |(_, head)| head.metadata.namespace == namespace)
            .map(|(key, head)| (key.as_str(), head))
    }

    /// Adds an object, or takes over its changes.
    pub(super) fn put(&mut self, key: &str, head: Head, tasks: &mut BTreeSet<Task>) {
        look_at_roles(key, tasks);
        // A finished pod no longer counts in quotas, but its metadata does not say that it has finished.
        if head.kind == "Pod" && self.heads.contains_key(key) {
            self.look_at_quotas(&head.metadata.namespace, tasks);
        }
        if self.heads.get(key) == Some(&head) {
            return;
        }
        let metadata = &head.metadata;
        if self
            .heads
            .get(key)
            .is_some_and(|old| old.metadata.uid != metadata.uid)
        {
            self.remove(key, tasks);
        }
        let old = self.heads.get(key);
        let old_owners = old.map_or(&[][..], |old| &old.metadata.owner_references);
        if old_owners != metadata.owner_references {
            // A former owner may have waited for this object.
            let keys = old_owners
                .iter()
                .filter_map(|owner| self.keys.get(&owner.uid));
            tasks.extend(keys.map(|key| Task::Owner(key.clone())));
            self.dependents.remove(key, old_owners);
            self.dependents.insert(key, &metadata.owner_references);
        }
        if !metadata.owner_references.is_empty() {
            tasks.insert(Task::Owned(key.to_owned()));
        }
        if head.has_work() {
            tasks.insert(Task::Owner(key.to_owned()));
            if old
                .is_none_or(|old| !old.has_work() || old.metadata.finalizers != metadata.finalizers)
            {
                tasks.extend(
                    self.dependents
                        .of(&metadata.uid)
                        .map(|key| Task::Owned(key.to_owned())),
                );
            }
        }
        if head.is_protected() {
            tasks.insert(Task::Protected(key.to_owned()));
        }
        if head.is_namespace() {
            tasks.insert(Task::Namespace(key.to_owned()));
        }
        if head.is_definition() {
            tasks.insert(Task::Definition(key.to_owned()));
        }
        if head.is_quota() {
            let quotas = self.quotas.entry(metadata.namespace.clone());
            if quotas.or_default().insert(key.to_owned()) || head.is_uncounted {
                tasks.insert(Task::Quota(key.to_owned()));
            }
        }
        self.keys.insert(metadata.uid.clone(), key.to_owned());
        self.heads.insert(key.to_owned(), head);
    }

    fn look_at_quotas(&self, namespace: &str, tasks: &mut BTreeSet<Task>) {
        let quotas = self.quotas.get(namespace).into_iter().flatten();
        tasks.extend(quotas.map(|key| Task::Quota(key.clone())));
    }

    /// Removes an object that was deleted.
    pub(super) fn remove(&mut self, key: &str, tasks: &mut BTreeSet<Task>) {
        look_at_roles(key, tasks);
        let Some(head) = self.heads.remove(key) else {
            return;
        };
        if head.is_quota() {
            forget(&mut self.quotas, &head.metadata.namespace, key);
        }
        if head.is_definition() {
            // Its names are free: others of the group may have waited for them.
            let group = head.group_of_definition();
            let others = self
                .heads
                .iter()
                .filter(|(_, other)| other.is_definition() && other.group_of_definition() == group);
            tasks.extend(others.map(|(key, _)| Task::Definition(key.clone())));
        }
        let metadata = head.metadata;
        self.look_at_quotas(&metadata.namespace, tasks);
        self.keys.remove(&metadata.uid);
        self.dependents.remove(key, &metadata.owner_references);
        for owner in &metadata.owner_references {
            if let Some(key) = self.keys.get(&owner.uid) {
                tasks.insert(Task::Owner(key.clone()));
            }
        }
        for owned in self.dependents.of(&metadata.uid) {
            tasks.insert(Task::Owned(owned.to_owned()));
        }
        if !metadata.namespace.is_empty() {
            let namespace = format!("/registry/namespaces/{}", metadata.namespace);
            if self
                .heads
                .get(&namespace)
                .is_some_and(Head::is_being_deleted)
            {
                tasks.insert(Task::Namespace(namespace));
            }
        }
    }
}

fn look_at_roles(key: &str, tasks: &mut BTreeSet<Task>) {
    if key.starts_with("/registry/clusterroles/") {
        tasks.insert(Task::Roles);
    }
}

/// Removes a key from a set, and removes the set once it is empty.
fn forget(sets: &mut HashMap<String, BTreeSet<String>>, of: &str, key: &str) {
    if let Some(keys) = sets.get_mut(of) {
        keys.remove(key);
        if keys.is_empty() {
            sets.remove(of);
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;

    use super::*;

    fn head(uid: &str, owners: &[&str]) -> Head {
        let owners: Vec<_> = owners
            .iter()
            .map(|uid| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": uid, "uid": uid}))
            .collect();
        let object = json!({
            "kind": "ConfigMap", "apiVersion": "v1",
            "metadata": {"name": uid, "namespace": "a", "uid": uid, "ownerReferences": owners},
        });
        Head::read(object.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn dependents_are_checked_when_their_owner_is_deleted() {
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("o", head("o", &[]), &mut tasks);
        assert!(tasks.is_empty());
        graph.put("d", head("d", &["o"]), &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Owned("d".into())]));
        tasks.clear();
        graph.put("d", head("d", &["o"]), &mut tasks);
        assert!(tasks.is_empty(), "nothing changed");
        assert_eq!(graph.owned_by("o").count(), 1);
        graph.remove("o", &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Owned("d".into())]));
        assert!(!graph.keys.contains_key("o"));
    }

    #[test]
    fn an_owner_is_checked_when_its_dependent_is_deleted() {
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("o", head("o", &[]), &mut tasks);
        graph.put("d", head("d", &["o"]), &mut tasks);
        tasks.clear();
        graph.remove("d", &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Owner("o".into())]));
        assert_eq!(graph.owned_by("o").count(), 0);
    }

    #[test]
    fn a_quota_is_recounted_after_its_change_and_after_a_deletion_in_its_namespace() {
        let quota = |status: Value| {
            let object = json!({
                "kind": "ResourceQuota", "apiVersion": "v1",
                "metadata": {"name": "q", "namespace": "a", "uid": "q"},
                "spec": {"hard": {"configmaps": "1"}}, "status": status,
            });
            Head::read(object.to_string().as_bytes()).unwrap()
        };
        let counted = || quota(json!({"hard": {"configmaps": "1"}, "used": {"configmaps": "1"}}));
        let task = BTreeSet::from([Task::Quota("q".into())]);
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("q", quota(json!({})), &mut tasks);
        assert_eq!(std::mem::take(&mut tasks), task);
        graph.put("q", counted(), &mut tasks);
        graph.put("o", head("o", &[]), &mut tasks);
        assert!(tasks.is_empty());
        graph.remove("o", &mut tasks);
        assert_eq!(std::mem::take(&mut tasks), task);
        graph.remove("q", &mut tasks);
        assert!(tasks.is_empty() && graph.quotas.is_empty());
    }
}

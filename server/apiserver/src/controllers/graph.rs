//! The graph of objects and their owners, and the tasks that a change triggers. This module does no I/O.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use holdfast_machinery::apiextensions::crd::CLEANUP_FINALIZER;
use holdfast_machinery::json::Value;
use serde::Deserialize;

use crate::admission::plugin::storageobjectinuseprotection::protection_finalizer;
use crate::storage::codec::Encoded;
use crate::storage::{codec, keys};

/// The finalizers of the garbage collector.
pub(super) const ORPHAN: &str = "orphan";
pub(super) const FOREGROUND: &str = "foregroundDeletion";

/// How much memory the finalizers and the owner references of one object may take in the graph.
const MAX_FINALIZER_BYTES: usize = 512;
const MAX_OWNER_BYTES: usize = 2048;

/// The part of an object that the graph keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartialObject {
    pub(super) kind: String,
    pub(super) api_version: String,
    pub(super) metadata: Metadata,
    /// Whether this is a ResourceQuota whose status does not match its spec yet.
    pub(super) needs_recount: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) uid: String,
    pub(super) deletion_timestamp: Option<String>,
    pub(super) finalizers: Vec<String>,
    pub(super) owner_references: Vec<OwnerReference>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct OwnerReference {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) block_owner_deletion: Option<bool>,
}

impl Metadata {
    pub(super) fn has_finalizer(&self, finalizer: &str) -> bool {
        self.finalizers.iter().any(|item| item == finalizer)
    }

    /// Returns whether the object is being deleted in the foreground, and waits for its dependents.
    pub(super) fn is_deleting_dependents(&self) -> bool {
        self.deletion_timestamp.is_some() && self.has_finalizer(FOREGROUND)
    }
}

impl PartialObject {
    /// Decodes a stored value. Returns `None` if it is not an object.
    pub(super) fn decode(value: &Encoded) -> Option<Self> {
        let (kind, api_version, metadata) = codec::decode_metadata(value)?;
        let mut partial = Self {
            kind,
            api_version,
            metadata,
            needs_recount: false,
        };
        if partial.is_quota() {
            let quota: Value = codec::decode_json(value).ok()?;
            let hard = &quota["spec"]["hard"];
            partial.needs_recount = *hard != quota["status"]["hard"]
                || hard.is_object() && quota["status"]["used"].is_null();
        }
        (!partial.kind.is_empty()).then_some(partial)
    }

    /// Bounds its size. Drops the last of many finalizers, except those of the built-in controllers. Drops all owner
    /// references if there are many, and then returns false.
    pub(super) fn shrink(&mut self) -> bool {
        let Metadata {
            finalizers,
            owner_references,
            ..
        } = &mut self.metadata;
        let mut builtin = [
            Some(ORPHAN),
            Some(FOREGROUND),
            Some(CLEANUP_FINALIZER),
            protection_finalizer(&self.kind),
        ];
        let mut bytes = 0;
        finalizers.retain(|finalizer| {
            let fits = bytes < MAX_FINALIZER_BYTES;
            bytes += size_of::<String>() + finalizer.len();
            builtin
                .iter_mut()
                .any(|name| name.take_if(|name| name == finalizer).is_some())
                || fits
        });
        finalizers.shrink_to_fit();
        let size = |owner: &OwnerReference| {
            size_of_val(owner)
                + owner.api_version.len()
                + owner.kind.len()
                + owner.name.len()
                + owner.uid.len()
        };
        let fits = owner_references.iter().map(size).sum::<usize>() <= MAX_OWNER_BYTES;
        if !fits {
            owner_references.clear();
        }
        owner_references.shrink_to_fit();
        fits
    }

    /// Splits an apiVersion into group and version.
    pub(super) fn group_version(api_version: &str) -> (&str, &str) {
        api_version.split_once('/').unwrap_or(("", api_version))
    }

    fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    fn has_gc_finalizer(&self) -> bool {
        let finalizers = &self.metadata.finalizers;
        self.is_terminating()
            && finalizers
                .iter()
                .any(|item| item == ORPHAN || item == FOREGROUND)
    }

    /// Returns whether this is a terminating volume or claim that still has its protection finalizer.
    fn is_protected(&self) -> bool {
        let finalizers = &self.metadata.finalizers;
        self.is_terminating()
            && protection_finalizer(&self.kind)
                .is_some_and(|protection| finalizers.iter().any(|item| item == protection))
    }

    fn is_quota(&self) -> bool {
        self.kind == "ResourceQuota" && self.api_version == "v1"
    }

    fn is_crd(&self) -> bool {
        self.kind == "CustomResourceDefinition"
            && self.api_version.starts_with("apiextensions.k8s.io/")
    }

    /// Returns the group of a CRD, whose name is `<plural>.<group>`.
    fn crd_group(&self) -> &str {
        let name = &self.metadata.name;
        name.split_once('.').map_or("", |(_, group)| group)
    }

    fn is_namespace(&self) -> bool {
        self.kind == "Namespace" && self.api_version == "v1"
    }
}

/// A work item, with the key of its object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    /// A CRD whose names may be accepted, or whose objects must be deleted.
    Crd(String),
    /// A namespace that needs its default service account, or that is terminating.
    Namespace(String),
    /// A dependent whose owners must be checked.
    Dependent(String),
    /// An owner that waits for its dependents.
    Owner(String),
    /// A volume or claim that waits until it is no longer in use.
    Protected(String),
    /// A ResourceQuota whose usage may have decreased.
    Quota(String),
    /// A ClusterRole has changed, and others may aggregate it.
    RoleAggregation,
}

impl Task {
    /// Returns the key of the task's object.
    pub(super) fn key(&self) -> Option<&str> {
        match self {
            Task::Crd(key)
            | Task::Namespace(key)
            | Task::Dependent(key)
            | Task::Owner(key)
            | Task::Protected(key)
            | Task::Quota(key) => Some(key),
            Task::RoleAggregation => None,
        }
    }
}

/// The keys of dependents, by a hash of their owner's UID.
#[derive(Debug, Default)]
struct Dependents {
    entries: BTreeSet<(u64, Arc<str>)>,
    hasher: RandomState,
}

impl Dependents {
    fn insert(&mut self, key: &str, owners: &[OwnerReference]) {
        let key: Arc<str> = key.into();
        for owner in owners {
            self.entries
                .insert((self.hasher.hash_one(&*owner.uid), key.clone()));
        }
    }

    fn remove(&mut self, key: &str, owners: &[OwnerReference]) {
        let key: Arc<str> = key.into();
        for owner in owners {
            self.entries
                .remove(&(self.hasher.hash_one(&*owner.uid), key.clone()));
        }
    }

    /// Returns the dependents of an owner, and those of any owner whose UID has the same hash.
    fn get(&self, uid: &str) -> impl Iterator<Item = &str> + use<'_> {
        let hash = self.hasher.hash_one(uid);
        let entries = self.entries.range((hash, Arc::default())..);
        entries
            .take_while(move |(other, _)| *other == hash)
            .map(|(_, key)| &**key)
    }
}

/// The metadata of all objects.
#[derive(Debug, Default)]
pub(super) struct Graph {
    objects: HashMap<String, PartialObject>,
    /// Keys by UID.
    keys: HashMap<String, String>,
    dependents: Dependents,
    /// By namespace, the keys of the objects with too many owners to keep. Those are read when they are needed.
    unindexed: HashMap<String, BTreeSet<String>>,
    namespaces_with_deletions: BTreeSet<String>,
    /// The keys of the ResourceQuotas of each namespace.
    quotas: HashMap<String, BTreeSet<String>>,
    /// The keys of the objects that cannot be decoded, so that their owners are unknown.
    pub(super) unreadable: BTreeSet<String>,
}

impl Graph {
    pub(super) fn get(&self, key: &str) -> Option<&PartialObject> {
        self.objects.get(key)
    }

    /// Returns the dependents of an owner, each with its key and its reference to the owner.
    pub(super) fn dependents_of<'a>(
        &'a self,
        uid: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a PartialObject, &'a OwnerReference)> {
        self.dependents.get(uid).filter_map(move |key| {
            let partial = self.objects.get(key)?;
            let owners = &partial.metadata.owner_references;
            let owner = owners.iter().find(|owner| owner.uid == uid)?;
            Some((key, partial, owner))
        })
    }

    /// Returns the keys of the objects that [`Self::dependents_of`] omits, and that may have an owner in a namespace,
    /// which is empty for a cluster-scoped one.
    pub(super) fn unindexed(&self, namespace: &str) -> Vec<&str> {
        let all = self.unindexed.values().take_while(|_| namespace.is_empty());
        let own = self
            .unindexed
            .get(namespace)
            .filter(|_| !namespace.is_empty());
        all.chain(own).flatten().map(String::as_str).collect()
    }

    /// Enqueues the dependents of an owner. The unindexed ones wait for [`Self::enqueue_unindexed`].
    fn enqueue_dependents_of(&mut self, owner: &Metadata, tasks: &mut BTreeSet<Task>) {
        tasks.extend(
            self.dependents
                .get(&owner.uid)
                .map(|key| Task::Dependent(key.to_owned())),
        );
        self.namespaces_with_deletions
            .insert(owner.namespace.clone());
    }

    /// Enqueues the unindexed objects that may have lost an owner since the last call.
    pub(super) fn enqueue_unindexed(&mut self, tasks: &mut BTreeSet<Task>) {
        for namespace in std::mem::take(&mut self.namespaces_with_deletions) {
            tasks.extend(
                self.unindexed(&namespace)
                    .into_iter()
                    .map(|key| Task::Dependent(key.to_owned())),
            );
        }
    }

    /// Returns the objects in a namespace, with their keys.
    pub(super) fn in_namespace<'a>(
        &'a self,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a PartialObject)> {
        let objects = self.objects.iter();
        objects
            .filter(move |(_, partial)| partial.metadata.namespace == namespace)
            .map(|(key, partial)| (key.as_str(), partial))
    }

    /// Adds or updates a stored value.
    pub(super) fn put_stored(&mut self, key: &str, value: &Encoded, tasks: &mut BTreeSet<Task>) {
        if let Some(partial) = PartialObject::decode(value) {
            self.unreadable.remove(key);
            self.put(key, partial, tasks);
        } else if !keys::is_internal(key)
            && self.unreadable.insert(key.to_owned())
            && self.unreadable.len().is_power_of_two()
        {
            tracing::warn!(
                key,
                count = self.unreadable.len(),
                "the controllers cannot read an object; the deletion of its namespace, its CRD and its possible owners \
                 waits until it is rewritten or deleted"
            );
        }
    }

    /// Adds or updates an object.
    pub(super) fn put(
        &mut self,
        key: &str,
        mut partial: PartialObject,
        tasks: &mut BTreeSet<Task>,
    ) {
        enqueue_role_aggregation(key, tasks);
        // A terminated pod no longer counts against quotas, but its metadata does not show that it has terminated.
        if partial.kind == "Pod" && self.objects.contains_key(key) {
            self.enqueue_quotas(&partial.metadata.namespace, tasks);
        }
        let is_indexed = partial.shrink();
        let metadata = &partial.metadata;
        if self
            .objects
            .get(key)
            .is_some_and(|old| old.metadata.uid != metadata.uid)
        {
            self.remove(key, tasks);
        }
        if is_indexed {
            remove_from_set(&mut self.unindexed, &metadata.namespace, key);
        } else {
            self.unindexed
                .entry(metadata.namespace.clone())
                .or_default()
                .insert(key.to_owned());
            tasks.insert(Task::Dependent(key.to_owned()));
        }
        let old = self.objects.get(key);
        if old == Some(&partial) {
            return;
        }
        let old_owners = old.map_or(&[][..], |old| &old.metadata.owner_references);
        if old_owners != metadata.owner_references {
            // A former owner may have been waiting for this object.
            let keys = old_owners
                .iter()
                .filter_map(|owner| self.keys.get(&owner.uid));
            tasks.extend(keys.map(|key| Task::Owner(key.clone())));
            self.dependents.remove(key, old_owners);
            self.dependents.insert(key, &metadata.owner_references);
        }
        if !metadata.owner_references.is_empty() {
            tasks.insert(Task::Dependent(key.to_owned()));
        }
        if partial.has_gc_finalizer() {
            tasks.insert(Task::Owner(key.to_owned()));
            if old.is_none_or(|old| {
                !old.has_gc_finalizer() || old.metadata.finalizers != metadata.finalizers
            }) {
                self.enqueue_dependents_of(metadata, tasks);
            }
        }
        if partial.is_protected() {
            tasks.insert(Task::Protected(key.to_owned()));
        }
        if partial.is_namespace() {
            tasks.insert(Task::Namespace(key.to_owned()));
        }
        if partial.is_crd() {
            tasks.insert(Task::Crd(key.to_owned()));
        }
        if partial.is_quota() {
            let quotas = self.quotas.entry(metadata.namespace.clone());
            if quotas.or_default().insert(key.to_owned()) || partial.needs_recount {
                tasks.insert(Task::Quota(key.to_owned()));
            }
        }
        self.keys.insert(metadata.uid.clone(), key.to_owned());
        self.objects.insert(key.to_owned(), partial);
    }

    /// Enqueues every object that has owners.
    pub(super) fn enqueue_dependents(&self, tasks: &mut BTreeSet<Task>) {
        let keys = self
            .dependents
            .entries
            .iter()
            .map(|(_, key)| &**key)
            .chain(self.unindexed(""));
        tasks.extend(keys.map(|key| Task::Dependent(key.to_owned())));
    }

    fn enqueue_quotas(&self, namespace: &str, tasks: &mut BTreeSet<Task>) {
        let quotas = self.quotas.get(namespace).into_iter().flatten();
        tasks.extend(quotas.map(|key| Task::Quota(key.clone())));
    }

    /// Removes an object that was deleted.
    pub(super) fn remove(&mut self, key: &str, tasks: &mut BTreeSet<Task>) {
        enqueue_role_aggregation(key, tasks);
        self.unreadable.remove(key);
        let Some(partial) = self.objects.remove(key) else {
            return;
        };
        if partial.is_quota() {
            remove_from_set(&mut self.quotas, &partial.metadata.namespace, key);
        }
        if partial.is_crd() {
            // Its names are available again, and other CRDs of the group may be waiting for them.
            let group = partial.crd_group();
            let others = self
                .objects
                .iter()
                .filter(|(_, other)| other.is_crd() && other.crd_group() == group);
            tasks.extend(others.map(|(key, _)| Task::Crd(key.clone())));
        }
        let metadata = partial.metadata;
        self.enqueue_quotas(&metadata.namespace, tasks);
        self.keys.remove(&metadata.uid);
        self.dependents.remove(key, &metadata.owner_references);
        for owner in &metadata.owner_references {
            if let Some(key) = self.keys.get(&owner.uid) {
                tasks.insert(Task::Owner(key.clone()));
            }
        }
        remove_from_set(&mut self.unindexed, &metadata.namespace, key);
        self.enqueue_dependents_of(&metadata, tasks);
        if !metadata.namespace.is_empty() {
            let namespace = format!("/registry/namespaces/{}", metadata.namespace);
            if self
                .objects
                .get(&namespace)
                .is_some_and(PartialObject::is_terminating)
            {
                tasks.insert(Task::Namespace(namespace));
            }
        }
    }
}

fn enqueue_role_aggregation(key: &str, tasks: &mut BTreeSet<Task>) {
    if key.starts_with("/registry/clusterroles/") {
        tasks.insert(Task::RoleAggregation);
    }
}

/// Removes a key from a set, and removes the set once it is empty.
fn remove_from_set(sets: &mut HashMap<String, BTreeSet<String>>, name: &str, key: &str) {
    if let Some(keys) = sets.get_mut(name) {
        keys.remove(key);
        if keys.is_empty() {
            sets.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::json::json;

    use super::*;

    fn partial(uid: &str, owners: &[&str]) -> PartialObject {
        let owners: Vec<_> = owners
            .iter()
            .map(|uid| json!({"apiVersion": "v1", "kind": "ConfigMap", "name": uid, "uid": uid}))
            .collect();
        let object = json!({
            "kind": "ConfigMap", "apiVersion": "v1",
            "metadata": {"name": uid, "namespace": "a", "uid": uid, "ownerReferences": owners},
        });
        PartialObject::decode(&codec::encode_unconverted(&object)).unwrap()
    }

    #[test]
    fn dependents_are_checked_when_their_owner_is_deleted() {
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("o", partial("o", &[]), &mut tasks);
        assert!(tasks.is_empty());
        graph.put("d", partial("d", &["o"]), &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Dependent("d".into())]));
        tasks.clear();
        graph.put("d", partial("d", &["o"]), &mut tasks);
        assert!(tasks.is_empty(), "nothing changed");
        assert_eq!(graph.dependents_of("o").count(), 1);
        graph.remove("o", &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Dependent("d".into())]));
        assert!(!graph.keys.contains_key("o"));
    }

    #[test]
    fn an_owner_is_checked_when_its_dependent_is_deleted() {
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("o", partial("o", &[]), &mut tasks);
        graph.put("d", partial("d", &["o"]), &mut tasks);
        tasks.clear();
        graph.remove("d", &mut tasks);
        assert_eq!(tasks, BTreeSet::from([Task::Owner("o".into())]));
        assert_eq!(graph.dependents_of("o").count(), 0);
    }

    #[test]
    fn a_quota_is_recounted_after_its_change_and_after_a_deletion_in_its_namespace() {
        let quota = |status: Value| {
            let object = json!({
                "kind": "ResourceQuota", "apiVersion": "v1",
                "metadata": {"name": "q", "namespace": "a", "uid": "q"},
                "spec": {"hard": {"configmaps": "1"}}, "status": status,
            });
            PartialObject::decode(&codec::encode_unconverted(&object)).unwrap()
        };
        let counted = || quota(json!({"hard": {"configmaps": "1"}, "used": {"configmaps": "1"}}));
        let task = BTreeSet::from([Task::Quota("q".into())]);
        let (mut graph, mut tasks) = (Graph::default(), BTreeSet::new());
        graph.put("q", quota(json!({})), &mut tasks);
        assert_eq!(std::mem::take(&mut tasks), task);
        graph.put("q", counted(), &mut tasks);
        graph.put("o", partial("o", &[]), &mut tasks);
        assert!(tasks.is_empty());
        graph.remove("o", &mut tasks);
        assert_eq!(std::mem::take(&mut tasks), task);
        graph.remove("q", &mut tasks);
        assert!(tasks.is_empty() && graph.quotas.is_empty());
    }

    #[test]
    fn the_size_of_an_object_in_the_graph_is_bounded() {
        let mut large = PartialObject::default();
        large.metadata.finalizers = vec![ORPHAN.to_owned(); 10_000];
        large.metadata.finalizers.push(FOREGROUND.to_owned());
        large.metadata.owner_references = vec![OwnerReference::default(); 10_000];
        let mut graph = Graph::default();
        graph.put("large", large, &mut BTreeSet::new());
        let kept = &graph.get("large").unwrap().metadata;
        assert!(kept.finalizers.capacity() + kept.owner_references.capacity() < 30);
        assert!(kept.has_finalizer(FOREGROUND));
        assert_eq!(graph.unindexed(""), ["large"]);
    }
}

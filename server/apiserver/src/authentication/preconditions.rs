//! Auth preconditions: the revisions of the objects from which an authentication or authorization decision was derived.
//!
//! Indexes and caches may lag behind the store, so their results are never trusted. A read checks the preconditions
//! after it has read, a watch before it sends, and a write in its transaction. A permission therefore ends exactly at
//! the revision that revoked it.

use std::sync::Arc;

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::auth::rbac::Source;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use smallvec::SmallVec;

use crate::meta;
use crate::storage::client::StorageClient;
use crate::storage::{Snapshot, Txn};

#[derive(Clone, Debug)]
struct KeyRevision {
    key: Arc<str>,
    mod_revision: i64,
    /// If set, the key only has to keep this create revision, and may be modified.
    create_revision: Option<i64>,
}

/// The conditions under which a decision remains valid. The default value always holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuthPreconditions {
    keys: SmallVec<[KeyRevision; 2]>,
    /// The expiry time, in seconds since the Unix epoch.
    expires_at: Option<i64>,
    /// From this time on, new requests need a new decision. Requests in flight may continue.
    refresh_time: Option<i64>,
    /// A revision at which all keys were verified. A read at the same revision need not look them up again.
    verified_revision: Option<i64>,
}

impl AuthPreconditions {
    /// Requires that an object is not modified.
    pub(crate) fn require_unmodified(&mut self, source: &Source) {
        self.verified_revision = None;
        self.keys.push(KeyRevision {
            key: source.key.clone(),
            mod_revision: source.revision,
            create_revision: None,
        });
    }

    /// Requires that an object of a snapshot continues to exist. For example, a pod's token stays valid when the pod's
    /// status changes.
    pub(crate) fn require_exists(
        &mut self,
        storage: &StorageClient,
        snapshot: &Snapshot,
        key: &str,
    ) {
        let (create_revision, mod_revision) = storage.revisions(snapshot, key).unwrap_or_default();
        self.verified_revision = None;
        self.keys.push(KeyRevision {
            key: key.into(),
            mod_revision,
            create_revision: Some(create_revision),
        });
    }

    /// Makes the preconditions expire at `time` at the latest.
    pub(crate) fn expire_at(&mut self, time: i64) {
        self.expires_at = Some(
            self.expires_at
                .map_or(time, |expires_at| expires_at.min(time)),
        );
    }

    /// Prevents new requests from reusing the decision from `time` on.
    pub(crate) fn refresh_at(&mut self, time: i64) {
        self.refresh_time = Some(time);
    }

    /// Adds other preconditions.
    pub(crate) fn add(&mut self, other: &Self) {
        self.verified_revision = None;
        self.keys.extend(other.keys.iter().cloned());
        other
            .expires_at
            .into_iter()
            .for_each(|expires_at| self.expire_at(expires_at));
    }

    /// Returns whether the preconditions hold in the local replica.
    pub(crate) fn holds(&self, storage: &StorageClient) -> bool {
        self.check(storage, |entry, (create_revision, mod_revision)| {
            entry
                .create_revision
                .map_or(entry.mod_revision == mod_revision, |expected| {
                    expected == create_revision
                })
        })
    }

    /// Returns the preconditions, unless one of their objects has been modified.
    pub(crate) fn verified(mut self, storage: &StorageClient) -> Option<Self> {
        let snapshot = storage.snapshot();
        self.verified_revision = Some(snapshot.revision);
        self.all_keys_match(storage, &snapshot, |entry, (_, mod_revision)| {
            entry.mod_revision == mod_revision
        })
        .then_some(self)
    }

    /// Returns whether a cached decision can be reused: it has not expired, and none of its objects has been modified.
    pub(crate) fn is_reusable(&self, storage: &StorageClient) -> bool {
        self.refresh_time
            .is_none_or(|refresh_time| storage.now() < refresh_time)
            && self.check(storage, |entry, (_, mod_revision)| {
                entry.mod_revision == mod_revision
            })
    }

    fn check(
        &self,
        storage: &StorageClient,
        is_true: impl Fn(&KeyRevision, (i64, i64)) -> bool,
    ) -> bool {
        if self
            .expires_at
            .is_some_and(|expires_at| storage.now() >= expires_at)
        {
            return false;
        }
        self.keys.is_empty() || {
            let snapshot = storage.snapshot();
            self.verified_revision == Some(snapshot.revision)
                || self.all_keys_match(storage, &snapshot, is_true)
        }
    }

    fn all_keys_match(
        &self,
        storage: &StorageClient,
        snapshot: &Snapshot,
        is_true: impl Fn(&KeyRevision, (i64, i64)) -> bool,
    ) -> bool {
        let found = |entry: &KeyRevision| storage.revisions(snapshot, &entry.key);
        self.keys
            .iter()
            .all(|entry| found(entry).is_some_and(|found| is_true(entry, found)))
    }

    /// Adds compares that make a transaction fail unless the preconditions hold.
    pub(crate) fn add_compares(&self, txn: &mut Txn) {
        for entry in &self.keys {
            match entry.create_revision {
                Some(create_revision) => txn.compare_create_revision(&entry.key, create_revision),
                None => txn.compare_mod_revision(&entry.key, entry.mod_revision),
            };
        }
    }
}

/// An authenticated and authorized user, with the preconditions of both decisions.
#[derive(Clone, Default)]
pub(crate) struct AuthContext {
    pub(crate) user: Arc<UserInfo>,
    /// The preconditions of authentication and impersonation.
    pub(crate) identity: AuthPreconditions,
    /// The preconditions of authorization.
    pub(crate) permission: AuthPreconditions,
}

impl AuthContext {
    /// Returns whether both the identity and the permission are still valid.
    pub(crate) fn holds(&self, storage: &StorageClient) -> bool {
        self.identity.holds(storage) && self.permission.holds(storage)
    }

    /// Catches up with the leader, and fails with a conflict if the preconditions no longer hold. The handler chain
    /// then restarts the request.
    pub(crate) async fn revalidate(&self, storage: &StorageClient) -> Result<(), Status> {
        storage.read_barrier().await?;
        if self.holds(storage) {
            return Ok(());
        }
        Err(Status::new(
            Reason::Conflict,
            "the permissions of the user have changed; please try again",
        ))
    }
}

/// Adds the precondition that an object keeps its resourceVersion.
pub(crate) fn require_resource_version(
    preconditions: &mut AuthPreconditions,
    key: String,
    object: &Value,
) {
    let revision = meta::field(object, "resourceVersion")
        .parse()
        .unwrap_or_default();
    preconditions.require_unmodified(&Source {
        key: key.into(),
        revision,
    });
}

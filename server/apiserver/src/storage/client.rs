//! Reads objects at a revision, and writes them in transactions that compare revisions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::cacher::Cacher;
use super::codec::{Encoded, StoredObject};
use super::lease_manager::LeaseManager;
use super::list::TimeSlice;
use super::{
    Compare, KeyRange, KeyValue, RangeRequest, RangeResponse, Snapshot, Storage, StorageError, Txn,
    WatchRequest, Watcher, codec,
};
use crate::webhook::{ServiceResolver, Webhooks};
use crate::{error, meta};

/// How often to check whether this member has applied a revision.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long a read waits for a future revision.
const FUTURE_REVISION_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum length of the user name that the history records, in bytes.
const MAX_AUTHOR_BYTES: usize = 256;

/// The handle through which the rest of the crate accesses [`Storage`].
#[derive(Clone)]
pub(crate) struct StorageClient {
    backend: Arc<dyn Storage>,
    cut_off: tokio::sync::watch::Receiver<bool>,
    /// The maximum size of a transaction.
    pub(crate) max_bytes: usize,
    leases: Arc<LeaseManager>,
    pub(crate) webhooks: Arc<Webhooks>,
    pub(crate) cacher: Arc<Cacher>,
}

impl StorageClient {
    pub(crate) fn new(backend: Arc<dyn Storage>, max_bytes: usize) -> Self {
        Self {
            cut_off: backend.cut_off(),
            backend,
            max_bytes,
            leases: Arc::default(),
            webhooks: Arc::default(),
            cacher: Arc::default(),
        }
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        self.backend.snapshot()
    }

    /// Returns the time in seconds since the Unix epoch.
    pub(crate) fn now(&self) -> i64 {
        self.backend.now()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.backend.is_leader()
    }

    /// Returns whether there is a leader or one is being elected, and this member is not cut off.
    pub(crate) fn has_leader(&self) -> bool {
        self.backend.has_leader() && !self.is_cut_off()
    }

    /// See [`Storage::cut_off`].
    pub(crate) fn is_cut_off(&self) -> bool {
        *self.cut_off.borrow()
    }

    /// Resolves when this member is cut off, or has stopped.
    pub(crate) fn until_cut_off(&self) -> impl Future<Output = ()> + use<> {
        let mut cut_off = self.cut_off.clone();
        async move { drop(cut_off.wait_for(|is_cut_off| *is_cut_off).await) }
    }

    /// Returns the create revision and the mod revision of a key.
    pub(crate) fn revisions(&self, snapshot: &Snapshot, key: &str) -> Option<(i64, i64)> {
        self.backend.revisions(snapshot, key)
    }

    /// Returns whether the values in a resource's objects must stay out of logs.
    pub(crate) fn is_confidential(&self, resource: &ApiResource) -> bool {
        meta::has_group_kind(resource, "", "Secret")
            || meta::has_group_kind(resource, "authentication.k8s.io", "TokenReview")
            || self.backend.is_encrypted(&resource.key("", ""))
    }

    pub(crate) fn is_stale(&self, key: &str) -> Result<bool, Status> {
        Ok(self.backend.is_stale(&self.snapshot(), key)?)
    }

    pub(crate) fn stored_size(&self, key: &str) -> usize {
        self.backend.stored_size(&self.snapshot(), key)
    }

    pub(crate) fn watch(&self, request: WatchRequest) -> Box<dyn Watcher> {
        self.backend.watch(request)
    }

    /// Watches the keys with a prefix, starting after a revision.
    pub(crate) fn watch_prefix(&self, prefix: &str, revision: i64) -> Box<dyn Watcher> {
        self.watch(WatchRequest::after(
            KeyRange::Prefix(prefix.to_owned()),
            revision,
        ))
    }

    /// Returns the value that a key had just before a revision, or `None` if it has been compacted.
    pub(crate) fn previous_value(
        &self,
        key: &[u8],
        revision: i64,
    ) -> Result<Option<Encoded>, Status> {
        Ok(self.backend.previous_value(key, revision)?)
    }

    /// Waits until this member has applied every write that was acknowledged before the call.
    pub(crate) async fn read_barrier(&self) -> Result<(), Status> {
        self.backend
            .read_barrier()
            .await
            .map_err(StorageError::into_read_status)
    }

    /// Like [`Self::read_barrier`], but fails immediately if there is no leader.
    pub(crate) async fn read_barrier_if_leader_known(&self) -> Result<(), Status> {
        if !self.has_leader() {
            return Err(StorageError::NoLeader.into_read_status());
        }
        self.read_barrier().await
    }

    /// Waits until this member has applied a revision.
    pub(crate) async fn wait_for_revision(&self, revision: i64) -> Result<(), Status> {
        if self.snapshot().revision >= revision {
            return Ok(());
        }
        self.read_barrier().await?;
        let deadline = tokio::time::Instant::now() + FUTURE_REVISION_TIMEOUT;
        loop {
            let current = self.snapshot().revision;
            if current >= revision {
                return Ok(());
            }
            if tokio::time::Instant::now() >= deadline {
                return Err(error::resource_version_too_large(revision, current));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns an object from the local replica, which may be stale, or `None` if it does not exist.
    pub(crate) fn get(&self, key: &str) -> Result<Option<StoredObject>, Status> {
        self.get_at(&self.snapshot(), key)
    }

    pub(crate) fn get_at(
        &self,
        snapshot: &Snapshot,
        key: &str,
    ) -> Result<Option<StoredObject>, Status> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            ..RangeRequest::default()
        };
        let mut found = self.range(snapshot, &request)?;
        Ok(found.records.next().map(StoredObject::from))
    }

    pub(crate) fn range(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<RangeResponse, Status> {
        Ok(self.backend.range(snapshot, request)?)
    }

    /// Returns the key and the object of a built-in `v1` resource. The object is null if it does not exist.
    pub(crate) fn get_builtin(
        &self,
        snapshot: &Snapshot,
        (group, plural): (&str, &str),
        namespace: &str,
        name: &str,
    ) -> Result<(String, Value), Status> {
        let resource = meta::builtin(group, "v1", plural);
        let key = resource.key(namespace, name);
        let found = self.get_at(snapshot, &key)?;
        let found = found
            .map(|found| found.decode_object(resource))
            .transpose()?;
        Ok((key, found.map(|found| found.value).unwrap_or_default()))
    }

    /// Returns all objects of a resource in a namespace. They are decoded lazily, because a decoded object is many
    /// times larger than its stored form.
    pub(crate) fn list_decoded<'a>(
        &self,
        snapshot: &Snapshot,
        resource: &'a ApiResource,
        namespace: &str,
    ) -> impl Iterator<Item = Result<Value, Status>> + use<'a> {
        let records = self.scan(snapshot, RangeRequest::prefix(&resource.key(namespace, "")));
        records.map(|record| {
            record.and_then(|record| codec::decode(&record.value, record.mod_revision, resource))
        })
    }

    /// Returns all objects with a key prefix at once. This is not for resources that tenants can create.
    pub(crate) fn list_prefix(
        &self,
        snapshot: &Snapshot,
        prefix: &str,
    ) -> Result<Vec<KeyValue>, Status> {
        self.scan(snapshot, RangeRequest::prefix(prefix)).collect()
    }

    /// Iterates over a range, with one page in memory. Ends after an error.
    pub(crate) fn scan(
        &self,
        snapshot: &Snapshot,
        range: RangeRequest,
    ) -> impl Iterator<Item = Result<KeyValue, Status>> + use<> {
        let (backend, snapshot) = (self.backend.clone(), snapshot.clone());
        let (mut range, mut page) = (Some(range), Vec::new().into_iter());
        std::iter::from_fn(move || {
            if page.len() == 0 {
                match backend.next_page(&snapshot, range.as_mut()?) {
                    Ok(next) => page = next.into_iter(),
                    Err(error) => {
                        range = None;
                        return Some(Err(error.into()));
                    }
                }
            }
            page.next().map(Ok)
        })
    }

    /// Reads a page, and moves the start of the range past it.
    pub(super) fn next_page(
        &self,
        snapshot: &Snapshot,
        range: &mut RangeRequest,
    ) -> Result<Vec<KeyValue>, Status> {
        Ok(self.backend.next_page(snapshot, range)?)
    }

    /// Counts the keys of a range. At a past revision, this reads all of them.
    pub(crate) async fn count(
        &self,
        snapshot: &Snapshot,
        mut range: RangeRequest,
    ) -> Result<i64, Status> {
        if [0, snapshot.revision].contains(&range.revision) {
            range.count_only = true;
            return Ok(self.range(snapshot, &range)?.count);
        }
        let (mut count, mut slice) = (0, TimeSlice::start());
        for record in self.scan(snapshot, range) {
            record?;
            count += 1;
            slice.yield_if_used().await;
        }
        Ok(count)
    }

    /// Returns the first key with a prefix, whatever its value.
    pub(crate) fn first_key(&self, prefix: &str) -> Result<Option<Bytes>, Status> {
        let request = RangeRequest {
            limit: 1,
            keys_only: true,
            ..RangeRequest::prefix(prefix)
        };
        Ok(self
            .range(&self.snapshot(), &request)?
            .records
            .next()
            .map(|record| record.key))
    }

    /// Visits all objects with a key prefix. Holds only one page in memory, and yields regularly.
    pub(crate) async fn for_each(
        &self,
        snapshot: &Snapshot,
        prefix: &str,
        mut visit: impl FnMut(&KeyValue),
    ) -> Result<(), Status> {
        let mut slice = TimeSlice::start();
        for record in self.scan(snapshot, RangeRequest::prefix(prefix)) {
            visit(&record?);
            slice.yield_if_used().await;
        }
        Ok(())
    }

    /// Returns whether the compares of a transaction hold in the local replica.
    pub(crate) fn holds(&self, txn: &Txn) -> bool {
        let snapshot = self.snapshot();
        let revisions = |key: &[u8]| {
            self.revisions(&snapshot, &String::from_utf8_lossy(key))
                .unwrap_or_default()
        };
        txn.compares.iter().all(|compare| match compare {
            Compare::ModRevision(key, expected) => revisions(key).1 == *expected,
            Compare::CreateRevision(key, expected) => revisions(key).0 == *expected,
            Compare::UnmodifiedSince(keys, revision) => {
                let request = RangeRequest {
                    key: keys.start.clone(),
                    range_end: keys.end.clone(),
                    keys_only: true,
                    ..RangeRequest::default()
                };
                let found = self.range(&snapshot, &request);
                found.is_ok_and(|mut found| {
                    found.records.all(|record| record.mod_revision <= *revision)
                })
            }
        })
    }

    /// Commits a transaction and returns its revision, or `None` if a compare failed. The history records `author`,
    /// which is empty for the server itself.
    pub(crate) async fn commit(&self, txn: Txn, author: &str) -> Result<Option<i64>, Status> {
        let author = &author[..author.floor_char_boundary(MAX_AUTHOR_BYTES)];
        Ok(self.backend.txn(txn, author.to_owned()).await?)
    }

    /// Returns the lease for an object that expires after about `ttl` seconds.
    pub(crate) async fn lease(&self, ttl: i64, object: &Encoded) -> Result<i64, Status> {
        let exists = |id| self.backend.lease_exists(id);
        let grant = |ttl| self.grant(ttl);
        self.leases
            .get(
                (ttl, object.size()),
                self.backend.monotonic_now(),
                exists,
                grant,
            )
            .await
    }

    /// Grants a lease of `ttl` seconds.
    pub(crate) async fn grant(&self, ttl: i64) -> Result<i64, Status> {
        // The ID is negative, which prevents etcd clients from revoking the lease and deleting its objects.
        let id = i64::from_be_bytes(meta::random()) | i64::MIN;
        Ok(self.backend.grant_lease(id, ttl).await?)
    }
}

impl ServiceResolver for StorageClient {
    fn service(&self, namespace: &str, name: &str) -> Result<Value, String> {
        match self.get_builtin(&self.snapshot(), ("", "services"), namespace, name) {
            Ok((_, Value::Null)) => Err(format!("service {name:?} not found")),
            Ok((_, service)) => Ok(service),
            Err(error) => Err(error.message),
        }
    }
}

//! The interface to the replicated key-value store.

use std::any::Any;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::codec::Encoded;
use super::keys::{end_of_prefix, next_key};
use super::{StorageError, Txn};

/// The size of a page of a scan.
pub const PAGE_BYTES: usize = 2 << 20;

/// A replicated MVCC key-value store with a replica in this process.
///
/// Reads are synchronous and local. The write loop and the auth preconditions depend on that, so this trait cannot be
/// implemented over a remote etcd.
pub trait Storage: Send + Sync {
    /// Returns the latest state that this member has applied. It may be stale.
    fn snapshot(&self) -> Snapshot;

    /// Reads a range of keys from a snapshot, all at once. Use [`Storage::page`] if it may be large.
    fn range(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<RangeResponse, StorageError>;

    /// Reads the first keys of a range: up to the limit and [`PAGE_BYTES`], but at least one if there is any.
    fn page(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<Vec<KeyValue>, StorageError>;

    /// Returns the create revision and the mod revision of a key, without reading its value.
    fn revisions(&self, snapshot: &Snapshot, key: &str) -> Option<(i64, i64)>;

    /// Returns the stored size of a key-value pair without reading it, or 0 if the key does not exist.
    fn stored_size(&self, snapshot: &Snapshot, key: &str) -> usize;

    /// Returns whether the encryption configuration covers a key, or the keys with this prefix.
    fn is_encrypted(&self, _key: &str) -> bool {
        false
    }

    /// Returns whether writing a key's value again would change its stored form, as after the rotation of an encryption
    /// key.
    fn is_stale(&self, _snapshot: &Snapshot, _key: &str) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// Waits until this member has applied every write that was acknowledged before the call.
    fn read_barrier(&self) -> BoxFuture<'_, Result<(), StorageError>>;

    /// Commits a transaction and returns its revision, or `None` if a compare failed. The history records `author`.
    fn txn(&self, txn: Txn, author: String) -> BoxFuture<'_, Result<Option<i64>, StorageError>>;

    /// Starts a watch.
    fn watch(&self, request: WatchRequest) -> Box<dyn Watcher>;

    /// Grants a lease with this ID and a TTL in seconds, and returns the ID.
    fn grant_lease(&self, id: i64, ttl: i64) -> BoxFuture<'_, Result<i64, StorageError>>;

    /// Returns whether a lease exists.
    fn lease_exists(&self, id: i64) -> bool;

    /// Returns the value that a key had just before a revision, or `None` if it has been compacted.
    fn previous_value(&self, key: &[u8], revision: i64) -> Result<Option<Encoded>, StorageError>;

    /// Visits the versions of a key up to a revision, newest first, until `visit` returns false.
    fn history(
        &self,
        key: &[u8],
        max_revision: i64,
        visit: &mut dyn FnMut(KeyVersion) -> bool,
    ) -> Result<(), StorageError>;

    /// Returns whether this member is the leader.
    fn is_leader(&self) -> bool;

    /// Returns whether there is a leader, or one is being elected.
    fn has_leader(&self) -> bool;

    /// Returns a channel that is true while this member is cut off: it has been unable to follow the cluster for longer
    /// than an election takes, so its watches may be missing changes.
    fn cut_off(&self) -> tokio::sync::watch::Receiver<bool>;

    /// Returns the wall-clock time in seconds since the Unix epoch.
    fn now(&self) -> i64;

    /// Returns the time on the monotonic clock by which leases expire.
    fn monotonic_now(&self) -> Duration;
}

impl dyn Storage + '_ {
    /// Reads a page, and moves the start of the range past it. An empty page means the end of the range.
    pub fn next_page(
        &self,
        snapshot: &Snapshot,
        range: &mut RangeRequest,
    ) -> Result<Vec<KeyValue>, StorageError> {
        let page = self.page(snapshot, range)?;
        if let Some(last) = page.last() {
            range.key = next_key(&last.key);
        }
        Ok(page)
    }
}

/// A consistent, immutable state of the store.
#[derive(Clone)]
pub struct Snapshot {
    /// The latest revision.
    pub revision: i64,
    /// The oldest readable revision, or -1 if nothing has been compacted.
    pub compact_revision: i64,
    /// The handle of the [`Storage`] implementation. It is type-erased so that taking a snapshot does not allocate.
    pub handle: Arc<dyn Any + Send + Sync>,
}

/// One version of a key.
#[derive(Clone, Debug)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value; empty for a deletion.
    pub value: Encoded,
    /// The revision that created the key; 0 for a deletion.
    pub create_revision: i64,
    /// The revision of this version.
    pub mod_revision: i64,
    /// The ID of the attached lease, or 0.
    pub lease: i64,
}

/// An entry in the history of a key.
pub struct KeyVersion {
    /// The key and its value.
    pub record: KeyValue,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// The time of the write in milliseconds since the Unix epoch, or 0 if unknown.
    pub time_ms: u64,
    /// The user who wrote it; empty if unknown.
    pub author: String,
}

/// A read of one key or of a range of keys.
#[derive(Clone, Debug, Default)]
pub struct RangeRequest {
    /// The first key.
    pub key: Bytes,
    /// The exclusive end. Empty selects only `key`, and `\0` selects every key from `key` on.
    pub range_end: Bytes,
    /// The revision to read at; 0 for that of the snapshot.
    pub revision: i64,
    /// The maximum number of keys; 0 for no limit.
    pub limit: i64,
    /// Whether to omit the values.
    pub keys_only: bool,
    /// Whether to return only the count.
    pub count_only: bool,
}

impl RangeRequest {
    /// Returns a request for all keys with a prefix.
    pub fn prefix(prefix: &str) -> Self {
        Self {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            ..Self::default()
        }
    }
}

/// Key-value pairs in key order.
pub type Records = Box<dyn Iterator<Item = KeyValue> + Send + Sync>;

/// The result of a [`RangeRequest`].
pub struct RangeResponse {
    /// The key-value pairs.
    pub records: Records,
    /// The number of keys in the range, regardless of the limit.
    pub count: i64,
}

/// The keys of a watch.
#[derive(Clone, Debug)]
pub enum KeyRange {
    /// A single key.
    Key(String),
    /// Every key with this non-empty prefix.
    Prefix(String),
    /// Every key.
    All,
}

/// The parameters of a watch.
pub struct WatchRequest {
    /// The keys to watch.
    pub keys: KeyRange,
    /// The first revision to deliver.
    pub start_revision: i64,
    /// Whether events must carry the previous value.
    pub with_prev_value: bool,
}

impl WatchRequest {
    /// Returns a request for all events after a revision.
    pub fn after(keys: KeyRange, revision: i64) -> Self {
        Self {
            keys,
            start_revision: revision + 1,
            with_prev_value: false,
        }
    }
}

/// A put or a delete.
pub struct Event {
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// The key and its new value.
    pub kv: KeyValue,
    /// The previous value, if it was requested or readily available.
    pub prev_value: Option<Encoded>,
}

/// A message of a watch.
pub enum WatchResponse {
    /// The events of one or more complete revisions, in order.
    Events {
        /// Every event up to this revision has been delivered.
        revision: i64,
        /// The events.
        events: Vec<Event>,
    },
    /// Every event up to this revision has been delivered.
    Progress(i64),
    /// The watch has ended because the history up to this revision was compacted.
    Compacted(i64),
    /// The watch was canceled or could not be created.
    Canceled,
}

/// The store has closed the watch stream, for example on shutdown.
pub struct WatchClosed;

/// A running watch. Dropping it cancels the watch.
pub trait Watcher: Send + Sync {
    /// Polls for the next response.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchResponse, WatchClosed>>;

    /// Requests a [`WatchResponse::Progress`].
    fn request_progress(&self);
}

impl dyn Watcher {
    /// Waits for the next response. This method is cancel safe.
    pub async fn next(&mut self) -> Result<WatchResponse, WatchClosed> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }
}

//! The KV API: range, put, delete and compact.

use std::str;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::{
    self as wire, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    RangeRequest, RangeResponse, ResponseHeader,
};
use holdfast_proto::etcd::mvccpb;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::error::{self, Error};
use crate::keys::{Keys, bytes};
use crate::types::{LeaseId, Revision};

/// One version of a key.
///
/// The bytes share the buffer of the entire response, so copy them if you keep them for long.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that created the key. After a deletion, the next write creates the key again.
    pub create_revision: Revision,
    /// The revision of this version.
    pub mod_revision: Revision,
    /// The number of writes since the key was created, starting at 1.
    pub version: u64,
    /// The attached lease.
    pub lease: Option<LeaseId>,
}

impl KeyValue {
    pub(crate) fn from_wire(wire: mvccpb::KeyValue) -> KeyValue {
        KeyValue {
            key: wire.key,
            value: wire.value,
            create_revision: Revision::from_wire(wire.create_revision),
            mod_revision: Revision::from_wire(wire.mod_revision),
            version: wire.version.unsigned_abs(),
            lease: LeaseId::new(wire.lease),
        }
    }

    pub(crate) fn from_wire_list(wire: Vec<mvccpb::KeyValue>) -> Vec<KeyValue> {
        wire.into_iter().map(KeyValue::from_wire).collect()
    }

    /// Returns the key as a string.
    ///
    /// # Errors
    /// [`InvalidValue`](crate::ErrorKind::InvalidValue) if it is not UTF-8.
    pub fn key_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.key).map_err(|error| error::invalid_value(&self.key, error))
    }

    /// Returns the value as a string.
    ///
    /// # Errors
    /// [`InvalidValue`](crate::ErrorKind::InvalidValue) if it is not UTF-8.
    pub fn value_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.value).map_err(|error| error::invalid_value(&self.key, error))
    }

    /// Deserializes the value from JSON.
    ///
    /// # Errors
    /// [`InvalidValue`](crate::ErrorKind::InvalidValue) if deserialization fails.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.value).map_err(|error| error::invalid_value(&self.key, error))
    }
}

/// Options for reading keys. The default is a linearizable read of all matching keys at the latest revision, sorted by
/// key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct ListOptions {
    limit: Option<usize>,
    revision: Option<Revision>,
    serializable: bool,
    keys_only: bool,
    count_only: bool,
    order: Order,
}

impl ListOptions {
    /// Returns the default options.
    pub fn new() -> ListOptions {
        ListOptions::default()
    }

    /// Returns at most this many keys.
    pub fn limit(mut self, limit: usize) -> ListOptions {
        self.limit = Some(limit);
        self
    }

    /// Reads at this revision.
    pub fn revision(mut self, revision: Revision) -> ListOptions {
        self.revision = Some(revision);
        self
    }

    /// Reads a member's local state without contacting the others. Faster, but possibly stale.
    pub fn serializable(mut self) -> ListOptions {
        self.serializable = true;
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> ListOptions {
        self.keys_only = true;
        self
    }

    /// Returns only the count.
    pub fn count_only(mut self) -> ListOptions {
        self.count_only = true;
        self
    }

    /// Sets the sort order, which is applied before the limit.
    pub fn order(mut self, order: Order) -> ListOptions {
        self.order = order;
        self
    }
}

/// The sort order of a list.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Keys, ListOptions, Order};
///
/// let newest = ListOptions::new().order(Order::NewestFirst).limit(1);
/// println!("{:?}", client.list_with(Keys::prefix("pods/"), newest).await?.kvs);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// Ascending by key.
    #[default]
    Key,
    /// Descending by key.
    KeyDescending,
    /// Ascending by create revision.
    OldestFirst,
    /// Descending by create revision.
    NewestFirst,
    /// Descending by mod revision.
    LastWrittenFirst,
}

/// The result of reading keys at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct List {
    /// The store's current revision at the time of the read, even if an older revision was requested.
    pub revision: Revision,
    /// The keys.
    pub kvs: Vec<KeyValue>,
    /// The number of matching keys, ignoring the limit.
    pub count: u64,
    /// Whether the limit truncated the result.
    pub more: bool,
}

/// Options for writing a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct PutOptions {
    lease: Option<LeaseId>,
    prev_kv: bool,
    ignore_value: bool,
    ignore_lease: bool,
}

impl PutOptions {
    /// Returns the default options.
    pub fn new() -> PutOptions {
        PutOptions::default()
    }

    /// Attaches the key to a lease, so that it is deleted when the lease ends.
    pub fn lease(mut self, lease: LeaseId) -> PutOptions {
        self.lease = Some(lease);
        self
    }

    /// Returns the previous version of the key.
    pub fn prev_kv(mut self) -> PutOptions {
        self.prev_kv = true;
        self
    }

    /// Keeps the current value and changes only the lease.
    pub fn ignore_value(mut self) -> PutOptions {
        self.ignore_value = true;
        self
    }

    /// Keeps the current lease.
    pub fn ignore_lease(mut self) -> PutOptions {
        self.ignore_lease = true;
        self
    }
}

/// Options for deleting keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct DeleteOptions {
    prev_kv: bool,
}

impl DeleteOptions {
    /// Returns the default options.
    pub fn new() -> DeleteOptions {
        DeleteOptions::default()
    }

    /// Returns the deleted keys and values.
    pub fn prev_kv(mut self) -> DeleteOptions {
        self.prev_kv = true;
        self
    }
}

/// The result of a put.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutResponse {
    /// The revision of the write.
    pub revision: Revision,
    /// The previous version, if it existed and [`PutOptions::prev_kv`] was set.
    pub prev_kv: Option<KeyValue>,
}

/// The result of a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteResponse {
    /// The revision of the deletion, or the current revision if nothing was deleted.
    pub revision: Revision,
    /// The number of deleted keys.
    pub deleted: u64,
    /// The deleted keys and values, if requested.
    pub prev_kvs: Vec<KeyValue>,
}

impl Client {
    /// Reads the current version of a key.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// if let Some(kv) = client.get("greeting").await? {
    ///     println!("{}", kv.value_str()?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`InvalidArgument`](crate::ErrorKind::InvalidArgument) for an empty key; see [`Error`] for the rest.
    pub async fn get(&self, key: impl Into<Vec<u8>>) -> Result<Option<KeyValue>, Error> {
        let list = self.list(bytes(key)).await?;
        Ok(list.kvs.into_iter().next())
    }

    /// Reads the current versions of a range of keys, sorted by key.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::Keys;
    ///
    /// for kv in client.list(Keys::prefix("pods/")).await?.kvs {
    ///     println!("{} was changed at revision {}", kv.key_str()?, kv.mod_revision);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list(&self, keys: impl Into<Keys>) -> Result<List, Error> {
        self.list_with(keys, ListOptions::default()).await
    }

    /// Reads a range of keys with options.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Keys, ListOptions};
    ///
    /// let options = ListOptions::new().limit(10);
    /// let ten = client.list_with(Keys::prefix("pods/"), options).await?;
    /// println!("{} of {}", ten.kvs.len(), ten.count);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Compacted`](crate::ErrorKind::Compacted) if the requested revision is compacted, [`FutureRevision`](crate::ErrorKind::FutureRevision) if it is in the future.
    pub async fn list_with(
        &self,
        keys: impl Into<Keys>,
        options: ListOptions,
    ) -> Result<List, Error> {
        let response = self.range(range_request(keys.into(), options)).await?;
        Ok(List::from_wire(revision(&response.header), response))
    }

    /// Writes a key and returns the revision of the write.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let revision = client.put("greeting", "hello").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`](crate::Outcome::Unknown) the value may have been written.
    pub async fn put(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Revision, Error> {
        let written = self.put_with(key, value, PutOptions::default()).await?;
        Ok(written.revision)
    }

    /// Writes a key with options, for example to attach a lease.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    /// use holdfast_client::PutOptions;
    ///
    /// // The key exists for as long as this program runs.
    /// let lease = client.lease(Duration::from_secs(10)).await?;
    /// let options = PutOptions::new().lease(lease.id());
    /// client.put_with("workers/7", "10.0.0.7:80", options).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`](crate::Outcome::Unknown) the value may have been written.
    pub async fn put_with(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        options: PutOptions,
    ) -> Result<PutResponse, Error> {
        let mut request = put_request(bytes(key), bytes(value), options);
        self.namespace.prefix_key(&mut request.key);
        let mut response = self.call(request).await?;
        self.namespace.strip(&mut response.prev_kv);
        Ok(PutResponse::from_wire(revision(&response.header), response))
    }

    /// Deletes keys atomically.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::Keys;
    ///
    /// client.delete("greeting").await?;
    /// let deleted = client.delete(Keys::prefix("pods/")).await?;
    /// println!("{} pods are gone", deleted.deleted);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`](crate::Outcome::Unknown) the keys may have been deleted.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<DeleteResponse, Error> {
        self.delete_with(keys, DeleteOptions::new()).await
    }

    /// Deletes keys with options.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let options = holdfast_client::DeleteOptions::new().prev_kv();
    /// for kv in client.delete_with("greeting", options).await?.prev_kvs {
    ///     println!("it was {}", kv.value_str()?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Outcome::Unknown`](crate::Outcome::Unknown) the keys may have been deleted.
    pub async fn delete_with(
        &self,
        keys: impl Into<Keys>,
        options: DeleteOptions,
    ) -> Result<DeleteResponse, Error> {
        let mut request = delete_request(keys.into(), options);
        self.namespace
            .prefix_range(&mut request.key, &mut request.range_end);
        let mut response = self.call(request).await?;
        self.namespace.strip(&mut response.prev_kvs);
        Ok(DeleteResponse::from_wire(
            revision(&response.header),
            response,
        ))
    }

    /// Compacts the history before revision `at`. Revision `at` itself remains readable.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// if let Some(revision) = client.status().await?.revision.checked_sub(1_000) {
    ///     client.compact(revision).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Compacted`](crate::ErrorKind::Compacted) if `at` is already compacted, [`FutureRevision`](crate::ErrorKind::FutureRevision) if it is in the future.
    pub async fn compact(&self, at: Revision) -> Result<(), Error> {
        let request = CompactionRequest {
            revision: at.get(),
            physical: false,
        };
        self.call(request).await.map(drop)
    }

    pub(crate) async fn range(&self, mut request: RangeRequest) -> Result<RangeResponse, Error> {
        self.namespace
            .prefix_range(&mut request.key, &mut request.range_end);
        let mut response = self.call(request).await?;
        self.namespace.strip(&mut response.kvs);
        Ok(response)
    }
}

pub(crate) fn range_request(keys: Keys, options: ListOptions) -> RangeRequest {
    let (key, range_end) = keys.into_wire();
    let (target, order) = match options.order {
        Order::Key => (SortTarget::Key, SortOrder::None),
        Order::KeyDescending => (SortTarget::Key, SortOrder::Descend),
        Order::OldestFirst => (SortTarget::Create, SortOrder::Ascend),
        Order::NewestFirst => (SortTarget::Create, SortOrder::Descend),
        Order::LastWrittenFirst => (SortTarget::Mod, SortOrder::Descend),
    };
    RangeRequest {
        key,
        range_end,
        limit: options
            .limit
            .map_or(0, |limit| limit.try_into().unwrap_or(i64::MAX)),
        revision: options.revision.map_or(0, Revision::get),
        sort_order: order.into(),
        sort_target: target.into(),
        serializable: options.serializable,
        keys_only: options.keys_only,
        // The server takes a limit of 0 to mean no limit.
        count_only: options.count_only || options.limit == Some(0),
        ..RangeRequest::default()
    }
}

pub(crate) fn put_request(key: Bytes, value: Bytes, options: PutOptions) -> PutRequest {
    PutRequest {
        key,
        value,
        lease: options.lease.map_or(0, LeaseId::get),
        prev_kv: options.prev_kv,
        ignore_value: options.ignore_value,
        ignore_lease: options.ignore_lease,
    }
}

pub(crate) fn delete_request(keys: Keys, options: DeleteOptions) -> DeleteRangeRequest {
    let (key, range_end) = keys.into_wire();
    DeleteRangeRequest {
        key,
        range_end,
        prev_kv: options.prev_kv,
    }
}

/// Returns the revision of a response header.
pub(crate) fn revision(header: &Option<ResponseHeader>) -> Revision {
    Revision::from_wire(header.as_ref().map_or(0, |header| header.revision))
}

impl List {
    pub(crate) fn from_wire(revision: Revision, response: RangeResponse) -> List {
        List {
            revision,
            kvs: KeyValue::from_wire_list(response.kvs),
            count: response.count.unsigned_abs(),
            more: response.more,
        }
    }
}

impl PutResponse {
    pub(crate) fn from_wire(revision: Revision, response: wire::PutResponse) -> PutResponse {
        PutResponse {
            revision,
            prev_kv: response.prev_kv.map(KeyValue::from_wire),
        }
    }
}

impl DeleteResponse {
    pub(crate) fn from_wire(revision: Revision, response: DeleteRangeResponse) -> DeleteResponse {
        DeleteResponse {
            revision,
            deleted: response.deleted.unsigned_abs(),
            prev_kvs: KeyValue::from_wire_list(response.prev_kvs),
        }
    }
}

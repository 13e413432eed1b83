//! The KV API: range, put, delete and compact.

use std::str;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::{
    self as wire, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    RangeRequest, RangeResponse, ResponseHeader,
};
use holdfast_proto::etcd::mvccpb;
use serde::de::DeserializeOwned;
use tonic::transport::Channel;

use crate::client::{Client, MAX_MESSAGE_BYTES};
use crate::error::Error;
use crate::keys::{Keys, bytes};

/// One version of a key.
///
/// The bytes share the buffer of the entire response, so copy them if you keep them for long.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that created the key. After a deletion, the next write creates the key again.
    pub create_revision: i64,
    /// The revision of this version.
    pub mod_revision: i64,
    /// The number of writes since the key was created, starting at 1.
    pub version: i64,
    /// The ID of the attached lease, or 0.
    pub lease: i64,
}

impl KeyValue {
    pub(crate) fn from_wire(wire: mvccpb::KeyValue) -> KeyValue {
        KeyValue {
            key: wire.key,
            value: wire.value,
            create_revision: wire.create_revision,
            mod_revision: wire.mod_revision,
            version: wire.version,
            lease: wire.lease,
        }
    }

    pub(crate) fn from_wire_list(wire: Vec<mvccpb::KeyValue>) -> Vec<KeyValue> {
        wire.into_iter().map(KeyValue::from_wire).collect()
    }

    /// Returns the key as a string.
    ///
    /// # Errors
    /// [`Error::InvalidValue`] if it is not UTF-8.
    pub fn key_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.key).map_err(|error| self.invalid(&error))
    }

    /// Returns the value as a string.
    ///
    /// # Errors
    /// [`Error::InvalidValue`] if it is not UTF-8.
    pub fn value_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.value).map_err(|error| self.invalid(&error))
    }

    /// Deserializes the value from JSON.
    ///
    /// ```
    /// use holdfast_client::KeyValue;
    ///
    /// let kv = KeyValue { value: "[1, 2]".into(), ..KeyValue::default() };
    /// assert_eq!(kv.json::<Vec<u8>>()?, [1, 2]);
    /// # Ok::<(), holdfast_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidValue`] if deserialization fails.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.value).map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, error: &dyn std::error::Error) -> Error {
        Error::InvalidValue {
            key: self.key.escape_ascii().to_string(),
            message: error.to_string(),
        }
    }
}

/// Options for reading keys. The default is a linearizable read of all matching keys at the latest revision, sorted by
/// key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// The maximum number of keys to return, or 0 for no limit.
    pub limit: i64,
    /// The revision to read at, or 0 for the latest.
    pub revision: i64,
    /// Reads a member's local state without contacting the others. Faster, but possibly stale.
    pub serializable: bool,
    /// Omits the values.
    pub keys_only: bool,
    /// Returns only the count.
    pub count_only: bool,
    /// The sort order, which is applied before the limit.
    pub order: Order,
}

/// The sort order of a list.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Keys, ListOptions, Order};
///
/// let newest = ListOptions { limit: 1, order: Order::NewestFirst, ..ListOptions::default() };
/// println!("{:?}", client.list_with(Keys::prefix("pods/"), newest).await?.kvs);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    /// The store's current revision at the time of the read, even if an older revision was requested.
    pub revision: i64,
    /// The keys.
    pub kvs: Vec<KeyValue>,
    /// The number of matching keys, ignoring the limit.
    pub count: i64,
    /// Whether the limit truncated the result.
    pub more: bool,
}

/// Options for writing a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// The ID of the lease to attach, or 0 for none.
    pub lease: i64,
    /// Returns the previous version of the key.
    pub prev_kv: bool,
    /// Keeps the current value and changes only the lease.
    pub ignore_value: bool,
    /// Keeps the current lease.
    pub ignore_lease: bool,
}

/// The result of a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResponse {
    /// The revision of the write.
    pub revision: i64,
    /// The previous version, if it existed and [`PutOptions::prev_kv`] was set.
    pub prev_kv: Option<KeyValue>,
}

/// The result of a delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteResponse {
    /// The revision of the deletion, or the current revision if nothing was deleted.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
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
    /// [`Error::Rejected`] for an empty key; see [`Error`] for the rest.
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
    /// let options = ListOptions { limit: 10, ..ListOptions::default() };
    /// let ten = client.list_with(Keys::prefix("pods/"), options).await?;
    /// println!("{} of {}", ten.kvs.len(), ten.count);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Compacted`] if the requested revision is compacted, [`Error::Rejected`] if it is in the future.
    pub async fn list_with(
        &self,
        keys: impl Into<Keys>,
        options: ListOptions,
    ) -> Result<List, Error> {
        let response = self.range(range_request(keys.into(), options)).await?;
        Ok(List::from_wire(response))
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
    /// After [`Error::Unknown`] the value may have been written.
    pub async fn put(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<i64, Error> {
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
    /// let options = PutOptions { lease: lease.id(), ..PutOptions::default() };
    /// client.put_with("workers/7", "10.0.0.7:80", options).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Error::Unknown`] the value may have been written.
    pub async fn put_with(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        options: PutOptions,
    ) -> Result<PutResponse, Error> {
        let request = put_request(bytes(key), bytes(value), options);
        let put = |channel, request| async move { kv(channel).put(request).await };
        Ok(PutResponse::from_wire(self.write(request, put).await?))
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
    /// After [`Error::Unknown`] the keys may have been deleted.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<DeleteResponse, Error> {
        self.delete_range(delete_request(keys.into(), false)).await
    }

    /// Deletes keys and returns their previous values.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for kv in client.take("greeting").await?.prev_kvs {
    ///     println!("it was {}", kv.value_str()?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`Error::Unknown`] the keys may have been deleted.
    pub async fn take(&self, keys: impl Into<Keys>) -> Result<DeleteResponse, Error> {
        self.delete_range(delete_request(keys.into(), true)).await
    }

    async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteResponse, Error> {
        let delete = |channel, request| async move { kv(channel).delete_range(request).await };
        Ok(DeleteResponse::from_wire(
            self.write(request, delete).await?,
        ))
    }

    /// Compacts the history before revision `at`. Revision `at` itself remains readable.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let revision = client.status().await?.revision;
    /// client.compact(revision - 1_000).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Compacted`] if `at` is already compacted, [`Error::Rejected`] if it is in the future.
    pub async fn compact(&self, at: i64) -> Result<(), Error> {
        let request = CompactionRequest {
            revision: at,
            physical: false,
        };
        let compact = |channel, request| async move { kv(channel).compact(request).await };
        self.write(request, compact).await.map(drop)
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let range = |channel, request| async move { kv(channel).range(request).await };
        self.read(request, range).await
    }
}

/// Returns the KV service client for a channel.
pub(crate) fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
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
        limit: options.limit,
        revision: options.revision,
        sort_order: order.into(),
        sort_target: target.into(),
        serializable: options.serializable,
        keys_only: options.keys_only,
        count_only: options.count_only,
        ..RangeRequest::default()
    }
}

pub(crate) fn put_request(key: Bytes, value: Bytes, options: PutOptions) -> PutRequest {
    PutRequest {
        key,
        value,
        lease: options.lease,
        prev_kv: options.prev_kv,
        ignore_value: options.ignore_value,
        ignore_lease: options.ignore_lease,
    }
}

pub(crate) fn delete_request(keys: Keys, prev_kv: bool) -> DeleteRangeRequest {
    let (key, range_end) = keys.into_wire();
    DeleteRangeRequest {
        key,
        range_end,
        prev_kv,
    }
}

/// Returns the revision of a response header. Only responses nested in a transaction may lack one.
pub(crate) fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

impl List {
    pub(crate) fn from_wire(response: RangeResponse) -> List {
        List {
            revision: revision(&response.header),
            kvs: KeyValue::from_wire_list(response.kvs),
            count: response.count,
            more: response.more,
        }
    }
}

impl PutResponse {
    pub(crate) fn from_wire(response: wire::PutResponse) -> PutResponse {
        PutResponse {
            revision: revision(&response.header),
            prev_kv: response.prev_kv.map(KeyValue::from_wire),
        }
    }
}

impl DeleteResponse {
    pub(crate) fn from_wire(response: DeleteRangeResponse) -> DeleteResponse {
        DeleteResponse {
            revision: revision(&response.header),
            deleted: response.deleted,
            prev_kvs: KeyValue::from_wire_list(response.prev_kvs),
        }
    }
}

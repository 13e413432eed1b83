//! Reading and writing keys, and compaction: one request, one answer.

use std::str;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader,
};
use holdfast_proto::etcd::mvccpb;
use serde::de::DeserializeOwned;
use tonic::transport::Channel;

use crate::client::MESSAGE_BYTES;
use crate::keys::bytes;
use crate::{Client, Error, Keys};

/// One version of one key.
///
/// Its bytes are a part of the whole answer: copy what you keep for long.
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
    /// How often the key was written since it was created: 1 for a new key.
    pub version: i64,
    /// The lease with which the key ends; 0 if there is none.
    pub lease: i64,
}

impl KeyValue {
    pub(crate) fn of(wire: mvccpb::KeyValue) -> KeyValue {
        KeyValue {
            key: wire.key,
            value: wire.value,
            create_revision: wire.create_revision,
            mod_revision: wire.mod_revision,
            version: wire.version,
            lease: wire.lease,
        }
    }

    pub(crate) fn all_of(wire: Vec<mvccpb::KeyValue>) -> Vec<KeyValue> {
        wire.into_iter().map(KeyValue::of).collect()
    }

    /// The key as text.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is no UTF-8.
    pub fn key_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.key).map_err(|error| self.invalid(&error))
    }

    /// The value as text.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is no UTF-8.
    pub fn value_str(&self) -> Result<&str, Error> {
        str::from_utf8(&self.value).map_err(|error| self.invalid(&error))
    }

    /// The value, read from JSON.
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
    /// [`Error::Invalid`] if it is something else.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.value).map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, error: &dyn std::error::Error) -> Error {
        Error::Invalid {
            key: self.key.escape_ascii().to_string(),
            message: error.to_string(),
        }
    }
}

/// How to read. The default reads all keys at the newest revision, in their order, and sees every acknowledged write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// The most keys to return; 0 for all.
    pub limit: i64,
    /// Revision to read at; 0 for the newest.
    pub revision: i64,
    /// Read one member's own state without asking the others: faster, but possibly out of date.
    pub serializable: bool,
    /// Leave the values out.
    pub keys_only: bool,
    /// Leave the keys out too.
    pub count_only: bool,
    /// The order, which also decides which keys a limit leaves out.
    pub order: Order,
}

/// The order of a list.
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
    /// By key.
    #[default]
    Key,
    /// By key, the last one first.
    KeyDescending,
    /// The key that was created first comes first.
    OldestFirst,
    /// The key that was created last comes first.
    NewestFirst,
    /// The key that was written last comes first.
    LastWrittenFirst,
}

/// Keys as they were at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    /// The newest revision of the store at the time of the read, even if an older revision was read.
    pub revision: i64,
    /// The keys.
    pub kvs: Vec<KeyValue>,
    /// How many keys match, including those that the limit left out.
    pub count: i64,
    /// Whether the limit left keys out.
    pub more: bool,
}

/// How to write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// The lease with which the key ends; 0 for none.
    pub lease: i64,
    /// Answer with the previous version.
    pub prev_kv: bool,
    /// Keep the value that is there, and change only the lease.
    pub ignore_value: bool,
    /// Keep the lease that is there.
    pub ignore_lease: bool,
}

/// What a write did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The revision that it made.
    pub revision: i64,
    /// The previous version, if [`PutOptions::prev_kv`] asked for it and there was one.
    pub prev_kv: Option<KeyValue>,
}

/// What a deletion did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The revision that the deletion made; the current one if there was nothing to delete.
    pub revision: i64,
    /// How many keys were deleted.
    pub deleted: i64,
    /// What was deleted, if that was asked for.
    pub prev_kvs: Vec<KeyValue>,
}

impl Client {
    /// Reads one key, as it is now.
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
    /// [`Error::Refused`] for an empty key; see [`Error`] for the rest.
    pub async fn get(&self, key: impl Into<Vec<u8>>) -> Result<Option<KeyValue>, Error> {
        let list = self.list(bytes(key)).await?;
        Ok(list.kvs.into_iter().next())
    }

    /// Reads keys, as they are now, in order.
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

    /// Reads keys in another way.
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
    /// [`Error::Compacted`] or [`Error::Refused`] if `options` name a revision too old or too new.
    pub async fn list_with(
        &self,
        keys: impl Into<Keys>,
        options: ListOptions,
    ) -> Result<List, Error> {
        let answer = self.range(range_request(keys.into(), options)).await?;
        Ok(List::of(answer))
    }

    /// Writes a key, and returns the revision that this made.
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

    /// Writes a key in another way, such as one that ends with a lease.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    /// use holdfast_client::PutOptions;
    ///
    /// // The key is there for as long as this program runs.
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
    ) -> Result<Written, Error> {
        let request = put_request(bytes(key), bytes(value), options);
        let put = |channel, request| async move { kv(channel).put(request).await };
        Ok(Written::of(self.write(request, put).await?))
    }

    /// Deletes keys, all at one revision.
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
    /// After [`Error::Unknown`] the keys may be gone.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<Deleted, Error> {
        self.delete_range(delete_request(keys.into(), false)).await
    }

    /// Deletes keys, and answers with what they were.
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
    /// After [`Error::Unknown`] the keys may be gone.
    pub async fn take(&self, keys: impl Into<Keys>) -> Result<Deleted, Error> {
        self.delete_range(delete_request(keys.into(), true)).await
    }

    async fn delete_range(&self, request: DeleteRangeRequest) -> Result<Deleted, Error> {
        let delete = |channel, request| async move { kv(channel).delete_range(request).await };
        Ok(Deleted::of(self.write(request, delete).await?))
    }

    /// Removes the history before revision `at`. The state at `at` itself stays readable.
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
    /// [`Error::Compacted`] if that has been done already, [`Error::Refused`] if `at` is in the future.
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

/// The KV service of one member.
pub(crate) fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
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

/// The revision of an answer. Only an answer from inside a transaction may come without a header.
pub(crate) fn revision(header: &Option<ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |header| header.revision)
}

impl List {
    pub(crate) fn of(answer: RangeResponse) -> List {
        List {
            revision: revision(&answer.header),
            kvs: KeyValue::all_of(answer.kvs),
            count: answer.count,
            more: answer.more,
        }
    }
}

impl Written {
    pub(crate) fn of(answer: PutResponse) -> Written {
        Written {
            revision: revision(&answer.header),
            prev_kv: answer.prev_kv.map(KeyValue::of),
        }
    }
}

impl Deleted {
    pub(crate) fn of(answer: DeleteRangeResponse) -> Deleted {
        Deleted {
            revision: revision(&answer.header),
            deleted: answer.deleted,
            prev_kvs: KeyValue::all_of(answer.prev_kvs),
        }
    }
}

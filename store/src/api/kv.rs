//! Reads, writes and compaction.

use std::future::IntoFuture;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader,
};
use holdfast_state::auth::Access;
use holdfast_state::{CommandResponse, Reader, RequestError, StoreError, View};

use super::store::{request_context, run_blocking};
use super::types::copy;
use super::{Error, ErrorKind, KeyValue, Keys, LeaseId, Revision, Store};
use crate::bootstrap::MemberHandle;
use crate::types::{NodeError, error_chain};
use crate::validation;

/// How much work a read may do on the caller's task: a few milliseconds. Longer reads move to the blocking pool.
const MAX_INLINE_WORK: u64 = 10_000;

impl Store {
    /// Reads one key. The read is linearizable: it reflects every write that was acknowledged before the call.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(Keys::one(key)).await?.kvs.pop())
    }

    /// Reads a range of keys in ascending order, all at one revision.
    ///
    /// ```
    /// # async fn example(store: holdfast_store::Store) -> Result<(), holdfast_store::Error> {
    /// # use holdfast_store::Keys;
    /// let mut page = store.range(Keys::prefix("jobs/")).limit(100).await?;
    /// while let Some(last) = page.kvs.last().filter(|_| page.more) {
    ///     let next = store.range(Keys::prefix("jobs/")).after(&last.key);
    ///     page = next.at(page.revision).limit(100).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn range(&self, keys: impl Into<Keys>) -> Range<'_> {
        Range {
            store: self,
            request: range_request(keys.into()),
        }
    }

    /// Writes a value, and returns the revision of the write. A request, transactions included, may have 1.5 MiB.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put<'_> {
        Put {
            store: self,
            request: put_request(key, value),
        }
    }

    /// Deletes keys, and returns how many existed.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<u64, Error> {
        let request = delete_request(keys.into());
        validation::delete_range(&request).map_err(Error::from_validation)?;
        match self.propose(Op::DeleteRange(request)).await? {
            CommandResponse::DeleteRange(response) => Ok(response.deleted.unsigned_abs()),
            _ => Err(unexpected_response()),
        }
    }

    /// Discards the history before `revision` on all members. Older revisions can no longer be read or watched.
    pub async fn compact(&self, revision: Revision) -> Result<(), Error> {
        let request = CompactionRequest {
            revision: revision.get(),
            physical: false,
        };
        self.propose(Op::Compact(request)).await.map(drop)
    }
}

/// A write, which is sent when it is awaited. [`Store::put`] creates one.
#[derive(Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Put<'a> {
    store: &'a Store,
    request: PutRequest,
}

impl Put<'_> {
    /// Attaches the key to a lease. The key is deleted when the lease expires or is revoked.
    pub fn lease(mut self, lease: LeaseId) -> Self {
        self.request.lease = lease.get();
        self
    }
}

impl<'a> IntoFuture for Put<'a> {
    type Output = Result<Revision, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            validation::put(&self.request).map_err(Error::from_validation)?;
            match self.store.propose(Op::Put(self.request)).await? {
                CommandResponse::Put(response) => Ok(revision_of(response.header.as_ref())),
                _ => Err(unexpected_response()),
            }
        })
    }
}

/// A range read, which is sent when it is awaited. [`Store::range`] creates one.
#[derive(Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Range<'a> {
    store: &'a Store,
    request: RangeRequest,
}

impl Range<'_> {
    /// Returns at most `limit` keys. With a limit of zero, the keys are only counted.
    pub fn limit(mut self, limit: usize) -> Self {
        self.request.limit = i64::try_from(limit).unwrap_or(i64::MAX);
        self.request.count_only = limit == 0;
        self
    }

    /// Skips the keys up to and including `key`. Together with [`Range::at`], this reads the next page.
    pub fn after(mut self, key: impl AsRef<[u8]>) -> Self {
        if self.request.range_end.is_empty() && !self.request.key.is_empty() {
            self.request.range_end = [&self.request.key[..], b"\0"].concat().into();
        }
        let start = [key.as_ref(), b"\0"].concat().into();
        self.request.key = self.request.key.max(start);
        self
    }

    /// Reads the keys as they were at a past revision.
    pub fn at(mut self, revision: Revision) -> Self {
        self.request.revision = revision.get();
        self
    }

    /// Leaves the values empty.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Reads this member's local state without contacting the leader. That works without a quorum, but may be stale.
    pub fn serializable(mut self) -> Self {
        self.request.serializable = true;
        self
    }
}

impl<'a> IntoFuture for Range<'a> {
    type Output = Result<Page, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { store, request } = self;
        Box::pin(async move {
            validation::range(&request).map_err(Error::from_validation)?;
            let handle = store.handle()?;
            let access = Access::Read(&request.key, &request.range_end);
            let view = handle
                .node
                .read(&request_context(&handle), access, request.serializable)
                .await
                .map_err(Error::from_read)?;
            let revision =
                Revision::new(request.revision).unwrap_or(Revision::from_state(view.revision));
            let is_count = request.count_only;
            let result = evaluate(handle, view, move |reader, view, work| {
                reader.range_with_budget(view, &request, work, &|| true)
            })
            .await?;
            Ok(Page {
                revision,
                kvs: result
                    .records
                    .iter()
                    .map(|record| KeyValue::from_proto(record.to_key_value()))
                    .collect(),
                more: result.more || (is_count && result.count > 0),
                count: result.count.unsigned_abs(),
            })
        })
    }
}

/// The result of a range read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The revision at which the keys were read. A watch from the next revision reports all later changes.
    pub revision: Revision,
    /// The keys in ascending order.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit cut the result short.
    pub more: bool,
    /// The number of keys in the range, regardless of the limit.
    pub count: u64,
}

/// Evaluates a read inline, or on the blocking pool if it exceeds its work limit, which `read` reports with `None`.
pub(super) async fn evaluate<T: Send + 'static>(
    handle: MemberHandle,
    view: Arc<View>,
    read: impl Fn(&Reader, &View, u64) -> Result<Result<Option<T>, RequestError>, StoreError>
    + Send
    + 'static,
) -> Result<T, Error> {
    let attempt = move |work| match read(handle.node.reader(), &view, work) {
        Ok(result) => result.map_err(|error| Error::from_read(error.into())),
        Err(error) => {
            handle
                .node
                .stop_with_error(format!("the store cannot be read: {}", error_chain(&error)));
            Err(Error::new(ErrorKind::Io, error))
        }
    };
    match attempt(MAX_INLINE_WORK)? {
        Some(result) => Ok(result),
        None => run_blocking(move || attempt(u64::MAX))
            .await??
            .ok_or_else(Error::stopped),
    }
}

pub(super) fn range_request(Keys { key, range_end }: Keys) -> RangeRequest {
    RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    }
}

pub(super) fn put_request(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> PutRequest {
    PutRequest {
        key: copy(key),
        value: copy(value),
        ..PutRequest::default()
    }
}

pub(super) fn delete_request(Keys { key, range_end }: Keys) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    }
}

pub(super) fn revision_of(header: Option<&ResponseHeader>) -> Revision {
    Revision::from_state(header.map_or(0, |header| header.revision))
}

pub(super) fn unexpected_response() -> Error {
    Error::from_write(NodeError::unexpected_response())
}

//! Transactions.

use std::future::IntoFuture;

use futures_util::future::BoxFuture;
use holdfast_proto::command::command;
use holdfast_proto::etcd::etcdserverpb as pb;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_state::CommandResponse;
use holdfast_state::auth::Access;

use super::kv::{
    delete_request, evaluate, put_request, range_request, revision_of, unexpected_response,
};
use super::store::request_context;
use super::types::copy;
use super::{Error, KeyValue, Keys, LeaseId, Revision, Store};
use crate::validation::{self, MAX_TXN_KEYS};

impl Store {
    /// Starts a transaction, which runs one of two lists of operations atomically, depending on comparisons.
    ///
    /// ```
    /// # async fn example(store: holdfast_store::Store) -> Result<(), holdfast_store::Error> {
    /// # use holdfast_store::{Compare, Op};
    /// let response = store
    ///     .txn()
    ///     .when(Compare::missing("owner"))
    ///     .then(Op::put("owner", "n1"))
    ///     .otherwise(Op::get("owner"))
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn txn(&self) -> Txn<'_> {
        Txn {
            store: self,
            request: pb::TxnRequest::default(),
        }
    }
}

/// A transaction, which is sent when it is awaited. [`Store::txn`] creates one.
///
/// It may have 128 comparisons and 128 operations in each branch. A branch must not put a key twice, or put a
/// key that it also deletes; as in etcd, deletes without an upper bound are exempt from that check.
///
/// All writes of a transaction share one revision.
#[derive(Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Txn<'a> {
    store: &'a Store,
    request: pb::TxnRequest,
}

impl Txn<'_> {
    /// Adds a comparison.
    pub fn when(mut self, compare: Compare) -> Self {
        self.request.compare.push(compare.0);
        self
    }

    /// Adds an operation that runs if all comparisons hold.
    pub fn then(mut self, op: Op) -> Self {
        self.request.success.push(pb::RequestOp {
            request: Some(op.0),
        });
        self
    }

    /// Adds an operation that runs if any comparison fails.
    pub fn otherwise(mut self, op: Op) -> Self {
        self.request.failure.push(pb::RequestOp {
            request: Some(op.0),
        });
        self
    }
}

impl<'a> IntoFuture for Txn<'a> {
    type Output = Result<TxnResponse, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { store, request } = self;
        Box::pin(async move {
            let handle = store.handle()?;
            validation::txn(&request, handle.config.max_txn_ops).map_err(Error::from_validation)?;
            if handle.node.reader().estimate_scanned_keys(&request) > MAX_TXN_KEYS {
                return Err(Error::invalid(format!(
                    "the transaction would read more than {MAX_TXN_KEYS} keys"
                )));
            }
            let response = if validation::is_read_only(&request) {
                let view = handle
                    .node
                    .read(&request_context(&handle), Access::Txn(&request), false)
                    .await
                    .map_err(Error::from_read)?;
                evaluate(handle, view, move |reader, view, work| {
                    reader.txn_with_budget(view, &request, work, &|| true)
                })
                .await?
            } else {
                match store.propose(command::Op::Txn(request)).await? {
                    CommandResponse::Txn(response) => response,
                    _ => return Err(unexpected_response()),
                }
            };
            let responses = response.responses.into_iter().map(|op| match op.response {
                Some(Response::ResponseRange(range)) => Ok(OpResponse::Get(
                    range.kvs.into_iter().map(KeyValue::from_proto).collect(),
                )),
                Some(Response::ResponsePut(_)) => Ok(OpResponse::Put),
                Some(Response::ResponseDeleteRange(delete)) => {
                    Ok(OpResponse::Delete(delete.deleted.unsigned_abs()))
                }
                Some(Response::ResponseTxn(_)) | None => Err(unexpected_response()),
            });
            Ok(TxnResponse {
                succeeded: response.succeeded,
                revision: revision_of(response.header.as_ref()),
                responses: responses.collect::<Result<_, _>>()?,
            })
        })
    }
}

/// A condition on one key. It tests for equality unless a method such as [`Compare::less`] says otherwise.
///
/// A missing key has version 0, no lease, and revisions below all others. Every comparison of its value fails.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Compare(pb::Compare);

impl Compare {
    /// The key exists.
    pub fn exists(key: impl AsRef<[u8]>) -> Self {
        Self::version(key, 0).greater()
    }

    /// The key does not exist.
    pub fn missing(key: impl AsRef<[u8]>) -> Self {
        Self::version(key, 0)
    }

    /// Compares the value of the key.
    pub fn value(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::new(key, CompareTarget::Value, TargetUnion::Value(copy(value)))
    }

    /// Compares the revision at which the key was last modified.
    pub fn mod_revision(key: impl AsRef<[u8]>, revision: Revision) -> Self {
        Self::new(
            key,
            CompareTarget::Mod,
            TargetUnion::ModRevision(revision.get()),
        )
    }

    /// Compares the revision at which the key was created.
    pub fn create_revision(key: impl AsRef<[u8]>, revision: Revision) -> Self {
        Self::new(
            key,
            CompareTarget::Create,
            TargetUnion::CreateRevision(revision.get()),
        )
    }

    /// Compares the version of the key.
    pub fn version(key: impl AsRef<[u8]>, version: u64) -> Self {
        Self::new(
            key,
            CompareTarget::Version,
            TargetUnion::Version(i64::try_from(version).unwrap_or(i64::MAX)),
        )
    }

    /// Compares the lease that the key is attached to.
    pub fn lease(key: impl AsRef<[u8]>, lease: LeaseId) -> Self {
        Self::new(key, CompareTarget::Lease, TargetUnion::Lease(lease.get()))
    }

    /// Holds if the stored value differs from the given one.
    pub fn not_equal(self) -> Self {
        self.with_result(CompareResult::NotEqual)
    }

    /// Holds if the stored value is less than the given one.
    pub fn less(self) -> Self {
        self.with_result(CompareResult::Less)
    }

    /// Holds if the stored value is greater than the given one.
    pub fn greater(self) -> Self {
        self.with_result(CompareResult::Greater)
    }

    fn new(key: impl AsRef<[u8]>, target: CompareTarget, operand: TargetUnion) -> Self {
        Self(pb::Compare {
            key: copy(key),
            target: target.into(),
            target_union: Some(operand),
            ..pb::Compare::default()
        })
    }

    fn with_result(mut self, result: CompareResult) -> Self {
        self.0.result = result.into();
        self
    }
}

/// An operation in a transaction.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Op(Request);

impl Op {
    /// Reads keys. The read sees the earlier writes of the same transaction.
    pub fn get(keys: impl Into<Keys>) -> Self {
        Self(Request::RequestRange(range_request(keys.into())))
    }

    /// Writes a value.
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self(Request::RequestPut(put_request(key, value)))
    }

    /// Writes a value, and attaches the key to a lease.
    pub fn put_with_lease(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: LeaseId) -> Self {
        Self(Request::RequestPut(pb::PutRequest {
            lease: lease.get(),
            ..put_request(key, value)
        }))
    }

    /// Deletes keys.
    pub fn delete(keys: impl Into<Keys>) -> Self {
        Self(Request::RequestDeleteRange(delete_request(keys.into())))
    }
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResponse {
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// The revision of the store after the transaction.
    pub revision: Revision,
    /// One response for each operation of the branch that ran.
    pub responses: Vec<OpResponse>,
}

/// The result of an operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpResponse {
    /// The keys that were read.
    Get(Vec<KeyValue>),
    /// The value was written.
    Put,
    /// The number of keys that were deleted.
    Delete(u64),
}

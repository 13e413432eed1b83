//! Transactions: atomically run one list of operations if all comparisons hold, and another list otherwise.

use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{self as wire, RequestOp, TxnRequest};

use crate::client::Client;
use crate::error::{self, Error};
use crate::keys::{Keys, bytes};
use crate::kv::{
    DeleteOptions, DeleteResponse, KeyValue, List, ListOptions, PutOptions, PutResponse,
    delete_request, put_request, range_request, revision,
};
use crate::types::{LeaseId, Revision};

/// A transaction builder.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Compare, Op, Txn};
///
/// // Writes only if the key has not changed since it was read.
/// if let Some(kv) = client.get("config").await? {
///     let update = Txn::new()
///         .when(Compare::unchanged(&kv))
///         .and_then(Op::put("config", "new"))
///         .or_else(Op::get("config"));
///     let response = client.txn(update).await?;
///     println!("written: {}", response.succeeded);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Txn {
    request: TxnRequest,
}

impl Txn {
    /// Creates an empty transaction.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. All of them must hold.
    #[must_use]
    pub fn when(mut self, compare: Compare) -> Txn {
        self.request.compare.push(compare.0);
        self
    }

    /// Adds an operation to run if the conditions hold.
    #[must_use]
    pub fn and_then(mut self, op: Op) -> Txn {
        self.request.success.push(op.0);
        self
    }

    /// Adds an operation to run if the conditions do not hold.
    #[must_use]
    pub fn or_else(mut self, op: Op) -> Txn {
        self.request.failure.push(op.0);
        self
    }
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareOp {
    /// The stored value equals the operand.
    Equal,
    /// The stored value is greater than the operand.
    Greater,
    /// The stored value is less than the operand.
    Less,
    /// The stored value differs from the operand.
    NotEqual,
}

/// A condition on a key, or on every key in a range. The revisions of a missing key are less than any
/// revision, its version is 0, it has no lease, and every comparison of its value is false.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Compare, CompareOp, Op, Txn};
///
/// let is_low = Compare::value("fuel", CompareOp::Less, "20");
/// let is_idle = Compare::missing("refuelling");
/// client.txn(Txn::new().when(is_low).when(is_idle).and_then(Op::put("refuelling", ""))).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Compare(wire::Compare);

impl Compare {
    /// Holds if the key has not been written or deleted since it was read.
    pub fn unchanged(kv: &KeyValue) -> Compare {
        Compare::mod_revision(kv.key.clone(), CompareOp::Equal, kv.mod_revision)
    }

    /// Holds if the key does not exist.
    pub fn missing(key: impl Into<Keys>) -> Compare {
        Compare::version(key, CompareOp::Equal, 0)
    }

    /// Holds if the key exists.
    pub fn exists(key: impl Into<Keys>) -> Compare {
        Compare::version(key, CompareOp::Greater, 0)
    }

    /// Compares the revision of the last write.
    pub fn mod_revision(keys: impl Into<Keys>, op: CompareOp, operand: Revision) -> Compare {
        let operand = TargetUnion::ModRevision(operand.get());
        Compare::new(keys.into(), op, CompareTarget::Mod, operand)
    }

    /// Compares the revision that created the key.
    pub fn create_revision(keys: impl Into<Keys>, op: CompareOp, operand: Revision) -> Compare {
        let operand = TargetUnion::CreateRevision(operand.get());
        Compare::new(keys.into(), op, CompareTarget::Create, operand)
    }

    /// Compares the number of writes since creation.
    pub fn version(keys: impl Into<Keys>, op: CompareOp, operand: u64) -> Compare {
        let operand = TargetUnion::Version(operand.try_into().unwrap_or(i64::MAX));
        Compare::new(keys.into(), op, CompareTarget::Version, operand)
    }

    /// Compares the value, byte by byte.
    pub fn value(keys: impl Into<Keys>, op: CompareOp, operand: impl Into<Vec<u8>>) -> Compare {
        let operand = TargetUnion::Value(bytes(operand));
        Compare::new(keys.into(), op, CompareTarget::Value, operand)
    }

    /// Compares the lease.
    pub fn lease(keys: impl Into<Keys>, op: CompareOp, operand: Option<LeaseId>) -> Compare {
        let operand = TargetUnion::Lease(operand.map_or(0, LeaseId::get));
        Compare::new(keys.into(), op, CompareTarget::Lease, operand)
    }

    fn new(keys: Keys, op: CompareOp, target: CompareTarget, operand: TargetUnion) -> Compare {
        let (key, range_end) = keys.into_wire();
        let result = match op {
            CompareOp::Equal => CompareResult::Equal,
            CompareOp::Greater => CompareResult::Greater,
            CompareOp::Less => CompareResult::Less,
            CompareOp::NotEqual => CompareResult::NotEqual,
        };
        Compare(wire::Compare {
            result: result.into(),
            target: target.into(),
            key,
            range_end,
            target_union: Some(operand),
        })
    }
}

/// An operation in a transaction.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Op, OpResponse, Txn};
///
/// let swap = Txn::new().and_then(Op::delete("old")).and_then(Op::put("new", "1"));
/// if let [OpResponse::Delete(old), _] = &client.txn(swap).await?.responses[..] {
///     println!("{} keys were there", old.deleted);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Op(RequestOp);

impl Op {
    /// Reads keys. Sees what earlier operations of the transaction have written.
    pub fn get(keys: impl Into<Keys>) -> Op {
        Op::get_with(keys, ListOptions::default())
    }

    /// Reads keys with options.
    pub fn get_with(keys: impl Into<Keys>, options: ListOptions) -> Op {
        Op::new(Request::RequestRange(range_request(keys.into(), options)))
    }

    /// Writes a key.
    pub fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Op {
        Op::put_with(key, value, PutOptions::default())
    }

    /// Writes a key with options.
    pub fn put_with(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, options: PutOptions) -> Op {
        let request = put_request(bytes(key), bytes(value), options);
        Op::new(Request::RequestPut(request))
    }

    /// Deletes keys.
    pub fn delete(keys: impl Into<Keys>) -> Op {
        Op::delete_with(keys, DeleteOptions::new())
    }

    /// Deletes keys with options.
    pub fn delete_with(keys: impl Into<Keys>, options: DeleteOptions) -> Op {
        Op::new(Request::RequestDeleteRange(delete_request(
            keys.into(),
            options,
        )))
    }

    /// Runs a nested transaction.
    pub fn txn(txn: Txn) -> Op {
        Op::new(Request::RequestTxn(txn.request))
    }

    fn new(request: Request) -> Op {
        Op(RequestOp {
            request: Some(request),
        })
    }
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnResponse {
    /// The revision of the transaction, or the current revision if it changed nothing.
    pub revision: Revision,
    /// Whether the conditions held.
    pub succeeded: bool,
    /// The responses to the operations of the executed branch, in order.
    pub responses: Vec<OpResponse>,
}

/// The response to one operation of a transaction. Its `revision` is that of the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpResponse {
    /// The response to [`Op::get`].
    Get(List),
    /// The response to [`Op::put`].
    Put(PutResponse),
    /// The response to [`Op::delete`].
    Delete(DeleteResponse),
    /// The response to [`Op::txn`].
    Txn(TxnResponse),
}

impl TxnResponse {
    fn from_wire(revision: Revision, response: wire::TxnResponse) -> Result<TxnResponse, Error> {
        let responses = response.responses.into_iter().map(|op| {
            Ok(match op.response {
                Some(Response::ResponseRange(range)) => {
                    OpResponse::Get(List::from_wire(revision, range))
                }
                Some(Response::ResponsePut(put)) => {
                    OpResponse::Put(PutResponse::from_wire(revision, put))
                }
                Some(Response::ResponseDeleteRange(delete)) => {
                    OpResponse::Delete(DeleteResponse::from_wire(revision, delete))
                }
                Some(Response::ResponseTxn(txn)) => {
                    OpResponse::Txn(TxnResponse::from_wire(revision, txn)?)
                }
                None => return Err(error::protocol("missing response for an operation")),
            })
        });
        Ok(TxnResponse {
            revision,
            succeeded: response.succeeded,
            responses: responses.collect::<Result<_, _>>()?,
        })
    }
}

impl Client {
    /// Executes a transaction atomically. See [`Txn`].
    ///
    /// # Errors
    /// After [`Outcome::Unknown`](crate::Outcome::Unknown) the transaction may have been applied. A failed condition is not an error.
    pub async fn txn(&self, mut txn: Txn) -> Result<TxnResponse, Error> {
        self.namespace.prefix_txn(&mut txn.request);
        let mut response = self.call(txn.request).await?;
        self.namespace.strip_txn(&mut response);
        TxnResponse::from_wire(revision(&response.header), response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Txn {
        fn is_read(&self) -> bool {
            holdfast_api::Request::from(self.request.clone()).is_idempotent()
        }
    }

    #[test]
    fn transaction_is_read_only_if_no_branch_writes() {
        let read = Txn::new()
            .when(Compare::missing("a"))
            .and_then(Op::get("a"));
        assert!(read.is_read());
        assert!(!read.clone().or_else(Op::put("a", "1")).is_read());
        assert!(!Txn::new().and_then(Op::delete("a")).is_read());
        // A nested transaction may contain writes.
        assert!(!Txn::new().and_then(Op::txn(read)).is_read());
    }
}

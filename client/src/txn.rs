//! Transactions: if all conditions hold, do one list of operations, else another. All happens at one revision.

use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{self as wire, RequestOp, TxnRequest, TxnResponse};

use crate::keys::bytes;
use crate::kv::{delete_request, kv, put_request, range_request, revision};
use crate::{Client, Deleted, Error, KeyValue, Keys, List, ListOptions, PutOptions, Written};

/// A transaction in the making.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Compare, Op, Txn};
///
/// // Writes only if nobody has changed the key since it was read.
/// if let Some(kv) = client.get("config").await? {
///     let update = Txn::new()
///         .when(Compare::unchanged(&kv))
///         .and_then(Op::put("config", "new"))
///         .or_else(Op::get("config"));
///     let answer = client.txn(update).await?;
///     println!("written: {}", answer.succeeded);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Txn {
    request: TxnRequest,
}

impl Txn {
    /// A transaction that does nothing yet.
    pub fn new() -> Txn {
        Txn::default()
    }

    /// Adds a condition. All of them must hold.
    #[must_use]
    pub fn when(mut self, compare: Compare) -> Txn {
        self.request.compare.push(compare.0);
        self
    }

    /// Adds something to do if the conditions hold.
    #[must_use]
    pub fn and_then(mut self, op: Op) -> Txn {
        self.request.success.push(op.0);
        self
    }

    /// Adds something to do if the conditions do not hold.
    #[must_use]
    pub fn or_else(mut self, op: Op) -> Txn {
        self.request.failure.push(op.0);
        self
    }

    /// Whether it writes nothing, whatever its conditions say.
    fn is_read(&self) -> bool {
        let mut ops = self.request.success.iter().chain(&self.request.failure);
        ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
    }
}

/// How a condition compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CompareOp {
    /// Both are the same.
    Equal,
    /// What is there is greater.
    Greater,
    /// What is there is less.
    Less,
    /// They differ.
    NotEqual,
}

/// A condition on a key, or on every key of an interval. A missing key has revisions, version and lease 0, and no
/// condition on its value holds.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Compare, CompareOp, Op, Txn};
///
/// let is_low = Compare::value("fuel", CompareOp::Less, "20");
/// let nobody = Compare::missing("refuelling");
/// client.txn(Txn::new().when(is_low).when(nobody).and_then(Op::put("refuelling", ""))).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Compare(wire::Compare);

impl Compare {
    /// Nobody has written or deleted the key since it was read.
    pub fn unchanged(kv: &KeyValue) -> Compare {
        Compare::mod_revision(kv.key.clone(), CompareOp::Equal, kv.mod_revision)
    }

    /// There is no such key.
    pub fn missing(key: impl Into<Keys>) -> Compare {
        Compare::create_revision(key, CompareOp::Equal, 0)
    }

    /// Compares the revision of the last write.
    pub fn mod_revision(keys: impl Into<Keys>, op: CompareOp, than: i64) -> Compare {
        let than = TargetUnion::ModRevision(than);
        Compare::new(keys.into(), op, CompareTarget::Mod, than)
    }

    /// Compares the revision that created the key.
    pub fn create_revision(keys: impl Into<Keys>, op: CompareOp, than: i64) -> Compare {
        let than = TargetUnion::CreateRevision(than);
        Compare::new(keys.into(), op, CompareTarget::Create, than)
    }

    /// Compares the number of writes since creation.
    pub fn version(keys: impl Into<Keys>, op: CompareOp, than: i64) -> Compare {
        let than = TargetUnion::Version(than);
        Compare::new(keys.into(), op, CompareTarget::Version, than)
    }

    /// Compares the value, byte by byte.
    pub fn value(keys: impl Into<Keys>, op: CompareOp, than: impl Into<Vec<u8>>) -> Compare {
        let than = TargetUnion::Value(bytes(than));
        Compare::new(keys.into(), op, CompareTarget::Value, than)
    }

    /// Compares the lease.
    pub fn lease(keys: impl Into<Keys>, op: CompareOp, than: i64) -> Compare {
        let than = TargetUnion::Lease(than);
        Compare::new(keys.into(), op, CompareTarget::Lease, than)
    }

    fn new(keys: Keys, op: CompareOp, target: CompareTarget, than: TargetUnion) -> Compare {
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
            target_union: Some(than),
        })
    }
}

/// One thing that a transaction does.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use holdfast_client::{Op, OpAnswer, Txn};
///
/// let swap = Txn::new().and_then(Op::take("old")).and_then(Op::put("new", "1"));
/// if let [OpAnswer::Delete(old), _] = &client.txn(swap).await?.answers[..] {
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

    /// Reads keys in another way.
    pub fn get_with(keys: impl Into<Keys>, options: ListOptions) -> Op {
        Op::new(Request::RequestRange(range_request(keys.into(), options)))
    }

    /// Writes a key.
    pub fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Op {
        Op::put_with(key, value, PutOptions::default())
    }

    /// Writes a key in another way.
    pub fn put_with(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, options: PutOptions) -> Op {
        let request = put_request(bytes(key), bytes(value), options);
        Op::new(Request::RequestPut(request))
    }

    /// Deletes keys.
    pub fn delete(keys: impl Into<Keys>) -> Op {
        Op::new(Request::RequestDeleteRange(delete_request(
            keys.into(),
            false,
        )))
    }

    /// Deletes keys, and answers with what they were.
    pub fn take(keys: impl Into<Keys>) -> Op {
        Op::new(Request::RequestDeleteRange(delete_request(
            keys.into(),
            true,
        )))
    }

    /// A transaction with conditions of its own.
    pub fn txn(txn: Txn) -> Op {
        Op::new(Request::RequestTxn(txn.request))
    }

    fn new(request: Request) -> Op {
        Op(RequestOp {
            request: Some(request),
        })
    }
}

/// What a transaction did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnAnswer {
    /// The revision that the transaction made; the current one if it changed nothing. 0 for a transaction within
    /// another one.
    pub revision: i64,
    /// Whether the conditions held.
    pub succeeded: bool,
    /// The answers to the operations of the branch taken, in their order.
    pub answers: Vec<OpAnswer>,
}

/// The answer to one operation of a transaction. The answers within have no revision: it is that of the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpAnswer {
    /// The answer to [`Op::get`].
    Get(List),
    /// The answer to [`Op::put`].
    Put(Written),
    /// The answer to [`Op::delete`].
    Delete(Deleted),
    /// The answer to [`Op::txn`].
    Txn(TxnAnswer),
}

impl TxnAnswer {
    fn of(answer: TxnResponse) -> Result<TxnAnswer, Error> {
        let answers = answer.responses.into_iter().map(|op| {
            Ok(match op.response {
                Some(Response::ResponseRange(range)) => OpAnswer::Get(List::of(range)),
                Some(Response::ResponsePut(put)) => OpAnswer::Put(Written::of(put)),
                Some(Response::ResponseDeleteRange(delete)) => {
                    OpAnswer::Delete(Deleted::of(delete))
                }
                Some(Response::ResponseTxn(txn)) => OpAnswer::Txn(TxnAnswer::of(txn)?),
                None => return Err(Error::protocol("an operation without an answer")),
            })
        });
        Ok(TxnAnswer {
            revision: revision(&answer.header),
            succeeded: answer.succeeded,
            answers: answers.collect::<Result<_, _>>()?,
        })
    }
}

impl Client {
    /// Carries a transaction out, all of it or nothing. See [`Txn`].
    ///
    /// # Errors
    /// After [`Error::Unknown`] the transaction may have been carried out. Conditions that do not hold are no error.
    pub async fn txn(&self, txn: Txn) -> Result<TxnAnswer, Error> {
        let send = |channel, request| async move { kv(channel).txn(request).await };
        let answer = if txn.is_read() {
            self.read(txn.request, send).await
        } else {
            self.write(txn.request, send).await
        };
        TxnAnswer::of(answer?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_harmless_to_repeat_only_if_no_branch_writes() {
        let read = Txn::new()
            .when(Compare::missing("a"))
            .and_then(Op::get("a"));
        assert!(read.is_read());
        assert!(!read.clone().or_else(Op::put("a", "1")).is_read());
        assert!(!Txn::new().and_then(Op::delete("a")).is_read());
        // It may write further down.
        assert!(!Txn::new().and_then(Op::txn(read)).is_read());
    }
}

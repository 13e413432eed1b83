//! Bounds the stored data that the commands of one entry copy into responses and new writes.
//!
//! A command of twenty bytes can copy megabytes, and an entry holds thousands of commands that are written as one
//! batch. Without a bound, one entry could exhaust the memory of every member, and again at each restart.
//!
//! The charges decide which commands are rejected, so they depend only on the entry and the replicated state, and
//! changing them needs a new feature level.

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, TxnRequest};
use prost::Message;

use crate::mvcc::response_budget::KEY_OVERHEAD;
use crate::types::response::CommandResponse;

/// Once an entry was charged this much, its remaining commands are rejected if they [`may_copy`].
pub(super) const MAX_COPIED_BYTES: u64 = 256 << 20;

/// A written byte is held in the record, in our batch, in the engine's batch and in its memtable.
const COPIES_PER_WRITE: u64 = 4;

/// Returns whether a command may return or rewrite stored data.
pub(super) fn may_copy(op: &Op) -> bool {
    match op {
        Op::Put(request) | Op::NextPut(request) => put_copies(request),
        Op::DeleteRange(request) => request.prev_kv,
        Op::Txn(request) => txn_copies(request),
        // These rewrite a whole table, user or role.
        Op::Alarm(_) | Op::MemberChange(_) | Op::AuthChange(_) => true,
        Op::Compact(_)
        | Op::BumpRevision(_)
        | Op::LeaseGrant(_)
        | Op::LeaseRevoke(_)
        | Op::LeaseCheckpoints(_)
        | Op::LeaseExpiry(_)
        | Op::Authenticate(_) => false,
    }
}

fn put_copies(request: &PutRequest) -> bool {
    request.prev_kv || request.ignore_value
}

fn txn_copies(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestRange(_)) => true,
        Some(Request::RequestPut(request)) => put_copies(request),
        Some(Request::RequestDeleteRange(request)) => request.prev_kv,
        Some(Request::RequestTxn(request)) => txn_copies(request),
        None => false,
    })
}

/// Returns the charge for a command that returned and wrote this many bytes of keys and values.
pub(super) fn charge(response: &CommandResponse, returned: u64, written: usize) -> u64 {
    let listed = match response {
        CommandResponse::Alarm(response) => list_bytes(&response.alarms),
        CommandResponse::Members(members) => list_bytes(members),
        _ => 0,
    };
    listed + returned + COPIES_PER_WRITE * written as u64
}

fn list_bytes(items: &[impl Message]) -> u64 {
    items
        .iter()
        .map(|item| item.encoded_len() as u64 + KEY_OVERHEAD)
        .sum()
}

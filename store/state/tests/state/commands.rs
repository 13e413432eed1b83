//! Helpers for building commands and entries.

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use holdfast_state::{
    ApplyResult, BATCH_FORMAT, CommandResponse, Entry, FEATURE_LEVEL, LogId, Payload, RangeResult,
    RequestError, StateMachine,
};
use prost::Message;

pub(crate) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn delete(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn range(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn compact(revision: i64) -> Op {
    Op::Compact(CompactionRequest {
        revision,
        physical: false,
    })
}

pub(crate) fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// A transaction without compares, whose operations therefore run.
pub(crate) fn txn(ops: Vec<Request>) -> Op {
    Op::Txn(TxnRequest {
        success: ops.into_iter().map(op).collect(),
        ..Default::default()
    })
}

/// An entry of these commands; their sequence numbers count from 0.
pub(crate) fn entry(index: u64, ops: Vec<Op>) -> Entry {
    let commands = ops.into_iter().enumerate().map(|(sequence, op)| Command {
        member_id: 1,
        boot_count: 1,
        sequence: sequence as u64,
        op: Some(op),
        ..Default::default()
    });
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        leader_time_ms: 0,
        commands: commands.collect(),
    };
    Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    }
}

/// Applies commands as the next entry.
pub(crate) fn apply(machine: &mut StateMachine, ops: Vec<Op>) -> ApplyResult {
    let index = machine.applied().map_or(1, |applied| applied.index + 1);
    machine.apply(&[entry(index, ops)]).unwrap()
}

/// Applies one command as the next entry.
pub(crate) fn apply_one(
    machine: &mut StateMachine,
    op: Op,
) -> Result<CommandResponse, RequestError> {
    apply(machine, vec![op]).results.remove(0).result
}

/// Reads the latest view.
pub(crate) fn read(
    machine: &StateMachine,
    request: &RangeRequest,
) -> Result<RangeResult, RequestError> {
    let reader = machine.reader();
    reader.range(&reader.view(), request).unwrap()
}

/// The keys of a range result, as strings.
pub(crate) fn keys(response: &RangeResult) -> Vec<&str> {
    response
        .records
        .iter()
        .map(|record| std::str::from_utf8(record.key()).unwrap())
        .collect()
}

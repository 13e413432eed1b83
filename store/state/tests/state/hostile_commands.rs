//! No command makes apply fail, builds an unbounded batch, or stores something that the next start cannot read.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, LeaseCheckpoints};
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, LeaseCheckpoint, LeaseGrantRequest, PutRequest, RangeRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{Options, Payload, RequestError, StateMachine};
use prost::Message as _;

use crate::commands::{apply, apply_one, compact, entry, put, range, txn};

/// Opens a store with 1 MiB under the key `large`.
fn machine(options: Options) -> StateMachine {
    let mut machine = StateMachine::open(Arc::new(MemoryEngine::new()), options).unwrap();
    apply(
        &mut machine,
        vec![Op::Put(put("large", &"v".repeat(1 << 20)))],
    );
    machine
}

fn rewrite() -> PutRequest {
    PutRequest {
        ignore_value: true,
        ..put("large", "")
    }
}

fn alarm(alarm: i32, member_id: u64) -> Op {
    Op::Alarm(AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id,
        alarm,
    })
}

#[test]
fn every_member_rejects_the_same_commands_of_an_entry_that_copies_too_much() {
    for mut ops in [
        vec![Op::Put(rewrite()); 100],
        vec![txn(vec![Request::RequestRange(range("large", ""))]); 300],
        (0..4_000).map(|id| alarm(-1, u64::MAX - id)).collect(),
    ] {
        ops.push(Op::Put(put("plain", "1")));
        // This member caches no values and builds no responses.
        let mut other = machine(Options {
            value_budget_bytes: 0,
        });
        other.respond_only_to(2, 1);
        let [errors, others] = [machine(Options::default()), other].map(|mut machine| {
            let results = apply(&mut machine, ops.clone()).results;
            assert!(apply_one(&mut machine, ops[0].clone()).is_ok(), "a retry");
            Vec::from_iter(results.into_iter().map(|one| one.result.err()))
        });
        assert_eq!(errors, others);
        assert!(matches!(
            errors[..],
            [None, .., Some(RequestError::TooManyRequests), None]
        ));
    }
}

#[test]
fn a_batch_ends_after_the_entry_that_exceeds_the_budget() {
    let mut machine = machine(Options::default());
    let entries = [2, 3, 4].map(|index| entry(index, vec![Op::Put(rewrite()); 33]));
    for expected in [66, 33] {
        assert_eq!(
            machine.apply_some(&entries).unwrap().changes.len(),
            expected
        );
    }
}

#[test]
fn a_transaction_rewrites_at_most_64_mib() {
    let rewrites = txn(vec![Request::RequestPut(rewrite()); 65]);
    let result = apply_one(&mut machine(Options::default()), rewrites);
    assert_eq!(result, Err(RequestError::TooLarge));
}

#[test]
fn a_long_user_name_is_not_stored_with_every_version() {
    let mut machine = machine(Options::default());
    let mut entry = entry(2, vec![Op::Put(put("a", "1"))]);
    if let Payload::Commands(encoded) = &mut entry.payload {
        let mut batch = Batch::decode(encoded.clone()).unwrap();
        batch.commands[0].user = "€".repeat(100_000);
        *encoded = batch.encode_to_vec().into();
    }
    let engine = machine.reader().engine();
    let before = engine.size();
    machine.apply(&[entry]).unwrap();
    assert!(engine.size() - before < 1_000);
}

#[test]
fn the_state_opens_again_after_empty_keys_and_extreme_numbers() {
    let mut machine = machine(Options::default());
    for op in [
        Op::Put(put("", "1")),
        txn(vec![Request::RequestPut(put("", "1"))]),
    ] {
        assert_eq!(apply_one(&mut machine, op), Err(RequestError::EmptyKey));
    }
    let numbers = [i64::MIN, -1, 0, 1, i64::MAX];
    for (id, number) in numbers
        .into_iter()
        .flat_map(|id| numbers.map(|number| (id, number)))
    {
        let ops = vec![
            Op::LeaseGrant(LeaseGrantRequest { id, ttl: number }),
            Op::LeaseCheckpoints(LeaseCheckpoints {
                term: 1,
                checkpoints: vec![LeaseCheckpoint {
                    id,
                    remaining_ttl: number,
                }],
            }),
            Op::Put(PutRequest {
                lease: id,
                ..put("a", "1")
            }),
            txn(vec![Request::RequestRange(RangeRequest {
                revision: id,
                limit: number,
                min_mod_revision: number,
                ..range("a", "\0")
            })]),
            compact(number),
            alarm(i32::MIN, number.cast_unsigned()),
        ];
        apply(&mut machine, ops);
    }
    StateMachine::open(machine.reader().engine(), Options::default()).unwrap();
}

//! Leases: their commands, and persistence across restarts, crashes and snapshot installation.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{LeaseCheckpoints, LeaseExpiry};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseCheckpoint, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::lease::LeaseChange;
use holdfast_state::types::lease_ttl::LeaseTtl;
use holdfast_state::{CommandResponse, Options, RequestError, StateMachine};

use crate::commands::{apply, apply_one, delete, keys, put, range, read, txn};

fn machine() -> (StateMachine, Arc<MemoryEngine>) {
    let engine = Arc::new(MemoryEngine::new());
    let machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    (machine, engine)
}

fn grant(id: i64, ttl: i64) -> Op {
    Op::LeaseGrant(LeaseGrantRequest { ttl, id })
}

fn revoke(id: i64) -> Op {
    Op::LeaseRevoke(LeaseRevokeRequest { id })
}

fn checkpoint(term: u64, id: i64, remaining_ttl: i64) -> Op {
    Op::LeaseCheckpoints(LeaseCheckpoints {
        term,
        checkpoints: vec![LeaseCheckpoint { id, remaining_ttl }],
    })
}

fn put_with_lease(key: &str, lease: i64) -> PutRequest {
    PutRequest {
        lease,
        ..put(key, "value")
    }
}

fn keys_of(machine: &StateMachine, id: i64) -> Vec<String> {
    let keys = machine.reader().leases().keys(id).unwrap();
    keys.iter()
        .map(|key| String::from_utf8(key.to_vec()).unwrap())
        .collect()
}

#[test]
fn revoking_a_lease_deletes_its_keys_in_order_in_one_revision() {
    let (mut machine, _) = machine();
    let outcome = apply(
        &mut machine,
        vec![
            grant(7, 30),
            Op::Put(put_with_lease("c", 7)),
            Op::Put(put_with_lease("a", 7)),
            Op::Put(put("b", "other")),
        ],
    );
    let lease_ttl = LeaseTtl {
        ttl: 30,
        remaining: 0,
        generation: 1,
    };
    assert_eq!(outcome.leases, [LeaseChange::Granted { id: 7, lease_ttl }]);
    let outcome = apply(&mut machine, vec![revoke(7)]);
    assert_eq!(outcome.leases, [LeaseChange::Revoked { id: 7 }]);
    assert_eq!(outcome.changes.len(), 1);
    let deleted = outcome.changes[0].changes.iter();
    let deleted: Vec<_> = deleted.map(|change| change.record.key()).collect();
    assert_eq!(deleted, [b"a", b"c"]);
    let Ok(CommandResponse::LeaseRevoke(response)) = &outcome.results[0].result else {
        panic!("not revoked");
    };
    assert_eq!(response.header.unwrap().revision, 5);
    assert_eq!(keys(&read(&machine, &range("a", "z")).unwrap()), ["b"]);
    assert_eq!(
        apply_one(&mut machine, revoke(7)),
        Err(RequestError::LeaseNotFound(7))
    );
}

#[test]
fn a_lease_without_keys_ends_without_a_revision() {
    let (mut machine, _) = machine();
    let outcome = apply(&mut machine, vec![grant(7, 30), revoke(7), grant(7, 40)]);
    assert!(outcome.changes.is_empty());
    assert_eq!(machine.reader().leases().lease_ttl(7).unwrap().ttl, 40);
    assert_eq!(
        apply_one(&mut machine, grant(7, 50)),
        Err(RequestError::LeaseExists(7))
    );
}

#[test]
fn a_key_belongs_to_the_lease_of_its_last_put() {
    let (mut machine, _) = machine();
    let keep = PutRequest {
        ignore_lease: true,
        ..put("d", "new")
    };
    apply(
        &mut machine,
        vec![
            grant(1, 30),
            grant(2, 30),
            Op::Put(put_with_lease("a", 1)),
            Op::Put(put_with_lease("b", 1)),
            Op::Put(put_with_lease("c", 1)),
            Op::Put(put_with_lease("d", 1)),
            Op::Put(put_with_lease("a", 2)),
            Op::Put(put("b", "none")),
            Op::DeleteRange(delete("c", "")),
            Op::Put(keep),
        ],
    );
    assert_eq!(keys_of(&machine, 1), ["d"]);
    assert_eq!(keys_of(&machine, 2), ["a"]);
    assert_eq!(
        apply_one(&mut machine, Op::Put(put_with_lease("e", 9))),
        Err(RequestError::LeaseNotFound(9))
    );
}

#[test]
fn an_undone_transaction_does_not_change_leases() {
    let (mut machine, _) = machine();
    apply(
        &mut machine,
        vec![grant(1, 30), grant(2, 30), Op::Put(put_with_lease("a", 1))],
    );
    // The response is too large, which is detected only after the puts were applied.
    let large = PutRequest {
        value: vec![0; 100 << 20].into(),
        ..put("large", "")
    };
    apply(&mut machine, vec![Op::Put(large)]);
    let read = || Request::RequestRange(range("large", ""));
    let rejected = apply_one(
        &mut machine,
        txn(vec![
            Request::RequestPut(put_with_lease("a", 2)),
            Request::RequestPut(put_with_lease("b", 2)),
            read(),
            read(),
            read(),
        ]),
    );
    assert_eq!(rejected, Err(RequestError::ResponseTooLarge));
    assert_eq!(keys_of(&machine, 1), ["a"]);
    assert!(keys_of(&machine, 2).is_empty());
}

#[test]
fn commands_of_a_former_leader_do_nothing() {
    let (mut machine, _) = machine();
    apply(
        &mut machine,
        vec![grant(7, 1_000), Op::Put(put_with_lease("a", 7))],
    );
    // Entries of this test are of term 1.
    let expiry = |term| {
        Op::LeaseExpiry(LeaseExpiry {
            id: 7,
            term,
            generation: 1,
        })
    };
    for op in [expiry(0), expiry(2), checkpoint(2, 7, 10)] {
        assert_eq!(
            apply_one(&mut machine, op),
            Err(RequestError::LeaderChanged)
        );
    }
    assert_eq!(
        machine
            .reader()
            .leases()
            .lease_ttl(7)
            .unwrap()
            .remaining_ttl(),
        1_000
    );
    assert_eq!(keys_of(&machine, 7), ["a"]);
    assert!(apply_one(&mut machine, expiry(1)).is_ok());
    assert!(machine.reader().leases().is_empty());
}

#[test]
fn a_repeated_expiry_does_not_end_a_lease_that_was_granted_again() {
    let (mut machine, _) = machine();
    apply(
        &mut machine,
        vec![grant(7, 5), Op::Put(put_with_lease("a", 7))],
    );
    let generation = machine.reader().leases().lease_ttl(7).unwrap().generation;
    let expiry = Op::LeaseExpiry(LeaseExpiry {
        id: 7,
        term: 1,
        generation,
    });
    apply(
        &mut machine,
        vec![
            expiry.clone(),
            grant(7, 60),
            Op::Put(put_with_lease("b", 7)),
        ],
    );
    assert_eq!(
        apply_one(&mut machine, expiry),
        Err(RequestError::LeaseNotFound(7))
    );
    assert_eq!(keys(&read(&machine, &range("a", "z")).unwrap()), ["b"]);
}

#[test]
fn leases_are_restored_after_a_restart() {
    let (mut machine, engine) = machine();
    apply(
        &mut machine,
        vec![
            grant(-8, 30),
            grant(7, 1_000),
            grant(9, 5),
            Op::Put(put_with_lease("b", 7)),
            Op::Put(put_with_lease("a", 7)),
            checkpoint(1, 7, 400),
            revoke(9),
        ],
    );
    drop(machine);
    let machine = StateMachine::open(engine, Options::default()).unwrap();
    let leases = machine.reader().leases().clone();
    assert_eq!(leases.len(), 2);
    let remaining = 400;
    assert_eq!(
        leases.lease_ttl(7),
        Some(LeaseTtl {
            ttl: 1_000,
            remaining,
            generation: 1,
        })
    );
    assert_eq!(leases.lease_ttl(-8).unwrap().remaining_ttl(), 30);
    assert_eq!(keys_of(&machine, 7), ["a", "b"]);
}

#[test]
fn an_installed_state_brings_its_leases() {
    let (mut source, engine) = machine();
    apply(
        &mut source,
        vec![grant(7, 30), Op::Put(put_with_lease("a", 7))],
    );
    let (mut machine, _) = machine();
    apply(
        &mut machine,
        vec![grant(1, 30), Op::Put(put_with_lease("z", 1))],
    );
    let leases = machine.reader().leases().clone();
    machine.install(&*engine).unwrap();
    assert_eq!(leases.lease_ttl(1), None);
    assert_eq!(leases.keys(7).unwrap(), ["a"]);
    // The writer continues with the same lease table.
    apply(&mut machine, vec![Op::Put(put_with_lease("b", 7))]);
    assert_eq!(leases.keys(7).unwrap(), ["a", "b"]);
}

//! Oversized responses are rejected atomically on every member. Responses for other members are not built.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::mvcc::response_budget::MAX_RESPONSE_BYTES;
use holdfast_state::{CommandResponse, Options, RequestError, StateEngine, StateMachine};

use crate::commands::{apply, apply_one, delete, entry, op, put, range, read, txn};

const LARGE: usize = 16 << 20;

/// A store with one large value under `large`, and small ones under `a` and `b`.
fn machine(engine: &Arc<MemoryEngine>, options: Options) -> StateMachine {
    let mut machine = StateMachine::open(engine.clone(), options).unwrap();
    let large = "v".repeat(LARGE);
    for (key, value) in [("large", &*large), ("a", "1"), ("b", "1")] {
        apply(&mut machine, vec![Op::Put(put(key, value))]);
    }
    machine
}

fn large() -> Request {
    Request::RequestRange(range("large", ""))
}

/// How often the large value fits into a response.
fn fitting() -> usize {
    usize::try_from(MAX_RESPONSE_BYTES).unwrap() / LARGE - 1
}

#[test]
fn a_transaction_whose_response_is_too_large_changes_nothing() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = machine(&engine, Options::default());
    let before = read(&machine, &range("\0", "\0")).unwrap();
    let revision = machine.reader().view().revision;
    let nested = TxnRequest {
        success: vec![op(Request::RequestPut(put("c", "2"))), op(large())],
        ..Default::default()
    };
    let mut ops = vec![
        Request::RequestDeleteRange(delete("a", "")),
        Request::RequestPut(put("b", "2")),
        Request::RequestPut(put("d", "2")),
        Request::RequestDeleteRange(delete("b", "")),
        Request::RequestTxn(nested),
    ];
    ops.extend(std::iter::repeat_with(large).take(fitting()));
    // The transaction is between two other commands in one batch, and must not affect them.
    let around = |value| Op::Put(put("around", value));
    let outcome = apply(
        &mut machine,
        vec![around("1"), txn(ops.clone()), around("2")],
    );
    assert_eq!(
        outcome.results[1].result,
        Err(RequestError::ResponseTooLarge)
    );
    let changed: Vec<_> = outcome.changes.iter().map(|set| set.revision).collect();
    assert_eq!(changed, [revision + 1, revision + 2]);

    let check = |machine: &StateMachine| {
        let mut after = read(machine, &range("\0", "\0")).unwrap();
        assert_eq!(after.count, before.count + 1);
        after.records.retain(|record| record.key() != b"around");
        assert!(after.records == before.records);
        let past = RangeRequest {
            revision: revision + 1,
            ..range("a", "e")
        };
        assert_eq!(read(machine, &past).unwrap().count, 3);
    };
    check(&machine);
    // The disk has not changed, either: the index is rebuilt from it.
    engine.flush().unwrap();
    check(&StateMachine::open(engine, Options::default()).unwrap());

    // One range less fits.
    ops.pop();
    assert!(apply_one(&mut machine, txn(ops)).is_ok());
}

#[test]
fn every_operation_that_returns_values_counts_towards_the_response_limit() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = machine(&engine, Options::default());
    let past = machine.reader().view().revision;
    let many = |request: Request| vec![request; fitting() + 1];
    apply(&mut machine, vec![Op::Put(put("large2", ""))]);
    let by_value = RangeRequest {
        sort_target: SortTarget::Value.into(),
        sort_order: SortOrder::Ascend.into(),
        limit: 1,
        ..range("l", "m")
    };
    let keys_only = RangeRequest {
        keys_only: true,
        ..range("l", "m")
    };
    let at_past = RangeRequest {
        revision: past,
        ..range("l", "m")
    };
    let at_past_sorted = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        ..at_past.clone()
    };
    let count_only = RangeRequest {
        count_only: true,
        ..at_past.clone()
    };
    let too_long = |request: RangeRequest| {
        let ops = many(Request::RequestRange(request));
        let request = TxnRequest {
            success: ops.iter().cloned().map(op).collect(),
            ..Default::default()
        };
        let reader = machine.reader();
        let read = reader.txn(&reader.view(), &request).unwrap();
        (txn(ops), read.map(CommandResponse::Txn))
    };
    let mut requests = Vec::new();
    for (request, is_rejected) in [
        (range("l", "m"), true),
        (at_past, true),
        (at_past_sorted, true),
        (by_value, false),
        (keys_only, false),
        (count_only, false),
    ] {
        requests.push((too_long(request), is_rejected));
    }
    for ((op, read), is_rejected) in requests {
        assert_eq!(read.is_err(), is_rejected);
        let written = apply_one(&mut machine, op);
        assert!(written == read, "read and written transactions differ");
        assert!(written.is_ok() || written == Err(RequestError::ResponseTooLarge));
    }
    let previous = PutRequest {
        prev_kv: true,
        ignore_value: true,
        ..put("large", "")
    };
    let mut ops = vec![Request::RequestPut(previous)];
    ops.extend(std::iter::repeat_with(large).take(fitting()));
    let rejected = apply_one(&mut machine, txn(ops));
    assert_eq!(rejected, Err(RequestError::ResponseTooLarge));
}

/// Outside of transactions, too: a sort needs all its values in memory, even if the response is sent page by page.
#[test]
fn a_sort_by_value_uses_no_more_memory_than_the_response_limit() {
    const KEYS: usize = 20;
    let options = Options {
        value_budget_bytes: 0,
    };
    let mut machine = StateMachine::open(Arc::new(MemoryEngine::new()), options).unwrap();
    for key in 0..KEYS {
        // The last key has the least value.
        let value = format!("{:02}{}", KEYS - key, "v".repeat(LARGE));
        let put = put(&format!("k{key:02}"), &value);
        apply(&mut machine, vec![Op::Put(put)]);
    }
    let past = machine.reader().view().revision;
    apply(&mut machine, vec![Op::Put(put("other", ""))]);
    let reader = machine.reader();
    let view = reader.view();
    let request = |order: SortOrder, limit, revision| RangeRequest {
        sort_target: SortTarget::Value.into(),
        sort_order: order.into(),
        limit,
        revision,
        ..range("k", "l")
    };
    for revision in [0, past] {
        let all = request(SortOrder::Ascend, 0, revision);
        let rejected = reader.range(&view, &all).unwrap();
        assert!(rejected == Err(RequestError::ResponseTooLarge));
        let rejected = reader.select_keys(&view, &all, &|| true).unwrap();
        assert!(matches!(rejected, Err(RequestError::ResponseTooLarge)));
        // What the limit leaves out is not held.
        for (order, expected) in [
            (SortOrder::Ascend, ["k19", "k18", "k17"]),
            (SortOrder::Descend, ["k00", "k01", "k02"]),
        ] {
            let request = request(order, 3, revision);
            let selected = reader.select_keys(&view, &request, &|| true).unwrap();
            let selected = selected.unwrap().unwrap();
            assert_eq!((selected.totals.count, selected.totals.more), (20, true));
            let records = reader.read_page(&selected, 0..selected.len()).unwrap();
            let found = records.iter().map(|record| record.key().to_vec());
            assert!(found.eq(expected.map(|key| key.as_bytes().to_vec())));
            assert!(records.iter().all(|record| record.value().len() > LARGE));
        }
    }
}

#[test]
fn a_range_delete_whose_response_is_too_large_deletes_nothing() {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    let value = "v".repeat(LARGE);
    let many = fitting() + 1;
    for number in 0..many {
        apply(
            &mut machine,
            vec![Op::Put(put(&format!("k{number:02}"), &value))],
        );
    }
    let previous = DeleteRangeRequest {
        prev_kv: true,
        ..delete("k", "l")
    };
    let rejected = apply_one(&mut machine, Op::DeleteRange(previous.clone()));
    assert_eq!(rejected, Err(RequestError::ResponseTooLarge));
    let in_txn = vec![
        Request::RequestPut(put("a", "")),
        Request::RequestDeleteRange(previous),
    ];
    let rejected = apply_one(&mut machine, txn(in_txn));
    assert_eq!(rejected, Err(RequestError::ResponseTooLarge));
    let left = read(&machine, &range("\0", "\0")).unwrap().count;
    assert_eq!(left, i64::try_from(many).unwrap());
    let without = apply_one(&mut machine, Op::DeleteRange(delete("k", "l")));
    let Ok(CommandResponse::DeleteRange(response)) = without else {
        panic!("{without:?}");
    };
    assert_eq!(response.deleted, i64::try_from(many).unwrap());
}

#[test]
fn responses_to_commands_of_other_members_are_decided_but_not_built() {
    let engines = [(), ()].map(|()| Arc::new(MemoryEngine::new()));
    let mut here = machine(&engines[0], Options::default());
    let mut other = machine(&engines[1], Options::default());
    // The commands are those of boot 1.
    here.respond_only_to(1, 1);
    other.respond_only_to(1, 2);
    let fits = vec![
        Request::RequestPut(PutRequest {
            prev_kv: true,
            ..put("a", "2")
        }),
        large(),
        Request::RequestDeleteRange(DeleteRangeRequest {
            prev_kv: true,
            ..delete("b", "")
        }),
    ];
    let mut too_long = fits.clone();
    too_long.extend(std::iter::repeat_with(large).take(fitting()));
    let log = [entry(4, vec![txn(fits), txn(too_long)])];
    let (built, left_out) = (here.apply(&log).unwrap(), other.apply(&log).unwrap());
    assert!(built.changes == left_out.changes);
    let outcomes = |outcome: &holdfast_state::ApplyResult| {
        let rejected = outcome
            .results
            .iter()
            .map(|command_result| command_result.result.is_err());
        rejected.collect::<Vec<_>>()
    };
    assert_eq!(outcomes(&built), [false, true]);
    assert_eq!(outcomes(&left_out), [false, true]);
    let data = |outcome: &holdfast_state::ApplyResult| {
        let Ok(CommandResponse::Txn(response)) = &outcome.results[0].result else {
            panic!("expected a transaction response");
        };
        let keys = response.responses.iter().map(|op| match &op.response {
            Some(Response::ResponseRange(response)) => response.kvs.len(),
            Some(Response::ResponsePut(response)) => response.prev_kv.iter().len(),
            Some(Response::ResponseDeleteRange(response)) => response.prev_kvs.len(),
            _ => 0,
        });
        keys.collect::<Vec<_>>()
    };
    assert_eq!(data(&built), [1, 1, 1]);
    assert_eq!(data(&left_out), [0, 0, 0]);
    let states = [&here, &other].map(|machine| read(machine, &range("\0", "\0")).unwrap());
    assert!(states[0] == states[1]);
}

/// Returns whether a transaction is rejected may depend only on its position in the log: entries are batched
/// differently on every replay and every member.
#[test]
fn batch_boundaries_do_not_decide_whether_a_transaction_is_rejected() {
    const KEYS: usize = 20;
    let sorted = |target: SortTarget, order: SortOrder| RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        ..range("k", "l")
    };
    let requests = [
        (range("k", "l"), true),
        (
            RangeRequest {
                keys_only: true,
                ..range("k", "l")
            },
            false,
        ),
        (
            RangeRequest {
                limit: 3,
                ..range("k", "l")
            },
            false,
        ),
        (
            RangeRequest {
                limit: 1,
                ..sorted(SortTarget::Key, SortOrder::Descend)
            },
            false,
        ),
        (
            RangeRequest {
                min_mod_revision: 18,
                ..range("k", "l")
            },
            false,
        ),
        (
            RangeRequest {
                min_mod_revision: 18,
                ..sorted(SortTarget::Value, SortOrder::Ascend)
            },
            false,
        ),
        (
            RangeRequest {
                limit: 1,
                ..sorted(SortTarget::Value, SortOrder::Ascend)
            },
            true,
        ),
        (sorted(SortTarget::Mod, SortOrder::Descend), true),
    ];
    let large = "v".repeat(LARGE);
    let mut entries = Vec::new();
    for key in 0..KEYS {
        entries.push(entry(
            key as u64 + 1,
            vec![Op::Put(put(&format!("k{key:02}"), &large))],
        ));
    }
    // The ranges name a revision that is one revision after the latest, then two and more.
    entries.push(entry(KEYS as u64 + 1, vec![Op::Put(put("other", "1"))]));
    let past = KEYS as i64 + 1;
    for (request, _) in &requests {
        let request = RangeRequest {
            revision: past,
            ..request.clone()
        };
        let ops = vec![
            Request::RequestPut(put("written", "1")),
            Request::RequestRange(request),
        ];
        entries.push(entry(entries.len() as u64 + 1, vec![txn(ops)]));
    }
    for cut in [1, KEYS, KEYS + 1, KEYS + 2, KEYS + 4, entries.len()] {
        let engine = Arc::new(MemoryEngine::new());
        let mut machine = StateMachine::open(engine, Options::default()).unwrap();
        let (first, second) = entries.split_at(cut);
        let mut results = machine.apply(first).unwrap().results;
        results.extend(machine.apply(second).unwrap().results);
        let rejected: Vec<_> = results[KEYS + 1..]
            .iter()
            .map(|command_result| command_result.result.is_err())
            .collect();
        let expected: Vec<_> = requests.iter().map(|(_, rejected)| *rejected).collect();
        assert_eq!(rejected, expected, "with a batch that ends after {cut}");
    }
}

//! A read-only transaction has the same response whether or not it goes through the log.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{CommandResponse, Options, RequestError, StateMachine};

use crate::commands::{apply, apply_one, compact, delete, op, put, range};
use crate::counting_engine::Counting;

/// Keys a (twice) and b, compacted at 3: revisions 2 to 4.
fn machine() -> StateMachine {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    let puts = [("a", "1"), ("a", "2"), ("b", "1")].map(|(key, value)| Op::Put(put(key, value)));
    apply(&mut machine, puts.into());
    apply_one(&mut machine, compact(3)).unwrap();
    machine
}

/// Evaluates a transaction in both ways, which must agree.
fn evaluate(machine: &mut StateMachine, request: &TxnRequest) -> Result<bool, RequestError> {
    let reader = machine.reader();
    let read = reader.txn(&reader.view(), request).unwrap();
    let applied = apply_one(machine, Op::Txn(request.clone()));
    assert_eq!(
        read.clone().map(CommandResponse::Txn),
        applied,
        "{request:?}"
    );
    read.map(|response| response.succeeded)
}

#[test]
fn the_scan_estimate_counts_the_keys_that_a_transaction_examines() {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    let puts = (0..100).map(|number| Op::Put(put(&format!("{number:03}"), "")));
    apply(&mut machine, puts.collect());
    let all = |edit: fn(&mut RangeRequest)| {
        let mut request = range("0", "1");
        edit(&mut request);
        op(Request::RequestRange(request))
    };
    let of = |ops: Vec<RequestOp>| {
        let request = TxnRequest {
            success: ops,
            ..TxnRequest::default()
        };
        (machine.reader().estimate_scanned_keys(&request), request)
    };
    assert_eq!(of(vec![all(|_| {})]).0, 100);
    assert_eq!(of(vec![all(|range| range.limit = 7)]).0, 7);
    assert_eq!(of(vec![all(|range| range.count_only = true)]).0, 1);
    let filtered = |range: &mut RangeRequest| {
        range.limit = 7;
        range.max_mod_revision = 1;
    };
    assert_eq!(of(vec![all(filtered)]).0, 100);
    assert_eq!(of(vec![all(|range| range.revision = 5)]).0, 800);
    let (_, inner) = of(vec![all(|_| {}), all(|_| {})]);
    assert_eq!(of(vec![op(Request::RequestTxn(inner)), all(|_| {})]).0, 300);
}

#[test]
fn every_compare_has_the_same_result_on_the_read_path_and_in_the_log() {
    let mut machine = machine();
    let unions = [
        None,
        Some(TargetUnion::Version(2)),
        Some(TargetUnion::CreateRevision(2)),
        Some(TargetUnion::ModRevision(3)),
        Some(TargetUnion::Lease(0)),
        Some(TargetUnion::Value("1".into())),
    ];
    let mut outcomes = [0, 0];
    for (key, range_end) in [("a", ""), ("missing", ""), ("a", "z"), ("m", "z")] {
        for target in 0..=5 {
            for result in 0..=4 {
                for union in &unions {
                    let compare = Compare {
                        result,
                        target,
                        key: key.into(),
                        target_union: union.clone(),
                        range_end: range_end.into(),
                    };
                    let request = TxnRequest {
                        compare: vec![compare],
                        success: vec![op(Request::RequestRange(range("a", "")))],
                        failure: vec![op(Request::RequestRange(range("a", "z")))],
                    };
                    outcomes[usize::from(evaluate(&mut machine, &request).unwrap())] += 1;
                }
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 100), "{outcomes:?}");
}

#[test]
fn a_nested_transaction_is_evaluated_with_its_own_compares() {
    let mut machine = machine();
    let inner = |value: &'static str| TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            key: "b".into(),
            target_union: Some(TargetUnion::Value(value.into())),
            ..Default::default()
        }],
        success: vec![op(Request::RequestRange(range("a", "")))],
        failure: vec![],
    };
    for value in ["1", "2"] {
        let outer = TxnRequest {
            success: vec![
                op(Request::RequestTxn(inner(value))),
                op(Request::RequestRange(range("b", ""))),
            ],
            ..Default::default()
        };
        assert_eq!(evaluate(&mut machine, &outer), Ok(true));
    }
}

#[test]
fn only_revisions_on_the_chosen_path_are_checked() {
    let mut machine = machine();
    let at = |revision| {
        let request = RangeRequest {
            revision,
            ..range("a", "")
        };
        op(Request::RequestRange(request))
    };
    for revision in [-1, 0, 1, 2, 3, 4, 5] {
        let nested = TxnRequest {
            success: vec![at(revision)],
            ..Default::default()
        };
        let request = TxnRequest {
            success: vec![at(0), op(Request::RequestTxn(nested))],
            ..Default::default()
        };
        let is_there = matches!(revision, 0 | 3 | 4);
        assert_eq!(
            evaluate(&mut machine, &request).is_ok(),
            is_there,
            "at {revision}"
        );
        let other_path = TxnRequest {
            failure: vec![at(revision)],
            ..Default::default()
        };
        assert_eq!(evaluate(&mut machine, &other_path), Ok(true));
    }
}

/// The condition that all keys of an interval have this version or value.
fn all_have(union: TargetUnion) -> Compare {
    let target = match union {
        TargetUnion::Version(_) => CompareTarget::Version,
        _ => CompareTarget::Value,
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: "k".into(),
        target_union: Some(union),
        range_end: "l".into(),
    }
}

#[test]
fn a_compare_of_many_keys_is_charged_for_its_reads_and_needs_one_scan() {
    const KEYS: usize = 3_000;
    let engine = Counting::new();
    // No value stays in memory.
    let options = Options {
        value_budget_bytes: 0,
    };
    let mut machine = StateMachine::open(engine.clone(), options).unwrap();
    let value = "v".repeat(100);
    let puts = (0..KEYS).map(|number| Op::Put(put(&format!("k{number:05}"), &value)));
    apply(&mut machine, puts.collect());
    let if_all = |compare: Compare, then: Request| TxnRequest {
        compare: vec![compare],
        success: vec![op(then)],
        failure: vec![],
    };
    let by_value = all_have(TargetUnion::Value(value.clone().into()));
    let by_version = all_have(TargetUnion::Version(1));
    let read = || Request::RequestRange(range("a", ""));

    let reader = machine.reader();
    let view = reader.view();
    let succeeded = |compare: &Compare, work| {
        let request = if_all(compare.clone(), read());
        let response = reader.txn_with_budget(&view, &request, work, &|| true);
        let response = response.unwrap().unwrap();
        response.map(|response| response.succeeded)
    };
    assert_eq!(succeeded(&by_version, KEYS as u64 - 1), None);
    assert_eq!(succeeded(&by_version, KEYS as u64 + 100), Some(true));
    assert_eq!(succeeded(&by_value, 8 * KEYS as u64 - 1), None);
    let reads = engine.reads_of(|| {
        assert_eq!(succeeded(&by_value, u64::MAX), Some(true));
    });
    assert!(reads.gets <= 20 && reads.scans == 1, "{reads:?}");
    let reads = engine.reads_of(|| {
        let others = all_have(TargetUnion::Value("w".into()));
        assert_eq!(succeeded(&others, u64::MAX), Some(false));
    });
    assert!(reads.gets + reads.items < 40, "it ends early: {reads:?}");
    let reads = engine.reads_of(|| {
        let request = if_all(by_value.clone(), read());
        let response = reader.txn_with_budget(&view, &request, u64::MAX, &|| false);
        assert_eq!(response.unwrap(), Ok(None));
    });
    assert!(reads.gets + reads.items < 40, "cancelled: {reads:?}");

    // The same in a transaction that writes, after other changes in its batch.
    let mut outcome = |before: Vec<Op>| {
        let mut ops = before;
        let then = Request::RequestPut(put("other", ""));
        ops.push(Op::Txn(if_all(by_value.clone(), then)));
        let mut response = None;
        let reads = engine.reads_of(|| response = apply(&mut machine, ops).results.pop());
        assert!(reads.gets <= 20, "{reads:?}");
        match response.unwrap().result {
            Ok(CommandResponse::Txn(response)) => response.succeeded,
            other => panic!("{other:?}"),
        }
    };
    let same = |key: &str| Op::Put(put(key, &value));
    let deleted = |key: &str, end: &str| Op::DeleteRange(delete(key, end));
    assert!(outcome(vec![]));
    assert!(outcome(vec![
        deleted("k00500", "k00510"),
        deleted("k02999", ""),
        same("k00505"),
        same("k00600"),
        same("k00600x"),
        same("kz"),
    ]));
    assert!(!outcome(vec![Op::Put(put("kz", "w"))]));
    assert!(outcome(vec![deleted("kz", "")]));
    assert!(!outcome(vec![Op::Put(put("k01000", "w"))]));
}

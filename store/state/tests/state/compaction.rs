//! Compaction on disk: what engines drop, what GC removes, and that no read is affected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{Batch, StateEngine, Step};
use holdfast_state::schema::ColumnFamily;
use holdfast_state::{
    Entry, GarbageCollector, Options, Reader, RequestError, StateMachine, schema,
};
use holdfast_testkit::seeds;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::check::check_range;
use crate::commands::{apply, compact, delete, entry, keys, put, range, txn};
use crate::engines::{Memory, TestEngine};
use crate::generate::command;
use crate::model::Model;

/// Every value is read from the engine.
const NOTHING_IN_MEMORY: Options = Options {
    value_budget_bytes: 0,
};

fn on_each_engine(mut check: impl FnMut(&mut dyn TestEngine)) {
    check(&mut Memory(Default::default()));
    check(&mut crate::engines::Rocks::new());
}

/// The stored keys of a column family.
fn stored(engine: &dyn StateEngine, family: ColumnFamily) -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    engine
        .scan(family, &[], None, &mut |key, _, _| {
            keys.push(key.to_vec());
            Step::Next
        })
        .unwrap();
    keys
}

#[test]
fn a_range_deletion_removes_its_range_but_no_later_writes() {
    on_each_engine(|backend| {
        let set = |batch: &mut Batch, number: u8| {
            batch.put(
                ColumnFamily::Changelog,
                |key| key.push(number),
                |value| value.push(1),
            );
        };
        let mut batch = Batch::default();
        (0..10).for_each(|number| set(&mut batch, number));
        backend.engine().write(&batch).unwrap();
        backend.engine().flush().unwrap();
        batch.clear();
        batch.delete_range(
            ColumnFamily::Changelog,
            |from| from.push(2),
            |to| to.push(7),
        );
        set(&mut batch, 4);
        batch.delete_range(
            ColumnFamily::Changelog,
            |from| from.push(9),
            |to| to.push(8),
        );
        backend.engine().write(&batch).unwrap();
        let expected = [0, 1, 4, 7, 8, 9].map(|number| vec![number]);
        assert_eq!(
            stored(&*backend.engine(), ColumnFamily::Changelog),
            expected
        );
        backend.engine().flush().unwrap();
        backend.crash();
        assert_eq!(
            stored(&*backend.engine(), ColumnFamily::Changelog),
            expected
        );
        backend.engine().compact_all().unwrap();
        assert_eq!(
            stored(&*backend.engine(), ColumnFamily::Changelog),
            expected
        );
    });
}

#[test]
fn a_full_compaction_drops_versions_below_the_horizon_which_never_falls() {
    on_each_engine(|backend| {
        let mut batch = Batch::default();
        let version = |revision| {
            let mut key = Vec::new();
            schema::put_kv_key(&mut key, b"key", revision);
            key
        };
        for revision in 1..=9 {
            let key = version(revision);
            batch.put(
                ColumnFamily::Kv,
                |out| out.extend(key),
                |value| value.push(0),
            );
        }
        backend.engine().write(&batch).unwrap();
        let all: Vec<_> = (1..=9).rev().map(version).collect();
        backend.engine().compact_all().unwrap();
        assert_eq!(stored(&*backend.engine(), ColumnFamily::Kv), all);
        backend.engine().set_gc_horizon(4);
        backend.engine().set_gc_horizon(3);
        backend.engine().compact_all().unwrap();
        assert_eq!(stored(&*backend.engine(), ColumnFamily::Kv), all[..6]);
        // A crash does not bring them back.
        backend.crash();
        assert_eq!(stored(&*backend.engine(), ColumnFamily::Kv), all[..6]);
        backend.engine().compact_all().unwrap();
        assert_eq!(stored(&*backend.engine(), ColumnFamily::Kv), all[..6]);
    });
}

fn everything() -> RangeRequest {
    range("\0", "\0")
}

/// The value of a key at a revision, from an ordinary read.
fn value_at(reader: &Reader, key: &str, revision: i64) -> Result<Option<String>, RequestError> {
    let request = RangeRequest {
        revision,
        ..range(key, "")
    };
    let found = reader.range(&reader.view(), &request).unwrap()?;
    let value =
        |record: &holdfast_state::Record| String::from_utf8(record.value().to_vec()).unwrap();
    Ok(found.records.first().map(value))
}

/// Flushes the state, runs GC to completion and returns the horizon.
fn gc_all(engine: &dyn StateEngine, gc: &mut GarbageCollector) -> i64 {
    engine.flush().unwrap();
    let horizon = gc.advance_horizon().unwrap();
    while !gc.step(7).unwrap().is_done {}
    assert_eq!(gc.cleared().unwrap(), horizon.max(0));
    horizon
}

/// A version as it is stored: key, revision, and sub-revision if it was superseded within its revision.
type Version = (Vec<u8>, i64, Option<u32>);

fn versions(engine: &dyn StateEngine) -> BTreeSet<Version> {
    let parse = |stored: Vec<u8>| {
        let found = schema::split_kv_key(&stored).unwrap();
        let key = schema::unescape(found.escaped).unwrap();
        (key, found.mod_revision, found.superseded)
    };
    stored(engine, ColumnFamily::Kv)
        .into_iter()
        .map(parse)
        .collect()
}

fn log_revisions(engine: &dyn StateEngine) -> BTreeSet<i64> {
    let stored = stored(engine, ColumnFamily::Changelog);
    let revision = |key: &Vec<u8>| schema::log_key(key).unwrap().0;
    stored.iter().map(revision).collect()
}

/// What a compaction to `horizon` leaves of the model's history.
fn expected_versions(model: &Model, horizon: i64) -> BTreeSet<Version> {
    let mut kept = BTreeSet::new();
    let mut latest = BTreeMap::new();
    for (revision, changes) in (1..).zip(&model.changes) {
        for (sub, (key, new, _)) in (0..).zip(changes) {
            let is_last = changes[sub as usize + 1..]
                .iter()
                .all(|(later, ..)| later != key);
            let version = (key.to_vec(), revision, (!is_last).then_some(sub));
            if revision >= horizon {
                kept.insert(version.clone());
            }
            if revision <= horizon && is_last {
                latest.insert(key.clone(), new.as_ref().map(|_| version));
            }
        }
    }
    kept.extend(latest.into_values().flatten());
    kept
}

/// Compares all readable revisions, and all changes from the compacted revision on.
fn check_all(machine: &StateMachine, model: &Model) {
    let reader = machine.reader();
    let view = reader.view();
    for revision in 0..=view.revision {
        let request = RangeRequest {
            revision,
            ..everything()
        };
        check_range(&reader, &view, model, &request);
    }
    let after = (model.compact_revision - 1).max(0);
    let history = reader.history(&view, after, view.revision, usize::MAX, &mut |_| true);
    let reported: Vec<_> = history
        .unwrap()
        .unwrap()
        .sets
        .iter()
        .flat_map(|set| &set.changes)
        .map(|change| {
            let key = change.record.key().to_vec();
            (key, change.record.mod_revision(), change.is_delete)
        })
        .collect();
    let expected: Vec<_> = (1..)
        .zip(&model.changes)
        .skip(after as usize)
        .flat_map(|(revision, changes)| changes.iter().map(move |change| (revision, change)))
        .map(|(revision, (key, new, _))| (key.to_vec(), revision, new.is_none()))
        .collect();
    assert_eq!(reported, expected);
}

#[test]
fn a_watch_from_the_compacted_revision_sees_a_deletion_at_that_revision() {
    on_each_engine(|backend| {
        let mut machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
        let mut gc = GarbageCollector::new(machine.reader());
        let mut model = Model::new();
        let ops = [
            Op::Put(put("a", "1")),
            Op::Put(put("b", "2")),
            Op::DeleteRange(delete("a", "")),
            Op::DeleteRange(delete("b", "")),
            Op::Put(put("c", "3")),
            compact(5),
        ];
        for op in ops {
            model.apply(&op).unwrap();
            apply(&mut machine, vec![op]);
        }
        assert_eq!(gc_all(&*backend.engine(), &mut gc), 5);
        backend.engine().compact_all().unwrap();
        check_all(&machine, &model);
        let left = [(b"b".to_vec(), 5, None), (b"c".to_vec(), 6, None)];
        assert_eq!(versions(&*backend.engine()), left.into());
        // Once the deletion is below the compacted revision, it is removed.
        model.apply(&compact(6)).unwrap();
        apply(&mut machine, vec![compact(6)]);
        assert_eq!(gc_all(&*backend.engine(), &mut gc), 6);
        check_all(&machine, &model);
        assert_eq!(
            versions(&*backend.engine()),
            [(b"c".to_vec(), 6, None)].into()
        );
        assert_eq!(log_revisions(&*backend.engine()), [6].into());
    });
}

#[test]
fn a_tombstone_hides_versions_in_files_that_are_not_rewritten() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), NOTHING_IN_MEMORY).unwrap();
    let mut gc = GarbageCollector::new(machine.reader());
    apply(&mut machine, vec![Op::Put(put("a", "1"))]);
    apply(&mut machine, vec![Op::DeleteRange(delete("a", ""))]);
    apply(&mut machine, vec![Op::Put(put("b", "1"))]);
    apply(&mut machine, vec![compact(4)]);
    engine.flush().unwrap();
    gc.advance_horizon().unwrap();
    let mut put_key = Vec::new();
    schema::put_kv_key(&mut put_key, b"a", 2);
    engine.compact(&mut |key| key != put_key);
    assert_eq!(value_at(&machine.reader(), "a", 4), Ok(None));
    apply(&mut machine, vec![Op::Put(put("b", "2"))]);
    assert_eq!(value_at(&machine.reader(), "a", 4), Ok(None));
}

#[test]
fn a_crash_before_a_compaction_is_durable_restores_complete_revisions() {
    on_each_engine(|backend| {
        let mut machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
        let mut gc = GarbageCollector::new(machine.reader());
        for value in ["1", "2", "3"] {
            apply(&mut machine, vec![Op::Put(put("a", value))]);
        }
        machine.flush().unwrap();
        apply(&mut machine, vec![compact(4)]);
        assert_eq!(gc.advance_horizon().unwrap(), 0);
        gc.step(100).unwrap();
        let mut random = StdRng::seed_from_u64(0);
        // Not on RocksDB, where a full compaction flushes first.
        let memory = backend.is_memory();
        if memory {
            (0..10).for_each(|_| backend.compact_some(&mut random));
        }
        drop((machine, gc));
        backend.crash();
        let machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
        for (revision, value) in [(2, "1"), (3, "2"), (4, "3")] {
            let found = value_at(&machine.reader(), "a", revision);
            assert_eq!(found, Ok(Some(value.to_owned())));
        }
    });
}

#[test]
fn versions_that_a_running_read_needs_are_kept_until_it_ends() {
    on_each_engine(|backend| {
        let mut machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
        let mut gc = GarbageCollector::new(machine.reader());
        let reader = machine.reader();
        apply(
            &mut machine,
            vec![Op::Put(put("a", "1")), Op::Put(put("b", "1"))],
        );
        apply(&mut machine, vec![Op::Put(put("a", "2"))]);
        // A pin of revision 3, and a view of revision 4, which is the latest.
        let (pin, view) = (reader.pin(3).unwrap(), reader.view());
        apply(&mut machine, vec![Op::Put(put("a", "3"))]);
        apply(&mut machine, vec![Op::DeleteRange(delete("", "z"))]);
        apply(&mut machine, vec![Op::Put(put("c", "1"))]);
        apply(&mut machine, vec![compact(7)]);
        let settle = |gc: &mut GarbageCollector| {
            let horizon = gc_all(&*backend.engine(), gc);
            backend.engine().compact_all().unwrap();
            horizon
        };
        let values = |revision| {
            let pin = (revision > 0).then_some(&pin);
            let all = u64::MAX;
            let page = reader.page(&view, pin, &everything(), all, all, &|| true);
            let records = page.unwrap().unwrap().unwrap();
            let found = records.iter().map(|record| record.value().to_vec());
            found.collect::<Vec<_>>()
        };
        assert_eq!(settle(&mut gc), 3);
        assert_eq!(values(0), [b"2", b"1"]);
        assert_eq!(values(3), [b"1", b"1"]);
        let rejected = Err(RequestError::Compacted {
            requested: 3,
            compacted: 7,
        });
        assert_eq!(value_at(&reader, "a", 3), rejected);
        assert_eq!(reader.pin(3).map(drop), rejected.map(drop));
        drop(pin);
        assert_eq!(settle(&mut gc), 4);
        let request = everything();
        let response = reader.range(&view, &request).unwrap().unwrap();
        assert_eq!(keys(&response), ["a", "b"]);
        drop(view);
        assert_eq!(settle(&mut gc), 7);
        assert_eq!(
            versions(&*backend.engine()),
            [(b"c".to_vec(), 7, None)].into()
        );
    });
}

#[test]
fn a_view_held_for_the_next_page_does_not_hold_back_a_compaction() {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    let reader = machine.reader();
    apply(&mut machine, vec![Op::Put(put("a", "1"))]);
    apply(&mut machine, vec![Op::Put(put("b", "1"))]);
    let request = RangeRequest {
        limit: 2,
        ..everything()
    };
    reader.record_page(&reader.view(), &request, true, Duration::ZERO);
    apply(&mut machine, vec![Op::Put(put("a", "2")), compact(3)]);
    reader.expire_pages(Duration::ZERO);
    assert_eq!(reader.oldest_needed(), 3);
    apply(&mut machine, vec![compact(4)]);
    reader.expire_pages(Duration::ZERO);
    assert_eq!(reader.oldest_needed(), 4);
}

#[test]
fn the_tombstone_of_a_key_with_very_many_versions_is_removed_last() {
    const VERSIONS: usize = 10_000;
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    let mut gc = GarbageCollector::new(machine.reader());
    for _ in 0..VERSIONS / 100 + 1 {
        apply(&mut machine, vec![Op::Put(put("a", "1")); 100]);
    }
    let deleted = apply(&mut machine, vec![Op::DeleteRange(delete("a", ""))]).changes[0].revision;
    apply(
        &mut machine,
        vec![Op::Put(put("b", "1")), compact(deleted + 1)],
    );
    engine.flush().unwrap();
    gc.advance_horizon().unwrap();
    let mut steps = 0;
    loop {
        // Wherever GC stops, no older version becomes visible.
        assert_eq!(value_at(&machine.reader(), "a", deleted + 1), Ok(None));
        let tombstone = (b"a".to_vec(), deleted, None);
        let versions = versions(&*engine);
        assert_eq!(versions.len() > 1, versions.contains(&tombstone));
        if gc.step(1_000_000).unwrap().is_done {
            break;
        }
        steps += 1;
    }
    assert_eq!(steps, 1);
    assert_eq!(versions(&*engine).len(), 1);
}

/// Compacts and garbage-collects a random history incrementally, with crashes at any point. At the end the engine must
/// hold exactly the expected versions.
fn run(backend: &mut dyn TestEngine, seed: u64) {
    eprintln!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
    let mut gc = GarbageCollector::new(machine.reader());
    let (mut model, mut log) = (Model::new(), Vec::<Entry>::new());
    let next = |model: &mut Model, log: &mut Vec<Entry>, ops: Vec<Op>| {
        ops.iter().for_each(|op| drop(model.apply(op)));
        log.push(entry(log.len() as u64 + 1, ops));
    };
    for _ in 0..60 {
        let mut ops: Vec<Op> = (0..random.random_range(1..5))
            .map(|_| command(&mut random, &model))
            .collect();
        if random.random_bool(0.2) {
            // Written twice: deleted and put again, or the other way round.
            let key = ["a", "b", "ax"][random.random_range(0..3)];
            let mut ops2 = vec![
                Request::RequestDeleteRange(delete(key, "")),
                Request::RequestPut(put(key, "again")),
            ];
            if random.random_bool(0.3) {
                ops2.push(Request::RequestDeleteRange(delete(key, "")));
            }
            ops.push(txn(ops2));
        }
        if random.random_bool(0.1) && model.compact_revision < model.revision() {
            let low = model.compact_revision.max(0) + 1;
            ops.push(compact(random.random_range(low..=model.revision())));
        }
        next(&mut model, &mut log, ops);
        machine.apply(&log).unwrap();
        match random.random_range(0..10) {
            0 => backend.engine().flush().unwrap(),
            1..5 => {
                gc.advance_horizon().unwrap();
                gc.step(random.random_range(1..10)).unwrap();
            }
            5 => backend.compact_some(&mut random),
            6 => {
                drop((machine, gc));
                backend.crash();
                machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
                gc = GarbageCollector::new(machine.reader());
                if random.random_bool(0.5) {
                    gc.advance_horizon().unwrap();
                    gc.step(random.random_range(1..10)).unwrap();
                }
                machine.apply(&log).unwrap();
            }
            _ => {}
        }
        check_all(&machine, &model);
    }
    if model.compact_revision < model.revision() {
        let low = model.compact_revision.max(0) + 1;
        let last = compact(random.random_range(low..=model.revision()));
        next(&mut model, &mut log, vec![last]);
        machine.apply(&log).unwrap();
    }
    let horizon = gc_all(&*backend.engine(), &mut gc);
    assert_eq!(horizon, model.compact_revision);
    backend.engine().compact_all().unwrap();
    check_all(&machine, &model);
    assert_eq!(
        versions(&*backend.engine()),
        expected_versions(&model, horizon)
    );
    let first = log_revisions(&*backend.engine()).first().copied();
    assert!(first.is_none_or(|first| first >= horizon));
}

#[test]
fn compaction_keeps_exactly_the_needed_versions_in_memory() {
    for seed in seeds(150) {
        run(&mut Memory(Default::default()), seed);
    }
}

#[test]
fn compaction_keeps_exactly_the_needed_versions_on_disk() {
    for seed in seeds(holdfast_testkit::repetitions(3, 8)) {
        run(&mut crate::engines::Rocks::new(), seed);
    }
}

#[test]
fn compaction_frees_disk_space() {
    let mut backend = crate::engines::Rocks::new();
    let mut machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
    let mut gc = GarbageCollector::new(machine.reader());
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..15 {
        for keys in (0..1000).collect::<Vec<_>>().chunks(100) {
            // Random values, which cannot be compressed.
            let mut put = |key: &i32| {
                let value: Vec<u8> = (0..1000).map(|_| random.random()).collect();
                Op::Put(holdfast_proto::etcd::etcdserverpb::PutRequest {
                    value: value.into(),
                    ..put(&format!("{key:05}"), "")
                })
            };
            let ops = keys.iter().map(&mut put).collect();
            apply(&mut machine, ops);
        }
        backend.engine().flush().unwrap();
    }
    let before = backend.engine().size();
    let revision = machine.reader().view().revision;
    apply(&mut machine, vec![compact(revision)]);
    assert_eq!(gc_all(&*backend.engine(), &mut gc), revision);
    backend.engine().compact_all().unwrap();
    let after = backend.engine().size();
    eprintln!("{before} bytes before, {after} after");
    assert!(before > 14_000_000 && after < 1_500_000 + (1 << 20));
    drop((machine, gc));
    backend.restart();
    let machine = StateMachine::open(backend.engine(), NOTHING_IN_MEMORY).unwrap();
    let reader = machine.reader();
    let all = reader
        .range(&reader.view(), &everything())
        .unwrap()
        .unwrap();
    assert_eq!((all.count, all.records[999].value().len()), (1000, 1000));
}

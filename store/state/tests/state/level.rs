//! The cluster's level as a part of the state: what members of different versions rely on.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{Family, StateEngine as _, Step};
use holdfast_state::types::error::Need;
use holdfast_state::types::feature_level::{NEXT, OLDEST, TIMES};
use holdfast_state::{BATCH_FORMAT, Entry, LogId, Machine, Options, Payload, StoreError, schema};
use prost::Message as _;

use crate::commands::put;

/// When all entries were proposed.
const NOW: u64 = 1_766_300_000_000;

fn entry(index: u64, level: u32, op: Op) -> Entry {
    let command = Command {
        op: Some(op),
        ..Command::default()
    };
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: level,
        leader_time_ms: NOW,
        commands: vec![command],
    };
    Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    }
}

fn opened(engine: &Arc<MemoryEngine>, newest_level: u32) -> Result<Machine, StoreError> {
    Machine::open_with(engine.clone(), Options::default(), newest_level)
}

/// What versions from before levels look at: the number that they know as the format, and the times of the versions of
/// keys, which they cannot read.
fn seen_by_old_versions(engine: &MemoryEngine) -> (Vec<u8>, Vec<u64>) {
    let (mut format, mut times) = (Vec::new(), Vec::new());
    engine
        .get(Family::Meta, schema::META_FORMAT, &mut |stored| {
            format = stored.to_vec();
        })
        .unwrap();
    engine
        .scan(Family::Kv, &[], None, &mut |_, value, _| {
            times.push(schema::kv_stamp(value).unwrap().time_ms);
            Step::Next
        })
        .unwrap();
    (format, times)
}

#[test]
fn a_database_stays_readable_for_old_versions_until_its_level_rises() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = opened(&engine, TIMES).unwrap();
    let put = |key| Op::Put(put(key, "value"));
    machine.apply(&[entry(1, OLDEST, put("a"))]).unwrap();
    assert_eq!(machine.reader().view().level, OLDEST);
    assert_eq!(seen_by_old_versions(&engine), (vec![1], vec![0]));

    // So an old version takes over again, and then the new one.
    let mut machine = opened(&engine, OLDEST).unwrap();
    machine.apply(&[entry(2, OLDEST, put("b"))]).unwrap();
    let mut machine = opened(&engine, TIMES).unwrap();
    machine.apply(&[entry(3, TIMES, put("c"))]).unwrap();
    assert_eq!(machine.reader().view().level, TIMES);
    // A new leader that has not applied that entry yet proposes with the old level. The level does not fall.
    machine.apply(&[entry(4, OLDEST, put("d"))]).unwrap();
    assert_eq!(machine.reader().view().level, TIMES);
    let (format, times) = seen_by_old_versions(&engine);
    assert_eq!((format, times), (vec![5], vec![0, 0, NOW, NOW]));
    let fault = opened(&engine, OLDEST).map(|_| ());
    assert!(
        matches!(fault, Err(StoreError::NewerLevel { found: 5, known: 4 })),
        "{fault:?}"
    );
}

#[test]
fn only_the_next_version_applies_its_commands() {
    let next = || Op::NextPut(put("a", "value"));
    let mut machine = opened(&Arc::default(), NEXT).unwrap();
    let outcome = machine.apply(&[entry(1, NEXT, next())]).unwrap();
    assert!(outcome.answers[0].outcome.is_ok());
    assert_eq!(machine.reader().view().revision, 2);
    for (level, expected) in [(NEXT, Need::FeatureLevel(NEXT)), (TIMES, Need::Command(0))] {
        let mut machine = opened(&Arc::default(), TIMES).unwrap();
        match machine.apply(&[entry(1, level, next())]) {
            Err(StoreError::UnknownCommand { needs, .. }) => assert_eq!(needs, expected),
            other => panic!("{other:?}"),
        }
    }
}

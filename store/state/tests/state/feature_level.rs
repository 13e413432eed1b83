//! The cluster's feature level as a part of the state: what members of different versions rely on.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::types::error::Unsupported;
use holdfast_state::types::feature_level::{FEATURE_LEVEL, NEXT};
use holdfast_state::{BATCH_FORMAT, Entry, LogId, Options, Payload, StateMachine, StoreError};
use prost::Message as _;

use crate::commands::put;

/// When all entries were proposed.
const NOW: u64 = 1_766_300_000_000;

fn entry(index: u64, feature_level: u32, op: Op) -> Entry {
    let command = Command {
        op: Some(op),
        ..Command::default()
    };
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level,
        leader_time_ms: NOW,
        commands: vec![command],
    };
    Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    }
}

fn opened(engine: &Arc<MemoryEngine>, max_feature_level: u32) -> Result<StateMachine, StoreError> {
    StateMachine::open_with(engine.clone(), Options::default(), max_feature_level)
}

#[test]
fn a_database_stays_readable_for_old_versions_until_its_level_rises() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = opened(&engine, NEXT).unwrap();
    let put = |key| Op::Put(put(key, "value"));
    machine.apply(&[entry(1, FEATURE_LEVEL, put("a"))]).unwrap();
    assert_eq!(machine.reader().view().feature_level, FEATURE_LEVEL);

    // So the member can be downgraded, and then upgraded again.
    let mut machine = opened(&engine, FEATURE_LEVEL).unwrap();
    machine.apply(&[entry(2, FEATURE_LEVEL, put("b"))]).unwrap();
    let mut machine = opened(&engine, NEXT).unwrap();
    machine.apply(&[entry(3, NEXT, put("c"))]).unwrap();
    assert_eq!(machine.reader().view().feature_level, NEXT);
    // A new leader that has not applied that entry yet proposes with the old level. The level does not fall.
    machine.apply(&[entry(4, FEATURE_LEVEL, put("d"))]).unwrap();
    assert_eq!(machine.reader().view().feature_level, NEXT);
    let result = opened(&engine, FEATURE_LEVEL).map(|_| ());
    assert!(
        matches!(
            result,
            Err(StoreError::NewerFeatureLevel {
                found: NEXT,
                known: FEATURE_LEVEL
            })
        ),
        "{result:?}"
    );
}

#[test]
fn only_the_next_version_applies_its_commands() {
    let next = || Op::NextPut(put("a", "value"));
    let mut machine = opened(&Arc::default(), NEXT).unwrap();
    let outcome = machine.apply(&[entry(1, NEXT, next())]).unwrap();
    assert!(outcome.results[0].result.is_ok());
    assert_eq!(machine.reader().view().revision, 2);
    for (feature_level, expected) in [
        (NEXT, Unsupported::FeatureLevel(NEXT)),
        (FEATURE_LEVEL, Unsupported::Command(0)),
    ] {
        let mut machine = opened(&Arc::default(), FEATURE_LEVEL).unwrap();
        match machine.apply(&[entry(1, feature_level, next())]) {
            Err(StoreError::UnknownCommand { unsupported, .. }) => {
                assert_eq!(unsupported, expected)
            }
            other => panic!("{other:?}"),
        }
    }
}

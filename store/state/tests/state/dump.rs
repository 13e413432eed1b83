//! Dumping a database: every column family, filters and corrupt items.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_state::backup::dump;
use holdfast_state::backup::dump::{Filter, Item};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{Batch, StateEngine};
use holdfast_state::schema::ColumnFamily;
use holdfast_state::{FEATURE_LEVEL, Options, StateMachine, schema};

use crate::commands::{apply_one, compact, delete, put, txn};

fn text(item: &Item<'_>) -> String {
    match item {
        Item::Revision {
            op,
            sub,
            superseded,
            fields,
        } => format!(
            "{op:?} {}.{sub}{} {} = {}",
            fields.mod_revision,
            if *superseded { " superseded" } else { "" },
            fields.key.escape_ascii(),
            fields.value.escape_ascii()
        ),
        Item::Live { fields, value_len } => format!(
            "live {} at {} ({value_len})",
            fields.key.escape_ascii(),
            fields.mod_revision
        ),
        Item::Change {
            revision,
            sub,
            op,
            key,
        } => format!("{op:?} {revision}.{sub} {}", key.escape_ascii()),
        Item::Meta { name, .. } => format!("meta {}", name.escape_ascii()),
        Item::Corrupt { key, error, .. } => format!("corrupt {}: {error}", key.escape_ascii()),
    }
}

const ALL: Filter<'_> = Filter {
    prefix: b"",
    from_revision: 0,
};

fn lines(engine: &dyn StateEngine, family: ColumnFamily, filter: &Filter<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    dump::items(engine, family, filter, &mut |item| {
        lines.push(text(&item));
        true
    })
    .unwrap();
    lines
}

fn filled() -> Arc<MemoryEngine> {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    let twice = txn(vec![
        Request::RequestDeleteRange(delete("a", "")),
        Request::RequestPut(put("a", "3")),
    ]);
    for op in [
        Op::Put(put("a", "1")),
        Op::Put(put("a\0b", "")),
        twice,
        Op::Put(put("b", "4")),
        Op::DeleteRange(delete("b", "")),
    ] {
        apply_one(&mut machine, op).unwrap();
    }
    engine
}

#[test]
fn the_dump_prints_every_family_in_order() {
    let engine = filled();
    assert_eq!(
        lines(&*engine, ColumnFamily::Kv, &ALL),
        [
            "Put 4.1 a = 3",
            "Delete 4.0 superseded a = ",
            "Put 2.0 a = 1",
            "Put 3.0 a\\x00b = ",
            "Delete 6.0 b = ",
            "Put 5.0 b = 4",
        ]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Index, &ALL),
        ["live a at 4 (1)", "live a\\x00b at 3 (0)"]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Changelog, &ALL),
        [
            "Put 2.0 a",
            "Put 3.0 a\\x00b",
            "Delete 4.0 a",
            "Put 4.1 a",
            "Put 5.0 b",
            "Delete 6.0 b",
        ]
    );
    let names = lines(&*engine, ColumnFamily::Meta, &ALL);
    assert!(names.contains(&"meta format".to_owned()), "{names:?}");
    assert!(names.contains(&"meta state".to_owned()), "{names:?}");
}

#[test]
fn the_dump_can_be_limited_by_prefix_and_revision() {
    let engine = filled();
    let filter = Filter {
        prefix: b"a\0",
        from_revision: 0,
    };
    assert_eq!(
        lines(&*engine, ColumnFamily::Kv, &filter),
        ["Put 3.0 a\\x00b = "]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Index, &filter),
        ["live a\\x00b at 3 (0)"]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Changelog, &filter),
        ["Put 3.0 a\\x00b"]
    );
    let filter = Filter {
        prefix: b"a",
        from_revision: 4,
    };
    assert_eq!(
        lines(&*engine, ColumnFamily::Kv, &filter),
        ["Put 4.1 a = 3", "Delete 4.0 superseded a = "]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Index, &filter),
        ["live a at 4 (1)"]
    );
    assert_eq!(
        lines(&*engine, ColumnFamily::Changelog, &filter),
        ["Delete 4.0 a", "Put 4.1 a"]
    );
    let mut seen = 0;
    let mut visit = |_: Item<'_>| {
        seen += 1;
        seen < 2
    };
    dump::items(&*engine, ColumnFamily::Kv, &ALL, &mut visit).unwrap();
    assert_eq!(seen, 2, "the visitor may end it");
}

#[test]
fn the_summary_shows_level_and_revision() {
    let engine = filled();
    let summary = dump::summary(&*engine).unwrap();
    assert_eq!(summary.feature_level, Some(FEATURE_LEVEL));
    let state = summary.state.unwrap();
    assert_eq!(state.revision, 6);
    assert_eq!(dump::live_keys(&*engine).unwrap(), 2);
    let empty = dump::summary(&MemoryEngine::new()).unwrap();
    assert!(empty.state.is_none() && empty.feature_level.is_none());
}

#[test]
fn the_dump_reports_unreadable_items_and_continues() {
    let engine = filled();
    let mut batch = Batch::default();
    let corruptions = [
        (ColumnFamily::Kv, &b"no revision"[..], &b"\0\0"[..]),
        (ColumnFamily::Index, b"aa", b"\xff"),
        (ColumnFamily::Changelog, b"short", b""),
    ];
    for (family, key, value) in corruptions {
        batch.put(
            family,
            |out| out.extend_from_slice(key),
            |out| out.extend_from_slice(value),
        );
    }
    // A version that is stored under the key of another one.
    let mut other = Vec::new();
    schema::put_kv_key(&mut other, b"a", 2);
    let mut stored = Vec::new();
    engine
        .get(ColumnFamily::Kv, &other, &mut |value| {
            stored = value.to_vec()
        })
        .unwrap();
    batch.put(
        ColumnFamily::Kv,
        |out| schema::put_kv_key(out, b"c", 2),
        |out| out.extend_from_slice(&stored),
    );
    engine.write(&batch).unwrap();
    for (family, corrupt, whole) in [
        (ColumnFamily::Kv, 2, 6),
        (ColumnFamily::Index, 1, 2),
        (ColumnFamily::Changelog, 1, 6),
    ] {
        let lines = lines(&*engine, family, &ALL);
        let is_corrupt = |line: &&String| line.starts_with("corrupt");
        assert_eq!(
            lines.iter().filter(is_corrupt).count(),
            corrupt,
            "{lines:?}"
        );
        assert_eq!(lines.len(), corrupt + whole, "{lines:?}");
    }
}

#[test]
fn the_summary_shows_the_compacted_revision() {
    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    for value in ["1", "2", "3"] {
        apply_one(&mut machine, Op::Put(put("a", value))).unwrap();
    }
    apply_one(&mut machine, compact(3)).unwrap();
    let state = dump::summary(&*engine).unwrap().state.unwrap();
    assert_eq!((state.revision, state.compact_revision), (4, 3));
}

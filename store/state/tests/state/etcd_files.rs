//! Round trips through etcd's snapshot format preserve the state, the uncompacted history and the bytes.

use std::io::Cursor;
use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{Change, Remove};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, Member, PutRequest, RangeRequest,
};
use holdfast_state::backup::bolt::read::Database;
use holdfast_state::backup::bolt::write::Writer;
use holdfast_state::backup::export::{ExportError, ExportStats};
use holdfast_state::backup::import::{ImportError, ImportStats, InitialState};
use holdfast_state::backup::{export, import, status};
use holdfast_state::engine::Batch;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::schema::ColumnFamily;
use holdfast_state::types::feature_level;
use holdfast_state::{
    LogId, Members, Options, Reader, StateEngine, StateMachine, StoredMembership,
};
use holdfast_testkit::seed;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::auth::with_users;
use crate::commands::{apply, compact, delete, put, txn};
use crate::counting_engine::Counting;
use crate::generate::command;
use crate::model::Model;

const ETCD_SNAPSHOT: &[u8] = include_bytes!("../files/etcd-3.7.3.snapshot");

fn options(sort_bytes: usize) -> export::Options {
    let mut initial_members = Members::from_iter([0xab, 0xcd, 0xef].map(|id| Member {
        id,
        is_learner: id == 0xcd,
        ..Member::default()
    }));
    initial_members
        .apply(&Change::Remove(Remove { id: 0xef }))
        .unwrap();
    export::Options {
        storage_version: "3.7.0".to_owned(),
        cluster_version: "3.7.0".to_owned(),
        initial_members,
        encode_member: |_| "{}".to_owned(),
        sort_bytes,
    }
}

fn exported(reader: &Reader, sort_bytes: usize) -> (Vec<u8>, ExportStats) {
    let temporary = tempfile::tempfile().unwrap();
    let out = Cursor::new(Vec::new());
    let (out, exported) = export::export(
        reader,
        out,
        &temporary,
        &options(sort_bytes),
        &mut || Ok(()),
    )
    .unwrap();
    (out.into_inner(), exported)
}

fn imported(
    file: &[u8],
    bump_revision: Option<i64>,
) -> Result<(StateMachine, ImportStats), ImportError> {
    let database = Database::open(&file)?;
    import::inspect(&database)?;
    let initial_state = InitialState {
        applied: LogId { term: 1, index: 1 },
        membership: StoredMembership::default(),
        members: Vec::new(),
        bump_revision,
    };
    let engine = Arc::new(MemoryEngine::new());
    let imported = import::import(&database, &*engine, &initial_state, &mut |_| {})?;
    Ok((StateMachine::open(engine, Options::default())?, imported))
}

/// The items of a bucket.
fn items(file: &[u8], bucket: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let database = Database::open(&file).unwrap();
    let bucket = database.bucket(bucket.as_bytes()).unwrap().unwrap();
    let mut visited = database.visited();
    let mut items = bucket.items(&mut visited);
    let mut found = Vec::new();
    while let Some(item) = items.next().unwrap() {
        found.push((item.key.to_vec(), item.value.to_vec()));
    }
    found
}

fn at(revision: i64) -> RangeRequest {
    RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        ..RangeRequest::default()
    }
}

#[test]
fn a_random_state_round_trips_and_exports_the_same_file_again() {
    let mut random = StdRng::seed_from_u64(seed());
    for round in 0..20 {
        let mut model = Model::new();
        let mut machine =
            StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        for _ in 0..random.random_range(1..250) {
            let op = command(&mut random, &model);
            let _ = model.apply(&op);
            apply(&mut machine, vec![op]);
        }
        let reader = machine.reader();
        let (file, exported_now) = exported(&reader, if round % 2 == 0 { 2000 } else { 1 << 20 });
        let (copy, imported_now) = imported(&file, None).unwrap();
        let copy = copy.reader();
        let (view, copied) = (reader.view(), copy.view());
        assert_eq!(
            (copied.revision, copied.compact_revision),
            (view.revision, view.compact_revision)
        );
        assert_eq!(
            (exported_now.revision, exported_now.versions),
            (view.revision, imported_now.versions)
        );
        for revision in view.compact_revision.max(1)..=view.revision {
            let expected = reader.range(&view, &at(revision)).unwrap().unwrap();
            assert_eq!(
                copy.range(&copied, &at(revision)).unwrap().unwrap(),
                expected
            );
        }
        let history = |reader: &Reader, after| {
            let view = reader.view();
            reader
                .history(&view, after, view.revision, 1000, &mut |_| true)
                .unwrap()
                .unwrap()
        };
        assert_eq!(
            history(&copy, view.compact_revision),
            history(&reader, view.compact_revision)
        );
        // The history at the compacted revision itself can be read, too, as far as the compaction left it.
        history(&copy, view.compact_revision - 1);

        let (again, _) = exported(&copy, 1 << 20);
        for bucket in [
            "key",
            "lease",
            "alarm",
            "cluster",
            "members",
            "members_removed",
        ] {
            assert!(items(&again, bucket) == items(&file, bucket), "{bucket}");
        }
        let meta = items(&file, "meta");
        let conf_state = meta.iter().find(|(key, _)| key == b"confState").unwrap();
        assert_eq!(
            conf_state.1,
            br#"{"voters":[171],"learners":[205],"auto_leave":false}"#
        );
        let removed = (b"ef".to_vec(), b"removed".to_vec());
        assert_eq!(items(&file, "members_removed"), [removed]);
        let database = &&file[..];
        let status = status::status(&Database::open(database).unwrap(), &mut |_| {}).unwrap();
        assert_eq!(status.total_keys, view.index.len() as u64);
        assert_eq!(
            (status.total_size, &*status.version),
            (file.len() as u64, "3.7.0")
        );
    }
}

#[test]
fn a_snapshot_of_etcd_is_imported_and_exported_again() {
    let (machine, imported) = imported(ETCD_SNAPSHOT, None).unwrap();
    assert_eq!(
        (
            imported.revision,
            imported.compact_revision,
            imported.versions
        ),
        (7, 4, 6)
    );
    let reader = machine.reader();
    let view = reader.view();
    assert_eq!(view.feature_level, feature_level::OLDEST);
    let newest = reader.range(&view, &at(0)).unwrap().unwrap();
    let found: Vec<_> = newest
        .records
        .iter()
        .map(|record| {
            (
                record.key().escape_ascii().to_string(),
                record.mod_revision(),
                record.version(),
            )
        })
        .collect();
    assert_eq!(
        found,
        [
            ("big".to_owned(), 7, 1),
            ("k1".to_owned(), 6, 2),
            ("k3".to_owned(), 4, 1)
        ]
    );
    let (file, _) = exported(&reader, 1 << 20);
    for bucket in ["key", "lease", "auth", "authUsers", "authRoles"] {
        assert!(
            items(&file, bucket) == items(ETCD_SNAPSHOT, bucket),
            "{bucket}"
        );
    }
    assert!(!items(&file, "lease").is_empty() && !items(&file, "authUsers").is_empty());
    // The values that etcdutl 3.7.3 reports for the file.
    let status = status::status(&Database::open(&ETCD_SNAPSHOT).unwrap(), &mut |_| {}).unwrap();
    assert_eq!(
        (
            status.hash,
            status.revision,
            status.total_keys,
            status.total_size
        ),
        (2_522_918_783, 7, 3, 36_864)
    );
}

/// Otherwise no client could log in until the cluster's feature level had risen.
#[test]
fn a_state_with_permissions_is_imported_at_the_level_that_logins_need() {
    let (file, _) = exported(&with_users().0.reader(), 1 << 20);
    let (machine, _) = imported(&file, None).unwrap();
    let view = machine.reader().view();
    assert!(view.auth.is_enabled());
    assert_eq!(view.feature_level, feature_level::OLDEST);
}

#[test]
fn an_import_with_a_raised_revision_keeps_only_the_newest_versions() {
    let (machine, imported) = imported(ETCD_SNAPSHOT, Some(1000)).unwrap();
    assert_eq!((imported.revision, imported.compact_revision), (1007, 1007));
    let reader = machine.reader();
    let view = reader.view();
    assert_eq!(
        reader.range(&view, &at(0)).unwrap().unwrap().records.len(),
        3
    );
    assert!(reader.range(&view, &at(1006)).unwrap().is_err());
    let (file, exported) = exported(&reader, 1 << 20);
    assert_eq!((exported.versions, items(&file, "key").len()), (3, 3));
    assert!(
        reader
            .history(&view, 1006, 1007, 10, &mut |_| true)
            .unwrap()
            .unwrap()
            .sets
            .is_empty()
    );
    assert!(matches!(
        self::imported(ETCD_SNAPSHOT, Some(i64::MAX - 7)),
        Err(ImportError::InvalidContent(_))
    ));
}

fn commands() -> Vec<Op> {
    let puts = |key: &str| Request::RequestPut(put(key, "1"));
    vec![
        Op::Put(put("a", "1")),
        Op::Put(put("b", "1")),
        Op::Put(put("a", "2")),
        Op::DeleteRange(delete("b", "")),
        txn(vec![
            puts("c"),
            Request::RequestDeleteRange(delete("a", "")),
            puts("d"),
        ]),
        Op::DeleteRange(delete("c", "")),
    ]
}

/// The file of an etcd that stopped after a compaction was scheduled but before it finished.
#[test]
fn an_import_finishes_a_compaction_that_etcd_had_scheduled() {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    apply(&mut machine, commands());
    let (whole, _) = exported(&machine.reader(), 1 << 20);
    for compacted in 2..=7 {
        let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
        writer.begin_bucket(b"meta").unwrap();
        let revision = [&i64::to_be_bytes(compacted)[..], b"_", &[0; 8]].concat();
        writer.put(b"scheduledCompactRev", &revision).unwrap();
        writer.begin_bucket(b"key").unwrap();
        for (key, value) in items(&whole, "key") {
            writer.put(&key, &value).unwrap();
        }
        let (file, _) = writer.finish().unwrap();
        let (machine, imported) = imported(&file.into_inner(), None).unwrap();
        assert_eq!(
            (imported.revision, imported.compact_revision),
            (7, compacted)
        );
        // The result is the same as if the compaction had been done before the file was made.
        let (reexported, _) = exported(&machine.reader(), 1 << 20);
        let mut engine =
            StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        apply(&mut engine, commands());
        apply(&mut engine, vec![compact(compacted)]);
        let (compacted_before, _) = exported(&engine.reader(), 1 << 20);
        assert_eq!(items(&reexported, "key"), items(&compacted_before, "key"));
        let (reader, view) = (machine.reader(), machine.reader().view());
        let history = reader.history(&view, compacted - 1, 7, 100, &mut |_| true);
        history.unwrap().unwrap();
        let versions = |engine: &dyn StateEngine| {
            let mut count = 0;
            let counted = engine.scan(ColumnFamily::Kv, &[], None, &mut |_, _, _| {
                count += 1;
                holdfast_state::engine::Step::Next
            });
            counted.unwrap();
            count
        };
        assert_eq!(versions(&*reader.engine()), items(&reexported, "key").len());
    }
}

/// Memory must not grow with the number of leases, which is as unbounded as the number of keys.
#[test]
fn many_leases_are_imported_and_exported_with_bounded_memory() {
    const VALUE: usize = 1 << 20;
    let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
    writer.begin_bucket(b"key").unwrap();
    writer.begin_bucket(b"lease").unwrap();
    for id in 0..40_i64 {
        // A lease, with an unknown field that is long.
        let mut value = holdfast_proto::command::Lease {
            id,
            ttl: 60,
            ..holdfast_proto::command::Lease::default()
        }
        .encode_to_vec();
        value.extend_from_slice(&[0x7a, 0x80, 0x80, 0x40]);
        value.resize(value.len() + VALUE, u8::try_from(id).unwrap());
        writer.put(&id.to_be_bytes(), &value).unwrap();
    }
    let file = writer.finish().unwrap().0.into_inner();
    let engine = Counting::new();
    let initial_state = InitialState {
        applied: LogId { term: 1, index: 1 },
        membership: StoredMembership::default(),
        members: Vec::new(),
        bump_revision: None,
    };
    let bytes = &file[..];
    let database = Database::open(&bytes).unwrap();
    import::import(&database, &*engine, &initial_state, &mut |_| {}).unwrap();
    let largest = engine.largest_batch();
    assert!((VALUE..8 * VALUE).contains(&largest), "{largest}");

    let reader = StateMachine::open(engine, Options::default())
        .unwrap()
        .reader();
    let (copy, _) = exported(&reader, 1 << 20);
    assert!(items(&copy, "lease") == items(&file, "lease"));
    // There are no keys, so the export must check for cancellation while it writes leases.
    let mut requests = 0;
    let cancelled = export::export(
        &reader,
        Cursor::new(Vec::new()),
        &tempfile::tempfile().unwrap(),
        &options(1 << 20),
        &mut || {
            requests += 1;
            if requests < 2 {
                Ok(())
            } else {
                Err("no more".to_owned())
            }
        },
    );
    assert!(matches!(cancelled, Err(ExportError::Cancelled(text)) if text == "no more"));
}

#[test]
fn an_import_rejects_invalid_files_and_an_export_can_be_cancelled() {
    let file = |bucket: &[u8], key: &[u8], value: &[u8]| {
        let mut writer = Writer::new(Cursor::new(Vec::new()), 4096).unwrap();
        writer.begin_bucket(bucket).unwrap();
        writer.put(key, value).unwrap();
        writer.finish().unwrap().0.into_inner()
    };
    let revision = [&2_i64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    for (file, expected) in [
        (
            file(b"other", b"k", b"v"),
            "no bucket \"key\" (there are: other)",
        ),
        (file(b"key", b"k", b"v"), "has no revision"),
        (file(b"key", &revision, &[0xff]), "cannot be decoded"),
        (
            file(b"key", &revision, b"\x0a\x01k\x10\x03\x18\x03\x20\x01"),
            "has inconsistent fields",
        ),
    ] {
        let Err(error) = imported(&file, None) else {
            panic!("expected: {expected}")
        };
        assert!(error.to_string().contains(expected), "{error}");
    }
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    apply(&mut machine, vec![Op::Put(put("a", "1"))]);
    let cancelled = export::export(
        &machine.reader(),
        Cursor::new(Vec::new()),
        &tempfile::tempfile().unwrap(),
        &options(1000),
        &mut || Err("no more".to_owned()),
    );
    assert!(matches!(cancelled, Err(ExportError::Cancelled(text)) if text == "no more"));
}

fn grant(id: i64) -> Op {
    Op::LeaseGrant(LeaseGrantRequest { id, ttl: 60 })
}

/// Opens a store whose only key is attached to lease 1.
fn with_lock(engine: Arc<dyn StateEngine>) -> StateMachine {
    let mut machine = StateMachine::open(engine, Options::default()).unwrap();
    let lock = PutRequest {
        lease: 1,
        ..put("lock", "")
    };
    apply(&mut machine, vec![grant(1), Op::Put(lock)]);
    machine
}

#[cfg(feature = "rocksdb")]
#[test]
fn an_export_has_the_leases_of_its_revision() {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    let dir = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(&dir.path().join("db"), &RocksOptions::default()).unwrap();
    let mut machine = with_lock(Arc::new(engine));
    let reader = machine.reader();
    let (before, _) = exported(&reader, 1000);
    let mut write = || {
        apply(
            &mut machine,
            vec![Op::LeaseRevoke(LeaseRevokeRequest { id: 1 }), grant(2)],
        );
        Ok(())
    };
    let (out, temporary) = (Cursor::new(Vec::new()), tempfile::tempfile().unwrap());
    let (during, _) = export::export(&reader, out, &temporary, &options(1000), &mut write).unwrap();
    assert_eq!(reader.leases().lease_ttl(1), None);
    assert!(during.into_inner() == before);
}

#[test]
fn a_missing_lease_is_detected_and_an_import_grants_it() {
    let engine = Arc::new(MemoryEngine::new());
    with_lock(engine.clone());
    let mut batch = Batch::default();
    batch.delete(ColumnFamily::Meta, |out| {
        out.extend_from_slice(b"etcd/lease/\0\0\0\0\0\0\0\x01")
    });
    engine.write(&batch).unwrap();
    let reader = StateMachine::open(engine, Options::default())
        .unwrap()
        .reader();
    assert_eq!(reader.count_keys_with_missing_lease().unwrap(), 1);

    let (mut machine, stats) = imported(&exported(&reader, 1000).0, None).unwrap();
    assert_eq!(stats.missing_leases, 1);
    assert_eq!(machine.reader().count_keys_with_missing_lease().unwrap(), 0);
    apply(
        &mut machine,
        vec![Op::LeaseRevoke(LeaseRevokeRequest { id: 1 })],
    );
    assert_eq!(machine.reader().view().index.len(), 0);
}

//! The WAL, the database and snapshots: corrupt input must cause an error, never a panic, a loop or unbounded output.

use std::io::Cursor;
use std::sync::{Arc, LazyLock};

use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::{
    Add, Bootstrap, Change, Promote, Publish, Remove, Update,
};
use holdfast_proto::command::{Batch as Envelope, Command, MemberChange};
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, CompactionRequest, Compare, DeleteRangeRequest, Member, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};
use holdfast_state::backup::bolt::read::Database;
use holdfast_state::backup::import::{ImportError, ImportStats, InitialState};
use holdfast_state::backup::{export, import, status};
use holdfast_state::engine::checkpoint::{Checkpoint, FileEntry, Kind, Manifest};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{Batch, StateEngine, Step};
use holdfast_state::fs::{SimFs, WalFs};
use holdfast_state::schema::ColumnFamily;
use holdfast_state::snapshot::Receiver;
use holdfast_state::types::record::Fields;
use holdfast_state::wal::{Wal, WalError, WalOptions, dump};
use holdfast_state::{
    BATCH_FORMAT, Entry, FEATURE_LEVEL, GarbageCollector, GcProgress, LogId, Membership, Options,
    Payload, Reader, Record, StateMachine, StoreError, StoredMembership, Vote, schema,
};
use prost::Message;

use super::Harness;
use crate::seeds::{input, split};

pub(super) const HARNESSES: &[(&str, Harness)] = &[
    ("kv-key", kv_keys),
    ("kv-value", kv_values),
    ("layout", log_items_and_the_state_of_the_database),
    ("members", tables_of_members),
    ("membership", memberships),
    ("manifest", manifests_of_snapshots),
    ("image", images_of_states),
    ("database", databases),
    ("envelope", entries_of_the_log),
    ("log", logs),
    ("etcd-snapshot", databases_of_etcd),
];

static IMAGE_MANIFEST: LazyLock<Manifest> = LazyLock::new(|| {
    let seed = seeds()
        .into_iter()
        .find(|seed| split(seed).0 == b"manifest");
    Manifest::decode(split(&seed.unwrap()).1).unwrap()
});

fn kv_keys(input: &[u8]) -> usize {
    let Ok(found) = schema::split_kv_key(input) else {
        return 0;
    };
    let Ok(key) = schema::unescape(found.escaped) else {
        return 0;
    };
    // Each key has exactly one encoding.
    let mut again = Vec::new();
    match found.superseded {
        None => schema::put_kv_key(&mut again, &key, found.mod_revision),
        Some(sub) => schema::put_superseded_kv_key(&mut again, &key, found.mod_revision, sub),
    }
    assert_eq!(again, input);
    key.len()
}

fn kv_values(input: &[u8]) -> usize {
    let Ok((op, sub, record)) = schema::kv_value(input) else {
        return 0;
    };
    let fields = record.fields();
    assert_eq!(fields.key, record.key());
    assert_eq!(fields.value, record.value());
    let mut again = Vec::new();
    schema::put_kv_value(&mut again, op, sub, &record);
    assert_eq!(schema::kv_value(&again).unwrap(), (op, sub, record.clone()));
    // The bytes are sent verbatim, so protobuf must decode the same fields as the store.
    let coverage = holdfast_proto::etcd::mvccpb::KeyValue::decode(record.encoded()).unwrap();
    assert_eq!(coverage, record.to_key_value());
    record.encoded().len()
}

fn log_items_and_the_state_of_the_database(input: &[u8]) -> usize {
    if let Ok((revision, sub)) = schema::log_key(input) {
        let mut again = Vec::new();
        schema::put_log_key(&mut again, revision, sub);
        assert_eq!(again, input);
    }
    if let Ok((op, key)) = schema::log_value(input) {
        let mut again = Vec::new();
        schema::put_log_value(&mut again, op, key);
        assert_eq!(again, input);
    }
    let level = schema::stored_feature_level(input);
    assert!(level.is_err() || input.len() <= 10);
    schema::state(input).map_or(0, |meta| meta.membership.membership.members.len() * 8)
}

fn tables_of_members(input: &[u8]) -> usize {
    let Ok(members) = schema::members(input) else {
        return 0;
    };
    assert!(members.iter().all(|member| !members.is_removed(member.id)));
    let list = members.list();
    assert!(list.is_sorted_by_key(|member| member.id));
    list.iter().map(Message::encoded_len).sum()
}

fn memberships(input: &[u8]) -> usize {
    let Ok(membership) = Membership::decode(input) else {
        return 0;
    };
    let encoded = membership.encode();
    assert_eq!(Membership::decode(&encoded).unwrap(), membership);
    encoded.len()
}

fn manifests_of_snapshots(input: &[u8]) -> usize {
    let Ok(manifest) = Manifest::decode(input) else {
        return 0;
    };
    assert_eq!(Manifest::decode(&manifest.encode()).unwrap(), manifest);
    let names = manifest.files.iter().map(|file| file.name.len());
    names.sum::<usize>() + manifest.meta.membership.membership.members.len() * 8
}

fn images_of_states(input: &[u8]) -> usize {
    let mut manifest = IMAGE_MANIFEST.clone();
    manifest.files[0].size = input.len() as u64;
    let mut receiver = Receiver::in_memory(manifest, u64::MAX).unwrap();
    receiver.write(0, 0, input).unwrap();
    receiver.end_file(0, crc32c::crc32c(input)).unwrap();
    receiver.finish().map_or(0, |_| input.len())
}

/// A database as one file: for each item its family, lengths, key and value.
fn put_items(out: &mut Vec<u8>, engine: &dyn StateEngine) {
    for family in ColumnFamily::ALL {
        let mut visit = |key: &[u8], value: &[u8], _: &mut Vec<u8>| {
            out.push(family as u8);
            for part in [key, value] {
                out.extend_from_slice(&(part.len() as u16).to_le_bytes());
                out.extend_from_slice(part);
            }
            Step::Next
        };
        engine.scan(family, &[], None, &mut visit).unwrap();
    }
}

fn database_of(mut input: &[u8]) -> Arc<MemoryEngine> {
    fn part<'a>(input: &mut &'a [u8]) -> &'a [u8] {
        let Some((length, rest)) = input.split_first_chunk::<2>() else {
            return std::mem::take(input);
        };
        let length = usize::from(u16::from_le_bytes(*length)).min(rest.len());
        let (part, rest) = rest.split_at(length);
        *input = rest;
        part
    }
    let mut batch = Batch::default();
    while let Some((&family, rest)) = input.split_first() {
        input = rest;
        let (key, value) = (part(&mut input), part(&mut input));
        batch.put(
            ColumnFamily::ALL[usize::from(family) % ColumnFamily::ALL.len()],
            |out| out.extend_from_slice(key),
            |out| out.extend_from_slice(value),
        );
    }
    let engine = MemoryEngine::new();
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
    Arc::new(engine)
}

fn databases(input: &[u8]) -> usize {
    let engine = database_of(input);
    let options = Options {
        value_budget_bytes: 100,
    };
    let Ok(mut machine) = StateMachine::open(engine, options) else {
        return 0;
    };
    drop((machine.warm(10), machine.durable()));
    let reader = machine.reader();
    let view = reader.view();
    let mut given = 0;
    for revision in [0, 1, view.revision.wrapping_sub(2), view.revision] {
        for sort_target in 0..5 {
            let request = RangeRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                sort_target,
                revision,
                ..Default::default()
            };
            if let Ok(Ok(response)) = reader.range(&view, &request) {
                let records = response.records.iter();
                given += records
                    .map(|record| record.to_key_value().encoded_len())
                    .sum::<usize>();
            }
        }
    }
    let after = view.revision.saturating_sub(10);
    if let Ok(Ok(history)) = reader.history(&view, after, view.revision, 20, &mut |_| true) {
        let changes = history.sets.iter().flat_map(|set| &set.changes);
        given += changes
            .map(|change| change.record.encoded().len())
            .sum::<usize>();
    }
    let _ = reader.hash_kv(&view, 0, &|| true);
    let _ = reader.hash_all(&view, &|| true);
    if input.len().is_multiple_of(4) {
        given += snapshot_of(&reader);
    }
    // GC comes last, because it removes data. Each step must make progress.
    let mut gc = GarbageCollector::new(reader);
    if gc.advance_horizon().is_ok() {
        let mut should_continue = || matches!(gc.step(2), Ok(GcProgress { is_done: false, .. }));
        let has_ended = (0..input.len() + 10).any(|_| !should_continue());
        assert!(has_ended, "GC does not terminate");
    }
    // Each of the requests above may have returned everything.
    given / 25
}

/// The size of a snapshot in etcd's format, without the page that each bucket takes.
fn snapshot_of(reader: &Reader) -> usize {
    let options = export::Options {
        storage_version: "3.7.0".to_owned(),
        cluster_version: "3.7.0".to_owned(),
        initial_members: holdfast_state::Members::default(),
        encode_member: |_| "{}".to_owned(),
        sort_bytes: 500,
    };
    let temporary = tempfile::tempfile().unwrap();
    let out = Cursor::new(Vec::new());
    match export::export(reader, out, &temporary, &options, &mut || Ok(())) {
        Ok((out, exported)) => {
            assert_eq!(out.get_ref().len() as u64, exported.size);
            out.get_ref().len().saturating_sub(20 * 4096)
        }
        Err(_) => 0,
    }
}

/// A snapshot from etcd 3.7.3.
const ETCD_SNAPSHOT: &[u8] =
    include_bytes!("../../../../store/state/tests/files/etcd-3.7.3.snapshot");

/// Recomputes the FNV-1a checksums of the meta pages, so that corruption gets past them.
fn repair_metas(file: &mut [u8], page_size: usize) {
    for at in [0, page_size] {
        let Some(page) = file.get_mut(at..at + 80) else {
            return;
        };
        let sum = page[16..72]
            .iter()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, &byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
            });
        page[72..80].copy_from_slice(&sum.to_le_bytes());
    }
}

fn databases_of_etcd(input: &[u8]) -> usize {
    let import_state =
        |database: &Database<'_>| -> Result<(StateMachine, ImportStats), ImportError> {
            import::inspect(database)?;
            let initial_state = InitialState {
                applied: LogId { term: 1, index: 1 },
                membership: StoredMembership::default(),
                members: Vec::new(),
                bump_revision: None,
            };
            let engine = Arc::new(MemoryEngine::new());
            let imported = import::import(database, &*engine, &initial_state, &mut |_| {})?;
            Ok((StateMachine::open(engine, Options::default())?, imported))
        };
    let mut file = input.to_vec();
    repair_metas(&mut file, 4096);
    let file = &file[..];
    let Ok(database) = Database::open(&file) else {
        return 0;
    };
    let _ = status::status(&database, &mut |_| {});
    let Ok((machine, imported)) = import_state(&database) else {
        return 0;
    };
    // Whatever was imported can be read and exported.
    let reader = machine.reader();
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Default::default()
    };
    reader.range(&reader.view(), &all).unwrap().unwrap();
    imported.bytes as usize + snapshot_of(&reader)
}

fn entries_of_the_log(input: &[u8]) -> usize {
    let mut machine =
        StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
    let index = 1;
    let entry = Entry {
        id: LogId { term: 1, index },
        payload: Payload::Commands(input.to_vec().into()),
    };
    match machine.apply(&[entry]) {
        Ok(_) => 0,
        Err(StoreError::Undecodable { .. } | StoreError::UnknownCommand { .. }) => 0,
        Err(error) => panic!("{error}"),
    }
}

/// A log as one file: a byte of flags, then for each segment its number, its length and its bytes.
fn put_segments(disk: &SimFs) -> Vec<u8> {
    let mut out = vec![0];
    let mut names = disk.list().unwrap();
    names.sort();
    for name in names {
        let bytes = disk.contents(&name).unwrap();
        let end = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        out.push(name[..10].parse::<u8>().unwrap());
        out.extend_from_slice(&(end as u16).to_le_bytes());
        out.extend_from_slice(&bytes[..end]);
    }
    out
}

const SEGMENT: usize = 4096;

/// Builds a disk from fuzz input. With the flag, checksums are repaired, to test what a checksum does not catch.
fn disk_of(input: &[u8]) -> SimFs {
    let disk = SimFs::new(1);
    let Some((&flags, mut rest)) = input.split_first() else {
        return disk;
    };
    while let [number, low, high, tail @ ..] = rest {
        let length = usize::from(u16::from_le_bytes([*low, *high]))
            .min(tail.len())
            .min(2 * SEGMENT);
        let mut bytes = tail[..length].to_vec();
        rest = &tail[length..];
        if flags & 1 == 1 {
            repair(&mut bytes);
        }
        let name = format!("{:010}.wal", number % 16);
        if let Ok(file) = disk.create(&name) {
            file.write_at(0, &bytes).unwrap();
            file.preallocate(SEGMENT as u64).unwrap();
            file.sync_data().unwrap();
        }
    }
    disk.sync_dir().unwrap();
    disk
}

/// Sets the checksum of each frame, as far as lengths lead from one to the next.
fn repair(bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(length) = bytes.get(at..at + 4) {
        let length = u32::from_le_bytes(length.try_into().unwrap()) as usize;
        let Some(frame) = bytes.get_mut(at..at.saturating_add(length).saturating_add(8)) else {
            return;
        };
        if length == 0 {
            return;
        }
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&frame[..4]), &frame[8..]);
        frame[4..8].copy_from_slice(&checksum.to_le_bytes());
        at += length + 8;
    }
}

fn log_options() -> WalOptions {
    WalOptions {
        tail_bytes: 0,
        segment_bytes: SEGMENT as u64,
        ..WalOptions::new(0xc1, 0x3e)
    }
}

fn entries(term: u64, indexes: std::ops::Range<u64>, size: usize) -> Vec<Entry> {
    let entry = |index| Entry {
        id: LogId { term, index },
        payload: Payload::Commands(vec![index as u8; size].into()),
    };
    indexes.map(entry).collect()
}

/// A callback for a write that must succeed.
fn expect_ok() -> holdfast_state::wal::Callback {
    Box::new(|result| result.unwrap())
}

fn logs(input: &[u8]) -> usize {
    let disk = disk_of(input);
    let dumped = dump::read(&disk).unwrap().count();
    assert!(dumped <= input.len() + 16);
    let opened = Wal::open(Arc::new(disk.clone()), log_options());
    let (wal, mut worker, recovered) = match opened {
        Ok(opened) => opened,
        Err(WalError::Io { source, .. }) => panic!("{source}"),
        Err(_) => return dumped,
    };
    let range = wal.range();
    assert!(range.end - range.start <= input.len() as u64);
    let read = wal.entries(range.clone(), usize::MAX);
    if let Ok(entries) = &read {
        assert_eq!(entries.len() as u64, range.end - range.start);
    }
    // A log that opens also accepts new entries, and reopens with them.
    let last = recovered.last.map_or(LogId::default(), |last| last);
    if last.index > u64::MAX / 2 {
        return dumped;
    }
    let new = entries(last.term, range.end..range.end + 2, 30);
    let (sender, appended) = std::sync::mpsc::channel();
    wal.append(
        new.clone(),
        Box::new(move |result| sender.send(result).unwrap()),
    );
    worker.run_once();
    appended.try_recv().unwrap().unwrap();
    drop((wal, worker));
    disk.restart();
    let (wal, ..) = Wal::open(Arc::new(disk), log_options()).unwrap();
    assert_eq!(
        wal.entries(range.end..range.end + 2, usize::MAX).unwrap(),
        new
    );
    dumped
}

fn fields_at(revision: i64) -> Fields<'static> {
    Fields {
        key: b"key\0with\xffall",
        create_revision: revision / 2,
        mod_revision: revision,
        version: revision,
        value: b"a value of some length",
        lease: revision / 3,
    }
}

fn commands() -> Vec<Op> {
    let put = |key: &str| PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        prev_kv: true,
        ..Default::default()
    };
    let delete = DeleteRangeRequest {
        key: "a".into(),
        range_end: "c".into(),
        prev_kv: true,
    };
    let range = RangeRequest {
        key: "a".into(),
        range_end: "\0".into(),
        limit: 2,
        sort_order: 2,
        sort_target: 4,
        min_mod_revision: 1,
        max_create_revision: 9,
        ..Default::default()
    };
    let op = |request| RequestOp {
        request: Some(request),
    };
    let compare = |target: CompareTarget, union| Compare {
        result: CompareResult::Greater.into(),
        target: target.into(),
        key: "a".into(),
        range_end: "b".into(),
        target_union: Some(union),
    };
    let nested = TxnRequest {
        compare: vec![compare(
            CompareTarget::Value,
            TargetUnion::Value("v".into()),
        )],
        success: vec![op(Request::RequestDeleteRange(delete.clone()))],
        failure: vec![op(Request::RequestPut(put("a")))],
    };
    let txn = TxnRequest {
        compare: vec![
            compare(CompareTarget::Mod, TargetUnion::ModRevision(1)),
            compare(CompareTarget::Version, TargetUnion::Version(-1)),
            compare(CompareTarget::Create, TargetUnion::CreateRevision(0)),
            compare(CompareTarget::Lease, TargetUnion::Lease(-1)),
        ],
        success: vec![
            op(Request::RequestTxn(nested)),
            op(Request::RequestRange(range)),
        ],
        failure: vec![op(Request::RequestPut(put("b")))],
    };
    let member = |change| {
        let change = Some(change);
        Op::MemberChange(MemberChange { change })
    };
    let number = |id| Member {
        id,
        peer_urls: vec![format!("http://m{id}:2380")],
        ..Member::default()
    };
    let learner = Member {
        is_learner: true,
        ..number(3)
    };
    vec![
        Op::Put(put("a")),
        Op::Put(put("b")),
        Op::Txn(txn),
        Op::DeleteRange(delete),
        Op::Put(put("c")),
        Op::Compact(CompactionRequest {
            revision: 3,
            physical: true,
        }),
        Op::Alarm(AlarmRequest {
            action: 1,
            member_id: 5,
            alarm: 1,
        }),
        member(Change::Bootstrap(Bootstrap {
            members: vec![number(1), number(2)],
        })),
        member(Change::Add(Add {
            member: Some(learner),
            max_learners: 1,
        })),
        member(Change::Promote(Promote { id: 3 })),
        member(Change::Update(Update {
            id: 3,
            peer_urls: vec!["http://x:1".to_owned(), "http://y:1".to_owned()],
        })),
        member(Change::Publish(Publish {
            id: 3,
            name: "three".to_owned(),
            client_urls: vec!["http://x:2".to_owned()],
        })),
        member(Change::Remove(Remove { id: 2 })),
    ]
}

fn envelope(ops: Vec<Op>) -> Vec<u8> {
    let commands = ops.into_iter().enumerate().map(|(sequence, op)| Command {
        member_id: 0xa1,
        boot_count: 1,
        sequence: sequence as u64,
        user: "user".to_owned(),
        auth_revision: 1,
        op: Some(op),
    });
    let batch = Envelope {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        leader_time_ms: 1_700_000_000_000,
        commands: commands.collect(),
    };
    batch.encode_to_vec()
}

/// The manifest of an image, and one like that of a database.
fn manifests(checkpoint: &Checkpoint) -> [Vec<u8>; 2] {
    let image = checkpoint.manifest().clone();
    let files = ["000011.sst", "CURRENT", "MANIFEST-000005", "OPTIONS-000007"];
    let files = files.iter().zip([1 << 26, 16, 1 << 40, u64::MAX]);
    let database = Manifest {
        kind: Kind::Database,
        files: files
            .map(|(name, size)| FileEntry {
                name: (*name).to_owned(),
                size,
            })
            .collect(),
        ..image.clone()
    };
    [image.encode(), database.encode()]
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![input("etcd-snapshot", ETCD_SNAPSHOT)];
    let mut add = |harness, payloads: &[Vec<u8>]| {
        seeds.extend(payloads.iter().map(|payload| input(harness, payload)));
    };
    let built = |put: &dyn Fn(&mut Vec<u8>)| {
        let mut out = Vec::new();
        put(&mut out);
        out
    };
    add(
        "kv-key",
        &[
            built(&|out| schema::put_kv_key(out, b"key", 5)),
            built(&|out| schema::put_kv_key(out, b"a\0b\0\0\xff", i64::MAX)),
            built(&|out| schema::put_kv_key(out, b"", 0)),
            built(&|out| schema::put_superseded_kv_key(out, b"a\0", 0xffff, 3)),
        ],
    );
    let value = |op, sub, revision| {
        built(&|out| schema::put_kv_value(out, op, sub, &Record::new(&fields_at(revision))))
    };
    add(
        "kv-value",
        &[
            value(schema::Op::Put, 0, 5),
            value(schema::Op::Put, u32::MAX, i64::MAX),
            value(schema::Op::Delete, 300, 1),
            value(schema::Op::Put, 1, -1),
        ],
    );
    let membership = Membership {
        voters: vec![[1, 2, u64::MAX].into(), [7].into()],
        members: [1, 2, 7, u64::MAX].into(),
    };
    let memberships = [
        membership.encode().to_vec(),
        Membership::default().encode().to_vec(),
    ];
    add("membership", &memberships);
    add(
        "envelope",
        &[
            envelope(commands()),
            envelope(commands().split_off(4)),
            envelope(Vec::new()),
        ],
    );

    let engine = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    let apply = |machine: &mut StateMachine, index, payload| {
        let id = LogId { term: 1, index };
        machine.apply(&[Entry { id, payload }]).unwrap();
    };
    let mut databases = Vec::new();
    let mut tables = Vec::new();
    let mut states = vec![
        built(&|out| schema::put_log_key(out, 77, 3)),
        built(&|out| schema::put_log_value(out, schema::Op::Delete, b"key")),
        built(&|out| schema::put_feature_level(out, FEATURE_LEVEL)),
    ];
    apply(&mut machine, 1, Payload::Membership(membership));
    let all = commands();
    for (index, ops) in [(2, all[..5].to_vec()), (3, all)] {
        apply(&mut machine, index, Payload::Commands(envelope(ops).into()));
        let found = |state: &[u8]| states.push(state.to_vec());
        let mut found = found;
        engine
            .get(ColumnFamily::Meta, schema::META_STATE, &mut found)
            .unwrap();
        let mut found = |table: &[u8]| tables.push(table.to_vec());
        engine
            .get(ColumnFamily::Meta, schema::META_MEMBERS, &mut found)
            .unwrap();
        databases.push(built(&|out| put_items(out, &*engine)));
    }
    add("members", &tables);
    // Deletions are compacted, and half of them garbage-collected.
    let compaction = CompactionRequest {
        revision: machine.reader().view().revision,
        physical: true,
    };
    let compaction = envelope(vec![Op::Compact(compaction)]);
    apply(&mut machine, 4, Payload::Commands(compaction.into()));
    engine.flush().unwrap();
    let checkpoint = engine.checkpoint().unwrap();
    add("manifest", &manifests(&checkpoint));
    let mut image = vec![0; checkpoint.manifest().size() as usize];
    checkpoint.read(0, 0, &mut image).unwrap();
    add("image", &[image]);
    let mut gc = GarbageCollector::new(machine.reader());
    gc.advance_horizon().unwrap();
    assert!(!gc.step(3).unwrap().is_done);
    databases.push(built(&|out| put_items(out, &*engine)));
    add("layout", &states);
    add("database", &databases);

    let disk = SimFs::new(1);
    let (wal, mut worker, _) = Wal::open(Arc::new(disk.clone()), log_options()).unwrap();
    let mut logs = vec![put_segments(&disk)];
    let vote = Vote {
        term: 1,
        voted_for: Some(3),
        committed: true,
    };
    wal.save_vote(vote, expect_ok());
    wal.append(entries(1, 0..20, 150), expect_ok());
    worker.run_once();
    wal.truncate_after(Some(LogId { term: 1, index: 15 }), expect_ok());
    wal.append(entries(2, 16..24, 300), expect_ok());
    wal.save_committed(LogId { term: 1, index: 7 });
    worker.run_once();
    logs.push(put_segments(&disk));
    wal.purge(LogId { term: 2, index: 17 }, expect_ok());
    wal.append(entries(2, 24..26, 10), expect_ok());
    worker.run_once();
    worker.write_marker();
    logs.push(put_segments(&disk));
    // Each once more with the flag for repaired checksums.
    let mut repaired = logs.clone();
    repaired.iter_mut().for_each(|log| log[0] = 1);
    logs.append(&mut repaired);
    add("log", &logs);
    seeds
}

//! Snapshot transfer: checkpointing, chunked sending over an unreliable connection, verification and installation.
//!
//! `SEED` replays a run.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_state::engine::checkpoint::{Checkpoint, MAX_CHUNK_BYTES, Manifest};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::engine::{StateEngine, Step, meta};
use holdfast_state::schema::ColumnFamily;
use holdfast_state::snapshot::{ReceiveError, Received, ReceivedState, Receiver};
use holdfast_state::{Entry, Options, StateMachine};
use holdfast_testkit::seed;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::check::{check_all_revisions, check_view};
use crate::commands::{entry, put};
use crate::generate::{command, range};
use crate::model::Model;

/// Values that are not in memory come from the engine, where a mistake would show.
pub(crate) const NOTHING_CACHED: Options = Options {
    value_budget_bytes: 0,
};

/// All items but the one that differs between members.
pub(crate) fn items(engine: &dyn StateEngine) -> Vec<(ColumnFamily, Vec<u8>, Vec<u8>)> {
    let mut items = Vec::new();
    for family in ColumnFamily::ALL {
        engine
            .scan(family, &[], None, &mut |key, value, _| {
                if family != ColumnFamily::Meta || key != b"installed" {
                    items.push((family, key.to_vec(), value.to_vec()));
                }
                Step::Next
            })
            .unwrap();
    }
    items
}

fn hash(machine: &StateMachine) -> u32 {
    let reader = machine.reader();
    reader.hash_all(&reader.view(), &|| true).unwrap().unwrap()
}

/// A history and the model of it.
pub(crate) struct History {
    pub(crate) model: Model,
    pub(crate) entries: Vec<Entry>,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            model: Model::new(),
            entries: Vec::new(),
        }
    }

    /// Appends entries of random commands.
    pub(crate) fn grow(&mut self, random: &mut StdRng, entries: usize) {
        for _ in 0..entries {
            let mut ops: Vec<Op> = Vec::new();
            for _ in 0..random.random_range(1..5) {
                let op = command(random, &self.model);
                let _ = self.model.apply(&op);
                ops.push(op);
            }
            self.entries.push(entry(self.entries.len() as u64 + 1, ops));
        }
    }

    /// Applies what the state machine does not have.
    pub(crate) fn apply_to(&self, machine: &mut StateMachine) {
        machine.apply(&self.entries).unwrap();
    }
}

/// Sends everything in order, in chunks of random sizes. The connection sometimes breaks, so that data is lost and the
/// sender has to query the position; some chunks are corrupted. Returns the number of breaks.
fn send(checkpoint: &Checkpoint, receiver: &mut Receiver, random: &mut StdRng) -> usize {
    let files = checkpoint.manifest().files.clone();
    let max_len = [100, 5_000, MAX_CHUNK_BYTES][random.random_range(0..3)];
    let probability = [0.0, 0.02, 0.2][random.random_range(0..3)];
    let mut buffer = vec![0; max_len];
    let mut breaks = 0;
    // Each corrupt chunk costs its whole file once more.
    let mut corruptions = random.random_range(0..4);
    'line: loop {
        let position = receiver.position();
        let (mut file, mut offset) = (position.file, position.offset);
        let mut is_lost = false;
        while file < files.len() {
            while offset < files[file].size {
                let len = random.random_range(1..=max_len);
                let read = checkpoint.read(file, offset, &mut buffer[..len]).unwrap();
                assert!(read > 0);
                is_lost |= random.random_bool(probability);
                if !is_lost {
                    if corruptions > 0 && random.random_bool(probability) {
                        corruptions -= 1;
                        buffer[random.random_range(0..read)] ^= 1 << random.random_range(0..8);
                    }
                    receiver.write(file, offset, &buffer[..read]).unwrap();
                } else if random.random_bool(0.5) {
                    // What comes after a gap is rejected and changes nothing.
                    let rejected = receiver.write(file, offset + 1, &buffer[..read]);
                    assert!(matches!(rejected, Err(ReceiveError::OutOfOrder(_))));
                    breaks += 1;
                    continue 'line;
                }
                offset += read as u64;
            }
            let sum = checkpoint.checksum(file).unwrap();
            match receiver.end_file(file, sum) {
                Ok(()) => {}
                Err(ReceiveError::OutOfOrder(position)) if is_lost => {
                    assert!(position == receiver.position());
                    breaks += 1;
                    continue 'line;
                }
                Err(ReceiveError::Checksum { file: name }) => {
                    assert_eq!(name, files[file].name);
                    assert_eq!(
                        (receiver.position().file, receiver.position().offset),
                        (file, 0)
                    );
                    breaks += 1;
                    continue 'line;
                }
                Err(other) => panic!("{other}"),
            }
            (file, offset) = (file + 1, 0);
        }
        return breaks;
    }
}

/// How one kind of engine receives and installs a snapshot.
trait Kind {
    fn engine(&mut self) -> Arc<dyn StateEngine>;
    fn receiver(&mut self, manifest: Manifest) -> Receiver;
    fn install(&mut self, machine: &mut StateMachine, received: Received);
    /// Returns whether readers of the old state can continue.
    fn keeps_old(&self) -> bool;
}

struct InMemory;

impl Kind for InMemory {
    fn engine(&mut self) -> Arc<dyn StateEngine> {
        Arc::new(MemoryEngine::new())
    }

    fn receiver(&mut self, manifest: Manifest) -> Receiver {
        Receiver::in_memory(manifest, 1 << 30).unwrap()
    }

    fn install(&mut self, machine: &mut StateMachine, received: Received) {
        let ReceivedState::Items(source) = received.state() else {
            panic!("unexpected kind of snapshot");
        };
        machine.install(source).unwrap();
    }

    fn keeps_old(&self) -> bool {
        false
    }
}

fn transfers(kind: &mut dyn Kind, random: &mut StdRng) -> usize {
    let mut history = History::new();
    // The receiver has a part of the history, and a view of that part is held over the installation.
    let shared = random.random_range(0..60);
    history.grow(random, shared);
    let mut receiving = StateMachine::open(kind.engine(), NOTHING_CACHED).unwrap();
    history.apply_to(&mut receiving);
    let (reader, old) = (receiving.reader(), receiving.reader().view());
    let old_model = history.model.clone();

    let grown = random.random_range(1..150);
    history.grow(random, grown);
    let mut sending = StateMachine::open(kind.engine(), NOTHING_CACHED).unwrap();
    history.apply_to(&mut sending);
    let (sent_items, sent_hash) = (items(&*sending.reader().engine()), hash(&sending));
    let checkpoint = sending.reader().engine().checkpoint().unwrap();
    let meta = sending.durable().unwrap().unwrap();
    assert_eq!(checkpoint.meta(), &meta);
    let then = history.model.clone();

    // The sender changes further, and the checkpoint does not.
    let later = random.random_range(0..30);
    history.grow(random, later);
    history.apply_to(&mut sending);
    sending.reader().engine().flush().unwrap();
    sending.reader().engine().compact_all().unwrap();
    let manifest = Manifest::decode(&checkpoint.manifest().encode()).unwrap();
    assert_eq!(&manifest, checkpoint.manifest());
    let mut receiver = kind.receiver(manifest);
    let breaks = send(&checkpoint, &mut receiver, random);
    drop(checkpoint);
    let received = receiver.finish().unwrap();
    assert_eq!(received.meta(), &meta);
    kind.install(&mut receiving, received);

    assert_eq!(receiving.applied(), Some(meta.applied));
    assert_eq!(receiving.membership(), &meta.membership);
    assert_eq!(receiving.durable().unwrap(), Some(meta.clone()));
    assert_eq!(
        meta::installed(&*reader.engine()).unwrap(),
        Some(meta.applied)
    );
    assert!(items(&*reader.engine()) == sent_items);
    assert_eq!(hash(&receiving), sent_hash);
    let queries: Vec<_> = (0..20).map(|_| range(random, then.revision())).collect();
    check_view(&receiving, &then, &queries);
    check_all_revisions(&receiving, &then);
    // A view of the old state still shows that state.
    if kind.keeps_old() || then.compact_revision <= old_model.revision() {
        let all = holdfast_proto::etcd::etcdserverpb::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..Default::default()
        };
        crate::check::check_range(&reader, &old, &old_model, &all);
    }
    drop(old);
    // The receiver applies the entries that follow.
    history.apply_to(&mut receiving);
    assert_eq!(hash(&receiving), hash(&sending));
    check_view(&receiving, &history.model, &queries);
    breaks
}

#[test]
fn an_image_is_transferred_intact_over_an_unreliable_connection() {
    let mut random = StdRng::seed_from_u64(seed());
    let breaks: usize = (0..8).map(|_| transfers(&mut InMemory, &mut random)).sum();
    eprintln!("{breaks} breaks");
}

#[test]
fn an_empty_engine_has_no_checkpoint() {
    let engine = MemoryEngine::new();
    assert!(engine.checkpoint().is_err());
}

#[test]
fn a_snapshot_of_the_wrong_kind_or_too_large_is_rejected() {
    let engine: Arc<dyn StateEngine> = Arc::new(MemoryEngine::new());
    let mut machine = StateMachine::open(engine.clone(), Options::default()).unwrap();
    machine
        .apply(&[entry(1, vec![Op::Put(put("a", "1"))])])
        .unwrap();
    let manifest = engine.checkpoint().unwrap().manifest().clone();
    let dir = tempfile::TempDir::new().unwrap();
    let rejected = Receiver::begin(&dir.path().join("db-1"), manifest.clone(), 0);
    assert!(matches!(rejected, Err(ReceiveError::Kind)));
    let size = manifest.size();
    let rejected = Receiver::in_memory(manifest, size - 1);
    assert!(matches!(
        rejected,
        Err(ReceiveError::InsufficientSpace { .. })
    ));
}

mod rocks {
    use std::fs;
    use std::path::{Path, PathBuf};

    use holdfast_state::engine::dirs::DbDirs;
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    use holdfast_state::{SnapshotMeta, StoreError};
    use tempfile::TempDir;

    use super::*;

    fn open(dir: &Path) -> Arc<dyn StateEngine> {
        Arc::new(RocksEngine::open(dir, &RocksOptions::default()).unwrap())
    }

    /// Installs a snapshot as a node does.
    fn install(
        dirs: &DbDirs,
        machine: &mut StateMachine,
        mut received: Received,
    ) -> Result<(), StoreError> {
        let applied = received.meta().applied;
        let ReceivedState::Database(dir) = received.state() else {
            panic!("unexpected kind of snapshot");
        };
        let dir = dir.to_owned();
        let engine = open(&dir);
        machine.switch_engine(engine, applied, || {
            received.keep();
            dirs.switch(&dir).unwrap();
            Ok(())
        })
    }

    /// A directory for each member, as the server lays it out.
    #[derive(Default)]
    struct OnDisk(Vec<(TempDir, Arc<DbDirs>)>);

    impl Kind for OnDisk {
        fn engine(&mut self) -> Arc<dyn StateEngine> {
            let dir = TempDir::new().unwrap();
            let dirs = DbDirs::open(dir.path()).unwrap();
            let engine = open(&dirs.current().unwrap());
            self.0.push((dir, Arc::new(dirs)));
            engine
        }

        fn receiver(&mut self, manifest: Manifest) -> Receiver {
            // The receiver was opened first.
            Receiver::begin(&self.0[0].1.next_path(), manifest, 0).unwrap()
        }

        fn install(&mut self, machine: &mut StateMachine, received: Received) {
            install(&self.0[0].1, machine, received).unwrap();
        }

        fn keeps_old(&self) -> bool {
            true
        }
    }

    #[test]
    fn a_database_is_transferred_intact_over_an_unreliable_connection() {
        let mut random = StdRng::seed_from_u64(seed());
        for _ in 0..4 {
            let mut disk_error = OnDisk::default();
            transfers(&mut disk_error, &mut random);
            for (dir, _) in disk_error.0 {
                let names = names(dir.path());
                assert!(
                    names.iter().all(|name| !name.starts_with("checkpoint")),
                    "{names:?}"
                );
            }
        }
    }

    /// Returns the same metadata with another log index.
    fn with_next_index(meta: &SnapshotMeta) -> SnapshotMeta {
        let mut other = meta.clone();
        other.applied.index += 1;
        other
    }

    fn names(dir: &Path) -> Vec<String> {
        let names = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> = names
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    /// Two members, the second with another, older state of its own, and a checkpoint of the first.
    struct Fixture {
        sending: TempDir,
        receiving: TempDir,
        dirs: DbDirs,
        machine: StateMachine,
        checkpoint: Checkpoint,
        old: Vec<(ColumnFamily, Vec<u8>, Vec<u8>)>,
        new: Vec<(ColumnFamily, Vec<u8>, Vec<u8>)>,
    }

    impl Fixture {
        fn new() -> Self {
            let (sending, receiving) = (TempDir::new().unwrap(), TempDir::new().unwrap());
            let mut random = StdRng::seed_from_u64(seed());
            let mut history = History::new();
            history.grow(&mut random, 30);
            let dirs = DbDirs::open(receiving.path()).unwrap();
            let engine = open(&dirs.current().unwrap());
            let mut machine = StateMachine::open(engine.clone(), NOTHING_CACHED).unwrap();
            history.apply_to(&mut machine);
            machine.flush().unwrap();
            history.grow(&mut random, 50);
            let source = open(&sending.path().join("db"));
            let mut first = StateMachine::open(source.clone(), NOTHING_CACHED).unwrap();
            // Flushed in between, so that there are several tables.
            first.apply(&history.entries[..40]).unwrap();
            first.flush().unwrap();
            history.apply_to(&mut first);
            Self {
                checkpoint: source.checkpoint().unwrap(),
                old: items(&*engine),
                new: items(&*source),
                sending,
                receiving,
                dirs,
                machine,
            }
        }

        fn begin(&self, manifest: Manifest) -> Receiver {
            Receiver::begin(&self.dirs.next_path(), manifest, 0).unwrap()
        }

        fn send(&self, receiver: &mut Receiver) {
            let mut random = StdRng::seed_from_u64(1);
            send(&self.checkpoint, receiver, &mut random);
        }

        /// Checks that a rejected snapshot has changed nothing and left nothing.
        fn check_old(&mut self) {
            assert!(items(&*self.machine.reader().engine()) == self.old);
            assert_eq!(names(self.receiving.path()), ["db"]);
            let next = self.machine.applied().unwrap().index + 1;
            let outcome = self.machine.apply(&[entry(next, vec![])]);
            outcome.expect("the state machine continues");
        }
    }

    #[test]
    fn a_dropped_checkpoint_deletes_its_files() {
        let fixture = Fixture::new();
        let kept = names(fixture.sending.path());
        assert_eq!(kept.len(), 2, "{kept:?}");
        assert!(kept[0].starts_with("checkpoint-"), "{kept:?}");
        drop(fixture.checkpoint);
        assert_eq!(names(fixture.sending.path()), ["db"]);
    }

    #[test]
    fn a_database_with_another_state_than_announced_is_rejected() {
        let mut fixture = Fixture::new();
        let mut manifest = fixture.checkpoint.manifest().clone();
        manifest.meta = with_next_index(&manifest.meta);
        let mut receiver = fixture.begin(manifest);
        fixture.send(&mut receiver);
        let rejected = receiver.finish().unwrap_err();
        assert!(
            matches!(
                rejected,
                ReceiveError::StateMismatch {
                    expected: 81,
                    found: 80
                }
            ),
            "{rejected}"
        );
        fixture.check_old();
    }

    #[test]
    fn a_database_without_one_of_its_tables_is_rejected() {
        let mut fixture = Fixture::new();
        let whole = fixture.checkpoint.manifest().clone();
        let table = whole
            .files
            .iter()
            .position(|file| file.name.ends_with(".sst"));
        let table = table.unwrap();
        let mut manifest = whole.clone();
        manifest.files.remove(table);
        let mut receiver = fixture.begin(manifest.clone());
        for (number, file) in manifest.files.iter().enumerate() {
            let at = whole.files.iter().position(|known| known.name == file.name);
            let mut bytes = vec![0; file.size as usize];
            fixture.checkpoint.read(at.unwrap(), 0, &mut bytes).unwrap();
            receiver.write(number, 0, &bytes).unwrap();
            receiver.end_file(number, crc32c::crc32c(&bytes)).unwrap();
        }
        let rejected = receiver.finish().unwrap_err();
        assert!(
            matches!(rejected, ReceiveError::Store(StoreError::Corrupt { .. })),
            "{rejected}"
        );
        fixture.check_old();
    }

    #[test]
    fn a_table_of_another_size_is_rejected() {
        let mut fixture = Fixture::new();
        let mut manifest = fixture.checkpoint.manifest().clone();
        let table = manifest
            .files
            .iter()
            .position(|file| file.name.ends_with(".sst"));
        manifest.files[table.unwrap()].size += 1;
        let files = manifest.files.clone();
        let mut receiver = fixture.begin(manifest);
        for (number, file) in files.iter().enumerate() {
            let mut bytes = vec![0; file.size as usize];
            fixture.checkpoint.read(number, 0, &mut bytes).unwrap();
            receiver.write(number, 0, &bytes).unwrap();
            // More bytes than announced are rejected immediately.
            let more = receiver.write(number, file.size, b"x");
            assert!(matches!(more, Err(ReceiveError::TooLong { .. })));
            receiver.end_file(number, crc32c::crc32c(&bytes)).unwrap();
        }
        let rejected = receiver.finish().unwrap_err();
        assert!(matches!(rejected, ReceiveError::Store(_)), "{rejected}");
        fixture.check_old();
    }

    #[test]
    fn a_snapshot_that_is_not_complete_is_rejected() {
        let mut fixture = Fixture::new();
        let mut receiver = fixture.begin(fixture.checkpoint.manifest().clone());
        // Skip the empty files: RocksDB leaves an empty, unused WAL file.
        while receiver.end_file(receiver.position().file, 0).is_ok() {}
        let early = receiver.end_file(receiver.position().file, 0);
        assert!(matches!(early, Err(ReceiveError::OutOfOrder(_))));
        let rejected = receiver.finish().unwrap_err();
        assert!(
            matches!(rejected, ReceiveError::Incomplete(_)),
            "{rejected}"
        );
        fixture.check_old();
    }

    #[test]
    fn a_snapshot_that_does_not_fit_on_the_disk_is_rejected_before_it_is_sent() {
        let mut fixture = Fixture::new();
        let manifest = fixture.checkpoint.manifest().clone();
        let rejected = Receiver::begin(&fixture.dirs.next_path(), manifest, u64::MAX / 2);
        assert!(matches!(
            rejected,
            Err(ReceiveError::InsufficientSpace { .. })
        ));
        fixture.check_old();
    }

    #[test]
    fn a_database_at_the_wrong_entry_is_rejected_and_the_old_state_stays() {
        let mut fixture = Fixture::new();
        let mut receiver = fixture.begin(fixture.checkpoint.manifest().clone());
        fixture.send(&mut receiver);
        let received = receiver.finish().unwrap();
        let ReceivedState::Database(dir) = received.state() else {
            panic!("unexpected kind of snapshot");
        };
        let engine = open(dir);
        let wrong = with_next_index(received.meta()).applied;
        let rejected = fixture.machine.switch_engine(engine, wrong, || {
            panic!("it must not become the current database")
        });
        assert!(matches!(rejected, Err(StoreError::Corrupt { .. })));
        drop(received);
        fixture.check_old();
    }

    #[test]
    fn the_old_database_stays_open_while_a_reader_uses_it() {
        let mut fixture = Fixture::new();
        let weak = Arc::downgrade(&fixture.machine.reader().engine());
        let view = fixture.machine.reader().view();
        let mut receiver = fixture.begin(fixture.checkpoint.manifest().clone());
        fixture.send(&mut receiver);
        let received = receiver.finish().unwrap();
        install(&fixture.dirs, &mut fixture.machine, received).unwrap();
        assert!(weak.upgrade().is_some());
        let swapped = fixture.machine.reader().engine_handle();
        assert!(items(&swapped) == fixture.new);
        assert!(items(&*view.engine) == fixture.old);
        drop(view);
        assert!(weak.upgrade().is_none());
        fixture
            .dirs
            .remove(&fixture.receiving.path().join("db"))
            .unwrap();
        assert!(items(&swapped) == fixture.new);
    }

    fn copy(from: &Path, to: &Path) {
        fs::create_dir_all(to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            let to = to.join(entry.file_name());
            if entry.file_type().unwrap().is_dir() {
                copy(&entry.path(), &to);
            } else {
                fs::copy(entry.path(), to).unwrap();
            }
        }
    }

    /// Copies of the directory, as a killed process would leave it at each step.
    struct Crashes {
        of: PathBuf,
        copies: TempDir,
        steps: Vec<&'static str>,
    }

    impl Crashes {
        fn at(&mut self, step: &'static str) {
            copy(
                &self.of,
                &self.copies.path().join(self.steps.len().to_string()),
            );
            self.steps.push(step);
        }
    }

    #[test]
    fn a_crash_at_any_step_of_an_installation_leaves_the_old_state_or_the_new_one() {
        let mut fixture = Fixture::new();
        let mut crashes = Crashes {
            of: fixture.receiving.path().to_owned(),
            copies: TempDir::new().unwrap(),
            steps: Vec::new(),
        };
        let mut receiver = fixture.begin(fixture.checkpoint.manifest().clone());
        crashes.at("begun");
        let files = fixture.checkpoint.manifest().files.clone();
        for (number, file) in files.iter().enumerate() {
            let mut bytes = vec![0; file.size as usize];
            fixture.checkpoint.read(number, 0, &mut bytes).unwrap();
            let (first, second) = bytes.split_at(bytes.len() / 2);
            receiver.write(number, 0, first).unwrap();
            crashes.at("half a file");
            receiver.write(number, first.len() as u64, second).unwrap();
            receiver.end_file(number, crc32c::crc32c(&bytes)).unwrap();
        }
        crashes.at("all files");
        let mut received = receiver.finish().unwrap();
        crashes.at("finished");
        let ReceivedState::Database(dir) = received.state() else {
            panic!("unexpected kind of snapshot");
        };
        let dir = dir.to_owned();
        let engine = open(&dir);
        crashes.at("opened");
        let applied = received.meta().applied;
        let (dirs, crashes) = (&fixture.dirs, &mut crashes);
        let mut new_from = 0;
        fixture
            .machine
            .switch_engine(engine, applied, || {
                received.keep();
                crashes.at("marked");
                // The first steps of `DbDirs::switch`.
                let pointer = fixture.receiving.path().join("db.current.tmp");
                fs::write(&pointer, "db-").unwrap();
                crashes.at("half a pointer");
                fs::write(&pointer, "db-1").unwrap();
                crashes.at("pointer not renamed yet");
                new_from = crashes.steps.len();
                dirs.switch(&dir).unwrap();
                crashes.at("switched");
                Ok(())
            })
            .unwrap();
        crashes.at("installed");
        drop(received);
        assert!(items(&*fixture.machine.reader().engine()) == fixture.new);
        let next = entry(applied.index + 1, vec![Op::Put(put("z", "1"))]);
        fixture.machine.apply(&[next]).unwrap();
        crashes.at("applied more");

        for (number, step) in crashes.steps.iter().enumerate() {
            let dir = crashes.copies.path().join(number.to_string());
            let dirs = DbDirs::open(&dir).unwrap();
            let engine = open(&dirs.current().unwrap());
            let is_new = number >= new_from;
            let expected = if is_new { &fixture.new } else { &fixture.old };
            assert!(items(&*engine) == *expected, "{step}");
            let mark = meta::installed(&*engine).unwrap();
            assert_eq!(mark, is_new.then_some(applied), "{step}");
            let left = names(&dir);
            let expected: &[&str] = if is_new {
                &["db-1", "db.current"]
            } else {
                &["db"]
            };
            assert_eq!(left, expected, "{step}");
            let machine = StateMachine::open(engine, Options::default()).unwrap();
            assert_eq!(machine.applied() == Some(applied), is_new, "{step}");
        }
    }
}

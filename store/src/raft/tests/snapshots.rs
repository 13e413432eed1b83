//! Tests of snapshot transfer between two state machines: building, receiving, installing and recovering after a
//! restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest};
use holdfast_state::engine::checkpoint::Checkpoint;
use holdfast_state::engine::dirs::DbDirs;
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::{BATCH_FORMAT, Entry, FEATURE_LEVEL, LogId, Options, Payload, StateMachine};
use openraft::RaftSnapshotBuilder;
use openraft::impls::TokioRuntime;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use prost::Message as _;
use tempfile::TempDir;

use super::Workers;
use crate::integrity::startup_check::{self, Reconciliation};
use crate::metrics::Metrics;
use crate::raft::StateMachineAdapter;
use crate::raft::state_machine::{SnapshotHandle, received};
use crate::raft::types::{Types, raft_entry, raft_id};
use crate::storage::databases::Databases;
use crate::storage::instrumented::{Closed, OpenEnginesGuard, TimedEngine};
use crate::storage::wal::write_and_sync;

type Runtime = TokioRuntime;
type Snapshot = SnapshotOf<Types<Runtime>, SnapshotHandle>;

/// A member without Raft.
struct Member {
    workers: Workers,
    machine: StateMachineAdapter,
    reconciliation: Reconciliation,
    closed: Closed,
}

impl Member {
    async fn open(dir: &Path) -> Self {
        let db_dirs = Arc::new(DbDirs::open(dir).unwrap());
        let current = db_dirs.current().unwrap();
        let (any, closed) = OpenEnginesGuard::new();
        let metrics = Arc::new(Metrics::new());
        let open = move |dir: &Path| {
            let engine = RocksEngine::open(dir, &RocksOptions::default())?;
            let space = Arc::default();
            let (engine, closed) = TimedEngine::new(engine, metrics.clone(), space, any.clone());
            Ok((
                Arc::new(engine) as Arc<dyn holdfast_state::StateEngine>,
                closed,
            ))
        };
        let (databases, engine) = Databases::open(db_dirs, &current, 0, Box::new(open)).unwrap();
        let machine = StateMachine::open(engine, Options::default()).unwrap();
        let workers = Workers::start(dir, machine, databases);
        let reconciliation = startup_check::check(&workers.reader, &workers.wal).unwrap();
        reconciliation.execute(&workers.wal).await.unwrap();
        let machine = workers.machine(Some(&workers.log()));
        Self {
            workers,
            machine,
            reconciliation,
            closed,
        }
    }

    /// Stops the member as if its process were killed, without a flush.
    async fn kill(self) {
        drop((self.workers, self.machine));
        let closed = tokio::time::timeout(Duration::from_secs(20), self.closed).await;
        assert!(closed.expect("the database is closed").is_err());
    }

    /// Appends and applies entries with one put each.
    async fn apply(&mut self, indexes: std::ops::RangeInclusive<u64>) {
        let entries: Vec<Entry> = indexes.map(entry).collect();
        let logged = write_and_sync(&self.workers.wal, |wal, done| {
            wal.append(entries.clone(), done)
        });
        logged.await.unwrap();
        let entries = entries
            .into_iter()
            .map(|entry| Ok((raft_entry(entry), None)));
        let entries = stream::iter(entries);
        RaftStateMachine::<Types<Runtime>>::apply(&mut self.machine, entries)
            .await
            .unwrap();
        // `apply` does not wait until commands are applied, but `applied_state` does.
        RaftStateMachine::<Types<Runtime>>::applied_state(&mut self.machine)
            .await
            .unwrap();
    }

    async fn current(&mut self) -> Option<Snapshot> {
        let machine = &mut self.machine;
        RaftStateMachine::<Types<Runtime>>::get_current_snapshot(machine)
            .await
            .unwrap()
    }

    async fn install(
        &mut self,
        meta: &SnapshotMetaOf<Types<Runtime>>,
        snapshot: SnapshotHandle,
    ) -> std::io::Result<()> {
        let machine = &mut self.machine;
        RaftStateMachine::<Types<Runtime>>::install_snapshot(machine, meta, snapshot).await
    }

    fn keys(&self) -> i64 {
        let view = self.workers.reader.view();
        let request = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..RangeRequest::default()
        };
        let found = self.workers.reader.range(&view, &request).unwrap().unwrap();
        assert_eq!(found.records.len() as i64, found.count);
        found.count
    }
}

fn entry(index: u64) -> Entry {
    let put = PutRequest {
        key: format!("key {index}").into(),
        value: vec![b'v'; 1000].into(),
        ..PutRequest::default()
    };
    let batch = Batch {
        format: BATCH_FORMAT,
        feature_level: FEATURE_LEVEL,
        leader_time_ms: 0,
        commands: vec![Command {
            op: Some(Op::Put(put)),
            ..Command::default()
        }],
    };
    Entry {
        id: LogId { term: 2, index },
        payload: Payload::Commands(batch.encode_to_vec().into()),
    }
}

/// Copies a snapshot's files, as the network does.
fn send(checkpoint: &Checkpoint, to: &Databases) -> holdfast_state::snapshot::Received {
    let mut receiver = to.receive(checkpoint.manifest().clone()).unwrap();
    let mut buffer = vec![0; holdfast_state::engine::checkpoint::MAX_CHUNK_BYTES];
    for (number, file) in checkpoint.manifest().files.iter().enumerate() {
        let mut offset = 0;
        while offset < file.size {
            let len = checkpoint.read(number, offset, &mut buffer).unwrap();
            receiver.write(number, offset, &buffer[..len]).unwrap();
            offset += len as u64;
        }
        let sum = checkpoint.checksum(number).unwrap();
        receiver.end_file(number, sum).unwrap();
    }
    receiver.finish().unwrap()
}

async fn wait_until(message: &str, condition: impl Fn() -> bool) {
    for _ in 0..1000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{message}");
}

#[tokio::test]
async fn an_installed_snapshot_is_visible_immediately_and_after_a_restart() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut sender = Member::open(one.path()).await;
    sender.apply(1..=50).await;
    let mut builder =
        RaftStateMachine::<Types<Runtime>>::get_snapshot_builder(&mut sender.machine).await;
    let built = RaftSnapshotBuilder::<Types<Runtime>>::build_snapshot(&mut builder)
        .await
        .unwrap();
    assert_eq!(built.meta.last_log_id, Some(raft_id(entry(50).id)));
    drop((built, builder));
    assert_eq!(sender.workers.log_pins.oldest(), u64::MAX);
    let current = sender.current().await.unwrap();
    assert_eq!(sender.workers.log_pins.oldest(), 50);
    sender.apply(51..=60).await;

    // The checkpoint has the latest state, so a leader of an older term must not send it.
    assert!(current.snapshot.checkpoint(1).unwrap().is_none());
    let checkpoint = current.snapshot.checkpoint(2).unwrap().unwrap();
    assert_eq!(checkpoint.meta().applied, entry(60).id);

    let mut member = Member::open(two.path()).await;
    member.apply(1..=10).await;
    let from_later_term = send(&checkpoint, &member.workers.databases);
    assert!(received::<Runtime>(from_later_term, 1).is_none());
    let copied = send(&checkpoint, &member.workers.databases);
    drop((checkpoint, current));
    let snapshot: Snapshot = received::<Runtime>(copied, 2).unwrap();
    let meta = snapshot.meta.clone();
    assert_eq!(meta.last_log_id, Some(raft_id(entry(60).id)));
    let old = member.workers.reader.view();
    member.install(&meta, snapshot.snapshot).await.unwrap();

    assert_eq!(member.keys(), 60);
    assert_eq!(member.workers.applied.index(), 60);
    assert_eq!(member.current().await.unwrap().meta, meta);
    let flushed = member.workers.flush.flush().await.unwrap().unwrap();
    assert_eq!(flushed.applied, entry(60).id);
    // The old database is kept as long as it has readers.
    assert!(two.path().join("db/CURRENT").exists());
    assert!(
        holdfast_state::engine::meta::current(&*old.engine)
            .unwrap()
            .is_some()
    );
    drop(old);
    let is_gone = || !two.path().join("db").exists();
    wait_until("the old database is not removed", is_gone).await;
    assert_eq!(member.workers.wal.last(), Some(entry(10).id));
    member.kill().await;

    // It was killed before Raft purged the log.
    let mut member = Member::open(two.path()).await;
    let expected = Reconciliation::ResetLogAfter(entry(60).id);
    assert_eq!(member.reconciliation, expected);
    assert_eq!(member.workers.wal.last(), Some(entry(60).id));
    assert_eq!(member.keys(), 60);
    assert_eq!(member.current().await.unwrap().meta, meta);
    member.apply(61..=70).await;
    member.workers.flush.flush().await.unwrap();
    member.kill().await;
    let member = Member::open(two.path()).await;
    assert_eq!(member.reconciliation, Reconciliation::Consistent);
    assert_eq!(member.keys(), 70);
    member.kill().await;
    sender.kill().await;
}

#[tokio::test]
async fn a_snapshot_that_differs_from_its_metadata_is_not_installed() {
    let (one, two) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut sender = Member::open(one.path()).await;
    sender.apply(1..=20).await;
    let mut member = Member::open(two.path()).await;
    let checkpoint = sender.workers.reader.engine().checkpoint().unwrap();
    let copied = send(&checkpoint, &member.workers.databases);
    let snapshot: Snapshot = received::<Runtime>(copied, 2).unwrap();
    let mut meta = snapshot.meta.clone();
    meta.last_log_id = Some(raft_id(entry(21).id));
    let result = member.install(&meta, snapshot.snapshot).await;
    result.unwrap_err();
    assert_eq!(member.keys(), 0);
    member.kill().await;
    sender.kill().await;
}

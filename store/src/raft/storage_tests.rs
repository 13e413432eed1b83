//! openraft's own storage test suite, on each engine.

use std::sync::Arc;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::RealFs;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{Options, StateEngine, StateMachine};
use openraft::StorageError;
use openraft::impls::TokioRuntime;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::apply::{ApplyHandle, ApplyWorker};
use super::core::CoreParts;
use super::flush::{FlushHandle, FlushWorker};
use super::log_storage::LogStorage;
use super::start::LogWork;
use super::{Core, StateMachineAdapter, Types};
use crate::metrics::Metrics;
use crate::runtime::{Clock, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor};
use crate::watch::{self, Hub, Identity};

/// Creates fresh storage for openraft's test suite.
struct Builder {
    engine: fn(&TempDir) -> Arc<dyn StateEngine>,
}

/// Stops the workers at the end of a test, and then removes the directory.
struct Guard {
    apply_handle: ApplyHandle,
    flush_handle: FlushHandle,
    wal: Wal,
    exec: ThreadExecutor,
    _dir: TempDir,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.apply_handle.close();
        self.flush_handle.close();
        self.wal.close();
        self.exec.join();
    }
}

impl StoreBuilder<Types<TokioRuntime>, LogStorage, StateMachineAdapter, Guard> for Builder {
    async fn build(
        &self,
    ) -> Result<(Guard, LogStorage, StateMachineAdapter), StorageError<Types<TokioRuntime>>> {
        let dir = TempDir::new().expect("a temporary directory");
        let engine = (self.engine)(&dir);
        let wal_dir = dir.path().join("wal");
        std::fs::create_dir(&wal_dir).expect("the WAL directory is created");
        let options = WalOptions {
            segment_bytes: 1 << 16,
            ..WalOptions::new(1, 1)
        };
        let (wal, worker, _) =
            Wal::open(Arc::new(RealFs::new(wal_dir)), options).expect("an empty directory opens");
        let machine =
            StateMachine::open(engine, Options::default()).expect("an empty engine opens");
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let (hub, _, _) = Hub::new(
            machine.reader(),
            Identity::default(),
            watch::Options::default(),
            clock.clone(),
        );
        let core = Core::new(CoreParts {
            cluster_id: 1,
            member_id: 1,
            boot_count: 1,
            max_feature_level: machine.max_feature_level(),
            term: Arc::default(),
            clock,
            reader: machine.reader(),
            hub,
            databases: Arc::default(),
            metrics: Arc::new(Metrics::new()),
            write_gate: Arc::default(),
            applied: (machine.applied(), machine.membership().clone()),
            election_timeout: std::time::Duration::ZERO,
            supervisor: Supervisor::default(),
            on_quarantine: Box::new(|_| {}),
        });
        let (apply, apply_handle) = ApplyWorker::new(machine, core.clone());
        let (flush, flush_handle) = FlushWorker::new(core.clone());
        let exec = ThreadExecutor::default();
        exec.start("wal", Box::new(LogWork(worker)));
        exec.start("apply", Box::new(apply));
        exec.start("flush", Box::new(flush));
        // The suite applies entries that it never appended, so apply must not wait for the log.
        let state_machine =
            StateMachineAdapter::new(core, apply_handle.clone(), flush_handle.clone(), None);
        let log_storage = LogStorage::new(wal.clone(), None);
        Ok((
            Guard {
                apply_handle,
                flush_handle,
                wal,
                exec,
                _dir: dir,
            },
            log_storage,
            state_machine,
        ))
    }
}

async fn passes(engine: fn(&TempDir) -> Arc<dyn StateEngine>) {
    Suite::test_all(Builder { engine })
        .await
        .expect("openraft's storage suite passes");
}

#[tokio::test]
async fn openrafts_suite_passes_on_the_memory_engine() {
    passes(|_| Arc::new(MemoryEngine::new())).await;
}

#[tokio::test]
async fn openrafts_suite_passes_on_rocksdb() {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    passes(|dir| {
        let database = dir.path().join("db");
        Arc::new(
            RocksEngine::open(&database, &RocksOptions::default())
                .expect("an empty directory opens"),
        )
    })
    .await;
}

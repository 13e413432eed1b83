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

use super::apply::{ApplyWorker, Jobs};
use super::core::Parts;
use super::flush::{FlushWorker, Flushes};
use super::start::LogWork;
use super::{Core, LogStorage, StateMachineAdapter, Types};
use crate::metrics::Metrics;
use crate::runtime::{Clock, Exec, SystemClock, Threads};
use crate::watch::{self, Hub, Identity};

/// What openraft's suite opens a fresh storage from.
struct Builder {
    engine: fn(&TempDir) -> Arc<dyn StateEngine>,
}

/// Ends the workers when a test of the suite is over, then removes the folder.
struct Guard {
    jobs: Jobs,
    flushes: Flushes,
    log: Wal,
    exec: Threads,
    _folder: TempDir,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.jobs.close();
        self.flushes.close();
        self.log.close();
        self.exec.join();
    }
}

impl StoreBuilder<Types<TokioRuntime>, LogStorage, StateMachineAdapter, Guard> for Builder {
    async fn build(
        &self,
    ) -> Result<(Guard, LogStorage, StateMachineAdapter), StorageError<Types<TokioRuntime>>> {
        let folder = TempDir::new().expect("a temporary folder");
        let engine = (self.engine)(&folder);
        let wal = folder.path().join("wal");
        std::fs::create_dir(&wal).expect("a folder in the temporary folder");
        let options = WalOptions {
            segment_bytes: 1 << 16,
            ..WalOptions::new(1, 1)
        };
        let (log, worker, _) =
            Wal::open(Arc::new(RealFs::new(wal)), options).expect("an empty folder opens");
        let machine =
            StateMachine::open(engine, Options::default()).expect("an empty engine opens");
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let (hub, _, _) = Hub::new(
            machine.reader(),
            Identity::default(),
            watch::Options::default(),
            clock.clone(),
        );
        let core = Core::new(Parts {
            cluster_id: 1,
            member_id: 1,
            boot: 1,
            newest_level: machine.max_feature_level(),
            term: Arc::default(),
            clock,
            reader: machine.reader(),
            hub,
            databases: Arc::default(),
            metrics: Arc::new(Metrics::new()),
            admission: Arc::default(),
            applied: (machine.applied(), machine.membership().clone()),
            election_timeout: std::time::Duration::ZERO,
            on_quarantine: Box::new(|_| {}),
        });
        let (apply, jobs) = ApplyWorker::new(machine, core.clone());
        let (flush, flushes) = FlushWorker::new(core.clone());
        let exec = Threads::default();
        exec.start("wal", Box::new(LogWork(worker)));
        exec.start("apply", Box::new(apply));
        exec.start("flush", Box::new(flush));
        // The suite applies entries that it never logged, so apply does not wait for the log.
        let state_machine = StateMachineAdapter::new(core, jobs.clone(), flushes.clone(), None);
        let log_storage = LogStorage::new(log.clone(), None);
        Ok((
            Guard {
                jobs,
                flushes,
                log,
                exec,
                _folder: folder,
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
    passes(|folder| {
        let database = folder.path().join("db");
        Arc::new(
            RocksEngine::open(&database, &RocksOptions::default()).expect("an empty folder opens"),
        )
    })
    .await;
}

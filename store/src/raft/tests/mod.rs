//! Tests of the storage adapters, with real workers but without Raft.
#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod snapshots;
mod storage_suite;

use std::path::Path;
use std::sync::Arc;

use holdfast_state::fs::RealFs;
use holdfast_state::lease::LeaseChange;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{CommandResult, LogId, Reader, StateMachine};
use openraft::impls::TokioRuntime;

use super::{LogStorage, StateMachineAdapter, executor};
use crate::apply::{
    Applied, ApplyHandle, ApplyWorker, FlushHandle, FlushWorker, Observer, Outputs,
};
use crate::runtime::{Runtime, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor as _};
use crate::storage::databases::Databases;
use crate::storage::log_pins::LogPins;
use crate::watch::{self, Hub, Identity};

impl Observer for () {
    fn leases_changed(&self, _: &[LeaseChange]) {}
    fn applied(&self, _: LogId, _: Vec<CommandResult>) {}
    fn snapshot_installed(&self, _: LogId) {}
}

/// The workers behind the adapters. Dropping them stops them, without a flush.
struct Workers {
    wal: Wal,
    reader: Reader,
    applied: Arc<Applied>,
    log_pins: LogPins,
    databases: Arc<Databases>,
    apply: ApplyHandle,
    flush: FlushHandle,
    threads: ThreadExecutor,
}

impl Workers {
    fn start(dir: &Path, machine: StateMachine, databases: Databases) -> Self {
        let wal_dir = dir.join("wal");
        std::fs::create_dir_all(&wal_dir).unwrap();
        let options = WalOptions {
            segment_bytes: 1 << 16,
            ..WalOptions::new(1, 1)
        };
        let (wal, wal_worker, _) = Wal::open(Arc::new(RealFs::new(wal_dir)), options).unwrap();
        let runtime = Runtime {
            executor: executor::<TokioRuntime>(),
            clock: Arc::new(SystemClock::default()),
            supervisor: Supervisor::default(),
        };
        let (reader, applied, databases) = (
            machine.reader(),
            Arc::<Applied>::default(),
            Arc::new(databases),
        );
        let (hub, _, _) = Hub::new(
            reader.clone(),
            Identity::default(),
            watch::Options::default(),
            runtime.clock.clone(),
        );
        let outputs = Outputs {
            applied: applied.clone(),
            hub,
            sessions: Arc::default(),
            gc: Default::default(),
            databases: databases.clone(),
            marker: None,
            observer: Box::new(()),
        };
        let (apply_worker, apply) = ApplyWorker::new(machine, 1, outputs, runtime);
        let (flush_worker, flush) =
            FlushWorker::new(Arc::new(reader.engine_handle()), Supervisor::default());
        let threads = ThreadExecutor::default();
        threads.start("wal", Box::new(wal_worker));
        threads.start("apply", Box::new(apply_worker));
        threads.start("flush", Box::new(flush_worker));
        Self {
            wal,
            reader,
            applied,
            log_pins: LogPins::default(),
            databases,
            apply,
            flush,
            threads,
        }
    }

    /// The log does not know the applied entries, because openraft's suite truncates them.
    fn log(&self) -> LogStorage {
        LogStorage::new(
            self.wal.clone(),
            Arc::default(),
            Supervisor::default(),
            Vec::new(),
        )
    }

    fn machine(&self, log: Option<&LogStorage>) -> StateMachineAdapter {
        let engine = Arc::new(self.reader.engine_handle());
        StateMachineAdapter::new(
            self.applied.clone(),
            self.apply.clone(),
            self.flush.clone(),
            engine,
            self.log_pins.clone(),
            log,
        )
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.apply.close();
        self.flush.close();
        self.wal.close();
        self.threads.join();
    }
}

//! openraft's own storage test suite, on each engine.

use std::sync::Arc;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{Options, StateEngine, StateMachine};
use openraft::StorageError;
use openraft::impls::TokioRuntime;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::Workers;
use crate::raft::types::Types;
use crate::raft::{LogStorage, StateMachineAdapter};

/// Creates fresh storage for openraft's test suite.
struct Builder {
    engine: fn(&TempDir) -> Arc<dyn StateEngine>,
}

/// Stops the workers at the end of a test, and then removes the directory.
type Guard = (Workers, TempDir);

impl StoreBuilder<Types<TokioRuntime>, LogStorage, StateMachineAdapter, Guard> for Builder {
    async fn build(
        &self,
    ) -> Result<(Guard, LogStorage, StateMachineAdapter), StorageError<Types<TokioRuntime>>> {
        let dir = TempDir::new().expect("a temporary directory");
        let machine = StateMachine::open((self.engine)(&dir), Options::default()).unwrap();
        let workers = Workers::start(dir.path(), machine, Default::default());
        // The suite applies entries that it never appended, so apply must not wait for the log.
        let (log, machine) = (workers.log(), workers.machine(None));
        Ok(((workers, dir), log, machine))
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

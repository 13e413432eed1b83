//! The flush worker. It makes the state durable on its own thread, so that the apply worker never waits for the disk.

use std::io;
use std::sync::Arc;

use holdfast_state::{SnapshotMeta, StateEngine, StoreError, mutant};
use tokio::sync::oneshot;

use crate::runtime::{BackgroundWorker, Queue, Supervisor};

type MetaSender = oneshot::Sender<Result<Option<SnapshotMeta>, io::Error>>;

/// A handle for submitting requests to the flush worker.
#[derive(Clone)]
pub(crate) struct FlushHandle {
    queue: Arc<Queue<MetaSender>>,
}

impl FlushHandle {
    /// Flushes everything applied so far, and returns the metadata of the durable state.
    pub(crate) async fn flush(&self) -> Result<Option<SnapshotMeta>, io::Error> {
        let (done, result) = oneshot::channel();
        let worker_stopped = || io::Error::other("the flush worker has stopped");
        self.queue.push(done).map_err(|_| worker_stopped())?;
        result.await.unwrap_or_else(|_| Err(worker_stopped()))
    }

    /// Rejects further requests.
    pub(crate) fn close(&self) {
        self.queue.close();
    }
}

/// Flushes the engine on request.
pub(crate) struct FlushWorker {
    engine: Arc<dyn StateEngine>,
    supervisor: Supervisor,
    queue: Arc<Queue<MetaSender>>,
}

impl FlushWorker {
    /// Creates the worker and its handle.
    pub(crate) fn new(engine: Arc<dyn StateEngine>, supervisor: Supervisor) -> (Self, FlushHandle) {
        let queue = Queue::new();
        let worker = Self {
            engine,
            supervisor,
            queue: queue.clone(),
        };
        (worker, FlushHandle { queue })
    }

    fn flush(&self, engine: &dyn StateEngine) -> Result<Option<SnapshotMeta>, StoreError> {
        if mutant::is_enabled("purge-before-flush") {
            return holdfast_state::engine::meta::current(engine);
        }
        engine.flush()?;
        holdfast_state::engine::meta::durable(engine)
    }
}

impl BackgroundWorker for FlushWorker {
    fn step(&mut self) -> bool {
        let requests = self.queue.take();
        let any = !requests.is_empty();
        for done in requests {
            let result = self.flush(&*self.engine);
            if let Err(error) = &result {
                self.supervisor.state_failed("the state flush", error);
            }
            // A closed channel means that openraft has already stopped.
            let _ = done.send(result.map_err(io::Error::other));
        }
        any
    }

    fn wait(&mut self) -> bool {
        self.queue.wait()
    }

    fn has_work(&self) -> bool {
        !self.queue.is_empty()
    }
}

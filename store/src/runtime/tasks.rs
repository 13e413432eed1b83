//! Tasks and timers, on tokio or in the simulation.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{self, Either};
use holdfast_net::BoxFuture;
use tokio::sync::oneshot;

use super::{Clock, Phase, Supervisor};

/// The operations of an async runtime.
pub(crate) trait Executor: Send + Sync {
    fn spawn(&self, task: BoxFuture<()>);
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<io::Result<()>>;
    fn sleep(&self, duration: Duration) -> BoxFuture<()>;
}

/// A handle to the runtime of a node.
#[derive(Clone)]
pub(crate) struct Runtime {
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) supervisor: Supervisor,
}

impl Runtime {
    /// Returns the monotonic time.
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Returns whether the node has stopped or failed.
    pub(crate) fn has_stopped(&self) -> bool {
        self.supervisor.has_reached(Phase::Failed)
    }

    /// Spawns a detached task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn(Box::pin(task));
    }

    /// Spawns a task that must run until the node stops.
    pub(crate) fn spawn_essential(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let supervisor = self.supervisor.clone();
        self.spawn(async move {
            task.await;
            supervisor.ended(name);
        });
    }

    /// Runs blocking work on another thread.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = oneshot::channel();
        self.executor
            .spawn_blocking(Box::new(|| drop(sender.send(work()))))
            .await?;
        result.await.map_err(io::Error::other)
    }

    pub(crate) fn sleep(&self, duration: Duration) -> BoxFuture<()> {
        self.executor.sleep(duration)
    }

    /// Returns `None` unless `operation` completes within `duration`.
    pub(crate) async fn timeout<F: Future>(
        &self,
        duration: Duration,
        operation: F,
    ) -> Option<F::Output> {
        match future::select(pin!(operation), self.sleep(duration)).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}

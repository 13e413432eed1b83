//! Makes a node fail-stop: an error, a panic or an early return of any of its tasks and threads stops all of them.
//!
//! The supervisor records the first failure. The Raft thread acts on it (`node/start/thread.rs`), and only then reports the
//! node as stopped.

use std::any::Any;
use std::cell::OnceCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt as _;
use holdfast_state::StoreError;
use tokio::sync::watch;

use crate::types::error_chain;

thread_local! {
    /// The supervisor of the tasks on this thread. openraft spawns its tasks without any context.
    static CURRENT: OnceCell<Supervisor> = const { OnceCell::new() };
}

/// The lifecycle of one node. Clones share it, and do not keep the node alive.
#[derive(Clone, Default)]
pub struct Supervisor(Arc<Shared>);

#[derive(Default)]
struct Shared {
    failure: OnceLock<String>,
    phase: watch::Sender<Phase>,
    on_quarantine: Option<OnQuarantine>,
}

/// Persists the reason why this member may no longer participate in the cluster.
type OnQuarantine = Box<dyn Fn(&str) + Send + Sync>;

/// A node only moves forward through these phases, and may skip some.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    Running,
    /// A graceful shutdown has begun, so tasks and workers may end.
    ShuttingDown,
    Failed,
    /// Raft has stopped, and the peer port is closed.
    Stopped,
}

impl Supervisor {
    /// Creates a supervisor. `on_quarantine` persists the reason why the member may no longer participate.
    pub fn new(on_quarantine: OnQuarantine) -> Self {
        Self(Arc::new(Shared {
            on_quarantine: Some(on_quarantine),
            ..Shared::default()
        }))
    }

    /// Fails the node, and prevents it from participating again even after a restart.
    pub(crate) fn quarantine(&self, reason: String) {
        if !self.has_reached(Phase::Failed) {
            self.0
                .on_quarantine
                .iter()
                .for_each(|persist| persist(&reason));
            self.fail(reason);
        }
    }

    /// Handles an engine error. Running out of disk space is not a failure if the node was shut down while waiting for
    /// space.
    pub(crate) fn state_failed(&self, component: &str, error: &StoreError) {
        let is_stopping = self.has_reached(Phase::ShuttingDown);
        match error {
            StoreError::OutOfSpace { .. } if is_stopping => tracing::warn!(
                "{component} was waiting for disk space at shutdown; the next start will replay the log"
            ),
            // The cause has already been logged.
            StoreError::Stopped if is_stopping => {}
            _ => self.fail(format!("{component} failed: {}", error_chain(error))),
        }
    }

    /// Handles a WAL error. The write is not retried, because the kernel may have dropped the pages that it failed to
    /// write.
    pub(crate) fn log_failed(&self, error: &io::Error) {
        self.fail(format!(
            "the raft log cannot be written: {error}; check the disk and the kernel log (dmesg), then restart the \
             node: all acknowledged writes are in the log"
        ));
    }

    /// Fails the node. Only the first reason is kept.
    pub(crate) fn fail(&self, reason: String) {
        self.0.failure.get_or_init(|| {
            // Log first, because the process may exit as soon as the failure is published.
            tracing::error!(%reason, "the node stops because of a fatal error");
            reason
        });
        self.advance(Phase::Failed);
    }

    /// Returns the reason if the node has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.0.failure.get().map(String::as_str)
    }

    pub(crate) fn advance(&self, to: Phase) {
        self.0.phase.send_modify(|phase| *phase = to.max(*phase));
    }

    pub(crate) fn has_reached(&self, phase: Phase) -> bool {
        *self.0.phase.borrow() >= phase
    }

    /// Waits until the node is in this phase or a later one.
    pub(crate) async fn reached(&self, phase: Phase) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.0.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Runs `work`. If it panics, fails the node and returns `None`.
    pub(crate) fn catch<T>(&self, name: &str, work: impl FnOnce() -> T) -> Option<T> {
        catch_unwind(AssertUnwindSafe(work))
            .map_err(|panic| self.panicked(name, &*panic))
            .ok()
    }

    /// Reports the end of a task or thread that must run until shutdown.
    pub(crate) fn ended(&self, name: &str) {
        if !self.has_reached(Phase::ShuttingDown) {
            self.fail(format!("{name} ended unexpectedly; {BUG_HINT}"));
        }
    }

    fn panicked(&self, name: &str, panic: &(dyn Any + Send)) {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or(panic.downcast_ref::<&str>().copied());
        let message = message.unwrap_or("no message");
        self.fail(format!("{name} panicked: {message}; {BUG_HINT}"));
    }

    /// Becomes the supervisor of the [`supervised`] tasks on the current thread.
    pub(crate) fn adopt_thread(&self) {
        CURRENT.with(|current| drop(current.set(self.clone())));
    }

    /// Returns the supervisor that has adopted the current thread.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.with(|current| current.get().cloned())
    }
}

const BUG_HINT: &str =
    "this is a bug, please report it. Restart the node: all acknowledged writes are in the log";

/// Wraps a task, so that its panic fails the node whose thread runs it.
pub(crate) fn supervised<F: Future>(task: F) -> impl Future<Output = F::Output> {
    AssertUnwindSafe(task).catch_unwind().map(|result| {
        result.unwrap_or_else(|panic| {
            if let Some(supervisor) = Supervisor::current() {
                supervisor.panicked("a raft task", &*panic);
            }
            resume_unwind(panic)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_may_end_only_during_shutdown() {
        let supervisor = Supervisor::default();
        supervisor.ended("first");
        supervisor.fail("second".to_owned());
        assert!(supervisor.failure().unwrap().starts_with("first ended"));

        let supervisor = Supervisor::default();
        supervisor.advance(Phase::ShuttingDown);
        supervisor.ended("first");
        assert_eq!(supervisor.failure(), None);
    }
}

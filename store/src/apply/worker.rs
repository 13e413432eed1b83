//! The apply worker, which is the only writer of the state machine.
//!
//! For each batch it writes one engine batch, publishes the view, sends the responses, and passes the events to the
//! watch hub, in that order.

use std::io;
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_state::snapshot::Received;
use holdfast_state::{
    Auth, Entry, LogId, Reader, SnapshotMeta, StateEngine, StateMachine, StoreError,
};
use tokio::sync::oneshot;

use super::{Applied, Observer};
use crate::auth::{Marker, Sessions};
use crate::runtime::{BackgroundWorker, Queue, Runtime};
use crate::storage::databases::Databases;
use crate::storage::gc::GcHandle;
use crate::watch::Hub;

type Done = oneshot::Sender<Result<(), io::Error>>;

/// A request to the apply worker.
pub(crate) enum ApplyJob {
    /// Apply committed entries.
    Apply {
        /// In log order.
        entries: Vec<Entry>,
        /// Notified when the entries are applied.
        done: Done,
    },
    /// Flush the state to disk.
    Flush {
        /// Receives the metadata of the durable state, or `None` if nothing has ever been applied.
        meta_sender: oneshot::Sender<Option<SnapshotMeta>>,
        /// Notified when the job completes.
        done: Done,
    },
    /// Report the state that is already durable.
    Durable {
        /// Receives the metadata of the durable state, if any.
        meta_sender: oneshot::Sender<Option<SnapshotMeta>>,
        /// Notified when the job completes.
        done: Done,
    },
    /// Install a snapshot.
    Install {
        /// The snapshot's data.
        source: SnapshotSource,
        /// Notified when the snapshot is durable.
        done: Done,
    },
}

/// The data of a snapshot to install.
pub(crate) enum SnapshotSource {
    /// Files received from another member.
    Received(Box<Received>),
    /// The contents of an engine.
    Engine(Arc<dyn StateEngine>),
}

/// A handle for submitting jobs to the apply worker.
#[derive(Clone)]
pub(crate) struct ApplyHandle {
    queue: Arc<Queue<ApplyJob>>,
}

impl ApplyHandle {
    /// Submits a job and waits for it to complete.
    pub(crate) async fn run(&self, job: impl FnOnce(Done) -> ApplyJob) -> Result<(), io::Error> {
        let (done, completion) = oneshot::channel();
        // A rejected job is dropped, which closes the channel.
        drop(self.queue.push(job(done)));
        completion
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the apply worker has stopped")))
    }

    /// Flushes the state as the final job before shutdown.
    pub(crate) async fn flush(&self) {
        let (meta_sender, _meta) = oneshot::channel();
        let (done, completion) = oneshot::channel();
        // Raft has stopped, but entries that it handed out may still be in flight. None may be applied after the flush.
        let result = match self.queue.finish(ApplyJob::Flush { meta_sender, done }) {
            Ok(()) => completion
                .await
                .unwrap_or_else(|_| Err(io::Error::other("the apply worker has stopped"))),
            Err(_) => Err(io::Error::other("the apply worker has stopped")),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "failed to flush the state; the next start will replay the log");
        }
    }

    /// Rejects further jobs. The worker exits when its queue is empty.
    pub(crate) fn close(&self) {
        self.queue.close();
    }
}

/// Values loaded into the cache per warm-up step after a start. A step takes a fraction of a millisecond, so it barely
/// delays writes.
const WARMUP_BATCH_SIZE: usize = 128;

/// What the apply worker keeps up to date.
pub(crate) struct Outputs {
    pub(crate) applied: Arc<Applied>,
    pub(crate) hub: Hub,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) gc: GcHandle,
    pub(crate) databases: Arc<Databases>,
    /// The hub is told when this is set or cleared.
    pub(crate) marker: Option<&'static Marker>,
    pub(crate) observer: Box<dyn Observer>,
}

/// The worker that owns the state machine.
pub(crate) struct ApplyWorker {
    machine: StateMachine,
    reader: Reader,
    member_id: u64,
    outputs: Outputs,
    runtime: Runtime,
    queue: Arc<Queue<ApplyJob>>,
    /// The users and roles as of the last notification to the hub.
    auth: Arc<Auth>,
    /// Whether the store was marked as of the last notification to the hub.
    is_marked: bool,
    /// The compact revision last passed to garbage collection.
    compacted: i64,
    /// The cluster feature level that was last logged.
    feature_level: u32,
    /// Whether the value cache is still being filled.
    is_warming: bool,
}

impl ApplyWorker {
    /// Creates the worker and its handle.
    pub(crate) fn new(
        machine: StateMachine,
        member_id: u64,
        outputs: Outputs,
        runtime: Runtime,
    ) -> (Self, ApplyHandle) {
        let (queue, reader) = (Queue::new(), machine.reader());
        let view = reader.view();
        outputs
            .applied
            .is_auth_enabled
            .store(view.auth.is_enabled(), Ordering::Relaxed);
        let worker = Self {
            feature_level: machine.feature_level(),
            auth: view.auth.clone(),
            is_marked: outputs.marker.is_some_and(|marker| marker.is_set(&view)),
            machine,
            reader,
            member_id,
            outputs,
            runtime,
            queue: queue.clone(),
            compacted: -1,
            is_warming: true,
        };
        worker
            .outputs
            .observer
            .applied(worker.publish_applied(), Vec::new());
        (worker, ApplyHandle { queue })
    }

    fn apply(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        let last = entries.last().map(|entry| entry.id.index);
        while self.machine.applied().map(|id| id.index) < last {
            self.apply_batch(entries)?;
        }
        Ok(())
    }

    fn apply_batch(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        let outcome = self.machine.apply_some(entries)?;
        if !outcome.leases.is_empty() {
            self.outputs.observer.leases_changed(&outcome.leases);
        }
        if !outcome.tokens.is_empty() {
            self.outputs
                .sessions
                .apply(&outcome.tokens, self.runtime.now());
        }
        // Do this before the change is visible: a client that has revoked a permission may rely on the affected watches
        // being cancelled.
        self.check_auth_changes();
        let last = self.publish_applied();
        self.log_feature_level();
        self.notify_gc();
        self.outputs
            .applied
            .commands
            .fetch_add(outcome.results.len() as u64, Ordering::Relaxed);
        self.outputs.observer.applied(last, outcome.results);
        if let Some(revision) = outcome.bumped_to {
            self.outputs.hub.jumped(revision);
        }
        if !outcome.changes.is_empty() {
            self.outputs.hub.publish(outcome.changes);
        }
        Ok(())
    }

    /// Publishes the applied log ID, and returns it.
    fn publish_applied(&self) -> LogId {
        let (applied, view) = (&self.outputs.applied, self.reader.view());
        let is_learner = view
            .members
            .get(self.member_id)
            .is_some_and(|member| member.is_learner);
        applied.is_learner.store(is_learner, Ordering::Relaxed);
        applied.set(self.machine.applied(), self.machine.membership());
        self.machine.applied().unwrap_or_default()
    }

    fn log_feature_level(&mut self) {
        let feature_level = self.machine.feature_level();
        if feature_level != self.feature_level {
            self.feature_level = feature_level;
            tracing::info!(
                cluster_feature_level = feature_level,
                "raised the cluster feature level; versions that do not support it can no longer participate"
            );
        }
    }

    /// Notifies the hub if permissions have changed, because some watchers may have to be cancelled.
    fn check_auth_changes(&mut self) {
        let view = self.reader.view();
        let (auth, is_marked) = (
            &view.auth,
            self.outputs
                .marker
                .is_some_and(|marker| marker.is_set(&view)),
        );
        if !Arc::ptr_eq(auth, &self.auth) || is_marked != self.is_marked {
            self.is_marked = is_marked;
            self.auth = auth.clone();
            self.outputs
                .applied
                .is_auth_enabled
                .store(auth.is_enabled(), Ordering::Relaxed);
            self.outputs.hub.permissions_changed();
        }
    }

    fn notify_gc(&mut self) {
        let compacted = self.reader.view().compact_revision;
        if compacted != self.compacted {
            self.compacted = compacted;
            self.outputs.gc.compacted(compacted);
        }
    }

    /// Installs a snapshot. On return it is durable and visible to all readers.
    ///
    /// Commands included in the snapshot are never applied individually, so their requests fail with an unknown
    /// outcome.
    fn install(&mut self, source: SnapshotSource) -> Result<(), StoreError> {
        match source {
            SnapshotSource::Received(received) => {
                self.outputs
                    .databases
                    .install(&mut self.machine, *received)?;
            }
            SnapshotSource::Engine(engine) => self.machine.install(&*engine)?,
        }
        // Do this first: watchers that have lost read permission must not receive the new state's events.
        self.check_auth_changes();
        let revision = self.reader.view().revision;
        // A snapshot publishes no events. Without this call, watchers would wait for the next write.
        self.outputs.hub.jumped(revision);
        // Nor does it include the tokens issued in the skipped entries. Clients authenticate again.
        self.outputs.sessions.clear();
        let last = self.publish_applied();
        self.log_feature_level();
        // Notify garbage collection even if the revision is unchanged: it may not have finished in this database.
        self.compacted = -1;
        self.notify_gc();
        self.is_warming = true;
        self.outputs.observer.snapshot_installed(last);
        Ok(())
    }

    /// Reports a job's result. An error stops the node, because an entry must never be skipped.
    fn complete(&self, done: Done, result: Result<(), StoreError>) {
        if let Err(error) = &result {
            self.runtime
                .supervisor
                .state_failed("the state machine", error);
        }
        // A closed channel means that openraft has already stopped.
        let _ = done.send(result.map_err(io::Error::other));
    }

    fn warm(&mut self) {
        match self.machine.warm(WARMUP_BATCH_SIZE) {
            Ok(loaded) => self.is_warming = loaded > 0,
            Err(error) => {
                self.is_warming = false;
                self.runtime
                    .supervisor
                    .state_failed("the state machine", &error);
            }
        }
    }

    fn run(&mut self, job: ApplyJob) {
        match job {
            ApplyJob::Apply { entries, done } => {
                // After a panic, Raft must not fail before the supervisor has recorded the cause.
                let done = ManuallyDrop::new(done);
                let result = self.apply(&entries);
                self.complete(ManuallyDrop::into_inner(done), result);
            }
            ApplyJob::Flush { meta_sender, done } => {
                let result = self
                    .machine
                    .flush()
                    .map(|meta| drop(meta_sender.send(meta)));
                self.complete(done, result);
            }
            ApplyJob::Durable { meta_sender, done } => {
                let result = self
                    .machine
                    .durable()
                    .map(|meta| drop(meta_sender.send(meta)));
                self.complete(done, result);
            }
            ApplyJob::Install { source, done } => {
                let result = self.install(source);
                self.complete(done, result);
            }
        }
    }
}

impl BackgroundWorker for ApplyWorker {
    fn step(&mut self) -> bool {
        let jobs = self.queue.take();
        let any = !jobs.is_empty();
        for job in jobs {
            self.run(job);
        }
        if !any && self.is_warming && !self.queue.is_closed() {
            self.warm();
            return true;
        }
        any
    }

    fn wait(&mut self) -> bool {
        self.queue.wait()
    }

    fn has_work(&self) -> bool {
        !self.queue.is_empty() || (self.is_warming && !self.queue.is_closed())
    }
}

//! The apply worker: the one writer of the state machine.
//!
//! For each batch, in this order: one engine batch, the view, the answers, the events to the hub.

use std::io;
use std::sync::Arc;

use holdfast_state::lease::LeaseChange;
use holdfast_state::snapshot::Received;
use holdfast_state::{Auth, Entry, SnapshotMeta, StateEngine, StateMachine, StoreError};
use tokio::sync::oneshot;

use super::Core;
use crate::auth::registry_guard;
use crate::runtime::{Queue, Work};
use crate::types::CallError;

type Done = oneshot::Sender<Result<(), io::Error>>;

/// What the apply worker is asked to do.
pub enum Job {
    /// Apply committed entries.
    Apply {
        /// In log order.
        entries: Vec<Entry>,
        /// Told when they are applied.
        done: Done,
    },
    /// Flush the state to disk.
    Flush {
        /// Gets the name of what is durable then; none if nothing was ever applied.
        done: oneshot::Sender<Option<SnapshotMeta>>,
        /// Told when it ended.
        ended: Done,
    },
    /// Name what is durable already.
    Durable {
        /// Gets the name, if anything is.
        done: oneshot::Sender<Option<SnapshotMeta>>,
        /// Told when it ended.
        ended: Done,
    },
    /// Switch to another state.
    Install {
        /// Where the new state is.
        source: Source,
        /// Told when it is durable.
        done: Done,
    },
}

/// A state to switch to.
pub enum Source {
    /// One that arrived from another member.
    Received(Box<Received>),
    /// The items of an engine.
    Engine(Arc<dyn StateEngine>),
}

/// The way to the apply worker.
#[derive(Clone)]
pub struct Jobs {
    queue: Arc<Queue<Job>>,
}

impl Jobs {
    /// Asks for a job and waits for its end.
    pub(super) async fn run(&self, job: impl FnOnce(Done) -> Job) -> Result<(), io::Error> {
        let (done, ended) = oneshot::channel();
        // A rejected job is dropped, which closes the channel.
        drop(self.queue.push(job(done)));
        ended
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the apply worker ended")))
    }

    /// Flushes the state, as the last thing before the node ends.
    pub(super) async fn flush(&self) {
        let (done, _name) = oneshot::channel();
        let (ended, end) = oneshot::channel();
        // Consensus has ended, but entries that it handed out may still be on their way: none may follow the flush.
        let result = match self.queue.finish(Job::Flush { done, ended }) {
            Ok(()) => end
                .await
                .unwrap_or_else(|_| Err(io::Error::other("the apply worker ended"))),
            Err(_) => Err(io::Error::other("the apply worker ended")),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "the state was not flushed; the next start replays the log instead");
        }
    }

    /// Takes no more jobs; the worker ends when its queue is empty.
    pub fn close(&self) {
        self.queue.close();
    }
}

/// Values loaded back into memory in one go after a start: a fraction of a millisecond, so that no write waits long.
const WARM_VALUES: usize = 128;

/// Owns the machine.
pub struct ApplyWorker {
    machine: StateMachine,
    core: Arc<Core>,
    queue: Arc<Queue<Job>>,
    /// Users and roles, as the hub last heard of them.
    auth: Arc<Auth>,
    /// The same for the marker of the Kubernetes API.
    is_marked: bool,
    /// The oldest readable revision, as last told to the sweep.
    compacted: i64,
    /// The cluster's level, as last written to the process log.
    level: u32,
    /// Not all values that memory has room for are in memory yet.
    is_warming: bool,
}

impl ApplyWorker {
    /// A worker and the way to it.
    pub fn new(machine: StateMachine, core: Arc<Core>) -> (Self, Jobs) {
        let queue = Queue::new();
        (
            Self {
                level: machine.feature_level(),
                auth: core.reader.view().auth.clone(),
                is_marked: registry_guard::is_set(&core.reader.view()),
                machine,
                core,
                queue: queue.clone(),
                compacted: -1,
                is_warming: true,
            },
            Jobs { queue },
        )
    }

    fn apply(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        let outcome = self.machine.apply(entries)?;
        if !outcome.leases.is_empty() {
            let now = self.core.clock.now();
            self.core.lessor.changed(&outcome.leases, now);
            for change in &outcome.leases {
                match change {
                    LeaseChange::Granted { .. } => self.core.metrics.leases_granted.inc(),
                    LeaseChange::Revoked { .. } => self.core.metrics.leases_revoked.inc(),
                    LeaseChange::Checkpointed { .. } => {}
                }
            }
        }
        if !outcome.tokens.is_empty() {
            let now = self.core.clock.now();
            self.core.sessions.changed(&outcome.tokens, now);
        }
        // Before anybody can know of it: who has taken a right away may count on the end of watches.
        self.look_at_rights();
        self.core
            .set_applied(self.machine.applied(), self.machine.membership());
        self.tell_level();
        self.tell_sweep();
        self.core.answer(outcome.results);
        if !outcome.changes.is_empty() {
            self.core.hub.publish(outcome.changes);
        }
        Ok(())
    }

    fn tell_level(&mut self) {
        let level = self.machine.feature_level();
        if level != self.level {
            self.level = level;
            tracing::info!(
                cluster_level = level,
                "the cluster has risen to a new level: versions that do not know it cannot take part any more"
            );
        }
    }

    /// Looks whether rights have changed, and tells the hub: some watchers may have to end.
    fn look_at_rights(&mut self) {
        let view = self.core.reader.view();
        let (auth, is_marked) = (&view.auth, registry_guard::is_set(&view));
        if !Arc::ptr_eq(auth, &self.auth) || is_marked != self.is_marked {
            self.is_marked = is_marked;
            self.auth = auth.clone();
            self.core.set_enforces_rights(auth.is_enabled());
            self.core.hub.rights_changed();
        }
    }

    fn tell_sweep(&mut self) {
        let compacted = self.core.reader.view().compact_revision;
        if compacted != self.compacted {
            self.compacted = compacted;
            self.core.sweeps.compacted(compacted);
        }
    }

    /// Switches to another state; on return it is durable, and everybody sees it.
    ///
    /// Callers whose commands are part of that state get no answer from apply: they are told that the outcome is
    /// unknown.
    fn install(&mut self, source: Source) -> Result<(), StoreError> {
        match source {
            Source::Received(received) => {
                let databases = self.core.databases.clone();
                databases.install(&mut self.machine, *received)?;
            }
            Source::Engine(engine) => self.machine.install(&*engine)?,
        }
        // Before the jump: who may not read the new state any more must not be told its events.
        self.look_at_rights();
        let revision = self.core.reader.view().revision;
        // No events come with this state: without this call, watchers would wait for the next write.
        self.core.hub.jumped(revision);
        // Nor does it come with the tokens that the log told meanwhile. Clients log in again.
        self.core.sessions.clear();
        self.core
            .set_applied(self.machine.applied(), self.machine.membership());
        self.tell_level();
        // Tell the sweep even if the revision is the same: it may not have finished in this database.
        self.compacted = -1;
        self.tell_sweep();
        self.is_warming = true;
        let now = self.core.clock.now();
        self.core.give_up(now, &CallError::LeaderChanged);
        Ok(())
    }

    /// Reports how a job ended. An error stops the node: what was not applied must not be skipped.
    fn ended(&self, done: Done, result: Result<(), StoreError>) {
        if let Err(error) = &result {
            self.core.stop_for_state("the state machine", error);
        }
        // A closed channel means that openraft stopped already.
        let _ = done.send(result.map_err(io::Error::other));
    }

    fn warm(&mut self) {
        match self.machine.warm(WARM_VALUES) {
            Ok(loaded) => self.is_warming = loaded > 0,
            Err(error) => {
                self.is_warming = false;
                self.core.stop_for_state("the state machine", &error);
            }
        }
    }

    fn run(&mut self, job: Job) {
        match job {
            Job::Apply { entries, done } => {
                let result = self.apply(&entries);
                self.ended(done, result);
            }
            Job::Flush { done, ended } => {
                let result = self.machine.flush().map(|name| drop(done.send(name)));
                self.ended(ended, result);
            }
            Job::Durable { done, ended } => {
                let result = self.machine.durable().map(|name| drop(done.send(name)));
                self.ended(ended, result);
            }
            Job::Install { source, done } => {
                let result = self.install(source);
                self.ended(done, result);
            }
        }
    }
}

impl Work for ApplyWorker {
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

//! Garbage collection: removes compacted history from disk in the background.
//!
//! A compaction takes effect immediately. Afterwards, in this order, the state that records it is flushed, the horizon
//! advances, and the garbage collector runs in small steps with delays between them.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use holdfast_state::{GarbageCollector, Reader, StateEngine, StoreError};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use crate::metrics::Metrics;
use crate::runtime::{BackgroundWorker, Clock};
use crate::types::NodeError;

/// The minimum interval between flushes that only a compaction needs, unless a caller is waiting.
const FLUSH_INTERVAL: Duration = Duration::from_secs(5);
/// How often the horizon is rechecked while a running read holds it back.
const HORIZON_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The rate limit of garbage collection.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of changes that one step examines.
    pub batch_limit: usize,
    /// The delay between steps.
    pub sleep_interval: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            batch_limit: 1000,
            sleep_interval: Duration::from_millis(10),
        }
    }
}

/// A handle to the GC worker. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct GcHandle {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    inbox: Mutex<Inbox>,
    ready: Condvar,
    horizon: AtomicI64,
    collected: AtomicI64,
}

#[derive(Default)]
struct Inbox {
    /// The newest compaction that was applied, if the worker has not seen it yet.
    compacted: Option<i64>,
    waiting: Vec<Waiter>,
    has_updates: bool,
    is_closed: bool,
}

/// A caller that waits until everything before a revision is removed.
struct Waiter {
    revision: i64,
    deadline: Option<Duration>,
    done: oneshot::Sender<Result<(), NodeError>>,
}

impl GcHandle {
    /// Notifies the worker of a new compact revision.
    pub(crate) fn compacted(&self, revision: i64) {
        let mut inbox = self.shared.inbox.lock();
        inbox.compacted = Some(revision);
        inbox.has_updates = true;
        self.shared.ready.notify_one();
    }

    /// Resolves once this member has durably removed the history compacted up to `revision`. It does not wait for
    /// versions that running reads still need; those are removed when the reads finish.
    pub(crate) fn wait_for(
        &self,
        revision: i64,
        deadline: Option<Duration>,
    ) -> impl Future<Output = Result<(), NodeError>> + use<> {
        let (done, receiver) = oneshot::channel();
        {
            let mut inbox = self.shared.inbox.lock();
            if !inbox.is_closed {
                inbox.waiting.push(Waiter {
                    revision,
                    deadline,
                    done,
                });
                inbox.has_updates = true;
                self.shared.ready.notify_one();
            }
        }
        async move { receiver.await.unwrap_or(Err(NodeError::Stopped)) }
    }

    /// Returns the revision before which the engine may drop superseded versions.
    pub(crate) fn horizon(&self) -> i64 {
        self.shared.horizon.load(Ordering::Relaxed)
    }

    /// Returns the revision before which everything has been removed.
    pub(crate) fn collected(&self) -> i64 {
        self.shared.collected.load(Ordering::Relaxed)
    }

    /// Stops the worker. Waiting callers get an error.
    pub(crate) fn close(&self) {
        let mut inbox = self.shared.inbox.lock();
        inbox.is_closed = true;
        inbox.waiting.clear();
        self.shared.ready.notify_all();
    }
}

/// Flushes, advances the horizon and collects garbage.
pub(crate) struct GcWorker {
    engine: Arc<dyn StateEngine>,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    on_error: Box<dyn Fn(&StoreError) + Send>,
    shared: Arc<Shared>,
    collector: GarbageCollector,
    options: Options,
    compacted: i64,
    waiting: Vec<Waiter>,
    /// When the next step is due without new input.
    due: Option<Duration>,
    /// When the state was last flushed for a compaction.
    flushed: Option<Duration>,
    /// Whether there are removals that are not durable yet.
    is_dirty: bool,
    /// When the current GC run started.
    started_at: Option<Duration>,
}

impl GcWorker {
    /// Creates a worker that first resumes any incomplete GC run.
    pub(crate) fn new(
        handle: &GcHandle,
        reader: &Reader,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        options: Options,
        on_error: Box<dyn Fn(&StoreError) + Send>,
    ) -> Self {
        Self {
            shared: handle.shared.clone(),
            collector: GarbageCollector::new(reader.clone()),
            compacted: reader.view().compact_revision,
            engine: Arc::new(reader.engine_handle()),
            metrics,
            clock,
            on_error,
            options,
            waiting: Vec::new(),
            due: Some(Duration::ZERO),
            flushed: None,
            is_dirty: false,
            started_at: None,
        }
    }

    fn take_updates(&mut self) -> bool {
        let mut inbox = self.shared.inbox.lock();
        if let Some(compacted) = inbox.compacted.take() {
            self.compacted = self.compacted.max(compacted);
        }
        self.waiting.append(&mut inbox.waiting);
        std::mem::take(&mut inbox.has_updates)
    }

    /// Fails the waiters whose deadline has passed, and drops cancelled ones.
    fn expire(&mut self, now: Duration) {
        let is_late =
            |waiting: &mut Waiter| waiting.deadline.is_some_and(|deadline| deadline <= now);
        for late in self.waiting.extract_if(.., is_late) {
            // The caller may have been cancelled.
            let _ = late.done.send(Err(NodeError::Timeout));
        }
        self.waiting.retain(|waiting| !waiting.done.is_closed());
    }

    /// Performs one step. Returns when the next one is due without new input.
    fn advance(&mut self, now: Duration) -> Result<Option<Duration>, StoreError> {
        let durable = self.collector.durable_revision()?;
        let mut due = None;
        if durable < self.compacted {
            let is_awaited = self
                .waiting
                .iter()
                .any(|waiting| waiting.revision > durable);
            let next = self.flushed.map_or(now, |flushed| flushed + FLUSH_INTERVAL);
            if is_awaited || next <= now {
                self.flush()?;
                return Ok(Some(now));
            }
            due = Some(next);
        }
        let horizon = self.collector.advance_horizon()?;
        self.shared.horizon.store(horizon, Ordering::Relaxed);
        if !self.step(now)? {
            return Ok(Some(now + self.options.sleep_interval));
        }
        self.shared
            .collected
            .store(self.collector.cleared()?, Ordering::Relaxed);
        let is_served = |waiting: &mut Waiter| waiting.revision <= durable;
        if self.is_dirty && self.waiting.iter_mut().any(is_served) {
            self.flush()?;
        }
        for served in self.waiting.extract_if(.., is_served) {
            // The caller may have been cancelled.
            let _ = served.done.send(Ok(()));
        }
        if horizon < durable {
            let next = now + HORIZON_RETRY_INTERVAL;
            due = Some(due.map_or(next, |due| due.min(next)));
        }
        Ok(due)
    }

    /// Runs one GC step. Returns whether the run is complete.
    fn step(&mut self, now: Duration) -> Result<bool, StoreError> {
        let metrics = self.metrics.clone();
        let progress = self.collector.step(self.options.batch_limit)?;
        if progress
            == (holdfast_state::GcProgress {
                is_done: true,
                ..holdfast_state::GcProgress::default()
            })
        {
            return Ok(true);
        }
        self.is_dirty = true;
        let ended = self.clock.now();
        metrics.record_gc_step(progress.removed, ended.saturating_sub(now));
        let started_at = *self.started_at.get_or_insert(now);
        if progress.is_done {
            self.started_at = None;
            metrics.record_gc_run(ended.saturating_sub(started_at), self.clock.wall_ms());
        }
        Ok(progress.is_done)
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.engine.flush()?;
        self.flushed = Some(self.clock.now());
        self.is_dirty = false;
        Ok(())
    }

    /// Returns the earliest time at which there is work.
    fn next(&self) -> Option<Duration> {
        let deadlines = self.waiting.iter().filter_map(|waiting| waiting.deadline);
        deadlines.chain(self.due).min()
    }
}

impl BackgroundWorker for GcWorker {
    fn step(&mut self) -> bool {
        if self.shared.inbox.lock().is_closed {
            self.waiting.clear();
            return false;
        }
        let has_updates = self.take_updates();
        let now = self.clock.now();
        self.expire(now);
        // New input does not shorten the delay between steps.
        let is_due = match self.due {
            Some(due) => due <= now || (has_updates && self.started_at.is_none()),
            None => has_updates,
        };
        if is_due {
            match self.advance(now) {
                Ok(due) => self.due = due,
                // During shutdown, the engine stops waiting for space and returns an error, which is harmless.
                Err(_) if self.shared.inbox.lock().is_closed => {}
                Err(error) => {
                    self.due = None;
                    (self.on_error)(&error);
                }
            }
        }
        has_updates || is_due
    }

    fn wait(&mut self) -> bool {
        let next = self.next();
        let mut inbox = self.shared.inbox.lock();
        loop {
            if inbox.is_closed {
                return false;
            }
            if inbox.has_updates {
                return true;
            }
            let Some(next) = next else {
                self.shared.ready.wait(&mut inbox);
                continue;
            };
            let remaining = next.saturating_sub(self.clock.now());
            if remaining.is_zero() {
                return true;
            }
            self.shared.ready.wait_for(&mut inbox, remaining);
        }
    }

    fn has_work(&self) -> bool {
        let inbox = self.shared.inbox.lock();
        if inbox.is_closed {
            return false;
        }
        inbox.has_updates || self.next().is_some_and(|next| next <= self.clock.now())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::StateMachine;
    use holdfast_state::engine::memory::MemoryEngine;

    use super::*;
    use crate::runtime::SystemClock;

    #[test]
    fn nothing_is_flushed_or_scheduled_before_the_first_compaction() {
        let engine = Arc::new(MemoryEngine::new());
        let machine = StateMachine::open(engine, holdfast_state::Options::default()).unwrap();
        let mut worker = GcWorker::new(
            &GcHandle::default(),
            &machine.reader(),
            Arc::new(Metrics::new()),
            Arc::new(SystemClock::default()),
            Options::default(),
            Box::new(|error| panic!("{error}")),
        );
        assert!(BackgroundWorker::step(&mut worker));
        assert_eq!((worker.flushed, worker.next()), (None, None));
    }
}

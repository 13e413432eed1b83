//! The thread that writes the WAL, and adds a sync marker when it is idle.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::state::Shared;
use super::writer::BatchWriter;

/// How long the WAL must be idle before [`Worker::run`] writes a sync marker.
pub(super) const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// Writes what the [`Wal`](super::Wal) handles queue. Run it on a thread of its own with [`Worker::run`], or step
/// by step with [`Worker::run_once`].
pub struct Worker {
    shared: Arc<Shared>,
    batch_writer: BatchWriter,
    idle_interval: Duration,
}

/// Why [`Worker::wake`] returned.
enum Wake {
    Queued,
    Idle,
    Closed,
}

impl Worker {
    pub(super) fn new(
        shared: Arc<Shared>,
        batch_writer: BatchWriter,
        idle_interval: Duration,
    ) -> Self {
        Self {
            shared,
            batch_writer,
            idle_interval,
        }
    }

    /// Runs until the WAL is closed and everything queued is written. A second thread preallocates segments.
    ///
    /// While the disk has no space for the next segment, queued changes wait, and
    /// [`Wal::is_waiting_for_space`](super::Wal::is_waiting_for_space) is true.
    pub fn run(mut self) {
        self.batch_writer.wait_for_space();
        let shared = Arc::clone(&self.shared);
        // Set before the thread runs: otherwise the first batch would wait while a whole segment is created here.
        self.shared.preallocator.set_thread(true);
        let preallocator = std::thread::Builder::new()
            .name("wal-prealloc".to_owned())
            .spawn(move || shared.run_preallocator());
        if preallocator.is_err() {
            self.shared.preallocator.set_thread(false);
        }
        let written = catch_unwind(AssertUnwindSafe(|| self.write_until_closed()));
        self.shared.preallocator.stop();
        if let Ok(thread) = preallocator {
            // It reports a panic as a failure of the WAL.
            let _ = thread.join();
        }
        written.unwrap_or_else(|panic| resume_unwind(panic));
    }

    fn write_until_closed(&mut self) {
        loop {
            match self.wake() {
                Wake::Queued => {
                    self.run_once();
                }
                Wake::Idle => self.write_marker(),
                Wake::Closed => return self.write_marker(),
            }
        }
    }

    /// Returns whether [`Worker::run_once`] would do anything now.
    pub fn has_work(&self) -> bool {
        !self.shared.state.lock().queue.is_empty()
    }

    /// Blocks until something is queued (`true`) or the log is closed with nothing left to write (`false`).
    pub fn wait(&self) -> bool {
        let mut state = self.shared.state.lock();
        while state.queue.is_empty() && !state.is_closed {
            state.is_worker_parked = true;
            self.shared.queued.wait(&mut state);
            state.is_worker_parked = false;
        }
        !state.queue.is_empty()
    }

    fn wake(&self) -> Wake {
        let mut state = self.shared.state.lock();
        loop {
            if !state.queue.is_empty() {
                return Wake::Queued;
            }
            if state.is_closed {
                return Wake::Closed;
            }
            if (state.needs_marker || state.is_committed_queued) && state.failure.is_none() {
                let batches = state.batches;
                let waited = self.shared.queued.wait_for(&mut state, self.idle_interval);
                if waited.timed_out() && state.queue.is_empty() && state.batches == batches {
                    return Wake::Idle;
                }
            } else {
                state.is_worker_parked = true;
                self.shared.queued.wait(&mut state);
                state.is_worker_parked = false;
            }
        }
    }

    /// Writes and syncs everything queued, runs the callbacks, and returns how many there were; 0 if nothing was
    /// queued. After a failure every callback gets the error.
    pub fn run_once(&mut self) -> usize {
        self.batch_writer.run_once()
    }

    /// Writes the committed id and a sync marker, which records that everything before it is synced. Recovery can then
    /// distinguish corruption of that data from a torn tail. [`Worker::run`] does this when the WAL is idle or closed.
    /// Does nothing if nothing is new, or after a failure.
    pub fn write_marker(&mut self) {
        self.batch_writer.write_marker();
    }
}

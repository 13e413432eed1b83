//! Preallocates the next segment and removes purged ones, so that no append waits for either.
//!
//! This runs on its own thread ([`Shared::run_preallocator`]). Without that thread, as in the simulation, the worker
//! does it between batches.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::segment::{self, EmptySegment};
use super::state::{Failure, Shared};

/// The delay before preallocation is retried on a full disk.
const FULL_DISK_RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Preallocator {
    work: Mutex<Work>,
    changed: Condvar,
    stop: AtomicBool,
}

#[derive(Default)]
struct Work {
    has_thread: bool,
    /// The segment to create, with its size.
    wanted: Option<(u32, u64)>,
    /// The segment that could not be created because the disk is full.
    failed: Option<(u32, u64)>,
    /// The segment that is being created.
    creating: Option<u32>,
    ready: Option<EmptySegment>,
    /// The worker has no segment to write to, and the disk has no space for one.
    is_waiting_for_space: bool,
    /// Purged segments to remove, oldest first. One that cannot be removed is left to the next start.
    purged: Vec<u32>,
}

impl Preallocator {
    /// Adds a preallocated segment that recovery found.
    pub(super) fn offer(&self, empty: EmptySegment) {
        self.work.lock().ready = Some(empty);
    }

    /// Sets whether a thread runs [`Shared::run_preallocator`], or is about to.
    pub(super) fn set_thread(&self, has_thread: bool) {
        self.work.lock().has_thread = has_thread;
    }

    /// Requests a segment, unless it is ready.
    pub(super) fn request(&self, sequence: u32, size: u64) {
        let mut work = self.work.lock();
        if work
            .ready
            .as_ref()
            .is_none_or(|empty| empty.sequence != sequence)
        {
            work.wanted = Some((sequence, size));
            self.changed.notify_all();
        }
    }

    /// Returns whether the segment after the active one is ready.
    pub(super) fn is_ready(&self) -> bool {
        self.work.lock().ready.is_some()
    }

    pub(super) fn is_waiting_for_space(&self) -> bool {
        self.work.lock().is_waiting_for_space
    }

    pub(super) fn remove(&self, purged: impl Iterator<Item = u32>) {
        self.work.lock().purged.extend(purged);
        self.changed.notify_all();
    }

    pub(super) fn stop(&self) {
        // Under the lock: otherwise the thread could miss the stop between its check and its sleep.
        let _work = self.work.lock();
        self.stop.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }

    /// Wakes the threads that wait for disk space.
    pub(super) fn wake(&self) {
        self.changed.notify_all();
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

impl Shared {
    /// Takes the preallocated segment, or creates it if it is not ready or too small.
    ///
    /// With `waits`, blocks while the disk is full, unless the WAL is closed: queued changes can be written later
    /// without loss, whereas a failed WAL would stop the node.
    pub(super) fn take_segment(
        &self,
        sequence: u32,
        size: u64,
        waits: bool,
    ) -> io::Result<EmptySegment> {
        loop {
            match self.try_take_segment(sequence, size) {
                Err(error) if waits && is_full(&error) && !self.state.lock().is_closed => {
                    let mut work = self.preallocator.work.lock();
                    work.is_waiting_for_space = true;
                    self.preallocator
                        .changed
                        .wait_for(&mut work, FULL_DISK_RETRY_INTERVAL);
                }
                taken => {
                    self.preallocator.work.lock().is_waiting_for_space = false;
                    return taken;
                }
            }
        }
    }

    fn try_take_segment(&self, sequence: u32, size: u64) -> io::Result<EmptySegment> {
        let mut work = self.preallocator.work.lock();
        while work.creating == Some(sequence) {
            self.preallocator.changed.wait(&mut work);
        }
        work.wanted.take_if(|(wanted, _)| *wanted == sequence);
        work.failed.take_if(|(failed, _)| *failed == sequence);
        let ready = work.ready.take_if(|empty| empty.sequence == sequence);
        if let Some(empty) = ready.filter(|empty| empty.size >= size) {
            return Ok(empty);
        }
        drop(work);
        segment::prepare(&*self.fs, sequence, size, &AtomicBool::new(false))
    }

    /// Does the pending work, unless the background thread is running.
    pub(super) fn preallocate_inline(&self) {
        if !self.preallocator.work.lock().has_thread {
            while self.preallocate_step() {}
        }
    }

    /// Does pending work until [`Preallocator::stop`]. A panic fails the WAL.
    pub(super) fn run_preallocator(&self) {
        if catch_unwind(AssertUnwindSafe(|| self.preallocate_until_stopped())).is_err() {
            let failure = Failure::new(&io::Error::other("the thread wal-prealloc panicked"));
            self.state.lock().failure.get_or_insert(failure);
            self.synced.notify_all();
            // The worker may be waiting for the segment.
            self.preallocator.work.lock().creating = None;
            self.preallocator.wake();
        }
    }

    fn preallocate_until_stopped(&self) {
        loop {
            while self.preallocate_step() {}
            let mut work = self.preallocator.work.lock();
            if work.failed.is_some() {
                // There may be space again soon. Try again before the worker needs the segment.
                self.preallocator
                    .changed
                    .wait_for(&mut work, FULL_DISK_RETRY_INTERVAL);
                // If the worker has created it meanwhile, `failed` is empty: a segment in use must not be recreated.
                work.wanted = work.wanted.or(work.failed);
                work.failed = None;
            }
            while work.wanted.is_none() && work.purged.is_empty() && !self.preallocator.is_stopped()
            {
                self.preallocator.changed.wait(&mut work);
            }
            if self.preallocator.is_stopped() {
                work.has_thread = false;
                return;
            }
        }
    }

    fn preallocate_step(&self) -> bool {
        let mut work = self.preallocator.work.lock();
        if self.preallocator.is_stopped() {
            return false;
        }
        if let Some((sequence, size)) = work.wanted.take() {
            work.creating = Some(sequence);
            drop(work);
            let created = segment::prepare(&*self.fs, sequence, size, &self.preallocator.stop);
            let mut work = self.preallocator.work.lock();
            work.creating = None;
            // A failure surfaces when the segment is needed: the worker then creates it itself, or fails.
            match created {
                Ok(empty) => work.ready = Some(empty),
                Err(error) if is_full(&error) && work.has_thread => {
                    work.failed = Some((sequence, size));
                }
                Err(_) => {}
            }
            self.preallocator.changed.notify_all();
            return true;
        }
        let purged = std::mem::take(&mut work.purged);
        drop(work);
        for sequence in &purged {
            // A failed removal only wastes space; the next start retries it.
            let _ = self.fs.remove(&segment::name(*sequence));
        }
        !purged.is_empty()
    }
}

/// Returns whether an error means that the disk or the user's quota is full.
fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

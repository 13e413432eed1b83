//! The scrub: periodically reads all data on disk at a limited rate, to find corruption before the data is needed.
//!
//! It verifies the checksum of every block in the database's tables and of every record in the closed WAL segments. On
//! corruption the node stops, because its responses could be wrong and it needs another copy. Blocks and files that are
//! cached in memory are not verified. Table filters and properties are verified only when they are used, and data under
//! a range tombstone only when a compaction reads it.
//!
//! Each pass also checks that every leased key has its lease.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::Reader;
use holdfast_state::engine::VerifyPosition;
use holdfast_state::wal::{Wal, WalPosition};
use parking_lot::{Condvar, Mutex};

use crate::metrics::Metrics;
use crate::runtime::{BackgroundWorker, Clock, Supervisor};
use crate::types::error_chain;

/// The delay between passes.
const PASS_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// The bytes read per step. This is small, so that other I/O is not delayed for long.
const CHUNK_BYTES: usize = 1 << 20;

/// Stops the scrub.
#[derive(Clone, Default)]
pub(crate) struct ScrubHandle(Arc<CloseSignal>);

#[derive(Default)]
struct CloseSignal {
    is_closed: Mutex<bool>,
    closed: Condvar,
}

impl ScrubHandle {
    /// Stops the scrub after its current chunk.
    pub(crate) fn close(&self) {
        *self.0.is_closed.lock() = true;
        self.0.closed.notify_all();
    }
}

/// Where the scrub continues.
enum Position {
    Engine(VerifyPosition),
    Wal(WalPosition),
}

/// The scrub worker.
pub(crate) struct Scrub {
    supervisor: Supervisor,
    reader: Reader,
    wal: Wal,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    /// Bytes per second.
    rate: u64,
    position: Position,
    /// When the next chunk may be read.
    due: Duration,
    handle: ScrubHandle,
}

impl Scrub {
    /// Returns a worker that starts immediately, and the [`ScrubHandle`] that stops it.
    pub(crate) fn new(
        reader: Reader,
        wal: Wal,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        rate: u64,
        supervisor: Supervisor,
    ) -> (Self, ScrubHandle) {
        let handle = ScrubHandle::default();
        let scrub = Self {
            reader,
            metrics,
            supervisor,
            wal,
            due: clock.now(),
            clock,
            rate: rate.max(1),
            position: Position::Engine(VerifyPosition::default()),
            handle: handle.clone(),
        };
        (scrub, handle)
    }

    /// Verifies the next chunk. Returns the bytes read, and whether the pass is complete.
    fn verify_chunk(&mut self) -> Result<(u64, bool), String> {
        Ok(match &self.position {
            Position::Engine(from) => {
                let verified = self.reader.engine().verify(from, CHUNK_BYTES as u64);
                let verified = verified.map_err(|error| error_chain(&error))?;
                self.position = match verified.next {
                    Some(next) => Position::Engine(next),
                    None => {
                        self.check_leases()?;
                        Position::Wal(WalPosition::default())
                    }
                };
                (verified.bytes, false)
            }
            Position::Wal(from) => {
                let verified = self.wal.verify(*from, CHUNK_BYTES);
                let verified = verified.map_err(|error| error_chain(&error))?;
                self.position = match verified.next {
                    Some(next) => Position::Wal(next),
                    None => Position::Engine(VerifyPosition::default()),
                };
                (verified.bytes, verified.next.is_none())
            }
        })
    }

    /// Only logs an error: all members have the same keys, so stopping would take the whole cluster down.
    fn check_leases(&self) -> Result<(), String> {
        let keys = self.reader.count_keys_with_missing_lease();
        let keys = keys.map_err(|error| error_chain(&error))?;
        if keys > 0 {
            tracing::error!(
                keys,
                "some keys never expire, because their lease does not exist; delete them, or save a snapshot and \
                 restore it, which grants the missing leases"
            );
        }
        Ok(())
    }

    fn is_due(&self) -> bool {
        self.clock.now() >= self.due
    }

    fn is_closed(&self) -> bool {
        *self.handle.0.is_closed.lock()
    }
}

impl BackgroundWorker for Scrub {
    /// It is closed before the shutdown begins.
    fn may_end_early(&self) -> bool {
        true
    }

    fn step(&mut self) -> bool {
        if self.supervisor.failure().is_some() {
            self.handle.close();
        }
        if self.is_closed() || !self.is_due() {
            return false;
        }
        match self.verify_chunk() {
            Ok((bytes, is_last)) => {
                self.metrics.scrub_bytes.inc_by(bytes);
                let mut delay = Duration::from_micros(bytes.saturating_mul(1_000_000) / self.rate);
                if is_last {
                    self.metrics.scrub_passes.inc();
                    let seconds = self.clock.wall_ms() / 1000;
                    crate::metrics::set(&self.metrics.scrub_last_pass, seconds);
                    delay = PASS_INTERVAL;
                }
                self.due = self.clock.now() + delay;
            }
            Err(reason) => {
                self.supervisor.fail(format!("the scrub: {reason}"));
            }
        }
        true
    }

    fn wait(&mut self) -> bool {
        let mut is_closed = self.handle.0.is_closed.lock();
        while !*is_closed {
            let remaining = self.due.saturating_sub(self.clock.now());
            if remaining.is_zero() {
                return true;
            }
            self.handle.0.closed.wait_for(&mut is_closed, remaining);
        }
        false
    }

    fn has_work(&self) -> bool {
        !self.is_closed() && self.is_due()
    }
}

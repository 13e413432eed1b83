//! The scrub: reads everything on disk again and again, slowly, so that damage is found before it is needed.
//!
//! It reads every block of the database's tables and every record of the log's closed segments, and checks each against
//! its checksum. On damage the node stops: its answers could be wrong, and another copy is needed. The scrub does not
//! check blocks and files that are cached in memory. Filters and properties of tables are checked only when they are
//! used, and data below a deleted range only when a compaction reads it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::StateEngine;
use holdfast_state::engine::VerifyFrom;
use holdfast_state::wal::{Wal, WalPosition};
use parking_lot::{Condvar, Mutex};

use crate::metrics::Metrics;
use crate::runtime::{Clock, Work};
use crate::types::error_chain;

/// How long it rests when it has read everything.
const PAUSE: Duration = Duration::from_secs(60 * 60);
/// How many bytes are read in one go: so few that nothing waits for long behind them.
const SLICE: usize = 1 << 20;

/// Ends the scrub.
#[derive(Clone, Default)]
pub struct Closer(Arc<Closing>);

#[derive(Default)]
struct Closing {
    is_closed: Mutex<bool>,
    closed: Condvar,
}

impl Closer {
    /// Ends the scrub after its current slice.
    pub fn close(&self) {
        *self.0.is_closed.lock() = true;
        self.0.closed.notify_all();
    }
}

/// Where the scrub continues.
enum Place {
    Engine(VerifyFrom),
    Wal(WalPosition),
}

/// The worker.
pub struct Scrub {
    on_corruption: Box<dyn Fn(String) + Send>,
    engine: Arc<dyn StateEngine>,
    log: Wal,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    /// Bytes a second.
    rate: u64,
    place: Place,
    /// When the next slice may be read.
    due: Duration,
    closing: Closer,
}

impl Scrub {
    /// A worker that begins at once, and the [`Closer`] that ends it.
    pub fn new(
        engine: Arc<dyn StateEngine>,
        log: Wal,
        metrics: Arc<Metrics>,
        clock: Arc<dyn Clock>,
        rate: u64,
        on_corruption: Box<dyn Fn(String) + Send>,
    ) -> (Self, Closer) {
        let closing = Closer::default();
        let scrub = Self {
            engine,
            metrics,
            on_corruption,
            log,
            due: clock.now(),
            clock,
            rate: rate.max(1),
            place: Place::Engine(VerifyFrom::default()),
            closing: closing.clone(),
        };
        (scrub, closing)
    }

    /// Reads a slice and moves on. Returns how many bytes it read, and whether this slice was the last one.
    fn slice(&mut self) -> Result<(u64, bool), String> {
        Ok(match &self.place {
            Place::Engine(from) => {
                let verified = self.engine.verify(from, SLICE as u64);
                let verified = verified.map_err(|error| error_chain(&error))?;
                self.place = match verified.next {
                    Some(next) => Place::Engine(next),
                    None => Place::Wal(WalPosition::default()),
                };
                (verified.bytes, false)
            }
            Place::Wal(from) => {
                let verified = self.log.verify(*from, SLICE);
                let verified = verified.map_err(|error| error_chain(&error))?;
                self.place = match verified.next {
                    Some(next) => Place::Wal(next),
                    None => Place::Engine(VerifyFrom::default()),
                };
                (verified.bytes, verified.next.is_none())
            }
        })
    }

    fn is_due(&self) -> bool {
        self.clock.now() >= self.due
    }

    fn is_closed(&self) -> bool {
        *self.closing.0.is_closed.lock()
    }
}

impl Work for Scrub {
    fn step(&mut self) -> bool {
        if self.is_closed() || !self.is_due() {
            return false;
        }
        match self.slice() {
            Ok((bytes, is_last)) => {
                self.metrics.scrub_bytes.inc_by(bytes);
                let mut rest = Duration::from_micros(bytes.saturating_mul(1_000_000) / self.rate);
                if is_last {
                    self.metrics.scrub_passes.inc();
                    let seconds = self.clock.wall_ms() / 1000;
                    crate::metrics::set(&self.metrics.scrub_last_pass, seconds);
                    rest = PAUSE;
                }
                self.due = self.clock.now() + rest;
            }
            Err(reason) => {
                (self.on_corruption)(format!("the scrub: {reason}"));
                self.closing.close();
            }
        }
        true
    }

    fn wait(&mut self) -> bool {
        let mut is_closed = self.closing.0.is_closed.lock();
        while !*is_closed {
            let left = self.due.saturating_sub(self.clock.now());
            if left.is_zero() {
                return true;
            }
            self.closing.0.closed.wait_for(&mut is_closed, left);
        }
        false
    }

    fn has_work(&self) -> bool {
        !self.is_closed() && self.is_due()
    }
}

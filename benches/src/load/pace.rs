//! When operations begin: at a fixed rate, or whenever a client is free.
//!
//! At a fixed rate a latency counts from the moment the operation was due, not from when it was sent: a server that
//! stands still for a second then shows a second, also for the operations that had to queue behind it. What this
//! process' own timer is late, up to a millisecond, does not count. An operation that was due, but for which no client was
//! free before the end, is not done any more. How long it has waited by then counts, too.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::latency::Histogram;
use crate::load::drive::{Schedule, Signals};
use crate::load::unary::nanoseconds;

/// Gives out the turns of a run, to all its clients together.
pub(crate) struct Pace {
    /// Operations a second; `None` for as many as possible.
    rate: Option<f64>,
    /// When the first one was due.
    first: OnceLock<Instant>,
    next: AtomicU64,
    missed: AtomicU64,
}

/// One operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    /// Its number, from 0.
    pub(crate) number: u64,
    /// When it was due.
    pub(crate) due: Instant,
    /// From here on its latency counts.
    pub(crate) begin: Instant,
    /// Whether the time was up before a client was free. Then it is not done.
    pub(crate) is_missed: bool,
}

impl Pace {
    pub(crate) fn new(rate: Option<f64>) -> Pace {
        Pace {
            rate,
            first: OnceLock::new(),
            next: AtomicU64::new(0),
            missed: AtomicU64::new(0),
        }
    }

    /// Waits for the next turn; there is none when the time is up or the run ends early.
    pub(crate) async fn turn(&self, signals: &Signals, schedule: Schedule) -> Option<Turn> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let due = match self.rate {
            Some(rate) => {
                let first = *self.first.get_or_init(|| now);
                first + Duration::from_secs_f64(number as f64 / rate)
            }
            None => now,
        };
        if due >= schedule.stop || signals.is_cancelled() {
            return None;
        }
        // Whoever was free in time sends when the timer wakes it. The others are late because of the server.
        let mut begin = due;
        if due > now {
            tokio::time::sleep_until(due.into()).await;
            begin = Instant::now();
        }
        Some(Turn {
            number,
            due,
            begin,
            is_missed: now >= schedule.stop,
        })
    }

    /// Notes how long an operation took that ends now, if it belongs to the measured part. At a fixed rate it does if it
    /// was due then: otherwise the slowest would be left out.
    pub(crate) fn note(&self, turn: Turn, schedule: Schedule, latencies: &Histogram) {
        let end = Instant::now();
        let counts = match self.rate {
            Some(_) => turn.due >= schedule.start,
            None => end >= schedule.start && end <= schedule.stop,
        };
        if counts {
            latencies.record(nanoseconds(end - turn.begin));
            self.missed
                .fetch_add(u64::from(turn.is_missed), Ordering::Relaxed);
        }
    }

    /// How many of the operations that were noted have been done.
    pub(crate) fn done(&self, latencies: &Histogram) -> u64 {
        latencies.count() - self.missed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Pace;
    use crate::latency::Histogram;
    use crate::load::drive::{Schedule, Signals};

    /// 100 operations per second, of which the first was due a second ago.
    fn behind_schedule(duration: Duration) -> (Pace, Schedule) {
        let start = Instant::now() - Duration::from_secs(1);
        let pace = Pace::new(Some(100.0));
        pace.first.set(start).unwrap();
        let stop = start + duration;
        (pace, Schedule { start, stop })
    }

    #[tokio::test]
    async fn latency_counts_from_when_an_operation_was_due_if_the_client_was_not_free() {
        let (pace, schedule) = behind_schedule(Duration::from_secs(3600));
        for number in 0..5 {
            let turn = pace.turn(&Signals::new(), schedule).await.unwrap();
            let due = schedule.start + Duration::from_millis(10 * number);
            assert_eq!((turn.number, turn.due, turn.begin), (number, due, due));
            assert!(!turn.is_missed);
        }
    }

    #[tokio::test]
    async fn operations_that_no_client_was_free_for_are_recorded_but_not_counted_as_done() {
        let (pace, schedule) = behind_schedule(Duration::from_millis(195));
        let latencies = Histogram::new();
        while let Some(turn) = pace.turn(&Signals::new(), schedule).await {
            assert!(turn.is_missed);
            pace.note(turn, schedule, &latencies);
        }
        assert_eq!((latencies.count(), pace.done(&latencies)), (20, 0));
    }

    #[tokio::test]
    async fn there_are_no_more_turns_after_a_run_was_cancelled() {
        let (pace, signals) = (Pace::new(None), Signals::new());
        let start = Instant::now();
        let schedule = Schedule {
            start,
            stop: start + Duration::from_secs(60),
        };
        assert!(pace.turn(&signals, schedule).await.is_some());
        signals.cancel();
        assert!(pace.turn(&signals, schedule).await.is_none());
    }
}

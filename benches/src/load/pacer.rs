//! Schedules operations at a fixed rate (open loop) or whenever a client is free (closed loop).
//!
//! At a fixed rate, latency is measured from the scheduled time rather than the send time, which avoids coordinated
//! omission: a one-second server stall also shows in the operations that queued behind it. The load generator's own
//! timer delay, up to a millisecond, is excluded. An operation for which no client became free before the end of the
//! run is skipped, but its waiting time is recorded.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::latency::Histogram;
use crate::load::drive::{RunControl, Schedule};
use crate::load::unary::nanoseconds;

/// Hands out the slots of a run. Shared by all clients.
pub(crate) struct Pacer {
    /// Operations per second, or `None` for no limit.
    rate: Option<f64>,
    /// The scheduled time of the first operation.
    first: OnceLock<Instant>,
    next: AtomicU64,
    missed: AtomicU64,
}

/// The schedule entry for one operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    /// Zero-based sequence number.
    pub(crate) number: u64,
    /// The scheduled time.
    pub(crate) due: Instant,
    /// The time from which latency is measured.
    pub(crate) begin: Instant,
    /// Whether the run ended before a client was free. If so, the operation is skipped.
    pub(crate) is_missed: bool,
}

impl Pacer {
    pub(crate) fn new(rate: Option<f64>) -> Pacer {
        Pacer {
            rate,
            first: OnceLock::new(),
            next: AtomicU64::new(0),
            missed: AtomicU64::new(0),
        }
    }

    /// Waits for the next slot. Returns `None` if the run has ended or was cancelled.
    pub(crate) async fn next_slot(&self, control: &RunControl, schedule: Schedule) -> Option<Slot> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let due = match self.rate {
            Some(rate) => {
                let first = *self.first.get_or_init(|| now);
                first + Duration::from_secs_f64(number as f64 / rate)
            }
            None => now,
        };
        if due >= schedule.stop || control.is_cancelled() {
            return None;
        }
        // A client that is free early starts measuring when its timer fires. Any other delay is the server's.
        let mut begin = due;
        if due > now {
            tokio::time::sleep_until(due.into()).await;
            begin = Instant::now();
        }
        Some(Slot {
            number,
            due,
            begin,
            is_missed: now >= schedule.stop,
        })
    }

    /// Records the latency of an operation that just completed, if it belongs to the measurement window. At a fixed
    /// rate its scheduled time decides that, because using the completion time would omit the slowest operations.
    pub(crate) fn record(&self, slot: Slot, schedule: Schedule, latencies: &Histogram) {
        let end = Instant::now();
        let is_measured = match self.rate {
            Some(_) => slot.due >= schedule.start,
            None => end >= schedule.start && end <= schedule.stop,
        };
        if is_measured {
            latencies.record(nanoseconds(end - slot.begin));
            self.missed
                .fetch_add(u64::from(slot.is_missed), Ordering::Relaxed);
        }
    }

    /// Returns the number of recorded operations that were not skipped.
    pub(crate) fn completed(&self, latencies: &Histogram) -> u64 {
        latencies.count() - self.missed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Pacer;
    use crate::latency::Histogram;
    use crate::load::drive::{RunControl, Schedule};

    /// Returns a pacer for 100 operations per second that is one second behind schedule.
    fn behind_schedule(duration: Duration) -> (Pacer, Schedule) {
        let start = Instant::now() - Duration::from_secs(1);
        let pacer = Pacer::new(Some(100.0));
        pacer.first.set(start).unwrap();
        let stop = start + duration;
        (pacer, Schedule { start, stop })
    }

    #[tokio::test]
    async fn latency_is_measured_from_the_scheduled_time_when_clients_are_busy() {
        let (pacer, schedule) = behind_schedule(Duration::from_secs(3600));
        for number in 0..5 {
            let slot = pacer.next_slot(&RunControl::new(), schedule).await.unwrap();
            let due = schedule.start + Duration::from_millis(10 * number);
            assert_eq!((slot.number, slot.due, slot.begin), (number, due, due));
            assert!(!slot.is_missed);
        }
    }

    #[tokio::test]
    async fn skipped_operations_are_recorded_but_not_counted_as_completed() {
        let (pacer, schedule) = behind_schedule(Duration::from_millis(195));
        let latencies = Histogram::new();
        while let Some(slot) = pacer.next_slot(&RunControl::new(), schedule).await {
            assert!(slot.is_missed);
            pacer.record(slot, schedule, &latencies);
        }
        assert_eq!((latencies.count(), pacer.completed(&latencies)), (20, 0));
    }

    #[tokio::test]
    async fn a_cancelled_run_has_no_more_slots() {
        let (pacer, control) = (Pacer::new(None), RunControl::new());
        let start = Instant::now();
        let schedule = Schedule {
            start,
            stop: start + Duration::from_secs(60),
        };
        assert!(pacer.next_slot(&control, schedule).await.is_some());
        control.cancel();
        assert!(pacer.next_slot(&control, schedule).await.is_none());
    }
}

//! Tracks WAL fsync latency, to detect a disk that is too slow for a leader.
//!
//! An fsync is slow if it exceeds the election timeout. A disk is slow after ten seconds of slow fsyncs with less than
//! five seconds between them. At that point, the cluster would be faster with another leader.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// How long slow fsyncs must persist until the disk counts as slow.
const MIN_SLOW_PERIOD: Duration = Duration::from_secs(10);

/// After this long without a slow fsync, the disk counts as recovered.
const RECOVERY_PERIOD: Duration = Duration::from_secs(5);

/// Measures the duration of each fsync.
#[derive(Debug)]
pub struct FsyncLatency {
    /// The threshold for a slow fsync.
    limit: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The start time of each fsync in progress.
    running: BTreeMap<u64, Duration>,
    next: u64,
    /// The start and end of the last series of slow fsyncs.
    slow: Option<(Duration, Duration)>,
}

impl State {
    fn record_slow(&mut self, from: Duration, to: Duration) {
        let first = match self.slow {
            Some((first, last)) if from <= last + RECOVERY_PERIOD => first,
            _ => from,
        };
        self.slow = Some((first, to));
    }
}

impl FsyncLatency {
    /// Creates a tracker for which an fsync longer than `limit` is slow.
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            state: Mutex::default(),
        }
    }

    /// Records the start of an fsync. Returns the ID to pass to [`FsyncLatency::end`].
    pub fn begin(&self, now: Duration) -> u64 {
        let mut state = self.state.lock();
        state.next += 1;
        let id = state.next;
        state.running.insert(id, now);
        id
    }

    /// Records the end of an fsync.
    pub fn end(&self, id: u64, now: Duration) {
        let mut state = self.state.lock();
        if let Some(from) = state.running.remove(&id)
            && now.saturating_sub(from) > self.limit
        {
            state.record_slow(from, now);
        }
    }

    /// Returns whether the disk has been too slow for a leader for a while, and still is.
    pub fn is_slow(&self, now: Duration) -> bool {
        let mut state = self.state.lock();
        // A hung fsync never ends, so check how long it has been running.
        let oldest = state.running.values().min().copied();
        if let Some(from) = oldest.filter(|from| now.saturating_sub(*from) > self.limit) {
            state.record_slow(from, now);
        }
        state.slow.is_some_and(|(first, last)| {
            now <= last + RECOVERY_PERIOD && last - first >= MIN_SLOW_PERIOD
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Records back-to-back fsyncs of duration `each` between `from` and `to`.
    fn syncs(latency: &FsyncLatency, from: u64, to: u64, each: u64) {
        for at in (from..to).step_by(usize::try_from(each).unwrap()) {
            let id = latency.begin(ms(at));
            latency.end(id, ms(at + each));
        }
    }

    #[test]
    fn a_disk_is_slow_after_ten_seconds_of_slow_syncs_and_recovers_after_five() {
        let latency = FsyncLatency::new(ms(1_000));
        syncs(&latency, 0, 9_000, 1_500);
        assert!(!latency.is_slow(ms(9_000)));
        syncs(&latency, 9_000, 12_000, 1_500);
        assert!(latency.is_slow(ms(12_000)));
        syncs(&latency, 12_000, 18_000, 10);
        assert!(!latency.is_slow(ms(18_000)));
    }

    #[test]
    fn fast_syncs_and_a_single_slow_sync_do_not_make_a_disk_slow() {
        let latency = FsyncLatency::new(ms(1_000));
        syncs(&latency, 0, 60_000, 900);
        syncs(&latency, 60_000, 63_000, 3_000);
        syncs(&latency, 63_000, 90_000, 10);
        syncs(&latency, 90_000, 93_000, 3_000);
        assert!(!latency.is_slow(ms(93_000)));
    }

    #[test]
    fn a_sync_that_never_ends_is_slow() {
        let latency = FsyncLatency::new(ms(1_000));
        latency.begin(ms(0));
        assert!(!latency.is_slow(ms(5_000)));
        assert!(latency.is_slow(ms(10_000)));
    }
}

//! How long the syncs of the raft log take, and whether that is too long for a leader.
//!
//! A sync is slow if it takes longer than an election. A disk counts as slow after ten seconds of slow syncs with less
//! than five seconds between them: then the cluster would be quicker with another leader.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// How long slow syncs must go on until the disk counts as slow.
const LASTING: Duration = Duration::from_secs(10);

/// After this long without a slow sync, the disk is well again.
const WELL: Duration = Duration::from_secs(5);

/// Measures how long each sync takes.
#[derive(Debug)]
pub struct SyncPace {
    /// A sync that takes longer is slow.
    limit: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// When each running sync began.
    running: BTreeMap<u64, Duration>,
    next: u64,
    /// The beginning and the end of the last series of slow syncs.
    slow: Option<(Duration, Duration)>,
}

impl State {
    fn saw_slow(&mut self, from: Duration, to: Duration) {
        let first = match self.slow {
            Some((first, last)) if from <= last + WELL => first,
            _ => from,
        };
        self.slow = Some((first, to));
    }
}

impl SyncPace {
    /// A sync that takes longer than `limit` is slow.
    pub fn new(limit: Duration) -> Self {
        Self {
            limit,
            state: Mutex::default(),
        }
    }

    /// A sync begins. Returns the id to pass to [`SyncPace::end`].
    pub fn begin(&self, now: Duration) -> u64 {
        let mut state = self.state.lock();
        state.next += 1;
        let id = state.next;
        state.running.insert(id, now);
        id
    }

    /// A sync has ended.
    pub fn end(&self, id: u64, now: Duration) {
        let mut state = self.state.lock();
        if let Some(from) = state.running.remove(&id)
            && now.saturating_sub(from) > self.limit
        {
            state.saw_slow(from, now);
        }
    }

    /// Whether the disk has been too slow for a leader for a while, and still is.
    pub fn is_slow(&self, now: Duration) -> bool {
        let mut state = self.state.lock();
        // A sync that hangs does not end, so look at how long it has been running.
        let oldest = state.running.values().min().copied();
        if let Some(from) = oldest.filter(|from| now.saturating_sub(*from) > self.limit) {
            state.saw_slow(from, now);
        }
        state
            .slow
            .is_some_and(|(first, last)| now <= last + WELL && last - first >= LASTING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Syncs back to back from `from` to `to`, each of which takes `each`.
    fn syncs(pace: &SyncPace, from: u64, to: u64, each: u64) {
        for at in (from..to).step_by(usize::try_from(each).unwrap()) {
            let id = pace.begin(ms(at));
            pace.end(id, ms(at + each));
        }
    }

    #[test]
    fn a_disk_is_slow_after_ten_seconds_of_slow_syncs_and_recovers_after_five() {
        let pace = SyncPace::new(ms(1_000));
        syncs(&pace, 0, 9_000, 1_500);
        assert!(!pace.is_slow(ms(9_000)));
        syncs(&pace, 9_000, 12_000, 1_500);
        assert!(pace.is_slow(ms(12_000)));
        syncs(&pace, 12_000, 18_000, 10);
        assert!(!pace.is_slow(ms(18_000)));
    }

    #[test]
    fn fast_syncs_and_a_single_slow_sync_do_not_make_a_disk_slow() {
        let pace = SyncPace::new(ms(1_000));
        syncs(&pace, 0, 60_000, 900);
        syncs(&pace, 60_000, 63_000, 3_000);
        syncs(&pace, 63_000, 90_000, 10);
        syncs(&pace, 90_000, 93_000, 3_000);
        assert!(!pace.is_slow(ms(93_000)));
    }

    #[test]
    fn a_sync_that_never_ends_is_slow() {
        let pace = SyncPace::new(ms(1_000));
        pace.begin(ms(0));
        assert!(!pace.is_slow(ms(5_000)));
        assert!(pace.is_slow(ms(10_000)));
    }
}

//! Detects that this member's disk lags behind those of a quorum.

use std::collections::VecDeque;
use std::time::Duration;

/// The appends that the WAL has not synced yet.
#[derive(Default)]
pub(super) struct DiskLag {
    pending: VecDeque<Append>,
    /// How long the last synced append waited.
    last_wait: Duration,
}

struct Append {
    last_index: u64,
    at: Duration,
    committed_at: Option<Duration>,
}

impl DiskLag {
    pub(super) fn appended(&mut self, last_index: u64, at: Duration) {
        self.pending.push_back(Append {
            last_index,
            at,
            committed_at: None,
        });
    }

    pub(super) fn committed(&mut self, index: u64, now: Duration) {
        let pending = self
            .pending
            .iter_mut()
            .rev()
            .take_while(|append| append.committed_at.is_none());
        for append in pending.filter(|append| append.last_index <= index) {
            append.committed_at = Some(now);
        }
    }

    /// The oldest append is synced.
    pub(super) fn synced(&mut self, now: Duration) {
        self.last_wait = self.wait(now);
        self.pending.pop_front();
    }

    /// Returns how long the oldest append has been waiting.
    pub(super) fn wait(&self, now: Duration) -> Duration {
        self.pending
            .front()
            .map_or(Duration::ZERO, |append| now.saturating_sub(append.at))
    }

    /// Returns whether another member has waited for `min`, and three times as long as this one does.
    pub(super) fn is_faster_than(&self, wait: Duration, min: Duration, now: Duration) -> bool {
        wait >= min.max(self.last_wait.max(self.wait(now)) * 3)
    }

    /// Returns whether a sync has taken `min`, and three times as long as the commit without it. An equally slow disk
    /// needs at most twice as long, if it has just begun another sync.
    pub(super) fn is_lagging(&self, min: Duration, now: Duration) -> bool {
        self.pending.front().is_some_and(|append| {
            let commit_time = append.committed_at.map(|at| at.saturating_sub(append.at));
            commit_time.is_some_and(|time| now >= append.at + min.max(time * 3))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_lags_only_behind_faster_ones() {
        let ms = Duration::from_millis;
        let is_lagging = |committed_at: Option<u64>, now| {
            let mut lag = DiskLag::default();
            lag.appended(4, ms(0));
            lag.appended(5, ms(0));
            committed_at.inspect(|&at| lag.committed(5, ms(at)));
            lag.synced(ms(0));
            lag.is_lagging(ms(200), ms(now))
        };
        assert!(!is_lagging(None, 10_000), "the others are no faster");
        assert!(!is_lagging(Some(1), 199) && is_lagging(Some(1), 200));
        assert!(!is_lagging(Some(1_000), 2_000) && is_lagging(Some(1_000), 3_000));
    }

    #[test]
    fn a_stall_of_all_disks_is_not_held_against_one_of_them() {
        let (secs, mut lag) = (Duration::from_secs, DiskLag::default());
        assert!(lag.is_faster_than(secs(2), secs(1), secs(2)));
        lag.appended(1, secs(0));
        assert!(!lag.is_faster_than(secs(2), secs(1), secs(2)));
        lag.synced(secs(2));
        assert!(!lag.is_faster_than(secs(3), secs(1), secs(3)));
        assert!(lag.is_faster_than(secs(6), secs(1), secs(6)));
    }
}

//! The auto-compaction schedule, following etcd's rules. Only the leader compacts.

use std::collections::VecDeque;
use std::time::Duration;

pub(crate) const HOUR: Duration = Duration::from_secs(3600);
/// How many times the revision is sampled per compaction interval.
const SAMPLES_PER_INTERVAL: u32 = 10;
/// The compaction interval in revision mode.
pub(crate) const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// How much history is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// The history of this duration.
    Time(Duration),
    /// The history of this duration, or as much of it as fits in the quota.
    WithinQuota(Duration),
    /// This many of the newest revisions.
    Revisions(i64),
}

/// Decides when to sample the revision, and which revision to compact to.
pub(crate) struct CompactionSchedule {
    mode: Mode,
    next: Duration,
    /// The revision of the last compaction.
    last_compacted: i64,
}

enum Mode {
    Periodic(Periodic),
    Revisions(i64),
}

struct Periodic {
    /// The retention period.
    period: Duration,
    /// The interval between compactions, at most an hour.
    interval: Duration,
    /// The minimum time since the last compaction. Before the first one, this is the whole period.
    min_elapsed: Duration,
    last: Duration,
    /// The sampled revisions of the last period.
    samples: VecDeque<i64>,
}

impl CompactionSchedule {
    /// Creates a schedule that starts at `now`.
    pub(crate) fn new(retention: Retention, now: Duration, revision: i64) -> Self {
        let (mode, step) = match retention {
            Retention::Time(period) | Retention::WithinQuota(period) => {
                let interval = period.min(HOUR);
                let periodic = Periodic {
                    period,
                    interval,
                    min_elapsed: period,
                    last: now,
                    samples: [revision].into(),
                };
                (Mode::Periodic(periodic), interval / SAMPLES_PER_INTERVAL)
            }
            Retention::Revisions(kept) => (Mode::Revisions(kept), REVISIONS_INTERVAL),
        };
        Self {
            mode,
            next: now + step,
            last_compacted: 0,
        }
    }

    /// Returns when to poll next.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Samples the current revision. Returns the revision to compact to, if a compaction is due.
    pub(crate) fn poll(&mut self, now: Duration, revision: i64, is_leader: bool) -> Option<i64> {
        let due = match &mut self.mode {
            Mode::Periodic(periodic) => {
                self.next = now + periodic.interval / SAMPLES_PER_INTERVAL;
                periodic.poll(now, revision, is_leader)
            }
            Mode::Revisions(kept) => {
                self.next = now + REVISIONS_INTERVAL;
                Some(revision - *kept).filter(|&due| is_leader && due > 0)
            }
        };
        due.filter(|&due| due != self.last_compacted)
    }

    /// Records a successful compaction.
    pub(crate) fn compacted(&mut self, now: Duration, revision: i64) {
        self.last_compacted = revision;
        if let Mode::Periodic(periodic) = &mut self.mode {
            periodic.last = now;
            periodic.min_elapsed = periodic.interval;
        }
    }
}

impl Periodic {
    fn poll(&mut self, now: Duration, revision: i64, is_leader: bool) -> Option<i64> {
        let is_due = is_leader && now.saturating_sub(self.last) >= self.min_elapsed;
        let oldest = self.samples.front().copied();
        self.samples.push_back(revision);
        let step = (self.interval / SAMPLES_PER_INTERVAL).max(Duration::from_nanos(1));
        let max_samples = self.period.as_nanos() / step.as_nanos() + 1;
        while self.samples.len() as u128 > max_samples {
            self.samples.pop_front();
        }
        oldest.filter(|_| is_due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Runs a schedule with one revision per second. Returns the time and the revision of each compaction.
    fn simulate(
        retention: Retention,
        time: Duration,
        is_leader: impl Fn(Duration) -> bool,
        succeeds: impl Fn(Duration) -> bool,
    ) -> Vec<(u64, i64)> {
        let revision = |now: Duration| i64::try_from(now.as_secs()).unwrap();
        let mut schedule = CompactionSchedule::new(retention, Duration::ZERO, 0);
        let mut compacted = Vec::new();
        while schedule.next() <= time {
            let now = schedule.next();
            if let Some(due) = schedule.poll(now, revision(now), is_leader(now))
                && succeeds(now)
            {
                schedule.compacted(now, due);
                compacted.push((now.as_secs(), due));
            }
        }
        compacted
    }

    fn always(_: Duration) -> bool {
        true
    }

    fn minutes(compacted: &[(u64, i64)]) -> Vec<(u64, i64)> {
        let exact = |&(at, revision): &(u64, i64)| {
            assert_eq!((at % 60, revision % 60), (0, 0));
            (at / 60, revision / 60)
        };
        compacted.iter().map(exact).collect()
    }

    #[test]
    fn a_retention_below_an_hour_compacts_after_each_retention_period() {
        let retention = Retention::Time(10 * MINUTE);
        // At 10 minutes, the oldest revision seen is 0, from the start: there is nothing to compact yet.
        let compacted = simulate(retention, 45 * MINUTE, always, always);
        assert_eq!(minutes(&compacted), [(12, 1), (22, 11), (32, 21), (42, 31)]);
    }

    #[test]
    fn a_retention_of_an_hour_or_more_compacts_every_hour() {
        let compacted = simulate(Retention::Time(HOUR), 4 * HOUR, always, always);
        assert_eq!(minutes(&compacted), [(72, 6), (132, 66), (192, 126)]);
        let compacted = simulate(Retention::Time(3 * HOUR), 6 * HOUR, always, always);
        assert_eq!(minutes(&compacted), [(192, 6), (252, 66), (312, 126)]);
    }

    #[test]
    fn a_failed_compaction_is_tried_again_at_the_next_check() {
        let fails = |now: Duration| now >= 15 * MINUTE;
        let compacted = simulate(Retention::Time(10 * MINUTE), 30 * MINUTE, always, fails);
        assert_eq!(minutes(&compacted), [(15, 4), (25, 14)]);
    }

    #[test]
    fn a_follower_never_compacts() {
        let leads = |now: Duration| now >= 30 * MINUTE;
        let compacted = simulate(Retention::Time(10 * MINUTE), 41 * MINUTE, leads, always);
        assert_eq!(minutes(&compacted), [(30, 19), (40, 29)]);
        assert!(simulate(Retention::Revisions(1), HOUR, |_| false, always).is_empty());
    }

    #[test]
    fn a_retention_in_revisions_compacts_every_five_minutes() {
        let compacted = simulate(Retention::Revisions(500), 16 * MINUTE, always, always);
        assert_eq!(compacted, [(600, 100), (900, 400)]);
    }

    #[test]
    fn the_same_revision_is_not_compacted_twice() {
        let mut schedule = CompactionSchedule::new(Retention::Revisions(5), Duration::ZERO, 9);
        assert_eq!(schedule.poll(schedule.next(), 9, true), Some(4));
        schedule.compacted(schedule.next(), 4);
        assert_eq!(schedule.poll(schedule.next(), 9, true), None);
        let mut schedule = CompactionSchedule::new(Retention::Time(MINUTE), Duration::ZERO, 7);
        let mut compacted = Vec::new();
        for _ in 0..50 {
            let now = schedule.next();
            if let Some(due) = schedule.poll(now, 7, true) {
                schedule.compacted(now, due);
                compacted.push(due);
            }
        }
        assert_eq!(compacted, [7]);
    }
}

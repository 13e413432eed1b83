//! Automatic compaction: when to compact, and to which revision, by etcd's rules. Only the leader does it.

use std::collections::VecDeque;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
/// How often the revision is looked at in the interval between two compactions.
const LOOKS: u32 = 10;
/// How often history is cut to a number of revisions.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// How much history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// The history of this last period.
    Time(Duration),
    /// This many of the newest revisions.
    Revisions(i64),
}

/// Says when to look at the revision, and which revision to compact to then.
pub(crate) struct Schedule {
    mode: Mode,
    next: Duration,
    /// The revision of the last compaction.
    done: i64,
}

enum Mode {
    Periodic(Periodic),
    Revisions(i64),
}

struct Periodic {
    /// Younger history than this is kept.
    period: Duration,
    /// The time between two compactions; an hour at most.
    interval: Duration,
    /// How much time must pass after the last compaction. Before the first one, it is the whole period.
    wanted: Duration,
    last: Duration,
    /// The revisions seen at the last looks, back to one period ago.
    seen: VecDeque<i64>,
}

impl Schedule {
    /// A schedule that begins now.
    pub(crate) fn new(retention: Retention, now: Duration, revision: i64) -> Self {
        let (mode, step) = match retention {
            Retention::Time(period) => {
                let interval = period.min(HOUR);
                let periodic = Periodic {
                    period,
                    interval,
                    wanted: period,
                    last: now,
                    seen: [revision].into(),
                };
                (Mode::Periodic(periodic), interval / LOOKS)
            }
            Retention::Revisions(kept) => (Mode::Revisions(kept), REVISIONS_INTERVAL),
        };
        Self {
            mode,
            next: now + step,
            done: 0,
        }
    }

    /// When to look next.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Looks at the newest revision. Returns the revision to compact to, if a compaction is due.
    pub(crate) fn look(&mut self, now: Duration, revision: i64, is_leader: bool) -> Option<i64> {
        let due = match &mut self.mode {
            Mode::Periodic(periodic) => {
                self.next = now + periodic.interval / LOOKS;
                periodic.look(now, revision, is_leader)
            }
            Mode::Revisions(kept) => {
                self.next = now + REVISIONS_INTERVAL;
                Some(revision - *kept).filter(|&due| is_leader && due > 0)
            }
        };
        due.filter(|&due| due != self.done)
    }

    /// A compaction was carried out.
    pub(crate) fn compacted(&mut self, now: Duration, revision: i64) {
        self.done = revision;
        if let Mode::Periodic(periodic) = &mut self.mode {
            periodic.last = now;
            periodic.wanted = periodic.interval;
        }
    }
}

impl Periodic {
    fn look(&mut self, now: Duration, revision: i64, is_leader: bool) -> Option<i64> {
        let is_due = is_leader && now.saturating_sub(self.last) >= self.wanted;
        let oldest = self.seen.front().copied();
        self.seen.push_back(revision);
        let step = (self.interval / LOOKS).max(Duration::from_nanos(1));
        let most = self.period.as_nanos() / step.as_nanos() + 1;
        while self.seen.len() as u128 > most {
            self.seen.pop_front();
        }
        oldest.filter(|_| is_due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Follows a schedule; the revision counts the seconds. Returns the time and the revision of each compaction.
    fn follow(
        retention: Retention,
        time: Duration,
        is_leader: impl Fn(Duration) -> bool,
        succeeds: impl Fn(Duration) -> bool,
    ) -> Vec<(u64, i64)> {
        let revision = |now: Duration| i64::try_from(now.as_secs()).unwrap();
        let mut schedule = Schedule::new(retention, Duration::ZERO, 0);
        let mut compacted = Vec::new();
        while schedule.next() <= time {
            let now = schedule.next();
            if let Some(due) = schedule.look(now, revision(now), is_leader(now))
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
        let compacted = follow(retention, 45 * MINUTE, always, always);
        assert_eq!(minutes(&compacted), [(12, 1), (22, 11), (32, 21), (42, 31)]);
    }

    #[test]
    fn a_retention_of_an_hour_or_more_compacts_every_hour() {
        let compacted = follow(Retention::Time(HOUR), 4 * HOUR, always, always);
        assert_eq!(minutes(&compacted), [(72, 6), (132, 66), (192, 126)]);
        let compacted = follow(Retention::Time(3 * HOUR), 6 * HOUR, always, always);
        assert_eq!(minutes(&compacted), [(192, 6), (252, 66), (312, 126)]);
    }

    #[test]
    fn a_failed_compaction_is_tried_again_at_the_next_check() {
        let fails = |now: Duration| now >= 15 * MINUTE;
        let compacted = follow(Retention::Time(10 * MINUTE), 30 * MINUTE, always, fails);
        assert_eq!(minutes(&compacted), [(15, 4), (25, 14)]);
    }

    #[test]
    fn a_follower_never_compacts() {
        let leads = |now: Duration| now >= 30 * MINUTE;
        let compacted = follow(Retention::Time(10 * MINUTE), 41 * MINUTE, leads, always);
        assert_eq!(minutes(&compacted), [(30, 19), (40, 29)]);
        assert!(follow(Retention::Revisions(1), HOUR, |_| false, always).is_empty());
    }

    #[test]
    fn a_retention_in_revisions_compacts_every_five_minutes() {
        let compacted = follow(Retention::Revisions(500), 16 * MINUTE, always, always);
        assert_eq!(compacted, [(600, 100), (900, 400)]);
    }

    #[test]
    fn the_same_revision_is_not_compacted_twice() {
        let mut schedule = Schedule::new(Retention::Revisions(5), Duration::ZERO, 9);
        assert_eq!(schedule.look(schedule.next(), 9, true), Some(4));
        schedule.compacted(schedule.next(), 4);
        assert_eq!(schedule.look(schedule.next(), 9, true), None);
        let mut schedule = Schedule::new(Retention::Time(MINUTE), Duration::ZERO, 7);
        let mut compacted = Vec::new();
        for _ in 0..50 {
            let now = schedule.next();
            if let Some(due) = schedule.look(now, 7, true) {
                schedule.compacted(now, due);
                compacted.push(due);
            }
        }
        assert_eq!(compacted, [7]);
    }
}

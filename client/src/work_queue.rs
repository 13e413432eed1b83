//! A controller's work queue: deduplicates names and backs off exponentially after failures.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::Instant;

/// The backoff after the first failure. It doubles with each further one.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Names and their due times. It has no clock: the caller passes the current time.
#[derive(Debug, Default)]
pub(crate) struct WorkQueue {
    jobs: HashMap<String, Job>,
    /// The waiting jobs, ordered by due time.
    due: BTreeSet<(Instant, String)>,
}

#[derive(Debug, Default)]
struct Job {
    /// `None` while the job is running.
    due: Option<Instant>,
    /// Whether the object changed while the job was running, so that it must run again.
    is_dirty: bool,
    /// The number of consecutive failures.
    failures: u32,
}

impl WorkQueue {
    /// Enqueues a changed name. A change to the desired state resets the backoff. Other changes do not, because the
    /// failed attempt itself may have caused them.
    pub(crate) fn changed(&mut self, name: String, is_desired_change: bool, now: Instant) {
        let is_new = !self.jobs.contains_key(&name);
        let job = self.jobs.entry(name.clone()).or_default();
        if is_desired_change {
            job.failures = 0;
        }
        if job.due.is_none() && !is_new {
            job.is_dirty = true;
            return;
        }
        if is_new || is_desired_change || job.failures == 0 {
            self.schedule(name, now);
        }
    }

    /// Returns the next name that is due. It counts as running until [`done`](WorkQueue::done).
    pub(crate) fn start(&mut self, now: Instant) -> Option<String> {
        if self.next()? > now {
            return None;
        }
        let (_, name) = self.due.pop_first()?;
        self.jobs.entry(name.clone()).or_default().due = None;
        Some(name)
    }

    /// Returns the earliest due time.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Records the result of an attempt. After a failure, returns the backoff before the retry. After a success,
    /// requeues the name after `resync_period`, if set.
    pub(crate) fn done(
        &mut self,
        name: String,
        has_succeeded: bool,
        resync_period: Option<Duration>,
        now: Instant,
    ) -> Option<Duration> {
        let job = self.jobs.entry(name.clone()).or_default();
        let is_dirty = std::mem::take(&mut job.is_dirty);
        if !has_succeeded {
            let doublings = job.failures.min(16);
            job.failures += 1;
            let backoff = (INITIAL_BACKOFF * 2_u32.pow(doublings)).min(MAX_BACKOFF);
            self.schedule(name, now + backoff);
            return Some(backoff);
        }
        job.failures = 0;
        if is_dirty {
            self.schedule(name, now);
        } else if let Some(resync_period) = resync_period {
            self.schedule(name, now + resync_period);
        } else {
            self.jobs.remove(&name);
        }
        None
    }

    fn schedule(&mut self, name: String, at: Instant) {
        let job = self.jobs.entry(name.clone()).or_default();
        if let Some(earlier) = job.due.replace(at) {
            self.due.remove(&(earlier, name.clone()));
        }
        self.due.insert((at, name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn changes_are_coalesced_and_dirty_names_run_again() {
        let mut queue = WorkQueue::default();
        let now = Instant::now();
        let a = || "a".to_owned();
        queue.changed(a(), true, now);
        queue.changed(a(), false, now);
        assert_eq!(queue.start(now), Some(a()));
        assert_eq!(queue.start(now), None, "once");
        queue.changed(a(), false, now);
        assert_eq!(queue.start(now), None, "no concurrent runs");
        assert_eq!(queue.done(a(), true, None, now), None);
        assert_eq!(queue.start(now), Some(a()), "it changed while running");
        queue.done(a(), true, None, now);
        assert_eq!(queue.next(), None);
        assert!(queue.jobs.is_empty(), "finished jobs are removed");
    }

    #[test]
    fn backoff_grows_and_is_reset_by_a_desired_change() {
        let mut queue = WorkQueue::default();
        let mut now = Instant::now();
        let a = || "a".to_owned();
        queue.changed(a(), true, now);
        let mut backoffs = Vec::new();
        for _ in 0..12 {
            assert_eq!(queue.start(now), Some(a()));
            // Changes made by the failing attempt do not shorten the backoff.
            queue.changed(a(), false, now);
            let backoff = queue.done(a(), false, None, now).unwrap();
            queue.changed(a(), false, now);
            assert_eq!(queue.next(), Some(now + backoff));
            now += backoff;
            backoffs.push(backoff);
        }
        assert!(
            backoffs.is_sorted() && backoffs[0] == INITIAL_BACKOFF && backoffs[11] == MAX_BACKOFF
        );
        queue.start(now);
        queue.done(a(), false, None, now);
        queue.changed(a(), true, now);
        assert_eq!(queue.start(now), Some(a()));
        assert_eq!(queue.done(a(), false, None, now), Some(INITIAL_BACKOFF));
    }

    #[test]
    fn successful_names_are_resynced() {
        let mut queue = WorkQueue::default();
        let now = Instant::now();
        queue.changed("a".to_owned(), true, now);
        let name = queue.start(now).unwrap();
        queue.done(name, true, Some(SECOND), now);
        assert_eq!(queue.start(now), None);
        assert!(queue.start(now + SECOND).is_some());
    }
}

//! A controller's work queue: deduplicates names and backs off exponentially after failures.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use super::action::Requeue;

/// The backoff after the first failure. It doubles with each further one.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Names and their due times. It has no clock: the caller passes the current time.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    jobs: HashMap<String, Job>,
    /// The waiting jobs, ordered by due time.
    due: BTreeSet<(Instant, String)>,
}

/// Why a name is enqueued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The failed attempt itself may have changed the actual state, so this does not shorten a backoff.
    ActualState,
    /// The desired state changed, or a trigger fired. This resets the backoff.
    External,
}

#[derive(Debug, Default)]
struct Job {
    /// `None` while the job is running.
    due: Option<Instant>,
    /// The strongest cause that occurred while the job was running.
    dirty: Option<Cause>,
    /// The number of consecutive attempts that failed or asked for a backoff.
    retries: u32,
}

impl WorkQueue {
    /// Enqueues a changed name.
    pub(super) fn changed(&mut self, name: String, cause: Cause, now: Instant) {
        let Some(job) = self.jobs.get_mut(&name) else {
            return self.schedule(name, now);
        };
        let Some(due) = job.due else {
            job.dirty = job.dirty.max(Some(cause));
            return;
        };
        if cause == Cause::External || job.retries == 0 {
            job.retries = 0;
            // A name that is already due keeps its position, so that frequent changes do not starve it.
            self.schedule(name, due.min(now));
        }
    }

    /// Returns the next name that is due, and the number of its attempt. It counts as running until
    /// [`done`](WorkQueue::done).
    pub(super) fn start(&mut self, now: Instant) -> Option<(String, u32)> {
        if self.next()? > now {
            return None;
        }
        let (_, name) = self.due.pop_first()?;
        let job = self.jobs.entry(name.clone()).or_default();
        job.due = None;
        Some((name, job.retries.saturating_add(1)))
    }

    /// Returns the earliest due time.
    pub(super) fn next(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// The number of waiting names.
    pub(super) fn len(&self) -> usize {
        self.due.len()
    }

    /// Records the result of an attempt.
    pub(super) fn done(&mut self, name: String, requeue: Requeue, has_failed: bool, now: Instant) {
        let job = self.jobs.entry(name.clone()).or_default();
        let delay = match requeue {
            Requeue::Never => None,
            Requeue::After(delay) => Some(delay),
            Requeue::WithBackoff => {
                Some((INITIAL_BACKOFF * 2_u32.pow(job.retries.min(16))).min(MAX_BACKOFF))
            }
        };
        let dirty = job.dirty.take();
        let is_retry = has_failed || requeue == Requeue::WithBackoff;
        let due = if dirty == Some(Cause::External) || (dirty.is_some() && !is_retry) {
            job.retries = 0;
            Some(now)
        } else {
            job.retries = if is_retry {
                job.retries.saturating_add(1)
            } else {
                0
            };
            delay.and_then(|delay| now.checked_add(delay))
        };
        match due {
            Some(due) => self.schedule(name, due),
            None => drop(self.jobs.remove(&name)),
        }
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
    use super::Cause::{ActualState, External};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn a() -> String {
        "a".to_owned()
    }

    #[test]
    fn changes_are_coalesced_and_dirty_names_run_again() {
        let mut queue = WorkQueue::default();
        let now = Instant::now();
        queue.changed(a(), External, now);
        queue.changed(a(), ActualState, now);
        assert_eq!(queue.start(now), Some((a(), 1)));
        assert_eq!(queue.start(now), None, "once");
        queue.changed(a(), ActualState, now);
        assert_eq!(queue.start(now), None, "no concurrent runs");
        queue.done(a(), Requeue::Never, false, now);
        assert_eq!(queue.start(now), Some((a(), 1)), "it changed while running");
        queue.done(a(), Requeue::Never, false, now);
        assert_eq!(queue.next(), None);
        assert!(queue.jobs.is_empty(), "finished jobs are removed");
    }

    #[test]
    fn backoff_grows_and_is_reset_by_an_external_change() {
        let mut queue = WorkQueue::default();
        let mut now = Instant::now();
        queue.changed(a(), External, now);
        let mut backoffs = Vec::new();
        for attempt in 1..=12 {
            assert_eq!(queue.start(now), Some((a(), attempt)));
            // Changes made by the failing attempt do not shorten the backoff.
            queue.changed(a(), ActualState, now);
            queue.done(a(), Requeue::WithBackoff, true, now);
            queue.changed(a(), ActualState, now);
            let due = queue.next().unwrap();
            backoffs.push(due - now);
            now = due;
        }
        assert!(backoffs.is_sorted());
        assert_eq!((backoffs[0], backoffs[11]), (INITIAL_BACKOFF, MAX_BACKOFF));
        queue.start(now);
        queue.done(a(), Requeue::WithBackoff, true, now);
        queue.changed(a(), External, now);
        assert_eq!(queue.start(now), Some((a(), 1)));
        queue.changed(a(), External, now);
        queue.done(a(), Requeue::Never, true, now);
        assert_eq!(queue.start(now), Some((a(), 1)), "it changed while failing");
    }

    #[test]
    fn requeue_delays_the_next_attempt() {
        let mut queue = WorkQueue::default();
        let now = Instant::now();
        queue.changed(a(), External, now);
        queue.start(now);
        queue.done(a(), Requeue::After(SECOND), false, now);
        assert_eq!(queue.start(now), None);
        assert!(queue.start(now + SECOND).is_some());
        queue.done(a(), Requeue::After(Duration::MAX), false, now);
        assert_eq!(queue.next(), None);
    }

    #[test]
    fn frequent_changes_do_not_starve_a_name() {
        let mut queue = WorkQueue::default();
        let now = Instant::now();
        queue.changed(a(), External, now);
        queue.changed("b".to_owned(), External, now + SECOND);
        queue.changed(a(), External, now + 2 * SECOND);
        assert_eq!(queue.start(now + 2 * SECOND), Some((a(), 1)));
    }
}

//! The quota: whether a write still fits into the database, decided without asking the database.
//!
//! The size is asked for a few times a second, off the path of a write. Accepted writes that this size may not include
//! yet count on top, so that no burst between two looks exceeds the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use holdfast_state::StateEngine;

/// How large the database may become, and how large it is.
pub struct Quota {
    /// None: there is no limit.
    limit: Option<i64>,
    size: AtomicU64,
    size_in_use: AtomicU64,
    /// Charges of all writes ever accepted.
    accepted: AtomicI64,
    /// Charges of the accepted writes that have their outcome: the next look at the size includes them.
    settled: Arc<AtomicI64>,
    /// How far `accepted` may go until the next look.
    threshold: AtomicI64,
    is_raising: AtomicBool,
}

/// A write that was accepted; dropped when it has its outcome, whether or not somebody waits for that.
#[derive(Debug)]
pub struct Accepted {
    settled: Arc<AtomicI64>,
    charge: i64,
}

impl Drop for Accepted {
    fn drop(&mut self) {
        if self.charge > 0 {
            // The next look that sees this number also finds the write's bytes in the engine.
            self.settled.fetch_add(self.charge, Ordering::Release);
        }
    }
}

/// Held by the caller that raises the alarm.
pub struct Raising<'a>(&'a Quota);

impl Drop for Raising<'_> {
    fn drop(&mut self) {
        self.0.is_raising.store(false, Ordering::Release);
    }
}

impl Quota {
    /// A quota of so many bytes; negative for none.
    pub fn new(bytes: i64) -> Self {
        let limit = (bytes >= 0).then_some(bytes);
        Self {
            limit,
            size: AtomicU64::new(1),
            size_in_use: AtomicU64::new(1),
            accepted: AtomicI64::new(0),
            settled: Arc::default(),
            threshold: AtomicI64::new(limit.unwrap_or(i64::MAX)),
            is_raising: AtomicBool::new(false),
        }
    }

    /// Bytes of the database as of the last look. Never zero: tools divide by it.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Bytes of the database that are in use; never more than [`Quota::size`].
    pub fn size_in_use(&self) -> u64 {
        self.size_in_use.load(Ordering::Relaxed).min(self.size())
    }

    /// Reads the size. Called at regular times, and when the size has changed much or much depends on it.
    pub fn look(&self, engine: &dyn StateEngine) {
        // Read this first: a write that settles while the size is read may be missing in it, so it still counts on top.
        let settled = self.settled.load(Ordering::Acquire);
        let size = engine.size().max(1);
        self.size.store(size, Ordering::Relaxed);
        let in_use = engine.size_in_use().min(size);
        self.size_in_use.store(in_use, Ordering::Relaxed);
        if let Some(limit) = self.limit {
            let left = limit.saturating_sub_unsigned(size);
            self.threshold
                .store(left.saturating_add(settled), Ordering::Relaxed);
        }
    }

    /// Counts a write of this charge if it fits. The caller keeps the result until the write has its outcome.
    pub fn accept(&self, charge: u64) -> Option<Accepted> {
        let charge = match self.limit {
            Some(_) => i64::try_from(charge).unwrap_or(i64::MAX),
            None => 0,
        };
        if charge > 0 {
            let before = self.accepted.fetch_add(charge, Ordering::Relaxed);
            if before.saturating_add(charge) >= self.threshold.load(Ordering::Relaxed) {
                self.accepted.fetch_sub(charge, Ordering::Relaxed);
                return None;
            }
        }
        Some(Accepted {
            settled: self.settled.clone(),
            charge,
        })
    }

    /// Lets one caller at a time raise the alarm.
    pub fn raise(&self) -> Option<Raising<'_>> {
        let is_free = !self.is_raising.swap(true, Ordering::AcqRel);
        // Not `then_some`: it would also make a `Raising` that is not used, and dropping that lets the next caller in.
        is_free.then(|| Raising(self))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::engine::Batch;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::schema::Family;

    use super::*;

    fn engine_of(bytes: usize) -> MemoryEngine {
        let engine = MemoryEngine::new();
        let mut batch = Batch::default();
        batch.put(
            Family::Kv,
            |key| key.push(1),
            |value| value.extend_from_slice(&vec![0; bytes - 1]),
        );
        engine.write(&batch).unwrap();
        engine
    }

    fn fits(quota: &Quota, charge: u64) -> bool {
        quota.accept(charge).is_some()
    }

    #[test]
    fn accepted_writes_count_until_the_database_size_includes_them() {
        let quota = Quota::new(1000);
        quota.look(&engine_of(100));
        assert_eq!((quota.size(), quota.size_in_use()), (100, 100));
        let first = quota.accept(500).unwrap();
        assert!(!fits(&quota, 400), "100 and 500 are taken");
        for _ in 0..3 {
            // Still on its way, however often somebody looks.
            quota.look(&engine_of(100));
            assert!(!fits(&quota, 400));
        }
        drop(first);
        assert!(!fits(&quota, 400), "nobody looked since");
        quota.look(&engine_of(600));
        assert!(!fits(&quota, 400));
        assert!(fits(&quota, 399));
        quota.look(&engine_of(100));
        assert!(fits(&quota, 899));
        assert!(fits(&quota, 0), "what adds nothing always fits");
    }

    #[test]
    fn a_refused_write_costs_nothing() {
        let quota = Quota::new(1000);
        for _ in 0..100 {
            assert!(!fits(&quota, 1000));
        }
        assert!(fits(&quota, 999));
    }

    #[test]
    fn a_negative_quota_means_no_limit() {
        let quota = Quota::new(-1);
        quota.look(&engine_of(100));
        assert!(fits(&quota, u64::MAX) && fits(&quota, u64::MAX));
        assert_eq!(quota.size(), 100);
    }

    #[test]
    fn only_one_caller_at_a_time_raises_the_alarm() {
        let quota = Quota::new(0);
        let raising = quota.raise();
        assert!(raising.is_some());
        assert!(quota.raise().is_none() && quota.raise().is_none());
        drop(raising);
        assert!(quota.raise().is_some());
    }
}

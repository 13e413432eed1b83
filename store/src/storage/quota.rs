//! The backend quota: decides whether a write fits in the database without querying the database.
//!
//! The size is refreshed a few times per second, off the write path. Accepted writes that it may not include yet are
//! counted in addition, so that a burst between refreshes cannot exceed the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use holdfast_state::StateEngine;

/// The size limit and the current size of the database.
pub struct Quota {
    /// `None` means unlimited.
    limit: Option<i64>,
    size: AtomicU64,
    size_in_use: AtomicU64,
    /// The total cost of all writes ever accepted.
    reserved: AtomicI64,
    /// The total cost of the completed writes, which the next refresh will include.
    completed: Arc<AtomicI64>,
    /// The limit for `reserved` until the next refresh.
    threshold: AtomicI64,
    is_raising: AtomicBool,
}

/// The quota reserved for an accepted write. It is dropped when the write completes, even if its caller was cancelled.
#[derive(Debug)]
pub struct QuotaReservation {
    completed: Arc<AtomicI64>,
    charge: i64,
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        if self.charge > 0 {
            // A refresh that sees this value also sees the write's bytes in the engine.
            self.completed.fetch_add(self.charge, Ordering::Release);
        }
    }
}

/// Held by the caller that raises the alarm.
pub struct AlarmGuard<'a>(&'a Quota);

impl Drop for AlarmGuard<'_> {
    fn drop(&mut self) {
        self.0.is_raising.store(false, Ordering::Release);
    }
}

impl Quota {
    /// Creates a quota of `bytes`. A negative value means unlimited.
    pub fn new(bytes: i64) -> Self {
        let limit = (bytes >= 0).then_some(bytes);
        Self {
            limit,
            size: AtomicU64::new(1),
            size_in_use: AtomicU64::new(1),
            reserved: AtomicI64::new(0),
            completed: Arc::default(),
            threshold: AtomicI64::new(limit.unwrap_or(i64::MAX)),
            is_raising: AtomicBool::new(false),
        }
    }

    /// Returns the quota in bytes, if there is one.
    pub(crate) fn limit(&self) -> Option<u64> {
        self.limit.map(i64::unsigned_abs)
    }

    /// Returns the database size as of the last refresh. It is never zero, because tools divide by it.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }

    /// Returns the bytes in use, which never exceed [`Quota::size`].
    pub fn size_in_use(&self) -> u64 {
        self.size_in_use.load(Ordering::Relaxed).min(self.size())
    }

    /// Reads the database size. Called periodically, after large changes, and before decisions that depend on it.
    pub fn refresh(&self, engine: &dyn StateEngine) {
        // Load this first: a write that completes while the size is read may be missing from it, so it must still
        // count.
        let completed = self.completed.load(Ordering::Acquire);
        let size = engine.size().max(1);
        self.size.store(size, Ordering::Relaxed);
        let in_use = engine.size_in_use().min(size);
        self.size_in_use.store(in_use, Ordering::Relaxed);
        if let Some(limit) = self.limit {
            let remaining = limit.saturating_sub_unsigned(size);
            self.threshold
                .store(remaining.saturating_add(completed), Ordering::Relaxed);
        }
    }

    /// Reserves `charge` bytes if they fit. The caller keeps the reservation until the write completes.
    pub fn reserve(&self, charge: u64) -> Option<QuotaReservation> {
        let charge = match self.limit {
            Some(_) => i64::try_from(charge).unwrap_or(i64::MAX),
            None => 0,
        };
        if charge > 0 {
            let before = self.reserved.fetch_add(charge, Ordering::Relaxed);
            if before.saturating_add(charge) >= self.threshold.load(Ordering::Relaxed) {
                self.reserved.fetch_sub(charge, Ordering::Relaxed);
                return None;
            }
        }
        Some(QuotaReservation {
            completed: self.completed.clone(),
            charge,
        })
    }

    /// Returns a guard unless another caller is already raising the alarm.
    pub fn try_raise_alarm(&self) -> Option<AlarmGuard<'_>> {
        let is_free = !self.is_raising.swap(true, Ordering::AcqRel);
        // Not `then_some`: it would create an `AlarmGuard` eagerly, and dropping that would release the other caller's
        // claim.
        is_free.then(|| AlarmGuard(self))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::engine::Batch;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::schema::ColumnFamily;

    use super::*;

    fn engine_of(bytes: usize) -> MemoryEngine {
        let engine = MemoryEngine::new();
        let mut batch = Batch::default();
        batch.put(
            ColumnFamily::Kv,
            |key| key.push(1),
            |value| value.extend_from_slice(&vec![0; bytes - 1]),
        );
        engine.write(&batch).unwrap();
        engine
    }

    fn fits(quota: &Quota, charge: u64) -> bool {
        quota.reserve(charge).is_some()
    }

    #[test]
    fn accepted_writes_count_until_the_database_size_includes_them() {
        let quota = Quota::new(1000);
        quota.refresh(&engine_of(100));
        assert_eq!((quota.size(), quota.size_in_use()), (100, 100));
        let first = quota.reserve(500).unwrap();
        assert!(!fits(&quota, 400), "100 and 500 are taken");
        for _ in 0..3 {
            // The write is still in flight, however often the size is refreshed.
            quota.refresh(&engine_of(100));
            assert!(!fits(&quota, 400));
        }
        drop(first);
        assert!(!fits(&quota, 400), "the size was not refreshed since");
        quota.refresh(&engine_of(600));
        assert!(!fits(&quota, 400));
        assert!(fits(&quota, 399));
        quota.refresh(&engine_of(100));
        assert!(fits(&quota, 899));
        assert!(fits(&quota, 0), "a write that adds nothing always fits");
    }

    #[test]
    fn a_rejected_write_reserves_nothing() {
        let quota = Quota::new(1000);
        for _ in 0..100 {
            assert!(!fits(&quota, 1000));
        }
        assert!(fits(&quota, 999));
    }

    #[test]
    fn a_negative_quota_means_no_limit() {
        let quota = Quota::new(-1);
        quota.refresh(&engine_of(100));
        assert!(fits(&quota, u64::MAX) && fits(&quota, u64::MAX));
        assert_eq!(quota.size(), 100);
    }

    #[test]
    fn only_one_caller_at_a_time_raises_the_alarm() {
        let quota = Quota::new(0);
        let raising = quota.try_raise_alarm();
        assert!(raising.is_some());
        assert!(quota.try_raise_alarm().is_none() && quota.try_raise_alarm().is_none());
        drop(raising);
        assert!(quota.try_raise_alarm().is_some());
    }
}

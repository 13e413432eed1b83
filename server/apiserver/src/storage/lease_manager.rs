//! Leases for objects with a TTL, such as Events. As in kube-apiserver, all objects that are written within a minute
//! share one lease, so nearly every Event needs only one proposal.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// How many seconds a lease is reused for new objects. Its TTL is longer than theirs by this much.
const REUSE_SECONDS: u32 = 60;

/// The maximum number of objects per lease. They are all deleted together when it expires.
const MAX_OBJECTS_PER_LEASE: usize = 1000;

/// A large object counts once more for each time this size, because watches hold a whole revision in memory.
const WEIGHT_UNIT_BYTES: usize = 4096;

/// Tracks the lease that new objects are attached to.
#[derive(Default)]
pub(crate) struct LeaseManager {
    current: Mutex<Option<SharedLease>>,
}

struct SharedLease {
    /// The TTL of its objects, in seconds.
    ttl: i64,
    /// The lease is reused until this time.
    reuse_until: Duration,
    objects: usize,
    /// The ID, once the lease is granted. The first caller grants it, and the others wait.
    id: Arc<OnceCell<i64>>,
}

impl LeaseManager {
    /// Returns the lease for one more object with a TTL of `ttl` seconds. `exists` returns whether a lease still
    /// exists, and `grant` grants one with the given TTL.
    pub(crate) async fn get<E, G>(
        &self,
        (ttl, bytes): (i64, usize),
        now: Duration,
        exists: impl Fn(i64) -> bool,
        grant: impl FnOnce(i64) -> G,
    ) -> Result<i64, E>
    where
        G: Future<Output = Result<i64, E>>,
    {
        let id = self.select(ttl, 1 + bytes / WEIGHT_UNIT_BYTES, now, exists);
        let granted = id
            .get_or_try_init(|| grant(ttl + i64::from(REUSE_SECONDS)))
            .await;
        granted.copied()
    }

    fn select(
        &self,
        ttl: i64,
        weight: usize,
        now: Duration,
        exists: impl Fn(i64) -> bool,
    ) -> Arc<OnceCell<i64>> {
        let mut current = self.current.lock();
        let existing = current.as_mut().filter(|existing| {
            let is_alive = existing.id.get().is_none_or(|id| exists(*id));
            existing.ttl == ttl
                && now < existing.reuse_until
                && existing.objects < MAX_OBJECTS_PER_LEASE
                && is_alive
        });
        if let Some(existing) = existing {
            existing.objects += weight;
            return existing.id.clone();
        }
        let id = Arc::new(OnceCell::new());
        *current = Some(SharedLease {
            ttl,
            reuse_until: now + Duration::from_secs(REUSE_SECONDS.into()),
            objects: weight,
            id: id.clone(),
        });
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lease that an object gets. A newly granted lease has the ID `next`.
    async fn get(leases: &LeaseManager, ttl: i64, second: u64, exists: bool, next: i64) -> i64 {
        let grant = |lifetime: i64| async move {
            assert_eq!(lifetime, ttl + 60);
            Ok::<_, ()>(next)
        };
        let now = Duration::from_secs(second);
        let lease = leases.get((ttl, 0), now, |_| exists, grant).await;
        lease.unwrap()
    }

    #[tokio::test]
    async fn objects_within_a_minute_share_a_lease_that_outlives_them() {
        let leases = LeaseManager::default();
        assert_eq!(get(&leases, 3600, 0, true, 1).await, 1);
        assert_eq!(get(&leases, 3600, 59, true, 2).await, 1);
        assert_eq!(get(&leases, 3600, 60, true, 3).await, 3);
        assert_eq!(get(&leases, 10, 61, true, 4).await, 4, "the TTL differs");
        assert_eq!(get(&leases, 10, 62, false, 5).await, 5, "4 was revoked");
        for _ in 1..MAX_OBJECTS_PER_LEASE {
            assert_eq!(get(&leases, 10, 63, true, 6).await, 5);
        }
        assert_eq!(get(&leases, 10, 63, true, 7).await, 7, "5 is full");
    }

    #[tokio::test]
    async fn few_large_objects_fill_a_lease() {
        let (leases, mut ids) = (LeaseManager::default(), Vec::new());
        for next in 0..6 {
            let lease = leases.get(
                (5, 1 << 20),
                Duration::ZERO,
                |_| true,
                |_| async move { Ok::<_, ()>(next) },
            );
            ids.push(lease.await.unwrap());
        }
        assert_eq!(ids, [0, 0, 0, 0, 4, 4]);
    }

    #[tokio::test]
    async fn failed_grant_is_retried_by_the_next_object() {
        let leases = LeaseManager::default();
        let failed = leases.get(
            (5, 0),
            Duration::ZERO,
            |_| true,
            |_| async { Err("no leader") },
        );
        assert_eq!(failed.await, Err("no leader"));
        assert_eq!(get(&leases, 5, 0, true, 7).await, 7);
        assert_eq!(get(&leases, 5, 0, true, 8).await, 7);
    }
}

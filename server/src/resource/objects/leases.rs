//! Leases for objects that end by themselves, such as events. As in upstream, all that are written within a minute share
//! one. So nearly every event is a single proposal.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// For how many seconds a lease is given to new objects. It lasts this much longer than they must.
const SHARED: u32 = 60;

/// The most objects of a lease: when it ends, all are deleted at once.
const MOST: usize = 1000;

/// The lease that new objects get.
#[derive(Default)]
pub(crate) struct Leases {
    newest: Mutex<Option<Shared>>,
}

struct Shared {
    /// How long its objects are to last, in seconds.
    ttl: i64,
    /// It is given to new objects until then.
    until: Duration,
    objects: usize,
    /// Its id, once it is granted. Whoever needs it first grants it, and the others wait for that.
    id: Arc<OnceCell<i64>>,
}

impl Leases {
    /// The lease for one more object, which is to last `ttl` seconds from `now` on. `exists` says whether a lease is
    /// still there, `grant` makes one that lasts so many seconds.
    pub(crate) async fn get<E, G>(
        &self,
        ttl: i64,
        now: Duration,
        exists: impl Fn(i64) -> bool,
        grant: impl FnOnce(i64) -> G,
    ) -> Result<i64, E>
    where
        G: Future<Output = Result<i64, E>>,
    {
        let id = self.choose(ttl, now, exists);
        let granted = id.get_or_try_init(|| grant(ttl + i64::from(SHARED))).await;
        granted.copied()
    }

    fn choose(&self, ttl: i64, now: Duration, exists: impl Fn(i64) -> bool) -> Arc<OnceCell<i64>> {
        let mut newest = self.newest.lock();
        let held = newest.as_mut().filter(|held| {
            let is_there = held.id.get().is_none_or(|id| exists(*id));
            held.ttl == ttl && now < held.until && held.objects < MOST && is_there
        });
        if let Some(held) = held {
            held.objects += 1;
            return held.id.clone();
        }
        let id = Arc::new(OnceCell::new());
        *newest = Some(Shared {
            ttl,
            until: now + Duration::from_secs(SHARED.into()),
            objects: 1,
            id: id.clone(),
        });
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lease that an object gets. If a new one is granted, it is `next`.
    async fn get(leases: &Leases, ttl: i64, second: u64, is_there: bool, next: i64) -> i64 {
        let grant = |lasts: i64| async move {
            assert_eq!(lasts, ttl + 60);
            Ok::<_, ()>(next)
        };
        let now = Duration::from_secs(second);
        let given = leases.get(ttl, now, |_| is_there, grant).await;
        given.unwrap()
    }

    #[tokio::test]
    async fn objects_of_a_minute_share_a_lease_that_outlasts_them() {
        let leases = Leases::default();
        assert_eq!(get(&leases, 3600, 0, true, 1).await, 1);
        assert_eq!(get(&leases, 3600, 59, true, 2).await, 1);
        assert_eq!(get(&leases, 3600, 60, true, 3).await, 3);
        assert_eq!(get(&leases, 10, 61, true, 4).await, 4, "it lasts less");
        assert_eq!(get(&leases, 10, 62, false, 5).await, 5, "4 was ended");
        for _ in 1..MOST {
            assert_eq!(get(&leases, 10, 63, true, 6).await, 5);
        }
        assert_eq!(get(&leases, 10, 63, true, 7).await, 7, "5 is full");
    }

    #[tokio::test]
    async fn after_a_failed_grant_the_next_object_tries_again() {
        let leases = Leases::default();
        let failed = leases.get(5, Duration::ZERO, |_| true, |_| async { Err("no leader") });
        assert_eq!(failed.await, Err("no leader"));
        assert_eq!(get(&leases, 5, 0, true, 7).await, 7);
        assert_eq!(get(&leases, 5, 0, true, 8).await, 7);
    }
}

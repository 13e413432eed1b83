//! The operation generator of the `lease` workload.
//!
//! Any client may renew any lease for a while. After that the lease expires or is revoked, and some leases are never
//! renewed. Clients also use leases that have ended. They overwrite attached keys but never delete them, so a key only
//! disappears with its lease.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::history::{Operation, Outcome};
use super::model::{Body, Op};

/// Maximum number of active leases.
const MAX_ACTIVE: usize = 14;
/// Maximum number of ended leases to remember.
const MAX_ENDED: usize = 12;
const KEYS: u64 = 24;
/// An ID that is never granted.
const UNKNOWN: i64 = 1 << 40;

#[derive(Clone, Copy, Debug)]
struct Lease {
    id: i64,
    /// Clients stop renewing the lease at this time.
    renew_until: Instant,
}

/// The leases known to the clients, shared by all of them.
#[derive(Debug, Default)]
pub(super) struct Leases {
    pool: Mutex<Pool>,
}

#[derive(Debug, Default)]
struct Pool {
    active: Vec<Lease>,
    ended: VecDeque<i64>,
    /// Grants in flight.
    pending_grants: usize,
}

impl Pool {
    fn end(&mut self, id: i64) {
        self.active.retain(|lease| lease.id != id);
        if !self.ended.contains(&id) {
            self.ended.push_back(id);
        }
        if self.ended.len() > MAX_ENDED {
            self.ended.pop_front();
        }
    }

    fn any(&self, rng: &mut ChaCha8Rng) -> Option<Lease> {
        let count = self.active.len();
        (count > 0).then(|| self.active[rng.random_range(0..count)])
    }
}

impl Leases {
    pub(super) fn next(&self, unique: u64, rng: &mut ChaCha8Rng) -> Op {
        let mut pool = self.pool.lock();
        if pool.active.len() + pool.pending_grants < MAX_ACTIVE {
            pool.pending_grants += 1;
            let short = rng.random_range(0..10) < 8;
            return Op::Grant {
                // A unique lease ID.
                lease: i64::try_from(unique).unwrap_or(i64::MAX) + 1,
                ttl: if short {
                    rng.random_range(2..=5)
                } else {
                    rng.random_range(60..600)
                },
            };
        }
        let lease = match pool.any(rng) {
            Some(lease) => lease.id,
            None => UNKNOWN,
        };
        let ended = match pool.ended.len() {
            0 => UNKNOWN,
            count => pool.ended[rng.random_range(0..count)],
        };
        let put = |lease: i64, rng: &mut ChaCha8Rng| Op::Put {
            key: format!("lease/{:02}", rng.random_range(0..KEYS)),
            value: unique.to_string(),
            previous: false,
            lease,
        };
        match rng.random_range(0..100) {
            0..28 => put(lease, rng),
            28..34 => put(0, rng),
            34..38 => put(ended, rng),
            38..40 => put(UNKNOWN + rng.random_range(0..1_000), rng),
            40..70 => {
                let count = pool.active.len();
                let first = rng.random_range(0..count.max(1));
                let now = Instant::now();
                let kept = (0..count).map(|nth| pool.active[(first + nth) % count]);
                let kept = kept.filter(|lease| lease.renew_until > now).map(|l| l.id);
                Op::KeepAlive {
                    lease: kept.chain([ended]).next().unwrap_or(ended),
                }
            }
            70..74 => Op::KeepAlive { lease: ended },
            74..76 => Op::Revoke { lease },
            76 => Op::Revoke { lease: ended },
            77..89 => Op::TimeToLive { lease },
            89..93 => Op::TimeToLive { lease: ended },
            _ => Op::List {
                prefix: "lease/".to_owned(),
                serializable: false,
            },
        }
    }

    pub(super) fn observe(&self, operation: &Operation) {
        let mut pool = self.pool.lock();
        match (&operation.op, &operation.body) {
            (Op::Grant { lease, .. }, body) => {
                pool.pending_grants -= 1;
                if body.is_some() {
                    // Derived from the lease ID, because no random generator is available here.
                    let kept = Duration::from_millis(lease.unsigned_abs() * 7_919 % 12_000);
                    pool.active.push(Lease {
                        id: *lease,
                        renew_until: Instant::now() + kept.saturating_sub(Duration::from_secs(2)),
                    });
                }
            }
            (Op::Revoke { lease }, _) if operation.outcome != Outcome::Failed => pool.end(*lease),
            (Op::KeepAlive { lease }, Some(Body::KeepAlive { ttl: 0 }))
            | (Op::TimeToLive { lease }, Some(Body::TimeToLive { granted: 0, .. })) => {
                pool.end(*lease);
            }
            _ => {}
        }
    }
}

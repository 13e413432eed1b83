//! The lease workload: clients on each member grant and renew leases, but never revoke them. A lease must last for its
//! acknowledged TTL across leader changes, and stay expired once it was reported as expired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::LeaseGrantRequest;
use holdfast_state::CommandResponse;
use holdfast_store::Store;
use holdfast_store::request::{KeepAliveResult, RequestContext};
use openraft_rt::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;
use rand::RngExt;

use crate::checker::Violation;
use crate::node::clients::Shared;
use crate::runtime::{SimInstant, Simulation};

/// The range of granted TTLs, in seconds.
const TTL: std::ops::RangeInclusive<i64> = 1..=3;
/// Clients only renew this many of the most recent leases.
const MAX_RENEWED: usize = 16;

/// All leases of a run, as observed by the clients.
#[derive(Debug, Default)]
pub(super) struct Leases {
    known: Mutex<BTreeMap<i64, Lease>>,
    next: AtomicU64,
    /// The number of keep-alive responses that renewed a lease, and that reported an expiry.
    pub(super) renewed: AtomicU64,
    pub(super) expired: AtomicU64,
}

#[derive(Debug, Default)]
struct Lease {
    /// The lease must not expire before this time.
    until: Duration,
    /// When a client first observed the expiry.
    expired: Option<Duration>,
}

impl Leases {
    /// Records that a request invoked at `invoked` returned a TTL of `ttl` seconds.
    fn observe_alive(&self, id: i64, invoked: Duration, ttl: i64) -> Result<(), Violation> {
        let mut known = self.known.lock();
        let lease = known.entry(id).or_default();
        lease.until = lease
            .until
            .max(invoked + Duration::from_secs(ttl.unsigned_abs()));
        match lease.expired {
            Some(expired) if expired < invoked.max(lease.until) => Err(Violation(format!(
                "a request at {invoked:?} renewed lease {id} until {:?}, but its expiry was reported at {expired:?}",
                lease.until
            ))),
            _ => Ok(()),
        }
    }

    /// Records that a client has just observed the expiry of a lease.
    fn observe_expired(&self, id: i64, now: Duration) -> Result<(), Violation> {
        let mut known = self.known.lock();
        let lease = known.entry(id).or_default();
        if lease.until > now {
            return Err(Violation(format!(
                "lease {id} was reported as expired at {now:?}, but was valid until {:?}",
                lease.until
            )));
        }
        lease.expired.get_or_insert(now);
        Ok(())
    }

    pub(super) fn new_id(&self) -> i64 {
        self.next.fetch_add(1, Ordering::Relaxed).cast_signed() + 1
    }

    fn newest(&self) -> Vec<i64> {
        let known = self.known.lock();
        known.keys().rev().take(MAX_RENEWED).copied().collect()
    }
}

fn now() -> Duration {
    SimInstant::now().since_epoch()
}

/// Grants and renews leases until the run or the member's incarnation ends.
pub(super) async fn run_client(node: Store, shared: Arc<Shared>, leases: Arc<Leases>) {
    let mut rng = Simulation::thread_rng();
    while !*shared.is_over.lock() {
        Simulation::sleep(Duration::from_millis(rng.random_range(10..600))).await;
        let newest = leases.newest();
        let ctx = RequestContext::new(Duration::from_millis(1 << rng.random_range(7..13)));
        let done = if newest.is_empty() || rng.random_ratio(1, 6) {
            grant(&node, &ctx, &leases, leases.new_id(), rng.random_range(TTL)).await
        } else {
            keep_alive(
                &node,
                &ctx,
                &leases,
                newest[rng.random_range(0..newest.len())],
            )
            .await
        };
        if let Err(violation) = done {
            shared.fail(violation);
        }
    }
}

pub(super) async fn grant(
    node: &Store,
    ctx: &RequestContext,
    leases: &Leases,
    id: i64,
    ttl: i64,
) -> Result<(), Violation> {
    let invoked = now();
    let op = Op::LeaseGrant(LeaseGrantRequest { ttl, id });
    match node.propose(ctx, op).await {
        Ok(CommandResponse::LeaseGrant(_)) => leases.observe_alive(id, invoked, ttl),
        // The lease may exist, but no client will use it.
        _ => Ok(()),
    }
}

pub(super) async fn keep_alive(
    node: &Store,
    ctx: &RequestContext,
    leases: &Leases,
    id: i64,
) -> Result<(), Violation> {
    let invoked = now();
    match node.keep_alive(ctx, vec![id]).await.as_deref() {
        Ok([KeepAliveResult::Ttl(0)]) => {
            leases.expired.fetch_add(1, Ordering::Relaxed);
            leases.observe_expired(id, now())
        }
        Ok([KeepAliveResult::Ttl(ttl)]) => {
            leases.renewed.fetch_add(1, Ordering::Relaxed);
            leases.observe_alive(id, invoked, *ttl)
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn early_expiry_is_detected_in_any_response_order() {
        let leases = Leases::default();
        leases.observe_alive(1, at(10), 3).unwrap();
        leases.observe_expired(1, at(12)).unwrap_err();
        leases.observe_expired(1, at(13)).unwrap();
        // A delayed response.
        leases.observe_alive(1, at(10), 2).unwrap();
        leases.observe_alive(1, at(11), 3).unwrap_err();
        leases.observe_alive(2, at(1), 1).unwrap();
        leases.observe_expired(2, at(5)).unwrap();
        leases.observe_alive(2, at(6), 1).unwrap_err();
    }
}

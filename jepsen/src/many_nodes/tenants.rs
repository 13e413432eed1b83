//! Clients on each member that grant leases and keep them alive. A lease lives for its promised time, whoever leads
//! meanwhile, and a lease that was reported as over stays over. Nobody revokes leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::LeaseGrantRequest;
use holdfast_state::Answer;
use holdfast_store::raft::node::{Call, Node};
use holdfast_store::types::Renewed;
use openraft_rt::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;
use rand::RngExt;

use crate::ledger::Violation;
use crate::sim::{SimInstant, Simulation};
use crate::sim_node::clients::Shared;

/// Seconds that a lease is granted for, at least and at most.
const TTL: std::ops::RangeInclusive<i64> = 1..=3;
/// How many of the newest leases clients still ask about.
const ASKED: usize = 16;

/// All leases of a run, as clients know them.
#[derive(Debug, Default)]
pub(super) struct Leases {
    known: Mutex<BTreeMap<i64, Lease>>,
    next: AtomicU64,
    /// Answers that a lease lives, and that one is over.
    pub(super) kept: AtomicU64,
    pub(super) over: AtomicU64,
}

#[derive(Debug, Default)]
struct Lease {
    /// It lives until then at least.
    until: Duration,
    /// When somebody had first been told that it is over.
    over: Option<Duration>,
}

impl Leases {
    /// A client that asked at the time `asked` was told that the lease lives for `ttl` seconds.
    fn lives(&self, id: i64, asked: Duration, ttl: i64) -> Result<(), Violation> {
        let mut known = self.known.lock();
        let lease = known.entry(id).or_default();
        lease.until = lease
            .until
            .max(asked + Duration::from_secs(ttl.unsigned_abs()));
        match lease.over {
            Some(over) if over < asked.max(lease.until) => Err(Violation(format!(
                "the answer to a request of {asked:?} said that lease {id} lives until {:?} at least, but its end was \
                 reported at {over:?}",
                lease.until
            ))),
            _ => Ok(()),
        }
    }

    /// A client has just been told that the lease is over.
    fn is_over(&self, id: i64, now: Duration) -> Result<(), Violation> {
        let mut known = self.known.lock();
        let lease = known.entry(id).or_default();
        if lease.until > now {
            return Err(Violation(format!(
                "lease {id} was reported as ended at {now:?}, but had been promised until {:?} at least",
                lease.until
            )));
        }
        lease.over.get_or_insert(now);
        Ok(())
    }

    pub(super) fn new_id(&self) -> i64 {
        self.next.fetch_add(1, Ordering::Relaxed).cast_signed() + 1
    }

    fn newest(&self) -> Vec<i64> {
        let known = self.known.lock();
        known.keys().rev().take(ASKED).copied().collect()
    }
}

fn now() -> Duration {
    SimInstant::now().since_epoch()
}

/// Grants leases and keeps some alive, until the run or the member's life ends.
pub(super) async fn rent(node: Node, shared: Arc<Shared>, leases: Arc<Leases>) {
    let mut rng = Simulation::thread_rng();
    while !*shared.is_over.lock() {
        Simulation::sleep(Duration::from_millis(rng.random_range(10..600))).await;
        let newest = leases.newest();
        let call = Call::new(Duration::from_millis(1 << rng.random_range(7..13)));
        let done = if newest.is_empty() || rng.random_ratio(1, 6) {
            grant(
                &node,
                &call,
                &leases,
                leases.new_id(),
                rng.random_range(TTL),
            )
            .await
        } else {
            keep(
                &node,
                &call,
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
    node: &Node,
    call: &Call,
    leases: &Leases,
    id: i64,
    ttl: i64,
) -> Result<(), Violation> {
    let asked = now();
    let op = Op::LeaseGrant(LeaseGrantRequest { ttl, id });
    match node.propose(call, op).await {
        Ok(Answer::LeaseGrant(_)) => leases.lives(id, asked, ttl),
        // The lease may exist, but nobody asks for it.
        _ => Ok(()),
    }
}

pub(super) async fn keep(
    node: &Node,
    call: &Call,
    leases: &Leases,
    id: i64,
) -> Result<(), Violation> {
    let asked = now();
    match node.keep_alive(call, vec![id]).await.as_deref() {
        Ok([Renewed::Ttl(0)]) => {
            leases.over.fetch_add(1, Ordering::Relaxed);
            leases.is_over(id, now())
        }
        Ok([Renewed::Ttl(ttl)]) => {
            leases.kept.fetch_add(1, Ordering::Relaxed);
            leases.lives(id, asked, *ttl)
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
    fn a_broken_lease_promise_is_found_in_any_order_of_answers() {
        let leases = Leases::default();
        leases.lives(1, at(10), 3).unwrap();
        leases.is_over(1, at(12)).unwrap_err();
        leases.is_over(1, at(13)).unwrap();
        // An answer that was long on its way.
        leases.lives(1, at(10), 2).unwrap();
        leases.lives(1, at(11), 3).unwrap_err();
        leases.lives(2, at(1), 1).unwrap();
        leases.is_over(2, at(5)).unwrap();
        leases.lives(2, at(6), 1).unwrap_err();
    }
}

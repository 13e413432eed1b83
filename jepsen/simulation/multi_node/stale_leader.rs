//! A stale leader receives a read, or a keep-alive for a lease that has already ended on the other members.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use holdfast_store::Store;
use holdfast_store::request::{KeepAliveResult, RequestContext};

use super::faults::Fault;
use super::report::Plan;
use super::{Incarnation, World, leases, violation};
use crate::checker::Violation;

/// How long the leader is paused: enough for an election, the lease's TTL, and the new leader's extension of it.
const PAUSE: Duration = Duration::from_secs(5);

/// The maximum apply delay of a slow leader, in milliseconds.
const SLOW_APPLY: u64 = 100;

/// Repeatedly pauses the leader until the others have expired a lease. On resuming, it still considers itself the
/// leader.
pub(crate) fn paused(plan: Plan, times: usize) -> Result<(), Violation> {
    repeat(plan, 3, times, World::pause_the_leader)
}

/// Repeatedly revokes a lease through a follower that applies its log faster than the leader.
pub(crate) fn slow(plan: Plan, times: usize) -> Result<(), Violation> {
    repeat(plan, 3, times, World::overtake_the_leader)
}

/// Renews a short lease while a stalled disk blocks the clearing of a long lease's checkpoint.
pub(crate) fn stalled_checkpoint(plan: Plan) -> Result<(), Violation> {
    repeat(plan, 1, 1, World::stall_a_checkpoint)
}

/// Cuts the leader and one follower off from the three other members, and reads on both.
pub(crate) fn in_a_minority(plan: Plan) -> Result<(), Violation> {
    repeat(plan, 5, 1, World::read_in_a_minority)
}

fn repeat(
    plan: Plan,
    members: u64,
    times: usize,
    round: fn(&mut World, usize) -> Result<(), Violation>,
) -> Result<(), Violation> {
    let mut world = World::new(plan, Some(members));
    world.heal()?;
    world.recover()?;
    world.quiesce()?;
    for _ in 0..times {
        let Some(leader) = world.leader() else {
            return violation("there is no leader, although nothing failed".to_owned());
        };
        round(&mut world, leader)?;
    }
    world.compare()
}

impl World {
    fn read_in_a_minority(&mut self, leader: usize) -> Result<(), Violation> {
        let id = |offset: usize| self.ids[(leader + offset) % 5];
        let pairs = (0..2).flat_map(|minority| (2..5).map(move |majority| (minority, majority)));
        let links: Vec<_> = pairs
            .flat_map(|(a, b)| [(id(a), id(b)), (id(b), id(a))])
            .collect();
        self.cut(&links);
        for host in [leader, (leader + 1) % 5] {
            self.spawn_client(host, async |node, ctx, _| {
                match node.read_barrier(&ctx).await {
                    Ok(()) => violation("a minority has confirmed a read".to_owned()),
                    Err(_) => Ok(()),
                }
            });
        }
        self.run_for(Duration::from_secs(3))?;
        for (from, to) in links {
            self.network.heal(from, to);
        }
        self.run_for(Duration::from_secs(10))
    }

    fn stall_a_checkpoint(&mut self, leader: usize) -> Result<(), Violation> {
        let (long, short) = (self.leases.new_id(), self.leases.new_id());
        self.spawn_client(leader, async move |node, ctx, leases| {
            leases::grant(&node, &ctx, &leases, long, 1_000).await
        });
        // The first checkpoint is taken after five minutes.
        self.run_for(Duration::from_secs(302))?;
        self.spawn_client(leader, async move |node, ctx, leases| {
            leases::grant(&node, &ctx, &leases, short, 2).await
        });
        self.run_for(Duration::from_millis(200))?;
        self.hosts[leader].tasks.slow_down(60_000, 0);
        self.spawn_client(leader, async move |node, _, _| {
            drop(
                node.keep_alive(&RequestContext::new(PAUSE), vec![long])
                    .await,
            );
            Ok(())
        });
        for _ in 0..3 {
            self.run_for(Duration::from_millis(100))?;
            self.spawn_client(leader, async move |node, _, _| {
                let renewed = node
                    .keep_alive(&RequestContext::new(Duration::from_millis(50)), vec![short])
                    .await;
                match renewed.as_deref() {
                    Ok([KeepAliveResult::Ttl(2)]) => Ok(()),
                    _ => violation(format!(
                        "a keep-alive waits for another lease's checkpoint: {renewed:?}"
                    )),
                }
            });
        }
        self.run_for(Duration::from_millis(100))?;
        self.hosts[leader].tasks.slow_down(0, 0);
        self.run_for(Duration::from_secs(70))
    }

    fn overtake_the_leader(&mut self, leader: usize) -> Result<(), Violation> {
        let id = self.leases.new_id();
        self.hosts[leader].tasks.slow_down(0, SLOW_APPLY);
        self.spawn_client((leader + 1) % 3, async move |node, ctx, _| {
            let grant = Op::LeaseGrant(LeaseGrantRequest { ttl: 60, id });
            let revoke = Op::LeaseRevoke(LeaseRevokeRequest { id });
            for (op, ttl) in [(grant, 60), (revoke, 0)] {
                let done = node.propose(&ctx, op).await;
                let renewed = node.keep_alive(&ctx, vec![id]).await;
                if !matches!(renewed.as_deref(), Ok([KeepAliveResult::Ttl(granted)]) if *granted == ttl) {
                    return violation(format!("after {done:?}, lease {id} got {renewed:?}"));
                }
            }
            Ok(())
        });
        self.run_for(Duration::from_secs(2))?;
        self.hosts[leader].tasks.slow_down(0, 0);
        Ok(())
    }

    fn pause_the_leader(&mut self, leader: usize) -> Result<(), Violation> {
        let lease = self.leases.new_id();
        self.spawn_client(leader, async move |node, ctx, leases| {
            leases::grant(&node, &ctx, &leases, lease, 1).await
        });
        self.run_for(Duration::from_millis(500))?;
        let keep_alive =
            async move |node: Store, ctx: RequestContext, leases: Arc<leases::Leases>| {
                leases::keep_alive(&node, &ctx, &leases, lease).await
            };
        self.inject(Fault::Pause {
            host: leader,
            time: PAUSE,
        })?;
        self.run_for(PAUSE - Duration::from_millis(500))?;
        self.spawn_client((leader + 1) % 3, keep_alive);
        while self.hosts[leader]
            .incarnation
            .as_ref()
            .is_some_and(|incarnation| incarnation.is_paused)
        {
            self.step()?;
        }
        self.spawn_client(leader, keep_alive);
        self.run_for(Duration::from_secs(2))
    }

    /// Spawns a client task on a member.
    pub(super) fn spawn_client<F>(
        &self,
        host: usize,
        request: impl FnOnce(Store, RequestContext, Arc<leases::Leases>) -> F,
    ) where
        F: Future<Output = Result<(), Violation>> + Send + 'static,
    {
        let Some(Incarnation {
            node: Some(node),
            group,
            ..
        }) = &self.hosts[host].incarnation
        else {
            return;
        };
        let ctx = RequestContext::new(Duration::from_secs(1));
        let future = request(node.clone(), ctx, Arc::clone(&self.leases));
        let shared = Arc::clone(&self.shared);
        drop(self.simulation.spawn_in(*group, async move {
            if let Err(violation) = future.await {
                shared.fail(violation);
            }
        }));
    }
}

//! A leader that is behind the other members is asked to keep a lease alive, after the lease has ended on those.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use holdfast_store::raft::node::{Call, Node};
use holdfast_store::types::Renewed;

use super::faults::Fault;
use super::report::Plan;
use super::{Life, World, tenants, violation};
use crate::ledger::Violation;

/// How long the leader is paused: an election, the seconds of a lease, and what a new leader adds to them.
const PAUSE: Duration = Duration::from_secs(5);

/// How many milliseconds a slow leader may take to apply an entry.
const SLOW_APPLY: u64 = 100;

/// Pauses the leader so many times, until the others have let a lease end. When it goes on, it still believes that it leads.
pub fn paused(plan: Plan, times: usize) -> Result<(), Violation> {
    repeat(plan, 3, times, World::pause_the_leader)
}

/// Revokes so many leases through a follower that applies its log sooner than the leader.
pub fn slow(plan: Plan, times: usize) -> Result<(), Violation> {
    repeat(plan, 3, times, World::overtake_the_leader)
}

/// Keeps a short lease alive while the checkpoint of a long one cannot be cleared, because the disk has stalled.
pub fn stalled_checkpoint(plan: Plan) -> Result<(), Violation> {
    repeat(plan, 1, 1, World::stall_a_checkpoint)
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
    world.quiet()?;
    for _ in 0..times {
        let Some(leader) = world.leader() else {
            return violation("there is no leader, although nothing failed".to_owned());
        };
        round(&mut world, leader)?;
    }
    world.compare()
}

impl World {
    fn stall_a_checkpoint(&mut self, leader: usize) -> Result<(), Violation> {
        let (long, short) = (self.leases.new_id(), self.leases.new_id());
        self.ask(leader, async move |node, call, leases| {
            tenants::grant(&node, &call, &leases, long, 1_000).await
        });
        // The first checkpoint comes after five minutes.
        self.pass(Duration::from_secs(302))?;
        self.ask(leader, async move |node, call, leases| {
            tenants::grant(&node, &call, &leases, short, 2).await
        });
        self.pass(Duration::from_millis(200))?;
        self.places[leader].tasks.slow_down(60_000, 0);
        self.ask(leader, async move |node, _, _| {
            drop(node.keep_alive(&Call::new(PAUSE), vec![long]).await);
            Ok(())
        });
        for _ in 0..3 {
            self.pass(Duration::from_millis(100))?;
            self.ask(leader, async move |node, _, _| {
                let kept = node
                    .keep_alive(&Call::new(Duration::from_millis(50)), vec![short])
                    .await;
                match kept.as_deref() {
                    Ok([Renewed::Ttl(2)]) => Ok(()),
                    _ => violation(format!(
                        "a keep-alive waits for another lease's checkpoint: {kept:?}"
                    )),
                }
            });
        }
        self.pass(Duration::from_millis(100))?;
        self.places[leader].tasks.slow_down(0, 0);
        self.pass(Duration::from_secs(70))
    }

    fn overtake_the_leader(&mut self, leader: usize) -> Result<(), Violation> {
        let id = self.leases.new_id();
        self.places[leader].tasks.slow_down(0, SLOW_APPLY);
        self.ask((leader + 1) % 3, async move |node, call, _| {
            let grant = Op::LeaseGrant(LeaseGrantRequest { ttl: 60, id });
            let revoke = Op::LeaseRevoke(LeaseRevokeRequest { id });
            for (op, ttl) in [(grant, 60), (revoke, 0)] {
                let done = node.propose(&call, op).await;
                let kept = node.keep_alive(&call, vec![id]).await;
                if !matches!(kept.as_deref(), Ok([Renewed::Ttl(told)]) if *told == ttl) {
                    return violation(format!("after {done:?}, lease {id} got {kept:?}"));
                }
            }
            Ok(())
        });
        self.pass(Duration::from_secs(2))?;
        self.places[leader].tasks.slow_down(0, 0);
        Ok(())
    }

    fn pause_the_leader(&mut self, leader: usize) -> Result<(), Violation> {
        let lease = self.leases.new_id();
        self.ask(leader, async move |node, call, leases| {
            tenants::grant(&node, &call, &leases, lease, 1).await
        });
        self.pass(Duration::from_millis(500))?;
        let keep = async move |node: Node, call: Call, leases: Arc<tenants::Leases>| {
            tenants::keep(&node, &call, &leases, lease).await
        };
        self.strike(Fault::Pause {
            place: leader,
            time: PAUSE,
        })?;
        self.pass(PAUSE - Duration::from_millis(500))?;
        self.ask((leader + 1) % 3, keep);
        while self.places[leader]
            .life
            .as_ref()
            .is_some_and(|life| life.is_paused)
        {
            self.step()?;
        }
        self.ask(leader, keep);
        self.pass(Duration::from_secs(2))
    }

    /// Has a client of a member ask for something.
    fn ask<F>(&self, place: usize, question: impl FnOnce(Node, Call, Arc<tenants::Leases>) -> F)
    where
        F: Future<Output = Result<(), Violation>> + Send + 'static,
    {
        let Some(Life {
            node: Some(node),
            group,
            ..
        }) = &self.places[place].life
        else {
            return;
        };
        let call = Call::new(Duration::from_secs(1));
        let asked = question(node.clone(), call, Arc::clone(&self.leases));
        let shared = Arc::clone(&self.shared);
        drop(self.simulation.spawn_in(*group, async move {
            if let Err(violation) = asked.await {
                shared.fail(violation);
            }
        }));
    }
}

//! Counts the round trips that overlapping requests take on a slow network, in simulated time.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::LeaseRevokeRequest;
use holdfast_store::request::NodeError;
use openraft_rt::Instant as _;
use parking_lot::Mutex;

use super::report::Plan;
use super::{World, violation};
use crate::checker::Violation;
use crate::runtime::SimInstant;
use crate::runtime::network::LinkQuality;

/// The one-way delay between members. It dwarfs the delays of the simulated disks and workers.
const DELAY_MICROS: u64 = 60_000;
/// The time between two requests, and their number.
const INTERVAL: Duration = Duration::from_millis(7);
const REQUESTS: usize = 100;
/// A lease that does not exist. Requests for it take the usual path, and change nothing.
const LEASE: i64 = i64::MAX;

/// The kind of request to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// A write.
    Write,
    /// A linearizable read.
    Read,
    /// A lease keep-alive.
    KeepAlive,
}

/// Returns the median latency at the leader and at a follower, in round trips.
pub(crate) fn round_trips(
    plan: Plan,
    members: u64,
    request: Request,
) -> Result<[f64; 2], Violation> {
    let mut world = World::new(plan, Some(members));
    world.heal()?;
    world.recover()?;
    world.quiesce()?;
    let Some(leader) = world.leader() else {
        return violation("there is no leader, although nothing failed".to_owned());
    };
    for &from in &world.ids {
        for &to in &world.ids {
            let quality = LinkQuality {
                delay: DELAY_MICROS..DELAY_MICROS + 1,
                ..LinkQuality::default()
            };
            world.network.set_quality(from, to, quality);
        }
    }
    let follower = (leader + 1) % world.hosts.len();
    Ok([
        world.median_round_trips(leader, request)?,
        world.median_round_trips(follower, request)?,
    ])
}

impl World {
    fn median_round_trips(&mut self, host: usize, request: Request) -> Result<f64, Violation> {
        let latencies = Arc::new(Mutex::new(Vec::new()));
        for _ in 0..REQUESTS {
            let latencies = Arc::clone(&latencies);
            self.spawn_client(host, async move |node, ctx, _| {
                let start = SimInstant::now();
                let revoke = Op::LeaseRevoke(LeaseRevokeRequest { id: LEASE });
                let result = match request {
                    Request::Write => node.propose(&ctx, revoke).await.map(drop),
                    Request::Read => node.read_barrier(&ctx).await,
                    Request::KeepAlive => node.keep_alive(&ctx, vec![LEASE]).await.map(drop),
                };
                latencies.lock().push(start.elapsed());
                match result {
                    Ok(()) | Err(NodeError::Rejected(_)) => Ok(()),
                    Err(error) => violation(format!("{request:?} failed: {error}")),
                }
            });
            self.run_for(INTERVAL)?;
        }
        while latencies.lock().len() < REQUESTS {
            self.step()?;
        }
        let mut latencies = latencies.lock();
        latencies.sort_unstable();
        Ok(latencies[REQUESTS / 2].div_duration_f64(Duration::from_micros(2 * DELAY_MICROS)))
    }
}

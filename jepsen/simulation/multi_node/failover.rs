//! One member of a healthy cluster fails. The clients of the others must not notice: each request succeeds at its first
//! attempt and within a fraction of a second, no lease is lost, and each write takes effect once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_store::request::{KeepAliveResult, RequestContext};
use openraft_rt::Instant as _;
use rand::RngExt;

use super::faults::{self, CrashKind, Fault};
use super::liveness::FOREVER;
use super::{Plan, Report, Running, World, leases, violation};
use crate::checker::{Operation, Violation};
use crate::node::ELECTION_TIMEOUT;
use crate::node::environment::STALLED;
use crate::runtime::SimInstant;
use crate::runtime::network::LinkQuality;

const TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(10);
/// Waiting for an election timeout would already take longer.
const MAX_LATENCY: Duration = ELECTION_TIMEOUT;
const LEASE_TTL: i64 = 2;

/// Runs a plan to completion, or to the first violation.
pub(crate) fn run(plan: Plan) -> Result<Report, Violation> {
    let (mut world, leader) = World::idle(plan, None)?;
    let host = (leader + usize::from(world.rng.random_bool(0.2))) % world.hosts.len();
    let others = Vec::from_iter((0..world.hosts.len()).filter(|&other| other != host));
    let lease = world.leases.new_id();
    world.spawn_client(others[0], async move |node, ctx, leases| {
        leases::grant(&node, &ctx, &leases, lease, LEASE_TTL).await
    });
    world.run_for(Duration::from_millis(300))?;
    let rounds = world.rng.random_range(10..30);
    world.expect_no_errors(&others, lease, rounds)?;

    let id = world.ids[host];
    let mut links = faults::between(
        &[id],
        &Vec::from_iter(others.iter().map(|&other| world.ids[other])),
    );
    let time = FOREVER;
    match plan.seed % 8 {
        0 => world.crash(host, CrashKind::Kill)?,
        1 => world.crash(host, CrashKind::PowerLoss)?,
        2 => world.inject(Fault::Pause { host, time })?,
        3 => world.inject(Fault::Stop { host })?,
        4 => world.inject(Fault::SlowSyncs {
            host,
            sync_ms: STALLED,
            time,
        })?,
        kind => {
            links.retain(|&(from, to)| kind == 5 || [from, to][usize::from(kind == 6)] == id);
            world.inject(Fault::Cut { links, time })?;
        }
    }
    world.expect_no_errors(&others, lease, 300)?;
    world.finish()
}

/// Loses some messages from a follower to its leader, which breaks the streams on which it forwards writes.
pub(crate) fn broken_streams(plan: Plan) -> Result<Report, Violation> {
    let (mut world, leader) = World::idle(plan, Some(3))?;
    let follower = (leader + 1) % 3;
    world.inject(Fault::DegradedLinks {
        links: faults::between(&[world.ids[leader]], &[world.ids[follower]]),
        quality: LinkQuality {
            delay: 100..20_000,
            loss: 0.02,
            ..LinkQuality::default()
        },
        time: FOREVER,
    })?;
    for _ in 0..200 {
        world.expect_put(follower, TIMEOUT);
        world.run_for(INTERVAL)?;
    }
    world.finish()
}

/// Delays a forwarded write until its leader has lost and regained leadership.
pub(crate) fn delayed_forward(plan: Plan) -> Result<Report, Violation> {
    let (mut world, leader) = World::idle(plan, Some(3))?;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    world.forward_across_a_cut(follower, (follower, leader), Duration::from_millis(600))?;
    for (from, to) in [(leader, other), (other, leader)] {
        let to = world.ids[to];
        world.spawn_client(from, async move |node, _, _| {
            node.move_leader(to)
                .await
                .map_err(|error| Violation(error.to_string()))
        });
        world.run_for(Duration::from_millis(250))?;
    }
    world.run_for(Duration::from_secs(1))?;
    world.finish()
}

/// Lets a follower learn of its own write only from a snapshot.
pub(crate) fn write_within_a_snapshot(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, Some(3));
    world.purges_log = true;
    let (mut world, leader) = world.start_idle()?;
    let follower = (leader + 1) % 3;
    world.expect_put(follower, TIMEOUT);
    world.run_for(Duration::from_millis(300))?;
    // The cut outlasts the connections, so that the entries on them never arrive.
    let (links, time) = (
        vec![(world.ids[leader], world.ids[follower])],
        ELECTION_TIMEOUT * 3 / 2,
    );
    world.inject(Fault::Cut { links, time })?;
    let put = world.unique_put();
    world.call_once(follower, put, TIMEOUT, drop);
    for _ in 0..1_000 {
        world.expect_put(leader, TIMEOUT);
        world.run_for(Duration::from_millis(1))?;
    }
    world.run_for(Duration::from_secs(1))?;
    world.finish()
}

impl World {
    /// Starts a cluster without a workload. Returns it with its leader.
    fn idle(plan: Plan, members: Option<u64>) -> Result<(World, usize), Violation> {
        World::new(plan, members).start_idle()
    }

    fn start_idle(mut self) -> Result<(World, usize), Violation> {
        *self.shared.is_over.lock() = true;
        self.heal()?;
        self.recover()?;
        self.wait_for_upgrade()?;
        self.quiesce()?;
        match self.leader() {
            Some(leader) => Ok((self, leader)),
            None => violation("there is no leader, although nothing failed".to_owned()),
        }
    }

    fn finish(mut self) -> Result<Report, Violation> {
        self.heal()?;
        let recovery = self.recover()?;
        self.end(recovery)
    }

    fn forward_across_a_cut(
        &mut self,
        follower: usize,
        (from, to): (usize, usize),
        time: Duration,
    ) -> Result<(), Violation> {
        // This opens the stream.
        self.expect_put(follower, TIMEOUT);
        self.run_for(Duration::from_millis(300))?;
        self.inject(Fault::Cut {
            links: vec![(self.ids[from], self.ids[to])],
            time,
        })?;
        self.expect_put(follower, TIMEOUT);
        self.run_for(INTERVAL)
    }

    fn expect_put(&mut self, host: usize, max_latency: Duration) {
        let put = self.unique_put();
        self.expect(host, put, max_latency);
    }

    fn expect(&self, host: usize, operation: Operation, max_latency: Duration) {
        let (shared, since, name) = (
            Arc::clone(&self.shared),
            self.simulation.now(),
            format!("{operation:?}"),
        );
        let running = Running::new(&self.clients);
        self.call_once(host, operation, TIMEOUT, move |has_succeeded| {
            let took = since.elapsed();
            if !has_succeeded || took > max_latency {
                shared.fail(Violation(format!(
                    "a client noticed: {name} took {took:?}; succeeded: {has_succeeded}"
                )));
            }
            drop(running);
        });
    }

    /// Writes, reads and renews a lease on these members in turn.
    fn expect_no_errors(
        &mut self,
        hosts: &[usize],
        lease: i64,
        rounds: usize,
    ) -> Result<(), Violation> {
        for &host in hosts.iter().cycle().take(rounds) {
            self.expect_put(host, MAX_LATENCY);
            self.expect(
                host,
                Operation::Get {
                    key: Bytes::from_static(b"key/probe"),
                },
                MAX_LATENCY,
            );
            self.spawn_client(host, async move |node, _, _| {
                let since = SimInstant::now();
                let renewed = node
                    .keep_alive(&RequestContext::new(TIMEOUT), vec![lease])
                    .await;
                let ttl = node
                    .lease_time_to_live(&RequestContext::new(TIMEOUT), lease)
                    .await;
                match (renewed.as_deref(), &ttl, since.elapsed()) {
                    (Ok([KeepAliveResult::Ttl(LEASE_TTL)]), Ok(Some(_)), took)
                        if took <= MAX_LATENCY =>
                    {
                        Ok(())
                    }
                    (_, _, took) => violation(format!(
                        "a client noticed: {renewed:?} and {ttl:?} after {took:?}"
                    )),
                }
            });
            self.run_for(INTERVAL)?;
        }
        Ok(())
    }
}

//! Adds and removes members one at a time, under faults and log purges.
//!
//! In addition to the invariants of every run:
//!
//! - once a removal is acknowledged, the cluster no longer needs that member, and its machine may be shut down;
//! - a removed member only stops itself when the others no longer need it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_proto::command::member_change::{Add, Bootstrap, Change, Remove};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::Members;
use holdfast_store::request::RequestContext;
use parking_lot::Mutex;
use rand::RngExt;

use super::faults::CrashKind;
use super::{Event, Host, Plan, Report, Role, World, violation};
use crate::checker::Violation;

/// How long a change is retried under faults. They are then healed, and it must succeed within the same time.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_MEMBERS: usize = 5;

/// Runs a plan to completion, or to the first violation.
pub(crate) fn run(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, Some(3));
    world.purges_log = true;
    world.heal()?;
    world.recover()?;
    world.bootstrap_members()?;
    // A third of the runs first shrink the cluster to one member.
    let shrinks = plan.seed.is_multiple_of(3);
    for _ in 0..world.rng.random_range(2..6) {
        if !world.faults_enabled && world.rng.random_bool(0.7) {
            world.faults_enabled = true;
            world.at(Duration::ZERO, Event::InjectFault);
        }
        let pause = world.rng.random_range(0..1_000);
        world.run_for(Duration::from_millis(pause))?;
        let remaining = world.remaining();
        let adds = remaining.len() < MAX_MEMBERS && !shrinks && world.rng.random_bool(0.5);
        if adds || remaining.len() == 1 {
            world.add_member()?;
        } else {
            let host = remaining[world.rng.random_range(0..remaining.len())];
            world.remove_member(host)?;
        }
    }
    world.heal()?;
    world.wait_for_removed_members()?;
    let recovery = world.recover()?;
    world.end(recovery)
}

/// Adds an unreachable member to three, crashes one of those, and removes another. At every stage the live members are
/// a quorum of some configuration, so they must accept writes.
pub(crate) fn replace(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, Some(3));
    world.purges_log = true;
    world.heal()?;
    world.recover()?;
    world.bootstrap_members()?;
    world.add_member()?;
    let new = world.ids[3];
    let links = Vec::from_iter(world.ids[..3].iter().flat_map(|&id| [(id, new), (new, id)]));
    world.cut(&links);

    let dead = world.rng.random_range(0..3);
    let removed = (dead + world.rng.random_range(1..3)) % 3;
    let survivor = 3 - dead - removed;
    world.crash(dead, CrashKind::PowerLoss)?;
    // The leader may or may not have noticed the crash.
    let pause = 1 << world.rng.random_range(0..13);
    world.run_for(Duration::from_millis(pause))?;
    world.remove_member(removed)?;
    if world.rng.random_bool(0.5) {
        let restarted = [survivor, removed][world.rng.random_range(0..2)];
        world.crash(restarted, CrashKind::Kill)?;
        world.start(restarted);
    }
    world.run_for(CALL_TIMEOUT)?;
    world.expect_write(survivor)?;

    for (from, to) in links {
        world.network.heal(from, to);
    }
    world.wait_for_removed_members()?;
    world.expect_write(survivor)?;
    world.heal()?;
    let recovery = world.recover()?;
    world.end(recovery)
}

fn member(id: u64) -> Member {
    Member {
        id,
        peer_urls: vec![format!("http://{id:x}:2380")],
        ..Member::default()
    }
}

fn is_applied(change: &Change, members: &Members) -> bool {
    match change {
        Change::Add(add) => members.iter().any(|one| Some(one) == add.member.as_ref()),
        Change::Remove(remove) => members.is_removed(remove.id),
        _ => !members.is_empty(),
    }
}

impl World {
    /// Returns the indices of the members whose removal has not been requested.
    fn remaining(&self) -> Vec<usize> {
        let stays = |host: &usize| self.hosts[*host].role == Role::Member;
        (0..self.hosts.len()).filter(stays).collect()
    }

    pub(super) fn bootstrap_members(&mut self) -> Result<(), Violation> {
        let members = self.ids.iter().map(|&id| member(id)).collect();
        self.change(&Change::Bootstrap(Bootstrap { members }))
            .map(drop)
    }

    /// Requests a removal, and does not wait for it.
    pub(super) fn begin_removal(&mut self, host: usize) {
        self.hosts[host].role = Role::Leaving;
        let change = Change::Remove(Remove { id: self.ids[host] });
        self.spawn_client((host + 1) % self.hosts.len(), async |node, ctx, _| {
            drop(node.change_members(&ctx, change).await);
            Ok(())
        });
    }

    fn expect_write(&mut self, host: usize) -> Result<(), Violation> {
        let deadline = self.simulation.now() + CHANGE_TIMEOUT;
        let (written, mut is_probing) = (Arc::new(AtomicUsize::new(0)), false);
        while written.load(Ordering::Relaxed) == 0 {
            is_probing = is_probing || self.probe(host, &written);
            self.step()?;
            if self.simulation.now() > deadline {
                return violation("a membership change has cost the quorum".to_owned());
            }
        }
        Ok(())
    }

    pub(super) fn add_member(&mut self) -> Result<(), Violation> {
        let id = self.ids[self.ids.len() - 1] + 1;
        self.change(&Change::Add(Add {
            member: Some(member(id)),
            max_learners: 1,
        }))?;
        self.coverage.members_added += 1;
        self.ids.push(id);
        self.hosts.push(Host::new(id, None, &mut self.rng));
        self.start(self.hosts.len() - 1);
        Ok(())
    }

    pub(super) fn remove_member(&mut self, host: usize) -> Result<(), Violation> {
        let id = self.hosts[host].id;
        self.hosts[host].role = Role::Leaving;
        let is_acknowledged = self.change(&Change::Remove(Remove { id }))?;
        self.coverage.members_removed += 1;
        if is_acknowledged && self.rng.random_bool(0.7) {
            self.coverage.removed_switched_off += 1;
            self.hosts[host].role = Role::Removed;
            self.crash(host, CrashKind::PowerLoss)?;
        }
        Ok(())
    }

    /// Retries a change on random members until it is applied. Returns whether a request was acknowledged.
    fn change(&mut self, change: &Change) -> Result<bool, Violation> {
        self.trace_event(&format!("{change:?}"), 0);
        let mut deadline = self.simulation.now() + CHANGE_TIMEOUT;
        loop {
            if self.try_change(change)? {
                return Ok(true);
            }
            let incarnations = self
                .hosts
                .iter()
                .filter_map(|host| host.incarnation.as_ref());
            let mut readers = incarnations.filter_map(|incarnation| incarnation.internals.as_ref());
            if readers.any(|(_, reader)| is_applied(change, &reader.view().members)) {
                return Ok(false);
            }
            self.run_for(Duration::from_millis(50))?;
            if self.simulation.now() > deadline {
                if !self.faults_enabled {
                    return violation(format!(
                        "{change:?} does not succeed, although no fault is active"
                    ));
                }
                self.heal()?;
                deadline = self.simulation.now() + CHANGE_TIMEOUT;
            }
        }
    }

    /// Sends a change to a random member. Returns in the step in which it is acknowledged or fails.
    fn try_change(&mut self, change: &Change) -> Result<bool, Violation> {
        let host = self.rng.random_range(0..self.hosts.len());
        let incarnation = self.hosts[host].incarnation.as_ref();
        let Some((node, group)) = incarnation
            .and_then(|incarnation| Some((incarnation.node.clone()?, incarnation.group)))
        else {
            return Ok(false);
        };
        let result = Arc::new(Mutex::new(None));
        let (change, sender) = (change.clone(), Arc::clone(&result));
        drop(self.simulation.spawn_in(group, async move {
            let changed = node
                .change_members(&RequestContext::new(CALL_TIMEOUT), change)
                .await;
            *sender.lock() = Some(changed.is_ok());
        }));
        while result.lock().is_none() && self.is_current_incarnation(host, group) {
            self.step()?;
        }
        Ok(*result.lock() == Some(true))
    }

    /// Shuts down the removed members that do not stop themselves in time. A member that was down may know none of the
    /// current members.
    pub(super) fn wait_for_removed_members(&mut self) -> Result<(), Violation> {
        let deadline = self.simulation.now() + CHANGE_TIMEOUT;
        while let Some(host) = self
            .hosts
            .iter()
            .position(|host| host.role == Role::Leaving)
        {
            if self.simulation.now() > deadline {
                self.hosts[host].role = Role::Removed;
            }
            self.step()?;
        }
        Ok(())
    }
}

//! Members are added and removed, one after the other, while faults happen and logs are purged.
//!
//! Besides the rules of every run:
//!
//! - once a removal is acknowledged, the cluster does not need that member: its machine may be switched off for good;
//! - a removed member stops by itself only when the others can do without it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::member_change::{Add, Bootstrap, Change, Remove};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::Members;
use holdfast_store::raft::node::Call;
use parking_lot::Mutex;
use rand::RngExt;

use super::faults::Death;
use super::{Event, Place, Plan, Report, Role, World, violation};
use crate::ledger::Violation;

/// How long one change is tried under faults. Then they are healed, and it must succeed within this time.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_MEMBERS: usize = 5;

/// Runs a plan to its end, or to the first broken rule.
pub fn run(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, Some(3));
    world.purges_log = true;
    world.heal()?;
    world.recover()?;
    let members = world.ids.iter().map(|&id| member(id)).collect();
    world.change(&Change::Bootstrap(Bootstrap { members }))?;
    // A third of the runs shrink the cluster to one member at first.
    let shrinks = plan.seed.is_multiple_of(3);
    for _ in 0..world.rng.random_range(2..6) {
        if !world.is_troubled && world.rng.random_bool(0.7) {
            world.is_troubled = true;
            world.at(Duration::ZERO, Event::Trouble);
        }
        let pause = world.rng.random_range(0..1_000);
        world.pass(Duration::from_millis(pause))?;
        let staying = world.staying();
        let adds = staying.len() < MAX_MEMBERS && !shrinks && world.rng.random_bool(0.5);
        if adds || staying.len() == 1 {
            world.add_member()?;
        } else {
            let place = staying[world.rng.random_range(0..staying.len())];
            world.remove_member(place)?;
        }
    }
    world.heal()?;
    world.wait_for_removed_members()?;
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
    /// The places of the members that nobody has tried to remove.
    fn staying(&self) -> Vec<usize> {
        let stays = |place: &usize| self.places[*place].role == Role::Member;
        (0..self.places.len()).filter(stays).collect()
    }

    fn add_member(&mut self) -> Result<(), Violation> {
        let id = self.ids[self.ids.len() - 1] + 1;
        self.change(&Change::Add(Add {
            member: Some(member(id)),
            max_learners: 1,
        }))?;
        self.coverage.members_added += 1;
        self.ids.push(id);
        self.places.push(Place::new(id, None, &mut self.rng));
        self.start(self.places.len() - 1);
        Ok(())
    }

    fn remove_member(&mut self, place: usize) -> Result<(), Violation> {
        let id = self.places[place].id;
        self.places[place].role = Role::Leaving;
        let is_acknowledged = self.change(&Change::Remove(Remove { id }))?;
        self.coverage.members_removed += 1;
        if is_acknowledged && self.rng.random_bool(0.7) {
            self.coverage.removed_switched_off += 1;
            self.places[place].role = Role::Gone;
            self.crash(place, Death::PowerLoss)?;
        }
        Ok(())
    }

    /// Sends a change to one member after the other until it is applied. Returns whether a call was acknowledged.
    fn change(&mut self, change: &Change) -> Result<bool, Violation> {
        self.tell(&format!("{change:?}"), 0);
        let mut deadline = self.simulation.now() + CHANGE_TIMEOUT;
        loop {
            if self.try_change(change)? {
                return Ok(true);
            }
            let lives = self.places.iter().filter_map(|place| place.life.as_ref());
            let mut readers = lives.filter_map(|life| life.inside.as_ref());
            if readers.any(|(_, reader)| is_applied(change, &reader.view().members)) {
                return Ok(false);
            }
            self.pass(Duration::from_millis(50))?;
            if self.simulation.now() > deadline {
                if !self.is_troubled {
                    return violation(format!("nothing fails, but {change:?} does not succeed"));
                }
                self.heal()?;
                deadline = self.simulation.now() + CHANGE_TIMEOUT;
            }
        }
    }

    /// Sends a change to a random member. Returns in the step in which it is acknowledged, or when it has failed.
    fn try_change(&mut self, change: &Change) -> Result<bool, Violation> {
        let place = self.rng.random_range(0..self.places.len());
        let life = self.places[place].life.as_ref();
        let Some((node, group)) = life.and_then(|life| Some((life.node.clone()?, life.group)))
        else {
            return Ok(false);
        };
        let result = Arc::new(Mutex::new(None));
        let (change, sender) = (change.clone(), Arc::clone(&result));
        drop(self.simulation.spawn_in(group, async move {
            let changed = node.change_members(&Call::new(CALL_TIMEOUT), change).await;
            *sender.lock() = Some(changed.is_ok());
        }));
        while result.lock().is_none() && self.is_life(place, group) {
            self.step()?;
        }
        Ok(*result.lock() == Some(true))
    }

    /// Switches off the removed members that have not stopped by themselves after a while. One that was away may know none of
    /// the current members.
    fn wait_for_removed_members(&mut self) -> Result<(), Violation> {
        let deadline = self.simulation.now() + CHANGE_TIMEOUT;
        while let Some(place) = self
            .places
            .iter()
            .position(|place| place.role == Role::Leaving)
        {
            if self.simulation.now() > deadline {
                self.places[place].role = Role::Gone;
            }
            self.step()?;
        }
        Ok(())
    }
}

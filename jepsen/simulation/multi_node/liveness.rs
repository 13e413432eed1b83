//! At a random moment, the faults of a minority become permanent. The majority gets links and disks that work, but may
//! be slow. It must then commit writes, also in the middle of a membership change.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rand::RngExt;

use super::faults::{self, CrashKind, Fault};
use super::{Event, Plan, Report, Role, World, violation};
use crate::checker::Violation;
use crate::node::environment::STALLED;
use crate::runtime::network::LinkQuality;

/// Longer than any run.
pub(super) const FOREVER: Duration = Duration::from_secs(1 << 20);
/// More than the entries that a leader proposes without applying them.
const WRITES: usize = 200;
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The time for the writes: a fixed part, and this many times the slowest sync or message.
const TIMEOUT: (Duration, u32) = (Duration::from_secs(15), 100);

/// Runs a plan to completion, or to the first violation.
pub(crate) fn run(plan: Plan) -> Result<Report, Violation> {
    let is_changing = plan.seed.is_multiple_of(3);
    let mut world = World::new(plan, None);
    world.purges_log = plan.seed.is_multiple_of(2);
    world.heal()?;
    let size = match is_changing {
        true => world.begin_membership_change()?,
        false => {
            world.faults_enabled = true;
            world.at(Duration::from_secs(1), Event::InjectFault);
            let time = world.rng.random_range(0..4_000);
            world.run_for(Duration::from_millis(time))?;
            world.hosts.len()
        }
    };
    let leader = world.leader().filter(|_| world.rng.random_bool(0.7));
    world.heal()?;
    let mut majority = faults::shuffled(&mut world.rng, (0..world.hosts.len()).collect());
    majority.sort_by_key(|&host| Some(host) != leader);
    for host in Vec::from_iter(majority.drain(..(size - 1) / 2)) {
        world.fail_for_ever(host)?;
    }
    let slowest = world.slow_down(&majority)?;
    world.expect_writes(&majority, TIMEOUT.0 + slowest * TIMEOUT.1)?;

    world.heal()?;
    // The slow syncs and messages that are under way do not become faster.
    world.run_for(slowest * 10)?;
    if let Some(host) = world
        .hosts
        .iter()
        .position(|host| host.role == Role::Leaving)
    {
        world.remove_member(host)?;
        world.wait_for_removed_members()?;
    }
    let recovery = world.recover()?;
    world.end(recovery)
}

impl World {
    /// Runs until a random moment of a membership change. Returns the size of the smaller set of voters.
    fn begin_membership_change(&mut self) -> Result<usize, Violation> {
        self.recover()?;
        self.bootstrap_members()?;
        let before = self.hosts.len();
        if before == 3 {
            self.add_member()?;
        } else {
            let host = self.rng.random_range(0..before);
            self.begin_removal(host);
        }
        let time = self.rng.random_range(0..400);
        self.run_for(Duration::from_millis(time))?;
        Ok((before - 1).max(3))
    }

    fn fail_for_ever(&mut self, host: usize) -> Result<(), Violation> {
        let mut links = faults::between(&[self.ids[host]], &self.ids);
        links.retain(|(from, to)| from != to);
        let time = FOREVER;
        let fault = match self.rng.random_range(0..7) {
            0 => return self.crash(host, CrashKind::Kill),
            1 => return self.crash(host, CrashKind::PowerLoss),
            2 => Fault::Pause { host, time },
            3 | 4 => Fault::SlowSyncs {
                host,
                sync_ms: STALLED,
                time,
            },
            5 => Fault::Cut { links, time },
            _ => {
                links.retain(|_| self.rng.random_bool(0.4));
                Fault::Cut { links, time }
            }
        };
        self.inject(fault)
    }

    /// Gives these members slow disks and links, or not. Returns the longest delay.
    fn slow_down(&mut self, hosts: &[usize]) -> Result<Duration, Violation> {
        let max_sync_ms = [0, 0, 100, 300, 1_000][self.rng.random_range(0..5)];
        let delay_ms = [1, 1, 1, 20, 200, 1_000][self.rng.random_range(0..6)];
        let is_uniform = self.rng.random_bool(0.5);
        for &host in hosts {
            let sync_ms = match is_uniform {
                true => max_sync_ms,
                false => self.rng.random_range(0..=max_sync_ms),
            };
            self.inject(Fault::SlowSyncs {
                host,
                sync_ms,
                time: FOREVER,
            })?;
        }
        self.inject(Fault::DegradedLinks {
            links: faults::between(&self.ids, &self.ids),
            quality: LinkQuality {
                delay: delay_ms * 500..delay_ms * 1_000,
                ..LinkQuality::default()
            },
            time: FOREVER,
        })?;
        Ok(Duration::from_millis(max_sync_ms.max(delay_ms)))
    }

    fn expect_writes(&mut self, hosts: &[usize], timeout: Duration) -> Result<(), Violation> {
        let (deadline, written) = (
            self.simulation.now() + timeout,
            Arc::new(AtomicUsize::new(0)),
        );
        for &host in hosts.iter().cycle() {
            let count = written.load(Ordering::Relaxed);
            if count >= WRITES {
                break;
            }
            if self.simulation.now() > deadline {
                return violation(format!(
                    "a majority works, but has committed only {count} writes in {timeout:?}"
                ));
            }
            let (put, written) = (self.unique_put(), Arc::clone(&written));
            self.call_once(host, put, timeout, move |is_written| {
                written.fetch_add(is_written.into(), Ordering::Relaxed);
            });
            self.run_for(WRITE_INTERVAL)?;
        }
        Ok(())
    }
}

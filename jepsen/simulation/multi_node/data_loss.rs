//! A member loses its data directory, or is restored from a stale copy, while another member lags and the leader is
//! down.
//!
//! Writes that only the leader and this member had are then missing. The running members must detect that and wait for
//! the leader. [`Case::may_lose`] identifies the cases in which this is undetectable.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::SimFs;

use super::faults::CrashKind;
use super::report::Plan;
use super::{QUIESCE_TIMEOUT, World, violation};
use crate::checker::Violation;

/// What happens to the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataDir {
    /// It is wiped.
    Lost,
    /// It is restored to its state before the member's last start.
    FromEarlierStart,
    /// It is restored to a recent state since the member's last start, as from a disk image.
    FromCurrentStart,
}

/// The state of the member that is neither the leader nor the one whose data directory is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Third {
    /// It has all writes.
    Present,
    /// It lacks the latest writes.
    Behind,
    /// It lacks the latest writes, and does not know of the affected member's last start.
    FurtherBehind,
}

/// One test case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Case {
    /// What happens to the data directory.
    pub(crate) data_dir: DataDir,
    /// The state of the third member.
    pub(crate) third: Third,
    /// Whether the leader is down when the others start.
    pub(crate) is_leader_down: bool,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            data_dir, third, ..
        } = self;
        let leader = if self.is_leader_down { "down" } else { "up" };
        write!(
            f,
            "data dir {data_dir:?}, third member {third:?}, leader {leader}"
        )
    }
}

impl Case {
    /// Returns all cases.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let data_dirs = [
            DataDir::Lost,
            DataDir::FromEarlierStart,
            DataDir::FromCurrentStart,
        ];
        let thirds = [Third::Present, Third::Behind, Third::FurtherBehind];
        data_dirs.into_iter().flat_map(move |data_dir| {
            thirds.into_iter().flat_map(move |third| {
                [false, true].map(|is_leader_down| Self {
                    data_dir,
                    third,
                    is_leader_down,
                })
            })
        })
    }

    /// Returns whether an acknowledged write may be lost: no running member has it, or knows of a start after the copy.
    #[must_use]
    pub(crate) fn may_lose(&self) -> bool {
        let is_undetectable = match self.data_dir {
            DataDir::Lost => false,
            DataDir::FromEarlierStart => self.third == Third::FurtherBehind,
            DataDir::FromCurrentStart => self.third != Third::Present,
        };
        self.is_leader_down && is_undetectable
    }
}

/// A copy of a data directory.
struct DataDirCopy {
    disk: SimFs,
    engine: Arc<MemoryEngine>,
    peer_progress_disk: SimFs,
    boot_ids: BTreeSet<u64>,
}

/// Runs a case. Returns whether the affected member was quarantined, or an error if an acknowledged write is lost.
pub(crate) fn run(plan: Plan, case: Case) -> Result<bool, Violation> {
    World::new(plan, Some(3)).replace_data_dir(case)
}

/// Runs a case that loses writes until the leader, which has them, returns. The leader must detect the loss and
/// preserve the writes. It is an error if it rejoins the others.
pub(crate) fn run_until_leader_returns(plan: Plan, case: Case) -> Result<(), Violation> {
    let mut world = World::new(plan, Some(3));
    world.expects_data_loss = true;
    let leader = world.lose(case)?;
    world.start(leader);
    let since = world.simulation.now();
    while world.is_active(leader) {
        world.step()?;
        if world.simulation.now() > since + QUIESCE_TIMEOUT {
            return violation(
                "a member that has applied entries that the others lack was not quarantined"
                    .to_owned(),
            );
        }
    }
    Ok(())
}

impl World {
    fn replace_data_dir(&mut self, case: Case) -> Result<bool, Violation> {
        let leader = self.lose(case)?;
        self.start(leader);
        self.recover()?;
        // Compare the state of the active members with all acknowledged writes.
        self.quiesce()?;
        self.compare()?;
        Ok(!self.is_active((leader + 1) % 3))
    }

    /// Runs a case up to the return of the leader. Returns the leader's index.
    fn lose(&mut self, case: Case) -> Result<usize, Violation> {
        self.heal()?;
        self.recover()?;
        let leader = self.leader().unwrap_or(0);
        let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
        self.run_for(Duration::from_secs(2))?;
        if case.third == Third::FurtherBehind {
            self.crash(third, CrashKind::Kill)?;
        }
        self.crash(victim, CrashKind::Kill)?;
        let earlier = self.copy(victim);
        self.start(victim);
        self.write(victim)?;
        self.run_for(Duration::from_secs(2))?;
        if case.third == Third::Behind {
            self.crash(third, CrashKind::Kill)?;
        }
        let now = self.copy(victim);
        for host in [leader, victim, leader, victim] {
            self.write(host)?;
        }
        if case.third == Third::Present {
            self.write(third)?;
        }
        self.crash(victim, CrashKind::Kill)?;
        if case.is_leader_down {
            self.crash(leader, CrashKind::Kill)?;
        }
        self.restore(
            victim,
            match case.data_dir {
                DataDir::Lost => DataDirCopy {
                    disk: SimFs::new(1),
                    engine: Arc::default(),
                    peer_progress_disk: SimFs::new(2),
                    boot_ids: BTreeSet::new(),
                },
                DataDir::FromEarlierStart => earlier,
                DataDir::FromCurrentStart => now,
            },
        );
        self.start(victim);
        self.start(third);
        self.run_for(Duration::from_secs(5))?;
        Ok(leader)
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.simulation.now() + time;
        while self.simulation.now() < until {
            self.step()?;
        }
        Ok(())
    }

    /// Waits until a member has accepted a write.
    fn write(&mut self, host: usize) -> Result<(), Violation> {
        let since = self.simulation.now();
        let written = Arc::new(AtomicUsize::new(0));
        let mut is_probing = false;
        while written.load(Ordering::Relaxed) == 0 {
            is_probing = is_probing || self.probe(host, &written);
            self.step()?;
            if self.simulation.now() > since + QUIESCE_TIMEOUT {
                return violation(format!("member {host} accepts no write"));
            }
        }
        Ok(())
    }

    /// Copies the current data directory of a member.
    fn copy(&self, host: usize) -> DataDirCopy {
        let host = &self.hosts[host];
        DataDirCopy {
            disk: host.disk.fork(1),
            engine: Arc::new(host.engine.duplicate()),
            peer_progress_disk: host.peer_progress_disk.fork(2),
            boot_ids: host.boot_ids.clone(),
        }
    }

    fn restore(&mut self, host: usize, copy: DataDirCopy) {
        let host = &mut self.hosts[host];
        host.disk = copy.disk;
        host.engine = copy.engine;
        host.peer_progress_disk = copy.peer_progress_disk;
        host.boot_ids = copy.boot_ids;
        host.has_stale_data_dir = true;
    }
}

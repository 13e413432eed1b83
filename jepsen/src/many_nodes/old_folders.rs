//! A member loses its data folder, or gets an old one back, while another member is behind and the leader is away.
//!
//! Writes that only the leader and this member had are then missing. The members that run must notice that, and wait
//! for the leader. [`Case::may_lose`] names the cases in which nobody can notice.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::SimFs;

use super::faults::Death;
use super::report::Plan;
use super::{QUIET, World, violation};
use crate::ledger::Violation;

/// What becomes of the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Folder {
    /// It is empty.
    Lost,
    /// It is as it was before the member's last start.
    OfAnEarlierStart,
    /// It is as it was a moment ago, within the same start: an image of the disk was put back.
    OfThisStart,
}

/// The member that is neither the leader nor the one whose folder is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Third {
    /// It gets all writes.
    Present,
    /// It lacks the last writes.
    Behind,
    /// It lacks the last writes, and has not heard of the last start of the member whose folder is replaced.
    FurtherBehind,
}

/// One combination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    /// What becomes of the folder.
    pub folder: Folder,
    /// What the third member has.
    pub third: Third,
    /// Whether the leader is away when the others start.
    pub is_leader_away: bool,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { folder, third, .. } = self;
        let leader = if self.is_leader_away { "away" } else { "there" };
        write!(
            f,
            "folder {folder:?}, third member {third:?}, leader {leader}"
        )
    }
}

impl Case {
    /// All combinations.
    pub fn all() -> impl Iterator<Item = Self> {
        let folders = [Folder::Lost, Folder::OfAnEarlierStart, Folder::OfThisStart];
        let thirds = [Third::Present, Third::Behind, Third::FurtherBehind];
        folders.into_iter().flat_map(move |folder| {
            thirds.into_iter().flat_map(move |third| {
                [false, true].map(|is_leader_away| Self {
                    folder,
                    third,
                    is_leader_away,
                })
            })
        })
    }

    /// Whether an acknowledged write may be lost: no running member has it, or knows of a start after the copy.
    #[must_use]
    pub fn may_lose(&self) -> bool {
        let is_unheard_of = match self.folder {
            Folder::Lost => false,
            Folder::OfAnEarlierStart => self.third == Third::FurtherBehind,
            Folder::OfThisStart => self.third != Third::Present,
        };
        self.is_leader_away && is_unheard_of
    }
}

/// A copy of a data folder.
struct Copy {
    disk: SimFs,
    engine: Arc<MemoryEngine>,
    memory: SimFs,
    starts: BTreeSet<u64>,
}

/// Plays a case. True if the member with the other folder was quarantined; an error if an acknowledged write is lost.
pub fn run(plan: Plan, case: Case) -> Result<bool, Violation> {
    World::new(plan, Some(3)).replace_folder(case)
}

/// Plays a case that loses writes, until the leader is back, which has them. The leader must notice the loss and keep
/// the writes; it is an error if it goes on with the others.
pub fn run_to_the_return(plan: Plan, case: Case) -> Result<(), Violation> {
    let mut world = World::new(plan, Some(3));
    world.is_lossy = true;
    let leader = world.lose(case)?;
    world.start(leader);
    let since = world.simulation.now();
    while world.takes_part(leader) {
        world.step()?;
        if world.simulation.now() > since + QUIET {
            return violation(
                "a member that has applied entries that the others lack still takes part"
                    .to_owned(),
            );
        }
    }
    Ok(())
}

impl World {
    fn replace_folder(&mut self, case: Case) -> Result<bool, Violation> {
        let leader = self.lose(case)?;
        self.start(leader);
        self.recover()?;
        // Compare what the members that take part have with all that was ever acknowledged.
        self.quiet()?;
        self.compare()?;
        Ok(!self.takes_part((leader + 1) % 3))
    }

    /// Plays a case up to the moment when the leader comes back. Returns the leader's place.
    fn lose(&mut self, case: Case) -> Result<usize, Violation> {
        self.heal()?;
        self.recover()?;
        let leader = self.leader().unwrap_or(0);
        let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
        self.pass(Duration::from_secs(2))?;
        if case.third == Third::FurtherBehind {
            self.crash(third, Death::Kill)?;
        }
        self.crash(victim, Death::Kill)?;
        let earlier = self.copy(victim);
        self.start(victim);
        self.write(victim)?;
        self.pass(Duration::from_secs(2))?;
        if case.third == Third::Behind {
            self.crash(third, Death::Kill)?;
        }
        let now = self.copy(victim);
        for place in [leader, victim, leader, victim] {
            self.write(place)?;
        }
        if case.third == Third::Present {
            self.write(third)?;
        }
        self.crash(victim, Death::Kill)?;
        if case.is_leader_away {
            self.crash(leader, Death::Kill)?;
        }
        self.put_back(
            victim,
            match case.folder {
                Folder::Lost => Copy {
                    disk: SimFs::new(1),
                    engine: Arc::default(),
                    memory: SimFs::new(2),
                    starts: BTreeSet::new(),
                },
                Folder::OfAnEarlierStart => earlier,
                Folder::OfThisStart => now,
            },
        );
        self.start(victim);
        self.start(third);
        self.pass(Duration::from_secs(5))?;
        Ok(leader)
    }

    pub(super) fn pass(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.simulation.now() + time;
        while self.simulation.now() < until {
            self.step()?;
        }
        Ok(())
    }

    /// Waits until a member has taken a write.
    fn write(&mut self, place: usize) -> Result<(), Violation> {
        let since = self.simulation.now();
        let written = Arc::new(AtomicUsize::new(0));
        let mut is_asked = false;
        while written.load(Ordering::Relaxed) == 0 {
            is_asked = is_asked || self.probe(place, &written);
            self.step()?;
            if self.simulation.now() > since + QUIET {
                return violation(format!("member {place} accepts no write"));
            }
        }
        Ok(())
    }

    /// The folder of a member, as it could be copied now.
    fn copy(&self, place: usize) -> Copy {
        let place = &self.places[place];
        Copy {
            disk: place.disk.fork(1),
            engine: Arc::new(place.engine.duplicate()),
            memory: place.memory.fork(2),
            starts: place.starts.clone(),
        }
    }

    fn put_back(&mut self, place: usize, copy: Copy) {
        let place = &mut self.places[place];
        place.disk = copy.disk;
        place.engine = copy.engine;
        place.memory = copy.memory;
        place.starts = copy.starts;
        place.has_old_folder = true;
    }
}

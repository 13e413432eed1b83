//! A whole cluster in one thread under one seed: three to five members, each on a disk of its own, a network that
//! fails between them, and clients on every member.
//!
//! For some simulated seconds faults happen on top of each other: members lose their power or are
//! killed, one, some or all of them; their disks fail; they pause; the network is cut, slow, lossy. Then everything is
//! healed. Meanwhile, between steps (`checks`):
//!
//! - a term has one leader, and it has all that was committed in earlier terms;
//! - what is applied at an index is the same on all members, and equal entries make equal states;
//! - what is committed and what is applied does not go back;
//! - what a member told another to be on its disk is there when it starts again: votes and entries;
//! - a member stops by itself only if its disk failed, and no task of it panics;
//! - a leader pauses before it tries a member again that it could not reach;
//! - [`Ledger`](crate::ledger::Ledger): each revision is the whole effect of one write, in real-time order; reads that
//!   are linearizable see all that anybody knew when they began, the others never less than their member showed before;
//! - the watcher of each member sees each revision once, whole, and in order, through all lives of the member; so does
//!   one that wanders from member to member;
//! - a lease lives as long as clients were told, and does not come back once a client was told that it is over.
//!
//! In half of the runs the logs are purged, so that a member that was away needs a snapshot.
//!
//! In a third of the runs the cluster is upgraded meanwhile: from its second life on, each member is of the next version,
//! which writes a command that the present one does not know.
//!
//! Then, in half of the runs, a partition stays: while a majority reaches each other, somebody takes writes. And in the
//! end: every member serves and takes a write within some seconds; the cluster has the level of its members; what was
//! acknowledged is there, once; what had no answer happened once or not at all; all members hold the same, and leases that
//! nobody keeps alive are gone.
//!
//! `faults` chooses what goes wrong, `striking` does it, `lives` has the members' processes, `ending` the end.
//! `old_folders` has runs of their own, in which a member loses its data folder or gets an old one back; so has
//! `stale_leader`, and `membership`, in which members are added and removed.
//!
//! A run is a function of its [`Plan`]: [`run`] with an equal plan ends with an equal [`Report`], trace included.
//! `jepsen/tests/simulation/many_nodes.rs` says how it is run.

mod checks;
mod ending;
mod faults;
mod lives;
pub mod membership;
pub mod old_folders;
mod report;
pub mod stale_leader;
mod striking;
mod tenants;
mod watcher;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::Reader;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::SimFs;
use holdfast_state::wal::Log;
use holdfast_store::raft::node::Node;
use parking_lot::Mutex;
use rand::{Rng, RngExt};

use self::checks::{Checks, Seen};
use self::faults::{Death, Fault, Way};
pub use self::report::{Coverage, Plan, Report};
use crate::ledger::Violation;
use crate::sim::network::{Network, Weather};
use crate::sim::{Group, SimInstant, SimRng, Simulation, Step, Trace};
use crate::sim_node::clients::{self, Shared};
use crate::sim_node::machinery::Tasks;
use crate::sim_node::{Boot, ELECTION};

/// Clients of each member.
const CLIENTS: usize = 2;
/// A link breaks after so much silence, as in the server.
const KEEP_ALIVE: Duration = ELECTION;
/// How long faults happen.
const TROUBLE: Duration = Duration::from_secs(6);
/// After that, every member must have taken a write within this time.
const RECOVERY: Duration = Duration::from_secs(5);
/// Then the cluster must be quiet within this time.
const QUIET: Duration = Duration::from_secs(15);
/// A stop hands leadership over first, and then must end.
const STOP: Duration = Duration::from_secs(10);
/// A power cut waits for operations on the disk, but not longer than this.
const CUT_LATEST: Duration = Duration::from_millis(500);

/// Something that happens at a planned time.
#[derive(Clone, Debug)]
enum Event {
    Trouble,
    Start(usize),
    Resume(usize, Group),
    Heal(Vec<Way>),
    Flap {
        ways: Vec<Way>,
        half: Duration,
        is_cut: bool,
        left: u32,
    },
    Calm(Vec<Way>),
    FastDisk(usize),
    PowerCut(usize, Group),
    StopLate(usize, Group),
}

/// One member: what outlives its process, and the process if there is one.
struct Place {
    id: u64,
    role: Role,
    /// The members with which it founds the cluster; `None` if it joins later.
    founders: Option<BTreeSet<u64>>,
    disk: SimFs,
    engine: Arc<MemoryEngine>,
    /// What it remembers of the others.
    memory: SimFs,
    /// The numbers of its folder's starts.
    starts: BTreeSet<u64>,
    /// Why it takes no part any more.
    quarantined: Arc<Mutex<Option<String>>>,
    /// Its folder was replaced: it may break its promises, but that must do no harm.
    has_old_folder: bool,
    /// How far its clock is ahead.
    ahead: Arc<AtomicU64>,
    /// Its workers, which know how slow its disk is.
    tasks: Tasks,
    boots: u64,
    /// The newest level that its version knows.
    newest_level: u32,
    /// The newest revision that it showed.
    shown: Arc<AtomicI64>,
    /// The last revision that its watcher saw.
    watched: Arc<AtomicI64>,
    life: Option<Life>,
}

impl Place {
    fn new(id: u64, founders: Option<BTreeSet<u64>>, rng: &mut SimRng) -> Place {
        Place {
            id,
            role: Role::Member,
            founders,
            disk: SimFs::new(rng.next_u64()),
            engine: Arc::new(MemoryEngine::new()),
            memory: SimFs::new(rng.next_u64()),
            starts: BTreeSet::new(),
            quarantined: Arc::default(),
            has_old_folder: false,
            ahead: Arc::default(),
            tasks: Tasks::default(),
            boots: 0,
            newest_level: holdfast_state::FEATURE_LEVEL,
            shown: Arc::new(AtomicI64::new(1)),
            watched: Arc::new(AtomicI64::new(1)),
            life: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Member,
    /// Its removal was requested, so it may stop by itself.
    Leaving,
    /// It was removed, and is not started again.
    Gone,
}

struct Life {
    group: Group,
    boot: Arc<Mutex<Boot>>,
    inside: Option<(Log, Reader)>,
    node: Option<Node>,
    seen: Seen,
    /// What it must know when it serves: revision and compaction.
    floor: (i64, i64),
    /// The power fails at this operation on the disk.
    cut_at: Option<u64>,
    has_bad_disk: bool,
    is_paused: bool,
    /// Set when a stop has ended.
    stopped: Option<Arc<Mutex<bool>>>,
}

struct World {
    simulation: Simulation,
    rng: SimRng,
    network: Network,
    places: Vec<Place>,
    ids: Vec<u64>,
    shared: Arc<Shared>,
    wanderer: Arc<watcher::Wanderer>,
    leases: Arc<tenants::Leases>,
    checks: Checks,
    coverage: Coverage,
    events: BTreeMap<(SimInstant, u64), Event>,
    next_event: u64,
    /// Makes the values unique that probes write.
    probes: u64,
    next_group: u32,
    clients: Arc<AtomicUsize>,
    /// Acknowledged writes are lost on purpose: only what members notice is still checked.
    is_lossy: bool,
    /// Members purge their logs, so one that is behind may need a snapshot.
    purges_log: bool,
    /// Members start again as the next version.
    is_upgraded: bool,
    /// Whether faults still happen.
    is_troubled: bool,
    /// Longest time between two faults, in milliseconds.
    calm: u64,
    is_told: bool,
}

/// Runs a plan to its end, or to the first broken rule.
pub fn run(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, None);
    world.is_upgraded = plan.seed.is_multiple_of(3);
    world.purges_log = plan.seed.is_multiple_of(2);
    world.run()
}

/// For `time`, nothing fails, but every message between members takes about `delay`: there must be no election.
pub fn run_slow(plan: Plan, delay: Duration, time: Duration) -> Result<Report, Violation> {
    World::new(plan, None).run_slow(delay, time)
}

/// For two seconds a follower refuses all that it is asked: the leader must pause between its tries.
pub fn run_with_refusals(plan: Plan) -> Result<(), Violation> {
    let mut world = World::new(plan, Some(3));
    world.heal()?;
    world.recover()?;
    let follower = (world.leader().unwrap_or(0) + 1) % 3;
    world.crash(follower, Death::Kill)?;
    let (id, never_starts) = (world.ids[follower], Arc::default());
    world.network.up(id, Group(world.next_group), never_starts);
    world.pass(Duration::from_secs(2))
}

/// Whether a member stopped because it has learned that it was removed.
fn is_removal(reason: &str) -> bool {
    reason.contains("was removed from the cluster")
}

fn violation<T>(text: String) -> Result<T, Violation> {
    Err(Violation(text))
}

impl World {
    fn new(plan: Plan, members: Option<u64>) -> World {
        let simulation = Simulation::with_seed(plan.seed);
        let mut rng = simulation.rng();
        let count = match rng.random_range(0..100) {
            0..65 => 3,
            65..75 => 4,
            _ => 5,
        };
        let ids: Vec<u64> = (0..members.unwrap_or(count))
            .map(|nth| 0xa1 + nth)
            .collect();
        let place = |&id: &u64| Place::new(id, Some(ids.iter().copied().collect()), &mut rng);
        let places = ids.iter().map(place).collect();
        World {
            network: Network::new(simulation.rng(), KEEP_ALIVE),
            calm: 1 << rng.random_range(8..12),
            simulation,
            rng,
            places,
            ids,
            shared: Arc::default(),
            wanderer: Arc::new(watcher::Wanderer::new()),
            leases: Arc::default(),
            checks: Checks::default(),
            coverage: Coverage::default(),
            events: BTreeMap::new(),
            next_event: 0,
            probes: 0,
            next_group: 1,
            clients: Arc::default(),
            is_lossy: false,
            purges_log: false,
            is_upgraded: false,
            is_troubled: true,
            is_told: plan.is_told,
        }
    }

    fn run(&mut self) -> Result<Report, Violation> {
        for place in 0..self.places.len() {
            let delay = self.rng.random_range(0..300);
            self.at(Duration::from_millis(delay), Event::Start(place));
        }
        let first = self.rng.random_range(0..3_000);
        self.at(Duration::from_millis(first), Event::Trouble);
        let end = self.simulation.now() + TROUBLE;
        while self.simulation.now() < end {
            self.step()?;
        }
        self.heal()?;
        let mut recovery = self.recover()?;
        if self.rng.random_bool(0.5) {
            self.endure()?;
            recovery = recovery.max(self.recover()?);
        }
        self.end(recovery)
    }

    fn run_slow(&mut self, delay: Duration, time: Duration) -> Result<Report, Violation> {
        self.heal()?;
        let recovery = self.recover()?;
        let micros = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
        for &from in &self.ids {
            for &to in self.ids.iter().filter(|&&to| to != from) {
                let weather = Weather {
                    delay: micros * 9 / 10..micros * 11 / 10,
                    ..Weather::default()
                };
                self.network.set_weather(from, to, weather);
            }
        }
        let (terms, since) = (self.checks.terms(), self.simulation.now());
        while self.simulation.now() < since + time {
            self.step()?;
            if self.checks.terms() != terms {
                return violation(format!(
                    "an election after {:?} of {delay:?} delay, though nothing failed",
                    self.simulation.now() - since
                ));
            }
        }
        self.end(recovery)
    }

    /// Lets everything end, and looks at what is left.
    fn end(&mut self, recovery: Duration) -> Result<Report, Violation> {
        self.rise()?;
        self.quiet()?;
        self.compare()?;
        self.coverage.terms = self.checks.terms();
        self.coverage.snapshots = self.network.snapshots_installed();
        self.coverage.states = self.checks.states();
        self.coverage.leases_kept = self.leases.kept.load(Ordering::Relaxed);
        self.coverage.leases_over = self.leases.over.load(Ordering::Relaxed);
        Ok(Report {
            trace: self.simulation.trace(),
            counts: self.shared.ledger.lock().counts(),
            coverage: self.coverage,
            recovery,
        })
    }

    /// Adds an event to the trace, and prints it if the plan asks for that.
    fn tell(&self, name: &str, value: u64) {
        self.simulation.note(name, value);
        if self.is_told {
            let Trace { steps, elapsed, .. } = self.simulation.trace();
            eprintln!(
                "{:>10.6} {steps:>8} {name} {value:x}",
                elapsed.as_secs_f64()
            );
        }
    }

    fn at(&mut self, delay: Duration, event: Event) {
        self.next_event += 1;
        let key = (self.simulation.now() + delay, self.next_event);
        self.events.insert(key, event);
    }

    /// One step of the world, and what is due after it.
    fn step(&mut self) -> Result<(), Violation> {
        if self.simulation.step() == Step::Quiet {
            // All members are down: go to the next event.
            let Some((&(at, _), _)) = self.events.first_key_value() else {
                return violation("the simulation is stuck: nothing happens any more".to_owned());
            };
            self.simulation.advance(at - self.simulation.now());
        }
        let found = self.shared.violation.lock().take();
        if let Some(violation) = found.filter(|_| !self.is_lossy) {
            return Err(violation);
        }
        if let Some(panicked) = self.simulation.take_panics().into_iter().next() {
            return violation(format!("a task of a member panicked: {}", panicked.message));
        }
        while let Some(entry) = self.events.first_entry()
            && entry.key().0 <= self.simulation.now()
        {
            let event = entry.remove();
            self.happen(event)?;
        }
        let steps = self.simulation.trace().steps;
        if steps.is_multiple_of(8) {
            self.look_after()?;
        }
        if self.is_lossy {
            return Ok(());
        }
        if steps.is_multiple_of(32) {
            self.look()?;
        }
        if steps.is_multiple_of(128) {
            self.observe()?;
        }
        if steps.is_multiple_of(2048) {
            self.look_at_states()?;
        }
        Ok(())
    }

    /// Notes what became of starts, stops and disks.
    fn look_after(&mut self) -> Result<(), Violation> {
        for place in 0..self.places.len() {
            if self.places[place].life.is_some() && !self.takes_part(place) {
                self.crash(place, Death::Kill)?;
            }
            let Place {
                id,
                life: Some(life),
                has_old_folder,
                role,
                ..
            } = &mut self.places[place]
            else {
                continue;
            };
            let (result, inside) = {
                let mut boot = life.boot.lock();
                (boot.result.take(), boot.inside.take())
            };
            if let Some(inside) = inside {
                if !*has_old_folder {
                    checks::look_at_promise(*id, self.network.promise(*id), &inside.0)?;
                }
                life.inside = Some(inside);
            }
            match result {
                Some(Ok(node)) => self.serves(place, node)?,
                Some(Err(error)) if life.has_bad_disk && error.may_be_the_disk() => {
                    self.crash(place, Death::PowerLoss)?;
                    self.start_later(place);
                    continue;
                }
                Some(Err(error)) if *role == Role::Leaving && is_removal(&error.to_string()) => {
                    *role = Role::Gone;
                    continue;
                }
                Some(Err(error)) => {
                    return violation(format!("a member does not start: {error}"));
                }
                None => {}
            }
            self.look_after_end(place)?;
        }
        Ok(())
    }

    /// The rules that hold at every moment.
    fn look(&mut self) -> Result<(), Violation> {
        for Place { id, life, .. } in &mut self.places {
            if let Some(Life {
                inside: Some((log, reader)),
                seen,
                ..
            }) = life
            {
                self.checks.look(*id, (log, reader), seen)?;
            }
        }
        Ok(())
    }

    /// Shows the ledger what became visible anywhere, and looks at leaders.
    fn observe(&mut self) -> Result<(), Violation> {
        let _entered = self.simulation.enter();
        for Place { id, life, .. } in &self.places {
            let Some(Life {
                inside: Some((log, reader)),
                node: Some(node),
                ..
            }) = life
            else {
                continue;
            };
            clients::observe(reader, &self.shared)?;
            let status = node.status();
            if status.is_leader {
                self.checks.look_at_leader(*id, status.term, log)?;
            }
        }
        Ok(())
    }

    fn look_at_states(&mut self) -> Result<(), Violation> {
        for Place { id, life, .. } in &self.places {
            if let Some(Life {
                inside: Some((_, reader)),
                ..
            }) = life
            {
                self.checks.look_at_state(*id, reader)?;
            }
        }
        Ok(())
    }

    /// Whether a member is neither quarantined nor gone.
    fn takes_part(&self, place: usize) -> bool {
        let place = &self.places[place];
        place.role != Role::Gone && place.quarantined.lock().is_none()
    }

    /// The place of the member that leads, if one says so.
    fn leader(&self) -> Option<usize> {
        let _entered = self.simulation.enter();
        let leading = |place: &Place| {
            let node = place.life.as_ref()?.node.as_ref()?;
            let status = node.status();
            status.is_leader.then_some(status.term)
        };
        let terms = self.places.iter().map(leading);
        let newest = terms.enumerate().max_by_key(|(_, term)| *term)?;
        newest.1.map(|_| newest.0)
    }

    fn happen(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Trouble if !self.is_troubled => {}
            Event::Trouble => {
                let leader = self.leader();
                let fault = Fault::draw(&mut self.rng, &self.ids, leader);
                self.strike(fault)?;
                let pause = self.rng.random_range(0..self.calm);
                self.at(Duration::from_millis(pause), Event::Trouble);
            }
            Event::Start(place) => self.start(place),
            Event::Resume(place, group) => self.resume(place, group),
            Event::Heal(ways) => {
                self.tell(&format!("heal {ways:?}"), 0);
                for (from, to) in ways {
                    self.network.heal(from, to);
                }
            }
            Event::Flap {
                ways,
                half,
                is_cut,
                left,
            } => self.flap(ways, half, is_cut, left),
            Event::Calm(ways) => {
                for (from, to) in ways {
                    self.network.set_weather(from, to, Weather::default());
                }
            }
            Event::FastDisk(place) => {
                self.places[place].tasks.slow_down(0, 0);
            }
            Event::PowerCut(place, group) => {
                if self.is_life(place, group) {
                    self.coverage.power_losses += 1;
                    self.crash(place, Death::PowerLoss)?;
                    self.start_later(place);
                }
            }
            Event::StopLate(place, group) => {
                if self.is_life(place, group) {
                    return violation("a member does not finish its stop".to_owned());
                }
            }
        }
        Ok(())
    }

    fn is_life(&self, place: usize, group: Group) -> bool {
        let life = self.places[place].life.as_ref();
        life.is_some_and(|life| life.group == group)
    }
}

/// Counts a client for as long as it lives.
struct Running(Arc<AtomicUsize>);

impl Running {
    fn new(count: &Arc<AtomicUsize>) -> Running {
        count.fetch_add(1, Ordering::Relaxed);
        Running(Arc::clone(count))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

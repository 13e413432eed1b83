//! Deterministic simulation of a cluster: three to five members with their own disks, a faulty network, and clients on
//! every member, all in one thread under one seed.
//!
//! For several simulated seconds, overlapping faults are injected: power losses and kills of any subset of members,
//! disk failures, pauses, partitions, delays and message loss. Then all faults are healed. These invariants are checked
//! between steps:
//!
//! - a term has at most one leader, which has all entries committed in earlier terms;
//! - all members apply the same entry at each index, and the same entries produce the same state;
//! - the commit index and the applied index never decrease;
//! - votes and acknowledged entries survive a restart;
//! - a member only stops itself after a disk failure, and none of its tasks panics;
//! - a leader backs off before it retries an unreachable member;
//! - [`Checker`](crate::checker::Checker): each revision is the complete effect of one write, in real-time order;
//!   linearizable reads see everything observed before their invocation, and serializable reads are monotonic per
//!   member;
//! - each member's watcher receives each revision once, complete and in order, across restarts, and so does a watcher
//!   that roams between members;
//! - a lease does not expire before its acknowledged TTL, and is never reported as alive after it was reported as
//!   expired.
//!
//! Half of the runs purge the logs, so that a lagging member needs a snapshot.
//!
//! A third of the runs include a rolling upgrade: from its second incarnation on, each member runs the next version,
//! which writes a command that the current version does not support.
//!
//! Half of the runs then check liveness under a persistent partition: while a majority is connected, some member
//! accepts writes. At the end, every member must accept a write within seconds, and the cluster must reach its members'
//! feature level. Acknowledged writes must exist exactly once and indeterminate ones at most once, all members must
//! hold the same state, and leases that are not renewed must have expired.
//!
//! `faults` generates the faults, `nemesis` injects them, `lifecycle` manages the members' processes, and `recovery`
//! runs the final phase. The other modules are separate scenarios.
//!
//! A run is a function of its [`Plan`]: equal plans produce equal [`Report`]s, including the trace. The tests are in
//! `jepsen/simulation/tests/multi_node.rs`.

pub(crate) mod data_loss;
pub(crate) mod failover;
mod faults;
mod invariants;
pub(crate) mod latency;
mod leases;
mod lifecycle;
pub(crate) mod liveness;
pub(crate) mod membership;
mod nemesis;
mod recovery;
mod report;
pub(crate) mod stale_leader;
mod watcher;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_state::Reader;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::SimFs;
use holdfast_state::wal::Wal;
use holdfast_store::Store;
use parking_lot::Mutex;
use rand::{Rng, RngExt};

use self::faults::{CrashKind, Fault, Link};
use self::invariants::{Invariants, Observed};
pub(crate) use self::report::{Coverage, Plan, Report};
use crate::checker::Violation;
use crate::node::clients::{self, Shared};
use crate::node::environment::SimExec;
use crate::node::{Boot, ELECTION_TIMEOUT};
use crate::runtime::network::{LinkQuality, Network};
use crate::runtime::{SimInstant, SimRng, Simulation, Step, TaskGroup, Trace};

/// Clients per member.
const CLIENTS: usize = 2;
/// A connection breaks after this much silence, as in the server.
const KEEP_ALIVE: Duration = ELECTION_TIMEOUT;
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(6);
/// After the faults are healed, every member must accept a write within this time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// After the clients stop, the cluster must quiesce within this time.
const QUIESCE_TIMEOUT: Duration = Duration::from_secs(15);
/// A graceful shutdown, including the leadership transfer, must finish within this time.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time that a power loss waits for its disk operation.
const POWER_LOSS_TIMEOUT: Duration = Duration::from_millis(500);

/// A scheduled event.
#[derive(Clone, Debug)]
enum Event {
    InjectFault,
    Start(usize),
    Resume(usize, TaskGroup),
    Heal(Vec<Link>),
    Flap {
        links: Vec<Link>,
        half_period: Duration,
        is_cut: bool,
        remaining_flaps: u32,
    },
    RestoreLinks(Vec<Link>),
    FastDisk(usize),
    PowerLossDuringIo(usize, TaskGroup),
    ShutdownTimeout(usize, TaskGroup),
}

/// The machine of one member: the state that survives restarts, and the process if it is running.
struct Host {
    id: u64,
    role: Role,
    /// The members with which it bootstraps the cluster, or `None` if it joins later.
    initial_members: Option<BTreeSet<u64>>,
    disk: SimFs,
    engine: Arc<MemoryEngine>,
    /// The storage for its record of peer progress.
    peer_progress_disk: SimFs,
    /// The boot IDs recorded in its data directory.
    boot_ids: BTreeSet<u64>,
    /// The reason for its quarantine, if any.
    quarantined: Arc<Mutex<Option<String>>>,
    /// Whether its data directory was replaced. It may then have lost votes and entries, which must do no harm.
    has_stale_data_dir: bool,
    /// The skew of its wall clock, in milliseconds.
    clock_skew_ms: Arc<AtomicU64>,
    /// Runs its workers, with the simulated disk latency.
    tasks: SimExec,
    boots: u64,
    /// The highest feature level that its version supports.
    max_feature_level: u32,
    /// The highest revision that it has served.
    max_served: Arc<AtomicI64>,
    /// The last revision that its watcher received.
    watched: Arc<AtomicI64>,
    incarnation: Option<Incarnation>,
}

impl Host {
    fn new(id: u64, initial_members: Option<BTreeSet<u64>>, rng: &mut SimRng) -> Host {
        Host {
            id,
            role: Role::Member,
            initial_members,
            disk: SimFs::new(rng.next_u64()),
            engine: Arc::new(MemoryEngine::new()),
            peer_progress_disk: SimFs::new(rng.next_u64()),
            boot_ids: BTreeSet::new(),
            quarantined: Arc::default(),
            has_stale_data_dir: false,
            clock_skew_ms: Arc::default(),
            tasks: SimExec::default(),
            boots: 0,
            max_feature_level: holdfast_state::FEATURE_LEVEL,
            max_served: Arc::new(AtomicI64::new(1)),
            watched: Arc::new(AtomicI64::new(1)),
            incarnation: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Member,
    /// Its removal was requested, so it may stop itself.
    Leaving,
    /// It was removed, and is not restarted.
    Removed,
}

struct Incarnation {
    group: TaskGroup,
    boot: Arc<Mutex<Boot>>,
    internals: Option<(Wal, Reader)>,
    node: Option<Store>,
    seen: Observed,
    /// The revision and compact revision that it must have reached when it starts serving.
    min_revisions: (i64, i64),
    /// The power fails at this disk operation.
    cut_at: Option<u64>,
    has_bad_disk: bool,
    is_paused: bool,
    /// Present during a graceful shutdown, and set when that has finished.
    stopped: Option<Arc<Mutex<bool>>>,
}

struct World {
    simulation: Simulation,
    rng: SimRng,
    network: Network,
    hosts: Vec<Host>,
    ids: Vec<u64>,
    shared: Arc<Shared>,
    roaming_watcher: Arc<watcher::RoamingWatcher>,
    leases: Arc<leases::Leases>,
    invariants: Invariants,
    coverage: Coverage,
    events: BTreeMap<(SimInstant, u64), Event>,
    next_event: u64,
    /// A counter that makes the values of probe writes unique.
    probes: u64,
    next_group: u32,
    clients: Arc<AtomicUsize>,
    /// Whether acknowledged writes are lost on purpose. If so, only the members' own detection is checked.
    expects_data_loss: bool,
    /// Whether members purge their logs, so that a lagging member may need a snapshot.
    purges_log: bool,
    /// Whether members restart as the next version.
    is_upgraded: bool,
    /// Whether faults are still being injected.
    faults_enabled: bool,
    /// The maximum time between two faults.
    max_fault_interval_ms: u64,
    verbose: bool,
}

/// Runs a plan to completion, or to the first violation.
pub(crate) fn run(plan: Plan) -> Result<Report, Violation> {
    let mut world = World::new(plan, None);
    world.is_upgraded = plan.seed.is_multiple_of(3);
    world.purges_log = plan.seed.is_multiple_of(2);
    world.run()
}

/// Runs for `time` without faults, with a message delay of about `delay`. There must be no election.
pub(crate) fn run_slow(plan: Plan, delay: Duration, time: Duration) -> Result<Report, Violation> {
    World::new(plan, None).run_slow(delay, time)
}

/// Makes a follower reject all requests for two seconds. The leader must back off between its retries.
pub(crate) fn run_with_rejections(plan: Plan) -> Result<(), Violation> {
    let mut world = World::new(plan, Some(3));
    world.heal()?;
    world.recover()?;
    let follower = (world.leader().unwrap_or(0) + 1) % 3;
    world.crash(follower, CrashKind::Kill)?;
    let (id, never_starts) = (world.ids[follower], Arc::default());
    world
        .network
        .up(id, TaskGroup(world.next_group), never_starts);
    world.run_for(Duration::from_secs(2))
}

/// Returns whether a member stopped because it learned of its removal.
fn is_removal(reason: &str) -> bool {
    reason.contains("was removed from the cluster")
}

fn violation<T>(message: String) -> Result<T, Violation> {
    Err(Violation(message))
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
        let host = |&id: &u64| Host::new(id, Some(ids.iter().copied().collect()), &mut rng);
        let hosts = ids.iter().map(host).collect();
        World {
            network: Network::new(simulation.rng(), KEEP_ALIVE),
            max_fault_interval_ms: 1 << rng.random_range(8..12),
            simulation,
            rng,
            hosts,
            ids,
            shared: Arc::default(),
            roaming_watcher: Arc::new(watcher::RoamingWatcher::new()),
            leases: Arc::default(),
            invariants: Invariants::default(),
            coverage: Coverage::default(),
            events: BTreeMap::new(),
            next_event: 0,
            probes: 0,
            next_group: 1,
            clients: Arc::default(),
            expects_data_loss: false,
            purges_log: false,
            is_upgraded: false,
            faults_enabled: true,
            verbose: plan.verbose,
        }
    }

    fn run(&mut self) -> Result<Report, Violation> {
        for host in 0..self.hosts.len() {
            let delay = self.rng.random_range(0..300);
            self.at(Duration::from_millis(delay), Event::Start(host));
        }
        let first = self.rng.random_range(0..3_000);
        self.at(Duration::from_millis(first), Event::InjectFault);
        let end = self.simulation.now() + FAULT_PHASE;
        while self.simulation.now() < end {
            self.step()?;
        }
        self.heal()?;
        let mut recovery = self.recover()?;
        if self.rng.random_bool(0.5) {
            self.check_liveness_under_partition()?;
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
                let quality = LinkQuality {
                    delay: micros * 9 / 10..micros * 11 / 10,
                    ..LinkQuality::default()
                };
                self.network.set_quality(from, to, quality);
            }
        }
        let (terms, since) = (self.invariants.terms(), self.simulation.now());
        while self.simulation.now() < since + time {
            self.step()?;
            if self.invariants.terms() != terms {
                return violation(format!(
                    "an election after {:?} of {delay:?} delay, though nothing failed",
                    self.simulation.now() - since
                ));
            }
        }
        self.end(recovery)
    }

    /// Quiesces the cluster, checks the final state, and builds the report.
    fn end(&mut self, recovery: Duration) -> Result<Report, Violation> {
        self.wait_for_upgrade()?;
        self.quiesce()?;
        self.compare()?;
        self.coverage.terms = self.invariants.terms();
        self.coverage.snapshots = self.network.snapshots_installed();
        self.coverage.states = self.invariants.states();
        self.coverage.leases_renewed = self.leases.renewed.load(Ordering::Relaxed);
        self.coverage.leases_expired = self.leases.expired.load(Ordering::Relaxed);
        Ok(Report {
            trace: self.simulation.trace(),
            counts: self.shared.checker.lock().counts(),
            coverage: self.coverage,
            recovery,
        })
    }

    /// Adds an event to the trace, and prints it in verbose mode.
    fn trace_event(&self, name: &str, value: u64) {
        self.simulation.note(name, value);
        if self.verbose {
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

    /// Runs one simulation step, and then the events and checks that are due.
    fn step(&mut self) -> Result<(), Violation> {
        if self.simulation.step() == Step::Idle {
            // All members are down, so skip to the next event.
            let Some((&(at, _), _)) = self.events.first_key_value() else {
                return violation(
                    "the simulation is stuck: no task or event is pending".to_owned(),
                );
            };
            self.simulation.advance(at - self.simulation.now());
        }
        let found = self.shared.violation.lock().take();
        if let Some(violation) = found.filter(|_| !self.expects_data_loss) {
            return Err(violation);
        }
        if let Some(panicked) = self.simulation.take_panics().into_iter().next() {
            return violation(format!("a task of a member panicked: {}", panicked.message));
        }
        while let Some(entry) = self.events.first_entry()
            && entry.key().0 <= self.simulation.now()
        {
            let event = entry.remove();
            self.handle_event(event)?;
        }
        let steps = self.simulation.trace().steps;
        if steps.is_multiple_of(8) {
            self.poll_members()?;
        }
        if self.expects_data_loss {
            return Ok(());
        }
        if steps.is_multiple_of(32) {
            self.check_members()?;
        }
        if steps.is_multiple_of(128) {
            self.observe()?;
        }
        if steps.is_multiple_of(2048) {
            self.check_states()?;
        }
        Ok(())
    }

    /// Handles completed starts, shutdowns and disk failures.
    fn poll_members(&mut self) -> Result<(), Violation> {
        for host in 0..self.hosts.len() {
            if self.hosts[host].incarnation.is_some() && !self.is_active(host) {
                self.crash(host, CrashKind::Kill)?;
            }
            let Host {
                id,
                incarnation: Some(incarnation),
                engine,
                has_stale_data_dir,
                role,
                ..
            } = &mut self.hosts[host]
            else {
                continue;
            };
            let (result, internals) = {
                let mut boot = incarnation.boot.lock();
                (boot.result.take(), boot.internals.take())
            };
            if let Some(internals) = internals {
                if !*has_stale_data_dir {
                    let flushed = holdfast_state::engine::meta::durable(&**engine);
                    invariants::check_acknowledged_state(
                        *id,
                        self.network.acknowledged_state(*id),
                        &internals.0,
                        flushed.ok().flatten().map(|meta| meta.applied),
                    )?;
                }
                incarnation.internals = Some(internals);
            }
            match result {
                Some(Ok(node)) => self.on_serving(host, node)?,
                Some(Err(error)) if incarnation.has_bad_disk && error.may_be_disk_fault() => {
                    self.crash(host, CrashKind::PowerLoss)?;
                    self.start_later(host);
                    continue;
                }
                Some(Err(error)) if *role == Role::Leaving && is_removal(&error.to_string()) => {
                    *role = Role::Removed;
                    continue;
                }
                Some(Err(error)) => {
                    return violation(format!("a member failed to start: {error}"));
                }
                None => {}
            }
            self.poll_exit(host)?;
        }
        Ok(())
    }

    /// Checks the safety invariants on every member.
    fn check_members(&mut self) -> Result<(), Violation> {
        for Host {
            id, incarnation, ..
        } in &mut self.hosts
        {
            if let Some(Incarnation {
                internals: Some((wal, reader)),
                seen,
                ..
            }) = incarnation
            {
                self.invariants.check_member(*id, (wal, reader), seen)?;
            }
        }
        Ok(())
    }

    /// Passes newly visible revisions to the checker, and checks leader completeness.
    fn observe(&mut self) -> Result<(), Violation> {
        let _entered = self.simulation.enter();
        for Host {
            id, incarnation, ..
        } in &self.hosts
        {
            let Some(Incarnation {
                internals: Some((wal, reader)),
                node: Some(node),
                ..
            }) = incarnation
            else {
                continue;
            };
            clients::observe(reader, &self.shared)?;
            let status = node.status();
            if status.is_leader {
                self.invariants.check_leader(*id, status.term, wal)?;
            }
        }
        Ok(())
    }

    fn check_states(&mut self) -> Result<(), Violation> {
        for Host {
            id, incarnation, ..
        } in &self.hosts
        {
            if let Some(Incarnation {
                internals: Some((_, reader)),
                ..
            }) = incarnation
            {
                self.invariants.check_state(*id, reader)?;
            }
        }
        Ok(())
    }

    /// Returns whether a member is neither quarantined nor removed.
    fn is_active(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        host.role != Role::Removed && host.quarantined.lock().is_none()
    }

    /// Returns the index of the member that claims leadership in the highest term.
    fn leader(&self) -> Option<usize> {
        let _entered = self.simulation.enter();
        let leading = |host: &Host| {
            let node = host.incarnation.as_ref()?.node.as_ref()?;
            let status = node.status();
            status.is_leader.then_some(status.term)
        };
        let terms = self.hosts.iter().map(leading);
        let newest = terms.enumerate().max_by_key(|(_, term)| *term)?;
        newest.1.map(|_| newest.0)
    }

    fn handle_event(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::InjectFault if !self.faults_enabled => {}
            Event::InjectFault => {
                let leader = self.leader();
                let fault = Fault::random(&mut self.rng, &self.ids, leader);
                self.inject(fault)?;
                let pause = self.rng.random_range(0..self.max_fault_interval_ms);
                self.at(Duration::from_millis(pause), Event::InjectFault);
            }
            Event::Start(host) => self.start(host),
            Event::Resume(host, group) => self.resume(host, group),
            Event::Heal(links) => {
                self.trace_event(&format!("heal {links:?}"), 0);
                for (from, to) in links {
                    self.network.heal(from, to);
                }
            }
            Event::Flap {
                links,
                half_period,
                is_cut,
                remaining_flaps,
            } => self.flap(links, half_period, is_cut, remaining_flaps),
            Event::RestoreLinks(links) => {
                for (from, to) in links {
                    self.network.set_quality(from, to, LinkQuality::default());
                }
            }
            Event::FastDisk(host) => {
                self.hosts[host].tasks.slow_down(0, 0);
                self.hosts[host].tasks.set_sync_ms(0);
            }
            Event::PowerLossDuringIo(host, group) => {
                if self.is_current_incarnation(host, group) {
                    self.coverage.power_losses += 1;
                    self.crash(host, CrashKind::PowerLoss)?;
                    self.start_later(host);
                }
            }
            Event::ShutdownTimeout(host, group) => {
                if self.is_current_incarnation(host, group) {
                    return violation("a graceful shutdown did not finish".to_owned());
                }
            }
        }
        Ok(())
    }

    fn is_current_incarnation(&self, host: usize, group: TaskGroup) -> bool {
        let incarnation = self.hosts[host].incarnation.as_ref();
        incarnation.is_some_and(|incarnation| incarnation.group == group)
    }
}

/// Counts a client as running until it is dropped.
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

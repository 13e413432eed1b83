//! Deterministic simulation of one node (Raft, WAL, apply, watch hub and clients) that crashes at arbitrary steps.
//!
//! On a crash, the WAL's disk loses a random subset of the unsynced data, and the engine reverts to its last flush. The
//! node then restarts on the remaining data. [`Checker`](crate::checker::Checker) checks all responses, across all
//! incarnations, against the history that the node serves after each restart. Additional invariants:
//!
//! - a node without a disk fault starts, and none of its tasks panics;
//! - everything that was visible is durable, and is recovered after a crash;
//! - the state on disk is never ahead of the log on disk;
//! - a node stops itself when a WAL sync fails;
//! - the log of a serving node is bounded: applied entries are flushed, and flushed entries are purged;
//! - an acknowledged compaction is durable.
//!
//! A run is a function of its [`Plan`]: equal plans produce equal [`Report`]s, including the trace.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::SimFs;
use holdfast_state::wal::Wal;
use holdfast_state::{StateEngine, StateMachine, StoreError};
use holdfast_store::Store;
use holdfast_store::simulation::{BootIds, Handshaker, Inbound, PeerProgressStore};
use parking_lot::Mutex;
use rand::{Rng, RngExt};

use crate::checker::{Counts, Violation};
use crate::node::clients::{self, Shared};
pub(crate) use crate::node::environment::Mutant;
use crate::node::environment::{self, SimExec, Syncs, VirtualClock};
use crate::node::{self, Boot, BootError, Settings};
use crate::runtime::network::Network;
use crate::runtime::{SimInstant, SimRng, Simulation, Step, TaskGroup, Trace};

const MEMBER: u64 = 0xa1;
/// Number of concurrent clients.
const CLIENTS: usize = 5;
/// The step limit of an incarnation. It is far more than any startup or shutdown takes.
const MAX_STEPS: u64 = 200_000;

/// One in this many incarnations delays each applied batch by up to this time, as in a write stall of the engine.
const SLOW_APPLY: (u32, Duration) = (2, Duration::from_millis(300));
/// How long the log may exceed its size limit. Flushes and purges are requested every 100 ms, but only for applied
/// entries.
const PURGE_TIMEOUT: Duration = Duration::from_secs(2);
/// An upper bound on the bytes that clients write during a slow apply and the following flush and purge.
const MAX_UNAPPLIED_BYTES: u64 = 16 << 10;
/// How often the size of the log is checked.
const CHECK_INTERVAL_STEPS: u64 = 64;

/// The parameters of a run. Equal plans produce equal runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The seed of all randomness.
    pub(crate) seed: u64,
    /// The number of crashes.
    pub(crate) crashes: u32,
    /// A durability bug to inject into the disk.
    pub(crate) mutant: Option<Mutant>,
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// A digest of the schedule, for comparing runs.
    pub(crate) trace: Trace,
    /// Statistics of the client operations.
    pub(crate) counts: Counts,
    /// The faults and events that the run covered.
    pub(crate) coverage: Coverage,
}

/// Counts the faults and events that a run covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// Crashes of any kind.
    pub(crate) crashes: u64,
    /// Power failures between two steps.
    pub(crate) power_losses: u64,
    /// Power failures in the middle of a worker's step, between two disk operations.
    pub(crate) power_losses_during_io: u64,
    /// Process kills without a power failure.
    pub(crate) kills: u64,
    /// Nodes that stopped because of a failed sync.
    pub(crate) failed_syncs: u64,
    /// Graceful shutdowns.
    pub(crate) stops: u64,
    /// Crashes during startup.
    pub(crate) unfinished_starts: u64,
    /// Starts that truncated a torn WAL tail.
    pub(crate) torn_tails: u64,
    /// Starts that replayed log entries on top of the flushed state.
    pub(crate) replays: u64,
    /// Starts with a purged log.
    pub(crate) purged: u64,
    /// Starts with a compacted state.
    pub(crate) compacted: u64,
    /// Times that the log exceeded its size limit and was then flushed and purged.
    pub(crate) log_purges: u64,
}

impl Coverage {
    /// Adds the counts of two runs.
    #[must_use]
    pub(crate) fn plus(self, other: Coverage) -> Coverage {
        Coverage {
            crashes: self.crashes + other.crashes,
            power_losses: self.power_losses + other.power_losses,
            power_losses_during_io: self.power_losses_during_io + other.power_losses_during_io,
            kills: self.kills + other.kills,
            failed_syncs: self.failed_syncs + other.failed_syncs,
            stops: self.stops + other.stops,
            unfinished_starts: self.unfinished_starts + other.unfinished_starts,
            torn_tails: self.torn_tails + other.torn_tails,
            replays: self.replays + other.replays,
            purged: self.purged + other.purged,
            compacted: self.compacted + other.compacted,
            log_purges: self.log_purges + other.log_purges,
        }
    }
}

/// The fault that ends an incarnation.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The power fails between two steps.
    PowerLoss { steps: u64 },
    /// The power fails after this many disk operations, in the middle of a step.
    PowerLossDuringIo { operations: u64, steps: u64 },
    /// The process is killed. Its writes survive in the page cache.
    Kill { steps: u64 },
    /// A sync fails, and its data may or may not be durable. If a write was waiting for it, the node stops. A
    /// preallocated segment is recreated instead, and the incarnation ends some steps later.
    FailedSync { syncs: u64, steps: u64 },
    /// A graceful shutdown, as on SIGTERM.
    Stop { steps: u64 },
}

impl Fault {
    fn random(rng: &mut SimRng) -> Fault {
        // Roughly log-uniform, from immediately to a few hundred milliseconds.
        let magnitude = rng.random_range(4..14);
        let steps = rng.random_range(0..1_u64 << magnitude);
        let magnitude = rng.random_range(1..8);
        let op_count = rng.random_range(0..1_u64 << magnitude);
        match rng.random_range(0..100) {
            0..35 => Fault::PowerLoss { steps },
            35..75 => Fault::PowerLossDuringIo {
                operations: op_count,
                steps: rng.random_range(0..300),
            },
            75..85 => Fault::Kill { steps },
            85..93 => Fault::FailedSync {
                syncs: op_count,
                steps: rng.random_range(0..20_000),
            },
            _ => Fault::Stop { steps },
        }
    }
}

/// The state of a pending fault.
#[derive(Clone, Copy, Debug)]
struct Armed {
    /// The simulation step at which it was armed.
    steps: u64,
    /// The disk operation at which the power fails.
    cut_at: u64,
    /// The simulation step at which the power failed.
    cut_steps: Option<u64>,
}

/// Checks that the size of the log stays bounded during an incarnation.
struct LogSizeCheck {
    wal: Wal,
    /// The size in bytes that the log may always have.
    limit: u64,
    /// When the log first exceeded the limit.
    since: Option<SimInstant>,
    purges: u64,
}

impl LogSizeCheck {
    fn new(wal: Wal, settings: Settings) -> Self {
        Self {
            wal,
            // The node does not purge below twice the retained size, and some entries are not applied yet.
            limit: settings.flush_log_bytes + 2 * settings.keep_log_bytes + MAX_UNAPPLIED_BYTES,
            since: None,
            purges: 0,
        }
    }

    fn check(&mut self, now: SimInstant) -> Result<(), Violation> {
        let before_first = self.wal.range().start.saturating_sub(1);
        let bytes = self.wal.bytes_since(before_first);
        if bytes <= self.limit {
            self.purges += u64::from(self.since.take().is_some());
            return Ok(());
        }
        let since = *self.since.get_or_insert(now);
        if now.since_epoch() - since.since_epoch() > PURGE_TIMEOUT {
            return Err(Violation(format!(
                "for {PURGE_TIMEOUT:?} the log has had {bytes} bytes instead of {}: it is not flushed and purged any more",
                self.limit
            )));
        }
        Ok(())
    }
}

struct World {
    simulation: Simulation,
    rng: SimRng,
    disk: SimFs,
    engine: Arc<MemoryEngine>,
    mutant: Option<Mutant>,
    syncs: Arc<Syncs>,
    shared: Arc<Shared>,
    coverage: Coverage,
    incarnation: u32,
}

/// Runs a plan to completion, or to the first violation.
pub(crate) fn run(plan: Plan) -> Result<Report, Violation> {
    let simulation = Simulation::with_seed(plan.seed);
    let mut rng = simulation.rng();
    let mut world = World {
        disk: SimFs::new(rng.next_u64()),
        engine: Arc::new(MemoryEngine::new()),
        mutant: plan.mutant,
        syncs: Arc::default(),
        shared: Arc::default(),
        coverage: Coverage::default(),
        incarnation: 0,
        simulation,
        rng,
    };
    for _ in 0..plan.crashes {
        let fault = Fault::random(&mut world.rng);
        let is_early = world.rng.random_ratio(1, 5);
        world.run_incarnation(fault, is_early)?;
    }
    // The last incarnation ends without a fault, so that all invariants can be checked.
    world.run_incarnation(Fault::Stop { steps: 2_000 }, false)?;
    let report = Report {
        trace: world.simulation.trace(),
        counts: world.shared.checker.lock().counts(),
        coverage: world.coverage,
    };
    Ok(report)
}

impl World {
    /// Runs one incarnation of the node: startup, load, fault. An early fault is armed at the start of the process, and
    /// any other when the node starts serving.
    fn run_incarnation(&mut self, fault: Fault, is_early: bool) -> Result<(), Violation> {
        self.incarnation += 1;
        let group = TaskGroup(self.incarnation);
        self.simulation
            .note("incarnation", u64::from(self.incarnation));
        let (boot, settings) = self.boot(group);
        let mut log_size = None;
        let mut armed = is_early.then(|| self.arm(fault));
        let mut node = None;
        let started = self.simulation.trace().steps;
        loop {
            let result = boot.lock().result.take();
            match result {
                Some(Ok(booted)) => {
                    self.after_start(&booted, &boot.lock())?;
                    self.load(group, &booted);
                    log_size = boot
                        .lock()
                        .internals
                        .take()
                        .map(|(wal, _)| LogSizeCheck::new(wal, settings));
                    node = Some(booted);
                    armed = armed.or_else(|| Some(self.arm(fault)));
                }
                // The injected disk fault made the start fail.
                Some(Err(error))
                    if armed
                        .is_some_and(|armed| self.is_expected_failure(&error, fault, armed)) =>
                {
                    break;
                }
                Some(Err(error)) => {
                    return Err(Violation(format!("the node failed to start: {error}")));
                }
                None => {}
            }
            if let Some(armed) = &mut armed
                && self.has_triggered(fault, armed, node.as_ref())
            {
                break;
            }
            if self.simulation.trace().steps > started + MAX_STEPS {
                let message = format!("{fault:?} did not happen; serving: {}", node.is_some());
                return Err(Violation(message));
            }
            if self.simulation.step() == Step::Idle {
                let message = format!("the simulation is idle while waiting for {fault:?}");
                return Err(Violation(message));
            }
            self.check_tasks()?;
            let is_time = self
                .simulation
                .trace()
                .steps
                .is_multiple_of(CHECK_INTERVAL_STEPS);
            if let Some(log_size) = log_size.as_mut().filter(|_| is_time) {
                log_size.check(self.simulation.now())?;
            }
        }
        self.coverage.log_purges += log_size.map_or(0, |log_size| log_size.purges);
        self.end(group, fault, node)
    }

    /// Arms a fault.
    fn arm(&self, fault: Fault) -> Armed {
        let mut armed = Armed {
            steps: self.simulation.trace().steps,
            cut_at: u64::MAX,
            cut_steps: None,
        };
        match fault {
            Fault::PowerLossDuringIo { operations, .. } => {
                self.disk.cut_power_after(operations);
                armed.cut_at = self.disk.operations() + operations;
            }
            Fault::FailedSync { syncs, .. } => self.disk.fail_sync_after(syncs),
            Fault::PowerLoss { .. } | Fault::Kill { .. } | Fault::Stop { .. } => {}
        }
        armed
    }

    /// Returns whether the fault has triggered, which ends the incarnation.
    fn has_triggered(&mut self, fault: Fault, armed: &mut Armed, node: Option<&Store>) -> bool {
        let steps = self.simulation.trace().steps;
        let passed = steps - armed.steps;
        match fault {
            Fault::PowerLoss { steps } | Fault::Kill { steps } => passed >= steps,
            Fault::Stop { steps } => passed >= steps && node.is_some(),
            Fault::PowerLossDuringIo { steps: more, .. } => {
                if self.disk.operations() >= armed.cut_at {
                    armed.cut_steps.get_or_insert(steps);
                }
                armed.cut_steps.is_some_and(|since| steps - since >= more)
            }
            Fault::FailedSync { steps: limit, .. } => {
                let has_stopped = node.is_some_and(|node| node.failure().is_some());
                self.coverage.failed_syncs += u64::from(has_stopped);
                let must_stop = self.syncs.has_failed.load(Ordering::Relaxed);
                has_stopped || (passed >= limit && !must_stop)
            }
        }
    }

    /// Starts a node as a task of the group.
    fn boot(&mut self, group: TaskGroup) -> (Arc<Mutex<Boot>>, Settings) {
        let boot = Arc::new(Mutex::new(Boot::default()));
        self.syncs.has_failed.store(false, Ordering::Relaxed);
        let (log_options, store_options, settings) =
            node::random_options(&mut self.rng, MEMBER, u64::from(self.incarnation));
        let exec = SimExec::default();
        if self.rng.random_ratio(1, SLOW_APPLY.0) {
            let longest = u64::try_from(SLOW_APPLY.1.as_millis()).unwrap_or(u64::MAX);
            exec.slow_down(0, longest);
        }
        let inbound: Arc<Inbound> = Arc::default();
        // A single node performs no handshakes.
        let peer_progress = PeerProgressStore::open(Arc::new(SimFs::new(0)))
            .expect("opening an empty directory succeeds");
        let handshaker = Handshaker::new(
            MEMBER,
            BootIds::default(),
            Arc::new(peer_progress),
            &inbound,
        );
        let handshaker = Arc::new(handshaker);
        let parts = node::Parts {
            member: MEMBER,
            bootstrap_mode: holdfast_store::simulation::BootstrapMode::New([MEMBER].into()),
            disk: environment::disk(self.disk.clone(), self.mutant, &self.syncs),
            engine: Arc::clone(&self.engine),
            log_options,
            store_options,
            max_feature_level: holdfast_state::FEATURE_LEVEL,
            settings,
            transport: Network::new(self.simulation.rng(), Duration::ZERO)
                .transport(MEMBER, Arc::clone(&handshaker)),
            inbound,
            handshaker,
            on_quarantine: Box::new(|_| {}),
            clock: VirtualClock::default(),
            exec,
        };
        let task_boot = Arc::clone(&boot);
        let task = async move {
            let result = node::start(parts, &task_boot).await;
            task_boot.lock().result = Some(result);
        };
        drop(self.simulation.spawn_in(group, task));
        (boot, settings)
    }

    /// Returns whether the injected fault explains a failed start.
    fn is_expected_failure(&self, error: &BootError, fault: Fault, armed: Armed) -> bool {
        let is_faulty = match fault {
            Fault::PowerLossDuringIo { .. } => self.disk.operations() >= armed.cut_at,
            Fault::FailedSync { .. } => true,
            Fault::PowerLoss { .. } | Fault::Kill { .. } | Fault::Stop { .. } => false,
        };
        is_faulty && error.may_be_disk_fault()
    }

    /// Checks that a restarted node is consistent with all earlier responses.
    fn after_start(&mut self, node: &Store, boot: &Boot) -> Result<(), Violation> {
        let _entered = self.simulation.enter();
        let view = node.reader().view();
        self.simulation
            .note("started", view.revision.unsigned_abs());
        if let Some(recovered) = &boot.recovered {
            let last = recovered.last.map_or(0, |id| id.index);
            self.coverage.torn_tails += u64::from(recovered.torn_tail.is_some());
            self.coverage.purged += u64::from(recovered.last_purged.is_some());
            self.coverage.replays += u64::from(boot.flushed < last);
        }
        self.coverage.compacted += u64::from(view.compact_revision > 0);
        // The store reports -1 if it was never compacted.
        let now = view.compact_revision.max(0);
        let compacted = std::mem::replace(&mut *self.shared.compacted.lock(), now);
        if now < compacted {
            return Err(Violation(format!(
                "a compaction at {compacted} was acknowledged, but after a restart the store is compacted at {now}"
            )));
        }
        self.shared.checker.lock().restarted(view.revision)?;
        let oldest = view.compact_revision.max(1);
        clients::observe_after(node.reader(), &self.shared, oldest)?;
        clients::compare(node.reader(), &self.shared, &mut self.rng)
    }

    fn load(&self, group: TaskGroup, node: &Store) {
        for _ in 0..CLIENTS {
            let client = clients::Client {
                node: node.clone(),
                shared: Arc::clone(&self.shared),
                max_served: Arc::default(),
                // Longer than any incarnation, because the run also checks that requests complete.
                timeout: Duration::from_secs(3600),
                pause: 0..=13,
                never_cancels: true,
            };
            let client = client.run();
            drop(self.simulation.spawn_in(group, client));
        }
        let compactor = clients::compactor(
            node.clone(),
            Arc::clone(&self.shared),
            Duration::from_millis(200),
        );
        drop(self.simulation.spawn_in(group, compactor));
        drop(
            self.simulation
                .spawn_in(group, clients::flusher(node.clone())),
        );
        let engine_compactor = clients::engine_compactor(Arc::clone(&self.engine));
        drop(self.simulation.spawn_in(group, engine_compactor));
    }

    fn check_tasks(&self) -> Result<(), Violation> {
        if let Some(violation) = self.shared.violation.lock().take() {
            return Err(violation);
        }
        match self.simulation.take_panics().into_iter().next() {
            Some(panicked) => Err(Violation(format!(
                "a task of the node panicked: {}",
                panicked.message
            ))),
            None => Ok(()),
        }
    }

    /// Ends an incarnation with its fault, after recording what was visible.
    fn end(
        &mut self,
        group: TaskGroup,
        fault: Fault,
        node: Option<Store>,
    ) -> Result<(), Violation> {
        if let Some(node) = &node {
            let _entered = self.simulation.enter();
            clients::observe(node.reader(), &self.shared)?;
        }
        match (fault, node) {
            (Fault::Stop { .. }, Some(node)) => {
                self.stop(group, &node)?;
                self.coverage.stops += 1;
            }
            (_, node) => {
                self.coverage.unfinished_starts += u64::from(node.is_none());
                self.coverage.crashes += 1;
            }
        }
        match fault {
            Fault::PowerLoss { .. } => self.coverage.power_losses += 1,
            Fault::PowerLossDuringIo { .. } => self.coverage.power_losses_during_io += 1,
            Fault::Kill { .. } => self.coverage.kills += 1,
            Fault::FailedSync { .. } | Fault::Stop { .. } => {}
        }
        // Crash the disk first, so that the node's destructors cannot write to it.
        let survivor = match fault {
            Fault::Kill { .. } | Fault::Stop { .. } => Some(self.disk.fork(self.rng.next_u64())),
            _ => None,
        };
        self.disk.crash();
        if let Some(survivor) = survivor {
            self.disk = survivor;
        }
        self.simulation.kill(group);
        self.engine.crash();
        self.shared.checker.lock().check()?;
        self.check_tasks()
    }

    /// Shuts the node down gracefully under load, and checks that nothing is left to replay.
    fn stop(&mut self, group: TaskGroup, node: &Store) -> Result<(), Violation> {
        let stopping = node.clone();
        let is_stopped = Arc::new(Mutex::new(false));
        let stopped = Arc::clone(&is_stopped);
        drop(self.simulation.spawn_in(group, async move {
            stopping.shutdown().await;
            *stopped.lock() = true;
        }));
        let since = self.simulation.trace().steps;
        while !*is_stopped.lock() {
            if self.simulation.step() == Step::Idle
                || self.simulation.trace().steps > since + MAX_STEPS
            {
                return Err(Violation("a graceful shutdown did not finish".to_owned()));
            }
            self.check_tasks()?;
        }
        {
            let _entered = self.simulation.enter();
            clients::observe(node.reader(), &self.shared)?;
        }
        let durable = self
            .simulation
            .block_on(async { node.reader().view().applied });
        let flushed = flushed_index(&self.engine).map_err(|error| Violation(error.to_string()))?;
        if flushed < durable.map_or(0, |id| id.index) {
            return Err(Violation(format!(
                "a graceful shutdown did not flush everything: applied is {durable:?}, flushed is {flushed}"
            )));
        }
        Ok(())
    }
}

/// Returns the applied index of the state on disk.
fn flushed_index(engine: &Arc<MemoryEngine>) -> Result<u64, StoreError> {
    let engine: Arc<dyn StateEngine> = Arc::clone(engine) as _;
    let machine = StateMachine::open(engine, holdfast_state::Options::default())?;
    Ok(machine.durable()?.map_or(0, |name| name.applied.index))
}

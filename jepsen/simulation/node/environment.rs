//! The simulated environment of a node: its workers, its clock, and a disk that can skip syncs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_state::fs::{SimFs, WalFs};
use holdfast_store::simulation::{BackgroundWorker, Clock, WorkerExecutor};
use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::Mutex;
use rand::RngExt;

use crate::runtime::{SimInstant, SimRng, Simulation};

/// Runs each of the node's workers as a task that wakes with a random delay when it has work.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimExec {
    max_log_delay_ms: Arc<AtomicU64>,
    max_apply_delay_ms: Arc<AtomicU64>,
    /// The duration of each sync, in milliseconds.
    sync_ms: Arc<AtomicU64>,
}

/// The duration of the syncs of a stalled disk. They end when that is changed.
pub(crate) const STALLED: u64 = u64::MAX;

impl SimExec {
    /// Sets the maximum extra delay of the WAL writer and of apply, in milliseconds.
    pub(crate) fn slow_down(&self, log: u64, apply: u64) {
        self.max_log_delay_ms.store(log, Ordering::Relaxed);
        self.max_apply_delay_ms.store(apply, Ordering::Relaxed);
    }

    /// Sets the duration of each sync, in milliseconds.
    pub(crate) fn set_sync_ms(&self, sync_ms: u64) {
        self.sync_ms.store(sync_ms, Ordering::Relaxed);
    }
}

impl WorkerExecutor for SimExec {
    fn start(&self, name: &'static str, worker: Box<dyn BackgroundWorker>) {
        let max_delay_ms = match name {
            "wal" => Arc::clone(&self.max_log_delay_ms),
            "apply" => Arc::clone(&self.max_apply_delay_ms),
            _ => Arc::default(),
        };
        drop(Simulation::spawn(run(
            name,
            worker,
            max_delay_ms,
            Arc::clone(&self.sync_ms),
        )));
    }

    /// A task cannot block on another. To stop a node, run the simulation until it is idle.
    fn join(&self) {}
}

async fn run(
    name: &'static str,
    worker: Box<dyn BackgroundWorker>,
    max_delay_ms: Arc<AtomicU64>,
    sync_ms: Arc<AtomicU64>,
) {
    let syncs_per_step = match name {
        "wal" | "flush" => 1,
        "peer-progress" => 3,
        _ => 0,
    };
    let mut rng = Simulation::thread_rng();
    let worker = Arc::new(Mutex::new(worker));
    loop {
        let waiting = Arc::clone(&worker);
        Simulation::until(move || waiting.lock().has_work()).await;
        let delay_ms = rng.random_range(0..=max_delay_ms.load(Ordering::Relaxed));
        Simulation::sleep(latency(name, &mut rng) + Duration::from_millis(delay_ms)).await;
        for _ in 0..syncs_per_step {
            match sync_ms.load(Ordering::Relaxed) {
                0 => {}
                STALLED => {
                    let sync_ms = Arc::clone(&sync_ms);
                    Simulation::until(move || sync_ms.load(Ordering::Relaxed) != STALLED).await;
                }
                sync_ms => Simulation::sleep(Duration::from_millis(sync_ms)).await,
            }
        }
        worker.lock().step();
    }
}

/// Draws the scheduling latency of a worker: usually low, with a long tail.
fn latency(name: &str, rng: &mut SimRng) -> Duration {
    let micros = match (name, rng.random_range(0..100)) {
        ("wal", 0..80) => rng.random_range(20..200),
        ("wal", 80..97) => rng.random_range(200..3_000),
        ("wal", _) => rng.random_range(3_000..40_000),
        (_, 0..95) => rng.random_range(0..20),
        (_, _) => rng.random_range(20..5_000),
    };
    Duration::from_micros(micros)
}

/// The node's view of the virtual clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct VirtualClock {
    /// The skew of the wall clock, in milliseconds.
    pub(crate) clock_skew_ms: Arc<AtomicU64>,
}

impl Clock for VirtualClock {
    fn now(&self) -> Duration {
        SimInstant::now().since_epoch()
    }

    fn wall_ms(&self) -> u64 {
        let now = u64::try_from(SimInstant::now().since_epoch().as_millis()).unwrap_or(u64::MAX);
        now.saturating_add(self.clock_skew_ms.load(Ordering::Relaxed))
    }
}

/// A durability bug in the disk, used to verify that the checks detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// File syncs report success without syncing.
    SyncsNothing,
    /// Every n-th file sync is skipped.
    SkipsSyncs(u64),
}

/// Wraps the WAL's disk to count the syncs that writes wait for, and to skip them according to `mutant`.
pub(crate) fn disk(inner: SimFs, mutant: Option<Mutant>, syncs: &Arc<Syncs>) -> Arc<dyn WalFs> {
    let syncs = Arc::clone(syncs);
    let around = move |sync: &mut dyn FnMut() -> io::Result<()>| {
        let nth = syncs.count.fetch_add(1, Ordering::Relaxed) + 1;
        let is_skipped = match mutant {
            None => false,
            Some(Mutant::SyncsNothing) => true,
            Some(Mutant::SkipsSyncs(every)) => nth.is_multiple_of(every),
        };
        if is_skipped {
            return Ok(());
        }
        let result = sync();
        if result.is_err() {
            syncs.has_failed.store(true, Ordering::Relaxed);
        }
        result
    };
    holdfast_state::fs::observed(Arc::new(inner), Arc::new(around))
}

/// Tracks the syncs that writes wait for. Syncs of preallocated segments are excluded, because a segment is recreated
/// if its sync fails.
#[derive(Debug, Default)]
pub(crate) struct Syncs {
    count: AtomicU64,
    pub(crate) has_failed: AtomicBool,
}

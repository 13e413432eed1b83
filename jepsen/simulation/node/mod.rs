//! A simulated node and its clients, shared by the single-node and multi-node simulations.

pub(crate) mod clients;
pub(crate) mod environment;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::WalFs;
use holdfast_state::wal::{Recovered, Wal, WalError, WalOptions};
use holdfast_state::{Reader, StateEngine, StateMachine, StoreError};
use holdfast_store::internal::metrics::Metrics;
use holdfast_store::internal::raft::node::Node;
use holdfast_store::internal::raft::startup_check::CheckError;
use holdfast_store::internal::raft::{BootstrapMode, NodeOptions, StartError};
use holdfast_store::internal::runtime::Supervisor;
use holdfast_store::internal::transport::handshake::Handshaker;
use holdfast_store::internal::transport::{Inbound, Transport};
use holdfast_store::internal::watch::Hub;
use holdfast_store::internal::{raft, watch};
use parking_lot::Mutex;
use rand::RngExt;

use self::environment::{SimExec, VirtualClock};
use crate::runtime::{SimRng, Simulation};

pub(crate) const CLUSTER: u64 = 0xc1;

/// How long a follower waits for its leader before it campaigns.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(700);

thread_local! {
    /// The simulation never reads the metrics. Creating them for each start would cost a twelfth of the run time.
    static METRICS: Arc<Metrics> = Arc::new(Metrics::new());
}

/// Why a start failed.
#[derive(Debug)]
pub(crate) enum BootError {
    Wal(WalError),
    Store(StoreError),
    Start(StartError),
}

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BootError::Wal(error) => write!(f, "the log: {error}"),
            BootError::Store(error) => write!(f, "the state: {error}"),
            BootError::Start(error) => write!(f, "{error}"),
        }
    }
}

impl BootError {
    /// Returns whether a disk fault can explain the error. A mismatch between state and log is always a bug.
    pub(crate) fn may_be_disk_fault(&self) -> bool {
        !matches!(
            self,
            BootError::Store(_)
                | BootError::Start(StartError::Check(
                    CheckError::AheadOfLog { .. }
                        | CheckError::BehindLog { .. }
                        | CheckError::LogMismatch { .. }
                ))
        )
    }
}

/// The information that a start passes to the test.
#[derive(Default)]
pub(crate) struct Boot {
    pub(crate) recovered: Option<Recovered>,
    /// The applied index of the state on disk.
    pub(crate) flushed: u64,
    /// Handles for inspecting the node before it serves.
    pub(crate) internals: Option<(Wal, Reader)>,
    pub(crate) result: Option<Result<Node, BootError>>,
}

/// Settings that vary between incarnations and belong to neither the log nor the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) boot: u64,
    pub(crate) flush_log_bytes: u64,
    pub(crate) keep_log_bytes: u64,
}

/// The components of a node.
pub(crate) struct Parts {
    pub(crate) member: u64,
    pub(crate) bootstrap_mode: BootstrapMode,
    pub(crate) disk: Arc<dyn WalFs>,
    pub(crate) engine: Arc<MemoryEngine>,
    pub(crate) log_options: WalOptions,
    pub(crate) store_options: holdfast_state::Options,
    /// The highest feature level that its version supports.
    pub(crate) max_feature_level: u32,
    pub(crate) settings: Settings,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) inbound: Arc<Inbound>,
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) on_quarantine: Box<dyn Fn(&str) + Send + Sync>,
    pub(crate) clock: VirtualClock,
    pub(crate) exec: SimExec,
}

/// Draws sizes so small that one incarnation fills segments, reads the log from disk, evicts values from memory,
/// flushes and purges.
pub(crate) fn random_options(
    rng: &mut SimRng,
    member: u64,
    boot: u64,
) -> (WalOptions, holdfast_state::Options, Settings) {
    let size = |rng: &mut SimRng, from: u32, to: u32| 1_u64 << rng.random_range(from..to);
    let log_options = WalOptions {
        segment_bytes: size(rng, 13, 17),
        tail_bytes: 1 << rng.random_range(8..20),
        ..WalOptions::new(CLUSTER, member)
    };
    let store_options = holdfast_state::Options {
        value_budget_bytes: 1 << rng.random_range(4..20),
    };
    let settings = Settings {
        boot,
        flush_log_bytes: size(rng, 12, 18),
        keep_log_bytes: size(rng, 10, 16),
    };
    (log_options, store_options, settings)
}

/// Starts a node as the binary does, in a simulated environment.
pub(crate) async fn start(parts: Parts, boot: &Mutex<Boot>) -> Result<Node, BootError> {
    let engine: Arc<dyn StateEngine> = parts.engine;
    let (wal, wal_worker, recovered) =
        Wal::open(parts.disk, parts.log_options).map_err(BootError::Wal)?;
    let machine = StateMachine::open_with(engine, parts.store_options, parts.max_feature_level)
        .map_err(BootError::Store)?;
    {
        let mut boot = boot.lock();
        boot.flushed = machine.applied().map_or(0, |id| id.index);
        boot.recovered = Some(recovered);
        boot.internals = Some((wal.clone(), machine.reader()));
    }
    let clock = Arc::new(parts.clock);
    let exec = Arc::new(parts.exec);
    let term = Arc::new(AtomicU64::new(0));
    let identity = watch::Identity {
        cluster_id: CLUSTER,
        member_id: parts.member,
        term: Arc::clone(&term),
    };
    let (hub, hub_worker, catch_up) = Hub::new(
        machine.reader(),
        identity,
        watch::Options::default(),
        clock.clone(),
    );
    holdfast_store::internal::runtime::WorkerExecutor::start(&*exec, "hub", Box::new(hub_worker));
    holdfast_store::internal::runtime::WorkerExecutor::start(
        &*exec,
        "catch-up",
        Box::new(catch_up),
    );
    let options = NodeOptions {
        cluster_id: CLUSTER,
        member_id: parts.member,
        boot_count: parts.settings.boot,
        bootstrap_mode: parts.bootstrap_mode,
        transport: parts.transport,
        inbound: parts.inbound,
        handshaker: parts.handshaker,
        on_members: Box::new(|_| {}),
        election_timeout: ELECTION_TIMEOUT,
        heartbeat: Duration::from_millis(100),
        flush_log_bytes: parts.settings.flush_log_bytes,
        keep_log_bytes: parts.settings.keep_log_bytes,
        // Use small batches, so that some crashes hit the GC of compacted revisions.
        gc: holdfast_store::internal::storage::gc::Options {
            batch_limit: 7,
            ..holdfast_store::internal::storage::gc::Options::default()
        },
        auto_compaction: None,
        corruption_check_interval: Some(Duration::from_secs(2)),
        machine,
        wal,
        wal_worker,
        hub,
        term,
        databases: Arc::default(),
        metrics: METRICS.with(Arc::clone),
        write_gate: Arc::default(),
        exec,
        supervisor: Supervisor::new(parts.on_quarantine),
        clock,
    };
    raft::start::<Simulation>(options)
        .await
        .map_err(BootError::Start)
}

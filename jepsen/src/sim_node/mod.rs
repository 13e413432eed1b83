//! A node in a simulated world, with its clients: shared by the simulations of one node and of many.

pub(crate) mod clients;
pub(crate) mod machinery;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::WalFs;
use holdfast_state::wal::{Log, LogError, LogOptions, Recovered};
use holdfast_state::{Machine, Reader, StateEngine, StoreError};
use holdfast_store::metrics::Metrics;
use holdfast_store::raft::node::Node;
use holdfast_store::raft::{Beginning, NodeOptions, StartError};
use holdfast_store::transport::handshake::Greeter;
use holdfast_store::transport::{Inbound, Transport};
use holdfast_store::watch::Hub;
use holdfast_store::{raft, watch};
use parking_lot::Mutex;
use rand::RngExt;

use self::machinery::{Tasks, VirtualClock};
use crate::sim::{SimRng, Simulation};

pub(crate) const CLUSTER: u64 = 0xc1;

/// How long a member waits for its leader before it stands for election.
pub(crate) const ELECTION: Duration = Duration::from_millis(700);

thread_local! {
    /// Nobody reads them here. New ones for each start would take a twelfth of a run.
    static METRICS: Arc<Metrics> = Arc::new(Metrics::new());
}

/// Why a start failed.
#[derive(Debug)]
pub(crate) enum BootError {
    Log(LogError),
    Store(StoreError),
    Start(StartError),
}

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BootError::Log(error) => write!(f, "the log: {error}"),
            BootError::Store(error) => write!(f, "the state: {error}"),
            BootError::Start(error) => write!(f, "{error}"),
        }
    }
}

impl BootError {
    /// Whether a disk that fails may be the reason: state and log that disagree are never excused.
    pub(crate) fn may_be_the_disk(&self) -> bool {
        !matches!(
            self,
            BootError::Store(_)
                | BootError::Start(
                    StartError::AheadOfLog { .. }
                        | StartError::BehindLog { .. }
                        | StartError::OtherLog { .. }
                )
        )
    }
}

/// What a start hands to the test.
#[derive(Default)]
pub(crate) struct Boot {
    pub(crate) recovered: Option<Recovered>,
    /// The newest entry that the state on disk had applied.
    pub(crate) flushed: u64,
    /// To look into the node before it serves.
    pub(crate) inside: Option<(Log, Reader)>,
    pub(crate) result: Option<Result<Node, BootError>>,
}

/// Settings that vary between lives and belong neither to the log nor to the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) boot: u64,
    pub(crate) flush_log_bytes: u64,
    pub(crate) keep_log_bytes: u64,
}

/// What a node is made of.
pub(crate) struct Parts {
    pub(crate) member: u64,
    pub(crate) beginning: Beginning,
    pub(crate) disk: Arc<dyn WalFs>,
    pub(crate) engine: Arc<MemoryEngine>,
    pub(crate) log_options: LogOptions,
    pub(crate) store_options: holdfast_state::Options,
    /// The newest level that its version knows.
    pub(crate) newest_level: u32,
    pub(crate) settings: Settings,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) inbound: Arc<Inbound>,
    pub(crate) greeter: Arc<Greeter>,
    pub(crate) on_quarantine: Box<dyn Fn(&str) + Send + Sync>,
    pub(crate) clock: VirtualClock,
    pub(crate) exec: Tasks,
}

/// Sizes small enough that segments fill, tails are read from disk, values leave memory, and flush and purge happen
/// within a life.
pub(crate) fn sizes(
    rng: &mut SimRng,
    member: u64,
    boot: u64,
) -> (LogOptions, holdfast_state::Options, Settings) {
    let size = |rng: &mut SimRng, from: u32, to: u32| 1_u64 << rng.random_range(from..to);
    let log_options = LogOptions {
        segment_bytes: size(rng, 13, 17),
        tail_bytes: 1 << rng.random_range(8..20),
        ..LogOptions::new(CLUSTER, member)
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

/// Starts a node as the binary does, with everything around it simulated.
pub(crate) async fn start(parts: Parts, boot: &Mutex<Boot>) -> Result<Node, BootError> {
    let engine: Arc<dyn StateEngine> = parts.engine;
    let (log, log_worker, recovered) =
        Log::open(parts.disk, parts.log_options).map_err(BootError::Log)?;
    let machine = Machine::open_with(engine, parts.store_options, parts.newest_level)
        .map_err(BootError::Store)?;
    {
        let mut boot = boot.lock();
        boot.flushed = machine.applied().map_or(0, |id| id.index);
        boot.recovered = Some(recovered);
        boot.inside = Some((log.clone(), machine.reader()));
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
    holdfast_store::runtime::Exec::start(&*exec, "hub", Box::new(hub_worker));
    holdfast_store::runtime::Exec::start(&*exec, "catch-up", Box::new(catch_up));
    let options = NodeOptions {
        cluster_id: CLUSTER,
        member_id: parts.member,
        boot: parts.settings.boot,
        beginning: parts.beginning,
        transport: parts.transport,
        inbound: parts.inbound,
        greeter: parts.greeter,
        on_quarantine: parts.on_quarantine,
        on_members: Box::new(|_| {}),
        election_timeout: ELECTION,
        heartbeat: Duration::from_millis(100),
        flush_log_bytes: parts.settings.flush_log_bytes,
        keep_log_bytes: parts.settings.keep_log_bytes,
        // Small steps, so that some lives end during a sweep.
        sweep: holdfast_store::storage::gc::Options {
            batch_limit: 7,
            ..holdfast_store::storage::gc::Options::default()
        },
        auto_compaction: None,
        compare_every: Some(Duration::from_secs(2)),
        machine,
        log,
        log_worker,
        hub,
        term,
        databases: Arc::default(),
        metrics: METRICS.with(Arc::clone),
        admission: Arc::default(),
        exec,
        clock,
    };
    raft::start::<Simulation>(options)
        .await
        .map_err(BootError::Start)
}

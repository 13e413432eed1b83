//! A simulated node and its clients, shared by the single-node and multi-node simulations.

pub(crate) mod clients;
pub(crate) mod environment;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::fs::WalFs;
use holdfast_state::wal::{Recovered, Wal, WalError, WalOptions};
use holdfast_state::{Reader, StateEngine, StateMachine, StoreError};
use holdfast_store::config::{Config, GcOptions};
use holdfast_store::data_dir::CheckError;
use holdfast_store::metrics::Metrics;
use holdfast_store::simulation::{
    BootstrapMode, Environment, Handshaker, Inbound, Supervisor, Transport,
};
use holdfast_store::start::StartError;
use holdfast_store::{Builder, Store};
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
    pub(crate) result: Option<Result<Store, BootError>>,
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
pub(crate) async fn start(parts: Parts, boot: &Mutex<Boot>) -> Result<Store, BootError> {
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
    let config = Config {
        election_timeout: ELECTION_TIMEOUT,
        // Use small batches, so that some crashes hit the GC of compacted revisions.
        gc: GcOptions {
            batch_limit: 7,
            ..GcOptions::default()
        },
        corruption_check_interval: Some(Duration::from_secs(2)),
        ..Config::default()
    };
    let environment = Environment {
        cluster_id: CLUSTER,
        member_id: parts.member,
        boot_count: parts.settings.boot,
        bootstrap_mode: parts.bootstrap_mode,
        transport: parts.transport,
        inbound: parts.inbound,
        handshaker: parts.handshaker,
        on_members: Box::new(|_| {}),
        flush_log_bytes: parts.settings.flush_log_bytes,
        keep_log_bytes: parts.settings.keep_log_bytes,
        machine,
        wal,
        wal_worker,
        databases: Arc::default(),
        metrics: METRICS.with(Arc::clone),
        write_gate: Arc::default(),
        exec: Arc::new(parts.exec),
        supervisor: Supervisor::new(parts.on_quarantine),
        clock: Arc::new(parts.clock),
    };
    Builder::from(config)
        .simulate::<Simulation>(environment)
        .await
        .map_err(BootError::Start)
}

//! Assembles and starts a Raft node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_state::wal::{Wal, Worker};
use holdfast_state::{LogId, Members, StateMachine, mutant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::{AsyncRuntime, SnapshotPolicy};
use parking_lot::Mutex;

use super::Core;
use super::RaftOf;
use super::apply::ApplyWorker;
use super::core::CoreParts;
use super::corruption_check::CorruptionChecker;
use super::driver::{Driver, Queues, follow_metrics, run_maintenance};
use super::error::StartError;
use super::flush::FlushWorker;
use super::handshake;
use super::inbound::LocalPeer;
use super::lease;
use super::log_storage::LogStorage;
use super::membership;
use super::network::NetworkFactory;
use super::node::{Node, RequestContext};
use super::proposer;
use super::read_index::ReadIndex;
use super::snapshot_receiver::PartialSnapshot;
use super::startup_check;
use super::state_machine::StateMachineAdapter;
use crate::metrics::Metrics;
use crate::runtime::{BackgroundWorker, Clock, Supervisor, WorkerExecutor};
use crate::storage::compactor::Retention;
use crate::storage::databases::Databases;
use crate::storage::gc;
use crate::storage::gc::GcWorker;
use crate::storage::peer_progress::PeerProgressWorker;
use crate::storage::write_gate::WriteGate;
use crate::transport::handshake::Handshaker;
use crate::transport::{Inbound, Transport};
use crate::types::NodeError;
use crate::watch::Hub;

/// How long a request waits for an unknown or unresponsive leader, in election timeouts. This is slightly longer than
/// an election takes.
const LEADER_WAIT_ELECTION_TIMEOUTS: u32 = 2;

/// How a member without data starts. A member with data ignores this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapMode {
    /// Bootstrap a new cluster with these voters. Each of them must be given the same set.
    New(BTreeSet<u64>),
    /// Wait for the leader of an existing cluster, to which this member must have been added.
    Join,
}

/// The components and settings of a node.
pub struct NodeOptions {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The local member ID.
    pub member_id: u64,
    /// How often a node has started on this data directory. Distinguishes the proposals of this run from earlier ones.
    pub boot_count: u64,
    /// How the member starts if it has no data.
    pub bootstrap_mode: BootstrapMode,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// Performs handshakes with peers, and records their progress.
    pub handshaker: Arc<Handshaker>,
    /// Persists the reason why this member may no longer participate in the cluster.
    pub on_quarantine: Box<dyn Fn(&str) + Send + Sync>,
    /// Handles requests from peers once Raft is running.
    pub inbound: Arc<Inbound>,
    /// Called with the member table at startup and after each change.
    pub on_members: Box<dyn Fn(&Members) + Send + Sync>,
    /// The Raft term, shared with the code that writes response headers.
    pub term: Arc<AtomicU64>,
    /// An election starts after 1.0 to 1.2 times this without a leader.
    pub election_timeout: Duration,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The state is flushed once the log has grown by this many bytes, which bounds the replay after a restart.
    pub flush_log_bytes: u64,
    /// How many bytes of flushed log are retained for lagging members.
    pub keep_log_bytes: u64,
    /// The rate limits for garbage collection of compacted revisions.
    pub gc: gc::Options,
    /// The retention of automatic compaction. If `None`, all history is kept.
    pub auto_compaction: Option<Retention>,
    /// The interval between corruption checks. If `None`, they are disabled.
    pub corruption_check_interval: Option<Duration>,
    /// The state machine.
    pub machine: StateMachine,
    /// The Raft log.
    pub wal: Wal,
    /// The WAL's writer.
    pub wal_worker: Worker,
    /// The watch hub, which receives the events.
    pub hub: Hub,
    /// Stages and installs snapshots.
    pub databases: Arc<Databases>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Admits or rejects writes.
    pub write_gate: Arc<WriteGate>,
    /// Runs the background workers.
    pub exec: Arc<dyn WorkerExecutor>,
    /// Receives the failures of all tasks and workers.
    pub supervisor: Supervisor,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

pub(super) struct LogWork(pub(super) Worker);

impl BackgroundWorker for LogWork {
    fn step(&mut self) -> bool {
        self.0.run_once() > 0
    }

    fn wait(&mut self) -> bool {
        self.0.wait()
    }

    fn has_work(&self) -> bool {
        self.0.has_work()
    }

    fn run(self: Box<Self>) {
        self.0.run();
    }
}

/// Starts a node on the current runtime. When this returns, the node is a leader or a follower, has applied everything
/// that was committed before it last stopped, and is ready to serve.
pub async fn start<R: AsyncRuntime>(options: NodeOptions) -> Result<Node, StartError> {
    start_cancellable::<R>(options, &AtomicBool::new(false), &mut None).await
}

/// Spawns a task that must run until the node stops.
pub(super) fn spawn<R: AsyncRuntime>(
    supervisor: &Supervisor,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let supervisor = supervisor.clone();
    drop(R::spawn(async move {
        task.await;
        supervisor.ended(name);
    }));
}

/// Like [`start`], but stops waiting for a leader once `cancelled` is set, and stores in `to_close` what must be closed.
pub(super) async fn start_cancellable<R: AsyncRuntime>(
    options: NodeOptions,
    cancelled: &AtomicBool,
    to_close: &mut Option<Queues>,
) -> Result<Node, StartError> {
    let reconciliation = startup_check::check(&options.machine, &options.wal)?;
    let voted = options.wal.vote().map_or(0, |vote| vote.term);
    if voted > LogId::MAX_VALUE {
        return Err(StartError::InvalidTerm(voted));
    }
    let wal = options.wal.clone();
    let core = Core::new(CoreParts {
        cluster_id: options.cluster_id,
        member_id: options.member_id,
        boot_count: options.boot_count,
        max_feature_level: options.machine.max_feature_level(),
        term: options.term,
        clock: options.clock,
        reader: options.machine.reader(),
        hub: options.hub,
        databases: options.databases,
        metrics: options.metrics,
        write_gate: options.write_gate,
        applied: (
            options.machine.applied(),
            options.machine.membership().clone(),
        ),
        election_timeout: options.election_timeout,
        on_quarantine: options.on_quarantine,
        supervisor: options.supervisor,
    });
    let peer_progress = options.handshaker.peer_progress().clone();
    let (apply, apply_handle) = ApplyWorker::new(options.machine, core.clone());
    let (flush, flush_handle) = FlushWorker::new(core.clone());
    let queues = Queues {
        core: core.clone(),
        apply: apply_handle.clone(),
        flush: flush_handle.clone(),
        peer_progress: peer_progress.clone(),
        wal: wal.clone(),
    };
    *to_close = Some(queues.clone());
    options
        .exec
        .start("wal", Box::new(LogWork(options.wal_worker)));
    reconciliation.execute(&wal).await?;
    options.exec.start("apply", Box::new(apply));
    options.exec.start("flush", Box::new(flush));
    let progress_worker = PeerProgressWorker(peer_progress.clone());
    options
        .exec
        .start("peer-progress", Box::new(progress_worker));
    let gc = GcWorker::new(
        &core.gc,
        &core.reader,
        core.metrics.clone(),
        core.clock.clone(),
        options.gc,
        {
            let core = core.clone();
            Box::new(move |error| core.stop_on_state_error("compaction", error))
        },
    );
    options.exec.start("gc", Box::new(gc));

    let config = config(
        options.cluster_id,
        options.election_timeout,
        options.heartbeat,
    );
    let config = config
        .validate()
        .map_err(|error| StartError::Consensus(error.to_string()))?;
    let raft = RaftOf::<R>::new(
        options.member_id,
        Arc::new(config),
        NetworkFactory {
            transport: options.transport.clone(),
            peer_progress: peer_progress.clone(),
            reader: core.reader.clone(),
            connectivity: core.connectivity.clone(),
        },
        LogStorage::new(wal.clone(), Some(core.clone())),
        StateMachineAdapter::new(core.clone(), apply_handle, flush_handle, Some(wal.clone())),
    )
    .await
    .map_err(|error| StartError::Consensus(error.to_string()))?;

    let read_index = ReadIndex::<R>::new(
        raft.clone(),
        core.clone(),
        wal.clone(),
        options.transport.clone(),
    );
    options.inbound.open(Arc::new(LocalPeer::<R> {
        raft: raft.clone(),
        core: core.clone(),
        wal: wal.clone(),
        read_index: read_index.clone(),
        partial_snapshot: PartialSnapshot::default(),
        handshaker: options.handshaker.clone(),
    }));
    let is_sole_voter = bootstrap(&raft, options.member_id, options.bootstrap_mode).await?;

    let driver = Arc::new(Driver::<R> {
        raft: raft.clone(),
        core: core.clone(),
        queues,
        wal,
        flush_log_bytes: options.flush_log_bytes,
        keep_log_bytes: options.keep_log_bytes,
        leader_timeout: options.election_timeout * LEADER_WAIT_ELECTION_TIMEOUTS,
        on_members: options.on_members,
        transport: options.transport.clone(),
        peer_progress,
        _inbound: options.inbound,
        leader_changes: AtomicU64::new(0),
        leader_lost: Mutex::default(),
        transfer_at: Mutex::default(),
    });
    let supervisor = core.supervisor.clone();
    let (transport, leader_timeout) = (options.transport, driver.leader_timeout);
    spawn::<R>(
        &supervisor,
        "the proposer",
        proposer::run::<R>(
            raft.clone(),
            core.clone(),
            transport.clone(),
            driver.peer_progress.clone(),
            leader_timeout,
        ),
    );
    spawn::<R>(
        &supervisor,
        "the read index task",
        read_index.run(leader_timeout),
    );
    spawn::<R>(
        &supervisor,
        "the handshake task",
        handshake::run::<R>(
            raft.clone(),
            core.clone(),
            transport.clone(),
            options.handshaker,
        ),
    );
    spawn::<R>(
        &supervisor,
        "the keep-alive task",
        lease::run::<R>(core.clone(), transport),
    );
    spawn::<R>(
        &supervisor,
        "the lease expiry task",
        lease::run_expiry::<R>(core.clone()),
    );
    spawn::<R>(
        &supervisor,
        "the membership task",
        membership::run::<R>(
            raft.clone(),
            core.clone(),
            driver.wal.clone(),
            leader_timeout,
        ),
    );
    spawn::<R>(
        &supervisor,
        "the raft metrics task",
        follow_metrics(driver.clone()),
    );
    spawn::<R>(
        &supervisor,
        "the maintenance task",
        run_maintenance(driver.clone()),
    );

    let clock = core.clock.clone();
    let node = Node::new(core, driver.clone());
    wait_until_serving::<R>(&node, &*clock, is_sole_voter, cancelled).await?;
    // A learner must know its role before it serves its first request.
    driver.update_learner_flag(&driver.core.reader.view().members);
    if let Some(interval) = options.corruption_check_interval {
        let checker = CorruptionChecker {
            raft,
            core: driver.core.clone(),
            transport: driver.transport.clone(),
            node: node.clone(),
        };
        spawn::<R>(&supervisor, "the corruption check", checker.run(interval));
    }
    if let Some(retention) = options.auto_compaction {
        spawn::<R>(
            &supervisor,
            "automatic compaction",
            super::auto_compaction::run(node.clone(), retention),
        );
    }
    Ok(node)
}

/// Initializes or joins a cluster if the member has no data. Returns whether this member is the only voter.
async fn bootstrap<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    member_id: u64,
    bootstrap_mode: BootstrapMode,
) -> Result<bool, StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Consensus(error.to_string());
    let is_initialized = raft
        .is_initialized()
        .await
        .map_err(|error| failed(&error))?;
    if !is_initialized {
        let BootstrapMode::New(voters) = bootstrap_mode else {
            return Ok(false);
        };
        let is_sole_voter = voters.iter().eq([&member_id]);
        match raft.initialize(voters).await {
            // Another member initialized first, and has already replicated its log.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => return Err(failed(&error)),
        }
        return Ok(is_sole_voter);
    }
    // A single voter needs no other votes, so it need not wait for an election timeout.
    let is_sole_voter = raft
        .metrics()
        .borrow_watched()
        .membership_config
        .voter_ids()
        .eq([member_id]);
    if is_sole_voter {
        raft.trigger()
            .elect(false)
            .await
            .map_err(|error| failed(&error))?;
    }
    Ok(is_sole_voter)
}

fn config(cluster_id: u64, election: Duration, heartbeat: Duration) -> openraft::Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let election = millis(election);
    openraft::Config {
        cluster_name: format!("{cluster_id:x}"),
        // A follower starts an election after the leader lease plus a random timeout, and the lease equals the maximum
        // timeout. So an election starts after 1.0 to 1.2 times the configured value.
        election_timeout_min: election * 4 / 10,
        election_timeout_max: election * 6 / 10,
        // A response must arrive within one interval, including the round trip and the follower's sync.
        heartbeat_interval: millis(heartbeat).max(election / 4),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 4096,
        // `driver` triggers snapshots by log size. openraft counts entries, which are batches here.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        enable_pre_vote: Some(true),
        // A leader restored in its old term could reuse log IDs that followers already have.
        enable_leader_restore: Some(mutant::is_enabled("leader-restored")),
        // Without this, an old leader in a bridge partition blocks elections forever.
        quorum_loss_probe_interval: (!mutant::is_enabled("quorum-loss-unnoticed"))
            .then_some(election * 2),
        ..openraft::Config::default()
    }
}

/// Waits until a linearizable read succeeds, which requires a leader and an up-to-date state machine. There is no
/// timeout unless this member is the only voter.
async fn wait_until_serving<R: AsyncRuntime>(
    node: &Node,
    clock: &dyn Clock,
    is_sole_voter: bool,
    cancelled: &AtomicBool,
) -> Result<(), StartError> {
    const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
    const WARNING_INTERVAL: Duration = Duration::from_secs(10);
    let until = clock.now() + STARTUP_TIMEOUT;
    let mut next_warning = clock.now() + WARNING_INTERVAL;
    let mut error = NodeError::NoLeader;
    while (!is_sole_voter || clock.now() < until) && !cancelled.load(Ordering::Relaxed) {
        match node
            .read_barrier(&RequestContext::new(STARTUP_TIMEOUT))
            .await
        {
            Ok(()) => return Ok(()),
            Err(NodeError::Stopped) => {
                return Err(node.failure().map_or(
                    StartError::NoLeader(NodeError::Stopped),
                    StartError::Stopped,
                ));
            }
            Err(other) => error = other,
        }
        if clock.now() >= next_warning {
            next_warning = clock.now() + WARNING_INTERVAL;
            tracing::warn!(
                %error,
                "waiting for a leader before clients are served; are the other members up and reachable?"
            );
        }
        R::sleep(Duration::from_millis(2)).await;
    }
    Err(StartError::NoLeader(error))
}

//! Creates the parts of a node, gives each the handles that it needs, and starts them.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::lease::LeaseChange;
use holdfast_state::wal::{Wal, Worker};
use holdfast_state::{CommandResult, LogId, Members, StateEngine, StateMachine};

use super::StartError;
use crate::apply::{self, Applied, ApplyWorker, FlushWorker};
use crate::auth::Sessions;
use crate::config::Config;
use crate::integrity::{CorruptionChecker, Divergence, Handshakes, LocalState, startup_check};
use crate::leadership::{Election, Leadership, Peers, Transfer};
use crate::lease::{KeepAliveQueue, Leases, Lessor};
use crate::membership::{self, Reconciler};
use crate::metrics::Metrics;
use crate::node::peer_service::PeerService;
use crate::node::shutdown::Queues;
use crate::node::{Inner, Readiness, RequestContext, Store, compaction, maintenance};
use crate::proposal::{FeatureLevels, Forwarder, Origin, Proposals, Proposer};
use crate::raft::{
    self, AsyncRuntime, BootstrapMode, LogStorage, NetworkFactory, StateMachineAdapter,
};
use crate::read::{QuorumMonitor, ReadIndex, ReadQueue};
use crate::runtime::{Clock, Phase, Runtime, Supervisor, WorkerExecutor};
use crate::snapshot::{self, LogRetention, SnapshotReceiver};
use crate::storage::databases::Databases;
use crate::storage::gc::{GcHandle, GcWorker};
use crate::storage::log_pins::LogPins;
use crate::storage::peer_progress::PeerProgressWorker;
use crate::storage::write_gate::WriteGate;
use crate::transport::handshake::Handshaker;
use crate::transport::{Inbound, Transport};
use crate::types::NodeError;
use crate::watch::{self, Hub};

/// What a member runs on: its identity, its disk, its network, its threads and its clock.
pub struct Environment {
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
    /// Handles requests from peers once Raft is running.
    pub inbound: Arc<Inbound>,
    /// Called with the member table at startup and after each change.
    pub on_members: Box<dyn Fn(&Members) + Send + Sync>,
    /// The state is flushed once the log has grown by this many bytes, which bounds the replay after a restart.
    pub flush_log_bytes: u64,
    /// How many bytes of flushed log are retained at least.
    pub keep_log_bytes: u64,
    /// The state machine.
    pub machine: StateMachine,
    /// The Raft log.
    pub wal: Wal,
    /// The WAL's writer.
    pub wal_worker: Worker,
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

/// Passes what was applied on to the requests that wait for it.
struct Waiting {
    leases: Arc<Leases>,
    reads: Arc<ReadQueue>,
    proposals: Arc<Proposals>,
}

impl apply::Observer for Waiting {
    fn leases_changed(&self, changes: &[LeaseChange]) {
        self.leases.changed(changes);
    }

    fn applied(&self, last: LogId, results: Vec<CommandResult>) {
        self.reads.set_applied(last.index);
        self.proposals.applied(last.term, results);
    }

    fn snapshot_installed(&self, last: LogId) {
        self.reads.set_applied(last.index);
        self.proposals.snapshot_installed(last.term);
    }
}

/// Starts a node on the current runtime. When this returns, the node is a leader or a follower, has applied everything
/// that was committed before it last stopped, and is ready to serve, unless it may start without a quorum.
///
/// Stops waiting for a leader once `cancelled` is set. Stores in `to_close` what must be closed, also after an error.
pub(super) async fn start<R: AsyncRuntime>(
    config: Config,
    options: Environment,
    cancelled: &AtomicBool,
    to_close: &mut Option<Queues>,
) -> Result<Store, StartError> {
    let Environment {
        cluster_id,
        member_id,
        machine,
        wal,
        transport,
        handshaker,
        databases,
        metrics,
        write_gate,
        exec,
        supervisor,
        clock,
        ..
    } = options;
    let election_timeout = config.election_timeout;
    let (reader, max_feature_level) = (machine.reader(), machine.max_feature_level());
    let reconciliation = startup_check::check(&reader, &wal)?;
    let engine: Arc<dyn StateEngine> = Arc::new(reader.engine_handle());
    let origin = Origin {
        member_id,
        boot_count: options.boot_count,
        max_feature_level,
    };
    let peer_progress = handshaker.peer_progress().clone();
    let runtime = Runtime {
        executor: raft::executor::<R>(),
        clock: clock.clone(),
        supervisor: supervisor.clone(),
    };

    // The queues of requests, and the workers.
    let (applied, reads) = (Arc::<Applied>::default(), Arc::<ReadQueue>::default());
    let (sessions, gc) = (Arc::<Sessions>::default(), GcHandle::default());
    let term = Arc::new(AtomicU64::new(0));
    let identity = watch::Identity {
        cluster_id,
        member_id,
        term: term.clone(),
    };
    let (hub, hub_worker, catch_up) = Hub::new(
        reader.clone(),
        identity,
        hub_options(&config),
        clock.clone(),
    );
    let leadership = Arc::new(Leadership::new(
        member_id,
        election_timeout,
        wal.vote().unwrap_or_default(),
        term,
        runtime.clone(),
    ));
    let proposals = Arc::new(Proposals::new(
        origin,
        leadership.clone(),
        reader.clone(),
        write_gate.clone(),
        clock.clone(),
    ));
    let leases = Arc::new(Leases {
        lessor: Lessor::new(election_timeout),
        keep_alives: KeepAliveQueue::default(),
        leadership: leadership.clone(),
        applied: applied.clone(),
        reader: reader.clone(),
        reads: reads.clone(),
        proposals: proposals.clone(),
        transport: transport.clone(),
        metrics: metrics.clone(),
        runtime: runtime.clone(),
    });
    let outputs = apply::Outputs {
        applied: applied.clone(),
        hub: hub.clone(),
        sessions: sessions.clone(),
        gc: gc.clone(),
        databases: databases.clone(),
        marker: config.marker,
        observer: Box::new(Waiting {
            leases: leases.clone(),
            reads: reads.clone(),
            proposals: proposals.clone(),
        }),
    };
    let (apply_worker, apply) = ApplyWorker::new(machine, member_id, outputs, runtime.clone());
    let (flush_worker, flush) = FlushWorker::new(engine.clone(), supervisor.clone());
    let queues = Queues {
        leadership: leadership.clone(),
        proposals: proposals.clone(),
        reads: reads.clone(),
        leases: leases.clone(),
        gc: gc.clone(),
        space: write_gate.space.clone(),
        apply: apply.clone(),
        flush: flush.clone(),
        peer_progress: peer_progress.clone(),
        wal: wal.clone(),
        hub: hub.clone(),
    };
    *to_close = Some(queues.clone());
    let (failed, failing) = (queues.clone(), supervisor.clone());
    runtime.spawn(async move {
        failing.reached(Phase::Failed).await;
        failed.fail_requests();
    });
    let failing = supervisor.clone();
    hub.on_error(move |reason| failing.fail(reason));
    exec.start("hub", Box::new(hub_worker));
    exec.start("catch-up", Box::new(catch_up));
    exec.start("wal", Box::new(options.wal_worker));
    reconciliation
        .execute(&wal)
        .await
        .map_err(|error| StartError::Raft(error.to_string()))?;
    exec.start("apply", Box::new(apply_worker));
    exec.start("flush", Box::new(flush_worker));
    exec.start(
        "peer-progress",
        Box::new(PeerProgressWorker(peer_progress.clone())),
    );
    let failing = supervisor.clone();
    let on_error = Box::new(move |error: &_| failing.state_failed("compaction", error));
    exec.start(
        "gc",
        Box::new(GcWorker::new(
            &gc,
            &reader,
            metrics.clone(),
            clock.clone(),
            config.gc,
            on_error,
        )),
    );

    // Raft.
    let pins = LogPins::default();
    let network = NetworkFactory {
        transport: transport.clone(),
        peer_progress: peer_progress.clone(),
        observer: leadership.clone(),
        snapshots: Arc::new(snapshot::Sender {
            transport: transport.clone(),
            reader: reader.clone(),
            runtime: runtime.clone(),
        }),
    };
    let log = LogStorage::new(
        wal.clone(),
        applied.clone(),
        supervisor,
        vec![leadership.clone(), proposals.clone()],
    );
    let machine = StateMachineAdapter::new(
        applied.clone(),
        apply,
        flush,
        engine.clone(),
        pins.clone(),
        Some(&log),
    );
    let settings = raft::Options {
        cluster_id,
        member_id,
        max_feature_level,
        election_timeout,
        heartbeat: config.heartbeat_interval,
    };
    let raft = raft::start::<R>(settings, network, log, machine)
        .await
        .map_err(StartError::Raft)?;

    // The requests of other members.
    let peers = Arc::new(Peers::new(
        leadership.clone(),
        raft.clone(),
        reader.clone(),
        transport.clone(),
    ));
    let read_index = Arc::new(ReadIndex {
        reads: reads.clone(),
        leadership: leadership.clone(),
        applied: applied.clone(),
        raft: raft.clone(),
        wal: wal.clone(),
        transport: transport.clone(),
        runtime: runtime.clone(),
        permits: Default::default(),
    });
    let divergence = Arc::new(Divergence::new(
        reader.clone(),
        applied.clone(),
        wal.clone(),
    ));
    let corruption_checker = Arc::new(CorruptionChecker::new(
        leadership.clone(),
        proposals.clone(),
        raft.clone(),
        reader.clone(),
        transport.clone(),
        runtime.clone(),
    ));
    let local_state = Arc::new(LocalState {
        origin,
        handshaker: handshaker.clone(),
        reader: reader.clone(),
        applied: applied.clone(),
        wal: wal.clone(),
        raft: raft.clone(),
        leadership: leadership.clone(),
        write_gate: write_gate.clone(),
        runtime: runtime.clone(),
    });
    let election = Arc::new(Election {
        leadership: leadership.clone(),
        raft: raft.clone(),
        wal: wal.clone(),
        transport: transport.clone(),
        runtime: runtime.clone(),
        probe_interval: config.heartbeat_interval,
        yield_until: Default::default(),
    });
    let service = PeerService {
        snapshots: Arc::new(SnapshotReceiver::new(
            raft.clone(),
            databases,
            divergence.clone(),
            runtime.clone(),
        )),
        raft: raft.clone(),
        election: election.clone(),
        leadership: leadership.clone(),
        peers: peers.clone(),
        proposals: proposals.clone(),
        read_index: read_index.clone(),
        leases: leases.clone(),
        local_state: local_state.clone(),
        divergence: divergence.clone(),
        corruption_checker: corruption_checker.clone(),
        runtime: runtime.clone(),
    };
    options
        .inbound
        .open(Arc::new(Arc::new(service)), local_state);
    let voters = match options.bootstrap_mode {
        BootstrapMode::New(voters) => Some(voters),
        BootstrapMode::Join => None,
    };
    let is_sole_voter = raft.bootstrap(voters).await.map_err(StartError::Raft)?;

    // The tasks.
    let transfer = Transfer::new(
        leadership.clone(),
        raft.clone(),
        reader.clone(),
        wal.clone(),
        transport.clone(),
    );
    let feature_levels = Arc::new(FeatureLevels {
        proposals: proposals.clone(),
        raft: raft.clone(),
        peer_progress: peer_progress.clone(),
    });
    let proposer = Proposer {
        forwarder: Forwarder::new(proposals.clone(), transport.clone(), runtime.clone()),
        proposals: proposals.clone(),
        raft: raft.clone(),
        feature_levels: feature_levels.clone(),
        runtime: runtime.clone(),
    };
    let handshakes = Handshakes {
        handshaker,
        divergence,
        leadership: leadership.clone(),
        peers: peers.clone(),
        feature_levels,
        raft: raft.clone(),
        transport,
        runtime: runtime.clone(),
    };
    let reconciler = Reconciler {
        leadership: leadership.clone(),
        transfer: transfer.clone(),
        raft: raft.clone(),
        reader: reader.clone(),
        wal: wal.clone(),
        max_feature_level,
        runtime: runtime.clone(),
    };
    let members = membership::Watcher {
        reader: reader.clone(),
        applied: applied.clone(),
        leadership: leadership.clone(),
        raft: raft.clone(),
        peer_progress: peer_progress.clone(),
        runtime: runtime.clone(),
        on_change: options.on_members,
        handled_version: None,
        dropped_since: None,
    };
    let retention = LogRetention {
        raft: raft.clone(),
        wal,
        applied: applied.clone(),
        pins,
        member_id,
        write_gate: write_gate.clone(),
        peer_progress,
        positions: Default::default(),
        flush_bytes: options.flush_log_bytes,
        keep_bytes: options.keep_log_bytes,
        requested_flush: 0,
    };
    runtime.spawn_essential("the proposer", proposer.run());
    runtime.spawn_essential("the read index task", read_index.run());
    runtime.spawn_essential("the handshake task", handshakes.run());
    runtime.spawn_essential("the keep-alive task", leases.clone().run_keep_alives());
    runtime.spawn_essential("the lease expiry task", leases.run_expiry());
    runtime.spawn_essential("the membership task", reconciler.run());
    runtime.spawn_essential("the route task", proposals.follow_route());
    runtime.spawn_essential("the probe task", election.clone().run_probes());
    runtime.spawn_essential("the campaign task", election.run_campaigns());
    runtime.spawn(supervise(raft.clone(), runtime.supervisor.clone()));
    let own = Member {
        id: member_id,
        name: config.name.clone(),
        peer_urls: config.initial_advertise_peer_urls.clone(),
        client_urls: config.advertise_client_urls.clone(),
        is_learner: false,
    };
    let node = Store {
        owner: None,
        inner: Arc::new(Inner {
            config,
            own,
            slots: Default::default(),
            cluster_id,
            queues,
            reader,
            engine,
            applied,
            sessions,
            metrics,
            write_gate,
            raft,
            leadership,
            peers,
            transfer: transfer.clone(),
            corruption_checker: corruption_checker.clone(),
            is_cut_off: Default::default(),
            has_caught_up: Default::default(),
            readiness: tokio::sync::watch::Sender::new(Readiness::Starting),
            runtime: runtime.clone(),
            _inbound: options.inbound,
        }),
    };
    runtime.spawn_essential(
        "the maintenance task",
        maintenance::run(node.clone(), transfer, members, retention),
    );

    let serving = pin!(wait_until_serving(&node, is_sole_voter, cancelled));
    let without_quorum = pin!(wait_until_replayed_without_quorum(&node, is_sole_voter));
    match select(serving, without_quorum).await {
        Either::Left((serving, _)) => serving.map(|()| node.set_ready())?,
        Either::Right(_) => drop(node.inner.is_cut_off.send_replace(true)),
    }
    if let Some(interval) = node.config().corruption_check_interval {
        runtime.spawn_essential("the corruption check", corruption_checker.run(interval));
    }
    if let Some(retention) = node.config().auto_compaction {
        runtime.spawn_essential(
            "automatic compaction",
            compaction::run(node.clone(), retention),
        );
    }
    Ok(node.clone())
}

/// Fails the node if Raft stops by itself.
async fn supervise(raft: raft::Raft, supervisor: Supervisor) {
    let reason = raft
        .stopped()
        .await
        .unwrap_or("see the preceding log lines".to_owned());
    if !supervisor.has_reached(Phase::ShuttingDown) {
        supervisor.fail(format!("raft stopped unexpectedly: {reason}"));
    }
}

fn hub_options(config: &Config) -> watch::Options {
    watch::Options {
        ring_bytes: usize::try_from(config.memory.ring).unwrap_or(usize::MAX),
        message_bytes: config.max_request_bytes + 512 * 1024,
        progress_interval: config.watch_progress_interval,
        ..watch::Options::default()
    }
}

/// Starts the task that keeps [`Store::cut_off`] up to date. Call it on the runtime of Raft.
pub(super) fn monitor_quorum(store: &Store) {
    let node = &store.inner;
    let monitor = QuorumMonitor {
        member_id: node.own.id,
        reads: node.queues.reads.clone(),
        applied: node.applied.clone(),
        reader: node.reader.clone(),
        runtime: node.runtime.clone(),
        is_cut_off: node.is_cut_off.clone(),
    };
    let monitor = monitor.run(node.config.election_timeout, node.config.request_timeout);
    node.runtime.spawn_essential("the quorum monitor", monitor);
}

/// Waits until a member that may start without a quorum has replayed its log, and expects none soon.
async fn wait_until_replayed_without_quorum(node: &Store, is_sole_voter: bool) {
    const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);
    if is_sole_voter || !node.config().starts_without_quorum {
        return std::future::pending().await;
    }
    let deadline = node.now() + QUORUM_TIMEOUT;
    let committed = node.status().committed_index;
    // A new member has nothing to serve.
    while committed == 0
        || node.status().applied_index < committed
        || !node.is_isolated() && node.now() < deadline
    {
        node.inner.runtime.sleep(maintenance::TICK_INTERVAL).await;
    }
}

/// Waits until a linearizable read succeeds, which requires a leader and an up-to-date state machine. There is no
/// timeout unless this member is the only voter.
pub(super) async fn wait_until_serving(
    node: &Store,
    is_sole_voter: bool,
    cancelled: &AtomicBool,
) -> Result<(), StartError> {
    const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
    const WARNING_INTERVAL: Duration = Duration::from_secs(10);
    let until = node.now() + STARTUP_TIMEOUT;
    let mut next_warning = node.now() + WARNING_INTERVAL;
    let mut error = NodeError::NoLeader;
    while (!is_sole_voter || node.now() < until) && !cancelled.load(Ordering::Relaxed) {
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
        if node.now() >= next_warning {
            next_warning = node.now() + WARNING_INTERVAL * 6;
            tracing::warn!(
                %error,
                peers = node.describe_missing(),
                "waiting for a leader before clients are served; are the other members up and reachable?"
            );
        }
        node.inner
            .runtime
            .sleep(Duration::from_millis(if node.is_isolated() {
                20
            } else {
                2
            }))
            .await;
    }
    Err(StartError::NoLeader(error))
}

//! Puts a node's consensus together, and starts it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_state::wal::{Wal, Worker};
use holdfast_state::{LogId, Members, StateMachine, mutant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::{AsyncRuntime, SnapshotPolicy};
use parking_lot::Mutex;

use super::apply::ApplyWorker;
use super::core::Parts;
use super::corruption_check::Comparer;
use super::driver::{Driver, follow_metrics, look_after};
use super::error::StartError;
use super::flush::FlushWorker;
use super::inbound::Local;
use super::log_storage::LogStorage;
use super::network::Peers;
use super::node::{Call, Node};
use super::snapshot_receiver::Incoming;
use super::state_machine::StateMachineAdapter;
use super::{Core, RaftOf, agreement, handshake, lease, membership, proposer, read_index};
use crate::metrics::Metrics;
use crate::runtime::{Clock, Exec, Work};
use crate::storage::compactor::Retention;
use crate::storage::databases::Databases;
use crate::storage::gc;
use crate::storage::gc::SweepWorker;
use crate::storage::peer_progress::MemoryWorker;
use crate::storage::write_gate::Admission;
use crate::transport::handshake::Greeter;
use crate::transport::{Inbound, Transport};
use crate::types::CallError;
use crate::watch::Hub;

/// How long a request waits for a leader that is unknown or does not answer, in election timeouts: a little longer than
/// an election takes.
const ELECTIONS_WAITED: u32 = 2;

/// How a member without data begins. A member with data continues where it was.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// By founding a cluster of these voters. Each of them must be given the same set.
    New(BTreeSet<u64>),
    /// By waiting for the leader of an existing cluster, which must know this member.
    Join,
}

/// What a node is made of.
pub struct NodeOptions {
    /// The cluster.
    pub cluster_id: u64,
    /// This member.
    pub member_id: u64,
    /// How often this data folder was started; numbers the proposals of this run.
    pub boot: u64,
    /// How it begins, if it has no data.
    pub beginning: Beginning,
    /// The way to the other members.
    pub transport: Arc<dyn Transport>,
    /// Greets them, and remembers what they have.
    pub greeter: Arc<Greeter>,
    /// Remembers, durably, why this member may not take part any more.
    pub on_quarantine: Box<dyn Fn(&str) + Send + Sync>,
    /// Answers the other members' requests, once consensus runs.
    pub inbound: Arc<Inbound>,
    /// Called with the table of members at the start and after each change.
    pub on_members: Box<dyn Fn(&Members) + Send + Sync>,
    /// The raft term, shared with the code that writes response headers.
    pub term: Arc<AtomicU64>,
    /// An election starts after 1.0 to 1.2 times this without a leader.
    pub election_timeout: Duration,
    /// How often a leader makes itself heard.
    pub heartbeat: Duration,
    /// The state is flushed to disk once the log has grown by this, so that a restart replays little.
    pub flush_log_bytes: u64,
    /// How much flushed log is kept, for members that are away for a while.
    pub keep_log_bytes: u64,
    /// How fast compacted history is removed.
    pub sweep: gc::Options,
    /// How much history automatic compaction keeps; without it, all history is kept.
    pub auto_compaction: Option<Retention>,
    /// How often members compare what they hold; none for never.
    pub compare_every: Option<Duration>,
    /// The state.
    pub machine: StateMachine,
    /// The log.
    pub log: Wal,
    /// Its writer.
    pub log_worker: Worker,
    /// Where events go.
    pub hub: Hub,
    /// Receives and installs the state of another member.
    pub databases: Arc<Databases>,
    /// What is measured.
    pub metrics: Arc<Metrics>,
    /// Which writes are let in.
    pub admission: Arc<Admission>,
    /// How workers are run.
    pub exec: Arc<dyn Exec>,
    /// The time.
    pub clock: Arc<dyn Clock>,
}

pub(super) struct LogWork(pub(super) Worker);

impl Work for LogWork {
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

/// Starts a node on the current runtime. It serves once this returns: it leads or follows, and has applied
/// everything that was committed before it stopped.
pub async fn start<R: AsyncRuntime>(options: NodeOptions) -> Result<Node, StartError> {
    start_cancellable::<R>(options, &AtomicBool::new(false), &mut Cleanup::Nothing).await
}

/// What must be stopped after a failed start.
pub(super) enum Cleanup {
    /// No worker was started.
    Nothing,
    /// The function closes the queues of the workers.
    Workers(Box<dyn FnOnce() + Send>),
    /// The node is complete, but not serving.
    Node(Node),
}

/// Like [`start`], but stops waiting for a leader once `cancelled` is set, and records in `cleanup` what is running.
pub(super) async fn start_cancellable<R: AsyncRuntime>(
    options: NodeOptions,
    cancelled: &AtomicBool,
    cleanup: &mut Cleanup,
) -> Result<Node, StartError> {
    let agreement = agreement::of(&options.machine, &options.log)?;
    let voted = options.log.vote().map_or(0, |vote| vote.term);
    if voted > LogId::MAX_VALUE {
        return Err(StartError::SenselessTerm(voted));
    }
    let log = options.log.clone();
    let core = Core::new(Parts {
        cluster_id: options.cluster_id,
        member_id: options.member_id,
        boot: options.boot,
        newest_level: options.machine.max_feature_level(),
        term: options.term,
        clock: options.clock,
        reader: options.machine.reader(),
        hub: options.hub,
        databases: options.databases,
        metrics: options.metrics,
        admission: options.admission,
        applied: (
            options.machine.applied(),
            options.machine.membership().clone(),
        ),
        election_timeout: options.election_timeout,
        on_quarantine: options.on_quarantine,
    });
    let memory = options.greeter.memory().clone();
    let (apply, jobs) = ApplyWorker::new(options.machine, core.clone());
    let (flush, flushes) = FlushWorker::new(core.clone());
    *cleanup = Cleanup::Workers(Box::new({
        let (core, jobs, flushes, memory, log) = (
            core.clone(),
            jobs.clone(),
            flushes.clone(),
            memory.clone(),
            log.clone(),
        );
        move || {
            core.sweeps.close();
            jobs.close();
            flushes.close();
            memory.close();
            log.close();
        }
    }));
    options
        .exec
        .start("wal", Box::new(LogWork(options.log_worker)));
    agreement.establish(&log).await?;
    options.exec.start("apply", Box::new(apply));
    options.exec.start("flush", Box::new(flush));
    let remembering = MemoryWorker(memory.clone());
    options.exec.start("memory", Box::new(remembering));
    let sweep = SweepWorker::new(
        &core.sweeps,
        &core.reader,
        core.metrics.clone(),
        core.clock.clone(),
        options.sweep,
        {
            let core = core.clone();
            Box::new(move |error| core.stop_for_state("compaction", error))
        },
    );
    options.exec.start("sweep", Box::new(sweep));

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
        Peers {
            transport: options.transport.clone(),
            memory: memory.clone(),
            reader: core.reader.clone(),
            connectivity: core.connectivity.clone(),
        },
        LogStorage::new(log.clone(), Some(core.clone())),
        StateMachineAdapter::new(
            core.clone(),
            jobs.clone(),
            flushes.clone(),
            Some(log.clone()),
        ),
    )
    .await
    .map_err(|error| StartError::Consensus(error.to_string()))?;

    options.inbound.open(Arc::new(Local::<R> {
        raft: raft.clone(),
        core: core.clone(),
        log: log.clone(),
        incoming: Incoming::default(),
        greeter: options.greeter.clone(),
    }));
    let is_alone = begin(&raft, options.member_id, options.beginning).await?;

    let driver = Arc::new(Driver::<R> {
        raft: raft.clone(),
        core: core.clone(),
        jobs,
        flushes,
        log,
        exec: options.exec,
        flush_log_bytes: options.flush_log_bytes,
        keep_log_bytes: options.keep_log_bytes,
        patience: options.election_timeout * ELECTIONS_WAITED,
        on_members: options.on_members,
        transport: options.transport.clone(),
        memory,
        _inbound: options.inbound,
        leader_changes: AtomicU64::new(0),
        leader_lost: Mutex::default(),
        hand_on_at: Mutex::default(),
        stopping: AtomicBool::new(false),
    });
    // Detached: each ends when the node stops.
    let (transport, patience) = (options.transport, driver.patience);
    drop(R::spawn(proposer::run::<R>(
        raft.clone(),
        core.clone(),
        transport.clone(),
        driver.memory.clone(),
        patience,
    )));
    drop(R::spawn(read_index::run::<R>(
        raft.clone(),
        core.clone(),
        transport.clone(),
        patience,
    )));
    drop(R::spawn(handshake::run::<R>(
        raft.clone(),
        core.clone(),
        transport.clone(),
        options.greeter,
    )));
    drop(R::spawn(lease::run::<R>(core.clone(), transport)));
    drop(R::spawn(lease::look_after::<R>(core.clone())));
    drop(R::spawn(membership::run::<R>(raft.clone(), core.clone())));
    drop(R::spawn(follow_metrics(driver.clone())));
    drop(R::spawn(look_after(driver.clone())));

    let clock = core.clock.clone();
    let node = Node::new(core, driver.clone());
    *cleanup = Cleanup::Node(node.clone());
    wait_until_serving::<R>(&node, &*clock, is_alone, cancelled).await?;
    // A learner must know that it is one before it answers its first request.
    driver.note_learner(&driver.core.reader.view().members);
    if let Some(interval) = options.compare_every {
        let comparer = Comparer {
            raft,
            core: driver.core.clone(),
            transport: driver.transport.clone(),
            node: node.clone(),
        };
        drop(R::spawn(comparer.run(interval)));
    }
    if let Some(retention) = options.auto_compaction {
        drop(R::spawn(super::auto_compaction::run(
            node.clone(),
            clock,
            retention,
            |time| R::sleep(time),
        )));
    }
    Ok(node)
}

/// Founds or joins a cluster if there are no data yet, else continues. Returns whether this is the only voter.
async fn begin<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    member_id: u64,
    beginning: Beginning,
) -> Result<bool, StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Consensus(error.to_string());
    let is_initialized = raft
        .is_initialized()
        .await
        .map_err(|error| failed(&error))?;
    if !is_initialized {
        let Beginning::New(voters) = beginning else {
            return Ok(false);
        };
        let is_alone = voters.iter().eq([&member_id]);
        match raft.initialize(voters).await {
            // Another member was faster, and has sent its log already.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => return Err(failed(&error)),
        }
        return Ok(is_alone);
    }
    // A single voter needs no other votes, so it need not wait for an election timeout.
    let is_alone = raft
        .metrics()
        .borrow_watched()
        .membership_config
        .voter_ids()
        .eq([member_id]);
    if is_alone {
        raft.trigger()
            .elect(false)
            .await
            .map_err(|error| failed(&error))?;
    }
    Ok(is_alone)
}

fn config(cluster_id: u64, election: Duration, heartbeat: Duration) -> openraft::Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let election = millis(election);
    openraft::Config {
        cluster_name: format!("{cluster_id:x}"),
        // A follower stands for election after lease + random timeout, and the lease is the maximum: so an
        // election starts after 1.0 to 1.2 times the flag's value.
        election_timeout_min: election * 4 / 10,
        election_timeout_max: election * 6 / 10,
        // An answer must come within one interval, the way there and back and the follower's sync included.
        heartbeat_interval: millis(heartbeat).max(election / 4),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 4096,
        // `driver` decides by log bytes. openraft counts entries, and ours are batches.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        enable_pre_vote: Some(true),
        // A leader restored in its old term could assign log ids again that followers already hold.
        enable_leader_restore: Some(mutant::is_on("leader-restored")),
        // Without it, an old leader in a bridge partition blocks elections for ever.
        quorum_loss_probe_interval: (!mutant::is_on("quorum-loss-unnoticed"))
            .then_some(election * 2),
        ..openraft::Config::default()
    }
}

/// Waits until a linearizable read works: there is a leader, and what was committed is applied. A member that is not
/// alone waits for the others as long as it takes.
async fn wait_until_serving<R: AsyncRuntime>(
    node: &Node,
    clock: &dyn Clock,
    is_alone: bool,
    cancelled: &AtomicBool,
) -> Result<(), StartError> {
    const LIMIT: Duration = Duration::from_secs(60);
    const REMIND: Duration = Duration::from_secs(10);
    let until = clock.now() + LIMIT;
    let mut remind = clock.now() + REMIND;
    let mut error = CallError::NoLeader;
    while (!is_alone || clock.now() < until) && !cancelled.load(Ordering::Relaxed) {
        match node.read_barrier(&Call::new(LIMIT)).await {
            Ok(()) => return Ok(()),
            Err(CallError::Stopped) => {
                let failed = node.failed().now_or_never();
                return Err(
                    failed.map_or(StartError::NoLeader(CallError::Stopped), StartError::Ended)
                );
            }
            Err(other) => error = other,
        }
        if clock.now() >= remind {
            remind = clock.now() + REMIND;
            tracing::warn!(
                %error,
                "waiting for a leader before clients are served; are the other members up and reachable?"
            );
        }
        R::sleep(Duration::from_millis(2)).await;
    }
    Err(StartError::NoLeader(error))
}

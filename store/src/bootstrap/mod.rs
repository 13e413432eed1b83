//! Starts a member from its configuration, and shuts it down.
//!
//! Startup has two phases. [`PreparedMember::open`] binds the peer port and locks the data directory.
//! [`PreparedMember::start`] recovers the state, starts Raft and waits for a leader.

mod cluster;
mod config;
mod error;
mod gauges;
pub mod ids;
pub(crate) mod members;
pub(crate) mod publish;
mod storage;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener::Socket;
use holdfast_net::tls::Tls;
use holdfast_net::url::ListenUrl;
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{StateEngine, StateMachine, StoreError};

use self::cluster::Peers;
pub(crate) use self::cluster::{InitialCluster, bootstrap};
pub use self::config::{Config, MemoryBudget};
pub use self::error::StartError;
use self::storage::MemberStorage;
use crate::integrity::scrub::{self, Scrub};
use crate::metrics::Metrics;
use crate::node::{Node, NodeOptions, RaftThread};
use crate::runtime::rlimit::OpenFiles;
use crate::runtime::{Clock, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor};
use crate::storage::compactor::Retention;
use crate::storage::data_dir::Identity;
use crate::storage::databases::Databases;
use crate::storage::disk_monitor::{self, DiskSpace};
use crate::storage::fsync_latency::FsyncLatency;
use crate::storage::instrumented::{self, Closed, OpenEnginesGuard, TimedEngine};
use crate::storage::quota::Quota;
use crate::storage::write_gate::WriteGate;
use crate::watch;

/// How long shutdown waits for the last reader of the database. All data is on disk by then.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A member whose peer port is bound and whose data directory is locked, but which is not running yet.
pub struct PreparedMember {
    config: Config,
    started_at: Instant,
    files: OpenFiles,
    peer_sockets: Vec<Socket>,
    peer_tls: Option<Arc<Tls>>,
    initial_members: Vec<Member>,
    storage: MemberStorage,
}

impl PreparedMember {
    /// Binds the peer port, then opens or creates the data directory. This blocks.
    pub fn open(config: Config, files: OpenFiles) -> Result<Self, StartError> {
        let started_at = Instant::now();
        // Bind first, so that a port conflict leaves no data directory behind.
        let peer_sockets = bind(&config.listen_peer_urls)?;
        let peer_tls = config
            .peer_tls
            .clone()
            .map(Tls::open)
            .transpose()
            .map_err(StartError::Tls)?;
        let dialer = Dialer::new(peer_tls.clone());
        let mut initial_cluster = None;
        let storage = MemberStorage::open(&config, || {
            let found = if config.is_joining {
                cluster::join(&config, &dialer, true, cluster::JOIN_TIMEOUT)?
            } else {
                bootstrap(&config)?
            };
            let identity = found.identity;
            initial_cluster = Some(found);
            Ok(identity)
        })?;
        // A member that has data may not have applied the member table yet.
        let initial_cluster = initial_cluster.or_else(|| {
            let found = if config.is_joining {
                // The other members may be waiting for this one, so query them only once.
                cluster::join(&config, &dialer, false, Duration::ZERO)
            } else {
                bootstrap(&config)
            };
            found.ok()
        });
        Ok(Self {
            config,
            started_at,
            files,
            peer_sockets,
            peer_tls,
            initial_members: initial_cluster
                .map_or_else(Vec::new, |initial_cluster| initial_cluster.members),
            storage,
        })
    }

    /// Starts the member. This blocks until there is a leader and every committed entry is applied, or until
    /// `cancelled` is set. After an error, no thread of the member is left running.
    pub fn start(self, cancelled: Arc<AtomicBool>) -> Result<RunningMember, StartError> {
        let Self {
            config,
            started_at,
            files,
            peer_sockets,
            peer_tls,
            initial_members,
            storage,
        } = self;
        let member_id = storage.identity.member_id;
        let metrics = Arc::new(Metrics::new());
        metrics.set_member(member_id);
        metrics.quota_bytes.set(config.quota_backend_bytes);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let supervisor = Supervisor::new(storage.quarantine());
        let exec: Arc<dyn WorkerExecutor> = Arc::new(ThreadExecutor::new(supervisor.clone()));
        let write_gate = Arc::new(WriteGate {
            quota: Quota::new(config.quota_backend_bytes),
            reclaim: matches!(config.auto_compaction, Some(Retention::WithinQuota(_)))
                .then(Default::default),
            space: Arc::default(),
            fsync_latency: FsyncLatency::new(config.election_timeout),
        });
        let peers = cluster::peers(
            &config,
            &storage,
            initial_members.clone(),
            (peer_sockets, peer_tls.clone()),
            &metrics,
            files,
        )?;
        let services = Services {
            metrics: metrics.clone(),
            write_gate: write_gate.clone(),
            clock: clock.clone(),
            exec: exec.clone(),
            supervisor: supervisor.clone(),
        };
        let (node, raft_thread, wal, closed) =
            start_node(&config, files, &storage, peers, services, cancelled)?;
        let runtime = raft_thread.runtime().clone();
        let targets = monitor_targets(&config, &storage, &node, write_gate.clone(), &wal);
        let mut member = RunningMember {
            handle: MemberHandle {
                node: node.clone(),
                own: Arc::new(Member {
                    id: member_id,
                    name: config.name.clone(),
                    peer_urls: config.initial_advertise_peer_urls.clone(),
                    client_urls: config.advertise_client_urls.clone(),
                    is_learner: false,
                }),
                config: Arc::new(config),
            },
            peer_tls,
            raft_thread: Some(raft_thread),
            scrub: None,
            _lock: DirectoryLock(Some((closed, storage))),
        };
        // Declared after `member`, so that an early return releases the database before `member` waits for that.
        let (node, wal, metrics) = (node, wal, metrics);
        let monitor = disk_monitor::Monitor::new(write_gate.space.clone(), targets)?;
        exec.start("disk-space", Box::new(monitor));
        let MemberHandle { config, own, .. } = &member.handle;
        gauges::register(&metrics, &node, wal.clone(), config);
        if config.scrub_rate > 0 {
            let (scrub, handle) = Scrub::new(
                node.reader().clone(),
                wal,
                metrics,
                clock,
                config.scrub_rate,
                supervisor,
            );
            exec.start("scrub", Box::new(scrub));
            member.scrub = Some(handle);
        }
        let status = node.status();
        tracing::info!(
            took_ms = millis(started_at),
            applied_index = status.applied_index,
            term = status.term,
            revision = node.reader().view().revision,
            "recovered all committed entries"
        );
        cluster::publish(
            &node,
            initial_members,
            own,
            config.request_timeout,
            &runtime,
        );
        Ok(member)
    }
}

/// A cloneable handle to a running member. The database stays open as long as a handle exists.
#[derive(Clone)]
pub struct MemberHandle {
    /// Proposals, reads and watches.
    pub node: Node,
    /// The member's configuration.
    pub config: Arc<Config>,
    /// The member's own entry in the member list, as configured.
    pub own: Arc<Member>,
}

impl MemberHandle {
    /// Returns the members of the cluster. While the member table is empty, that is only this one.
    pub fn members(&self) -> Vec<Member> {
        let members = self.node.reader().view().members.clone();
        if members.is_empty() {
            return vec![Member::clone(&self.own)];
        }
        members.list()
    }

    /// Returns a directory for temporary files, on the same volume as the data.
    pub fn temp_dir(&self) -> PathBuf {
        if self.config.is_in_memory {
            std::env::temp_dir()
        } else {
            self.config.data_dir.join("member")
        }
    }
}

/// Owns the threads and the data directory of a running member.
///
/// Dropping it stops the threads, waits until the database is closed, and then unlocks the directory.
pub struct RunningMember {
    handle: MemberHandle,
    peer_tls: Option<Arc<Tls>>,
    raft_thread: Option<RaftThread>,
    scrub: Option<scrub::ScrubHandle>,
    /// The last field, so that it is dropped after `handle`.
    _lock: DirectoryLock,
}

impl RunningMember {
    /// Returns the handle for requests.
    pub fn handle(&self) -> &MemberHandle {
        &self.handle
    }

    /// Returns the certificates that are used between peers.
    pub fn peer_tls(&self) -> Option<&Arc<Tls>> {
        self.peer_tls.as_ref()
    }

    /// Starts the task that keeps [`Node::cut_off`] up to date.
    pub fn monitor_quorum(&self) {
        let MemberHandle { node, config, .. } = &self.handle;
        if let Some(thread) = &self.raft_thread {
            let _entered = thread.runtime().enter();
            node.monitor_quorum(config.election_timeout, config.request_timeout);
        }
    }

    /// Transfers leadership, fails pending requests, flushes the state and joins all threads. This blocks.
    pub fn stop(&mut self) {
        let Some(raft_thread) = self.raft_thread.take() else {
            return;
        };
        let node = &self.handle.node;
        if let Some(scrub) = self.scrub.take() {
            scrub.close();
        }
        raft_thread.shutdown();
        // The metrics callbacks hold the node, and the node holds the metrics: break the cycle.
        node.metrics().clear_refreshers();
    }
}

impl Drop for RunningMember {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Keeps the data directory locked until the database is closed.
struct DirectoryLock(Option<(Closed, MemberStorage)>);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let Some((closed, storage)) = self.0.take() else {
            return;
        };
        let (unlocked, wait) = std::sync::mpsc::channel::<()>();
        // The wait happens on its own thread, which keeps the lock if a reader outlives the timeout.
        let spawned = std::thread::Builder::new()
            .name("close".to_owned())
            .spawn(move || {
                let _ = closed.blocking_recv();
                drop(storage);
                drop(unlocked);
            });
        if spawned.is_err()
            || wait.recv_timeout(CLOSE_TIMEOUT) == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
        {
            tracing::warn!("the database was not closed in time");
        }
    }
}

fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Binds the URLs. As in etcd, an address that is listed with both schemes accepts both TLS and plaintext.
pub fn bind(urls: &[ListenUrl]) -> Result<Vec<Socket>, StartError> {
    let mut bound: Vec<(&ListenUrl, Socket)> = Vec::new();
    for url in urls {
        let is_same =
            |other: &ListenUrl| (other.address(), other.path()) == (url.address(), url.path());
        let index = match bound.iter().position(|(other, _)| is_same(other)) {
            Some(index) => index,
            None => {
                let socket = Socket::bind(url.address(), url.path());
                let socket = socket.map_err(|source| StartError::Listen {
                    url: url.to_string(),
                    source,
                })?;
                bound.push((url, socket));
                bound.len() - 1
            }
        };
        bound[index].1.allow_scheme(url.is_secure());
    }
    Ok(bound.into_iter().map(|(_, socket)| socket).collect())
}

/// What a node shares with the rest of the process.
struct Services {
    metrics: Arc<Metrics>,
    write_gate: Arc<WriteGate>,
    clock: Arc<dyn Clock>,
    exec: Arc<dyn WorkerExecutor>,
    supervisor: Supervisor,
}

fn start_node(
    config: &Config,
    files: OpenFiles,
    storage: &MemberStorage,
    peers: Peers,
    services: Services,
    cancelled: Arc<AtomicBool>,
) -> Result<(Node, RaftThread, Wal, Closed), StartError> {
    let Services {
        metrics,
        write_gate,
        clock,
        exec,
        supervisor,
    } = services;
    let (metrics, write_gate) = (&metrics, &write_gate);
    let Identity {
        cluster_id,
        member_id,
    } = storage.identity;
    let memory = &config.memory;
    let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);

    let started = Instant::now();
    let store_error = |source| StartError::Store {
        dir: storage.dir.as_ref().map_or_else(
            || "memory".to_owned(),
            |dir| dir.database().display().to_string(),
        ),
        source,
    };
    let (databases, engine, closed) =
        open_databases(storage, config, files, metrics, &write_gate.space).map_err(store_error)?;
    let options = holdfast_state::Options {
        value_budget_bytes: bytes(memory.values),
    };
    let mut machine = StateMachine::open(engine, options).map_err(store_error)?;
    machine.respond_only_to(member_id, storage.boot);
    let members = machine.reader().view().members.clone();
    if config.listen_peer_urls.is_empty() && members.iter().any(|member| member.id != member_id) {
        return Err(StartError::NoPeerPort);
    }
    tracing::info!(
        took_ms = millis(started),
        keys = machine.reader().view().index.len(),
        applied_index = machine.applied().map_or(0, |id| id.index),
        cluster_level = machine.feature_level(),
        "opened the database"
    );

    let started = Instant::now();
    let dir = instrumented::timed_wal(
        storage.wal.clone(),
        metrics.clone(),
        write_gate.clone(),
        clock.clone(),
    );
    let wal_options = WalOptions {
        segment_bytes: storage.log_bytes,
        tail_bytes: bytes(memory.log_tail),
        ..WalOptions::new(storage.log_cluster_id, member_id)
    };
    let (wal, wal_worker, recovered) = Wal::open(dir, wal_options)?;
    if let Some(dir) = &storage.dir {
        dir.mark_wal_created()?;
    }
    if let Some(cut) = recovered.torn_tail {
        tracing::warn!(
            file = cut.file,
            offset = cut.offset,
            bytes = cut.bytes,
            what = cut.reason,
            "truncated a torn write at the end of the WAL; it was never acknowledged"
        );
    }
    tracing::info!(
        took_ms = millis(started),
        last_index = recovered.last.map_or(0, |id| id.index),
        "opened the raft log"
    );

    let term = Arc::new(AtomicU64::new(0));
    let options = watch::Options {
        ring_bytes: bytes(memory.ring),
        message_bytes: config.max_request_bytes + 512 * 1024,
        progress_interval: config.watch_progress_interval,
        ..watch::Options::default()
    };
    let identity = watch::Identity {
        cluster_id,
        member_id,
        term: term.clone(),
    };
    let (hub, hub_worker, catch_up) =
        watch::Hub::new(machine.reader(), identity, options, clock.clone());
    exec.start("hub", Box::new(hub_worker));
    exec.start("catch-up", Box::new(catch_up));

    let peer_progress = peers.handshaker.peer_progress().clone();
    let options = NodeOptions {
        cluster_id,
        member_id,
        boot_count: storage.boot,
        bootstrap_mode: peers.bootstrap_mode,
        transport: peers.transport,
        inbound: peers.inbound,
        handshaker: peers.handshaker,
        on_members: Box::new(move |members| {
            // Until the table is bootstrapped, the configured initial members apply.
            if !members.is_empty() {
                peer_progress.record_urls(members.iter(), member_id);
                peers.addresses.set(members.list(), members.removed());
            }
        }),
        term,
        election_timeout: config.election_timeout,
        heartbeat: config.heartbeat_interval,
        flush_log_bytes: storage.log_bytes,
        keep_log_bytes: storage.log_bytes,
        gc: config.gc,
        auto_compaction: config.auto_compaction,
        corruption_check_interval: config.corruption_check_interval,
        machine,
        wal: wal.clone(),
        wal_worker,
        hub,
        databases: Arc::new(databases),
        metrics: metrics.clone(),
        write_gate: write_gate.clone(),
        exec,
        supervisor,
        clock,
    };
    let (node, raft_thread) = RaftThread::spawn(options, peers.listen, cancelled)?;
    Ok((node, raft_thread, wal, closed))
}

/// Describes what the disk monitor checks: free space and the size of the database.
fn monitor_targets(
    config: &Config,
    storage: &MemberStorage,
    node: &Node,
    write_gate: Arc<WriteGate>,
    wal: &Wal,
) -> disk_monitor::MonitorTargets {
    let engine = node.engine().clone();
    let dirs = storage.dir.as_ref();
    disk_monitor::MonitorTargets {
        dirs: dirs.map(|dir| (dir.member().to_owned(), dir.wal().to_owned())),
        wal: wal.clone(),
        requirements: disk_monitor::SpaceRequirements {
            segment: storage.log_bytes,
            memtables: config.memory.memtables,
        },
        on_poll: Box::new(move || write_gate.quota.refresh(&*engine)),
    }
}

/// Returns the node's databases, the current engine, and a receiver that resolves when all engines are closed.
fn open_databases(
    storage: &MemberStorage,
    config: &Config,
    files: OpenFiles,
    metrics: &Arc<Metrics>,
    space: &Arc<DiskSpace>,
) -> Result<(Databases, Arc<dyn StateEngine>, Closed), StoreError> {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    // All members apply the same writes, so equal memtables would be flushed at the same time, and every quorum would
    // wait for a busy disk. Each member therefore uses up to a quarter less.
    let memtables = config.memory.memtables;
    let memtables = memtables - memtables / 4 / 256 * (storage.identity.member_id % 256);
    let options = RocksOptions {
        memtable_bytes: usize::try_from(memtables).unwrap_or(usize::MAX),
        block_cache_bytes: usize::try_from(config.memory.block_cache).unwrap_or(usize::MAX),
        open_files: files.database,
        ..RocksOptions::default()
    };
    let (metrics, space) = (metrics.clone(), space.clone());
    let (any, closed) = OpenEnginesGuard::new();
    let Some(data_dir) = &storage.dir else {
        let (engine, _) = TimedEngine::new(MemoryEngine::new(), metrics, space, any);
        let engine: Arc<dyn StateEngine> = Arc::new(engine);
        return Ok((Databases::default(), engine, closed));
    };
    let open = move |dir: &Path| {
        let engine = RocksEngine::open(dir, &options)?;
        let (engine, closed) =
            TimedEngine::new(engine, metrics.clone(), space.clone(), any.clone());
        Ok((Arc::new(engine) as Arc<dyn StateEngine>, closed))
    };
    let (databases, engine) = Databases::open(
        data_dir.db_dirs().clone(),
        data_dir.database(),
        // With less free space, writes would be rejected.
        2 * (storage.log_bytes + config.memory.memtables),
        Box::new(open),
    )?;
    Ok((databases, engine, closed))
}

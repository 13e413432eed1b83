//! Starts a member from its configuration, and owns its threads and its data directory.
//!
//! - `builder`: the entry point. `storage`, `peers`: the disk and the network of a real member.
//! - `thread`: the thread of Raft. `assemble`: creates and connects the parts.
//! - `publish`: enters the member into the member table. `gauges`: its metrics.

mod assemble;
mod builder;
mod error;
mod gauges;
mod peers;
mod publish;
mod storage;
mod thread;

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener::Socket;
use holdfast_net::rlimit::{self, OpenFiles};
use holdfast_net::tls::Tls;
use holdfast_net::url::ListenUrl;
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::wal::{Wal, WalOptions};
use holdfast_state::{StateEngine, StateMachine, StoreError};
use parking_lot::Mutex;

pub use self::assemble::Environment;
pub use self::builder::Builder;
pub use self::error::StartError;
use self::peers::Peers;
use self::storage::MemberStorage;
use self::thread::RaftThread;
use super::{Inner, Store};
use crate::config::Config;
use crate::integrity::scrub::{self, Scrub};
use crate::membership::bootstrap;
use crate::metrics::Metrics;
use crate::runtime::{Clock, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor, supervised};
use crate::storage::compactor::Retention;
use crate::storage::data_dir::Identity;
use crate::storage::databases::Databases;
use crate::storage::disk_monitor::{self, DiskSpace};
use crate::storage::instrumented::{self, Closed, OpenEnginesGuard, TimedEngine};
use crate::storage::quota::Quota;
use crate::storage::write_gate::WriteGate;

/// How long shutdown waits for the last reader of the database. All data is on disk by then.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Shutdown gives up on a disk that has made no progress for this many request timeouts.
const SHUTDOWN_REQUEST_TIMEOUTS: u32 = 4;

/// The delay before publishing is retried.
const PUBLISH_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A member whose peer port is bound and whose data directory is locked, but which is not running yet.
/// [`Builder::open`] creates one.
pub struct Opened {
    config: Config,
    started_at: Instant,
    files: OpenFiles,
    peer_sockets: Vec<Socket>,
    peer_tls: Option<Arc<Tls>>,
    initial_members: Vec<Member>,
    storage: MemberStorage,
}

impl Opened {
    /// Binds the peer port, then opens or creates the data directory. This blocks.
    fn open(config: Config, join_timeout: Duration) -> Result<Self, StartError> {
        let files = rlimit::open_files()?;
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
                peers::join(&config, &dialer, true, join_timeout)?
            } else {
                bootstrap(&config).map_err(StartError::Config)?
            };
            let identity = found.identity;
            initial_cluster = Some(found);
            Ok(identity)
        })?;
        // A member that has data may not have applied the member table yet.
        let initial_cluster = initial_cluster.or_else(|| {
            let found = if config.is_joining {
                // The other members may be waiting for this one, so query them only once.
                peers::join(&config, &dialer, false, Duration::ZERO)
            } else {
                bootstrap(&config).map_err(StartError::Config)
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

    /// Returns the certificates that are used between peers.
    pub fn peer_tls(&self) -> Option<&Arc<Tls>> {
        self.peer_tls.as_ref()
    }

    /// Starts the member. This blocks until there is a leader and every committed entry is applied, unless
    /// [`Config::starts_without_quorum`] is set. After an error, no
    /// thread of the member is left running.
    pub fn start(self) -> Result<Store, StartError> {
        self.start_unless(Arc::default())
    }

    fn start_unless(self, cancelled: Arc<AtomicBool>) -> Result<Store, StartError> {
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
        let supervisor = Supervisor::new(storage.quarantine());
        let write_gate = Arc::new(WriteGate {
            quota: Quota::new(config.quota_backend_bytes),
            reclaim: matches!(config.auto_compaction, Some(Retention::WithinQuota(_)))
                .then(Default::default),
            space: Arc::default(),
        });
        let peers = peers::peers(
            &config,
            &storage,
            initial_members.clone(),
            (peer_sockets, peer_tls),
            &metrics,
            files,
        )?;
        let services = Services {
            metrics,
            write_gate: write_gate.clone(),
            clock: Arc::new(SystemClock::default()),
            exec: Arc::new(ThreadExecutor::new(supervisor.clone())),
            supervisor,
        };
        let started = start_node(&config, files, &storage, peers, &services, cancelled);
        let (node, raft_thread, wal, closed) = started.inspect_err(|_| services.exec.join())?;
        let runtime = raft_thread.runtime().clone();
        let targets = monitor_targets(&config, &storage, &node, write_gate.clone(), &wal);
        let mut owner = Owner {
            node: Arc::downgrade(&node.inner),
            raft_thread: Mutex::new(Some(raft_thread)),
            scrub: None,
            lock: Arc::new(DirectoryLock(Mutex::new(Some((closed, storage))))),
        };
        // Declared after `owner`, so that an early return releases the database before `owner` waits for that.
        let (node, wal, services) = (node, wal, services);
        let monitor = disk_monitor::Monitor::new(write_gate.space.clone(), targets)?;
        services.exec.start("disk-space", Box::new(monitor));
        gauges::register(&services.metrics, &node, wal.clone(), &config);
        if config.scrub_rate > 0 {
            let (scrub, handle) = Scrub::new(
                node.reader().clone(),
                wal,
                services.metrics,
                services.clock,
                config.scrub_rate,
                services.supervisor,
            );
            services.exec.start("scrub", Box::new(scrub));
            owner.scrub = Some(handle);
        }
        let (ready, wait) = mpsc::channel::<()>();
        let is_starting = node.is_starting();
        let becoming_ready = become_ready(node.clone(), initial_members, started_at, ready);
        runtime.spawn(supervised(becoming_ready));
        if !is_starting {
            // This ends when the sender is dropped.
            let _ = wait.recv();
        }
        Ok(Store {
            owner: Some(Arc::new(owner)),
            ..node
        })
    }
}

/// Waits for a quorum if the member has started without one, and publishes the member. Drops `ready` after the first
/// attempt at that, so that the first clients see the entry.
async fn become_ready(
    node: Store,
    initial_members: Vec<Member>,
    started_at: Instant,
    ready: mpsc::Sender<()>,
) {
    if node.is_starting()
        && assemble::wait_until_serving(&node, false, &AtomicBool::new(false))
            .await
            .is_err()
    {
        return;
    }
    let status = node.status();
    tracing::info!(
        took_ms = millis(started_at),
        applied_index = status.applied_index,
        term = status.term,
        revision = node.reader().view().revision,
        "recovered all committed entries"
    );
    let initial_members = publish::initial_members(&node, initial_members);
    let mut is_published = publish::attempt(&node, &initial_members).await;
    node.inner.is_cut_off.send_replace(false);
    node.set_ready();
    assemble::monitor_quorum(&node);
    drop(ready);
    while !is_published {
        tokio::time::sleep(PUBLISH_RETRY_INTERVAL).await;
        is_published = publish::attempt(&node, &initial_members).await;
    }
}

/// Owns the threads and the data directory of a running member.
///
/// Dropping it stops the threads, waits until the database is closed, and then unlocks the directory.
pub(super) struct Owner {
    node: Weak<Inner>,
    /// Locked for the whole shutdown, so that concurrent callers wait for its end.
    raft_thread: Mutex<Option<RaftThread>>,
    scrub: Option<scrub::ScrubHandle>,
    lock: Arc<DirectoryLock>,
}

impl Owner {
    /// Transfers leadership, fails pending requests, flushes the state and joins all threads. This blocks, but not for
    /// a disk that hangs: then the directory stays locked until the threads have ended.
    pub(super) fn stop(&self) {
        let mut running = self.raft_thread.lock();
        let Some(raft_thread) = running.take() else {
            return;
        };
        self.scrub.iter().for_each(scrub::ScrubHandle::close);
        let node = self.node.upgrade();
        let (lock, (ended, wait)) = (self.lock.clone(), mpsc::channel::<()>());
        raft_thread.request_shutdown();
        let joining = std::thread::Builder::new()
            .name("shutdown".to_owned())
            .spawn(move || {
                raft_thread.join();
                drop((lock, ended));
            });
        if let Err(error) = joining {
            tracing::error!(%error, "cannot wait for the shutdown");
        }
        let progress = || {
            node.as_ref()
                .map(|node| (node.queues.wal.synced_index(), node.applied.index()))
        };
        let timeout = node.as_ref().map_or(CLOSE_TIMEOUT, |node| {
            node.config.request_timeout * SHUTDOWN_REQUEST_TIMEOUTS
        });
        let mut before = progress();
        while wait.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
            if std::mem::replace(&mut before, progress()) == before {
                tracing::error!(
                    "the disk does not respond; the shutdown ends without it, and the next start replays the WAL"
                );
                break;
            }
        }
        if let Some(node) = node {
            // The metrics callbacks hold the node, and the node holds the metrics: break the cycle.
            node.metrics.clear_refreshers();
            node.slots.close();
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Keeps the data directory locked until the database is closed.
struct DirectoryLock(Mutex<Option<(Closed, MemberStorage)>>);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let Some((closed, storage)) = self.0.get_mut().take() else {
            return;
        };
        let (unlocked, wait) = mpsc::channel::<()>();
        // The wait happens on its own thread, which keeps the lock if a reader outlives the timeout.
        let spawned = std::thread::Builder::new()
            .name("close".to_owned())
            .spawn(move || {
                let _ = closed.blocking_recv();
                drop(storage);
                drop(unlocked);
            });
        if spawned.is_err() || wait.recv_timeout(CLOSE_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!("the database was not closed in time");
        }
    }
}

fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Binds listening sockets. As in etcd, an address that is listed with both schemes accepts both TLS and plaintext.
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
    services: &Services,
    cancelled: Arc<AtomicBool>,
) -> Result<(Store, RaftThread, Wal, Closed), StartError> {
    let (metrics, write_gate) = (&services.metrics, &services.write_gate);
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
    let dir = instrumented::timed_wal(storage.wal.clone(), metrics.clone());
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

    let peer_progress = peers.handshaker.peer_progress().clone();
    let options = Environment {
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
        flush_log_bytes: storage.log_bytes,
        keep_log_bytes: storage.log_bytes,
        machine,
        wal: wal.clone(),
        wal_worker,
        databases: Arc::new(databases),
        metrics: metrics.clone(),
        write_gate: write_gate.clone(),
        exec: services.exec.clone(),
        supervisor: services.supervisor.clone(),
        clock: services.clock.clone(),
    };
    let (node, raft_thread) = RaftThread::spawn(config.clone(), options, peers.listen, cancelled)?;
    Ok((node, raft_thread, wal, closed))
}

/// Describes what the disk monitor checks: free space and the size of the database.
fn monitor_targets(
    config: &Config,
    storage: &MemberStorage,
    node: &Store,
    write_gate: Arc<WriteGate>,
    wal: &Wal,
) -> disk_monitor::MonitorTargets {
    let engine = node.inner.engine.clone();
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

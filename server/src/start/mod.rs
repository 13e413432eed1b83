//! Puts a node together from its settings, and stops it.
//!
//! - `home`: where the data is. `peers`: the other members.
//! - `figures`: what a scrape reads. `certificates`: those in use, and when they expire.
//! - `quarantine`: a member that may not take part in its cluster.
//! - `process`: the node as a process; `notify`: what a service manager hears of it.

mod certificates;
mod figures;
mod home;
mod notify;
mod peers;
mod process;
mod quarantine;
mod takeover;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener;
use holdfast_net::listener::{Bound, Listeners, Serve, Socket};
use holdfast_net::shard::Shards;
use holdfast_net::tls::Tls;
use holdfast_net::url::ListenUrl;
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::wal::{Log, LogError, LogOptions};
use holdfast_state::{Machine, StateEngine, StoreError};

use self::home::Home;
use self::peers::Peers;
pub(crate) use self::peers::{Founding, bootstrap};
pub use self::process::run;
use crate::admission::Admission;
use crate::api_marker::{self, Enforcement};
use crate::config::{Config, ConfigError};
use crate::data_dir::{DataDirError, Identity};
use crate::databases::Databases;
use crate::disk_space::{self, DiskSpace};
use crate::exec::{Clock, Exec, SystemClock, Threads};
use crate::http::{Access, Endpoints, HttpOnly, Monitoring, Web};
use crate::limits::{self, OpenFiles};
use crate::login::{Login, Tokens};
use crate::metrics::{self, AnyOpen, Closed, Metrics, TimedEngine};
use crate::node::Node;
use crate::quota::Quota;
use crate::resource::{self, Api, Door};
use crate::scrub::{self, Scrub};
use crate::sync_pace::SyncPace;
use crate::{etcd, raft, watch};

/// How long connections may take to finish when the node stops.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long closing the database may take. All of it is on disk by then.
const CLOSING: Duration = Duration::from_secs(10);

/// Why a node did not start, in words for whoever started it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings do not fit this start.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data folder cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data folder is that of an etcd.
    #[error("{refusal}. {advice}")]
    OfEtcd {
        /// Says so.
        refusal: String,
        /// How to copy its data.
        advice: String,
    },
    /// The log cannot be used.
    #[error("cannot open the raft log")]
    Log(#[from] LogError),
    /// The database cannot be used.
    #[error("cannot open the database in {folder}")]
    Store {
        /// Its folder.
        folder: String,
        /// What is wrong.
        source: StoreError,
    },
    /// The certificates for clients or peers cannot be read or made.
    #[error("cannot use the certificates that the flags name")]
    Tls(#[source] io::Error),
    /// The certificates of the resource API cannot be read or made.
    #[error("cannot use the certificates in {folder} (--api-cert-dir)")]
    Certificates {
        /// Their folder.
        folder: String,
        /// What is wrong.
        source: io::Error,
    },
    /// Consensus did not start.
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// No member of the cluster to join knows this one.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// The other members could not reach this one.
    #[error(
        "this member belongs to a cluster of several members, but has no peer port; start it with --listen-peer-urls"
    )]
    NoPeerPort,
    /// An address cannot be bound.
    #[error("cannot listen on {url}{}", hint(.source))]
    Listen {
        /// The address.
        url: String,
        /// What the system says.
        source: io::Error,
    },
    /// The system refused a thread, a socket or the like.
    #[error("the system refused something that the node needs")]
    System(#[from] io::Error),
}

impl StartError {
    /// Whether the member is to stay up and say why it does not take part.
    fn is_quarantine(&self) -> bool {
        matches!(
            self,
            Self::DataDir(DataDirError::Quarantined { .. } | DataDirError::Copied { .. })
        )
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            " (another etcd or holdfast may be running; choose another port with --listen-client-urls and --advertise-client-urls, or for other members with --listen-peer-urls and --initial-advertise-peer-urls)"
        }
        _ => "",
    }
}

/// A node that serves.
pub struct Running {
    node: Node,
    metrics: Arc<Metrics>,
    listeners: Vec<Listeners>,
    shards: Shards,
    stopping: tokio::sync::watch::Sender<bool>,
    closed: Closed,
    disk: disk_space::Monitor,
    scrub: Option<scrub::Closer>,
    api: Arc<Api>,
    /// Its folder is locked until the end.
    _home: Home,
}

impl Running {
    /// Where the first client listener is bound. If the settings said port 0, this names the port that was chosen.
    pub fn client_addr(&self) -> SocketAddr {
        self.bound(CLIENTS)[0].address
    }

    /// Where the first listener of the resource API is bound, if it is served.
    pub fn api_addr(&self) -> Option<SocketAddr> {
        self.bound(API).first().map(|bound| bound.address)
    }

    /// Returns once the resource API has the objects that every cluster has, such as the namespace `default`. The leader
    /// makes them, so do not wait for this on other members.
    pub async fn furnished(&self) {
        let mut is_furnished = self.api.furnished();
        // An error means that the API has ended.
        let _ = is_furnished.wait_for(|is_there| *is_there).await;
    }

    /// Cuts the connections of all clients, as a network does that breaks. They may connect again.
    pub fn disconnect_clients(&self) {
        self.listeners.iter().for_each(Listeners::cut);
    }

    /// Where a listener is bound.
    fn bound(&self, listener: usize) -> &[Bound] {
        self.listeners[listener].bound()
    }

    /// The node itself.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Stops in order: takes no new requests, waits for running ones, then ends consensus and flushes the state.
    pub async fn stop(self) {
        self.stop_within(PATIENCE).await;
    }

    /// The same, but connections may take only `until` to finish.
    pub async fn stop_within(self, mut until: Duration) {
        self.stopping.send_replace(true);
        // A watch never ends by itself. Its client is told now, so that the stop need not wait for its connection.
        self.node.hub().close();
        for listeners in self.listeners {
            let began = Instant::now();
            listeners.stop(until).await;
            until = until.saturating_sub(began.elapsed());
        }
        // Otherwise the shutdown would wait for writes that wait for space.
        self.disk.stop();
        if let Some(scrub) = &self.scrub {
            scrub.close();
        }
        self.node.shutdown().await;
        self.shards.stop();
        self.api.finish();
        drop(self.api);
        // The metrics hold the node, and the node holds the metrics: break the cycle.
        self.metrics.refresh_no_more();
        drop(self.node);
        // A thread may still be closing the database: wait for it before the process ends.
        if tokio::time::timeout(CLOSING, self.closed).await.is_err() {
            tracing::warn!("the database was not closed in time");
        }
    }
}

/// The listeners of a node, by their place in [`Running`].
const CLIENTS: usize = 0;
const HTTP: usize = 1;
const METRICS: usize = 2;
const API: usize = 3;

/// Starts a node. On return it serves, and everything that was committed before it stopped is applied.
pub fn start(mut config: Config) -> Result<Running, StartError> {
    let began = Instant::now();
    let files = limits::open_files()?;
    let tokens = Tokens::new(&config.auth_token).map_err(ConfigError::Invalid)?;
    let api_access =
        resource::access::Access::open(config.access.clone()).map_err(ConfigError::Invalid)?;
    // Bind first: a start that cannot serve leaves no trace. Clients that connect now wait until the node is ready.
    let sockets = [
        bind(&config.listen_client_urls)?,
        bind(&config.listen_client_http_urls)?,
        bind(&config.listen_metrics_urls)?,
        bind(&config.listen_api_urls)?,
    ];
    name_port(&mut config.advertise_client_urls, &sockets[CLIENTS]);
    let peer_sockets = bind(&config.listen_peer_urls)?;
    let client_tls = certificates::open(config.client_tls.clone())?;
    let peer_tls = certificates::open(config.peer_tls.clone())?;
    let to_peers = Dialer::new(peer_tls.clone());
    let mut founding = None;
    let home = Home::open(&config, || {
        let found = if config.is_joining {
            peers::join(&config, &to_peers, true, peers::JOIN_PATIENCE)?
        } else {
            bootstrap(&config)?
        };
        let identity = found.identity;
        founding = Some(found);
        Ok(identity)
    })?;
    // A node that has data may not have applied the table of members yet.
    let founding = founding.or_else(|| {
        let found = if config.is_joining {
            // The other members may be waiting for this one, so ask them only once.
            peers::join(&config, &to_peers, false, Duration::ZERO)
        } else {
            bootstrap(&config)
        };
        found.ok()
    });
    let member_id = home.identity.member_id;

    let [mut clients, http, monitoring, api_sockets] = sockets;
    let (api_tls, authorities) = certificates::of_api(&config, &api_sockets)?;
    // Strangers cannot read the API's keys on the client port. If that has no certificates, the API's let administrators in.
    let borrowed_tls = api_tls
        .clone()
        .filter(|_| config.guards_registry && client_tls.is_none());
    if borrowed_tls.is_some() {
        clients.iter_mut().for_each(|socket| socket.admit(true));
    }
    let apis = api_sockets.iter().map(Socket::bound);
    let api_port = apis
        .max_by_key(|bound| bound.speech.tls)
        .map_or(0, |bound| bound.address.port());

    let metrics = Arc::new(Metrics::new(config.has_extensive_metrics));
    metrics.set_member(member_id);
    metrics.quota_bytes.set(config.quota_backend_bytes);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let exec: Arc<dyn Exec> = Arc::new(Threads::default());
    let admission = Arc::new(Admission {
        quota: Quota::new(config.quota_backend_bytes),
        space: Arc::default(),
        pace: SyncPace::new(config.election_timeout),
    });
    let founders = founding.map_or_else(Vec::new, |founding| founding.members);
    let peers = peers::peers(
        &config,
        &home,
        founders.clone(),
        (peer_sockets, peer_tls.clone()),
        &metrics,
        files,
    )?;
    let (node, log, closed) = start_node(
        &config,
        files,
        &home,
        peers,
        Surroundings {
            metrics: metrics.clone(),
            admission: admission.clone(),
            clock: clock.clone(),
            exec: exec.clone(),
        },
    )?;
    let disk = watch_disk(&config, &home, &node, admission, &log)?;
    let in_use = [client_tls.clone(), peer_tls, api_tls.clone()];
    let in_use: Vec<_> = in_use.into_iter().flatten().collect();
    figures::keep_current(&metrics, &node, log.clone(), &config, in_use.clone());
    let scrub = (config.scrub_rate > 0).then(|| {
        let (scrub, closer) = Scrub::new(node.clone(), log, clock, config.scrub_rate);
        exec.start("scrub", Box::new(scrub));
        closer
    });
    let status = node.status();
    tracing::info!(
        took_ms = millis(began),
        applied_index = status.applied_index,
        term = status.term,
        revision = node.reader().view().revision,
        "recovered everything that was committed"
    );

    let (stopping, stops) = tokio::sync::watch::channel(false);
    let endpoints = Arc::new(Endpoints::new(node.clone(), config.request_timeout));
    let access = Access::new(&config.cors, &config.host_whitelist);
    let web = Web::new(endpoints.clone(), access, config.has_gateway);
    let options = service_options(&config, member_id, borrowed_tls.is_some());
    let own = options.member.clone();
    let login = Login::start(tokens, config.bcrypt_cost)?;
    node.sessions().begin(config.auth_token_ttl);
    let service = etcd::Service::new(node.clone(), web, login, options, stops);
    let shards = Shards::start(config.client_shards)?;
    peers::publish(
        &node,
        founders,
        &own,
        config.request_timeout,
        &shards.handles()[0],
    );
    shards.handles()[0].spawn(service.look_after_leader(config.election_timeout));
    shards.handles()[0].spawn(certificates::watch(in_use));
    let api = Arc::new(Api::new(
        node.clone(),
        certificates::to_client_ports(&config)?,
        api_access,
        resource::Options {
            request_timeout: config.request_timeout,
            max_request_bytes: config.max_request_bytes,
            port: api_port,
            slow_request: config.slow_request,
            services: config.services,
            authorities,
        },
    ));
    if !config.listen_api_urls.is_empty() || api_marker::is_set(&node.reader().view()) {
        certificates::log_protection(&config);
    }
    if !config.listen_api_urls.is_empty() {
        // Read the schemas here, and not on a thread that serves connections.
        holdfast_machinery::scheme::kind::Kinds::builtin();
        shards.handles()[0].spawn(resource::look_after(api.clone()));
    }
    let http_only = Arc::new(HttpOnly(service.clone()));
    let monitor = Arc::new(Monitoring(endpoints));
    let serve = Serving {
        shards: &shards,
        options: listen_options(&config, files),
    };
    // In the order of their numbers.
    let listeners = vec![
        serve.start(clients, client_tls.clone().or(borrowed_tls), service)?,
        serve.start(http, client_tls.clone(), http_only)?,
        serve.start(monitoring, client_tls, monitor)?,
        serve.start(api_sockets, api_tls, Arc::new(Door(api.clone())))?,
    ];
    Ok(Running {
        node,
        metrics,
        listeners,
        shards,
        stopping,
        closed,
        disk,
        scrub,
        api,
        _home: home,
    })
}

fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Binds addresses. As in etcd, one that is there with both schemes takes connections with and without TLS.
fn bind(urls: &[ListenUrl]) -> Result<Vec<Socket>, StartError> {
    let mut bound: Vec<(&ListenUrl, Socket)> = Vec::new();
    for url in urls {
        let is_same =
            |other: &ListenUrl| (other.address(), other.path()) == (url.address(), url.path());
        let place = match bound.iter().position(|(other, _)| is_same(other)) {
            Some(place) => place,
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
        bound[place].1.admit(url.is_secure());
    }
    Ok(bound.into_iter().map(|(_, socket)| socket).collect())
}

/// Puts the port that the system chose into the addresses that clients are told, where these name port 0.
fn name_port(advertised: &mut [String], sockets: &[Socket]) {
    let Some(socket) = sockets.first() else {
        return;
    };
    let port = socket.bound().address.port();
    for url in advertised {
        if let Some(host) = url.strip_suffix(":0") {
            *url = format!("{host}:{port}");
        }
    }
}

/// What a node shares with the rest of the process.
struct Surroundings {
    metrics: Arc<Metrics>,
    admission: Arc<Admission>,
    clock: Arc<dyn Clock>,
    exec: Arc<dyn Exec>,
}

fn start_node(
    config: &Config,
    files: OpenFiles,
    home: &Home,
    peers: Peers,
    surroundings: Surroundings,
) -> Result<(Node, Log, Closed), StartError> {
    let Surroundings {
        metrics,
        admission,
        clock,
        exec,
    } = surroundings;
    let (metrics, admission) = (&metrics, &admission);
    let Identity {
        cluster_id,
        member_id,
    } = home.identity;
    let memory = &config.memory;
    let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);

    let began = Instant::now();
    let store_error = |source| StartError::Store {
        folder: home.folder.as_ref().map_or_else(
            || "memory".to_owned(),
            |folder| folder.database().display().to_string(),
        ),
        source,
    };
    let (databases, engine, closed) =
        open_databases(home, config, files, metrics, &admission.space).map_err(store_error)?;
    let options = holdfast_state::Options {
        value_budget_bytes: bytes(memory.values),
    };
    let mut machine = Machine::open(engine, options).map_err(store_error)?;
    machine.answer_only(member_id, home.boot);
    let members = machine.reader().view().members.clone();
    if config.listen_peer_urls.is_empty() && members.iter().any(|member| member.id != member_id) {
        return Err(StartError::NoPeerPort);
    }
    tracing::info!(
        took_ms = millis(began),
        keys = machine.reader().view().index.len(),
        applied_index = machine.applied().map_or(0, |id| id.index),
        cluster_level = machine.level(),
        "opened the database"
    );

    let began = Instant::now();
    let folder = metrics::timed_log(
        home.log.clone(),
        metrics.clone(),
        admission.clone(),
        clock.clone(),
    );
    let log_options = LogOptions {
        segment_bytes: home.log_bytes,
        tail_bytes: bytes(memory.log_tail),
        ..LogOptions::new(home.log_cluster_id, member_id)
    };
    let (log, log_worker, recovered) = Log::open(folder, log_options)?;
    if let Some(folder) = &home.folder {
        folder.note_log()?;
    }
    if let Some(cut) = recovered.cut {
        tracing::warn!(
            file = cut.file,
            offset = cut.offset,
            bytes = cut.bytes,
            what = cut.what,
            "cut the end of the log that a crash left unfinished; nothing in it was ever acknowledged"
        );
    }
    tracing::info!(
        took_ms = millis(began),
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
    let speaker = watch::Identity {
        cluster_id,
        member_id,
        term: term.clone(),
    };
    let (hub, hub_worker, catch_up) =
        watch::Hub::new(machine.reader(), speaker, options, clock.clone());
    exec.start("hub", Box::new(hub_worker));
    exec.start("catch-up", Box::new(catch_up));

    let options = raft::NodeOptions {
        cluster_id,
        member_id,
        boot: home.boot,
        beginning: peers.beginning,
        transport: peers.transport,
        inbound: peers.inbound,
        greeter: peers.greeter,
        on_quarantine: home.quarantine(),
        on_members: Box::new(move |members| {
            // The table of an old cluster is empty: then the members that were given at the start count.
            if !members.is_empty() {
                peers.addresses.set(members.list(), members.removed());
            }
        }),
        term,
        election_timeout: config.election_timeout,
        heartbeat: config.heartbeat_interval,
        flush_log_bytes: home.log_bytes,
        keep_log_bytes: home.log_bytes,
        sweep: config.sweep,
        auto_compaction: config.auto_compaction,
        compare_every: config.compare_every,
        machine,
        log: log.clone(),
        log_worker,
        hub,
        databases: Arc::new(databases),
        metrics: metrics.clone(),
        admission: admission.clone(),
        exec,
        clock,
    };
    let node = raft::run_tokio(options, peers.listen)?;
    Ok((node, log, closed))
}

/// Looks at free space and at the database's size from now on.
fn watch_disk(
    config: &Config,
    home: &Home,
    node: &Node,
    admission: Arc<Admission>,
    log: &Log,
) -> io::Result<disk_space::Monitor> {
    let (space, engine) = (admission.space.clone(), node.engine().clone());
    let folders = home.folder.as_ref();
    let watched = disk_space::Watched {
        folders: folders.map(|folder| (folder.member().to_owned(), folder.wal().to_owned())),
        log: log.clone(),
        needs: disk_space::Needs {
            segment: home.log_bytes,
            memtables: config.memory.memtables,
        },
        also: Box::new(move || admission.quota.look(&*engine)),
    };
    disk_space::Monitor::start(space, watched)
}

/// The node's databases, the current one, and what tells when every database that was ever opened is closed.
fn open_databases(
    home: &Home,
    config: &Config,
    files: OpenFiles,
    metrics: &Arc<Metrics>,
    space: &Arc<DiskSpace>,
) -> Result<(Databases, Arc<dyn StateEngine>, Closed), StoreError> {
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    let options = RocksOptions {
        memtable_bytes: usize::try_from(config.memory.memtables).unwrap_or(usize::MAX),
        block_cache_bytes: usize::try_from(config.memory.block_cache).unwrap_or(usize::MAX),
        open_files: files.database,
        ..RocksOptions::default()
    };
    let (metrics, space) = (metrics.clone(), space.clone());
    let (any, closed) = AnyOpen::new();
    let Some(data_dir) = &home.folder else {
        let (engine, _) = TimedEngine::new(MemoryEngine::new(), metrics, space, any);
        let engine: Arc<dyn StateEngine> = Arc::new(engine);
        return Ok((Databases::default(), engine, closed));
    };
    let open = move |folder: &Path| {
        let engine = RocksEngine::open(folder, &options)?;
        let (engine, closed) =
            TimedEngine::new(engine, metrics.clone(), space.clone(), any.clone());
        Ok((Arc::new(engine) as Arc<dyn StateEngine>, closed))
    };
    let (databases, engine) = Databases::open(
        data_dir.place().clone(),
        data_dir.database(),
        // With less than this, writes would be refused.
        2 * (home.log_bytes + config.memory.memtables),
        Box::new(open),
    )?;
    Ok((databases, engine, closed))
}

/// As in etcd, one and a half elections, in whole seconds: without a leader, nobody can keep a lease alive.
fn min_lease_ttl(election_timeout: Duration) -> i64 {
    let millis = election_timeout.as_millis() * 3 / 2;
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
}

fn service_options(config: &Config, member_id: u64, borrows_tls: bool) -> etcd::Options {
    etcd::Options {
        max_request_bytes: config.max_request_bytes,
        max_txn_ops: config.max_txn_ops,
        request_timeout: config.request_timeout,
        unread_timeout: config.unread_timeout,
        slow_request: config.slow_request,
        quota_bytes: config.quota_backend_bytes,
        temporary_dir: match config.is_in_memory {
            true => std::env::temp_dir(),
            false => config.data_dir.join("member"),
        },
        member: Member {
            id: member_id,
            name: config.name.clone(),
            peer_urls: config.initial_advertise_peer_urls.clone(),
            client_urls: config.advertise_client_urls.clone(),
            is_learner: false,
        },
        is_reconfig_strict: config.is_reconfig_strict,
        max_learners: config.max_learners,
        min_lease_ttl: min_lease_ttl(config.election_timeout),
        borrows_tls,
        guard: match (config.guards_registry, config.listen_api_urls.is_empty()) {
            (false, _) => Enforcement::Never,
            (true, true) => Enforcement::IfMarked,
            (true, false) => Enforcement::Always,
        },
        has_peer_port: !config.listen_peer_urls.is_empty(),
    }
}

/// What all listeners for clients share.
struct Serving<'a> {
    shards: &'a Shards,
    options: listener::Options,
}

impl Serving<'_> {
    fn start<S: Serve>(
        &self,
        sockets: Vec<Socket>,
        tls: Option<Arc<Tls>>,
        service: Arc<S>,
    ) -> io::Result<Listeners> {
        let shards = self.shards.handles();
        Listeners::start(sockets, tls, service, shards, self.options.clone())
    }
}

fn listen_options(config: &Config, files: OpenFiles) -> listener::Options {
    let defaults = listener::Options::default();
    listener::Options {
        max_connections: defaults.max_connections.min(files.connections),
        max_concurrent_streams: config.max_concurrent_streams,
        keepalive_interval: config.keepalive_interval,
        keepalive_timeout: config.keepalive_timeout,
        max_unfinished: defaults.max_unfinished.max(4 * config.max_request_bytes),
        ..defaults
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging;

    #[test]
    fn an_error_is_printed_with_its_causes() {
        let source = io::Error::from(io::ErrorKind::AddrInUse);
        let error = StartError::Listen {
            url: "http://127.0.0.1:1".to_owned(),
            source,
        };
        let text = logging::chain(&error);
        assert!(
            text.starts_with("cannot listen on http://127.0.0.1:1 (another etcd"),
            "{text}"
        );
        assert!(text.ends_with(": address in use"), "{text}");
    }
}

//! All settings of a member. [`Builder`](crate::Builder) has methods for the common ones, and can start from a [`Config`].

use std::path::PathBuf;
use std::time::Duration;

use holdfast_net::tls::Settings;
use holdfast_net::url::{self, ListenUrl};

use crate::auth::Marker;
pub use crate::storage::compactor::Retention;
pub use crate::storage::gc::Options as GcOptions;
use crate::watch;

/// The configuration of a member. The defaults are etcd's.
#[derive(Clone, Debug)]
pub struct Config {
    /// The member's name, unique in its cluster.
    pub name: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// Whether all data is kept in memory and lost at shutdown. The data directory is not used then.
    pub is_in_memory: bool,
    /// A separate directory for the write-ahead log.
    pub wal_dir: Option<PathBuf>,
    /// The token that confirms that the data directory was copied on purpose.
    pub accepted_copy: Option<String>,
    /// Where the member listens for peers. If this is empty, it opens no peer port.
    pub listen_peer_urls: Vec<ListenUrl>,
    /// TLS between peers.
    pub peer_tls: Option<Settings>,
    /// Whether a peer's certificate must match one of its peer URLs.
    pub checks_peer_names: bool,
    /// The client URLs that are published in the member list.
    pub advertise_client_urls: Vec<String>,
    /// The URLs at which peers reach this member.
    pub initial_advertise_peer_urls: Vec<String>,
    /// The names and peer URLs of the initial members. If this is empty, the member forms a cluster of one.
    pub initial_cluster: Vec<(String, String)>,
    /// Whether the member joins an existing cluster instead of forming a new one.
    pub is_joining: bool,
    /// Whether a member that has data starts although it finds no quorum, so that it can report its status and be backed
    /// up. It is [`Readiness::Starting`](crate::request::Readiness::Starting) until it has caught up.
    pub starts_without_quorum: bool,
    /// Whether membership changes that would endanger the quorum are rejected.
    pub is_reconfig_strict: bool,
    /// The maximum number of learners.
    pub max_learners: u64,
    /// An input to the cluster ID, which keeps clusters with the same peer URLs apart.
    pub initial_cluster_token: String,
    /// The interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// The timeout of a request.
    pub request_timeout: Duration,
    /// The maximum size of an encoded write.
    pub max_request_bytes: usize,
    /// The maximum number of operations in a transaction.
    pub max_txn_ops: usize,
    /// The database size at which the NOSPACE alarm is raised. A negative value disables the quota.
    pub quota_backend_bytes: i64,
    /// How much history automatic compaction retains. `None` disables it.
    pub auto_compaction: Option<Retention>,
    /// The interval between corruption checks. `None` disables them.
    pub corruption_check_interval: Option<Duration>,
    /// The rate at which compacted revisions are deleted from disk.
    pub gc: GcOptions,
    /// The interval between watch progress notifications.
    pub watch_progress_interval: Duration,
    /// How memory is divided among the caches and buffers.
    pub memory: MemoryBudget,
    /// The read rate of the background scrub in bytes per second. Zero disables it.
    pub scrub_rate: u64,
    /// Whether the write-ahead log bypasses the page cache.
    pub wal_direct_io: bool,
    /// The marker on which the rules of watchers may depend.
    pub marker: Option<&'static Marker>,
}

impl Default for Config {
    fn default() -> Self {
        let election_timeout = Duration::from_secs(1);
        Self {
            name: "default".to_owned(),
            data_dir: PathBuf::new(),
            is_in_memory: false,
            wal_dir: None,
            accepted_copy: None,
            listen_peer_urls: Vec::new(),
            peer_tls: None,
            checks_peer_names: true,
            advertise_client_urls: Vec::new(),
            initial_advertise_peer_urls: vec!["http://localhost:2380".to_owned()],
            initial_cluster: Vec::new(),
            is_joining: false,
            starts_without_quorum: false,
            is_reconfig_strict: true,
            max_learners: 1,
            initial_cluster_token: "etcd-cluster".to_owned(),
            heartbeat_interval: Duration::from_millis(100),
            election_timeout,
            request_timeout: Self::default_request_timeout(election_timeout),
            max_request_bytes: 1536 << 10,
            max_txn_ops: 128,
            quota_backend_bytes: 2 << 30,
            auto_compaction: None,
            corruption_check_interval: Some(Duration::from_secs(3600)),
            gc: GcOptions::default(),
            watch_progress_interval: watch::Options::default().progress_interval,
            memory: MemoryBudget::split(512 << 20).expect("the default is above the minimum"),
            scrub_rate: 4 << 20,
            wal_direct_io: true,
            marker: None,
        }
    }
}

impl Config {
    /// Returns etcd's request timeout: five seconds for the request itself, plus time for two elections.
    pub fn default_request_timeout(election_timeout: Duration) -> Duration {
        Duration::from_secs(5) + 2 * election_timeout.max(Duration::from_secs(1))
    }

    /// Returns the minimum lease TTL in seconds. As in etcd, it is 1.5 election timeouts, because leases cannot be
    /// renewed during an election.
    pub fn min_lease_ttl(&self) -> i64 {
        let millis = self.election_timeout.as_millis() * 3 / 2;
        i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
    }

    /// Returns the names and peer URLs of the initial members. Fails if they are inconsistent with this member's
    /// settings.
    pub fn initial_members(&self) -> Result<Vec<(String, Vec<String>)>, String> {
        if self.initial_cluster.is_empty() {
            let own = self.initial_advertise_peer_urls.clone();
            return Ok(vec![(self.name.clone(), own)]);
        }
        let mut members: Vec<(String, Vec<String>)> = Vec::new();
        for (name, url) in &self.initial_cluster {
            if let Some((_, taken)) = members
                .iter()
                .flat_map(|(name, urls)| urls.iter().map(move |url| (name, url)))
                .find(|(_, taken)| *taken == url)
            {
                return Err(format!(
                    "--initial-cluster has {taken} twice; every member needs its own peer URLs"
                ));
            }
            match members.iter_mut().find(|(known, _)| known == name) {
                Some((_, urls)) => urls.push(url.clone()),
                None => members.push((name.clone(), vec![url.clone()])),
            }
        }
        let Some((_, named)) = members.iter().find(|(name, _)| *name == self.name) else {
            let name = &self.name;
            return Err(format!(
                "couldn't find local name {name:?} in --initial-cluster"
            ));
        };
        let advertised = &self.initial_advertise_peer_urls;
        let within =
            |a: &[String], b: &[String]| a.iter().all(|a| b.iter().any(|b| url::is_same(a, b)));
        if !within(named, advertised) || !within(advertised, named) {
            return Err(format!(
                "--initial-cluster has {}={} but --initial-advertise-peer-urls has {}; make them equal",
                self.name,
                named.join(","),
                advertised.join(",")
            ));
        }
        Ok(members)
    }
}

/// The division of the memory budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The key index, and cached values in the remainder.
    pub values: u64,
    /// Recent change sets, for watchers.
    pub ring: u64,
    /// RocksDB's write buffers.
    pub memtables: u64,
    /// RocksDB's block cache.
    pub block_cache: u64,
    /// Recent WAL entries.
    pub log_tail: u64,
    /// Connections, responses in progress, and allocator overhead.
    pub rest: u64,
}

impl MemoryBudget {
    /// Returns the sum of all parts.
    pub fn total(&self) -> u64 {
        self.values + self.ring + self.memtables + self.block_cache + self.log_tail + self.rest
    }

    /// Divides `total`. Returns `None` if it is too small.
    pub fn split(total: u64) -> Option<Self> {
        const MIB: u64 = 1 << 20;
        if total < 64 * MIB {
            return None;
        }
        let memtables = (total / 4).min(48 * MIB);
        let ring = (total / 16).min(16 * MIB);
        let log_tail = (total / 16).min(4 * MIB);
        let block_cache = total / 8;
        let rest = total / 8;
        let values = total - memtables - ring - log_tail - block_cache - rest;
        Some(Self {
            values,
            ring,
            memtables,
            block_cache,
            log_tail,
            rest,
        })
    }
}

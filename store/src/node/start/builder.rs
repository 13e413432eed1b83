//! Configures and starts a member.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_api::{Error, ErrorKind, error_chain};
use holdfast_net::tls::{ClientAuthMode, Identity, Settings};
use holdfast_net::url::{ListenUrl, check_peer};

use super::peers::JOIN_TIMEOUT;
use super::{Opened, StartError};
use crate::backup::{Progress, restore};
use crate::config::{Config, MemoryBudget, Retention};
use crate::node::Store;
use crate::node::embedded::{membership_error, run_blocking};
use crate::storage::data_dir::DataDirError;

const MIN_ELECTION_TIMEOUT: Duration = Duration::from_millis(50);
/// The same limit as etcd's.
const MAX_ELECTION_TIMEOUT: Duration = Duration::from_secs(50);
const MAX_REQUEST_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// The configuration of a member. [`Store::builder`] creates one.
///
/// Either [`Builder::data_dir`] or [`Builder::in_memory`] is required. Without [`Builder::cluster`], the member forms
/// a cluster of one and opens no port.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Builder {
    config: Config,
    has_cluster: bool,
    /// Whether it began with a [`Config`], whose author has chosen the ports and the limits.
    is_complete: bool,
    listen_url: Option<String>,
    start_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
    memory_budget: Option<u64>,
}

/// Starts from a complete configuration, for the settings that have no method.
impl From<Config> for Builder {
    fn from(config: Config) -> Self {
        Self {
            request_timeout: Some(config.request_timeout),
            config,
            is_complete: true,
            ..Self::default()
        }
    }
}

impl Builder {
    /// Sets the member's name, by which it finds itself in [`Builder::cluster`]. The default is `default`.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.config.name = name.into();
        self
    }

    /// Sets the data directory. It is created if it does not exist, and locked while the member runs.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.config.data_dir = path.into();
        self
    }

    /// Keeps all data in memory, where it is lost at shutdown. This is meant for tests.
    ///
    /// Such a member cannot [restore](Builder::restore) a snapshot, or return to its cluster: remove it and add it again.
    pub fn in_memory(mut self) -> Self {
        self.config.is_in_memory = true;
        self
    }

    /// Sets the initial members as pairs of name and peer URL, such as `("n1", "https://10.0.0.1:2380")`.
    ///
    /// The list includes this member, and must be the same on all members of a new cluster. After the first start, the
    /// membership in the data directory takes precedence, and this member's URL only selects the port to listen on.
    /// To move a member to another URL, call [`Store::update_member`] first. A sole member updates its URL by itself.
    pub fn cluster<N: Into<String>, U: Into<String>>(
        mut self,
        members: impl IntoIterator<Item = (N, U)>,
    ) -> Self {
        let members = members
            .into_iter()
            .map(|(name, url)| (name.into(), url.into()));
        self.config.initial_cluster = members.collect();
        self.has_cluster = true;
        self
    }

    /// Joins an existing cluster instead of forming a new one.
    ///
    /// First call `Client::member_add_learner` on a running member. [`Builder::cluster`] must list this member and at
    /// least one running member. The start fails if none of them knows this member within 30 seconds.
    pub fn join(mut self) -> Self {
        self.config.is_joining = true;
        self
    }

    /// Sets the URL to bind the peer port to, such as `https://0.0.0.0:2380`.
    ///
    /// The default is this member's URL in [`Builder::cluster`], whose host must then be an IP address or `localhost`.
    pub fn listen_peer_url(mut self, url: impl Into<String>) -> Self {
        self.listen_url = Some(url.into());
        self
    }

    /// Enables mutual TLS between peers, from PEM files. All peer URLs must then use `https`.
    ///
    /// The certificate must be signed by the CA, allow both server and client authentication, and name the host of
    /// this member's peer URL. The files are reloaded when they change.
    pub fn peer_tls(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        ca: impl Into<PathBuf>,
    ) -> Self {
        self.config.peer_tls = Some(Settings {
            identity: Some(Identity {
                certificate: certificate.into(),
                key: key.into(),
            }),
            ca_file: Some(ca.into()),
            client_auth: ClientAuthMode::Required,
            is_peer: true,
            ..Settings::default()
        });
        self
    }

    /// Sets how long a follower waits for the leader before it starts an election.
    ///
    /// The default is one second, and the range is 50 ms to 50 s.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.config.election_timeout = timeout;
        self.config.heartbeat_interval = timeout / 10;
        self
    }

    /// Sets the timeout of each request, which may be at most a day.
    ///
    /// The default is five seconds plus two election timeouts, and at least seven seconds.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = Some(timeout);
        self
    }

    /// Compacts history automatically once it is older than `retention`, which must be at least a second.
    ///
    /// By default, history is kept until a client compacts it.
    pub fn auto_compaction(mut self, retention: Duration) -> Self {
        self.config.auto_compaction = Some(Retention::Time(retention));
        self
    }

    /// Sets the database size in bytes at which writes start to fail with [`ErrorKind::NoSpace`]. The default is 2 GiB.
    ///
    /// [`Store::reclaim_space`] describes how to recover.
    pub fn quota(mut self, bytes: u64) -> Self {
        self.config.quota_backend_bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self
    }

    /// Sets the approximate memory for the index and the caches, in bytes. The default is 512 MiB, the minimum 64 MiB.
    pub fn memory_budget(mut self, bytes: u64) -> Self {
        self.memory_budget = Some(bytes);
        self
    }

    /// Limits how long [`Builder::start`] waits for a leader. By default, it waits indefinitely.
    ///
    /// After the timeout, the member is shut down, which can take a few more seconds, and the start fails with
    /// [`ErrorKind::Unavailable`]. It can then be retried immediately.
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = Some(timeout);
        self
    }

    /// Starts the member, and waits until the cluster has a leader and this member has caught up with it.
    ///
    /// That needs a majority of the members, so members in one process must be started concurrently.
    ///
    /// Dropping the future cancels the start in the background, so the port and the directory stay in use for a moment.
    /// To retry a start, use [`Builder::start_timeout`] instead.
    pub async fn start(self) -> Result<Store, Error> {
        let timeout = self.start_timeout.unwrap_or(Duration::MAX);
        let config = self.validate()?;
        let cancel = CancelOnDrop(Arc::default());
        let cancelled = cancel.0.clone();
        let start =
            move || Opened::open(config, timeout.min(JOIN_TIMEOUT))?.start_unless(cancelled);
        let mut started = pin!(run_blocking(start));
        let result = match tokio::time::timeout(timeout, &mut started).await {
            Ok(result) => result,
            Err(_) => {
                drop(cancel);
                match started.await {
                    Ok(Err(error @ StartError::Join(_))) => {
                        Err(Error::new(ErrorKind::Unavailable, error_chain(&error)))
                    }
                    result => result,
                }
            }
        };
        let store = result?.map_err(start_error)?;
        // Store the configured peer URL of a sole member, so that a store that began without peers can get some.
        let own = &store.inner.own;
        let has_moved = matches!(&store.members()[..], [sole] if sole.id == own.id && sole.peer_urls != own.peer_urls);
        if has_moved && !store.config().listen_peer_urls.is_empty() {
            store
                .update_member(&store.context(), own.id, &own.peer_urls)
                .await
                .map_err(membership_error)?;
        }
        Ok(store)
    }

    /// Binds the peer port and locks the data directory, for a program that has more to prepare before the member
    /// [starts](Opened::start). This blocks, and needs no async runtime.
    pub fn open(self) -> Result<Opened, StartError> {
        Opened::open(
            self.validate()
                .map_err(|error| StartError::Config(error.to_string()))?,
            JOIN_TIMEOUT,
        )
    }

    /// Starts the member as tasks of the runtime `R`, without threads, sockets or files.
    #[cfg(feature = "simulation")]
    pub async fn simulate<R: crate::raft::AsyncRuntime>(
        self,
        environment: super::Environment,
    ) -> Result<Store, StartError> {
        super::assemble::start::<R>(self.config, environment, &AtomicBool::new(false), &mut None)
            .await
    }

    /// Creates the data directory from a snapshot file. Call [`Builder::start`] afterwards.
    ///
    /// The directory must be empty or missing. The result is a new cluster, so restore every member from the same file.
    pub async fn restore(self, snapshot: impl AsRef<Path>) -> Result<Self, Error> {
        let (config, snapshot) = (self.clone().validate()?, snapshot.as_ref().to_owned());
        if config.is_in_memory || config.is_joining {
            return Err(invalid(
                "restore() cannot be combined with in_memory() or join()",
            ));
        }
        let restore = move || {
            restore::restore(
                &snapshot,
                &config,
                restore::Options::default(),
                &mut |progress| {
                    if let Progress::Note(note) = progress {
                        tracing::info!("{note}");
                    }
                },
            )
        };
        run_blocking(restore)
            .await?
            .map_err(|error| Error::new(ErrorKind::Io, error_chain(&*error)))?;
        Ok(self)
    }

    fn validate(self) -> Result<Config, Error> {
        let mut config = self.config;
        let require = |condition: bool, message: &str| {
            (condition || self.is_complete)
                .then_some(())
                .ok_or_else(|| invalid(message))
        };
        require(
            config.is_in_memory == config.data_dir.as_os_str().is_empty(),
            "set exactly one of data_dir() and in_memory()",
        )?;
        require(!config.name.is_empty(), "the name must not be empty")?;
        require(
            (MIN_ELECTION_TIMEOUT..=MAX_ELECTION_TIMEOUT).contains(&config.election_timeout),
            "the election timeout must be between 50 ms and 50 s",
        )?;
        require(config.quota_backend_bytes > 0, "the quota must be positive")?;
        require(
            !matches!(config.auto_compaction, Some(Retention::Time(time)) if time < Duration::from_secs(1)),
            "the retention must be at least one second",
        )?;
        config.request_timeout = self
            .request_timeout
            .unwrap_or_else(|| Config::default_request_timeout(config.election_timeout));
        require(
            !config.request_timeout.is_zero() && config.request_timeout <= MAX_REQUEST_TIMEOUT,
            "the request timeout must be positive and at most a day",
        )?;
        if let Some(bytes) = self.memory_budget {
            config.memory = MemoryBudget::split(bytes)
                .ok_or_else(|| invalid("the memory budget must be at least 64 MiB"))?;
        }
        if !self.has_cluster {
            let has_peer_options =
                config.is_joining || config.peer_tls.is_some() || self.listen_url.is_some();
            require(
                !has_peer_options,
                "join(), peer_tls() and listen_peer_url() need cluster()",
            )?;
        } else {
            configure_peers(&mut config, self.listen_url)?;
        }
        Ok(config)
    }
}

/// Validates the member list, and derives this member's URLs from it.
fn configure_peers(config: &mut Config, listen_url: Option<String>) -> Result<(), Error> {
    let (mut names, mut urls) = (BTreeSet::new(), BTreeSet::new());
    for (name, url) in &config.initial_cluster {
        check_peer(url)
            .map_err(|reason| invalid(format!("the peer URL of {name:?} is invalid: {reason}")))?;
        if !names.insert(name) || !urls.insert(url) {
            return Err(invalid(format!(
                "cluster() has a duplicate name or URL: {name}={url}"
            )));
        }
    }
    let own = config
        .initial_cluster
        .iter()
        .find(|(name, _)| *name == config.name);
    let Some((_, own_url)) = own else {
        return Err(invalid(format!(
            "cluster() does not list this member's name {:?}",
            config.name
        )));
    };
    let listen_url = listen_url.as_ref().unwrap_or(own_url);
    let has_tls = config.peer_tls.is_some();
    if let Some(url) = urls
        .into_iter()
        .chain([listen_url])
        .find(|url| url.starts_with("https:") != has_tls)
    {
        return Err(invalid(format!(
            "{url}: peer URLs must use https if peer_tls() is set, and http otherwise"
        )));
    }
    let listen_url = ListenUrl::parse_tcp(listen_url).map_err(|reason| {
        invalid(format!(
            "cannot listen on {listen_url}: {reason}; set listen_peer_url()"
        ))
    })?;
    config.listen_peer_urls = vec![listen_url];
    config.initial_advertise_peer_urls = vec![own_url.clone()];
    Ok(())
}

/// Classifies a startup error, and rewords those whose advice is about the server's flags.
fn start_error(error: StartError) -> Error {
    match error {
        StartError::Listen { url, source } => {
            Error::new(ErrorKind::Io, format!("cannot listen on {url}: {source}"))
        }
        StartError::NoPeerPort => {
            invalid("the data directory belongs to a cluster of several members; set cluster()")
        }
        StartError::Config(message) => invalid(message),
        StartError::NoLeader(_) => Error::new(ErrorKind::Unavailable, error_chain(&error)),
        StartError::Join(_)
        | StartError::Stopped(_)
        | StartError::DataDir(DataDirError::Quarantined { .. } | DataDirError::Copied { .. }) => {
            Error::new(ErrorKind::FailedPrecondition, error_chain(&error))
        }
        _ => Error::new(ErrorKind::Io, error_chain(&error)),
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Config, message)
}

/// Cancels a start whose future is dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

//! Puts a node together from its settings, and stops it.
//!
//! - `certificates`: those in use, and when they expire.
//! - `quarantine`: a member that may not take part in its cluster.
//! - `process`: the node as a process; `notify`: what a service manager hears of it.

mod apiserver;
mod certificates;
mod etcd_migration;
mod process;
mod quarantine;
mod systemd;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_apiserver::ApiServer;
use holdfast_etcd::authentication::{Authenticator, TokenProvider};
use holdfast_etcd::http::{AccessController, Endpoints, HttpHandler, MetricsRouter};
use holdfast_etcd::{HttpOnlyRouter, Router};
use holdfast_net::listener;
use holdfast_net::listener::{BoundAddress, Listeners, Serve, Socket};
use holdfast_net::shard::Shards;
use holdfast_net::tls::Tls;
use holdfast_store::internal::auth::registry_guard::{self, Enforcement};
use holdfast_store::internal::bootstrap::{
    PreparedMember, RunningMember, StartError as MemberError, bind,
};
use holdfast_store::internal::raft::node::Node;
use holdfast_store::internal::runtime::rlimit::{self, OpenFiles};
use holdfast_store::internal::storage::data_dir::DataDirError;
pub use process::run;

use crate::config::{Config, ConfigError};

/// How long connections may take to finish when the node stops.
const PATIENCE: Duration = Duration::from_secs(5);

/// Why the server failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags are inconsistent.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The store failed to start, or a port could not be opened.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The data folder is that of an etcd.
    #[error("{refusal}. {advice}")]
    OfEtcd {
        /// Says so.
        refusal: String,
        /// How to copy its data.
        advice: String,
    },
    /// The certificates of the resource API cannot be read or made.
    #[error("cannot use the certificates in {folder} (--api-cert-dir)")]
    Certificates {
        /// Their folder.
        folder: String,
        /// What is wrong.
        source: io::Error,
    },
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Member(MemberError::System(error))
    }
}

impl StartError {
    /// Whether the member is to stay up and say why it does not take part.
    fn is_quarantine(&self) -> bool {
        matches!(
            self,
            Self::Member(MemberError::DataDir(
                DataDirError::Quarantined { .. } | DataDirError::Copied { .. }
            ))
        )
    }
}

/// A node that serves.
pub struct Running {
    listeners: Vec<Listeners>,
    shards: Shards,
    stopping: tokio::sync::watch::Sender<bool>,
    api: Arc<ApiServer>,
    /// The last field, so that it is dropped after everything that uses the store.
    member: RunningMember,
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
        let mut is_furnished = self.api.bootstrapped();
        // An error means that the API has ended.
        let _ = is_furnished.wait_for(|is_there| *is_there).await;
    }

    /// Cuts the connections of all clients, as a network does that breaks. They may connect again.
    pub fn disconnect_clients(&self) {
        self.listeners.iter().for_each(Listeners::abort_connections);
    }

    /// Where a listener is bound.
    fn bound(&self, listener: usize) -> &[BoundAddress] {
        self.listeners[listener].bound()
    }

    /// The node itself.
    pub fn node(&self) -> &Node {
        &self.member.handle().node
    }

    /// Stops in order: takes no new requests, waits for running ones, then ends consensus and flushes the state.
    pub async fn stop(self) {
        self.stop_within(PATIENCE).await;
    }

    /// The same, but connections may take only `until` to finish.
    pub async fn stop_within(mut self, mut until: Duration) {
        self.stopping.send_replace(true);
        // A watch never ends by itself. Its client is told now, so that the stop need not wait for its connection.
        self.node().hub().close();
        for listeners in self.listeners {
            let began = Instant::now();
            listeners.stop(until).await;
            until = until.saturating_sub(began.elapsed());
        }
        self.member.stop();
        self.shards.stop();
        self.api.flush_audit_log();
        drop(self.api);
        drop(self.member);
    }
}

/// The listeners of a node, by their place in [`Running`].
const CLIENTS: usize = 0;
const HTTP: usize = 1;
const METRICS: usize = 2;
const API: usize = 3;

/// Starts a node. On return it serves, and everything that was committed before it stopped is applied.
pub fn start(mut config: Config) -> Result<Running, StartError> {
    let files = rlimit::open_files()?;
    let tokens = TokenProvider::parse(&config.auth_token).map_err(ConfigError::Invalid)?;
    let api_access = apiserver::load_auth(config.access.clone()).map_err(ConfigError::Invalid)?;
    // Bind first: a start that cannot serve leaves no trace. Clients that connect now wait until the node is ready.
    let sockets = [
        bind(&config.listen_client_urls)?,
        bind(&config.listen_client_http_urls)?,
        bind(&config.listen_metrics_urls)?,
        bind(&config.listen_api_urls)?,
    ];
    name_port(&mut config.store.advertise_client_urls, &sockets[CLIENTS]);
    let client_tls = certificates::open(config.client_tls.clone())?;
    let prepared =
        PreparedMember::open(config.store.clone(), files).map_err(|error| match &error {
            MemberError::DataDir(DataDirError::EtcdDataDir(member)) => StartError::OfEtcd {
                refusal: error.to_string(),
                advice: etcd_migration::advice(&config, member),
            },
            _ => error.into(),
        })?;

    let [mut clients, http, monitoring, api_sockets] = sockets;
    let (api_tls, authorities) = certificates::of_api(&config, &api_sockets)?;
    // Strangers cannot read the API's keys on the client port. If that has no certificates, the API's let administrators in.
    let borrowed_tls = api_tls
        .clone()
        .filter(|_| config.guards_registry && client_tls.is_none());
    if borrowed_tls.is_some() {
        clients
            .iter_mut()
            .for_each(|socket| socket.allow_scheme(true));
    }
    let apis = api_sockets.iter().map(Socket::bound);
    let api_port = apis
        .max_by_key(|bound| bound.schemes.tls)
        .map_or(0, |bound| bound.address.port());

    let member = prepared.start(Arc::default())?;
    let node = member.handle().node.clone();
    let in_use = [
        client_tls.clone(),
        member.peer_tls().cloned(),
        api_tls.clone(),
    ];
    let in_use: Vec<_> = in_use.into_iter().flatten().collect();
    certificates::export_expiry(node.metrics(), in_use.clone());

    let (stopping, stops) = tokio::sync::watch::channel(false);
    let endpoints = Arc::new(Endpoints::new(node.clone(), config.store.request_timeout));
    let access = AccessController::new(&config.cors, &config.host_whitelist);
    let web = HttpHandler::new(endpoints.clone(), access, config.has_gateway);
    let options = service_options(&config, borrowed_tls.is_some());
    let login = Authenticator::start(tokens, config.bcrypt_cost)?;
    node.sessions().reset(config.auth_token_ttl);
    let service = Router::new(member.handle().clone(), web, login, options, stops);
    let shards = Shards::start(config.client_shards)?;
    shards.handles()[0].spawn(service.monitor_leader(config.store.election_timeout));
    shards.handles()[0].spawn(certificates::watch(in_use));
    let api = Arc::new(apiserver::build(
        &node,
        &config,
        api_access,
        certificates::to_client_ports(&config)?,
        api_port,
        authorities,
    ));
    if !config.listen_api_urls.is_empty() || registry_guard::is_set(&node.reader().view()) {
        certificates::log_protection(&config);
    }
    if !config.listen_api_urls.is_empty() {
        // Read the schemas here, and not on a thread that serves connections.
        holdfast_machinery::scheme::api_resource::Scheme::builtin();
        shards.handles()[0].spawn(api.clone().run());
    }
    let http_only = Arc::new(HttpOnlyRouter(service.clone()));
    let monitor = Arc::new(MetricsRouter(endpoints));
    let serve = Serving {
        shards: &shards,
        options: listen_options(&config, files),
    };
    // In the order of their numbers.
    let listeners = vec![
        serve.start(clients, client_tls.clone().or(borrowed_tls), service)?,
        serve.start(http, client_tls.clone(), http_only)?,
        serve.start(monitoring, client_tls, monitor)?,
        serve.start(api_sockets, api_tls, api.clone())?,
    ];
    Ok(Running {
        listeners,
        shards,
        stopping,
        api,
        member,
    })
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

fn service_options(config: &Config, borrows_tls: bool) -> holdfast_etcd::Options {
    holdfast_etcd::Options {
        response_idle_timeout: config.unread_timeout,
        slow_request: config.slow_request,
        has_extensive_metrics: config.has_extensive_metrics,
        uses_kubernetes_ca: borrows_tls,
        guard: match (config.guards_registry, config.listen_api_urls.is_empty()) {
            (false, _) => Enforcement::Never,
            (true, true) => Enforcement::IfMarked,
            (true, false) => Enforcement::Always,
        },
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
        max_partial_body_bytes: defaults
            .max_partial_body_bytes
            .max(4 * config.store.max_request_bytes),
        ..defaults
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_printed_with_its_causes() {
        let source = io::Error::from(io::ErrorKind::AddrInUse);
        let error = MemberError::Listen {
            url: "http://127.0.0.1:1".to_owned(),
            source,
        };
        let text = holdfast_store::internal::types::error_chain(&error);
        assert!(
            text.starts_with("cannot listen on http://127.0.0.1:1 (another etcd"),
            "{text}"
        );
        assert!(text.ends_with(": address in use"), "{text}");
    }
}

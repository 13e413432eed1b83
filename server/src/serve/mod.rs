//! Builds a node from its configuration, starts it and shuts it down.
//!
//! - `banner`: the first commands to try. `certificates`: loads and renews certificates.
//! - `etcd_migration`: instructions for importing an etcd data directory.
//! - `process`: runs the node as a process. `systemd`: notifies the service manager.
//! - `quarantine`: runs a member that must not participate in its cluster.

pub(crate) mod banner;
mod certificates;
mod etcd_migration;
mod process;
mod quarantine;
mod systemd;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_etcd::authentication::{Authenticator, TokenProvider};
use holdfast_etcd::http::{AccessController, Endpoints, HttpHandler, MetricsRouter};
use holdfast_etcd::registry_guard;
use holdfast_etcd::{HttpOnlyRouter, Router};
use holdfast_net::listener;
use holdfast_net::listener::{BoundAddress, Listeners, Serve, Socket};
use holdfast_net::panics::restarting;
use holdfast_net::rlimit;
use holdfast_net::rlimit::OpenFiles;
use holdfast_net::shard::Shards;
use holdfast_net::tls::Tls;
use holdfast_store::auth::Enforcement;
use holdfast_store::data_dir::DataDirError;
use holdfast_store::start::{StartError as MemberError, bind};
use holdfast_store::{Builder, Store};
pub use process::run;

use crate::config::{Config, ConfigError};
use crate::kubernetes::{self, ApiServer, NodeParts};
use crate::managed;
use crate::managed::manager::Manager;
use crate::managed::service::ClusterApi;

/// How long connections may take to drain at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the server failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags are inconsistent.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The store failed to start, or a port could not be opened.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The data directory belongs to etcd.
    #[error("{message}. {instructions}")]
    EtcdDataDir {
        /// The underlying error message.
        message: String,
        /// Instructions for importing the data.
        instructions: String,
    },
    /// The certificates and keys from `holdfast init` or `holdfast join` cannot be read or renewed.
    #[error(transparent)]
    Managed(io::Error),
    /// The Kubernetes API cannot read its files or its objects. The message says what to do.
    #[error("{0}")]
    Kubernetes(String),
    /// The certificates of the Kubernetes API cannot be read or generated.
    #[error("cannot use the certificates in {dir} (--api-cert-dir)")]
    Certificates {
        /// The certificate directory.
        dir: String,
        /// The underlying error.
        source: io::Error,
    },
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Member(MemberError::System(error))
    }
}

impl StartError {
    /// Returns whether the member should stay up in quarantine and report this error.
    fn is_quarantine(&self) -> bool {
        matches!(
            self,
            Self::Member(MemberError::DataDir(
                DataDirError::Quarantined { .. } | DataDirError::Copied { .. }
            ))
        )
    }
}

/// A running node.
pub struct Running {
    listeners: Vec<Listeners>,
    shards: Shards,
    shutdown_delay: Duration,
    draining: tokio::sync::watch::Sender<bool>,
    api: Option<Arc<ApiServer>>,
    /// The last field, so that it is dropped after everything that uses the store.
    store: Store,
}

impl Running {
    /// Returns the address of the first client listener. If port 0 was configured, it has the assigned port.
    pub fn client_addr(&self) -> SocketAddr {
        self.bound(CLIENTS)[0].address
    }

    /// Returns the address of the first Kubernetes API listener, if the API is enabled.
    pub fn api_addr(&self) -> Option<SocketAddr> {
        self.bound(API).first().map(|bound| bound.address)
    }

    /// Waits until the Kubernetes API has its bootstrap objects, such as the `default` namespace. The leader creates
    /// them, so do not wait for this on other members.
    pub async fn bootstrapped(&self) {
        if let Some(api) = &self.api {
            // An error means that the API server has stopped.
            let _ = api.bootstrapped().wait_for(|is_done| *is_done).await;
        }
    }

    /// Aborts all client connections, as a network failure would. Clients may reconnect.
    pub fn disconnect_clients(&self) {
        self.listeners.iter().for_each(Listeners::abort_connections);
    }

    /// Returns the bound addresses of a listener.
    fn bound(&self, listener: usize) -> &[BoundAddress] {
        self.listeners.get(listener).map_or(&[], Listeners::bound)
    }

    /// Writes the buffered audit events of the Kubernetes API.
    pub(crate) fn flush_audit_log(&self) {
        self.api.iter().for_each(|api| api.flush_audit_log());
    }

    /// Returns the store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Shuts down so that clients do not notice: fails the readiness checks, transfers leadership, tells the clients to
    /// reconnect, finishes their requests as a follower, and only then stops Raft and flushes the state.
    pub async fn stop(self) {
        self.stop_within(DRAIN_TIMEOUT).await;
    }

    /// Like [`stop`](Self::stop), but waits at most `timeout` for connections to drain.
    pub async fn stop_within(mut self, timeout: Duration) {
        self.store.announce_shutdown();
        if let Some(api) = &self.api {
            api.announce_shutdown().await;
        }
        self.store.step_down().await;
        tokio::time::sleep(self.shutdown_delay).await;

        let deadline = Instant::now() + timeout;
        let remaining = || deadline.saturating_duration_since(Instant::now());
        self.listeners.iter().for_each(Listeners::go_away);
        self.draining.send_replace(true);
        self.api.iter().for_each(|api| api.end_watches());
        // Kubernetes requests depend on watches of the hub.
        for listeners in self.listeners.split_off(API) {
            listeners.stop(remaining()).await;
        }
        // This ends the watches of etcd clients.
        self.store.hub().close();
        for listeners in self.listeners {
            listeners.stop(remaining()).await;
        }
        self.store.clone().shutdown().await;
        self.shards.stop();
        self.api.iter().for_each(|api| api.flush_audit_log());
        drop(self.api);
        drop(self.store);
    }
}

/// Indexes into the listeners of [`Running`].
const CLIENTS: usize = 0;
const HTTP: usize = 1;
const METRICS: usize = 2;
const API: usize = 3;

/// Starts a node. On return, it is serving and has applied everything that was committed before it last stopped,
/// unless it finds no quorum: see [`Store::readiness`].
pub fn start(mut config: Config) -> Result<Running, StartError> {
    let files = rlimit::open_files()?;
    let tokens = TokenProvider::parse(&config.auth_token).map_err(ConfigError::Invalid)?;
    let api_files = kubernetes::load(&config).map_err(StartError::Kubernetes)?;
    // Bind first, so that a failure leaves nothing on disk. Clients that connect now wait until the node is ready.
    let sockets = [
        bind(&config.listen_client_urls)?,
        bind(&config.listen_client_http_urls)?,
        bind(&config.listen_metrics_urls)?,
        bind(&[&config.listen_api_urls[..], &config.listen_join_urls].concat())?,
    ];
    resolve_port_zero(&mut config.store.advertise_client_urls, &sockets[CLIENTS]);
    let cluster_state = config.is_managed.then(|| {
        let state = managed::files::load(&config.layout())?;
        managed::files::write(&config, &state).map(|()| state)
    });
    let cluster_state = cluster_state.transpose().map_err(StartError::Managed)?;
    let client_tls = certificates::open(config.client_tls.clone())?;
    let prepared = Builder::from(config.store.clone())
        .open()
        .map_err(|error| match &error {
            MemberError::DataDir(DataDirError::EtcdDataDir(member)) => StartError::EtcdDataDir {
                message: error.to_string(),
                instructions: etcd_migration::instructions(&config, member),
            },
            _ => error.into(),
        })?;

    let [mut clients, http, monitoring, api_sockets] = sockets;
    let api_address = certificates::secure_address(&api_sockets);
    let (api_tls, bundles) = certificates::load_for_api(&config, api_address)?;
    let bundles = Arc::new(bundles);
    // Anonymous clients cannot read the Kubernetes API's keys on the client port. If that port has no certificates, it
    // uses those of the API, so that administrators can authenticate.
    let fallback_tls = api_tls
        .clone()
        .filter(|_| config.guards_registry && client_tls.is_none());
    if fallback_tls.is_some() {
        clients
            .iter_mut()
            .for_each(|socket| socket.allow_scheme(true));
    }
    let apis = api_sockets.iter().map(Socket::bound);
    let api_port = apis
        .max_by_key(|bound| bound.schemes.tls)
        .map_or(0, |bound| bound.address.port());

    let peer_tls = prepared.peer_tls().cloned();
    let store = prepared.start()?;
    let tls_configs = [client_tls.clone(), peer_tls, api_tls.clone()];
    let tls_configs: Vec<_> = tls_configs.into_iter().flatten().collect();
    certificates::export_expiry(store.metrics(), tls_configs.clone());

    let (draining, draining_rx) = tokio::sync::watch::channel(false);
    let endpoints = Arc::new(Endpoints::new(store.clone(), config.store.request_timeout));
    let access = AccessController::new(&config.cors, &config.host_whitelist);
    let http_handler = HttpHandler::new(endpoints.clone(), access, config.has_gateway);
    let (warning, warning_rx) = tokio::sync::watch::channel(None);
    let fallback_address = clients.first().filter(|_| fallback_tls.is_some());
    let options = service_options(
        &config,
        fallback_address.map(|socket| socket.bound().address),
        warning_rx,
    );
    let authenticator = Authenticator::start(tokens, config.bcrypt_cost)?;
    store.sessions().reset(config.auth_token_ttl);
    let service = Router::new(
        store.clone(),
        http_handler,
        authenticator,
        options,
        draining_rx,
    );
    let shards = Shards::start(config.client_shards)?;
    shards.handles()[0].spawn(restarting("certificate monitor", move || {
        certificates::monitor_expiry(tls_configs.clone())
    }));
    let client_cas = bundles.clone();
    let parts = NodeParts {
        store: store.clone(),
        dialer: certificates::client_port_dialer(&config)?,
        port: api_port,
        client_ca: Box::new(move || client_cas.client()),
        request_header_ca: bundles.request_header.clone(),
        warning,
    };
    let api = kubernetes::start(&config, api_files, parts, &shards.handles()[0])
        .map_err(StartError::Kubernetes)?;
    let has_objects = api.is_some() || registry_guard::MARKER.is_set(&store.reader().view());
    if has_objects && !config.listen_client_urls.is_empty() {
        certificates::log_registry_guard(&config);
    }
    let http_only = Arc::new(HttpOnlyRouter(service.clone()));
    let monitor = Arc::new(MetricsRouter(endpoints));
    let serve = ListenerFactory {
        shards: &shards,
        options: listen_options(&config, files),
    };
    let serve_api = ListenerFactory {
        shards: &shards,
        options: api_listen_options(&config, files),
    };
    let api_listeners = if let Some(state) = cluster_state {
        let on_write = Box::new(move || bundles.reload());
        let manager = Arc::new(Manager::new(config.clone(), store.clone(), state, on_write));
        let task = manager.clone();
        shards.handles()[0].spawn(restarting("cluster manager", move || task.clone().run()));
        let kubernetes = api.clone();
        Some(serve_api.start(
            api_sockets,
            api_tls,
            Arc::new(ClusterApi {
                manager,
                kubernetes,
            }),
        )?)
    } else if let Some(api) = api.clone() {
        if let Some(address) = api_address {
            let config = Arc::new(config.clone());
            shards.handles()[0].spawn(restarting("certificate renewal", move || {
                certificates::renew_generated(config.clone(), address, bundles.clone())
            }));
        }
        Some(serve_api.start(api_sockets, api_tls, api)?)
    } else {
        None
    };
    // In index order: `CLIENTS`, `HTTP`, `METRICS`, `API`.
    let mut listeners = vec![
        serve.start(clients, client_tls.clone().or(fallback_tls), service)?,
        serve.start(http, client_tls.clone(), http_only)?,
        serve.start(monitoring, client_tls, monitor)?,
    ];
    listeners.extend(api_listeners);
    Ok(Running {
        listeners,
        shards,
        shutdown_delay: config.shutdown_delay,
        draining,
        api,
        store,
    })
}

/// Replaces port 0 in the advertised URLs with the port that the OS assigned.
fn resolve_port_zero(advertised: &mut [String], sockets: &[Socket]) {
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

/// `fallback_address` is that of the client port, if it uses the certificates of the Kubernetes API.
fn service_options(
    config: &Config,
    fallback_address: Option<SocketAddr>,
    warning: tokio::sync::watch::Receiver<Option<&'static str>>,
) -> holdfast_etcd::Options {
    holdfast_etcd::Options {
        response_idle_timeout: config.unread_timeout,
        slow_request: config.slow_request,
        has_extensive_metrics: config.has_extensive_metrics,
        uses_kubernetes_ca: fallback_address.is_some(),
        snapshot_command: fallback_address
            .filter(|_| config.api_identity.is_none())
            .map(|address| certificates::snapshot_command(config, address)),
        warning,
        guard: match (config.guards_registry, config.listen_api_urls.is_empty()) {
            (false, _) => Enforcement::Never,
            (true, true) => Enforcement::IfMarked(&registry_guard::MARKER),
            (true, false) => Enforcement::Always,
        },
    }
}

/// Starts listeners with shared shards and options.
struct ListenerFactory<'a> {
    shards: &'a Shards,
    options: listener::Options,
}

impl ListenerFactory<'_> {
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

fn api_listen_options(config: &Config, files: OpenFiles) -> listener::Options {
    // A hostile connection can hold up to about one MiB.
    let affordable = || usize::try_from(rlimit::memory() >> 20).unwrap_or(usize::MAX);
    listener::Options {
        max_connections: config
            .api_max_connections
            .unwrap_or_else(affordable)
            .min(files.connections),
        max_concurrent_streams: config.api_max_concurrent_streams,
        // A body is not read while its request waits for authentication.
        connection_window: 512 * 1024,
        ..listen_options(config, files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_printed_with_its_sources() {
        let source = io::Error::from(io::ErrorKind::AddrInUse);
        let error = MemberError::Listen {
            url: "http://127.0.0.1:1".to_owned(),
            source,
        };
        let message = holdfast_api::error_chain(&error);
        assert!(
            message.starts_with("cannot listen on http://127.0.0.1:1 (another etcd"),
            "{message}"
        );
        assert!(message.ends_with(": address in use"), "{message}");
    }
}

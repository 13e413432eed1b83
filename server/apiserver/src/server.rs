//! Assembles the API server.

use std::io;
use std::sync::Arc;

use holdfast_machinery::admission::podsecurity;
use holdfast_net::body::Body;
use holdfast_net::listener::{Peer, RequestBody, Serve};
use holdfast_net::offload::Offload;
use holdfast_net::panics::restarting;
use http::Response;
use tokio::sync::watch;

use crate::admission::Admission;
use crate::admission::plugin::podsecurity::load_configuration;
use crate::aggregator::Aggregator;
use crate::audit::{Audit, Backend};
use crate::authentication::{Authenticator, TokenAuthenticators};
use crate::authorization::Authorizer;
use crate::controllers::bootstrap::BootstrapState;
use crate::discovery::ResourceSetCache;
use crate::endpoints::Handler;
use crate::endpoints::filters::priority::Classifier;
use crate::endpoints::ui::UiHandler;
use crate::flowcontrol::decode_budget::DecodeBudget;
use crate::flowcontrol::{FlowControl, MAX_CONCURRENT_LARGE_REQUESTS};
use crate::metrics::Metrics;
use crate::options::{AuthOptions, Host, Options};
use crate::registry::Registry;
use crate::storage::Storage;
use crate::storage::client::StorageClient;
use crate::webhook::{Webhook, load_webhook};
use crate::{controllers, proxy};

/// [`AuthOptions`] with the contents of the files that they name.
pub struct AuthConfig {
    options: AuthOptions,
    tokens: TokenAuthenticators,
    authorization_webhook: Option<Webhook>,
    pod_security: podsecurity::Configuration,
    audit: Option<Audit>,
    clients: proxy::Clients,
}

impl AuthConfig {
    /// Loads the files that the options name. If there is an audit log, calls `start_audit_backend` with its output.
    ///
    /// # Errors
    ///
    /// Returns a message that names the flag and the file that cannot be used.
    pub fn load(
        options: AuthOptions,
        start_audit_backend: impl FnOnce(Box<dyn io::Write + Send>) -> io::Result<Arc<dyn Backend>>,
    ) -> Result<Self, String> {
        let webhook = options
            .authorization_webhook
            .as_deref()
            .map(|path| load_webhook("authorization-webhook-config-file", path));
        Ok(Self {
            clients: proxy::Clients::open(&options.proxy)?,
            tokens: TokenAuthenticators::open(&options)?,
            authorization_webhook: webhook.transpose()?,
            pod_security: options
                .admission_config
                .as_deref()
                .map(load_configuration)
                .transpose()?
                .unwrap_or_default(),
            audit: options
                .audit
                .as_ref()
                .map(|audit| Audit::open(audit, start_audit_backend))
                .transpose()?,
            options,
        })
    }
}

/// The Kubernetes API server of one member. Pass it to a listener, and spawn [`ApiServer::run`].
pub struct ApiServer {
    handler: Arc<Handler>,
}

impl ApiServer {
    /// Creates the server and registers its metrics.
    ///
    /// # Panics
    ///
    /// Panics if `metrics` already has the metrics of an API server.
    pub fn new(
        storage: Arc<dyn Storage>,
        host: Box<dyn Host>,
        ui: Box<dyn UiHandler>,
        auth: AuthConfig,
        options: Options,
        metrics: &prometheus::Registry,
    ) -> Self {
        let storage = StorageClient::new(storage, options.max_request_bytes);
        let metrics =
            Arc::new(Metrics::register(metrics).expect("the metrics are registered once"));
        let auth_options = Arc::new(auth.options);
        let resource_sets = Arc::new(ResourceSetCache::new());
        let authenticator = Arc::new(Authenticator::new(
            storage.clone(),
            auth_options.clone(),
            auth.tokens,
        ));
        let authorizer = Arc::new(Authorizer::new(
            storage.clone(),
            auth_options.clone(),
            auth.authorization_webhook,
        ));
        let registry = Registry {
            storage: storage.clone(),
            resource_sets: resource_sets.clone(),
            authenticator: authenticator.clone(),
            authorizer: authorizer.clone(),
            admission: Admission::new(
                storage.clone(),
                authorizer.clone(),
                resource_sets.clone(),
                auth_options.clone(),
                auth.pod_security,
                options.runs_controllers,
            ),
            aggregator: Aggregator::new(
                resource_sets.clone(),
                auth_options.proxy.aggregator_identity.clone(),
            ),
            options,
            auth_options: auth_options.clone(),
            metrics: metrics.clone(),
            decode_budget: DecodeBudget::default(),
            shutdown: Default::default(),
        };
        let handler = Handler {
            storage,
            resource_sets,
            authenticator,
            authorizer,
            registry,
            auth_options,
            audit: auth.audit,
            classifier: Classifier::default(),
            flow_control: FlowControl::default(),
            clients: auth.clients,
            large_requests: Offload::new(MAX_CONCURRENT_LARGE_REQUESTS),
            bootstrap_state: BootstrapState::default(),
            metrics,
            host,
            ui,
        };
        Self {
            handler: Arc::new(handler),
        }
    }

    /// Runs the reflectors, and the controllers whenever this member is the leader. Never returns.
    pub async fn run(self: Arc<Self>) {
        let (handler, storage) = (&*self.handler, &self.handler.storage);
        tokio::join!(
            restarting("CRD reflector", || handler.resource_sets.run(storage)),
            restarting("RBAC reflector", || handler.authorizer.rbac.run(storage)),
            restarting("FlowSchema reflector", || handler.classifier.run(storage)),
            restarting("APIService reflector", || handler
                .registry
                .aggregator
                .run(storage)),
            controllers::run(&handler.registry, &*handler.host, &handler.bootstrap_state),
        );
    }

    /// Returns a channel that turns true once this member has created the bootstrap objects, or a health check has seen
    /// them.
    pub fn bootstrapped(&self) -> watch::Receiver<bool> {
        self.handler.bootstrap_state.0.subscribe()
    }

    /// Makes a new key sign service account tokens; older ones still verify them. With `retires_old_keys`, removes the
    /// older keys instead.
    ///
    /// # Errors
    ///
    /// Fails without a quorum, or if the key comes from a file.
    pub async fn rotate_signing_key(&self, retires_old_keys: bool) -> Result<(), String> {
        let rotated = controllers::signing_key::rotate(&self.handler.registry, retires_old_keys);
        rotated.await.map_err(|error| error.message)
    }

    /// Begins a graceful shutdown: fails `/readyz`, and withdraws this member from the `default/kubernetes` Service.
    pub async fn announce_shutdown(&self) {
        self.handler.registry.shutdown.announce();
        controllers::endpoint_reconciler::withdraw(&self.handler.registry).await;
    }

    /// Ends all watches, within three seconds. Their clients resume on another member.
    pub fn end_watches(&self) {
        self.handler.registry.shutdown.drain();
    }

    /// Flushes the audit log. Call it on shutdown.
    pub fn flush_audit_log(&self) {
        if let Some(audit) = &self.handler.audit {
            audit.flush();
        }
    }
}

impl Serve for ApiServer {
    fn respond(
        &self,
        peer: &Peer,
        request: http::Request<RequestBody>,
    ) -> impl Future<Output = Response<Body>> + Send {
        self.handler.serve(peer, request)
    }
}

//! Connects the Kubernetes API server to the node.

use std::sync::Arc;
use std::time::Instant;

use holdfast_apiserver::options::{AuthOptions, Host, Options};
use holdfast_apiserver::storage::encryption::EncryptionConfig;
use holdfast_apiserver::{ApiServer, AuthConfig, audit};
use holdfast_net::dialer::Dialer;
use holdfast_store::version::HOLDFAST_VERSION;
use holdfast_store::{Store, metrics};
use tokio::sync::watch;

use super::StartError;
use super::certificates::CaBundles;
use crate::config::Config;
use crate::kube_storage::NodeStorage;
use crate::logging::Queue;
use crate::ui::Ui;

/// Loads the files that the authentication, authorization and audit flags name, and opens the audit log.
pub(super) fn load_auth(options: AuthOptions) -> Result<AuthConfig, String> {
    AuthConfig::load(options, |output| {
        Ok(Queue::start(
            "audit",
            audit::MAX_BUFFERED_BYTES,
            output,
            audit::lost_events_line,
        )?)
    })
}

/// What the API server takes from the rest of the node.
pub(super) struct Parts {
    pub(super) auth: AuthConfig,
    pub(super) encryption: EncryptionConfig,
    /// Connects to the client ports of other members.
    pub(super) dialer: Dialer,
    pub(super) port: u16,
    pub(super) bundles: Arc<CaBundles>,
    pub(super) warning: watch::Sender<Option<&'static str>>,
}

/// Builds the API server. Fails if stored objects are not its own, or cannot be decrypted.
pub(super) fn build(store: &Store, config: &Config, parts: Parts) -> Result<ApiServer, StartError> {
    let Parts {
        auth,
        encryption,
        dialer,
        port,
        bundles,
        warning,
    } = parts;
    let storage = Arc::new(NodeStorage::new(store.clone()));
    if !config.listen_api_urls.is_empty() {
        storage
            .check_ownership()
            .map_err(StartError::ForeignObjects)?;
        encryption
            .verify(&*storage)
            .map_err(StartError::Encryption)?;
    }
    let storage = encryption.wrap(storage);
    let ui = Box::new(Ui::new(store.clone(), storage.clone(), dialer));
    let options = Options {
        holdfast_version: HOLDFAST_VERSION,
        max_request_bytes: config.store.max_request_bytes,
        port,
        advertise_address: config.endpoint_address(),
        request_timeout: config.api_request_timeout,
        slow_request_threshold: config.slow_request,
        service_cidr: config.service_cidr,
        request_header_ca: bundles.request_header.clone(),
        runs_controllers: config.runs_controllers,
        faults: config.api_faults.clone(),
    };
    let host = Box::new(NodeHost {
        store: store.clone(),
        bundles,
        warning,
    });
    Ok(ApiServer::new(
        storage,
        host,
        ui,
        auth,
        options,
        store.metrics().registry(),
    ))
}

struct NodeHost {
    store: Store,
    bundles: Arc<CaBundles>,
    warning: watch::Sender<Option<&'static str>>,
}

impl Host for NodeHost {
    fn client_ca(&self) -> String {
        self.bundles.client()
    }

    fn set_warning(&self, warning: Option<&'static str>) {
        self.warning.send_replace(warning);
    }

    fn render_metrics(&self) -> (&'static str, String) {
        (metrics::CONTENT_TYPE, self.store.metrics().render())
    }
}

impl audit::Backend for Queue {
    fn write(&self, line: &str) {
        self.add(line, false);
    }

    fn flush(&self, deadline: Instant) {
        Queue::flush(self, deadline);
    }
}

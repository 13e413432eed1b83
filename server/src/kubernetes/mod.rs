//! Connects the Kubernetes API server to the node. Without the feature `kubernetes`, `disabled.rs` takes its place.
//!
//! - `storage`: the API server's storage interface, on the store.
//! - `ui`: the views of objects in the web UI.

mod node_parts;
mod storage;
mod ui;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

pub(crate) use holdfast_apiserver::ApiServer;
use holdfast_apiserver::options::{Host, Options};
use holdfast_apiserver::storage::encryption::EncryptionConfig;
use holdfast_apiserver::{AuthConfig, audit};
use holdfast_store::request::Readiness;
use holdfast_store::version::HOLDFAST_VERSION;
use holdfast_store::{Store, metrics};
use tokio::runtime::Handle;

pub(crate) use self::node_parts::NodeParts;
use self::storage::NodeStorage;
use crate::config::Config;
use crate::logging::Queue;

/// The contents of the files that the flags name.
pub(crate) struct Files {
    auth: AuthConfig,
    encryption: EncryptionConfig,
}

/// Loads the files for authentication, authorization, audit and encryption, and opens the audit log.
pub(crate) fn load(config: &Config) -> Result<Files, String> {
    let auth = AuthConfig::load(config.api_auth.clone(), |output| {
        Ok(Queue::start(
            "audit",
            audit::MAX_BUFFERED_BYTES,
            output,
            audit::lost_events_line,
        )?)
    })?;
    let encryption = config
        .encryption_config
        .as_deref()
        .map(EncryptionConfig::load);
    let encryption = encryption.transpose().map_err(|message| {
        format!("{message}. If that file is lost, copy it from another member or restore a backup")
    })?;
    Ok(Files {
        auth,
        encryption: encryption.unwrap_or_default(),
    })
}

/// Checks that a file is a valid encryption configuration.
pub(crate) fn check_encryption_config(path: &Path) -> Result<(), String> {
    EncryptionConfig::load(path).map(drop)
}

/// Returns the CA files that the flags name: for clients, and for authenticating proxies.
pub(crate) fn ca_files(config: &Config) -> (Option<PathBuf>, Option<PathBuf>) {
    let proxy = config.api_auth.request_header.as_ref();
    (
        config.api_auth.client_ca_file.clone(),
        proxy.map(|proxy| proxy.client_ca_file.clone()),
    )
}

/// Starts the API server, if it is enabled. Fails if stored objects are not its own, or cannot be decrypted.
pub(crate) fn start(
    config: &Config,
    files: Files,
    node: NodeParts,
    runtime: &Handle,
) -> Result<Option<Arc<ApiServer>>, String> {
    if config.listen_api_urls.is_empty() {
        return Ok(None);
    }
    let proxy = &config.api_auth.proxy;
    if proxy.kubelet_identity.is_some() && proxy.kubelet_ca_file.is_none() {
        tracing::warn!(
            "the certificates of kubelets are not verified; set --kubelet-certificate-authority"
        );
    }
    let store = node.store.clone();
    let storage = Arc::new(NodeStorage::new(store.clone()));
    storage.check_ownership()?;
    let encryption = Arc::new(files.encryption);
    if store.is_starting() {
        runtime.spawn(verify_when_ready(
            store.clone(),
            storage.clone(),
            encryption.clone(),
        ));
    } else {
        encryption.verify(&*storage)?;
    }
    let storage = encryption.wrap(storage);
    let ui = Box::new(ui::Ui {
        base: crate::ui::Ui::new(store.clone(), node.dialer.clone()),
        store: store.clone(),
        storage: storage.clone(),
    });
    let options = Options {
        holdfast_version: HOLDFAST_VERSION,
        max_request_bytes: config.store.max_request_bytes,
        port: node.port,
        advertise_address: config.endpoint_address(),
        request_timeout: config.api_request_timeout,
        slow_request_threshold: config.slow_request,
        service_cidr: config.service_cidr,
        request_header_ca: node.request_header_ca.clone(),
        runs_controllers: config.runs_controllers,
        faults: config.api_faults.clone(),
    };
    let registry = store.metrics().registry();
    let api = Arc::new(ApiServer::new(
        storage,
        Box::new(node),
        ui,
        files.auth,
        options,
        registry,
    ));
    // Load the schemas here rather than on a thread that serves connections.
    holdfast_machinery::scheme::api_resource::Scheme::builtin();
    runtime.spawn(api.clone().run());
    Ok(Some(api))
}

/// Checks the stored objects once the member has caught up. Until then they may be encrypted with a retired key.
async fn verify_when_ready(
    store: Store,
    storage: Arc<NodeStorage>,
    encryption: Arc<EncryptionConfig>,
) {
    if store
        .readiness()
        .wait_for(|readiness| *readiness == Readiness::Ready)
        .await
        .is_ok()
        && let Err(error) = storage
            .check_ownership()
            .and_then(|()| encryption.verify(&*storage))
    {
        store.stop_with_error(error);
    }
}

impl Host for NodeParts {
    fn client_ca(&self) -> String {
        (self.client_ca)()
    }

    fn is_starting(&self) -> bool {
        self.store.is_starting()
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

//! Connects the Kubernetes API server to the node.

use std::sync::Arc;
use std::time::Instant;

use holdfast_apiserver::options::{AuthOptions, Host, Options};
use holdfast_apiserver::{ApiServer, AuthConfig, audit};
use holdfast_net::dialer::Dialer;
use holdfast_store::internal::metrics;
use holdfast_store::internal::raft::node::Node;
use holdfast_store::internal::version::HOLDFAST_VERSION;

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

/// Builds the API server. `dialer` connects to the client ports of other members.
pub(super) fn build(
    node: &Node,
    config: &Config,
    auth: AuthConfig,
    dialer: Dialer,
    port: u16,
    [client_ca, request_header_ca]: [String; 2],
) -> ApiServer {
    let storage = Arc::new(NodeStorage {
        node: node.clone(),
        request_timeout: config.store.request_timeout,
        max_request_bytes: config.store.max_request_bytes,
    });
    let ui = Box::new(Ui::new(node.clone(), storage.clone(), dialer));
    let options = Options {
        holdfast_version: HOLDFAST_VERSION,
        max_request_bytes: config.store.max_request_bytes,
        port,
        advertise_address: config.advertise_address,
        slow_request_threshold: config.slow_request,
        service_cidr: config.service_cidr,
        client_ca,
        request_header_ca,
        runs_controllers: config.runs_controllers,
        faults: config.api_faults.clone(),
    };
    let host = Box::new(NodeHost(node.clone()));
    ApiServer::new(storage, host, ui, auth, options, node.metrics().registry())
}

struct NodeHost(Node);

impl Host for NodeHost {
    fn member_urls(&self) -> Vec<String> {
        let members = self.0.reader().view().members.list();
        members
            .into_iter()
            .flat_map(|member| member.client_urls)
            .collect()
    }

    fn render_metrics(&self) -> (&'static str, String) {
        (metrics::CONTENT_TYPE, self.0.metrics().render())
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

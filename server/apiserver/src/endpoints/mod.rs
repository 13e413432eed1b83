//! The HTTP layer. Every request passes through `filters` and then reaches `handlers`, which serve it or pass it on to
//! the registry.

mod connect;
mod faults;
pub(crate) mod filters;
pub(crate) mod handlers;
pub(crate) mod health;
pub(crate) mod openid;
pub(crate) mod ui;

use std::sync::Arc;

use holdfast_net::offload::Offload;

use crate::audit::Audit;
use crate::authentication::Authenticator;
use crate::authorization::Authorizer;
use crate::controllers::bootstrap::BootstrapState;
use crate::discovery::ResourceSetCache;
use crate::flowcontrol::FlowControl;
use crate::metrics::Metrics;
use crate::options::{AuthOptions, Host};
use crate::proxy;
use crate::registry::Registry;
use crate::storage::client::StorageClient;
use filters::priority::Classifier;
use ui::UiHandler;

/// The HTTP handler chain.
pub(crate) struct Handler {
    pub(crate) storage: StorageClient,
    pub(crate) resource_sets: Arc<ResourceSetCache>,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) registry: Registry,
    pub(crate) auth_options: Arc<AuthOptions>,
    pub(crate) audit: Option<Audit>,
    pub(crate) classifier: Classifier,
    pub(crate) flow_control: FlowControl,
    pub(crate) clients: proxy::Clients,
    /// The threads for requests with a large body.
    pub(crate) large_requests: Offload,
    pub(crate) bootstrap_state: BootstrapState,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) host: Box<dyn Host>,
    pub(crate) ui: Box<dyn UiHandler>,
}

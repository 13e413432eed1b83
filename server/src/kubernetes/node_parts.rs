//! What the Kubernetes API takes from the rest of the node.

use holdfast_net::dialer::Dialer;
use holdfast_store::Store;
use tokio::sync::watch;

pub(crate) struct NodeParts {
    pub(crate) store: Store,
    /// Connects to the client ports of other members.
    pub(crate) dialer: Dialer,
    /// The port of the API.
    pub(crate) port: u16,
    /// Returns the current CAs of clients, as PEM.
    pub(crate) client_ca: Box<dyn Fn() -> String + Send + Sync>,
    /// The CAs of authenticating proxies, as PEM.
    pub(crate) request_header_ca: String,
    /// A warning for the status of the member.
    pub(crate) warning: watch::Sender<Option<&'static str>>,
}

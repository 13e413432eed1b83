//! The peer protocol, independent of the transport, and its gRPC implementation.
//!
//! - `rpc`: the table of RPCs.
//! - `addresses`: the peer URLs of each member.
//! - `handshake`: detects members that have lost data.
//! - `client`, `server`: the two sides of the gRPC transport.
//! - `identity`, `authorization`: authenticate and authorize callers.
//!
//! The [`Peer`] trait is implemented by both the client for a remote member and the local request handler, so a
//! simulated network can replace the real one.

pub(crate) mod addresses;
pub(crate) mod authorization;
pub(crate) mod client;
pub(crate) mod handshake;
pub(crate) mod identity;
mod rpc;
pub(crate) mod server;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use authorization::Authorized;
use handshake::LocalMember;
use holdfast_net::BoxFuture;
pub use rpc::{Peer, Request, RequestStream, Response, ResponseStream};

use crate::types::NodeError;

/// The error of a peer RPC.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// There is no connection, so nothing was sent.
    #[error("no connection to member {0:x}")]
    NotConnected(u64),
    /// The peer rejected the request, which had no effect.
    #[error("rejected: {0}")]
    Rejected(String),
    /// The peer rejected the request because the caller with this ID was removed.
    #[error(
        "member {0:x} was removed from the cluster; to bring it back, add it again (etcdctl member add), and start it \
         with an empty data directory and --initial-cluster-state=existing"
    )]
    Removed(u64),
    /// The connection broke or the response was invalid. The request may have been executed.
    #[error("the RPC was interrupted: {0}")]
    Interrupted(String),
}

impl PeerError {
    pub(crate) fn rejected(reason: impl ToString) -> Self {
        Self::Rejected(reason.to_string())
    }

    pub(crate) fn interrupted(reason: impl ToString) -> Self {
        Self::Interrupted(reason.to_string())
    }

    /// Converts the error of an idempotent call to the leader.
    pub(crate) fn into_retry(self) -> NodeError {
        NodeError::LeaderChanged
    }
}

/// Creates links to the other members.
pub trait Transport: Send + Sync + 'static {
    /// Creates a dedicated link, so that its requests do not delay those on other links.
    fn peer_client(&self, to: u64, purpose: &'static str) -> Arc<dyn Peer>;

    /// Returns the shared link for short RPCs.
    fn control(&self, to: u64) -> Arc<dyn Peer>;

    /// Returns how long there has continuously been at least one connection to a member.
    fn connected_for(&self, to: u64) -> Duration;

    /// Resolves when the connection of the shared link to a member closes. Never resolves if there is none.
    fn disconnected(&self, to: u64) -> BoxFuture<()>;
}

/// Dispatches peer requests to the local member once Raft is running.
#[derive(Default)]
pub struct Inbound {
    local: OnceLock<(Arc<dyn Peer>, Arc<dyn LocalMember>)>,
}

impl Inbound {
    /// Starts serving peer requests.
    pub fn open(&self, peer: Arc<dyn Peer>, member: Arc<dyn LocalMember>) {
        // A node starts only once.
        let _ = self.local.set((peer, member));
    }

    /// Returns the handler for requests from `caller`, or `None` while the node is starting.
    pub fn local(&self, caller: u64) -> Option<Arc<dyn Peer>> {
        let (local, local_member) = self.local.get()?.clone();
        Some(Arc::new(Authorized {
            caller,
            local,
            local_member,
        }))
    }

    /// Returns the local member's state, or `None` while the node is starting.
    pub fn local_member(&self) -> Option<Arc<dyn LocalMember>> {
        self.local
            .get()
            .map(|(_, local_member)| local_member.clone())
    }
}

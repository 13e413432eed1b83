//! The peer protocol, independent of the transport, and its gRPC implementation.
//!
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
pub(crate) mod server;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use authorization::Authorized;
use futures_util::Stream;
use handshake::LocalMember;
use holdfast_net::BoxFuture;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, ForwardRequest, ForwardResponse, HandshakeRequest,
    HandshakeResponse, HashRequest, HashResponse, HealthRequest, HealthResponse, LeasesRequest,
    LeasesResponse, ReadIndexRequest, ReadIndexResponse, SnapshotRequest, SnapshotResponse,
    TermRequest, TermResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};

/// An ordered stream of requests.
pub type RequestStream<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

/// An ordered stream of responses. It ends after an error.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, PeerError>> + Send>>;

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
}

/// The RPCs between members.
pub trait Peer: Send + Sync + 'static {
    /// Exchanges recorded progress in the handshake.
    fn hello(&self, request: HandshakeRequest) -> BoxFuture<Result<HandshakeResponse, PeerError>>;

    /// Appends a leader's entries to the peer's log.
    fn append(
        &self,
        requests: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>>;

    /// Requests a vote or a pre-vote.
    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>>;

    /// Announces a leadership transfer.
    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderResponse, PeerError>>;

    /// Requests the read index from the leader.
    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexResponse, PeerError>>;

    /// Requests the peer's current term.
    fn term(&self, request: TermRequest) -> BoxFuture<Result<TermResponse, PeerError>>;

    /// Requests the hash of the peer's data.
    fn hash(&self, _: HashRequest) -> BoxFuture<Result<HashResponse, PeerError>> {
        let reason = "this member does not support this request".to_owned();
        Box::pin(std::future::ready(Err(PeerError::Rejected(reason))))
    }

    /// Requests the leader's view of its peers.
    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthResponse, PeerError>> {
        let reason = "this member does not support this request".to_owned();
        Box::pin(std::future::ready(Err(PeerError::Rejected(reason))))
    }

    /// Renews leases on the leader, or queries a lease's remaining TTL.
    fn leases(&self, _: LeasesRequest) -> BoxFuture<Result<LeasesResponse, PeerError>> {
        let reason = "this member does not support this request".to_owned();
        Box::pin(std::future::ready(Err(PeerError::Rejected(reason))))
    }

    /// Forwards proposals to the leader.
    fn forward(
        &self,
        requests: RequestStream<ForwardRequest>,
    ) -> BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>>;

    /// Sends a snapshot.
    fn snapshot(
        &self,
        requests: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>>;
}

/// Creates links to the other members.
pub trait Transport: Send + Sync + 'static {
    /// Creates a dedicated link, so that its requests do not delay those on other links.
    fn peer_client(&self, to: u64, purpose: &'static str) -> Arc<dyn Peer>;

    /// Returns the shared link for short RPCs.
    fn control(&self, to: u64) -> Arc<dyn Peer>;

    /// Returns how long there has continuously been at least one connection to a member.
    fn connected_for(&self, _to: u64) -> Duration {
        Duration::ZERO
    }
}

/// The transport of a node without other members.
#[derive(Clone, Copy, Debug, Default)]
pub struct SingleNodeTransport;

struct UnreachablePeer(u64);

impl Transport for SingleNodeTransport {
    fn peer_client(&self, to: u64, _: &'static str) -> Arc<dyn Peer> {
        Arc::new(UnreachablePeer(to))
    }

    fn control(&self, to: u64) -> Arc<dyn Peer> {
        Arc::new(UnreachablePeer(to))
    }
}

impl UnreachablePeer {
    fn not_connected<T: Send + 'static>(&self) -> BoxFuture<Result<T, PeerError>> {
        Box::pin(std::future::ready(Err(PeerError::NotConnected(self.0))))
    }
}

impl Peer for UnreachablePeer {
    fn hello(&self, _: HandshakeRequest) -> BoxFuture<Result<HandshakeResponse, PeerError>> {
        self.not_connected()
    }

    fn append(
        &self,
        _: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>> {
        self.not_connected()
    }

    fn vote(&self, _: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>> {
        self.not_connected()
    }

    fn transfer_leader(
        &self,
        _: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderResponse, PeerError>> {
        self.not_connected()
    }

    fn read_index(&self, _: ReadIndexRequest) -> BoxFuture<Result<ReadIndexResponse, PeerError>> {
        self.not_connected()
    }

    fn term(&self, _: TermRequest) -> BoxFuture<Result<TermResponse, PeerError>> {
        self.not_connected()
    }

    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthResponse, PeerError>> {
        self.not_connected()
    }

    fn leases(&self, _: LeasesRequest) -> BoxFuture<Result<LeasesResponse, PeerError>> {
        self.not_connected()
    }

    fn forward(
        &self,
        _: RequestStream<ForwardRequest>,
    ) -> BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>> {
        self.not_connected()
    }

    fn snapshot(
        &self,
        _: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>> {
        self.not_connected()
    }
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

//! How members speak to each other: what one asks of another, over any transport.
//!
//! - `addresses`: where each member is reached.
//! - `memory`: what is remembered of each. `greeting`: how a member finds out that it lost its data.
//! - `grpc`: the calling side over gRPC. `serve`: the answering side. `identity`: whether a caller is who it says.
//! - `authorization`: what a caller may do.
//!
//! The trait [`Peer`] is both the caller's view of a remote member and what answers on the local one. So a simulated
//! network can stand between two nodes as the real one does.

pub mod addresses;
pub mod authorization;
pub mod client;
pub mod handshake;
pub mod identity;
pub mod server;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use authorization::Authorized;
use futures_util::Stream;
use handshake::Myself;
use holdfast_net::BoxFuture;
use holdfast_proto::peer::{
    AppendReply, AppendRequest, ForwardReply, ForwardRequest, HashReply, HashRequest, HealthReply,
    HealthRequest, HelloReply, HelloRequest, LeasesReply, LeasesRequest, ReadIndexReply,
    ReadIndexRequest, SnapshotReply, SnapshotRequest, TransferLeaderReply, TransferLeaderRequest,
    VoteReply, VoteRequest,
};

/// What goes to a member, in order.
pub type Requests<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

/// What comes back, in order; nothing follows an error.
pub type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, LinkError>> + Send>>;

/// Why a member did not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// There is no connection: nothing was sent.
    #[error("no connection to member {0:x}")]
    NotConnected(u64),
    /// The member refused, and did nothing.
    #[error("refused: {0}")]
    Refused(String),
    /// The member refused, and did nothing, because the caller with this id was removed.
    #[error(
        "member {0:x} was removed from the cluster; to bring it back, add it again (etcdctl member add), and start it with \
         an empty data folder and --initial-cluster-state=existing"
    )]
    Removed(u64),
    /// The connection broke or the answer makes no sense: what was asked may have been done.
    #[error("the link broke: {0}")]
    Broken(String),
}

/// What members ask of each other.
pub trait Peer: Send + Sync + 'static {
    /// Says what is remembered of it, and hears what it has.
    fn hello(&self, request: HelloRequest) -> BoxFuture<Result<HelloReply, LinkError>>;

    /// Appends entries to its log, in the leader's name.
    fn append(
        &self,
        requests: Requests<AppendRequest>,
    ) -> BoxFuture<Result<Answers<AppendReply>, LinkError>>;

    /// Asks for a vote, or whether it would give one.
    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteReply, LinkError>>;

    /// Says who is to lead next.
    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderReply, LinkError>>;

    /// Asks the leader how far a linearizable read must see.
    fn read_index(&self, request: ReadIndexRequest)
    -> BoxFuture<Result<ReadIndexReply, LinkError>>;

    /// Asks for the hash of what it holds.
    fn hash(&self, _: HashRequest) -> BoxFuture<Result<HashReply, LinkError>> {
        let refusal = "this member does not know this request".to_owned();
        Box::pin(std::future::ready(Err(LinkError::Refused(refusal))))
    }

    /// Asks the leader how it sees the others.
    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthReply, LinkError>> {
        let refusal = "this member does not know this request".to_owned();
        Box::pin(std::future::ready(Err(LinkError::Refused(refusal))))
    }

    /// Asks the leader to keep leases alive, or what is left of one.
    fn leases(&self, _: LeasesRequest) -> BoxFuture<Result<LeasesReply, LinkError>> {
        let refusal = "this member does not know this request".to_owned();
        Box::pin(std::future::ready(Err(LinkError::Refused(refusal))))
    }

    /// Hands commands to the leader.
    fn forward(
        &self,
        requests: Requests<ForwardRequest>,
    ) -> BoxFuture<Result<Answers<ForwardReply>, LinkError>>;

    /// Sends the whole state.
    fn snapshot(
        &self,
        requests: Requests<SnapshotRequest>,
    ) -> BoxFuture<Result<Answers<SnapshotReply>, LinkError>>;
}

/// The way to the other members.
pub trait Transport: Send + Sync + 'static {
    /// A new link: requests that wait on it do not delay those on other links.
    fn link(&self, to: u64, purpose: &'static str) -> Arc<dyn Peer>;

    /// The link for short questions, shared by all callers.
    fn control(&self, to: u64) -> Arc<dyn Peer>;

    /// For how long there has been at least one connection to a member, without a break.
    fn connected_for(&self, _to: u64) -> Duration {
        Duration::ZERO
    }
}

/// The transport of a node without other members.
#[derive(Clone, Copy, Debug, Default)]
pub struct Alone;

struct Nobody(u64);

impl Transport for Alone {
    fn link(&self, to: u64, _: &'static str) -> Arc<dyn Peer> {
        Arc::new(Nobody(to))
    }

    fn control(&self, to: u64) -> Arc<dyn Peer> {
        Arc::new(Nobody(to))
    }
}

impl Nobody {
    fn answer<T: Send + 'static>(&self) -> BoxFuture<Result<T, LinkError>> {
        Box::pin(std::future::ready(Err(LinkError::NotConnected(self.0))))
    }
}

impl Peer for Nobody {
    fn hello(&self, _: HelloRequest) -> BoxFuture<Result<HelloReply, LinkError>> {
        self.answer()
    }

    fn append(
        &self,
        _: Requests<AppendRequest>,
    ) -> BoxFuture<Result<Answers<AppendReply>, LinkError>> {
        self.answer()
    }

    fn vote(&self, _: VoteRequest) -> BoxFuture<Result<VoteReply, LinkError>> {
        self.answer()
    }

    fn transfer_leader(
        &self,
        _: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderReply, LinkError>> {
        self.answer()
    }

    fn read_index(&self, _: ReadIndexRequest) -> BoxFuture<Result<ReadIndexReply, LinkError>> {
        self.answer()
    }

    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthReply, LinkError>> {
        self.answer()
    }

    fn leases(&self, _: LeasesRequest) -> BoxFuture<Result<LeasesReply, LinkError>> {
        self.answer()
    }

    fn forward(
        &self,
        _: Requests<ForwardRequest>,
    ) -> BoxFuture<Result<Answers<ForwardReply>, LinkError>> {
        self.answer()
    }

    fn snapshot(
        &self,
        _: Requests<SnapshotRequest>,
    ) -> BoxFuture<Result<Answers<SnapshotReply>, LinkError>> {
        self.answer()
    }
}

/// Answers peers for this member, once consensus runs.
#[derive(Default)]
pub struct Inbound {
    local: OnceLock<(Arc<dyn Peer>, Arc<dyn Myself>)>,
}

impl Inbound {
    /// From now on peers are answered.
    pub fn open<L: Peer + Myself>(&self, local: Arc<L>) {
        // A node starts once.
        let _ = self.local.set((local.clone(), local));
    }

    /// What answers the member with this id; none while the node is starting.
    pub fn local(&self, caller: u64) -> Option<Arc<dyn Peer>> {
        let (local, myself) = self.local.get()?.clone();
        Some(Arc::new(Authorized {
            caller,
            local,
            myself,
        }))
    }

    /// This member's own data; none while the node is starting.
    pub fn myself(&self) -> Option<Arc<dyn Myself>> {
        self.local.get().map(|(_, myself)| myself.clone())
    }
}

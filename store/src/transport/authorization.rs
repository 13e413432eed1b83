//! Authorizes requests on the peer port by the caller's membership status.
//!
//! A removed member keeps its certificate, so it is rejected by its ID, on every RPC and on every message of an open
//! stream. There are two exceptions, and both have ended by the time `member remove` is acknowledged: it may finish a
//! term in which it is the leader, and it may participate in Raft while it is still a voter.

use std::future::ready;
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, ForwardRequest, ForwardResponse, HandshakeRequest,
    HandshakeResponse, HashRequest, HashResponse, HealthRequest, HealthResponse, LeasesRequest,
    LeasesResponse, ReadIndexRequest, ReadIndexResponse, SnapshotRequest, SnapshotResponse,
    TermRequest, TermResponse, TransferLeaderRequest, TransferLeaderResponse, Vote, VoteRequest,
    VoteResponse,
};

use super::handshake::LocalMember;
use super::{Peer, PeerError, RequestStream, ResponseStream};

/// A caller's membership status as of this member's applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipStatus {
    /// It was not removed.
    Current,
    /// It was removed, but its vote may be needed to commit the configuration change.
    NeededForQuorum,
    /// It was removed, but is still this member's leader in the given term.
    Leading(u64),
    /// It was removed.
    Removed,
}

/// The class of a request.
#[derive(Clone, Copy)]
enum Action {
    /// Asks for this member's term or progress.
    Handshake,
    /// Acts as the leader that the vote names.
    Lead(Option<Vote>),
    /// Requests a vote, or sends a snapshot.
    Consensus,
    /// Acts on behalf of one of the caller's clients.
    Serve,
}

/// Wraps the local peer, and authorizes each request of one caller.
#[derive(Clone)]
pub(super) struct Authorized {
    pub(super) caller: u64,
    pub(super) local: Arc<dyn Peer>,
    pub(super) local_member: Arc<dyn LocalMember>,
}

impl Authorized {
    fn allows(&self, action: Action) -> bool {
        match (self.local_member.status_of(self.caller), action) {
            (MembershipStatus::Current, _) => true,
            (MembershipStatus::Removed, _) | (_, Action::Serve) => false,
            (MembershipStatus::NeededForQuorum, _)
            | (MembershipStatus::Leading(_), Action::Handshake) => true,
            (MembershipStatus::Leading(term), Action::Lead(vote)) => {
                vote.is_some_and(|vote| vote.term == term && vote.voted_for == self.caller)
            }
            (MembershipStatus::Leading(_), Action::Consensus) => false,
        }
    }

    fn call<T: Send + 'static>(
        &self,
        is_allowed: bool,
        call: impl FnOnce(&dyn Peer) -> BoxFuture<Result<T, PeerError>>,
    ) -> BoxFuture<Result<T, PeerError>> {
        if is_allowed {
            call(&*self.local)
        } else {
            ready(Err(PeerError::Removed(self.caller))).boxed()
        }
    }

    /// Ends a stream at the first request that is not allowed.
    fn while_allowed<T: Send + 'static>(
        &self,
        requests: RequestStream<T>,
        action: fn(&T) -> Action,
    ) -> RequestStream<T> {
        let this = self.clone();
        Box::pin(requests.take_while(move |request| ready(this.allows(action(request)))))
    }
}

impl Peer for Authorized {
    fn hello(&self, request: HandshakeRequest) -> BoxFuture<Result<HandshakeResponse, PeerError>> {
        self.call(self.allows(Action::Handshake), |local| local.hello(request))
    }

    fn append(
        &self,
        requests: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>> {
        let requests = self.while_allowed(requests, |request| Action::Lead(request.vote));
        self.call(self.allows(Action::Handshake), |local| {
            local.append(requests)
        })
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>> {
        self.call(self.allows(Action::Consensus), |local| local.vote(request))
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderResponse, PeerError>> {
        self.call(self.allows(Action::Lead(request.vote)), |local| {
            local.transfer_leader(request)
        })
    }

    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexResponse, PeerError>> {
        // A caller can confirm the leader's term only for itself.
        let request = ReadIndexRequest {
            member_id: self.caller,
            ..request
        };
        self.call(self.allows(Action::Serve), |local| {
            local.read_index(request)
        })
    }

    fn term(&self, request: TermRequest) -> BoxFuture<Result<TermResponse, PeerError>> {
        self.call(self.allows(Action::Handshake), |local| local.term(request))
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashResponse, PeerError>> {
        self.call(self.allows(Action::Serve), |local| local.hash(request))
    }

    fn health(&self, request: HealthRequest) -> BoxFuture<Result<HealthResponse, PeerError>> {
        self.call(self.allows(Action::Serve), |local| local.health(request))
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesResponse, PeerError>> {
        self.call(self.allows(Action::Serve), |local| local.leases(request))
    }

    fn forward(
        &self,
        requests: RequestStream<ForwardRequest>,
    ) -> BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>> {
        let requests = self.while_allowed(requests, |_| Action::Serve);
        self.call(self.allows(Action::Serve), |local| local.forward(requests))
    }

    fn snapshot(
        &self,
        requests: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>> {
        let requests = self.while_allowed(requests, |_| Action::Consensus);
        self.call(self.allows(Action::Consensus), |local| {
            local.snapshot(requests)
        })
    }
}

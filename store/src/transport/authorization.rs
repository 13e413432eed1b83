//! What a caller on the peer port may do, by its standing in the cluster.
//!
//! A removed member keeps its certificate, so it is refused by its id: at every call, and at every message of a stream that
//! is already open. There are two exceptions, and both have ended when `member remove` is acknowledged: it may finish the
//! term that it leads, and it may take part in Raft while the remaining voters are no quorum without it.

use std::future::ready;
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::{
    AppendReply, AppendRequest, ForwardReply, ForwardRequest, HashReply, HashRequest, HealthReply,
    HealthRequest, HelloReply, HelloRequest, LeasesReply, LeasesRequest, ReadIndexReply,
    ReadIndexRequest, SnapshotReply, SnapshotRequest, TransferLeaderReply, TransferLeaderRequest,
    Vote, VoteReply, VoteRequest,
};

use super::handshake::Myself;
use super::{Answers, LinkError, Peer, Requests};

/// A caller's standing, as far as this member has applied the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It was not removed.
    Current,
    /// It was removed, but Raft's configuration cannot drop it without its vote.
    NeededForQuorum,
    /// It was removed, and this member still follows it in this term.
    Leading(u64),
    /// It was removed.
    Removed,
}

/// What a request does.
#[derive(Clone, Copy)]
enum Action {
    Handshake,
    /// Acts as the leader that this vote names.
    Lead(Option<Vote>),
    /// Stands for election, or replaces the state.
    Consensus,
    /// Works for a client of the caller.
    Serve,
}

/// This member, as one caller may use it.
#[derive(Clone)]
pub(super) struct Authorized {
    pub(super) caller: u64,
    pub(super) local: Arc<dyn Peer>,
    pub(super) myself: Arc<dyn Myself>,
}

impl Authorized {
    fn allows(&self, action: Action) -> bool {
        match (self.myself.standing_of(self.caller), action) {
            (Standing::Current, _) => true,
            (Standing::Removed, _) | (_, Action::Serve) => false,
            (Standing::NeededForQuorum, _) | (Standing::Leading(_), Action::Handshake) => true,
            (Standing::Leading(term), Action::Lead(vote)) => {
                vote.is_some_and(|vote| vote.term == term && vote.voted_for == self.caller)
            }
            (Standing::Leading(_), Action::Consensus) => false,
        }
    }

    fn call<T: Send + 'static>(
        &self,
        is_allowed: bool,
        call: impl FnOnce(&dyn Peer) -> BoxFuture<Result<T, LinkError>>,
    ) -> BoxFuture<Result<T, LinkError>> {
        if is_allowed {
            call(&*self.local)
        } else {
            ready(Err(LinkError::Removed(self.caller))).boxed()
        }
    }

    /// Ends a stream at the first request that is not allowed.
    fn while_allowed<T: Send + 'static>(
        &self,
        requests: Requests<T>,
        action: fn(&T) -> Action,
    ) -> Requests<T> {
        let this = self.clone();
        Box::pin(requests.take_while(move |request| ready(this.allows(action(request)))))
    }
}

impl Peer for Authorized {
    fn hello(&self, request: HelloRequest) -> BoxFuture<Result<HelloReply, LinkError>> {
        self.call(self.allows(Action::Handshake), |local| local.hello(request))
    }

    fn append(
        &self,
        requests: Requests<AppendRequest>,
    ) -> BoxFuture<Result<Answers<AppendReply>, LinkError>> {
        let requests = self.while_allowed(requests, |request| Action::Lead(request.vote));
        self.call(self.allows(Action::Handshake), |local| {
            local.append(requests)
        })
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteReply, LinkError>> {
        self.call(self.allows(Action::Consensus), |local| local.vote(request))
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderReply, LinkError>> {
        self.call(self.allows(Action::Lead(request.vote)), |local| {
            local.transfer_leader(request)
        })
    }

    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexReply, LinkError>> {
        self.call(self.allows(Action::Serve), |local| {
            local.read_index(request)
        })
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashReply, LinkError>> {
        self.call(self.allows(Action::Serve), |local| local.hash(request))
    }

    fn health(&self, request: HealthRequest) -> BoxFuture<Result<HealthReply, LinkError>> {
        self.call(self.allows(Action::Serve), |local| local.health(request))
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesReply, LinkError>> {
        self.call(self.allows(Action::Serve), |local| local.leases(request))
    }

    fn forward(
        &self,
        requests: Requests<ForwardRequest>,
    ) -> BoxFuture<Result<Answers<ForwardReply>, LinkError>> {
        let requests = self.while_allowed(requests, |_| Action::Serve);
        self.call(self.allows(Action::Serve), |local| local.forward(requests))
    }

    fn snapshot(
        &self,
        requests: Requests<SnapshotRequest>,
    ) -> BoxFuture<Result<Answers<SnapshotReply>, LinkError>> {
        let requests = self.while_allowed(requests, |_| Action::Consensus);
        self.call(self.allows(Action::Consensus), |local| {
            local.snapshot(requests)
        })
    }
}

//! Authorizes requests on the peer port by the caller's membership status.
//!
//! A removed member keeps its certificate, so it is rejected by its ID, on every RPC and on every message of an open
//! stream. There are two exceptions, and both have ended by the time `member remove` is acknowledged: it may finish a
//! term in which it is the leader, and it may participate in Raft while it is still a voter.

use std::future::ready;
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::{ForwardRequest, ReadIndexRequest, Vote};

use super::handshake::LocalMember;
use super::{Peer, PeerError, Request, RequestStream, Response};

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
    fn call(&self, request: Request) -> BoxFuture<Result<Response, PeerError>> {
        let action = match &request {
            Request::Hello(_) | Request::Term(_) | Request::Append(_) => Action::Handshake,
            Request::TransferLeader(request) => Action::Lead(request.vote),
            Request::Vote(_) | Request::Snapshot(_) => Action::Consensus,
            _ => Action::Serve,
        };
        if !self.allows(action) {
            return ready(Err(PeerError::Removed(self.caller))).boxed();
        }
        self.local.call(match request {
            Request::Append(requests) => {
                Request::Append(self.while_allowed(requests, |request| Action::Lead(request.vote)))
            }
            Request::Forward(requests) => {
                let (requests, member_id) =
                    (self.while_allowed(requests, |_| Action::Serve), self.caller);
                Request::Forward(
                    requests
                        .map(move |request| ForwardRequest {
                            member_id,
                            ..request
                        })
                        .boxed(),
                )
            }
            Request::Snapshot(requests) => {
                Request::Snapshot(self.while_allowed(requests, |_| Action::Consensus))
            }
            // A caller can confirm the leader's term only for itself.
            Request::ReadIndex(request) => Request::ReadIndex(ReadIndexRequest {
                member_id: self.caller,
                ..request
            }),
            request => request,
        })
    }
}

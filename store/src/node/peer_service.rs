//! Dispatches the requests of other members to the parts of the node.

use std::future::ready;
use std::sync::Arc;

use futures_util::StreamExt as _;
use holdfast_net::BoxFuture;
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, ForwardRequest, ForwardResponse, ReadIndexResponse,
};

use crate::integrity::{CorruptionChecker, Divergence, LocalState};
use crate::leadership::{Election, Leadership, Peers};
use crate::lease::Leases;
use crate::proposal::{MAX_OPEN_ENTRIES, Proposals};
use crate::raft::Raft;
use crate::read::ReadIndex;
use crate::runtime::Runtime;
use crate::snapshot::SnapshotReceiver;
use crate::transport::{Peer, PeerError, Request, RequestStream, Response, ResponseStream};

/// The local implementation of [`Peer`].
pub(super) struct PeerService {
    pub(super) raft: Raft,
    pub(super) election: Arc<Election>,
    pub(super) leadership: Arc<Leadership>,
    pub(super) peers: Arc<Peers>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) read_index: Arc<ReadIndex>,
    pub(super) leases: Arc<Leases>,
    pub(super) snapshots: Arc<SnapshotReceiver>,
    pub(super) local_state: Arc<LocalState>,
    pub(super) divergence: Arc<Divergence>,
    pub(super) corruption_checker: Arc<CorruptionChecker>,
    pub(super) runtime: Runtime,
}

impl Peer for Arc<PeerService> {
    fn call(&self, request: Request) -> BoxFuture<Result<Response, PeerError>> {
        Box::pin(self.clone().respond(request))
    }
}

impl PeerService {
    async fn respond(self: Arc<Self>, request: Request) -> Result<Response, PeerError> {
        let response = match request {
            Request::Hello(request) => Response::Hello(self.local_state.respond(&request)?),
            Request::Append(requests) => Response::Append(self.clone().append(requests)),
            Request::Vote(request) if request.is_pre_vote => {
                Response::Vote(self.election.respond_to_pre_vote(&request))
            }
            Request::Vote(request) => Response::Vote(self.raft.vote(request).await?),
            Request::TransferLeader(request) => {
                Response::TransferLeader(self.raft.transfer_leader(request).await?)
            }
            Request::ReadIndex(request) => {
                let index = self
                    .read_index
                    .confirm(Some(request))
                    .await
                    .map_err(PeerError::rejected)?;
                Response::ReadIndex(ReadIndexResponse { index })
            }
            Request::Term(_) => Response::Term(self.election.term()),
            Request::Hash(request) => {
                Response::Hash(self.corruption_checker.handle(request).await?)
            }
            Request::Health(_) => {
                let not_leader = || PeerError::rejected("this member is not the leader");
                Response::Health(self.peers.report().ok_or_else(not_leader)?)
            }
            Request::Leases(request) => Response::Leases(
                self.leases
                    .handle(request)
                    .await
                    .map_err(PeerError::rejected)?,
            ),
            Request::Forward(requests) => Response::Forward(self.clone().forward(requests)),
            Request::Snapshot(requests) => {
                Response::Snapshot(self.snapshots.clone().receive(requests))
            }
        };
        self.ensure_running().map(|()| response)
    }

    /// Withholds all responses once this member has stopped or failed, until the process exits.
    fn ensure_running(&self) -> Result<(), PeerError> {
        match self.runtime.has_stopped() {
            true => Err(PeerError::rejected("this member is stopping")),
            false => Ok(()),
        }
    }

    fn append(
        self: Arc<Self>,
        requests: RequestStream<AppendRequest>,
    ) -> ResponseStream<AppendResponse> {
        let divergence = self.divergence.clone();
        let requests = requests.take_while(move |request| ready(!divergence.check_append(request)));
        let responses = self.raft.append(requests.boxed());
        Box::pin(responses.map(move |response| {
            let response = response?;
            // A deposed leader does not count as leader contact.
            if !matches!(response.result, Some(AppendResult::HigherVote(_))) {
                self.leadership.heard();
            }
            self.ensure_running().map(|()| response)
        }))
    }

    fn forward(
        self: Arc<Self>,
        requests: RequestStream<ForwardRequest>,
    ) -> ResponseStream<ForwardResponse> {
        let responses = requests.map(move |request| {
            let id = request.id;
            let outcome = self.proposals.submit_forwarded(request);
            async move {
                let outcome = match outcome {
                    Ok(response) => response.await.unwrap_or(Outcome::Unknown),
                    Err(outcome) => outcome,
                };
                Ok(ForwardResponse {
                    id,
                    outcome: outcome as i32,
                })
            }
        });
        responses.buffered(MAX_OPEN_ENTRIES).boxed()
    }
}

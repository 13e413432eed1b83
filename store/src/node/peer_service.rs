//! Dispatches the requests of other members to the parts of the node.

use std::future::ready;
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, ForwardRequest, ForwardResponse, HandshakeRequest,
    HandshakeResponse, HashRequest, HashResponse, HealthRequest, HealthResponse, LeasesRequest,
    LeasesResponse, ReadIndexRequest, ReadIndexResponse, SnapshotRequest, SnapshotResponse,
    TermRequest, TermResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use holdfast_state::wal::Wal;

use crate::integrity::{CorruptionChecker, Divergence, LocalState};
use crate::leadership::{Leadership, Peers};
use crate::lease::Leases;
use crate::proposal::{MAX_OPEN_ENTRIES, Proposals};
use crate::raft::Raft;
use crate::read::ReadIndex;
use crate::runtime::Runtime;
use crate::snapshot::SnapshotReceiver;
use crate::transport::{Peer, PeerError, RequestStream, ResponseStream};

/// The local implementation of [`Peer`].
pub(super) struct PeerService {
    pub(super) raft: Raft,
    pub(super) wal: Wal,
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

/// Rejects all requests once this member has stopped or failed, until the process exits.
fn ensure_running(runtime: &Runtime) -> Result<(), PeerError> {
    match runtime.has_stopped() {
        true => Err(PeerError::rejected("this member is stopping")),
        false => Ok(()),
    }
}

impl Peer for PeerService {
    fn hello(&self, request: HandshakeRequest) -> BoxFuture<Result<HandshakeResponse, PeerError>> {
        ready(ensure_running(&self.runtime).and_then(|()| self.local_state.respond(&request)))
            .boxed()
    }

    fn append(
        &self,
        requests: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>> {
        let (divergence, leadership, runtime) = (
            self.divergence.clone(),
            self.leadership.clone(),
            self.runtime.clone(),
        );
        let requests = requests.take_while(move |request| ready(!divergence.check_append(request)));
        let responses = self.raft.append(requests.boxed()).map(move |response| {
            let response = response?;
            // A deposed leader does not count as leader contact.
            if !matches!(response.result, Some(AppendResult::HigherVote(_))) {
                leadership.record_contact();
            }
            ensure_running(&runtime).map(|()| response)
        });
        ready(Ok(responses.boxed())).boxed()
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>> {
        let (raft, runtime) = (self.raft.clone(), self.runtime.clone());
        Box::pin(async move {
            let response = raft.vote(request).await?;
            ensure_running(&runtime).map(|()| response)
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderResponse, PeerError>> {
        let raft = self.raft.clone();
        Box::pin(async move { raft.transfer_leader(request).await })
    }

    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexResponse, PeerError>> {
        let read_index = self.read_index.clone();
        Box::pin(async move {
            let index = read_index
                .confirm(Some(request))
                .await
                .map_err(PeerError::rejected)?;
            Ok(ReadIndexResponse { index })
        })
    }

    fn term(&self, _: TermRequest) -> BoxFuture<Result<TermResponse, PeerError>> {
        ready(ensure_running(&self.runtime).map(|()| TermResponse {
            term: self.wal.term(),
        }))
        .boxed()
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashResponse, PeerError>> {
        let checker = self.corruption_checker.clone();
        Box::pin(async move { checker.handle(request).await })
    }

    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthResponse, PeerError>> {
        ready(
            self.peers
                .report()
                .ok_or_else(|| PeerError::rejected("this member is not the leader")),
        )
        .boxed()
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesResponse, PeerError>> {
        let leases = self.leases.clone();
        Box::pin(async move { leases.handle(request).await.map_err(PeerError::rejected) })
    }

    fn forward(
        &self,
        requests: RequestStream<ForwardRequest>,
    ) -> BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>> {
        let (leadership, proposals) = (self.leadership.clone(), self.proposals.clone());
        let responses = requests
            .map(move |request| {
                let id = request.id;
                let outcome = if leadership.is_leader() {
                    proposals.submit_forwarded(request)
                } else {
                    Err(Outcome::NoLeader)
                };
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
            })
            .buffered(MAX_OPEN_ENTRIES);
        ready(Ok(responses.boxed())).boxed()
    }

    fn snapshot(
        &self,
        requests: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>> {
        ready(Ok(self.snapshots.clone().receive(requests))).boxed()
    }
}

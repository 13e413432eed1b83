//! Records the votes and entries that members acknowledge, which must survive a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{FutureExt, StreamExt, TryFutureExt};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, SnapshotRequest, SnapshotResponse, VoteRequest, VoteResponse,
    snapshot_response,
};
use holdfast_store::simulation::{
    Peer, PeerError, Request, RequestStream, Response, ResponseStream,
};
use parking_lot::Mutex;

/// What a member has acknowledged, and must therefore have persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AcknowledgedState {
    /// The highest term in which it granted a vote, and the candidate.
    pub(crate) vote: Option<(u64, u64)>,
    /// The last entry that it acknowledged.
    pub(crate) entry: Option<Acknowledged>,
}

/// An entry that a member has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acknowledged {
    /// The term of the leader that received the acknowledgement. Only a later leader may truncate the entry.
    pub(crate) leader_term: u64,
    /// The entry's index.
    pub(crate) index: u64,
    /// The entry's term.
    pub(crate) term: u64,
}

/// The acknowledged state of all members.
#[derive(Clone, Default)]
pub(super) struct AcknowledgedStates(Arc<Mutex<BTreeMap<u64, AcknowledgedState>>>);

impl AcknowledgedStates {
    pub(super) fn get(&self, member: u64) -> AcknowledgedState {
        self.0.lock().get(&member).copied().unwrap_or_default()
    }

    fn voted(&self, member: u64, vote: (u64, u64)) {
        let mut acknowledged_states = self.0.lock();
        let acknowledged_state = acknowledged_states.entry(member).or_default();
        if acknowledged_state.vote.is_none_or(|held| held.0 <= vote.0) {
            acknowledged_state.vote = Some(vote);
        }
    }

    fn acknowledged(&self, member: u64, entry: Acknowledged) {
        let mut acknowledged_states = self.0.lock();
        let acknowledged_state = acknowledged_states.entry(member).or_default();
        acknowledged_state.entry = acknowledged_state.entry.max(Some(entry));
    }
}

/// Wraps a member's peer service, and records the votes and entries that it acknowledges.
pub(super) struct RecordingPeer {
    pub(super) member: u64,
    pub(super) local: Arc<dyn Peer>,
    pub(super) acknowledged_states: AcknowledgedStates,
    /// Counts the snapshots that members have installed.
    pub(super) snapshots: Arc<AtomicU64>,
}

impl Peer for RecordingPeer {
    fn call(&self, request: Request) -> BoxFuture<Result<Response, PeerError>> {
        match request {
            Request::Append(requests) => self.append(requests).map_ok(Response::Append).boxed(),
            Request::Vote(request) => self.vote(request).map_ok(Response::Vote).boxed(),
            Request::Snapshot(requests) => {
                self.snapshot(requests).map_ok(Response::Snapshot).boxed()
            }
            request => self.local.call(request),
        }
    }
}

impl RecordingPeer {
    fn append(
        &self,
        requests: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>> {
        let (member, acknowledged_states) = (self.member, self.acknowledged_states.clone());
        let term = Arc::new(AtomicU64::new(0));
        let request_term = Arc::clone(&term);
        let requests = requests.inspect(move |request| {
            let term = request.vote.as_ref().map_or(0, |vote| vote.term);
            request_term.store(term, Ordering::Relaxed);
        });
        let call = self.local.append(Box::pin(requests));
        Box::pin(call.map(move |responses| {
            let responses = responses?.inspect(move |response| {
                if let Ok(AppendResponse {
                    result: Some(AppendResult::Matched(matched)),
                }) = response
                    && let Some(last) = &matched.last_log_id
                {
                    let entry = Acknowledged {
                        leader_term: term.load(Ordering::Relaxed),
                        index: last.index,
                        term: last.term,
                    };
                    acknowledged_states.acknowledged(member, entry);
                }
            });
            Ok(Box::pin(responses) as ResponseStream<_>)
        }))
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>> {
        let (member, acknowledged_states) = (self.member, self.acknowledged_states.clone());
        let vote = request.vote.as_ref().filter(|_| !request.is_pre_vote);
        let vote = vote.map(|vote| (vote.term, vote.voted_for));
        let call = self.local.vote(request);
        Box::pin(call.inspect(move |response| {
            if let (
                Ok(VoteResponse {
                    is_granted: true, ..
                }),
                Some(vote),
            ) = (response, vote)
            {
                acknowledged_states.voted(member, vote);
            }
        }))
    }

    fn snapshot(
        &self,
        requests: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>> {
        let snapshots = Arc::clone(&self.snapshots);
        let count = move |response: &Result<SnapshotResponse, PeerError>| {
            let result = response.as_ref().map(|response| &response.result);
            if matches!(result, Ok(Some(snapshot_response::Result::Installed(_)))) {
                snapshots.fetch_add(1, Ordering::Relaxed);
            }
        };
        let opened = self.local.snapshot(requests);
        Box::pin(
            opened.map(|responses| Ok(Box::pin(responses?.inspect(count)) as ResponseStream<_>)),
        )
    }
}

//! Validates the Raft RPCs of other members, and passes them to openraft.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, LogId, TransferLeaderRequest, TransferLeaderResponse, Vote,
    VoteRequest, VoteResponse,
};
use holdfast_state::snapshot::Received;
use holdfast_state::wal::Wal;
use openraft::AsyncRuntime;

use super::handle::Adapter;
use super::state_machine::received;
use super::types::raft_vote;
use super::wire;
use crate::transport::{PeerError, RequestStream, ResponseStream};

/// The RPCs of Raft.
pub(crate) trait Rpcs: Send + Sync {
    fn append(&self, requests: RequestStream<AppendRequest>) -> ResponseStream<AppendResponse>;

    /// Handles a request for a vote. Pre-votes do not reach Raft.
    fn vote(&self, request: VoteRequest) -> BoxFuture<'_, Result<VoteResponse, PeerError>>;

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<'_, Result<TransferLeaderResponse, PeerError>>;

    /// Checks the vote with which a snapshot begins, before its files are received.
    fn check_vote(&self, sender: Option<Vote>) -> Result<(), PeerError>;

    /// Installs a snapshot. Returns this member's vote.
    fn install_snapshot(
        &self,
        sender: Option<Vote>,
        snapshot: Received,
    ) -> BoxFuture<'_, Result<Vote, PeerError>>;
}

impl<R: AsyncRuntime> Adapter<R> {
    fn recipient(&self) -> wire::Recipient {
        wire::Recipient {
            member: self.member_id,
            term: self.wal.term(),
            max_feature_level: self.max_feature_level,
        }
    }
}

impl<R: AsyncRuntime> Rpcs for Adapter<R> {
    fn append(&self, requests: RequestStream<AppendRequest>) -> ResponseStream<AppendResponse> {
        let (wal, mut recipient) = (self.wal.clone(), self.recipient());
        let is_contested = Arc::new(AtomicBool::new(false));
        let contested = is_contested.clone();
        // An invalid request ends the stream. The sender opens a new one, and logs repeated failures.
        let requests = requests.scan((), move |(), mut request| {
            if has_conflicting_leader(wal.vote(), request.vote) {
                contested.store(true, Ordering::Relaxed);
            }
            request.leader_commit = clamp_leader_commit(&wal, &request);
            recipient.term = wal.term();
            let request = wire::raft_append_request::<R>(request, recipient);
            let request = request
                .inspect_err(|error| tracing::warn!(%error, "a peer sent an invalid request"));
            std::future::ready(request.ok())
        });
        let member_id = self.member_id;
        Box::pin(self.raft.stream_append(requests).map(move |result| {
            let mut response = wire::append_response::<R>(&result.map_err(PeerError::interrupted)?);
            if is_contested.load(Ordering::Relaxed) {
                force_step_down(&mut response, member_id);
            }
            Ok(response)
        }))
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<'_, Result<VoteResponse, PeerError>> {
        Box::pin(async move {
            let mut request = wire::raft_vote_request::<R>(request, self.recipient())
                .map_err(PeerError::rejected)?;
            // The candidate has passed a pre-vote, or the leader has chosen it. Naming that leader lifts its lease.
            request.leadership_transfer_from = self.wal.vote().and_then(raft_vote);
            let response = self.raft.vote(request).await;
            Ok(wire::vote_response::<R>(
                &response.map_err(PeerError::interrupted)?,
            ))
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<'_, Result<TransferLeaderResponse, PeerError>> {
        Box::pin(async move {
            let request = wire::raft_transfer_request::<R>(request, self.recipient())
                .map_err(PeerError::rejected)?;
            let response = self.raft.handle_transfer_leader(request).await;
            let rejection = response.map_err(PeerError::interrupted)?.err();
            Ok(TransferLeaderResponse {
                rejection_reason: rejection.map_or_else(String::new, |error| error.to_string()),
            })
        })
    }

    fn check_vote(&self, sender: Option<Vote>) -> Result<(), PeerError> {
        wire::validate_request_vote(sender, self.recipient())
            .map(drop)
            .map_err(PeerError::rejected)
    }

    fn install_snapshot(
        &self,
        sender: Option<Vote>,
        snapshot: Received,
    ) -> BoxFuture<'_, Result<Vote, PeerError>> {
        Box::pin(async move {
            let vote = wire::validate_request_vote(sender, self.recipient())
                .map_err(PeerError::rejected)?;
            let snapshot = received::<R>(snapshot, vote.leader_id.term).ok_or_else(|| {
                PeerError::rejected("the snapshot has a later term than its sender")
            })?;
            let response = self.raft.install_full_snapshot(vote, snapshot).await;
            Ok(wire::vote(&response.map_err(PeerError::interrupted)?.vote))
        })
    }
}

/// Returns whether the sender is a leader while this member follows a different leader of the same term. A term has one
/// leader, so a message from the other one was forged. This member would reject the real leader for the rest of the
/// term, so that leader must start a new one.
fn has_conflicting_leader(local_vote: Option<holdfast_state::Vote>, sender: Option<Vote>) -> bool {
    let (Some(local_vote), Some(sender)) = (local_vote, sender) else {
        return false;
    };
    let are_leaders = local_vote.committed && sender.committed;
    are_leaders && local_vote.term == sender.term && local_vote.voted_for != Some(sender.voted_for)
}

/// Rewrites the response as if this member were a candidate in the next term, which a learner cannot really be. The
/// leader then steps down, and the next election has a later term. The response grants no vote, so nothing must be
/// persisted first.
fn force_step_down(response: &mut AppendResponse, member: u64) {
    if let Some(AppendResult::HigherVote(vote)) = &mut response.result {
        *vote = Vote {
            term: vote.term + 1,
            voted_for: member,
            committed: false,
        };
    }
}

/// Returns the leader's commit ID, or the last entry sent if that is older: a leader may have committed more than it
/// has sent. openraft compares log IDs by term first, and might otherwise read entries that are not in the log.
fn clamp_leader_commit(wal: &Wal, request: &AppendRequest) -> Option<LogId> {
    let committed = request.leader_commit?;
    let last = request
        .entries
        .last()
        .map_or(request.prev_log_id, |entry| entry.id);
    let reaches_commit = |id: LogId| committed.index <= id.index;
    if last.is_some_and(reaches_commit) || committed.index <= wal.last().map_or(0, |id| id.index) {
        return Some(committed);
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_of_one_term_are_detected() {
        let local_vote = |term, committed| {
            Some(holdfast_state::Vote {
                term,
                voted_for: Some(1),
                committed,
            })
        };
        let sender = |term, voted_for, committed| {
            Some(Vote {
                term,
                voted_for,
                committed,
            })
        };
        assert!(has_conflicting_leader(
            local_vote(5, true),
            sender(5, 2, true)
        ));
        for (local_vote, sender) in [
            (local_vote(5, true), sender(5, 1, true)),
            (local_vote(5, false), sender(5, 2, true)),
            (local_vote(5, true), sender(5, 2, false)),
            (local_vote(4, true), sender(5, 2, true)),
            (None, sender(5, 2, true)),
        ] {
            assert!(
                !has_conflicting_leader(local_vote, sender),
                "{local_vote:?} {sender:?}"
            );
        }
    }
}

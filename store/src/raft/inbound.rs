//! Handles requests from peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{FutureExt as _, StreamExt as _, stream};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, ForwardRequest, ForwardResponse, HandshakeRequest,
    HandshakeResponse, HashRequest, HashResponse, HealthRequest, HealthResponse, LeasesRequest,
    LeasesResponse, LogId, PeerProgress, ReadIndexRequest, ReadIndexResponse, SnapshotRequest,
    SnapshotResponse, TermRequest, TermResponse, TransferLeaderRequest, TransferLeaderResponse,
    Vote, VoteRequest, VoteResponse,
};
use holdfast_state::wal::Wal;
use openraft::AsyncRuntime;
use openraft::raft::AppendError;
use tokio::sync::mpsc;

use super::proposer::MAX_OPEN_ENTRIES;
use super::read_index::ReadIndex;
use super::snapshot_receiver::PartialSnapshot;
use super::{
    Core, RaftOf, corruption_check, divergence, health, lease, membership, snapshot_receiver, wire,
};
use crate::transport::authorization::MembershipStatus;
use crate::transport::handshake::{Handshaker, LocalMember, unsupported_feature_level};
use crate::transport::{Peer, PeerError, RequestStream, ResponseStream};

/// The local implementation of [`Peer`].
pub(super) struct LocalPeer<R: AsyncRuntime> {
    pub(super) raft: RaftOf<R>,
    pub(super) core: Arc<Core>,
    pub(super) wal: Wal,
    pub(super) read_index: Arc<ReadIndex<R>>,
    pub(super) partial_snapshot: PartialSnapshot,
    pub(super) handshaker: Arc<Handshaker>,
}

fn rejected(error: impl std::fmt::Display) -> PeerError {
    PeerError::Rejected(error.to_string())
}

fn interrupted(error: impl std::fmt::Display) -> PeerError {
    PeerError::Interrupted(error.to_string())
}

/// Rejects all requests once this member has stopped or failed, until the process exits.
fn ensure_running(core: &Core) -> Result<(), PeerError> {
    if core.is_stopping() {
        return Err(rejected("this member is stopping"));
    }
    Ok(())
}

/// Returns this member's current term.
fn current_term(wal: &Wal) -> u64 {
    wal.vote().map_or(0, |vote| vote.term)
}

fn recipient(core: &Core, wal: &Wal) -> wire::Recipient {
    wire::Recipient {
        member: core.member_id,
        term: current_term(wal),
        max_feature_level: core.max_feature_level,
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

/// Returns whether a leader that is not deposed sent an entry that differs from the locally applied one.
fn diverges(core: &Core, wal: &Wal, request: &AppendRequest) -> bool {
    let entries = request.entries.iter().map(|entry| &entry.id);
    let applied = core.applied_index();
    let mut ids = std::iter::once(&request.prev_log_id)
        .chain(entries)
        .flatten()
        .take_while(|id| id.index <= applied)
        .peekable();
    // The common case: all entries are after the applied index.
    if ids.peek().is_none() {
        return false;
    }
    let term = request.vote.map_or(0, |vote| vote.term);
    let view = core.reader.view();
    term >= current_term(wal)
        && ids.any(|id| {
            let id = holdfast_state::LogId {
                term: id.term,
                index: id.index,
            };
            divergence::diverges(&view, id)
        })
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

impl<R: AsyncRuntime> LocalPeer<R> {
    /// Returns this member's progress and the progress recorded for its peers. Rejects the handshake if this member is
    /// behind the progress that the caller expects.
    fn handle_handshake(&self, request: &HandshakeRequest) -> Result<HandshakeResponse, PeerError> {
        ensure_running(&self.core)?;
        let expected_progress = request.expected_progress.clone().unwrap_or_default();
        if let Some(missing) = self.handshaker.find_data_loss(self, &expected_progress) {
            let reason = format!("its data directory was lost, or is an old copy: {missing}");
            return Err(PeerError::Rejected(reason));
        }
        let (term, last) = self.log_position();
        let local_vote = self.wal.vote().unwrap_or_default();
        // The vote alone is not proof: after a restart, a former leader may lack entries committed since its last sync.
        let is_leader = self.core.is_leader()
            && local_vote.committed
            && local_vote.voted_for == Some(self.core.member_id);
        let applied = request.applied.map(|applied| applied.index);
        let applied_term = applied.and_then(|index| self.core.reader.view().term_at(index));
        Ok(HandshakeResponse {
            progress: Some(PeerProgress {
                boot_count: self.core.boot_count,
                feature_level: self.core.max_feature_level,
                boot_ids: vec![self.handshaker.boot_id()],
                term,
                last_log_id: (last.1 > 0).then_some(LogId {
                    term: last.0,
                    index: last.1,
                }),
                ..PeerProgress::default()
            }),
            peer_progress: self.handshaker.peer_progress().all(),
            leader_term: if is_leader { local_vote.term } else { 0 },
            applied_term: applied_term.unwrap_or(0),
            applied: self.applied(),
            disk_unhealthy: self.core.disk_problem().is_some(),
            feature_level: self.core.feature_level(),
            unreachable_leader: self.core.connectivity.unreachable_leader(),
        })
    }
}

impl<R: AsyncRuntime> LocalMember for LocalPeer<R> {
    fn log_position(&self) -> (u64, (u64, u64)) {
        let term = current_term(&self.wal);
        // A newly installed snapshot may be ahead of the log.
        let ids = [
            self.wal.last(),
            self.wal.last_purged(),
            self.core.applied().0,
        ];
        let last = ids.into_iter().flatten().max().unwrap_or_default();
        (term, (last.term, last.index))
    }

    fn status_of(&self, member: u64) -> MembershipStatus {
        let view = self.core.reader.view();
        if !view.members.is_removed(member) {
            return MembershipStatus::Current;
        }
        if membership::is_voter::<R>(&self.raft, &self.core, member) {
            return MembershipStatus::NeededForQuorum;
        }
        match self.wal.vote() {
            Some(vote) if vote.committed && vote.voted_for == Some(member) => {
                MembershipStatus::Leading(vote.term)
            }
            _ => MembershipStatus::Removed,
        }
    }

    fn applied(&self) -> Option<LogId> {
        self.core.applied().0.map(|applied| LogId {
            term: applied.term,
            index: applied.index,
        })
    }

    fn quarantine(&self, reason: String) {
        self.core.quarantine(reason);
    }

    fn on_removed(&self, reporter: u64) {
        // No peer reports this while this member is needed for a quorum. If it was offline, it will never receive the
        // removal through the log.
        self.core.stop_with_error(format!(
            "{} (reported by member {reporter:x})",
            super::driver::REMOVED_MESSAGE
        ));
    }

    fn feature_level(&self) -> u32 {
        self.core.feature_level()
    }

    fn check_feature_level(&self, feature_level: u32) -> Result<(), String> {
        match unsupported_feature_level(feature_level, self.core.max_feature_level) {
            Some(reason) => {
                self.core.stop_with_error(reason.clone());
                Err(reason)
            }
            None => Ok(()),
        }
    }
}

impl<R: AsyncRuntime> Peer for LocalPeer<R> {
    fn hello(&self, request: HandshakeRequest) -> BoxFuture<Result<HandshakeResponse, PeerError>> {
        std::future::ready(self.handle_handshake(&request)).boxed()
    }

    fn append(
        &self,
        requests: RequestStream<AppendRequest>,
    ) -> BoxFuture<Result<ResponseStream<AppendResponse>, PeerError>> {
        let (core, wal) = (self.core.clone(), self.wal.clone());
        let is_contested = Arc::new(AtomicBool::new(false));
        let contested = is_contested.clone();
        // An invalid request ends the stream. The sender opens a new one, and logs repeated failures.
        let requests = requests
            .map(move |mut request| {
                if diverges(&core, &wal, &request) {
                    core.report_divergence();
                    return None;
                }
                if has_conflicting_leader(wal.vote(), request.vote) {
                    contested.store(true, Ordering::Relaxed);
                }
                request.leader_commit = clamp_leader_commit(&wal, &request);
                wire::raft_append_request::<R>(request, recipient(&core, &wal))
                    .inspect_err(|error| {
                        tracing::warn!(%error, "a peer sent an invalid request");
                    })
                    .ok()
            })
            .take_while(|request| std::future::ready(request.is_some()))
            .filter_map(std::future::ready);
        let core = self.core.clone();
        let responses = self.raft.stream_append(requests).map(move |result| {
            let result = result.map_err(interrupted)?;
            // A deposed leader does not count as leader contact.
            if !matches!(result, Err(AppendError::HigherVote(_))) {
                core.record_leader_contact();
            }
            ensure_running(&core)?;
            let mut response = wire::append_response::<R>(&result);
            if is_contested.load(Ordering::Relaxed) {
                force_step_down(&mut response, core.member_id);
            }
            Ok(response)
        });
        std::future::ready(Ok(Box::pin(responses) as ResponseStream<_>)).boxed()
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteResponse, PeerError>> {
        let (raft, core, wal) = (self.raft.clone(), self.core.clone(), self.wal.clone());
        Box::pin(async move {
            let is_pre_vote = request.is_pre_vote;
            let request =
                wire::raft_vote_request::<R>(request, recipient(&core, &wal)).map_err(rejected)?;
            let response = if is_pre_vote {
                raft.pre_vote(request).await
            } else {
                raft.vote(request).await
            };
            let response = response.map_err(interrupted)?;
            ensure_running(&core)?;
            Ok(wire::vote_response::<R>(&response))
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderResponse, PeerError>> {
        let (raft, core, wal) = (self.raft.clone(), self.core.clone(), self.wal.clone());
        Box::pin(async move {
            let request = wire::raft_transfer_request::<R>(request, recipient(&core, &wal))
                .map_err(rejected)?;
            let response = raft
                .handle_transfer_leader(request)
                .await
                .map_err(interrupted)?;
            Ok(TransferLeaderResponse {
                rejection_reason: response
                    .err()
                    .map_or_else(String::new, |error| error.to_string()),
            })
        })
    }

    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexResponse, PeerError>> {
        let read_index = self.read_index.clone();
        Box::pin(async move {
            let index = read_index.confirm(Some(request)).await.map_err(rejected)?;
            Ok(ReadIndexResponse { index })
        })
    }

    fn term(&self, _: TermRequest) -> BoxFuture<Result<TermResponse, PeerError>> {
        let response = ensure_running(&self.core).map(|()| TermResponse {
            term: current_term(&self.wal),
        });
        std::future::ready(response).boxed()
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashResponse, PeerError>> {
        Box::pin(corruption_check::handle_hash::<R>(
            self.core.clone(),
            request,
        ))
    }

    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthResponse, PeerError>> {
        let view = health::local_view::<R>(&self.raft, &self.core);
        let response = view
            .map(|view| wire::health_response(&view))
            .ok_or_else(|| rejected("this member is not the leader"));
        std::future::ready(response).boxed()
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesResponse, PeerError>> {
        let core = self.core.clone();
        Box::pin(async move { lease::handle_leases(&core, request).await.map_err(rejected) })
    }

    fn forward(
        &self,
        requests: RequestStream<ForwardRequest>,
    ) -> BoxFuture<Result<ResponseStream<ForwardResponse>, PeerError>> {
        let core = self.core.clone();
        let responses = requests
            .map(move |request| {
                let id = request.id;
                let outcome = if core.is_leader() {
                    core.propose_for_peer(request)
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
        std::future::ready(Ok(Box::pin(responses) as ResponseStream<_>)).boxed()
    }

    fn snapshot(
        &self,
        requests: RequestStream<SnapshotRequest>,
    ) -> BoxFuture<Result<ResponseStream<SnapshotResponse>, PeerError>> {
        let (responses, mut receiver) = mpsc::unbounded_channel();
        // Detached: the task ends with the request stream or the node.
        drop(R::spawn(snapshot_receiver::receive::<R>(
            self.raft.clone(),
            self.core.clone(),
            self.partial_snapshot.clone(),
            requests,
            responses,
        )));
        let responses = stream::poll_fn(move |context| receiver.poll_recv(context));
        std::future::ready(Ok(Box::pin(responses) as ResponseStream<_>)).boxed()
    }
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

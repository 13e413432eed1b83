//! What this member answers its peers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{FutureExt as _, StreamExt as _, stream};
use holdfast_net::BoxFuture;
use holdfast_proto::peer::append_reply::Result as Appended;
use holdfast_proto::peer::forward_reply::Outcome;
use holdfast_proto::peer::{
    AppendReply, AppendRequest, ForwardReply, ForwardRequest, HashReply, HashRequest, HealthReply,
    HealthRequest, HelloReply, HelloRequest, LeasesReply, LeasesRequest, LogId, ReadIndexReply,
    ReadIndexRequest, Remembered, SnapshotReply, SnapshotRequest, TransferLeaderReply,
    TransferLeaderRequest, Vote, VoteReply, VoteRequest,
};
use holdfast_state::wal::Wal;
use openraft::raft::StreamAppendError;
use openraft::{AsyncRuntime, ReadPolicy};
use tokio::sync::mpsc;

use super::snapshot_receiver::Incoming;
use super::{
    Core, RaftOf, corruption_check, divergence, health, lease, membership, snapshot_receiver, wire,
};
use crate::transport::authorization::Standing;
use crate::transport::handshake::{Greeter, Myself, too_old};
use crate::transport::{Answers, LinkError, Peer, Requests};

/// Batches of one member that may be on their way into the log at once.
const FORWARDED_AT_ONCE: usize = 16;

/// This member, as its peers see it.
pub(super) struct Local<R: AsyncRuntime> {
    pub(super) raft: RaftOf<R>,
    pub(super) core: Arc<Core>,
    pub(super) log: Wal,
    pub(super) incoming: Incoming,
    pub(super) greeter: Arc<Greeter>,
}

fn refused(error: impl std::fmt::Display) -> LinkError {
    LinkError::Refused(error.to_string())
}

fn broken(error: impl std::fmt::Display) -> LinkError {
    LinkError::Broken(error.to_string())
}

/// Refuses every request once this member has found that it may not take part, until its process ends.
fn takes_part(core: &Core) -> Result<(), LinkError> {
    if core.is_stopping() {
        return Err(refused("this member is stopping"));
    }
    Ok(())
}

/// The term that this member is in.
fn own_term(log: &Wal) -> u64 {
    log.vote().map_or(0, |vote| vote.term)
}

fn here(core: &Core, log: &Wal) -> wire::Here {
    wire::Here {
        member: core.member_id,
        term: own_term(log),
        newest_level: core.newest_level,
    }
}

/// Whether a leader sends something while this member follows another one of the same term. A term has one leader, so
/// somebody has forged a message of the other one. This member would hear nobody for as long as the term lasts, so the
/// leader has to begin a new one.
fn follows_another(own: Option<holdfast_state::Vote>, sender: Option<Vote>) -> bool {
    let (Some(own), Some(sender)) = (own, sender) else {
        return false;
    };
    let are_leaders = own.committed && sender.committed;
    are_leaders && own.term == sender.term && own.voted_for != Some(sender.voted_for)
}

/// Answers a leader as if this member stood for election in the next term, which a learner cannot. So the leader steps
/// down, and the next election is for a later term. The answer is no vote, so nothing need be stored before it.
fn outvote(reply: &mut AppendReply, member: u64) {
    if let Some(Appended::Higher(vote)) = &mut reply.result {
        *vote = Vote {
            term: vote.term + 1,
            voted_for: member,
            committed: false,
        };
    }
}

/// Whether a leader that is not deposed has sent an entry that differs from the one applied here.
fn contradicts(core: &Core, log: &Wal, request: &AppendRequest) -> bool {
    let entries = request.entries.iter().map(|entry| &entry.id);
    let applied = core.applied_index();
    let mut ids = std::iter::once(&request.previous)
        .chain(entries)
        .flatten()
        .take_while(|id| id.index <= applied)
        .peekable();
    // The usual case: everything sent is newer than what is applied.
    if ids.peek().is_none() {
        return false;
    }
    let term = request.vote.map_or(0, |vote| vote.term);
    let view = core.reader.view();
    term >= own_term(log)
        && ids.any(|id| {
            let id = holdfast_state::LogId {
                term: id.term,
                index: id.index,
            };
            divergence::contradicts(&view, id)
        })
}

/// The leader's committed entry, or the last one sent if that is older: a leader may have committed more than it has
/// sent so far. Consensus compares log ids by their terms first, and might look for entries that are not there.
fn committed_here(log: &Wal, request: &AppendRequest) -> Option<LogId> {
    let committed = request.committed?;
    let last = request
        .entries
        .last()
        .map_or(request.previous, |entry| entry.id);
    let is_there = |id: LogId| committed.index <= id.index;
    if last.is_some_and(is_there) || committed.index <= log.last().map_or(0, |id| id.index) {
        return Some(committed);
    }
    last
}

impl<R: AsyncRuntime> Local<R> {
    /// What this member has, and what it remembers of the others. Refuses if it lacks what the caller remembers of it.
    fn answer_hello(&self, request: &HelloRequest) -> Result<HelloReply, LinkError> {
        takes_part(&self.core)?;
        let remembered = request.remembered.clone().unwrap_or_default();
        if let Some(lacking) = self.greeter.lacks(self, &remembered) {
            let lost = format!("its data folder was lost, or is an old copy: {lacking}");
            return Err(LinkError::Refused(lost));
        }
        let (term, last) = self.standing();
        let own = self.log.vote().unwrap_or_default();
        // The vote alone is no proof: after a restart, an old leader may lack what was committed since its last sync.
        let leads =
            self.core.is_leader() && own.committed && own.voted_for == Some(self.core.member_id);
        let applied = request.applied.map(|applied| applied.index);
        let applied_term = applied.and_then(|index| self.core.reader.view().term_at(index));
        Ok(HelloReply {
            has: Some(Remembered {
                boot: self.core.boot,
                level: self.core.newest_level,
                starts: vec![self.greeter.start()],
                term,
                last: (last.1 > 0).then_some(LogId {
                    term: last.0,
                    index: last.1,
                }),
                ..Remembered::default()
            }),
            known: self.greeter.memory().all(),
            leads_in: if leads { own.term } else { 0 },
            applied_term: applied_term.unwrap_or(0),
            applied: self.applied(),
            unfit_to_lead: self.core.unfit_to_lead().is_some(),
            level: self.core.level(),
            unreachable_leader: self.core.connectivity.unreachable_leader(),
        })
    }
}

impl<R: AsyncRuntime> Myself for Local<R> {
    fn standing(&self) -> (u64, (u64, u64)) {
        let term = own_term(&self.log);
        // A state that was just taken over may be ahead of the log.
        let ids = [
            self.log.last(),
            self.log.last_purged(),
            self.core.applied().0,
        ];
        let last = ids.into_iter().flatten().max().unwrap_or_default();
        (term, (last.term, last.index))
    }

    fn standing_of(&self, member: u64) -> Standing {
        let view = self.core.reader.view();
        if !view.members.is_removed(member) {
            return Standing::Current;
        }
        if membership::is_needed_for_quorum::<R>(&self.raft, &self.core, member, &view.members) {
            return Standing::NeededForQuorum;
        }
        match self.log.vote() {
            Some(vote) if vote.committed && vote.voted_for == Some(member) => {
                Standing::Leading(vote.term)
            }
            _ => Standing::Removed,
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

    fn hear_of_removal(&self, by: u64) {
        // No member says so while this one is needed for a quorum. If it was away, the log will not tell it any more.
        self.core
            .stop_for(format!("{} (says member {by:x})", super::driver::REMOVED));
    }

    fn level(&self) -> u32 {
        self.core.level()
    }

    fn hear_of_level(&self, level: u32) -> Result<(), String> {
        match too_old(level, self.core.newest_level) {
            Some(reason) => {
                self.core.stop_for(reason.clone());
                Err(reason)
            }
            None => Ok(()),
        }
    }
}

impl<R: AsyncRuntime> Peer for Local<R> {
    fn hello(&self, request: HelloRequest) -> BoxFuture<Result<HelloReply, LinkError>> {
        std::future::ready(self.answer_hello(&request)).boxed()
    }

    fn append(
        &self,
        requests: Requests<AppendRequest>,
    ) -> BoxFuture<Result<Answers<AppendReply>, LinkError>> {
        let (core, log) = (self.core.clone(), self.log.clone());
        let is_contested = Arc::new(AtomicBool::new(false));
        let contested = is_contested.clone();
        // A request that makes no sense ends the stream; its sender begins anew, and says so if it happens again.
        let requests = requests
            .map(move |mut request| {
                if contradicts(&core, &log, &request) {
                    core.contradicted();
                    return None;
                }
                if follows_another(log.vote(), request.vote) {
                    contested.store(true, Ordering::Relaxed);
                }
                request.committed = committed_here(&log, &request);
                wire::raft_append_request::<R>(request, here(&core, &log))
                    .inspect_err(|error| {
                        tracing::warn!(%error, "a peer sent an invalid request");
                    })
                    .ok()
            })
            .take_while(|request| std::future::ready(request.is_some()))
            .filter_map(std::future::ready);
        let core = self.core.clone();
        let answers = self.raft.stream_append(requests).map(move |result| {
            let result = result.map_err(broken)?;
            // A deposed leader does not count.
            if !matches!(result, Err(StreamAppendError::HigherVote(_))) {
                core.heard();
            }
            takes_part(&core)?;
            let mut reply = wire::append_reply::<R>(&result);
            if is_contested.load(Ordering::Relaxed) {
                outvote(&mut reply, core.member_id);
            }
            Ok(reply)
        });
        std::future::ready(Ok(Box::pin(answers) as Answers<_>)).boxed()
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteReply, LinkError>> {
        let (raft, core, log) = (self.raft.clone(), self.core.clone(), self.log.clone());
        Box::pin(async move {
            let is_pre_vote = request.is_pre_vote;
            let request =
                wire::raft_vote_request::<R>(request, here(&core, &log)).map_err(refused)?;
            let response = if is_pre_vote {
                raft.pre_vote(request).await
            } else {
                raft.vote(request).await
            };
            let response = response.map_err(broken)?;
            takes_part(&core)?;
            Ok(wire::vote_reply::<R>(&response))
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderReply, LinkError>> {
        let (raft, core, log) = (self.raft.clone(), self.core.clone(), self.log.clone());
        Box::pin(async move {
            let request =
                wire::raft_transfer_request::<R>(request, here(&core, &log)).map_err(refused)?;
            let response = raft.handle_transfer_leader(request).await.map_err(broken)?;
            Ok(TransferLeaderReply {
                refusal: response
                    .err()
                    .map_or_else(String::new, |error| error.to_string()),
            })
        })
    }

    fn read_index(&self, _: ReadIndexRequest) -> BoxFuture<Result<ReadIndexReply, LinkError>> {
        let raft = self.raft.clone();
        Box::pin(async move {
            let point = raft
                .get_read_linearizer(ReadPolicy::ReadIndex)
                .await
                .map_err(refused)?;
            Ok(ReadIndexReply {
                index: point.read_log_id().index(),
            })
        })
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashReply, LinkError>> {
        Box::pin(corruption_check::answer::<R>(self.core.clone(), request))
    }

    fn health(&self, _: HealthRequest) -> BoxFuture<Result<HealthReply, LinkError>> {
        let seen = health::seen::<R>(&self.raft, &self.core);
        let answer = seen
            .map(|seen| wire::health_reply(&seen))
            .ok_or_else(|| refused("this member does not lead"));
        std::future::ready(answer).boxed()
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesReply, LinkError>> {
        let core = self.core.clone();
        Box::pin(async move { lease::answer_peer(&core, request).await.map_err(refused) })
    }

    fn forward(
        &self,
        requests: Requests<ForwardRequest>,
    ) -> BoxFuture<Result<Answers<ForwardReply>, LinkError>> {
        let core = self.core.clone();
        let answers = requests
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
                    Ok(ForwardReply {
                        id,
                        outcome: outcome as i32,
                    })
                }
            })
            .buffered(FORWARDED_AT_ONCE);
        std::future::ready(Ok(Box::pin(answers) as Answers<_>)).boxed()
    }

    fn snapshot(
        &self,
        requests: Requests<SnapshotRequest>,
    ) -> BoxFuture<Result<Answers<SnapshotReply>, LinkError>> {
        let (replies, mut replied) = mpsc::unbounded_channel();
        // Detached: it ends with the requests, or when the node does.
        drop(R::spawn(snapshot_receiver::take::<R>(
            self.raft.clone(),
            self.core.clone(),
            self.incoming.clone(),
            requests,
            replies,
        )));
        let answers = stream::poll_fn(move |context| replied.poll_recv(context));
        std::future::ready(Ok(Box::pin(answers) as Answers<_>)).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_of_one_term_are_noticed() {
        let own = |term, committed| {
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
        assert!(follows_another(own(5, true), sender(5, 2, true)));
        for (own, sender) in [
            (own(5, true), sender(5, 1, true)),
            (own(5, false), sender(5, 2, true)),
            (own(5, true), sender(5, 2, false)),
            (own(4, true), sender(5, 2, true)),
            (None, sender(5, 2, true)),
        ] {
            assert!(!follows_another(own, sender), "{own:?} {sender:?}");
        }
    }
}

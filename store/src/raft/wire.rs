//! Converts openraft's messages to those of the peer protocol and back.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_proto::peer::append_reply::{Matched, Result as Appended};
use holdfast_proto::peer::entry::Payload;
use holdfast_proto::peer::health_reply::Seen;
use holdfast_proto::peer::{
    AppendReply, AppendRequest, Entry, HealthReply, LogId, TransferLeaderRequest, Vote, VoteReply,
    VoteRequest,
};
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult,
    TransferLeaderRequest as RaftTransfer, VoteRequest as RaftVoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, EntryPayload};

use super::types::{
    Ballot, Commands, RaftEntry, RaftLogId, RaftMembership, Types, membership_message,
    raft_membership_of,
};
use crate::types::{PeerStatus, SeenByLeader};

/// How a leader sees the others.
pub(super) fn health_reply(seen: &SeenByLeader) -> HealthReply {
    let peers = seen.peers.iter().map(|peer| Seen {
        id: peer.id,
        is_connected: peer.is_connected,
        connected_for_ms: u64::try_from(peer.connected_for.as_millis()).unwrap_or(u64::MAX),
        matched_index: peer.matched_index,
    });
    HealthReply {
        last_index: seen.last_index,
        peers: peers.collect(),
    }
}

pub(super) fn seen_by_leader(leader: u64, reply: &HealthReply) -> SeenByLeader {
    let peers = reply.peers.iter().map(|peer| PeerStatus {
        id: peer.id,
        is_connected: peer.is_connected,
        connected_for: Duration::from_millis(peer.connected_for_ms),
        matched_index: peer.matched_index,
    });
    SeenByLeader {
        leader,
        last_index: reply.last_index,
        peers: peers.collect(),
    }
}

/// No member is so many terms ahead of another one, however long that one was away.
const TERMS_AHEAD: u64 = 1 << 32;

/// More members than any cluster has.
const MOST_MEMBERS: usize = 1000;

/// A message that no sound member sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message {0}")]
pub(super) struct Senseless(&'static str);

pub(super) fn log_id(id: &RaftLogId) -> LogId {
    LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(super) fn raft_log_id(id: LogId) -> Result<RaftLogId, Senseless> {
    if id.term.max(id.index) > holdfast_state::LogId::MAX_VALUE {
        return Err(Senseless("about an entry that no log reaches"));
    }
    Ok(openraft::LogId::new_term_index(id.term, id.index))
}

fn raft_log_ids(id: Option<LogId>) -> Result<Option<RaftLogId>, Senseless> {
    id.map(raft_log_id).transpose()
}

pub(super) fn vote(vote: &Ballot) -> Vote {
    Vote {
        term: vote.leader_id.term,
        voted_for: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

/// The member that receives a message, the term that it is in, and the newest level that it knows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Here {
    pub(super) member: u64,
    pub(super) term: u64,
    pub(super) newest_level: u32,
}

impl Here {
    /// The member that asked with this vote, and now receives the answer.
    pub(super) fn asking(vote: &Ballot) -> Self {
        Self {
            member: vote.leader_id.voted_for,
            term: vote.leader_id.term,
            // Answers carry no entries.
            newest_level: 0,
        }
    }
}

/// The vote in a peer's request. It must not be for the member that receives the request.
pub(super) fn asked(vote: Option<Vote>, here: Here) -> Result<Ballot, Senseless> {
    if vote.is_some_and(|vote| vote.voted_for == here.member) {
        return Err(Senseless("in the name of the member that it is sent to"));
    }
    ballot(vote, here)
}

/// A peer's vote. An impossible term is refused: this member would take it over, and all others would follow.
pub(super) fn ballot(vote: Option<Vote>, here: Here) -> Result<Ballot, Senseless> {
    let mut vote = vote.ok_or(Senseless("without a vote"))?;
    let most = here.term.saturating_add(TERMS_AHEAD);
    if vote.term > most.min(holdfast_state::LogId::MAX_VALUE) {
        return Err(Senseless("of a term that no cluster reaches"));
    }
    if vote.voted_for == here.member && vote.term > here.term {
        // This member has not stood in that term: another one used its name. It must get past the term all the same.
        (vote.voted_for, vote.committed) = (0, false);
    }
    let stored = holdfast_state::Vote {
        term: vote.term,
        voted_for: Some(vote.voted_for),
        committed: vote.committed,
    };
    super::types::raft_vote(stored).ok_or(Senseless("without a candidate"))
}

fn entry(entry: RaftEntry) -> Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(commands) => Some(Payload::Commands(commands.0)),
        EntryPayload::Membership(membership) => {
            Some(Payload::Membership(membership_message(&membership)))
        }
    };
    Entry {
        id: Some(log_id(&entry.log_id)),
        payload,
    }
}

fn raft_entry(entry: Entry, newest_level: u32) -> Result<RaftEntry, Senseless> {
    let id = entry.id.ok_or(Senseless("without an entry's id"))?;
    let payload = match entry.payload {
        None => EntryPayload::Blank,
        Some(Payload::Commands(encoded)) => {
            // Refuse them here: in the log they would stop every member that applies them, at every start.
            holdfast_state::member_changes(id.index, &encoded, newest_level)
                .map_err(|_| Senseless("with commands that this version does not understand"))?;
            EntryPayload::Normal(Commands(encoded))
        }
        Some(Payload::Membership(membership)) => {
            let membership = raft_membership_of(membership);
            if !is_possible(&membership) {
                return Err(Senseless("with members that no cluster can have"));
            }
            EntryPayload::Membership(membership)
        }
    };
    Ok(RaftEntry {
        log_id: raft_log_id(id)?,
        payload,
    })
}

/// Whether there are voters, in one set or two, who are all members.
fn is_possible(membership: &RaftMembership) -> bool {
    let members: BTreeSet<u64> = membership.nodes().map(|(id, _)| *id).collect();
    let configs = membership.get_joint_config();
    let is_possible = |voters: &BTreeSet<u64>| !voters.is_empty() && voters.is_subset(&members);
    matches!(configs.len(), 1 | 2)
        && members.len() <= MOST_MEMBERS
        && configs.iter().all(is_possible)
}

/// Whether the entries follow `previous` and each other as in a log.
fn is_log(previous: Option<&RaftLogId>, entries: &[RaftEntry], term: u64) -> bool {
    let mut before = previous.map(|id| (id.leader_id.term, id.index));
    entries.iter().all(|entry| {
        let (entry_term, index) = (entry.log_id.leader_id.term, entry.log_id.index);
        let follows = match before {
            Some((before_term, before_index)) => {
                index == before_index + 1 && entry_term >= before_term
            }
            None => index == 0,
        };
        before = Some((entry_term, index));
        follows && entry_term <= term
    })
}

pub(super) fn append_request<R: AsyncRuntime>(
    request: AppendEntriesRequest<Types<R>>,
) -> AppendRequest {
    AppendRequest {
        vote: Some(vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.into_iter().map(entry).collect(),
        committed: request.leader_commit.as_ref().map(log_id),
    }
}

pub(super) fn raft_append_request<R: AsyncRuntime>(
    request: AppendRequest,
    here: Here,
) -> Result<AppendEntriesRequest<Types<R>>, Senseless> {
    let vote = asked(request.vote, here)?;
    let previous = raft_log_ids(request.previous)?;
    let entries = request.entries.into_iter();
    let entries = entries.map(|entry| raft_entry(entry, here.newest_level));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    if !vote.committed {
        return Err(Senseless("from a leader that nobody elected"));
    }
    if !is_log(previous.as_ref(), &entries, vote.leader_id.term) {
        return Err(Senseless("with entries that do not form a log"));
    }
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id: previous,
        entries,
        leader_commit: raft_log_ids(request.committed)?,
    })
}

pub(super) fn append_reply<R: AsyncRuntime>(result: &StreamAppendResult<Types<R>>) -> AppendReply {
    let result = match result {
        Ok(last) => Appended::Matched(Matched {
            last: last.as_ref().map(log_id),
        }),
        Err(StreamAppendError::Conflict(id)) => Appended::Conflict(log_id(id)),
        Err(StreamAppendError::HigherVote(higher)) => Appended::Higher(vote(higher)),
    };
    AppendReply {
        result: Some(result),
    }
}

pub(super) fn append_result<R: AsyncRuntime>(
    reply: AppendReply,
    here: Here,
) -> Result<StreamAppendResult<Types<R>>, Senseless> {
    Ok(match reply.result.ok_or(Senseless("without a result"))? {
        Appended::Matched(matched) => Ok(raft_log_ids(matched.last)?),
        Appended::Conflict(id) => Err(StreamAppendError::Conflict(raft_log_id(id)?)),
        Appended::Higher(higher) => Err(StreamAppendError::HigherVote(ballot(Some(higher), here)?)),
    })
}

pub(super) fn vote_request<R: AsyncRuntime>(
    request: &RaftVoteRequest<Types<R>>,
    is_pre_vote: bool,
) -> VoteRequest {
    VoteRequest {
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id),
        is_transfer: request.leadership_transfer,
        is_pre_vote,
    }
}

pub(super) fn raft_vote_request<R: AsyncRuntime>(
    request: VoteRequest,
    here: Here,
) -> Result<RaftVoteRequest<Types<R>>, Senseless> {
    Ok(RaftVoteRequest {
        vote: asked(request.vote, here)?,
        last_log_id: raft_log_ids(request.last)?,
        leadership_transfer: request.is_transfer,
    })
}

pub(super) fn vote_reply<R: AsyncRuntime>(response: &VoteResponse<Types<R>>) -> VoteReply {
    VoteReply {
        vote: Some(vote(&response.vote)),
        is_granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id),
    }
}

pub(super) fn vote_response<R: AsyncRuntime>(
    reply: VoteReply,
    here: Here,
) -> Result<VoteResponse<Types<R>>, Senseless> {
    Ok(VoteResponse {
        vote: ballot(reply.vote, here)?,
        vote_granted: reply.is_granted,
        last_log_id: raft_log_ids(reply.last)?,
    })
}

pub(super) fn transfer_request<R: AsyncRuntime>(
    request: &RaftTransfer<Types<R>>,
) -> TransferLeaderRequest {
    TransferLeaderRequest {
        vote: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id),
    }
}

pub(super) fn raft_transfer_request<R: AsyncRuntime>(
    request: TransferLeaderRequest,
    here: Here,
) -> Result<RaftTransfer<Types<R>>, Senseless> {
    Ok(RaftTransfer::new(
        asked(request.vote, here)?,
        request.to,
        raft_log_ids(request.last)?,
    ))
}

#[cfg(test)]
mod tests {
    use holdfast_proto::command::Batch;
    use openraft::impls::TokioRuntime;
    use prost::Message as _;

    use super::*;

    const LEADER: Vote = Vote {
        term: 7,
        voted_for: 3,
        committed: true,
    };

    #[test]
    fn entries_arrive_as_they_were_sent() {
        let membership = holdfast_state::Membership {
            voters: vec![[1, 2].into(), [2, 3].into()],
            members: [1, 2, 3, 4].into(),
        };
        let commands = Batch {
            format: holdfast_state::BATCH_FORMAT,
            leader_time_ms: 5,
            ..Batch::default()
        };
        let payloads = [
            holdfast_state::Payload::Blank,
            holdfast_state::Payload::Commands(commands.encode_to_vec().into()),
            holdfast_state::Payload::Membership(membership),
        ];
        let entries = payloads.into_iter().enumerate().map(|(number, payload)| {
            crate::raft::types::raft_entry(holdfast_state::Entry {
                id: holdfast_state::LogId {
                    term: 7,
                    index: number as u64,
                },
                payload,
            })
        });
        let ballot = ballot(Some(LEADER), HERE);
        let sent = AppendEntriesRequest::<Types<TokioRuntime>> {
            vote: ballot.unwrap(),
            prev_log_id: None,
            entries: entries.collect(),
            leader_commit: raft_log_ids(Some(LogId { term: 6, index: 9 })).unwrap(),
        };
        let received =
            raft_append_request::<TokioRuntime>(append_request(sent.clone()), HERE).unwrap();
        assert_eq!(received.vote, sent.vote);
        assert_eq!(received.prev_log_id, sent.prev_log_id);
        assert_eq!(received.entries, sent.entries);
        assert_eq!(received.leader_commit, sent.leader_commit);
    }

    const HERE: Here = Here {
        member: 2,
        term: 7,
        newest_level: holdfast_state::FEATURE_LEVEL,
    };

    fn said(request: AppendRequest) -> String {
        let refused = raft_append_request::<TokioRuntime>(request, HERE);
        refused.map(|_| ()).unwrap_err().to_string()
    }

    fn entry(term: u64, index: u64, payload: Option<Payload>) -> Entry {
        Entry {
            id: Some(LogId { term, index }),
            payload,
        }
    }

    #[test]
    fn a_member_ignores_votes_for_itself_in_a_later_term() {
        let told = |term| {
            let vote = Vote {
                term,
                voted_for: HERE.member,
                committed: true,
            };
            let ballot = ballot(Some(vote), HERE).unwrap();
            (ballot.leader_id.voted_for, ballot.committed)
        };
        assert_eq!(told(HERE.term), (HERE.member, true));
        assert_eq!(told(HERE.term + 1), (0, false));
    }

    #[test]
    fn an_invalid_message_is_refused_with_a_reason() {
        assert_eq!(said(AppendRequest::default()), "a message without a vote");
        let leader = |term| Some(Vote { term, ..LEADER });
        for term in [TERMS_AHEAD + 8, holdfast_state::LogId::MAX_VALUE, u64::MAX] {
            let request = AppendRequest {
                vote: leader(term),
                ..AppendRequest::default()
            };
            assert_eq!(said(request), "a message of a term that no cluster reaches");
        }
        let far = AppendRequest {
            vote: leader(TERMS_AHEAD + 7),
            ..AppendRequest::default()
        };
        assert!(raft_append_request::<TokioRuntime>(far, HERE).is_ok());
        let own = AppendRequest {
            vote: Some(Vote {
                voted_for: HERE.member,
                ..LEADER
            }),
            ..AppendRequest::default()
        };
        assert_eq!(
            said(own),
            "a message in the name of the member that it is sent to"
        );
        let garbage = Payload::Commands(vec![1, 2, 3].into());
        let nobody = Payload::Membership(holdfast_proto::command::Membership::default());
        for (entries, text) in [
            (
                vec![entry(7, u64::MAX, None)],
                "about an entry that no log reaches",
            ),
            (
                vec![entry(8, 5, None)],
                "with entries that do not form a log",
            ),
            (
                vec![entry(7, 6, None)],
                "with entries that do not form a log",
            ),
            (
                vec![entry(3, 5, None)],
                "with entries that do not form a log",
            ),
            (
                vec![entry(7, 5, Some(garbage))],
                "with commands that this version does not understand",
            ),
            (
                vec![entry(7, 5, Some(nobody))],
                "with members that no cluster can have",
            ),
        ] {
            let request = AppendRequest {
                vote: leader(7),
                previous: Some(LogId { term: 4, index: 4 }),
                entries,
                committed: None,
            };
            assert_eq!(said(request), format!("a message {text}"));
        }
    }
}

//! Converts between openraft's messages and the peer protocol, and validates incoming messages.

use std::collections::BTreeSet;

use holdfast_proto::peer::append_response::{Matched, Result as AppendResult};
use holdfast_proto::peer::entry::Payload;
use holdfast_proto::peer::{
    AppendRequest, AppendResponse, Entry, LogId, TransferLeaderRequest, Vote, VoteRequest,
    VoteResponse,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult as RaftAppendResult,
    TransferLeaderRequest as RaftTransfer, VoteRequest as RaftVoteRequest,
    VoteResponse as RaftVoteResponse,
};
use openraft::{AsyncRuntime, EntryPayload};

use super::types::{
    Commands, RaftEntry, RaftLogId, RaftMembership, RaftVote, Types, membership_message,
    raft_membership_from_message,
};

/// No valid term is this far ahead of a member's own, however long that member was offline.
const MAX_TERM_GAP: u64 = 1 << 32;

/// An upper bound on the size of any real cluster.
const MAX_MEMBERS: usize = 1000;

/// A message that no correct member sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message {0}")]
pub(super) struct InvalidMessage(&'static str);

pub(super) fn log_id(id: &RaftLogId) -> LogId {
    LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(super) fn raft_log_id(id: LogId) -> Result<RaftLogId, InvalidMessage> {
    if id.term.max(id.index) > holdfast_state::LogId::MAX_VALUE {
        return Err(InvalidMessage("with an out-of-range log ID"));
    }
    Ok(openraft::LogId::new_term_index(id.term, id.index))
}

fn raft_log_ids(id: Option<LogId>) -> Result<Option<RaftLogId>, InvalidMessage> {
    id.map(raft_log_id).transpose()
}

pub(super) fn vote(vote: &RaftVote) -> Vote {
    Vote {
        term: vote.leader_id.term,
        voted_for: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

/// The member that receives a message, with its current term and its highest supported feature level.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recipient {
    pub(super) member: u64,
    pub(super) term: u64,
    pub(super) max_feature_level: u32,
}

impl Recipient {
    /// Returns the member that sent a request with this vote, as the recipient of the response.
    pub(super) fn from_own_vote(vote: &RaftVote) -> Self {
        Self {
            member: vote.leader_id.voted_for,
            term: vote.leader_id.term,
            // Responses carry no entries.
            max_feature_level: 0,
        }
    }
}

/// Validates the vote in a peer's request, which must not name the recipient.
pub(super) fn validate_request_vote(
    vote: Option<Vote>,
    recipient: Recipient,
) -> Result<RaftVote, InvalidMessage> {
    if vote.is_some_and(|vote| vote.voted_for == recipient.member) {
        return Err(InvalidMessage("with the recipient's own ID as its sender"));
    }
    validate_vote(vote, recipient)
}

/// Validates a peer's vote. An impossibly high term is rejected, because this member would adopt it and spread it to
/// the others.
pub(super) fn validate_vote(
    vote: Option<Vote>,
    recipient: Recipient,
) -> Result<RaftVote, InvalidMessage> {
    let mut vote = vote.ok_or(InvalidMessage("without a vote"))?;
    let max_term = recipient.term.saturating_add(MAX_TERM_GAP);
    if vote.term > max_term.min(holdfast_state::LogId::MAX_VALUE) {
        return Err(InvalidMessage("with an out-of-range term"));
    }
    if vote.voted_for == recipient.member && vote.term > recipient.term {
        // This member was never a candidate in that term, so another one used its ID. It must still advance past the
        // term.
        (vote.voted_for, vote.committed) = (0, false);
    }
    let stored = holdfast_state::Vote {
        term: vote.term,
        voted_for: Some(vote.voted_for),
        committed: vote.committed,
    };
    super::types::raft_vote(stored).ok_or(InvalidMessage("without a candidate"))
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

fn raft_entry(entry: Entry, max_feature_level: u32) -> Result<RaftEntry, InvalidMessage> {
    let id = entry
        .id
        .ok_or(InvalidMessage("with an entry that has no log ID"))?;
    let payload = match entry.payload {
        None => EntryPayload::Blank,
        Some(Payload::Commands(encoded)) => {
            // Reject unsupported commands here. In the log, they would stop every member that applies them, at every
            // start.
            holdfast_state::member_changes(id.index, &encoded, max_feature_level)
                .map_err(|_| InvalidMessage("with unsupported commands"))?;
            EntryPayload::Normal(Commands(encoded))
        }
        Some(Payload::Membership(membership)) => {
            let membership = raft_membership_from_message(membership);
            if !is_valid(&membership) {
                return Err(InvalidMessage("with an invalid membership"));
            }
            EntryPayload::Membership(membership)
        }
    };
    Ok(RaftEntry {
        log_id: raft_log_id(id)?,
        payload,
    })
}

/// Returns whether there are one or two non-empty voter sets, and all voters are members.
fn is_valid(membership: &RaftMembership) -> bool {
    let members: BTreeSet<u64> = membership.nodes().map(|(id, _)| *id).collect();
    let configs = membership.get_joint_config();
    let is_valid = |voters: &BTreeSet<u64>| !voters.is_empty() && voters.is_subset(&members);
    matches!(configs.len(), 1 | 2) && members.len() <= MAX_MEMBERS && configs.iter().all(is_valid)
}

/// Returns whether the entries continue from `prev_log_id` with consecutive indexes and non-decreasing terms.
fn is_contiguous(prev_log_id: Option<&RaftLogId>, entries: &[RaftEntry], term: u64) -> bool {
    let mut before = prev_log_id.map(|id| (id.leader_id.term, id.index));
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
        prev_log_id: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.into_iter().map(entry).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id),
    }
}

pub(super) fn raft_append_request<R: AsyncRuntime>(
    request: AppendRequest,
    recipient: Recipient,
) -> Result<AppendEntriesRequest<Types<R>>, InvalidMessage> {
    let vote = validate_request_vote(request.vote, recipient)?;
    let prev_log_id = raft_log_ids(request.prev_log_id)?;
    let entries = request.entries.into_iter();
    let entries = entries.map(|entry| raft_entry(entry, recipient.max_feature_level));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    if !vote.committed {
        return Err(InvalidMessage("from a leader with an uncommitted vote"));
    }
    if !is_contiguous(prev_log_id.as_ref(), &entries, vote.leader_id.term) {
        return Err(InvalidMessage("with non-contiguous entries"));
    }
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit: raft_log_ids(request.leader_commit)?,
    })
}

pub(super) fn append_response<R: AsyncRuntime>(
    result: &RaftAppendResult<Types<R>>,
) -> AppendResponse {
    let result = match result {
        Ok(last_log_id) => AppendResult::Matched(Matched {
            last_log_id: last_log_id.as_ref().map(log_id),
        }),
        Err(AppendError::Conflict { log_id: id, .. }) => AppendResult::Conflict(log_id(id)),
        Err(AppendError::HigherVote(higher)) => AppendResult::HigherVote(vote(higher)),
    };
    AppendResponse {
        result: Some(result),
    }
}

pub(super) fn append_result<R: AsyncRuntime>(
    response: AppendResponse,
    recipient: Recipient,
) -> Result<RaftAppendResult<Types<R>>, InvalidMessage> {
    Ok(
        match response.result.ok_or(InvalidMessage("without a result"))? {
            AppendResult::Matched(matched) => Ok(raft_log_ids(matched.last_log_id)?),
            AppendResult::Conflict(id) => Err(AppendError::Conflict {
                log_id: raft_log_id(id)?,
                hint: None,
            }),
            AppendResult::HigherVote(higher) => Err(AppendError::HigherVote(validate_vote(
                Some(higher),
                recipient,
            )?)),
        },
    )
}

pub(super) fn vote_request<R: AsyncRuntime>(request: &RaftVoteRequest<Types<R>>) -> VoteRequest {
    VoteRequest {
        vote: Some(vote(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id),
        transferred_from: request.leadership_transfer_from.as_ref().map(vote),
        is_pre_vote: false,
    }
}

pub(super) fn raft_vote_request<R: AsyncRuntime>(
    request: VoteRequest,
    recipient: Recipient,
) -> Result<RaftVoteRequest<Types<R>>, InvalidMessage> {
    Ok(RaftVoteRequest {
        vote: validate_request_vote(request.vote, recipient)?,
        last_log_id: raft_log_ids(request.last_log_id)?,
        leadership_transfer_from: None,
    })
}

pub(super) fn vote_response<R: AsyncRuntime>(
    response: &RaftVoteResponse<Types<R>>,
) -> VoteResponse {
    VoteResponse {
        vote: Some(vote(&response.vote)),
        is_granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id),
    }
}

pub(super) fn raft_vote_response<R: AsyncRuntime>(
    response: VoteResponse,
    recipient: Recipient,
) -> Result<RaftVoteResponse<Types<R>>, InvalidMessage> {
    Ok(RaftVoteResponse {
        vote: validate_vote(response.vote, recipient)?,
        vote_granted: response.is_granted,
        last_log_id: raft_log_ids(response.last_log_id)?,
    })
}

pub(super) fn transfer_request<R: AsyncRuntime>(
    request: &RaftTransfer<Types<R>>,
) -> TransferLeaderRequest {
    TransferLeaderRequest {
        vote: Some(vote(request.from_leader())),
        transferee: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id),
    }
}

pub(super) fn raft_transfer_request<R: AsyncRuntime>(
    request: TransferLeaderRequest,
    recipient: Recipient,
) -> Result<RaftTransfer<Types<R>>, InvalidMessage> {
    Ok(RaftTransfer::new(
        validate_request_vote(request.vote, recipient)?,
        request.transferee,
        raft_log_ids(request.last_log_id)?,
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
        let validated = validate_vote(Some(LEADER), RECIPIENT);
        let sent = AppendEntriesRequest::<Types<TokioRuntime>> {
            vote: validated.unwrap(),
            prev_log_id: None,
            entries: entries.collect(),
            leader_commit: raft_log_ids(Some(LogId { term: 6, index: 9 })).unwrap(),
        };
        let received =
            raft_append_request::<TokioRuntime>(append_request(sent.clone()), RECIPIENT).unwrap();
        assert_eq!(received.vote, sent.vote);
        assert_eq!(received.prev_log_id, sent.prev_log_id);
        assert_eq!(received.entries, sent.entries);
        assert_eq!(received.leader_commit, sent.leader_commit);
    }

    const RECIPIENT: Recipient = Recipient {
        member: 2,
        term: 7,
        max_feature_level: holdfast_state::FEATURE_LEVEL,
    };

    fn error_of(request: AppendRequest) -> String {
        let result = raft_append_request::<TokioRuntime>(request, RECIPIENT);
        result.map(|_| ()).unwrap_err().to_string()
    }

    fn entry(term: u64, index: u64, payload: Option<Payload>) -> Entry {
        Entry {
            id: Some(LogId { term, index }),
            payload,
        }
    }

    #[test]
    fn a_member_ignores_votes_for_itself_in_a_later_term() {
        let validated = |term| {
            let vote = Vote {
                term,
                voted_for: RECIPIENT.member,
                committed: true,
            };
            let validated = validate_vote(Some(vote), RECIPIENT).unwrap();
            (validated.leader_id.voted_for, validated.committed)
        };
        assert_eq!(validated(RECIPIENT.term), (RECIPIENT.member, true));
        assert_eq!(validated(RECIPIENT.term + 1), (0, false));
    }

    #[test]
    fn an_invalid_message_is_rejected_with_a_reason() {
        assert_eq!(
            error_of(AppendRequest::default()),
            "a message without a vote"
        );
        let leader = |term| Some(Vote { term, ..LEADER });
        for term in [MAX_TERM_GAP + 8, holdfast_state::LogId::MAX_VALUE, u64::MAX] {
            let request = AppendRequest {
                vote: leader(term),
                ..AppendRequest::default()
            };
            assert_eq!(error_of(request), "a message with an out-of-range term");
        }
        let far = AppendRequest {
            vote: leader(MAX_TERM_GAP + 7),
            ..AppendRequest::default()
        };
        assert!(raft_append_request::<TokioRuntime>(far, RECIPIENT).is_ok());
        let from_self = AppendRequest {
            vote: Some(Vote {
                voted_for: RECIPIENT.member,
                ..LEADER
            }),
            ..AppendRequest::default()
        };
        assert_eq!(
            error_of(from_self),
            "a message with the recipient's own ID as its sender"
        );
        let garbage = Payload::Commands(vec![1, 2, 3].into());
        let no_members = Payload::Membership(holdfast_proto::command::Membership::default());
        for (entries, message) in [
            (
                vec![entry(7, u64::MAX, None)],
                "with an out-of-range log ID",
            ),
            (vec![entry(8, 5, None)], "with non-contiguous entries"),
            (vec![entry(7, 6, None)], "with non-contiguous entries"),
            (vec![entry(3, 5, None)], "with non-contiguous entries"),
            (
                vec![entry(7, 5, Some(garbage))],
                "with unsupported commands",
            ),
            (
                vec![entry(7, 5, Some(no_members))],
                "with an invalid membership",
            ),
        ] {
            let request = AppendRequest {
                vote: leader(7),
                prev_log_id: Some(LogId { term: 4, index: 4 }),
                entries,
                leader_commit: None,
            };
            assert_eq!(error_of(request), format!("a message {message}"));
        }
    }
}

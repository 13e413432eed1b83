//! openraft's type configuration, and conversions between the store's types and openraft's.

use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use holdfast_proto::peer::forward_response::Outcome;
use openraft::impls::leader_id_std::LeaderId;
use openraft::impls::{BoxedErrorSource, EmptyNode, InlineBatch, Vote as OpenraftVote};
use openraft::vote::RaftLeaderId;
use openraft::{AsyncRuntime, ChangeMembers, EntryPayload, OptionalSend, RaftTypeConfig};

/// The type configuration, generic over the runtime: tokio or the simulation.
pub(crate) struct Types<R>(PhantomData<fn() -> R>);

// Not derived, because derives would also require these traits of `R`, which is never instantiated.
impl<R> Clone for Types<R> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<R> Copy for Types<R> {}
impl<R> Default for Types<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}
impl<R> PartialEq for Types<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
impl<R> Eq for Types<R> {}
impl<R> PartialOrd for Types<R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<R> Ord for Types<R> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}
impl<R> fmt::Debug for Types<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}

impl<R: AsyncRuntime> RaftTypeConfig for Types<R> {
    type D = Commands;
    type R = ();
    type NodeId = u64;
    type Node = EmptyNode;
    type Term = u64;
    // At most one leader in a term; openraft's default allows more.
    type LeaderId = LeaderId<u64, u64>;
    type Vote = OpenraftVote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = ChangeMembers<u64, EmptyNode>;
    type Payload = EntryPayload<Commands, RaftMembership>;
    type Entry = openraft::Entry<Leader, Self::Payload>;
    type AsyncRuntime = R;
    type Responder<T>
        = Responder<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Is told the fate of a proposed entry. It is dropped once the entry is applied, or when Raft gives up on it.
pub(crate) trait EntryObserver: Send + Sync {
    /// May be called again with the same outcome.
    fn resolve(&mut self, outcome: Outcome);
}

/// Passes openraft's notifications for one entry on to its observer.
pub(crate) struct Responder<T> {
    pub(super) observer: Box<dyn EntryObserver>,
    pub(super) outcome: fn(&T) -> Outcome,
}

impl<R: AsyncRuntime, T: OptionalSend + 'static> openraft::raft::responder::Responder<Types<R>, T>
    for Responder<T>
{
    fn on_commit(&mut self, _: RaftLogId) {
        self.observer.resolve(Outcome::Committed);
    }

    fn on_complete(mut self, result: T) {
        self.observer.resolve((self.outcome)(&result));
    }
}

/// The leader part of a log ID, which is only the term.
type Leader = <LeaderId<u64, u64> as RaftLeaderId>::Committed;

/// An encoded batch of commands: the payload of a normal entry.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Commands(pub Bytes);

impl fmt::Debug for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "commands({} bytes)", self.0.len())
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// openraft's entry.
pub(super) type RaftEntry = openraft::Entry<Leader, EntryPayload<Commands, RaftMembership>>;
/// openraft's log ID.
pub(super) type RaftLogId = openraft::LogId<Leader>;
/// openraft's membership, with the log ID of the entry that set it.
pub(super) type RaftStoredMembership = openraft::StoredMembership<Leader, RaftMembership>;
pub(super) type RaftMembership = openraft::Membership<u64, EmptyNode>;
/// openraft's vote.
pub(super) type RaftVote = OpenraftVote<LeaderId<u64, u64>>;

pub(super) fn raft_id(id: holdfast_state::LogId) -> RaftLogId {
    openraft::LogId::new_term_index(id.term, id.index)
}

pub(super) fn store_id(id: &RaftLogId) -> holdfast_state::LogId {
    holdfast_state::LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(super) fn raft_vote(vote: holdfast_state::Vote) -> Option<RaftVote> {
    let leader_id = LeaderId {
        term: vote.term,
        voted_for: vote.voted_for?,
    };
    Some(OpenraftVote {
        leader_id,
        committed: vote.committed,
    })
}

pub(super) fn store_vote(vote: &RaftVote) -> holdfast_state::Vote {
    holdfast_state::Vote {
        term: vote.leader_id.term,
        voted_for: Some(vote.leader_id.voted_for),
        committed: vote.committed,
    }
}

pub(super) fn raft_membership(membership: &holdfast_state::Membership) -> RaftMembership {
    RaftMembership::new_with_defaults(
        membership.voters.clone(),
        membership.members.iter().copied(),
    )
}

pub(super) fn store_membership(membership: &RaftMembership) -> holdfast_state::Membership {
    holdfast_state::Membership {
        voters: membership.get_joint_config().clone(),
        members: membership.nodes().map(|(&id, _)| id).collect(),
    }
}

pub(super) fn membership_message(
    membership: &RaftMembership,
) -> holdfast_proto::command::Membership {
    store_membership(membership).message()
}

pub(super) fn raft_membership_from_message(
    message: holdfast_proto::command::Membership,
) -> RaftMembership {
    raft_membership(&holdfast_state::Membership::from_message(message))
}

pub(super) fn raft_stored_membership(
    stored: &holdfast_state::StoredMembership,
) -> RaftStoredMembership {
    RaftStoredMembership::new(
        stored.log_id.map(raft_id),
        raft_membership(&stored.membership),
    )
}

pub(super) fn store_entry(entry: RaftEntry) -> holdfast_state::Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => holdfast_state::Payload::Blank,
        EntryPayload::Normal(commands) => holdfast_state::Payload::Commands(commands.0),
        EntryPayload::Membership(membership) => {
            holdfast_state::Payload::Membership(store_membership(&membership))
        }
    };
    holdfast_state::Entry {
        id: store_id(&entry.log_id),
        payload,
    }
}

pub(super) fn raft_entry(entry: holdfast_state::Entry) -> RaftEntry {
    let payload = match entry.payload {
        holdfast_state::Payload::Blank => EntryPayload::Blank,
        holdfast_state::Payload::Commands(encoded) => EntryPayload::Normal(Commands(encoded)),
        holdfast_state::Payload::Membership(membership) => {
            EntryPayload::Membership(raft_membership(&membership))
        }
    };
    RaftEntry {
        log_id: raft_id(entry.id),
        payload,
    }
}

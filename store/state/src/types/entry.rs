//! Raft log types: log ids, entries, votes and membership.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_proto::command;
use prost::Message;

/// A position in the Raft log. Two entries with equal ids are the same entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The leader's term; one term has one leader.
    pub term: u64,
    /// The log index.
    pub index: u64,
}

impl LogId {
    /// An upper bound for terms and indexes: at a million per second, reaching it takes 146,000 years. So incrementing
    /// a number up to this bound never overflows.
    pub const MAX_VALUE: u64 = 1 << 62;
}

/// A vote as Raft persists it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    /// The term voted in.
    pub term: u64,
    /// The member voted for, if any.
    pub voted_for: Option<u64>,
    /// Whether a quorum granted it: this member is the leader or a follower in this term.
    pub committed: bool,
}

/// The Raft cluster configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// One set of voters, or two during joint consensus.
    pub voters: Vec<BTreeSet<u64>>,
    /// Every member, learners included.
    pub members: BTreeSet<u64>,
}

/// One Raft entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its position.
    pub id: LogId,
    /// Its payload.
    pub payload: Payload,
}

/// The payload of a Raft entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// A no-op: a new leader's first entry.
    Blank,
    /// An encoded `holdfast_proto::command::Batch`.
    Commands(Bytes),
    /// A change of membership.
    Membership(Membership),
}

impl Membership {
    /// Encodes the membership for storage.
    pub fn encode(&self) -> Bytes {
        self.message().encode_to_vec().into()
    }

    /// Decodes a stored membership.
    pub fn decode(encoded: &[u8]) -> Result<Self, prost::DecodeError> {
        command::Membership::decode(encoded).map(Self::from_message)
    }

    /// Converts to the protobuf message.
    pub fn message(&self) -> command::Membership {
        command::Membership {
            voters: self
                .voters
                .iter()
                .map(|ids| command::membership::Voters {
                    ids: ids.iter().copied().collect(),
                })
                .collect(),
            members: self.members.iter().copied().collect(),
        }
    }

    /// Converts from the protobuf message.
    pub fn from_message(message: command::Membership) -> Self {
        Self {
            voters: message
                .voters
                .into_iter()
                .map(|voters| voters.ids.into_iter().collect())
                .collect(),
            members: message.members.into_iter().collect(),
        }
    }
}

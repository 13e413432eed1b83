//! Keeps the Raft configuration in step with the member table, which is a part of the replicated state.
//!
//! - `initial`, `ids`: the first members, and the IDs of members and clusters.
//! - `checks`: rejects changes of the table that would endanger the quorum.
//! - `reconciler`: changes the Raft configuration, on the leader.
//! - `watcher`: acts on changes of the table, on every member.

pub(crate) mod checks;
pub(crate) mod ids;
mod initial;
mod reconciler;
mod watcher;

pub(crate) use self::initial::{InitialCluster, bootstrap};
pub(crate) use self::reconciler::{Reconciler, has_live_majority};
pub(crate) use self::watcher::{REMOVED_MESSAGE, Watcher};
use crate::apply::Applied;
use crate::raft::Raft;
use crate::types::NodeError;

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// A peer URL is missing or malformed.
    #[error("the peer URLs are invalid")]
    InvalidPeerUrls,
    /// This member has no peer port, so a new member could not reach it.
    #[error("this member has no peer port")]
    NoPeerPort,
    /// Too few voters have been started to form a quorum after the change.
    #[error("not enough started members for a quorum after the change")]
    NotEnoughStarted,
    /// Too few voters are connected to form a quorum after the change.
    #[error("not enough connected members for a quorum after the change")]
    Unhealthy,
    /// There is no member with this ID.
    #[error("member not found")]
    MemberNotFound,
    /// The learner has not caught up with the leader.
    #[error("the learner is not in sync with the leader")]
    LearnerNotReady,
    /// The proposal failed.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Returns whether a member's vote may be needed: it is a voter in the applied configuration, or in the latest one,
/// which may still be truncated.
pub(crate) fn may_vote(raft: &Raft, applied: &Applied, id: u64) -> bool {
    raft.config().voters.contains(&id) || applied.voters().contains(&id)
}

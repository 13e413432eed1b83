//! Errors and status types that all layers of the store share.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::{CommandResponse, RequestError};

/// Why a call has no answer. Callers that retry must know whether a write may have happened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Carried through the log and refused there: nothing was changed.
    #[error(transparent)]
    Refused(#[from] RequestError),
    /// Too many requests are waiting already; it was not proposed.
    #[error("too many requests are waiting")]
    TooManyRequests,
    /// No room in the database or on the disk; it was not proposed.
    #[error("no space for more data")]
    NoSpace,
    /// Some members run a version that does not know such a request yet; it was not proposed.
    #[error("some members run a version that does not know this request yet")]
    NotKnownToAll,
    /// Larger than the configured limit; it was not proposed.
    #[error("the request is too large")]
    TooLarge,
    /// No leader is known; it was not proposed.
    #[error("no leader")]
    NoLeader,
    /// Leadership changed under it: a write may or may not happen.
    #[error("the leader changed")]
    LeaderChanged,
    /// The node is stopping: a write may or may not happen.
    #[error("the node is stopping")]
    Stopped,
    /// No answer in time: a write may or may not happen.
    #[error("timed out")]
    Timeout,
    /// The node's own state cannot be read; the log says why.
    #[error("the store failed: {0}")]
    Store(Arc<str>),
}

impl CallError {
    /// The response does not match its command, which is a bug in the state machine.
    pub(crate) fn unexpected_response() -> Self {
        const MESSAGE: &str = "a command returned a response of the wrong type";
        tracing::error!("{MESSAGE}");
        Self::Store(MESSAGE.into())
    }
}

/// Why leadership was not moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    /// This member does not lead.
    #[error("not the leader")]
    NotLeader,
    /// The target is no voter.
    #[error("no voting member to move leadership to")]
    BadTarget,
    /// The target did not take over in time.
    #[error("the move took too long")]
    TooSlow,
}

/// The outcome of a proposal.
pub(crate) struct Proposed {
    pub(crate) result: Result<CommandResponse, CallError>,
    /// Waiting, committing, applying.
    pub(crate) stages: [Duration; 3],
}

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// The cluster.
    pub cluster_id: u64,
    /// This member.
    pub member_id: u64,
    /// The leader, 0 if none is known.
    pub leader: u64,
    /// Whether this member leads.
    pub is_leader: bool,
    /// Whether a leader is known.
    pub has_leader: bool,
    /// Whether this member does not vote.
    pub is_learner: bool,
    /// The current term.
    pub term: u64,
    /// The newest entry in the log.
    pub last_index: u64,
    /// The newest entry known to be committed.
    pub committed_index: u64,
    /// The newest entry applied.
    pub applied_index: u64,
    /// How often a leader appeared since the start.
    pub leader_changes: u64,
    /// Commands that were refused before they reached the log, or whose outcome is unknown.
    pub failed_proposals: u64,
    /// Commands that wait for their turn or their answer.
    pub pending_proposals: usize,
    /// Commands applied since the start.
    pub applied_commands: u64,
}

/// How another member is, as far as this one sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member's id.
    pub id: u64,
    /// Whether there is a connection to it.
    pub is_connected: bool,
    /// For how long without a break.
    pub connected_for: Duration,
    /// The newest entry that it is known to have; only a leader knows.
    pub matched_index: u64,
}

/// The cluster as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenByLeader {
    /// Who leads.
    pub leader: u64,
    /// Its newest entry.
    pub last_index: u64,
    /// The others; empty means that nothing is known of them.
    pub peers: Vec<PeerStatus>,
}

/// The outcome of a request to keep a lease alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewed {
    /// Its seconds to live from now on; 0 if there is no such lease.
    Ttl(i64),
    /// The outcome depends on a command that is not applied yet: the lease's expiry, or the clearing of its checkpoint.
    /// The caller should ask again.
    Pending,
}

/// What is left of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseLeft {
    /// Its seconds to live, as granted.
    pub granted: i64,
    /// What is left of them.
    pub left: Duration,
}

/// An error and what caused it, as one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

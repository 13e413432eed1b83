//! Errors and status types that all layers of the store share.

use std::sync::Arc;
use std::time::Duration;

pub(crate) use holdfast_api::error_chain;
use holdfast_state::{CommandResponse, RequestError};

use crate::validation::InvalidRequest;

/// The error of a request to the node. Each variant states whether a write may have happened, for callers that retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The request is invalid. It was not proposed.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The command was committed, but rejected when it was applied. Nothing changed.
    #[error(transparent)]
    Rejected(#[from] RequestError),
    /// Too many requests are queued. The request had no effect.
    #[error("too many requests are queued")]
    TooManyRequests,
    /// The database is over its quota, or the disk is full. The request was not proposed.
    #[error("no space for more data")]
    NoSpace,
    /// Some members run a version that does not support this request. It was not proposed.
    #[error("some members run a version that does not support this request")]
    UnsupportedByCluster,
    /// The request exceeds a size limit. It had no effect.
    #[error("the request is too large")]
    TooLarge,
    /// No leader is known. The request was not proposed.
    #[error("no leader")]
    NoLeader,
    /// The leader changed during the request. A write may still be applied.
    #[error("the leader changed")]
    LeaderChanged,
    /// The node is stopping. A write may still be applied.
    #[error("the node is stopping")]
    Stopped,
    /// The request timed out. A write may still be applied.
    #[error("timed out")]
    Timeout,
    /// The local state cannot be read. The cause is logged.
    #[error("the store failed: {0}")]
    Store(Arc<str>),
}

impl NodeError {
    /// The response does not match its command, which is a bug in the state machine.
    pub(crate) fn unexpected_response() -> Self {
        const MESSAGE: &str = "a command returned a response of the wrong type";
        tracing::error!("{MESSAGE}");
        Self::Store(MESSAGE.into())
    }
}

/// Why a leadership transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferLeaderError {
    /// This member is not the leader.
    #[error("not the leader")]
    NotLeader,
    /// The transferee is not a voter.
    #[error("the transferee is not a voting member")]
    BadTransferee,
    /// The transferee was not elected in time.
    #[error("the leadership transfer timed out")]
    Timeout,
}

/// The outcome of a proposal.
pub(crate) struct ProposalResult {
    pub(crate) result: Result<CommandResponse, NodeError>,
    /// The time spent queued, committing and applying.
    pub(crate) stages: [Duration; 3],
}

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The local member ID.
    pub member_id: u64,
    /// The leader's ID, or 0 if unknown.
    pub leader: u64,
    /// Whether this member is the leader.
    pub is_leader: bool,
    /// Whether a leader is known.
    pub has_leader: bool,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// The current term.
    pub term: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// The commit index.
    pub committed_index: u64,
    /// The applied index.
    pub applied_index: u64,
    /// The size of the database in bytes, which the quota limits.
    pub db_size: u64,
    /// The part of that size that a defragmentation would keep.
    pub db_size_in_use: u64,
    /// The number of leader changes seen since startup.
    pub leader_changes: u64,
    /// The number of commands that were rejected before they reached the log, or whose outcome is unknown.
    pub failed_proposals: u64,
    /// The number of commands that are queued or await a response.
    pub pending_proposals: usize,
    /// The number of commands applied since startup.
    pub applied_commands: u64,
}

/// The status of a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member ID.
    pub id: u64,
    /// Whether the peer is connected.
    pub is_connected: bool,
    /// How long it has been connected without interruption.
    pub connected_for: Duration,
    /// The highest index known to be replicated to it. Only the leader knows this.
    pub matched_index: u64,
}

/// The leader's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderView {
    /// The leader's ID.
    pub leader: u64,
    /// The last index in the leader's log.
    pub last_index: u64,
    /// The other members. Empty if their status is unknown.
    pub peers: Vec<PeerStatus>,
}

/// The result of a lease keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepAliveResult {
    /// The lease's new TTL in seconds, or 0 if it does not exist.
    Ttl(i64),
    /// The result depends on a command that is not applied yet: the lease's expiry, or the clearing of its checkpoint.
    /// The caller should retry.
    Pending,
}

/// The granted and remaining TTL of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTtlStatus {
    /// The granted TTL in seconds.
    pub granted_ttl: i64,
    /// The remaining TTL.
    pub remaining: Duration,
}

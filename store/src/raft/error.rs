//! Errors that prevent a node from starting.

use std::io;

use holdfast_state::StoreError;
use holdfast_state::wal::WalError;

use crate::storage::peer_progress::REPLACE_MEMBER_HINT;
use crate::types::NodeError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// openraft rejected its configuration or its stored state.
    #[error("raft failed to start: {0}")]
    Consensus(String),
    /// The member stopped because it cannot participate in the cluster.
    #[error("{0}")]
    Stopped(String),
    /// A thread could not be spawned.
    #[error("cannot start a thread")]
    Thread(#[from] io::Error),
    /// The state is ahead of the log.
    #[error(
        "the state on disk has applied log entry {applied}, but the log ends at {last}: one of them is an old copy, \
         or was lost. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    AheadOfLog {
        /// The last applied index.
        applied: u64,
        /// The last index in the log.
        last: u64,
    },
    /// The log has purged entries that the state has not applied.
    #[error(
        "the log begins after entry {purged}, but the state on disk ends at {applied}: the state is an old copy, or \
         was lost. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    BehindLog {
        /// The last applied index.
        applied: u64,
        /// The last purged index.
        purged: u64,
    },
    /// State and log have different entries at the same index.
    #[error(
        "entry {applied} in the log is not the one that the state on disk has applied: the log or the state is an old \
         copy. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    LogMismatch {
        /// The last applied index.
        applied: u64,
    },
    /// The log has a vote with a term so high that no election can follow.
    #[error(
        "the raft log has a vote in term {0}, which is impossibly high, so the member cannot continue. If a \
         majority of the other members runs, remove this one and add it again with an empty data directory. \
         Otherwise, run `holdfast recover` on this directory"
    )]
    InvalidTerm(u64),
    /// The log cannot be read.
    #[error("the raft log cannot be read")]
    Log(#[from] WalError),
    /// No leader was elected within the startup timeout.
    #[error("no leader was elected: {0}")]
    NoLeader(NodeError),
}

impl From<StoreError> for StartError {
    fn from(error: StoreError) -> Self {
        Self::Consensus(error.to_string())
    }
}

//! What can keep a node from starting.

use std::io;

use holdfast_state::StoreError;
use holdfast_state::wal::WalError;

use crate::storage::peer_progress::REPLACE;
use crate::types::CallError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Consensus refused its configuration or its stored state.
    #[error("consensus did not start: {0}")]
    Consensus(String),
    /// The member found that it cannot take part.
    #[error("{0}")]
    Ended(String),
    /// The machine refused a thread.
    #[error("cannot start a thread")]
    Thread(#[from] io::Error),
    /// The state on disk and the log do not fit each other.
    #[error(
        "the state on disk has applied log entry {applied}, but the log ends at {last}: one of them is an old copy, or was lost. Put the newer one back. If it is lost and there are other members, {REPLACE}"
    )]
    AheadOfLog {
        /// The newest entry in the state.
        applied: u64,
        /// The newest entry in the log.
        last: u64,
    },
    /// The log no longer holds what the state still needs.
    #[error(
        "the log begins after entry {purged}, but the state on disk ends at {applied}: the state is an old copy, or was lost. Put the newer one back. If it is lost and there are other members, {REPLACE}"
    )]
    BehindLog {
        /// The newest entry in the state.
        applied: u64,
        /// The newest entry no longer in the log.
        purged: u64,
    },
    /// State and log have different entries at the same index.
    #[error(
        "entry {applied} in the log is not the one that the state on disk has applied: the log or the state is an old copy. Put the newer one back. If it is lost and there are other members, {REPLACE}"
    )]
    OtherLog {
        /// The newest entry in the state.
        applied: u64,
    },
    /// The log has a vote in a term so high that no election can follow.
    #[error(
        "the raft log says that this member voted in term {0}, which is impossibly high, so the member cannot continue. If a \
         majority of the other members runs, remove this one and add it again with an empty data folder. If not, run \
         `holdfast recover` on this folder"
    )]
    SenselessTerm(u64),
    /// The log cannot be read.
    #[error("the raft log cannot be read")]
    Log(#[from] WalError),
    /// No leader within the time a start may take.
    #[error("no leader was elected: {0}")]
    NoLeader(CallError),
}

impl From<StoreError> for StartError {
    fn from(error: StoreError) -> Self {
        Self::Consensus(error.to_string())
    }
}

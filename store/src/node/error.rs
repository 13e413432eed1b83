//! Errors that prevent a node from starting.

use std::io;

use crate::integrity::startup_check::CheckError;
use crate::types::NodeError;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Raft rejected its configuration or its stored state.
    #[error("raft failed to start: {0}")]
    Consensus(String),
    /// The member stopped because it cannot participate in the cluster.
    #[error("{0}")]
    Stopped(String),
    /// A thread could not be spawned.
    #[error("cannot start a thread")]
    Thread(#[from] io::Error),
    /// The log and the state are unreadable or inconsistent.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// No leader was elected within the startup timeout.
    #[error("no leader was elected: {0}")]
    NoLeader(NodeError),
}

//! Startup errors.

use std::io;

use holdfast_state::StoreError;
use holdfast_state::wal::WalError;

use crate::integrity::startup_check::CheckError;
use crate::storage::data_dir::DataDirError;
use crate::types::NodeError;

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is inconsistent.
    #[error("{0}")]
    Config(String),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The WAL cannot be opened.
    #[error("cannot open the raft log")]
    Log(#[from] WalError),
    /// The database cannot be opened.
    #[error("cannot open the database in {dir}")]
    Store {
        /// The database directory.
        dir: String,
        /// The cause.
        source: StoreError,
    },
    /// The client or peer certificates cannot be loaded or generated.
    #[error("cannot use the configured certificates")]
    Tls(#[source] io::Error),
    /// The log and the state are unreadable or inconsistent.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// Raft rejected its configuration or its stored state.
    #[error("raft failed to start: {0}")]
    Raft(String),
    /// The member stopped because it cannot participate in the cluster.
    #[error("{0}")]
    Stopped(String),
    /// No leader was elected before the start was cancelled.
    #[error("no leader was elected: {0}")]
    NoLeader(NodeError),
    /// The member could not join the existing cluster.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// The member has peers but no peer port.
    #[error(
        "this member belongs to a cluster of several members, but has no peer port; start it with --listen-peer-urls"
    )]
    NoPeerPort,
    /// An address cannot be bound.
    #[error("cannot listen on {url}{}", hint(.source))]
    Listen {
        /// The address.
        url: String,
        /// The OS error.
        source: io::Error,
    },
    /// The OS failed to provide a resource, such as a thread or a socket.
    #[error("cannot acquire a system resource")]
    System(#[from] io::Error),
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            " (another etcd or holdfast may be running; choose another port with --listen-client-urls and --advertise-client-urls, or for other members with --listen-peer-urls and --initial-advertise-peer-urls)"
        }
        _ => "",
    }
}

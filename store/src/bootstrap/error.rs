//! Startup errors.

use std::io;

use holdfast_state::StoreError;
use holdfast_state::wal::WalError;

use crate::raft;
use crate::storage::data_dir::DataDirError;

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is inconsistent.
    #[error("{0}")]
    Config(String),
    /// The data folder cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The log cannot be used.
    #[error("cannot open the raft log")]
    Log(#[from] WalError),
    /// The database cannot be used.
    #[error("cannot open the database in {folder}")]
    Store {
        /// Its folder.
        folder: String,
        /// What is wrong.
        source: StoreError,
    },
    /// The certificates for clients or peers cannot be read or made.
    #[error("cannot use the certificates that the flags name")]
    Tls(#[source] io::Error),
    /// Consensus did not start.
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// No member of the cluster to join knows this one.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// The other members could not reach this one.
    #[error(
        "this member belongs to a cluster of several members, but has no peer port; start it with --listen-peer-urls"
    )]
    NoPeerPort,
    /// An address cannot be bound.
    #[error("cannot listen on {url}{}", hint(.source))]
    Listen {
        /// The address.
        url: String,
        /// What the system says.
        source: io::Error,
    },
    /// The system refused a thread, a socket or the like.
    #[error("the system refused something that the node needs")]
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

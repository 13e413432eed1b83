//! Local storage errors. They stop the node, and are never the result of a command.

use std::path::PathBuf;

/// An error that prevents the store from continuing.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The engine failed to read or write.
    #[error(
        "the state engine failed to {operation}; check the disk and the kernel log (dmesg), then restart the node: \
         acknowledged writes are in the raft log"
    )]
    Engine {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The disk is full. Nothing was changed, and the call may be retried.
    #[error("the state engine has no disk space to {operation}")]
    OutOfSpace {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Stored data is corrupt.
    #[error(
        "the state database is corrupt{}: {detail}; keep this data directory, and either restore from a snapshot, \
         or replace this member with one in a new directory",
        in_file(.file)
    )]
    Corrupt {
        /// The file, if the engine reports it.
        file: Option<String>,
        /// The reason.
        detail: String,
    },
    /// Another process has the database open.
    #[error("the state database in {} is in use by another process", dir.display())]
    Locked {
        /// Its directory.
        dir: PathBuf,
    },
    /// The database was written by a newer version.
    #[error(
        "the state database has feature level {found}, but this version supports only up to {known}: start the newer \
         version again"
    )]
    NewerFeatureLevel {
        /// The feature level on disk.
        found: u32,
        /// The highest supported feature level.
        known: u32,
    },
    /// The database was written by a version that was never released.
    #[error(
        "the state database has feature level {found}, but this version needs {} or higher: save a snapshot with \
         the version that wrote it, and restore that snapshot with this version",
        super::feature_level::OLDEST
    )]
    OlderFeatureLevel {
        /// The feature level on disk.
        found: u32,
    },
    /// This version does not support a log entry. Skipping it would let members diverge.
    #[error(
        "log entry {index} has {unsupported}, which this version does not support: start the newer version again"
    )]
    UnknownCommand {
        /// The log index.
        index: u64,
        /// The unsupported part.
        unsupported: Unsupported,
    },
    /// A log entry is not an encoded batch of commands.
    #[error("log entry {index} cannot be decoded")]
    Undecodable {
        /// The log index.
        index: u64,
        /// The underlying error.
        #[source]
        source: prost::DecodeError,
    },
    /// The program was built without the engine on disk.
    #[error("this program was built without RocksDB; build it with the cargo feature `rocksdb`")]
    NoRocksDb,
    /// An earlier error left the state machine inconsistent; it accepts no more entries.
    #[error("the state machine stopped after an earlier error")]
    Stopped,
}

/// The part of a log entry that this version does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// An envelope format.
    #[error("envelope format {0}")]
    Format(u32),
    /// A feature level of the cluster.
    #[error("feature level {0}")]
    FeatureLevel(u32),
    /// The command at this position in the batch.
    #[error("command {0} of the batch")]
    Command(usize),
}

impl StoreError {
    /// Creates the error for stored data that cannot be decoded.
    pub(crate) fn corrupt(detail: impl Into<String>) -> Self {
        Self::Corrupt {
            file: None,
            detail: detail.into(),
        }
    }
}

fn in_file(file: &Option<String>) -> String {
    file.as_ref()
        .map(|file| format!(" (file {file})"))
        .unwrap_or_default()
}

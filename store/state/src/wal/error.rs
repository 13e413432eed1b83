//! WAL errors.

use std::{fmt, io};

/// A WAL error. It stops the node.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// An I/O error.
    #[error(
        "cannot {operation} {file}; check the disk and the kernel log (dmesg), then restart the node"
    )]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The file.
        file: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// Synced data is corrupt.
    #[error(
        "the raft log is corrupt in {file} at byte {offset}: {reason}. This part was synced, so entries that were \
         acknowledged may be lost with it; nothing was changed. Inspect it with `holdfast dump`, then remove \
         this member from the cluster and add it again with an empty data directory, or restore from a snapshot"
    )]
    Corrupt {
        /// The segment.
        file: String,
        /// The offset in the segment.
        offset: u64,
        /// The reason.
        reason: String,
    },
    /// A segment is gone.
    #[error(
        "the raft log is incomplete: {file} is missing, and its entries are still needed. Put it back. Otherwise keep \
         this data directory, and either replace this member with one in a new directory, or restore from a snapshot"
    )]
    Missing {
        /// The segment.
        file: String,
    },
    /// A newer version wrote the log.
    #[error(
        "{file} has log format {found}, this version supports up to {known}: start the newer version again"
    )]
    NewerFormat {
        /// The segment.
        file: String,
        /// Its format.
        found: u32,
        /// The latest format known.
        known: u32,
    },
    /// The log belongs to another member or cluster.
    #[error(
        "{file} belongs to member {found_member:x} of cluster {found_cluster:x}, but this is member {member:x} of \
         cluster {cluster:x}: wrong data directory, or changed cluster flags"
    )]
    IdMismatch {
        /// The segment.
        file: String,
        /// The cluster in its header.
        found_cluster: u64,
        /// The member in its header.
        found_member: u64,
        /// This cluster.
        cluster: u64,
        /// This member.
        member: u64,
    },
    /// An entry is not in the log: purged, truncated or not appended yet.
    #[error("entry {index} is not in the log, which begins with {first} and ends before {end}")]
    Unavailable {
        /// The requested index.
        index: u64,
        /// The first available index.
        first: u64,
        /// One past the last available index.
        end: u64,
    },
    /// An earlier write failed; the WAL accepts no more.
    #[error("the raft log stopped after an earlier error")]
    Stopped(#[source] io::Error),
}

/// An incomplete write at the end of the WAL, which recovery truncated. Nothing in it was ever acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment.
    pub file: String,
    /// The offset of the truncation.
    pub offset: u64,
    /// The number of bytes dropped.
    pub bytes: u64,
    /// The reason that these bytes are not a valid record.
    pub reason: String,
}

impl fmt::Display for TornTail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            file,
            offset,
            bytes,
            reason,
        } = self;
        write!(
            formatter,
            "truncated a torn tail of {bytes} bytes from {file} at byte {offset}: {reason}"
        )
    }
}

//! Snapshot metadata: the log position, membership and revisions of a stored state.

use super::entry::{LogId, Membership};

/// The membership in effect, and the entry that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    /// The entry; `None` before the first.
    pub log_id: Option<LogId>,
    /// The voters and learners.
    pub membership: Membership,
}

/// Identifies the state that a database holds. Stored as one value with every batch, so it is updated atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry applied.
    pub applied: LogId,
    /// The membership as of that entry.
    pub membership: StoredMembership,
    /// The latest revision.
    pub revision: i64,
    /// The oldest revision that clients may read; -1 when nothing was compacted yet.
    pub compact_revision: i64,
    /// The oldest revision that is still complete; never above `compact_revision`.
    pub retained_revision: i64,
}

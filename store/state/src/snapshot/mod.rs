//! A snapshot is a name for what the engine has durably flushed. Its files are made when it must be sent.
//!
//! - A [`Checkpoint`] is the state at one moment, which the sender reads in chunks; its [`Manifest`] says what it
//!   consists of.
//! - A [`Receiver`] writes a snapshot aside; [`Received`] is a complete one. [`crate::Machine`] switches to it.

mod checkpoint;
pub(crate) mod image;
mod manifest;
mod receiver;

pub use checkpoint::{CHUNK, Checkpoint};
pub use manifest::{FileEntry, Kind, MAX_ENCODED, MAX_FILES, Manifest};
pub use receiver::{Arrived, Have, ReceiveError, Received, Receiver};

use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::Terms;
use crate::engine::{Family, StateEngine};
use crate::schema;
use crate::types::entry::{LogId, Membership};
use crate::types::error::StoreError;

/// The membership in force, and the entry that set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMembership {
    /// The entry; none before the first.
    pub log_id: Option<LogId>,
    /// Who takes part.
    pub membership: Membership,
}

/// Which state a database holds. Stored as one value with every batch, so it is never half old, half new.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotName {
    /// The last entry applied.
    pub applied: LogId,
    /// The membership as of that entry.
    pub membership: StoredMembership,
    /// The newest revision.
    pub revision: i64,
    /// The oldest revision that clients may read; -1 when nothing was compacted yet.
    pub compact_revision: i64,
    /// The oldest revision that is still complete; never above `compact_revision`.
    pub retained_revision: i64,
}

/// The state that survives a crash, read past everything that is only in memory; none if nothing was ever
/// applied and flushed.
pub fn durable(engine: &dyn StateEngine) -> Result<Option<SnapshotName>, StoreError> {
    engine
        .durable_meta(schema::META_STATE)?
        .as_deref()
        .map(schema::state)
        .transpose()
}

/// The cluster's level as of the last write; none if nothing was ever written.
pub(crate) fn level(engine: &dyn StateEngine) -> Result<Option<u32>, StoreError> {
    let mut found = Ok(None);
    engine.get(Family::Meta, schema::META_FORMAT, &mut |stored| {
        found = schema::stored_level(stored).map(Some);
    })?;
    found
}

/// The alarms as of the last write.
pub(crate) fn alarms(engine: &dyn StateEngine) -> Result<Alarms, StoreError> {
    let mut found = Ok(Alarms::default());
    engine.get(Family::Meta, schema::META_ALARMS, &mut |stored| {
        found = schema::alarms(stored);
    })?;
    found
}

/// The table of members as of the last write.
pub(crate) fn members(engine: &dyn StateEngine) -> Result<Members, StoreError> {
    let mut found = Ok(Members::default());
    engine.get(Family::Meta, schema::META_MEMBERS, &mut |stored| {
        found = schema::members(stored);
    })?;
    found
}

/// Where each term began, as of the last write.
pub(crate) fn terms(engine: &dyn StateEngine) -> Result<Terms, StoreError> {
    let mut found = Ok(Terms::default());
    engine.get(Family::Meta, schema::META_TERMS, &mut |stored| {
        found = schema::terms(stored);
    })?;
    found
}

/// The entry that the state was at when it was taken over from another member, if it ever was.
///
/// As long as nothing was applied since, the raft log beside it may know nothing of that entry: it may end before it,
/// or hold another one in its place that was never committed.
pub fn installed(engine: &dyn StateEngine) -> Result<Option<LogId>, StoreError> {
    let mut found = Ok(None);
    engine.get(Family::Meta, schema::META_INSTALLED, &mut |stored| {
        found = schema::installed(stored).map(Some);
    })?;
    found
}

/// The state as of the last write.
pub fn current(engine: &dyn StateEngine) -> Result<Option<SnapshotName>, StoreError> {
    let mut found = Ok(None);
    engine.get(Family::Meta, schema::META_STATE, &mut |stored| {
        found = schema::state(stored).map(Some);
    })?;
    found
}

//! Reads the items of column family `meta` from an engine.

use super::StateEngine;
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::TermHistory;
use crate::schema::{self, ColumnFamily};
use crate::types::entry::LogId;
use crate::types::error::StoreError;
use crate::types::snapshot_meta::SnapshotMeta;

/// Reads the metadata of the state that would survive a crash; `None` if nothing was ever applied and flushed.
pub fn durable(engine: &dyn StateEngine) -> Result<Option<SnapshotMeta>, StoreError> {
    engine
        .durable_meta(schema::META_STATE)?
        .as_deref()
        .map(schema::state)
        .transpose()
}

/// The cluster's feature level as of the last write; `None` if nothing was ever written.
pub(crate) fn feature_level(engine: &dyn StateEngine) -> Result<Option<u32>, StoreError> {
    let mut found = Ok(None);
    engine.get(ColumnFamily::Meta, schema::META_FORMAT, &mut |stored| {
        found = schema::stored_feature_level(stored).map(Some);
    })?;
    found
}

/// The alarms as of the last write.
pub(crate) fn alarms(engine: &dyn StateEngine) -> Result<Alarms, StoreError> {
    let mut found = Ok(Alarms::default());
    engine.get(ColumnFamily::Meta, schema::META_ALARMS, &mut |stored| {
        found = schema::alarms(stored);
    })?;
    found
}

/// The table of members as of the last write.
pub(crate) fn members(engine: &dyn StateEngine) -> Result<Members, StoreError> {
    let mut found = Ok(Members::default());
    engine.get(ColumnFamily::Meta, schema::META_MEMBERS, &mut |stored| {
        found = schema::members(stored);
    })?;
    found
}

/// The term history as of the last write.
pub(crate) fn terms(engine: &dyn StateEngine) -> Result<TermHistory, StoreError> {
    let mut found = Ok(TermHistory::default());
    engine.get(ColumnFamily::Meta, schema::META_TERMS, &mut |stored| {
        found = schema::terms(stored);
    })?;
    found
}

/// Reads the last applied entry of the most recently installed snapshot, if any.
///
/// Until a further entry is applied, the Raft log may not contain that entry: it may end before it, or hold an
/// uncommitted entry at the same index.
pub fn installed(engine: &dyn StateEngine) -> Result<Option<LogId>, StoreError> {
    let mut found = Ok(None);
    engine.get(ColumnFamily::Meta, schema::META_INSTALLED, &mut |stored| {
        found = schema::installed(stored).map(Some);
    })?;
    found
}

/// The snapshot metadata as of the last write.
pub fn current(engine: &dyn StateEngine) -> Result<Option<SnapshotMeta>, StoreError> {
    let mut found = Ok(None);
    engine.get(ColumnFamily::Meta, schema::META_STATE, &mut |stored| {
        found = schema::state(stored).map(Some);
    })?;
    found
}

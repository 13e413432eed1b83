//! Read-only, item-by-item inspection of a database, even a corrupt one.

use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::engine::{StateEngine, Step, meta};
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::error::StoreError;
use crate::types::record::Fields;
use crate::types::snapshot_meta::SnapshotMeta;

/// The metadata of a database.
#[derive(Debug)]
pub struct Summary {
    /// The cluster's feature level as of the state; `None` if nothing was ever written.
    pub feature_level: Option<u32>,
    /// The snapshot metadata; `None` before the first entry.
    pub state: Option<SnapshotMeta>,
    /// The alarms that are active.
    pub alarms: Alarms,
    /// The desired members; empty if none were ever set.
    pub members: Members,
}

/// Selects the items to visit.
#[derive(Clone, Copy, Debug)]
pub struct Filter<'a> {
    /// Only keys with this prefix. Items of column family `meta` belong to no key and always match.
    pub prefix: &'a [u8],
    /// Only items of this revision and later ones.
    pub from_revision: i64,
}

/// One item.
#[derive(Debug)]
pub enum Item<'a> {
    /// Column family `kv`: one version of a key.
    Revision {
        /// The operation.
        op: Op,
        /// The sub-revision.
        sub: u32,
        /// Whether a later write of the same revision superseded it.
        superseded: bool,
        /// The version.
        fields: Fields<'a>,
    },
    /// Column family `tip`: a live key, without its value.
    Live {
        /// The key and its metadata, without the value.
        fields: Fields<'a>,
        /// The length of the value.
        value_len: u64,
    },
    /// Column family `log`: a change.
    Change {
        /// Its revision.
        revision: i64,
        /// The sub-revision.
        sub: u32,
        /// The operation.
        op: Op,
        /// The key that it changes.
        key: &'a [u8],
    },
    /// Column family `meta`: a raw metadata item.
    Meta {
        /// Its name.
        name: &'a [u8],
        /// Its value.
        value: &'a [u8],
    },
    /// A raw item that cannot be decoded.
    Corrupt {
        /// Its key.
        key: &'a [u8],
        /// Its value.
        value: &'a [u8],
        /// The reason.
        error: StoreError,
    },
}

/// Reads the metadata of a database.
pub fn summary(engine: &dyn StateEngine) -> Result<Summary, StoreError> {
    Ok(Summary {
        feature_level: meta::feature_level(engine)?,
        state: meta::current(engine)?,
        alarms: meta::alarms(engine)?,
        members: meta::members(engine)?,
    })
}

/// Counts the live keys.
pub fn live_keys(engine: &dyn StateEngine) -> Result<u64, StoreError> {
    let mut count = 0;
    engine.scan_uncached(ColumnFamily::Index, b"", None, &mut |_, _, _| {
        count += 1;
        Step::Next
    })?;
    Ok(count)
}

/// Visits the matching items of a column family in order, until the visitor returns false. An error means that the
/// engine cannot continue reading. An item that cannot be decoded is visited as [`Item::Corrupt`].
pub fn items(
    engine: &dyn StateEngine,
    family: ColumnFamily,
    filter: &Filter<'_>,
    visit: &mut dyn FnMut(Item<'_>) -> bool,
) -> Result<(), StoreError> {
    let mut from = Vec::new();
    match family {
        ColumnFamily::Kv => schema::put_kv_bound(&mut from, filter.prefix),
        ColumnFamily::Index => from.extend_from_slice(filter.prefix),
        ColumnFamily::Changelog => {
            from.extend_from_slice(&schema::log_bound(filter.from_revision.max(0)))
        }
        ColumnFamily::Meta => {}
    }
    let is_sorted_by_key = matches!(family, ColumnFamily::Kv | ColumnFamily::Index);
    let start = from.clone();
    let mut scratch = Vec::new();
    engine.scan_uncached(family, &from, None, &mut |key, value, _| {
        // Keys are escaped byte by byte, so a key keeps its prefix in the escaped form.
        if is_sorted_by_key && !key.starts_with(&start) {
            return Step::Stop;
        }
        let should_continue = match family {
            ColumnFamily::Kv => version(key, value, filter, visit),
            ColumnFamily::Index => live(&mut scratch, key, value, filter, visit),
            ColumnFamily::Changelog => change(key, value, filter, visit),
            ColumnFamily::Meta => Ok(visit(Item::Meta { name: key, value })),
        };
        let should_continue =
            should_continue.unwrap_or_else(|error| visit(Item::Corrupt { key, value, error }));
        if should_continue {
            Step::Next
        } else {
            Step::Stop
        }
    })
}

fn version(
    key: &[u8],
    value: &[u8],
    filter: &Filter<'_>,
    visit: &mut dyn FnMut(Item<'_>) -> bool,
) -> Result<bool, StoreError> {
    let parsed = schema::split_kv_key(key)?;
    let user_key = schema::unescape(parsed.escaped)?;
    let (op, sub, record) = schema::kv_value(value)?;
    if record.key() != user_key || record.mod_revision() != parsed.mod_revision {
        return Err(StoreError::corrupt(format!(
            "the version of another key or revision: \"{}\" at {}",
            record.key().escape_ascii(),
            record.mod_revision()
        )));
    }
    Ok(parsed.mod_revision < filter.from_revision
        || visit(Item::Revision {
            op,
            sub,
            superseded: parsed.superseded.is_some(),
            fields: record.fields(),
        }))
}

fn live(
    scratch: &mut Vec<u8>,
    key: &[u8],
    value: &[u8],
    filter: &Filter<'_>,
    visit: &mut dyn FnMut(Item<'_>) -> bool,
) -> Result<bool, StoreError> {
    let meta = schema::decode_index_entry(scratch, key, value)?.meta();
    let fields = Fields {
        key,
        create_revision: meta.create_revision,
        mod_revision: meta.mod_revision,
        version: meta.version,
        value: b"",
        lease: meta.lease,
    };
    Ok(meta.mod_revision < filter.from_revision
        || visit(Item::Live {
            fields,
            value_len: meta.value_len,
        }))
}

fn change(
    key: &[u8],
    value: &[u8],
    filter: &Filter<'_>,
    visit: &mut dyn FnMut(Item<'_>) -> bool,
) -> Result<bool, StoreError> {
    let (revision, sub) = schema::log_key(key)?;
    let (op, user_key) = schema::log_value(value)?;
    Ok(!user_key.starts_with(filter.prefix)
        || visit(Item::Change {
            revision,
            sub,
            op,
            key: user_key,
        }))
}

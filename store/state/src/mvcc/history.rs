//! Change sets: those of new revisions, and past ones that are read back for unsynced watchers.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::engine::{StateEngine, Step};
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::error::StoreError;
use crate::types::record::{Record, VersionMeta};
use crate::types::response::RequestError;

/// All changes of one revision, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeSet {
    /// The revision.
    pub revision: i64,
    /// The changes; for a past revision, only those that match the filter.
    pub changes: Vec<Change>,
}

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The new version; for a deletion only key and mod revision.
    pub record: Record,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// The version in effect before the revision, unless this is a put that creates the key, or that version is
    /// compacted. An earlier change of the same revision does not count.
    pub previous: Option<Previous>,
}

/// The version in effect before the revision of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Previous {
    /// Revision of the put that created the key.
    pub create_revision: i64,
    /// Revision of the version.
    pub mod_revision: i64,
    /// Number of puts since creation.
    pub version: i64,
    /// The lease, or 0.
    pub lease: i64,
    /// The version itself, if it was in memory; else see [`Reader::previous`](super::reader::Reader::previous).
    pub record: Option<Record>,
}

/// Past change sets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The revisions with a matching change, in order.
    pub sets: Vec<Arc<ChangeSet>>,
    /// The last revision scanned: all matching changes up to it are in `sets`.
    pub up_to: i64,
}

/// The state of a key at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The version; for a deletion only key and mod revision.
    pub record: Record,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// The leader's time of the write, in Unix milliseconds; 0 if unknown.
    pub time_ms: u64,
    /// The user who wrote it; empty if that is not known.
    pub author: String,
}

/// The maximum number of revisions scanned per revision requested, which keeps calls short.
const MAX_SCANNED_PER_SET: usize = 64;

/// A read of change sets ends with the revision that brings their records to this size.
pub const MAX_HISTORY_BYTES: usize = 4 << 20;

impl Change {
    /// Returns the size of the records that it holds.
    pub fn record_bytes(&self) -> usize {
        let previous = self
            .previous
            .iter()
            .filter_map(|previous| previous.record.as_ref());
        previous
            .chain([&self.record])
            .map(|record| record.encoded().len())
            .sum()
    }
}

impl Previous {
    pub(crate) fn new(meta: &VersionMeta, record: Option<Record>) -> Self {
        Self {
            create_revision: meta.create_revision,
            mod_revision: meta.mod_revision,
            version: meta.version,
            lease: meta.lease,
            record,
        }
    }
}

/// Reads at most `limit` change sets of the revisions `after + 1 ..= up_to`, for keys that match `filter`.
///
/// A revision is never split. Revisions from `compacted` on can be read; the caller must keep those from `after` on
/// readable.
pub(crate) fn read(
    engine: &dyn StateEngine,
    compacted: i64,
    (after, up_to): (i64, i64),
    limit: usize,
    filter: &mut dyn FnMut(&[u8]) -> bool,
) -> Result<Result<History, RequestError>, StoreError> {
    // A tombstone at the compacted revision is kept, so changes from that revision on can still be read.
    if after + 1 < compacted {
        return Ok(Err(RequestError::Compacted {
            requested: after + 1,
            compacted,
        }));
    }
    if after >= up_to {
        return Ok(Ok(History {
            sets: Vec::new(),
            up_to: after,
        }));
    }
    let mut bytes = 0;
    let (found, mut up_to) = matching_changes(engine, after + 1..=up_to, limit.max(1), filter)?;
    let mut sets: Vec<Arc<ChangeSet>> = Vec::new();
    let mut current = ChangeSet {
        revision: 0,
        changes: Vec::new(),
    };
    for (revision, sub, op, key) in found {
        if revision != current.revision && !current.changes.is_empty() {
            if bytes >= MAX_HISTORY_BYTES {
                up_to = revision - 1;
                break;
            }
            let next = ChangeSet {
                revision,
                changes: Vec::new(),
            };
            sets.push(Arc::new(std::mem::replace(&mut current, next)));
        }
        current.revision = revision;
        let change = change(engine, compacted, (revision, sub), op, &key)?;
        bytes += change.record_bytes();
        current.changes.push(change);
    }
    if !current.changes.is_empty() {
        sets.push(Arc::new(current));
    }
    Ok(Ok(History { sets, up_to }))
}

type Matches = Vec<(i64, u32, Op, Box<[u8]>)>;

/// Returns the matching changes in a range of revisions, and the last revision scanned.
fn matching_changes(
    engine: &dyn StateEngine,
    revisions: RangeInclusive<i64>,
    limit: usize,
    filter: &mut dyn FnMut(&[u8]) -> bool,
) -> Result<(Matches, i64), StoreError> {
    let (first, last) = revisions.into_inner();
    let mut found: Matches = Vec::new();
    let (mut sets, mut seen) = (0, 0);
    let (mut reading, mut up_to) = (first - 1, last);
    let mut failure = None;
    let from = schema::log_bound(first);
    let to = schema::log_bound(last + 1);
    engine.scan(
        ColumnFamily::Changelog,
        &from,
        Some(&to),
        &mut |key, value, _| {
            let parsed = schema::log_key(key).and_then(|key| Ok((key, schema::log_value(value)?)));
            let ((revision, sub), (op, key)) = match parsed {
                Ok(parsed) => parsed,
                Err(error) => {
                    failure = Some(error);
                    return Step::Stop;
                }
            };
            if revision != reading {
                if sets >= limit || seen >= limit.saturating_mul(MAX_SCANNED_PER_SET) {
                    up_to = reading;
                    return Step::Stop;
                }
                reading = revision;
                seen += 1;
            }
            if filter(key) {
                if found.last().is_none_or(|&(last, ..)| last != revision) {
                    sets += 1;
                }
                found.push((revision, sub, op, key.into()));
            }
            Step::Next
        },
    )?;
    match failure {
        Some(failure) => Err(failure),
        None => Ok((found, up_to)),
    }
}

/// A change, and the version in effect before its revision: the next older plain item of `kv`.
fn change(
    engine: &dyn StateEngine,
    compacted: i64,
    (revision, sub): (i64, u32),
    op: Op,
    key: &[u8],
) -> Result<Change, StoreError> {
    let (mut from, mut to) = (
        Vec::with_capacity(key.len() + 16),
        Vec::with_capacity(key.len() + 2),
    );
    schema::put_kv_key(&mut from, key, revision);
    schema::put_kv_after(&mut to, key);
    let (mut record, mut previous) = (None, None);
    let mut failure = None;
    engine.scan(ColumnFamily::Kv, &from, Some(&to), &mut |key, value, _| {
        let step = (|| {
            let found = schema::split_kv_key(key)?;
            let (found_op, found_sub, version) = schema::kv_value(value)?;
            if found.mod_revision == revision {
                // First comes the last write of the key in this revision, after it the writes that it superseded.
                if (found_op, found_sub) == (op, sub) {
                    record = Some(version);
                }
                return Ok(Step::Next);
            }
            if found_op == Op::Put {
                previous = Some(version);
            }
            Ok(Step::Stop)
        })();
        step.unwrap_or_else(|error| {
            failure = Some(error);
            Step::Stop
        })
    })?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    let record = record.ok_or_else(|| {
        StoreError::corrupt("a change in column family log has no version in family kv")
    })?;
    let creates = op == Op::Put && record.create_revision() == revision;
    let previous = previous
        .filter(|_| !creates && revision > compacted)
        .map(|record| {
            let fields = record.fields();
            Previous {
                create_revision: fields.create_revision,
                mod_revision: fields.mod_revision,
                version: fields.version,
                lease: fields.lease,
                record: Some(record),
            }
        });
    Ok(Change {
        record,
        is_delete: op == Op::Delete,
        previous,
    })
}

/// Visits the versions of `key` up to a revision, latest first, until `visit` returns false. Ends with the version in
/// effect at the compacted revision: older ones are subject to GC.
pub(crate) fn versions(
    engine: &dyn StateEngine,
    compacted: i64,
    key: &[u8],
    up_to: i64,
    visit: &mut dyn FnMut(Version) -> bool,
) -> Result<(), StoreError> {
    let (mut from, mut to) = (
        Vec::with_capacity(key.len() + 16),
        Vec::with_capacity(key.len() + 2),
    );
    schema::put_kv_key(&mut from, key, up_to);
    schema::put_kv_after(&mut to, key);
    let mut failure = None;
    engine.scan(ColumnFamily::Kv, &from, Some(&to), &mut |key, value, _| {
        let step = (|| {
            let found = schema::split_kv_key(key)?;
            if found.superseded.is_some() {
                return Ok(Step::Next);
            }
            let (op, _, record) = schema::kv_value(value)?;
            let is_delete = op == Op::Delete;
            // A tombstone below the compacted revision is history that can no longer be read.
            if is_delete && found.mod_revision < compacted {
                return Ok(Step::Stop);
            }
            let write_info = schema::kv_write_info(value)?;
            let should_continue = visit(Version {
                record,
                is_delete,
                time_ms: write_info.time_ms,
                author: write_info.author.to_owned(),
            });
            Ok(if should_continue && found.mod_revision > compacted {
                Step::Next
            } else {
                Step::Stop
            })
        })();
        step.unwrap_or_else(|error| {
            failure = Some(error);
            Step::Stop
        })
    })?;
    failure.map_or(Ok(()), Err)
}

/// The version of `key` that is in effect at `revision`.
pub(crate) fn version_at(
    engine: &dyn StateEngine,
    key: &[u8],
    revision: i64,
) -> Result<Option<Record>, StoreError> {
    let (mut from, mut to) = (
        Vec::with_capacity(key.len() + 16),
        Vec::with_capacity(key.len() + 2),
    );
    schema::put_kv_key(&mut from, key, revision);
    schema::put_kv_after(&mut to, key);
    let mut found = Ok(None);
    engine.scan(ColumnFamily::Kv, &from, Some(&to), &mut |_, value, _| {
        found = schema::kv_value(value).map(|(op, _, record)| (op == Op::Put).then_some(record));
        Step::Stop
    })?;
    found
}

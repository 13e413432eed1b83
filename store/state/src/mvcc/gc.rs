//! Garbage collection (GC) of revisions below the horizon: removes what the engine must not drop by itself.
//!
//! Engine compactions drop superseded versions but never tombstones, because they do not see all that a tombstone
//! hides. GC does, because it walks all changes below the horizon. For each deletion it removes the hidden versions and
//! then the tombstone; at the end it removes that part of column family `log`. A deletion at the horizon itself is kept
//! for the next run: a watch from that revision still reports it.
//!
//! GC writes concurrently with the state machine, but removes only what no read can reach. So it does not matter to
//! which batch boundary a crash reverts the state.

use std::sync::Arc;

use super::reader::Reader;
use crate::engine::{Batch, StateEngine, Step, meta};
use crate::schema;
use crate::schema::{ColumnFamily, GcPosition, Op};
use crate::types::error::StoreError;

/// The maximum number of versions of one key to remove in one batch.
const MAX_VERSIONS_PER_BATCH: usize = 10_000;

/// Incrementally removes compacted revisions from the state of a reader.
pub struct GarbageCollector {
    reader: Reader,
    horizon: i64,
    batch: Batch,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcProgress {
    /// The number of changes examined.
    pub changes: usize,
    /// The number of versions removed.
    pub removed: usize,
    /// Whether everything below the horizon is collected.
    pub is_done: bool,
}

impl GarbageCollector {
    /// Creates a collector that resumes from the stored position.
    pub fn new(reader: Reader) -> Self {
        Self {
            reader,
            horizon: 0,
            batch: Batch::default(),
        }
    }

    /// The horizon that this collector has set on the engine.
    pub fn horizon(&self) -> i64 {
        self.horizon
    }

    /// Returns the durable compacted revision, which would survive a crash; -1 if there is none.
    pub fn durable_revision(&self) -> Result<i64, StoreError> {
        let durable = meta::durable(&*self.reader.engine())?;
        Ok(durable.map_or(-1, |meta| meta.retained_revision))
    }

    /// Advances the horizon as far as possible, sets it on the engine and returns it.
    ///
    /// It never exceeds the durable compacted revision: otherwise a crash would restore incomplete revisions. Nor does
    /// it exceed the oldest revision that a read needs.
    pub fn advance_horizon(&mut self) -> Result<i64, StoreError> {
        // Read before the pins: a read that is not among them yet will see this compaction, or a later one.
        let published = self.reader.view().compact_revision;
        let durable = self.durable_revision()?;
        let horizon = published.min(durable).min(self.reader.oldest_needed());
        self.horizon = self.horizon.max(horizon);
        // Set even if it is the same: the state machine may have switched to a database that does not know it yet.
        self.reader.engine().set_gc_horizon(self.horizon);
        Ok(self.horizon)
    }

    /// Collects about `max_changes` changes in one engine batch.
    pub fn step(&mut self, max_changes: usize) -> Result<GcProgress, StoreError> {
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        let engine = self.reader.engine();
        let mut position = position(&*engine)?;
        if position.cleared >= self.horizon {
            return Ok(GcProgress {
                is_done: true,
                ..GcProgress::default()
            });
        }
        let mut progress = GcProgress::default();
        let ScannedChanges {
            deletions,
            changes,
            next,
        } = changes(&*engine, position.next, self.horizon, max_changes)?;
        (progress.changes, progress.is_done) = (changes, next.is_none());
        position.next = next.unwrap_or((self.horizon, 0));
        self.batch.clear();
        for (at, key) in deletions {
            if progress.removed >= max_changes.max(1) {
                (position.next, progress.is_done) = (at, false);
                break;
            }
            let (removed, is_complete) = remove_hidden(&*engine, &mut self.batch, at.0, &key)?;
            progress.removed += removed;
            if !is_complete {
                (position.next, progress.is_done) = (at, false);
                break;
            }
        }
        if progress.is_done {
            let (from, to) = (position.cleared, self.horizon);
            self.batch.delete_range(
                ColumnFamily::Changelog,
                |out| out.extend_from_slice(&schema::log_bound(from)),
                |out| out.extend_from_slice(&schema::log_bound(to)),
            );
            position.cleared = to;
        }
        self.batch.put(
            ColumnFamily::Meta,
            |out| out.extend_from_slice(schema::META_GC_POSITION),
            |out| schema::put_gc_position(out, &position),
        );
        engine.write(&self.batch)?;
        Ok(progress)
    }

    /// Returns the first revision in column family `log`; everything before it is collected.
    pub fn cleared(&self) -> Result<i64, StoreError> {
        Ok(position(&*self.reader.engine())?.cleared)
    }

    /// The engine that is being collected.
    pub fn engine(&self) -> Arc<dyn StateEngine> {
        self.reader.engine()
    }
}

/// Reads where the last step ended. It is not cached, because another state may have been installed since.
fn position(engine: &dyn StateEngine) -> Result<GcPosition, StoreError> {
    let mut found = Ok(GcPosition::default());
    engine.get(
        ColumnFamily::Meta,
        schema::META_GC_POSITION,
        &mut |stored| {
            found = schema::gc_position(stored);
        },
    )?;
    found
}

/// Revision and sub-revision of a deletion, and its key.
type Deletion = ((i64, u32), Box<[u8]>);

/// The result of scanning a run of changes.
struct ScannedChanges {
    deletions: Vec<Deletion>,
    changes: usize,
    /// The first change after the run; `None` if there is none below the horizon.
    next: Option<(i64, u32)>,
}

fn changes(
    engine: &dyn StateEngine,
    (revision, sub): (i64, u32),
    horizon: i64,
    max_changes: usize,
) -> Result<ScannedChanges, StoreError> {
    let mut found = ScannedChanges {
        deletions: Vec::new(),
        changes: 0,
        next: None,
    };
    let mut from = Vec::new();
    schema::put_log_key(&mut from, revision, sub);
    let to = schema::log_bound(horizon);
    let mut failure = None;
    engine.scan(
        ColumnFamily::Changelog,
        &from,
        Some(&to),
        &mut |key, value, _| {
            let parsed = schema::log_key(key).and_then(|at| Ok((at, schema::log_value(value)?)));
            match parsed {
                Ok((at, _)) if found.changes == max_changes.max(1) => {
                    found.next = Some(at);
                    return Step::Stop;
                }
                Ok((at, (Op::Delete, key))) => found.deletions.push((at, key.into())),
                Ok((_, (Op::Put, _))) => {}
                Err(error) => {
                    failure = Some(error);
                    return Step::Stop;
                }
            }
            found.changes += 1;
            Step::Next
        },
    )?;
    failure.map_or(Ok(found), Err)
}

/// Removes a tombstone and the versions that it hides. Returns their number and whether all were removed: if there are
/// too many, the tombstone is removed later, with the last of them.
fn remove_hidden(
    engine: &dyn StateEngine,
    batch: &mut Batch,
    revision: i64,
    key: &[u8],
) -> Result<(usize, bool), StoreError> {
    let (mut from, mut to) = (Vec::new(), Vec::new());
    schema::put_kv_key(&mut from, key, revision);
    schema::put_kv_after(&mut to, key);
    let mut tombstone = None;
    let (mut removed, mut is_complete) = (0, true);
    let mut failure = None;
    engine.scan(
        ColumnFamily::Kv,
        &from,
        Some(&to),
        &mut |stored_key, stored, _| {
            if stored_key == from {
                match schema::kv_op(stored) {
                    // Put again in the same revision. The engine sees that this version hides the older ones.
                    Ok(Op::Put) => return Step::Stop,
                    Ok(Op::Delete) => {
                        tombstone = Some(stored_key.to_vec());
                        return Step::Next;
                    }
                    Err(error) => {
                        failure = Some(error);
                        return Step::Stop;
                    }
                }
            }
            if removed == MAX_VERSIONS_PER_BATCH {
                is_complete = false;
                return Step::Stop;
            }
            removed += 1;
            batch.delete(ColumnFamily::Kv, |out| out.extend_from_slice(stored_key));
            Step::Next
        },
    )?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    if let Some(tombstone) = tombstone.filter(|_| is_complete) {
        removed += 1;
        batch.delete(ColumnFamily::Kv, |out| out.extend(tombstone));
    }
    Ok((removed, is_complete))
}

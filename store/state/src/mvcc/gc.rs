//! The sweep removes what only history before the horizon needed, and what an engine must not drop by itself.
//!
//! When an engine rewrites versions it drops superseded ones, but no tombstone: it never sees all that a tombstone
//! hides. The sweep does, because it walks over all changes below the horizon. For each deletion it removes what is
//! hidden and then the tombstone; at the end it removes that part of the `log`. A deletion at the horizon itself is
//! left for the next time: a watch from there still reports it.
//!
//! The sweep writes at the same time as the machine, but only removes what no read can reach any more. So it does not
//! matter between which two of their batches a crash takes the state back.

use std::sync::Arc;

use super::reader::Reader;
use crate::engine::{Batch, Family, StateEngine, Step};
use crate::schema::{Op, SweptTo};
use crate::types::error::StoreError;
use crate::{schema, snapshot};

/// The most versions of one key that are removed together.
const VERSIONS: usize = 10_000;

/// Sweeps the state behind a reader, a few changes at a time.
pub struct Sweep {
    reader: Reader,
    horizon: i64,
    batch: Batch,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// Changes that it looked at.
    pub changes: usize,
    /// Versions that it removed.
    pub removed: usize,
    /// Whether everything below the horizon is swept.
    pub is_done: bool,
}

impl Sweep {
    /// Continues where an earlier sweep ended.
    pub fn new(reader: Reader) -> Self {
        Self {
            reader,
            horizon: 0,
            batch: Batch::default(),
        }
    }

    /// The engine's horizon, as far as this sweep has set it.
    pub fn horizon(&self) -> i64 {
        self.horizon
    }

    /// The revision before which history is given up, as a crash would leave the state; -1 if none.
    pub fn durable_revision(&self) -> Result<i64, StoreError> {
        let durable = snapshot::durable(&*self.reader.engine())?;
        Ok(durable.map_or(-1, |name| name.retained_revision))
    }

    /// Moves the horizon as far as it can go now, and tells the engine; returns the horizon.
    ///
    /// It stays at or below what is given up durably: otherwise a crash would bring back revisions with holes. It also
    /// stays at or below what any read needs.
    pub fn raise_horizon(&mut self) -> Result<i64, StoreError> {
        // Read before the pins: a read that is not among them yet will see this compaction, or a later one.
        let published = self.reader.view().compact_revision;
        let durable = self.durable_revision()?;
        let horizon = published.min(durable).min(self.reader.oldest_needed());
        self.horizon = self.horizon.max(horizon);
        // Set even if it is the same: the machine may have switched to a database that does not know it yet.
        self.reader.engine().set_horizon(self.horizon);
        Ok(self.horizon)
    }

    /// Sweeps about `max_changes` changes, as one engine batch.
    pub fn step(&mut self, max_changes: usize) -> Result<Swept, StoreError> {
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        let engine = self.reader.engine();
        let mut position = position(&*engine)?;
        if position.cleared >= self.horizon {
            return Ok(Swept {
                is_done: true,
                ..Swept::default()
            });
        }
        let mut swept = Swept::default();
        let Found {
            deletions,
            changes,
            next,
        } = changes(&*engine, position.next, self.horizon, max_changes)?;
        (swept.changes, swept.is_done) = (changes, next.is_none());
        position.next = next.unwrap_or((self.horizon, 0));
        self.batch.clear();
        for (at, key) in deletions {
            if swept.removed >= max_changes.max(1) {
                (position.next, swept.is_done) = (at, false);
                break;
            }
            let (removed, is_whole) = hidden(&*engine, &mut self.batch, at.0, &key)?;
            swept.removed += removed;
            if !is_whole {
                (position.next, swept.is_done) = (at, false);
                break;
            }
        }
        if swept.is_done {
            let (from, to) = (position.cleared, self.horizon);
            self.batch.delete_range(
                Family::Log,
                |out| out.extend_from_slice(&schema::log_bound(from)),
                |out| out.extend_from_slice(&schema::log_bound(to)),
            );
            position.cleared = to;
        }
        self.batch.put(
            Family::Meta,
            |out| out.extend_from_slice(schema::META_SWEPT),
            |out| schema::put_swept(out, &position),
        );
        engine.write(&self.batch)?;
        Ok(swept)
    }

    /// The revision that the `log` begins with: everything before it is swept.
    pub fn cleared(&self) -> Result<i64, StoreError> {
        Ok(position(&*self.reader.engine())?.cleared)
    }

    /// The engine whose state is swept.
    pub fn engine(&self) -> Arc<dyn StateEngine> {
        self.reader.engine()
    }
}

/// Where the last step ended. It is read each time, because another state may have been installed in between.
fn position(engine: &dyn StateEngine) -> Result<SweptTo, StoreError> {
    let mut found = Ok(SweptTo::default());
    engine.get(Family::Meta, schema::META_SWEPT, &mut |stored| {
        found = schema::swept(stored);
    })?;
    found
}

/// Revision and sub-revision of a deletion, and its key.
type Deletion = ((i64, u32), Box<[u8]>);

/// What a stretch of changes holds.
struct Found {
    deletions: Vec<Deletion>,
    changes: usize,
    /// The first change behind the stretch; none if there is none below the horizon.
    next: Option<(i64, u32)>,
}

fn changes(
    engine: &dyn StateEngine,
    (revision, sub): (i64, u32),
    horizon: i64,
    max_changes: usize,
) -> Result<Found, StoreError> {
    let mut found = Found {
        deletions: Vec::new(),
        changes: 0,
        next: None,
    };
    let mut from = Vec::new();
    schema::put_log_key(&mut from, revision, sub);
    let to = schema::log_bound(horizon);
    let mut fault = None;
    engine.scan(Family::Log, &from, Some(&to), &mut |key, value, _| {
        let parsed = schema::log_key(key).and_then(|at| Ok((at, schema::log_value(value)?)));
        match parsed {
            Ok((at, _)) if found.changes == max_changes.max(1) => {
                found.next = Some(at);
                return Step::Stop;
            }
            Ok((at, (Op::Delete, key))) => found.deletions.push((at, key.into())),
            Ok((_, (Op::Put, _))) => {}
            Err(error) => {
                fault = Some(error);
                return Step::Stop;
            }
        }
        found.changes += 1;
        Step::Next
    })?;
    fault.map_or(Ok(found), Err)
}

/// Removes a tombstone and the versions that it hides. Returns how many that were, and whether that is all: if there
/// are too many, the tombstone is removed with the last of them.
fn hidden(
    engine: &dyn StateEngine,
    batch: &mut Batch,
    revision: i64,
    key: &[u8],
) -> Result<(usize, bool), StoreError> {
    let (mut from, mut to) = (Vec::new(), Vec::new());
    schema::put_kv_key(&mut from, key, revision);
    schema::put_kv_after(&mut to, key);
    let mut tombstone = None;
    let (mut removed, mut is_whole) = (0, true);
    let mut fault = None;
    engine.scan(
        Family::Kv,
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
                        fault = Some(error);
                        return Step::Stop;
                    }
                }
            }
            if removed == VERSIONS {
                is_whole = false;
                return Step::Stop;
            }
            removed += 1;
            batch.delete(Family::Kv, |out| out.extend_from_slice(stored_key));
            Step::Next
        },
    )?;
    if let Some(fault) = fault {
        return Err(fault);
    }
    if let Some(tombstone) = tombstone.filter(|_| is_whole) {
        removed += 1;
        batch.delete(Family::Kv, |out| out.extend(tombstone));
    }
    Ok((removed, is_whole))
}

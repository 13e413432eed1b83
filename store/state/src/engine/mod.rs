//! Storage engines: one ordered map per column family, atomic batches, and no durability before a flush.

pub mod checkpoint;
pub mod dirs;
pub mod memory;
pub mod meta;
#[cfg(not(feature = "rocksdb"))]
pub mod no_rocks;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub(crate) mod serialized_snapshot;

use std::fmt;
use std::ops::Range;

use checkpoint::Checkpoint;
#[cfg(not(feature = "rocksdb"))]
pub use no_rocks as rocks;

use crate::schema::ColumnFamily;
use crate::types::error::StoreError;

/// The next action of a scan, returned by its visitor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Go to the next item.
    Next,
    /// Seek to the first item at or after the key that the visitor wrote to the target.
    Seek,
    /// End the scan.
    Stop,
}

/// Where [`StateEngine::verify`] continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyPosition {
    /// The family being read.
    pub family: ColumnFamily,
    /// Its next key.
    pub key: Vec<u8>,
}

impl Default for VerifyPosition {
    fn default() -> Self {
        Self {
            family: ColumnFamily::ALL[0],
            key: Vec::new(),
        }
    }
}

/// The result of [`StateEngine::verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyProgress {
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Where to continue; `None` if everything was read.
    pub next: Option<VerifyPosition>,
}

/// Called with key, value and the target of a [`Step::Seek`], which is empty on entry.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8], &mut Vec<u8>) -> Step + 'a;

/// The maximum extra disk space that [`StateEngine::compact_all`] needs. It works in steps, each of which removes the
/// files that it replaced. This is RocksDB's default step size of 25 files.
pub const MAX_COMPACTION_OVERHEAD: u64 = 25 * (64 << 20);

/// The storage engine of the state machine.
///
/// - Batches are atomic, both for readers and across a crash.
/// - There is no write-ahead log: a crash reverts the state to the last requested flush or a later one. That is always
///   a batch boundary, and the same one in all column families.
/// - Any thread may read. Two threads write: one applies entries, the other garbage-collects compacted revisions.
pub trait StateEngine: Send + Sync + 'static {
    /// Calls `found` with the value if the key exists; returns whether it does.
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError>;

    /// Visits the items in `from..to`, in key order.
    ///
    /// Sees at least what was written before the call, and never a partial batch. The visitor must not call the engine.
    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError>;

    /// Like [`StateEngine::scan`], but does not fill the block cache. For large scans.
    fn scan_uncached(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.scan(family, from, to, visit)
    }

    /// Writes a batch. Any thread may call this; writes are serialized.
    ///
    /// After [`StoreError::OutOfSpace`] nothing of the batch was written, and it may be written again.
    fn write(&self, batch: &Batch) -> Result<(), StoreError>;

    /// Makes everything written so far durable. May be retried after [`StoreError::OutOfSpace`].
    fn flush(&self) -> Result<(), StoreError>;

    /// Reads the durable value of a [`ColumnFamily::Meta`] key, ignoring unflushed writes.
    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Sets the GC horizon: whenever the engine compacts [`ColumnFamily::Kv`], it may drop the versions that no read at
    /// `revision` or later can see. The horizon never decreases; a lower one is ignored.
    ///
    /// Dropped versions stay lost after a crash. So the compaction of older revisions must be durable, and no running
    /// read may need one.
    fn set_gc_horizon(&self, revision: i64);

    /// Makes everything durable and copies the state at a batch boundary. Writes continue concurrently, except in an
    /// engine without files.
    fn checkpoint(&self) -> Result<Checkpoint, StoreError> {
        Err(StoreError::Engine {
            operation: "create a checkpoint",
            source: "not supported by this engine".into(),
        })
    }

    /// Compacts all data, dropping everything below the horizon. Reads and writes continue concurrently.
    fn compact_all(&self) -> Result<(), StoreError>;

    /// Verifies block checksums from `from` on, until about `budget` bytes of keys and values were read. Corruption is
    /// an error. An engine without files has nothing to verify.
    ///
    /// Data in the block cache or the page cache is not read from disk again.
    fn verify(&self, from: &VerifyPosition, budget: u64) -> Result<VerifyProgress, StoreError> {
        let _ = (from, budget);
        Ok(VerifyProgress::default())
    }

    /// The database size in bytes, including unflushed data.
    ///
    /// A running compaction has no effect: its output counts only once its input no longer does.
    fn size(&self) -> u64;

    /// The part of [`StateEngine::size`] that a full compaction would keep; an estimate.
    fn size_in_use(&self) -> u64;

    /// Named gauges for support and metrics.
    fn gauges(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }
}

impl fmt::Debug for dyn StateEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StateEngine")
    }
}

/// An atomic write batch. Keys and values are built in place in one reused buffer.
#[derive(Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    writes: Vec<Write>,
}

/// One write of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit<'a> {
    /// Sets a key to a value.
    Put(&'a [u8], &'a [u8]),
    /// Removes a key.
    Delete(&'a [u8]),
    /// Removes a half-open range of keys.
    DeleteRange(&'a [u8], &'a [u8]),
}

#[derive(Debug)]
struct Write {
    family: ColumnFamily,
    kind: Kind,
    key: Range<usize>,
    /// A value, or the end of a range; a deletion has none.
    second: Range<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Put,
    Delete,
    DeleteRange,
}

impl Batch {
    /// Empties the batch and keeps its memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.writes.clear();
    }

    /// Returns whether nothing would be written.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Sets a key; both closures append to the buffer.
    pub fn put(
        &mut self,
        family: ColumnFamily,
        key: impl FnOnce(&mut Vec<u8>),
        value: impl FnOnce(&mut Vec<u8>),
    ) {
        self.add(family, Kind::Put, key, value);
    }

    /// Removes a key.
    pub fn delete(&mut self, family: ColumnFamily, key: impl FnOnce(&mut Vec<u8>)) {
        self.add(family, Kind::Delete, key, |_| {});
    }

    /// Removes the keys in `from..to`, which may be empty.
    pub fn delete_range(
        &mut self,
        family: ColumnFamily,
        from: impl FnOnce(&mut Vec<u8>),
        to: impl FnOnce(&mut Vec<u8>),
    ) {
        self.add(family, Kind::DeleteRange, from, to);
    }

    /// Returns a savepoint for [`Batch::rollback_to`].
    pub fn savepoint(&self) -> (usize, usize) {
        (self.bytes.len(), self.writes.len())
    }

    /// Discards everything added since [`Batch::savepoint`] returned this savepoint.
    pub fn rollback_to(&mut self, (bytes, writes): (usize, usize)) {
        self.bytes.truncate(bytes);
        self.writes.truncate(writes);
    }

    /// The number of writes.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The writes in their order.
    pub fn iter(&self) -> impl Iterator<Item = (ColumnFamily, Edit<'_>)> {
        self.writes.iter().map(|write| {
            let key = &self.bytes[write.key.clone()];
            let second = &self.bytes[write.second.clone()];
            let edit = match write.kind {
                Kind::Put => Edit::Put(key, second),
                Kind::Delete => Edit::Delete(key),
                Kind::DeleteRange => Edit::DeleteRange(key, second),
            };
            (write.family, edit)
        })
    }

    fn add(
        &mut self,
        family: ColumnFamily,
        kind: Kind,
        key: impl FnOnce(&mut Vec<u8>),
        second: impl FnOnce(&mut Vec<u8>),
    ) {
        let key = self.append(key);
        let second = self.append(second);
        self.writes.push(Write {
            family,
            kind,
            key,
            second,
        });
    }

    fn append(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> Range<usize> {
        let start = self.bytes.len();
        fill(&mut self.bytes);
        start..self.bytes.len()
    }
}

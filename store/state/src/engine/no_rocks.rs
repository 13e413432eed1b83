//! Takes the place of `rocks` in a program without RocksDB: every attempt to open a database is an error.

use std::path::Path;

use super::Family;
/// Nobody gets one from here. The same code compiles with and without RocksDB because this type is there.
pub use super::memory::MemoryEngine as RocksEngine;
use crate::snapshot::SnapshotName;
use crate::types::error::StoreError;

/// Memory that the engine may take, and how it writes.
#[derive(Clone, Debug, Default)]
pub struct RocksOptions {
    /// All memtables together.
    pub memtable_bytes: usize,
    /// Cache of blocks.
    pub block_cache_bytes: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
    /// Files that it may keep open.
    pub open_files: Option<i32>,
}

impl RocksEngine {
    /// An error.
    pub fn open(_: &Path, _: &RocksOptions) -> Result<Self, StoreError> {
        Err(StoreError::NoRocksDb)
    }

    /// An error.
    pub fn open_to_read(_: &Path) -> Result<Self, StoreError> {
        Err(StoreError::NoRocksDb)
    }

    /// Nothing.
    pub fn size_of(&self, _: Family) -> (u64, u64) {
        (0, 0)
    }
}

pub(crate) fn name_in(_: &Path) -> Result<Option<SnapshotName>, StoreError> {
    Err(StoreError::NoRocksDb)
}

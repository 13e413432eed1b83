//! Replaces `rocks` in builds without RocksDB: opening a database always fails.

use std::path::Path;

/// Never constructed here. The alias lets the same code compile with and without RocksDB.
pub use super::memory::MemoryEngine as RocksEngine;
use crate::schema::ColumnFamily;
use crate::types::error::StoreError;
use crate::types::snapshot_meta::SnapshotMeta;

/// Memory limits and tuning of the engine.
#[derive(Clone, Debug, Default)]
pub struct RocksOptions {
    /// All memtables together.
    pub memtable_bytes: usize,
    /// Cache of blocks.
    pub block_cache_bytes: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
    /// The maximum number of open files.
    pub open_files: Option<i32>,
}

impl RocksEngine {
    /// Always fails.
    pub fn open(_: &Path, _: &RocksOptions) -> Result<Self, StoreError> {
        Err(StoreError::NoRocksDb)
    }

    /// Always fails.
    pub fn open_read_only(_: &Path) -> Result<Self, StoreError> {
        Err(StoreError::NoRocksDb)
    }

    /// Always returns zeros.
    pub fn family_size(&self, _: ColumnFamily) -> (u64, u64) {
        (0, 0)
    }
}

pub(crate) fn read_snapshot_meta(_: &Path) -> Result<Option<SnapshotMeta>, StoreError> {
    Err(StoreError::NoRocksDb)
}

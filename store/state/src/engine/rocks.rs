//! The on-disk engine, and the only file that uses RocksDB.
//!
//! RocksDB's write-ahead log is disabled, because the Raft log serves that purpose. All column families flush together
//! (`atomic_flush`), so a crash leaves the state at a batch boundary.

use std::ffi::CStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use rocksdb::checkpoint::Checkpoint as RocksCheckpoint;
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use rocksdb::{
    BlockBasedOptions, BottommostLevelCompaction, Cache, ColumnFamily as ColumnFamilyHandle,
    ColumnFamilyDescriptor, CompactOptions, CompactionDecision, DB, DBCompressionType, ErrorKind,
    FlushOptions, LogLevel, MemtableFactory, Options, ReadOptions, ReadTier, WriteBatch,
    WriteOptions, properties,
};

use super::checkpoint::Checkpoint;
use super::{Batch, Edit, StateEngine, Step, VerifyPosition, VerifyProgress, Visitor, dirs};
use crate::schema;
use crate::schema::ColumnFamily;
use crate::schema::retention::Retention;
use crate::types::error::StoreError;
use crate::types::snapshot_meta::SnapshotMeta;

/// A file is marked for compaction if a window of this many entries ...
const DELETIONS_WINDOW: usize = 4096;
/// ... contains this many deletions.
const DELETIONS_TRIGGER: usize = 2048;

/// The minimum bytes of the index column family to verify per call.
const MIN_INDEX_VERIFY_BYTES: u64 = 16 << 20;

/// Memory limits and tuning of the engine.
#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// The total size of all memtables; a flush starts slightly below it.
    pub memtable_bytes: usize,
    /// Cache of uncompressed blocks, index and filter blocks included.
    pub block_cache_bytes: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
    /// The maximum number of open files. If `None`, all files are opened and checked when the database is opened.
    pub open_files: Option<i32>,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            memtable_bytes: 64 << 20,
            block_cache_bytes: 32 << 20,
            background_jobs: 2,
            open_files: None,
        }
    }
}

/// The maximum write rate of flushes and compactions.
const MAX_BACKGROUND_BYTES_PER_SECOND: i64 = 1280 << 20;
/// The readahead size of large scans.
const READ_AHEAD: usize = 1 << 20;

/// A RocksDB database in a directory.
pub struct RocksEngine {
    db: DB,
    block_cache: Cache,
    horizon: Arc<AtomicI64>,
}

impl RocksEngine {
    /// Opens or creates the database in `dir`, whose parent exists.
    pub fn open(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        check_current_exists(dir)?;
        let block_cache = Cache::new_lru_cache(options.block_cache_bytes);
        let horizon = Arc::new(AtomicI64::new(0));
        let families = ColumnFamily::ALL.map(|family| {
            let mut settings = family_options(family, options, &block_cache);
            if family == ColumnFamily::Kv {
                settings.set_compaction_filter_factory(FilterFactory(horizon.clone()));
            }
            ColumnFamilyDescriptor::new(schema::name(family), settings)
        });
        let db = DB::open_cf_descriptors(&database_options(options), dir, families)
            .map_err(|error| open_error(error, dir))?;
        Ok(Self {
            db,
            block_cache,
            horizon,
        })
    }

    /// Opens the database in `dir` read-only; not even an info log is written. No process may have it open for
    /// writing.
    pub fn open_read_only(dir: &Path) -> Result<Self, StoreError> {
        Self::open_read_only_with(dir, &RocksOptions::default())
    }

    fn open_read_only_with(dir: &Path, options: &RocksOptions) -> Result<Self, StoreError> {
        let block_cache = Cache::new_lru_cache(options.block_cache_bytes);
        let families = ColumnFamily::ALL.map(|family| {
            let settings = family_options(family, options, &block_cache);
            ColumnFamilyDescriptor::new(schema::name(family), settings)
        });
        let mut database = database_options(options);
        database.create_if_missing(false);
        database.create_missing_column_families(false);
        let db = DB::open_cf_descriptors_read_only(&database, dir, families, false)
            .map_err(|error| open_error(error, dir))?;
        Ok(Self {
            db,
            block_cache,
            horizon: Arc::new(AtomicI64::new(0)),
        })
    }

    /// Returns the size on disk and the estimated key count of a column family.
    pub fn family_size(&self, family: ColumnFamily) -> (u64, u64) {
        let value_of = |property| {
            let value = self.db.property_int_value_cf(self.family(family), property);
            value.ok().flatten().unwrap_or(0)
        };
        (
            value_of(properties::TOTAL_SST_FILES_SIZE),
            value_of(properties::ESTIMATE_NUM_KEYS),
        )
    }

    fn family(&self, family: ColumnFamily) -> &ColumnFamilyHandle {
        self.db
            .cf_handle(schema::name(family))
            .expect("open() opens every family")
    }

    fn scan_with(
        &self,
        mut read: ReadOptions,
        family: ColumnFamily,
        (from, to): (&[u8], Option<&[u8]>),
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        if let Some(to) = to {
            if from >= to {
                return Ok(());
            }
            read.set_iterate_upper_bound(to);
        }
        let mut iter = self.db.raw_iterator_cf_opt(self.family(family), read);
        let mut target = Vec::new();
        iter.seek(from);
        while let Some((key, value)) = iter.item() {
            target.clear();
            match visit(key, value, &mut target) {
                Step::Next => iter.next(),
                Step::Seek => iter.seek(&target),
                Step::Stop => return Ok(()),
            }
        }
        iter.status().map_err(|error| engine_error("read", error))
    }

    fn sum(&self, property: &properties::PropName) -> u64 {
        let value_of = |family| self.db.property_int_value_cf(self.family(family), property);
        ColumnFamily::ALL
            .into_iter()
            .filter_map(|family| value_of(family).ok().flatten())
            .sum()
    }
}

impl StateEngine for RocksEngine {
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        let value = self.db.get_pinned_cf(self.family(family), key);
        let value = value.map_err(|error| engine_error("read", error))?;
        if let Some(value) = &value {
            found(value);
        }
        Ok(value.is_some())
    }

    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.scan_with(ReadOptions::default(), family, (from, to), visit)
    }

    fn scan_uncached(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        let mut read = ReadOptions::default();
        read.fill_cache(false);
        read.set_readahead_size(READ_AHEAD);
        self.scan_with(read, family, (from, to), visit)
    }

    fn write(&self, batch: &Batch) -> Result<(), StoreError> {
        // Reserve space for each write's tag, column family and lengths.
        let mut writes = WriteBatch::with_capacity_bytes(batch.bytes() + batch.len() * 12 + 12);
        let families = ColumnFamily::ALL.map(|family| self.family(family));
        for (family, edit) in batch.iter() {
            let family = families[family as usize];
            match edit {
                Edit::Put(key, value) => writes.put_cf(family, key, value),
                Edit::Delete(key) => writes.delete_cf(family, key),
                Edit::DeleteRange(from, to) if from < to => {
                    writes.delete_range_cf(family, from, to);
                }
                // An empty range: RocksDB would reject the batch.
                Edit::DeleteRange(..) => {}
            }
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.db
            .write_opt(writes, &options)
            .map_err(|error| engine_error("write", error))
    }

    fn flush(&self) -> Result<(), StoreError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let families = ColumnFamily::ALL.map(|family| self.family(family));
        let families = families.each_ref();
        self.db
            .flush_cfs_opt(&families, &options)
            .map_err(|error| engine_error("flush", error))
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let mut read = ReadOptions::default();
        // With RocksDB's WAL disabled, this read tier skips memtables and sees only flushed data.
        read.set_read_tier(ReadTier::Persisted);
        self.db
            .get_cf_opt(self.family(ColumnFamily::Meta), key, &read)
            .map_err(|error| engine_error("read", error))
    }

    fn set_gc_horizon(&self, revision: i64) {
        self.horizon.fetch_max(revision, Ordering::Relaxed);
    }

    fn checkpoint(&self) -> Result<Checkpoint, StoreError> {
        // Flush first: no files are deleted while a checkpoint is being created.
        self.flush()?;
        let dir = dirs::checkpoint_path(self.db.path());
        let created = RocksCheckpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(&dir));
        if let Err(error) = created {
            // On failure, the next start removes it.
            let _ = dirs::remove_checkpoint(&dir);
            return Err(engine_error("create a checkpoint", error));
        }
        Checkpoint::from_dir(dir, read_snapshot_meta)
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        let errors = || {
            let errors = self.db.property_int_value(properties::BACKGROUND_ERRORS);
            errors.map_err(|error| engine_error("compact", error))
        };
        let before = errors()?;
        let mut options = CompactOptions::default();
        // An exclusive compaction would wait for running ones and block those that become due.
        options.set_exclusive_manual_compaction(false);
        // Rewrite the last level, too: otherwise versions that are superseded within it would stay.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        for family in ColumnFamily::ALL {
            let family = self.family(family);
            self.db
                .compact_range_cf_opt(family, None::<&[u8]>, None::<&[u8]>, &options);
        }
        // The call itself returns no status.
        if errors()? != before {
            return Err(StoreError::Engine {
                operation: "compact",
                source: "see the file LOG in the database directory".into(),
            });
        }
        Ok(())
    }

    fn verify(&self, from: &VerifyPosition, budget: u64) -> Result<VerifyProgress, StoreError> {
        let mut read = ReadOptions::default();
        read.set_verify_checksums(true);
        read.fill_cache(false);
        let mut iter = self.db.raw_iterator_cf_opt(self.family(from.family), read);
        iter.seek(&from.key);
        // Each iterator over the unsorted memtable of the index sorts a copy of it: use few, long iterators.
        let budget = match from.family {
            ColumnFamily::Index => budget.max(MIN_INDEX_VERIFY_BYTES),
            _ => budget,
        };
        let mut bytes = 0;
        while let Some((key, value)) = iter.item() {
            if bytes >= budget {
                let next = VerifyPosition {
                    family: from.family,
                    key: key.to_vec(),
                };
                return Ok(VerifyProgress {
                    bytes,
                    next: Some(next),
                });
            }
            bytes += (key.len() + value.len()) as u64;
            iter.next();
        }
        iter.status().map_err(|error| engine_error("read", error))?;
        let next = ColumnFamily::ALL.get(from.family as usize + 1);
        let next = next.map(|&family| VerifyPosition {
            family,
            key: Vec::new(),
        });
        Ok(VerifyProgress { bytes, next })
    }

    fn size(&self) -> u64 {
        // Only live SST files count: a replaced file stays while a read needs it, and would double the reported size.
        // Flushed memtables do not count either.
        self.sum(properties::LIVE_SST_FILES_SIZE) + self.sum(properties::CUR_SIZE_ALL_MEM_TABLES)
    }

    fn size_in_use(&self) -> u64 {
        let live = self.sum(properties::ESTIMATE_LIVE_DATA_SIZE);
        (live + self.sum(properties::CUR_SIZE_ALL_MEM_TABLES)).min(self.size())
    }

    fn gauges(&self) -> Vec<(&'static str, u64)> {
        let block_cache = self.block_cache.get_usage() as u64;
        let db_property = |property| {
            self.db
                .property_int_value(property)
                .ok()
                .flatten()
                .unwrap_or(0)
        };
        vec![
            ("memtable_bytes", self.sum(properties::SIZE_ALL_MEM_TABLES)),
            ("block_cache_bytes", block_cache),
            (
                "table_reader_bytes",
                self.sum(properties::ESTIMATE_TABLE_READERS_MEM),
            ),
            (
                "pending_compaction_bytes",
                self.sum(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
            ),
            (
                "running_flushes",
                db_property(properties::NUM_RUNNING_FLUSHES),
            ),
            (
                "running_compactions",
                db_property(properties::NUM_RUNNING_COMPACTIONS),
            ),
            (
                "background_errors",
                db_property(properties::BACKGROUND_ERRORS),
            ),
        ]
    }
}

/// Reads the snapshot metadata from the files of a database, without changing them.
///
/// Also fails if an SST file is missing or has the wrong length, which RocksDB would notice only when reading it.
pub(crate) fn read_snapshot_meta(dir: &Path) -> Result<Option<SnapshotMeta>, StoreError> {
    let options = RocksOptions {
        block_cache_bytes: 1 << 20,
        // Only one value is read: not every SST file has to be opened for it.
        open_files: Some(16),
        ..RocksOptions::default()
    };
    let engine = RocksEngine::open_read_only_with(dir, &options)?;
    let tables = engine.db.live_files();
    for table in tables.map_err(|error| engine_error("list its SST files", error))? {
        // RocksDB's file names start with a separator.
        let path = dir.join(table.name.trim_start_matches('/'));
        let found = std::fs::metadata(&path).map(|found| found.len());
        if found.as_ref().ok() != Some(&(table.size as u64)) {
            return Err(StoreError::Corrupt {
                file: Some(path.display().to_string()),
                detail: format!("it should have {} bytes, but found {found:?}", table.size),
            });
        }
    }
    super::meta::current(&engine)
}

/// Creates a filter for each compaction.
struct FilterFactory(Arc<AtomicI64>);

/// Drops the versions that were below the GC horizon when the compaction started.
struct Filter(Retention);

const FILTER_NAME: &CStr = c"holdfast.retention";

impl CompactionFilterFactory for FilterFactory {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        Filter(Retention::new(self.0.load(Ordering::Relaxed)))
    }

    fn name(&self) -> &CStr {
        FILTER_NAME
    }
}

impl CompactionFilter for Filter {
    fn filter(&mut self, _: u32, key: &[u8], _: &[u8]) -> CompactionDecision {
        if self.0.keeps(key) {
            CompactionDecision::Keep
        } else {
            CompactionDecision::Remove
        }
    }

    fn name(&self) -> &CStr {
        FILTER_NAME
    }
}

fn database_options(options: &RocksOptions) -> Options {
    let mut database = Options::default();
    database.create_if_missing(true);
    database.create_missing_column_families(true);
    database.set_atomic_flush(true);
    database.set_db_write_buffer_size(options.memtable_bytes);
    database.set_max_background_jobs(options.background_jobs);
    database.set_bytes_per_sync(1 << 20);
    // A flush at full speed delays the syncs of the WAL. The limit starts at a twentieth of the maximum, and doubles
    // about every seven seconds for as long as flushes and compactions need more.
    database.set_auto_tuned_ratelimiter(MAX_BACKGROUND_BYTES_PER_SECOND, 5_000, 10);
    database.set_max_open_files(options.open_files.unwrap_or(-1));
    // There is one writer, rarely two: concurrent memtable writes would only add overhead.
    database.set_allow_concurrent_memtable_write(false);
    database.set_enable_write_thread_adaptive_yield(false);
    // No statistics are read; collecting them slows the start and adds timer threads.
    database.set_skip_stats_update_on_db_open(true);
    database.set_stats_dump_period_sec(0);
    database.set_stats_persist_period_sec(0);
    database.set_log_level(LogLevel::Warn);
    database.set_keep_log_file_num(3);
    database.set_max_log_file_size(4 << 20);
    database.set_max_manifest_file_size(16 << 20);
    // Each start creates a new manifest, which must not preallocate 4 MiB on a nearly full disk.
    database.set_manifest_preallocation_size(64 << 10);
    database
}

fn family_options(family: ColumnFamily, options: &RocksOptions, block_cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(6);
    table.set_block_cache(block_cache);
    // Index and filters count against the cache, or memory would grow with the database.
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    if matches!(family, ColumnFamily::Kv | ColumnFamily::Index) {
        table.set_bloom_filter(10.0, false);
        table.set_optimize_filters_for_memory(true);
    }
    if family == ColumnFamily::Kv {
        table.set_block_size(16 << 10);
    }
    let mut settings = Options::default();
    settings.set_block_based_table_factory(&table);
    if family == ColumnFamily::Index {
        // Written with every put but read only at startup: appending saves 1 us per put over a sorted insert.
        settings.set_memtable_factory(MemtableFactory::Vector);
    }
    if matches!(family, ColumnFamily::Kv | ColumnFamily::Index) {
        // Runs of deletions slow down every scan over them, so such files are compacted early.
        settings.add_compact_on_deletion_collector_factory(
            DELETIONS_WINDOW,
            DELETIONS_TRIGGER,
            0.0,
        );
    }
    settings.set_write_buffer_size(options.memtable_bytes / 2);
    settings.set_max_write_buffer_number(4);
    // Files in the top levels are soon compacted again; compressing them would be wasted work.
    let mut compression = [DBCompressionType::Lz4; 7];
    compression[..2].fill(DBCompressionType::None);
    settings.set_compression_per_level(&compression);
    // A compaction into the first level rewrites most of it, so fewer and larger ones write less; bloom filters
    // keep point reads of the level-0 files cheap.
    settings.set_level_zero_file_num_compaction_trigger(8);
    settings.set_max_bytes_for_level_base(512 << 20);
    settings.set_level_zero_slowdown_writes_trigger(40);
    settings.set_level_zero_stop_writes_trigger(60);
    settings
}

fn engine_error(operation: &'static str, error: rocksdb::Error) -> StoreError {
    match error.kind() {
        ErrorKind::Corruption => {
            let detail = error.into_string();
            StoreError::Corrupt {
                file: parse_file_name(&detail),
                detail,
            }
        }
        // After a failed flush RocksDB rejects writes until a flush succeeds, which it retries every few seconds. A
        // rejected write has no effect, and unflushed data stays in memory. RocksDB also returns `Incomplete` if all
        // its memtables are full.
        ErrorKind::IOError | ErrorKind::Incomplete if error.as_ref().contains(NO_SPACE) => {
            StoreError::OutOfSpace {
                operation,
                source: Box::new(error),
            }
        }
        _ => StoreError::Engine {
            operation,
            source: Box::new(error),
        },
    }
}

/// ENOSPC as it appears in RocksDB's messages; the bindings expose no error code for it.
const NO_SPACE: &str = "No space left on device";

fn open_error(error: rocksdb::Error, dir: &Path) -> StoreError {
    let text = error.as_ref();
    if text.contains("lock file") || text.contains("lock hold by current process") {
        return StoreError::Locked {
            dir: PathBuf::from(dir),
        };
    }
    if text.contains("No such file or directory") {
        let detail = error.into_string();
        return StoreError::Corrupt {
            file: parse_file_name(&detail),
            detail,
        };
    }
    engine_error("open the database", error)
}

/// Rejects a directory with SST files but no `CURRENT`: RocksDB would create an empty database there and delete them.
/// It writes SST files only after `CURRENT` is durable, so that file was lost.
fn check_current_exists(dir: &Path) -> Result<(), StoreError> {
    let current = dir.join("CURRENT");
    let failed = |source: std::io::Error| StoreError::Engine {
        operation: "read its directory",
        source: Box::new(source),
    };
    if !dir.exists() || current.try_exists().map_err(failed)? {
        return Ok(());
    }
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if Path::new(&name)
            .extension()
            .is_some_and(|kind| kind == "sst")
        {
            return Err(StoreError::Corrupt {
                file: Some(current.display().to_string()),
                detail: format!(
                    "it is missing, although there are SST files such as {}",
                    name.display()
                ),
            });
        }
    }
    Ok(())
}

/// Extracts the file name from a RocksDB error message.
fn parse_file_name(message: &str) -> Option<String> {
    let is_file = |word: &&str| {
        word.ends_with(".sst") || word.contains("MANIFEST-") || word.ends_with("CURRENT")
    };
    message
        .split(|c: char| c.is_whitespace() || matches!(c, ':' | ',' | ';' | '\'' | '"'))
        .find(is_file)
        .map(str::to_owned)
}

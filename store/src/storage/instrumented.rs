//! Wrappers that time WAL and engine writes, and retry engine writes on a full disk. `holdfast-state` reads no clock.

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_state::StoreError;
use holdfast_state::engine::checkpoint::Checkpoint;
use holdfast_state::engine::{Batch, StateEngine, VerifyPosition, VerifyProgress, Visitor};
use holdfast_state::fs::{self, WalFs};
use holdfast_state::schema::ColumnFamily;
use tokio::sync::oneshot;

use super::disk_monitor::DiskSpace;
use crate::metrics::Metrics;

/// RocksDB checks for free space every five seconds; this allows for three checks.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(16);

/// Wraps a WAL file system to time its fsyncs.
pub(crate) fn timed_wal(dir: Arc<dyn WalFs>, metrics: Arc<Metrics>) -> Arc<dyn WalFs> {
    let around = move |sync: &mut dyn FnMut() -> io::Result<()>| {
        metrics.wal_fsync.observe_closure_duration(sync)
    };
    fs::observed(dir, Arc::new(around))
}

/// A state engine whose writes are timed, and wait for space on a full disk.
pub(crate) struct TimedEngine<E> {
    engine: E,
    metrics: Arc<Metrics>,
    space: Arc<DiskSpace>,
    recovery_timeout: Duration,
    /// Declared after `engine`, so that these are dropped after the engine is closed.
    _open: (oneshot::Sender<Infallible>, OpenEnginesGuard),
}

/// Resolves with an error when an engine is closed, that is, when its last user has dropped it.
pub(crate) type Closed = oneshot::Receiver<Infallible>;

/// Held by every engine of a node. A node may open several in succession.
#[derive(Clone)]
pub(crate) struct OpenEnginesGuard {
    _open: Arc<oneshot::Sender<Infallible>>,
}

impl OpenEnginesGuard {
    /// Returns the guard to clone into each engine, and a receiver that resolves when the last clone is dropped.
    pub(crate) fn new() -> (Self, Closed) {
        let (open, closed) = oneshot::channel();
        let _open = Arc::new(open);
        (Self { _open }, closed)
    }
}

impl<E> TimedEngine<E> {
    /// Wraps `engine`. `space` controls waiting on a full disk.
    pub(crate) fn new(
        engine: E,
        metrics: Arc<Metrics>,
        space: Arc<DiskSpace>,
        guard_all: OpenEnginesGuard,
    ) -> (Self, Closed) {
        let (open, closed) = oneshot::channel();
        let engine = Self {
            engine,
            metrics,
            space,
            recovery_timeout: RECOVERY_TIMEOUT,
            _open: (open, guard_all),
        };
        (engine, closed)
    }
}

impl<E: StateEngine> TimedEngine<E> {
    /// Retries while the disk is full: a failed attempt changes nothing, and returning the error would stop the node.
    ///
    /// RocksDB may fail to notice that space is available again. Then only a restart helps, which loses no data.
    fn retry_on_full_disk(
        &self,
        attempt: impl Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (mut guard, mut has_space_since) = (None, None);
        loop {
            let error = match attempt() {
                Err(error @ StoreError::OutOfSpace { .. }) => error,
                result => return result,
            };
            if !guard.get_or_insert_with(|| self.space.report_full()).wait() {
                return Err(error);
            }
            if !self.space.has_space() {
                has_space_since = None;
                continue;
            }
            if has_space_since.get_or_insert_with(Instant::now).elapsed() > self.recovery_timeout {
                tracing::error!(
                    "there is space on the disk again, but the database did not recover from the full disk: the \
                     node stops; restart it, no data is lost"
                );
                return Err(error);
            }
        }
    }
}

impl<E: StateEngine> StateEngine for TimedEngine<E> {
    fn get(
        &self,
        family: ColumnFamily,
        key: &[u8],
        found: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, StoreError> {
        self.engine.get(family, key, found)
    }

    fn scan(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine.scan(family, from, to, visit)
    }

    fn scan_uncached(
        &self,
        family: ColumnFamily,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.engine.scan_uncached(family, from, to, visit)
    }

    fn write(&self, batch: &Batch) -> Result<(), StoreError> {
        let timer = self.metrics.backend_commit.start_timer();
        let result = self.retry_on_full_disk(|| self.engine.write(batch));
        timer.observe_duration();
        result
    }

    fn flush(&self) -> Result<(), StoreError> {
        let is_retry = Cell::new(false);
        self.retry_on_full_disk(|| {
            // A failed flush occupies a RocksDB thread for a second, and recovery waits for that thread to be idle, so
            // constant retries would block recovery forever. Probe with an empty write first: it is free, and fails for
            // just as long.
            if is_retry.replace(true) {
                self.engine.write(&Batch::default())?;
            }
            self.engine.flush()
        })
    }

    fn durable_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.engine.durable_meta(key)
    }

    fn set_gc_horizon(&self, revision: i64) {
        self.engine.set_gc_horizon(revision);
    }

    fn checkpoint(&self) -> Result<Checkpoint, StoreError> {
        self.engine.checkpoint()
    }

    fn compact_all(&self) -> Result<(), StoreError> {
        self.engine.compact_all()
    }

    fn verify(&self, from: &VerifyPosition, budget: u64) -> Result<VerifyProgress, StoreError> {
        self.engine.verify(from, budget)
    }

    fn size(&self) -> u64 {
        self.engine.size()
    }

    fn size_in_use(&self) -> u64 {
        self.engine.size_in_use()
    }

    fn gauges(&self) -> Vec<(&'static str, u64)> {
        self.engine.gauges()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::fs::RealFs;

    use super::*;

    #[test]
    fn syncs_of_existing_log_files_are_counted() {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Arc::new(Metrics::new());
        let wal = timed_wal(Arc::new(RealFs::new(dir.path())), metrics.clone());
        wal.create("a").unwrap().sync_data().unwrap();
        wal.open("a").unwrap().sync_data().unwrap();
        assert_eq!(
            metrics.wal_fsync.get_sample_count(),
            1,
            "a file being created is left out"
        );
        let text = metrics.render();
        assert!(text.contains("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} 1\n"));
    }

    #[test]
    fn a_write_is_retried_on_a_full_disk_and_fails_if_free_space_does_not_help() {
        let space = Arc::<DiskSpace>::default();
        let (mut engine, _closed) = TimedEngine::new(
            MemoryEngine::new(),
            Arc::new(Metrics::new()),
            space.clone(),
            OpenEnginesGuard::new().0,
        );
        engine.recovery_timeout = Duration::from_millis(300);
        let full = || StoreError::OutOfSpace {
            operation: "write",
            source: "full".into(),
        };
        let attempts = Cell::new(0);
        let attempt = |succeeds_at: u32| {
            attempts.set(attempts.get() + 1);
            if attempts.get() < succeeds_at {
                Err(full())
            } else {
                Ok(())
            }
        };
        engine.retry_on_full_disk(|| attempt(2)).unwrap();
        assert_eq!(attempts.replace(0), 2);
        let start = Instant::now();
        let error = engine.retry_on_full_disk(|| attempt(u32::MAX)).unwrap_err();
        assert!(matches!(error, StoreError::OutOfSpace { .. }), "{error}");
        assert!(start.elapsed() > engine.recovery_timeout && attempts.get() > 2);
        // During shutdown, there are no retries.
        space.stop();
        attempts.set(0);
        engine.retry_on_full_disk(|| attempt(2)).unwrap_err();
        assert_eq!(attempts.get(), 1);
    }

    #[test]
    fn engine_writes_are_counted_and_reach_the_engine() {
        let metrics = Arc::new(Metrics::new());
        let (guard_all, mut all_closed) = OpenEnginesGuard::new();
        let open = || {
            TimedEngine::new(
                MemoryEngine::new(),
                metrics.clone(),
                Arc::default(),
                guard_all.clone(),
            )
        };
        let (engine, mut closed) = open();
        let (other, _) = open();
        let mut batch = Batch::default();
        batch.put(ColumnFamily::Meta, |key| key.push(1), |value| value.push(2));
        engine.write(&batch).unwrap();
        let mut value = Vec::new();
        engine
            .get(ColumnFamily::Meta, &[1], &mut |found| {
                value.extend_from_slice(found)
            })
            .unwrap();
        assert_eq!(value, [2]);
        assert_eq!(metrics.backend_commit.get_sample_count(), 1);
        assert_eq!(closed.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        drop(engine);
        assert_eq!(closed.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        drop(guard_all);
        let still_open = all_closed.try_recv();
        assert_eq!(still_open, Err(oneshot::error::TryRecvError::Empty));
        drop(other);
        let closed = all_closed.try_recv();
        assert_eq!(closed, Err(oneshot::error::TryRecvError::Closed));
    }
}

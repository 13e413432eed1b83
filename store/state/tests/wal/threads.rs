//! The log under several threads, on a real directory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_state::fs::{MemoryFs, RealFs, WalFile, WalFs, observed};
use holdfast_state::wal::{Wal, WalOptions};

use crate::common::{all, entries, expect_ok, id, options};

#[test]
fn closing_writes_everything_and_ends_the_worker() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Wal::open(Arc::new(RealFs::new(dir.path())), options(1 << 20)).unwrap();
    let (wal, worker, _) = open();
    let thread = std::thread::spawn(move || worker.run());
    wal.append(entries(1, 0..1000, 100), expect_ok());
    wal.save_committed(id(1, 990));
    drop(wal);
    thread.join().unwrap();

    let (wal, _worker, recovered) = open();
    assert_eq!(
        (recovered.last, recovered.committed),
        (Some(id(1, 999)), Some(id(1, 990)))
    );
    assert_eq!(all(&wal).unwrap(), entries(1, 0..1000, 100));
}

#[test]
fn readers_see_whole_entries_while_the_log_is_written_purged_and_rolled_over() {
    let dir = tempfile::tempdir().unwrap();
    let options = WalOptions {
        tail_bytes: 20_000,
        ..options(64 << 10)
    };
    let (wal, worker, _) = Wal::open(Arc::new(RealFs::new(dir.path())), options.clone()).unwrap();
    let writer = std::thread::spawn(move || worker.run());
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut reads = 0;
                while reads == 0 || !is_over.load(Ordering::Relaxed) {
                    let range = wal.range();
                    let Ok(found) = wal.entries(range.clone(), 1 << 20) else {
                        continue;
                    };
                    for (index, entry) in range.zip(&found) {
                        assert_eq!(*entry, crate::common::entry(1, index, 200));
                    }
                    reads += found.len();
                }
            });
        }
        for start in (0..4000).step_by(20) {
            wal.append(entries(1, start..start + 20, 200), expect_ok());
            if start % 200 == 100 {
                wal.wait_synced(start + 19).unwrap();
            }
            if start % 1000 == 500 {
                wal.purge(id(1, start - 300), expect_ok());
            }
        }
        wal.wait_synced(3999).unwrap();
        is_over.store(true, Ordering::Relaxed);
    });
    assert_eq!(wal.range(), 3201..4000);
    wal.close();
    writer.join().unwrap();
    // Segments that the preallocator had no time to remove are removed after a restart, here by the worker.
    let fs = Arc::new(RealFs::new(dir.path()));
    let (wal, mut worker, _) = Wal::open(fs, options).unwrap();
    wal.append(entries(1, 4000..4001, 200), expect_ok());
    worker.run_once();
    let segments = std::fs::read_dir(dir.path()).unwrap().count();
    assert!(segments < 8, "{segments} segments left");
}

#[test]
fn an_observer_sees_the_syncs_that_writes_wait_for() {
    let dir = tempfile::tempdir().unwrap();
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    let fs: Arc<dyn WalFs> = Arc::new(RealFs::new(dir.path()));
    let fs = observed(
        fs,
        Arc::new(move |sync| {
            counted.fetch_add(1, Ordering::Relaxed);
            sync()
        }),
    );
    let (wal, mut worker, _) = Wal::open(fs, options(4096)).unwrap();
    let opened = count.load(Ordering::Relaxed);
    wal.append(entries(1, 0..2, 10), expect_ok());
    wal.append(entries(1, 2..4, 10), expect_ok());
    worker.run_once();
    assert_eq!(count.load(Ordering::Relaxed), opened + 1);
}

/// Panics when the preallocator's thread creates a file.
struct PanickingFs(MemoryFs);

impl WalFs for PanickingFs {
    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        assert_ne!(std::thread::current().name(), Some("wal-prealloc"));
        self.0.create(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        self.0.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }

    fn describe(&self, name: &str) -> String {
        self.0.describe(name)
    }
}

#[test]
fn a_panic_of_the_preallocator_fails_the_log() {
    let fs = Arc::new(PanickingFs(MemoryFs::default()));
    let (wal, worker, _) = Wal::open(fs, options(64 << 10)).unwrap();
    let thread = std::thread::spawn(move || worker.run());
    let failure = holdfast_testkit::eventually("the failure", || {
        let next = wal.range().end;
        wal.append(entries(1, next..next + 1, 10_000), Box::new(drop));
        wal.failure()
    });
    assert!(failure.to_string().contains("panicked"), "{failure}");
    wal.close();
    thread.join().unwrap();
}

//! The log under several threads, on a real directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_state::fs::{RealFs, WalFs, observed};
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

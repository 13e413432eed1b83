//! A WAL whose disk has no space for the next segment waits, loses nothing, and then continues.

#![allow(
    clippy::disallowed_methods,
    reason = "a test waits for threads, with a limit"
)]

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::ThreadId;
use std::time::Duration;

use holdfast_state::Vote;
use holdfast_state::fs::{SimFs, WalFile, WalFs};
use holdfast_state::wal::Wal;
use holdfast_testkit::eventually;

use crate::common::{Results, all, entries, options};

/// A directory in which file creation fails while the disk is full. Existing, preallocated files can be written.
#[derive(Clone)]
struct FullDisk {
    inner: SimFs,
    is_full: Arc<AtomicBool>,
    rejected: Arc<AtomicUsize>,
    /// The threads that created files.
    creators: Arc<Mutex<Vec<ThreadId>>>,
}

impl FullDisk {
    fn new() -> Self {
        Self {
            inner: SimFs::new(1),
            is_full: Arc::default(),
            rejected: Arc::default(),
            creators: Arc::default(),
        }
    }

    fn fill(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }
}

impl WalFs for FullDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        if self.is_full.load(Ordering::Relaxed) {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.creators
            .lock()
            .unwrap()
            .push(std::thread::current().id());
        self.inner.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        self.inner.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.inner.sync_dir()
    }

    fn describe(&self, name: &str) -> String {
        self.inner.describe(name)
    }
}

#[test]
fn the_log_waits_while_the_disk_is_full_and_then_continues() {
    let disk = FullDisk::new();
    let open = || Wal::open(Arc::new(disk.clone()), options(16 << 10)).unwrap();
    let (wal, worker, _) = open();
    let thread = std::thread::spawn(move || worker.run());
    eventually("the next segment", || wal.is_next_ready());

    disk.fill(true);
    let results = Results::default();
    let mut appended = 0;
    // Append more than this segment and the next one hold.
    eventually("the log to run out of segments", || {
        wal.append(entries(1, appended..appended + 1, 1000), results.done(0));
        appended += 1;
        wal.is_waiting_for_space()
    });
    assert!(!wal.is_next_ready());
    let acknowledged = results.taken().len() as u64;
    assert!(acknowledged < appended && wal.failure().is_none());
    assert_eq!(wal.synced_index(), acknowledged.checked_sub(1));
    // Pending entries are not acknowledged, but can be read.
    eventually("several tries", || {
        disk.rejected.load(Ordering::Relaxed) > 2
    });
    assert_eq!(all(&wal).unwrap(), entries(1, 0..appended, 1000));
    assert_eq!(results.taken().len(), 0);

    disk.fill(false);
    wal.wait_synced(appended - 1).unwrap();
    assert!(!wal.is_waiting_for_space());
    eventually("the next segment", || wal.is_next_ready());
    wal.append(entries(1, appended..appended + 40, 1000), results.done(0));
    wal.wait_synced(appended + 39).unwrap();
    assert!(results.taken().iter().all(|(_, is_ok)| *is_ok));
    drop(wal);
    thread.join().unwrap();
    let (wal, _worker, recovered) = open();
    assert_eq!(recovered.torn_tail, None);
    assert_eq!(all(&wal).unwrap(), entries(1, 0..appended + 40, 1000));
}

#[test]
fn a_log_that_waits_for_space_can_be_closed() {
    let disk = FullDisk::new();
    let open = || Wal::open(Arc::new(disk.clone()), options(16 << 10)).unwrap();
    let (wal, worker, _) = open();
    let thread = std::thread::spawn(move || worker.run());
    eventually("the next segment", || wal.is_next_ready());
    disk.fill(true);
    let results = Results::default();
    let mut appended = 0;
    while !wal.is_waiting_for_space() {
        wal.append(entries(1, appended..appended + 1, 1000), results.done(0));
        appended += 1;
        std::thread::sleep(Duration::from_millis(1));
    }
    wal.close();
    thread.join().unwrap();
    let results = results.taken();
    let acknowledged = results.iter().filter(|(_, is_ok)| *is_ok).count() as u64;
    assert_eq!(results.len() as u64, appended, "every callback was called");
    assert!(acknowledged < appended);
    drop(wal);

    disk.fill(false);
    let (wal, _worker, _) = open();
    let kept = all(&wal).unwrap();
    assert!(kept.len() as u64 >= acknowledged);
    assert_eq!(kept, entries(1, 0..kept.len() as u64, 1000));
}

#[test]
fn a_completely_full_log_opens_again_and_saves_votes_without_free_space() {
    let disk = FullDisk::new();
    let open = || Wal::open(Arc::new(disk.clone()), options(16 << 10)).unwrap();
    let (wal, worker, _) = open();
    let thread = std::thread::spawn(move || worker.run());
    eventually("the next segment", || wal.is_next_ready());
    disk.fill(true);
    let results = Results::default();
    let mut appended = 0;
    while !wal.is_waiting_for_space() {
        // So small that hardly a byte of the segment is left over.
        wal.append(entries(1, appended..appended + 1, 1), results.done(0));
        appended += 1;
        if appended % 50 == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    wal.close();
    thread.join().unwrap();
    drop(wal);
    for term in 2..6 {
        let (wal, worker, _) = open();
        let thread = std::thread::spawn(move || worker.run());
        let voted = Results::default();
        let vote = Vote {
            term,
            ..Vote::default()
        };
        wal.save_vote(vote, voted.done(0));
        eventually("the vote", || {
            assert!(
                !wal.is_waiting_for_space(),
                "the vote of term {term} waits for space"
            );
            !voted.taken().is_empty()
        });
        wal.close();
        thread.join().unwrap();
    }
}

#[test]
fn the_first_writes_after_a_restart_do_not_wait_for_the_next_segment() {
    for _ in 0..50 {
        let fs = FullDisk::new();
        let (wal, worker, _) = crate::common::open(&fs, &options(1 << 20)).unwrap();
        // Queued before the worker starts, like the vote of a single-node cluster.
        wal.append(entries(1, 0..1, 10), crate::common::expect_ok());
        let thread = std::thread::spawn(move || worker.run());
        let writer = thread.thread().id();
        wal.wait_synced(0).unwrap();
        wal.close();
        thread.join().unwrap();
        assert!(!fs.creators.lock().unwrap().contains(&writer));
    }
}

//! Writes to the WAL survive a restart, in call order.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use holdfast_state::fs::{SimFs, WalFs, observed};
use holdfast_state::wal::{Wal, WalError, WalOptions};
use holdfast_state::{Entry, Membership, Payload, Vote};

use crate::common::{Results, all, commands, entries, entry, expect_ok, id, open, options};

const SEGMENT: u64 = 4096;

#[test]
fn a_fresh_log_is_empty() {
    let disk = SimFs::new(1);
    for _ in 0..3 {
        let (wal, _worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();
        assert_eq!(recovered, Default::default());
        assert_eq!(
            (wal.last(), wal.vote(), wal.committed(), wal.synced_index()),
            (None, None, None, None)
        );
        assert!(wal.entries(0..0, 0).unwrap().is_empty());
    }
}

#[test]
fn every_kind_of_payload_is_read_back_as_written() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let membership = Membership {
        voters: vec![BTreeSet::from([1, 2, u64::MAX]), BTreeSet::from([1])],
        members: BTreeSet::from([1, 2, 7, u64::MAX]),
    };
    let payloads = [
        Payload::Blank,
        commands(b""),
        commands(b"\0\xff"),
        Payload::Membership(membership),
    ];
    let written: Vec<Entry> = (0..)
        .zip(payloads)
        .map(|(index, payload)| Entry {
            id: id(index / 2, index),
            payload,
        })
        .collect();
    wal.append(written.clone(), expect_ok());
    assert_eq!(
        all(&wal).unwrap(),
        written,
        "entries can be read before they are written"
    );
    worker.run_once();

    let (wal, _worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();

    assert_eq!(recovered.last, Some(id(1, 3)));
    assert_eq!(all(&wal).unwrap(), written);
}

#[test]
fn vote_committed_truncation_and_purge_are_recovered() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let vote = Vote {
        term: 2,
        voted_for: Some(0x3e),
        committed: true,
    };
    wal.append(entries(1, 0..10, 50), expect_ok());
    wal.save_vote(
        Vote {
            term: 1,
            voted_for: None,
            committed: false,
        },
        expect_ok(),
    );
    wal.truncate_after(Some(id(1, 6)), expect_ok());
    wal.append(entries(2, 7..9, 50), expect_ok());
    wal.save_vote(vote, expect_ok());
    wal.purge(id(1, 2), expect_ok());
    wal.save_committed(id(1, 5));
    assert_eq!(worker.run_once(), 6);

    let (wal, _worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();

    assert_eq!(
        (recovered.vote, recovered.last_purged),
        (Some(vote), Some(id(1, 2)))
    );
    assert_eq!(
        (recovered.last, recovered.committed),
        (Some(id(2, 8)), Some(id(1, 5)))
    );
    assert_eq!(recovered.torn_tail, None);
    assert_eq!((wal.range(), wal.synced_index()), (3..9, Some(8)));
    assert_eq!(
        all(&wal).unwrap(),
        [entries(1, 3..7, 50), entries(2, 7..9, 50)].concat()
    );
}

#[test]
fn a_sync_marker_saves_the_committed_id_but_never_one_after_the_last_entry() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    wal.append(entries(1, 0..3, 10), expect_ok());
    worker.run_once();
    wal.save_committed(id(1, 7));
    assert_eq!(worker.run_once(), 0, "it has no sync of its own");
    worker.write_marker();

    let (wal, mut worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(recovered.committed, Some(id(1, 2)));
    wal.append(entries(2, 3..10, 10), expect_ok());
    worker.run_once();

    let (_, _, recovered) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(
        recovered.committed,
        Some(id(1, 2)),
        "entries that came later do not count as committed"
    );
}

#[test]
fn after_a_purge_beyond_its_last_entry_the_log_is_empty_and_continues_there() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    wal.append(entries(1, 0..5, 10), expect_ok());
    wal.purge(id(3, 99), expect_ok());
    assert_eq!(
        (wal.last(), wal.range(), wal.synced_index()),
        (Some(id(3, 99)), 100..100, Some(99))
    );
    wal.append(entries(3, 100..102, 10), expect_ok());
    worker.run_once();

    let (wal, _worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();

    assert_eq!(
        (recovered.last, recovered.last_purged),
        (Some(id(3, 101)), Some(id(3, 99)))
    );
    assert_eq!(all(&wal).unwrap(), entries(3, 100..102, 10));
    assert_eq!(wal.entry_id(99).unwrap(), Some(id(3, 99)));
    assert_eq!(wal.entry_id(101).unwrap(), Some(id(3, 101)));
    assert_eq!(wal.entry_id(102).unwrap(), None);
}

#[test]
fn a_log_with_many_segments_is_recovered_and_a_purge_removes_whole_segments() {
    let disk = SimFs::new(1);
    let options = options(SEGMENT);
    let (wal, mut worker, _) = open(&disk, &options).unwrap();
    for start in (0..200).step_by(10) {
        wal.append(entries(1, start..start + 10, 100), expect_ok());
        worker.run_once();
    }
    let before = disk.list().unwrap().len();
    assert!(before > 5, "{before} segments");

    let (wal, mut worker, recovered) = open(&disk, &options).unwrap();
    assert_eq!(recovered.last, Some(id(1, 199)));
    assert_eq!(all(&wal).unwrap(), entries(1, 0..200, 100));
    wal.purge(id(1, 180), expect_ok());
    worker.run_once();
    let after = disk.list().unwrap().len();
    assert!(after < before && after <= 3, "{after} segments left");
    assert_eq!(all(&wal).unwrap(), entries(1, 181..200, 100));

    let (wal, _worker, recovered) = open(&disk, &options).unwrap();
    assert_eq!(recovered.last_purged, Some(id(1, 180)));
    assert_eq!(all(&wal).unwrap(), entries(1, 181..200, 100));
}

#[test]
fn an_entry_larger_than_a_segment_is_kept() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let written = vec![
        entry(1, 0, 10),
        entry(1, 1, 30_000),
        entry(1, 2, 10),
        entry(1, 3, 50_000),
    ];
    wal.append(written.clone(), expect_ok());
    worker.run_once();

    let (wal, _worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(all(&wal).unwrap(), written);
}

#[test]
fn the_next_segment_is_created_in_advance() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    // Opening does not wait for it; the first step of the worker does.
    wal.append(entries(1, 0..3, 100), expect_ok());
    worker.run_once();
    for start in (3..60).step_by(3) {
        let last = disk.list().unwrap().into_iter().max().unwrap();
        assert!(
            disk.contents(&last).unwrap().iter().all(|byte| *byte == 0),
            "{last} is in use already"
        );
        wal.append(entries(1, start..start + 3, 100), expect_ok());
        worker.run_once();
    }
}

#[test]
fn the_first_segments_double_until_they_have_the_full_size() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(12 << 20)).unwrap();
    wal.append(entries(1, 0..5, 1 << 20), expect_ok());
    worker.run_once();
    let mut names = disk.list().unwrap();
    names.sort();
    let size = |name: &String| disk.contents(name).unwrap().len() >> 20;
    assert_eq!(names.iter().map(size).collect::<Vec<_>>(), [4, 8, 12]);
}

#[test]
fn an_entry_that_is_too_large_for_a_first_segment_gets_one_of_the_full_size() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(12 << 20)).unwrap();
    for (indexes, size) in [(0..1, 100), (1..2, 9 << 20)] {
        wal.append(entries(1, indexes, size), expect_ok());
        worker.run_once();
    }
    assert_eq!(disk.contents("0000000002.wal").unwrap().len(), 12 << 20);
    drop((wal, worker));
    open(&disk, &options(12 << 20)).unwrap();
}

#[test]
fn a_restart_clears_stray_bytes_anywhere_in_a_large_next_segment() {
    const LARGE: usize = 600 << 10;
    for at in [0, (256 << 10) - 1, 256 << 10, LARGE - 1] {
        let disk = SimFs::new(1);
        let (wal, mut worker, _) = open(&disk, &options(LARGE as u64)).unwrap();
        wal.append(entries(1, 0..3, 100), expect_ok());
        worker.run_once();
        drop((wal, worker));
        let next = disk.list().unwrap().into_iter().max().unwrap();
        disk.flip(&next, at, 0).unwrap();
        open(&disk, &options(LARGE as u64)).unwrap();
        assert!(disk.contents(&next).unwrap() == vec![0; LARGE], "byte {at}");
    }
}

#[test]
fn reads_return_all_entries_unless_the_byte_limit_stops_them() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(
        &disk,
        &WalOptions {
            tail_bytes: 2000,
            ..options(SEGMENT)
        },
    )
    .unwrap();
    for start in (0..100).step_by(4) {
        wal.append(entries(1, start..start + 4, 100), expect_ok());
        worker.run_once();
    }
    let read = |range, max_bytes| wal.entries(range, max_bytes).unwrap();
    assert_eq!(
        read(0..100, usize::MAX),
        entries(1, 0..100, 100),
        "from disk and memory"
    );
    assert_eq!(read(10..20, 350), entries(1, 10..13, 100), "from disk");
    assert_eq!(
        read(10..20, 300),
        entries(1, 10..13, 100),
        "the limit itself is allowed"
    );
    assert_eq!(read(97..100, 299), entries(1, 97..99, 100), "from memory");
    assert_eq!(read(50..90, 0), entries(1, 50..51, 100), "one at least");
    wal.purge(id(1, 9), expect_ok());
    for range in [0..20, 9..10, 90..101, 100..101, 200..300] {
        let error = wal.entries(range.clone(), usize::MAX).unwrap_err();
        assert!(
            matches!(
                error,
                WalError::Unavailable {
                    first: 10,
                    end: 100,
                    ..
                }
            ),
            "{range:?}: {error}"
        );
    }
}

#[test]
fn entries_that_are_replaced_during_a_sync_do_not_count_as_synced() {
    let wal: Arc<OnceLock<Wal>> = Arc::default();
    let (other, calls) = (Arc::clone(&wal), AtomicU64::new(0));
    let around_sync = move |sync: &mut dyn FnMut() -> std::io::Result<()>| {
        if let Some(wal) = other.get()
            && calls.fetch_add(1, Ordering::Relaxed) == 0
        {
            wal.truncate_after(Some(id(1, 1)), expect_ok());
            wal.append(entries(2, 2..4, 10), expect_ok());
        }
        sync()
    };
    let fs = observed(Arc::new(SimFs::new(1)), Arc::new(around_sync));
    let (opened, mut worker, _) = Wal::open(
        fs,
        WalOptions {
            tail_bytes: 0,
            ..options(SEGMENT)
        },
    )
    .unwrap();
    let wal = wal.get_or_init(|| opened);
    wal.append(entries(1, 0..4, 10), expect_ok());

    worker.run_once();
    assert_eq!((wal.last(), wal.synced_index()), (Some(id(2, 3)), Some(1)));
    assert_eq!(
        all(wal).unwrap(),
        [entries(1, 0..2, 10), entries(2, 2..4, 10)].concat()
    );

    worker.run_once();
    assert_eq!(wal.synced_index(), Some(3));
    assert_eq!(
        all(wal).unwrap(),
        [entries(1, 0..2, 10), entries(2, 2..4, 10)].concat()
    );
}

#[test]
fn a_queued_purge_removes_no_segment_that_the_durable_log_still_needs() {
    let disk = SimFs::new(1);
    let wal: Arc<OnceLock<Wal>> = Arc::default();
    let (other, is_purging) = (Arc::clone(&wal), Arc::new(AtomicBool::new(false)));
    let purge_now = Arc::clone(&is_purging);
    let around_sync = move |sync: &mut dyn FnMut() -> std::io::Result<()>| {
        if let Some(wal) = other.get()
            && purge_now.swap(false, Ordering::Relaxed)
        {
            wal.purge(id(1, 90), Box::new(|_| {}));
        }
        sync()
    };
    let fs = observed(Arc::new(disk.clone()), Arc::new(around_sync));
    let (opened, mut worker, _) = Wal::open(fs, options(SEGMENT)).unwrap();
    let wal = wal.get_or_init(|| opened);
    for start in (0..100).step_by(10) {
        wal.append(entries(1, start..start + 10, 100), expect_ok());
        worker.run_once();
    }
    is_purging.store(true, Ordering::Relaxed);
    wal.purge(id(1, 10), expect_ok());
    worker.run_once();
    assert_eq!(wal.last_purged(), Some(id(1, 90)));
    disk.crash();

    let (wal, _worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(recovered.last_purged, Some(id(1, 10)));
    assert_eq!(all(&wal).unwrap(), entries(1, 11..100, 100));
}

#[test]
fn bytes_since_counts_what_a_restart_would_replay() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    for start in (0..100).step_by(10) {
        wal.append(entries(1, start..start + 10, 100), expect_ok());
        worker.run_once();
    }
    let behind_half = wal.bytes_since(49);
    assert!(
        (50 * 129..50 * 129 + 1000).contains(&behind_half),
        "{behind_half}"
    );
    assert_eq!(wal.bytes_since(99), 0);
    let (wal, _worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let again = wal.bytes_since(49);
    assert!((behind_half..behind_half + 100).contains(&again), "{again}");
}

#[test]
fn callbacks_come_in_order_after_the_sync() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let results = Results::default();
    wal.append(entries(1, 0..3, 10), results.done(0));
    wal.save_vote(
        Vote {
            term: 1,
            voted_for: Some(1),
            committed: true,
        },
        results.done(1),
    );
    wal.append(Vec::new(), results.done(2));
    wal.truncate_after(Some(id(1, 1)), results.done(3));
    wal.purge(id(1, 0), results.done(4));
    assert_eq!(results.taken(), []);
    assert_eq!(wal.synced_index(), Some(0), "purged entries need no sync");
    assert_eq!(worker.run_once(), 5);
    assert_eq!(
        results.taken(),
        [(0, true), (1, true), (2, true), (3, true), (4, true)]
    );
    assert_eq!(wal.synced_index(), Some(1));
    assert_eq!(worker.run_once(), 0);
}

#[test]
fn an_append_that_leaves_a_gap_is_rejected_and_stops_the_log() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    let results = Results::default();
    wal.append(entries(1, 0..3, 10), results.done(0));
    wal.append(entries(1, 4..5, 10), results.done(1));
    wal.append(entries(1, 3..4, 10), results.done(2));
    assert_eq!(results.taken(), [(1, false), (2, false)]);
    worker.run_once();
    assert_eq!(results.taken(), [(0, true)]);
    assert!(wal.failure().is_some());
}

#[test]
fn another_members_log_is_rejected() {
    let disk = SimFs::new(1);
    drop(open(&disk, &options(SEGMENT)).unwrap());
    let other = WalOptions {
        member_id: 0x99,
        ..options(SEGMENT)
    };
    let error = open(&disk, &other).map(drop).unwrap_err();
    assert!(
        matches!(
            error,
            WalError::IdMismatch {
                found_member: 0x3e,
                member: 0x99,
                ..
            }
        ),
        "{error}"
    );
    assert!(error.to_string().contains("0000000001.wal"), "{error}");
}

//! Disk faults: a torn tail is truncated, corruption is rejected, and a failed sync stops the WAL.

use std::collections::BTreeMap;

use holdfast_state::fs::{SimFs, WalFs};
use holdfast_state::wal::dump::Content;
use holdfast_state::wal::{Wal, WalError, WalOptions, Worker, dump};
use holdfast_state::{Entry, Vote};

use crate::common::{Results, all, entries, expect_ok, id, open, options};

const SEGMENT: u64 = 4096;
const VOTE: Vote = Vote {
    term: 1,
    voted_for: Some(5),
    committed: true,
};

/// Writes three segments and a preallocated one, with everything acknowledged and followed by a sync marker.
fn written(disk: &SimFs) -> (Wal, Worker, Vec<Entry>) {
    let (wal, mut worker, _) = open(disk, &options(SEGMENT)).expect("the log opens");
    wal.save_vote(VOTE, expect_ok());
    for start in (0..60).step_by(6) {
        wal.append(entries(1, start..start + 6, 120), expect_ok());
        worker.run_once();
    }
    worker.write_marker();
    let entries = all(&wal).expect("the log can be read");
    (wal, worker, entries)
}

fn segments(disk: &SimFs) -> Vec<String> {
    let mut names = disk.list().expect("the directory can be listed");
    names.sort();
    names
}

/// The position after the last byte that is not zero.
fn written_end(disk: &SimFs, name: &str) -> usize {
    disk.contents(name)
        .expect("the segment exists")
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

fn active(disk: &SimFs) -> String {
    segments(disk)
        .into_iter()
        .rfind(|name| written_end(disk, name) > 0)
        .expect("a segment is in use")
}

fn rejected(disk: &SimFs) -> WalError {
    open(disk, &options(SEGMENT))
        .map(drop)
        .expect_err("the log is rejected")
}

#[test]
fn a_torn_tail_is_truncated_and_described() {
    let disk = SimFs::new(1);
    let (wal, mut worker, acknowledged) = written(&disk);
    let name = active(&disk);
    let synced = written_end(&disk, &name);
    wal.append(entries(1, 60..63, 120), expect_ok());
    worker.run_once();
    // The second of the three entries did not reach the disk.
    disk.flip(&name, synced + 29 + 149 + 100, 3).unwrap();

    let (wal, mut worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();

    let torn_tail = recovered.torn_tail.expect("the tail is truncated");
    assert!(torn_tail.file.ends_with(&name), "{torn_tail}");
    assert!(
        torn_tail.offset > synced as u64 && torn_tail.bytes > 200,
        "{torn_tail}"
    );
    assert!(torn_tail.to_string().contains("checksum"), "{torn_tail}");
    assert_eq!(recovered.last, Some(id(1, 60)));
    assert_eq!(wal.entries(0..60, usize::MAX).unwrap(), acknowledged);
    // The truncated entries never reappear.
    wal.append(entries(2, 61..62, 120), expect_ok());
    worker.run_once();
    let (wal, _, recovered) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(
        (recovered.last, recovered.torn_tail),
        (Some(id(2, 61)), None)
    );
    assert_eq!(
        wal.entries(61..62, usize::MAX).unwrap(),
        entries(2, 61..62, 120)
    );
}

#[test]
fn corruption_below_a_synced_offset_is_rejected_with_file_and_advice() {
    let disk = SimFs::new(1);
    let (_log, _worker, _) = written(&disk);
    for name in segments(&disk)
        .into_iter()
        .filter(|name| written_end(&disk, name) > 0)
    {
        let corrupt = disk.fork(1);
        corrupt.flip(&name, 400, 0).unwrap();
        let before = corrupt.contents(&name).unwrap();
        let error = rejected(&corrupt);
        assert!(matches!(error, WalError::Corrupt { .. }), "{error}");
        let message = error.to_string();
        assert!(
            message.contains(&name) && message.contains("holdfast dump"),
            "{message}"
        );
        assert_eq!(
            corrupt.contents(&name).unwrap(),
            before,
            "a rejected log is not modified"
        );
    }
}

#[test]
fn a_flipped_bit_anywhere_is_detected_or_harmless() {
    let disk = SimFs::new(1);
    let (_log, _worker, acknowledged) = written(&disk);
    let (mut detected, mut harmless) = (0, 0);
    for name in segments(&disk) {
        for offset in 0..disk.contents(&name).unwrap().len() {
            let flipped = disk.fork(1);
            flipped
                .flip(&name, offset, u8::try_from(offset % 8).unwrap())
                .unwrap();
            match open(&flipped, &options(SEGMENT)) {
                Err(error) => {
                    assert!(
                        error.to_string().contains(".wal"),
                        "{name} {offset}: {error}"
                    );
                    detected += 1;
                }
                Ok((wal, _, recovered)) => {
                    assert_eq!(recovered.vote, Some(VOTE), "{name} {offset}");
                    assert_eq!(all(&wal).unwrap(), acknowledged, "{name} {offset}");
                    harmless += 1;
                }
            }
        }
    }
    assert!(
        detected > 9000,
        "only {detected} noticed, {harmless} harmless"
    );
}

#[test]
fn a_flipped_bit_without_a_sync_marker_costs_at_most_the_last_batch() {
    let disk = SimFs::new(1);
    let (wal, mut worker, acknowledged) = written(&disk);
    wal.append(entries(1, 60..61, 120), expect_ok());
    worker.run_once();
    let name = active(&disk);
    for offset in 0..written_end(&disk, &name) {
        let flipped = disk.fork(1);
        flipped.flip(&name, offset, 1).unwrap();
        if let Ok((wal, _, recovered)) = open(&flipped, &options(SEGMENT)) {
            assert_eq!(
                wal.entries(0..60, usize::MAX).unwrap(),
                acknowledged,
                "{offset}"
            );
            assert!(
                recovered.torn_tail.is_some(),
                "{offset}: the loss is reported"
            );
        }
    }
}

#[test]
fn the_error_names_a_missing_segment() {
    let disk = SimFs::new(1);
    let (_log, _worker, _) = written(&disk);
    let names: Vec<String> = segments(&disk)
        .into_iter()
        .filter(|name| written_end(&disk, name) > 0)
        .collect();
    assert!(names.len() >= 3);
    for name in &names {
        let corrupt = disk.fork(1);
        corrupt.remove(name).unwrap();
        let error = rejected(&corrupt);
        assert!(matches!(error, WalError::Missing { .. }), "{name}: {error}");
        assert!(error.to_string().contains(name), "{name}: {error}");
    }
    let empty = segments(&disk).pop().unwrap();
    disk.remove(&empty).unwrap();
    assert!(
        open(&disk, &options(SEGMENT)).is_ok(),
        "the preallocated segment is empty"
    );
}

#[test]
fn a_segment_that_a_purge_left_behind_is_not_an_error() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = written(&disk);
    let (first, second) = (segments(&disk)[0].clone(), segments(&disk)[1].clone());
    let kept = disk.contents(&first).unwrap();
    wal.purge(id(1, 55), expect_ok());
    worker.run_once();
    assert!(!disk.list().unwrap().contains(&second));
    // The removal of the first did not reach the disk, that of the second did.
    disk.create(&first).unwrap().write_at(0, &kept).unwrap();

    let (wal, mut worker, recovered) = open(&disk, &options(SEGMENT)).unwrap();

    assert_eq!(recovered.last_purged, Some(id(1, 55)));
    assert_eq!(all(&wal).unwrap(), entries(1, 56..60, 120));
    wal.append(entries(1, 60..61, 1), expect_ok());
    worker.run_once();
    assert!(
        !disk.list().unwrap().contains(&first),
        "it is removed at last"
    );
}

#[test]
fn a_segment_of_another_history_is_rejected() {
    let (disk, other) = (SimFs::new(1), SimFs::new(1));
    let (_log, _worker, _) = written(&disk);
    let (wal, mut worker, _) = open(&other, &options(SEGMENT)).unwrap();
    for start in (0..60).step_by(6) {
        wal.append(entries(2, start..start + 6, 120), expect_ok());
        worker.run_once();
    }
    let second = segments(&disk)[1].clone();
    let foreign = other.contents(&second).unwrap();
    disk.open(&second).unwrap().write_at(0, &foreign).unwrap();
    let error = rejected(&disk);
    assert!(
        matches!(error, WalError::Corrupt { offset: 0, .. }),
        "{error}"
    );
    assert!(error.to_string().contains(&second), "{error}");
}

#[test]
fn a_shortened_segment_is_rejected() {
    let disk = SimFs::new(1);
    let (_log, _worker, _) = written(&disk);
    for name in segments(&disk)
        .into_iter()
        .filter(|name| written_end(&disk, name) > 0)
    {
        for size in [4095, 2000, 600] {
            let corrupt = disk.fork(1);
            corrupt.truncate(&name, size).unwrap();
            let error = rejected(&corrupt);
            assert!(error.to_string().contains(&name), "{name} {size}: {error}");
        }
    }
}

#[test]
fn after_a_failed_sync_every_call_fails_and_nothing_is_retried() {
    let disk = SimFs::new(1);
    let (wal, mut worker, acknowledged) = written(&disk);
    let results = Results::default();
    disk.fail_sync_after(0);
    wal.append(entries(1, 60..61, 10), results.done(0));
    wal.save_vote(VOTE, results.done(1));
    worker.run_once();
    let operations = disk.operations();
    wal.append(entries(1, 61..62, 10), results.done(2));
    wal.purge(id(1, 3), results.done(3));
    wal.truncate_after(Some(id(1, 59)), results.done(4));
    worker.run_once();
    worker.write_marker();
    assert_eq!(
        results.taken(),
        [(0, false), (1, false), (2, false), (3, false), (4, false)]
    );
    assert_eq!(disk.operations(), operations, "the disk is left alone");
    assert!(matches!(wal.wait_synced(60), Err(WalError::Stopped(_))));
    assert_eq!(
        wal.entries(0..60, usize::MAX).unwrap(),
        acknowledged,
        "what was acknowledged can be read"
    );
    disk.crash();
    let (wal, _, _) = open(&disk, &options(SEGMENT)).unwrap();
    assert_eq!(wal.entries(0..60, usize::MAX).unwrap(), acknowledged);
}

#[test]
fn a_full_disk_fails_appends_but_loses_no_acknowledged_entry() {
    let disk = SimFs::new(1);
    let (wal, mut worker, acknowledged) = written(&disk);
    disk.set_capacity(Some(5 * 4096));
    let results = Results::default();
    let mut index = 60;
    while wal.failure().is_none() {
        wal.append(entries(1, index..index + 1, 120), results.done(0));
        worker.run_once();
        index += 1;
    }
    assert_eq!(
        wal.failure().unwrap().kind(),
        std::io::ErrorKind::StorageFull
    );
    let succeeded = results.taken().iter().filter(|(_, is_ok)| *is_ok).count() as u64;
    disk.crash();
    disk.set_capacity(None);
    let (wal, _, _) = open(&disk, &options(SEGMENT)).unwrap();
    let expected = [acknowledged, entries(1, 60..60 + succeeded, 120)].concat();
    assert_eq!(
        wal.entries(0..60 + succeeded, usize::MAX).unwrap(),
        expected
    );
}

#[test]
fn an_unreadable_or_changed_entry_is_an_error_and_never_a_short_read() {
    let disk = SimFs::new(1);
    let (wal, _worker, _) = written(&disk);
    drop(wal);
    let options = WalOptions {
        tail_bytes: 0,
        ..options(SEGMENT)
    };
    let (wal, _worker, _) = open(&disk, &options).unwrap();
    let first = segments(&disk)[0].clone();
    disk.make_unreadable(Some(&first));
    assert!(matches!(
        wal.entries(0..3, usize::MAX),
        Err(WalError::Io { .. })
    ));
    disk.make_unreadable(None);
    disk.flip(&first, 400, 0).unwrap();
    let error = wal.entries(0..30, usize::MAX).unwrap_err();
    assert!(
        matches!(error, WalError::Corrupt { .. }) && error.to_string().contains(&first),
        "{error}"
    );
    assert_eq!(
        wal.entries(30..60, usize::MAX).unwrap(),
        entries(1, 30..60, 120)
    );
}

#[test]
fn the_dump_continues_after_corruption_and_changes_nothing() {
    let disk = SimFs::new(1);
    let (wal, mut worker, _) = written(&disk);
    wal.append(entries(1, 60..63, 120), expect_ok());
    worker.run_once();
    let (first, last) = (segments(&disk)[0].clone(), active(&disk));
    disk.flip(&first, 400, 0).unwrap();
    disk.flip(&last, written_end(&disk, &last) - 10, 0).unwrap();
    let snapshot = |disk: &SimFs| -> BTreeMap<String, Vec<u8>> {
        segments(disk)
            .into_iter()
            .map(|name| (name.clone(), disk.contents(&name).unwrap()))
            .collect()
    };
    let before = snapshot(&disk);

    let items: Vec<_> = dump::read(&disk).unwrap().collect();

    let mut read: Vec<u64> = Vec::new();
    let (mut corruptions, mut torn, mut votes, mut seals) = (Vec::new(), Vec::new(), 0, 0);
    for item in &items {
        match &item.content {
            Content::Entry { id, .. } => read.push(id.index),
            Content::Corruption { .. } => corruptions.push((item.segment.clone(), item.offset)),
            Content::TornTail { .. } => torn.push(item.segment.clone()),
            Content::Vote(vote) => {
                assert_eq!(*vote, VOTE);
                votes += 1;
            }
            Content::Seal => seals += 1,
            _ => {}
        }
    }
    assert_eq!(corruptions.len(), 1, "{corruptions:?}");
    assert_eq!((&corruptions[0].0, &torn), (&first, &vec![last]));
    assert_eq!((votes, seals), (1, segments(&disk).len() - 2));
    assert_eq!(
        read.len(),
        61,
        "all but the corrupt one and the torn one: {read:?}"
    );
    assert_eq!(snapshot(&disk), before);
}

#[test]
fn the_dump_names_missing_segments() {
    let disk = SimFs::new(1);
    let (_log, _worker, _) = written(&disk);
    let second = segments(&disk)[1].clone();
    disk.remove(&second).unwrap();
    let missing: Vec<String> = dump::read(&disk)
        .unwrap()
        .filter(|item| matches!(item.content, Content::Missing))
        .map(|item| item.segment)
        .collect();
    assert_eq!(missing, [second]);
}

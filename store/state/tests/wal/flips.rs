//! Flips every bit of a WAL, both before it is opened and while it is running.
//!
//! A flip either causes an error that names the file, or is harmless. Corrupt data is never returned.
#![allow(clippy::cast_possible_truncation, reason = "test values are small")]

use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_state::fs::{SimFs, WalFs};
use holdfast_state::wal::dump::Content;
use holdfast_state::wal::{Wal, WalError, WalOptions, Worker, dump};
use holdfast_state::{Entry, Membership, Payload, Vote};

use crate::common::model::Model;
use crate::common::{all, entries, expect_ok, id, open, options};

fn log_options() -> WalOptions {
    WalOptions {
        tail_bytes: 0,
        ..options(4096)
    }
}

/// Writes every record type into two segments and a preallocated one, all acknowledged and followed by a sync marker.
fn written(disk: &SimFs) -> (Wal, Worker) {
    let (wal, mut worker, _) = open(disk, &log_options()).expect("the log opens");
    let vote = |term| Vote {
        term,
        voted_for: Some(3),
        committed: true,
    };
    wal.save_vote(vote(1), expect_ok());
    wal.append(entries(1, 0..3, 200), expect_ok());
    worker.run_once();
    let membership = Membership {
        voters: vec![[1, 2].into()],
        members: [1, 2, 3].into(),
    };
    let special = [Payload::Membership(membership), Payload::Blank];
    let special = (3..).zip(special).map(|(index, payload)| Entry {
        id: id(1, index),
        payload,
    });
    wal.append(special.collect(), expect_ok());
    wal.append(entries(1, 5..9, 300), expect_ok());
    worker.run_once();
    wal.truncate_after(Some(id(1, 7)), expect_ok());
    wal.save_vote(vote(2), expect_ok());
    wal.append(entries(2, 8..13, 300), expect_ok());
    wal.purge(id(1, 1), expect_ok());
    wal.save_committed(id(1, 7));
    worker.run_once();
    wal.append(entries(2, 13..15, 100), expect_ok());
    worker.run_once();
    worker.write_marker();
    (wal, worker)
}

fn segments(disk: &SimFs) -> Vec<(String, usize)> {
    let mut names = disk.list().expect("the directory can be listed");
    names.sort();
    let size = |name: &str| disk.contents(name).expect("it is there").len();
    names
        .into_iter()
        .map(|name| (size(&name), name))
        .map(|(size, name)| (name, size))
        .collect()
}

/// Calls `check` for each bit of the log, on all cores.
fn for_each_bit(disk: &SimFs, check: &(dyn Fn(&str, usize, u8) + Sync)) -> u64 {
    let bits: Vec<_> = segments(disk)
        .into_iter()
        .flat_map(|(name, size)| (0..size * 8).map(move |bit| (name.clone(), bit)))
        .collect();
    let next = AtomicU64::new(0);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some((name, bit)) =
                    bits.get(next.fetch_add(1, Ordering::Relaxed) as usize)
                {
                    check(name, bit / 8, (bit % 8) as u8);
                }
            });
        }
    });
    bits.len() as u64
}

#[test]
fn a_flipped_bit_is_rejected_at_the_start_or_changes_nothing() {
    let disk = SimFs::new(1);
    let (wal, worker) = written(&disk);
    let expected = Model::read(&wal).expect("the log can be read");
    drop((wal, worker));
    let (rejected, torn_tail, clean) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let flips = for_each_bit(&disk, &|name, byte, bit| {
        let what = format!("{name}, byte {byte}, bit {bit}");
        let disk = disk.duplicate();
        disk.flip(name, byte, bit).expect("the byte is there");
        match open(&disk, &log_options()) {
            Err(error) => {
                assert!(error.to_string().contains(".wal"), "{what}: {error}");
                assert!(!matches!(error, WalError::Io { .. }), "{what}: {error}");
                rejected.fetch_add(1, Ordering::Relaxed);
                // The dump still continues, and reports where the corruption is.
                let items: Vec<_> = dump::read(&disk).expect("it can be listed").collect();
                let is_reported = items.iter().any(|item| {
                    let content = &item.content;
                    matches!(
                        content,
                        Content::Corruption { .. } | Content::TornTail { .. }
                    )
                });
                let is_id_mismatch = matches!(error, WalError::IdMismatch { .. });
                assert!(
                    is_reported || is_id_mismatch,
                    "{what}: {error}, but not in the dump"
                );
            }
            Ok((wal, _worker, recovered)) => {
                assert_eq!(
                    Model::read(&wal).expect("it can be read"),
                    expected,
                    "{what}"
                );
                // Nothing is known past the sync marker: this is the end of the log, or zeros that were never written.
                let counter = if recovered.torn_tail.is_some() {
                    &torn_tail
                } else {
                    &clean
                };
                counter.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    let (rejected, torn_tail) = (rejected.into_inner(), torn_tail.into_inner());
    let clean = clean.into_inner();
    eprintln!(
        "{flips} flips: {rejected} rejected, {torn_tail} past the end and truncated, {clean} without effect"
    );
    assert!(rejected > 10_000 && torn_tail > 10_000);
}

#[test]
fn a_bit_flipped_under_a_running_log_is_never_served() {
    let disk = SimFs::new(1);
    let (wal, _worker) = written(&disk);
    let expected = all(&wal).expect("the log can be read");
    let (mut rejected, mut harmless) = (0, 0);
    for (name, size) in segments(&disk) {
        for bit in 0..size * 8 {
            disk.flip(&name, bit / 8, (bit % 8) as u8)
                .expect("it is there");
            match all(&wal) {
                Err(error) => {
                    assert!(matches!(error, WalError::Corrupt { .. }), "{error}");
                    assert!(error.to_string().contains(&name), "{error}");
                    rejected += 1;
                }
                Ok(found) => {
                    assert_eq!(found, expected, "{name}, bit {bit}");
                    harmless += 1;
                }
            }
            disk.flip(&name, bit / 8, (bit % 8) as u8)
                .expect("it is there");
        }
    }
    eprintln!("{rejected} rejected, {harmless} outside of entries");
    assert!(rejected > 10_000, "{rejected}");
}

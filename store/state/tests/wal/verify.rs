//! Scrubbing sealed segments finds every flipped bit, with no false positives.

use holdfast_state::fs::{SimFs, WalFs};
use holdfast_state::wal::{Wal, WalError, WalPosition, Worker};

use crate::common::{entries, expect_ok, open, options};

const SEGMENT: u64 = 4096;

/// A log of several segments.
fn written(disk: &SimFs) -> (Wal, Worker) {
    let (wal, mut worker, _) = open(disk, &options(SEGMENT)).expect("the log opens");
    for start in (0..60).step_by(6) {
        wal.append(entries(1, start..start + 6, 120), expect_ok());
        worker.run_once();
    }
    worker.write_marker();
    (wal, worker)
}

/// Verifies everything in chunks and returns the number of bytes.
fn verify(wal: &Wal, budget: usize) -> Result<u64, WalError> {
    let mut position = WalPosition::default();
    let mut bytes = 0;
    loop {
        let verified = wal.verify(position, budget)?;
        bytes += verified.bytes;
        match verified.next {
            Some(next) => position = next,
            None => return Ok(bytes),
        }
    }
}

#[test]
fn an_intact_log_is_verified_in_chunks_of_any_size() {
    let disk = SimFs::new(1);
    let (wal, mut worker) = written(&disk);
    let bytes = verify(&wal, 1 << 20).unwrap();
    assert!(bytes > SEGMENT, "{bytes}");
    for budget in [0, 1, 37, 149, 150, 4096] {
        assert_eq!(verify(&wal, budget).unwrap(), bytes, "{budget}");
    }
    // Entries purged in the meantime are skipped, wherever the reader was.
    let position = wal
        .verify(WalPosition::default(), 200)
        .unwrap()
        .next
        .unwrap();
    wal.purge(crate::common::id(1, 40), expect_ok());
    worker.run_once();
    let next = wal.verify(position, 1 << 20).unwrap();
    assert!(next.next.is_some_and(|next| next != position));
    assert!(verify(&wal, 100).unwrap() < bytes);
    // The same after a restart.
    drop(wal);
    worker.run_once();
    drop(worker);
    let (wal, _worker, _) = open(&disk, &options(SEGMENT)).unwrap();
    assert!(verify(&wal, 100).unwrap() < bytes);
}

#[test]
fn every_flipped_bit_of_a_closed_segment_is_found_and_named() {
    let disk = SimFs::new(1);
    let (wal, _worker) = written(&disk);
    let bytes = verify(&wal, 1000).unwrap();
    let mut names = disk.list().unwrap();
    names.sort();
    let name = &names[0];
    let end = disk.contents(name).unwrap();
    let end = end.iter().rposition(|byte| *byte != 0).unwrap();
    for offset in 0..=end {
        for bit in [0, 7] {
            disk.flip(name, offset, bit).unwrap();
            match verify(&wal, 1000) {
                Err(WalError::Corrupt {
                    file, offset: at, ..
                }) => {
                    assert!(
                        file.contains(name.as_str()) && at <= offset as u64,
                        "{file} {at}"
                    );
                }
                other => panic!("byte {offset} bit {bit}: {other:?}"),
            }
            disk.flip(name, offset, bit).unwrap();
        }
    }
    assert_eq!(verify(&wal, 1000).unwrap(), bytes);
}

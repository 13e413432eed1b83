//! Replays runs of the WAL with a power failure before every disk operation. If few sectors and directory entries are
//! unsynced, every subset of them is tried; otherwise the typical subsets and some random ones.
//!
//! `SEED` replays one run, `RUNS` sets how many there are.

use std::collections::BTreeSet;

use holdfast_state::fs::{InDoubt, SimFs};
use holdfast_state::wal::{Wal, WalOptions, Worker};
use holdfast_testkit::{from_env, seeds};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::common::model::{Model, Step, run_until_crash};
use crate::common::{entries, expect_ok, open, options};

/// Runs in CI.
const RUNS: u64 = 40;
/// With up to this many unsynced changes, every subset is tried.
const ALL_SUBSETS: usize = 9;
/// With more, this many random subsets are tried.
const SOME_SUBSETS: usize = 24;
/// Sectors of a block of 4 KiB, which some disks write as a whole.
const BLOCK: usize = 8;

/// Options for segments of `blocks` blocks. A batch is written together with the block that it starts in; in a
/// single-block segment, that is always the first block.
fn log_options(blocks: u64) -> WalOptions {
    WalOptions {
        tail_bytes: 0,
        ..options(4096 * blocks)
    }
}

fn reopened(disk: &SimFs, what: &str) -> (Wal, Worker, Model, bool) {
    let (wal, worker, recovered) =
        open(disk, &log_options(1)).unwrap_or_else(|error| panic!("{what}: {error}"));
    let found = Model::read(&wal).unwrap_or_else(|error| panic!("{what}: {error}"));
    (wal, worker, found, recovered.torn_tail.is_some())
}

/// A disk after a power failure, and the allowed states: those from the last acknowledged step on.
struct PowerFailure {
    disk: SimFs,
    allowed: Vec<Model>,
    /// Whether the run finished before the power failure.
    is_last: bool,
}

/// Replays the run of `seed` until the power fails before `operation`.
fn play(seed: u64, operation: u64) -> PowerFailure {
    let mut random = StdRng::seed_from_u64(seed);
    let disk = SimFs::new(seed);
    disk.cut_power_after(operation);
    let mut model = Model::default();
    let (steps, acknowledged) = match open(&disk, &log_options(1 + seed % 2)) {
        Ok((wal, mut worker, _)) => run_until_crash(&wal, &mut worker, &mut model, &mut random),
        Err(_) => (Vec::<Step>::new(), 0),
    };
    let mut state = Model::default();
    let mut allowed = Vec::new();
    for (nth, step) in steps.iter().enumerate() {
        if nth >= acknowledged {
            allowed.push(state.clone());
        }
        state.apply(step);
    }
    allowed.push(state);
    let is_last = disk.operations() < operation;
    PowerFailure {
        disk,
        allowed,
        is_last,
    }
}

/// Returns the subsets to try, as masks of the changes that are kept.
fn subsets(in_doubt: &[InDoubt], random: &mut StdRng) -> BTreeSet<Vec<bool>> {
    let count = in_doubt.len();
    if count <= ALL_SUBSETS {
        let subsets = 0..1_u32 << count;
        return subsets
            .map(|bits| (0..count).map(|nth| bits >> nth & 1 == 1).collect())
            .collect();
    }
    let by = |keeps: &dyn Fn(usize) -> bool| (0..count).map(keeps).collect::<Vec<bool>>();
    let mut chosen = BTreeSet::from([by(&|_| true), by(&|_| false)]);
    for position in 0..count {
        chosen.insert(by(&|nth| nth == position));
        chosen.insert(by(&|nth| nth != position));
        chosen.insert(by(&|nth| nth < position));
        chosen.insert(by(&|nth| nth >= position));
    }
    for _ in 0..SOME_SUBSETS {
        let chance = f64::from(random.random_range(1..8)) / 8.0;
        chosen.insert((0..count).map(|_| random.random_bool(chance)).collect());
        // By block: the sectors of one block are kept or lost together.
        let salt: u64 = random.random();
        chosen.insert(by(&|nth| match in_doubt[nth] {
            InDoubt::Name(name) => salt >> (name % 8) & 1 == 1,
            InDoubt::Sector { file, sector } => {
                salt >> (8 + (file * 13 + sector / BLOCK) % 56) & 1 == 1
            }
        }));
    }
    chosen
}

/// Coverage counters, to check that the runs tested something.
#[derive(Debug, Default)]
struct Coverage {
    cases: u64,
    cuts: u64,
    exhaustive: u64,
    torn: u64,
    unacknowledged_kept: u64,
    purged: u64,
    segments: u64,
}

/// Checks one case: crashes, recovers, and verifies that the log continues from there.
fn check(
    cut: &PowerFailure,
    kept: &[bool],
    what: &str,
    random: &mut StdRng,
    coverage: &mut Coverage,
) {
    coverage.cases += 1;
    let disk = cut.disk.duplicate();
    let mut next = kept.iter();
    disk.crash_keeping(|_| *next.next().expect("one call per unsynced change"));
    if random.random_ratio(1, 2) {
        // The power fails again during recovery.
        coverage.cases += 1;
        disk.cut_power_after(random.random_range(0..8));
        drop(open(&disk, &log_options(2)));
        disk.crash();
    }
    let (wal, worker, found, is_torn) = reopened(&disk, what);
    let is_allowed = cut.allowed.contains(&found);
    assert!(
        is_allowed,
        "{what}: found {found:?}, allowed {:?}",
        cut.allowed
    );
    coverage.torn += u64::from(is_torn);
    coverage.unacknowledged_kept += u64::from(found != cut.allowed[0]);
    coverage.purged += u64::from(found.purged.is_some());
    let names = holdfast_state::fs::WalFs::list(&disk).expect("the directory can be listed");
    coverage.segments = coverage.segments.max(names.len() as u64);
    drop((wal, worker));

    // What recovery truncated does not reappear.
    disk.restart();
    let (wal, mut worker, again, is_torn) = reopened(&disk, what);
    assert!(!is_torn && again == found, "{what}: then found {again:?}");
    let start = found.next();
    let more = entries(1000, start..start + 2, random.random_range(0..40));
    wal.append(more.clone(), expect_ok());
    worker.run_once();
    drop((wal, worker));
    disk.crash_keeping(|_| false);
    let (.., after, _) = reopened(&disk, what);
    let mut expected = found;
    for entry in more {
        expected.apply(&Step::Entry(entry));
    }
    assert_eq!(after, expected, "{what}: after two more entries");
}

#[test]
fn every_power_failure_of_a_recorded_run_leaves_what_was_acknowledged() {
    let seeds = seeds(from_env("RUNS").unwrap_or(RUNS));
    let mut coverage = Coverage::default();
    for seed in seeds.clone() {
        let mut random = StdRng::seed_from_u64(!seed);
        let mut before = None;
        for operation in 0.. {
            let cut = play(seed, operation);
            let in_doubt = cut.disk.in_doubt();
            let is_exhaustive = in_doubt.len() <= ALL_SUBSETS;
            // An operation that leaves the same in doubt, such as a failed one, adds nothing.
            let state = (in_doubt.clone(), cut.allowed.clone());
            if before.as_ref() != Some(&state) {
                coverage.cuts += 1;
                for kept in subsets(&in_doubt, &mut random) {
                    coverage.exhaustive += u64::from(is_exhaustive);
                    let what = format!("SEED={seed}, before operation {operation}, kept {kept:?}");
                    check(&cut, &kept, &what, &mut random, &mut coverage);
                }
            }
            before = Some(state);
            if cut.is_last {
                break;
            }
        }
    }
    eprintln!("runs {seeds:?}: {coverage:?}");
    if seeds.end - seeds.start >= RUNS {
        assert!(coverage.cases >= 5_000, "{coverage:?}");
        // Runs that never reach these cases prove nothing.
        for count in [
            coverage.exhaustive,
            coverage.torn,
            coverage.unacknowledged_kept,
            coverage.purged,
        ] {
            assert!(count >= 100, "{coverage:?}");
        }
        assert!(coverage.segments >= 4, "{coverage:?}");
    }
}

//! Simulates crashes of a single node at arbitrary steps, and checks its invariants.
//!
//! The seeds come from `testkit`. `SEED` replays one run, and `RUNS` sets the number of runs.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use crate::single_node::{Coverage, Mutant, Plan, run};
use holdfast_testkit::{from_env, repetitions, seeds};

/// Crashes per run. Corruption in one incarnation may only surface in a later one.
const CRASHES: u32 = 12;
/// The number of runs of the long test, which gives more than a thousand crashes.
const RUNS: u64 = 100;

fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        crashes: CRASHES,
        mutant: None,
    }
}

#[test]
fn invariants_hold_across_crashes() {
    let seeds = seeds(from_env("RUNS").unwrap_or(repetitions(RUNS / 4, RUNS)));
    let start = Instant::now();
    let next = AtomicU64::new(seeds.start);
    let failures = Mutex::new(Vec::new());
    let total = Mutex::new((Coverage::default(), 0, 0));
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    // Runs share nothing: each stays on one thread from start to end.
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    match run(plan(seed)) {
                        Ok(report) => {
                            let mut total = total.lock().expect("no run panics under the lock");
                            total.0 = total.0.plus(report.coverage);
                            total.1 += report.counts.acknowledged;
                            total.2 += report.trace.steps;
                        }
                        Err(violation) => {
                            if from_env("KEEP_GOING").is_none() {
                                next.store(seeds.end, Ordering::Relaxed);
                            }
                            failures
                                .lock()
                                .expect("no run panics under the lock")
                                .push((seed, violation));
                        }
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    for (seed, violation) in &failures {
        eprintln!("SEED={seed}: {violation}");
    }
    assert!(
        failures.is_empty(),
        "{} of {seeds:?} failed; replay with SEED=<n>",
        failures.len()
    );

    let (coverage, acknowledged, steps) = total.into_inner().unwrap();
    eprintln!(
        "{seeds:?}: {acknowledged} acknowledged writes, {steps} steps in {:.1?}: {coverage:?}",
        start.elapsed()
    );
    let is_long = seeds.end - seeds.start >= RUNS;
    if seeds.end - seeds.start >= RUNS / 4 {
        assert!(!is_long || coverage.crashes >= 1_000, "{coverage:?}");
        // Runs without faults prove nothing.
        let Coverage {
            power_losses,
            power_losses_during_io,
            kills,
            failed_syncs,
            stops,
            unfinished_starts,
            torn_tails,
            replays,
            purged,
            compacted,
            ..
        } = coverage;
        for count in [
            power_losses,
            power_losses_during_io,
            kills,
            failed_syncs,
            stops,
            unfinished_starts,
            torn_tails,
            replays,
            purged,
            compacted,
        ] {
            assert!(count >= if is_long { 10 } else { 1 }, "{coverage:?}");
        }
    }
}

#[test]
fn same_seed_gives_same_run() {
    for seed in 0..4 {
        let (first, second) = (run(plan(seed)), run(plan(seed)));
        assert_eq!(first, second, "seed {seed}");
    }
}

/// Returns whether any seed detects the mutant.
fn is_caught(mutant: Mutant) -> bool {
    (0..20).any(|seed| {
        let plan = Plan {
            mutant: Some(mutant),
            ..plan(seed)
        };
        run(plan).is_err()
    })
}

#[test]
fn a_disk_that_syncs_nothing_is_caught() {
    assert!(is_caught(Mutant::SyncsNothing));
}

#[test]
fn a_disk_that_skips_one_sync_in_ten_is_caught() {
    assert!(is_caught(Mutant::SkipsSyncs(10)));
}

//! A whole cluster in one thread: crashed, paused, cut apart, and nothing promised is broken.
//!
//! The seeds are those of `testkit`. `SEED` replays one run, `FIRST_SEED` and `SEEDS` set where they begin and how many
//! there are, `KEEP_GOING` continues after a failure. Two seeds run at a time on two cores.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_jepsen::ledger::Violation;
use holdfast_jepsen::many_nodes::{
    Plan, Report, membership, run, run_slow, run_with_refusals, stale_leader,
};
use holdfast_testkit::{from_env, seed, seeds};

/// The default number of runs.
const SEEDS: u64 = 20;
/// From this many runs on, every kind of fault must have happened.
const COVERAGE_SEEDS: u64 = 300;

/// The sum of all runs.
#[derive(Debug, Default)]
struct Total {
    runs: u64,
    acknowledged: u64,
    reads: u64,
    unknown_writes: u64,
    late: u64,
    steps: u64,
    elapsed: Duration,
    recovery: Duration,
    figures: BTreeMap<&'static str, u64>,
}

/// Runs all seeds. `test` is the name of the calling test.
fn run_seeds(test: &str, run: fn(Plan) -> Result<Report, Violation>) -> Total {
    let seeds = seeds(from_env("SEEDS").unwrap_or(SEEDS));
    let is_told = from_env("SEED").is_some();
    let keeps_going = std::env::var_os("KEEP_GOING").is_some();
    let since = Instant::now();
    let next = AtomicU64::new(seeds.start);
    let is_over = AtomicBool::new(false);
    let failures = Mutex::new(Vec::new());
    let total = Mutex::new(Total::default());
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    // Runs share nothing: each stays on one thread from start to end.
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let result = run(Plan { seed, is_told });
                    let mut total = total.lock().expect("no run panics under the lock");
                    total.runs += 1;
                    match result {
                        Ok(report) => {
                            total.acknowledged += report.counts.acknowledged;
                            total.reads += report.counts.reads;
                            total.unknown_writes += report.counts.unknown_writes;
                            total.late += report.counts.late;
                            total.steps += report.trace.steps;
                            total.elapsed += report.trace.elapsed;
                            total.recovery = total.recovery.max(report.recovery);
                            for (name, figure) in report.coverage.figures() {
                                *total.figures.entry(name).or_default() += figure;
                            }
                        }
                        Err(violation) => {
                            eprintln!("SEED={seed} after {:.1?}: {violation}", since.elapsed());
                            let mut failures =
                                failures.lock().expect("no run panics under the lock");
                            failures.push(seed);
                            is_over.store(!keeps_going, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    let whole = "no run panics under the lock";
    let failures = failures.into_inner().expect(whole);
    let total = total.into_inner().expect(whole);
    eprintln!("{seeds:?} in {:.1?}: {total:?}", since.elapsed());
    assert!(
        failures.is_empty(),
        "{} of {} seeds failed: {failures:?}; replay one with\n  SEED={} cargo test -p holdfast-jepsen --test simulation many_nodes::{test} -- --nocapture",
        failures.len(),
        total.runs,
        failures[0]
    );
    total
}

#[test]
fn nothing_promised_is_broken_in_a_cluster() {
    let total = run_seeds("nothing_promised", run);
    if total.runs >= COVERAGE_SEEDS {
        // Runs in which the faults never happen prove nothing.
        for (name, figure) in total.figures {
            let least = match name {
                // Torn tails are rare: some twenty.
                "torn tails" => 1,
                _ if name.starts_with("members") => 0,
                _ => 10,
            };
            assert!(figure >= least, "only {figure} {name}");
        }
        assert!(total.late >= 100, "only {} late writes", total.late);
    }
}

#[test]
fn members_are_added_and_removed_under_faults() {
    let total = run_seeds("members_are_added", membership::run);
    if total.runs >= COVERAGE_SEEDS {
        for name in ["members added", "members switched off", "snapshots"] {
            assert!(total.figures[name] >= 10, "{name}: {total:?}");
        }
    }
}

/// A delay of 50 ms between any two members of a healthy cluster makes it slow, but does nothing else.
fn endure_a_slow_network(time: Duration) {
    let plan = Plan {
        seed: seed(),
        is_told: false,
    };
    let since = Instant::now();
    let report = run_slow(plan, Duration::from_millis(50), time);
    let report = report.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
    eprintln!("{:?}, in {:.1?}", report.counts, since.elapsed());
    assert_eq!(report.coverage.terms, 1);
    assert!(
        report.counts.acknowledged > time.as_secs(),
        "{:?}",
        report.counts
    );
}

#[test]
fn a_slow_network_causes_no_election() {
    endure_a_slow_network(Duration::from_secs(120));
}

#[test]
#[ignore = "make test-long PARTS=seeds"]
fn ten_minutes_of_a_slow_network_cause_no_election() {
    // The checkers take quadratic time in the length of a run.
    endure_a_slow_network(Duration::from_secs(600));
}

#[test]
fn a_leader_pauses_before_it_tries_a_member_again_that_refuses() {
    let plan = Plan {
        seed: seed(),
        is_told: false,
    };
    run_with_refusals(plan).unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

#[test]
fn same_seed_gives_same_run() {
    for seed in 0..4 {
        let plan = Plan {
            seed,
            is_told: false,
        };
        assert_eq!(run(plan), run(plan), "seed {seed}");
        assert_eq!(membership::run(plan), membership::run(plan), "seed {seed}");
    }
}

#[test]
fn a_leader_that_stood_still_asks_the_other_members_before_it_renews_a_lease() {
    let plan = Plan {
        seed: seed(),
        is_told: false,
    };
    let since = Instant::now();
    let done = stale_leader::paused(plan, 100);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
    eprintln!("in {:.1?}", since.elapsed());
}

#[test]
fn a_slow_leader_does_not_renew_a_lease_that_a_follower_has_revoked() {
    let plan = Plan {
        seed: seed(),
        is_told: false,
    };
    let done = stale_leader::slow(plan, 30);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

#[test]
fn a_checkpoint_that_waits_for_the_disk_does_not_hold_up_other_leases() {
    let plan = Plan {
        seed: seed(),
        is_told: false,
    };
    let done = stale_leader::stalled_checkpoint(plan);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

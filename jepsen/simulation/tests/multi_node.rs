//! Simulates clusters under crashes, pauses and partitions, and checks their invariants.
//!
//! The seeds come from `testkit`. `SEED` replays one run, `FIRST_SEED` and `SEEDS` set the first seed and their number,
//! and `KEEP_GOING` continues after a failure. Seeds run in parallel, one per core.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::checker::Violation;
use crate::multi_node::latency::{self, Request};
use crate::multi_node::{
    Plan, Report, failover, liveness, membership, run, run_slow, run_with_rejections, stale_leader,
};
use holdfast_testkit::{from_env, repetitions, seed, seeds};

/// The default number of runs.
const SEEDS: u64 = 20;
/// With at least this many runs, every kind of fault must occur often.
const COVERAGE_SEEDS: u64 = 300;

/// Totals over all runs.
#[derive(Debug, Default)]
struct Total {
    runs: u64,
    acknowledged: u64,
    reads: u64,
    indeterminate_writes: u64,
    late: u64,
    steps: u64,
    elapsed: Duration,
    recovery: Duration,
    counters: BTreeMap<&'static str, u64>,
}

/// Runs all seeds. `test` is the name of the calling test.
fn run_seeds(test: &str, run: fn(Plan) -> Result<Report, Violation>) -> Total {
    let seeds = seeds(from_env("SEEDS").unwrap_or(SEEDS));
    let verbose = from_env("SEED").is_some();
    let keep_going = std::env::var_os("KEEP_GOING").is_some();
    let start = Instant::now();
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
                    let result = run(Plan { seed, verbose });
                    let mut total = total.lock().expect("no run panics under the lock");
                    total.runs += 1;
                    match result {
                        Ok(report) => {
                            total.acknowledged += report.counts.acknowledged;
                            total.reads += report.counts.reads;
                            total.indeterminate_writes += report.counts.indeterminate_writes;
                            total.late += report.counts.late;
                            total.steps += report.trace.steps;
                            total.elapsed += report.trace.elapsed;
                            total.recovery = total.recovery.max(report.recovery);
                            for (name, count) in report.coverage.counters() {
                                *total.counters.entry(name).or_default() += count;
                            }
                        }
                        Err(violation) => {
                            eprintln!("SEED={seed} after {:.1?}: {violation}", start.elapsed());
                            let mut failures =
                                failures.lock().expect("no run panics under the lock");
                            failures.push(seed);
                            is_over.store(!keep_going, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    let not_poisoned = "no run panics under the lock";
    let failures = failures.into_inner().expect(not_poisoned);
    let total = total.into_inner().expect(not_poisoned);
    eprintln!("{seeds:?} in {:.1?}: {total:?}", start.elapsed());
    assert!(
        failures.is_empty(),
        "{} of {} seeds failed: {failures:?}; replay one with\n  SEED={} cargo test --test simulation multi_node::{test} -- --nocapture",
        failures.len(),
        total.runs,
        failures[0]
    );
    total
}

#[test]
fn cluster_invariants_hold_under_random_faults() {
    let total = run_seeds("cluster_invariants", run);
    // Runs without faults prove nothing.
    if total.runs >= SEEDS {
        let missing = total.counters.iter().filter(|(name, count)| {
            **count == 0 && **name != "torn tails" && !name.starts_with("members")
        });
        assert_eq!(missing.collect::<Vec<_>>(), []);
    }
    if total.runs >= COVERAGE_SEEDS {
        for (name, count) in total.counters {
            let min = match name {
                // Torn tails are rare, about twenty in total.
                "torn tails" => 1,
                _ if name.starts_with("members") => 0,
                _ => 10,
            };
            assert!(count >= min, "only {count} {name}");
        }
        assert!(total.late >= 100, "only {} late writes", total.late);
    }
}

#[test]
fn members_are_added_and_removed_under_faults() {
    let total = run_seeds("members_are_added", membership::run);
    if total.runs >= COVERAGE_SEEDS {
        for name in ["members added", "members switched off", "snapshots"] {
            assert!(total.counters[name] >= 10, "{name}: {total:?}");
        }
    }
}

#[test]
fn replacing_a_member_keeps_the_quorum() {
    run_seeds("replacing_a_member", membership::replace);
}

#[test]
fn a_slow_majority_commits_despite_a_failed_minority() {
    run_seeds("a_slow_majority", liveness::run);
}

#[test]
fn clients_do_not_notice_the_failure_of_another_member() {
    run_seeds("clients_do_not_notice", failover::run);
}

#[test]
fn writes_on_broken_streams_succeed_once() {
    run_seeds("writes_on_broken_streams", failover::broken_streams);
}

#[test]
fn a_delayed_write_is_not_appended_in_a_later_term() {
    run_seeds("a_delayed_write", failover::delayed_forward);
}

#[test]
fn a_write_within_a_snapshot_is_not_repeated() {
    let total = run_seeds(
        "a_write_within_a_snapshot",
        failover::write_within_a_snapshot,
    );
    assert!(
        total.runs < SEEDS || total.counters["snapshots"] > 0,
        "{total:?}"
    );
}

/// A 50 ms delay between all members slows a healthy cluster down, but must have no other effect.
fn run_with_slow_network(time: Duration) {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    let start = Instant::now();
    let report = run_slow(plan, Duration::from_millis(50), time);
    let report = report.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
    eprintln!("{:?}, in {:.1?}", report.counts, start.elapsed());
    assert_eq!(report.coverage.terms, 1);
    assert!(
        report.counts.acknowledged > time.as_secs(),
        "{:?}",
        report.counts
    );
}

#[test]
fn a_slow_network_causes_no_election() {
    run_with_slow_network(Duration::from_secs(30));
}

#[test]
#[ignore = "make test-long PARTS=seeds"]
fn ten_minutes_of_a_slow_network_cause_no_election() {
    // The checkers take quadratic time in the length of a run.
    run_with_slow_network(Duration::from_secs(600));
}

#[test]
fn a_request_never_waits_for_the_round_trip_of_an_earlier_one() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    for (members, request, expected) in [
        (3, Request::Write, [1.0, 2.0]),
        (3, Request::Read, [1.0, 1.0]),
        (3, Request::KeepAlive, [1.0, 2.0]),
        // A follower and the leader are not a quorum of five.
        (5, Request::Read, [1.0, 2.0]),
    ] {
        let found = latency::round_trips(plan, members, request);
        let found = found.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
        // Waiting for an earlier request would add half a round trip or more.
        for (found, expected) in found.into_iter().zip(expected) {
            assert!(
                (expected..expected + 0.4).contains(&found),
                "SEED={}: {request:?} with {members} members takes {found} round trips, not {expected}",
                plan.seed
            );
        }
    }
}

#[test]
fn leader_backs_off_when_a_follower_rejects_requests() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    run_with_rejections(plan).unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

#[test]
fn same_seed_gives_same_run() {
    for seed in 0..repetitions(1, 4) {
        let plan = Plan {
            seed,
            verbose: false,
        };
        assert_eq!(run(plan), run(plan), "seed {seed}");
        assert_eq!(membership::run(plan), membership::run(plan), "seed {seed}");
    }
}

#[test]
fn paused_leader_confirms_leadership_before_renewing_a_lease() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    let start = Instant::now();
    let done = stale_leader::paused(plan, repetitions(25, 100));
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
    eprintln!("in {:.1?}", start.elapsed());
}

#[test]
fn two_of_five_members_confirm_no_read() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    let done = stale_leader::in_a_minority(plan);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

#[test]
fn a_slow_leader_does_not_renew_a_lease_that_a_follower_has_revoked() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    let done = stale_leader::slow(plan, 30);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

#[test]
fn a_checkpoint_that_waits_for_the_disk_does_not_hold_up_other_leases() {
    let plan = Plan {
        seed: seed(),
        verbose: false,
    };
    let done = stale_leader::stalled_checkpoint(plan);
    done.unwrap_or_else(|violation| panic!("SEED={}: {violation}", plan.seed));
}

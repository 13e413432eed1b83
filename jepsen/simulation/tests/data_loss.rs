//! A member with a lost or stale data directory must not make the cluster lose acknowledged writes.
//!
//! Every combination with a lagging member and an absent leader runs with several seeds.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::multi_node::Plan;
use crate::multi_node::data_loss::{Case, run, run_until_leader_returns};
use holdfast_testkit::from_env;

/// The default number of runs per case, which `RUNS` overrides. `ONLY="data dir Lost, third member Behind"` selects
/// cases by name.
const RUNS: u64 = 3;

/// The outcomes of the runs of one case.
#[derive(Debug, Default)]
struct Outcomes {
    quarantined: u64,
    rejoined: u64,
    lost: Vec<(u64, String)>,
}

/// Runs each case with this many seeds. Stops at the first loss, unless losses are expected.
fn run_cases(cases: &[Case], seeds: u64, may_lose: bool) -> BTreeMap<usize, Outcomes> {
    // Not every seed exposes a loss, so that test uses fixed seeds that do.
    let first = if may_lose {
        1
    } else {
        holdfast_testkit::seed()
    };
    let next = AtomicU64::new(0);
    let outcomes = Mutex::new(BTreeMap::<usize, Outcomes>::new());
    let is_over = AtomicBool::new(false);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    let run_number = next.fetch_add(1, Ordering::Relaxed);
                    let case = usize::try_from(run_number / seeds).expect("a small number");
                    let Some(chosen) = cases.get(case) else {
                        return;
                    };
                    let seed = first + run_number % seeds;
                    let verbose = from_env("VERBOSE").is_some();
                    let end = run(Plan { seed, verbose }, *chosen);
                    let mut outcomes = outcomes.lock().expect("no run panics under the lock");
                    let outcomes = outcomes.entry(case).or_default();
                    match end {
                        Ok(true) => outcomes.quarantined += 1,
                        Ok(false) => outcomes.rejoined += 1,
                        Err(violation) => {
                            outcomes.lost.push((seed, violation.to_string()));
                            is_over.store(!may_lose, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    outcomes.into_inner().expect("no run panics under the lock")
}

#[test]
fn replaced_data_dir_loses_no_write_if_a_running_member_can_detect_it() {
    let only = std::env::var("ONLY").unwrap_or_default();
    let is_wanted = |case: &Case| !case.may_lose() && case.to_string().contains(&only);
    let cases: Vec<Case> = Case::all().filter(is_wanted).collect();
    assert!(!cases.is_empty(), "no case is named {only:?}");
    let outcomes = run_cases(
        &cases,
        from_env("RUNS").unwrap_or(holdfast_testkit::repetitions(1, RUNS)),
        false,
    );
    let mut failures = 0;
    for (case, outcomes) in outcomes {
        eprintln!(
            "{}: {} quarantined, {} rejoined, {} lost",
            cases[case],
            outcomes.quarantined,
            outcomes.rejoined,
            outcomes.lost.len()
        );
        for (seed, violation) in &outcomes.lost {
            eprintln!("  seed {seed}: {violation}");
        }
        failures += outcomes.lost.len();
    }
    assert_eq!(failures, 0, "acknowledged writes were lost");
}

#[test]
fn replaced_data_dir_loses_writes_if_no_running_member_can_detect_it() {
    let cases: Vec<Case> = Case::all().filter(Case::may_lose).collect();
    let outcomes = run_cases(&cases, 3, true);
    for (case, outcomes) in outcomes {
        eprintln!("{}: {outcomes:?}", cases[case]);
        // If this fails, a limitation is gone, and docs/reference/guarantees.md can be strengthened.
        assert!(
            !outcomes.lost.is_empty(),
            "{} loses nothing any more",
            cases[case]
        );
    }
}

#[test]
fn a_returning_leader_does_not_join_members_that_lost_its_writes() {
    for case in Case::all().filter(Case::may_lose) {
        for seed in holdfast_testkit::each_seed(holdfast_testkit::repetitions(1, 3)) {
            let verbose = from_env("VERBOSE").is_some();
            let end = run_until_leader_returns(Plan { seed, verbose }, case);
            end.unwrap_or_else(|violation| panic!("{case}, seed {seed}: {violation}"));
        }
    }
}

//! A member that lost its data folder, or got an old one back, does not make the cluster lose acknowledged writes.
//!
//! Every combination with a member that is behind and a leader that is away is played, each with many seeds.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_jepsen::many_nodes::Plan;
use holdfast_jepsen::many_nodes::old_folders::{Case, run, run_to_the_return};
use holdfast_testkit::from_env;

/// Runs of each combination. `RUNS=100` plays each a hundred times; `ONLY="folder Lost, third member Behind"` plays only those
/// that are so named.
const RUNS: u64 = 3;

/// How the runs of one combination ended.
#[derive(Debug, Default)]
struct Ends {
    quarantined: u64,
    taken_in: u64,
    lost: Vec<(u64, String)>,
}

/// Plays each case with so many seeds. If losses are not expected, the first one ends it.
fn play(cases: &[Case], seeds: u64, may_lose: bool) -> BTreeMap<usize, Ends> {
    // Not every seed shows a loss, so that test keeps the seeds that do.
    let first = if may_lose {
        1
    } else {
        holdfast_testkit::seed()
    };
    let next = AtomicU64::new(0);
    let ends = Mutex::new(BTreeMap::<usize, Ends>::new());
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
                    let is_told = from_env("TELL").is_some();
                    let end = run(Plan { seed, is_told }, *chosen);
                    let mut ends = ends.lock().expect("no run panics under the lock");
                    let ends = ends.entry(case).or_default();
                    match end {
                        Ok(true) => ends.quarantined += 1,
                        Ok(false) => ends.taken_in += 1,
                        Err(violation) => {
                            ends.lost.push((seed, violation.to_string()));
                            is_over.store(!may_lose, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    ends.into_inner().expect("no run panics under the lock")
}

#[test]
fn a_replaced_folder_loses_no_write_if_a_running_member_can_notice_it() {
    let only = std::env::var("ONLY").unwrap_or_default();
    let is_wanted = |case: &Case| !case.may_lose() && case.to_string().contains(&only);
    let cases: Vec<Case> = Case::all().filter(is_wanted).collect();
    assert!(!cases.is_empty(), "no case is named {only:?}");
    let ends = play(&cases, from_env("RUNS").unwrap_or(RUNS), false);
    let mut failures = 0;
    for (case, ends) in ends {
        eprintln!(
            "{}: {} quarantined, {} taken in, {} lost",
            cases[case],
            ends.quarantined,
            ends.taken_in,
            ends.lost.len()
        );
        for (seed, violation) in &ends.lost {
            eprintln!("  seed {seed}: {violation}");
        }
        failures += ends.lost.len();
    }
    assert_eq!(failures, 0, "acknowledged writes were lost");
}

#[test]
fn a_replaced_folder_loses_writes_if_no_running_member_can_notice_it() {
    let cases: Vec<Case> = Case::all().filter(Case::may_lose).collect();
    let ends = play(&cases, 3, true);
    for (case, ends) in ends {
        eprintln!("{}: {ends:?}", cases[case]);
        // If this fails, a limit is gone: docs/guarantees.md can promise more.
        assert!(
            !ends.lost.is_empty(),
            "{} loses nothing any more",
            cases[case]
        );
    }
}

#[test]
fn a_returning_leader_does_not_join_members_that_lost_its_writes() {
    for case in Case::all().filter(Case::may_lose) {
        for seed in holdfast_testkit::each_seed(3) {
            let is_told = from_env("TELL").is_some();
            let end = run_to_the_return(Plan { seed, is_told }, case);
            end.unwrap_or_else(|violation| panic!("{case}, seed {seed}: {violation}"));
        }
    }
}

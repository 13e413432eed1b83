//! A suite: runs that together cover every workload and fault within a time budget, and their summary table.
#![allow(
    clippy::print_stdout,
    reason = "a command-line tool prints its results"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::checker::Verdict;
use super::config::RunConfig;
use super::nemesis::{self, Kind};
use super::report::{Entry, format_count, write_index};
use super::run::{self, clear_line};
use super::workload::KINDS;

/// Seconds that a run needs for startup, shutdown and checking.
const OVERHEAD_S: u64 = 7;
/// The minimum duration of a fault, including its recovery and delay, in tenths of a second.
const FAULT_TENTHS: u64 = 45;
const MIN_RUN_S: u64 = 14;

/// The plan for one run of a suite.
#[derive(Clone, Debug)]
struct Item {
    workload: &'static str,
    faults: Vec<&'static str>,
    seconds: u64,
}

/// Plans the runs. In each round, every workload gets one run with a share of the faults.
fn plan(kinds: &[&'static Kind], minutes: u64) -> Vec<Item> {
    let budget = minutes * 60;
    // At least one run per workload. Further rounds pair the faults with other workloads.
    let per_run = match kinds.len() {
        few if few < KINDS.len() => few,
        many => many.div_ceil(KINDS.len()),
    };
    let seconds = (FAULT_TENTHS * per_run as u64 / 10 + 2).max(MIN_RUN_S);
    let rounds = (budget / ((seconds + OVERHEAD_S) * KINDS.len() as u64)).max(1);
    let seconds = (budget / (rounds * KINDS.len() as u64))
        .saturating_sub(OVERHEAD_S)
        .max(seconds);
    let mut items = Vec::new();
    for round in 0..rounds {
        for (index, (workload, _)) in KINDS.iter().enumerate() {
            let turn = index + usize::try_from(round).unwrap_or(0);
            // With few kinds of faults, every workload gets all of them, since a run without faults tests little.
            let (first, step) = match kinds.len() < KINDS.len() {
                true => (0, 1),
                false => (turn % KINDS.len(), KINDS.len()),
            };
            let faults = kinds.iter().skip(first).step_by(step);
            items.push(Item {
                workload,
                faults: faults.map(|kind| kind.name).collect(),
                seconds: seconds.min(120),
            });
        }
    }
    items
}

/// Executes all runs in subdirectories of `dir`. Returns whether all of them passed.
pub(crate) fn suite(
    base: &RunConfig,
    faults: &str,
    minutes: u64,
    dir: &Path,
) -> anyhow::Result<bool> {
    let testbed = base.testbed();
    let kinds = testbed.parse(faults)?;
    for kind in nemesis::KINDS.iter().filter(|_| faults == "all") {
        if let Some(reason) = testbed.missing_requirement(kind) {
            println!("not applicable: {} ({reason})", kind.name);
        }
    }
    let items = plan(&kinds, minutes);
    let start = Instant::now();
    let mut entries = Vec::new();
    let count = items.len();
    for (number, item) in items.into_iter().enumerate() {
        let config = RunConfig {
            seed: base.seed.wrapping_add(number as u64),
            workload: item.workload.to_owned(),
            faults: item.faults.iter().map(|&name| name.to_owned()).collect(),
            seconds: item.seconds,
            ..base.clone()
        };
        let run_dir = dir.join(format!("{:03}-{}", number + 1, item.workload));
        let line = format!("[{}/{count} {}] ", number + 1, item.workload);
        let verdict = run::run(&config, &run_dir, Some(&line));
        clear_line();
        let verdict = verdict.unwrap_or_else(|error| Verdict {
            coverage_gaps: vec![format!("the run failed: {error:#}")],
            ..Verdict::default()
        });
        row(&config, &verdict, start.elapsed());
        entries.push(Entry {
            dir: run_dir,
            config,
            verdict,
        });
        // Written after each run, so that an interrupted suite has an index, too.
        write_index(&dir.join("index.html"), &entries)?;
    }
    print!("{}", table(&entries));
    let (faults, kinds) = fault_coverage(&entries);
    println!("{faults} faults of {kinds} kinds in runs that passed");
    println!("reports: {}", dir.join("index.html").display());
    let mut passed = true;
    for entry in &entries {
        if !entry.verdict.is_pass() {
            passed = false;
            // `jepsen/explore.sh` parses these lines.
            println!(
                "to reproduce: target/debug/jepsen replay {}",
                entry.dir.display()
            );
        }
    }
    Ok(passed)
}

/// Returns the number of faults, and of distinct kinds, that were injected in passed runs.
fn fault_coverage(entries: &[Entry]) -> (u64, usize) {
    let passed = entries.iter().filter(|entry| entry.verdict.is_pass());
    let mut by_kind: BTreeMap<&str, u64> = BTreeMap::new();
    for (kind, count) in passed.flat_map(|entry| &entry.verdict.stats.faults) {
        *by_kind.entry(kind.as_str()).or_default() += count;
    }
    (by_kind.values().sum(), by_kind.len())
}

fn row(config: &RunConfig, verdict: &Verdict, elapsed: Duration) {
    let elapsed = elapsed.as_secs();
    println!(
        "{:>3}:{:02} {:<9} {:<9} {}",
        elapsed / 60,
        elapsed % 60,
        verdict.label(),
        config.workload,
        config.faults.join(" ")
    );
    problems(verdict, "       ");
}

/// Prints the violations and coverage gaps, one per line.
pub(crate) fn problems(verdict: &Verdict, indent: &str) {
    for violation in verdict.violations.iter().take(6) {
        println!("{indent}{}: {}", violation.rule, violation.message);
    }
    for text in &verdict.coverage_gaps {
        println!("{indent}invalid: {text}");
    }
}

/// Formats the summary table of many runs.
pub(crate) fn table(entries: &[Entry]) -> String {
    let mut lines = vec![format!(
        "\n{:<9} {:<9} {:>9} {:>8} {:>8} {:>6} {:>8} {:>8} {:>7} {:>18} {:>9}",
        "verdict",
        "workload",
        "ok",
        "failed",
        "indet.",
        "rate",
        "p50 ms",
        "p99 ms",
        "faults",
        "failover ms",
        "converge"
    )];
    for entry in entries {
        let stats = &entry.verdict.stats;
        let mut gaps: Vec<f64> = stats.gaps.iter().filter_map(|gap| gap.ms).collect();
        gaps.sort_by(f64::total_cmp);
        let gap = match gaps.as_slice() {
            [] => "-".to_owned(),
            gaps => format!("{:.0} to {:.0}", gaps[0], gaps[gaps.len() - 1]),
        };
        lines.push(format!(
            "{:<9} {:<9} {:>9} {:>8} {:>8} {:>6.0} {:>8.1} {:>8.0} {:>7} {:>18} {:>8.1}s",
            entry.verdict.label(),
            entry.config.workload,
            format_count(stats.ok),
            format_count(stats.failed),
            format_count(stats.indeterminate),
            stats.rate,
            stats.p50_ms,
            stats.p99_ms,
            stats.faults.values().sum::<u64>(),
            gap,
            stats.convergences_ms.iter().copied().fold(0.0, f64::max) / 1e3,
        ));
    }
    let passed = entries
        .iter()
        .filter(|entry| entry.verdict.is_pass())
        .count();
    lines.push(format!("{passed} of {} runs passed", entries.len()));
    lines.push(String::new());
    lines.join("\n")
}

/// Loads the runs in these directories and checks them again.
pub(crate) fn entries(dirs: &[PathBuf]) -> anyhow::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for dir in dirs {
        for run in super::history::runs_below(dir)? {
            let (config, verdict) = run::recheck(&run)?;
            entries.push(Entry {
                dir: run,
                config,
                verdict,
            });
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_suite_covers_all_faults_and_workloads_within_its_time() {
        let kinds: Vec<&Kind> = nemesis::KINDS
            .iter()
            .filter(|kind| !kind.is_control)
            .collect();
        for minutes in [4, 10, 60] {
            let items = plan(&kinds, minutes);
            let faults: BTreeSet<&str> =
                items.iter().flat_map(|item| item.faults.clone()).collect();
            let workloads: BTreeSet<&str> = items.iter().map(|item| item.workload).collect();
            assert_eq!(faults.len(), kinds.len());
            assert_eq!(workloads.len(), KINDS.len());
            let time: u64 = items.iter().map(|item| item.seconds + OVERHEAD_S).sum();
            assert!(time <= minutes * 60 + 10, "{time} s in {minutes} min");
        }
    }

    #[test]
    fn every_workload_gets_all_faults_if_there_are_only_a_few() {
        let kinds: Vec<&Kind> = nemesis::KINDS.iter().take(2).collect();
        let items = plan(&kinds, 3);
        assert!(items.iter().all(|item| item.faults.len() == 2), "{items:?}");
        assert!(plan(&[], 3).iter().all(|item| item.faults.is_empty()));
    }

    #[test]
    fn large_numbers_have_thousands_separators() {
        assert_eq!(format_count(7), "7");
        assert_eq!(format_count(1_234_567), "1,234,567");
        assert_eq!(format_count(123_456), "123,456");
    }
}

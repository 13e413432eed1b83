//! Tests of real processes under kills, power losses, disk faults and partitions.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod cluster;
mod kill_loop;
mod partitions;
mod power_loss;
mod read_only;

use anyhow::ensure;
use holdfast_jepsen::{RunConfig, Stats, run};

/// Configures a single member with enough load that a write is always in flight when a fault is injected.
fn single_member(faults: &[&str], seed: u64) -> anyhow::Result<RunConfig> {
    let mut config = RunConfig::new(&holdfast_testkit::holdfast(), seed)?;
    config.nodes = 1;
    config.has_network = false;
    config.faults = faults.iter().map(|&name| name.to_owned()).collect();
    config.clients = 8;
    config.rate = 2_000.0;
    config.long_values = 50;
    // The machine may be busy with other tests.
    config.converge_ms = 30_000;
    Ok(config)
}

/// Executes a run that must pass. Returns its statistics and the first member's log.
fn run_expecting_pass(config: &RunConfig) -> anyhow::Result<(Stats, String)> {
    let dir = tempfile::tempdir()?;
    let verdict = run(config, dir.path(), None)?;
    let log = std::fs::read_to_string(dir.path().join("n1/server.log"))?;
    ensure!(
        verdict.is_pass() && !log.contains("panicked"),
        "SEED={}: {:#?} {:#?}\nthe run's artifacts are in {}",
        config.seed,
        verdict.violations,
        verdict.coverage_gaps,
        dir.keep().display()
    );
    let stats = verdict.stats;
    eprintln!(
        "SEED={}: {:?}, {} acknowledged writes, {} revisions, {} indeterminate operations; 0 lost",
        config.seed, stats.faults, stats.writes, stats.revisions, stats.indeterminate
    );
    Ok((stats, log))
}

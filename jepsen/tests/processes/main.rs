//! Real processes that are killed, lose power or lose their disk under load.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod cluster;
mod kill_loop;
mod partitions;
mod power_cut;
mod read_only;

use anyhow::ensure;
use holdfast_jepsen::cluster::{Conditions, Measures, run};

/// A single member with so much load that a write is always under way when a fault strikes.
fn one_member(faults: &[&str], seed: u64) -> anyhow::Result<Conditions> {
    let mut conditions = Conditions::new(&holdfast_testkit::holdfast(), seed)?;
    conditions.nodes = 1;
    conditions.has_network = false;
    conditions.faults = faults.iter().map(|&name| name.to_owned()).collect();
    conditions.clients = 8;
    conditions.rate = 2_000.0;
    conditions.long_values = 50;
    // The machine may be busy with other tests.
    conditions.converge_ms = 30_000;
    Ok(conditions)
}

/// Whether a test is left out because its faults cannot happen on this machine.
fn is_skipped(conditions: &Conditions) -> bool {
    let reason = conditions.impossible();
    reason
        .inspect(|reason| holdfast_testkit::skip(reason))
        .is_some()
}

/// Makes a run that must pass. Returns its figures, and what the member logged.
fn pass(conditions: &Conditions) -> anyhow::Result<(Measures, String)> {
    let folder = tempfile::tempdir()?;
    let verdict = run(conditions, folder.path(), None)?;
    let log = std::fs::read_to_string(folder.path().join("n1/server.log"))?;
    ensure!(
        verdict.is_pass() && !log.contains("panicked"),
        "SEED={}: {:#?} {:#?}\neverything about the run is in {}",
        conditions.seed,
        verdict.violations,
        verdict.lacking,
        folder.keep().display()
    );
    let measures = verdict.measures;
    eprintln!(
        "SEED={}: {:?}, {} acknowledged writes, {} revisions, {} operations without an answer; 0 lost",
        conditions.seed, measures.faults, measures.writes, measures.revisions, measures.indefinite
    );
    Ok((measures, log))
}

//! Power losses at random times under load, on a real ext4, must not lose acknowledged writes or invent any.
//!
//! `SEED` replays the random choices (but not the machine's timing), and `RUNS` sets the number of runs. Requires root.

use std::collections::BTreeSet;

use anyhow::ensure;
use holdfast_jepsen::run;
use holdfast_testkit::{from_env, repetitions, seed, seeds};

use super::{run_expecting_pass, single_member};

/// Four cuts that lose unsynced data, and one that flushes everything first.
const ROUND: [&str; 5] = [
    "power-one",
    "power-one",
    "power-one",
    "power-journal",
    "power-flushed",
];

#[test]
fn no_acknowledged_write_is_lost_by_a_power_loss_as_root() -> anyhow::Result<()> {
    for seed in seeds(from_env("RUNS").unwrap_or(1)) {
        let mut config = single_member(&ROUND, seed)?;
        config.rounds = repetitions(2, 6);
        config.seconds = 10;
        // The minimum budget flushes the state every few MiB, so that cuts also hit flushes and compactions.
        config.flags = vec!["--memory-budget=64MiB".to_owned()];
        config.long_values = 500;
        config.rate = 1_000.0;
        let (stats, log) = run_expecting_pass(&config)?;
        ensure!(
            stats.interrupted >= repetitions(6, 24),
            "only {} cuts interrupted a write",
            stats.interrupted
        );
        // The flushed index at each start. It grows with each flush.
        let starts = log
            .lines()
            .filter(|line| line.contains("opened the database"));
        let flushed: BTreeSet<&str> = starts
            .filter_map(|line| Some(line.split_once("applied-index")?.1))
            .collect();
        ensure!(flushed.len() > 1, "no cut came after a flush:\n{log}");
    }
    Ok(())
}

/// Negative control: with fake syncs, the same cut loses acknowledged writes, and the checker reports that.
#[test]
fn the_check_catches_a_disk_that_does_not_sync_as_root() -> anyhow::Result<()> {
    let mut config = single_member(&["power-lie"], seed())?;
    config.seconds = 5;
    let dir = tempfile::tempdir()?;
    let verdict = run(&config, dir.path(), None)?;
    ensure!(
        !verdict.violation_counts.is_empty(),
        "nothing was lost, so the cuts prove nothing: {verdict:#?}"
    );
    eprintln!("detected by {:?}", verdict.violation_counts);
    Ok(())
}

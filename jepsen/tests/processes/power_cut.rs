//! Power cuts at random moments under load, on a real ext4: nothing acknowledged is lost, nothing is made up.
//!
//! `SEED` replays the choices (not the machine's timing), `RUNS` sets how many runs there are. It needs root to mount.

use std::collections::BTreeSet;

use anyhow::ensure;
use holdfast_jepsen::cluster::run;
use holdfast_testkit::{from_env, seed, seeds};

use super::{is_skipped, one_member, pass};

/// Four cuts that take what was not synced, and one after which everything is on the disk.
const ROUND: [&str; 5] = [
    "power-one",
    "power-one",
    "power-one",
    "power-journal",
    "power-flushed",
];
const ROUNDS: u32 = 6;

#[test]
fn no_acknowledged_write_is_lost_by_a_power_cut() -> anyhow::Result<()> {
    for seed in seeds(from_env("RUNS").unwrap_or(1)) {
        let mut conditions = one_member(&ROUND, seed)?;
        if is_skipped(&conditions) {
            return Ok(());
        }
        conditions.rounds = ROUNDS;
        conditions.seconds = 10;
        // With the least memory the state is flushed every few MiB, so that cuts also meet flushes and compactions.
        conditions.flags = vec!["--memory-budget=64MiB".to_owned()];
        conditions.long_values = 500;
        conditions.rate = 1_000.0;
        let (measures, log) = pass(&conditions)?;
        ensure!(
            measures.interrupted >= 24,
            "only {} cuts met a write",
            measures.interrupted
        );
        // How much of the state was on the disk at each start. It grows with each flush.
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

/// The control: on a disk whose syncs do nothing, the same cut loses acknowledged writes, and the check says so.
#[test]
fn the_check_catches_a_disk_that_does_not_sync() -> anyhow::Result<()> {
    let mut conditions = one_member(&["power-lie"], seed())?;
    if is_skipped(&conditions) {
        return Ok(());
    }
    conditions.seconds = 5;
    let folder = tempfile::tempdir()?;
    let verdict = run(&conditions, folder.path(), None)?;
    ensure!(
        !verdict.broken.is_empty(),
        "nothing was lost, so the cuts prove nothing: {verdict:#?}"
    );
    eprintln!("found out by {:?}", verdict.broken);
    Ok(())
}

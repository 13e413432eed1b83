//! `kill -9` at random times under load must not lose acknowledged writes or invent any.
//!
//! `SEED` replays the random choices (but not the machine's timing), and `RUNS` sets the number of runs.

use anyhow::ensure;
use holdfast_testkit::{from_env, repetitions, seed, seeds};

use super::{run_expecting_pass, single_member};

#[test]
fn no_acknowledged_write_is_lost_by_kill_9() -> anyhow::Result<()> {
    for seed in seeds(from_env("RUNS").unwrap_or(1)) {
        let mut config = single_member(&["kill-one"], seed)?;
        config.rounds = repetitions(10, 50);
        config.seconds = 5;
        let (stats, _) = run_expecting_pass(&config)?;
        ensure!(
            stats.writes > u64::from(config.rounds),
            "too few writes were acknowledged"
        );
    }
    Ok(())
}

#[test]
fn no_acknowledged_write_is_lost_by_a_clean_stop_under_load() -> anyhow::Result<()> {
    let mut config = single_member(&["term-one"], seed())?;
    config.rounds = 3;
    config.seconds = 3;
    let (_, log) = run_expecting_pass(&config)?;
    let stops = log.matches(r#""msg":"stopped""#).count();
    ensure!(stops >= 3, "only {stops} clean stops:\n{log}");
    Ok(())
}

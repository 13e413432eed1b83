//! `kill -9` at random moments under load: nothing acknowledged is lost, nothing is made up.
//!
//! `SEED` replays the choices (not the machine's timing), `RUNS` sets how many runs there are.

use anyhow::ensure;
use holdfast_testkit::{from_env, seed, seeds};

use super::{one_member, pass};

/// Kills in one run.
const KILLS: u32 = 50;

#[test]
fn no_acknowledged_write_is_lost_by_kill_9() -> anyhow::Result<()> {
    for seed in seeds(from_env("RUNS").unwrap_or(1)) {
        let mut conditions = one_member(&["kill-one"], seed)?;
        conditions.rounds = KILLS;
        conditions.seconds = 10;
        let (measures, _) = pass(&conditions)?;
        ensure!(
            measures.writes > u64::from(KILLS),
            "the load was too small to mean anything"
        );
    }
    Ok(())
}

#[test]
fn no_acknowledged_write_is_lost_by_a_clean_stop_under_load() -> anyhow::Result<()> {
    let mut conditions = one_member(&["term-one"], seed())?;
    conditions.rounds = 3;
    conditions.seconds = 3;
    let (_, log) = pass(&conditions)?;
    let stops = log.matches(r#""msg":"stopped""#).count();
    ensure!(stops >= 3, "only {stops} clean stops:\n{log}");
    Ok(())
}

//! Tests the harness against the real etcd: a correct cluster passes, and deliberate anomalies are detected.
//!
//! `ETCD` overrides the etcd binary. Most of the tests require root.

use std::path::Path;

use anyhow::ensure;
use holdfast_jepsen::{RunConfig, Verdict, recheck, run};

fn run_etcd(dir: &Path, seconds: u64, faults: &[&str]) -> anyhow::Result<Verdict> {
    let mut config = RunConfig::new(&holdfast_testkit::tool("etcd"), holdfast_testkit::seed())?;
    config.seconds = seconds;
    config.faults = faults.iter().map(|&name| name.to_owned()).collect();
    eprintln!("SEED={} {}", config.seed, config.title());
    run(&config, dir, Some(""))
}

fn rules(verdict: &Verdict) -> Vec<&str> {
    verdict
        .violation_counts
        .keys()
        .map(String::as_str)
        .collect()
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn etcd_passes_with_faults_but_not_if_stale_reads_count_as_linearizable() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let verdict = run_etcd(dir.path(), 20, &["kill-leader", "part-leader"])?;
    ensure!(verdict.is_pass(), "{verdict:#?}");
    ensure!(verdict.stats.gaps.len() >= 2 && verdict.stats.writes > 500);
    let (_, rechecked) = recheck(dir.path())?;
    ensure!(
        rechecked == verdict,
        "the stored history gives a different verdict: {rechecked:#?}"
    );

    // Negative control: relabel the serializable reads as linearizable.
    let path = dir.path().join("history.jsonl");
    let history = std::fs::read_to_string(&path)?;
    std::fs::write(&path, history.replace(",\"serializable\":true", ""))?;
    let (_, stale) = recheck(dir.path())?;
    ensure!(
        rules(&stale).contains(&"order"),
        "stale reads were not found: {stale:#?}"
    );
    Ok(())
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn the_check_catches_a_cluster_whose_disks_do_not_sync() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let verdict = run_etcd(dir.path(), 12, &["power-lie"])?;
    let violation_counts = rules(&verdict);
    ensure!(
        !violation_counts.is_empty(),
        "nothing was lost: {verdict:#?}"
    );
    eprintln!("detected by {violation_counts:?}");
    Ok(())
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn cluster_without_network_namespaces_supports_kills_but_not_partitions() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut config = RunConfig::new(&holdfast_testkit::tool("etcd"), holdfast_testkit::seed())?;
    config.seconds = 12;
    config.has_network = false;
    config.workload = "register".to_owned();
    config.faults = vec!["kill-one".to_owned(), "stop-follower".to_owned()];
    let verdict = run(&config, dir.path(), Some(""))?;
    ensure!(verdict.is_pass(), "{verdict:#?}");
    config.faults = vec!["part-leader".to_owned()];
    let error = run(&config, dir.path(), Some("")).err();
    ensure!(
        error.is_some(),
        "a partition must fail without network namespaces"
    );
    Ok(())
}

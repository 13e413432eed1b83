//! Tests of the cluster harness with the real etcd: a correct cluster passes, and deliberate errors are found.
//!
//! `ETCD` names another etcd. Most of the tests need root.

use std::path::Path;

use anyhow::ensure;
use holdfast_jepsen::cluster::{Conditions, Verdict, check_again, run};

fn make(folder: &Path, seconds: u64, faults: &[&str]) -> anyhow::Result<Verdict> {
    let mut conditions =
        Conditions::new(&holdfast_testkit::tool("etcd"), holdfast_testkit::seed())?;
    conditions.seconds = seconds;
    conditions.faults = faults.iter().map(|&name| name.to_owned()).collect();
    eprintln!("SEED={} {}", conditions.seed, conditions.title());
    run(&conditions, folder, Some(""))
}

fn rules(verdict: &Verdict) -> Vec<&str> {
    verdict.broken.keys().map(String::as_str).collect()
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn etcd_passes_with_faults_but_not_if_stale_reads_count_as_linearizable() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let verdict = make(folder.path(), 20, &["kill-leader", "part-leader"])?;
    ensure!(verdict.is_pass(), "{verdict:#?}");
    ensure!(verdict.measures.gaps.len() >= 2 && verdict.measures.writes > 500);
    let (_, again) = check_again(folder.path())?;
    ensure!(
        again == verdict,
        "the stored history tells something else: {again:#?}"
    );

    // The control: reads that may be old are passed off as linearizable reads.
    let path = folder.path().join("history.jsonl");
    let history = std::fs::read_to_string(&path)?;
    std::fs::write(&path, history.replace(",\"serializable\":true", ""))?;
    let (_, stale) = check_again(folder.path())?;
    ensure!(
        rules(&stale).contains(&"order"),
        "stale reads were not found: {stale:#?}"
    );
    Ok(())
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn the_check_catches_a_cluster_whose_disks_do_not_sync() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let verdict = make(folder.path(), 12, &["power-lie"])?;
    let broken = rules(&verdict);
    ensure!(!broken.is_empty(), "nothing was lost: {verdict:#?}");
    eprintln!("found out by {broken:?}");
    Ok(())
}

#[test]
#[ignore = "make test-long PARTS=controls"]
fn a_cluster_without_its_own_network_allows_kills_but_no_partitions() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let mut conditions =
        Conditions::new(&holdfast_testkit::tool("etcd"), holdfast_testkit::seed())?;
    conditions.seconds = 12;
    conditions.has_network = false;
    conditions.workload = "register".to_owned();
    conditions.faults = vec!["kill-one".to_owned(), "stop-follower".to_owned()];
    let verdict = run(&conditions, folder.path(), Some(""))?;
    ensure!(verdict.is_pass(), "{verdict:#?}");
    conditions.faults = vec!["part-leader".to_owned()];
    let error = run(&conditions, folder.path(), Some("")).err();
    ensure!(error.is_some(), "a cut without a network to cut");
    Ok(())
}

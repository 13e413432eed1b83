//! Tests with a third-party client library, the `etcd-client` crate.
#![cfg(test)]

mod kv;
mod lease;
mod watch;

use anyhow::{Context, Result};
use etcd_client::Client;
use holdfast_testkit::Node;
use holdfast_testkit::upstream_etcd::Etcd;

/// Runs a test against both Holdfast and the real etcd.
async fn run_on_both(test: impl AsyncFn(Client) -> Result<()>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (node, etcd) = (Node::start(&dir.path().join("data")), Etcd::start());
    let run = async |name, endpoint| {
        let client = Client::connect([endpoint], None).await.context(name)?;
        Box::pin(test(client)).await.context(name)
    };
    tokio::try_join!(run("Holdfast", &node.endpoint), run("etcd", &etcd.endpoint))?;
    Ok(())
}

#[tokio::test]
async fn etcd_client_reads_and_writes_keys() -> Result<()> {
    run_on_both(kv::run).await
}

#[tokio::test]
async fn etcd_client_watches() -> Result<()> {
    run_on_both(watch::run).await
}

#[tokio::test]
async fn etcd_client_holds_leases() -> Result<()> {
    run_on_both(lease::leases).await
}

#[tokio::test]
async fn etcd_client_locks() -> Result<()> {
    run_on_both(lease::locks).await
}

#[tokio::test]
async fn etcd_client_elects() -> Result<()> {
    run_on_both(lease::elections).await
}

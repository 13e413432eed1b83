//! Applications use client libraries that are not ours: these tests use the crate `etcd-client`.
#![cfg(test)]

mod kv;
mod lease;
mod watch;

use anyhow::{Context, Result};
use etcd_client::Client;

use holdfast_testkit::Node;
use holdfast_testkit::real::Etcd;

/// Runs some work of the library with Holdfast. The real etcd must pass the same checks.
async fn works(work: impl AsyncFn(Client) -> Result<()>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (node, etcd) = (Node::start(&folder.path().join("data")), Etcd::start());
    let run = async |name, endpoint| {
        let client = Client::connect([endpoint], None).await.context(name)?;
        Box::pin(work(client)).await.context(name)
    };
    tokio::try_join!(run("Holdfast", &node.endpoint), run("etcd", &etcd.endpoint))?;
    Ok(())
}

#[tokio::test]
async fn etcd_client_reads_and_writes_keys() -> Result<()> {
    works(kv::work).await
}

#[tokio::test]
async fn etcd_client_watches() -> Result<()> {
    works(watch::work).await
}

#[tokio::test]
async fn etcd_client_holds_leases() -> Result<()> {
    works(lease::leases).await
}

#[tokio::test]
async fn etcd_client_locks() -> Result<()> {
    works(lease::locks).await
}

#[tokio::test]
async fn etcd_client_elects() -> Result<()> {
    works(lease::elections).await
}

//! Compares the members' data: their hashes at one revision, and the history that each of them serves.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use holdfast_proto::etcd::etcdserverpb::HashKvRequest;
use holdfast_testkit::raw::StreamError;
use holdfast_testkit::raw::{Client, Keys};
use tokio::time::Instant;

use super::connection::{Connection, change};
use super::model::Change;
use super::node::{name, names};
use super::world::World;

/// How long to wait for members to reach a revision that one of them has returned. This only bounds the wait: the
/// checker decides whether a guarantee was violated.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

async fn connect(world: &World, node: usize) -> anyhow::Result<Client> {
    let mut connection = Connection::new(world.endpoints[node].clone(), CALL_TIMEOUT);
    let client = connection.client().await;
    client.map_err(|failure| anyhow::anyhow!("{}: {}", name(node), failure.error))
}

/// Waits until all members have reached `revision`, and returns their hashes if they are equal.
pub(crate) async fn wait(
    world: &World,
    members: &[usize],
    revision: i64,
) -> anyhow::Result<Vec<u32>> {
    let until = Instant::now() + CONVERGENCE_TIMEOUT;
    loop {
        let mut hashes = Vec::new();
        let mut compact_revisions = Vec::new();
        for &node in members {
            loop {
                match hash(world, node, revision).await {
                    Ok((hash, compacted)) => {
                        hashes.push(hash);
                        compact_revisions.push(compacted);
                        break;
                    }
                    Err(error) if Instant::now() > until => {
                        bail!(
                            "{} does not reach revision {revision}: {error:#}",
                            name(node)
                        );
                    }
                    Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        }
        if hashes.windows(2).all(|pair| pair[0] == pair[1]) {
            return Ok(hashes);
        }
        // A hash only covers the retained history, so hashes are only comparable if all members have the same compact
        // revision. An indeterminate compaction may still take effect.
        let is_same_compaction = compact_revisions.windows(2).all(|pair| pair[0] == pair[1]);
        ensure!(
            !is_same_compaction && Instant::now() < until,
            "the hashes of {} at revision {revision} differ: {hashes:?}, compacted at {compact_revisions:?}",
            names(members)
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the hash and the compact revision. The hash excludes the history before that revision.
async fn hash(world: &World, node: usize, revision: i64) -> anyhow::Result<(u32, i64)> {
    let client = connect(world, node).await?;
    let mut maintenance = client.maintenance();
    let call = maintenance.hash_kv(HashKvRequest { revision });
    let response = tokio::time::timeout(CALL_TIMEOUT, call).await??;
    let response = response.into_inner();
    Ok((response.hash, response.compact_revision))
}

/// Reads the retained history up to `revision` with a watch. Returns its first revision and its changes.
pub(crate) async fn log(
    world: &World,
    node: usize,
    revision: i64,
) -> anyhow::Result<(i64, Vec<Change>)> {
    let client = connect(world, node).await?;
    let mut start = 1;
    let mut watch = client.stream(Keys::all(), start).await?;
    let mut log: Vec<Change> = Vec::new();
    while log.last().map_or(1, |change| change.revision) < revision {
        let batch = tokio::time::timeout(CONVERGENCE_TIMEOUT, watch.next()).await;
        if let Ok(Err(StreamError::Compacted(compacted))) = batch {
            ensure!(compacted > start, "{} is compacted", name(node));
            start = compacted;
            watch = client.stream(Keys::all(), start).await?;
            continue;
        }
        let batch = batch.with_context(|| {
            format!(
                "a watch on {} is stuck before revision {revision}",
                name(node)
            )
        })??;
        log.extend(batch.events.into_iter().filter_map(change));
    }
    Ok((start, log))
}

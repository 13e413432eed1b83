//! Reads the final state of each member after the workload has stopped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::connection::Connection;
use super::convergence;
use super::history::Outcome;
use super::model::Op;
use super::nemesis::Nemesis;
use super::node::names;
use super::world::World;

/// How long members may take to converge, and watchers to catch up, on a loaded machine.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the final state of each member into the history.
pub(super) async fn finish(nemesis: &mut Nemesis) {
    let world = Arc::clone(&nemesis.world);
    if let Err(error) = read_members(nemesis, &world).await {
        let message = format!("the final state could not be read: {error:#}");
        world
            .history
            .lock()
            .final_state
            .unexpected_errors
            .push(message);
    }
}

async fn read_members(nemesis: &mut Nemesis, world: &World) -> anyhow::Result<()> {
    let members = world.members();
    let recovery = nemesis.recover().await?;
    if let Some(failure) = recovery.failure {
        anyhow::bail!(failure);
    }
    revoke_leases(world).await;
    let quiesced_at = world.now();
    let until = Instant::now() + SETTLE_TIMEOUT;
    // An indeterminate request may still take effect, and responses may be late on a loaded machine.
    let revisions = loop {
        let (mut revisions, mut unresponsive) = (Vec::new(), Vec::new());
        for &node in &members {
            match nemesis.revision(node).await {
                Some(revision) => revisions.push(revision),
                None => unresponsive.push(node),
            }
        }
        let is_settled =
            unresponsive.is_empty() && revisions.windows(2).all(|pair| pair[0] == pair[1]);
        if is_settled || Instant::now() > until {
            ensure!(
                unresponsive.is_empty(),
                "no response from {}",
                names(&unresponsive)
            );
            break revisions;
        }
    };
    let revision = revisions.iter().copied().max().unwrap_or(1);
    let hashes = convergence::wait(world, &members, revision).await?;
    let mut logs = Vec::new();
    for &node in &members {
        logs.push(convergence::log(world, node, revision).await?);
    }
    await_watchers(world, revision).await;
    let mut history = world.history.lock();
    // The compacted part of the history comes from the recorders.
    let start = logs.iter().map(|(start, _)| *start).max().unwrap_or(1);
    let mut compacted = history.watch.everything();
    compacted.retain(|change| change.revision < start);
    let logs = logs.into_iter().map(|(_, log)| {
        let kept = log.into_iter().filter(|change| change.revision >= start);
        compacted.iter().cloned().chain(kept).collect()
    });
    let logs = logs.collect();
    history.final_state.quiesced_at = quiesced_at;
    history.final_state.revisions = revisions;
    history.final_state.hashes = hashes;
    history.logs = logs;
    Ok(())
}

/// Revokes any remaining leases, which could otherwise expire and change the data while it is read.
async fn revoke_leases(world: &World) {
    let granted: BTreeSet<i64> = {
        let history = world.history.lock();
        let granted = history
            .operations
            .iter()
            .filter_map(|operation| match operation.op {
                Op::Grant { lease, .. } if operation.outcome != Outcome::Failed => Some(lease),
                _ => None,
            });
        granted.collect()
    };
    let node = world.members().first().copied().unwrap_or(0);
    let mut connection = Connection::new(world.endpoints[node].clone(), world.timeout);
    for lease in granted {
        let process = world.new_process();
        let op = Op::Revoke { lease };
        world.invoke(&mut connection, process, node, op).await;
    }
}

/// Waits for the persistent watchers to catch up. The checker decides whether they did.
async fn await_watchers(world: &World, revision: i64) {
    let until = Instant::now() + SETTLE_TIMEOUT;
    let mut waiting = world.persistent_watchers.lock().clone();
    waiting.extend(
        world
            .members()
            .into_iter()
            .map(|node| Arc::clone(&world.recorders[node])),
    );
    while !waiting.is_empty() && Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(20)).await;
        waiting.retain(|reached| reached.load(Ordering::Relaxed) < revision);
    }
}

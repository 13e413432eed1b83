//! Compacts the history concurrently with the watchers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::connection::Connection;
use crate::history::Outcome;
use crate::model::Op;
use crate::world::World;

/// The maximum number of revisions that a compaction retains below the latest one.
const MAX_RETAINED_REVISIONS: i64 = 400;

/// Compacts at random intervals until the run ends. It never passes the most advanced recorder, so that the recorders
/// together hold the complete history, which the checker needs.
pub(crate) async fn compactor(world: Arc<World>, mut rng: ChaCha8Rng) {
    let mut process = world.new_process();
    while !world.is_stopped() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(100..2_000))).await;
        let recorded = world.recorders.iter();
        let recorded = recorded.map(|synced_revision| synced_revision.load(Ordering::Relaxed));
        let newest = recorded.max().unwrap_or(0);
        let retained = if rng.random() {
            0
        } else {
            rng.random_range(0..MAX_RETAINED_REVISIONS)
        };
        let revision = newest - retained;
        if revision <= world.compacted() {
            continue;
        }
        let members = world.members();
        let node = members[rng.random_range(0..members.len())];
        let _guard = world.compaction.lock().await;
        world.compacting(revision);
        let mut connection = Connection::new(world.endpoints[node].clone(), world.timeout);
        let op = Op::Compact { revision };
        let operation = world.invoke(&mut connection, process, node, op).await;
        if operation.outcome == Outcome::Indeterminate {
            process = world.new_process();
        }
    }
}

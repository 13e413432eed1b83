//! The periodic work of a node's parts. One task does it all, so that an idle node wakes up rarely.

use std::time::Duration;

use super::Store;
use crate::leadership::Transfer;
use crate::membership;
use crate::runtime::Phase;
use crate::snapshot::LogRetention;

/// How often request deadlines and the log size are checked.
pub(super) const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Peer progress is saved once in this many ticks.
const SAVE_PROGRESS_TICKS: u32 = 5;

/// Runs until the node shuts down.
pub(super) async fn run(
    node: Store,
    mut transfer: Transfer,
    mut members: membership::Watcher,
    mut retention: LogRetention,
) {
    let node = &node.inner;
    let (runtime, queues) = (&node.runtime, &node.queues);
    for tick in (1..=SAVE_PROGRESS_TICKS).cycle() {
        runtime.sleep(TICK_INTERVAL).await;
        // A stopping member loses contact with its peers, which should not cause a warning.
        if runtime.supervisor.has_reached(Phase::ShuttingDown) {
            return;
        }
        let now = runtime.now();
        node.leadership.check(&node.raft);
        queues.proposals.tick();
        queues.reads.expire(now);
        transfer.check_disk(node.write_gate.is_disk_full(), &node.peers);
        members.check();
        node.peers.update();
        if tick == SAVE_PROGRESS_TICKS {
            queues.peer_progress.schedule_save();
        }
        node.reader.expire_pages(now);
        // Writes report a failed sync through their callbacks, but syncs that the WAL starts itself have none.
        if let Some(error) = queues.wal.failure() {
            return runtime.supervisor.log_failed(&error);
        }
        retention.check(node.leadership.leader(), now).await;
    }
}

//! Leadership transfer.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Core, RaftOf};
use crate::types::TransferLeaderError;

/// How long a leader waits for the transferee to be elected.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the eligible voter with the highest match index.
pub(super) fn best_transferee<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    is_eligible: impl Fn(u64) -> bool,
) -> Option<u64> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let replicated = metrics.replication.iter().flatten();
    replicated
        .filter(|(id, _)| **id != core.member_id && voters.contains(id) && is_eligible(**id))
        .max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index))
        .map(|(&id, _)| id)
}

/// Transfers leadership to another member, if this member is the leader.
pub(super) async fn transfer_before_stop<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core) {
    let members = core.reader.view().members.clone();
    let to = best_transferee::<R>(raft, core, |id| !members.is_removed(id));
    let Some(to) = to.filter(|_| core.is_leader()) else {
        return;
    };
    tracing::info!(
        to = format!("{to:x}"),
        "transferring leadership to another member before stopping"
    );
    // If the transfer fails, the others hold an election once this member has stopped.
    let _ = transfer::<R>(raft, core, to).await;
}

/// Transfers leadership to `to`, and waits until it is the leader.
pub(super) async fn transfer<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    to: u64,
) -> Result<(), TransferLeaderError> {
    if raft.trigger().transfer_leader(to).await.is_err() {
        return Err(TransferLeaderError::NotLeader);
    }
    let until = core.clock.now() + TRANSFER_TIMEOUT;
    while core.leader() != Some(to) {
        if core.clock.now() >= until {
            return Err(TransferLeaderError::Timeout);
        }
        R::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

//! Hands leadership to another member.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Core, RaftOf};
use crate::types::MoveError;

/// How long a leader that stops waits for another to take over.
const HAND_OVER: Duration = Duration::from_secs(2);

/// The voter that has most of this leader's log, among those that `is_wanted` accepts.
pub(super) fn successor<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    is_wanted: impl Fn(u64) -> bool,
) -> Option<u64> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let replicated = metrics.replication.iter().flatten();
    replicated
        .filter(|(id, _)| **id != core.member_id && voters.contains(id) && is_wanted(**id))
        .max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index))
        .map(|(&id, _)| id)
}

/// Hands leadership to another member, if this one leads.
pub(super) async fn hand_over<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core) {
    let members = core.reader.view().members.clone();
    let to = successor::<R>(raft, core, |id| !members.is_removed(id));
    let Some(to) = to.filter(|_| core.is_leader()) else {
        return;
    };
    tracing::info!(
        to = format!("{to:x}"),
        "handing leadership to another member before stopping"
    );
    // If it does not succeed, the others elect somebody once this one is silent.
    let _ = transfer::<R>(raft, core, to).await;
}

/// Hands leadership to `to`, and waits until it leads.
pub(super) async fn transfer<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    to: u64,
) -> Result<(), MoveError> {
    if raft.trigger().transfer_leader(to).await.is_err() {
        return Err(MoveError::NotLeader);
    }
    let until = core.clock.now() + HAND_OVER;
    while core.leader() != Some(to) {
        if core.clock.now() >= until {
            return Err(MoveError::TooSlow);
        }
        R::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}

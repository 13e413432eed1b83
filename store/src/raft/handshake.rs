//! Repeats the handshake with every peer once a second, so that a member that has lost data finds out quickly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::connectivity::Round;
use super::{Core, RaftOf, feature_level};
use crate::transport::Transport;
use crate::transport::handshake::Handshaker;

/// How often to poll whether a handshake is due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of polls between handshakes. A reported divergence triggers one at the next poll.
const POLLS_PER_HANDSHAKE: u32 = 10;

/// The timeout for each step of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs handshake rounds until the node stops.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    handshaker: Arc<Handshaker>,
) {
    let mut polls = 0;
    while !core.is_stopping() {
        R::sleep(POLL_INTERVAL).await;
        polls += 1;
        if polls < POLLS_PER_HANDSHAKE && !core.take_divergence() {
            continue;
        }
        polls = 0;
        let others: Vec<u64> = {
            let receiver = raft.metrics();
            let metrics = receiver.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            nodes
                .map(|(id, _)| *id)
                .filter(|id| *id != core.member_id)
                .collect()
        };
        let handshakes = others
            .iter()
            .map(|&to| handshake::<R>(&core, &*transport, &handshaker, to));
        // An unreachable member gets a handshake when its connection is reestablished.
        let reports = others.iter().zip(join_all(handshakes).await);
        let responses = reports
            .filter_map(|(&to, report)| Some((to, report?)))
            .collect();
        core.connectivity
            .update(&round::<R>(&raft, &core, responses));
        feature_level::raise::<R>(&raft, &core, handshaker.peer_progress());
    }
}

fn round<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core, responses: BTreeMap<u64, u64>) -> Round {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let committed = metrics.local_committed.as_ref().map_or(0, |id| id.index);
    Round {
        local_id: core.member_id,
        term: metrics.current_term,
        leader: core.leader(),
        voters: metrics.membership_config.voter_ids().collect(),
        responses,
        uncommitted_after: (metrics.last_log_index > Some(committed)).then_some(committed),
    }
}

/// Performs one handshake. Returns the leader that the peer reports as unreachable or 0, or `None` if the peer does not
/// respond.
async fn handshake<R: AsyncRuntime>(
    core: &Core,
    transport: &dyn Transport,
    handshaker: &Handshaker,
    to: u64,
) -> Option<u64> {
    let pending = handshaker.begin(to).ok()?;
    let response = R::timeout(
        HANDSHAKE_TIMEOUT,
        transport.control(to).hello(pending.request()),
    )
    .await;
    let response = response.ok().and_then(Result::ok);
    // Record this before `finish` writes to disk, which is slow exactly when leadership should be transferred.
    core.set_peer_healthy(
        to,
        response
            .as_ref()
            .is_some_and(|response| !response.disk_unhealthy),
    );
    let response = response?;
    let report = response.unreachable_leader;
    // `finish` acts on a rejection itself, and the link logs it when it connects.
    let _ = R::timeout(HANDSHAKE_TIMEOUT, handshaker.finish(pending, response)).await;
    Some(report)
}

//! The leader's view of its peers: which ones respond, and how far their logs match. Followers request it from the
//! leader.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_proto::peer::HealthRequest;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant as _, ServerState};
use parking_lot::Mutex;

use super::{Core, RaftOf, wire};
use crate::transport::{PeerError, Transport};
use crate::types::{LeaderView, NodeError, PeerStatus};

/// The timeout for the `Health` RPC.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// For each peer, the time since which it has been acknowledging this leader's heartbeats.
#[derive(Default)]
pub(crate) struct PeerConnections(Mutex<BTreeMap<u64, Duration>>);

/// Records which peers respond. A peer that is silent for longer than `leader_timeout` counts as disconnected.
///
/// As in etcd, a connection's age is that of the transport connection, because the first heartbeat may be acknowledged
/// long after a member starts serving.
pub(super) fn update_connections<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
    leader_timeout: Duration,
) {
    let now = core.clock.now();
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let mut connections = core.connections.0.lock();
    let heartbeats = metrics.heartbeat.as_ref();
    connections.retain(|id, _| heartbeats.is_some_and(|all| all.contains_key(id)));
    for (&id, acked_at) in heartbeats.into_iter().flatten() {
        if acked_at.is_some_and(|at| at.elapsed() < leader_timeout) {
            connections
                .entry(id)
                .or_insert_with(|| now.saturating_sub(transport.connected_for(id)));
        } else {
            connections.remove(&id);
        }
    }
}

/// Returns this member's view of its peers, if it is the leader.
pub(super) fn local_view<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core) -> Option<LeaderView> {
    let now = core.clock.now();
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    if metrics.state != ServerState::Leader {
        return None;
    }
    let connections = core.connections.0.lock();
    let matched = |id: &u64| {
        let replicated = metrics.replication.as_ref()?.get(id)?;
        Some(replicated.as_ref()?.index)
    };
    // Use the member table, because the Raft configuration lags behind it and lacks newly added members.
    let members = core.reader.view().members.clone();
    let others = members.iter().map(|member| member.id);
    let peers = others
        .filter(|id| *id != core.member_id)
        .map(|id| PeerStatus {
            id,
            is_connected: connections.contains_key(&id),
            connected_for: connections
                .get(&id)
                .map_or(Duration::ZERO, |&since| now.saturating_sub(since)),
            matched_index: matched(&id).unwrap_or(0),
        });
    Some(LeaderView {
        leader: core.member_id,
        last_index: metrics.last_log_index.unwrap_or(0),
        peers: peers.collect(),
    })
}

/// Fetches the view of the leader, which may be this member. Has no side effects.
pub(super) async fn fetch<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
) -> Result<LeaderView, NodeError> {
    let leader = core.leader().ok_or(NodeError::NoLeader)?;
    if leader == core.member_id {
        return local_view::<R>(raft, core).ok_or(NodeError::NoLeader);
    }
    let rpc = transport.control(leader).health(HealthRequest {});
    match R::timeout(RPC_TIMEOUT, rpc).await {
        Ok(Ok(response)) => Ok(wire::leader_view(leader, &response)),
        Ok(Err(PeerError::NotConnected(_))) => Err(NodeError::NoLeader),
        Ok(Err(_)) => Err(NodeError::LeaderChanged),
        Err(_) => Err(NodeError::Timeout),
    }
}

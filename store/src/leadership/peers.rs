//! The leader's view of its peers: which ones respond, and how far their logs match. Followers request it from the
//! leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::peer::{HealthRequest, HealthResponse, health_response};
use holdfast_state::Reader;
use parking_lot::Mutex;

use super::Leadership;
use crate::raft::Raft;
use crate::transport::Transport;
use crate::types::{LeaderView, NodeError, PeerStatus};

/// The timeout for the `Health` RPC.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// The health of the other members.
pub(crate) struct Peers {
    leadership: Arc<Leadership>,
    raft: Raft,
    reader: Reader,
    transport: Arc<dyn Transport>,
    /// For each peer, the time since which it has been acknowledging this leader's heartbeats.
    connected_since: Mutex<BTreeMap<u64, Duration>>,
    /// The peers that responded to their last handshake, and reported a healthy disk.
    healthy: Mutex<BTreeSet<u64>>,
}

impl Peers {
    pub(crate) fn new(
        leadership: Arc<Leadership>,
        raft: Raft,
        reader: Reader,
        transport: Arc<dyn Transport>,
    ) -> Self {
        Self {
            leadership,
            raft,
            reader,
            transport,
            connected_since: Mutex::default(),
            healthy: Mutex::default(),
        }
    }

    /// Records the result of a handshake: whether the peer responded and reported a healthy disk.
    pub(crate) fn set_healthy(&self, id: u64, is_healthy: bool) {
        let mut healthy = self.healthy.lock();
        match is_healthy {
            true => healthy.insert(id),
            false => healthy.remove(&id),
        };
    }

    pub(super) fn is_healthy(&self, id: u64) -> bool {
        self.healthy.lock().contains(&id)
    }

    /// Records which peers respond. Called periodically.
    ///
    /// As in etcd, a connection's age is that of the transport connection, because the first heartbeat may be
    /// acknowledged long after a member starts serving.
    pub(crate) fn update(&self) {
        let now = self.leadership.runtime.now();
        let mut responsive = self.raft.followers();
        responsive.retain(|_, follower| {
            follower
                .ack_age
                .is_some_and(|age| age < self.leadership.timeout)
        });
        let mut connected_since = self.connected_since.lock();
        connected_since.retain(|id, _| responsive.contains_key(id));
        for id in responsive.into_keys() {
            connected_since
                .entry(id)
                .or_insert_with(|| now.saturating_sub(self.transport.connected_for(id)));
        }
    }

    /// Returns this member's view of its peers, if it is the leader.
    pub(crate) fn report(&self) -> Option<HealthResponse> {
        let (now, followers, status) = (
            self.leadership.runtime.now(),
            self.raft.followers(),
            self.raft.status(),
        );
        let connected_since = self.connected_since.lock();
        // Use the member table, because the Raft configuration lags behind it and lacks newly added members.
        let view = self.reader.view();
        let others = view
            .members
            .iter()
            .map(|member| member.id)
            .filter(|id| *id != self.leadership.member_id);
        let peers = others.map(|id| {
            let connected_for = connected_since
                .get(&id)
                .map(|&since| now.saturating_sub(since));
            health_response::PeerStatus {
                id,
                is_connected: connected_for.is_some(),
                connected_for_ms: connected_for
                    .unwrap_or_default()
                    .as_millis()
                    .try_into()
                    .unwrap_or(u64::MAX),
                matched_index: followers
                    .get(&id)
                    .and_then(|follower| follower.matched)
                    .unwrap_or(0),
            }
        });
        status.is_leader.then(|| HealthResponse {
            last_index: status.last_index,
            peers: peers.collect(),
        })
    }

    /// Fetches the view of the leader, which may be this member. Has no side effects.
    pub(crate) async fn leader_view(&self) -> Result<LeaderView, NodeError> {
        let leader = self.leadership.leader().ok_or(NodeError::NoLeader)?;
        let report = if leader == self.leadership.member_id {
            self.report().ok_or(NodeError::NoLeader)?
        } else {
            let rpc = self.transport.control(leader).health(HealthRequest {});
            self.leadership.call(RPC_TIMEOUT, rpc).await?
        };
        let peers = report.peers.iter().map(|peer| PeerStatus {
            id: peer.id,
            is_connected: peer.is_connected,
            connected_for: Duration::from_millis(peer.connected_for_ms),
            matched_index: peer.matched_index,
        });
        Ok(LeaderView {
            leader,
            last_index: report.last_index,
            peers: peers.collect(),
        })
    }
}

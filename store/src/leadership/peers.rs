//! The leader's view of its peers: which ones respond, and how far their logs match. Followers request it from the
//! leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::peer::{HealthRequest, HealthResponse, health_response};
use holdfast_state::Reader;
use parking_lot::Mutex;

use super::Leadership;
use crate::raft::Raft;
use crate::transport::{PeerError, Transport};
use crate::types::{LeaderView, NodeError, PeerStatus};

/// The health of the other members.
pub(crate) struct Peers {
    leadership: Arc<Leadership>,
    raft: Raft,
    reader: Reader,
    transport: Arc<dyn Transport>,
    /// For each peer, the time since which it has been acknowledging this leader's heartbeats.
    connected_since: Mutex<BTreeMap<u64, Duration>>,
    /// The peers that responded to their last handshake, and whether each reported a healthy disk.
    healthy: Mutex<BTreeMap<u64, bool>>,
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

    /// Records the result of a handshake: whether the peer reported a healthy disk, if it responded.
    pub(crate) fn set_healthy(&self, id: u64, is_healthy: Option<bool>) {
        let mut healthy = self.healthy.lock();
        match is_healthy {
            Some(is_healthy) => healthy.insert(id, is_healthy),
            None => healthy.remove(&id),
        };
    }

    pub(super) fn is_healthy(&self, id: u64) -> bool {
        self.healthy.lock().get(&id) == Some(&true)
    }

    /// Returns the other voters that did not respond to their last handshake.
    pub(crate) fn missing(&self) -> Vec<u64> {
        let (voters, healthy) = (self.raft.config().voters, self.healthy.lock());
        voters
            .into_iter()
            .filter(|id| *id != self.leadership.member_id && !healthy.contains_key(id))
            .collect()
    }

    /// Records which peers respond. Called periodically.
    ///
    /// As in etcd, a connection's age is that of the transport connection, because the first heartbeat may be
    /// acknowledged long after a member starts serving.
    pub(crate) fn update(&self) {
        let (now, timeout) = (self.leadership.runtime.now(), self.leadership.timeout());
        let mut responsive = self.raft.followers();
        responsive.retain(|_, follower| follower.ack_age.is_some_and(|age| age < timeout));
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
        let fetch = async |leader| match leader == self.leadership.member_id {
            true => Ok((leader, self.report().ok_or(NodeError::NoLeader)?)),
            false => Ok((
                leader,
                self.transport
                    .control(leader)
                    .health(HealthRequest {})
                    .await
                    .map_err(PeerError::into_retry)?,
            )),
        };
        let (leader, report) = self
            .leadership
            .call(self.leadership.timeout(), fetch)
            .await?;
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

//! Repeats the handshake with every peer once a second, so that a member that has lost data finds out quickly.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Divergence;
use crate::leadership::{Connectivity, Leadership, Peers, Round};
use crate::proposal::FeatureLevels;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::transport::Transport;
use crate::transport::handshake::Handshaker;

/// How often to poll whether a handshake is due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of polls between handshakes. A reported divergence triggers one at the next poll.
const POLLS_PER_HANDSHAKE: u32 = 10;

/// The timeout for each step of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Performs the handshakes, and passes on what else the peers report in them.
pub(crate) struct Handshakes {
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) divergence: Arc<Divergence>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) connectivity: Arc<Connectivity>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) feature_levels: Arc<FeatureLevels>,
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) runtime: Runtime,
}

impl Handshakes {
    /// Runs rounds until the node stops.
    pub(crate) async fn run(self) {
        let mut polls = 0;
        while !self.runtime.has_stopped() {
            self.runtime.sleep(POLL_INTERVAL).await;
            polls += 1;
            if polls >= POLLS_PER_HANDSHAKE || self.divergence.take_report() {
                polls = 0;
                self.round().await;
            }
        }
    }

    async fn round(&self) {
        let local_id = self.leadership.member_id;
        let others = self
            .raft
            .config()
            .members
            .into_iter()
            .filter(|id| *id != local_id);
        // An unreachable member gets a handshake when its connection is reestablished.
        let responses = join_all(others.map(|to| self.handshake(to))).await;
        let status = self.raft.status();
        self.connectivity.update(&Round {
            local_id,
            term: status.term,
            leader: self.leadership.leader(),
            voters: self.raft.config().voters,
            responses: responses.into_iter().flatten().collect(),
            uncommitted_after: (status.last_index > status.committed_index)
                .then_some(status.committed_index),
        });
        if self.leadership.is_leader() {
            self.feature_levels.raise();
        }
    }

    /// Performs one handshake. If the peer responds, returns it with the leader that it reports as unreachable, or 0.
    async fn handshake(&self, to: u64) -> Option<(u64, u64)> {
        let pending = self.handshaker.begin(to).ok()?;
        let rpc = self.transport.control(to).hello(pending.request());
        let response = self
            .runtime
            .timeout(HANDSHAKE_TIMEOUT, rpc)
            .await
            .and_then(Result::ok);
        // Record this before `finish` writes to disk, which is slow exactly when leadership should be transferred.
        self.peers.set_healthy(
            to,
            response
                .as_ref()
                .is_some_and(|response| !response.disk_unhealthy),
        );
        let response = response?;
        let report = response.unreachable_leader;
        // `finish` acts on a rejection itself, and the link logs it when it connects.
        let _ = self
            .runtime
            .timeout(HANDSHAKE_TIMEOUT, self.handshaker.finish(pending, response))
            .await;
        Some((to, report))
    }
}

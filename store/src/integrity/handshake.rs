//! Repeats the handshake with every peer once a second, so that a member that has lost data finds out quickly.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Divergence;
use crate::leadership::{Leadership, Peers};
use crate::proposal::FeatureLevels;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::transport::Transport;
use crate::transport::handshake::Handshaker;

/// How often to poll whether a handshake is due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of polls between handshakes. A reported divergence triggers one at the next poll.
const POLLS_PER_HANDSHAKE: u32 = 10;

/// How long a round waits for the disk.
const SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Performs the handshakes, and passes on what else the peers report in them.
pub(crate) struct Handshakes {
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) divergence: Arc<Divergence>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) feature_levels: Arc<FeatureLevels>,
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) runtime: Runtime,
}

impl Handshakes {
    /// Runs rounds until the node stops.
    pub(crate) async fn run(self) {
        // The first round learns the feature levels of the peers, so it does not wait.
        let mut polls = POLLS_PER_HANDSHAKE;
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
        join_all(others.map(|to| self.handshake(to))).await;
        if self.leadership.is_leader() {
            self.feature_levels.raise();
        }
    }

    async fn handshake(&self, to: u64) -> Option<()> {
        let pending = self.handshaker.begin(to).ok()?;
        let rpc = self
            .leadership
            .timed(&*self.transport, to, |link| link.hello(pending.request()));
        let response = self
            .runtime
            .timeout(self.leadership.timeout(), rpc)
            .await
            .and_then(Result::ok);
        self.peers.set_healthy(
            to,
            response.as_ref().map(|response| !response.disk_unhealthy),
        );
        // `finish` acts on a rejection itself, and the link logs it when it connects.
        let finish = self.handshaker.finish(pending, response?);
        self.runtime.timeout(SAVE_TIMEOUT, finish).await?.ok()
    }
}

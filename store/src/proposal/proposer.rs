//! Batches all queued commands into one Raft entry, so that the cost of consensus is paid once per batch.
//!
//! Entries are pipelined, and there is no timer: a command never waits for the round trip of an earlier one. Batches
//! grow only when the disk or the CPU is the limit. The commands that arrive while the leader syncs an entry, or while
//! the proposer waits for the CPU, form the next batch.
//!
//! On the leader, commands forwarded by other members join the batch. A follower forwards its batch to the leader
//! exactly once, and never retries it. Responses come from this member's own apply worker.

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::Batch;
use holdfast_proto::peer::forward_response::Outcome;
use prost::Message as _;

use super::state::{Attempt, Route};
use super::{FeatureLevels, Forwarder, Proposals};
use crate::leadership::Leadership;
use crate::raft::{EntryObserver, Raft};
use crate::runtime::Runtime;

/// How often to check whether a leader has been elected.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The task that starts the attempts.
pub(crate) struct Proposer {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) raft: Raft,
    pub(crate) feature_levels: Arc<FeatureLevels>,
    pub(crate) forwarder: Forwarder,
    pub(crate) runtime: Runtime,
}

impl Proposer {
    /// Proposes batches until the node stops.
    pub(crate) async fn run(mut self) {
        let mut route = Route::Local;
        while self
            .proposals
            .state
            .next(|state| state.is_ready().then_some(()))
            .await
            .is_some()
        {
            // Once a batch has timed out waiting for a leader, the following ones fail fast.
            let timeout = match route {
                Route::NoLeader => LEADER_POLL_INTERVAL,
                _ => self.leadership.timeout,
            };
            route = self.route(timeout).await;
            let now = self.runtime.now();
            let Some(attempt) = self.proposals.update(|state| state.start(route, now)) else {
                continue;
            };
            if let Route::Forward(leader) = route {
                self.forwarder.send(leader, attempt);
            } else if let Err(error) = self.append(attempt).await {
                return self
                    .runtime
                    .supervisor
                    .fail(format!("raft stopped: {error}"));
            }
        }
    }

    /// Returns the destination of the next attempt. If there is no leader, waits up to `timeout` for one.
    async fn route(&self, timeout: Duration) -> Route {
        let until = self.runtime.now() + timeout;
        loop {
            match self.leadership.leader() {
                Some(leader) if leader == self.leadership.member_id => return Route::Local,
                Some(leader) => return Route::Forward(leader),
                None if self.runtime.now() >= until => return Route::NoLeader,
                None => self.runtime.sleep(LEADER_POLL_INTERVAL).await,
            }
        }
    }

    async fn append(&self, attempt: Attempt) -> Result<(), String> {
        let mut encoded = Batch {
            format: holdfast_state::BATCH_FORMAT,
            feature_level: self.feature_levels.next(),
            leader_time_ms: self.runtime.clock.wall_ms(),
            commands: attempt.commands,
        }
        .encode_to_vec();
        // In protobuf, appending one message to another joins their repeated fields.
        for forwarded in attempt.forwarded {
            encoded.extend_from_slice(&forwarded);
        }
        let observer = Appended {
            proposals: self.proposals.clone(),
            id: attempt.id,
        };
        self.raft.propose(encoded.into(), Box::new(observer)).await
    }
}

/// An attempt that was passed to Raft.
struct Appended {
    proposals: Arc<Proposals>,
    id: u64,
}

impl EntryObserver for Appended {
    fn resolve(&mut self, outcome: Outcome) {
        let now = self.proposals.clock.now();
        self.proposals
            .update(|state| state.resolve(self.id, None, outcome, now));
    }
}

impl Drop for Appended {
    fn drop(&mut self) {
        self.proposals.update(|state| state.released(self.id));
    }
}

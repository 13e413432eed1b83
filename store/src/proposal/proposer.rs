//! Batches all queued commands into one Raft entry, so that the cost of consensus is paid once per batch.
//!
//! Entries are pipelined, and there is no timer: a command never waits for the round trip of an earlier one. Batches
//! grow only when the disk or the CPU is the limit. The commands that arrive while the leader syncs an entry, or while
//! the proposer waits for the CPU, form the next batch.
//!
//! On the leader, commands forwarded by other members join the batch. A follower forwards its batch to the leader.
//! Responses come from this member's own apply worker.

use std::sync::Arc;

use holdfast_proto::command::Batch;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::types::feature_level::ORDERED_FORWARDING;
use prost::Message as _;

use super::state::Attempt;
use super::{FeatureLevels, Forwarder, Proposals};
use crate::raft::{EntryObserver, Raft};
use crate::runtime::Runtime;

/// The task that starts the attempts.
pub(crate) struct Proposer {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) raft: Raft,
    pub(crate) feature_levels: Arc<FeatureLevels>,
    pub(crate) forwarder: Forwarder,
    pub(crate) runtime: Runtime,
}

impl Proposer {
    /// Proposes batches until the node stops.
    pub(crate) async fn run(mut self) {
        while self
            .proposals
            .state
            .next(|state| state.is_ready().then_some(()))
            .await
            .is_some()
        {
            let is_ordered = self.proposals.reader.view().feature_level >= ORDERED_FORWARDING;
            let now = self.runtime.now();
            let attempt = self.proposals.update(|state| {
                state.set_route(self.proposals.leadership.route());
                state.start(is_ordered, now)
            });
            let Some(attempt) = attempt else { continue };
            if let Some((leader, stream)) = attempt.stream {
                self.forwarder.send(leader, stream, &attempt);
            } else if let Err(error) = self.append(attempt).await {
                return self
                    .runtime
                    .supervisor
                    .fail(format!("raft stopped: {error}"));
            }
        }
    }

    async fn append(&self, attempt: Attempt) -> Result<(), String> {
        let mut encoded = Batch {
            format: holdfast_state::BATCH_FORMAT,
            feature_level: self.feature_levels.next(),
            leader_time_ms: self.runtime.clock.wall_ms(),
            commands: Vec::new(),
        }
        .encode_to_vec();
        // In protobuf, appending one message to another joins their repeated fields.
        encoded.reserve(
            attempt.commands.encoded_len()
                + attempt
                    .forwarded
                    .iter()
                    .map(|batch| batch.len())
                    .sum::<usize>(),
        );
        attempt.commands.encode_raw(&mut encoded);
        for forwarded in attempt.forwarded {
            encoded.extend_from_slice(&forwarded);
        }
        let observer = Appended {
            proposals: self.proposals.clone(),
            id: attempt.id,
        };
        self.raft
            .propose(attempt.term, encoded.into(), Box::new(observer))
            .await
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

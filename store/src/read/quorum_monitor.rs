//! Detects that a member is *cut off*: for longer than an election takes, it has been unable to follow the cluster.
//!
//! Knowing a leader is not enough. A leader without a quorum still sends heartbeats to the followers on its side of a
//! partition, and a follower with a stalled disk still receives them. So the monitor probes with read barriers.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::{Reader, mutant};
use tokio::sync::watch;

use super::ReadQueue;
use crate::apply::Applied;
use crate::runtime::Runtime;
use crate::types::NodeError;

/// A member is cut off once its probes have failed for this many election timeouts.
const MAX_ELECTION_TIMEOUTS: u32 = 4;

/// Probes whether this member can follow the cluster.
pub(crate) struct QuorumMonitor {
    pub(crate) member_id: u64,
    pub(crate) reads: Arc<ReadQueue>,
    pub(crate) applied: Arc<Applied>,
    pub(crate) reader: Reader,
    pub(crate) runtime: Runtime,
    /// Receives the result.
    pub(crate) is_cut_off: watch::Sender<bool>,
}

impl QuorumMonitor {
    /// Probes until the node stops.
    pub(crate) async fn run(self, election_timeout: Duration, request_timeout: Duration) {
        let mut failing_since = None;
        loop {
            self.runtime
                .sleep(election_timeout / if failing_since.is_some() { 50 } else { 1 })
                .await;
            let began = self.runtime.now();
            let applied_index = self.applied.index();
            // The voters may include a removed member, and the table one whose promotion is not applied yet.
            let mut members = self.applied.voters();
            members.extend(self.reader.view().members.iter().map(|member| member.id));
            let is_alone = members.into_iter().eq([self.member_id]);
            let probe = match is_alone {
                true => Ok(()),
                false => {
                    self.reads
                        .barrier(self.runtime.now(), request_timeout)
                        .await
                }
            };
            failing_since = match probe {
                // A member that applies entries is slow, but its watches make progress.
                Err(NodeError::Timeout) if self.applied.index() > applied_index => None,
                Err(NodeError::NoLeader | NodeError::LeaderChanged | NodeError::Timeout) => {
                    failing_since.or(Some(began))
                }
                Err(NodeError::TooManyRequests) => continue,
                Err(_) => return,
                Ok(()) => None,
            };
            let is_overdue =
                |since| self.runtime.now() >= since + election_timeout * MAX_ELECTION_TIMEOUTS;
            let is_cut_off = failing_since
                .is_some_and(|since| *self.is_cut_off.borrow() || is_overdue(since))
                && !mutant::is_enabled("cut-off-unnoticed");
            if is_cut_off == *self.is_cut_off.borrow() {
                continue;
            }
            self.is_cut_off.send_replace(is_cut_off);
            if is_cut_off {
                tracing::warn!(
                    "this member has no quorum or cannot apply its log: ending Kubernetes watches and the etcd streams that \
                 require a leader; check its network and its disk"
                );
            } else {
                tracing::info!("this member follows the cluster again, and accepts all watches");
            }
        }
    }
}

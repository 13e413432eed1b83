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

/// A member is cut off after this many consecutive failures. Each probe waits two election timeouts for a quorum.
const MAX_FAILED_PROBES: u32 = 2;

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
        let mut failures: u32 = 0;
        loop {
            if failures == 0 {
                self.runtime.sleep(election_timeout).await;
            }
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
            failures = match probe {
                // A member that applies entries is slow, but its watches make progress.
                Err(NodeError::Timeout) if self.applied.index() > applied_index => 0,
                Err(NodeError::NoLeader | NodeError::LeaderChanged | NodeError::Timeout) => {
                    failures.saturating_add(1)
                }
                Err(NodeError::TooManyRequests) => {
                    self.runtime.sleep(election_timeout).await;
                    failures
                }
                Err(_) => return,
                Ok(()) => 0,
            };
            let is_cut_off =
                failures >= MAX_FAILED_PROBES && !mutant::is_enabled("cut-off-unnoticed");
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

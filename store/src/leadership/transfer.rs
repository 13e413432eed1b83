//! Leadership transfer: on request, before a stop, and away from an unhealthy disk.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::Reader;

use super::{Leadership, Peers};
use crate::raft::{Raft, Trigger};
use crate::types::TransferLeaderError;

/// How long a leader waits for the transferee to be elected.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a leader's disk must be full or slow before it transfers leadership.
const UNHEALTHY_DISK_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The interval between attempts to transfer leadership.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Transfers leadership.
#[derive(Clone)]
pub(crate) struct Transfer {
    leadership: Arc<Leadership>,
    raft: Raft,
    reader: Reader,
    /// When to transfer because of this member's disk.
    due_at: Option<Duration>,
}

impl Transfer {
    pub(crate) fn new(leadership: Arc<Leadership>, raft: Raft, reader: Reader) -> Self {
        Self {
            leadership,
            raft,
            reader,
            due_at: None,
        }
    }

    /// Returns the eligible voter with the highest match index.
    pub(crate) fn best_transferee(&self, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
        let voters = self.raft.config().voters;
        let followers = self.raft.followers().into_iter();
        followers
            .filter(|(id, _)| {
                *id != self.leadership.member_id && voters.contains(id) && is_eligible(*id)
            })
            .max_by_key(|(_, follower)| follower.matched)
            .map(|(id, _)| id)
    }

    /// Transfers leadership to a voter, and waits until it is the leader.
    pub(crate) async fn to(&self, to: u64) -> Result<(), TransferLeaderError> {
        let (leadership, runtime) = (&self.leadership, &self.leadership.runtime);
        if !leadership.is_leader() {
            return Err(TransferLeaderError::NotLeader);
        }
        if to == leadership.member_id {
            return Ok(());
        }
        if !self.raft.config().voters.contains(&to) {
            return Err(TransferLeaderError::BadTransferee);
        }
        self.raft.trigger(Trigger::TransferLeader(to)).await;
        let until = runtime.now() + TRANSFER_TIMEOUT;
        while leadership.leader() != Some(to) {
            if runtime.now() >= until {
                return Err(TransferLeaderError::Timeout);
            }
            runtime.sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// Transfers leadership to another member, if this member is the leader.
    pub(crate) async fn before_stop(&self) {
        let members = self.reader.view().members.clone();
        let to = self.best_transferee(|id| !members.is_removed(id));
        let Some(to) = to.filter(|_| self.leadership.is_leader()) else {
            return;
        };
        tracing::info!(
            to = format!("{to:x}"),
            "transferring leadership to another member before stopping"
        );
        // If the transfer fails, the others hold an election once this member has stopped.
        let _ = self.to(to).await;
    }

    /// Transfers leadership if this member's disk has a lasting problem, and another member's is healthy. Called
    /// periodically.
    pub(crate) fn check_disk(&mut self, problem: Option<&'static str>, peers: &Peers) {
        let Some(reason) = problem.filter(|_| self.leadership.is_leader()) else {
            self.due_at = None;
            return;
        };
        let now = self.leadership.runtime.now();
        if now < *self.due_at.get_or_insert(now + UNHEALTHY_DISK_GRACE_PERIOD) {
            return;
        }
        let Some(to) = self.best_transferee(|id| peers.is_healthy(id)) else {
            return;
        };
        self.due_at = Some(now + TRANSFER_RETRY_INTERVAL);
        tracing::warn!(
            to = format!("{to:x}"),
            reason,
            "transferring leadership to another member"
        );
        let transfer = self.clone();
        self.leadership.runtime.spawn(async move {
            if let Err(error) = transfer.to(to).await {
                tracing::warn!(?error, "failed to transfer leadership; will retry");
            }
        });
    }
}

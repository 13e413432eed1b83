//! Leadership transfer: on request, before a stop, and away from a full or lagging disk.
//!
//! The leader stops proposing, waits until the transferee has its whole log, and tells it to campaign. It writes nothing
//! itself. If no new term begins, it resumes.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::peer::{LogId, TermRequest, TransferLeaderRequest, Vote};
use holdfast_state::Reader;
use holdfast_state::wal::Wal;

use super::{Leadership, Peers};
use crate::raft::Raft;
use crate::transport::Transport;
use crate::types::TransferLeaderError;

/// How often the transferee's progress is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How long a leader's disk must be full before it transfers leadership.
const FULL_DISK_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The delay between transfers because of the disk doubles up to this, and starts anew after twice as long.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Transfers leadership.
#[derive(Clone)]
pub(crate) struct Transfer {
    leadership: Arc<Leadership>,
    raft: Raft,
    reader: Reader,
    wal: Wal,
    transport: Arc<dyn Transport>,
    full_since: Option<Duration>,
    /// The time of the last transfer because of the disk, and the delay after it.
    backoff: Option<(Duration, Duration)>,
}

/// Keeps the leader from proposing.
struct Pause<'a>(&'a Leadership);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.transfers -= 1);
    }
}

impl Transfer {
    pub(crate) fn new(
        leadership: Arc<Leadership>,
        raft: Raft,
        reader: Reader,
        wal: Wal,
        transport: Arc<dyn Transport>,
    ) -> Self {
        Self {
            leadership,
            raft,
            reader,
            wal,
            transport,
            full_since: None,
            backoff: None,
        }
    }

    /// Returns the eligible voters: those with the most entries first, and then those that responded last.
    pub(crate) fn transferees(&self, is_eligible: impl Fn(u64) -> bool) -> Vec<u64> {
        let (voters, members) = (
            self.raft.config().voters,
            self.reader.view().members.clone(),
        );
        let mut followers = Vec::from_iter(self.raft.followers());
        followers.retain(|&(id, _)| {
            id != self.leadership.member_id
                && voters.contains(&id)
                && !members.is_removed(id)
                && is_eligible(id)
        });
        followers.sort_by_key(|(_, follower)| {
            (
                Reverse(follower.matched),
                follower.ack_age.unwrap_or(Duration::MAX),
            )
        });
        followers.into_iter().map(|(id, _)| id).collect()
    }

    /// Transfers leadership to a voter, and waits until it is the leader.
    pub(crate) async fn to(&self, to: u64) -> Result<(), TransferLeaderError> {
        let (leadership, runtime, route) = (
            &self.leadership,
            &self.leadership.runtime,
            self.leadership.route(),
        );
        if route.leader != Some(leadership.member_id) {
            return Err(TransferLeaderError::NotLeader);
        }
        if to == leadership.member_id {
            return Ok(());
        }
        if !self.raft.config().voters.contains(&to) {
            return Err(TransferLeaderError::BadTransferee);
        }
        // Writes do not pause for a member that is down.
        let (link, timeout) = (self.transport.control(to), leadership.timeout());
        let response = runtime
            .timeout(timeout / 2, link.term(TermRequest {}))
            .await;
        response
            .and_then(Result::ok)
            .ok_or(TransferLeaderError::Timeout)?;
        let hand_over = async {
            leadership.change(|state| state.transfers += 1);
            let _pause = Pause(leadership);
            let last = loop {
                runtime.sleep(POLL_INTERVAL).await;
                let (last, matched) = (
                    self.wal.last(),
                    self.raft
                        .followers()
                        .get(&to)
                        .and_then(|follower| follower.matched),
                );
                if matched >= last.map(|id| id.index) {
                    break last;
                }
            };
            let request = TransferLeaderRequest {
                vote: Some(Vote {
                    term: route.term,
                    voted_for: leadership.member_id,
                    committed: true,
                }),
                transferee: to,
                last_log_id: last.map(|id| LogId {
                    term: id.term,
                    index: id.index,
                }),
            };
            if link
                .transfer_leader(request)
                .await
                .is_ok_and(|response| response.rejection_reason.is_empty())
            {
                std::future::pending::<()>().await;
            }
        };
        runtime
            .timeout(timeout / 2, leadership.during(route.term, hand_over))
            .await;
        // Once a new term has begun, its election may take many slow syncs.
        let timeout = if leadership.term() > route.term {
            timeout * 3
        } else {
            timeout / 2
        };
        let successor = || {
            leadership
                .leader()
                .filter(|_| leadership.term() > route.term)
        };
        match runtime.timeout(timeout, leadership.until(successor)).await {
            Some(leader) if leader == to => Ok(()),
            _ => Err(TransferLeaderError::Timeout),
        }
    }

    /// Tries the transferees in turn, as long as this member is the leader.
    pub(crate) async fn to_any(&self, transferees: Vec<u64>, reason: &str) {
        for to in transferees {
            if !self.leadership.is_leader() {
                return;
            }
            tracing::info!(
                to = format!("{to:x}"),
                "transferring leadership to another member {reason}"
            );
            if let Err(error) = self.to(to).await {
                tracing::info!(to = format!("{to:x}"), %error, "the leadership transfer was not confirmed");
            }
        }
    }

    /// Transfers leadership to another member, if this member is the leader. If that fails, the others hold an election
    /// once this member has stopped.
    pub(crate) async fn before_stop(&self) {
        self.to_any(self.transferees(|_| true), "before stopping")
            .await;
    }

    /// Transfers leadership if this member's disk is full or lags, and another member's does not. Called periodically.
    pub(crate) fn check_disk(&mut self, is_full: bool, peers: &Peers) {
        let (leadership, now) = (&self.leadership, self.leadership.runtime.now());
        self.full_since =
            (is_full && leadership.is_leader()).then(|| self.full_since.unwrap_or(now));
        let is_full = self
            .full_since
            .is_some_and(|since| now >= since + FULL_DISK_GRACE_PERIOD);
        let is_lagging = leadership.is_leader() && leadership.is_disk_lagging();
        if !is_full && !is_lagging || self.backoff.is_some_and(|(at, delay)| now < at + delay) {
            return;
        }
        let transferees = self.transferees(|id| is_lagging || peers.is_healthy(id));
        if transferees.is_empty() {
            return;
        }
        let delay = match self.backoff {
            Some((at, delay)) if now < at + 2 * MAX_BACKOFF => (2 * delay).min(MAX_BACKOFF),
            _ => leadership.election_timeout,
        };
        self.backoff = Some((now, delay));
        let reason = if is_lagging {
            "its fsyncs take much longer than those of the other members"
        } else {
            "its disk is full"
        };
        tracing::warn!(reason, "this member should not lead");
        let transfer = self.clone();
        leadership
            .runtime
            .spawn(async move { transfer.to_any(transferees, "because of the disk").await });
    }
}

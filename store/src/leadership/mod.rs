//! Who leads in which term, and whether this member is in contact with a quorum.
//!
//! - `connectivity`: makes a leader step down that its followers can reach only in part.
//! - `peers`: the leader's view of the other members.
//! - `transfer`: hands leadership to another member.

mod connectivity;
mod peers;
mod transfer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

pub(crate) use self::connectivity::{Connectivity, Round};
pub(crate) use self::peers::Peers;
pub(crate) use self::transfer::Transfer;
use crate::raft::Raft;
use crate::runtime::{Phase, Runtime};
use crate::transport::PeerError;
use crate::types::NodeError;

/// How long a request waits for an unknown or unresponsive leader, in election timeouts. This is slightly longer than
/// an election takes.
const LEADER_WAIT_ELECTION_TIMEOUTS: u32 = 2;

/// The current term and leader.
pub(crate) struct Leadership {
    pub(crate) member_id: u64,
    /// How long a request waits for a leader, and how long without contact counts as isolation.
    pub(crate) timeout: Duration,
    runtime: Runtime,
    /// Shared with the code that writes response headers.
    term: Arc<AtomicU64>,
    /// The leader according to the latest vote, or 0 if unknown.
    leader: AtomicU64,
    /// Whether this member is a leader without a quorum, or a follower that has lost contact with its leader.
    is_isolated: AtomicBool,
    /// The time of the last contact with the leader, in milliseconds.
    contact_ms: AtomicU64,
    changed: Notify,
    changes: AtomicU64,
    /// When a leader was last lost, until [`Self::check`] has reported that.
    lost_at: Mutex<Option<Duration>>,
}

/// What a periodic check of the leadership means for the proposals in flight.
#[derive(Default)]
pub(crate) struct Losses {
    /// A leader was lost at this time. What was proposed until then is unlikely to be applied any more.
    pub(crate) leader: Option<Duration>,
    /// This member is the leader, but has had no quorum since this time.
    pub(crate) quorum: Option<Duration>,
}

impl Leadership {
    pub(crate) fn new(
        member_id: u64,
        election_timeout: Duration,
        term: Arc<AtomicU64>,
        runtime: Runtime,
    ) -> Self {
        Self {
            member_id,
            timeout: election_timeout * LEADER_WAIT_ELECTION_TIMEOUTS,
            runtime,
            term,
            leader: AtomicU64::new(0),
            is_isolated: AtomicBool::new(false),
            contact_ms: AtomicU64::new(0),
            changed: Notify::new(),
            changes: AtomicU64::new(0),
            lost_at: Mutex::default(),
        }
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    /// Returns the leader, if one is known and this member is not isolated.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.leader.load(Ordering::Acquire);
        (leader != 0 && !self.is_isolated.load(Ordering::Acquire)).then_some(leader)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader() == Some(self.member_id)
    }

    /// Returns whether this member has won the latest election that it knows of, even if it has lost its quorum since.
    pub(crate) fn is_elected(&self) -> bool {
        self.leader.load(Ordering::Acquire) == self.member_id
    }

    /// Resolves when the leader changes or is lost.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Returns the number of leader changes since startup.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Records that a message from the leader was received.
    pub(crate) fn record_contact(&self) {
        let now = u64::try_from(self.runtime.now().as_millis()).unwrap_or(u64::MAX);
        self.contact_ms.store(now, Ordering::Relaxed);
    }

    pub(crate) fn set_leader(&self, leader: Option<u64>) {
        let before = self.leader.swap(leader.unwrap_or(0), Ordering::AcqRel);
        if before == leader.unwrap_or(0) {
            return;
        }
        if before == self.member_id {
            // A leader receives no heartbeats, so the timer starts when it steps down.
            self.record_contact();
        }
        self.changes
            .fetch_add(leader.is_some().into(), Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Follows Raft's term and leader until it stops.
    pub(crate) async fn follow(self: Arc<Self>, raft: Raft) {
        let (mut leaders, mut previous) = (raft.leaders(), None);
        while let Some((term, leader)) = leaders.next().await {
            self.term.store(term, Ordering::Relaxed);
            self.set_leader(leader);
            let current = leader.map(|leader| (leader, term));
            if previous.is_some() && previous != current {
                *self.lost_at.lock() = Some(self.runtime.now());
            }
            previous = current;
        }
        let supervisor = &self.runtime.supervisor;
        if !supervisor.has_reached(Phase::ShuttingDown) {
            let reason = raft
                .failure()
                .unwrap_or("see the preceding log lines".to_owned());
            supervisor.fail(format!("raft stopped unexpectedly: {reason}"));
        }
    }

    /// Finds out whether this member is isolated. Called periodically.
    pub(crate) fn check(&self, raft: &Raft) -> Losses {
        let (now, status) = (self.runtime.now(), raft.status());
        let is_leader = status.is_leader;
        let silence = match is_leader {
            true if raft.config().voters.len() < 2 => Duration::ZERO,
            true => status.quorum_ack_age.unwrap_or_default(),
            false => now.saturating_sub(Duration::from_millis(
                self.contact_ms.load(Ordering::Relaxed),
            )),
        };
        let is_isolated = silence > self.timeout;
        if self.is_isolated.swap(is_isolated, Ordering::AcqRel) != is_isolated {
            if is_isolated {
                tracing::warn!(
                    is_leader,
                    silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
                    "lost contact with the quorum: writes and linearizable reads are rejected until it is restored; \
                     serializable reads are still served"
                );
            } else {
                tracing::info!(is_leader, "restored contact with the quorum");
            }
        }
        Losses {
            leader: self.lost_at.lock().take_if(|at| now >= *at + self.timeout),
            quorum: (is_isolated && is_leader).then(|| now.saturating_sub(self.timeout)),
        }
    }

    /// Awaits an RPC to the leader.
    pub(crate) async fn call<T>(
        &self,
        timeout: Duration,
        rpc: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, NodeError> {
        match self.runtime.timeout(timeout, rpc).await {
            Some(Ok(response)) => Ok(response),
            Some(Err(PeerError::NotConnected(_))) => Err(NodeError::NoLeader),
            Some(Err(_)) => Err(NodeError::LeaderChanged),
            None => Err(NodeError::Timeout),
        }
    }
}

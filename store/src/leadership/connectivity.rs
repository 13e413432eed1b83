//! Makes a leader step down if its followers receive heartbeats but cannot otherwise communicate with it.
//!
//! Heartbeats prove only that small messages get from the leader to a follower. A firewall may still reject connections
//! to the leader, and an MTU black hole may drop its larger packets. So followers report in every handshake whether
//! their requests get through, and the leader records which replication streams break while the commit index is
//! stalled. If a majority is affected, the leader pauses replication and the others elect a new leader. A leadership
//! transfer would not work, because the transferee must have the whole log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::raft::LinkMonitor;
use crate::runtime::Clock;

/// A follower reports its leader when two forwarding streams broke within this time, and does so for this long.
const FORWARD_FAILURE_WINDOW: Duration = Duration::from_secs(10);

/// The number of consecutive handshake rounds in which a majority must be affected.
const MIN_ROUNDS: u32 = 2;

/// How long a leader pauses, in election timeouts.
const PAUSE_ELECTION_TIMEOUTS: u32 = 4;

/// Tracks this member's connection failures.
pub(crate) struct Connectivity {
    clock: Arc<dyn Clock>,
    election_timeout: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The Raft term of the last round.
    term: u64,
    /// The leader to which forwarding last failed, and the times of the last two failures.
    forward_failures: (u64, [Option<Duration>; 2]),
    /// The leader that this member reports as unreachable, or 0.
    unreachable_leader: u64,
    /// The followers whose replication has failed since the commit index stalled.
    replication_failures: BTreeSet<u64>,
    /// The commit index in the last round, if there were uncommitted entries.
    stalled_at: Option<u64>,
    affected_rounds: u32,
    paused_until: Option<Duration>,
}

/// The outcome of one round of handshakes, and Raft's state after it.
pub(crate) struct Round {
    pub(crate) local_id: u64,
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    pub(crate) voters: BTreeSet<u64>,
    /// The members that responded, each with the leader that it reports.
    pub(crate) responses: BTreeMap<u64, u64>,
    /// The commit index, if the log has uncommitted entries.
    pub(crate) uncommitted_after: Option<u64>,
}

impl Connectivity {
    pub(crate) fn new(clock: Arc<dyn Clock>, election_timeout: Duration) -> Self {
        Self {
            clock,
            election_timeout,
            state: Mutex::default(),
        }
    }

    /// Records that a forwarding stream to the leader broke.
    pub(crate) fn forward_failed(&self, leader: u64) {
        let mut state = self.state.lock();
        let (last_leader, [_, last]) = state.forward_failures;
        let last = last.filter(|_| last_leader == leader);
        state.forward_failures = (leader, [last, Some(self.clock.now())]);
    }

    /// Returns the leader that this member reports as unreachable, or 0.
    pub(crate) fn unreachable_leader(&self) -> u64 {
        self.state.lock().unreachable_leader
    }

    /// Processes a round of handshakes.
    pub(crate) fn update(&self, round: &Round) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        if state.term != round.term {
            // Streams break when a leader crashes. Those failures are irrelevant if the same member is elected again.
            (state.term, state.forward_failures) = (round.term, Default::default());
        }
        state.unreachable_leader = state.leader_to_report(round, now).unwrap_or(0);
        let is_stalled =
            round.uncommitted_after.is_some() && round.uncommitted_after == state.stalled_at;
        state.stalled_at = round.uncommitted_after;
        if !is_stalled {
            state.replication_failures.clear();
        }
        let is_affected = |voter: &&u64| {
            let reported = round.responses.get(voter);
            reported.is_some_and(|&reported| {
                reported == round.local_id || state.replication_failures.contains(voter)
            })
        };
        let affected = round.voters.iter().filter(is_affected).count();
        let is_paused = state.paused_until.is_some_and(|until| now < until);
        if round.leader != Some(round.local_id) || is_paused || !round.is_majority(affected) {
            state.affected_rounds = 0;
            return;
        }
        state.affected_rounds += 1;
        if state.affected_rounds >= MIN_ROUNDS {
            state.paused_until = Some(now + PAUSE_ELECTION_TIMEOUTS * self.election_timeout);
            tracing::warn!(
                "stepping down: a majority of the members receive this leader's heartbeats, but cannot connect to it \
                 or exchange large messages with it; check this machine's firewall and MTU"
            );
        }
    }
}

impl LinkMonitor for Connectivity {
    fn replication_failed(&self, follower: u64) {
        self.state.lock().replication_failures.insert(follower);
    }

    fn is_paused(&self) -> bool {
        let until = self.state.lock().paused_until;
        until.is_some_and(|until| self.clock.now() < until)
    }
}

impl State {
    fn leader_to_report(&self, round: &Round, now: Duration) -> Option<u64> {
        let leader = round.leader.filter(|&leader| leader != round.local_id)?;
        let (failed_to, [earlier, _]) = self.forward_failures;
        let cannot_forward =
            failed_to == leader && earlier.is_some_and(|at| now < at + FORWARD_FAILURE_WINDOW);
        let is_unusable = cannot_forward || !round.responses.contains_key(&leader);
        // Without a quorum of other members, the fault may be local, and no other member could be elected.
        let is_reached = |&&voter: &&u64| {
            voter == round.local_id || voter != leader && round.responses.contains_key(&voter)
        };
        (is_unusable && round.is_majority(round.voters.iter().filter(is_reached).count()))
            .then_some(leader)
    }
}

impl Round {
    fn is_majority(&self, count: usize) -> bool {
        2 * count > self.voters.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct FrozenClock;

    impl Clock for FrozenClock {
        fn now(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            0
        }
    }

    #[test]
    fn forwarding_failures_count_only_in_their_own_term() {
        let follower = Connectivity::new(Arc::new(FrozenClock), Duration::from_secs(1));
        let reported_in = |term| {
            follower.update(&Round {
                local_id: 2,
                term,
                leader: Some(1),
                voters: [1, 2, 3].into(),
                responses: [(1, 0), (3, 0)].into(),
                uncommitted_after: None,
            });
            follower.unreachable_leader()
        };
        assert_eq!(reported_in(2), 0);
        follower.forward_failed(1);
        follower.forward_failed(1);
        assert_eq!(reported_in(2), 1);
        assert_eq!(reported_in(4), 0);
    }
}

//! Raft's ReadIndex protocol, which makes reads linearizable without a clock.
//!
//! The read index is the leader's commit index. It is valid once a quorum has confirmed that it was still in the
//! leader's term *after the read arrived*, because no later leader can then have committed anything before the read.
//!
//! The leader asks the other voters for their terms. A follower sends its term with its request, which counts as its
//! confirmation. With three voters, the two are already a quorum, so a read takes one round trip on every member.
//! `docs/internals/consensus.md` has the full argument.
//!
//! openraft's own implementation is not used: it has one heartbeat in flight at a time, and a follower responds to a
//! heartbeat only after its pending writes are synced.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::peer::{ReadIndexRequest, TermRequest};
use holdfast_state::mutant;
use holdfast_state::wal::Wal;
use openraft::{AsyncRuntime, RaftState, ServerState};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{Core, RaftOf, Types};
use crate::transport::{PeerError, Transport};
use crate::types::NodeError;

/// The maximum delay before a round is retried during a leader change.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(10);

/// How long an attempt waits for the leader, or for a quorum.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of `Term` requests in flight to one peer. A peer at this limit is left out of new rounds.
const MAX_REQUESTS_PER_PEER: usize = 256;

/// Obtains read indexes, for this member's reads and for its followers.
pub(super) struct ReadIndex<R: AsyncRuntime> {
    raft: RaftOf<R>,
    core: Arc<Core>,
    wal: Wal,
    transport: Arc<dyn Transport>,
    permits: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
}

/// The state of a leader, as Raft's core reports it. The metrics would lag behind.
struct Leadership {
    term: u64,
    read_index: u64,
    /// One set of voters, or two during a configuration change.
    voters: Vec<BTreeSet<u64>>,
    is_config_committed: bool,
}

impl Leadership {
    /// Returns `None` if this member is not the leader.
    fn of<R: AsyncRuntime>(state: &RaftState<Types<R>>) -> Option<Self> {
        if state.server_state != ServerState::Leader {
            return None;
        }
        let term = state.vote_ref().leader_id.term;
        // A new leader knows the commit index only once it has committed an entry of its own term. Until then, the end
        // of its log is an upper bound.
        let committed = state.cluster_committed();
        let committed = committed.filter(|id| id.leader_id.term == term);
        let config = state.membership_state.effective();
        Some(Self {
            term,
            read_index: committed.or(state.log_ids.last())?.index,
            voters: config.get_joint_config().clone(),
            is_config_committed: config.log_id() == state.membership_state.committed().log_id(),
        })
    }

    /// Returns whether a follower's request counts as its confirmation.
    fn is_confirmed_by(&self, request: &ReadIndexRequest) -> bool {
        request.term == self.term && self.is_config_committed && self.voters.len() == 1
    }

    /// Returns whether `members` include a majority of each set of voters.
    fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        if mutant::is_enabled("read-confirmed-by-minority") && members.len() > 1 {
            return true;
        }
        let mut sets = self.voters.iter();
        sets.all(|voters| 2 * voters.intersection(members).count() > voters.len())
    }
}

impl<R: AsyncRuntime> ReadIndex<R> {
    pub(super) fn new(
        raft: RaftOf<R>,
        core: Arc<Core>,
        wal: Wal,
        transport: Arc<dyn Transport>,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft,
            core,
            wal,
            transport,
            permits: Mutex::default(),
        })
    }

    /// Starts rounds until the node stops. A round fails if it gets no read index within `leader_timeout`.
    pub(super) async fn run(self: Arc<Self>, leader_timeout: Duration) {
        while let Some(round) = self.core.reads.next_round().await {
            drop(R::spawn(self.clone().run_round(round, leader_timeout)));
        }
    }

    async fn run_round(self: Arc<Self>, round: u64, leader_timeout: Duration) {
        let core = &self.core;
        let until = core.clock.now() + leader_timeout;
        while core.reads.is_pending(round) {
            let leader_changed = pin!(core.leader_changed.notified());
            match self.attempt().await {
                Ok(_) if mutant::is_enabled("read-before-apply") => {
                    core.reads.complete_round(round, 0);
                }
                Ok(index) => core.reads.complete_round(round, index),
                Err(error) if error == NodeError::Stopped || core.clock.now() >= until => {
                    core.reads.fail_round(round, error);
                }
                Err(_) => drop(R::timeout(MAX_RETRY_DELAY, leader_changed).await),
            }
        }
    }

    /// Returns the index that a read starting now must observe.
    async fn attempt(&self) -> Result<u64, NodeError> {
        let leader = self.core.leader().ok_or(NodeError::NoLeader)?;
        let is_leader = leader == self.core.member_id;
        if mutant::is_enabled(if is_leader {
            "read-unconfirmed"
        } else {
            "read-locally"
        }) {
            return Ok(self.core.applied_index());
        }
        if is_leader {
            return self.confirm(None).await;
        }
        let request = ReadIndexRequest {
            member_id: self.core.member_id,
            term: self.term().ok_or(NodeError::Stopped)?,
        };
        let rpc = self.transport.control(leader).read_index(request);
        match R::timeout(ATTEMPT_TIMEOUT, rpc).await {
            Ok(Ok(response)) => Ok(response.index),
            Ok(Err(PeerError::NotConnected(_))) => Err(NodeError::NoLeader),
            Ok(Err(_)) => Err(NodeError::LeaderChanged),
            Err(_) => Err(NodeError::Timeout),
        }
    }

    /// Returns this member's term, or `None` if it has stopped or is quarantined. The WAL has a vote before any peer
    /// learns of it.
    fn term(&self) -> Option<u64> {
        let term = self.wal.vote().map_or(0, |vote| vote.term);
        (!self.core.is_stopping()).then_some(term)
    }

    /// Confirms that this member is the leader, and returns the read index. `request` is set for a follower's read.
    pub(super) async fn confirm(
        &self,
        request: Option<ReadIndexRequest>,
    ) -> Result<u64, NodeError> {
        let leadership = self.raft.with_raft_state(Leadership::of::<R>).await;
        let leadership = leadership.map_err(|_| NodeError::Stopped)?;
        let leadership = leadership.ok_or(NodeError::NoLeader)?;
        self.term().ok_or(NodeError::Stopped)?;
        let mut confirmed = BTreeSet::from([self.core.member_id]);
        let request = request.filter(|request| leadership.is_confirmed_by(request));
        confirmed.extend(request.map(|request| request.member_id));
        if !leadership.is_quorum(&confirmed) {
            let quorum = self.wait_for_quorum(&leadership, confirmed);
            let result = R::timeout(ATTEMPT_TIMEOUT, quorum).await;
            result.map_err(|_| NodeError::Timeout)??;
        }
        Ok(leadership.read_index)
    }

    /// Asks the voters that are not in `confirmed` for their terms, until a quorum is in the leader's.
    async fn wait_for_quorum(
        &self,
        leadership: &Leadership,
        mut confirmed: BTreeSet<u64>,
    ) -> Result<(), NodeError> {
        let (sender, mut responses) = mpsc::unbounded_channel();
        let voters: BTreeSet<u64> = leadership.voters.iter().flatten().copied().collect();
        for &voter in voters.difference(&confirmed) {
            let Some(permit) = self.try_acquire_permit(voter) else {
                continue;
            };
            let (peer, sender) = (self.transport.control(voter), sender.clone());
            // Detached, because cancelling the slower requests would reset their streams, which HTTP/2 servers treat
            // as an attack. A request ends with its connection at the latest.
            drop(R::spawn(async move {
                let _ = sender.send((voter, peer.term(TermRequest {}).await));
                drop(permit);
            }));
        }
        drop(sender);
        while !leadership.is_quorum(&confirmed) {
            let (voter, response) = responses.recv().await.ok_or(NodeError::Timeout)?;
            if response.is_ok_and(|response| response.term == leadership.term) {
                confirmed.insert(voter);
            }
        }
        Ok(())
    }

    fn try_acquire_permit(&self, peer: u64) -> Option<OwnedSemaphorePermit> {
        let mut permits = self.permits.lock();
        let new = || Arc::new(Semaphore::new(MAX_REQUESTS_PER_PEER));
        let permits = permits.entry(peer).or_insert_with(new);
        permits.clone().try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leadership(voters: &[&[u64]]) -> Leadership {
        let sets = voters.iter().map(|set| set.iter().copied().collect());
        Leadership {
            term: 5,
            read_index: 0,
            voters: sets.collect(),
            is_config_committed: true,
        }
    }

    #[test]
    fn a_quorum_is_a_majority_of_every_voter_set() {
        let is_quorum = |voters: &[&[u64]], members: &[u64]| {
            leadership(voters).is_quorum(&members.iter().copied().collect())
        };
        assert!(is_quorum(&[&[1]], &[1]));
        assert!(is_quorum(&[&[1, 2, 3]], &[1, 3]));
        assert!(!is_quorum(&[&[1, 2, 3]], &[1, 4]), "4 is a learner");
        assert!(!is_quorum(&[&[1, 2, 3, 4]], &[1, 2]));
        assert!(!is_quorum(&[&[1, 2, 3], &[3, 4, 5]], &[1, 2, 3]));
        assert!(is_quorum(&[&[1, 2, 3], &[3, 4, 5]], &[1, 3, 4]));
    }

    #[test]
    fn a_request_confirms_only_its_own_term_in_a_stable_configuration() {
        let request = |term| ReadIndexRequest { member_id: 2, term };
        let mut stable = leadership(&[&[1, 2, 3]]);
        let terms = [0, 4, 5, 6].map(|term| stable.is_confirmed_by(&request(term)));
        assert_eq!(terms, [false, false, true, false]);
        assert!(!leadership(&[&[1, 2, 3], &[1, 2]]).is_confirmed_by(&request(5)));
        stable.is_config_committed = false;
        assert!(!stable.is_confirmed_by(&request(5)));
    }
}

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
use std::sync::Arc;

use holdfast_proto::peer::{ReadIndexRequest, TermRequest};
use holdfast_state::mutant;
use holdfast_state::wal::Wal;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::ReadQueue;
use crate::apply::Applied;
use crate::leadership::Leadership;
use crate::raft::{LeaderState, Raft, is_quorum};
use crate::runtime::Runtime;
use crate::transport::{PeerError, Transport};
use crate::types::NodeError;

/// The maximum number of `Term` requests in flight to one peer. A peer at this limit is left out of new rounds.
const MAX_REQUESTS_PER_PEER: usize = 256;

/// Obtains read indexes, for this member's reads and for its followers.
pub(crate) struct ReadIndex {
    pub(crate) reads: Arc<ReadQueue>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) applied: Arc<Applied>,
    pub(crate) raft: Raft,
    pub(crate) wal: Wal,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) runtime: Runtime,
    /// Limits the `Term` requests to each peer.
    pub(crate) permits: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
}

impl LeaderState {
    /// Returns whether a follower's request counts as its confirmation.
    fn is_confirmed_by(&self, request: &ReadIndexRequest) -> bool {
        request.term == self.term && self.is_config_committed && self.voters.len() == 1
    }

    /// Returns whether `members` include a majority of each set of voters.
    fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        if mutant::is_enabled("read-confirmed-by-minority") && members.len() > 1 {
            return true;
        }
        is_quorum(&self.voters, members)
    }
}

impl ReadIndex {
    /// Starts rounds until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        while let Some(round) = self.reads.next_round().await {
            self.runtime.spawn(self.clone().run_round(round));
        }
    }

    async fn run_round(self: Arc<Self>, round: u64) {
        while self.reads.is_pending(round) {
            match self
                .leadership
                .call(self.leadership.timeout(), |leader| self.attempt(leader))
                .await
            {
                Ok(_) if mutant::is_enabled("read-before-apply") => {
                    self.reads.complete_round(round, 0)
                }
                Ok(index) => self.reads.complete_round(round, index),
                // Each read has its own deadline.
                Err(NodeError::Timeout) => {}
                Err(error) => self.reads.fail_round(round, error),
            }
        }
    }

    /// Returns the index that a read starting now must observe.
    async fn attempt(&self, leader: u64) -> Result<u64, NodeError> {
        let is_leader = leader == self.leadership.member_id;
        if mutant::is_enabled(if is_leader {
            "read-unconfirmed"
        } else {
            "read-locally"
        }) {
            return Ok(self.applied.index());
        }
        if is_leader {
            return self.confirm(None).await;
        }
        let request = ReadIndexRequest {
            member_id: self.leadership.member_id,
            term: self.term().ok_or(NodeError::Stopped)?,
        };
        let rpc = self.transport.control(leader).read_index(request);
        Ok(rpc.await.map_err(PeerError::into_retry)?.index)
    }

    /// Returns this member's term, or `None` if it has stopped or is quarantined. The WAL has a vote before any peer
    /// learns of it.
    fn term(&self) -> Option<u64> {
        let term = self.wal.term();
        (!self.runtime.has_stopped()).then_some(term)
    }

    /// Confirms that this member is the leader, and returns the read index. `request` is set for a follower's read.
    pub(crate) async fn confirm(
        &self,
        request: Option<ReadIndexRequest>,
    ) -> Result<u64, NodeError> {
        let leader = self.raft.leader_state().await;
        let leader = leader.map_err(|_| NodeError::Stopped)?;
        let leader = leader.ok_or(NodeError::NoLeader)?;
        self.term().ok_or(NodeError::Stopped)?;
        let mut confirmed = BTreeSet::from([self.leadership.member_id]);
        let request = request.filter(|request| leader.is_confirmed_by(request));
        confirmed.extend(request.map(|request| request.member_id));
        if !leader.is_quorum(&confirmed) {
            let quorum = self.wait_for_quorum(&leader, confirmed);
            let result = self
                .runtime
                .timeout(self.leadership.timeout(), quorum)
                .await;
            result.ok_or(NodeError::Timeout)??;
        }
        Ok(leader.read_index)
    }

    /// Asks the voters that are not in `confirmed` for their terms, until a quorum is in the leader's.
    async fn wait_for_quorum(
        &self,
        leader: &LeaderState,
        mut confirmed: BTreeSet<u64>,
    ) -> Result<(), NodeError> {
        let (sender, mut responses) = mpsc::unbounded_channel();
        let voters: BTreeSet<u64> = leader.voters.iter().flatten().copied().collect();
        for &voter in voters.difference(&confirmed) {
            let Some(permit) = self.try_acquire_permit(voter) else {
                continue;
            };
            let (peer, sender) = (self.transport.control(voter), sender.clone());
            // Detached, because cancelling the slower requests would reset their streams, which HTTP/2 servers treat
            // as an attack. A request ends with its connection at the latest.
            self.runtime.spawn(async move {
                let _ = sender.send((voter, peer.term(TermRequest {}).await));
                drop(permit);
            });
        }
        drop(sender);
        while !leader.is_quorum(&confirmed) {
            let (voter, response) = responses.recv().await.ok_or(NodeError::Timeout)?;
            if response.is_ok_and(|response| response.term == leader.term) {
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

    fn leader(voters: &[&[u64]]) -> LeaderState {
        let sets = voters.iter().map(|set| set.iter().copied().collect());
        LeaderState {
            term: 5,
            read_index: 0,
            voters: sets.collect(),
            is_config_committed: true,
        }
    }

    #[test]
    fn a_quorum_is_a_majority_of_every_voter_set() {
        let is_quorum = |voters: &[&[u64]], members: &[u64]| {
            leader(voters).is_quorum(&members.iter().copied().collect())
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
        let mut stable = leader(&[&[1, 2, 3]]);
        let terms = [0, 4, 5, 6].map(|term| stable.is_confirmed_by(&request(term)));
        assert_eq!(terms, [false, false, true, false]);
        assert!(!leader(&[&[1, 2, 3], &[1, 2]]).is_confirmed_by(&request(5)));
        stable.is_config_committed = false;
        assert!(!stable.is_confirmed_by(&request(5)));
    }
}

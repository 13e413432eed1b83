//! The lessor, which tracks lease deadlines on the leader. Callers pass in the current time.
//!
//! Only the leader tracks deadlines, so no other member may expire or renew a lease. A new leader gives each lease the
//! remaining TTL of its last checkpoint, or else its full TTL. It adds an election timeout, because leases could not be
//! renewed while there was no leader. Expiry and checkpoint commands carry the leader's term, and are no-ops in any
//! other term.
//!
//! While its expiry is in flight, a lease is neither renewable nor expired, so clients must wait.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use holdfast_proto::command::LeaseExpiry;
use holdfast_state::Leases;
use holdfast_state::lease::LeaseChange;
use holdfast_state::types::lease_ttl::LeaseTtl;

/// The interval between checkpoints. Only leases with a longer TTL have them.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);

/// An expiry or a checkpoint reset is proposed again if it has not been applied after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// The result of renewing a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The lease has its full TTL again.
    Renewed { ttl: i64 },
    /// The deadline was extended, but a new leader would use a checkpoint with a shorter TTL. The caller should retry
    /// once the checkpoints from [`Lessor::checkpoints_to_clear`] have been cleared.
    Checkpointed,
    /// The lease does not exist in the applied state.
    Unknown,
    /// The lease's expiry is in flight. The caller should retry soon.
    Expiring,
    /// This member is not the leader.
    NotLeader,
}

/// Tracks lease deadlines while this member is the leader.
pub(crate) struct Lessor {
    /// The extension that leases get after a leader change.
    grace_period: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leading: Option<LeaderState>,
    /// The term in which this member last tracked deadlines, and the leases that were expiring then.
    last_leadership: (u64, Vec<i64>),
}

struct LeaderState {
    term: u64,
    tracked: HashMap<i64, TrackedLease>,
    /// One entry per lease, at or before its deadline. A renewal does not update this heap.
    expiry_heap: BinaryHeap<Reverse<(Duration, i64)>>,
    /// When the next checkpoint of each long lease is due.
    checkpoints: BinaryHeap<Reverse<(Duration, i64)>>,
}

struct TrackedLease {
    ttl: i64,
    generation: u64,
    deadline: Duration,
    /// Whether its expiry is in flight.
    is_expiring: bool,
    /// Whether a checkpoint with less than the full TTL is in the log or in flight.
    has_checkpoint: bool,
    /// When the command that clears that checkpoint was last proposed. Reset once it is applied.
    clearing_since: Option<Duration>,
}

impl LeaderState {
    fn track(&mut self, id: i64, lease_ttl: LeaseTtl, deadline: Duration, now: Duration) {
        let tracked = TrackedLease {
            ttl: lease_ttl.ttl,
            generation: lease_ttl.generation,
            clearing_since: None,
            deadline,
            is_expiring: false,
            has_checkpoint: lease_ttl.remaining > 0,
        };
        self.tracked.insert(id, tracked);
        self.expiry_heap.push(Reverse((deadline, id)));
        if seconds(lease_ttl.ttl) > CHECKPOINT_INTERVAL {
            self.checkpoints
                .push(Reverse((now + CHECKPOINT_INTERVAL, id)));
        }
    }
}

fn seconds(number: i64) -> Duration {
    Duration::from_secs(number.max(0).unsigned_abs())
}

impl Lessor {
    /// Creates a lessor that tracks no deadlines until this member becomes the leader.
    pub(crate) fn new(grace_period: Duration) -> Self {
        Self {
            grace_period,
            state: Mutex::default(),
        }
    }

    /// Requests change the deadlines too. If one of them panics meanwhile, so does the expiry task, which fails the node.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("a panic interrupted a change of the lease deadlines")
    }

    /// Starts or stops tracking deadlines. `leader_term` is the term in which this member is the leader. It must be set
    /// only once an entry of that term is applied, and with it everything that earlier leaders committed.
    pub(crate) fn set_leader_term(&self, leader_term: Option<u64>, leases: &Leases, now: Duration) {
        let mut state = self.lock();
        if state.leading.as_ref().map(|leading| leading.term) == leader_term {
            return;
        }
        if let Some(old) = state.leading.take() {
            let expiring = old
                .tracked
                .into_iter()
                .filter(|(_, tracked)| tracked.is_expiring);
            state.last_leadership = (old.term, expiring.map(|(id, _)| id).collect());
        }
        let Some(term) = leader_term else {
            return;
        };
        let all = leases.all();
        let mut new = LeaderState {
            term,
            tracked: HashMap::with_capacity(all.len()),
            expiry_heap: BinaryHeap::with_capacity(all.len()),
            checkpoints: BinaryHeap::new(),
        };
        for (id, lease_ttl) in all {
            new.track(
                id,
                lease_ttl,
                now + seconds(lease_ttl.remaining_ttl()) + self.grace_period,
                now,
            );
        }
        let (before, expiring) = std::mem::take(&mut state.last_leadership);
        // In the same term, expiries that were proposed earlier may still be applied.
        for id in expiring.into_iter().filter(|_| before == term) {
            if let Some(tracked) = new.tracked.get_mut(&id) {
                tracked.is_expiring = true;
                tracked.deadline = now;
                new.expiry_heap.push(Reverse((now, id)));
            }
        }
        state.leading = Some(new);
    }

    /// Returns the term in which this member tracks deadlines.
    pub(crate) fn term(&self) -> Option<u64> {
        self.lock().leading.as_ref().map(|leading| leading.term)
    }

    /// Updates the deadlines from applied lease changes.
    pub(crate) fn apply_changes(&self, changes: &[LeaseChange], now: Duration) {
        let mut state = self.lock();
        let Some(leading) = &mut state.leading else {
            return;
        };
        for change in changes {
            match *change {
                LeaseChange::Granted { id, lease_ttl } => {
                    leading.track(id, lease_ttl, now + seconds(lease_ttl.ttl), now)
                }
                LeaseChange::Revoked { id } => drop(leading.tracked.remove(&id)),
                LeaseChange::Checkpointed { id, lease_ttl } => {
                    if let Some(tracked) = leading.tracked.get_mut(&id) {
                        tracked.has_checkpoint = lease_ttl.remaining > 0;
                        if !tracked.has_checkpoint {
                            tracked.clearing_since = None;
                        }
                    }
                }
            }
        }
        // Revoked leases leave stale entries in the heaps. Remove them once they outnumber the live leases.
        let limit = 1024 + 2 * leading.tracked.len();
        let tracked = &leading.tracked;
        for heap in [&mut leading.expiry_heap, &mut leading.checkpoints] {
            if heap.len() > limit {
                heap.retain(|Reverse((_, id))| tracked.contains_key(id));
            }
        }
    }

    /// Resets a lease's deadline to its full TTL.
    pub(crate) fn renew(&self, id: i64, now: Duration) -> Renewal {
        let mut state = self.lock();
        let Some(leading) = &mut state.leading else {
            return Renewal::NotLeader;
        };
        match leading.tracked.get_mut(&id) {
            None => Renewal::Unknown,
            Some(tracked) if tracked.is_expiring => Renewal::Expiring,
            Some(tracked) => {
                tracked.deadline = tracked.deadline.max(now + seconds(tracked.ttl));
                if tracked.has_checkpoint {
                    return Renewal::Checkpointed;
                }
                Renewal::Renewed { ttl: tracked.ttl }
            }
        }
    }

    /// Returns the given leases whose checkpoint must be cleared, except those for which that was proposed recently.
    pub(crate) fn checkpoints_to_clear(&self, ids: &[i64], now: Duration) -> Vec<i64> {
        let mut state = self.lock();
        let Some(leading) = &mut state.leading else {
            return Vec::new();
        };
        let is_due = |id: &i64| match leading.tracked.get_mut(id) {
            Some(tracked)
                if tracked.has_checkpoint
                    && tracked
                        .clearing_since
                        .is_none_or(|since| now >= since + RETRY_INTERVAL) =>
            {
                tracked.clearing_since = Some(now);
                true
            }
            _ => false,
        };
        ids.iter().copied().filter(is_due).collect()
    }

    /// Returns a lease's remaining TTL, or `None` if it is not tracked.
    pub(crate) fn remaining(&self, id: i64, now: Duration) -> Option<Duration> {
        let state = self.lock();
        let tracked = state.leading.as_ref()?.tracked.get(&id)?;
        Some(tracked.deadline.saturating_sub(now))
    }

    /// Returns the lease IDs ordered by deadline, or `None` if this member is not the leader.
    pub(crate) fn by_deadline(&self) -> Option<Vec<i64>> {
        let state = self.lock();
        let tracked = state.leading.as_ref()?.tracked.iter();
        let mut all: Vec<_> = tracked
            .map(|(&id, tracked)| (tracked.deadline, id))
            .collect();
        drop(state);
        all.sort_unstable();
        Some(all.into_iter().map(|(_, id)| id).collect())
    }

    /// Returns expiry commands for at most `limit` leases whose deadline has passed, and marks those leases as
    /// expiring.
    pub(crate) fn expired(&self, now: Duration, limit: usize) -> Option<Vec<LeaseExpiry>> {
        let mut state = self.lock();
        let leading = state.leading.as_mut()?;
        let mut expired = Vec::new();
        while expired.len() < limit
            && let Some(&Reverse((at, id))) = leading.expiry_heap.peek()
            && at <= now
        {
            leading.expiry_heap.pop();
            let Some(tracked) = leading.tracked.get_mut(&id) else {
                continue;
            };
            if tracked.deadline > now {
                // The lease was renewed.
                leading.expiry_heap.push(Reverse((tracked.deadline, id)));
                continue;
            }
            tracked.is_expiring = true;
            expired.push(LeaseExpiry {
                id,
                term: leading.term,
                generation: tracked.generation,
            });
            leading
                .expiry_heap
                .push(Reverse((now + RETRY_INTERVAL, id)));
        }
        Some(expired)
    }

    /// Returns the current term, and at most `limit` due checkpoints as pairs of lease ID and remaining seconds.
    pub(crate) fn checkpoints(
        &self,
        now: Duration,
        limit: usize,
    ) -> Option<(u64, Vec<(i64, i64)>)> {
        let mut state = self.lock();
        let leading = state.leading.as_mut()?;
        let mut checkpoints = Vec::new();
        while checkpoints.len() < limit
            && let Some(&Reverse((at, id))) = leading.checkpoints.peek()
            && at <= now
        {
            leading.checkpoints.pop();
            let Some(tracked) = leading.tracked.get_mut(&id) else {
                continue;
            };
            leading
                .checkpoints
                .push(Reverse((now + CHECKPOINT_INTERVAL, id)));
            let remaining = tracked.deadline.saturating_sub(now);
            // Round up, so that no lease loses time.
            let remaining = i64::try_from(remaining.as_secs())
                .unwrap_or(i64::MAX)
                .saturating_add(1);
            if !tracked.is_expiring && tracked.clearing_since.is_none() && remaining < tracked.ttl {
                tracked.has_checkpoint = true;
                checkpoints.push((id, remaining));
            }
        }
        Some((leading.term, checkpoints))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_proto::command::command::Op;
    use holdfast_proto::command::{Batch, Command};
    use holdfast_proto::etcd::etcdserverpb::LeaseGrantRequest;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::{
        BATCH_FORMAT, Entry, FEATURE_LEVEL, LogId, Options, Payload, StateMachine,
    };
    use prost::Message as _;

    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn granted(id: i64, ttl: i64) -> LeaseChange {
        let lease_ttl = LeaseTtl {
            ttl,
            ..LeaseTtl::default()
        };
        LeaseChange::Granted { id, lease_ttl }
    }

    fn leading(leases: &[(i64, i64)]) -> Lessor {
        let lessor = Lessor::new(at(1));
        lessor.set_leader_term(Some(7), &Leases::default(), at(0));
        let changes: Vec<_> = leases.iter().map(|&(id, ttl)| granted(id, ttl)).collect();
        lessor.apply_changes(&changes, at(0));
        lessor
    }

    /// Returns the lease table of a store with these leases.
    fn leased(leases: &[(i64, i64)]) -> Leases {
        let grants = leases.iter().map(|&(id, ttl)| Command {
            op: Some(Op::LeaseGrant(LeaseGrantRequest { ttl, id })),
            ..Command::default()
        });
        let batch = Batch {
            format: BATCH_FORMAT,
            feature_level: FEATURE_LEVEL,
            commands: grants.collect(),
            ..Batch::default()
        };
        let entry = Entry {
            id: LogId { term: 1, index: 1 },
            payload: Payload::Commands(batch.encode_to_vec().into()),
        };
        let engine = Arc::new(MemoryEngine::new());
        let mut machine = StateMachine::open(engine, Options::default()).unwrap();
        machine.apply(&[entry]).unwrap();
        machine.reader().leases().clone()
    }

    fn renewed(ttl: i64) -> Renewal {
        Renewal::Renewed { ttl }
    }

    fn expired(lessor: &Lessor, now: u64) -> Vec<i64> {
        expired_at_most(lessor, now, 100)
    }

    fn expired_at_most(lessor: &Lessor, now: u64, limit: usize) -> Vec<i64> {
        let expired = lessor.expired(at(now), limit).unwrap();
        assert!(expired.iter().all(|expiry| expiry.term == 7));
        expired.iter().map(|expiry| expiry.id).collect()
    }

    #[test]
    fn a_lease_expires_unless_it_is_kept_alive() {
        let lessor = leading(&[(1, 10), (2, 10)]);
        assert_eq!(lessor.renew(2, at(6)), renewed(10));
        assert!(expired(&lessor, 9).is_empty());
        assert_eq!(expired(&lessor, 10), [1]);
        assert_eq!(expired(&lessor, 15), [1], "the expiry is proposed again");
        lessor.apply_changes(&[LeaseChange::Revoked { id: 1 }], at(15));
        assert_eq!(lessor.renew(1, at(15)), Renewal::Unknown);
        assert_eq!(expired(&lessor, 16), [2]);
    }

    #[test]
    fn an_expiring_lease_cannot_be_kept_alive() {
        let lessor = leading(&[(1, 10)]);
        assert_eq!(expired(&lessor, 11), [1]);
        assert_eq!(lessor.renew(1, at(11)), Renewal::Expiring);
        assert_eq!(lessor.remaining(1, at(11)), Some(Duration::ZERO));
    }

    #[test]
    fn a_follower_neither_expires_nor_renews_leases() {
        let lessor = leading(&[(1, 10)]);
        lessor.set_leader_term(None, &Leases::default(), at(20));
        assert_eq!(lessor.expired(at(30), 100), None);
        assert_eq!(lessor.checkpoints(at(30), 100), None);
        assert_eq!(lessor.renew(1, at(30)), Renewal::NotLeader);
    }

    #[test]
    fn a_leader_remembers_expiring_leases_within_its_term() {
        let lessor = leading(&[]);
        let leases = leased(&[(1, 10), (2, 10)]);
        lessor.set_leader_term(None, &leases, at(0));
        lessor.set_leader_term(Some(7), &leases, at(0));
        lessor.renew(2, at(5));
        assert_eq!(expired(&lessor, 11), [1]);
        lessor.set_leader_term(None, &leases, at(11));
        lessor.set_leader_term(Some(7), &leases, at(12));
        assert_eq!(lessor.renew(1, at(12)), Renewal::Expiring);
        assert_eq!(lessor.renew(2, at(12)), renewed(10));
        lessor.set_leader_term(Some(8), &leases, at(13));
        assert_eq!(lessor.renew(1, at(13)), renewed(10), "reset in a new term");
    }

    #[test]
    fn the_number_of_expiries_per_check_is_limited() {
        let leases: Vec<_> = (1..=10).map(|id| (id, 5)).collect();
        let lessor = leading(&leases);
        assert_eq!(expired_at_most(&lessor, 6, 4), [1, 2, 3, 4]);
        assert_eq!(expired(&lessor, 6), [5, 6, 7, 8, 9, 10]);
        assert!(expired(&lessor, 6).is_empty());
    }

    #[test]
    fn long_leases_get_checkpoints_and_a_renewal_resets_them() {
        let lessor = leading(&[(1, 1_000), (2, 300)]);
        assert!(lessor.checkpoints(at(299), 9).unwrap().1.is_empty());
        assert_eq!(lessor.checkpoints(at(400), 9).unwrap().1, [(1, 601)]);
        // This holds as soon as the checkpoint is in flight.
        let ttl = 1_000;
        assert_eq!(lessor.renew(1, at(401)), Renewal::Checkpointed);
        assert_eq!(lessor.checkpoints_to_clear(&[1, 2], at(401)), [1]);
        assert!(lessor.checkpoints_to_clear(&[1, 2], at(402)).is_empty());
        let lease_ttl = LeaseTtl {
            ttl,
            ..LeaseTtl::default()
        };
        lessor.apply_changes(&[LeaseChange::Checkpointed { id: 1, lease_ttl }], at(402));
        assert_eq!(lessor.renew(1, at(403)), renewed(1_000));
        assert_eq!(lessor.checkpoints(at(700), 9).unwrap().1, [(1, 704)]);
    }

    #[test]
    fn leases_are_ordered_by_their_deadline() {
        let lessor = leading(&[(1, 30), (2, 10), (3, 20)]);
        assert_eq!(lessor.by_deadline(), Some(vec![2, 3, 1]));
        lessor.renew(2, at(25));
        assert_eq!(lessor.by_deadline(), Some(vec![3, 1, 2]));
    }

    #[test]
    fn revoked_leases_do_not_accumulate_in_the_heaps() {
        let lessor = leading(&[]);
        for id in 0..10_000 {
            lessor.apply_changes(&[granted(id, 1_000)], at(0));
            lessor.apply_changes(&[LeaseChange::Revoked { id }], at(0));
        }
        let state = lessor.lock();
        let leading = state.leading.as_ref().unwrap();
        assert!(leading.expiry_heap.len() <= 1025 && leading.checkpoints.len() <= 1025);
    }
}

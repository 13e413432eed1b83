//! Decides when leases end: keeps their deadlines on the leader. Callers pass the current time.
//!
//! Only the leader has deadlines, and only while it leads: no other member may decide that a lease is over or kept
//! alive. A new leader gives each lease the time that was left at its last checkpoint, or else all of its time. It adds
//! an election timeout, because nobody could keep a lease alive while there was no leader. The leader's decisions are
//! carried out by commands that name its term. In another term, they do nothing.
//!
//! While the end of a lease is on its way through the log, the lease is neither kept alive nor over: clients must wait.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::time::Duration;

use holdfast_proto::command::LeaseExpiry;
use holdfast_state::Leases;
use holdfast_state::lease::LeaseChange;
use holdfast_state::types::lease_ttl::LeaseTtl;
use parking_lot::Mutex;

/// Leases that live longer than this have checkpoints, this far apart.
pub(crate) const CHECKPOINT: Duration = Duration::from_secs(300);

/// If a lease is still there this long after its end was reported, the end is reported again.
const AGAIN: Duration = Duration::from_secs(3);

/// The outcome of a request to keep a lease alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The lease has all its seconds again.
    Renewed { ttl: i64 },
    /// The deadline has moved, but a new leader would go by a checkpoint that says less. The caller should ask again once
    /// [`Lessor::checkpoints_to_clear`] has been carried out.
    Checkpointed,
    /// There is no such lease in the applied state.
    Unknown,
    /// The lease may be over. The caller should ask again soon.
    Ending,
    /// This member keeps no deadlines.
    NotLeading,
}

/// The deadlines, while this member leads.
pub(crate) struct Lessor {
    /// How much longer leases live after a change of the leader.
    grace: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leading: Option<Leading>,
    /// The term in which this member kept deadlines last, and the leases that were ending then.
    left: (u64, Vec<i64>),
}

struct Leading {
    term: u64,
    held: HashMap<i64, Held>,
    /// Each lease once, at its deadline or earlier: a renewal does not update this heap.
    due: BinaryHeap<Reverse<(Duration, i64)>>,
    /// When the next checkpoint of each long lease is due.
    checkpoints: BinaryHeap<Reverse<(Duration, i64)>>,
}

struct Held {
    ttl: i64,
    generation: u64,
    deadline: Duration,
    /// Its end is on its way through the log.
    is_ending: bool,
    /// The log has, or will soon have, a checkpoint that leaves the lease less than its whole time.
    is_noted: bool,
    /// When the command that clears that checkpoint was last proposed, until it is applied.
    clearing_since: Option<Duration>,
}

impl Leading {
    fn hold(&mut self, id: i64, term: LeaseTtl, deadline: Duration, now: Duration) {
        let held = Held {
            ttl: term.ttl,
            generation: term.generation,
            clearing_since: None,
            deadline,
            is_ending: false,
            is_noted: term.remaining > 0,
        };
        self.held.insert(id, held);
        self.due.push(Reverse((deadline, id)));
        if seconds(term.ttl) > CHECKPOINT {
            self.checkpoints.push(Reverse((now + CHECKPOINT, id)));
        }
    }
}

fn seconds(number: i64) -> Duration {
    Duration::from_secs(number.max(0).unsigned_abs())
}

impl Lessor {
    /// No lease ends before the member leads.
    pub(crate) fn new(grace: Duration) -> Self {
        Self {
            grace,
            state: Mutex::default(),
        }
    }

    /// Begins to keep deadlines when this member leads, and ends when it does not lead any more. `leads_in` is the
    /// term. It is set only when an entry of that term is applied, and with it everything that earlier leaders decided.
    pub(crate) fn follow(&self, leads_in: Option<u64>, leases: &Leases, now: Duration) {
        let mut state = self.state.lock();
        if state.leading.as_ref().map(|leading| leading.term) == leads_in {
            return;
        }
        if let Some(old) = state.leading.take() {
            let ending = old.held.into_iter().filter(|(_, held)| held.is_ending);
            state.left = (old.term, ending.map(|(id, _)| id).collect());
        }
        let Some(term) = leads_in else {
            return;
        };
        let all = leases.all();
        let mut new = Leading {
            term,
            held: HashMap::with_capacity(all.len()),
            due: BinaryHeap::with_capacity(all.len()),
            checkpoints: BinaryHeap::new(),
        };
        for (id, term) in all {
            new.hold(
                id,
                term,
                now + seconds(term.remaining_ttl()) + self.grace,
                now,
            );
        }
        let (before, ending) = std::mem::take(&mut state.left);
        // If the term is the same, ends that were reported before may still be applied.
        for id in ending.into_iter().filter(|_| before == term) {
            if let Some(held) = new.held.get_mut(&id) {
                held.is_ending = true;
                held.deadline = now;
                new.due.push(Reverse((now, id)));
            }
        }
        state.leading = Some(new);
    }

    /// The term in which this member keeps deadlines.
    pub(crate) fn term(&self) -> Option<u64> {
        self.state
            .lock()
            .leading
            .as_ref()
            .map(|leading| leading.term)
    }

    /// Updates the deadlines by changes that were applied.
    pub(crate) fn changed(&self, changes: &[LeaseChange], now: Duration) {
        let mut state = self.state.lock();
        let Some(leading) = &mut state.leading else {
            return;
        };
        for change in changes {
            match *change {
                LeaseChange::Granted {
                    id,
                    lease_ttl: term,
                } => leading.hold(id, term, now + seconds(term.ttl), now),
                LeaseChange::Revoked { id } => drop(leading.held.remove(&id)),
                LeaseChange::Checkpointed {
                    id,
                    lease_ttl: term,
                } => {
                    if let Some(held) = leading.held.get_mut(&id) {
                        held.is_noted = term.remaining > 0;
                        if !held.is_noted {
                            held.clearing_since = None;
                        }
                    }
                }
            }
        }
        // Leases that ended early leave entries in the heaps. Remove them when there are more of them than live leases.
        let limit = 1024 + 2 * leading.held.len();
        let held = &leading.held;
        for heap in [&mut leading.due, &mut leading.checkpoints] {
            if heap.len() > limit {
                heap.retain(|Reverse((_, id))| held.contains_key(id));
            }
        }
    }

    /// Gives a lease all its time again.
    pub(crate) fn renew(&self, id: i64, now: Duration) -> Renewal {
        let mut state = self.state.lock();
        let Some(leading) = &mut state.leading else {
            return Renewal::NotLeading;
        };
        match leading.held.get_mut(&id) {
            None => Renewal::Unknown,
            Some(held) if held.is_ending => Renewal::Ending,
            Some(held) => {
                held.deadline = held.deadline.max(now + seconds(held.ttl));
                if held.is_noted {
                    return Renewal::Checkpointed;
                }
                Renewal::Renewed { ttl: held.ttl }
            }
        }
    }

    /// Those of these leases whose checkpoint must be cleared, unless a command for that was proposed a moment ago.
    pub(crate) fn checkpoints_to_clear(&self, ids: &[i64], now: Duration) -> Vec<i64> {
        let mut state = self.state.lock();
        let Some(leading) = &mut state.leading else {
            return Vec::new();
        };
        let is_due = |id: &i64| match leading.held.get_mut(id) {
            Some(held)
                if held.is_noted
                    && held.clearing_since.is_none_or(|since| now >= since + AGAIN) =>
            {
                held.clearing_since = Some(now);
                true
            }
            _ => false,
        };
        ids.iter().copied().filter(is_due).collect()
    }

    /// The time that is left of a lease; none if this member does not know it.
    pub(crate) fn left(&self, id: i64, now: Duration) -> Option<Duration> {
        let state = self.state.lock();
        let held = state.leading.as_ref()?.held.get(&id)?;
        Some(held.deadline.saturating_sub(now))
    }

    /// The ids of leases, in the order in which they end; none if this member keeps no deadlines.
    pub(crate) fn by_deadline(&self) -> Option<Vec<i64>> {
        let state = self.state.lock();
        let held = state.leading.as_ref()?.held.iter();
        let mut all: Vec<_> = held.map(|(&id, held)| (held.deadline, id)).collect();
        drop(state);
        all.sort_unstable();
        Some(all.into_iter().map(|(_, id)| id).collect())
    }

    /// The commands that end at most `limit` leases that are over now. These leases count as ending.
    pub(crate) fn over(&self, now: Duration, limit: usize) -> Option<Vec<LeaseExpiry>> {
        let mut state = self.state.lock();
        let leading = state.leading.as_mut()?;
        let mut over = Vec::new();
        while over.len() < limit
            && let Some(&Reverse((at, id))) = leading.due.peek()
            && at <= now
        {
            leading.due.pop();
            let Some(held) = leading.held.get_mut(&id) else {
                continue;
            };
            if held.deadline > now {
                // It was kept alive.
                leading.due.push(Reverse((held.deadline, id)));
                continue;
            }
            held.is_ending = true;
            over.push(LeaseExpiry {
                id,
                term: leading.term,
                generation: held.generation,
            });
            leading.due.push(Reverse((now + AGAIN, id)));
        }
        Some(over)
    }

    /// At most `limit` checkpoints that are due, as ids and seconds left, and the term for the command to note them.
    pub(crate) fn checkpoints(
        &self,
        now: Duration,
        limit: usize,
    ) -> Option<(u64, Vec<(i64, i64)>)> {
        let mut state = self.state.lock();
        let leading = state.leading.as_mut()?;
        let mut noted = Vec::new();
        while noted.len() < limit
            && let Some(&Reverse((at, id))) = leading.checkpoints.peek()
            && at <= now
        {
            leading.checkpoints.pop();
            let Some(held) = leading.held.get_mut(&id) else {
                continue;
            };
            leading.checkpoints.push(Reverse((now + CHECKPOINT, id)));
            let left = held.deadline.saturating_sub(now);
            // Rounded up, so that no lease loses time.
            let left = i64::try_from(left.as_secs())
                .unwrap_or(i64::MAX)
                .saturating_add(1);
            if !held.is_ending && held.clearing_since.is_none() && left < held.ttl {
                held.is_noted = true;
                noted.push((id, left));
            }
        }
        Some((leading.term, noted))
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
        let term = LeaseTtl {
            ttl,
            ..LeaseTtl::default()
        };
        LeaseChange::Granted {
            id,
            lease_ttl: term,
        }
    }

    fn leading(leases: &[(i64, i64)]) -> Lessor {
        let lessor = Lessor::new(at(1));
        lessor.follow(Some(7), &Leases::default(), at(0));
        let changes: Vec<_> = leases.iter().map(|&(id, ttl)| granted(id, ttl)).collect();
        lessor.changed(&changes, at(0));
        lessor
    }

    /// Leases of a store.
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

    fn over(lessor: &Lessor, now: u64) -> Vec<i64> {
        over_at_most(lessor, now, 100)
    }

    fn over_at_most(lessor: &Lessor, now: u64, limit: usize) -> Vec<i64> {
        let over = lessor.over(at(now), limit).unwrap();
        assert!(over.iter().all(|expiry| expiry.term == 7));
        over.iter().map(|expiry| expiry.id).collect()
    }

    #[test]
    fn a_lease_expires_unless_it_is_kept_alive() {
        let lessor = leading(&[(1, 10), (2, 10)]);
        assert_eq!(lessor.renew(2, at(6)), renewed(10));
        assert!(over(&lessor, 9).is_empty());
        assert_eq!(over(&lessor, 10), [1]);
        assert_eq!(over(&lessor, 15), [1], "nothing came of it: told again");
        lessor.changed(&[LeaseChange::Revoked { id: 1 }], at(15));
        assert_eq!(lessor.renew(1, at(15)), Renewal::Unknown);
        assert_eq!(over(&lessor, 16), [2]);
    }

    #[test]
    fn an_ending_lease_cannot_be_kept_alive() {
        let lessor = leading(&[(1, 10)]);
        assert_eq!(over(&lessor, 11), [1]);
        assert_eq!(lessor.renew(1, at(11)), Renewal::Ending);
        assert_eq!(lessor.left(1, at(11)), Some(Duration::ZERO));
    }

    #[test]
    fn a_follower_neither_ends_nor_renews_leases() {
        let lessor = leading(&[(1, 10)]);
        lessor.follow(None, &Leases::default(), at(20));
        assert_eq!(lessor.over(at(30), 100), None);
        assert_eq!(lessor.checkpoints(at(30), 100), None);
        assert_eq!(lessor.renew(1, at(30)), Renewal::NotLeading);
    }

    #[test]
    fn a_leader_remembers_ending_leases_within_its_term() {
        let lessor = leading(&[]);
        let leases = leased(&[(1, 10), (2, 10)]);
        lessor.follow(None, &leases, at(0));
        lessor.follow(Some(7), &leases, at(0));
        lessor.renew(2, at(5));
        assert_eq!(over(&lessor, 11), [1]);
        lessor.follow(None, &leases, at(11));
        lessor.follow(Some(7), &leases, at(12));
        assert_eq!(lessor.renew(1, at(12)), Renewal::Ending);
        assert_eq!(lessor.renew(2, at(12)), renewed(10));
        lessor.follow(Some(8), &leases, at(13));
        assert_eq!(lessor.renew(1, at(13)), renewed(10), "void in another term");
    }

    #[test]
    fn the_number_of_leases_that_end_at_once_is_limited() {
        let leases: Vec<_> = (1..=10).map(|id| (id, 5)).collect();
        let lessor = leading(&leases);
        assert_eq!(over_at_most(&lessor, 6, 4), [1, 2, 3, 4]);
        assert_eq!(over(&lessor, 6), [5, 6, 7, 8, 9, 10]);
        assert!(over(&lessor, 6).is_empty());
    }

    #[test]
    fn long_leases_get_checkpoints_and_a_renewal_resets_them() {
        let lessor = leading(&[(1, 1_000), (2, 300)]);
        assert!(lessor.checkpoints(at(299), 9).unwrap().1.is_empty());
        assert_eq!(lessor.checkpoints(at(400), 9).unwrap().1, [(1, 601)]);
        // True as soon as the checkpoint is on its way to the log.
        let ttl = 1_000;
        assert_eq!(lessor.renew(1, at(401)), Renewal::Checkpointed);
        assert_eq!(lessor.checkpoints_to_clear(&[1, 2], at(401)), [1]);
        assert!(lessor.checkpoints_to_clear(&[1, 2], at(402)).is_empty());
        let term = LeaseTtl {
            ttl,
            ..LeaseTtl::default()
        };
        lessor.changed(
            &[LeaseChange::Checkpointed {
                id: 1,
                lease_ttl: term,
            }],
            at(402),
        );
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
    fn leases_that_end_early_do_not_pile_up_in_memory() {
        let lessor = leading(&[]);
        for id in 0..10_000 {
            lessor.changed(&[granted(id, 1_000)], at(0));
            lessor.changed(&[LeaseChange::Revoked { id }], at(0));
        }
        let state = lessor.state.lock();
        let leading = state.leading.as_ref().unwrap();
        assert!(leading.due.len() <= 1025 && leading.checkpoints.len() <= 1025);
    }
}

//! Linearizable reads that wait for a read index, or for that index to be applied.
//!
//! Queued reads share one round of the ReadIndex protocol. Rounds are pipelined: a read never waits for an earlier
//! round, and never uses the result of a round that started before the read arrived.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_net::shard::{Reply, ReplyBatch, reply};

use crate::runtime::batch_queue::{BatchQueue, MAX_QUEUED};
use crate::types::NodeError;

/// The maximum number of rounds in flight. Further reads share the next one.
const MAX_ROUNDS: usize = 64;

type Outcome = Result<(), NodeError>;

/// The pending reads of a member.
#[derive(Default)]
pub(crate) struct ReadQueue(BatchQueue<State>);

#[derive(Default)]
struct State {
    /// The reads for the next round.
    queued: Vec<Waiter>,
    /// The reads that await a read index, by round.
    rounds: BTreeMap<u64, Vec<Waiter>>,
    /// The reads that await apply, by read index.
    unapplied: BTreeMap<u64, Vec<Waiter>>,
    /// The total number of reads.
    len: usize,
    next_round: u64,
    applied_index: u64,
}

struct Waiter {
    reply: Reply<Outcome>,
    deadline: Duration,
}

impl ReadQueue {
    /// Waits until this member has applied every write that was acknowledged before the call.
    pub(crate) async fn barrier(&self, now: Duration, timeout: Duration) -> Outcome {
        self.submit(now, timeout)?.await
    }

    /// Queues a read for the next round, unless the queue is full.
    fn submit(
        &self,
        now: Duration,
        timeout: Duration,
    ) -> Result<impl Future<Output = Outcome> + use<>, NodeError> {
        let (reply, response) = reply();
        let deadline = now + timeout;
        self.0.push(|state| {
            if state.len >= MAX_QUEUED {
                return Err(NodeError::TooManyRequests);
            }
            state.len += 1;
            state.queued.push(Waiter { reply, deadline });
            Ok(state.can_start_round())
        })?;
        Ok(async { response.await.unwrap_or(Err(NodeError::Stopped)) })
    }

    /// Waits until a round can start, and returns its number. Returns `None` when closed.
    pub(super) async fn next_round(&self) -> Option<u64> {
        let start = |state: &mut State| {
            state.can_start_round().then(|| {
                state.next_round += 1;
                let reads = std::mem::take(&mut state.queued);
                state.rounds.insert(state.next_round, reads);
                state.next_round
            })
        };
        self.0.next(start).await
    }

    /// Returns whether a round still has reads that await a read index.
    pub(super) fn is_pending(&self, round: u64) -> bool {
        self.0.with(|state| state.rounds.contains_key(&round))
    }

    /// Completes a round. Its read index also serves all earlier rounds, whose reads arrived before it started.
    pub(super) fn complete_round(&self, round: u64, read_index: u64) {
        self.respond(&Ok(()), |state| {
            let reads = take_through(&mut state.rounds, round);
            if read_index <= state.applied_index || reads.is_empty() {
                return reads;
            }
            state.unapplied.entry(read_index).or_default().extend(reads);
            Vec::new()
        });
    }

    /// Fails the reads of a round.
    pub(super) fn fail_round(&self, round: u64, error: NodeError) {
        self.respond(&Err(error), |state| {
            state.rounds.remove(&round).unwrap_or_default()
        });
    }

    /// Releases the reads whose read index is now applied.
    pub(crate) fn set_applied(&self, index: u64) {
        self.respond(&Ok(()), |state| {
            state.applied_index = index;
            take_through(&mut state.unapplied, index)
        });
    }

    /// Fails all pending reads and all later ones.
    pub(crate) fn close(&self) {
        self.0.close(&NodeError::Stopped);
        self.fail_until(Duration::MAX, &NodeError::Stopped);
    }

    /// Fails the reads whose deadline has passed.
    pub(crate) fn expire(&self, now: Duration) {
        self.fail_until(now, &NodeError::Timeout);
    }

    fn fail_until(&self, until: Duration, error: &NodeError) {
        let is_due = |waiter: &mut Waiter| waiter.deadline <= until;
        self.respond(&Err(error.clone()), |state| {
            let mut due: Vec<_> = state.queued.extract_if(.., is_due).collect();
            for groups in [&mut state.rounds, &mut state.unapplied] {
                groups.retain(|_, reads| {
                    due.extend(reads.extract_if(.., is_due));
                    !reads.is_empty()
                });
            }
            due
        });
    }

    /// Sends `outcome` to the reads that `take` removes.
    fn respond(&self, outcome: &Outcome, take: impl FnOnce(&mut State) -> Vec<Waiter>) {
        let (reads, is_unblocked) = self.0.with(|state| {
            let was_blocked = !state.can_start_round();
            let reads = take(state);
            state.len -= reads.len();
            (reads, was_blocked && state.can_start_round())
        });
        if is_unblocked {
            self.0.wake();
        }
        let mut replies = ReplyBatch::default();
        for read in reads {
            replies.add(read.reply, outcome.clone());
        }
        replies.send();
    }
}

impl State {
    fn can_start_round(&self) -> bool {
        !self.queued.is_empty() && self.rounds.len() < MAX_ROUNDS
    }
}

/// Removes the reads whose key is at most `last`.
fn take_through(groups: &mut BTreeMap<u64, Vec<Waiter>>, last: u64) -> Vec<Waiter> {
    let taken = groups.extract_if(..=last, |_, _| true);
    taken.flat_map(|(_, reads)| reads).collect()
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures_util::FutureExt as _;

    use super::*;

    type Read = Pin<Box<dyn Future<Output = Outcome>>>;

    fn submit(reads: &ReadQueue) -> Read {
        Box::pin(reads.submit(Duration::ZERO, Duration::MAX).unwrap())
    }

    fn next_round(reads: &ReadQueue) -> Option<u64> {
        reads.next_round().now_or_never().flatten()
    }

    #[test]
    fn a_round_serves_earlier_reads_but_never_later_ones() {
        let queue = ReadQueue::default();
        let mut reads = [(); 3].map(|()| (submit(&queue), next_round(&queue).unwrap()));
        let mut queued = submit(&queue);
        queue.complete_round(reads[1].1, 0);
        let outcomes = reads.each_mut().map(|(read, _)| read.now_or_never());
        assert_eq!(outcomes, [Some(Ok(())), Some(Ok(())), None]);
        assert_eq!(queued.as_mut().now_or_never(), None);
    }

    #[test]
    fn a_read_waits_until_its_index_is_applied() {
        let queue = ReadQueue::default();
        let mut read = submit(&queue);
        queue.complete_round(next_round(&queue).unwrap(), 7);
        queue.set_applied(6);
        assert_eq!(read.as_mut().now_or_never(), None);
        queue.set_applied(7);
        assert_eq!(read.now_or_never(), Some(Ok(())));
    }

    #[test]
    fn reads_time_out_at_every_stage() {
        let queue = ReadQueue::default();
        let unapplied = submit(&queue);
        queue.complete_round(next_round(&queue).unwrap(), 7);
        let (unconfirmed, round) = (submit(&queue), next_round(&queue).unwrap());
        let queued = submit(&queue);
        queue.expire(Duration::MAX);
        assert!(!queue.is_pending(round));
        for read in [unapplied, unconfirmed, queued] {
            assert_eq!(read.now_or_never(), Some(Err(NodeError::Timeout)));
        }
    }

    #[test]
    fn rounds_and_reads_are_limited() {
        let queue = ReadQueue::default();
        for count in 0..MAX_QUEUED {
            drop(submit(&queue));
            assert_eq!(next_round(&queue).is_some(), count < MAX_ROUNDS);
        }
        let error = queue.submit(Duration::ZERO, Duration::MAX).err();
        assert_eq!(error, Some(NodeError::TooManyRequests));
        queue.fail_round(1, NodeError::NoLeader);
        assert!(next_round(&queue).is_some());
        drop(submit(&queue));
    }
}

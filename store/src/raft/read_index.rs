//! Linearizable reads with Raft's ReadIndex protocol. Queued reads share one leadership confirmation, and reads that
//! arrive meanwhile share the next. No clock is involved, and a later read never reuses a round's result.
//!
//! A follower requests the read index from the leader, and serves the read itself.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use holdfast_net::shard::{Reply, ReplyBatch, reply};
use holdfast_proto::peer::ReadIndexRequest;
use holdfast_state::mutant;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{AsyncRuntime, ReadPolicy};

use super::batch_queue::{BatchQueue, MAX_QUEUED};
use super::{Core, RaftOf};
use crate::transport::{PeerError, Transport};
use crate::types::NodeError;

type Outcome = Result<(), NodeError>;

/// Reads that await a read index.
#[derive(Default)]
pub(crate) struct ReadQueue(BatchQueue<State>);

#[derive(Default)]
struct State {
    waiting: Vec<Waiter>,
    /// The reads of the current round, stored here so that [`ReadQueue::expire`] can reach them.
    round: Vec<Waiter>,
}

struct Waiter {
    reply: Reply<Outcome>,
    deadline: Duration,
}

impl ReadQueue {
    /// Queues a read for the next round, unless the queue is full.
    pub(crate) fn submit(
        &self,
        now: Duration,
        timeout: Duration,
    ) -> Result<impl Future<Output = Outcome> + use<>, NodeError> {
        let (reply, response) = reply();
        let deadline = now + timeout;
        self.0.push(|state| {
            if state.waiting.len() + state.round.len() >= MAX_QUEUED {
                return Err(NodeError::TooManyRequests);
            }
            state.waiting.push(Waiter { reply, deadline });
            Ok(true)
        })?;
        Ok(async { response.await.unwrap_or(Err(NodeError::Stopped)) })
    }

    pub(crate) fn close(&self, error: &NodeError) {
        self.0.close(error);
        self.fail_until(Duration::MAX, error);
    }

    pub(crate) fn expire(&self, now: Duration) {
        self.fail_until(now, &NodeError::Timeout);
    }

    /// Fails the reads whose deadline is `until` or earlier.
    fn fail_until(&self, until: Duration, error: &NodeError) {
        let is_due = |waiter: &mut Waiter| waiter.deadline <= until;
        let due = self.0.with(|State { waiting, round }| {
            let waiting = waiting.extract_if(.., is_due);
            waiting.chain(round.extract_if(.., is_due)).collect()
        });
        respond(due, &Err(error.clone()));
    }

    /// Starts a round once a read is queued. Returns false when closed.
    async fn begin(&self) -> bool {
        let begin = |state: &mut State| {
            state.round = std::mem::take(&mut state.waiting);
            (!state.round.is_empty()).then_some(())
        };
        self.0.next(begin).await.is_some()
    }

    /// Returns whether all reads of the current round have failed.
    fn is_round_over(&self) -> bool {
        self.0.with(|state| state.round.is_empty())
    }

    fn end(&self, outcome: &Outcome) {
        respond(
            self.0.with(|state| std::mem::take(&mut state.round)),
            outcome,
        );
    }
}

fn respond(waiters: Vec<Waiter>, outcome: &Outcome) {
    let mut replies = ReplyBatch::default();
    for waiter in waiters {
        replies.add(waiter.reply, outcome.clone());
    }
    replies.send();
}

/// The maximum delay before a round is retried during a leader change.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(10);

/// How long a follower waits for the leader's response before it retries.
const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs rounds until the node stops. A round fails if it gets no read index within `leader_timeout`.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    leader_timeout: Duration,
) {
    while core.reads.begin().await {
        let outcome = confirm(&raft, &core, &*transport, leader_timeout).await;
        core.reads.end(&outcome);
    }
}

async fn confirm<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
    leader_timeout: Duration,
) -> Outcome {
    let until = core.clock.now() + leader_timeout;
    // Each attempt requests a new read index. One is never reused across leaders or attempts.
    let index = loop {
        let error = match read_index::<R>(raft, core, transport).await {
            Ok(index) => break index,
            Err(NodeError::Stopped) => return Err(NodeError::Stopped),
            Err(error) => error,
        };
        if core.clock.now() >= until || core.reads.is_round_over() {
            return Err(error);
        }
        // Retry immediately if the leader changes.
        let last_leader = core.leader();
        let leader_changed = std::future::poll_fn(|context| {
            core.leader_waker.register(context.waker());
            match core.leader() == last_leader {
                true => Poll::Pending,
                false => Poll::Ready(()),
            }
        });
        let _ = R::timeout(MAX_RETRY_DELAY, leader_changed).await;
    };
    let index = if mutant::is_enabled("read-before-apply") {
        0
    } else {
        index
    };
    std::future::poll_fn(|context| {
        core.applied_waker.register(context.waker());
        // If the leader that returned the index is gone, that entry may never be applied. So the round also ends when
        // it has no waiters left, to avoid blocking the next one.
        if core.applied_index() >= index || core.reads.is_round_over() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    Ok(())
}

/// Returns the index that a read starting now must observe.
async fn read_index<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
) -> Result<u64, NodeError> {
    let leader = core.leader().ok_or(NodeError::NoLeader)?;
    let is_leader = leader == core.member_id;
    if mutant::is_enabled(if is_leader {
        "read-unconfirmed"
    } else {
        "read-locally"
    }) {
        return Ok(core.applied_index());
    }
    if !is_leader {
        let rpc = transport.control(leader).read_index(ReadIndexRequest {});
        return match R::timeout(RPC_TIMEOUT, rpc).await {
            Ok(Ok(response)) => Ok(response.index),
            Ok(Err(PeerError::NotConnected(_))) => Err(NodeError::NoLeader),
            Ok(Err(_)) => Err(NodeError::LeaderChanged),
            Err(_) => Err(NodeError::Timeout),
        };
    }
    let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
    match linearizer {
        Ok(linearizer) => Ok(linearizer.read_log_id().index()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
            Err(NodeError::NoLeader)
        }
        Err(RaftError::APIError(_)) => Err(NodeError::Timeout),
        Err(RaftError::Fatal(_)) => Err(NodeError::Stopped),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn reads_are_rejected_while_the_queue_is_full() {
        let reads = ReadQueue::default();
        let submit = || reads.submit(Duration::ZERO, Duration::MAX);
        for _ in 0..MAX_QUEUED {
            assert!(submit().is_ok());
        }
        assert_eq!(submit().err(), Some(NodeError::TooManyRequests));
        assert_eq!(reads.begin().now_or_never(), Some(true));
        let error = submit().err();
        assert_eq!(
            error,
            Some(NodeError::TooManyRequests),
            "the current round counts too"
        );
        reads.end(&Ok(()));
        assert!(submit().is_ok());
    }
}

//! Finds read points: a read point is the entry that a linearizable read must see. Waiting reads share one confirmation
//! round, and those that come meanwhile share the next. No clock is involved, and no later read uses a round's result.
//!
//! A member that does not lead asks the leader for the point, and serves the read itself.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use holdfast_net::shard::{Bulk, Reply, reply};
use holdfast_proto::peer::ReadIndexRequest;
use holdfast_state::mutant;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{AsyncRuntime, ReadPolicy};

use super::batch_queue::{BatchQueue, MAX_QUEUED};
use super::{Core, RaftOf};
use crate::transport::{LinkError, Transport};
use crate::types::CallError;

type Outcome = Result<(), CallError>;

/// Reads that wait for a read point.
#[derive(Default)]
pub(crate) struct Reads(BatchQueue<State>);

#[derive(Default)]
struct State {
    waiting: Vec<Waiter>,
    /// The round under way; held here so that [`Reads::expire`] reaches it.
    round: Vec<Waiter>,
}

struct Waiter {
    reply: Reply<Outcome>,
    deadline: Duration,
}

impl Reads {
    /// Joins the next round, unless too many wait already.
    pub(crate) fn submit(
        &self,
        now: Duration,
        timeout: Duration,
    ) -> Result<impl Future<Output = Outcome> + use<>, CallError> {
        let (reply, response) = reply();
        let deadline = now + timeout;
        self.0.push(|state| {
            if state.waiting.len() + state.round.len() >= MAX_QUEUED {
                return Err(CallError::TooManyRequests);
            }
            state.waiting.push(Waiter { reply, deadline });
            Ok(true)
        })?;
        Ok(async { response.await.unwrap_or(Err(CallError::Stopped)) })
    }

    pub(crate) fn close(&self, error: &CallError) {
        self.0.close(error);
        self.fail_until(Duration::MAX, error);
    }

    pub(crate) fn expire(&self, now: Duration) {
        self.fail_until(now, &CallError::Timeout);
    }

    /// Fails the reads whose deadline is `until` or earlier.
    fn fail_until(&self, until: Duration, error: &CallError) {
        let is_due = |waiter: &mut Waiter| waiter.deadline <= until;
        let due = self.0.with(|State { waiting, round }| {
            let waiting = waiting.extract_if(.., is_due);
            waiting.chain(round.extract_if(.., is_due)).collect()
        });
        answer(due, &Err(error.clone()));
    }

    /// Starts a round once a read is queued. Returns false when closed.
    async fn begin(&self) -> bool {
        let begin = |state: &mut State| {
            state.round = std::mem::take(&mut state.waiting);
            (!state.round.is_empty()).then_some(())
        };
        self.0.next(begin).await.is_some()
    }

    /// Whether all reads of the current round have failed.
    fn is_round_over(&self) -> bool {
        self.0.with(|state| state.round.is_empty())
    }

    fn end(&self, outcome: &Outcome) {
        answer(
            self.0.with(|state| std::mem::take(&mut state.round)),
            outcome,
        );
    }
}

fn answer(waiters: Vec<Waiter>, outcome: &Outcome) {
    let mut bulk = Bulk::default();
    for waiter in waiters {
        bulk.add(waiter.reply, outcome.clone());
    }
    bulk.send();
}

/// The longest pause between two tries of one round, while the leader changes.
const PAUSE: Duration = Duration::from_millis(10);

/// How long the leader may take to answer, before it is asked anew.
const ANSWER: Duration = Duration::from_secs(1);

/// Confirms round after round until the node stops. Gives a round up once it has had no leader for `patience`.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    patience: Duration,
) {
    while core.reads.begin().await {
        let outcome = confirm(&raft, &core, &*transport, patience).await;
        core.reads.end(&outcome);
    }
}

async fn confirm<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
    patience: Duration,
) -> Outcome {
    let until = core.clock.now() + patience;
    // Each try asks anew: a point is never carried over from one leader, or one try, to the next.
    let index = loop {
        let error = match point::<R>(raft, core, transport).await {
            Ok(index) => break index,
            Err(CallError::Stopped) => return Err(CallError::Stopped),
            Err(error) => error,
        };
        if core.clock.now() >= until || core.reads.is_round_over() {
            return Err(error);
        }
        // A new leader is asked at once.
        let known = core.leader();
        let another = std::future::poll_fn(|context| {
            core.leader_waker.register(context.waker());
            match core.leader() == known {
                true => Poll::Pending,
                false => Poll::Ready(()),
            }
        });
        let _ = R::timeout(PAUSE, another).await;
    };
    let index = if mutant::is_on("read-before-apply") {
        0
    } else {
        index
    };
    std::future::poll_fn(|context| {
        core.applied_waker.register(context.waker());
        // If the leader that named the point is gone, that entry may never come. So the round also ends when nobody
        // waits for it any more: it must not hold up the next one.
        if core.applied_index() >= index || core.reads.is_round_over() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    Ok(())
}

/// The entry that a read of this moment must see.
async fn point<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    transport: &dyn Transport,
) -> Result<u64, CallError> {
    let leader = core.leader().ok_or(CallError::NoLeader)?;
    let is_here = leader == core.member_id;
    if mutant::is_on(if is_here {
        "read-unconfirmed"
    } else {
        "read-locally"
    }) {
        return Ok(core.applied_index());
    }
    if !is_here {
        let asked = transport.control(leader).read_index(ReadIndexRequest {});
        return match R::timeout(ANSWER, asked).await {
            Ok(Ok(reply)) => Ok(reply.index),
            Ok(Err(LinkError::NotConnected(_))) => Err(CallError::NoLeader),
            Ok(Err(_)) => Err(CallError::LeaderChanged),
            Err(_) => Err(CallError::Timeout),
        };
    }
    let point = raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
    match point {
        Ok(point) => Ok(point.read_log_id().index()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
            Err(CallError::NoLeader)
        }
        Err(RaftError::APIError(_)) => Err(CallError::Timeout),
        Err(RaftError::Fatal(_)) => Err(CallError::Stopped),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn over_the_limit_reads_are_refused_until_others_have_their_answer() {
        let reads = Reads::default();
        let submit = || reads.submit(Duration::ZERO, Duration::MAX);
        for _ in 0..MAX_QUEUED {
            assert!(submit().is_ok());
        }
        assert_eq!(submit().err(), Some(CallError::TooManyRequests));
        assert_eq!(reads.begin().now_or_never(), Some(true));
        let error = submit().err();
        assert_eq!(error, Some(CallError::TooManyRequests), "they still wait");
        reads.end(&Ok(()));
        assert!(submit().is_ok());
    }
}

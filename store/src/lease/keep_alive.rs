//! The keep-alives that wait for a round.

use std::time::Duration;

use holdfast_net::shard::{Reply, ReplyBatch, reply};

use crate::runtime::batch_queue::{BatchQueue, MAX_QUEUED};
use crate::types::{KeepAliveResult, NodeError};

/// The maximum number of leases in one keep-alive round.
pub(super) const MAX_LEASES_PER_ROUND: usize = 10_000;

pub(super) type Outcome = Result<Vec<KeepAliveResult>, NodeError>;

/// Queued keep-alive requests.
#[derive(Default)]
pub(crate) struct KeepAliveQueue(BatchQueue<State>);

#[derive(Default)]
struct State {
    waiting: Vec<KeepAlive>,
    /// The total number of lease IDs in `waiting`.
    leases: usize,
}

pub(super) struct KeepAlive {
    pub(super) ids: Vec<i64>,
    reply: Reply<Outcome>,
    pub(super) deadline: Duration,
}

impl KeepAliveQueue {
    /// Queues a request for the next round, unless the queue is full.
    pub(super) fn submit(
        &self,
        ids: Vec<i64>,
        deadline: Duration,
    ) -> Result<impl Future<Output = Outcome> + use<>, NodeError> {
        let (reply, response) = reply();
        self.0.push(|state| {
            if state.leases >= MAX_QUEUED {
                return Err(NodeError::TooManyRequests);
            }
            state.leases += ids.len();
            state.waiting.push(KeepAlive {
                ids,
                reply,
                deadline,
            });
            Ok(true)
        })?;
        Ok(async { response.await.unwrap_or(Err(NodeError::Stopped)) })
    }

    /// Puts requests back at the front of the queue. If it is closed they are dropped, and fail as stopped.
    pub(super) fn requeue(&self, requests: Vec<KeepAlive>) {
        let _ = self.0.push(|state| {
            state.leases += requests
                .iter()
                .map(|request| request.ids.len())
                .sum::<usize>();
            state.waiting.splice(..0, requests);
            Ok(true)
        });
    }

    /// Fails the queued requests and all later ones.
    pub(super) fn close(&self, error: &NodeError) {
        self.0.close(error);
        respond(self.0.with(std::mem::take).waiting, &Err(error.clone()));
    }

    /// Waits for the requests of the next round. Returns `None` when closed.
    pub(super) async fn next(&self) -> Option<Vec<KeepAlive>> {
        let take = |state: &mut State| {
            let mut count = 0;
            let overflows = |request: &KeepAlive| {
                count += request.ids.len();
                count > MAX_LEASES_PER_ROUND
            };
            let end = state.waiting.iter().position(overflows);
            let end = end.map_or(state.waiting.len(), |end| end.max(1));
            let requests: Vec<KeepAlive> = state.waiting.drain(..end).collect();
            state.leases -= requests
                .iter()
                .map(|request| request.ids.len())
                .sum::<usize>();
            (!requests.is_empty()).then_some(requests)
        };
        self.0.next(take).await
    }
}

pub(super) fn respond(requests: Vec<KeepAlive>, outcome: &Outcome) {
    let mut replies = ReplyBatch::default();
    let mut start = 0;
    for request in requests {
        let end = start + request.ids.len();
        let slice = outcome.as_ref().map(|all| all[start..end].to_vec());
        replies.add(request.reply, slice.map_err(Clone::clone));
        start = end;
    }
    replies.send();
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn keep_alives_are_rejected_while_the_queue_is_full() {
        let renewals = KeepAliveQueue::default();
        let submit = |leases| renewals.submit(vec![1; leases], Duration::MAX);
        assert!(submit(MAX_QUEUED - 1).is_ok());
        assert!(submit(1).is_ok());
        assert_eq!(submit(1).err(), Some(NodeError::TooManyRequests));
        assert!(renewals.next().now_or_never().flatten().is_some());
        assert!(submit(1).is_ok());
    }
}

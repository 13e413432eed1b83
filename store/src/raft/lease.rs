//! The lease loops of a running node: keep-alives, TTL queries, and expiry on the leader.
//!
//! Queued keep-alives share a round, and rounds are pipelined, as for reads. The leader first renews the leases and then
//! confirms its leadership. So no other leader can have expired them earlier, and a later leader gives each its full
//! TTL again. The response reflects the state after the confirmation. Followers forward their rounds to the leader.

use std::sync::Arc;
use std::time::Duration;

use holdfast_net::shard::{Reply, ReplyBatch, reply};
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Command, LeaseCheckpoints};
use holdfast_proto::etcd::etcdserverpb::LeaseCheckpoint;
use holdfast_proto::peer::{LeasesRequest, LeasesResponse, leases_response};
use holdfast_state::mutant;
use openraft::AsyncRuntime;
use tokio::sync::Semaphore;

use super::Core;
use super::batch_queue::{BatchQueue, MAX_QUEUED};
use crate::lease::Renewal;
use crate::transport::{PeerError, Transport};
use crate::types::{KeepAliveResult, LeaseTtlStatus, NodeError};

/// How often to check for expired leases.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of leases expired per check, so that mass expiry does not starve other commands.
const MAX_EXPIRIES_PER_CHECK: usize = 200;

/// The maximum number of checkpoints in one command. Each check proposes at most one such command.
const MAX_CHECKPOINTS_PER_COMMAND: usize = 1_000;

/// The timeout for the leader's own commands. They are proposed again if still needed.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(7);

/// The delay before a round is retried during a leader change.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// How long a follower waits for the leader's response before it retries.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of keep-alive rounds in flight. Further keep-alives share the next one.
const MAX_ROUNDS: usize = 32;

/// The maximum number of leases in one keep-alive round.
const MAX_LEASES_PER_ROUND: usize = 10_000;

/// The maximum number of leases in a peer's request. No correct member sends this many.
const MAX_LEASES_PER_REQUEST: usize = 10 * MAX_LEASES_PER_ROUND;

type Outcome = Result<Vec<KeepAliveResult>, NodeError>;

/// Queued keep-alive requests.
#[derive(Default)]
pub(crate) struct KeepAliveQueue(BatchQueue<State>);

#[derive(Default)]
struct State {
    waiting: Vec<KeepAlive>,
    /// The total number of lease IDs in `waiting`.
    leases: usize,
}

struct KeepAlive {
    ids: Vec<i64>,
    reply: Reply<Outcome>,
    deadline: Duration,
}

impl KeepAliveQueue {
    /// Queues a request for the next round, unless the queue is full.
    pub(crate) fn submit(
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
    fn requeue(&self, requests: Vec<KeepAlive>) {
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
    pub(crate) fn close(&self, error: &NodeError) {
        self.0.close(error);
        respond(self.0.with(std::mem::take).waiting, &Err(error.clone()));
    }

    /// Waits for the requests of the next round. Returns `None` when closed.
    async fn next(&self) -> Option<Vec<KeepAlive>> {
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

fn respond(requests: Vec<KeepAlive>, outcome: &Outcome) {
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

/// Runs keep-alive rounds until the node stops.
pub(super) async fn run<R: AsyncRuntime>(core: Arc<Core>, transport: Arc<dyn Transport>) {
    let rounds = Arc::new(Semaphore::new(MAX_ROUNDS));
    while let Ok(permit) = rounds.clone().acquire_owned().await
        && let Some(requests) = core.renewals.next().await
    {
        let (core, transport) = (core.clone(), transport.clone());
        drop(R::spawn(async move {
            run_round::<R>(&core, &*transport, requests).await;
            drop(permit);
        }));
    }
}

async fn run_round<R: AsyncRuntime>(
    core: &Core,
    transport: &dyn Transport,
    requests: Vec<KeepAlive>,
) {
    let ids = requests.iter().flat_map(|request| &request.ids);
    let ids: Vec<i64> = ids.copied().collect();
    match renew::<R>(core, transport, &ids).await {
        Err(error) if error != NodeError::Stopped => {
            let now = core.clock.now();
            let (timed_out, rest) = requests
                .into_iter()
                .partition(|request| request.deadline <= now);
            respond(timed_out, &Err(error));
            R::sleep(RETRY_DELAY).await;
            core.renewals.requeue(rest);
        }
        outcome => respond(requests, &outcome),
    }
}

async fn renew<R: AsyncRuntime>(core: &Core, transport: &dyn Transport, ids: &[i64]) -> Outcome {
    let leader = core.leader().ok_or(NodeError::NoLeader)?;
    if leader == core.member_id {
        return renew_local(core, ids).await;
    }
    let request = LeasesRequest {
        renew: ids.to_vec(),
        time_to_live_id: 0,
    };
    let response = request_leader::<R>(transport, leader, request).await?;
    if response.renewed.len() != ids.len() {
        return Err(NodeError::LeaderChanged);
    }
    Ok(response
        .renewed
        .iter()
        .map(|result| match result.is_pending {
            true => KeepAliveResult::Pending,
            false => KeepAliveResult::Ttl(result.ttl),
        })
        .collect())
}

async fn request_leader<R: AsyncRuntime>(
    transport: &dyn Transport,
    leader: u64,
    request: LeasesRequest,
) -> Result<LeasesResponse, NodeError> {
    match R::timeout(RPC_TIMEOUT, transport.control(leader).leases(request)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(PeerError::NotConnected(_))) => Err(NodeError::NoLeader),
        Ok(Err(_)) => Err(NodeError::LeaderChanged),
        Err(_) => Err(NodeError::Timeout),
    }
}

/// Renews leases on the leader.
async fn renew_local(core: &Core, ids: &[i64]) -> Outcome {
    core.sync_lessor();
    let Some(term) = core.lessor.term() else {
        // The first entry of this leader's term is not applied yet. Wait for it.
        core.reads.submit(core.clock.now(), RPC_TIMEOUT)?.await?;
        return Err(NodeError::NoLeader);
    };
    let now = core.clock.now();
    let renew = || Vec::from_iter(ids.iter().map(|&id| core.lessor.renew(id, now)));
    // The leases must not expire during the leadership confirmation.
    renew();
    if !mutant::is_enabled("renewal-unconfirmed") {
        core.reads.submit(now, RPC_TIMEOUT)?.await?;
    }
    // A follower may apply a grant or a revoke before the leader does. Only now has the leader applied everything that
    // a client could have observed.
    let renewals = renew();
    // Do not wait for the log here: on a stalled disk, that would block the keep-alives of all other leases.
    if renewals.contains(&Renewal::Checkpointed) {
        let to_clear = core.lessor.checkpoints_to_clear(ids, now);
        for chunk in to_clear.chunks(MAX_CHECKPOINTS_PER_COMMAND) {
            let cleared: Vec<_> = chunk.iter().map(|&id| (id, 0)).collect();
            submit(core, checkpoint_op(term, &cleared));
        }
    }
    core.sync_lessor();
    if core.lessor.term() != Some(term) {
        return Err(NodeError::LeaderChanged);
    }
    let renewed = renewals
        .iter()
        .filter(|result| matches!(result, Renewal::Renewed { .. }));
    core.metrics.leases_renewed.inc_by(renewed.count() as u64);
    renewals
        .iter()
        .map(|renewal| match *renewal {
            Renewal::Renewed { ttl } => Ok(KeepAliveResult::Ttl(ttl)),
            Renewal::Unknown => Ok(KeepAliveResult::Ttl(0)),
            Renewal::Expiring | Renewal::Checkpointed => Ok(KeepAliveResult::Pending),
            Renewal::NotLeader => Err(NodeError::LeaderChanged),
        })
        .collect()
}

fn checkpoint_op(term: u64, remaining: &[(i64, i64)]) -> Op {
    let checkpoint = |&(id, remaining_ttl): &(i64, i64)| LeaseCheckpoint { id, remaining_ttl };
    Op::LeaseCheckpoints(LeaseCheckpoints {
        term,
        checkpoints: remaining.iter().map(checkpoint).collect(),
    })
}

/// Proposes one of the leader's own commands without waiting for the result. The lessor retries if it has no effect.
fn submit(core: &Core, op: Op) {
    let command = Command {
        member_id: core.member_id,
        boot_count: core.boot_count,
        op: Some(op),
        ..Command::default()
    };
    drop(
        core.proposals
            .submit(command, core.clock.now(), PROPOSAL_TIMEOUT, None),
    );
}

/// Returns a lease's remaining TTL according to the leader, or `None` if the lease does not exist.
pub(super) async fn time_to_live<R: AsyncRuntime>(
    core: &Core,
    transport: &dyn Transport,
    id: i64,
) -> Result<Option<LeaseTtlStatus>, NodeError> {
    let leader = core.leader().ok_or(NodeError::NoLeader)?;
    if leader == core.member_id {
        return time_to_live_local(core, id).await;
    }
    let request = LeasesRequest {
        renew: Vec::new(),
        time_to_live_id: id,
    };
    let response = request_leader::<R>(transport, leader, request).await?;
    Ok(response.time_to_live.map(|time_to_live| LeaseTtlStatus {
        granted_ttl: time_to_live.granted_ttl,
        remaining: Duration::from_millis(time_to_live.remaining_ms),
    }))
}

async fn time_to_live_local(core: &Core, id: i64) -> Result<Option<LeaseTtlStatus>, NodeError> {
    core.reads.submit(core.clock.now(), RPC_TIMEOUT)?.await?;
    core.sync_lessor();
    let Some(term) = core.lessor.term() else {
        return Err(NodeError::LeaderChanged);
    };
    let lease_ttl = core.reader.leases().lease_ttl(id);
    let remaining = core.lessor.remaining(id, core.clock.now());
    core.sync_lessor();
    if core.lessor.term() != Some(term) {
        return Err(NodeError::LeaderChanged);
    }
    Ok(lease_ttl
        .zip(remaining)
        .map(|(lease_ttl, remaining)| LeaseTtlStatus {
            granted_ttl: lease_ttl.ttl,
            remaining,
        }))
}

/// Handles a peer's `Leases` request.
pub(super) async fn handle_leases(
    core: &Core,
    request: LeasesRequest,
) -> Result<LeasesResponse, NodeError> {
    if !core.is_leader() {
        return Err(NodeError::NoLeader);
    }
    if request.renew.len() > MAX_LEASES_PER_REQUEST {
        return Err(NodeError::TooManyRequests);
    }
    let mut response = LeasesResponse::default();
    if !request.renew.is_empty() {
        let renewed = renew_local(core, &request.renew).await?;
        response.renewed = renewed
            .into_iter()
            .map(|result| match result {
                KeepAliveResult::Ttl(ttl) => leases_response::Renewed {
                    ttl,
                    is_pending: false,
                },
                KeepAliveResult::Pending => leases_response::Renewed {
                    ttl: 0,
                    is_pending: true,
                },
            })
            .collect();
    }
    if request.time_to_live_id != 0 {
        response.time_to_live = time_to_live_local(core, request.time_to_live_id)
            .await?
            .map(|status| leases_response::TimeToLive {
                granted_ttl: status.granted_ttl,
                remaining_ms: u64::try_from(status.remaining.as_millis()).unwrap_or(u64::MAX),
            });
    }
    Ok(response)
}

/// Proposes lease expiries and checkpoints while this member is the leader.
pub(super) async fn run_expiry<R: AsyncRuntime>(core: Arc<Core>) {
    while !core.is_stopping() {
        R::sleep(EXPIRY_CHECK_INTERVAL).await;
        core.sync_lessor();
        let now = core.clock.now();
        if let Some(expired) = core.lessor.expired(now, MAX_EXPIRIES_PER_CHECK) {
            core.metrics.leases_expired.inc_by(expired.len() as u64);
            for expiry in expired {
                submit(&core, Op::LeaseExpiry(expiry));
            }
        }
        if let Some((term, remaining)) = core.lessor.checkpoints(now, MAX_CHECKPOINTS_PER_COMMAND)
            && !remaining.is_empty()
        {
            submit(&core, checkpoint_op(term, &remaining));
        }
    }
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

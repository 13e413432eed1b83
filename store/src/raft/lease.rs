//! Leases on a running node: keeps them alive, asks the leader how much time they have left, and lets the leader end
//! those whose time is up.
//!
//! Requests to keep leases alive share a round if they come together, as reads do. The leader first renews the leases,
//! and then confirms that it still leads: so nobody else can have ended one before, and a new leader gives each its
//! full time again. It answers by the state that it has after the confirmation. Other members send their rounds to the
//! leader.

use std::sync::Arc;
use std::time::Duration;

use holdfast_net::shard::{Bulk, Reply, reply};
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Command, LeaseCheckpoints};
use holdfast_proto::etcd::etcdserverpb::LeaseCheckpoint;
use holdfast_proto::peer::{LeasesReply, LeasesRequest, leases_reply};
use holdfast_state::mutant;
use openraft::AsyncRuntime;

use super::Core;
use super::batch_queue::{BatchQueue, MAX_QUEUED};
use crate::lease::Renewal;
use crate::transport::{LinkError, Transport};
use crate::types::{CallError, LeaseLeft, Renewed};

/// Between two looks for leases that are over.
const LOOK: Duration = Duration::from_millis(100);

/// Most leases that are ended in one look: if very many end together, other commands still get their turn.
const ENDED_AT_ONCE: usize = 200;

/// Most leases whose remaining time one command notes. There is one such command in each look.
const NOTED_AT_ONCE: usize = 1_000;

/// How long a command of the leader itself may take; after that it is proposed again if it is still needed.
const COMMAND: Duration = Duration::from_secs(7);

/// Between two tries of one round, while the leader changes.
const PAUSE: Duration = Duration::from_millis(10);

/// How long the leader may take to answer another member, before it is asked anew.
const ANSWER: Duration = Duration::from_secs(2);

/// Leases that one round takes on.
const ROUND: usize = 10_000;

/// Leases that one message may name: more than any member sends.
const MOST: usize = 10 * ROUND;

type Outcome = Result<Vec<Renewed>, CallError>;

/// Requests to keep leases alive.
#[derive(Default)]
pub(crate) struct Renewals(BatchQueue<State>);

#[derive(Default)]
struct State {
    waiting: Vec<KeepAlive>,
    /// How many leases these name.
    leases: usize,
}

struct KeepAlive {
    ids: Vec<i64>,
    reply: Reply<Outcome>,
    deadline: Duration,
}

impl Renewals {
    /// Joins the next round, unless too many leases wait already.
    pub(crate) fn submit(
        &self,
        ids: Vec<i64>,
        deadline: Duration,
    ) -> Result<impl Future<Output = Outcome> + use<>, CallError> {
        let (reply, response) = reply();
        self.0.push(|state| {
            if state.leases >= MAX_QUEUED {
                return Err(CallError::TooManyRequests);
            }
            state.leases += ids.len();
            state.waiting.push(KeepAlive {
                ids,
                reply,
                deadline,
            });
            Ok(true)
        })?;
        Ok(async { response.await.unwrap_or(Err(CallError::Stopped)) })
    }

    /// Puts requests back at the front of the queue. If it is closed they are dropped, and fail as stopped.
    fn put_back(&self, requests: Vec<KeepAlive>) {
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
    pub(crate) fn close(&self, error: &CallError) {
        self.0.close(error);
        answer(self.0.with(std::mem::take).waiting, &Err(error.clone()));
    }

    /// Waits for the requests of the next round. Returns `None` when closed.
    async fn next(&self) -> Option<Vec<KeepAlive>> {
        let take = |state: &mut State| {
            let mut count = 0;
            let overflows = |request: &KeepAlive| {
                count += request.ids.len();
                count > ROUND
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

fn answer(requests: Vec<KeepAlive>, outcome: &Outcome) {
    let mut bulk = Bulk::default();
    let mut begin = 0;
    for request in requests {
        let end = begin + request.ids.len();
        let share = outcome.as_ref().map(|all| all[begin..end].to_vec());
        bulk.add(request.reply, share.map_err(Clone::clone));
        begin = end;
    }
    bulk.send();
}

/// Keeps leases alive, round after round, until the node stops.
pub(super) async fn run<R: AsyncRuntime>(core: Arc<Core>, transport: Arc<dyn Transport>) {
    while let Some(requests) = core.renewals.next().await {
        let ids: Vec<i64> = requests
            .iter()
            .flat_map(|request| &request.ids)
            .copied()
            .collect();
        match renew::<R>(&core, &*transport, &ids).await {
            Err(error) if error != CallError::Stopped => {
                // The next round takes along those who have come meanwhile, so that their deadlines move as well.
                let now = core.clock.now();
                let (late, rest) = requests
                    .into_iter()
                    .partition(|request| request.deadline <= now);
                answer(late, &Err(error));
                core.renewals.put_back(rest);
                R::sleep(PAUSE).await;
            }
            outcome => answer(requests, &outcome),
        }
    }
}

async fn renew<R: AsyncRuntime>(core: &Core, transport: &dyn Transport, ids: &[i64]) -> Outcome {
    let leader = core.leader().ok_or(CallError::NoLeader)?;
    if leader == core.member_id {
        return renew_here(core, ids).await;
    }
    let request = LeasesRequest {
        renew: ids.to_vec(),
        look: 0,
    };
    let reply = ask::<R>(transport, leader, request).await?;
    if reply.renewed.len() != ids.len() {
        return Err(CallError::LeaderChanged);
    }
    Ok(reply
        .renewed
        .iter()
        .map(|one| match one.is_pending {
            true => Renewed::Pending,
            false => Renewed::Ttl(one.ttl),
        })
        .collect())
}

async fn ask<R: AsyncRuntime>(
    transport: &dyn Transport,
    leader: u64,
    request: LeasesRequest,
) -> Result<LeasesReply, CallError> {
    match R::timeout(ANSWER, transport.control(leader).leases(request)).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(LinkError::NotConnected(_))) => Err(CallError::NoLeader),
        Ok(Err(_)) => Err(CallError::LeaderChanged),
        Err(_) => Err(CallError::Timeout),
    }
}

/// Keeps leases alive on the leader.
async fn renew_here(core: &Core, ids: &[i64]) -> Outcome {
    core.follow_leadership();
    let Some(term) = core.lessor.term() else {
        // The first entry of this leader's term is not applied yet: wait for it.
        core.reads.submit(core.clock.now(), ANSWER)?.await?;
        return Err(CallError::NoLeader);
    };
    let now = core.clock.now();
    let renew = || Vec::from_iter(ids.iter().map(|&id| core.lessor.renew(id, now)));
    // The leases must not run out during the confirmation.
    renew();
    if !mutant::is_on("renewal-unconfirmed") {
        core.reads.submit(now, ANSWER)?.await?;
    }
    // A follower may apply a grant or a revoke before the leader does. Only now has the leader applied all that a client
    // could know of.
    let renewals = renew();
    // Nobody waits for the log here: on a stalled disk, that would hold up the keep-alives of all other leases.
    if renewals.contains(&Renewal::Checkpointed) {
        let to_clear = core.lessor.checkpoints_to_clear(ids, now);
        for part in to_clear.chunks(NOTED_AT_ONCE) {
            let cleared: Vec<_> = part.iter().map(|&id| (id, 0)).collect();
            submit(core, note(term, &cleared));
        }
    }
    core.follow_leadership();
    if core.lessor.term() != Some(term) {
        return Err(CallError::LeaderChanged);
    }
    let renewed = renewals
        .iter()
        .filter(|one| matches!(one, Renewal::Renewed { .. }));
    core.metrics.leases_renewed.inc_by(renewed.count() as u64);
    renewals
        .iter()
        .map(|renewal| match *renewal {
            Renewal::Renewed { ttl } => Ok(Renewed::Ttl(ttl)),
            Renewal::Unknown => Ok(Renewed::Ttl(0)),
            Renewal::Ending | Renewal::Checkpointed => Ok(Renewed::Pending),
            Renewal::NotLeading => Err(CallError::LeaderChanged),
        })
        .collect()
}

fn note(term: u64, left: &[(i64, i64)]) -> Op {
    let checkpoint = |&(id, remaining_ttl): &(i64, i64)| LeaseCheckpoint { id, remaining_ttl };
    Op::LeaseCheckpoints(LeaseCheckpoints {
        term,
        checkpoints: left.iter().map(checkpoint).collect(),
    })
}

/// Proposes a command of the leader itself. Nobody waits for the outcome: the lessor asks again if it had no effect.
fn submit(core: &Core, op: Op) {
    let command = Command {
        member: core.member_id,
        boot: core.boot,
        op: Some(op),
        ..Command::default()
    };
    drop(
        core.proposals
            .submit(command, core.clock.now(), COMMAND, None),
    );
}

/// How much time a lease has left, by the leader; none if there is no such lease.
pub(super) async fn left<R: AsyncRuntime>(
    core: &Core,
    transport: &dyn Transport,
    id: i64,
) -> Result<Option<LeaseLeft>, CallError> {
    let leader = core.leader().ok_or(CallError::NoLeader)?;
    if leader == core.member_id {
        return left_here(core, id).await;
    }
    let request = LeasesRequest {
        renew: Vec::new(),
        look: id,
    };
    let reply = ask::<R>(transport, leader, request).await?;
    Ok(reply.seen.map(|seen| LeaseLeft {
        granted: seen.ttl,
        left: Duration::from_millis(seen.left_ms),
    }))
}

async fn left_here(core: &Core, id: i64) -> Result<Option<LeaseLeft>, CallError> {
    core.reads.submit(core.clock.now(), ANSWER)?.await?;
    core.follow_leadership();
    let Some(term) = core.lessor.term() else {
        return Err(CallError::LeaderChanged);
    };
    let granted = core.reader.leases().lease_ttl(id);
    let left = core.lessor.left(id, core.clock.now());
    core.follow_leadership();
    if core.lessor.term() != Some(term) {
        return Err(CallError::LeaderChanged);
    }
    Ok(granted.zip(left).map(|(granted, left)| LeaseLeft {
        granted: granted.ttl,
        left,
    }))
}

/// Answers another member.
pub(super) async fn answer_peer(
    core: &Core,
    request: LeasesRequest,
) -> Result<LeasesReply, CallError> {
    if !core.is_leader() {
        return Err(CallError::NoLeader);
    }
    if request.renew.len() > MOST {
        return Err(CallError::TooManyRequests);
    }
    let mut reply = LeasesReply::default();
    if !request.renew.is_empty() {
        let renewed = renew_here(core, &request.renew).await?;
        reply.renewed = renewed
            .into_iter()
            .map(|one| match one {
                Renewed::Ttl(ttl) => leases_reply::Renewed {
                    ttl,
                    is_pending: false,
                },
                Renewed::Pending => leases_reply::Renewed {
                    ttl: 0,
                    is_pending: true,
                },
            })
            .collect();
    }
    if request.look != 0 {
        reply.seen = left_here(core, request.look)
            .await?
            .map(|left| leases_reply::Seen {
                ttl: left.granted,
                left_ms: u64::try_from(left.left.as_millis()).unwrap_or(u64::MAX),
            });
    }
    Ok(reply)
}

/// Ends leases whose time is up, and notes what the others have left, while this member leads.
pub(super) async fn look_after<R: AsyncRuntime>(core: Arc<Core>) {
    while !core.is_stopping() {
        R::sleep(LOOK).await;
        core.follow_leadership();
        let now = core.clock.now();
        if let Some(over) = core.lessor.over(now, ENDED_AT_ONCE) {
            core.metrics.leases_expired.inc_by(over.len() as u64);
            for expiry in over {
                submit(&core, Op::LeaseExpiry(expiry));
            }
        }
        if let Some((term, left)) = core.lessor.checkpoints(now, NOTED_AT_ONCE)
            && !left.is_empty()
        {
            submit(&core, note(term, &left));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn over_the_limit_renewals_are_refused_until_others_have_their_turn() {
        let renewals = Renewals::default();
        let submit = |leases| renewals.submit(vec![1; leases], Duration::MAX);
        assert!(submit(MAX_QUEUED - 1).is_ok());
        assert!(submit(1).is_ok());
        assert_eq!(submit(1).err(), Some(CallError::TooManyRequests));
        assert!(renewals.next().now_or_never().flatten().is_some());
        assert!(submit(1).is_ok());
    }
}

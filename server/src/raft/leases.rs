//! Leases on a running node: keeps them alive, asks the leader how much time they have left, and lets the leader end
//! those whose time is up.
//!
//! Requests to keep leases alive share a round if they come together, as reads do. The leader first renews the leases,
//! and then confirms that it still leads: so nobody else can have ended one before, and a new leader gives each its
//! full time again. It answers by the state that it has after the confirmation. Other members send their rounds to the
//! leader.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use openraft::AsyncRuntime;
use parking_lot::Mutex;
use proto::command::command::Op;
use proto::command::{Command, LeaseCheckpoints};
use proto::etcd::etcdserverpb::LeaseCheckpoint;
use proto::peer::{LeasesReply, LeasesRequest, leases_reply};
use store::mutant;

use super::Core;
use super::proposer::MAX_WAITING;
use crate::lessor::Renewal;
use crate::node::{CallError, LeaseLeft, Renewed};
use crate::peer::{LinkError, Transport};
use crate::shard::{Bulk, Reply, Waiting, reply};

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
pub(crate) struct Renewals {
    state: Mutex<State>,
    waker: AtomicWaker,
}

#[derive(Default)]
struct State {
    waiting: Vec<Wish>,
    /// How many leases these name.
    leases: usize,
    is_round_under_way: bool,
    is_closed: bool,
}

struct Wish {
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
    ) -> Result<Waiting<Outcome>, CallError> {
        let (reply, waiting) = reply();
        let wake = {
            let mut state = self.state.lock();
            if state.is_closed {
                return Err(CallError::Stopped);
            }
            if state.leases >= MAX_WAITING {
                return Err(CallError::TooManyRequests);
            }
            state.leases += ids.len();
            state.waiting.push(Wish {
                ids,
                reply,
                deadline,
            });
            state.waiting.len() == 1 && !state.is_round_under_way
        };
        if wake {
            self.waker.wake();
        }
        Ok(waiting)
    }

    /// Puts requests back at the front of the queue.
    fn put_back(&self, wishes: Vec<Wish>) {
        let mut state = self.state.lock();
        if state.is_closed {
            drop(state);
            return answer(wishes, &Err(CallError::Stopped));
        }
        state.leases += wishes.iter().map(|wish| wish.ids.len()).sum::<usize>();
        state.waiting.splice(..0, wishes);
    }

    /// Takes nothing more, and answers those who wait.
    pub(crate) fn close(&self, error: &CallError) {
        let waiting = {
            let mut state = self.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.waiting)
        };
        answer(waiting, &Err(error.clone()));
        self.waker.wake();
    }

    /// The next round, once somebody waits; none when closed.
    async fn next(&self) -> Option<Vec<Wish>> {
        std::future::poll_fn(|context| {
            self.waker.register(context.waker());
            let mut state = self.state.lock();
            if state.is_closed {
                return Poll::Ready(None);
            }
            state.is_round_under_way = !state.waiting.is_empty();
            if state.waiting.is_empty() {
                return Poll::Pending;
            }
            let mut count = 0;
            let fits = |wish: &Wish| {
                count += wish.ids.len();
                count > ROUND
            };
            let end = state
                .waiting
                .iter()
                .position(fits)
                .map_or(state.waiting.len(), |end| end.max(1));
            let wishes: Vec<Wish> = state.waiting.drain(..end).collect();
            state.leases -= wishes.iter().map(|wish| wish.ids.len()).sum::<usize>();
            Poll::Ready(Some(wishes))
        })
        .await
    }
}

fn answer(wishes: Vec<Wish>, outcome: &Outcome) {
    let mut bulk = Bulk::default();
    let mut begin = 0;
    for wish in wishes {
        let end = begin + wish.ids.len();
        let share = outcome.as_ref().map(|all| all[begin..end].to_vec());
        bulk.add(wish.reply, share.map_err(Clone::clone));
        begin = end;
    }
    bulk.send();
}

/// Keeps leases alive, round after round, until the node stops.
pub(super) async fn run<R: AsyncRuntime>(core: Arc<Core>, transport: Arc<dyn Transport>) {
    while let Some(wishes) = core.renewals.next().await {
        let ids: Vec<i64> = wishes.iter().flat_map(|wish| &wish.ids).copied().collect();
        match renew::<R>(&core, &*transport, &ids).await {
            Err(error) if error != CallError::Stopped => {
                // The next round takes along those who have come meanwhile, so that their deadlines move as well.
                let now = core.clock.now();
                let (late, rest) = wishes.into_iter().partition(|wish| wish.deadline <= now);
                answer(late, &Err(error));
                core.renewals.put_back(rest);
                R::sleep(PAUSE).await;
            }
            outcome => answer(wishes, &outcome),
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
    let granted = core.reader.leases().term(id);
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
        assert!(submit(MAX_WAITING - 1).is_ok());
        assert!(submit(1).is_ok());
        assert_eq!(submit(1).err(), Some(CallError::TooManyRequests));
        assert!(renewals.next().now_or_never().flatten().is_some());
        assert!(submit(1).is_ok());
    }
}

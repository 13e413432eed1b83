//! All waiting commands become one raft entry: the costs of consensus are paid once for each batch.
//!
//! There is no timer: a lone command is proposed at once. Under load, commands that queue up while earlier entries are
//! written to the log go together.
//!
//! On the leader, commands that other members received join the batch. Other members send their batch to the leader,
//! once: whatever happens to it there, it is not sent again. The answers come from this member's own apply worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::shard::{Bulk, Reply, reply};
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_reply::Outcome;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use openraft::{AsyncRuntime, OptionalSend};
use prost::Message;
use tokio::sync::oneshot;

use super::batch_queue::{BatchQueue, MAX_QUEUED};
use super::forward::Forwarder;
use super::types::{Commands, RaftLogId, Types};
use super::{Core, RaftOf, feature_level};
use crate::storage::peer_progress::Memory;
use crate::storage::quota::Accepted;
use crate::storage::write_gate::Admission;
use crate::transport::Transport;
use crate::types::{CallError, Proposed};

/// Entries on their way into the log. With one, all that comes while it is written and synced shares the next:
/// larger entries are worth more than a disk that never idles (measured: 19.5 us server CPU a put, 24 us with two).
const MAX_IN_FLIGHT: usize = 1;
/// Entries proposed and not yet applied. If apply stalls, new commands wait here and not in the log: here they are
/// counted and can be refused.
const MAX_OPEN: usize = 64;
/// An entry is closed once it is this large, so that replication and apply go in steps.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// How many bytes of commands may be queued.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// This many commands or bytes get an entry of their own at once. Fewer wait until the committed commands are applied:
/// their callers are about to send more, and an entry costs about as much as ten commands. (Three members, 16 x 8
/// clients, one after the other: puts of 256 bytes 58.8 us instead of 66.8, updates of 1 KiB 92.1 instead of 103; a
/// lone client and one member are as before.)
const ENOUGH: usize = 64;
const ENOUGH_BYTES: usize = 256 << 10;
/// How often to look whether there is a leader again.
const LOOK_FOR_LEADER: Duration = Duration::from_millis(5);

/// The caller that waits for a command's answer.
pub(crate) struct Waiter {
    pub(crate) reply: Reply<Proposed>,
    pub(crate) since: Duration,
    pub(crate) deadline: Duration,
}

/// Commands that wait for their turn.
#[derive(Default)]
pub(crate) struct Proposals {
    queue: BatchQueue<Queue>,
    in_flight: AtomicUsize,
    /// Entries and commands that were proposed and have no outcome here yet.
    open_entries: AtomicUsize,
    open_commands: AtomicUsize,
    /// Entries of this member's commands that are committed and not applied here yet.
    applying: AtomicUsize,
    /// At the last look, commands were waiting for such entries to be applied.
    was_held: AtomicBool,
    /// Apply is stalled: send the waiting commands anyway.
    is_let_go: AtomicBool,
    failed: AtomicU64,
}

/// A command that waits for its turn.
struct Queued {
    command: Command,
    waiter: Waiter,
    /// What counts against the quota until the command has its outcome.
    accepted: Option<Accepted>,
}

/// Commands that another member received.
struct Forwarded {
    /// An encoded batch of nothing but commands.
    commands: Bytes,
    count: usize,
    reply: Reply<Outcome>,
}

/// What goes into one entry.
#[derive(Default)]
struct Batched {
    commands: Vec<Queued>,
    forwarded: Vec<Forwarded>,
}

#[derive(Default)]
struct Queue {
    commands: Vec<Queued>,
    forwarded: Vec<Forwarded>,
    bytes: usize,
}

impl Proposals {
    /// Queues a command; the future resolves with its answer.
    pub(crate) fn submit(
        &self,
        command: Command,
        now: Duration,
        timeout: Duration,
        accepted: Option<Accepted>,
    ) -> Result<oneshot::Receiver<Proposed>, CallError> {
        let (reply, response) = reply();
        let bytes = command.encoded_len();
        let queued = Queued {
            command,
            waiter: Waiter {
                reply,
                since: now,
                deadline: now + timeout,
            },
            accepted,
        };
        self.push(bytes, |queue| queue.commands.push(queued))
            .inspect_err(|_| self.count_failed())?;
        Ok(response)
    }

    /// Adds `bytes` of commands with `add`, unless the queue is full or closed.
    fn push(&self, bytes: usize, add: impl FnOnce(&mut Queue)) -> Result<(), CallError> {
        self.queue.push(|queue| {
            let queued = queue.waiting() + self.open_commands.load(Ordering::Relaxed);
            if queued >= MAX_QUEUED || queue.bytes >= MAX_QUEUED_BYTES {
                return Err(CallError::TooManyRequests);
            }
            let before = queue.amount();
            queue.bytes += bytes;
            add(queue);
            // Otherwise the entry in flight wakes the proposer when it is committed.
            Ok(before != queue.amount() && self.in_flight.load(Ordering::SeqCst) < MAX_IN_FLIGHT)
        })
    }

    /// Queues a batch that another member received; the future resolves with its outcome. `level` is the cluster's.
    pub(crate) fn submit_forwarded(
        &self,
        request: ForwardRequest,
        admission: &Admission,
        level: u32,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let count = usize::try_from(request.count).unwrap_or(usize::MAX);
        // Refuse what not all members know: it would stop those that apply it, and no such follower would take it.
        let understood = Batch::decode(request.commands.clone()).ok();
        let understood = understood.and_then(|mut batch| {
            let commands = std::mem::take(&mut batch.commands);
            let is_understood = batch == Batch::default()
                && commands.len() == count
                && commands.iter().all(|one| {
                    holdfast_state::types::feature_level::is_supported(one.op.as_ref(), level)
                });
            is_understood.then_some(commands)
        });
        let Some(commands) = understood else {
            tracing::warn!(
                "refused commands from another member, because not all members understand them"
            );
            return Err(Outcome::TooManyRequests);
        };
        // The member that received them has looked at its own disk only.
        let mut ops = commands.iter().filter_map(|one| one.op.as_ref());
        if !ops.all(|op| admission.has_space_for(op)) {
            return Err(Outcome::NoSpace);
        }
        let (reply, response) = reply();
        let bytes = request.commands.len();
        let forwarded = Forwarded {
            commands: request.commands,
            count,
            reply,
        };
        match self.push(bytes, |queue| queue.forwarded.push(forwarded)) {
            Ok(()) => Ok(response),
            Err(CallError::TooManyRequests) => Err(Outcome::TooManyRequests),
            Err(_) => Err(Outcome::NoLeader),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.with(|queue| queue.commands.len())
    }

    fn is_empty(&self) -> bool {
        self.queue.with(|queue| queue.amount() == Amount::Nothing)
    }

    pub(crate) fn count_failed(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Takes nothing more and answers what waits with the error.
    pub(crate) fn close(&self, error: &CallError) {
        self.queue.close(error);
        self.refuse(error);
    }

    /// Fails all queued commands. They were not proposed.
    pub(crate) fn refuse(&self, error: &CallError) {
        let queue = self.queue.with(std::mem::take);
        for forwarded in queue.forwarded {
            forwarded.reply.send(Outcome::NoLeader);
        }
        self.fail(queue.commands, error);
    }

    /// Fails the commands whose deadline passed before they were proposed.
    pub(crate) fn expire(&self, now: Duration) {
        let expired = self.queue.with(|queue| {
            let is_expired = |queued: &mut Queued| queued.waiter.deadline <= now;
            let expired: Vec<_> = queue.commands.extract_if(.., is_expired).collect();
            if !expired.is_empty() {
                queue.bytes = queue.count_bytes();
            }
            expired
        });
        self.fail(expired, &CallError::Timeout);
    }

    fn fail(&self, commands: Vec<Queued>, error: &CallError) {
        let mut bulk = Bulk::default();
        for queued in commands {
            self.count_failed();
            let failed = Proposed {
                result: Err(error.clone()),
                stages: [Duration::ZERO; 3],
            };
            bulk.add(queued.waiter.reply, failed);
        }
        bulk.send();
    }

    /// Waits until a batch may be proposed. Returns `None` when closed.
    async fn next(&self) -> Option<Batched> {
        let take = |queue: &mut Queue| {
            let is_due = match queue.amount() {
                Amount::Nothing => false,
                Amount::Little => {
                    self.applying.load(Ordering::SeqCst) == 0
                        || self.is_let_go.swap(false, Ordering::SeqCst)
                }
                Amount::Enough => true,
            };
            let has_capacity = self.in_flight.load(Ordering::SeqCst) < MAX_IN_FLIGHT
                && self.open_entries.load(Ordering::SeqCst) < MAX_OPEN;
            (is_due && has_capacity).then(|| queue.take())
        };
        self.queue.next(take).await
    }

    /// An entry is on its way.
    pub(crate) fn opened(&self, commands: usize) {
        self.open_entries.fetch_add(1, Ordering::SeqCst);
        self.open_commands.fetch_add(commands, Ordering::Relaxed);
    }

    /// An entry has its outcome.
    pub(crate) fn ended(&self, commands: usize) {
        self.open_commands.fetch_sub(commands, Ordering::Relaxed);
        if self.open_entries.fetch_sub(1, Ordering::SeqCst) >= MAX_OPEN {
            self.queue.wake();
        }
    }

    /// An entry of this member's commands is committed and about to be applied.
    pub(crate) fn applying(&self) {
        self.applying.fetch_add(1, Ordering::SeqCst);
    }

    /// Such an entry is applied, or nobody waits for it any more.
    pub(crate) fn applied(&self) {
        // An empty queue needs no proposer: to wake it would delay this answer. Later commands wake it themselves.
        if self.applying.fetch_sub(1, Ordering::SeqCst) == 1 && !self.is_empty() {
            self.queue.wake();
        }
    }

    /// Sends commands that were already held back at the last call: apply is stalled here, but may work on the other
    /// members.
    pub(crate) fn look_at_held(&self) {
        let waits = !self.is_empty();
        let is_held = waits && self.applying.load(Ordering::SeqCst) > 0;
        if self.was_held.swap(is_held, Ordering::Relaxed) && is_held {
            self.is_let_go.store(true, Ordering::SeqCst);
            self.queue.wake();
        }
    }

    /// A batch has left for the log, here or on the leader.
    pub(crate) fn took_off(&self) {
        self.in_flight.fetch_add(1, Ordering::SeqCst);
    }

    /// A batch is committed, or will not be.
    pub(crate) fn landed(&self) {
        self.in_flight.fetch_sub(1, Ordering::SeqCst);
        self.queue.wake();
    }
}

/// How much waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Amount {
    Nothing,
    /// So little that it waits for more commands, if any are about to come.
    Little,
    Enough,
}

impl Queue {
    fn amount(&self) -> Amount {
        if self.commands.is_empty() && self.forwarded.is_empty() {
            Amount::Nothing
        } else if self.waiting() < ENOUGH && self.bytes < ENOUGH_BYTES {
            Amount::Little
        } else {
            Amount::Enough
        }
    }

    fn waiting(&self) -> usize {
        let forwarded: usize = self.forwarded.iter().map(|forwarded| forwarded.count).sum();
        self.commands.len() + forwarded
    }

    fn count_bytes(&self) -> usize {
        let own = self.commands.iter();
        let own: usize = own.map(|queued| queued.command.encoded_len()).sum();
        let forwarded = self.forwarded.iter();
        own + forwarded
            .map(|forwarded| forwarded.commands.len())
            .sum::<usize>()
    }

    /// Takes what fits into one entry, from both queues.
    fn take(&mut self) -> Batched {
        if self.bytes <= MAX_ENTRY_BYTES {
            self.bytes = 0;
            return Batched {
                commands: std::mem::take(&mut self.commands),
                forwarded: std::mem::take(&mut self.forwarded),
            };
        }
        // Forwarded batches go first: each may be as large as an entry. But half of the entry is for this member's own
        // commands, or an endless stream of forwarded ones would keep them waiting for ever.
        let forwarded = self.forwarded.iter().map(|batch| batch.commands.len());
        let (forwarded, taken) = count_within(forwarded, MAX_ENTRY_BYTES / 2);
        let own = self.commands.iter();
        let own = own.map(|queued| queued.command.encoded_len());
        let room = (MAX_ENTRY_BYTES / 2).max(MAX_ENTRY_BYTES.saturating_sub(taken));
        let (commands, own) = count_within(own, room);
        let bytes = taken + own;
        let (rest, rest_forwarded) = (
            self.commands.split_off(commands),
            self.forwarded.split_off(forwarded),
        );
        self.bytes = self.bytes.saturating_sub(bytes);
        Batched {
            commands: std::mem::replace(&mut self.commands, rest),
            forwarded: std::mem::replace(&mut self.forwarded, rest_forwarded),
        }
    }
}

/// How many of these lengths, laid end to end, begin within the room, and their sum.
fn count_within(lengths: impl Iterator<Item = usize>, room: usize) -> (usize, usize) {
    let mut sum = 0;
    let count = lengths
        .take_while(|length| {
            let begins = sum < room;
            sum += if begins { *length } else { 0 };
            begins
        })
        .count();
    (count, sum)
}

/// Where a batch goes.
enum Route {
    Here,
    To(u64),
    Nowhere,
}

/// Finds out where the next batch goes. If there is no leader, waits for one, but not for ever.
async fn route<R: AsyncRuntime>(core: &Core, patience: Duration) -> Route {
    let until = core.clock.now() + patience;
    loop {
        match core.leader() {
            Some(leader) if leader == core.member_id => return Route::Here,
            Some(leader) => return Route::To(leader),
            None if core.clock.now() >= until => return Route::Nowhere,
            None => R::sleep(LOOK_FOR_LEADER).await,
        }
    }
}

/// Proposes batch after batch until the node stops.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    memory: Arc<Memory>,
    patience: Duration,
) {
    let mut sequence = 1;
    let mut forwarder = Forwarder::new(core.clone(), transport);
    let mut is_lost = false;
    while let Some(batched) = core.proposals.next().await {
        // Once a batch has waited in vain for a leader, the next ones wait only briefly.
        let patience = if is_lost { LOOK_FOR_LEADER } else { patience };
        let route = route::<R>(&core, patience).await;
        is_lost = matches!(route, Route::Nowhere);
        let first = sequence;
        let count = batched.commands.len();
        let mut batch = Batch {
            commands: Vec::with_capacity(count),
            ..Batch::default()
        };
        let mut waiters = Vec::with_capacity(count);
        let mut accepted = Vec::with_capacity(count);
        for mut queued in batched.commands {
            queued.command.sequence = sequence;
            sequence += 1;
            batch.commands.push(queued.command);
            waiters.push(queued.waiter);
            accepted.extend(queued.accepted);
        }
        if count > 0 {
            core.expect(first, waiters, accepted);
        }
        // Batches that others sent here while this member led are not sent on: their callers would wait twice.
        let forwarded = match route {
            Route::Here => batched.forwarded,
            _ => {
                for forwarded in batched.forwarded {
                    forwarded.reply.send(Outcome::NoLeader);
                }
                Vec::new()
            }
        };
        match route {
            Route::Here if count + forwarded.len() > 0 => {
                batch.format = holdfast_state::BATCH_FORMAT;
                batch.feature_level = feature_level::next::<R>(&raft, &core, &memory);
                batch.leader_time_ms = core.clock.wall_ms();
                let mut encoded = batch.encode_to_vec();
                // In protobuf, appending one message to another joins their repeated fields.
                for forwarded in &forwarded {
                    encoded.extend_from_slice(&forwarded.commands);
                }
                core.proposals.took_off();
                if count == 0 {
                    core.proposals.opened(0);
                }
                let responder = Responder {
                    core: core.clone(),
                    first: (count > 0).then_some(first),
                    forwarded: forwarded.into_iter().map(|batch| batch.reply).collect(),
                    in_flight: true,
                    error: error_of::<R>,
                };
                let encoded = Commands(encoded.into());
                if let Err(error) = raft.client_write_ff(encoded, Some(responder)).await {
                    core.stop_for(format!("consensus ended: {error}"));
                    return;
                }
            }
            Route::To(leader) if count > 0 => {
                core.proposals.took_off();
                let commands = batch.encode_to_vec().into();
                forwarder.send::<R>(leader, first, commands, count as u64);
            }
            Route::Nowhere if count > 0 => core.fail(first, &CallError::NoLeader),
            _ => {}
        }
    }
}

/// Hears from openraft about one entry. The answers themselves come from apply.
pub struct Responder<T> {
    core: Arc<Core>,
    /// The number of this member's first command in the entry, if it has any.
    first: Option<u64>,
    /// Tells the members that forwarded the other commands.
    forwarded: Vec<Reply<Outcome>>,
    in_flight: bool,
    /// Gets the error out of openraft's result; none if the entry was applied.
    error: fn(&T) -> Option<CallError>,
}

impl<T> Responder<T> {
    fn landed(&mut self, outcome: Outcome) {
        for reply in self.forwarded.drain(..) {
            reply.send(outcome);
        }
        if std::mem::take(&mut self.in_flight) {
            self.core.proposals.landed();
        }
    }
}

impl<T> Drop for Responder<T> {
    fn drop(&mut self) {
        self.landed(Outcome::Unknown);
        if self.first.is_none() {
            self.core.proposals.ended(0);
        }
    }
}

impl<R: AsyncRuntime, T: OptionalSend + 'static> openraft::raft::responder::Responder<Types<R>, T>
    for Responder<T>
{
    fn on_commit(&mut self, _: RaftLogId) {
        if let Some(first) = self.first {
            self.core.committed(first);
        }
        self.landed(Outcome::Committed);
    }

    fn on_complete(mut self, result: T) {
        let error = (self.error)(&result);
        self.landed(match &error {
            None => Outcome::Committed,
            Some(CallError::NoLeader) => Outcome::NoLeader,
            Some(_) => Outcome::Unknown,
        });
        if let (Some(first), Some(error)) = (self.first, error) {
            self.core.fail(first, &error);
        }
    }
}

fn error_of<R: AsyncRuntime>(result: &ClientWriteResult<Types<R>>) -> Option<CallError> {
    match result {
        Ok(_) => None,
        Err(ClientWriteError::ForwardToLeader(_)) => Some(CallError::NoLeader),
        // The entry may have been committed through another leader: unknown, and never retried.
        Err(_) => Some(CallError::LeaderChanged),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use holdfast_proto::command::command::Op;
    use holdfast_proto::etcd::etcdserverpb::PutRequest;
    use holdfast_state::{CommandResult, RequestError};

    use super::*;
    use crate::raft::bare;
    use crate::raft::node::Call;
    use crate::storage::quota::Quota;

    #[test]
    fn a_write_counts_against_the_quota_until_its_outcome_even_if_its_caller_left() {
        let (node, core) = bare::node(Admission {
            quota: Quota::new(10_000),
            ..Admission::default()
        });
        let fits = |charge| {
            core.admission.quota.look(&*core.engine);
            core.admission.quota.accept(charge).is_some()
        };
        assert!(fits(5_000));
        let put = Op::Put(PutRequest {
            value: vec![0; 6_000].into(),
            ..PutRequest::default()
        });
        let call = Call::new(Duration::ZERO);
        // Polled once, then dropped: its caller is gone.
        assert!(node.propose(&call, put).now_or_never().is_none());
        assert!(!fits(5_000), "it waits for its turn");
        let queued = core.proposals.next().now_or_never().flatten().unwrap();
        let (mut waiters, mut accepted) = (Vec::new(), Vec::new());
        for queued in queued.commands {
            waiters.push(queued.waiter);
            accepted.extend(queued.accepted);
        }
        core.expect(1, waiters, accepted);
        core.expire();
        assert!(!fits(5_000), "it is in the log, and nobody waits for it");
        core.answer(vec![CommandResult {
            member: 1,
            boot: 1,
            sequence: 1,
            result: Err(RequestError::KeyNotFound),
        }]);
        assert!(fits(5_000), "it has its outcome");
    }

    #[test]
    fn large_batches_from_other_members_do_not_delay_own_commands() {
        let mut queue = Queue::default();
        let mut own = 0;
        for _ in 0..10 {
            for _ in 0..2 {
                queue.forwarded.push(Forwarded {
                    commands: vec![0; MAX_ENTRY_BYTES].into(),
                    count: 2,
                    reply: reply().0,
                });
            }
            queue.commands.push(Queued {
                command: Command {
                    op: Some(Op::Put(PutRequest {
                        value: vec![0; MAX_ENTRY_BYTES / 2].into(),
                        ..PutRequest::default()
                    })),
                    ..Command::default()
                },
                waiter: Waiter {
                    reply: reply().0,
                    since: Duration::ZERO,
                    deadline: Duration::MAX,
                },
                accepted: None,
            });
            queue.bytes = queue.count_bytes();
            let taken = queue.take();
            assert_eq!(taken.forwarded.len(), 1, "others have their turn");
            own += taken.commands.len();
            assert_eq!(queue.bytes, queue.count_bytes());
        }
        assert_eq!(own, 10, "none waits while others always have more");
    }

    #[test]
    fn a_small_batch_waits_until_the_committed_commands_are_applied() {
        let (node, core) = bare::node(Admission {
            quota: Quota::new(1 << 30),
            ..Admission::default()
        });
        let call = Call::new(Duration::ZERO);
        let mut callers = Vec::new();
        let mut propose = |count: usize| {
            for _ in 0..count {
                let mut caller = Box::pin(node.propose(&call, Op::Put(PutRequest::default())));
                assert!(caller.as_mut().now_or_never().is_none());
                callers.push(caller);
            }
        };
        let next = || core.proposals.next().now_or_never().flatten();
        let expect = |first, batched: Batched| {
            let waiters = batched.commands.into_iter().map(|queued| queued.waiter);
            core.expect(first, waiters.collect(), Vec::new());
        };
        let answer = |sequence| {
            core.answer(vec![CommandResult {
                member: 1,
                boot: 1,
                sequence,
                result: Err(RequestError::KeyNotFound),
            }]);
        };

        propose(1);
        expect(1, next().expect("nothing is ahead of a lone command"));
        propose(1);
        expect(2, next().expect("nobody knows when that one is committed"));
        core.committed(1);
        propose(1);
        assert!(next().is_none(), "its answer is about to come");
        answer(1);
        expect(3, next().expect("it is applied"));
        core.committed(2);
        core.committed(2);
        propose(ENOUGH - 1);
        assert!(next().is_none());
        propose(1);
        assert_eq!(next().map(|batched| batched.commands.len()), Some(ENOUGH));
        propose(1);
        core.proposals.look_at_held();
        assert!(next().is_none());
        core.proposals.look_at_held();
        assert!(next().is_some(), "apply stands still");
        propose(1);
        assert!(next().is_none());
        core.fail(2, &CallError::LeaderChanged);
        assert!(next().is_some(), "nobody waits for it any more");
    }
}

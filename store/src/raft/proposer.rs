//! Batches all queued commands into one Raft entry, so that the cost of consensus is paid once per batch.
//!
//! There is no timer: a single command is proposed immediately. Under load, the commands that arrive while the previous
//! entry is being written form the next batch.
//!
//! On the leader, commands forwarded by other members join the batch. A follower forwards its batch to the leader
//! exactly once, and never retries it. Responses come from this member's own apply worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::shard::{Reply, ReplyBatch, reply};
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_response::Outcome;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use openraft::{AsyncRuntime, OptionalSend};
use prost::Message;
use tokio::sync::oneshot;

use super::batch_queue::{BatchQueue, MAX_QUEUED};
use super::forward::Forwarder;
use super::types::{Commands, RaftLogId, Types};
use super::{Core, RaftOf, feature_level};
use crate::storage::peer_progress::PeerProgressStore;
use crate::storage::quota::QuotaReservation;
use crate::storage::write_gate::WriteGate;
use crate::transport::Transport;
use crate::types::{NodeError, ProposalResult};

/// The maximum number of uncommitted entries. With one, everything that arrives during its write and sync shares the
/// next entry. Larger entries gain more than pipelining does (measured: 19.5 us of server CPU per put, against 24 us
/// with two).
const MAX_IN_FLIGHT: usize = 1;
/// The maximum number of entries that are proposed but not applied. If apply stalls, new commands wait in the queue
/// instead of the log, where they can be counted and rejected.
const MAX_OPEN_ENTRIES: usize = 64;
/// An entry is closed at this size, so that replication and apply proceed in bounded steps.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The maximum size of all queued commands.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// A batch with this many commands or bytes is proposed immediately. A smaller one waits until the committed commands
/// are applied, because their clients are about to send more, and an entry costs about as much as ten commands.
/// (Measured with three members and 16 x 8 sequential clients: 58.8 us instead of 66.8 for 256-byte puts, and 92.1
/// instead of 103 for 1 KiB updates. A single client or a single member is unaffected.)
const MIN_BATCH_COMMANDS: usize = 64;
const MIN_BATCH_BYTES: usize = 256 << 10;
/// How often to check whether a leader has been elected.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A request that awaits a command's response.
pub(crate) struct Waiter {
    pub(crate) reply: Reply<ProposalResult>,
    pub(crate) since: Duration,
    pub(crate) deadline: Duration,
}

/// Commands that have not been proposed yet.
#[derive(Default)]
pub(crate) struct ProposalQueue {
    queue: BatchQueue<Queue>,
    in_flight: AtomicUsize,
    /// The number of entries and commands that were proposed and have not completed locally.
    open_entries: AtomicUsize,
    open_commands: AtomicUsize,
    /// The number of entries with local commands that are committed but not yet applied.
    applying: AtomicUsize,
    /// Whether commands were waiting for such entries at the last tick.
    was_deferred: AtomicBool,
    /// Set when apply is stalled, so that the deferred commands are proposed anyway.
    is_released: AtomicBool,
    failed: AtomicU64,
}

/// A queued command.
struct Queued {
    command: Command,
    waiter: Waiter,
    /// The quota reservation, held until the command completes.
    reservation: Option<QuotaReservation>,
}

/// Commands forwarded by another member.
struct Forwarded {
    /// An encoded batch in which only `commands` is set.
    commands: Bytes,
    count: usize,
    reply: Reply<Outcome>,
}

/// The contents of one entry.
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

impl ProposalQueue {
    /// Queues a command. The returned future resolves with its response.
    pub(crate) fn submit(
        &self,
        command: Command,
        now: Duration,
        timeout: Duration,
        reservation: Option<QuotaReservation>,
    ) -> Result<oneshot::Receiver<ProposalResult>, NodeError> {
        let (reply, response) = reply();
        let bytes = command.encoded_len();
        let queued = Queued {
            command,
            waiter: Waiter {
                reply,
                since: now,
                deadline: now + timeout,
            },
            reservation,
        };
        self.push(bytes, |queue| queue.commands.push(queued))
            .inspect_err(|_| self.count_failed())?;
        Ok(response)
    }

    /// Adds `bytes` of commands with `add`, unless the queue is full or closed.
    fn push(&self, bytes: usize, add: impl FnOnce(&mut Queue)) -> Result<(), NodeError> {
        self.queue.push(|queue| {
            let queued = queue.waiting() + self.open_commands.load(Ordering::Relaxed);
            if queued >= MAX_QUEUED || queue.bytes >= MAX_QUEUED_BYTES {
                return Err(NodeError::TooManyRequests);
            }
            let before = queue.backlog();
            queue.bytes += bytes;
            add(queue);
            // If an entry is in flight, its commit wakes the proposer instead.
            Ok(before != queue.backlog() && self.in_flight.load(Ordering::SeqCst) < MAX_IN_FLIGHT)
        })
    }

    /// Queues a forwarded batch. The returned future resolves with its outcome. `feature_level` is the cluster's.
    pub(crate) fn submit_forwarded(
        &self,
        request: ForwardRequest,
        write_gate: &WriteGate,
        feature_level: u32,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let count = usize::try_from(request.count).unwrap_or(usize::MAX);
        // Reject commands that some members do not support: such a follower would reject the entry, or stop when
        // applying it.
        let decoded = Batch::decode(request.commands.clone()).ok();
        let decoded = decoded.and_then(|mut batch| {
            let commands = std::mem::take(&mut batch.commands);
            let is_supported = batch == Batch::default()
                && commands.len() == count
                && commands.iter().all(|command| {
                    holdfast_state::types::feature_level::is_supported(
                        command.op.as_ref(),
                        feature_level,
                    )
                });
            is_supported.then_some(commands)
        });
        let Some(commands) = decoded else {
            tracing::warn!("rejected forwarded commands that not all members support");
            return Err(Outcome::TooManyRequests);
        };
        // The forwarding member has checked only its own disk.
        let mut ops = commands.iter().filter_map(|command| command.op.as_ref());
        if !ops.all(|op| write_gate.has_space_for(op)) {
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
            Err(NodeError::TooManyRequests) => Err(Outcome::TooManyRequests),
            Err(_) => Err(Outcome::NoLeader),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.with(|queue| queue.commands.len())
    }

    fn is_empty(&self) -> bool {
        self.queue.with(|queue| queue.backlog() == Backlog::Empty)
    }

    pub(crate) fn count_failed(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Closes the queue, and fails the queued commands with `error`.
    pub(crate) fn close(&self, error: &NodeError) {
        self.queue.close(error);
        self.fail_queued(error);
    }

    /// Fails all queued commands. They were not proposed.
    pub(crate) fn fail_queued(&self, error: &NodeError) {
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
        self.fail(expired, &NodeError::Timeout);
    }

    fn fail(&self, commands: Vec<Queued>, error: &NodeError) {
        let mut replies = ReplyBatch::default();
        for queued in commands {
            self.count_failed();
            let failed = ProposalResult {
                result: Err(error.clone()),
                stages: [Duration::ZERO; 3],
            };
            replies.add(queued.waiter.reply, failed);
        }
        replies.send();
    }

    /// Waits until a batch may be proposed. Returns `None` when closed.
    async fn next(&self) -> Option<Batched> {
        let take = |queue: &mut Queue| {
            let is_due = match queue.backlog() {
                Backlog::Empty => false,
                Backlog::Small => {
                    self.applying.load(Ordering::SeqCst) == 0
                        || self.is_released.swap(false, Ordering::SeqCst)
                }
                Backlog::Large => true,
            };
            let has_capacity = self.in_flight.load(Ordering::SeqCst) < MAX_IN_FLIGHT
                && self.open_entries.load(Ordering::SeqCst) < MAX_OPEN_ENTRIES;
            (is_due && has_capacity).then(|| queue.take())
        };
        self.queue.next(take).await
    }

    /// Records that an entry was proposed.
    pub(crate) fn entry_proposed(&self, commands: usize) {
        self.open_entries.fetch_add(1, Ordering::SeqCst);
        self.open_commands.fetch_add(commands, Ordering::Relaxed);
    }

    /// Records that an entry has completed.
    pub(crate) fn entry_completed(&self, commands: usize) {
        self.open_commands.fetch_sub(commands, Ordering::Relaxed);
        if self.open_entries.fetch_sub(1, Ordering::SeqCst) >= MAX_OPEN_ENTRIES {
            self.queue.wake();
        }
    }

    /// Records that an entry with local commands is committed and about to be applied.
    pub(crate) fn applying(&self) {
        self.applying.fetch_add(1, Ordering::SeqCst);
    }

    /// Records that such an entry was applied or failed.
    pub(crate) fn applied(&self) {
        // Waking the proposer for an empty queue would only delay this response. Later commands wake it themselves.
        if self.applying.fetch_sub(1, Ordering::SeqCst) == 1 && !self.is_empty() {
            self.queue.wake();
        }
    }

    /// Releases commands that were already deferred at the previous call. Apply is stalled on this member, but may be
    /// making progress on the others.
    pub(crate) fn release_stalled(&self) {
        let has_queued = !self.is_empty();
        let is_deferred = has_queued && self.applying.load(Ordering::SeqCst) > 0;
        if self.was_deferred.swap(is_deferred, Ordering::Relaxed) && is_deferred {
            self.is_released.store(true, Ordering::SeqCst);
            self.queue.wake();
        }
    }

    /// Records that a batch was submitted to the local log or forwarded to the leader.
    pub(crate) fn acquire_inflight(&self) {
        self.in_flight.fetch_add(1, Ordering::SeqCst);
    }

    /// Records that a batch was committed or has failed.
    pub(crate) fn release_inflight(&self) {
        self.in_flight.fetch_sub(1, Ordering::SeqCst);
        self.queue.wake();
    }
}

/// The size class of the queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Backlog {
    Empty,
    /// Small enough to wait for more commands, if any are expected.
    Small,
    Large,
}

impl Queue {
    fn backlog(&self) -> Backlog {
        if self.commands.is_empty() && self.forwarded.is_empty() {
            Backlog::Empty
        } else if self.waiting() < MIN_BATCH_COMMANDS && self.bytes < MIN_BATCH_BYTES {
            Backlog::Small
        } else {
            Backlog::Large
        }
    }

    fn waiting(&self) -> usize {
        let forwarded: usize = self.forwarded.iter().map(|forwarded| forwarded.count).sum();
        self.commands.len() + forwarded
    }

    fn count_bytes(&self) -> usize {
        let local = self.commands.iter();
        let local: usize = local.map(|queued| queued.command.encoded_len()).sum();
        let forwarded = self.forwarded.iter();
        local
            + forwarded
                .map(|forwarded| forwarded.commands.len())
                .sum::<usize>()
    }

    /// Takes as much as fits into one entry, from both queues.
    fn take(&mut self) -> Batched {
        if self.bytes <= MAX_ENTRY_BYTES {
            self.bytes = 0;
            return Batched {
                commands: std::mem::take(&mut self.commands),
                forwarded: std::mem::take(&mut self.forwarded),
            };
        }
        // Forwarded batches go first, and each may be as large as an entry. Half of the entry is reserved for local
        // commands, which a steady stream of forwarded ones would otherwise starve.
        let forwarded = self.forwarded.iter().map(|batch| batch.commands.len());
        let (forwarded, taken) = count_within(forwarded, MAX_ENTRY_BYTES / 2);
        let local = self.commands.iter();
        let local = local.map(|queued| queued.command.encoded_len());
        let budget = (MAX_ENTRY_BYTES / 2).max(MAX_ENTRY_BYTES.saturating_sub(taken));
        let (commands, local) = count_within(local, budget);
        let bytes = taken + local;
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

/// Returns how many of the consecutive items start within the budget, and their total length.
fn count_within(lengths: impl Iterator<Item = usize>, budget: usize) -> (usize, usize) {
    let mut sum = 0;
    let count = lengths
        .take_while(|length| {
            let begins = sum < budget;
            sum += if begins { *length } else { 0 };
            begins
        })
        .count();
    (count, sum)
}

/// The destination of a batch.
enum Route {
    Local,
    Forward(u64),
    NoLeader,
}

/// Returns the destination of the next batch. If there is no leader, waits up to `leader_timeout` for one.
async fn route<R: AsyncRuntime>(core: &Core, leader_timeout: Duration) -> Route {
    let until = core.clock.now() + leader_timeout;
    loop {
        match core.leader() {
            Some(leader) if leader == core.member_id => return Route::Local,
            Some(leader) => return Route::Forward(leader),
            None if core.clock.now() >= until => return Route::NoLeader,
            None => R::sleep(LEADER_POLL_INTERVAL).await,
        }
    }
}

/// Proposes batches until the node stops.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    peer_progress: Arc<PeerProgressStore>,
    leader_timeout: Duration,
) {
    let mut sequence = 1;
    let mut forwarder = Forwarder::new(core.clone(), transport);
    let mut is_leaderless = false;
    while let Some(batched) = core.proposals.next().await {
        // Once a batch has timed out waiting for a leader, the following ones fail fast.
        let leader_timeout = if is_leaderless {
            LEADER_POLL_INTERVAL
        } else {
            leader_timeout
        };
        let route = route::<R>(&core, leader_timeout).await;
        is_leaderless = matches!(route, Route::NoLeader);
        let first = sequence;
        let count = batched.commands.len();
        let mut batch = Batch {
            commands: Vec::with_capacity(count),
            ..Batch::default()
        };
        let mut waiters = Vec::with_capacity(count);
        let mut reservations = Vec::with_capacity(count);
        for mut queued in batched.commands {
            queued.command.sequence = sequence;
            sequence += 1;
            batch.commands.push(queued.command);
            waiters.push(queued.waiter);
            reservations.extend(queued.reservation);
        }
        if count > 0 {
            core.register_pending(first, waiters, reservations);
        }
        // Batches that were forwarded while this member was the leader are not forwarded again, because their clients
        // would wait twice.
        let forwarded = match route {
            Route::Local => batched.forwarded,
            _ => {
                for forwarded in batched.forwarded {
                    forwarded.reply.send(Outcome::NoLeader);
                }
                Vec::new()
            }
        };
        match route {
            Route::Local if count + forwarded.len() > 0 => {
                batch.format = holdfast_state::BATCH_FORMAT;
                batch.feature_level = feature_level::next::<R>(&raft, &core, &peer_progress);
                batch.leader_time_ms = core.clock.wall_ms();
                let mut encoded = batch.encode_to_vec();
                // In protobuf, appending one message to another joins their repeated fields.
                for forwarded in &forwarded {
                    encoded.extend_from_slice(&forwarded.commands);
                }
                core.proposals.acquire_inflight();
                if count == 0 {
                    core.proposals.entry_proposed(0);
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
                    core.stop_with_error(format!("raft stopped: {error}"));
                    return;
                }
            }
            Route::Forward(leader) if count > 0 => {
                core.proposals.acquire_inflight();
                let commands = batch.encode_to_vec().into();
                forwarder.send::<R>(leader, first, commands, count as u64);
            }
            Route::NoLeader if count > 0 => core.fail(first, &NodeError::NoLeader),
            _ => {}
        }
    }
}

/// Receives openraft's notifications for one entry. The responses themselves come from the apply worker.
pub(crate) struct Responder<T> {
    core: Arc<Core>,
    /// The sequence number of the first local command in the entry, if any.
    first: Option<u64>,
    /// Notifies the members that forwarded the other commands.
    forwarded: Vec<Reply<Outcome>>,
    in_flight: bool,
    /// Extracts the error from openraft's result, or returns `None` if the entry was applied.
    error: fn(&T) -> Option<NodeError>,
}

impl<T> Responder<T> {
    fn release_inflight(&mut self, outcome: Outcome) {
        for reply in self.forwarded.drain(..) {
            reply.send(outcome);
        }
        if std::mem::take(&mut self.in_flight) {
            self.core.proposals.release_inflight();
        }
    }
}

impl<T> Drop for Responder<T> {
    fn drop(&mut self) {
        self.release_inflight(Outcome::Unknown);
        if self.first.is_none() {
            self.core.proposals.entry_completed(0);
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
        self.release_inflight(Outcome::Committed);
    }

    fn on_complete(mut self, result: T) {
        let error = (self.error)(&result);
        self.release_inflight(match &error {
            None => Outcome::Committed,
            Some(NodeError::NoLeader) => Outcome::NoLeader,
            Some(_) => Outcome::Unknown,
        });
        if let (Some(first), Some(error)) = (self.first, error) {
            self.core.fail(first, &error);
        }
    }
}

fn error_of<R: AsyncRuntime>(result: &ClientWriteResult<Types<R>>) -> Option<NodeError> {
    match result {
        Ok(_) => None,
        Err(ClientWriteError::ForwardToLeader(_)) => Some(NodeError::NoLeader),
        // Another leader may have committed the entry. The outcome is unknown, so it is never retried.
        Err(_) => Some(NodeError::LeaderChanged),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use holdfast_proto::command::command::Op;
    use holdfast_proto::etcd::etcdserverpb::PutRequest;
    use holdfast_state::{CommandResult, RequestError};

    use super::*;
    use crate::raft::node::RequestContext;
    use crate::raft::test_node;
    use crate::storage::quota::Quota;

    #[test]
    fn a_cancelled_write_counts_against_the_quota_until_it_completes() {
        let (node, core) = test_node::node(WriteGate {
            quota: Quota::new(10_000),
            ..WriteGate::default()
        });
        let fits = |charge| {
            core.write_gate.quota.refresh(&*core.engine);
            core.write_gate.quota.reserve(charge).is_some()
        };
        assert!(fits(5_000));
        let put = Op::Put(PutRequest {
            value: vec![0; 6_000].into(),
            ..PutRequest::default()
        });
        let ctx = RequestContext::new(Duration::ZERO);
        // Poll once and drop the future, as a cancelled request does.
        assert!(node.propose(&ctx, put).now_or_never().is_none());
        assert!(!fits(5_000), "it is queued");
        let queued = core.proposals.next().now_or_never().flatten().unwrap();
        let (mut waiters, mut reservations) = (Vec::new(), Vec::new());
        for queued in queued.commands {
            waiters.push(queued.waiter);
            reservations.extend(queued.reservation);
        }
        core.register_pending(1, waiters, reservations);
        core.expire();
        assert!(!fits(5_000), "it is in the log, and has no waiter");
        core.respond(vec![CommandResult {
            member: 1,
            boot: 1,
            sequence: 1,
            result: Err(RequestError::KeyNotFound),
        }]);
        assert!(fits(5_000), "it has completed");
    }

    #[test]
    fn large_batches_from_other_members_do_not_delay_own_commands() {
        let mut queue = Queue::default();
        let mut local = 0;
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
                reservation: None,
            });
            queue.bytes = queue.count_bytes();
            let taken = queue.take();
            assert_eq!(taken.forwarded.len(), 1, "forwarded batches make progress");
            local += taken.commands.len();
            assert_eq!(queue.bytes, queue.count_bytes());
        }
        assert_eq!(local, 10, "local commands are not starved");
    }

    #[test]
    fn a_small_batch_waits_until_the_committed_commands_are_applied() {
        let (node, core) = test_node::node(WriteGate {
            quota: Quota::new(1 << 30),
            ..WriteGate::default()
        });
        let ctx = RequestContext::new(Duration::ZERO);
        let mut callers = Vec::new();
        let mut propose = |count: usize| {
            for _ in 0..count {
                let mut caller = Box::pin(node.propose(&ctx, Op::Put(PutRequest::default())));
                assert!(caller.as_mut().now_or_never().is_none());
                callers.push(caller);
            }
        };
        let next = || core.proposals.next().now_or_never().flatten();
        let expect = |first, batched: Batched| {
            let waiters = batched.commands.into_iter().map(|queued| queued.waiter);
            core.register_pending(first, waiters.collect(), Vec::new());
        };
        let respond = |sequence| {
            core.respond(vec![CommandResult {
                member: 1,
                boot: 1,
                sequence,
                result: Err(RequestError::KeyNotFound),
            }]);
        };

        propose(1);
        expect(1, next().expect("a single command is proposed immediately"));
        propose(1);
        expect(2, next().expect("the previous entry is not committed yet"));
        core.committed(1);
        propose(1);
        assert!(
            next().is_none(),
            "the committed entry is about to be applied"
        );
        respond(1);
        expect(3, next().expect("it is applied"));
        core.committed(2);
        core.committed(2);
        propose(MIN_BATCH_COMMANDS - 1);
        assert!(next().is_none());
        propose(1);
        assert_eq!(
            next().map(|batched| batched.commands.len()),
            Some(MIN_BATCH_COMMANDS)
        );
        propose(1);
        core.proposals.release_stalled();
        assert!(next().is_none());
        core.proposals.release_stalled();
        assert!(next().is_some(), "apply is stalled");
        propose(1);
        assert!(next().is_none());
        core.fail(2, &NodeError::LeaderChanged);
        assert!(next().is_some(), "the committed entry has failed");
    }
}

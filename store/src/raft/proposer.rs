//! Batches all queued commands into one Raft entry, so that the cost of consensus is paid once per batch.
//!
//! Entries are pipelined, and there is no timer: a command never waits for the round trip of an earlier one. Batches
//! grow only when the disk or the CPU is the limit. The commands that arrive while the leader syncs an entry, or while
//! the proposer waits for the CPU, form the next batch.
//!
//! On the leader, commands forwarded by other members join the batch. A follower forwards its batch to the leader
//! exactly once, and never retries it. Responses come from this member's own apply worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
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

/// The maximum size of the batches that are not committed yet. On a slow link, further commands wait in the queue.
const MAX_INFLIGHT_BYTES: usize = 8 << 20;
/// The maximum number of entries that are proposed but not applied. If apply stalls, new commands wait in the queue
/// instead of the log, where they can be counted and rejected.
pub(super) const MAX_OPEN_ENTRIES: usize = 128;
/// An entry is closed at this size, so that replication and apply proceed in bounded steps.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The maximum size of all queued commands.
const MAX_QUEUED_BYTES: usize = 256 << 20;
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
    inflight_bytes: AtomicUsize,
    /// The number of the entry that the leader is syncing, or 0. The WAL could not start on another one meanwhile.
    syncing: AtomicU64,
    /// The number of entries and commands that were proposed and have not completed locally.
    open_entries: AtomicUsize,
    open_commands: AtomicUsize,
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
            let was_empty = queue.is_empty();
            queue.bytes += bytes;
            add(queue);
            Ok(was_empty && self.has_capacity())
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
        let take =
            |queue: &mut Queue| (!queue.is_empty() && self.has_capacity()).then(|| queue.take());
        self.queue.next(take).await
    }

    fn has_capacity(&self) -> bool {
        self.syncing.load(Ordering::SeqCst) == 0
            && self.inflight_bytes.load(Ordering::SeqCst) < MAX_INFLIGHT_BYTES
            && self.open_entries.load(Ordering::SeqCst) < MAX_OPEN_ENTRIES
    }

    /// Wakes the proposer if it has a batch to propose.
    fn wake(&self) {
        if self.queue.with(|queue| !queue.is_empty()) && self.has_capacity() {
            self.queue.wake();
        }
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
            self.wake();
        }
    }

    /// Records that the WAL has synced an entry.
    pub(super) fn entry_synced(&self) {
        if self.syncing.swap(0, Ordering::SeqCst) != 0 {
            self.wake();
        }
    }
}

/// Counts a batch as in flight. Dropped when the batch is committed or has failed.
pub(super) struct Inflight {
    core: Arc<Core>,
    bytes: usize,
    /// The number of the entry, if this member is the leader.
    entry: Option<u64>,
}

impl Inflight {
    fn new(core: &Arc<Core>, bytes: usize, entry: Option<u64>) -> Self {
        let proposals = &core.proposals;
        proposals.inflight_bytes.fetch_add(bytes, Ordering::SeqCst);
        proposals
            .syncing
            .store(entry.unwrap_or(0), Ordering::SeqCst);
        Self {
            core: core.clone(),
            bytes,
            entry,
        }
    }
}

impl Drop for Inflight {
    fn drop(&mut self) {
        let proposals = &self.core.proposals;
        proposals
            .inflight_bytes
            .fetch_sub(self.bytes, Ordering::SeqCst);
        // The followers may commit an entry before the leader's disk has it. A slow disk must not hold them back.
        if let Some(entry) = self.entry {
            let _ =
                proposals
                    .syncing
                    .compare_exchange(entry, 0, Ordering::SeqCst, Ordering::SeqCst);
        }
        proposals.wake();
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.forwarded.is_empty()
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
    let (mut sequence, mut entry) = (1, 0);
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
                entry += 1;
                if count == 0 {
                    core.proposals.entry_proposed(0);
                }
                let responder = Responder {
                    core: core.clone(),
                    first: (count > 0).then_some(first),
                    forwarded: forwarded.into_iter().map(|batch| batch.reply).collect(),
                    inflight: Some(Inflight::new(&core, encoded.len(), Some(entry))),
                    error: error_of::<R>,
                };
                let encoded = Commands(encoded.into());
                if let Err(error) = raft.client_write_ff(encoded, Some(responder)).await {
                    core.stop_with_error(format!("raft stopped: {error}"));
                    return;
                }
            }
            Route::Forward(leader) if count > 0 => {
                let request = ForwardRequest {
                    id: first,
                    commands: batch.encode_to_vec().into(),
                    count: count as u64,
                };
                let inflight = Inflight::new(&core, request.commands.len(), None);
                forwarder.send::<R>(leader, request, inflight);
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
    inflight: Option<Inflight>,
    /// Extracts the error from openraft's result, or returns `None` if the entry was applied.
    error: fn(&T) -> Option<NodeError>,
}

impl<T> Responder<T> {
    fn release_inflight(&mut self, outcome: Outcome) {
        for reply in self.forwarded.drain(..) {
            reply.send(outcome);
        }
        self.inflight = None;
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
    fn a_batch_waits_for_the_disk_but_not_for_the_network() {
        let (node, core) = test_node::node(WriteGate {
            quota: Quota::new(1 << 30),
            ..WriteGate::default()
        });
        let ctx = RequestContext::new(Duration::ZERO);
        let propose = || {
            let put = node.propose(&ctx, Op::Put(PutRequest::default()));
            assert!(put.now_or_never().is_none());
            let batched = core.proposals.next().now_or_never().flatten();
            batched.map(|batched| batched.commands.len())
        };

        let first = Inflight::new(&core, 100, Some(1));
        assert_eq!(propose(), None, "the leader is syncing");
        core.proposals.entry_synced();
        assert_eq!(propose(), Some(2), "the entry need not be committed");

        let second = Inflight::new(&core, 100, Some(2));
        drop(first);
        assert_eq!(propose(), None, "only an earlier entry is committed");
        drop(second);
        assert_eq!(propose(), Some(2), "the followers were faster");

        let _forwarded = Inflight::new(&core, MAX_INFLIGHT_BYTES - 1, None);
        assert_eq!(propose(), Some(1));
        let last = Inflight::new(&core, 1, None);
        assert_eq!(propose(), None, "too much is in flight");
        drop(last);
        assert_eq!(propose(), Some(2));
    }
}

//! The state shared by all components of a node: its identity, its queues and its pending proposals.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use holdfast_net::shard::ReplyBatch;
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::{
    CommandResult, LogId, Reader, RequestError, StateEngine, StoreError, StoredMembership,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use super::connectivity::Connectivity;
use super::health::PeerConnections;
use super::lease::KeepAliveQueue;
use super::log_pins::LogPins;
use super::proposer::{ProposalQueue, Waiter};
use super::read_queue::ReadQueue;
use crate::auth::Sessions;
use crate::lease::Lessor;
use crate::metrics::Metrics;
use crate::runtime::{Clock, Phase, Supervisor};
use crate::storage::databases::Databases;
use crate::storage::gc::GcHandle;
use crate::storage::quota::QuotaReservation;
use crate::storage::write_gate::WriteGate;
use crate::types::{NodeError, ProposalResult, error_chain};
use crate::watch::Hub;

/// The state shared by the services, the proposer, the apply worker and the openraft adapters.
pub(crate) struct Core {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) boot_count: u64,
    /// The highest feature level that this version supports.
    pub(crate) max_feature_level: u32,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reader: Reader,
    pub(crate) hub: Hub,
    /// The current engine. It follows snapshot installations.
    pub(crate) engine: Arc<dyn StateEngine>,
    pub(crate) databases: Arc<Databases>,
    pub(crate) log_pins: LogPins,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) write_gate: Arc<WriteGate>,
    pub(crate) proposals: ProposalQueue,
    pub(crate) reads: ReadQueue,
    pub(crate) lessor: Lessor,
    pub(crate) renewals: KeepAliveQueue,
    pub(crate) sessions: Sessions,
    pub(crate) gc: GcHandle,
    pending: Mutex<BTreeMap<u64, Pending>>,
    /// The last applied log ID, and the membership at that entry.
    applied: Mutex<(Option<LogId>, StoredMembership)>,
    applied_index: AtomicU64,
    /// Notified when the leader changes or is lost.
    pub(super) leader_changed: Notify,
    /// Wakes apply when the WAL has synced more entries.
    pub(crate) synced_waker: AtomicWaker,
    term: Arc<AtomicU64>,
    /// The leader according to the latest vote, or 0 if unknown.
    leader: AtomicU64,
    /// Whether this member is a leader without a quorum, or a follower that has lost contact with its leader.
    is_isolated: AtomicBool,
    /// Cached from the member table, because every request reads it.
    is_learner: AtomicBool,
    /// Cached from the view, because every write reads it.
    is_auth_enabled: AtomicBool,
    /// The peers that respond to this member while it is the leader.
    pub(super) connections: PeerConnections,
    pub(super) connectivity: Arc<Connectivity>,
    /// The peers that reported a healthy disk in their last handshake.
    healthy_peers: Mutex<BTreeSet<u64>>,
    /// The time of the last contact with the leader, in milliseconds.
    leader_contact_ms: AtomicU64,
    applied_commands: AtomicU64,
    /// Set when a leader sends an entry that differs from the locally applied one.
    divergence_reported: AtomicBool,
    /// The revision at which a corruption check was requested, or 0.
    check_revision: AtomicI64,
    /// Limits peers to one hash computation at a time.
    hash_permits: Arc<Semaphore>,
    on_quarantine: OnQuarantine,
    pub(crate) supervisor: Supervisor,
}

/// Persists the reason why this member may no longer participate in the cluster.
pub(crate) type OnQuarantine = Box<dyn Fn(&str) + Send + Sync>;

/// The commands of one entry that await their responses.
struct Pending {
    waiters: Vec<Option<Waiter>>,
    /// Held until the entry completes, which may be after some waiters have timed out.
    _reservations: Vec<QuotaReservation>,
    proposed: Duration,
    committed: Option<Duration>,
}

/// The arguments of [`Core::new`].
pub(crate) struct CoreParts {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) boot_count: u64,
    pub(crate) max_feature_level: u32,
    pub(crate) term: Arc<AtomicU64>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reader: Reader,
    pub(crate) hub: Hub,
    pub(crate) databases: Arc<Databases>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) write_gate: Arc<WriteGate>,
    pub(crate) applied: (Option<LogId>, StoredMembership),
    pub(crate) election_timeout: Duration,
    pub(crate) on_quarantine: OnQuarantine,
    pub(crate) supervisor: Supervisor,
}

impl Core {
    pub(crate) fn new(parts: CoreParts) -> Arc<Self> {
        let applied_index = parts.applied.0.map_or(0, |id| id.index);
        let reads = ReadQueue::default();
        reads.set_applied(applied_index);
        Arc::new(Self {
            cluster_id: parts.cluster_id,
            member_id: parts.member_id,
            boot_count: parts.boot_count,
            max_feature_level: parts.max_feature_level,
            connectivity: Arc::new(Connectivity::new(
                parts.clock.clone(),
                parts.election_timeout,
            )),
            clock: parts.clock,
            is_auth_enabled: AtomicBool::new(parts.reader.view().auth.is_enabled()),
            engine: Arc::new(parts.reader.engine_handle()),
            reader: parts.reader,
            hub: parts.hub,
            databases: parts.databases,
            log_pins: LogPins::default(),
            metrics: parts.metrics,
            write_gate: parts.write_gate,
            proposals: ProposalQueue::default(),
            reads,
            lessor: Lessor::new(parts.election_timeout),
            renewals: KeepAliveQueue::default(),
            sessions: Sessions::default(),
            gc: GcHandle::default(),
            pending: Mutex::default(),
            applied_index: AtomicU64::new(applied_index),
            applied: Mutex::new(parts.applied),
            leader_changed: Notify::new(),
            synced_waker: AtomicWaker::new(),
            term: parts.term,
            leader: AtomicU64::new(0),
            is_isolated: AtomicBool::new(false),
            is_learner: AtomicBool::new(false),
            connections: PeerConnections::default(),
            healthy_peers: Mutex::default(),
            leader_contact_ms: AtomicU64::new(0),
            applied_commands: AtomicU64::new(0),
            divergence_reported: AtomicBool::new(false),
            check_revision: AtomicI64::new(0),
            hash_permits: Arc::new(Semaphore::new(1)),
            on_quarantine: parts.on_quarantine,
            supervisor: parts.supervisor,
        })
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    pub(crate) fn set_term(&self, term: u64) {
        self.term.store(term, Ordering::Relaxed);
    }

    /// Returns the leader, if one is known and this member is not isolated.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.leader.load(Ordering::Acquire);
        (leader != 0 && !self.is_isolated.load(Ordering::Acquire)).then_some(leader)
    }

    /// Returns the cluster feature level as of the applied index.
    pub(crate) fn feature_level(&self) -> u32 {
        self.reader.view().feature_level
    }

    /// Queues commands forwarded by another member.
    pub(super) fn propose_for_peer(
        &self,
        request: ForwardRequest,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        self.proposals
            .submit_forwarded(request, &self.write_gate, self.feature_level())
    }

    /// Returns whether the member table lists this member as a learner.
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Updates the flag from the member table.
    pub(crate) fn set_learner(&self, is_learner: bool) {
        self.is_learner.store(is_learner, Ordering::Relaxed);
    }

    /// Returns whether authentication is enabled as of the applied index.
    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.is_auth_enabled.load(Ordering::Relaxed)
    }

    /// Updates the flag from the view.
    pub(crate) fn set_auth_enabled(&self, is_auth_enabled: bool) {
        self.is_auth_enabled
            .store(is_auth_enabled, Ordering::Relaxed);
    }

    /// Returns whether the node has stopped or failed.
    pub(crate) fn is_stopping(&self) -> bool {
        self.supervisor.has_reached(Phase::Failed)
    }

    /// Records whether this member is isolated: a follower from its leader, or a leader from its quorum. Returns
    /// whether the value changed.
    pub(crate) fn set_isolated(&self, is_isolated: bool) -> bool {
        self.is_isolated.swap(is_isolated, Ordering::AcqRel) != is_isolated
    }

    /// Records that a message from the leader was received.
    pub(crate) fn record_leader_contact(&self) {
        let now = u64::try_from(self.clock.now().as_millis()).unwrap_or(u64::MAX);
        self.leader_contact_ms.store(now, Ordering::Relaxed);
    }

    pub(crate) fn time_since_leader_contact(&self) -> Duration {
        let last_contact = Duration::from_millis(self.leader_contact_ms.load(Ordering::Relaxed));
        self.clock.now().saturating_sub(last_contact)
    }

    /// Starts or stops the lessor's deadline tracking to match leadership. A leader without a quorum keeps tracking
    /// deadlines, because its expiries cannot commit.
    pub(crate) fn sync_lessor(&self) {
        let term = self.term();
        let is_leader = self.leader.load(Ordering::Acquire) == self.member_id;
        // Once an entry of the current term is applied, so is everything that earlier leaders committed.
        let has_applied_own_term = || self.applied.lock().0.is_some_and(|id| id.term == term);
        let leader_term = (is_leader && has_applied_own_term()).then_some(term);
        self.lessor
            .set_leader_term(leader_term, self.reader.leases(), self.clock.now());
    }

    /// Returns why this member's disk makes it unsuitable as the leader, if it does.
    pub(crate) fn disk_problem(&self) -> Option<&'static str> {
        self.write_gate.step_down_reason(self.clock.now())
    }

    /// Records the result of a handshake: whether the peer responded and reported a healthy disk.
    pub(super) fn set_peer_healthy(&self, id: u64, is_healthy: bool) {
        let mut healthy = self.healthy_peers.lock();
        if is_healthy {
            healthy.insert(id);
        } else {
            healthy.remove(&id);
        }
    }

    /// Returns whether a peer is reachable and has a healthy disk.
    pub(super) fn is_peer_healthy(&self, id: u64) -> bool {
        self.healthy_peers.lock().contains(&id)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader() == Some(self.member_id)
    }

    pub(crate) fn set_leader(&self, leader: Option<u64>) {
        let before = self.leader.swap(leader.unwrap_or(0), Ordering::AcqRel);
        if before == self.member_id && leader != Some(self.member_id) {
            // A leader receives no heartbeats, so the timer starts when it steps down.
            self.record_leader_contact();
        }
        if before != leader.unwrap_or(0) {
            self.leader_changed.notify_waiters();
        }
    }

    pub(crate) fn applied(&self) -> (Option<LogId>, StoredMembership) {
        self.applied.lock().clone()
    }

    /// Returns the voters of the applied Raft configuration.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        let applied = self.applied.lock();
        applied
            .1
            .membership
            .voters
            .iter()
            .flatten()
            .copied()
            .collect()
    }

    pub(crate) fn applied_id(&self) -> Option<LogId> {
        self.applied.lock().0
    }

    pub(crate) fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    pub(crate) fn applied_commands(&self) -> u64 {
        self.applied_commands.load(Ordering::Relaxed)
    }

    /// Publishes the applied log ID. Called after the view is published and before responses are sent.
    pub(crate) fn set_applied(&self, applied: Option<LogId>, membership: &StoredMembership) {
        {
            let mut current = self.applied.lock();
            current.0 = applied;
            if current.1 != *membership {
                current.1 = membership.clone();
            }
        }
        let index = applied.map_or(0, |id| id.index);
        self.applied_index.store(index, Ordering::Release);
        self.reads.set_applied(index);
    }

    /// Registers the waiters for an entry's commands, whose sequence numbers start at `first`.
    pub(crate) fn register_pending(
        &self,
        first: u64,
        waiters: Vec<Waiter>,
        reservations: Vec<QuotaReservation>,
    ) {
        let pending = Pending {
            waiters: waiters.into_iter().map(Some).collect(),
            _reservations: reservations,
            proposed: self.clock.now(),
            committed: None,
        };
        self.proposals.entry_proposed(pending.waiters.len());
        self.pending.lock().insert(first, pending);
    }

    fn take_pending(&self, first: u64) -> Option<Pending> {
        let pending = self.pending.lock().remove(&first)?;
        self.proposals.entry_completed(pending.waiters.len());
        Some(pending)
    }

    /// Records the time at which an entry was committed.
    pub(crate) fn committed(&self, first: u64) {
        let now = self.clock.now();
        if let Some(pending) = self.pending.lock().get_mut(&first) {
            pending.committed.get_or_insert(now);
        }
    }

    /// Sends the results of applied commands to the local waiters.
    pub(crate) fn respond(&self, results: Vec<CommandResult>) {
        self.applied_commands
            .fetch_add(results.len() as u64, Ordering::Relaxed);
        let now = self.clock.now();
        let mut replies = ReplyBatch::default();
        let mut entry: Option<(std::vec::IntoIter<Option<Waiter>>, Duration, Duration)> = None;
        let mut next = 0;
        for applied in results {
            // The command came from another member or from before a restart, so it has no waiter.
            if applied.member != self.member_id || applied.boot != self.boot_count {
                continue;
            }
            // The commands of one entry have consecutive sequence numbers, and are applied in that order.
            if applied.sequence != next || entry.as_ref().is_none_or(|(rest, ..)| rest.len() == 0) {
                entry = self.take_pending(applied.sequence).map(|pending| {
                    let committed = pending.committed.unwrap_or(pending.proposed);
                    (pending.waiters.into_iter(), pending.proposed, committed)
                });
            }
            next = applied.sequence + 1;
            let Some((rest, proposed, committed)) = &mut entry else {
                continue;
            };
            if let Some(Some(waiter)) = rest.next() {
                let stages = [
                    proposed.saturating_sub(waiter.since),
                    committed.saturating_sub(*proposed),
                    now.saturating_sub(*committed),
                ];
                let result = applied.result.map_err(|error| match error {
                    RequestError::TooManyRequests => NodeError::TooManyRequests,
                    RequestError::TooLarge => NodeError::TooLarge,
                    error => NodeError::Rejected(error),
                });
                replies.add(waiter.reply, ProposalResult { result, stages });
            }
        }
        replies.send();
    }

    /// Fails the commands of an entry.
    pub(crate) fn fail(&self, first: u64, error: &NodeError) {
        let Some(pending) = self.take_pending(first) else {
            return;
        };
        let mut replies = ReplyBatch::default();
        for waiter in pending.waiters.into_iter().flatten() {
            self.proposals.count_failed();
            replies.add(
                waiter.reply,
                ProposalResult {
                    result: Err(error.clone()),
                    stages: [Duration::ZERO; 3],
                },
            );
        }
        replies.send();
    }

    /// Fails the pending commands that were proposed at or before `until`. They may still be applied.
    pub(crate) fn fail_pending_until(&self, until: Duration, error: &NodeError) {
        let sequences: Vec<u64> = {
            let pending = self.pending.lock();
            let old = pending.iter().filter(|(_, entry)| entry.proposed <= until);
            old.map(|(&first, _)| first).collect()
        };
        for first in sequences {
            self.fail(first, error);
        }
    }

    /// Fails all pending and queued requests.
    pub(crate) fn fail_all(&self, error: &NodeError) {
        let sequences: Vec<u64> = self.pending.lock().keys().copied().collect();
        for first in sequences {
            self.fail(first, error);
        }
        self.proposals.close(error);
        self.reads.close(error);
        self.renewals.close(error);
    }

    /// Fails the requests whose deadline has passed. Their commands may still be applied.
    pub(crate) fn expire(&self) {
        let now = self.clock.now();
        let mut replies = ReplyBatch::default();
        for pending in self.pending.lock().values_mut() {
            for waiter in &mut pending.waiters {
                if waiter.as_ref().is_some_and(|waiter| waiter.deadline <= now)
                    && let Some(waiter) = waiter.take()
                {
                    self.proposals.count_failed();
                    replies.add(
                        waiter.reply,
                        ProposalResult {
                            result: Err(NodeError::Timeout),
                            stages: [Duration::ZERO; 3],
                        },
                    );
                }
            }
        }
        replies.send();
        self.proposals.expire(now);
        self.reads.expire(now);
    }

    /// Returns the number of commands that await a response.
    pub(crate) fn pending_commands(&self) -> usize {
        self.pending
            .lock()
            .values()
            .map(|pending| pending.waiters.len())
            .sum::<usize>()
            + self.proposals.len()
    }

    /// Records that a leader's log diverges from the applied entries. Any caller can claim to be the leader, so this
    /// only triggers a handshake with the members at their known addresses.
    pub(crate) fn report_divergence(&self) {
        self.divergence_reported.store(true, Ordering::Release);
    }

    /// Returns whether a divergence was reported, and clears the flag.
    pub(crate) fn take_divergence(&self) -> bool {
        self.divergence_reported.swap(false, Ordering::AcqRel)
    }

    /// Requests a corruption check at a revision that the other members have.
    pub(crate) fn request_corruption_check(&self, revision: i64) {
        self.check_revision.store(revision, Ordering::Release);
    }

    /// Returns the revision of the requested corruption check, if any, and clears the request.
    pub(crate) fn take_check_revision(&self) -> Option<i64> {
        let revision = self.check_revision.swap(0, Ordering::AcqRel);
        (revision > 0).then_some(revision)
    }

    /// Acquires the permit to compute a hash for a peer, unless one is in progress.
    pub(crate) fn try_acquire_hash_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.hash_permits.clone().try_acquire_owned().ok()
    }

    /// Stops this member, and prevents it from participating again even after a restart.
    pub(crate) fn quarantine(&self, reason: String) {
        if !self.is_stopping() {
            (self.on_quarantine)(&reason);
            self.stop_with_error(reason);
        }
    }

    /// Stops the node: logs the first reason, and fails all waiting requests.
    pub(crate) fn stop_with_error(&self, reason: String) {
        self.supervisor.fail(reason);
        self.fail_all(&NodeError::Stopped);
    }

    /// Handles an engine error. Running out of disk space is not a failure if the node was shut down while waiting for
    /// space.
    pub(crate) fn stop_on_state_error(&self, component: &str, error: &StoreError) {
        match error {
            StoreError::OutOfSpace { .. } if self.write_gate.space.is_stopping() => tracing::warn!(
                "{component} was waiting for disk space at shutdown; the next start will replay the log"
            ),
            // The cause has already been logged.
            StoreError::Stopped if self.write_gate.space.is_stopping() => {}
            _ => self.stop_with_error(format!("{component} failed: {}", error_chain(error))),
        }
    }

    /// Handles a WAL error. The write is not retried, because the kernel may have dropped the pages that it failed to
    /// write.
    pub(crate) fn stop_on_log_error(&self, error: &io::Error) {
        self.stop_with_error(format!(
            "the raft log cannot be written: {error}; check the disk and the kernel log (dmesg), then restart the \
             node: all acknowledged writes are in the log"
        ));
    }
}

//! What the parts of a node share: its identity, its queues, and who waits for which answer.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use holdfast_net::shard::Bulk;
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_reply::Outcome;
use holdfast_state::{CommandResult, LogId, Reader, StateEngine, StoreError, StoredMembership};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::connectivity::Connectivity;
use super::health::Connections;
use super::holds::Holds;
use super::lease::Renewals;
use super::proposer::{Proposals, Waiter};
use super::read_index::Reads;
use crate::auth::Sessions;
use crate::lease::Lessor;
use crate::metrics::Metrics;
use crate::runtime::Clock;
use crate::storage::databases::Databases;
use crate::storage::gc::Sweeps;
use crate::storage::quota::Accepted;
use crate::storage::write_gate::Admission;
use crate::types::{CallError, Proposed, error_chain};
use crate::watch::Hub;

/// Shared by the services, the proposer, the apply worker and the raft adapters.
pub struct Core {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) boot: u64,
    /// The newest level that this version knows.
    pub(crate) newest_level: u32,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reader: Reader,
    pub(crate) hub: Hub,
    /// The current engine, also after another state was installed.
    pub(crate) engine: Arc<dyn StateEngine>,
    pub(crate) databases: Arc<Databases>,
    pub(crate) holds: Holds,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) proposals: Proposals,
    pub(crate) reads: Reads,
    pub(crate) lessor: Lessor,
    pub(crate) renewals: Renewals,
    pub(crate) sessions: Sessions,
    pub(crate) sweeps: Sweeps,
    pending: Mutex<BTreeMap<u64, Pending>>,
    /// Position and membership as of the last applied entry.
    applied: Mutex<(Option<LogId>, StoredMembership)>,
    applied_index: AtomicU64,
    /// Woken when `applied_index` moves; the read batcher waits here.
    pub(crate) applied_waker: AtomicWaker,
    /// Woken when there is another leader, or none; the read batcher waits here, too.
    pub(super) leader_waker: AtomicWaker,
    /// Woken when the local log has synced more; apply waits here.
    pub(crate) synced_waker: AtomicWaker,
    term: Arc<AtomicU64>,
    /// The leader by the newest vote; 0 if none is known.
    leader: AtomicU64,
    /// This member leads without a quorum, or follows and hears nothing from its leader.
    is_cut_off: AtomicBool,
    /// Needed for each request, so it is kept here as well as in the table of members.
    is_learner: AtomicBool,
    /// Whether clients need rights. Needed for each write, so it is kept here as well as in the view.
    enforces_rights: AtomicBool,
    /// Which members answer this one, while it leads.
    pub(super) connections: Connections,
    pub(super) connectivity: Arc<Connectivity>,
    /// Other members whose disks are fit for a leader, as of their last greetings.
    fit_to_lead: Mutex<BTreeSet<u64>>,
    /// When the leader was last heard from, in milliseconds.
    heard_ms: AtomicU64,
    applied_commands: AtomicU64,
    /// A leader has sent an entry that differs from the one applied here.
    is_contradicted: AtomicBool,
    /// The revision at which another member's data differ from this member's; 0 for none.
    to_compare: AtomicI64,
    /// Allows other members one hash at a time.
    hashing: Arc<Semaphore>,
    on_quarantine: OnQuarantine,
    failure: watch::Sender<Option<String>>,
    stopped: watch::Sender<bool>,
}

/// Remembers, durably, why this member may not take part any more.
pub(crate) type OnQuarantine = Box<dyn Fn(&str) + Send + Sync>;

/// The commands of one entry that wait for their answers.
struct Pending {
    waiters: Vec<Option<Waiter>>,
    /// Kept until the entry has its outcome, longer than some of the waiters.
    _accepted: Vec<Accepted>,
    proposed: Duration,
    committed: Option<Duration>,
}

/// What a [`Core`] is made of.
pub(crate) struct Parts {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) boot: u64,
    pub(crate) newest_level: u32,
    pub(crate) term: Arc<AtomicU64>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reader: Reader,
    pub(crate) hub: Hub,
    pub(crate) databases: Arc<Databases>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) applied: (Option<LogId>, StoredMembership),
    pub(crate) election_timeout: Duration,
    pub(crate) on_quarantine: OnQuarantine,
}

impl Core {
    pub(crate) fn new(parts: Parts) -> Arc<Self> {
        Arc::new(Self {
            cluster_id: parts.cluster_id,
            member_id: parts.member_id,
            boot: parts.boot,
            newest_level: parts.newest_level,
            connectivity: Arc::new(Connectivity::new(
                parts.clock.clone(),
                parts.election_timeout,
            )),
            clock: parts.clock,
            enforces_rights: AtomicBool::new(parts.reader.view().auth.is_enabled()),
            engine: Arc::new(parts.reader.swap_engine()),
            reader: parts.reader,
            hub: parts.hub,
            databases: parts.databases,
            holds: Holds::default(),
            metrics: parts.metrics,
            admission: parts.admission,
            proposals: Proposals::default(),
            reads: Reads::default(),
            lessor: Lessor::new(parts.election_timeout),
            renewals: Renewals::default(),
            sessions: Sessions::default(),
            sweeps: Sweeps::default(),
            pending: Mutex::default(),
            applied_index: AtomicU64::new(parts.applied.0.map_or(0, |id| id.index)),
            applied: Mutex::new(parts.applied),
            applied_waker: AtomicWaker::new(),
            leader_waker: AtomicWaker::new(),
            synced_waker: AtomicWaker::new(),
            term: parts.term,
            leader: AtomicU64::new(0),
            is_cut_off: AtomicBool::new(false),
            is_learner: AtomicBool::new(false),
            connections: Connections::default(),
            fit_to_lead: Mutex::default(),
            heard_ms: AtomicU64::new(0),
            applied_commands: AtomicU64::new(0),
            is_contradicted: AtomicBool::new(false),
            to_compare: AtomicI64::new(0),
            hashing: Arc::new(Semaphore::new(1)),
            on_quarantine: parts.on_quarantine,
            failure: watch::Sender::new(None),
            stopped: watch::Sender::new(false),
        })
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    pub(crate) fn set_term(&self, term: u64) {
        self.term.store(term, Ordering::Relaxed);
    }

    /// The leader, if one is known and this member is not cut off.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.leader.load(Ordering::Acquire);
        (leader != 0 && !self.is_cut_off.load(Ordering::Acquire)).then_some(leader)
    }

    /// The cluster's level, as far as this member has applied the log.
    pub(crate) fn level(&self) -> u32 {
        self.reader.view().feature_level
    }

    /// Queues commands that another member received.
    pub(super) fn propose_for_peer(
        &self,
        request: ForwardRequest,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        self.proposals
            .submit_forwarded(request, &self.admission, self.level())
    }

    /// Whether this member is a learner, by the table of members.
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Notes what the table says.
    pub(crate) fn set_learner(&self, is_learner: bool) {
        self.is_learner.store(is_learner, Ordering::Relaxed);
    }

    /// Whether clients need rights, as far as this member has applied the log.
    pub(crate) fn enforces_rights(&self) -> bool {
        self.enforces_rights.load(Ordering::Relaxed)
    }

    /// Notes what the view says.
    pub(crate) fn set_enforces_rights(&self, enforces_rights: bool) {
        self.enforces_rights
            .store(enforces_rights, Ordering::Relaxed);
    }

    /// Whether the node has ended or cannot go on.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopped.borrow() || self.failure.borrow().is_some()
    }

    /// Notes whether this member is cut off: a follower from its leader, or a leader from its quorum. Returns whether
    /// that changed.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) -> bool {
        self.is_cut_off.swap(is_cut_off, Ordering::AcqRel) != is_cut_off
    }

    /// The leader has sent something.
    pub(crate) fn heard(&self) {
        let now = u64::try_from(self.clock.now().as_millis()).unwrap_or(u64::MAX);
        self.heard_ms.store(now, Ordering::Relaxed);
    }

    /// How long the leader has been silent.
    pub(crate) fn silence(&self) -> Duration {
        let heard = Duration::from_millis(self.heard_ms.load(Ordering::Relaxed));
        self.clock.now().saturating_sub(heard)
    }

    /// Keeps deadlines of leases while this member leads, even without a quorum: what it decides without one has no
    /// effect.
    pub(crate) fn follow_leadership(&self) {
        let term = self.term();
        let leads = self.leader.load(Ordering::Acquire) == self.member_id;
        // Once an entry of its own term is applied, so is everything that earlier leaders decided.
        let has_begun = || self.applied.lock().0.is_some_and(|id| id.term == term);
        let leads_in = (leads && has_begun()).then_some(term);
        self.lessor
            .follow(leads_in, self.reader.leases(), self.clock.now());
    }

    /// The reason why this member should not lead, if there is one.
    pub(crate) fn unfit_to_lead(&self) -> Option<&'static str> {
        self.admission.unfit_to_lead(self.clock.now())
    }

    /// Notes the result of a greeting: whether the other member answered, and its disk lets it lead.
    pub(super) fn note_fit_to_lead(&self, id: u64, is_fit: bool) {
        let mut fit = self.fit_to_lead.lock();
        if is_fit {
            fit.insert(id);
        } else {
            fit.remove(&id);
        }
    }

    /// Whether another member is there and its disk lets it lead.
    pub(super) fn is_fit_to_lead(&self, id: u64) -> bool {
        self.fit_to_lead.lock().contains(&id)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader() == Some(self.member_id)
    }

    pub(crate) fn set_leader(&self, leader: Option<u64>) {
        let before = self.leader.swap(leader.unwrap_or(0), Ordering::AcqRel);
        if before == self.member_id && leader != Some(self.member_id) {
            // While this member led, it heard no other leader: the silence begins now.
            self.heard();
        }
        if before != leader.unwrap_or(0) {
            self.leader_waker.wake();
        }
    }

    pub(crate) fn applied(&self) -> (Option<LogId>, StoredMembership) {
        self.applied.lock().clone()
    }

    pub(crate) fn applied_index(&self) -> u64 {
        self.applied_index.load(Ordering::Acquire)
    }

    pub(crate) fn applied_commands(&self) -> u64 {
        self.applied_commands.load(Ordering::Relaxed)
    }

    /// Publishes how far the state machine is. Called after its view is published, before answers.
    pub(crate) fn set_applied(&self, applied: Option<LogId>, membership: &StoredMembership) {
        {
            let mut current = self.applied.lock();
            current.0 = applied;
            if current.1 != *membership {
                current.1 = membership.clone();
            }
        }
        self.applied_index
            .store(applied.map_or(0, |id| id.index), Ordering::Release);
        self.applied_waker.wake();
    }

    /// Remembers who waits for the commands of an entry, numbered from `first`.
    pub(crate) fn expect(&self, first: u64, waiters: Vec<Waiter>, accepted: Vec<Accepted>) {
        let pending = Pending {
            waiters: waiters.into_iter().map(Some).collect(),
            _accepted: accepted,
            proposed: self.clock.now(),
            committed: None,
        };
        self.proposals.opened(pending.waiters.len());
        self.pending.lock().insert(first, pending);
    }

    fn take_pending(&self, first: u64) -> Option<Pending> {
        let pending = self.pending.lock().remove(&first)?;
        if pending.committed.is_some() {
            self.proposals.applied();
        }
        self.proposals.ended(pending.waiters.len());
        Some(pending)
    }

    /// Notes when an entry was committed.
    pub(crate) fn committed(&self, first: u64) {
        let now = self.clock.now();
        if let Some(pending) = self.pending.lock().get_mut(&first)
            && pending.committed.is_none()
        {
            pending.committed = Some(now);
            self.proposals.applying();
        }
    }

    /// Hands answers to the callers that wait on this member.
    pub(crate) fn answer(&self, answers: Vec<CommandResult>) {
        self.applied_commands
            .fetch_add(answers.len() as u64, Ordering::Relaxed);
        let now = self.clock.now();
        let mut bulk = Bulk::default();
        let mut entry: Option<(std::vec::IntoIter<Option<Waiter>>, Duration, Duration)> = None;
        let mut next = 0;
        for answered in answers {
            // Another member's commands, or this one's from before a restart: nobody waits here.
            if answered.member != self.member_id || answered.boot != self.boot {
                continue;
            }
            // The commands of one entry are numbered without gaps and applied in that order.
            if answered.sequence != next || entry.as_ref().is_none_or(|(rest, ..)| rest.len() == 0)
            {
                entry = self.take_pending(answered.sequence).map(|pending| {
                    let committed = pending.committed.unwrap_or(pending.proposed);
                    (pending.waiters.into_iter(), pending.proposed, committed)
                });
            }
            next = answered.sequence + 1;
            let Some((rest, proposed, committed)) = &mut entry else {
                continue;
            };
            if let Some(Some(waiter)) = rest.next() {
                let stages = [
                    proposed.saturating_sub(waiter.since),
                    committed.saturating_sub(*proposed),
                    now.saturating_sub(*committed),
                ];
                let result = answered.result.map_err(CallError::Refused);
                bulk.add(waiter.reply, Proposed { result, stages });
            }
        }
        bulk.send();
    }

    /// Gives up on the commands of an entry.
    pub(crate) fn fail(&self, first: u64, error: &CallError) {
        let Some(pending) = self.take_pending(first) else {
            return;
        };
        let mut bulk = Bulk::default();
        for waiter in pending.waiters.into_iter().flatten() {
            self.proposals.count_failed();
            bulk.add(
                waiter.reply,
                Proposed {
                    result: Err(error.clone()),
                    stages: [Duration::ZERO; 3],
                },
            );
        }
        bulk.send();
    }

    /// Gives up on commands that were proposed until then and have no outcome. They may still be applied.
    pub(crate) fn give_up(&self, until: Duration, error: &CallError) {
        let firsts: Vec<u64> = {
            let pending = self.pending.lock();
            let old = pending.iter().filter(|(_, one)| one.proposed <= until);
            old.map(|(&first, _)| first).collect()
        };
        for first in firsts {
            self.fail(first, error);
        }
    }

    /// Gives up on everything that waits.
    pub(crate) fn fail_all(&self, error: &CallError) {
        let firsts: Vec<u64> = self.pending.lock().keys().copied().collect();
        for first in firsts {
            self.fail(first, error);
        }
        self.proposals.close(error);
        self.reads.close(error);
        self.renewals.close(error);
        // A read round that waits for apply ends, too.
        self.applied_waker.wake();
    }

    /// Answers the callers whose time is up. Their commands may still be applied.
    pub(crate) fn expire(&self) {
        let now = self.clock.now();
        let mut bulk = Bulk::default();
        for pending in self.pending.lock().values_mut() {
            for waiter in &mut pending.waiters {
                if waiter.as_ref().is_some_and(|waiter| waiter.deadline <= now)
                    && let Some(waiter) = waiter.take()
                {
                    self.proposals.count_failed();
                    bulk.add(
                        waiter.reply,
                        Proposed {
                            result: Err(CallError::Timeout),
                            stages: [Duration::ZERO; 3],
                        },
                    );
                }
            }
        }
        bulk.send();
        self.proposals.expire(now);
        self.reads.expire(now);
        // This ends a read round for which nobody waits any more.
        self.applied_waker.wake();
    }

    /// How many commands wait for an answer.
    pub(crate) fn pending_commands(&self) -> usize {
        self.pending
            .lock()
            .values()
            .map(|pending| pending.waiters.len())
            .sum::<usize>()
            + self.proposals.len()
    }

    /// A leader contradicts what is applied here. Anybody can claim to lead: ask the members at their known addresses.
    pub(crate) fn contradicted(&self) {
        self.is_contradicted.store(true, Ordering::Release);
    }

    /// Whether a leader has contradicted this member since the last call.
    pub(crate) fn is_contradicted(&self) -> bool {
        self.is_contradicted.swap(false, Ordering::AcqRel)
    }

    /// Asks this member to compare its data with the others soon, at a revision that they have.
    pub(crate) fn compare_soon(&self, revision: i64) {
        self.to_compare.store(revision, Ordering::Release);
    }

    /// The revision to compare at, if a comparison was asked for since the last call.
    pub(crate) fn to_compare(&self) -> Option<i64> {
        let revision = self.to_compare.swap(0, Ordering::AcqRel);
        (revision > 0).then_some(revision)
    }

    /// Begins a hash for another member, unless one is under way.
    pub(crate) fn begin_hash(&self) -> Option<OwnedSemaphorePermit> {
        self.hashing.clone().try_acquire_owned().ok()
    }

    /// This member must not take part any more, also after a restart.
    pub(crate) fn quarantine(&self, reason: String) {
        if !self.is_stopping() {
            (self.on_quarantine)(&reason);
            self.stop_for(reason);
        }
    }

    /// Stops the node: logs the first reason, and answers everybody who waits.
    pub(crate) fn stop_for(&self, reason: String) {
        self.failure.send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                // Log this first: the process may end as soon as the failure is known.
                tracing::error!(%reason, "the node stops: it cannot keep its promises any more");
                *failure = Some(reason);
            }
            first
        });
        self.fail_all(&CallError::Stopped);
    }

    /// Handles an error of the state engine. It is no fault if it waited for disk space until the node stopped.
    pub(crate) fn stop_for_state(&self, what: &str, error: &StoreError) {
        match error {
            StoreError::OutOfSpace { .. } if self.admission.space.is_stopping() => tracing::warn!(
                "{what} waited for space on the disk until the node was stopped; the next start repeats it from the log"
            ),
            // The reason was logged before.
            StoreError::Stopped if self.admission.space.is_stopping() => {}
            _ => self.stop_for(format!("{what} failed: {}", error_chain(error))),
        }
    }

    /// The raft log failed. Nothing is tried again: the kernel may have dropped the pages that it could not write.
    pub(crate) fn stop_for_log(&self, error: &io::Error) {
        self.stop_for(format!(
            "the raft log cannot be written: {error}; look at the disk and at the kernel's log (dmesg), then start \
             the node again: what was acknowledged is in the log"
        ));
    }

    pub(crate) fn set_stopped(&self) {
        self.stopped.send_replace(true);
    }

    /// Resolves when the node has stopped; owns what it needs.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut receiver = self.stopped.subscribe();
        async move {
            // An error means that the node itself is gone.
            let _ = receiver.wait_for(|&stopped| stopped).await;
        }
    }

    pub(crate) fn failure_receiver(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    pub(crate) async fn failure(&self) -> String {
        let mut receiver = self.failure.subscribe();
        match receiver.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            // The sender lives in `self`.
            Err(_) => std::future::pending().await,
        }
    }
}

//! Looks after a node's consensus while it runs, keeps its log short, and stops it.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_net::BoxFuture;
use holdfast_state::Members;
use holdfast_state::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant as _, ServerState};
use parking_lot::Mutex;

use super::apply::Jobs;
use super::flush::Flushes;
use super::leadership::{hand_over, successor, transfer};
use super::node::Control;
use super::{Core, RaftOf, health, lease, membership};
use crate::runtime::Exec;
use crate::storage::disk_monitor::Level;
use crate::storage::peer_progress::Memory;
use crate::transport::{Inbound, Transport};
use crate::types::{CallError, LeaseLeft, MoveError, NodeStatus, SeenByLeader};

/// How often the node looks for calls whose time is up and for a log that grew too long.
const TICK: Duration = Duration::from_millis(100);

/// What the others have acknowledged is saved again after this many ticks.
const REMEMBER: u32 = 5;

/// How long a leader's disk must be full or slow before another member is to lead.
const UNFIT: Duration = Duration::from_secs(1);

/// Between two attempts to hand leadership on.
const HAND_ON_AGAIN: Duration = Duration::from_secs(10);

/// How long a removed member goes on, so that it can answer the request that removed it.
const EXIT_DELAY: Duration = Duration::from_millis(300);

/// What a removed member is told.
pub(super) const REMOVED: &str = "this member was removed from the cluster; it cannot rejoin with this data folder. To have it join \
    again, add it as a new member (etcdctl member add) and start it with an empty data folder and \
    --initial-cluster-state=existing";

/// A node's consensus on one runtime.
pub(super) struct Driver<R: AsyncRuntime> {
    pub(super) raft: RaftOf<R>,
    pub(super) core: Arc<Core>,
    pub(super) jobs: Jobs,
    pub(super) flushes: Flushes,
    pub(super) log: Wal,
    pub(super) exec: Arc<dyn Exec>,
    pub(super) flush_log_bytes: u64,
    pub(super) keep_log_bytes: u64,
    /// How long without a leader is too long.
    pub(super) patience: Duration,
    pub(super) on_members: Box<dyn Fn(&Members) + Send + Sync>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) memory: Arc<Memory>,
    /// Held for the greeter, which needs it until the node has stopped.
    pub(super) _inbound: Arc<Inbound>,
    pub(super) leader_changes: AtomicU64,
    /// When a leader was last lost; none once the commands on their way to it have been given up.
    pub(super) leader_lost: Mutex<Option<Duration>>,
    /// When leadership is handed on because of this member's disk.
    pub(super) hand_on_at: Mutex<Option<Duration>>,
    pub(super) stopping: AtomicBool,
}

/// Copies term and leader from openraft's metrics to the core.
pub(super) async fn follow_metrics<R: AsyncRuntime>(driver: Arc<Driver<R>>) {
    let mut metrics = driver.raft.server_metrics();
    let (mut leader, mut leadership) = (None, None);
    loop {
        {
            let now = metrics.borrow_watched();
            let term = now.vote.leader_id.term;
            driver.core.set_term(term);
            if now.current_leader.is_some() && now.current_leader != leader {
                driver.leader_changes.fetch_add(1, Ordering::Relaxed);
            }
            leader = now.current_leader;
            driver.core.set_leader(leader);
            let now_leading = leader.map(|leader| (leader, term));
            if leadership.is_some() && leadership != now_leading {
                *driver.leader_lost.lock() = Some(driver.core.clock.now());
            }
            leadership = now_leading;
        }
        if metrics.changed().await.is_err() {
            // On a full disk, a stop first gives up what waits for space, and sets `stopping` later.
            let is_stopping = driver.stopping.load(Ordering::Acquire)
                || driver.core.admission.space.is_stopping();
            if !is_stopping {
                let state = driver.raft.metrics().borrow_watched().running_state.clone();
                let reason = state
                    .err()
                    .map_or("the lines before say why".to_owned(), |fatal| {
                        fatal.to_string()
                    });
                driver
                    .core
                    .stop_for(format!("consensus ended by itself: {reason}"));
            }
            return;
        }
    }
}

/// Flushes when the log has grown, drops log that nobody needs, and ends calls whose time is up.
pub(super) async fn look_after<R: AsyncRuntime>(driver: Arc<Driver<R>>) {
    let mut asked: u64 = 0;
    let (mut told, mut dropped_since, mut ticks) = (None, None, 0);
    loop {
        R::sleep(TICK).await;
        // A stopping member loses touch with the others: that is not worth a warning.
        if driver.stopping.load(Ordering::Acquire) {
            return;
        }
        driver.core.expire();
        driver.core.proposals.look_at_held();
        driver.give_up();
        driver.hand_on();
        driver.tell_members(&mut told, &mut dropped_since);
        health::note::<R>(
            &driver.raft,
            &driver.core,
            &*driver.transport,
            driver.patience,
        );
        ticks = (ticks + 1) % REMEMBER;
        if ticks == 0 {
            driver.memory.save_soon();
        }
        driver.core.reader.expire_pages(driver.core.clock.now());
        // Writes hear of a failed sync from their callbacks. Syncs that the log starts itself have no callback.
        if let Some(error) = driver.log.failure() {
            driver.core.stop_for_log(&error);
            return;
        }
        let snapshot = {
            let receiver = driver.raft.metrics();
            let metrics = receiver.borrow_watched();
            metrics.snapshot
        };
        let applied = driver.core.applied_index();
        let flushed = snapshot.map_or(0, |id| id.index);
        // One flush at a time: the next one starts when the last one is done. None on a full disk: it would fail, and
        // then RocksDB checks only every five seconds whether there is space again.
        if asked <= flushed
            && driver.core.admission.space.level() != Level::Exhausted
            && applied > flushed
            && driver.log.bytes_since(flushed) > driver.flush_log_bytes
        {
            asked = applied;
            if driver.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
        if let Some(upto) = driver.purgeable(flushed)
            && driver.raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
    }
}

impl<R: AsyncRuntime> Driver<R> {
    /// Answers the callers whose commands were on their way when the leader was lost, once those are unlikely to be
    /// applied. They still may be.
    fn give_up(&self) {
        let now = self.core.clock.now();
        let lost = {
            let mut lost = self.leader_lost.lock();
            lost.take_if(|at| now >= *at + self.patience)
        };
        if let Some(at) = lost {
            self.core.give_up(at, &CallError::LeaderChanged);
        }
        let (is_leader, silence) = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let is_alone = metrics.membership_config.voter_ids().count() < 2;
            let silence = match metrics.state {
                ServerState::Leader if is_alone => Duration::ZERO,
                ServerState::Leader => metrics
                    .last_quorum_acked
                    .map_or(Duration::ZERO, |at| at.elapsed()),
                _ => self.core.silence(),
            };
            (metrics.state == ServerState::Leader, silence)
        };
        let is_cut_off = silence > self.patience;
        if self.core.set_cut_off(is_cut_off) {
            if is_cut_off {
                tracing::warn!(
                    is_leader,
                    silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
                    "cut off from the majority of the cluster: writes and linearizable reads are refused until it is \
                     back; serializable reads go on"
                );
            } else {
                tracing::info!(is_leader, "in touch with the majority of the cluster again");
            }
        }
        if is_cut_off && is_leader {
            let until = now.saturating_sub(self.patience);
            self.core.give_up(until, &CallError::Timeout);
            self.core.proposals.refuse(&CallError::NoLeader);
        }
    }

    /// Hands leadership on if this member's disk is full or slow, and another member's is not.
    fn hand_on(&self) {
        let unfit = self.core.unfit_to_lead().filter(|_| self.core.is_leader());
        let mut hand_on_at = self.hand_on_at.lock();
        let Some(reason) = unfit else {
            *hand_on_at = None;
            return;
        };
        let now = self.core.clock.now();
        if now < *hand_on_at.get_or_insert(now + UNFIT) {
            return;
        }
        let is_fit = |id| self.core.is_fit_to_lead(id);
        let Some(to) = successor::<R>(&self.raft, &self.core, is_fit) else {
            return;
        };
        *hand_on_at = Some(now + HAND_ON_AGAIN);
        tracing::warn!(
            to = format!("{to:x}"),
            reason,
            "handing leadership to another member"
        );
        let (raft, core) = (self.raft.clone(), self.core.clone());
        drop(R::spawn(async move {
            if let Err(error) = transfer::<R>(&raft, &core, to).await {
                tracing::warn!(
                    ?error,
                    "cannot hand leadership to another member; will retry"
                );
            }
        }));
    }

    /// Reports the table of members when it has changed, and stops this member once it is removed.
    fn tell_members(&self, told: &mut Option<u64>, dropped_since: &mut Option<Duration>) {
        let members = self.core.reader.view().members.clone();
        if *told == Some(members.version()) {
            return;
        }
        *told = Some(members.version());
        (self.on_members)(&members);
        // Do not forget members that raft still speaks to: one of them may have lost its data folder.
        let nodes: BTreeSet<u64> = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            nodes.map(|(id, _)| *id).collect()
        };
        self.memory
            .forget(|id| members.is_removed(id) && !nodes.contains(&id));
        self.note_learner(&members);
        // Until raft has dropped this member, its vote may be needed for the very quorum that drops it.
        let own = self.core.member_id;
        let is_dropped = || {
            let is_silent = self.core.silence() > self.patience;
            !self.core.is_leader()
                && membership::can_be_spared::<R>(&self.raft, &self.core, &members, is_silent)
        };
        let now = self.core.clock.now();
        if members.is_removed(own)
            && is_dropped()
            && now >= *dropped_since.get_or_insert(now) + EXIT_DELAY
        {
            self.core.stop_for(REMOVED.to_owned());
        } else if members.is_removed(own) || nodes.iter().any(|id| members.is_removed(*id)) {
            // Look again at the next tick.
            *told = None;
        }
    }

    /// Notes whether this member is a learner, by the table.
    pub(super) fn note_learner(&self, members: &Members) {
        let own = members.get(self.core.member_id);
        self.core.set_learner(own.is_some_and(|own| own.is_learner));
    }

    /// The entry up to which the log can be purged, if that is worth it.
    fn purgeable(&self, flushed: u64) -> Option<u64> {
        // If the disk fills up, it is better to restart one member's snapshot than to refuse everybody's writes.
        let flushed = match self.core.admission.space.level() {
            Level::Enough => flushed.min(self.core.holds.oldest()),
            Level::Low | Level::Exhausted => flushed,
        };
        let first = self.log.last_purged().map_or(0, |id| id.index + 1);
        let excess = self.log.bytes_since(first.saturating_sub(1));
        // Only whole files are deleted, so purging more often gains nothing.
        if flushed <= first || excess < self.keep_log_bytes.saturating_mul(2) {
            return None;
        }
        let (mut low, mut high) = (first, flushed);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            if self.log.bytes_since(middle) >= self.keep_log_bytes {
                low = middle
            } else {
                high = middle - 1
            }
        }
        (low > first).then_some(low)
    }
}

impl<R: AsyncRuntime> Control for Driver<R> {
    fn status(&self) -> NodeStatus {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let member_id = self.core.member_id;
        // Read this before the committed index, so that it is never ahead of that.
        let applied_index = self.core.applied_index();
        NodeStatus {
            cluster_id: self.core.cluster_id,
            member_id,
            leader: self.core.leader().unwrap_or(0),
            is_leader: metrics.state == ServerState::Leader && self.core.is_leader(),
            has_leader: self.core.leader().is_some(),
            is_learner: self.core.is_learner(),
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: self
                .log
                .committed()
                .map_or(0, |id| id.index)
                .max(applied_index),
            applied_index,
            leader_changes: self.leader_changes.load(Ordering::Relaxed),
            failed_proposals: self.core.proposals.failed(),
            pending_proposals: self.core.pending_commands(),
            applied_commands: self.core.applied_commands(),
        }
    }

    fn seen_by_leader(&self) -> BoxFuture<Result<SeenByLeader, CallError>> {
        let (raft, core, transport) =
            (self.raft.clone(), self.core.clone(), self.transport.clone());
        Box::pin(async move { health::ask::<R>(&raft, &core, &*transport).await })
    }

    fn lease_left(&self, id: i64) -> BoxFuture<Result<Option<LeaseLeft>, CallError>> {
        let (core, transport) = (self.core.clone(), self.transport.clone());
        Box::pin(async move { lease::left::<R>(&core, &*transport, id).await })
    }

    fn wait_until_demoted(&self, id: u64, until: Duration) -> BoxFuture<Result<(), CallError>> {
        let core = self.core.clone();
        Box::pin(async move { membership::wait_until_demoted::<R>(&core, id, until).await })
    }

    fn move_leader(&self, to: u64) -> BoxFuture<Result<(), MoveError>> {
        let (raft, core) = (self.raft.clone(), self.core.clone());
        Box::pin(async move {
            if !core.is_leader() {
                return Err(MoveError::NotLeader);
            }
            if to == core.member_id {
                return Ok(());
            }
            let is_voter = {
                let receiver = raft.metrics();
                let metrics = receiver.borrow_watched();
                metrics.membership_config.voter_ids().any(|id| id == to)
            };
            if !is_voter {
                return Err(MoveError::BadTarget);
            }
            transfer::<R>(&raft, &core, to).await
        })
    }

    fn shutdown(&self) -> BoxFuture<()> {
        self.stopping.store(true, Ordering::Release);
        let memory = self.memory.clone();
        let (raft, core, jobs, flushes, log, exec) = (
            self.raft.clone(),
            self.core.clone(),
            self.jobs.clone(),
            self.flushes.clone(),
            self.log.clone(),
            self.exec.clone(),
        );
        Box::pin(async move {
            hand_over::<R>(&raft, &core).await;
            core.proposals.close(&CallError::Stopped);
            if log.is_waiting_for_space() {
                // Consensus may wait for the log, and the log for space that nobody frees: end that first.
                log.close();
            }
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "consensus did not end cleanly");
            }
            core.fail_all(&CallError::Stopped);
            core.sweeps.close();
            // Flush: the next start then replays nothing. Apply may wait for the log, and the log for space, as above.
            // The state of a failed node is not trusted, so it is not flushed.
            if !core.is_stopping() {
                let mut flush = pin!(jobs.flush());
                while R::timeout(TICK, flush.as_mut()).await.is_err() {
                    if log.is_waiting_for_space() {
                        log.close();
                    }
                }
            }
            jobs.close();
            flushes.close();
            memory.close();
            log.close();
            core.hub.close();
            exec.join();
            core.set_stopped();
        })
    }
}

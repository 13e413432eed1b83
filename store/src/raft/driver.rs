//! Periodic maintenance of a running Raft node: timeouts, flushes and log purging. Also handles shutdown.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_net::BoxFuture;
use holdfast_state::Members;
use holdfast_state::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant as _, ServerState};
use parking_lot::Mutex;

use super::apply::ApplyHandle;
use super::flush::FlushHandle;
use super::leadership::{best_transferee, transfer, transfer_before_stop};
use super::node::Control;
use super::{Core, RaftOf, health, lease, membership};
use crate::runtime::Phase;
use crate::storage::disk_monitor::SpaceLevel;
use crate::storage::peer_progress::PeerProgressStore;
use crate::transport::{Inbound, Transport};
use crate::types::{LeaderView, LeaseTtlStatus, NodeError, NodeStatus, TransferLeaderError};

/// How often request deadlines and the log size are checked.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Peer progress is saved once in this many ticks.
const SAVE_PROGRESS_TICKS: u32 = 5;

/// How long a leader's disk must be full or slow before it transfers leadership.
const UNHEALTHY_DISK_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The interval between attempts to transfer leadership.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a removed member keeps running, so that it can respond to the request that removed it.
const EXIT_DELAY: Duration = Duration::from_millis(300);

/// The reason with which a removed member stops.
pub(super) const REMOVED_MESSAGE: &str = "this member was removed from the cluster; it cannot rejoin with this data \
     directory. To rejoin, add it as a new member (etcdctl member add) and start it with an empty data directory and \
     --initial-cluster-state=existing";

/// The queues of a node's requests and workers.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) core: Arc<Core>,
    pub(super) apply: ApplyHandle,
    pub(super) flush: FlushHandle,
    pub(super) peer_progress: Arc<PeerProgressStore>,
    pub(super) wal: Wal,
}

impl Queues {
    /// Fails all requests, and makes the workers exit. Raft must have stopped.
    pub(super) fn close(&self) {
        self.core.set_leader(None);
        self.core.fail_all(&NodeError::Stopped);
        self.core.gc.close();
        self.core.write_gate.space.stop();
        self.apply.close();
        self.flush.close();
        self.peer_progress.close();
        self.wal.close();
        self.core.hub.close();
    }
}

/// Drives a Raft node on one runtime.
pub(super) struct Driver<R: AsyncRuntime> {
    pub(super) raft: RaftOf<R>,
    pub(super) core: Arc<Core>,
    pub(super) queues: Queues,
    pub(super) wal: Wal,
    pub(super) flush_log_bytes: u64,
    pub(super) keep_log_bytes: u64,
    /// How long a request waits for a leader, and how long without contact counts as isolation.
    pub(super) leader_timeout: Duration,
    pub(super) on_members: Box<dyn Fn(&Members) + Send + Sync>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) peer_progress: Arc<PeerProgressStore>,
    /// Kept alive for the handshaker, which needs it until the node has stopped.
    pub(super) _inbound: Arc<Inbound>,
    pub(super) leader_changes: AtomicU64,
    /// When the leader was last lost. Cleared once the commands in flight at that time have been failed.
    pub(super) leader_lost: Mutex<Option<Duration>>,
    /// When to transfer leadership because of this member's disk.
    pub(super) transfer_at: Mutex<Option<Duration>>,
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
            let new_leadership = leader.map(|leader| (leader, term));
            if leadership.is_some() && leadership != new_leadership {
                *driver.leader_lost.lock() = Some(driver.core.clock.now());
            }
            leadership = new_leadership;
        }
        if metrics.changed().await.is_err() {
            if !driver.core.supervisor.has_reached(Phase::ShuttingDown) {
                let state = driver.raft.metrics().borrow_watched().running_state.clone();
                let reason = state
                    .err()
                    .map_or("see the preceding log lines".to_owned(), |fatal| {
                        fatal.to_string()
                    });
                driver
                    .core
                    .stop_with_error(format!("raft stopped unexpectedly: {reason}"));
            }
            return;
        }
    }
}

/// Flushes the state when the log has grown, purges entries that are no longer needed, and times out requests.
pub(super) async fn run_maintenance<R: AsyncRuntime>(driver: Arc<Driver<R>>) {
    let mut requested_flush: u64 = 0;
    let (mut reported_version, mut dropped_since, mut ticks) = (None, None, 0);
    loop {
        R::sleep(TICK_INTERVAL).await;
        // A stopping member loses contact with its peers, which should not cause a warning.
        if driver.core.supervisor.has_reached(Phase::ShuttingDown) {
            return;
        }
        driver.core.expire();
        driver.check_leader_contact();
        driver.transfer_if_disk_unhealthy();
        driver.check_members(&mut reported_version, &mut dropped_since);
        health::update_connections::<R>(
            &driver.raft,
            &driver.core,
            &*driver.transport,
            driver.leader_timeout,
        );
        ticks = (ticks + 1) % SAVE_PROGRESS_TICKS;
        if ticks == 0 {
            driver.peer_progress.schedule_save();
        }
        driver.core.reader.expire_pages(driver.core.clock.now());
        // Writes report a failed sync through their callbacks, but syncs that the WAL starts itself have none.
        if let Some(error) = driver.wal.failure() {
            driver.core.stop_on_log_error(&error);
            return;
        }
        let snapshot = {
            let receiver = driver.raft.metrics();
            let metrics = receiver.borrow_watched();
            metrics.snapshot
        };
        let applied = driver.core.applied_index();
        let flushed = snapshot.map_or(0, |id| id.index);
        // Run one flush at a time. Skip it on a full disk: it would fail, and RocksDB then checks for free space only
        // every five seconds.
        if requested_flush <= flushed
            && driver.core.write_gate.space.level() != SpaceLevel::Exhausted
            && applied > flushed
            && driver.wal.bytes_since(flushed) > driver.flush_log_bytes
        {
            requested_flush = applied;
            // These calls fail only if Raft has stopped, which `follow_metrics` reports.
            let _ = driver.raft.trigger().snapshot().await;
        }
        if let Some(upto) = driver.purgeable(flushed) {
            let _ = driver.raft.trigger().purge_log(upto).await;
        }
    }
}

impl<R: AsyncRuntime> Driver<R> {
    /// Updates the isolation flag, and fails commands that were in flight when the leader was lost once they are
    /// unlikely to be applied. They still may be.
    fn check_leader_contact(&self) {
        let now = self.core.clock.now();
        let lost = {
            let mut lost = self.leader_lost.lock();
            lost.take_if(|at| now >= *at + self.leader_timeout)
        };
        if let Some(at) = lost {
            self.core.fail_pending_until(at, &NodeError::LeaderChanged);
        }
        let (is_leader, silence) = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let is_sole_voter = metrics.membership_config.voter_ids().count() < 2;
            let silence = match metrics.state {
                ServerState::Leader if is_sole_voter => Duration::ZERO,
                ServerState::Leader => metrics
                    .last_quorum_acked
                    .map_or(Duration::ZERO, |at| at.elapsed()),
                _ => self.core.time_since_leader_contact(),
            };
            (metrics.state == ServerState::Leader, silence)
        };
        let is_isolated = silence > self.leader_timeout;
        if self.core.set_isolated(is_isolated) {
            if is_isolated {
                tracing::warn!(
                    is_leader,
                    silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
                    "lost contact with the quorum: writes and linearizable reads are rejected until it is restored; \
                     serializable reads are still served"
                );
            } else {
                tracing::info!(is_leader, "restored contact with the quorum");
            }
        }
        if is_isolated && is_leader {
            let until = now.saturating_sub(self.leader_timeout);
            self.core.fail_pending_until(until, &NodeError::Timeout);
            self.core.proposals.fail_queued(&NodeError::NoLeader);
        }
    }

    /// Transfers leadership if this member's disk is full or slow, and another member's is healthy.
    fn transfer_if_disk_unhealthy(&self) {
        let problem = self.core.disk_problem().filter(|_| self.core.is_leader());
        let mut transfer_at = self.transfer_at.lock();
        let Some(reason) = problem else {
            *transfer_at = None;
            return;
        };
        let now = self.core.clock.now();
        if now < *transfer_at.get_or_insert(now + UNHEALTHY_DISK_GRACE_PERIOD) {
            return;
        }
        let is_healthy = |id| self.core.is_peer_healthy(id);
        let Some(to) = best_transferee::<R>(&self.raft, &self.core, is_healthy) else {
            return;
        };
        *transfer_at = Some(now + TRANSFER_RETRY_INTERVAL);
        tracing::warn!(
            to = format!("{to:x}"),
            reason,
            "transferring leadership to another member"
        );
        let (raft, core) = (self.raft.clone(), self.core.clone());
        drop(R::spawn(async move {
            if let Err(error) = transfer::<R>(&raft, &core, to).await {
                tracing::warn!(?error, "failed to transfer leadership; will retry");
            }
        }));
    }

    /// Reports changes of the member table, and stops this member once it is removed.
    fn check_members(
        &self,
        reported_version: &mut Option<u64>,
        dropped_since: &mut Option<Duration>,
    ) {
        let members = self.core.reader.view().members.clone();
        if *reported_version == Some(members.version()) {
            return;
        }
        *reported_version = Some(members.version());
        (self.on_members)(&members);
        // Keep the progress of members that are still in the Raft configuration: one of them may have lost its data
        // directory.
        let nodes: BTreeSet<u64> = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            nodes.map(|(id, _)| *id).collect()
        };
        self.peer_progress
            .remove_members(|id| members.is_removed(id) && !nodes.contains(&id));
        self.update_learner_flag(&members);
        // Until Raft has removed this member, its vote may be needed to commit that removal.
        let local = self.core.member_id;
        let is_dropped =
            || !self.core.is_leader() && !membership::is_voter::<R>(&self.raft, &self.core, local);
        let now = self.core.clock.now();
        if members.is_removed(local)
            && is_dropped()
            && now >= *dropped_since.get_or_insert(now) + EXIT_DELAY
        {
            self.core.stop_with_error(REMOVED_MESSAGE.to_owned());
        } else if members.is_removed(local) || nodes.iter().any(|id| members.is_removed(*id)) {
            // Check again at the next tick.
            *reported_version = None;
        }
    }

    /// Updates the core's learner flag from the member table.
    pub(super) fn update_learner_flag(&self, members: &Members) {
        let local = members.get(self.core.member_id);
        self.core
            .set_learner(local.is_some_and(|local| local.is_learner));
    }

    /// Returns the index up to which the log can be purged, if purging is worthwhile.
    fn purgeable(&self, flushed: u64) -> Option<u64> {
        // When disk space is low, restarting one member's snapshot is better than rejecting all writes.
        let flushed = match self.core.write_gate.space.level() {
            SpaceLevel::Sufficient => flushed.min(self.core.log_pins.oldest()),
            SpaceLevel::Low | SpaceLevel::Exhausted => flushed,
        };
        let first = self.wal.last_purged().map_or(0, |id| id.index + 1);
        let excess = self.wal.bytes_since(first.saturating_sub(1));
        // Only whole files are deleted, so purging more often gains nothing.
        if flushed <= first || excess < self.keep_log_bytes.saturating_mul(2) {
            return None;
        }
        let (mut low, mut high) = (first, flushed);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            if self.wal.bytes_since(middle) >= self.keep_log_bytes {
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
        // Read this before the commit index, so that it is never ahead of it.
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
                .wal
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

    fn leader_view(&self) -> BoxFuture<Result<LeaderView, NodeError>> {
        let (raft, core, transport) =
            (self.raft.clone(), self.core.clone(), self.transport.clone());
        Box::pin(async move { health::fetch::<R>(&raft, &core, &*transport).await })
    }

    fn lease_time_to_live(&self, id: i64) -> BoxFuture<Result<Option<LeaseTtlStatus>, NodeError>> {
        let (core, transport) = (self.core.clone(), self.transport.clone());
        Box::pin(async move { lease::time_to_live::<R>(&core, &*transport, id).await })
    }

    fn wait_until_demoted(&self, id: u64, until: Duration) -> BoxFuture<Result<(), NodeError>> {
        let (raft, core) = (self.raft.clone(), self.core.clone());
        Box::pin(async move { membership::wait_until_demoted::<R>(&raft, &core, id, until).await })
    }

    fn move_leader(&self, to: u64) -> BoxFuture<Result<(), TransferLeaderError>> {
        let (raft, core) = (self.raft.clone(), self.core.clone());
        Box::pin(async move {
            if !core.is_leader() {
                return Err(TransferLeaderError::NotLeader);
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
                return Err(TransferLeaderError::BadTransferee);
            }
            transfer::<R>(&raft, &core, to).await
        })
    }

    fn shutdown(&self) -> BoxFuture<()> {
        self.core.supervisor.advance(Phase::ShuttingDown);
        // Otherwise the shutdown would wait for writes that are blocked on a full disk.
        self.core.write_gate.space.stop();
        let (raft, queues) = (self.raft.clone(), self.queues.clone());
        Box::pin(async move {
            let Queues { core, wal, .. } = &queues;
            transfer_before_stop::<R>(&raft, core).await;
            core.proposals.close(&NodeError::Stopped);
            if wal.is_waiting_for_space() {
                // Raft may be waiting for the WAL, and the WAL for space that is never freed. Abort that wait first.
                wal.close();
            }
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "raft did not shut down cleanly");
            }
            core.fail_all(&NodeError::Stopped);
            core.gc.close();
            // Flush so that the next start replays nothing. As above, apply may be waiting for the WAL, and the WAL for
            // space. The state of a failed node is not trusted, so it is not flushed.
            if !core.is_stopping() {
                let mut flush = pin!(queues.apply.flush());
                while R::timeout(TICK_INTERVAL, flush.as_mut()).await.is_err() {
                    if wal.is_waiting_for_space() {
                        wal.close();
                    }
                }
            }
            queues.close();
        })
    }
}

//! The interface through which services propose, read, watch and query the status.
//!
//! A [`Node`] is cheap to clone and not generic. The runtime (tokio or the simulation) and the engine (RocksDB or
//! memory) are chosen at startup.

mod assemble;
mod auto_compaction;
mod error;
mod maintenance;
mod peer_service;
mod reclaim;
mod shutdown;
mod thread;

use std::collections::BTreeSet;
use std::future::Future;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use holdfast_proto::command::MemberChange;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseGrantRequest, LeaseGrantResponse, RangeRequest, ResponseHeader,
};
use holdfast_state::auth::{Access, Caller as ResolvedCaller};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Auth, CommandResponse, Reader, StateEngine, View};
use tokio::sync::watch;

pub use self::assemble::{NodeOptions, start};
pub use self::error::StartError;
use self::shutdown::Queues;
pub(crate) use self::thread::RaftThread;
use crate::apply::Applied;
use crate::auth::{Caller, Sessions};
use crate::integrity::CorruptionChecker;
use crate::leadership::{Leadership, Peers, Transfer};
use crate::membership::may_vote;
use crate::metrics::Metrics;
use crate::raft::Raft;
use crate::read::QuorumMonitor;
use crate::runtime::{Phase, Runtime};
use crate::storage::defragment::{self, DefragmentError};
use crate::storage::gc::GcHandle;
use crate::storage::write_gate::{WriteDecision, WriteGate};
use crate::transport::Inbound;
use crate::types::{
    KeepAliveResult, LeaderView, LeaseTtlStatus, NodeError, NodeStatus, TransferLeaderError,
};
use crate::validation;
use crate::watch::Hub;

/// The context of a request: its caller and its timeout.
#[derive(Debug)]
pub struct RequestContext {
    /// The caller on whose behalf the request runs.
    pub caller: Caller,
    /// For an internal request, the user on whose behalf it writes. This name is recorded in the key history.
    pub author: String,
    /// The request timeout.
    pub timeout: Duration,
    /// The latency breakdown, filled in as the request proceeds.
    pub timings: Timings,
}

/// The latency breakdown of a write in microseconds, for the slow-request log.
#[derive(Debug, Default)]
pub struct Timings {
    queued: AtomicU32,
    committed: AtomicU32,
    applied: AtomicU32,
}

impl Timings {
    /// Returns the time spent queued, committing and applying.
    pub fn stages(&self) -> [(&'static str, Duration); 3] {
        let read = |stage: &AtomicU32| Duration::from_micros(stage.load(Ordering::Relaxed).into());
        [
            ("queued", read(&self.queued)),
            ("committed", read(&self.committed)),
            ("applied", read(&self.applied)),
        ]
    }
}

impl RequestContext {
    /// Creates the context of an internal request, which has all permissions.
    pub fn new(timeout: Duration) -> Self {
        Self::for_caller(Caller::Node, timeout)
    }

    /// Creates the context of a request on behalf of `caller`.
    pub fn for_caller(caller: Caller, timeout: Duration) -> Self {
        Self {
            caller,
            author: String::new(),
            timeout,
            timings: Timings::default(),
        }
    }
}

fn denied(auth_error: AuthError) -> NodeError {
    NodeError::Rejected(auth_error.into())
}

/// How often a pending removal polls the Raft configuration.
const DEMOTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    cluster_id: u64,
    queues: Queues,
    reader: Reader,
    /// The current engine. It follows snapshot installations.
    engine: Arc<dyn StateEngine>,
    applied: Arc<Applied>,
    sessions: Arc<Sessions>,
    metrics: Arc<Metrics>,
    write_gate: Arc<WriteGate>,
    raft: Raft,
    leadership: Arc<Leadership>,
    peers: Arc<Peers>,
    transfer: Transfer,
    corruption_checker: Arc<CorruptionChecker>,
    is_cut_off: watch::Sender<bool>,
    runtime: Runtime,
    /// Kept alive for the handshaker, which needs it until the node has stopped.
    _inbound: Arc<Inbound>,
}

impl Node {
    /// Authorizes an access against the local permissions and leases. Returns the resolved caller.
    pub fn authorize_local<'a>(
        &self,
        caller: &'a Caller,
        access: Access<'_>,
        auth: &Auth,
    ) -> Result<ResolvedCaller<'a>, AuthError> {
        let node = &self.inner;
        let resolved = caller.resolve(auth, || node.runtime.now())?;
        auth.authorize(resolved, access, node.reader.leases())?;
        Ok(resolved)
    }

    /// Authorizes an access, and returns the resolved caller.
    pub async fn authorize<'a>(
        &self,
        ctx: &'a RequestContext,
        access: Access<'_>,
    ) -> Result<ResolvedCaller<'a>, NodeError> {
        let result = self.authorize_local(&ctx.caller, access, &self.reader().view().auth);
        match result {
            Ok(resolved) => Ok(resolved),
            // The permission may have been granted too recently for this member to have applied it.
            Err(auth_error) => {
                let result = Box::pin(self.reauthorize(ctx, access, auth_error)).await;
                result.map(|(resolved, _)| resolved)
            }
        }
    }

    /// Authorizes a read, and returns the view to serve it from: the latest one confirmed by a quorum, or the local one
    /// for a serializable read.
    pub async fn read(
        &self,
        ctx: &RequestContext,
        access: Access<'_>,
        is_serializable: bool,
    ) -> Result<Arc<View>, NodeError> {
        if !is_serializable {
            self.read_barrier(ctx).await?;
        }
        let view = self.reader().view();
        match self.authorize_local(&ctx.caller, access, &view.auth) {
            Ok(_) => Ok(view),
            Err(auth_error) if is_serializable => {
                let result = Box::pin(self.reauthorize(ctx, access, auth_error)).await;
                result.map(|(_, view)| view)
            }
            Err(auth_error) => Err(denied(auth_error)),
        }
    }

    /// Authorizes again after a read barrier. If the barrier fails, returns the first denial.
    async fn reauthorize<'a>(
        &self,
        ctx: &'a RequestContext,
        access: Access<'_>,
        first: AuthError,
    ) -> Result<(ResolvedCaller<'a>, Arc<View>), NodeError> {
        if self.read_barrier(ctx).await.is_err() {
            return Err(denied(first));
        }
        let view = self.reader().view();
        let result = self.authorize_local(&ctx.caller, access, &view.auth);
        result.map(|resolved| (resolved, view)).map_err(denied)
    }

    /// Authorizes a write, checks the quota and disk space, and proposes it. Returns once this member has applied it.
    pub async fn propose(
        &self,
        ctx: &RequestContext,
        op: Op,
    ) -> Result<CommandResponse, NodeError> {
        if matches!(&op, Op::Txn(txn) if validation::is_too_deep(txn)) {
            return Err(NodeError::TooLarge);
        }
        let node = &self.inner;
        let sender = if node.applied.is_auth_enabled() {
            self.authorize(ctx, Access::Command(&op)).await?
        } else {
            ctx.caller.without_user()
        };
        let is_alarm_on = || {
            let alarms = &node.reader.view().alarms;
            alarms.is_active_for(AlarmType::Nospace, node.leadership.member_id)
        };
        let gate = &node.write_gate;
        let decision = match gate.check(&op, &*node.engine, is_alarm_on) {
            WriteDecision::OverQuota if gate.reclaim.is_some() && !is_alarm_on() => {
                let reclaimed = Box::pin(tokio::time::timeout(
                    ctx.timeout,
                    gate.check_after_reclaim(&op, &*node.engine),
                ));
                reclaimed.await.map_err(|_| NodeError::TooManyRequests)?
            }
            decision => decision,
        };
        let reservation = match decision {
            WriteDecision::Accepted(reservation) => reservation,
            WriteDecision::DiskFull => return Err(NodeError::NoSpace),
            WriteDecision::OverQuota => {
                // Raise the alarm only once: further rejections do not repeat it while the proposal is in flight.
                if let Some(_raising) = node.write_gate.quota.try_raise_alarm()
                    && !is_alarm_on()
                {
                    Box::pin(self.raise_no_space(ctx.timeout)).await;
                }
                return Err(NodeError::NoSpace);
            }
        };
        let user = match sender {
            ResolvedCaller::Node => (ctx.author.as_str(), 0),
            ResolvedCaller::Client { user, revision } => (user, revision),
        };
        let response = node
            .queues
            .proposals
            .submit(op, user, ctx.timeout, Some(reservation))?;
        let proposed = response.await.map_err(|_| NodeError::Stopped)?;
        let [queued, committed, applied] = proposed
            .stages
            .map(|stage| u32::try_from(stage.as_micros()).unwrap_or(u32::MAX));
        ctx.timings.queued.store(queued, Ordering::Relaxed);
        ctx.timings.committed.store(committed, Ordering::Relaxed);
        ctx.timings.applied.store(applied, Ordering::Relaxed);
        proposed.result
    }

    /// Grants a lease. If the request has no ID, a random one is chosen.
    pub async fn grant_lease(
        &self,
        ctx: &RequestContext,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, NodeError> {
        while request.id == 0 {
            // Hash map keys are unpredictable, so a client cannot guess the next ID.
            let random = RandomState::new().build_hasher().finish();
            request.id = random.cast_signed() & i64::MAX;
        }
        match self.propose(ctx, Op::LeaseGrant(request)).await? {
            CommandResponse::LeaseGrant(response) => Ok(response),
            _ => Err(NodeError::unexpected_response()),
        }
    }

    /// Changes the member table, and returns it. A removal returns only once the quorum has shrunk, because the
    /// operator may turn off the removed machine immediately afterwards.
    pub async fn change_members(
        &self,
        ctx: &RequestContext,
        change: Change,
    ) -> Result<CommandResponse, NodeError> {
        let deadline = self.inner.runtime.now() + ctx.timeout;
        let removed = match &change {
            Change::Remove(remove) => Some(remove.id),
            _ => None,
        };
        let change = Some(change);
        let response = self
            .propose(ctx, Op::MemberChange(MemberChange { change }))
            .await?;
        let Inner {
            raft,
            applied,
            runtime,
            ..
        } = &*self.inner;
        while removed.is_some_and(|id| may_vote(raft, applied, id)) {
            if runtime.has_stopped() {
                return Err(NodeError::Stopped);
            }
            if runtime.now() >= deadline {
                return Err(NodeError::Timeout);
            }
            runtime.sleep(DEMOTION_POLL_INTERVAL).await;
        }
        Ok(response)
    }

    /// Raises the NOSPACE alarm, which rejects writes on all members until an operator frees space.
    async fn raise_no_space(&self, timeout: Duration) {
        let node = &self.inner;
        let quota = &node.write_gate.quota;
        let alarm = Op::Alarm(AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: node.leadership.member_id,
            alarm: AlarmType::Nospace as i32,
        });
        let raised = node.queues.proposals.submit_own(alarm, timeout).await;
        tracing::warn!(
            size_bytes = quota.size(),
            size_in_use_bytes = quota.size_in_use(),
            error = raised.err().map(|error| error.to_string()),
            "the database has reached its quota: the NOSPACE alarm is raised and writes are rejected; compact, \
             defragment and `etcdctl alarm disarm`, or start with a larger --quota-backend-bytes and disarm"
        );
    }

    /// Waits until a new view from [`Node::reader`] includes every write that was acknowledged before this call.
    pub async fn read_barrier(&self, ctx: &RequestContext) -> Result<(), NodeError> {
        self.inner
            .queues
            .reads
            .barrier(self.now(), ctx.timeout)
            .await
    }

    /// Renews leases on the leader. Returns one result for each ID, in order. Safe to retry.
    pub async fn keep_alive(
        &self,
        ctx: &RequestContext,
        ids: Vec<i64>,
    ) -> Result<Vec<KeepAliveResult>, NodeError> {
        self.inner.queues.leases.keep_alive(ids, ctx.timeout).await
    }

    /// Requests a lease's remaining TTL from the leader. Returns `None` if the lease does not exist.
    pub async fn lease_time_to_live(&self, id: i64) -> Result<Option<LeaseTtlStatus>, NodeError> {
        self.inner.queues.leases.time_to_live(id).await
    }

    /// Returns the IDs of all leases, ordered by expiry as far as this member knows it.
    pub fn leases(&self) -> Vec<i64> {
        self.inner.queues.leases.by_expiry()
    }

    /// Waits until garbage collection has durably removed the versions compacted up to `revision`. Does not wait for
    /// versions that running reads still need.
    pub async fn wait_for_gc(
        &self,
        revision: i64,
        timeout: Option<Duration>,
    ) -> Result<(), NodeError> {
        let node = &self.inner;
        let deadline = timeout.map(|timeout| node.runtime.now() + timeout);
        node.queues.gc.wait_for(revision, deadline).await
    }

    /// Requests a corruption check, which starts within seconds.
    pub fn request_corruption_check(&self) {
        self.inner
            .corruption_checker
            .request(self.reader().view().revision);
    }

    /// The progress of garbage collection.
    pub fn gc(&self) -> &GcHandle {
        &self.inner.queues.gc
    }

    /// Lock-free access to the applied state.
    pub fn reader(&self) -> &Reader {
        &self.inner.reader
    }

    /// Records a served range, so that the following pages of the same list are read the same way.
    pub fn record_page(&self, view: &Arc<View>, request: &RangeRequest, more: bool) {
        let node = &self.inner;
        node.reader
            .record_page(view, request, more, node.runtime.now());
    }

    /// The watch hub.
    pub fn hub(&self) -> &Hub {
        &self.inner.queues.hub
    }

    /// Builds a response header for a revision.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let node = &self.inner;
        ResponseHeader {
            cluster_id: node.cluster_id,
            member_id: node.leadership.member_id,
            revision,
            raft_term: node.leadership.term(),
        }
    }

    /// The current time on the node's monotonic clock.
    pub fn now(&self) -> Duration {
        self.inner.runtime.now()
    }

    /// The clients' auth tokens.
    pub fn sessions(&self) -> &Sessions {
        &self.inner.sessions
    }

    /// The node's status.
    pub fn status(&self) -> NodeStatus {
        let Inner {
            leadership,
            applied,
            queues,
            ..
        } = &*self.inner;
        let (raft, leader) = (self.inner.raft.status(), leadership.leader());
        // Read this before the commit index, so that it is never ahead of it.
        let applied_index = applied.index();
        NodeStatus {
            cluster_id: self.inner.cluster_id,
            member_id: leadership.member_id,
            leader: leader.unwrap_or(0),
            is_leader: raft.is_leader && leadership.is_leader(),
            has_leader: leader.is_some(),
            is_learner: applied.is_learner(),
            term: raft.term,
            last_index: raft.last_index,
            committed_index: queues
                .wal
                .committed()
                .map_or(0, |id| id.index)
                .max(applied_index),
            applied_index,
            leader_changes: leadership.changes(),
            failed_proposals: queues.proposals.failures(),
            pending_proposals: queues.proposals.pending(),
            applied_commands: applied.commands(),
        }
    }

    /// Returns whether this member has been unable to follow the cluster for longer than an election takes. Always
    /// false unless [`monitor_quorum`](crate::bootstrap::RunningMember::monitor_quorum) runs.
    pub fn is_cut_off(&self) -> bool {
        *self.inner.is_cut_off.borrow()
    }

    /// Returns a channel with the value of [`Self::is_cut_off`].
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.inner.is_cut_off.subscribe()
    }

    /// Starts the task that keeps [`Self::cut_off`] up to date. Call it on the runtime of Raft.
    pub(crate) fn monitor_quorum(&self, election_timeout: Duration, request_timeout: Duration) {
        let node = &self.inner;
        let monitor = QuorumMonitor {
            member_id: node.leadership.member_id,
            reads: node.queues.reads.clone(),
            applied: node.applied.clone(),
            reader: node.reader.clone(),
            runtime: node.runtime.clone(),
            is_cut_off: node.is_cut_off.clone(),
        };
        node.runtime.spawn_essential(
            "the quorum monitor",
            monitor.run(election_timeout, request_timeout),
        );
    }

    /// Returns whether this member is a learner, which does not vote and serves few requests.
    pub fn is_learner(&self) -> bool {
        self.inner.applied.is_learner()
    }

    /// Returns whether a member has a vote. It gets it shortly after the member table lists it as a voter.
    pub fn is_voter(&self, id: u64) -> bool {
        self.voters().contains(&id)
    }

    /// Returns the voters of the applied Raft configuration, which lags behind the member table.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.inner.applied.voters()
    }

    /// Transfers leadership to another voter, and waits until it is the leader.
    pub async fn move_leader(&self, to: u64) -> Result<(), TransferLeaderError> {
        self.inner.transfer.to(to).await
    }

    /// Fetches the current leader's view of the cluster.
    pub async fn leader_view(&self) -> Result<LeaderView, NodeError> {
        self.inner.peers.leader_view().await
    }

    /// The node's wall-clock time, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.inner.runtime.clock.wall_ms()
    }

    /// The gate that admits writes based on the quota and disk space.
    pub fn write_gate(&self) -> &WriteGate {
        &self.inner.write_gate
    }

    /// The storage engine.
    pub fn engine(&self) -> &Arc<dyn StateEngine> {
        &self.inner.engine
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.inner.metrics
    }

    /// Stops serving permanently because of a fatal error.
    pub fn stop_with_error(&self, reason: String) {
        self.inner.runtime.supervisor.fail(reason);
    }

    /// Resolves with the reason when the node has failed, Raft has stopped and the peer port is closed.
    pub async fn failed(&self) -> String {
        match self.stop_reason().await {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }

    /// Returns the reason if the node has failed. A failed node serves no requests.
    pub fn failure(&self) -> Option<String> {
        self.inner.runtime.supervisor.failure().map(str::to_owned)
    }

    /// Like [`Node::failed`], but resolves with `None` after a shutdown. Does not keep the node alive.
    pub(crate) fn stop_reason(&self) -> impl Future<Output = Option<String>> + use<> {
        let supervisor = self.inner.runtime.supervisor.clone();
        async move {
            supervisor.reached(Phase::Stopped).await;
            supervisor.failure().map(str::to_owned)
        }
    }

    /// Rewrites the database, if the disk has space for one rewrite step in addition to the reserve for writes.
    pub fn defragment(&self) -> Result<(), DefragmentError> {
        let node = &self.inner;
        defragment::defragment(
            &node.reader,
            &node.write_gate,
            &node.metrics,
            &node.runtime.supervisor,
        )
    }
}

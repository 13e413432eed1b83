//! The interface through which services propose, read, watch and query the status.
//!
//! A [`Node`] is cheap to clone and not generic. The runtime (tokio or the simulation) and the engine (RocksDB or
//! memory) are chosen at startup.

use std::collections::BTreeSet;
use std::future::Future;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use holdfast_net::BoxFuture;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::command::{Command, MemberChange};
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseGrantRequest, LeaseGrantResponse, RangeRequest, ResponseHeader,
};
use holdfast_state::auth::{Access, Caller as ResolvedCaller};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Auth, CommandResponse, Reader, StateEngine, View};
use tokio::sync::watch;

use super::{Core, feature_level};
use crate::auth::{Caller, Sessions};
use crate::metrics::Metrics;
use crate::runtime::Phase;
use crate::storage::gc::GcHandle;
use crate::storage::quota::QuotaReservation;
use crate::storage::write_gate::{WriteDecision, WriteGate};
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

/// The Raft operations that a node needs, independent of the runtime.
pub(crate) trait Control: Send + Sync {
    fn status(&self) -> NodeStatus;

    /// Returns the leader's view of the cluster. The default is empty.
    fn leader_view(&self) -> BoxFuture<Result<LeaderView, NodeError>> {
        Box::pin(std::future::ready(Ok(LeaderView::default())))
    }

    /// Requests a lease's remaining TTL from the leader.
    fn lease_time_to_live(&self, id: i64) -> BoxFuture<Result<Option<LeaseTtlStatus>, NodeError>>;

    /// Waits until a removed member is no longer a voter.
    fn wait_until_demoted(&self, _id: u64, _until: Duration) -> BoxFuture<Result<(), NodeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn shutdown(&self) -> BoxFuture<()>;
    fn move_leader(&self, to: u64) -> BoxFuture<Result<(), TransferLeaderError>>;
}

/// A running node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    core: Arc<Core>,
    control: Arc<dyn Control>,
    cut_off: watch::Sender<bool>,
}

impl Node {
    pub(crate) fn new(core: Arc<Core>, control: Arc<dyn Control>) -> Self {
        // The core owns the hub, so the hub must not keep the core alive.
        let weak_core = Arc::downgrade(&core);
        core.hub.on_error(move |reason| {
            if let Some(core) = weak_core.upgrade() {
                core.stop_with_error(reason);
            }
        });
        Self {
            inner: Arc::new(Inner {
                core,
                control,
                cut_off: watch::Sender::new(false),
            }),
        }
    }

    /// Authorizes an access against the local permissions and leases. Returns the resolved caller.
    pub fn authorize_local<'a>(
        &self,
        caller: &'a Caller,
        access: Access<'_>,
        auth: &Auth,
    ) -> Result<ResolvedCaller<'a>, AuthError> {
        let core = &self.inner.core;
        let resolved = caller.resolve(auth, || core.clock.now())?;
        auth.authorize(resolved, access, core.reader.leases())?;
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
        let core = &self.inner.core;
        let sender = if core.is_auth_enabled() {
            self.authorize(ctx, Access::Command(&op)).await?
        } else {
            ctx.caller.without_user()
        };
        let is_alarm_on = || {
            let alarms = &core.reader.view().alarms;
            alarms.is_active_for(AlarmType::Nospace, core.member_id)
        };
        let gate = &core.write_gate;
        let decision = match gate.check(&op, &*core.engine, is_alarm_on) {
            WriteDecision::OverQuota if gate.reclaim.is_some() && !is_alarm_on() => {
                let reclaimed = Box::pin(tokio::time::timeout(
                    ctx.timeout,
                    gate.check_after_reclaim(&op, &*core.engine),
                ));
                reclaimed.await.map_err(|_| NodeError::TooManyRequests)?
            }
            decision => decision,
        };
        match decision {
            WriteDecision::Accepted(reservation) => {
                self.submit(ctx, sender, op, Some(reservation)).await
            }
            WriteDecision::DiskFull => Err(NodeError::NoSpace),
            WriteDecision::OverQuota => {
                // Raise the alarm only once: further rejections do not repeat it while the proposal is in flight.
                if let Some(_raising) = core.write_gate.quota.try_raise_alarm()
                    && !is_alarm_on()
                {
                    Box::pin(self.raise_no_space(ctx.timeout)).await;
                }
                Err(NodeError::NoSpace)
            }
        }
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
        let deadline = self.inner.core.clock.now() + ctx.timeout;
        let removed = match &change {
            Change::Remove(remove) => Some(remove.id),
            _ => None,
        };
        let change = Some(change);
        let response = self
            .propose(ctx, Op::MemberChange(MemberChange { change }))
            .await?;
        if let Some(id) = removed {
            self.inner.control.wait_until_demoted(id, deadline).await?;
        }
        Ok(response)
    }

    /// Raises the NOSPACE alarm, which rejects writes on all members until an operator frees space.
    async fn raise_no_space(&self, timeout: Duration) {
        let core = &self.inner.core;
        let quota = &core.write_gate.quota;
        let alarm = Op::Alarm(AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: core.member_id,
            alarm: AlarmType::Nospace as i32,
        });
        let ctx = RequestContext::new(timeout);
        let raised = self.submit(&ctx, ResolvedCaller::Node, alarm, None).await;
        tracing::warn!(
            size_bytes = quota.size(),
            size_in_use_bytes = quota.size_in_use(),
            error = raised.err().map(|error| error.to_string()),
            "the database has reached its quota: the NOSPACE alarm is raised and writes are rejected; compact, \
             defragment and `etcdctl alarm disarm`, or start with a larger --quota-backend-bytes and disarm"
        );
    }

    /// Proposes a command without checking for space. The command names its user, because permissions may change before
    /// it is applied. The quota reservation is held until the command completes, even if the request is cancelled.
    async fn submit(
        &self,
        ctx: &RequestContext,
        sender: ResolvedCaller<'_>,
        mut op: Op,
        reservation: Option<QuotaReservation>,
    ) -> Result<CommandResponse, NodeError> {
        let core = &self.inner.core;
        feature_level::check(core, &mut op)?;
        let (user, auth_revision) = match sender {
            ResolvedCaller::Node => (ctx.author.as_str(), 0),
            ResolvedCaller::Client { user, revision } => (user, revision),
        };
        let command = Command {
            member_id: core.member_id,
            boot_count: core.boot_count,
            user: user.to_owned(),
            auth_revision,
            op: Some(op),
            ..Command::default()
        };
        let proposed = core
            .proposals
            .submit(command, core.clock.now(), ctx.timeout, reservation)?
            .await
            .map_err(|_| NodeError::Stopped)?;
        let [queued, committed, applied] = proposed
            .stages
            .map(|stage| u32::try_from(stage.as_micros()).unwrap_or(u32::MAX));
        ctx.timings.queued.store(queued, Ordering::Relaxed);
        ctx.timings.committed.store(committed, Ordering::Relaxed);
        ctx.timings.applied.store(applied, Ordering::Relaxed);
        proposed.result
    }

    /// Waits until a new view from [`Node::reader`] includes every write that was acknowledged before this call.
    pub async fn read_barrier(&self, ctx: &RequestContext) -> Result<(), NodeError> {
        let core = &self.inner.core;
        core.reads.submit(core.clock.now(), ctx.timeout)?.await
    }

    /// Renews leases on the leader. Returns one result for each ID, in order. Safe to retry.
    pub async fn keep_alive(
        &self,
        ctx: &RequestContext,
        ids: Vec<i64>,
    ) -> Result<Vec<KeepAliveResult>, NodeError> {
        let core = &self.inner.core;
        let now = core.clock.now();
        // On the leader, extend the deadlines immediately, so that the leases cannot expire while an earlier round is
        // stalled.
        for &id in &ids {
            core.lessor.renew(id, now);
        }
        let deadline = now + ctx.timeout;
        core.renewals.submit(ids, deadline)?.await
    }

    /// Requests a lease's remaining TTL from the leader. Returns `None` if the lease does not exist.
    pub async fn lease_time_to_live(&self, id: i64) -> Result<Option<LeaseTtlStatus>, NodeError> {
        self.inner.control.lease_time_to_live(id).await
    }

    /// Returns the IDs of all leases, ordered by expiry as far as this member knows it.
    pub fn leases(&self) -> Vec<i64> {
        let core = &self.inner.core;
        core.lessor.by_deadline().unwrap_or_else(|| {
            let mut all = core.reader.leases().all();
            all.sort_unstable_by_key(|(id, lease_ttl)| (lease_ttl.remaining_ttl(), *id));
            all.into_iter().map(|(id, _)| id).collect()
        })
    }

    /// Waits until garbage collection has durably removed the versions compacted up to `revision`. Does not wait for
    /// versions that running reads still need.
    pub async fn wait_for_gc(
        &self,
        revision: i64,
        timeout: Option<Duration>,
    ) -> Result<(), NodeError> {
        let core = &self.inner.core;
        let deadline = timeout.map(|timeout| core.clock.now() + timeout);
        core.gc.wait_for(revision, deadline).await
    }

    /// Requests a corruption check, which starts within seconds.
    pub fn request_corruption_check(&self) {
        let core = &self.inner.core;
        core.request_corruption_check(core.reader.view().revision);
    }

    /// The progress of garbage collection.
    pub fn gc(&self) -> &GcHandle {
        &self.inner.core.gc
    }

    /// Lock-free access to the applied state.
    pub fn reader(&self) -> &Reader {
        &self.inner.core.reader
    }

    /// Records a served range, so that the following pages of the same list are read the same way.
    pub fn record_page(&self, view: &Arc<View>, request: &RangeRequest, more: bool) {
        let core = &self.inner.core;
        core.reader
            .record_page(view, request, more, core.clock.now());
    }

    /// The watch hub.
    pub fn hub(&self) -> &Hub {
        &self.inner.core.hub
    }

    /// Builds a response header for a revision.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let core = &self.inner.core;
        ResponseHeader {
            cluster_id: core.cluster_id,
            member_id: core.member_id,
            revision,
            raft_term: core.term(),
        }
    }

    /// The current time on the node's monotonic clock.
    pub fn now(&self) -> Duration {
        self.inner.core.clock.now()
    }

    /// The clients' auth tokens.
    pub fn sessions(&self) -> &Sessions {
        &self.inner.core.sessions
    }

    /// The node's status.
    pub fn status(&self) -> NodeStatus {
        self.inner.control.status()
    }

    /// Returns whether this member has been unable to follow the cluster for longer than an election takes. Always
    /// false unless [`monitor_quorum`](crate::bootstrap::RunningMember::monitor_quorum) runs.
    pub fn is_cut_off(&self) -> bool {
        *self.inner.cut_off.borrow()
    }

    /// Returns a channel with the value of [`Self::is_cut_off`].
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.inner.cut_off.subscribe()
    }

    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        self.inner.cut_off.send_replace(is_cut_off);
    }

    /// Returns whether this member is a learner, which does not vote and serves few requests.
    pub fn is_learner(&self) -> bool {
        self.inner.core.is_learner()
    }

    /// Returns whether a member has a vote. It gets it shortly after the member table lists it as a voter.
    pub fn is_voter(&self, id: u64) -> bool {
        self.voters().contains(&id)
    }

    /// Returns the voters of the applied Raft configuration, which lags behind the member table.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.inner.core.voters()
    }

    /// Transfers leadership to another voter, and waits until it is the leader.
    pub async fn move_leader(&self, to: u64) -> Result<(), TransferLeaderError> {
        self.inner.control.move_leader(to).await
    }

    /// Fetches the current leader's view of the cluster.
    pub async fn leader_view(&self) -> Result<LeaderView, NodeError> {
        self.inner.control.leader_view().await
    }

    /// The node's wall-clock time, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.inner.core.clock.wall_ms()
    }

    /// The gate that admits writes based on the quota and disk space.
    pub fn write_gate(&self) -> &WriteGate {
        &self.inner.core.write_gate
    }

    /// The storage engine.
    pub fn engine(&self) -> &Arc<dyn StateEngine> {
        &self.inner.core.engine
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.inner.core.metrics
    }

    /// Stops serving permanently because of a fatal error.
    pub fn stop_with_error(&self, reason: String) {
        self.inner.core.stop_with_error(reason);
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
        self.inner.core.supervisor.failure().map(str::to_owned)
    }

    /// Like [`Node::failed`], but resolves with `None` after a shutdown. Does not keep the node alive.
    pub(crate) fn stop_reason(&self) -> impl Future<Output = Option<String>> + use<> {
        let supervisor = self.inner.core.supervisor.clone();
        async move {
            supervisor.reached(Phase::Stopped).await;
            supervisor.failure().map(str::to_owned)
        }
    }

    /// Stops Raft, flushes the state to disk and stops the workers. Pending requests fail.
    pub async fn shutdown(&self) {
        self.inner.control.shutdown().await;
    }
}

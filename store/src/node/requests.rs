//! The boundary of the store: every read and write is validated and authorized here.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseGrantRequest, LeaseGrantResponse, RangeRequest, TxnRequest,
};
use holdfast_state::auth::{Access, Caller as ResolvedCaller};
use holdfast_state::lease::MAX_TTL;
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Auth, CommandResponse, View};
use prost::Message as _;

use super::Store;
use crate::auth::Caller;
use crate::storage::write_gate::WriteDecision;
use crate::types::{KeepAliveResult, LeaseTtlStatus, NodeError};
use crate::validation::{self, InvalidRequest, MAX_TXN_KEYS};

/// The context of a request: its caller and its timeout.
#[derive(Debug)]
pub struct RequestContext {
    /// The caller on whose behalf the request runs.
    pub caller: Caller,
    /// For an internal request, the user on whose behalf it writes. This name is recorded in the key history.
    pub author: String,
    /// The request timeout.
    pub timeout: Duration,
    /// Whether a transaction may have any number of operations, and may write a key more than once.
    pub has_relaxed_limits: bool,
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
            has_relaxed_limits: false,
            timings: Timings::default(),
        }
    }
}

fn denied(auth_error: AuthError) -> NodeError {
    NodeError::Rejected(auth_error.into())
}

/// A read of keys.
#[derive(Clone, Copy, Debug)]
pub enum Read<'a> {
    /// A range.
    Range(&'a RangeRequest),
    /// A range that is sent in pages.
    RangeStream(&'a RangeRequest),
    /// A transaction that is [read-only](crate::request::is_read_only).
    Txn(&'a TxnRequest),
}

impl Read<'_> {
    /// Returns whether the local state may serve it, which may be stale.
    pub fn is_serializable(self) -> bool {
        match self {
            Self::Range(range) | Self::RangeStream(range) => range.serializable,
            Self::Txn(txn) => validation::is_serializable(txn),
        }
    }
}

/// Requests on behalf of a caller, for servers that are built on the store. Other programs use a client.
impl Store {
    /// Returns the context of a request with all permissions and the configured timeout.
    pub fn context(&self) -> RequestContext {
        RequestContext::new(self.inner.config.request_timeout)
    }

    /// Validates and authorizes a write, checks the quota and disk space, and proposes it. Returns once this member has applied it.
    pub async fn propose(
        &self,
        ctx: &RequestContext,
        op: Op,
    ) -> Result<CommandResponse, NodeError> {
        self.validate(ctx, &op).await?;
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

    /// Validates and authorizes a read of keys, and returns the view to evaluate it on with [`Store::reader`].
    pub async fn read_keys(
        &self,
        ctx: &RequestContext,
        read: Read<'_>,
    ) -> Result<Arc<View>, NodeError> {
        match read {
            Read::Range(range) => validation::range(range)?,
            Read::RangeStream(range) => validation::range_stream(range)?,
            Read::Txn(txn) => self.validate_txn(ctx, txn).await?,
        }
        let access = match read {
            Read::Range(range) | Read::RangeStream(range) => {
                Access::Read(&range.key, &range.range_end)
            }
            Read::Txn(txn) => Access::Txn(txn),
        };
        self.view(ctx, access, read.is_serializable()).await
    }

    /// Authorizes any other read, and returns a view that a quorum has confirmed.
    pub async fn read(
        &self,
        ctx: &RequestContext,
        access: Access<'_>,
    ) -> Result<Arc<View>, NodeError> {
        self.view(ctx, access, false).await
    }

    /// Waits until a new view from [`Store::reader`] includes every write that was acknowledged before this call.
    pub async fn read_barrier(&self, ctx: &RequestContext) -> Result<(), NodeError> {
        self.inner
            .queues
            .reads
            .barrier(self.now(), ctx.timeout)
            .await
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

    /// Grants a lease. If the request has no ID, a random one is chosen. A TTL that is too short is raised.
    pub async fn grant_lease(
        &self,
        ctx: &RequestContext,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, NodeError> {
        request.ttl = request.ttl.max(self.inner.config.min_lease_ttl());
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

    /// Renews leases on the leader. Returns one result for each ID, in order. Safe to retry.
    pub async fn keep_alive(
        &self,
        ctx: &RequestContext,
        ids: Vec<i64>,
    ) -> Result<Vec<KeepAliveResult>, NodeError> {
        self.inner.queues.leases.keep_alive(ids, ctx.timeout).await
    }

    /// Requests a lease's remaining TTL from the leader. Returns `None` if the lease does not exist.
    pub async fn lease_time_to_live(
        &self,
        ctx: &RequestContext,
        id: i64,
    ) -> Result<Option<LeaseTtlStatus>, NodeError> {
        self.inner.queues.leases.time_to_live(id, ctx.timeout).await
    }

    /// Returns the IDs of all leases, ordered by expiry as far as this member knows it.
    pub fn leases(&self) -> Vec<i64> {
        self.inner.queues.leases.by_expiry()
    }

    async fn validate(&self, ctx: &RequestContext, op: &Op) -> Result<(), NodeError> {
        let bytes = match op {
            Op::Put(put) => validation::put(put).map(|()| put.encoded_len())?,
            Op::DeleteRange(delete) => {
                validation::delete_range(delete).map(|()| delete.encoded_len())?
            }
            Op::Txn(txn) => self
                .validate_txn(ctx, txn)
                .await
                .map(|()| txn.encoded_len())?,
            Op::LeaseGrant(grant) if grant.ttl > MAX_TTL => {
                return Err(InvalidRequest::TtlTooLarge.into());
            }
            _ => return Ok(()),
        };
        Ok(validation::size(
            bytes,
            self.inner.own.id,
            self.inner.config.max_request_bytes,
        )?)
    }

    async fn validate_txn(&self, ctx: &RequestContext, txn: &TxnRequest) -> Result<(), NodeError> {
        match ctx.has_relaxed_limits {
            true => validation::relaxed_txn(txn)?,
            false => validation::txn(txn, self.inner.config.max_txn_ops)?,
        }
        let keys = self.reader().estimate_scanned_keys(txn);
        if keys > MAX_TXN_KEYS {
            // The error reveals the number of keys, so authorize first.
            Box::pin(self.authorize(ctx, Access::Txn(txn))).await?;
            return Err(InvalidRequest::TooManyKeys(keys).into());
        }
        Ok(())
    }

    /// Authorizes a read, and returns the view to serve it from: the latest one confirmed by a quorum, or the local one
    /// for a serializable read.
    async fn view(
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
}

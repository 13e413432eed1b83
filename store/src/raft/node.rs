//! The only way from the services to the rest of the node: propose, read, watch, ask for the status.
//!
//! Not generic and cheap to clone; what runs underneath (tokio or the simulation, RocksDB or memory)
//! is decided where a node is started.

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
use holdfast_state::auth::{Access, Caller as Known};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Auth, CommandResponse, Reader, StateEngine, View};

use super::{Core, feature_level};
use crate::auth::{Caller, Sessions};
use crate::metrics::Metrics;
use crate::storage::gc::Sweeps;
use crate::storage::quota::Accepted;
use crate::storage::write_gate::{Admission, Verdict};
use crate::types::{CallError, LeaseLeft, MoveError, NodeStatus, Renewed, SeenByLeader};
use crate::validation;
use crate::watch::Hub;

/// The context of every call: on whose behalf, and until when.
#[derive(Debug)]
pub struct Call {
    /// In whose name.
    pub caller: Caller,
    /// For a call of the node itself: the user for whom it writes. The history of the keys tells this name.
    pub author: String,
    /// How long the caller waits at most.
    pub timeout: Duration,
    /// Where the time went, filled in as the call goes on.
    pub timings: Timings,
}

/// Where the time of a write went, for the slow-request log. In microseconds.
#[derive(Debug, Default)]
pub struct Timings {
    queued: AtomicU32,
    committed: AtomicU32,
    applied: AtomicU32,
}

impl Timings {
    /// The time for waiting for its turn, for getting into the log of a quorum, and for being applied.
    pub fn stages(&self) -> [(&'static str, Duration); 3] {
        let read = |stage: &AtomicU32| Duration::from_micros(stage.load(Ordering::Relaxed).into());
        [
            ("queued", read(&self.queued)),
            ("committed", read(&self.committed)),
            ("applied", read(&self.applied)),
        ]
    }
}

impl Call {
    /// A call of the node itself, which may do everything.
    pub fn new(timeout: Duration) -> Self {
        Self::of(Caller::Node, timeout)
    }

    /// A call in somebody's name.
    pub fn of(caller: Caller, timeout: Duration) -> Self {
        Self {
            caller,
            author: String::new(),
            timeout,
            timings: Timings::default(),
        }
    }
}

fn denied(denial: AuthError) -> CallError {
    CallError::Refused(denial.into())
}

/// What a node needs from consensus, on any runtime.
pub(crate) trait Control: Send + Sync {
    fn status(&self) -> NodeStatus;

    /// How the leader sees the cluster. For a node on its own, nothing is known.
    fn seen_by_leader(&self) -> BoxFuture<Result<SeenByLeader, CallError>> {
        Box::pin(std::future::ready(Ok(SeenByLeader::default())))
    }

    /// Asks the leader what is left of a lease.
    fn lease_left(&self, id: i64) -> BoxFuture<Result<Option<LeaseLeft>, CallError>>;

    /// Waits until a removed member has lost its vote.
    fn wait_until_demoted(&self, _id: u64, _until: Duration) -> BoxFuture<Result<(), CallError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn shutdown(&self) -> BoxFuture<()>;
    fn move_leader(&self, to: u64) -> BoxFuture<Result<(), MoveError>>;
}

/// A running node.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    core: Arc<Core>,
    control: Arc<dyn Control>,
}

impl Node {
    pub(crate) fn new(core: Arc<Core>, control: Arc<dyn Control>) -> Self {
        // The hub is a part of the core: it must not keep the core alive.
        let whole = Arc::downgrade(&core);
        core.hub.on_fault(move |reason| {
            if let Some(core) = whole.upgrade() {
                core.stop_for(reason);
            }
        });
        Self {
            inner: Arc::new(Inner { core, control }),
        }
    }

    /// Whether a caller may have what is asked for, by the rights and leases that this member knows. Returns the caller as
    /// the rule knows it.
    pub fn judge<'a>(
        &self,
        caller: &'a Caller,
        asked: Access<'_>,
        auth: &Auth,
    ) -> Result<Known<'a>, AuthError> {
        let core = &self.inner.core;
        let known = caller.known(auth, || core.clock.now())?;
        auth.authorize(known, asked, core.reader.leases())?;
        Ok(known)
    }

    /// Returns if the caller may have what is asked for, and then as whom the rule knows it.
    pub async fn permit<'a>(
        &self,
        call: &'a Call,
        asked: Access<'_>,
    ) -> Result<Known<'a>, CallError> {
        let judged = self.judge(&call.caller, asked, &self.reader().view().auth);
        match judged {
            Ok(known) => Ok(known),
            // The right may be so new that this member has not heard of it.
            Err(denial) => {
                let judged = Box::pin(self.judge_again(call, asked, denial)).await;
                judged.map(|(known, _)| known)
            }
        }
    }

    /// The state from which a read is served, if the caller may have what it asks for: the newest one that a quorum
    /// confirms, or for a serializable read just the local one.
    pub async fn read(
        &self,
        call: &Call,
        asked: Access<'_>,
        is_serializable: bool,
    ) -> Result<Arc<View>, CallError> {
        if !is_serializable {
            self.read_barrier(call).await?;
        }
        let view = self.reader().view();
        match self.judge(&call.caller, asked, &view.auth) {
            Ok(_) => Ok(view),
            Err(denial) if is_serializable => {
                let judged = Box::pin(self.judge_again(call, asked, denial)).await;
                judged.map(|(_, view)| view)
            }
            Err(denial) => Err(denied(denial)),
        }
    }

    /// Judges by the newest state. If there is none, the first denial stands.
    async fn judge_again<'a>(
        &self,
        call: &'a Call,
        asked: Access<'_>,
        first: AuthError,
    ) -> Result<(Known<'a>, Arc<View>), CallError> {
        if self.read_barrier(call).await.is_err() {
            return Err(denied(first));
        }
        let view = self.reader().view();
        let judged = self.judge(&call.caller, asked, &view.auth);
        judged.map(|known| (known, view)).map_err(denied)
    }

    /// Puts a write through consensus, if the caller may do it and there is room for it. Returns once this member has
    /// applied it.
    pub async fn propose(&self, call: &Call, op: Op) -> Result<CommandResponse, CallError> {
        if matches!(&op, Op::Txn(txn) if validation::is_too_deep(txn)) {
            return Err(CallError::TooLarge);
        }
        let core = &self.inner.core;
        let sender = if core.enforces_rights() {
            self.permit(call, Access::Command(&op)).await?
        } else {
            call.caller.unnamed()
        };
        let is_alarm_on = || {
            let alarms = &core.reader.view().alarms;
            alarms.is_active_for(AlarmType::Nospace, core.member_id)
        };
        match core.admission.judge(&op, &*core.engine, is_alarm_on) {
            Verdict::Welcome(accepted) => self.submit(call, sender, op, Some(accepted)).await,
            Verdict::DiskFull => Err(CallError::NoSpace),
            Verdict::OverQuota => {
                // Raise the alarm only once: while it is on its way, further refusals do not repeat it.
                if let Some(_raising) = core.admission.quota.raise()
                    && !is_alarm_on()
                {
                    Box::pin(self.raise_no_space(call.timeout)).await;
                }
                Err(CallError::NoSpace)
            }
        }
    }

    /// Grants a lease. If the request has no ID, a random one is chosen.
    pub async fn grant_lease(
        &self,
        call: &Call,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, CallError> {
        while request.id == 0 {
            // Hash map keys are unpredictable, so a client cannot guess the next ID.
            let random = RandomState::new().build_hasher().finish();
            request.id = random.cast_signed() & i64::MAX;
        }
        match self.propose(call, Op::LeaseGrant(request)).await? {
            CommandResponse::LeaseGrant(response) => Ok(response),
            _ => Err(CallError::unexpected_response()),
        }
    }

    /// Changes the table of members, and returns it. A removal returns only once the quorum has shrunk: the operator may
    /// switch the removed machine off right after that.
    pub async fn change_members(
        &self,
        call: &Call,
        change: Change,
    ) -> Result<CommandResponse, CallError> {
        let until = self.inner.core.clock.now() + call.timeout;
        let removed = match &change {
            Change::Remove(remove) => Some(remove.id),
            _ => None,
        };
        let change = Some(change);
        let answer = self
            .propose(call, Op::MemberChange(MemberChange { change }))
            .await?;
        if let Some(id) = removed {
            self.inner.control.wait_until_demoted(id, until).await?;
        }
        Ok(answer)
    }

    /// Raises the alarm that stops all writes of the cluster until an operator has made room.
    async fn raise_no_space(&self, timeout: Duration) {
        let core = &self.inner.core;
        let quota = &core.admission.quota;
        let alarm = Op::Alarm(AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: core.member_id,
            alarm: AlarmType::Nospace as i32,
        });
        let call = Call::new(timeout);
        let raised = self.submit(&call, Known::Node, alarm, None).await;
        tracing::warn!(
            size_bytes = quota.size(),
            size_in_use_bytes = quota.size_in_use(),
            error = raised.err().map(|error| error.to_string()),
            "the database has reached its quota: the alarm NOSPACE is raised and writes are refused; compact, \
             defragment and `etcdctl alarm disarm`, or start with a larger --quota-backend-bytes and disarm"
        );
    }

    /// Puts a command through consensus without a check for room. It says in whose name, because rights may change before
    /// it is applied. `accepted` counts until the command has its outcome, even if the caller leaves.
    async fn submit(
        &self,
        call: &Call,
        sender: Known<'_>,
        mut op: Op,
        accepted: Option<Accepted>,
    ) -> Result<CommandResponse, CallError> {
        let core = &self.inner.core;
        feature_level::check(core, &mut op)?;
        let (user, auth_revision) = match sender {
            Known::Node => (call.author.as_str(), 0),
            Known::Client { user, revision } => (user, revision),
        };
        let command = Command {
            member: core.member_id,
            boot: core.boot,
            user: user.to_owned(),
            auth_revision,
            op: Some(op),
            ..Command::default()
        };
        let proposed = core
            .proposals
            .submit(command, core.clock.now(), call.timeout, accepted)?
            .await
            .map_err(|_| CallError::Stopped)?;
        let [queued, committed, applied] = proposed
            .stages
            .map(|stage| u32::try_from(stage.as_micros()).unwrap_or(u32::MAX));
        call.timings.queued.store(queued, Ordering::Relaxed);
        call.timings.committed.store(committed, Ordering::Relaxed);
        call.timings.applied.store(applied, Ordering::Relaxed);
        proposed.result
    }

    /// After this returns, a new view of [`Node::reader`] holds every write that was acknowledged before the call.
    pub async fn read_barrier(&self, call: &Call) -> Result<(), CallError> {
        let core = &self.inner.core;
        core.reads.submit(core.clock.now(), call.timeout)?.await
    }

    /// Asks the leader to keep leases alive. Returns the outcome for each, in their order. Harmless to repeat.
    pub async fn keep_alive(&self, call: &Call, ids: Vec<i64>) -> Result<Vec<Renewed>, CallError> {
        let core = &self.inner.core;
        let now = core.clock.now();
        // On the leader the deadlines move at once: the leases must not run out while an earlier round is stalled.
        for &id in &ids {
            core.lessor.renew(id, now);
        }
        let until = now + call.timeout;
        core.renewals.submit(ids, until)?.await
    }

    /// Asks the leader what is left of a lease; none if there is no such lease.
    pub async fn lease_left(&self, id: i64) -> Result<Option<LeaseLeft>, CallError> {
        self.inner.control.lease_left(id).await
    }

    /// The ids of all leases, in the order in which they end, as far as this member knows it.
    pub fn leases(&self) -> Vec<i64> {
        let core = &self.inner.core;
        core.lessor.by_deadline().unwrap_or_else(|| {
            let mut all = core.reader.leases().all();
            all.sort_unstable_by_key(|(id, term)| (term.remaining_ttl(), *id));
            all.into_iter().map(|(id, _)| id).collect()
        })
    }

    /// Returns once this member has removed from its disk, durably, what a compaction to `revision` gave up. It does
    /// not wait for versions that running reads still need.
    pub async fn swept(&self, revision: i64, timeout: Option<Duration>) -> Result<(), CallError> {
        let core = &self.inner.core;
        let until = timeout.map(|timeout| core.clock.now() + timeout);
        core.sweeps.wait_for(revision, until).await
    }

    /// Makes this member compare its data with the other members' within seconds.
    pub fn compare_soon(&self) {
        let core = &self.inner.core;
        core.compare_soon(core.reader.view().revision);
    }

    /// How far compacted history is removed from the disk.
    pub fn sweeps(&self) -> &Sweeps {
        &self.inner.core.sweeps
    }

    /// Lock-free access to the applied state.
    pub fn reader(&self) -> &Reader {
        &self.inner.core.reader
    }

    /// Notes an answered range, so that the next pages of the same list are read in the same way.
    pub fn note_page(&self, view: &Arc<View>, request: &RangeRequest, more: bool) {
        let core = &self.inner.core;
        core.reader
            .record_page(view, request, more, core.clock.now());
    }

    /// Where watchers register.
    pub fn hub(&self) -> &Hub {
        &self.inner.core.hub
    }

    /// A response header at a revision.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let core = &self.inner.core;
        ResponseHeader {
            cluster_id: core.cluster_id,
            member_id: core.member_id,
            revision,
            raft_term: core.term(),
        }
    }

    /// The time of the node's clock.
    pub fn now(&self) -> Duration {
        self.inner.core.clock.now()
    }

    /// The tokens of clients.
    pub fn sessions(&self) -> &Sessions {
        &self.inner.core.sessions
    }

    /// The status of a node.
    pub fn status(&self) -> NodeStatus {
        self.inner.control.status()
    }

    /// Whether this member only learns: it has no vote, and serves little.
    pub fn is_learner(&self) -> bool {
        self.inner.core.is_learner()
    }

    /// Moves leadership to another voter; returns once that one leads.
    pub async fn move_leader(&self, to: u64) -> Result<(), MoveError> {
        self.inner.control.move_leader(to).await
    }

    /// How the leader, whoever it is, sees the cluster now.
    pub async fn seen_by_leader(&self) -> Result<SeenByLeader, CallError> {
        self.inner.control.seen_by_leader().await
    }

    /// Milliseconds since 1970, by this node's clock.
    pub fn wall_ms(&self) -> u64 {
        self.inner.core.clock.wall_ms()
    }

    /// Decides which writes are accepted, and has the sizes that this depends on.
    pub fn admission(&self) -> &Admission {
        &self.inner.core.admission
    }

    /// The state on disk.
    pub fn engine(&self) -> &Arc<dyn StateEngine> {
        &self.inner.core.engine
    }

    /// The node's metrics.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.inner.core.metrics
    }

    /// Stops serving for good, because the node can no longer keep its promises.
    pub fn stop_for(&self, reason: String) {
        self.inner.core.stop_for(reason);
    }

    /// Resolves with the reason when the node cannot go on. Then it serves nothing any more.
    pub async fn failed(&self) -> String {
        self.inner.core.failure().await
    }

    /// Returns the reason if the node has failed.
    pub(crate) fn failure(&self) -> Option<String> {
        self.inner.core.failure_receiver().borrow().clone()
    }

    /// Resolves with the reason when the node fails, or with `None` when it has shut down. It does not hold the node.
    pub(crate) fn stop_reason(&self) -> impl Future<Output = Option<String>> + use<> {
        let (mut failure, stopped) = (self.inner.core.failure_receiver(), self.stopped());
        async move {
            tokio::select! {
                biased;
                reason = failure.wait_for(Option::is_some) => reason.ok().and_then(|reason| reason.clone()),
                () = stopped => None,
            }
        }
    }

    /// Resolves when [`Node::shutdown`] has ended.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + use<> {
        self.inner.core.stopped()
    }

    /// Stops consensus, flushes the state to disk and ends the workers. Waiting calls get an error.
    pub async fn shutdown(&self) {
        self.inner.control.shutdown().await;
    }
}

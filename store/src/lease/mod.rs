//! Leases: keep-alives, TTL queries, and expiry on the leader.
//!
//! Queued keep-alives share a round, and rounds are pipelined, as for reads. The leader first renews the leases and then
//! confirms its leadership. So no other leader can have expired them earlier, and a later leader gives each its full
//! TTL again. The response reflects the state after the confirmation. Followers forward their rounds to the leader.
//!
//! - `lessor`: the deadlines, on the leader.
//! - `keep_alive`: the queue of keep-alives.

mod keep_alive;
mod lessor;

use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::LeaseCheckpoints;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::LeaseCheckpoint;
use holdfast_proto::peer::{LeasesRequest, LeasesResponse, leases_response};
use holdfast_state::lease::LeaseChange;
use holdfast_state::{Reader, mutant};
use tokio::sync::Semaphore;

pub(crate) use self::keep_alive::KeepAliveQueue;
use self::keep_alive::{KeepAlive, MAX_LEASES_PER_ROUND, Outcome, respond};
pub(crate) use self::lessor::Lessor;
use self::lessor::Renewal;
use crate::apply::Applied;
use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::proposal::Proposals;
use crate::read::ReadQueue;
use crate::runtime::Runtime;
use crate::transport::{PeerError, Transport};
use crate::types::{KeepAliveResult, LeaseTtlStatus, NodeError};

/// How often to check for expired leases.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of leases expired per check, so that mass expiry does not starve other commands.
const MAX_EXPIRIES_PER_CHECK: usize = 200;

/// The maximum number of checkpoints in one command. Each check proposes at most one such command.
const MAX_CHECKPOINTS_PER_COMMAND: usize = 1_000;

/// The timeout for the leader's own commands. They are proposed again if still needed.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(7);

/// The delay before a round is retried that found no leader.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// The maximum number of keep-alive rounds in flight. Further keep-alives share the next one.
const MAX_ROUNDS: usize = 32;

/// The maximum number of leases in a peer's request. No correct member sends this many.
const MAX_LEASES_PER_REQUEST: usize = 10 * MAX_LEASES_PER_ROUND;

/// Renews and expires leases. The table of leases itself is a part of the replicated state.
pub(crate) struct Leases {
    pub(crate) lessor: Lessor,
    pub(crate) keep_alives: KeepAliveQueue,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) applied: Arc<Applied>,
    pub(crate) reader: Reader,
    pub(crate) reads: Arc<ReadQueue>,
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) runtime: Runtime,
}

impl Leases {
    /// Renews leases on the leader. Returns one result for each ID, in order.
    pub(crate) async fn keep_alive(&self, ids: Vec<i64>, timeout: Duration) -> Outcome {
        let now = self.runtime.now();
        // On the leader, extend the deadlines immediately, so that the leases cannot expire while an earlier round is
        // stalled.
        for &id in &ids {
            self.lessor.renew(id, now);
        }
        self.keep_alives.submit(ids, now + timeout)?.await
    }

    /// Returns the IDs of all leases, ordered by expiry as far as this member knows it.
    pub(crate) fn by_expiry(&self) -> Vec<i64> {
        self.lessor.by_deadline().unwrap_or_else(|| {
            let mut all = self.reader.leases().all();
            all.sort_unstable_by_key(|(id, lease_ttl)| (lease_ttl.remaining_ttl(), *id));
            all.into_iter().map(|(id, _)| id).collect()
        })
    }

    /// Records the changes that were just applied.
    pub(crate) fn changed(&self, changes: &[LeaseChange]) {
        self.lessor.apply_changes(changes, self.runtime.now());
        for change in changes {
            match change {
                LeaseChange::Granted { .. } => self.metrics.leases_granted.inc(),
                LeaseChange::Revoked { .. } => self.metrics.leases_revoked.inc(),
                LeaseChange::Checkpointed { .. } => {}
            }
        }
    }

    /// Fails the queued keep-alives and all later ones.
    pub(crate) fn close(&self) {
        self.keep_alives.close(&NodeError::Stopped);
    }

    /// Starts or stops the lessor's deadline tracking to match leadership. A leader without a quorum keeps tracking
    /// deadlines, because its expiries cannot commit.
    fn sync_lessor(&self) {
        let term = self.leadership.term();
        // Once an entry of the current term is applied, so is everything that earlier leaders committed.
        let is_current =
            self.leadership.is_elected() && self.applied.id().is_some_and(|id| id.term == term);
        self.lessor.set_leader_term(
            is_current.then_some(term),
            self.reader.leases(),
            self.runtime.now(),
        );
    }

    /// Runs keep-alive rounds until the node stops.
    pub(crate) async fn run_keep_alives(self: Arc<Self>) {
        let rounds = Arc::new(Semaphore::new(MAX_ROUNDS));
        while let Ok(permit) = rounds.clone().acquire_owned().await
            && let Some(requests) = self.keep_alives.next().await
        {
            let leases = self.clone();
            self.runtime.spawn(async move {
                leases.run_round(requests).await;
                drop(permit);
            });
        }
    }

    async fn run_round(&self, requests: Vec<KeepAlive>) {
        let ids = requests.iter().flat_map(|request| &request.ids);
        let ids: Vec<i64> = ids.copied().collect();
        match self
            .leadership
            .call(self.leadership.timeout(), |leader| self.renew(leader, &ids))
            .await
        {
            Err(error) if error != NodeError::Stopped => {
                let now = self.runtime.now();
                let (timed_out, rest) = requests
                    .into_iter()
                    .partition(|request| request.deadline <= now);
                respond(timed_out, &Err(error));
                self.runtime.sleep(RETRY_DELAY).await;
                self.keep_alives.requeue(rest);
            }
            outcome => respond(requests, &outcome),
        }
    }

    async fn renew(&self, leader: u64, ids: &[i64]) -> Outcome {
        if leader == self.leadership.member_id {
            return self.renew_local(ids).await;
        }
        let request = LeasesRequest {
            renew: ids.to_vec(),
            time_to_live_id: 0,
        };
        let response = self.request_leader(leader, request).await?;
        if response.renewed.len() != ids.len() {
            return Err(NodeError::LeaderChanged);
        }
        Ok(response
            .renewed
            .iter()
            .map(|result| match result.is_pending {
                true => KeepAliveResult::Pending,
                false => KeepAliveResult::Ttl(result.ttl),
            })
            .collect())
    }

    async fn request_leader(
        &self,
        leader: u64,
        request: LeasesRequest,
    ) -> Result<LeasesResponse, NodeError> {
        self.transport
            .control(leader)
            .leases(request)
            .await
            .map_err(PeerError::into_retry)
    }

    /// Renews leases on the leader.
    async fn renew_local(&self, ids: &[i64]) -> Outcome {
        self.sync_lessor();
        let Some(term) = self.lessor.term() else {
            // The first entry of this leader's term is not applied yet. Wait for it.
            self.reads
                .barrier(self.runtime.now(), self.leadership.timeout())
                .await?;
            return Err(NodeError::NoLeader);
        };
        let now = self.runtime.now();
        let renew = || Vec::from_iter(ids.iter().map(|&id| self.lessor.renew(id, now)));
        // The leases must not expire during the leadership confirmation.
        renew();
        if !mutant::is_enabled("renewal-unconfirmed") {
            self.reads.barrier(now, self.leadership.timeout()).await?;
        }
        // A follower may apply a grant or a revoke before the leader does. Only now has the leader applied everything that
        // a client could have observed.
        let renewals = renew();
        // Do not wait for the log here: on a stalled disk, that would block the keep-alives of all other leases.
        if renewals.contains(&Renewal::Checkpointed) {
            let to_clear = self.lessor.checkpoints_to_clear(ids, now);
            for chunk in to_clear.chunks(MAX_CHECKPOINTS_PER_COMMAND) {
                let cleared: Vec<_> = chunk.iter().map(|&id| (id, 0)).collect();
                self.submit(checkpoint_op(term, &cleared));
            }
        }
        self.sync_lessor();
        if self.lessor.term() != Some(term) {
            return Err(NodeError::LeaderChanged);
        }
        let renewed = renewals
            .iter()
            .filter(|result| matches!(result, Renewal::Renewed { .. }));
        self.metrics.leases_renewed.inc_by(renewed.count() as u64);
        renewals
            .iter()
            .map(|renewal| match *renewal {
                Renewal::Renewed { ttl } => Ok(KeepAliveResult::Ttl(ttl)),
                Renewal::Unknown => Ok(KeepAliveResult::Ttl(0)),
                Renewal::Expiring | Renewal::Checkpointed => Ok(KeepAliveResult::Pending),
                Renewal::NotLeader => Err(NodeError::LeaderChanged),
            })
            .collect()
    }

    /// Proposes one of the leader's own commands without waiting for the result. The lessor retries if it has no effect.
    fn submit(&self, op: Op) {
        drop(self.proposals.submit_own(op, PROPOSAL_TIMEOUT));
    }

    /// Returns a lease's remaining TTL according to the leader, or `None` if the lease does not exist.
    pub(crate) async fn time_to_live(
        &self,
        id: i64,
        timeout: Duration,
    ) -> Result<Option<LeaseTtlStatus>, NodeError> {
        self.leadership
            .call(timeout, |leader| self.time_to_live_at(leader, id))
            .await
    }

    async fn time_to_live_at(
        &self,
        leader: u64,
        id: i64,
    ) -> Result<Option<LeaseTtlStatus>, NodeError> {
        if leader == self.leadership.member_id {
            return self.time_to_live_local(id).await;
        }
        let request = LeasesRequest {
            renew: Vec::new(),
            time_to_live_id: id,
        };
        let response = self.request_leader(leader, request).await?;
        Ok(response.time_to_live.map(|time_to_live| LeaseTtlStatus {
            granted_ttl: time_to_live.granted_ttl,
            remaining: Duration::from_millis(time_to_live.remaining_ms),
        }))
    }

    async fn time_to_live_local(&self, id: i64) -> Result<Option<LeaseTtlStatus>, NodeError> {
        self.reads
            .barrier(self.runtime.now(), self.leadership.timeout())
            .await?;
        self.sync_lessor();
        let Some(term) = self.lessor.term() else {
            return Err(NodeError::LeaderChanged);
        };
        let lease_ttl = self.reader.leases().lease_ttl(id);
        let remaining = self.lessor.remaining(id, self.runtime.now());
        self.sync_lessor();
        if self.lessor.term() != Some(term) {
            return Err(NodeError::LeaderChanged);
        }
        Ok(lease_ttl
            .zip(remaining)
            .map(|(lease_ttl, remaining)| LeaseTtlStatus {
                granted_ttl: lease_ttl.ttl,
                remaining,
            }))
    }

    /// Handles a peer's `Leases` request.
    pub(crate) async fn handle(&self, request: LeasesRequest) -> Result<LeasesResponse, NodeError> {
        if !self.leadership.is_leader() {
            return Err(NodeError::NoLeader);
        }
        if request.renew.len() > MAX_LEASES_PER_REQUEST {
            return Err(NodeError::TooManyRequests);
        }
        let mut response = LeasesResponse::default();
        if !request.renew.is_empty() {
            let renewed = self.renew_local(&request.renew).await?;
            response.renewed = renewed
                .into_iter()
                .map(|result| match result {
                    KeepAliveResult::Ttl(ttl) => leases_response::Renewed {
                        ttl,
                        is_pending: false,
                    },
                    KeepAliveResult::Pending => leases_response::Renewed {
                        ttl: 0,
                        is_pending: true,
                    },
                })
                .collect();
        }
        if request.time_to_live_id != 0 {
            response.time_to_live =
                self.time_to_live_local(request.time_to_live_id)
                    .await?
                    .map(|status| leases_response::TimeToLive {
                        granted_ttl: status.granted_ttl,
                        remaining_ms: u64::try_from(status.remaining.as_millis())
                            .unwrap_or(u64::MAX),
                    });
        }
        Ok(response)
    }

    /// Proposes lease expiries and checkpoints while this member is the leader.
    pub(crate) async fn run_expiry(self: Arc<Self>) {
        while !self.runtime.has_stopped() {
            self.runtime.sleep(EXPIRY_CHECK_INTERVAL).await;
            self.sync_lessor();
            let now = self.runtime.now();
            if let Some(expired) = self.lessor.expired(now, MAX_EXPIRIES_PER_CHECK) {
                self.metrics.leases_expired.inc_by(expired.len() as u64);
                for expiry in expired {
                    self.submit(Op::LeaseExpiry(expiry));
                }
            }
            if let Some((term, remaining)) =
                self.lessor.checkpoints(now, MAX_CHECKPOINTS_PER_COMMAND)
                && !remaining.is_empty()
            {
                self.submit(checkpoint_op(term, &remaining));
            }
        }
    }
}

fn checkpoint_op(term: u64, remaining: &[(i64, i64)]) -> Op {
    let checkpoint = |&(id, remaining_ttl): &(i64, i64)| LeaseCheckpoint { id, remaining_ttl };
    Op::LeaseCheckpoints(LeaseCheckpoints {
        term,
        checkpoints: remaining.iter().map(checkpoint).collect(),
    })
}

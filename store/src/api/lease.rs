//! Leases.

use std::time::{Duration, Instant};

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use holdfast_state::RequestError;
use holdfast_state::lease::MAX_TTL;

use super::kv::unexpected_response;
use super::store::request_context;
use super::{Error, LeaseId, Store};
use crate::node::RequestContext;
use crate::types::{KeepAliveResult, LeaseTtlStatus, NodeError};

/// The delay before a renewal is retried whose result depends on a command that is not applied yet.
const RETRY_DELAY: Duration = Duration::from_millis(20);

impl Store {
    /// Grants a lease, which expires unless [`Store::keep_alive`] renews it within `ttl`.
    ///
    /// The TTL is rounded up to whole seconds, and is at least 1.5 election timeouts. When a lease expires, the keys
    /// that are attached to it are deleted.
    pub async fn grant_lease(&self, ttl: Duration) -> Result<LeaseId, Error> {
        let handle = self.handle()?;
        let seconds = i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).ok();
        let Some(seconds) = seconds.filter(|seconds| *seconds <= MAX_TTL) else {
            return Err(Error::invalid(format!(
                "the TTL of a lease must not exceed {MAX_TTL} seconds"
            )));
        };
        let request = LeaseGrantRequest {
            id: 0,
            ttl: seconds.max(handle.config.min_lease_ttl()),
        };
        let response = handle
            .node
            .grant_lease(&request_context(&handle), request)
            .await
            .map_err(Error::from_write)?;
        LeaseId::new(response.id).ok_or_else(unexpected_response)
    }

    /// Renews a lease once, and returns its TTL. Call it about three times per TTL. It is always safe to retry.
    pub async fn keep_alive(&self, lease: LeaseId) -> Result<Duration, Error> {
        let handle = self.handle()?;
        let deadline = Instant::now() + handle.config.request_timeout;
        while let Some(remaining) = deadline.checked_duration_since(Instant::now()) {
            let renewed = handle
                .node
                .keep_alive(&RequestContext::new(remaining), vec![lease.get()])
                .await;
            match renewed.map_err(Error::from_read)?.first() {
                Some(&KeepAliveResult::Ttl(seconds)) if seconds > 0 => {
                    return Ok(Duration::from_secs(seconds.unsigned_abs()));
                }
                Some(KeepAliveResult::Ttl(_)) => {
                    return Err(Error::from_read(
                        RequestError::LeaseNotFound(lease.get()).into(),
                    ));
                }
                Some(KeepAliveResult::Pending) | None => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
        Err(Error::from_read(NodeError::Timeout))
    }

    /// Returns the time until a lease expires, or `None` if it does not exist.
    pub async fn time_to_live(&self, lease: LeaseId) -> Result<Option<Duration>, Error> {
        let status = self.handle()?.node.lease_time_to_live(lease.get()).await;
        // A new leader adds a grace period, on which the holder of the lease must not rely.
        let remaining = |status: LeaseTtlStatus| {
            status
                .remaining
                .min(Duration::from_secs(status.granted_ttl.unsigned_abs()))
        };
        Ok(status.map_err(Error::from_read)?.map(remaining))
    }

    /// Revokes a lease, and deletes the keys that are attached to it.
    pub async fn revoke_lease(&self, lease: LeaseId) -> Result<(), Error> {
        let request = LeaseRevokeRequest { id: lease.get() };
        self.propose(Op::LeaseRevoke(request)).await.map(drop)
    }
}

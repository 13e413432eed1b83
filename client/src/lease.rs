//! Leases, and a guard that keeps a lease alive.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::client::Client;
use crate::error::{self, Error, ErrorKind};
use crate::task::Task;
use crate::types::LeaseId;

/// The number of keep-alives sent per TTL.
const KEEP_ALIVES_PER_TTL: u32 = 3;
/// The delay after a failed keep-alive.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The server's view of a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The remaining TTL.
    pub ttl: Duration,
    /// The TTL that each keep-alive restores.
    pub granted_ttl: Duration,
    /// The keys attached to the lease.
    pub keys: Vec<Bytes>,
}

impl Client {
    /// Grants a lease and keeps it alive until the [`Lease`] is dropped. Keys attached to it with
    /// [`PutOptions::lease`](crate::PutOptions::lease) are deleted when it expires.
    ///
    /// The TTL is rounded up to seconds, and the server may extend it further.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let lease = client.lease(Duration::from_secs(10)).await?;
    /// println!("lease {}", lease.id());
    /// lease.lost().await;
    /// println!("the lease may have expired");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. After [`Outcome::Unknown`](crate::Outcome::Unknown) a lease may have been granted; it expires after its TTL.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let sent_at = Instant::now();
        let (id, ttl) = self.grant(ttl).await?;
        let (expiry, expiry_receiver) = watch::channel(sent_at + ttl);
        Ok(Lease {
            client: self.clone(),
            id,
            expiry: expiry_receiver,
            _renewal: Task::spawn(renew(self.clone(), id, ttl, expiry)),
        })
    }

    /// Grants a lease and returns its ID. It expires after `ttl` unless renewed with
    /// [`lease_keep_alive`](Client::lease_keep_alive).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let id = client.lease_grant(Duration::from_secs(60)).await?;
    /// client.lease_keep_alive(id).await?;
    /// println!("{:?}", client.lease_time_to_live(id).await?);
    /// client.lease_revoke(id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. After [`Outcome::Unknown`](crate::Outcome::Unknown) a lease may have been granted; it expires after its TTL.
    pub async fn lease_grant(&self, ttl: Duration) -> Result<LeaseId, Error> {
        Ok(self.grant(ttl).await?.0)
    }

    async fn grant(&self, ttl: Duration) -> Result<(LeaseId, Duration), Error> {
        let ttl_seconds = ttl
            .as_secs()
            .saturating_add(u64::from(ttl.subsec_nanos() > 0));
        let request = LeaseGrantRequest {
            ttl: i64::try_from(ttl_seconds).unwrap_or(i64::MAX),
            id: 0,
        };
        let response = self.call(request).await?;
        let id = LeaseId::new(response.id).ok_or_else(|| error::protocol("missing lease ID"))?;
        Ok((id, seconds(response.ttl)))
    }

    /// Revokes a lease and deletes its keys.
    ///
    /// # Errors
    /// [`ErrorKind::LeaseNotFound`] if the lease does not exist; see [`Error`] for the rest.
    pub async fn lease_revoke(&self, id: LeaseId) -> Result<(), Error> {
        let request = LeaseRevokeRequest { id: id.get() };
        self.call(request).await.map(drop)
    }

    /// Renews a lease once and returns its new TTL.
    ///
    /// # Errors
    /// [`ErrorKind::LeaseNotFound`] if the lease does not exist; see [`Error`] for the rest.
    pub async fn lease_keep_alive(&self, id: LeaseId) -> Result<Duration, Error> {
        let request = LeaseKeepAliveRequest { id: id.get() };
        let response = self.call(request).await?;
        if response.ttl <= 0 {
            return Err(not_found(id));
        }
        Ok(seconds(response.ttl))
    }

    /// Returns the TTL and the attached keys of a lease.
    ///
    /// # Errors
    /// [`ErrorKind::LeaseNotFound`] if the lease does not exist; see [`Error`] for the rest.
    pub async fn lease_time_to_live(&self, id: LeaseId) -> Result<LeaseStatus, Error> {
        let request = LeaseTimeToLiveRequest {
            id: id.get(),
            keys: true,
        };
        let response = self.call(request).await?;
        if response.ttl < 0 {
            return Err(not_found(id));
        }
        Ok(LeaseStatus {
            ttl: seconds(response.ttl),
            granted_ttl: seconds(response.granted_ttl),
            keys: response
                .keys
                .iter()
                .filter_map(|key| self.namespace.strip_key(key))
                .collect(),
        })
    }

    /// Returns the IDs of all leases.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// println!("{} leases", client.leases().await?.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let response = self.call(LeaseLeasesRequest {}).await?;
        Ok(response
            .leases
            .iter()
            .filter_map(|lease| LeaseId::new(lease.id))
            .collect())
    }
}

/// A lease that is kept alive until this value is dropped. It then expires after its TTL, as after a crash;
/// [`revoke`](Lease::revoke) ends it immediately.
///
/// The lease counts as lost as soon as the server might have expired it, measuring each renewal from when it was sent.
/// However, the monotonic clock may stop while the machine is suspended or paused. The loss is then only detected by
/// the next keep-alive, up to a third of the TTL later.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use std::time::Duration;
///
/// let lease = client.lease(Duration::from_secs(10)).await?;
/// assert!(!lease.is_lost());
/// lease.revoke().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lease {
    client: Client,
    id: LeaseId,
    /// The earliest time at which the lease can expire.
    expiry: watch::Receiver<Instant>,
    _renewal: Task,
}

impl Lease {
    /// The lease ID. IDs are never reused.
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Returns whether the lease may have expired. If so, work that depends on it must stop.
    pub fn is_lost(&self) -> bool {
        *self.expiry.borrow() <= Instant::now()
    }

    /// Waits until the lease may have expired.
    pub async fn lost(&self) {
        let mut expiry = self.expiry.clone();
        while !self.is_lost() {
            let end = *expiry.borrow_and_update();
            tokio::select! {
                () = sleep_until(end) => {}
                // If the keep-alive task has exited, only the timer remains.
                Ok(()) = expiry.changed() => {}
            }
        }
    }

    /// Revokes the lease and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. Keep-alives stop regardless of the result.
    pub async fn revoke(self) -> Result<(), Error> {
        let (client, id) = (self.client.clone(), self.id);
        drop(self);
        client.lease_revoke(id).await
    }
}

/// Keeps a lease alive until it is lost.
async fn renew(client: Client, id: LeaseId, mut ttl: Duration, expiry: watch::Sender<Instant>) {
    let mut next = Instant::now() + ttl / KEEP_ALIVES_PER_TTL;
    loop {
        sleep_until(next).await;
        let sent_at = Instant::now();
        let end = *expiry.borrow();
        let renewed = tokio::time::timeout_at(end, client.lease_keep_alive(id)).await;
        match renewed {
            Ok(Ok(granted)) => {
                ttl = granted;
                expiry.send_replace(sent_at + ttl);
                next = sent_at + ttl / KEEP_ALIVES_PER_TTL;
            }
            Ok(Err(error)) if error.is_transient() => next = Instant::now() + RETRY_DELAY,
            Ok(Err(error)) => {
                tracing::warn!("lost lease {id}: {error:#}");
                expiry.send_replace(sent_at);
                return;
            }
            Err(_) => {
                tracing::warn!("timed out renewing lease {id}");
                return;
            }
        }
    }
}

fn not_found(id: LeaseId) -> Error {
    Error::new(ErrorKind::LeaseNotFound, format!("lease {id} not found"))
}

fn seconds(count: i64) -> Duration {
    Duration::from_secs(count.try_into().unwrap_or(0))
}

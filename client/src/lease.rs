//! Leases: keys that end with them, and a guard that keeps a lease alive.

use std::time::Duration;

use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::client::MESSAGE_BYTES;
use crate::task::Task;
use crate::{Client, Error};

/// How often a lease is renewed in its time to live.
const RENEWALS: u32 = 3;
/// The pause after a renewal that failed.
const PAUSE: Duration = Duration::from_millis(100);

/// A lease, as the server sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseStatus {
    /// The time that is left.
    pub ttl: Duration,
    /// The time that each renewal gives.
    pub granted_ttl: Duration,
    /// The keys that end with the lease.
    pub keys: Vec<Vec<u8>>,
}

impl Client {
    /// Makes a lease and keeps it alive for as long as the [`Lease`] is there. Keys that were written with it end with it
    /// ([`PutOptions::lease`](crate::PutOptions::lease)).
    ///
    /// The server counts in seconds, and may make the lease longer than `ttl`.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let lease = client.lease(Duration::from_secs(10)).await?;
    /// println!("lease {:x}", lease.id());
    /// lease.lost().await;
    /// println!("the cluster was away for too long");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::Unknown`] there may be a lease that nobody renews.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let asked = Instant::now();
        let (id, ttl) = self.grant(ttl).await?;
        let (until, known) = watch::channel(asked + ttl);
        Ok(Lease {
            client: self.clone(),
            id,
            until: known,
            _renewal: Task::spawn(renew(self.clone(), id, ttl, until)),
        })
    }

    /// Makes a lease that ends after `ttl`, unless somebody renews it ([`lease_keep_alive`](Client::lease_keep_alive)).
    /// Returns its id.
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
    /// See [`Error`]. After [`Error::Unknown`] there may be a lease that nobody renews.
    pub async fn lease_grant(&self, ttl: Duration) -> Result<i64, Error> {
        Ok(self.grant(ttl).await?.0)
    }

    async fn grant(&self, ttl: Duration) -> Result<(i64, Duration), Error> {
        let whole = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let request = LeaseGrantRequest {
            ttl: i64::try_from(whole).unwrap_or(i64::MAX),
            id: 0,
        };
        let grant = |channel, request| async move { leases(channel).lease_grant(request).await };
        let answer = self.write(request, grant).await?;
        Ok((answer.id, seconds(answer.ttl)))
    }

    /// Ends a lease, and deletes its keys.
    ///
    /// # Errors
    /// [`Error::Refused`] if there is no such lease; see [`Error`] for the rest.
    pub async fn lease_revoke(&self, id: i64) -> Result<(), Error> {
        let request = LeaseRevokeRequest { id };
        let revoke = |channel, request| async move { leases(channel).lease_revoke(request).await };
        self.write(request, revoke).await.map(drop)
    }

    /// Renews a lease once. Returns the time that it has now.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if there is no such lease; see [`Error`] for the rest.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<Duration, Error> {
        let request = LeaseKeepAliveRequest { id };
        let answer = self.read(request, keep_alive).await?;
        if answer.ttl <= 0 {
            return Err(Error::LeaseLost);
        }
        Ok(seconds(answer.ttl))
    }

    /// What the server knows about a lease.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if there is no such lease; see [`Error`] for the rest.
    pub async fn lease_time_to_live(&self, id: i64) -> Result<LeaseStatus, Error> {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let ask =
            |channel, request| async move { leases(channel).lease_time_to_live(request).await };
        let answer = self.read(request, ask).await?;
        if answer.ttl < 0 {
            return Err(Error::LeaseLost);
        }
        Ok(LeaseStatus {
            ttl: seconds(answer.ttl),
            granted_ttl: seconds(answer.granted_ttl),
            keys: answer.keys.into_iter().map(Vec::from).collect(),
        })
    }

    /// The ids of all leases.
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
    pub async fn leases(&self) -> Result<Vec<i64>, Error> {
        let ask = |channel, request| async move { leases(channel).lease_leases(request).await };
        let answer = self.read(LeaseLeasesRequest {}, ask).await?;
        Ok(answer.leases.into_iter().map(|lease| lease.id).collect())
    }
}

/// A lease that is kept alive until this is dropped. Then it ends by itself when its time is over, as after a crash;
/// [`revoke`](Lease::revoke) ends it at once.
///
/// It counts as lost as soon as the server might have ended it: a renewal counts from the moment in which it was sent. But a
/// clock that stands still while the machine sleeps, or is paused, does not know that: then the next renewal finds out, after
/// up to a third of the time to live.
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
    id: i64,
    /// Until when the lease lives at least.
    until: watch::Receiver<Instant>,
    _renewal: Task,
}

impl Lease {
    /// Its id, which never repeats.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Whether it may have ended. What depends on it must stop then.
    pub fn is_lost(&self) -> bool {
        *self.until.borrow() <= Instant::now()
    }

    /// Waits until the lease may have ended.
    pub async fn lost(&self) {
        let mut until = self.until.clone();
        while !self.is_lost() {
            let end = *until.borrow_and_update();
            tokio::select! {
                () = sleep_until(end) => {}
                // If nobody renews it any more, its time runs out.
                Ok(()) = until.changed() => {}
            }
        }
    }

    /// Ends the lease now, and deletes its keys.
    ///
    /// # Errors
    /// See [`Error`]. It is renewed no more, whatever the answer is.
    pub async fn revoke(self) -> Result<(), Error> {
        let (client, id) = (self.client.clone(), self.id);
        drop(self);
        client.lease_revoke(id).await
    }
}

/// Keeps a lease alive until it is lost.
async fn renew(client: Client, id: i64, mut ttl: Duration, until: watch::Sender<Instant>) {
    let mut next = Instant::now() + ttl / RENEWALS;
    loop {
        sleep_until(next).await;
        let asked = Instant::now();
        let end = *until.borrow();
        let renewed = tokio::time::timeout_at(end, client.lease_keep_alive(id)).await;
        match renewed {
            Ok(Ok(given)) => {
                ttl = given;
                until.send_replace(asked + ttl);
                next = asked + ttl / RENEWALS;
            }
            Ok(Err(error)) if error.is_passing() => next = Instant::now() + PAUSE,
            Ok(Err(error)) => {
                tracing::warn!("lease {id:x} has ended: {error}");
                until.send_replace(asked);
                return;
            }
            Err(_) => {
                tracing::warn!("lease {id:x} could not be renewed in time");
                return;
            }
        }
    }
}

/// Renews a lease on a stream of its own.
async fn keep_alive(
    channel: Channel,
    request: Request<LeaseKeepAliveRequest>,
) -> Result<Response<LeaseKeepAliveResponse>, Status> {
    let request = request.map(|message| stream::iter([message]));
    let answers = leases(channel).lease_keep_alive(request).await?;
    let answer = answers.into_inner().message().await?;
    let answer = answer.ok_or_else(|| Status::unavailable("the server ended the stream"))?;
    Ok(Response::new(answer))
}

fn leases(channel: Channel) -> LeaseClient<Channel> {
    LeaseClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

fn seconds(count: i64) -> Duration {
    Duration::from_secs(count.try_into().unwrap_or(0))
}

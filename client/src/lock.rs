//! Distributed locks and leader election, built on a queue of leased keys.
//!
//! The key layout is that of etcd's own libraries (`<name>/<lease>`, ordered by create revision), so it interoperates
//! with `etcdctl lock`, `etcdctl elect` and Go's `concurrency` package. The server's `Lock` RPC is not used: if its
//! connection breaks, the server may still delete the key that a retry has acquired.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use tokio::time::sleep;

use crate::client::Client;
use crate::error::{self, Error, ErrorKind};
use crate::keys::{Keys, bytes};
use crate::kv::{ListOptions, Order, PutOptions, range_request, revision};
use crate::lease::Lease;
use crate::txn::{Compare, CompareOp, Op, OpResponse, Txn};
use crate::types::{FencingToken, LeaseId, Revision};
use crate::watch::{Update, WatchOptions};

/// The delay after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A held lock, or the leadership of an election.
///
/// The lock lasts as long as its lease. If the cluster is unreachable for longer than that, another client can acquire
/// it while this one still believes that it holds it. There are three defenses, from weakest to strongest:
///
/// - Stop when [`lost`](Lock::lost) returns. See [`Lease`] for when that can be late.
/// - Pass the [fencing token](Lock::fencing_token) to the protected resource, and have it reject tokens lower than the
///   highest it has seen.
/// - Add [`held`](Lock::held) to every transaction that writes under the lock.
///
/// Dropping the lock is like a crash: it is released when its lease expires. [`unlock`](Lock::unlock) releases it
/// immediately.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use std::time::Duration;
///
/// let lock = client.lock("locks/backup", Duration::from_secs(15)).await?;
/// let work = async { println!("only one process does this at a time") };
/// tokio::select! {
///     () = work => lock.unlock().await?,
///     () = lock.lost() => println!("another process may hold the lock now"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lock {
    client: Client,
    lease: Lease,
    key: Bytes,
    token: Revision,
}

impl Client {
    /// Acquires a lock, waiting indefinitely. `ttl` is how long others wait if this process crashes. With a TTL below a
    /// few seconds, a brief network outage can lose the lock.
    ///
    /// Do not lock both `a` and `a/b`: as in etcd, the holder of `a/b` blocks `a`.
    ///
    /// If the future is dropped, its queue entry expires after `ttl`.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    /// use holdfast_client::{Op, Txn};
    ///
    /// let lock = client.lock("locks/backup", Duration::from_secs(15)).await?;
    /// let write = Txn::new()
    ///     .when(lock.held())
    ///     .and_then(Op::put("backup/started", lock.fencing_token().to_string()));
    /// if !client.txn(write).await?.succeeded {
    ///     println!("the lock was lost");
    /// }
    /// lock.unlock().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::LeaseLost`] if the cluster was unreachable for longer than `ttl`; see [`Error`] for the rest.
    pub async fn lock(&self, name: impl Into<Vec<u8>>, ttl: Duration) -> Result<Lock, Error> {
        self.campaign(name, "", ttl).await
    }

    /// Campaigns in an election and waits indefinitely to win it. `value` identifies the leader to observers
    /// ([`leader`](Client::leader), [`observe`](Client::observe)). Leadership is a lock; see [`lock`](Client::lock).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let leadership = client.campaign("elections/web", "host-7", Duration::from_secs(15)).await?;
    /// println!("host-7 is the leader");
    /// leadership.lost().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::LeaseLost`] if the cluster was unreachable for longer than `ttl`; see [`Error`] for the rest.
    pub async fn campaign(
        &self,
        name: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        ttl: Duration,
    ) -> Result<Lock, Error> {
        let (prefix, value) = (key_prefix(name), bytes(value));
        let lease = self.lease(ttl).await?;
        let (key, token) = self.acquire(&prefix, value, &lease).await?;
        Ok(Lock::new(self, lease, key, token))
    }

    /// Acquires the lock with an existing lease. Returns the lock's key and its create revision.
    pub(crate) async fn acquire(
        &self,
        prefix: &[u8],
        value: Bytes,
        lease: &Lease,
    ) -> Result<(Bytes, Revision), Error> {
        let id = lease.id().to_string();
        let key = Bytes::from([prefix, id.as_bytes()].concat());
        tokio::select! {
            token = self.wait_for_turn(prefix, &key, &value, lease.id()) => Ok((key, token?)),
            () = lease.lost() => Err(error::lease_lost()),
        }
    }

    /// Enqueues a key and waits until it is first. Returns its create revision.
    ///
    /// The key is unique to the lease, so every step is safe to retry.
    async fn wait_for_turn(
        &self,
        prefix: &[u8],
        key: &Bytes,
        value: &Bytes,
        lease: LeaseId,
    ) -> Result<Revision, Error> {
        let mut enqueued = None;
        loop {
            let attempt = match enqueued {
                None => self.join(prefix, key, value, lease).await,
                Some(token) => {
                    let waited = self.wait(prefix, key, token).await;
                    waited.map(|()| (token, true))
                }
            };
            match attempt {
                Ok((token, true)) => return Ok(token),
                Ok((token, false)) => enqueued = Some(token),
                Err(error) if error.is_transient() => sleep(RETRY_DELAY).await,
                Err(error) => return Err(map_lease_not_found(error)),
            }
        }
    }

    /// Creates the key, or finds it if an earlier attempt did. Returns its create revision and whether it is first.
    async fn join(
        &self,
        prefix: &[u8],
        key: &Bytes,
        value: &Bytes,
        lease: LeaseId,
    ) -> Result<(Revision, bool), Error> {
        let options = PutOptions::new().lease(lease);
        let first = Op::get_with(Keys::prefix(prefix), first_create());
        let join = Txn::new()
            .when(Compare::missing(key.clone()))
            .and_then(Op::put_with(key.clone(), value.clone(), options))
            .and_then(first.clone())
            .or_else(Op::get(key.clone()))
            .or_else(first);
        let response = self.txn(join).await?;
        let (token, first) = match &response.responses[..] {
            [OpResponse::Put(_), OpResponse::Get(first)] => (response.revision, first),
            [OpResponse::Get(own), OpResponse::Get(first)] if !own.kvs.is_empty() => {
                (own.kvs[0].create_revision, first)
            }
            _ => return Err(error::protocol("unexpected transaction responses")),
        };
        let is_first = first.kvs.first().is_some_and(|kv| kv.key == *key);
        Ok((token, is_first))
    }

    /// Waits until all earlier keys have been deleted.
    async fn wait(&self, prefix: &[u8], key: &Bytes, token: Revision) -> Result<(), Error> {
        let options = ListOptions::new().order(Order::NewestFirst).limit(1);
        let earlier = RangeRequest {
            max_create_revision: token.get() - 1,
            ..range_request(Keys::prefix(prefix), options)
        };
        loop {
            let found = self.range(earlier.clone()).await?;
            let Some(next) = found.kvs.first() else { break };
            let deletions = WatchOptions::new()
                .start_revision(revision(&found.header).next())
                .no_put();
            let mut watch = self.watch_with(next.key.clone(), deletions).await?;
            // A deletion or a resync ends the wait, and the queue is checked again.
            while let Update::Progress(_) = watch.recv().await? {}
        }
        // The lease may have expired in the meantime, deleting the key.
        match self.get(key.clone()).await? {
            Some(kv) if kv.create_revision == token => Ok(()),
            _ => Err(error::lease_lost()),
        }
    }
}

impl Lock {
    pub(crate) fn new(client: &Client, lease: Lease, key: Bytes, token: Revision) -> Lock {
        Lock {
            client: client.clone(),
            lease,
            key,
            token,
        }
    }

    /// Returns a token that is greater than that of every previous holder.
    pub fn fencing_token(&self) -> FencingToken {
        FencingToken(self.token)
    }

    /// The key that represents the lock.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns a transaction condition that is true while this lock is held.
    pub fn held(&self) -> Compare {
        Compare::create_revision(self.key.clone(), CompareOp::Equal, self.token)
    }

    /// Returns whether another client may hold the lock by now.
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Waits until another client may hold the lock.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Updates the leader's value without a new election.
    ///
    /// # Errors
    /// [`ErrorKind::LeaseLost`] if this process is no longer the leader; see [`Error`] for the rest.
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let options = PutOptions::new().lease(self.lease.id());
        let put = Op::put_with(self.key.clone(), value, options);
        let response = self.client.txn(Txn::new().when(self.held()).and_then(put));
        match response.await {
            Ok(response) if response.succeeded => Ok(()),
            Ok(_) => Err(error::lease_lost()),
            Err(error) => Err(map_lease_not_found(error)),
        }
    }

    /// Releases the lock or resigns leadership.
    ///
    /// # Errors
    /// [`ErrorKind::LeaseLost`] if the lock may already have been lost. After any other error, the lock is released when
    /// its lease expires.
    pub async fn unlock(self) -> Result<(), Error> {
        self.lease.revoke().await.map_err(map_lease_not_found)
    }
}

/// Maps "lease not found" to [`ErrorKind::LeaseLost`].
fn map_lease_not_found(error: Error) -> Error {
    match error.kind() {
        ErrorKind::LeaseNotFound => error::lease_lost(),
        _ => error,
    }
}

/// Returns the key prefix of a lock or election.
pub(crate) fn key_prefix(name: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut prefix = name.into();
    prefix.push(b'/');
    prefix
}

/// Returns list options that select the first key in a queue.
pub(crate) fn first_create() -> ListOptions {
    ListOptions::new().order(Order::OldestFirst).limit(1)
}

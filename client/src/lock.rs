//! Locks and leaders: who is first in a queue of keys, each of which lives as long as its owner.
//!
//! The queue is that of etcd's own libraries (`<name>/<lease>`, in the order of creation), so `etcdctl lock`, `etcdctl
//! elect` and Go's `concurrency` stand in the same one. The server's `Lock` call is not used: if its connection breaks, the
//! server may still remove the key that a second attempt has found.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use tokio::time::sleep;

use crate::keys::bytes;
use crate::kv::{range_request, revision};
use crate::{
    Client, Code, Compare, CompareOp, Error, Keys, Lease, ListOptions, Op, OpAnswer, Order,
    PutOptions, Txn, Update, WatchOptions,
};

/// The pause after an attempt that failed.
const PAUSE: Duration = Duration::from_millis(100);

/// A lock that this program holds, or an election that it has won.
///
/// The lock lives as long as its lease. If the cluster is away for longer, somebody else gets the lock while this program
/// may still believe that it has it. There are three ways to live with that, from weak to strong:
///
/// - Stop when [`lost`](Lock::lost) returns. [`Lease`] says when that can be late.
/// - Give the [fencing number](Lock::fencing_number) to whatever you change, and have it refuse smaller numbers than it has
///   seen.
/// - Put [`held`](Lock::held) into the transactions that write under the lock.
///
/// Dropping the lock is like a crash: others get it when its time is over. [`unlock`](Lock::unlock) lets them in at once.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// use std::time::Duration;
///
/// let lock = client.lock("locks/backup", Duration::from_secs(15)).await?;
/// let work = async { println!("only one process does this at a time") };
/// tokio::select! {
///     () = work => lock.unlock().await?,
///     () = lock.lost() => println!("somebody else may do it by now"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lock {
    client: Client,
    lease: Lease,
    key: Bytes,
    number: i64,
}

impl Client {
    /// Waits for a lock, however long that takes. `ttl` is how long others wait if this program crashes; below some
    /// seconds, a short break of the network may already cost the lock.
    ///
    /// Do not lock both `a` and `a/b`: as in etcd, whoever has `a/b` keeps others from `a`.
    ///
    /// If the future is dropped, its place in the queue ends with `ttl`.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    /// use holdfast_client::{Op, Txn};
    ///
    /// let lock = client.lock("locks/backup", Duration::from_secs(15)).await?;
    /// let write = Txn::new()
    ///     .when(lock.held())
    ///     .and_then(Op::put("backup/begun", lock.fencing_number().to_string()));
    /// if !client.txn(write).await?.succeeded {
    ///     println!("somebody else has the lock by now");
    /// }
    /// lock.unlock().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if the cluster was away for longer than `ttl`; see [`Error`] for the rest.
    pub async fn lock(&self, name: impl Into<Vec<u8>>, ttl: Duration) -> Result<Lock, Error> {
        self.campaign(name, "", ttl).await
    }

    /// Waits until this program is elected, however long that takes. Others see `value`, which says who leads
    /// ([`leader`](Client::leader), [`observe`](Client::observe)). To lead is to hold a lock: see
    /// [`lock`](Client::lock).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    ///
    /// let leadership = client.campaign("elections/web", "host-7", Duration::from_secs(15)).await?;
    /// println!("host-7 leads");
    /// leadership.lost().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if the cluster was away for longer than `ttl`; see [`Error`] for the rest.
    pub async fn campaign(
        &self,
        name: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        ttl: Duration,
    ) -> Result<Lock, Error> {
        let (queue, value) = (queue(name), bytes(value));
        let lease = self.lease(ttl).await?;
        let (key, number) = self.queue_up(&queue, value, &lease).await?;
        Ok(Lock::new(self, lease, key, number))
    }

    /// Waits until the owner of a lease is first. Returns its key, and the revision that created it.
    pub(crate) async fn queue_up(
        &self,
        queue: &[u8],
        value: Bytes,
        lease: &Lease,
    ) -> Result<(Bytes, i64), Error> {
        let id = format!("{:x}", lease.id());
        let key = Bytes::from([queue, id.as_bytes()].concat());
        tokio::select! {
            number = self.come_first(queue, &key, &value, lease.id()) => Ok((key, number?)),
            () = lease.lost() => Err(Error::LeaseLost),
        }
    }

    /// Joins a queue and waits until it is this key's turn. Returns the revision that created the key.
    ///
    /// Nobody else has this key, so it is harmless to repeat everything.
    async fn come_first(
        &self,
        queue: &[u8],
        key: &Bytes,
        value: &Bytes,
        lease: i64,
    ) -> Result<i64, Error> {
        let mut place = None;
        loop {
            let attempt = match place {
                None => self.join(queue, key, value, lease).await,
                Some(number) => {
                    let waited = self.wait(queue, key, number).await;
                    waited.map(|()| (number, true))
                }
            };
            match attempt {
                Ok((number, true)) => return Ok(number),
                Ok((number, false)) => place = Some(number),
                Err(error) if error.is_passing() => sleep(PAUSE).await,
                Err(error) => return Err(without_lease(error)),
            }
        }
    }

    /// Takes a place in the queue, or finds the one that an earlier attempt took. Also returns whether it is the first.
    async fn join(
        &self,
        queue: &[u8],
        key: &Bytes,
        value: &Bytes,
        lease: i64,
    ) -> Result<(i64, bool), Error> {
        let options = PutOptions {
            lease,
            ..PutOptions::default()
        };
        let first = Op::get_with(Keys::prefix(queue), first());
        let join = Txn::new()
            .when(Compare::missing(key.clone()))
            .and_then(Op::put_with(key.clone(), value.clone(), options))
            .and_then(first.clone())
            .or_else(Op::get(key.clone()))
            .or_else(first);
        let answer = self.txn(join).await?;
        let (number, first) = match &answer.answers[..] {
            [OpAnswer::Put(_), OpAnswer::Get(first)] => (answer.revision, first),
            [OpAnswer::Get(own), OpAnswer::Get(first)] if !own.kvs.is_empty() => {
                (own.kvs[0].create_revision, first)
            }
            _ => return Err(Error::protocol("a transaction with other answers")),
        };
        let is_first = first.kvs.first().is_some_and(|kv| kv.key == *key);
        Ok((number, is_first))
    }

    /// Waits until all who came earlier are gone.
    async fn wait(&self, queue: &[u8], key: &Bytes, number: i64) -> Result<(), Error> {
        let options = ListOptions {
            order: Order::NewestFirst,
            ..first()
        };
        let earlier = RangeRequest {
            max_create_revision: number - 1,
            ..range_request(Keys::prefix(queue), options)
        };
        loop {
            let found = self.range(earlier.clone()).await?;
            let Some(next) = found.kvs.first() else { break };
            let gone = WatchOptions {
                start_revision: revision(&found.header) + 1,
                no_put: true,
                ..WatchOptions::default()
            };
            let mut watch = self.watch_with(next.key.clone(), gone).await?;
            // After a gap, look again.
            while let Update::Progress(_) = watch.next().await? {}
        }
        // The lease may have ended meanwhile, and with it the place in the queue.
        match self.get(key.clone()).await? {
            Some(kv) if kv.create_revision == number => Ok(()),
            _ => Err(Error::LeaseLost),
        }
    }
}

impl Lock {
    pub(crate) fn new(client: &Client, lease: Lease, key: Bytes, number: i64) -> Lock {
        Lock {
            client: client.clone(),
            lease,
            key,
            number,
        }
    }

    /// A number that is greater than that of everybody who had the lock before. It is the revision that created the
    /// lock's key, so it can begin again further back when the cluster is restored from a snapshot.
    pub fn fencing_number(&self) -> i64 {
        self.number
    }

    /// The lock's key, which lives as long as the lock.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The condition that this program still has the lock, for a transaction.
    pub fn held(&self) -> Compare {
        Compare::create_revision(self.key.clone(), CompareOp::Equal, self.number)
    }

    /// Whether somebody else may have the lock by now.
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Waits until somebody else may have the lock.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Changes what others see as the leader's value.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if this program does not lead any more; see [`Error`] for the rest.
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<(), Error> {
        let options = PutOptions {
            lease: self.lease.id(),
            ..PutOptions::default()
        };
        let put = Op::put_with(self.key.clone(), value, options);
        let answer = self.client.txn(Txn::new().when(self.held()).and_then(put));
        match answer.await {
            Ok(answer) if answer.succeeded => Ok(()),
            Ok(_) => Err(Error::LeaseLost),
            Err(error) => Err(without_lease(error)),
        }
    }

    /// Gives the lock, or the leadership, to the next who waits for it.
    ///
    /// # Errors
    /// [`Error::LeaseLost`] if somebody else may have had the lock already. After any other error, the next one gets it
    /// when its time is over.
    pub async fn unlock(self) -> Result<(), Error> {
        self.lease.revoke().await.map_err(without_lease)
    }
}

/// What it means for a lock that the server does not find its lease.
fn without_lease(error: Error) -> Error {
    match error {
        Error::Refused {
            code: Code::NotFound,
            ..
        } => Error::LeaseLost,
        error => error,
    }
}

/// The prefix of a queue's keys.
pub(crate) fn queue(name: impl Into<Vec<u8>>) -> Vec<u8> {
    let mut queue = name.into();
    queue.push(b'/');
    queue
}

/// The key that is first in a queue.
pub(crate) fn first() -> ListOptions {
    ListOptions {
        limit: 1,
        order: Order::OldestFirst,
        ..ListOptions::default()
    }
}

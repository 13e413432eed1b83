//! A reconcile loop with leader election, a deduplicating work queue and retries.

use std::fmt::Display;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::maybe_done;
use futures_util::stream::FuturesUnordered;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cache::{Cache, Entry};
use crate::client::Client;
use crate::error::Error;
use crate::lock::{Lock, key_prefix};
use crate::txn::{Compare, CompareOp, Op, Txn};
use crate::work_queue::WorkQueue;

/// The delay before campaigning again after losing or failing to acquire leadership.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reconciles actual state (`A`) with desired state (`D`). Both are JSON values in the store:
///
/// | key | written by |
/// |---|---|
/// | `<controller>/desired/<name>` | users of the controller |
/// | `<controller>/actual/<name>` | the controller, with [`Item::set_actual`] |
/// | `<controller>/leader/...` | the controller, for leader election |
///
/// [`run`](Controller::run) calls a reconcile function for each name whose desired or actual state has changed. A new
/// leader also calls it for every name, so the function must be idempotent: it compares the two states and acts on the
/// difference.
///
/// - Only the elected leader reconciles. The other processes stand by and take over if it stops.
/// - A name is never reconciled concurrently, and multiple changes are coalesced.
/// - Failures are logged with `tracing` and retried with exponential backoff of up to one minute.
///
/// ```no_run
/// use holdfast_client::{Client, Controller, Error, Item};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Deserialize)]
/// struct Spec {
///     replicas: u32,
/// }
///
/// #[derive(Deserialize, Serialize)]
/// struct Status {
///     replicas: u32,
/// }
///
/// async fn reconcile(mut item: Item<Spec, Status>) -> Result<(), Error> {
///     let desired = item.desired.as_ref().map_or(0, |spec| spec.replicas);
///     let running = item.actual.as_ref().map_or(0, |status| status.replicas);
///     if desired != running {
///         println!("{}: start or stop {} workers here", item.name, desired.abs_diff(running));
///         item.set_actual(&Status { replicas: desired }).await?;
///     }
///     Ok(())
/// }
///
/// # async fn example() -> Result<(), Error> {
/// let client = Client::connect("127.0.0.1:2379").await?;
/// let controller = Controller::new(&client, "workers");
/// controller.run(reconcile, tokio::signal::ctrl_c()).await
/// # }
/// ```
#[derive(Debug)]
pub struct Controller<D, A> {
    client: Client,
    name: String,
    ttl: Duration,
    workers: usize,
    resync_period: Option<Duration>,
    types: PhantomData<fn() -> (D, A)>,
}

impl<D, A> Controller<D, A>
where
    D: DeserializeOwned + Send + Sync + 'static,
    A: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    /// Creates a controller whose keys have the prefix `<name>/`.
    pub fn new(client: &Client, name: impl Into<String>) -> Controller<D, A> {
        Controller {
            client: client.clone(),
            name: name.into(),
            ttl: Duration::from_secs(15),
            workers: 4,
            resync_period: None,
            types: PhantomData,
        }
    }

    /// Sets how many names are reconciled concurrently. The default is 4.
    #[must_use]
    pub fn workers(mut self, workers: usize) -> Controller<D, A> {
        self.workers = workers.max(1);
        self
    }

    /// Reconciles each name again after this period even if no key has changed, to detect external drift. Names with
    /// neither desired nor actual state are not resynced.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use std::time::Duration;
    /// use holdfast_client::{Controller, Error, Item};
    ///
    /// async fn reconcile(item: Item<u32, u32>) -> Result<(), Error> {
    ///     println!("once a minute: {}", item.name);
    ///     Ok(())
    /// }
    ///
    /// let controller = Controller::new(&client, "numbers").resync_period(Duration::from_secs(60));
    /// controller.run(reconcile, tokio::signal::ctrl_c()).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn resync_period(mut self, time: Duration) -> Controller<D, A> {
        self.resync_period = Some(time);
        self
    }

    /// Sets the TTL of the leader's lease, which is how long a failover after a crash takes. The default is 15 s.
    #[must_use]
    pub fn lease_ttl(mut self, time: Duration) -> Controller<D, A> {
        self.ttl = time;
        self
    }

    /// Runs until `stop` completes, then finishes the reconciles in progress, resigns leadership and returns.
    ///
    /// If leadership is lost, running `reconcile` futures are dropped and the controller campaigns again.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the user is not permitted to access these keys. Transient errors are retried.
    pub async fn run<F, E>(
        &self,
        reconcile: impl Fn(Item<D, A>) -> F,
        stop: impl Future,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), E>>,
        E: Display,
    {
        // `stop` may be polled again after it has completed.
        let mut stop = pin!(maybe_done(stop));
        loop {
            match self.lead(&reconcile, stop.as_mut()).await {
                Err(error) if error.is_transient() || error == Error::LeaseLost => {
                    tracing::warn!("controller {} is not running: {error}", self.name);
                }
                result => return result,
            }
            tokio::select! {
                () = stop.as_mut() => return Ok(()),
                () = sleep(RETRY_DELAY) => {}
            }
        }
    }

    /// Campaigns, then reconciles until stopped or leadership is lost.
    async fn lead<F, E>(
        &self,
        reconcile: &impl Fn(Item<D, A>) -> F,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), E>>,
        E: Display,
    {
        let lease = tokio::select! {
            lease = self.client.lease(self.ttl) => lease?,
            () = stop.as_mut() => return Ok(()),
        };
        let queue = key_prefix(format!("{}/leader", self.name));
        let identity = Bytes::from(format!("process {}", std::process::id()));
        let acquired = tokio::select! {
            acquired = self.client.acquire(&queue, identity, &lease) => Some(acquired),
            () = stop.as_mut() => None,
        };
        let Some(acquired) = acquired else {
            // Revoke the lease so that the next candidate need not wait for it to expire.
            let _ = lease.revoke().await;
            return Ok(());
        };
        let (key, token) = acquired?;
        let lock = Lock::new(&self.client, lease, key, token);
        tracing::info!("controller {} acquired leadership", self.name);
        let result = tokio::select! {
            result = self.process_queue(&lock, reconcile, stop) => result,
            () = lock.lost() => return Err(Error::LeaseLost),
        };
        let _ = lock.unlock().await;
        result
    }

    /// Processes the work queue until stopped.
    async fn process_queue<F, E>(
        &self,
        lock: &Lock,
        reconcile: &impl Fn(Item<D, A>) -> F,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), E>>,
        E: Display,
    {
        let read = async {
            let desired = self.client.cache(format!("{}/desired/", self.name));
            let actual = self.client.cache(format!("{}/actual/", self.name));
            Ok::<_, Error>((desired.await?, actual.await?))
        };
        let (desired, actual): (Cache<D>, Cache<A>) = tokio::select! {
            both = read => both?,
            () = stop.as_mut() => return Ok(()),
        };
        let (mut desired_changes, mut actual_changes) = (desired.changes(), actual.changes());
        let start = |name: String| {
            let item = self.item(&name, lock, &desired, &actual);
            async move {
                let result = match item {
                    Ok(item) => reconcile(item).await.map_err(|error| error.to_string()),
                    Err(error) => Err(error.to_string()),
                };
                (name, result)
            }
        };
        let mut work_queue = WorkQueue::default();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < self.workers
                && let Some(name) = work_queue.start(Instant::now())
            {
                running.push(start(name));
            }
            let next = work_queue.next().filter(|_| running.len() < self.workers);
            tokio::select! {
                () = stop.as_mut() => break,
                name = desired_changes.next() => work_queue.changed(name, true, Instant::now()),
                name = actual_changes.next() => work_queue.changed(name, false, Instant::now()),
                Some((name, result)) = running.next() => {
                    let now = Instant::now();
                    let states = (desired.get(&name), actual.get(&name));
                    let is_gone = matches!(states, (Ok(None), Ok(None)));
                    let resync_period = self.resync_period.filter(|_| !is_gone);
                    let backoff = work_queue.done(name.clone(), result.is_ok(), resync_period, now);
                    if let (Err(message), Some(backoff)) = (result, backoff) {
                        tracing::warn!("retrying {name} in {backoff:?}: {message}");
                    }
                }
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
            }
        }
        while running.next().await.is_some() {}
        Ok(())
    }

    /// Builds the item for a name from the caches.
    fn item(
        &self,
        name: &str,
        lock: &Lock,
        desired: &Cache<D>,
        actual: &Cache<A>,
    ) -> Result<Item<D, A>, Error> {
        Ok(Item {
            name: name.to_owned(),
            desired: desired.get(name)?,
            actual: actual.get(name)?,
            key: format!("{}/actual/{name}", self.name),
            is_leader: lock.held(),
            client: self.client.clone(),
            cache: actual.clone(),
        })
    }
}

/// One object for a [`Controller`] to reconcile.
#[derive(Debug)]
pub struct Item<D, A> {
    /// The name of the object.
    pub name: String,
    /// The desired state, or `None` if the object should not exist.
    pub desired: Option<Arc<Entry<D>>>,
    /// The actual state last recorded by the controller, if any.
    pub actual: Option<Arc<Entry<A>>>,
    key: String,
    is_leader: Compare,
    client: Client,
    cache: Cache<A>,
}

impl<D, A: Serialize> Item<D, A> {
    /// Records the actual state, provided that this process is still the leader and the key has not been modified since
    /// it was read.
    ///
    /// # Errors
    /// [`Error::NotApplied`] if either condition fails, [`Error::BadResponse`] if the value was written but cannot be
    /// read back; see [`Error`] for the rest. Return the error from `reconcile` to retry.
    pub async fn set_actual(&mut self, actual: &A) -> Result<(), Error> {
        let value = serde_json::to_vec(actual).map_err(|error| Error::InvalidValue {
            key: self.key.clone(),
            message: error.to_string(),
        })?;
        self.write(Op::put(self.key.as_str(), value)).await
    }

    /// Deletes the recorded actual state, under the same conditions as [`set_actual`](Item::set_actual).
    ///
    /// # Errors
    /// See [`set_actual`](Item::set_actual).
    pub async fn clear_actual(&mut self) -> Result<(), Error> {
        self.write(Op::delete(self.key.as_str())).await
    }

    async fn write(&mut self, op: Op) -> Result<(), Error> {
        let known = self.actual.as_ref().map_or(0, |actual| actual.mod_revision);
        let unchanged = Compare::mod_revision(self.key.as_str(), CompareOp::Equal, known);
        let write = Txn::new().when(self.is_leader.clone()).when(unchanged);
        let response = self.client.txn(write.and_then(op)).await?;
        if !response.succeeded {
            return Err(Error::NotApplied {
                message: format!(
                    "{} was modified concurrently, or leadership was lost",
                    self.key
                ),
            });
        }
        // Wait for the cache, so that the next reconcile of this name does not see stale state.
        let seen = self.cache.at(response.revision).await;
        let seen = seen.and_then(|view| view.get(&self.name));
        self.actual = seen.map_err(|error| Error::BadResponse {
            message: format!("failed to read the write back from the cache: {error}"),
        })?;
        Ok(())
    }
}

//! A reconcile loop with leader election, a deduplicating work queue and retries.

mod action;
mod item;
mod metrics;
mod work_queue;

use std::any::Any;
use std::collections::HashMap;
use std::error::Error as StdError;
use std::fmt;
use std::future::{pending, ready};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::maybe_done;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, sleep_until};

use self::action::Requeue;
pub use self::action::{Action, Failure};
pub use self::item::Item;
use self::metrics::Leading;
pub use self::metrics::Metrics;
use self::work_queue::{Cause, WorkQueue};
use crate::cache::Cache;
use crate::client::Client;
use crate::error::{self, Error, ErrorKind};
use crate::lock::{Lock, key_prefix};
use crate::name_queue::NameQueue;

/// The delay before campaigning again after losing or failing to acquire leadership.
const RETRY_DELAY: Duration = Duration::from_secs(1);

type BoxError = Box<dyn StdError + Send + Sync>;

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
/// - An error or a panic fails that one reconcile. It is logged with `tracing` and, unless you set an
///   [`error_policy`](Controller::error_policy), retried with exponential backoff.
/// - Reconciles share one task, so move blocking work to `tokio::task::spawn_blocking`.
///
/// ```no_run
/// use holdfast_client::{Action, Client, Controller, Error, Item};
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
/// async fn reconcile(mut item: Item<Spec, Status>) -> Result<Action, Error> {
///     let desired = item.desired.as_ref().map_or(0, |spec| spec.replicas);
///     let running = item.actual.as_ref().map_or(0, |status| status.replicas);
///     if desired != running {
///         println!("{}: start or stop {} workers here", item.name, desired.abs_diff(running));
///         item.set_actual(&Status { replicas: desired }).await?;
///     }
///     Ok(Action::await_change())
/// }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect("127.0.0.1:2379").await?;
/// let controller = Controller::new(&client, "workers");
/// controller.run(reconcile, tokio::signal::ctrl_c()).await??;
/// # Ok(())
/// # }
/// ```
#[must_use = "a controller does nothing until it is run"]
pub struct Controller<D, A> {
    runner: Runner<D, A>,
    triggers: Vec<BoxStream<'static, String>>,
}

/// The part of a controller that its reconciles share.
struct Runner<D, A> {
    client: Client,
    name: String,
    desired: Cache<D>,
    actual: Cache<A>,
    triggered: NameQueue,
    ttl: Duration,
    concurrency: usize,
    resync_period: Option<Duration>,
    error_policy: Box<dyn Fn(&Failure) -> Action + Send + Sync>,
    metrics: Metrics,
}

impl<D, A> fmt::Debug for Controller<D, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controller")
            .field("name", &self.runner.name)
            .finish_non_exhaustive()
    }
}

impl<D, A> Controller<D, A>
where
    D: DeserializeOwned + Send + Sync + 'static,
    A: DeserializeOwned + Send + Sync + 'static,
{
    /// Creates a controller whose keys have the prefix `<name>/`, and starts to fill its caches.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn new(client: &Client, name: impl Into<String>) -> Controller<D, A> {
        let name = name.into();
        let runner = Runner {
            client: client.clone(),
            desired: Cache::start(client, format!("{name}/desired/")),
            actual: Cache::start(client, format!("{name}/actual/")),
            triggered: NameQueue::default(),
            ttl: Duration::from_secs(15),
            concurrency: 4,
            resync_period: None,
            error_policy: Box::new(|_| Action::requeue_with_backoff()),
            metrics: Metrics::new(&name),
            name,
        };
        Controller {
            runner,
            triggers: Vec::new(),
        }
    }

    /// The cache of the desired states, for example to [`index`](Cache::index) it. It is filled before the first
    /// reconcile.
    pub fn desired(&self) -> &Cache<D> {
        &self.runner.desired
    }

    /// The cache of the actual states. It is filled before the first reconcile.
    pub fn actual(&self) -> &Cache<A> {
        &self.runner.actual
    }

    /// Returns a handle to the controller's metrics.
    pub fn metrics(&self) -> Metrics {
        self.runner.metrics.clone()
    }

    /// Limits how many names are reconciled concurrently. The default is 4.
    ///
    /// # Panics
    /// Panics if `limit` is 0.
    pub fn concurrency(mut self, limit: usize) -> Controller<D, A> {
        assert!(limit > 0, "the concurrency must be at least 1");
        self.runner.concurrency = limit;
        self
    }

    /// Reconciles each name again after this period even if no key has changed, to detect external drift. Names with
    /// neither desired nor actual state are not resynced.
    pub fn resync_period(mut self, period: Duration) -> Controller<D, A> {
        self.runner.resync_period = Some(period);
        self
    }

    /// Sets the TTL of the leader's lease, which is how long a failover after a crash takes. The default is 15 s.
    pub fn lease_ttl(mut self, ttl: Duration) -> Controller<D, A> {
        self.runner.ttl = ttl;
        self
    }

    /// Decides what follows a failed reconcile. The default is [`Action::requeue_with_backoff`].
    ///
    /// ```no_run
    /// # use holdfast_client::{Action, Controller};
    /// # fn example(controller: Controller<u32, u32>) -> Controller<u32, u32> {
    /// controller.error_policy(|failure| match failure.attempts() {
    ///     ..5 => Action::requeue_with_backoff(),
    ///     _ => Action::await_change(),
    /// })
    /// # }
    /// ```
    pub fn error_policy(
        mut self,
        policy: impl Fn(&Failure) -> Action + Send + Sync + 'static,
    ) -> Controller<D, A> {
        self.runner.error_policy = Box::new(policy);
        self
    }

    /// Watches secondary objects. When one changes, `mapper` is called with its name and its old and new value, in
    /// turn, and returns the names to reconcile. A value that cannot be deserialized counts as missing.
    ///
    /// ```no_run
    /// # use holdfast_client::{Client, Controller, Error};
    /// #[derive(serde::Deserialize)]
    /// struct Page {
    ///     template: String,
    /// }
    ///
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let templates = client.cache::<String>("templates/").await?;
    /// let controller = Controller::<Page, String>::new(&client, "pages");
    /// let by_template = controller.desired().index(|page| [page.template.clone()]);
    /// let controller = controller.watches(&templates, move |name, _| by_template.names(name));
    /// # Ok(())
    /// # }
    /// ```
    pub fn watches<S, I>(
        self,
        cache: &Cache<S>,
        mapper: impl Fn(&str, &S) -> I + Send + 'static,
    ) -> Controller<D, A>
    where
        S: Send + Sync + 'static,
        I: IntoIterator<Item: Into<String>>,
    {
        let cache = cache.clone();
        let mut known = HashMap::new();
        let names = cache.changes().flat_map(move |name| {
            let new = cache.get(&name).ok().flatten();
            let old = match &new {
                Some(new) => known.insert(name.clone(), new.clone()),
                None => known.remove(&name),
            };
            let names = old
                .iter()
                .chain(&new)
                .flat_map(|entry| mapper(&name, entry));
            stream::iter(names.map(Into::into).collect::<Vec<String>>())
        });
        self.reconcile_on(names)
    }

    /// Reconciles each name that `trigger` yields, for events outside the store. A standby process keeps the names until
    /// it becomes the leader.
    pub fn reconcile_on(
        mut self,
        trigger: impl Stream<Item = String> + Send + 'static,
    ) -> Controller<D, A> {
        self.triggers.push(trigger.boxed());
        self
    }

    /// Runs until `shutdown` completes, then finishes the reconciles in progress, resigns leadership and returns
    /// the output of `shutdown`.
    ///
    /// If leadership is lost, running `reconcile` futures are dropped and the controller campaigns again.
    ///
    /// `reconcile` can fail with any error type that is `Send` and `Sync`, including `anyhow::Error` and
    /// `Box<dyn Error + Send + Sync>`.
    ///
    /// # Errors
    /// [`ErrorKind::PermissionDenied`] if the user may not access these keys. [`ErrorKind::Stopped`] within a third
    /// of the lease TTL after an embedded store has stopped. Transient errors are retried.
    pub async fn run<F, E, T>(
        self,
        reconcile: impl Fn(Item<D, A>) -> F,
        shutdown: impl Future<Output = T>,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Action, E>>,
        E: Into<BoxError>,
    {
        let Controller { runner, triggers } = self;
        let collect_triggers = async {
            let enqueue = |name| {
                runner.triggered.extend([&name]);
                ready(())
            };
            stream::select_all(triggers).for_each(enqueue).await;
            pending().await
        };
        tokio::select! {
            result = runner.run(&reconcile, shutdown) => result,
            never = collect_triggers => never,
        }
    }
}

impl<D, A> Runner<D, A> {
    async fn run<F, E, T>(
        &self,
        reconcile: &impl Fn(Item<D, A>) -> F,
        shutdown: impl Future<Output = T>,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Action, E>>,
        E: Into<BoxError>,
    {
        // `shutdown` may be polled again after it has completed.
        let mut shutdown = pin!(maybe_done(shutdown));
        loop {
            match self.lead(reconcile, shutdown.as_mut()).await {
                Err(error) if error.is_transient() || error.kind() == ErrorKind::LeaseLost => {
                    tracing::warn!("controller {} is not running: {error:#}", self.name);
                }
                result => result?,
            }
            tokio::select! {
                () = shutdown.as_mut() => {}
                () = sleep(RETRY_DELAY) => {}
            }
            if let Some(output) = shutdown.as_mut().take_output() {
                return Ok(output);
            }
        }
    }

    /// Campaigns, then reconciles until shutdown or until leadership is lost.
    async fn lead<F, E>(
        &self,
        reconcile: &impl Fn(Item<D, A>) -> F,
        mut shutdown: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<Action, E>>,
        E: Into<BoxError>,
    {
        let prepare = async {
            self.desired.synced().await?;
            self.actual.synced().await?;
            self.client.lease(self.ttl).await
        };
        let lease = tokio::select! {
            lease = prepare => lease?,
            () = shutdown.as_mut() => return Ok(()),
        };
        let queue = key_prefix(format!("{}/leader", self.name));
        let identity = Bytes::from(format!("process {}", std::process::id()));
        let acquired = tokio::select! {
            acquired = self.client.acquire(&queue, identity, &lease) => Some(acquired),
            () = shutdown.as_mut() => None,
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
            result = self.process_queue(&lock, reconcile, shutdown) => result,
            () = lock.lost() => return Err(error::lease_lost()),
        };
        let _ = lock.unlock().await;
        result
    }

    /// Processes the work queue until shutdown.
    async fn process_queue<F, E>(
        &self,
        lock: &Lock,
        reconcile: &impl Fn(Item<D, A>) -> F,
        mut shutdown: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<Action, E>>,
        E: Into<BoxError>,
    {
        let _leading = Leading::new(&self.metrics);
        // The caches must have everything that the previous leader wrote.
        let catch_up = async { tokio::try_join!(self.desired.fresh(), self.actual.fresh()) };
        tokio::select! {
            views = catch_up => drop(views?),
            () = shutdown.as_mut() => return Ok(()),
        }
        let (mut desired, mut actual) = (self.desired.changes(), self.actual.changes());
        let mut queue = WorkQueue::default();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < self.concurrency
                && let Some((name, attempts)) = queue.start(Instant::now())
            {
                running.push(self.attempt(name, attempts, lock, reconcile));
            }
            {
                let mut metrics = self.metrics.values();
                (metrics.queued, metrics.active) = (queue.len(), running.len());
            }
            let next = queue.next().filter(|_| running.len() < self.concurrency);
            tokio::select! {
                () = shutdown.as_mut() => break,
                name = desired.recv() => queue.changed(name, Cause::External, Instant::now()),
                name = self.triggered.next() => queue.changed(name, Cause::External, Instant::now()),
                name = actual.recv() => queue.changed(name, Cause::ActualState, Instant::now()),
                Some((name, requeue, has_failed)) = running.next() => {
                    queue.done(name, requeue, has_failed, Instant::now());
                }
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
            }
        }
        while running.next().await.is_some() {}
        Ok(())
    }

    /// Reconciles one name. Returns it, when to requeue it, and whether the attempt failed.
    async fn attempt<F, E>(
        &self,
        name: String,
        attempts: u32,
        lock: &Lock,
        reconcile: &impl Fn(Item<D, A>) -> F,
    ) -> (String, Requeue, bool)
    where
        F: Future<Output = Result<Action, E>>,
        E: Into<BoxError>,
    {
        let started = Instant::now();
        let work = async {
            let item = self.item(&name, lock)?;
            reconcile(item).await.map_err(Into::into)
        };
        let result = AssertUnwindSafe(work).catch_unwind().await;
        let is_panic = result.is_err();
        let result = result.unwrap_or_else(|payload| Err(panic_error(&*payload)));
        let has_failed = result.is_err();
        let Action(requeue) = result.unwrap_or_else(|error| {
            let message = holdfast_api::error_chain(&*error);
            tracing::warn!(
                controller = self.name,
                attempts,
                "failed to reconcile {name}: {message}"
            );
            (self.error_policy)(&Failure {
                name: name.clone(),
                error,
                is_panic,
                attempts,
            })
        });
        let mut metrics = self.metrics.values();
        metrics.reconciles += 1;
        metrics.errors += u64::from(has_failed);
        metrics.panics += u64::from(is_panic);
        metrics.time += started.elapsed();
        let states = (self.desired.get(&name), self.actual.get(&name));
        let is_gone = matches!(states, (Ok(None), Ok(None)));
        let requeue = match (requeue, self.resync_period.filter(|_| !is_gone)) {
            (Requeue::Never, Some(period)) => Requeue::After(period),
            (Requeue::After(delay), Some(period)) => Requeue::After(delay.min(period)),
            (requeue, _) => requeue,
        };
        (name, requeue, has_failed)
    }

    /// Builds the item for a name from the caches.
    fn item(&self, name: &str, lock: &Lock) -> Result<Item<D, A>, Error> {
        Ok(Item {
            name: name.to_owned(),
            desired: self.desired.get(name)?,
            actual: self.actual.get(name)?,
            key: format!("{}/actual/{name}", self.name),
            is_leader: lock.held(),
            token: lock.fencing_token(),
            client: self.client.clone(),
            cache: self.actual.clone(),
        })
    }
}

fn panic_error(payload: &(dyn Any + Send)) -> BoxError {
    let literal = payload.downcast_ref::<&str>().copied();
    let message = literal.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    format!("panicked: {}", message.unwrap_or("without a message")).into()
}

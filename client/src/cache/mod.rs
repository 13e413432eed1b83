//! An in-memory cache of the keys under a prefix, kept up to date by a single shared watch.

mod index;

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub use self::index::Index;
use crate::client::Client;
use crate::error::{Error, ErrorKind};
use crate::json::Entry;
use crate::keys::Keys;
use crate::kv::{KeyValue, ListOptions, range_request, revision};
use crate::name_queue::NameQueue;
use crate::task::Task;
use crate::types::Revision;
use crate::watch::{Event, ResyncReason, Update, Watch};

/// How often to request watch progress while a caller waits for a revision.
const PROGRESS_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before retrying a rejected watch.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Objects by name. A value that cannot be deserialized is stored as its error.
type Entries<T> = BTreeMap<String, Result<Arc<Entry<T>>, Error>>;

/// An immutable snapshot of a [`Cache`] at one revision.
///
/// While a view is held, the next change has to copy the map of names and pointers, so do not hold one for long.
#[derive(Debug)]
pub struct View<T> {
    revision: Revision,
    entries: Entries<T>,
}

impl<T> Clone for View<T> {
    fn clone(&self) -> View<T> {
        View {
            revision: self.revision,
            entries: self.entries.clone(),
        }
    }
}

impl<T> View<T> {
    /// The store revision of this snapshot.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the object with this name, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidValue`] if the key exists but its value cannot be deserialized.
    pub fn get(&self, name: &str) -> Result<Option<Arc<Entry<T>>>, Error> {
        self.entries.get(name).cloned().transpose()
    }

    /// Iterates over all objects, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Result<&Entry<T>, &Error>)> {
        let entries = self.entries.iter();
        entries.map(|(name, entry)| (name.as_str(), entry.as_deref()))
    }

    /// The number of objects.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the view has no objects.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// A cache of the JSON objects under a prefix, deserialized as `T`. An object's name is its key without the prefix.
///
/// All clones share one watch, which survives connection and member failures and stops when the last clone is dropped.
/// The cache may lag slightly; [`fresh`](Cache::fresh) and [`at`](Cache::at) wait for it to catch up.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
/// #[derive(serde::Deserialize)]
/// struct Pod {
///     image: String,
/// }
///
/// let pods = client.cache::<Pod>("pods/").await?;
/// let mut changes = pods.changes();
/// loop {
///     let name = changes.recv().await;
///     match pods.get(&name) {
///         Ok(Some(pod)) => println!("{name} runs {}", pod.image),
///         Ok(None) => println!("{name} is gone"),
///         Err(error) => println!("{error}"),
///     }
/// }
/// # }
/// ```
pub struct Cache<T> {
    shared: Arc<Shared<T>>,
    client: Client,
    keys: Keys,
    _watch_task: Arc<Task>,
}

struct Shared<T> {
    view: RwLock<Arc<View<T>>>,
    /// The revision reached, once the keys are listed, and the error that is blocking the watch, if any.
    state: watch::Sender<(Option<Revision>, Option<Error>)>,
    /// Notified when a caller is waiting for progress.
    progress_wanted: Notify,
    subscribers: Mutex<Subscribers<T>>,
}

struct Subscribers<T> {
    indexers: Vec<Weak<dyn Indexer<T>>>,
    queues: Vec<Weak<NameQueue>>,
}

/// An [`Index`], without the type of its keys.
trait Indexer<T>: Send + Sync {
    /// Indexes these names again.
    fn update(&self, view: &View<T>, names: &[String]);
}

impl<T> Clone for Cache<T> {
    fn clone(&self) -> Cache<T> {
        Cache {
            shared: self.shared.clone(),
            client: self.client.clone(),
            keys: self.keys.clone(),
            _watch_task: self._watch_task.clone(),
        }
    }
}

impl<T> fmt::Debug for Cache<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("keys", &self.keys)
            .field("revision", &self.view().revision)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Lists the objects under a prefix and keeps them up to date in memory. Returns once the initial list is complete.
    /// See [`Cache`].
    ///
    /// Waits indefinitely while the cluster is unavailable.
    ///
    /// # Errors
    /// [`ErrorKind::PermissionDenied`] if the user may not read these keys.
    pub async fn cache<T>(&self, prefix: impl Into<String>) -> Result<Cache<T>, Error>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        let cache = Cache::start(self, prefix.into());
        cache.synced().await?;
        Ok(cache)
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> Cache<T> {
    /// Returns a cache that is empty until it is [`synced`](Cache::synced).
    pub(crate) fn start(client: &Client, prefix: String) -> Cache<T> {
        let keys = Keys::prefix(prefix.as_str());
        let shared = Arc::new(Shared {
            view: RwLock::new(Arc::new(View {
                revision: Revision::FIRST,
                entries: BTreeMap::new(),
            })),
            state: watch::Sender::new((None, None)),
            progress_wanted: Notify::new(),
            subscribers: Mutex::new(Subscribers {
                indexers: Vec::new(),
                queues: Vec::new(),
            }),
        });
        let watch = client.list_and_watch(keys.clone());
        let watch_task = Task::spawn(run_watch(shared.clone(), prefix, watch));
        Cache {
            shared,
            client: client.clone(),
            keys,
            _watch_task: Arc::new(watch_task),
        }
    }
}

impl<T> Cache<T> {
    /// Waits for the initial list.
    pub(crate) async fn synced(&self) -> Result<(), Error> {
        let mut state = self.shared.state.subscribe();
        let state = state.wait_for(|(reached, error)| reached.is_some() || error.is_some());
        match &*state.await.expect("the cache owns the sender") {
            (None, Some(error)) => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Returns the object with this name, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidValue`] if the key exists but its value cannot be deserialized.
    pub fn get(&self, name: &str) -> Result<Option<Arc<Entry<T>>>, Error> {
        let view = self.shared.view.read();
        view.unwrap_or_else(PoisonError::into_inner).get(name)
    }

    /// Returns a snapshot of the cache's current contents.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let pods = client.cache::<serde_json::Value>("pods/").await?;
    /// for (name, pod) in pods.view().iter() {
    ///     println!("{name}: {pod:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn view(&self) -> Arc<View<T>> {
        self.shared.view()
    }

    /// Returns a snapshot that includes every write acknowledged before this call.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let pods = client.cache::<serde_json::Value>("pods/").await?;
    /// client.put("pods/web", "{}").await?;
    /// assert!(pods.fresh().await?.get("web")?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`at`](Cache::at).
    pub async fn fresh(&self) -> Result<Arc<View<T>>, Error> {
        let now = ListOptions::new().count_only();
        let (first, _) = self.keys.clone().into_wire();
        let now = self.client.range(range_request(first.into(), now)).await?;
        self.at(revision(&now.header)).await
    }

    /// Returns a snapshot at this revision or later. Use it to read your own writes.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let pods = client.cache::<serde_json::Value>("pods/").await?;
    /// let revision = client.put("pods/web", "{}").await?;
    /// assert!(pods.at(revision).await?.get("web")?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Timeout`] if the cache does not reach the revision in time, [`ErrorKind::PermissionDenied`] if the
    /// user may no longer read the keys.
    pub async fn at(&self, revision: Revision) -> Result<Arc<View<T>>, Error> {
        let mut state = self.shared.state.subscribe();
        let catch_up = async {
            let (mut next_request, mut delay) = (Instant::now(), Duration::from_millis(1));
            loop {
                match &*state.borrow_and_update() {
                    (reached, _) if *reached >= Some(revision) => return Ok(self.view()),
                    (_, Some(error)) => return Err(error.clone()),
                    _ => {}
                }
                // A member that lags responds at once, with a revision that is still too low.
                if next_request <= Instant::now() {
                    self.shared.progress_wanted.notify_one();
                    next_request = Instant::now() + delay;
                    delay = PROGRESS_REQUEST_INTERVAL.min(delay * 4);
                }
                tokio::select! {
                    _ = state.changed() => {}
                    () = sleep_until(next_request) => {}
                }
            }
        };
        match timeout(self.client.backend.request_timeout(), catch_up).await {
            Ok(view) => view,
            Err(_) => Err(Error::new(
                ErrorKind::Timeout,
                format!("timed out waiting for the cache to reach revision {revision}"),
            )),
        }
    }

    /// Subscribes to the names of changed objects, starting with all existing ones.
    pub fn changes(&self) -> Changes {
        let names = Arc::new(NameQueue::default());
        let mut subscribers = self.shared.subscribers();
        subscribers.queues.retain(|queue| queue.strong_count() > 0);
        // Notifications need the subscribers lock, so no change is missed in between.
        names.extend(self.view().entries.keys());
        subscribers.queues.push(Arc::downgrade(&names));
        Changes {
            names,
            _watch_task: self._watch_task.clone(),
        }
    }

    fn add_indexer(&self, indexer: Arc<dyn Indexer<T>>) {
        let mut subscribers = self.shared.subscribers();
        subscribers
            .indexers
            .retain(|indexer| indexer.strong_count() > 0);
        let view = self.view();
        indexer.update(&view, &view.entries.keys().cloned().collect::<Vec<_>>());
        subscribers.indexers.push(Arc::downgrade(&indexer));
    }
}

/// The names of changed objects, as a `Stream` that never ends. See [`Cache::changes`].
///
/// Pending names are deduplicated. A slow subscriber therefore uses little memory and skips intermediate versions, but
/// never misses the latest one.
#[derive(Debug)]
pub struct Changes {
    names: Arc<NameQueue>,
    _watch_task: Arc<Task>,
}

impl Changes {
    /// Waits for the next changed name, to be looked up in the cache. This method is cancel safe.
    pub async fn recv(&mut self) -> String {
        self.names.next().await
    }
}

impl Stream for Changes {
    type Item = String;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<String>> {
        self.names.poll_next(context).map(Some)
    }
}

/// Applies watch updates until the cache is dropped.
async fn run_watch<T: DeserializeOwned>(shared: Arc<Shared<T>>, prefix: String, mut watch: Watch) {
    loop {
        tokio::select! {
            update = watch.recv() => match update {
                Ok(update) => shared.apply(&prefix, update),
                Err(error) => {
                    tracing::warn!("the cache of {prefix} is stale: {error:#}");
                    shared.state.send_modify(|(_, blocking_error)| *blocking_error = Some(error));
                    sleep(RETRY_DELAY).await;
                    // From now on, callers wait for the result of the next attempt.
                    shared.state.send_modify(|(_, blocking_error)| *blocking_error = None);
                }
            },
            () = shared.progress_wanted.notified() => watch.request_progress(),
        }
    }
}

impl<T: DeserializeOwned> Shared<T> {
    fn apply(&self, prefix: &str, update: Update) {
        let reached = match update {
            Update::Progress(revision) => {
                self.change(|view| view.revision = revision);
                revision
            }
            Update::Changes(events) => {
                let Some(reached) = events.last().map(Event::revision) else {
                    return;
                };
                let change = |event: &Event| (name(prefix, event.key()), event.kv().map(entry));
                let changes: Vec<_> = events.iter().map(change).collect();
                let names: Vec<_> = changes.iter().map(|(name, _)| name.clone()).collect();
                self.change(|view| {
                    for (name, entry) in changes {
                        match entry {
                            Some(entry) => view.entries.insert(name, entry),
                            None => view.entries.remove(&name),
                        };
                    }
                    view.revision = reached;
                });
                self.notify(&names);
                reached
            }
            Update::State {
                revision,
                kvs,
                reason,
            } => {
                if reason != ResyncReason::Initial {
                    tracing::info!("resynced the cache of {prefix}: {reason:?}");
                }
                let entries = kvs.iter().map(|kv| (name(prefix, &kv.key), entry(kv)));
                let entries: Entries<T> = entries.collect();
                let mut names = Vec::new();
                self.change(|view| {
                    let old = std::mem::replace(&mut view.entries, entries);
                    view.revision = revision;
                    let new = &view.entries;
                    let is_unchanged = |name: &&String| match (old.get(*name), new.get(*name)) {
                        (Some(Ok(old)), Some(Ok(new))) => old.mod_revision == new.mod_revision,
                        _ => false,
                    };
                    let all = old.keys().chain(new.keys());
                    // After the history was replaced, the same revision may denote a different change.
                    let changed = all.filter(|name| {
                        reason == ResyncReason::HistoryReplaced || !is_unchanged(name)
                    });
                    names.extend(changed.cloned());
                });
                self.notify(&names);
                revision
            }
        };
        self.state.send_replace((Some(reached), None));
    }
}

impl<T> Shared<T> {
    fn view(&self) -> Arc<View<T>> {
        let view = self.view.read();
        view.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change(&self, change: impl FnOnce(&mut View<T>)) {
        let mut view = self.view.write().unwrap_or_else(PoisonError::into_inner);
        change(Arc::make_mut(&mut view));
    }

    fn subscribers(&self) -> std::sync::MutexGuard<'_, Subscribers<T>> {
        let subscribers = self.subscribers.lock();
        subscribers.unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the indexes, and then notifies the subscribers.
    fn notify(&self, changed: &[String]) {
        let subscribers = self.subscribers();
        for indexer in subscribers.indexers.iter().filter_map(Weak::upgrade) {
            indexer.update(&self.view(), changed);
        }
        for names in subscribers.queues.iter().filter_map(Weak::upgrade) {
            names.extend(changed);
        }
    }
}

/// Returns the key without the prefix.
fn name(prefix: &str, key: &[u8]) -> String {
    let name = key.strip_prefix(prefix.as_bytes()).unwrap_or(key);
    match std::str::from_utf8(name) {
        Ok(name) => name.to_owned(),
        Err(_) => name.escape_ascii().to_string(),
    }
}

fn entry<T: DeserializeOwned>(kv: &KeyValue) -> Result<Arc<Entry<T>>, Error> {
    Entry::decode(kv).map(Arc::new)
}

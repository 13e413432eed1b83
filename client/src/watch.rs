//! A watch that resumes after disconnects, leader changes and restarts, and resyncs after a compaction.
//!
//! Before reopening a stream, the watch checks the cluster's current revision. This detects a cluster that was restored
//! from a snapshot, whose revision has gone backwards; the watch would otherwise wait forever.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use holdfast_api::{Batch, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use holdfast_proto::etcd::etcdserverpb::{RangeRequest, ResponseHeader, WatchCreateRequest};
use holdfast_proto::etcd::mvccpb;
use holdfast_proto::etcd::mvccpb::event::EventType as WireType;
use tokio::time::sleep;

use crate::client::Client;
use crate::error::{self, Error, ErrorKind, Outcome};
use crate::keys::Keys;
use crate::kv::{KeyValue, ListOptions, range_request, revision};
use crate::types::Revision;

/// The first reconnect is immediate. If the stream fails again without delivering anything, the backoff starts at this
/// value and doubles.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The number of keys per page when listing the state. Each page has its own timeout, so the total size is unbounded.
/// If a page is too large or too slow, the next attempt uses a smaller one.
const PAGE_SIZE: usize = 10_000;

/// Options for a watch. The default reports every change from now on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct WatchOptions {
    start_revision: Option<Revision>,
    prev_kv: bool,
    no_put: bool,
    no_delete: bool,
}

impl WatchOptions {
    /// Returns the default options.
    pub fn new() -> WatchOptions {
        WatchOptions::default()
    }

    /// Sets the first revision to report. If the store has not reached the preceding revision, it has lost history, and
    /// the watch starts with [`ResyncReason::HistoryReplaced`].
    pub fn start_revision(mut self, revision: Revision) -> WatchOptions {
        self.start_revision = Some(revision);
        self
    }

    /// Includes the previous version of the key in each event.
    pub fn prev_kv(mut self) -> WatchOptions {
        self.prev_kv = true;
        self
    }

    /// Filters out put events.
    pub fn no_put(mut self) -> WatchOptions {
        self.no_put = true;
        self
    }

    /// Filters out delete events.
    pub fn no_delete(mut self) -> WatchOptions {
        self.no_delete = true;
        self
    }
}

/// An update from a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// All events of one or more revisions, in order.
    Changes(Vec<Event>),
    /// A progress notification: there are no further events up to this revision.
    Progress(Revision),
    /// The current state of all watched keys. Replace any local state with it; earlier events are not delivered.
    #[non_exhaustive]
    State {
        /// The revision of the state.
        revision: Revision,
        /// The keys, sorted.
        kvs: Vec<KeyValue>,
        /// Why the full state is delivered.
        reason: ResyncReason,
    },
}

/// Why a [`Watch`] delivers the full state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ResyncReason {
    /// This is the initial list of [`Client::list_and_watch`].
    Initial,
    /// The watch was interrupted, and the missed events have been compacted.
    Compacted,
    /// The cluster was restored from a snapshot, or is a different cluster. Revisions may be lower than before.
    HistoryReplaced,
}

/// A change to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The key was written.
    #[non_exhaustive]
    Put {
        /// The new version.
        kv: KeyValue,
        /// The previous version, if [`WatchOptions::prev_kv`] was set and the store still has it.
        prev_kv: Option<KeyValue>,
    },
    /// The key was deleted.
    #[non_exhaustive]
    Delete {
        /// The key.
        key: Bytes,
        /// The revision of the deletion.
        revision: Revision,
        /// The deleted version, if [`WatchOptions::prev_kv`] was set and the store still has it.
        prev_kv: Option<KeyValue>,
    },
}

impl Event {
    /// The key that changed.
    pub fn key(&self) -> &Bytes {
        match self {
            Event::Put { kv, .. } => &kv.key,
            Event::Delete { key, .. } => key,
        }
    }

    /// The revision of the change.
    pub fn revision(&self) -> Revision {
        match self {
            Event::Put { kv, .. } => kv.mod_revision,
            Event::Delete { revision, .. } => *revision,
        }
    }

    /// The new version, or `None` for a deletion.
    pub fn kv(&self) -> Option<&KeyValue> {
        match self {
            Event::Put { kv, .. } => Some(kv),
            Event::Delete { .. } => None,
        }
    }

    fn from_wire(wire: mvccpb::Event) -> Event {
        let event_type = wire.r#type();
        let kv = KeyValue::from_wire(wire.kv.unwrap_or_default());
        let prev_kv = wire.prev_kv.map(KeyValue::from_wire);
        match event_type {
            WireType::Put => Event::Put { kv, prev_kv },
            WireType::Delete => Event::Delete {
                key: kv.key,
                revision: kv.mod_revision,
                prev_kv,
            },
        }
    }
}

/// A watch on a range of keys that reconnects automatically. It is a `Stream` that never ends.
///
/// - Every event is delivered exactly once and in order, despite connection and member failures. If that is impossible,
///   the watch delivers the current state and the reason instead.
/// - At most a few MiB are buffered ahead of the consumer. The watches of a client share one stream, and a slow consumer
///   delays no other.
/// - Dropping the watch cancels it.
pub struct Watch {
    cursor: Cursor,
    connection: Connection,
    /// The backoff before the next reconnect. Reset to zero by every batch.
    backoff: Duration,
}

/// The connection state. It is stored here so that a reconnect continues if the future of `recv` is dropped.
enum Connection {
    Connecting(Pin<Box<dyn Future<Output = Result<Step, Error>> + Send>>),
    Watching(Box<dyn Watcher>),
}

/// The result of a connection attempt.
enum Step {
    Opened(Box<dyn Watcher>),
    Listed(Listed),
}

/// A full state to deliver.
struct Listed {
    cluster: u64,
    revision: i64,
    kvs: Vec<KeyValue>,
    reason: ResyncReason,
}

/// The position of a watch, and what is needed to verify that the history is unchanged.
#[derive(Clone)]
struct Cursor {
    client: Client,
    keys: Keys,
    options: WatchOptions,
    /// Everything up to this revision has been delivered, so the store must have reached it.
    reached: i64,
    cluster: u64,
    /// The compact revision, as far as it is known.
    compacted: i64,
    /// The last delivered event.
    last: Option<LastEvent>,
    /// Set if the full state must be delivered before any further events.
    resync: Option<ResyncReason>,
}

/// An event that must still be in the history after a reconnect.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LastEvent {
    key: Bytes,
    revision: i64,
    is_put: bool,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("keys", &self.cursor.keys)
            .field("revision", &self.cursor.reached)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Watches keys from now on. No change made after this method returns is missed. See [`Watch`].
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Keys, Update};
    ///
    /// let mut watch = client.watch(Keys::prefix("config/")).await?;
    /// loop {
    ///     match watch.recv().await? {
    ///         Update::Changes(events) => println!("{} changes", events.len()),
    ///         Update::State { kvs, reason, .. } => println!("changes were lost ({reason:?}); now there are {} keys", kvs.len()),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch(&self, keys: impl Into<Keys>) -> Result<Watch, Error> {
        self.watch_with(keys, WatchOptions::default()).await
    }

    /// Watches keys with options, for example from a given revision.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::WatchOptions;
    ///
    /// let written = client.put("config", "old").await?;
    /// let options = WatchOptions::new().start_revision(written.next());
    /// let mut watch = client.watch_with("config", options).await?;
    /// println!("{:?}", watch.recv().await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. If the start revision is already compacted, the watch delivers the current state.
    pub async fn watch_with(
        &self,
        keys: impl Into<Keys>,
        options: WatchOptions,
    ) -> Result<Watch, Error> {
        let mut cursor = Cursor::new(self, keys.into(), options);
        let (header, _) = cursor.probe(None).await?;
        cursor.cluster = header.cluster_id;
        cursor.reached = match options.start_revision {
            Some(start) => start.get() - 1,
            None => header.revision,
        };
        cursor.resync = (cursor.reached > header.revision).then_some(ResyncReason::HistoryReplaced);
        Ok(Watch::at(cursor))
    }

    /// Lists keys and then watches them. The first [`Update`] is the current state.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Keys, Update};
    ///
    /// let mut watch = client.list_and_watch(Keys::prefix("config/"));
    /// if let Update::State { revision, kvs, .. } = watch.recv().await? {
    ///     println!("{} keys at revision {revision}", kvs.len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn list_and_watch(&self, keys: impl Into<Keys>) -> Watch {
        let mut cursor = Cursor::new(self, keys.into(), WatchOptions::default());
        cursor.resync = Some(ResyncReason::Initial);
        Watch::at(cursor)
    }
}

impl Watch {
    fn at(cursor: Cursor) -> Watch {
        Watch {
            connection: Connection::Connecting(Box::pin(cursor.clone().begin())),
            cursor,
            backoff: Duration::ZERO,
        }
    }

    /// Waits for the next update, indefinitely if the cluster is unavailable.
    ///
    /// This method is cancel safe.
    ///
    /// # Errors
    /// [`ErrorKind::PermissionDenied`] if the user may not read these keys, [`ErrorKind::InvalidArgument`] if the range
    /// is invalid, [`ErrorKind::Stopped`] if an embedded store has stopped. The watch keeps its position, and the next call retries.
    pub async fn recv(&mut self) -> Result<Update, Error> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    pub(crate) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Result<Update, Error>> {
        loop {
            match &mut self.connection {
                Connection::Connecting(connection) => {
                    match ready!(connection.as_mut().poll(context)) {
                        Ok(Step::Opened(stream)) => self.connection = Connection::Watching(stream),
                        Ok(Step::Listed(listed)) => {
                            self.cursor.advance_to_state(&listed);
                            let next = self.cursor.clone().begin();
                            self.connection = Connection::Connecting(Box::pin(next));
                            return Poll::Ready(Ok(Update::State {
                                revision: Revision::from_wire(listed.revision),
                                kvs: listed.kvs,
                                reason: listed.reason,
                            }));
                        }
                        Err(error) => {
                            self.reconnect();
                            return Poll::Ready(Err(error));
                        }
                    }
                }
                Connection::Watching(stream) => match ready!(stream.poll_next(context)) {
                    Ok(mut batch) => {
                        // A watcher starts at a revision that was already delivered.
                        let (reached, is_progress) = (self.cursor.reached, batch.events.is_empty());
                        batch.events.retain(|event| {
                            event
                                .kv
                                .as_ref()
                                .is_some_and(|kv| kv.mod_revision > reached)
                        });
                        if batch.events.is_empty() && !is_progress {
                            continue;
                        }
                        batch.revision = batch.revision.max(reached);
                        for event in &mut batch.events {
                            let kvs = event.kv.iter_mut().chain(&mut event.prev_kv);
                            self.cursor.client.namespace.strip(kvs);
                        }
                        self.backoff = Duration::ZERO;
                        self.cursor.advance_past_batch(&batch);
                        if batch.events.is_empty() {
                            return Poll::Ready(Ok(Update::Progress(Revision::from_wire(
                                batch.revision,
                            ))));
                        }
                        let events = batch.events.into_iter().map(Event::from_wire).collect();
                        return Poll::Ready(Ok(Update::Changes(events)));
                    }
                    Err(end) => {
                        tracing::debug!(
                            revision = self.cursor.reached,
                            "reconnecting watch: {end:?}"
                        );
                        if let WatchError::Compacted(revision) = end {
                            self.cursor.on_compacted(revision);
                        }
                        self.reconnect();
                    }
                },
            }
        }
    }

    /// Starts a reconnect.
    fn reconnect(&mut self) {
        let next = self.cursor.clone().reconnect(self.backoff);
        self.connection = Connection::Connecting(Box::pin(next));
        self.backoff = (self.backoff * 2).clamp(INITIAL_BACKOFF, MAX_BACKOFF);
    }

    /// Returns the revision up to which everything has been delivered, or `None` before the initial list. To resume in
    /// another process, save it and set [`WatchOptions::start_revision`] to the next revision.
    pub fn revision(&self) -> Option<Revision> {
        Revision::new(self.cursor.reached)
    }

    /// Requests an [`Update::Progress`]. None is delivered while the watch is behind or reconnecting, so retry later.
    pub fn request_progress(&self) {
        if let Connection::Watching(stream) = &self.connection {
            stream.request_progress();
        }
    }
}

impl futures_util::Stream for Watch {
    type Item = Result<Update, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_recv(context).map(Some)
    }
}

impl Cursor {
    fn new(client: &Client, keys: Keys, options: WatchOptions) -> Cursor {
        Cursor {
            client: client.clone(),
            keys,
            options,
            reached: 0,
            cluster: 0,
            compacted: 1,
            last: None,
            resync: None,
        }
    }

    fn advance_to_state(&mut self, listed: &Listed) {
        let newest = listed.kvs.iter().max_by_key(|kv| kv.mod_revision);
        self.last = newest.map(|kv| LastEvent {
            key: Bytes::copy_from_slice(&kv.key),
            revision: kv.mod_revision.get(),
            is_put: true,
        });
        self.reached = listed.revision;
        self.cluster = listed.cluster;
        self.compacted = 1;
        self.resync = None;
    }

    fn advance_past_batch(&mut self, batch: &Batch) {
        self.reached = batch.revision;
        if let Some((event, kv)) = batch.events.last().and_then(|e| Some((e, e.kv.as_ref()?))) {
            self.last = Some(LastEvent {
                key: Bytes::copy_from_slice(&kv.key),
                revision: kv.mod_revision,
                is_put: event.r#type() == WireType::Put,
            });
        }
    }

    /// Opens a stream right after a successful read, skipping the history check.
    async fn begin(self) -> Result<Step, Error> {
        if self.resync.is_none()
            && let Ok(stream) = self.open().await
        {
            return Ok(Step::Opened(stream));
        }
        self.reconnect(Duration::ZERO).await
    }

    /// Retries until a stream is open or there is a full state to deliver.
    async fn reconnect(self, mut backoff: Duration) -> Result<Step, Error> {
        loop {
            if !backoff.is_zero() {
                sleep(backoff).await;
            }
            match self.attempt().await {
                Err(error) if error.is_transient() => {
                    tracing::debug!("failed to reconnect watch: {error:#}");
                    backoff = (backoff * 2).clamp(INITIAL_BACKOFF, MAX_BACKOFF);
                }
                done => return done,
            }
        }
    }

    async fn attempt(&self) -> Result<Step, Error> {
        if let Some(reason) = self.resync {
            return self.list(reason).await;
        }
        if !self.has_same_history().await? {
            return self.list(ResyncReason::HistoryReplaced).await;
        }
        let mut cursor = self.clone();
        while cursor.resync.is_none() {
            match cursor.open().await {
                Ok(stream) => return Ok(Step::Opened(stream)),
                Err(WatchError::Compacted(revision)) => cursor.on_compacted(revision),
                Err(WatchError::Failed(error)) => return Err(error),
            }
        }
        self.list(ResyncReason::Compacted).await
    }

    /// Records that a watcher could not start before `revision`. Events are lost only if it needed them.
    fn on_compacted(&mut self, revision: i64) {
        if revision > self.reached + 1 || revision <= self.compacted {
            self.resync = Some(ResyncReason::Compacted);
        }
        self.compacted = revision;
    }

    /// Creates a watcher.
    async fn open(&self) -> Result<Box<dyn Watcher>, WatchError> {
        let (mut key, mut range_end) = self.keys.clone().into_wire();
        self.client.namespace.prefix_range(&mut key, &mut range_end);
        let no_put = self.options.no_put.then_some(FilterType::Noput);
        let no_delete = self.options.no_delete.then_some(FilterType::Nodelete);
        let create = WatchCreateRequest {
            key,
            range_end,
            // Not the next revision, if possible: etcd sends no progress notification to any watcher of a stream while
            // one of them starts in the future.
            start_revision: self.reached + i64::from(self.compacted > self.reached),
            progress_notify: true,
            filters: no_put.into_iter().chain(no_delete).map(i32::from).collect(),
            prev_kv: self.options.prev_kv,
            watch_id: 0,
            fragment: true,
        };
        self.client.backend.watch(create).await
    }

    /// Returns whether the cluster still has the delivered history. A restored cluster can have the same ID, so the
    /// revision and the last event are compared too.
    async fn has_same_history(&self) -> Result<bool, Error> {
        let (header, has_last) = match self.probe(self.last.as_ref()).await {
            Ok(response) => response,
            // The last event has been compacted and cannot be checked.
            Err(error) if error.kind() == ErrorKind::Compacted => self.probe(None).await?,
            // The store has not reached this revision.
            Err(error) if error.kind() == ErrorKind::FutureRevision => return Ok(false),
            Err(error) => return Err(error),
        };
        Ok(has_last && header.cluster_id == self.cluster && header.revision >= self.reached)
    }

    /// Returns the cluster's current header and whether its history contains `last`. The read is linearizable, so a
    /// lagging member catches up first.
    async fn probe(&self, last: Option<&LastEvent>) -> Result<(ResponseHeader, bool), Error> {
        let (key, revision) = match last {
            Some(last) => (last.key.clone(), last.revision),
            None => (self.keys.clone().into_wire().0, 0),
        };
        let request = RangeRequest {
            key,
            revision,
            keys_only: true,
            ..RangeRequest::default()
        };
        let response = self.client.range(request).await?;
        let header = response.header;
        let header = header.ok_or_else(|| error::protocol("missing response header"))?;
        let has_last = last.is_none_or(|last| match response.kvs.first() {
            Some(kv) => last.is_put && kv.mod_revision == last.revision,
            None => !last.is_put,
        });
        Ok((header, has_last))
    }

    /// Lists all keys at one revision, in pages.
    async fn list(&self, reason: ResyncReason) -> Result<Step, Error> {
        let first = ListOptions::new().limit(PAGE_SIZE);
        let first = range_request(self.keys.clone(), first);
        let mut request = first.clone();
        let mut listed = Listed {
            cluster: 0,
            revision: 0,
            kvs: Vec::new(),
            reason,
        };
        loop {
            let response = match self.client.range(request.clone()).await {
                Ok(response) => response,
                // The page timed out or was too large.
                Err(error) if error.outcome() != Outcome::NotApplied && request.limit > 1 => {
                    request.limit = (request.limit / 4).max(1);
                    continue;
                }
                // The revision was compacted during pagination, or the history was replaced.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::Compacted | ErrorKind::FutureRevision
                    ) =>
                {
                    listed.kvs.clear();
                    request = first.clone();
                    continue;
                }
                Err(error) => return Err(error),
            };
            if request.revision == 0 {
                listed.cluster = response
                    .header
                    .as_ref()
                    .map_or(0, |header| header.cluster_id);
                listed.revision = revision(&response.header).get();
                request.revision = listed.revision;
            }
            let more = response.more;
            listed.kvs.extend(KeyValue::from_wire_list(response.kvs));
            match listed.kvs.last() {
                Some(last) if more => request.key = [&last.key[..], b"\0"].concat().into(),
                _ => return Ok(Step::Listed(listed)),
            }
        }
    }
}

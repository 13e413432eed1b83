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
use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::{RangeRequest, ResponseHeader};
use holdfast_proto::etcd::mvccpb;
use holdfast_proto::etcd::mvccpb::event::EventType as WireType;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::client::Client;
use crate::error::{Code, Error};
use crate::keys::Keys;
use crate::kv::{KeyValue, ListOptions, range_request, revision};
use crate::stream::{Batch, Stream, StreamError, StreamOptions};

/// The first reconnect is immediate. If the stream fails again without delivering anything, the backoff starts at this
/// value and doubles.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The timeout for a member to accept a watch.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of keys per page when listing the state. Each page has its own timeout, so the total size is unbounded.
/// If a page is too large or too slow, the next attempt uses a smaller one.
const PAGE_SIZE: i64 = 10_000;

/// Options for a watch. The default reports every change from now on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchOptions {
    /// The first revision to report, or 0 for the next one. If the store has not reached the preceding revision, it has
    /// lost history, and the watch starts with [`ResyncReason::HistoryReplaced`].
    pub start_revision: i64,
    /// Includes the previous version of the key in each event.
    pub prev_kv: bool,
    /// Filters out put events.
    pub no_put: bool,
    /// Filters out delete events.
    pub no_delete: bool,
}

/// An update from a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// All events of one or more revisions, in order.
    Changes(Vec<Event>),
    /// A progress notification: there are no further events up to this revision.
    Progress(i64),
    /// The current state of all watched keys. Replace any local state with it; earlier events are not delivered.
    State {
        /// The revision of the state.
        revision: i64,
        /// The keys, sorted.
        kvs: Vec<KeyValue>,
        /// Why the full state is delivered.
        reason: ResyncReason,
    },
}

/// Why a [`Watch`] delivers the full state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResyncReason {
    /// This is the initial list of [`Client::list_and_watch`].
    Initial,
    /// The watch was interrupted, and the missed events have been compacted.
    Compacted,
    /// The cluster was restored from a snapshot, or is a different cluster. Revisions may be lower than before.
    HistoryReplaced,
}

/// A change to one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// Whether the key was written or deleted.
    pub event_type: EventType,
    /// The new version. For a deletion: only the key, and as `mod_revision` the revision that deleted it.
    pub kv: KeyValue,
    /// The previous version, if [`WatchOptions::prev_kv`] was set and the store still has it.
    pub prev_kv: Option<KeyValue>,
}

/// The type of an [`Event`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EventType {
    /// The key was written.
    #[default]
    Put,
    /// The key was deleted.
    Delete,
}

impl Event {
    fn from_wire(wire: mvccpb::Event) -> Event {
        let event_type = match wire.r#type() {
            WireType::Put => EventType::Put,
            WireType::Delete => EventType::Delete,
        };
        Event {
            event_type,
            kv: wire.kv.map(KeyValue::from_wire).unwrap_or_default(),
            prev_kv: wire.prev_kv.map(KeyValue::from_wire),
        }
    }
}

/// A watch on a range of keys that reconnects automatically.
///
/// - Every event is delivered exactly once and in order, despite connection and member failures. If that is impossible,
///   the watch delivers the current state and the reason instead.
/// - At most a few MiB are buffered ahead of [`next`](Watch::next).
/// - Dropping the watch cancels it.
pub struct Watch {
    cursor: Cursor,
    connection: Connection,
    /// The backoff before the next reconnect. Reset to zero by every batch.
    backoff: Duration,
}

/// The connection state. It is stored here so that a reconnect continues if the future of `next` is dropped.
enum Connection {
    Connecting(Pin<Box<dyn Future<Output = Result<Step, Error>> + Send>>),
    Watching(Box<Stream>),
}

/// The result of a connection attempt.
enum Step {
    Opened(Box<Stream>),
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
    ///     match watch.next().await? {
    ///         Update::Changes(events) => println!("{} changes", events.len()),
    ///         Update::State { kvs, reason, .. } => println!("changes were lost ({reason:?}); now there are {} keys", kvs.len()),
    ///         Update::Progress(_) => {}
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
    /// // Resumes where another process stopped.
    /// let known = 1_234;
    /// let options = WatchOptions { start_revision: known + 1, ..WatchOptions::default() };
    /// let mut watch = client.watch_with("config", options).await?;
    /// println!("{:?}", watch.next().await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. If the start revision is already compacted, [`Watch::next`] delivers the current state.
    pub async fn watch_with(
        &self,
        keys: impl Into<Keys>,
        options: WatchOptions,
    ) -> Result<Watch, Error> {
        let mut cursor = Cursor::new(self, keys.into(), options);
        let (header, _) = cursor.probe(None).await?;
        cursor.cluster = header.cluster_id;
        cursor.reached = match options.start_revision {
            start if start > 0 => start - 1,
            _ => header.revision,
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
    /// if let Update::State { revision, kvs, .. } = watch.next().await? {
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
    /// [`Error::Rejected`] if the user is not permitted to read these keys or the range is invalid. The watch keeps its
    /// position, and calling `next` again retries.
    pub async fn next(&mut self) -> Result<Update, Error> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Update, Error>> {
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
                                revision: listed.revision,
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
                    Ok(batch) => {
                        self.backoff = Duration::ZERO;
                        self.cursor.advance_past_batch(&batch);
                        if batch.events.is_empty() {
                            return Poll::Ready(Ok(Update::Progress(batch.revision)));
                        }
                        let events = batch.events.into_iter().map(Event::from_wire).collect();
                        return Poll::Ready(Ok(Update::Changes(events)));
                    }
                    Err(end) => {
                        tracing::debug!(
                            revision = self.cursor.reached,
                            "reconnecting watch: {end}"
                        );
                        if let StreamError::Compacted(_) = end {
                            self.cursor.resync = Some(ResyncReason::Compacted);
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

    /// Returns the revision up to which everything has been delivered. To resume in another process, save it and set
    /// [`WatchOptions::start_revision`] to the next revision.
    pub fn revision(&self) -> i64 {
        self.cursor.reached
    }

    /// Requests an [`Update::Progress`]. None is delivered while the watch is behind or reconnecting, so retry later.
    pub fn request_progress(&self) {
        if let Connection::Watching(stream) = &self.connection {
            stream.request_progress();
        }
    }

    /// Converts the watch into a `Stream`, which ends after the first error.
    pub fn into_stream(self) -> impl stream::Stream<Item = Result<Update, Error>> + Send {
        stream::try_unfold(self, async |mut watch| {
            let update = watch.next().await?;
            Ok(Some((update, watch)))
        })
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
            last: None,
            resync: None,
        }
    }

    fn advance_to_state(&mut self, listed: &Listed) {
        let newest = listed.kvs.iter().max_by_key(|kv| kv.mod_revision);
        self.last = newest.map(|kv| LastEvent {
            key: Bytes::copy_from_slice(&kv.key),
            revision: kv.mod_revision,
            is_put: true,
        });
        self.reached = listed.revision;
        self.cluster = listed.cluster;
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
            return Ok(Step::Opened(Box::new(stream)));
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
                    tracing::debug!("failed to reconnect watch: {error}");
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
        match self.open().await {
            Ok(stream) => Ok(Step::Opened(Box::new(stream))),
            Err(StreamError::Compacted(_)) => self.list(ResyncReason::Compacted).await,
            Err(StreamError::Rpc(status)) => Err(Error::from_status(&status)),
            Err(StreamError::Canceled(reason)) => Err(self.cancel_error(reason)),
        }
    }

    /// Classifies the server's reason for canceling a watch.
    fn cancel_error(&self, message: String) -> Error {
        if message.is_empty() || self.client.session.is_token_expired(&message) {
            Error::NotApplied { message }
        } else if message.ends_with("permission denied") {
            Error::from_status(&Status::permission_denied(message))
        } else {
            Error::from_status(&Status::invalid_argument(message))
        }
    }

    /// Opens a stream on the next member.
    async fn open(&self) -> Result<Stream, StreamError> {
        let options = StreamOptions {
            start_revision: self.reached + 1,
            prev_kv: self.options.prev_kv,
            no_put: self.options.no_put,
            no_delete: self.options.no_delete,
            progress_notify: true,
            fragment: true,
            require_leader: true,
        };
        let member = self.client.members.next(Instant::now());
        let session = &self.client.session;
        let open_timeout = OPEN_TIMEOUT.min(self.client.request_timeout);
        let opened = Stream::open(
            &member.channel(),
            session,
            &self.keys,
            &options,
            open_timeout,
        )
        .await;
        match &opened {
            Err(StreamError::Rpc(status)) => {
                member.reset_channel_if_dead(status);
                member.record_failure(Instant::now());
            }
            _ => member.record_success(),
        }
        opened
    }

    /// Returns whether the cluster still has the delivered history. A restored cluster can have the same ID, so the
    /// revision and the last event are compared too.
    async fn has_same_history(&self) -> Result<bool, Error> {
        let (header, has_last) = match self.probe(self.last.as_ref()).await {
            Ok(response) => response,
            // The last event has been compacted and cannot be checked.
            Err(Error::Compacted) => self.probe(None).await?,
            // The store has not reached this revision.
            Err(Error::Rejected {
                code: Code::OutOfRange,
                ..
            }) => return Ok(false),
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
        let header = header.ok_or_else(|| Error::protocol("missing response header"))?;
        let has_last = last.is_none_or(|last| match response.kvs.first() {
            Some(kv) => last.is_put && kv.mod_revision == last.revision,
            None => !last.is_put,
        });
        Ok((header, has_last))
    }

    /// Lists all keys at one revision, in pages.
    async fn list(&self, reason: ResyncReason) -> Result<Step, Error> {
        let first = ListOptions {
            limit: PAGE_SIZE,
            ..ListOptions::default()
        };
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
                Err(Error::Unknown { .. } | Error::BadResponse { .. }) if request.limit > 1 => {
                    request.limit = (request.limit / 4).max(1);
                    continue;
                }
                // The revision was compacted during pagination, or the history was replaced.
                Err(
                    Error::Compacted
                    | Error::Rejected {
                        code: Code::OutOfRange,
                        ..
                    },
                ) => {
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
                listed.revision = revision(&response.header);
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

//! A watch that goes on: over lost connections, lost leaders and restarted members, and past a compaction.
//!
//! After each break, the cluster is asked how far it is, before another stream is opened. So a watch notices a cluster that
//! was restored from a snapshot, whose revisions begin again further back: it would wait for ever otherwise.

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

use crate::kv::{range_request, revision};
use crate::stream::{Batch, End, Stream, StreamOptions};
use crate::{Client, Code, Error, KeyValue, Keys, ListOptions};

/// The pause after a second break without any news between; twice as long after each further one. After the first break
/// there is none.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// How long a member may take to accept a watch.
const OPENING: Duration = Duration::from_secs(3);

/// How many keys are read at once when the whole state is read. Each page has a deadline of its own, so any state can be
/// read; if a page is too much, the next attempt asks for less.
const PAGE: i64 = 10_000;

/// What a watch reports. The default is every change from now on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchOptions {
    /// First revision to report; 0 for the next one. If the store is not that far, it has lost something, and the watch
    /// begins with [`Why::Replaced`].
    pub start_revision: i64,
    /// Report the previous version of the key with each change.
    pub prev_kv: bool,
    /// Leave writes out.
    pub no_put: bool,
    /// Leave deletions out.
    pub no_delete: bool,
}

/// What a [`Watch`] tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// All changes of one or more revisions, in their order.
    Changes(Vec<Event>),
    /// A bookmark: nothing else has happened up to this revision.
    Progress(i64),
    /// The keys as they are now. Forget what you knew about them: what happened before is not told.
    State {
        /// The revision at which they are so.
        revision: i64,
        /// The keys, in their order.
        kvs: Vec<KeyValue>,
        /// Why this is told.
        why: Why,
    },
}

/// Why a [`Watch`] tells the whole state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Why {
    /// The watch has just begun, by [`Client::list_and_watch`].
    Beginning,
    /// The watch was interrupted, and a compaction has removed what happened meanwhile.
    Compacted,
    /// This is not the history that was watched before: the cluster was restored from a snapshot, or is another one.
    /// Revisions may be smaller than before.
    Replaced,
}

/// One change of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// Whether the key was written or deleted.
    pub event_type: EventType,
    /// The new version. For a deletion: only the key, and as `mod_revision` the revision that deleted it.
    pub kv: KeyValue,
    /// The previous version, if [`WatchOptions::prev_kv`] asked for it and the store still has it.
    pub prev_kv: Option<KeyValue>,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EventType {
    /// It was written.
    #[default]
    Put,
    /// It was deleted.
    Delete,
}

impl Event {
    fn of(wire: mvccpb::Event) -> Event {
        let event_type = match wire.r#type() {
            WireType::Put => EventType::Put,
            WireType::Delete => EventType::Delete,
        };
        Event {
            event_type,
            kv: wire.kv.map(KeyValue::of).unwrap_or_default(),
            prev_kv: wire.prev_kv.map(KeyValue::of),
        }
    }
}

/// Changes of some keys, for ever.
///
/// - Every change is told once and in order, whatever happens to connections and members. If that is impossible, the watch
///   tells the present state instead, and why.
/// - Nothing is fetched faster than [`next`](Watch::next) is called, apart from a few MiB.
/// - Dropping the watch ends it.
pub struct Watch {
    place: Place,
    work: Work,
    /// The pause before the next attempt; none as long as there is news.
    pause: Duration,
}

/// What the watch is doing. Work that has begun goes on in the next call of `next`, if the future of the last one was
/// dropped.
enum Work {
    Connecting(Pin<Box<dyn Future<Output = Result<Step, Error>> + Send>>),
    Watching(Box<Stream>),
}

/// What an attempt led to.
enum Step {
    Opened(Box<Stream>),
    Listed(Listed),
}

/// A state to be told.
struct Listed {
    cluster: u64,
    revision: i64,
    kvs: Vec<KeyValue>,
    why: Why,
}

/// Up to where everything was told, and how to recognise the history.
#[derive(Clone)]
struct Place {
    client: Client,
    keys: Keys,
    options: WatchOptions,
    /// Everything up to this revision was told, so the store has had it.
    reached: i64,
    cluster: u64,
    /// The last change that was told.
    last: Option<Last>,
    /// Why the whole state must be told before anything else.
    gap: Option<Why>,
}

/// A change that the history must still have after a break.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Last {
    key: Bytes,
    revision: i64,
    is_put: bool,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("keys", &self.place.keys)
            .field("revision", &self.place.reached)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Watches keys from now on: no change is missed that is made after this has returned. See [`Watch`].
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::{Keys, Update};
    ///
    /// let mut watch = client.watch(Keys::prefix("config/")).await?;
    /// loop {
    ///     match watch.next().await? {
    ///         Update::Changes(events) => println!("{} changes", events.len()),
    ///         Update::State { kvs, why, .. } => println!("changes were lost ({why:?}); now there are {} keys", kvs.len()),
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

    /// Watches keys in another way, such as from a revision on.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::WatchOptions;
    ///
    /// // Goes on where another process stopped.
    /// let known = 1_234;
    /// let options = WatchOptions { start_revision: known + 1, ..WatchOptions::default() };
    /// let mut watch = client.watch_with("config", options).await?;
    /// println!("{:?}", watch.next().await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]. If the start revision is compacted already, [`Watch::next`] tells the present state.
    pub async fn watch_with(
        &self,
        keys: impl Into<Keys>,
        options: WatchOptions,
    ) -> Result<Watch, Error> {
        let mut place = Place::new(self, keys.into(), options);
        let (header, _) = place.ask(None).await?;
        place.cluster = header.cluster_id;
        place.reached = match options.start_revision {
            start if start > 0 => start - 1,
            _ => header.revision,
        };
        place.gap = (place.reached > header.revision).then_some(Why::Replaced);
        Ok(Watch::at(place))
    }

    /// Tells the keys as they are, then every change of them. The first [`Update`] is the state.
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
        let mut place = Place::new(self, keys.into(), WatchOptions::default());
        place.gap = Some(Why::Beginning);
        Watch::at(place)
    }
}

impl Watch {
    fn at(place: Place) -> Watch {
        Watch {
            work: Work::Connecting(Box::pin(place.clone().begin())),
            place,
            pause: Duration::ZERO,
        }
    }

    /// Waits for news, however long the cluster is away.
    ///
    /// Dropping the future loses nothing, so `next` can be used in a `select!`.
    ///
    /// # Errors
    /// [`Error::Refused`] if the user may not read these keys, or there can be no such keys. The watch stays where it is,
    /// and calling `next` again tries again.
    pub async fn next(&mut self) -> Result<Update, Error> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Update, Error>> {
        loop {
            match &mut self.work {
                Work::Connecting(work) => match ready!(work.as_mut().poll(context)) {
                    Ok(Step::Opened(stream)) => self.work = Work::Watching(stream),
                    Ok(Step::Listed(listed)) => {
                        self.place.take_state(&listed);
                        let next = self.place.clone().begin();
                        self.work = Work::Connecting(Box::pin(next));
                        return Poll::Ready(Ok(Update::State {
                            revision: listed.revision,
                            kvs: listed.kvs,
                            why: listed.why,
                        }));
                    }
                    Err(error) => {
                        self.go_on();
                        return Poll::Ready(Err(error));
                    }
                },
                Work::Watching(stream) => match ready!(stream.poll_next(context)) {
                    Ok(batch) => {
                        self.pause = Duration::ZERO;
                        self.place.take_batch(&batch);
                        if batch.events.is_empty() {
                            return Poll::Ready(Ok(Update::Progress(batch.revision)));
                        }
                        let events = batch.events.into_iter().map(Event::of).collect();
                        return Poll::Ready(Ok(Update::Changes(events)));
                    }
                    Err(end) => {
                        tracing::debug!(revision = self.place.reached, "a watch goes on: {end}");
                        if let End::Compacted(_) = end {
                            self.place.gap = Some(Why::Compacted);
                        }
                        self.go_on();
                    }
                },
            }
        }
    }

    /// Begins to look for another stream.
    fn go_on(&mut self) {
        let next = self.place.clone().go_on(self.pause);
        self.work = Work::Connecting(Box::pin(next));
        self.pause = (self.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
    }

    /// Everything up to this revision has been told. To go on in another process, keep it and begin with the next one
    /// ([`WatchOptions::start_revision`]).
    pub fn revision(&self) -> i64 {
        self.place.reached
    }

    /// Asks for an [`Update::Progress`] soon. It does not come while the watch is behind or interrupted: ask again later.
    pub fn request_progress(&self) {
        if let Work::Watching(stream) = &self.work {
            stream.request_progress();
        }
    }

    /// The same as a `Stream`, for programs that are made of them. It ends after an error.
    pub fn into_stream(self) -> impl stream::Stream<Item = Result<Update, Error>> + Send {
        stream::try_unfold(self, async |mut watch| {
            let update = watch.next().await?;
            Ok(Some((update, watch)))
        })
    }
}

impl Place {
    fn new(client: &Client, keys: Keys, options: WatchOptions) -> Place {
        Place {
            client: client.clone(),
            keys,
            options,
            reached: 0,
            cluster: 0,
            last: None,
            gap: None,
        }
    }

    fn take_state(&mut self, listed: &Listed) {
        let newest = listed.kvs.iter().max_by_key(|kv| kv.mod_revision);
        self.last = newest.map(|kv| Last {
            key: Bytes::copy_from_slice(&kv.key),
            revision: kv.mod_revision,
            is_put: true,
        });
        self.reached = listed.revision;
        self.cluster = listed.cluster;
        self.gap = None;
    }

    fn take_batch(&mut self, batch: &Batch) {
        self.reached = batch.revision;
        if let Some((event, kv)) = batch.events.last().and_then(|e| Some((e, e.kv.as_ref()?))) {
            self.last = Some(Last {
                key: Bytes::copy_from_slice(&kv.key),
                revision: kv.mod_revision,
                is_put: event.r#type() == WireType::Put,
            });
        }
    }

    /// Opens the first stream after the cluster was asked: its history need not be checked again.
    async fn begin(self) -> Result<Step, Error> {
        if self.gap.is_none()
            && let Ok(stream) = self.open().await
        {
            return Ok(Step::Opened(Box::new(stream)));
        }
        self.go_on(Duration::ZERO).await
    }

    /// Tries until there is a stream again, or a state to be told.
    async fn go_on(self, mut pause: Duration) -> Result<Step, Error> {
        loop {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            match self.attempt().await {
                Err(error) if error.is_passing() => {
                    tracing::debug!("a watch cannot go on yet: {error}");
                    pause = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
                }
                done => return done,
            }
        }
    }

    async fn attempt(&self) -> Result<Step, Error> {
        if let Some(why) = self.gap {
            return self.list(why).await;
        }
        if !self.has_same_history().await? {
            return self.list(Why::Replaced).await;
        }
        match self.open().await {
            Ok(stream) => Ok(Step::Opened(Box::new(stream))),
            Err(End::Compacted(_)) => self.list(Why::Compacted).await,
            Err(End::Broken(status)) => Err(Error::of_call(&status)),
            Err(End::Refused(reason)) => Err(self.refusal(reason)),
        }
    }

    /// What it means that the server does not want the watcher.
    fn refusal(&self, message: String) -> Error {
        if message.is_empty() || self.client.session.is_over(&message) {
            Error::NotDone { message }
        } else if message.ends_with("permission denied") {
            Error::of_call(&Status::permission_denied(message))
        } else {
            Error::of_call(&Status::invalid_argument(message))
        }
    }

    /// Opens a stream on the member whose turn it is.
    async fn open(&self) -> Result<Stream, End> {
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
        let patience = OPENING.min(self.client.request_timeout);
        let opened = Stream::open(&member.channel(), session, &self.keys, &options, patience).await;
        match &opened {
            Err(End::Broken(status)) => {
                member.renew(status);
                member.failed(Instant::now());
            }
            _ => member.answered(),
        }
        opened
    }

    /// Whether the cluster still has what was told. A cluster that was restored from a snapshot can have the same id, so
    /// revisions and the last change are compared, too.
    async fn has_same_history(&self) -> Result<bool, Error> {
        let (header, has_last) = match self.ask(self.last.as_ref()).await {
            Ok(answer) => answer,
            // The last change is too old to be looked up.
            Err(Error::Compacted) => self.ask(None).await?,
            // The store never had this revision.
            Err(Error::Refused {
                code: Code::OutOfRange,
                ..
            }) => return Ok(false),
            Err(error) => return Err(error),
        };
        Ok(has_last && header.cluster_id == self.cluster && header.revision >= self.reached)
    }

    /// Asks the cluster how far it is, and whether it has this change. The read is linearizable, so a member that lags
    /// behind catches up first.
    async fn ask(&self, last: Option<&Last>) -> Result<(ResponseHeader, bool), Error> {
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
        let answer = self.client.range(request).await?;
        let header = answer.header;
        let header = header.ok_or_else(|| Error::protocol("an answer without a header"))?;
        let has_last = last.is_none_or(|last| match answer.kvs.first() {
            Some(kv) => last.is_put && kv.mod_revision == last.revision,
            None => !last.is_put,
        });
        Ok((header, has_last))
    }

    /// Reads all keys at one revision.
    async fn list(&self, why: Why) -> Result<Step, Error> {
        let first = ListOptions {
            limit: PAGE,
            ..ListOptions::default()
        };
        let first = range_request(self.keys.clone(), first);
        let mut request = first.clone();
        let mut listed = Listed {
            cluster: 0,
            revision: 0,
            kvs: Vec::new(),
            why,
        };
        loop {
            let answer = match self.client.range(request.clone()).await {
                Ok(answer) => answer,
                // It took too long, or is too long.
                Err(Error::Unknown { .. } | Error::Done { .. }) if request.limit > 1 => {
                    request.limit = (request.limit / 4).max(1);
                    continue;
                }
                // A compaction has overtaken the pages, or another history has replaced them.
                Err(
                    Error::Compacted
                    | Error::Refused {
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
                listed.cluster = answer.header.as_ref().map_or(0, |header| header.cluster_id);
                listed.revision = revision(&answer.header);
                request.revision = listed.revision;
            }
            let more = answer.more;
            listed.kvs.extend(KeyValue::all_of(answer.kvs));
            match listed.kvs.last() {
                Some(last) if more => request.key = [&last.key[..], b"\0"].concat().into(),
                _ => return Ok(Step::Listed(listed)),
            }
        }
    }
}

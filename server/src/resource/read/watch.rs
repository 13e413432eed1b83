//! Watch: what happens to objects from a revision on, one JSON object a line, or one message of protobuf after another.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Fault, FieldError, Status};
use holdfast_machinery::printers;
use holdfast_machinery::printers::Include;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_net::body::Body;
use holdfast_proto::etcd::mvccpb::Event;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_state::Record;
use holdfast_store::watch::{Create, End, KeyRange, Listener, Told};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};
use http_body_util::StreamBody;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};

use super::Version;
use super::pick::{Wanted, node};
use crate::resource::access::fairness::{Room, STREAMED_BYTES, Unread};
use crate::resource::live::Catalogue;
use crate::resource::objects::glance::Selection;
use crate::resource::objects::{Registry, end_of_prefix, stored};
use crate::resource::read::feed::{Batch, Subscription};
use crate::resource::reply::Wish;
use crate::resource::reply::binary::{self, Encoder};
use crate::resource::request::Request;
use crate::resource::request::negotiate::Form;
use crate::resource::{Api, error, read, strategy};

/// The time between two bookmarks.
const BOOKMARK: Duration = Duration::from_secs(60);

/// How long before its end a watch sends a last bookmark.
const LAST_BOOKMARK: Duration = Duration::from_secs(2);

/// How long a watch lasts if the client does not say: from this time up to twice as long.
const LASTS: Duration = Duration::from_secs(30 * 60);

/// Waiting lines are sent together in frames of this size, the largest that every client takes.
const FRAME_BYTES: usize = 16 * 1024;

/// The most batches that are taken at once. No more are taken once they have this many bytes.
const BATCHES: usize = 64;
const TOGETHER_BYTES: usize = 8 * FRAME_BYTES;

/// Where events come from.
enum Source {
    /// An own watcher, because the watch has a selector that no feed is for, or wants another form.
    Own(Listener),
    /// An own watcher reads older events, until the watch can use the shared feed.
    Joining(Listener, Option<Subscription>),
    /// The shared feed of the kind, or of the pods of a node.
    Shared(Subscription),
}

/// How a watch gets its own watcher.
struct Own {
    range: Option<KeyRange>,
    /// Whether it must know what was there before, to see what enters or leaves its selection.
    with_previous: bool,
}

impl Own {
    fn listener(&self, registry: &Registry, after: i64) -> Listener {
        let create = Create {
            with_previous: self.with_previous,
            ..Create::plain(self.range.clone(), after + 1)
        };
        Listener::new(registry.node.hub(), create)
    }

    /// The shared feed, or an own watcher until the feed has nothing more to come that is older.
    fn source(&self, registry: &Registry, after: i64, feed: Subscription) -> Source {
        if after >= feed.from {
            return Source::Shared(feed);
        }
        let listener = self.listener(registry, after);
        listener.ask_progress();
        Source::Joining(listener, Some(feed))
    }
}

/// The objects with which a watch begins. They are encoded as the client reads.
struct Initial {
    records: std::vec::IntoIter<Record>,
    ends_with_bookmark: bool,
    _room: Option<Room>,
}

/// The state of a watch.
struct Watch {
    initial: Option<Initial>,
    source: Source,
    /// The prefix of all watched keys.
    prefix: String,
    /// Events up to this revision have been taken in.
    cursor: i64,
    /// The revision that is replayed, until its first event has been skipped.
    skip_first_at: Option<i64>,
    /// Lines that are to be sent next.
    waiting: VecDeque<Bytes>,
    is_over: bool,
    until: Instant,
    bookmark: Instant,
    /// Sleeps until `until` or `bookmark`, whichever comes first. It is kept, because events mostly come earlier.
    timer: Pin<Box<Sleep>>,
    registry: Registry,
    own: Own,
    kind: Arc<Kind>,
    selection: Selection,
    wish: Wish,
    /// For clients that want protobuf.
    encoder: Option<Encoder>,
    has_columns: bool,
    takes_bookmarks: bool,
    /// For custom kinds: tells when there are new definitions.
    definitions: Option<watch::Receiver<Arc<Catalogue>>>,
}

impl Api {
    /// Answers a request to watch.
    pub(crate) async fn watch(
        &self,
        request: &Request,
        unread: Unread,
    ) -> Result<Response<Body>, Status> {
        let kind = request.kind.clone();
        let selection = request.selection()?;
        let query = &request.query;
        let sends_initial = check_initial(request)?;
        let version = query.text("resourceVersion");
        let begins = match version {
            "" | "0" => None,
            text => Some(read::revision(text)?),
        };
        let begins_with_all = sends_initial.unwrap_or(begins.is_none());
        let needed = match begins {
            Some(revision) if begins_with_all => Version::At(revision),
            None if version != "0" => Version::Newest,
            _ => Version::Any,
        };
        self.catch_up(&kind, needed).await?;
        let prefix = kind.key(&request.target.namespace, "");
        let view = self.registry.reader().view();
        let start = match begins {
            Some(revision) if !begins_with_all => {
                if revision < view.compact_revision {
                    return Err(error::too_old(revision, view.compact_revision));
                }
                revision
            }
            _ => view.revision,
        };
        let wanted = Wanted {
            kind: &kind,
            namespace: &request.target.namespace,
            selection: &selection,
            from: &prefix,
            revision: view.revision,
            limit: 0,
        };
        let range = match wanted.key() {
            Some(key) => KeyRange::new(key.as_bytes(), &[]),
            None => KeyRange::new(prefix.as_bytes(), &end_of_prefix(&prefix)),
        };
        let own = Own {
            range,
            with_previous: !selection.selector.is_everything(),
        };
        let node = node(&kind, &selection);
        let is_shared = request.wish.form == Form::Whole
            && (selection.selector.is_everything() || node.is_some());
        // Subscribe before the list is read, so that no change is lost in between.
        // A client that resumes at a revision has seen the first event of that revision, but its connection may have broken
        // before the others.
        let is_resumed = begins.is_some() && !begins_with_all;
        let replays =
            is_resumed && strategy::shares_revisions(&kind) && start > view.compact_revision;
        let source = if replays {
            Source::Own(own.listener(&self.registry, start - 1))
        } else if is_shared {
            let subscription = self.feeds.subscribe(&self.registry, &kind, node);
            own.source(&self.registry, start, subscription)
        } else {
            Source::Own(own.listener(&self.registry, start))
        };
        let initial = if begins_with_all {
            self.pick(&view, &wanted).await?.0
        } else {
            Vec::new()
        };
        let initial = Initial {
            _room: unread
                .answer(
                    initial
                        .iter()
                        .map(|record| record.value().len())
                        .sum::<usize>()
                        .min(STREAMED_BYTES),
                )
                .await,
            records: initial.into_iter(),
            ends_with_bookmark: sends_initial == Some(true) && query.is_set("allowWatchBookmarks"),
        };
        let lasts = match query.number("timeoutSeconds") {
            Some(seconds) if seconds > 0 => Duration::from_secs(seconds.unsigned_abs()),
            _ => {
                let part = f64::from(u16::from_be_bytes(crate::resource::random())) / 65_536.0;
                LASTS + LASTS.mul_f64(part)
            }
        };
        let encoder = match request.wish.is_binary {
            true => Some(Encoder::new(&kind, request.wish.form)?),
            false => None,
        };
        let media = match encoder {
            Some(_) => binary::WATCH.clone(),
            None => HeaderValue::from_static("application/json"),
        };
        let mut watch = Watch {
            initial: Some(initial),
            source,
            prefix,
            cursor: start,
            skip_first_at: replays.then_some(start),
            waiting: VecDeque::new(),
            is_over: false,
            until: Instant::now() + lasts,
            bookmark: Instant::now(),
            timer: Box::pin(sleep_until(Instant::now())),
            registry: self.registry.clone(),
            own,
            kind,
            selection,
            wish: request.wish.clone(),
            encoder,
            has_columns: true,
            takes_bookmarks: query.is_set("allowWatchBookmarks"),
            definitions: request.kind.custom.is_some().then(|| {
                let mut changes = self.live.changes();
                // There may have been one since the kind was found.
                changes.mark_changed();
                changes
            }),
        };
        watch.next_bookmark();
        let frames = stream::unfold((watch, unread), |(mut watch, unread)| async move {
            // Without room the watch ends, and the client starts a new one from where it was.
            let lines = unread.events(watch.next().await?)?;
            Some((Ok(http_body::Frame::data(lines)), (watch, unread)))
        });
        let mut response = Response::new(Body::Other(Box::pin(StreamBody::new(frames))));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, media);
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        Ok(response)
    }
}

/// Whether the watch should begin with all existing objects. `None` if the client does not say.
fn check_initial(request: &Request) -> Result<Option<bool>, Status> {
    let query = &request.query;
    let matching = query.text("resourceVersionMatch");
    let says_so = query.has("sendInitialEvents");
    let mut errors = Vec::new();
    let forbidden =
        |detail: &str| FieldError::new("resourceVersionMatch", Fault::Forbidden, detail);
    if says_so && matching != "NotOlderThan" {
        let detail = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan";
        errors.push(forbidden(detail));
    }
    if !says_so && !matching.is_empty() {
        let detail =
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided";
        errors.push(forbidden(detail));
    }
    if !["", "NotOlderThan"].contains(&matching) {
        let detail = "supported values: \"NotOlderThan\"";
        let error = FieldError::new("resourceVersionMatch", Fault::NotSupported, detail);
        errors.push(error.of(matching));
    }
    if !errors.is_empty() {
        return Err(read::options(&errors));
    }
    if !says_so {
        return Ok(None);
    }
    Ok(Some(query.is_set("sendInitialEvents")))
}

impl Watch {
    /// The next bytes to send. `None` when the watch is over.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(lines) = self.next_waiting() {
                return Some(lines);
            }
            if self.is_over {
                return None;
            }
            match self.initial.take() {
                Some(initial) => self.begin(initial).await,
                None => self.listen().await,
            }
        }
    }

    /// Encodes the next of the objects with which the watch begins.
    async fn begin(&mut self, mut initial: Initial) {
        let mut lines = Vec::new();
        while lines.len() < TOGETHER_BYTES {
            let Some(record) = initial.records.next() else {
                if initial.ends_with_bookmark {
                    self.bookmark(self.cursor, true, &mut lines);
                }
                return self.send(lines);
            };
            if let Err(error) =
                self.write("ADDED", record.value(), record.mod_revision(), &mut lines)
            {
                return self.fail(&error);
            }
        }
        self.send(lines);
        self.initial = Some(initial);
        tokio::task::yield_now().await;
    }

    /// Joins waiting lines into one frame: copying a few lines costs less than sending a frame for each.
    fn next_waiting(&mut self) -> Option<Bytes> {
        let first = self.waiting.pop_front()?;
        let fits = |length: usize, next: &Bytes| length + next.len() <= FRAME_BYTES;
        if self
            .waiting
            .front()
            .is_none_or(|next| !fits(first.len(), next))
        {
            return Some(first);
        }
        let (mut pieces, mut length) = (0, first.len());
        while let Some(next) = self.waiting.get(pieces).filter(|next| fits(length, next)) {
            length += next.len();
            pieces += 1;
        }
        let mut frame = BytesMut::with_capacity(length);
        frame.extend_from_slice(&first);
        for piece in self.waiting.drain(..pieces) {
            frame.extend_from_slice(&piece);
        }
        Some(frame.freeze())
    }

    fn send(&mut self, lines: Vec<u8>) {
        if !lines.is_empty() {
            self.waiting.push_back(lines.into());
        }
    }

    fn fail(&mut self, error: &Status) {
        let mut lines = Vec::new();
        self.tell("ERROR", &stored::write(&error.to_value()), &mut lines);
        self.send(lines);
        self.is_over = true;
    }

    /// Sets the time for the next bookmark. One comes shortly before the end, so that a new watch repeats no events.
    fn next_bookmark(&mut self) {
        let now = Instant::now();
        let last = self.until.checked_sub(LAST_BOOKMARK).unwrap_or(self.until);
        let next = now + BOOKMARK;
        self.bookmark = if now < last { next.min(last) } else { next };
        let first = if self.takes_bookmarks {
            self.until.min(self.bookmark)
        } else {
            self.until
        };
        self.timer.as_mut().reset(first);
    }

    /// Waits for something to happen.
    async fn listen(&mut self) {
        let told = tokio::select! {
            biased;
            () = redefined(&mut self.definitions, &self.kind) => {
                // Clients ask again, and get what the new definition says.
                self.is_over = true;
                return;
            }
            () = self.timer.as_mut() => None,
            told = self.source.next() => Some(told),
        };
        match told {
            None if Instant::now() >= self.until => self.is_over = true,
            None => {
                self.next_bookmark();
                match &self.source {
                    Source::Own(listener) | Source::Joining(listener, _) => listener.ask_progress(),
                    Source::Shared(subscription) => {
                        if let Some(revision) = subscription.all_told() {
                            self.cursor = self.cursor.max(revision);
                        }
                        let mut lines = Vec::new();
                        self.bookmark(self.cursor, false, &mut lines);
                        self.send(lines);
                    }
                }
            }
            Some(Heard::Own(Ok(told))) => self.hear(told).await,
            // The client starts a new watch from where it was.
            Some(Heard::Own(Err(_))) => self.is_over = true,
            Some(Heard::Shared(told)) => {
                let mut bytes = self.take(told);
                // Take all batches that wait, and send them together.
                for _ in 1..BATCHES {
                    let Source::Shared(subscription) = &mut self.source else {
                        break;
                    };
                    if self.is_over || bytes >= TOGETHER_BYTES {
                        break;
                    }
                    let Some(told) = subscription.more() else {
                        break;
                    };
                    bytes += self.take(told);
                }
            }
        }
    }

    /// Takes a batch from the feed. Returns how many bytes it adds to what waits.
    fn take(&mut self, told: Result<Arc<Batch>, RecvError>) -> usize {
        match told {
            Ok(batch) => {
                let mut lines = Vec::new();
                let prefix = self.prefix.as_bytes();
                let is_binary = self.wish.is_binary;
                if let Err(error) = batch.select(prefix, self.cursor, is_binary, &mut lines) {
                    self.fail(&error);
                    return 0;
                }
                let bytes = lines.iter().map(Bytes::len).sum();
                self.waiting.extend(lines);
                self.cursor = self.cursor.max(batch.revision());
                return bytes;
            }
            Err(RecvError::Lagged(_)) => self.rejoin(),
            // The feed is over. Here, too, the client starts a new watch.
            Err(RecvError::Closed) => self.is_over = true,
        }
        0
    }

    /// The feed has dropped batches that this client needs: read them with an own watcher.
    fn rejoin(&mut self) {
        let joined = match &self.source {
            Source::Shared(subscription) => subscription.again(),
            Source::Own(_) | Source::Joining(..) => None,
        };
        let Some(joined) = joined else {
            self.is_over = true;
            return;
        };
        self.source = self.own.source(&self.registry, self.cursor, joined);
    }

    async fn hear(&mut self, told: Told) {
        let mut lines = Vec::new();
        match told {
            Told::Events {
                mut events,
                revision,
                ..
            } => {
                let converted = self.registry.convert_events(&self.kind, &mut events);
                let converted = converted.await;
                let told = converted.and_then(|()| self.tell_all(&events, &mut lines));
                if let Err(error) = told {
                    return self.fail(&error);
                }
                self.cursor = self.cursor.max(revision);
            }
            Told::Progress(revision) => {
                self.cursor = self.cursor.max(revision);
                if self.takes_bookmarks && matches!(self.source, Source::Own(_)) {
                    self.bookmark(revision, false, &mut lines);
                }
            }
            Told::Compacted(revision) => return self.fail(&error::too_old(revision - 1, revision)),
            Told::Ended => self.is_over = true,
        }
        self.send(lines);
        if let Source::Joining(listener, subscription) = &mut self.source {
            match subscription.take_if(|subscription| self.cursor >= subscription.from) {
                Some(subscription) => self.source = Source::Shared(subscription),
                None => listener.ask_progress(),
            }
        }
    }

    fn tell_all(&mut self, events: &[Event], lines: &mut Vec<u8>) -> Result<(), Status> {
        for event in events {
            let Some(kv) = &event.kv else { continue };
            let revision = kv.mod_revision;
            if self.skip_first_at.take() == Some(revision) {
                continue;
            }
            let is_delete = event.r#type == EventType::Delete as i32;
            let is_new = kv.create_revision == revision;
            let before = match &event.prev_kv {
                Some(previous) => Some(previous.value.clone()),
                None if is_delete => previous(&self.registry, &kv.key, revision)?,
                None => None,
            };
            if is_delete && before.is_none() {
                // The old value is compacted already: the client must list again.
                return Err(error::too_old(revision, revision));
            }
            let was_taken = match &before {
                Some(before) if !is_new => self.selection.takes(before, &self.kind)?,
                // Without a selector, the old value is not asked for.
                _ => !is_new && self.selection.selector.is_everything(),
            };
            let is_taken = !is_delete && self.selection.takes(&kv.value, &self.kind)?;
            match (was_taken, is_taken) {
                (false, true) => self.write("ADDED", &kv.value, revision, lines)?,
                (true, true) => self.write("MODIFIED", &kv.value, revision, lines)?,
                (true, false) => {
                    let before = before.unwrap_or_default();
                    self.write("DELETED", &before, revision, lines)?;
                }
                (false, false) => {}
            }
        }
        Ok(())
    }

    /// Adds a line about a stored value, in the form that the client wants.
    fn write(
        &mut self,
        what: &str,
        value: &[u8],
        revision: i64,
        lines: &mut Vec<u8>,
    ) -> Result<(), Status> {
        if let Some(encoder) = &mut self.encoder {
            return encoder.event_of_stored(what, (value, revision), &self.kind, lines);
        }
        begin_line(what, lines);
        if self.wish.form == Form::Whole {
            stored::write_json(value, revision, &self.kind, lines)?;
        } else {
            let object = stored::parse(value, revision, &self.kind)?;
            let json = match self.wish.form {
                Form::Table => self.table(&object, &object["metadata"]["resourceVersion"]),
                _ => stored::write(&printers::partial(&object)),
            };
            lines.extend_from_slice(&json);
        }
        end_line(lines);
        Ok(())
    }

    fn table(&mut self, object: &Value, version: &Value) -> Vec<u8> {
        let metadata = json!({ "resourceVersion": version });
        let now = self.registry.now();
        let include: Include = self.wish.include;
        let table =
            printers::table_of_one(&self.kind, object, include, self.has_columns, metadata, now);
        self.has_columns = false;
        stored::write(&table)
    }

    fn bookmark(&mut self, revision: i64, ends_initial: bool, lines: &mut Vec<u8>) {
        let mut metadata = json!({ "resourceVersion": revision.to_string() });
        if ends_initial {
            metadata["annotations"] = json!({ "k8s.io/initial-events-end": "true" });
        }
        let (kind, api_version) = match self.wish.form {
            Form::Metadata => (
                "PartialObjectMetadata".to_owned(),
                "meta.k8s.io/v1".to_owned(),
            ),
            _ => (self.kind.kind.clone(), self.kind.api_version()),
        };
        let object = json!({ "kind": kind, "apiVersion": api_version, "metadata": metadata });
        let json = match self.wish.form {
            Form::Table => {
                let columns = self.has_columns;
                let include = self.wish.include;
                let mut table = printers::table_of_one(
                    &self.kind,
                    &object,
                    include,
                    columns,
                    json!({ "resourceVersion": revision.to_string() }),
                    self.registry.now(),
                );
                self.has_columns = false;
                // A bookmark says everything in the object of its row. The cells do not matter.
                if let Some(row) = table["rows"].item_mut(0) {
                    row["object"] = printers::partial(&object);
                }
                stored::write(&table)
            }
            _ => stored::write(&object),
        };
        self.tell("BOOKMARK", &json, lines);
    }

    /// Adds a line about something that is not stored.
    fn tell(&self, what: &str, json: &[u8], lines: &mut Vec<u8>) {
        if !self.wish.is_binary {
            begin_line(what, lines);
            lines.extend_from_slice(json);
            end_line(lines);
        } else if let Ok(mut encoder) = Encoder::like(json) {
            // It cannot fail: the server has made the object itself.
            let _ = encoder.event(what, json, lines);
        }
    }
}

/// Returns when a custom kind has another definition, and never for other kinds.
async fn redefined(definitions: &mut Option<watch::Receiver<Arc<Catalogue>>>, kind: &Kind) {
    let (Some(definitions), Some(known)) = (definitions, &kind.custom) else {
        return std::future::pending().await;
    };
    let is_other = |catalogue: &Arc<Catalogue>| {
        let found = catalogue.kinds.at(&kind.group, &kind.version, &kind.plural);
        let found = found.and_then(|kind| kind.custom.as_ref());
        found.is_none_or(|found| found.revision > known.revision)
    };
    // If nobody can tell any more, the node stops.
    while definitions.changed().await.is_ok() {
        if is_other(&definitions.borrow_and_update()) {
            return;
        }
    }
}

/// What is heard from a source.
enum Heard {
    Own(Result<Told, End>),
    Shared(Result<Arc<Batch>, RecvError>),
}

impl Source {
    async fn next(&mut self) -> Heard {
        match self {
            Self::Own(listener) | Self::Joining(listener, _) => Heard::Own(listener.next().await),
            Self::Shared(subscription) => Heard::Shared(subscription.next().await),
        }
    }
}

/// The value of a key before a revision. `None` if it is compacted.
pub(crate) fn previous(
    registry: &Registry,
    key: &[u8],
    revision: i64,
) -> Result<Option<Bytes>, Status> {
    let found = registry.reader().previous(key, revision);
    let found = found.map_err(|_| error::broken())?;
    Ok(found.map(|record| Bytes::copy_from_slice(record.value())))
}

pub(crate) fn begin_line(what: &str, lines: &mut Vec<u8>) {
    lines.extend_from_slice(b"{\"type\":\"");
    lines.extend_from_slice(what.as_bytes());
    lines.extend_from_slice(b"\",\"object\":");
}

pub(crate) fn end_line(lines: &mut Vec<u8>) {
    lines.extend_from_slice(b"}\n");
}

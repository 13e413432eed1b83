//! The `watch` verb: streams events as JSON lines or as length-prefixed protobuf messages.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::printers;
use holdfast_machinery::printers::IncludeObject;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::body::Body;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};
use http_body_util::StreamBody;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, Sleep, sleep_until};

use super::get;
use super::get::Freshness;
use crate::discovery::ResourceSet;
use crate::faults::{Fault, FaultInjector};
use crate::flowcontrol::{BudgetPermit, ResponseBudget};
use crate::registry::{Registry, strategy_for};
use crate::request::Request;
use crate::request::negotiation::{MediaTypeOptions, Representation};
use crate::storage::cacher::Subscription;
use crate::storage::cacher::batch::{Batch, begin_line, end_line};
use crate::storage::client::StorageClient;
use crate::storage::codec::Encoded;
use crate::storage::list::{Cursor, ListQuery, YIELD_INTERVAL, selected_node};
use crate::storage::predicate::SelectionPredicate;
use crate::storage::protobuf::ObjectEncoder;
use crate::storage::{Event, KeyRange, WatchClosed, WatchRequest, WatchResponse, Watcher, codec};
use crate::{error, meta, response};

/// The time between two bookmarks.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);

/// How long before its timeout a watch sends a final bookmark.
const FINAL_BOOKMARK_LEAD: Duration = Duration::from_secs(2);

/// Without `timeoutSeconds`, a watch lasts between this time and twice as long.
const MIN_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// A longer `timeoutSeconds` is reduced to this, so that the deadline cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Pending events are coalesced into frames of this size, the largest that every HTTP/2 client accepts.
const FRAME_BYTES: usize = 16 * 1024;

/// The maximum number of batches, and of bytes, that are received in one step.
const MAX_BATCHES: usize = 64;
const MAX_STEP_BYTES: usize = 8 * FRAME_BYTES;

/// The source of a watch's events.
enum Source {
    /// A dedicated watcher, for selectors and representations that the cacher does not support.
    Dedicated(Box<dyn Watcher>),
    /// A dedicated watcher reads older events, until the watch can switch to its subscription.
    CatchingUp(Box<dyn Watcher>, Option<Subscription>),
    /// A subscription to the cacher.
    Shared(Subscription),
}

/// The parameters of a dedicated watcher.
struct DedicatedWatch {
    range: KeyRange,
    /// Whether previous values are needed, to detect objects that enter or leave the selection.
    with_prev_value: bool,
}

impl DedicatedWatch {
    fn watcher(&self, storage: &StorageClient, after: i64) -> Box<dyn Watcher> {
        storage.watch(WatchRequest {
            with_prev_value: self.with_prev_value,
            ..WatchRequest::after(self.range.clone(), after)
        })
    }

    /// Returns the subscription, preceded by a dedicated watcher if the watch starts at an older revision.
    fn source(&self, storage: &StorageClient, after: i64, subscription: Subscription) -> Source {
        if after >= subscription.from {
            return Source::Shared(subscription);
        }
        let watcher = self.watcher(storage, after);
        watcher.request_progress();
        Source::CatchingUp(watcher, Some(subscription))
    }
}

/// The initial events of a watch. They are encoded as the client reads.
struct InitialEvents {
    records: Cursor,
    ends_with_bookmark: bool,
    _permit: Option<BudgetPermit>,
}

/// The state of a watch.
struct Watch {
    _permit: Option<OwnedSemaphorePermit>,
    initial: Option<InitialEvents>,
    source: Source,
    /// The prefix of all watched keys.
    prefix: String,
    /// Events up to this revision have been processed.
    cursor: i64,
    /// The revision that is replayed, until its first event has been skipped.
    skip_first_at: Option<i64>,
    /// Encoded events that have not been sent yet.
    pending: VecDeque<Bytes>,
    is_done: bool,
    deadline: Instant,
    bookmark: Instant,
    /// Fires at the deadline or at the next bookmark, whichever comes first. It is reused, because events usually
    /// arrive earlier.
    timer: Pin<Box<Sleep>>,
    storage: StorageClient,
    dedicated: DedicatedWatch,
    resource: Arc<ApiResource>,
    predicate: SelectionPredicate,
    output: MediaTypeOptions,
    /// Set if the client accepts protobuf.
    encoder: Option<ObjectEncoder>,
    has_columns: bool,
    allows_bookmarks: bool,
    /// For custom resources: receives each new resource set.
    resource_set_updates: Option<watch::Receiver<Arc<ResourceSet>>>,
    faults: Option<Arc<FaultInjector>>,
}

impl Registry {
    /// Handles a watch.
    pub(crate) async fn watch(
        &self,
        request: &Request,
        (budget, permit): (ResponseBudget, Option<OwnedSemaphorePermit>),
        faults: Option<Arc<FaultInjector>>,
    ) -> Result<Response<Body>, Status> {
        let resource = request.resource.clone();
        let predicate = request.predicate()?;
        let query = &request.query;
        let sends_initial = validate_send_initial_events(request)?;
        let version = query.get("resourceVersion");
        let requested_revision = match version {
            "" | "0" => None,
            text => Some(get::parse_resource_version(text)?),
        };
        let lists_first = sends_initial.unwrap_or(requested_revision.is_none());
        let freshness = match requested_revision {
            Some(revision) if lists_first => Freshness::NotOlderThan(revision),
            None if version != "0" => Freshness::MostRecent,
            _ => Freshness::Any,
        };
        self.catch_up(&resource, freshness).await?;
        let prefix = resource.key(&request.target.namespace, "");
        let snapshot = self.storage.snapshot();
        let start = match requested_revision {
            Some(revision) if !lists_first => {
                if revision < snapshot.compact_revision {
                    return Err(error::resource_version_too_old(
                        revision,
                        snapshot.compact_revision,
                    ));
                }
                revision
            }
            _ => snapshot.revision,
        };
        self.authorize_history(request, &snapshot, start).await?;
        let list_query = ListQuery {
            resource: &resource,
            namespace: &request.target.namespace,
            predicate: &predicate,
            from: &prefix,
            revision: snapshot.revision,
            limit: 0,
        };
        let range = match list_query.key() {
            Some(key) => KeyRange::Key(key),
            None => KeyRange::Prefix(prefix.clone()),
        };
        let dedicated = DedicatedWatch {
            range,
            with_prev_value: !predicate.selector.is_everything(),
        };
        let node = selected_node(&resource, &predicate);
        let is_shared = request.output.representation == Representation::Object
            && (predicate.selector.is_everything() || node.is_some());
        // Subscribe before the list is read, so that no change is lost in between.
        // A client that resumes at a revision has received the first event of that revision, but its connection may
        // have broken before the others.
        let is_resumed = requested_revision.is_some() && !lists_first;
        let replays = is_resumed
            && strategy_for(&resource).shares_revisions(&resource)
            && start > snapshot.compact_revision;
        let source = if replays {
            Source::Dedicated(dedicated.watcher(&self.storage, start - 1))
        } else if is_shared {
            let subscription = self
                .storage
                .cacher
                .subscribe(&self.storage, &resource, node);
            dedicated.source(&self.storage, start, subscription)
        } else {
            Source::Dedicated(dedicated.watcher(&self.storage, start))
        };
        let initial = if lists_first {
            self.storage.list(&snapshot, &list_query).await?
        } else {
            Cursor::default()
        };
        drop(snapshot);
        let initial = InitialEvents {
            _permit: budget.reserve(initial.buffered_bytes()).await,
            records: initial,
            ends_with_bookmark: sends_initial == Some(true) && query.is_true("allowWatchBookmarks"),
        };
        let timeout = match query.get_int("timeoutSeconds") {
            Some(seconds) if seconds > 0 => {
                Duration::from_secs(seconds.unsigned_abs()).min(MAX_TIMEOUT)
            }
            _ => {
                let jitter = f64::from(u16::from_be_bytes(meta::random())) / 65_536.0;
                MIN_TIMEOUT + MIN_TIMEOUT.mul_f64(jitter)
            }
        };
        let encoder = match request.output.is_protobuf() {
            true => Some(ObjectEncoder::new(
                &resource,
                request.output.representation == Representation::Metadata,
            )?),
            false => None,
        };
        let media_type = match encoder {
            Some(_) => response::protobuf::WATCH.clone(),
            None => HeaderValue::from_static("application/json"),
        };
        let warning = faults
            .as_ref()
            .map(|faults| faults.describe("this watch may fail or lag"));
        let mut watch = Watch {
            _permit: permit,
            faults,
            initial: Some(initial),
            source,
            prefix,
            cursor: start,
            skip_first_at: replays.then_some(start),
            pending: VecDeque::new(),
            is_done: false,
            deadline: Instant::now() + timeout,
            bookmark: Instant::now(),
            timer: Box::pin(sleep_until(Instant::now())),
            storage: self.storage.clone(),
            dedicated,
            resource,
            predicate,
            output: request.output.clone(),
            encoder,
            has_columns: true,
            allows_bookmarks: query.is_true("allowWatchBookmarks"),
            resource_set_updates: request.resource.custom.is_some().then(|| {
                let mut changes = self.resource_sets.subscribe();
                // The CRD may have changed since the resource was looked up.
                changes.mark_changed();
                changes
            }),
        };
        watch.next_bookmark();
        let pacer = budget.pacer();
        let frames = stream::unfold((watch, budget), |(mut watch, budget)| async move {
            // If the budget is exhausted, the watch ends, and the client resumes from its last revision.
            let lines = watch.next().await?;
            // Only the last of the pending events can be large.
            let behind = watch.pending.back().map_or(0, Bytes::len);
            let lines = budget.try_reserve_events(lines, behind)?;
            Some((Ok(http_body::Frame::data(lines)), (watch, budget)))
        });
        // There is no error event, which would make an informer relist. It resumes, and is then sent to another member.
        let frames = pacer.pace(frames).take_until(self.storage.until_cut_off());
        let mut response = Response::new(Body::Other(Box::pin(StreamBody::new(frames))));
        response::add_warnings(&mut response, warning.as_slice());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, media_type);
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        Ok(response)
    }
}

/// Validates and returns `sendInitialEvents`, or `None` if it is not set.
fn validate_send_initial_events(request: &Request) -> Result<Option<bool>, Status> {
    let query = &request.query;
    let version_match = query.get("resourceVersionMatch");
    let is_specified = query.contains("sendInitialEvents");
    let mut errors = Vec::new();
    let forbidden =
        |detail: &str| FieldError::new("resourceVersionMatch", ErrorType::Forbidden, detail);
    if is_specified && version_match != "NotOlderThan" {
        let detail = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan";
        errors.push(forbidden(detail));
    }
    if !is_specified && !version_match.is_empty() {
        let detail =
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided";
        errors.push(forbidden(detail));
    }
    if !["", "NotOlderThan"].contains(&version_match) {
        let detail = "supported values: \"NotOlderThan\"";
        let error = FieldError::new("resourceVersionMatch", ErrorType::NotSupported, detail);
        errors.push(error.with_value(version_match));
    }
    if !errors.is_empty() {
        return Err(get::invalid_list_options(&errors));
    }
    if !is_specified {
        return Ok(None);
    }
    Ok(Some(query.is_true("sendInitialEvents")))
}

impl Watch {
    /// Returns the next bytes to send, or `None` when the watch has ended.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(lines) = self.next_frame() {
                return Some(lines);
            }
            if self.is_done {
                return None;
            }
            match self.initial.take() {
                Some(initial) => {
                    if let Err(error) = Box::pin(self.send_initial(initial)).await {
                        self.fail(&error);
                    }
                }
                None => {
                    self.poll_source().await;
                    if let Some(faults) = self.faults.clone().filter(|_| !self.pending.is_empty()) {
                        Box::pin(self.inject_faults(&faults)).await;
                    }
                }
            }
        }
    }

    /// Delays the pending events, or ends the watch without them.
    async fn inject_faults(&mut self, faults: &FaultInjector) {
        if faults.decide(Fault::WatchExpiry, &self.resource).is_some() {
            self.pending.clear();
            let mut error = error::resource_version_too_old(self.cursor - 1, self.cursor);
            error.message += &format!("; {}", faults.describe(Fault::WatchExpiry));
            self.fail(&error);
        } else if faults.decide(Fault::WatchCut, &self.resource).is_some() {
            self.pending.clear();
            self.is_done = true;
        } else if let Some(delay) = faults.watch_delay(&self.resource) {
            tokio::time::sleep(delay).await;
        }
    }

    /// Encodes the next chunk of initial events.
    async fn send_initial(&mut self, mut initial: InitialEvents) -> Result<(), Status> {
        let (mut lines, mut bytes) = (Vec::new(), 0);
        while bytes.max(lines.len()) < MAX_STEP_BYTES {
            let Some(record) = initial.records.next().await? else {
                if initial.ends_with_bookmark {
                    self.bookmark(self.cursor, true, &mut lines);
                }
                self.enqueue(lines);
                return Ok(());
            };
            bytes += record.value.size();
            self.write("ADDED", &record.value, record.mod_revision, &mut lines)?;
        }
        self.enqueue(lines);
        self.initial = Some(initial);
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Coalesces pending events into one frame. Copying a few events costs less than sending a frame for each.
    fn next_frame(&mut self) -> Option<Bytes> {
        let first = self.pending.pop_front()?;
        let fits = |length: usize, next: &Bytes| length + next.len() <= FRAME_BYTES;
        if self
            .pending
            .front()
            .is_none_or(|next| !fits(first.len(), next))
        {
            return Some(first);
        }
        let (mut chunks, mut length) = (0, first.len());
        while let Some(next) = self.pending.get(chunks).filter(|next| fits(length, next)) {
            length += next.len();
            chunks += 1;
        }
        let mut frame = BytesMut::with_capacity(length);
        frame.extend_from_slice(&first);
        for chunk in self.pending.drain(..chunks) {
            frame.extend_from_slice(&chunk);
        }
        Some(frame.freeze())
    }

    fn enqueue(&mut self, lines: Vec<u8>) {
        if !lines.is_empty() {
            self.pending.push_back(lines.into());
        }
    }

    fn fail(&mut self, error: &Status) {
        let mut lines = Vec::new();
        self.write_json_event("ERROR", &codec::to_json(&error.to_value()), &mut lines);
        self.enqueue(lines);
        self.is_done = true;
    }

    /// Schedules the next bookmark. One is sent shortly before the deadline, so that the next watch repeats no events.
    fn next_bookmark(&mut self) {
        let now = Instant::now();
        let last = self
            .deadline
            .checked_sub(FINAL_BOOKMARK_LEAD)
            .unwrap_or(self.deadline);
        let next = now + BOOKMARK_INTERVAL;
        self.bookmark = if now < last { next.min(last) } else { next };
        let first = if self.allows_bookmarks {
            self.deadline.min(self.bookmark)
        } else {
            self.deadline
        };
        self.timer.as_mut().reset(first);
    }

    /// Waits for events, for the timer, or for a change of the CRD.
    async fn poll_source(&mut self) {
        let response = tokio::select! {
            biased;
            () = crd_changed(&mut self.resource_set_updates, &self.resource) => {
                // Clients reconnect, and are served according to the new CRD.
                self.is_done = true;
                return;
            }
            () = self.timer.as_mut() => None,
            response = self.source.next() => Some(response),
        };
        match response {
            None if Instant::now() >= self.deadline => self.is_done = true,
            None => {
                self.next_bookmark();
                match &self.source {
                    Source::Dedicated(watcher) | Source::CatchingUp(watcher, _) => {
                        watcher.request_progress()
                    }
                    Source::Shared(subscription) => {
                        if let Some(revision) = subscription.delivered_revision() {
                            self.cursor = self.cursor.max(revision);
                        }
                        let mut lines = Vec::new();
                        self.bookmark(self.cursor, false, &mut lines);
                        self.enqueue(lines);
                    }
                }
            }
            Some(SourceMessage::Dedicated(Ok(response))) => {
                let started = Instant::now();
                self.handle_response(response).await;
                // A watch that has nothing to send would go on to the next events at once.
                if self.pending.is_empty() && started.elapsed() >= YIELD_INTERVAL {
                    tokio::task::yield_now().await;
                }
            }
            // The client resumes from its last revision.
            Some(SourceMessage::Dedicated(Err(_))) => self.is_done = true,
            Some(SourceMessage::Shared(response)) => {
                let mut bytes = self.enqueue_batch(response);
                // Drain the ready batches, and send them together.
                for _ in 1..MAX_BATCHES {
                    let Source::Shared(subscription) = &mut self.source else {
                        break;
                    };
                    if self.is_done || bytes >= MAX_STEP_BYTES {
                        break;
                    }
                    let Some(response) = subscription.try_next() else {
                        break;
                    };
                    bytes += self.enqueue_batch(response);
                }
            }
        }
    }

    /// Enqueues a batch from the cacher. Returns the number of bytes that it added.
    fn enqueue_batch(&mut self, response: Result<Arc<Batch>, RecvError>) -> usize {
        match response {
            Ok(batch) => {
                let mut lines = Vec::new();
                let prefix = self.prefix.as_bytes();
                let is_protobuf = self.output.is_protobuf();
                if let Err(error) = batch.select(prefix, self.cursor, is_protobuf, &mut lines) {
                    self.fail(&error);
                    return 0;
                }
                let bytes = lines.iter().map(Bytes::len).sum();
                self.pending.extend(lines);
                self.cursor = self.cursor.max(batch.revision());
                return bytes;
            }
            Err(RecvError::Lagged(_)) => self.rejoin(),
            // The dispatcher has stopped. The client resumes from its last revision.
            Err(RecvError::Closed) => self.is_done = true,
        }
        0
    }

    /// Switches to a dedicated watcher, to read the batches that the subscription has dropped.
    fn rejoin(&mut self) {
        let subscription = match &self.source {
            Source::Shared(subscription) => subscription.resubscribe(),
            Source::Dedicated(_) | Source::CatchingUp(..) => None,
        };
        let Some(subscription) = subscription else {
            self.is_done = true;
            return;
        };
        self.source = self
            .dedicated
            .source(&self.storage, self.cursor, subscription);
    }

    async fn handle_response(&mut self, response: WatchResponse) {
        let mut lines = Vec::new();
        match response {
            WatchResponse::Events {
                mut events,
                revision,
                ..
            } => {
                let converted = self.storage.convert_events(&self.resource, &mut events);
                let converted = converted.await;
                let response = converted.and_then(|()| self.write_events(&events, &mut lines));
                if let Err(error) = response {
                    return self.fail(&error);
                }
                self.cursor = self.cursor.max(revision);
            }
            WatchResponse::Progress(revision) => {
                self.cursor = self.cursor.max(revision);
                if self.allows_bookmarks && matches!(self.source, Source::Dedicated(_)) {
                    self.bookmark(revision, false, &mut lines);
                }
            }
            WatchResponse::Compacted(revision) => {
                return self.fail(&error::resource_version_too_old(revision - 1, revision));
            }
            WatchResponse::Canceled => self.is_done = true,
        }
        self.enqueue(lines);
        if let Source::CatchingUp(watcher, subscription) = &mut self.source {
            match subscription.take_if(|subscription| self.cursor >= subscription.from) {
                Some(subscription) => self.source = Source::Shared(subscription),
                None => watcher.request_progress(),
            }
        }
    }

    fn write_events(&mut self, events: &[Event], lines: &mut Vec<u8>) -> Result<(), Status> {
        for event in events {
            let kv = &event.kv;
            let revision = kv.mod_revision;
            if self.skip_first_at.take() == Some(revision) {
                continue;
            }
            let is_delete = event.is_delete;
            let is_new = kv.create_revision == revision;
            let before = match &event.prev_value {
                Some(previous) => Some(previous.clone()),
                None if is_delete => self.storage.previous_value(&kv.key, revision)?,
                None => None,
            };
            if is_delete && before.is_none() {
                // The previous value is already compacted, so the client must relist.
                return Err(error::resource_version_too_old(revision, revision));
            }
            let matched_before = match &before {
                Some(before) if !is_new => self.predicate.matches(before, &self.resource)?,
                // Without a selector, the previous value is not requested.
                _ => !is_new && self.predicate.selector.is_everything(),
            };
            let matches_now = !is_delete && self.predicate.matches(&kv.value, &self.resource)?;
            match (matched_before, matches_now) {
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

    /// Appends an event for a stored value, in the representation that the client accepts.
    fn write(
        &mut self,
        event_type: &str,
        value: &Encoded,
        revision: i64,
        lines: &mut Vec<u8>,
    ) -> Result<(), Status> {
        if let Some(encoder) = &mut self.encoder {
            return encoder.stored_event(event_type, (value, revision), &self.resource, lines);
        }
        begin_line(event_type, lines);
        if self.output.representation == Representation::Object {
            codec::write_json(value, revision, &self.resource, lines)?;
        } else {
            let object = codec::decode(value, revision, &self.resource)?;
            let json = match self.output.representation {
                Representation::Table => {
                    self.table(&object, &object["metadata"]["resourceVersion"])
                }
                _ => codec::to_json(&printers::partial_object_metadata(&object)),
            };
            lines.extend_from_slice(&json);
        }
        end_line(lines);
        Ok(())
    }

    fn table(&mut self, object: &Value, version: &Value) -> Vec<u8> {
        let metadata = json!({ "resourceVersion": version });
        let now = self.storage.now();
        let include: IncludeObject = self.output.include;
        let table = printers::object_table(
            &self.resource,
            object,
            include,
            self.has_columns,
            metadata,
            now,
        );
        self.has_columns = false;
        codec::to_json(&table)
    }

    fn bookmark(&mut self, revision: i64, ends_initial: bool, lines: &mut Vec<u8>) {
        let mut metadata = json!({ "resourceVersion": revision.to_string() });
        if ends_initial {
            metadata["annotations"] = json!({ "k8s.io/initial-events-end": "true" });
        }
        let (kind, api_version) = match self.output.representation {
            Representation::Metadata => (
                "PartialObjectMetadata".to_owned(),
                "meta.k8s.io/v1".to_owned(),
            ),
            _ => (self.resource.kind.clone(), self.resource.api_version()),
        };
        let object = json!({ "kind": kind, "apiVersion": api_version, "metadata": metadata });
        let json = match self.output.representation {
            Representation::Table => {
                let columns = self.has_columns;
                let include = self.output.include;
                let mut table = printers::object_table(
                    &self.resource,
                    &object,
                    include,
                    columns,
                    json!({ "resourceVersion": revision.to_string() }),
                    self.storage.now(),
                );
                self.has_columns = false;
                // Clients read only the row's object of a bookmark. The cells do not matter.
                if let Some(row) = table["rows"].item_mut(0) {
                    row["object"] = printers::partial_object_metadata(&object);
                }
                codec::to_json(&table)
            }
            _ => codec::to_json(&object),
        };
        self.write_json_event("BOOKMARK", &json, lines);
    }

    /// Appends an event for an object that is not stored.
    fn write_json_event(&self, event_type: &str, json: &[u8], lines: &mut Vec<u8>) {
        if !self.output.is_protobuf() {
            begin_line(event_type, lines);
            lines.extend_from_slice(json);
            end_line(lines);
        } else if let Ok(mut encoder) = ObjectEncoder::for_json(json) {
            // This cannot fail, because the server built the object itself.
            let _ = encoder.event(event_type, json, lines);
        }
    }
}

/// Completes when the CRD of a custom resource changes. Never completes for built-in resources.
async fn crd_changed(
    resource_set_updates: &mut Option<watch::Receiver<Arc<ResourceSet>>>,
    resource: &ApiResource,
) {
    let (Some(resource_set_updates), Some(crd)) = (resource_set_updates, &resource.custom) else {
        return std::future::pending().await;
    };
    let is_changed = |resource_set: &Arc<ResourceSet>| {
        let found =
            resource_set
                .scheme
                .find_resource(&resource.group, &resource.version, &resource.plural);
        let found = found.and_then(|resource| resource.custom.as_ref());
        found.is_none_or(|found| found.revision > crd.revision)
    };
    // The channel closes only on shutdown.
    while resource_set_updates.changed().await.is_ok() {
        if is_changed(&resource_set_updates.borrow_and_update()) {
            return;
        }
    }
}

/// A message from a [`Source`].
enum SourceMessage {
    Dedicated(Result<WatchResponse, WatchClosed>),
    Shared(Result<Arc<Batch>, RecvError>),
}

impl Source {
    async fn next(&mut self) -> SourceMessage {
        match self {
            Self::Dedicated(watcher) | Self::CatchingUp(watcher, _) => {
                SourceMessage::Dedicated(watcher.next().await)
            }
            Self::Shared(subscription) => SourceMessage::Shared(subscription.next().await),
        }
    }
}

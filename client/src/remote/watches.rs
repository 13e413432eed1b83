//! Carries all watchers of a client on one gRPC stream.
//!
//! One task reads the stream and never waits for a consumer. A watcher whose queue is full is cancelled on the server.
//! It ends once its queue is drained, and [`Watch`](crate::Watch) then resumes it from its revision.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::stream;
use holdfast_api::{Batch, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::balancer::Subchannel;
use super::session::{Session, Token};
use super::{MAX_MESSAGE_BYTES, Remote, from_status};
use crate::error::{self, Error, ErrorKind};
use crate::task::Task;

/// The timeout for a member to accept a watcher.
const CREATE_TIMEOUT: Duration = Duration::from_secs(3);

/// A watcher with this much in its queue is cancelled when more arrives.
const MAX_QUEUED_BYTES: usize = 4 << 20;

/// What a batch counts beyond its keys and values. It keeps a part of the stream's read buffer alive.
const BATCH_OVERHEAD_BYTES: usize = 1 << 10;

/// What an event counts beyond its keys and values.
const EVENT_OVERHEAD_BYTES: usize = size_of::<Event>();

/// The most progress requests that are sent at once.
const MAX_PROGRESS_REQUESTS: u64 = 16;

/// The watch ID of a progress notification for all watchers of the stream.
const ALL_WATCHERS: i64 = -1;

/// The stream on which new watchers are created. It ends with its last watcher.
#[derive(Default)]
pub(super) struct Watches(Mutex<Weak<Stream>>);

struct Stream {
    routes: Arc<Mutex<Routes>>,
    member: Arc<Subchannel>,
    /// The token with which it was opened. The server checks it for each new watcher.
    token: Option<Token>,
    _reader: Task,
}

/// A watcher on a shared stream.
pub(super) struct RemoteWatcher {
    stream: Arc<Stream>,
    key: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Remote {
    /// Creates a watcher, and tries once more with a new token if the stream's has expired.
    pub(super) async fn create_watcher(
        &self,
        request: WatchCreateRequest,
    ) -> Result<RemoteWatcher, WatchError> {
        let stream = self.watch_stream();
        match self.create_on(stream.clone(), request.clone()).await {
            Err(WatchError::Failed(error)) if self.session.is_token_expired(&error.to_string()) => {
                lock(&stream.routes).is_retired = true;
                let renewed = self
                    .session
                    .renew(stream.member.channel(), stream.token.as_ref());
                let renewed = timeout(self.request_timeout, renewed)
                    .await
                    .map_err(|_| WatchError::Failed(error::timeout()))?;
                renewed.map_err(|status| WatchError::Failed(from_status(&status)))?;
                self.create_on(self.watch_stream(), request).await
            }
            created => created,
        }
    }

    async fn create_on(
        &self,
        stream: Arc<Stream>,
        request: WatchCreateRequest,
    ) -> Result<RemoteWatcher, WatchError> {
        let key = lock(&stream.routes).create(request);
        let watcher = RemoteWatcher { stream, key };
        let Stream { routes, member, .. } = &*watcher.stream;
        let created = poll_fn(|context| lock(routes).poll_created(key, context));
        let created = timeout(CREATE_TIMEOUT.min(self.request_timeout), created).await;
        match created.unwrap_or_else(|_| Err(WatchError::Failed(error::timeout()))) {
            Err(WatchError::Failed(error)) if error.is_transient() => {
                // Another member may be faster, or have room. The watchers that this one has accepted stay.
                lock(routes).is_retired = true;
                member.record_failure(Instant::now());
                Err(WatchError::Failed(error))
            }
            created => {
                member.record_success();
                created.map(|()| watcher)
            }
        }
    }

    /// Returns the current stream, or opens one on the next member.
    fn watch_stream(&self) -> Arc<Stream> {
        let mut current = lock(&self.watches.0);
        let is_usable = |stream: &Arc<Stream>| {
            stream.token == self.session.token() && lock(&stream.routes).accepts_watchers()
        };
        if let Some(stream) = current.upgrade().filter(is_usable) {
            return stream;
        }
        let member = self.members.next(Instant::now()).clone();
        let (requests, queue) = mpsc::unbounded_channel();
        let routes = Arc::new(Mutex::new(Routes::new(requests)));
        let reader = Reader {
            routes: routes.clone(),
            member: member.clone(),
        };
        let stream = Arc::new(Stream {
            routes,
            member,
            token: self.session.token(),
            _reader: Task::spawn(reader.run(self.session.clone(), queue)),
        });
        *current = Arc::downgrade(&stream);
        stream
    }
}

impl Watcher for RemoteWatcher {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch, WatchError>> {
        lock(&self.stream.routes).poll_next(self.key, context)
    }

    fn request_progress(&self) {
        lock(&self.stream.routes).request_progress(self.key);
    }
}

impl Drop for RemoteWatcher {
    fn drop(&mut self) {
        lock(&self.stream.routes).remove(self.key);
    }
}

/// Reads a stream. Dropping it ends the watchers, as when its runtime shuts down.
struct Reader {
    routes: Arc<Mutex<Routes>>,
    member: Arc<Subchannel>,
}

impl Reader {
    async fn run(self, session: Arc<Session>, mut requests: mpsc::UnboundedReceiver<WatchRequest>) {
        let mut call = session.request(stream::poll_fn(move |context| requests.poll_recv(context)));
        // The stream fails if its member loses the leader.
        call.metadata_mut()
            .insert("hasleader", MetadataValue::from_static("true"));
        let mut service =
            WatchClient::new(self.member.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let read = async {
            let mut responses = service.watch(call).await?.into_inner();
            while let Some(response) = responses.message().await? {
                lock(&self.routes).receive(response);
                // Let the consumers run, which may share this thread.
                tokio::task::consume_budget().await;
            }
            Ok(())
        };
        if let Err(status) = read.await {
            self.member.reset_channel_if_dead(&status);
            lock(&self.routes).fail(&from_status(&status));
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.routes).fail(&Error::new(
            ErrorKind::Unavailable,
            "the watch stream has ended",
        ));
    }
}

/// The watchers of a stream.
struct Routes {
    requests: mpsc::UnboundedSender<WatchRequest>,
    routes: HashMap<u64, Route>,
    last_key: u64,
    /// The watchers that await their confirmation. The server confirms them in order.
    creating: VecDeque<u64>,
    /// The active watchers, by the ID that the server gave them.
    keys: HashMap<i64, u64>,
    /// The number of progress requests so far.
    progress_requests: u64,
    /// The latest progress notification responds to at least this request. The server ignores some.
    progress_responses: u64,
    /// Whether new watchers go to a new stream.
    is_retired: bool,
    failure: Option<Error>,
}

#[derive(Default)]
struct Route {
    /// The watch ID and the store's revision, once the server has created the watcher.
    created: Option<(i64, i64)>,
    /// The number of progress requests before it. A response to one of those says nothing about this watcher.
    earlier_progress_requests: u64,
    /// The events of a revision that is still incomplete.
    fragments: Vec<Event>,
    queue: VecDeque<(Batch, usize)>,
    queued_bytes: usize,
    end: Option<WatchError>,
    waker: Option<Waker>,
}

impl Routes {
    fn new(requests: mpsc::UnboundedSender<WatchRequest>) -> Routes {
        Routes {
            requests,
            routes: HashMap::new(),
            last_key: 0,
            creating: VecDeque::new(),
            keys: HashMap::new(),
            progress_requests: 0,
            progress_responses: 0,
            is_retired: false,
            failure: None,
        }
    }

    fn send(&self, request: RequestUnion) {
        // The reader reports a closed stream.
        let _ = self.requests.send(WatchRequest {
            request_union: Some(request),
        });
    }

    /// A new watcher would have to wait for as many progress notifications as the server has ignored requests.
    fn accepts_watchers(&self) -> bool {
        !self.is_retired
            && self.progress_requests <= self.progress_responses + MAX_PROGRESS_REQUESTS
    }

    fn create(&mut self, request: WatchCreateRequest) -> u64 {
        self.last_key += 1;
        let route = Route {
            earlier_progress_requests: self.progress_requests,
            end: self.failure.clone().map(WatchError::Failed),
            ..Route::default()
        };
        self.routes.insert(self.last_key, route);
        self.creating.push_back(self.last_key);
        self.send(RequestUnion::CreateRequest(request));
        self.last_key
    }

    fn route(&mut self, key: u64) -> &mut Route {
        self.routes
            .get_mut(&key)
            .expect("a route lives as long as its watcher")
    }

    fn poll_created(&mut self, key: u64, context: &Context<'_>) -> Poll<Result<(), WatchError>> {
        let route = self.route(key);
        match route.created {
            Some(_) => Poll::Ready(Ok(())),
            None => route.poll_end(context).map(Err),
        }
    }

    fn poll_next(&mut self, key: u64, context: &Context<'_>) -> Poll<Result<Batch, WatchError>> {
        let route = self.route(key);
        let Some((batch, bytes)) = route.queue.pop_front() else {
            return route.poll_end(context).map(Err);
        };
        route.queued_bytes -= bytes;
        Poll::Ready(Ok(batch))
    }

    /// Requests enough notifications that one of them is certain to include this watcher.
    fn request_progress(&mut self, key: u64) {
        let in_doubt = self
            .route(key)
            .earlier_progress_requests
            .saturating_sub(self.progress_responses);
        for _ in 0..MAX_PROGRESS_REQUESTS.min(in_doubt + 1) {
            self.progress_requests += 1;
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    fn remove(&mut self, key: u64) {
        if let Some((id, _)) = self.routes.remove(&key).and_then(|route| route.created)
            && self.keys.remove(&id).is_some()
        {
            self.cancel(id);
        }
    }

    fn cancel(&self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    fn fail(&mut self, error: &Error) {
        self.is_retired = true;
        self.failure.get_or_insert_with(|| error.clone());
        for route in self.routes.values_mut() {
            route.end(WatchError::Failed(error.clone()));
        }
    }

    fn receive(&mut self, response: WatchResponse) {
        let (id, revision) = (
            response.watch_id,
            response.header.map_or(0, |header| header.revision),
        );
        if response.created {
            let key = self.creating.pop_front().unwrap_or(0);
            match self.routes.get_mut(&key) {
                Some(route) if response.canceled => route.end(cancel_error(response)),
                Some(route) => {
                    route.created = Some((id, revision));
                    route.wake();
                    self.keys.insert(id, key);
                }
                None if response.canceled => {}
                None => self.cancel(id),
            }
        } else if id == ALL_WATCHERS && !response.canceled {
            self.receive_progress(revision);
        } else if let Some(route) = self.keys.get(&id).and_then(|key| self.routes.get_mut(key)) {
            if response.canceled {
                route.end(cancel_error(response));
                self.keys.remove(&id);
                // etcd keeps a compacted watcher until then, and meanwhile sends no progress notification to any other.
                self.cancel(id);
            } else if route.is_full() {
                route.end(WatchError::Failed(Error::new(
                    ErrorKind::Unavailable,
                    "the consumer fell behind",
                )));
                self.keys.remove(&id);
                self.cancel(id);
            } else {
                route.receive(response, revision);
            }
        }
    }

    /// etcd may send the confirmation of a watcher ahead of a notification that it made before that watcher existed.
    /// Taking it would skip the watcher's events, so it goes only to the watchers that are older than its request.
    fn receive_progress(&mut self, revision: i64) {
        let is_made_after = |route: &&Route| {
            route
                .created
                .is_some_and(|(_, created_at)| revision > created_at)
        };
        let proven = self
            .routes
            .values()
            .filter(is_made_after)
            .map(|route| route.earlier_progress_requests);
        self.progress_responses = proven.fold(self.progress_responses, u64::max) + 1;
        for route in self.routes.values_mut() {
            if route.created.is_some() && route.earlier_progress_requests < self.progress_responses
            {
                route.progress(revision);
            }
        }
    }
}

impl Route {
    /// The first batch does not count: it may repeat a delivered revision, and the watch must get past that.
    fn is_full(&self) -> bool {
        let first = self.queue.front().map_or(0, |(_, bytes)| *bytes);
        self.queued_bytes - first >= MAX_QUEUED_BYTES
    }

    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    fn end(&mut self, error: WatchError) {
        self.fragments = Vec::new();
        self.end.get_or_insert(error);
        self.wake();
    }

    fn poll_end(&mut self, context: &Context<'_>) -> Poll<WatchError> {
        self.waker = Some(context.waker().clone());
        self.end.clone().map_or(Poll::Pending, Poll::Ready)
    }

    fn progress(&mut self, revision: i64) {
        if self.end.is_some() || !self.fragments.is_empty() {
            return;
        }
        match self.queue.back_mut() {
            Some((last, _)) if last.events.is_empty() => {
                last.revision = last.revision.max(revision)
            }
            _ => self.queue.push_back((
                Batch {
                    revision,
                    events: Vec::new(),
                },
                0,
            )),
        }
        self.wake();
    }

    /// Queues the revisions that a response completes.
    fn receive(&mut self, mut response: WatchResponse, revision: i64) {
        if self.fragments.is_empty() && response.events.is_empty() {
            return self.progress(revision);
        }
        self.fragments.append(&mut response.events);
        let newest = self.fragments.last().map_or(0, event_revision);
        let complete = self
            .fragments
            .partition_point(|event| !response.fragment || event_revision(event) != newest);
        let rest = self.fragments.split_off(complete);
        let events = std::mem::replace(&mut self.fragments, rest);
        // While a watcher catches up, the header's revision is ahead of the events, so only the events count here.
        let Some(revision) = events.last().map(event_revision) else {
            return;
        };
        let kvs = events
            .iter()
            .flat_map(|event| event.kv.iter().chain(&event.prev_kv));
        let bytes = kvs.map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
            + events.len() * EVENT_OVERHEAD_BYTES
            + BATCH_OVERHEAD_BYTES;
        self.queued_bytes += bytes;
        self.queue.push_back((Batch { revision, events }, bytes));
        self.wake();
    }
}

/// Classifies the server's reason for cancelling a watcher.
fn cancel_error(response: WatchResponse) -> WatchError {
    if response.compact_revision > 0 {
        return WatchError::Compacted(response.compact_revision);
    }
    let reason = response.cancel_reason;
    WatchError::Failed(from_status(&if reason.ends_with("permission denied") {
        Status::permission_denied(reason)
    } else if reason.is_empty() {
        Status::unavailable("the server cancelled the watch")
    } else {
        Status::invalid_argument(reason)
    }))
}

fn event_revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

//! One watch stream: sends requests and records the responses.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    WatchCancelRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tonic::transport::Endpoint;
use tonic::{Response, Status, Streaming};

use crate::connection::change;
use crate::history::{ResponseKind, WatchSpec, Watcher};
use crate::model::Change;
use crate::world::World;

/// Capacity of the request queue. If the server stops reading, further requests fail.
const MAX_QUEUED_REQUESTS: usize = 64;
/// The keepalive interval and timeout, which detect a dead peer.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Generous, because the server determines the size of a response.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Where to resume a watcher.
#[derive(Clone, Debug)]
pub(super) struct ResumePoint {
    /// The parameters of the new watcher.
    pub(super) spec: WatchSpec,
    /// The index of the old watcher.
    pub(super) number: usize,
}

/// A watcher that has been requested and not canceled.
#[derive(Clone, Debug)]
struct ActiveWatcher {
    number: usize,
    spec: WatchSpec,
    /// All events up to this revision were received. `None` until the server confirms the creation.
    synced_revision: Option<i64>,
    in_fragments: bool,
}

impl ActiveWatcher {
    fn resume_point(self) -> ResumePoint {
        let start = self
            .synced_revision
            .map_or(self.spec.start, |synced_revision| synced_revision + 1);
        ResumePoint {
            spec: WatchSpec {
                // A watcher on a future revision keeps its start revision.
                start: start.max(self.spec.start),
                ..self.spec
            },
            number: self.number,
        }
    }
}

/// A call that is waiting for its response headers.
type Call =
    Pin<Box<dyn Future<Output = Result<Response<Streaming<WatchResponse>>, Status>> + Send>>;

/// Some servers send no headers until the first watcher exists, so `next` also waits for the call.
enum Responses {
    Pending(Call),
    Streaming(Box<Streaming<WatchResponse>>),
}

pub(super) struct Stream {
    world: Arc<World>,
    number: usize,
    node: usize,
    requests: mpsc::Sender<WatchRequest>,
    responses: Responses,
    /// Watchers whose creation is not confirmed yet.
    pending: VecDeque<ActiveWatcher>,
    /// Confirmed watchers, by watch ID.
    active: BTreeMap<i64, ActiveWatcher>,
    /// Watchers that a compaction canceled, to be resumed.
    compacted: Vec<ResumePoint>,
}

impl Stream {
    /// Opens a stream on a new connection, with a flow-control window of `window` bytes.
    pub(super) async fn open(
        world: &Arc<World>,
        node: usize,
        window: u32,
    ) -> anyhow::Result<Stream> {
        let endpoint = Endpoint::from_shared(world.endpoints[node].clone())?
            .connect_timeout(world.timeout)
            .tcp_nodelay(true)
            .initial_stream_window_size(window)
            .initial_connection_window_size(window)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_INTERVAL);
        let channel = endpoint.connect().await?;
        let mut client = WatchClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let (requests, queue) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let queue = futures_util::stream::unfold(queue, async |mut queue| {
            queue.recv().await.map(|request| (request, queue))
        });
        Ok(Stream {
            world: Arc::clone(world),
            number: world.history.lock().watch.open(),
            node,
            requests,
            responses: Responses::Pending(Box::pin(async move { client.watch(queue).await })),
            pending: VecDeque::new(),
            active: BTreeMap::new(),
            compacted: Vec::new(),
        })
    }

    pub(super) fn watchers(&self) -> usize {
        self.pending.len() + self.active.len()
    }

    /// Requests a new watcher.
    pub(super) fn watch(
        &mut self,
        spec: WatchSpec,
        resumes: Option<usize>,
        persistent: bool,
    ) -> anyhow::Result<()> {
        let create = RequestUnion::CreateRequest(spec.request());
        self.requests.try_send(request(create))?;
        let number = self.world.history.lock().watch.watch(Watcher {
            stream: self.number,
            node: self.node,
            spec: spec.clone(),
            resumes,
            persistent,
            cancelled: None,
        });
        self.pending.push_back(ActiveWatcher {
            number,
            spec,
            synced_revision: None,
            in_fragments: false,
        });
        Ok(())
    }

    /// Requests the cancellation of the stream's `nth` watcher.
    pub(super) fn cancel(&mut self, nth: usize) -> anyhow::Result<()> {
        let Some((&watch_id, active)) = self.active.iter().nth(nth) else {
            return Ok(());
        };
        let now = self.world.now();
        self.world.history.lock().watch.watchers[active.number].cancelled = Some(now);
        let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
        Ok(self.requests.try_send(request(cancel))?)
    }

    /// Requests a progress notification.
    pub(super) fn request_progress(&self) -> anyhow::Result<()> {
        let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
        Ok(self.requests.try_send(request(progress))?)
    }

    /// Waits for the next response and records it. This method is cancel safe.
    pub(super) async fn next(&mut self) -> anyhow::Result<()> {
        if let Responses::Pending(call) = &mut self.responses {
            let responses = call.await?.into_inner();
            self.responses = Responses::Streaming(Box::new(responses));
        }
        let Responses::Streaming(responses) = &mut self.responses else {
            bail!("the completed call has no stream");
        };
        let response = responses.message().await?.context("the stream ended")?;
        self.handle(response)
    }

    fn handle(&mut self, response: WatchResponse) -> anyhow::Result<()> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        let kind = match &response {
            WatchResponse {
                created: true,
                canceled: true,
                ..
            } => ResponseKind::Rejected,
            WatchResponse { created: true, .. } => ResponseKind::Created,
            WatchResponse { canceled: true, .. } => {
                ResponseKind::Cancelled(response.compact_revision)
            }
            WatchResponse { fragment: true, .. } => ResponseKind::Fragment,
            WatchResponse { events, .. } if events.is_empty() => ResponseKind::Empty,
            _ => ResponseKind::Events,
        };
        if let ResponseKind::Created | ResponseKind::Rejected = kind {
            let active = self
                .pending
                .pop_front()
                .context("the response belongs to no request")?;
            self.record(Some(active.number), revision, kind, Vec::new());
            if kind == ResponseKind::Rejected {
                bail!("{}", response.cancel_reason);
            }
            let start = active.spec.start;
            let synced_revision = if start > 0 { start - 1 } else { revision };
            self.active.insert(
                response.watch_id,
                ActiveWatcher {
                    synced_revision: Some(synced_revision),
                    ..active
                },
            );
            return Ok(());
        }
        let number = self
            .active
            .get(&response.watch_id)
            .map(|active| active.number);
        let events: Vec<_> = response.events.into_iter().filter_map(change).collect();
        let last = events.last().map_or(revision, |event| event.revision);
        self.record(number, revision, kind, events);
        match kind {
            ResponseKind::Cancelled(compacted) => {
                let active = self.active.remove(&response.watch_id);
                let Some(active) = active.filter(|_| compacted > 0) else {
                    return Ok(());
                };
                let mut resume_point = active.resume_point();
                resume_point.spec.start = resume_point.spec.start.max(compacted);
                self.compacted.push(resume_point);
            }
            ResponseKind::Fragment => {
                if let Some(active) = self.active.get_mut(&response.watch_id) {
                    active.in_fragments = true;
                }
            }
            ResponseKind::Empty if response.watch_id == -1 => {
                self.active
                    .values_mut()
                    .for_each(|active| active.advance(last));
            }
            _ => {
                if let Some(active) = self.active.get_mut(&response.watch_id) {
                    active.in_fragments = false;
                    active.advance(last);
                }
            }
        }
        Ok(())
    }

    fn record(
        &self,
        watcher: Option<usize>,
        revision: i64,
        kind: ResponseKind,
        events: Vec<Change>,
    ) {
        if let Some(last) = events.last() {
            self.world.observe_revision(last.revision);
        }
        let mut history = self.world.history.lock();
        // Read the time under the lock, so that the record is sorted by time.
        let time = self.world.now();
        let watch = &mut history.watch;
        watch.add(self.number, watcher, time, revision, kind, events);
    }

    /// Returns the revision up to which all watchers have received all events, or `None` if one is unconfirmed.
    pub(super) fn synced_revision(&self) -> Option<i64> {
        if !self.pending.is_empty() {
            return None;
        }
        let synced_revision = self.active.values().map(|active| active.synced_revision);
        synced_revision.min().flatten()
    }

    /// Returns the watchers that a compaction has canceled since the last call.
    pub(super) fn take_compacted(&mut self) -> Vec<ResumePoint> {
        std::mem::take(&mut self.compacted)
    }

    /// Closes the stream and returns the watchers to resume.
    pub(super) fn end(self) -> Vec<ResumePoint> {
        let watchers = self.pending.into_iter().chain(self.active.into_values());
        watchers
            .map(ActiveWatcher::resume_point)
            .chain(self.compacted)
            .collect()
    }
}

impl ActiveWatcher {
    fn advance(&mut self, revision: i64) {
        // A response only counts once all its fragments have arrived.
        if !self.in_fragments {
            self.synced_revision = self.synced_revision.max(Some(revision));
        }
    }
}

fn request(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}

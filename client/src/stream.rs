//! A single watch on a single gRPC stream. Reconnecting is handled in `watch.rs`.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream as _, stream};
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::mvccpb::Event;
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::client::MAX_MESSAGE_BYTES;
use crate::session::Session;

/// The capacity of a stream's outgoing request queue.
const REQUEST_QUEUE_CAPACITY: usize = 8;

/// The events of one or more complete revisions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Batch {
    /// Every change up to this revision has been delivered.
    pub(crate) revision: i64,
    /// Ordered by revision, then by order within the transaction. Empty for a progress notification.
    pub(crate) events: Vec<Event>,
}

/// Why a stream ended or could not be opened.
#[derive(Debug)]
pub(crate) enum StreamError {
    /// The server canceled the watch. The reason may be empty.
    Canceled(String),
    /// The watch needs history that has been compacted.
    Compacted,
    /// The connection or the server failed.
    Rpc(Status),
}

/// A watch that the server has accepted. Dropping it cancels the watch.
///
/// - Every event is delivered once and in order, and a revision is never split across batches.
/// - Flow control limits the server to the pace of the caller, plus the stream's window.
#[derive(Debug)]
pub(crate) struct Stream {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    last_revision: i64,
    /// The events of a revision that is still incomplete.
    fragments: Vec<Event>,
}

impl Stream {
    /// Opens a stream, which fails if its member loses the leader. `create` must have a start revision.
    pub(crate) async fn open(
        channel: &Channel,
        session: &Session,
        create: &WatchCreateRequest,
        open_timeout: Duration,
    ) -> Result<Stream, StreamError> {
        let opening = async {
            let token = session.token();
            let opened = Stream::open_once(channel, session, create).await;
            let is_token_expired = match &opened {
                Err(StreamError::Canceled(message)) => session.is_token_expired(message),
                Err(StreamError::Rpc(status)) => session.is_token_expired(status.message()),
                _ => false,
            };
            if !is_token_expired {
                return opened;
            }
            let renewed = session.renew(channel.clone(), token.as_ref()).await;
            renewed.map_err(StreamError::Rpc)?;
            Stream::open_once(channel, session, create).await
        };
        match tokio::time::timeout(open_timeout, opening).await {
            Ok(opened) => opened,
            Err(_) => Err(StreamError::Rpc(Status::deadline_exceeded(
                "request timed out",
            ))),
        }
    }

    async fn open_once(
        channel: &Channel,
        session: &Session,
        create: &WatchCreateRequest,
    ) -> Result<Stream, StreamError> {
        let (requests, mut queue) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let request = RequestUnion::CreateRequest(create.clone());
        // Queued before the call, because some servers send no headers until they have read a request.
        requests
            .try_send(wrap(request))
            .expect("a new channel is open and has capacity");
        let mut call = session.request(stream::poll_fn(move |context| queue.poll_recv(context)));
        let yes = MetadataValue::from_static("true");
        call.metadata_mut().insert("hasleader", yes);
        let mut service =
            WatchClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let responses = service.watch(call).await.map_err(StreamError::Rpc)?;
        let mut responses = responses.into_inner();
        let created = responses.message().await.map_err(StreamError::Rpc)?;
        let created = created.ok_or_else(|| StreamError::Rpc(stream_closed()))?;
        if created.canceled || !created.created {
            return Err(StreamError::from_wire(created));
        }
        Ok(Stream {
            requests,
            responses,
            last_revision: create.start_revision - 1,
            fragments: Vec::new(),
        })
    }

    /// Polls for the next batch of events or progress notification. No batch follows an error.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Batch, StreamError>> {
        loop {
            let responses = std::pin::Pin::new(&mut self.responses);
            let response = match ready!(responses.poll_next(context)) {
                Some(Ok(response)) => response,
                Some(Err(status)) => return Poll::Ready(Err(StreamError::Rpc(status))),
                None => return Poll::Ready(Err(StreamError::Rpc(stream_closed()))),
            };
            if response.canceled {
                return Poll::Ready(Err(StreamError::from_wire(response)));
            }
            if let Some(batch) = self.take(response) {
                return Poll::Ready(Ok(batch));
            }
        }
    }

    /// Requests a progress notification, an empty [`Batch`]. The server ignores this while the watch is behind, so
    /// retry later.
    pub(crate) fn request_progress(&self) {
        let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
        // A full queue already holds progress requests, and a closed stream is reported by `poll_next`.
        let _ = self.requests.try_send(wrap(request));
    }

    /// Buffers a response and returns the revisions that are now complete, if any.
    fn take(&mut self, mut response: WatchResponse) -> Option<Batch> {
        if self.fragments.is_empty() && response.events.is_empty() {
            let revision = response.header.map_or(0, |header| header.revision);
            self.last_revision = self.last_revision.max(revision);
            return Some(Batch {
                revision: self.last_revision,
                events: Vec::new(),
            });
        }
        self.fragments.append(&mut response.events);
        // While a watcher catches up, the header's revision is ahead of the events, so only the events count here.
        let newest = self.fragments.last().map_or(0, event_revision);
        let complete = if response.fragment {
            let is_complete = |event: &Event| event_revision(event) != newest;
            self.fragments
                .iter()
                .rposition(is_complete)
                .map_or(0, |at| at + 1)
        } else {
            self.fragments.len()
        };
        let rest = self.fragments.split_off(complete);
        let mut events = std::mem::replace(&mut self.fragments, rest);
        // Some etcd versions send old events to a watcher whose start revision a lagging member has not reached.
        let last = self.last_revision;
        events.retain(|event| event_revision(event) > last);
        self.last_revision = events.last().map_or(last, event_revision);
        (!events.is_empty()).then_some(Batch {
            revision: self.last_revision,
            events,
        })
    }
}

impl StreamError {
    fn from_wire(response: WatchResponse) -> StreamError {
        if response.compact_revision > 0 {
            StreamError::Compacted
        } else {
            StreamError::Canceled(response.cancel_reason)
        }
    }
}

fn stream_closed() -> Status {
    Status::unavailable("the server closed the stream")
}

/// Returns the revision of an event.
fn event_revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn wrap(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}

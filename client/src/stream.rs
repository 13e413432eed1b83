//! One watcher on one stream of one member. It ends with its stream; `watch.rs` makes the next one.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream as _, stream};
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::mvccpb::Event;
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::Keys;
use crate::client::MESSAGE_BYTES;
use crate::kv::revision;
use crate::login::Session;

/// How many requests may wait to be sent on a stream.
const REQUESTS: usize = 8;

/// What to report. The default is every change from now on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamOptions {
    /// First revision to report; 0 for the next one. It may lie in the future.
    pub start_revision: i64,
    /// Report the previous version of the key with each change.
    pub prev_kv: bool,
    /// Leave writes out.
    pub no_put: bool,
    /// Leave deletions out.
    pub no_delete: bool,
    /// Have the server report progress by itself now and then.
    pub progress_notify: bool,
    /// Let the server send a large batch in pieces. What belongs to one revision is put together again here.
    pub fragment: bool,
    /// End the stream when the server loses its leader, instead of waiting.
    pub require_leader: bool,
}

impl From<i64> for StreamOptions {
    /// Every change from that revision on.
    fn from(start_revision: i64) -> StreamOptions {
        StreamOptions {
            start_revision,
            ..StreamOptions::default()
        }
    }
}

/// Changes of one or more whole revisions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    /// Every change up to this revision has been delivered.
    pub revision: i64,
    /// In order of revision, and within a revision in the order they were made. Empty if the batch only reports
    /// progress.
    pub events: Vec<Event>,
}

/// Why a stream has ended, or never began.
#[derive(Clone, Debug, thiserror::Error)]
pub enum End {
    /// The server does not want this watcher, and says why; an empty reason is none.
    #[error("the server ended the watch: {0}")]
    Refused(String),
    /// History before this revision is gone, and the watcher needed it.
    #[error("the watch needs history before revision {0}, which has been compacted")]
    Compacted(i64),
    /// The connection or the server failed.
    #[error("the watch broke: {}", .0.message())]
    Broken(Status),
}

/// A watcher that the server has accepted. Dropping it ends it.
///
/// - Every change arrives once, in order, and no revision is split over two batches.
/// - The server sends no faster than [`next`](Stream::next) is called, apart from what fits the stream's window.
#[derive(Debug)]
pub struct Stream {
    requests: mpsc::Sender<WatchRequest>,
    answers: Streaming<WatchResponse>,
    created: ResponseHeader,
    last_revision: i64,
    /// The beginning of a revision whose end has not arrived yet.
    pieces: Vec<Event>,
}

impl Stream {
    /// Opens a stream. No change after the server's answer is missed.
    pub(crate) async fn open(
        channel: &Channel,
        session: &Session,
        keys: &Keys,
        options: &StreamOptions,
        patience: Duration,
    ) -> Result<Stream, End> {
        let opening = async {
            let token = session.token();
            let opened = Stream::open_once(channel, session, keys, options).await;
            let is_over = match &opened {
                Err(End::Refused(message)) => session.is_over(message),
                Err(End::Broken(status)) => session.is_over(status.message()),
                _ => false,
            };
            if !is_over {
                return opened;
            }
            let renewed = session.renew(channel.clone(), token.as_ref()).await;
            renewed.map_err(End::Broken)?;
            Stream::open_once(channel, session, keys, options).await
        };
        match tokio::time::timeout(patience, opening).await {
            Ok(opened) => opened,
            Err(_) => Err(End::Broken(Status::deadline_exceeded("no answer in time"))),
        }
    }

    async fn open_once(
        channel: &Channel,
        session: &Session,
        keys: &Keys,
        options: &StreamOptions,
    ) -> Result<Stream, End> {
        let (requests, mut queue) = mpsc::channel(REQUESTS);
        let create = RequestUnion::CreateRequest(create_request(keys.clone(), options));
        // Sent before the call is made: some servers send no headers before they have read a request.
        requests
            .try_send(wrap(create))
            .expect("the queue is new and its receiver lives");
        let mut call = session.request(stream::poll_fn(move |context| queue.poll_recv(context)));
        if options.require_leader {
            let yes = MetadataValue::from_static("true");
            call.metadata_mut().insert("hasleader", yes);
        }
        let mut service =
            WatchClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES);
        let answers = service.watch(call).await.map_err(End::Broken)?;
        let mut answers = answers.into_inner();
        let created = answers.message().await.map_err(End::Broken)?;
        let created = created.ok_or_else(|| End::Broken(ended()))?;
        if created.canceled || !created.created {
            return Err(End::of(created));
        }
        let header = created.header.unwrap_or_default();
        let last_revision = if options.start_revision > 0 {
            options.start_revision - 1
        } else {
            header.revision
        };
        Ok(Stream {
            requests,
            answers,
            created: header,
            last_revision,
            pieces: Vec::new(),
        })
    }

    /// Waits for the next batch: changes, or a report of progress.
    ///
    /// Dropping the future loses nothing, so `next` can be used in a `select!`.
    ///
    /// # Errors
    /// Why the stream has ended. There is nothing more to come then.
    pub async fn next(&mut self) -> Result<Batch, End> {
        poll_fn(|context| self.poll_next(context)).await
    }

    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch, End>> {
        loop {
            let answers = std::pin::Pin::new(&mut self.answers);
            let answer = match ready!(answers.poll_next(context)) {
                Some(Ok(answer)) => answer,
                Some(Err(status)) => return Poll::Ready(Err(End::Broken(status))),
                None => return Poll::Ready(Err(End::Broken(ended()))),
            };
            if answer.canceled {
                return Poll::Ready(Err(End::of(answer)));
            }
            if let Some(batch) = self.take(answer) {
                return Poll::Ready(Ok(batch));
            }
        }
    }

    /// Asks the server to report progress: an empty [`Batch`]. It does not come while the watch is behind: ask again later.
    pub fn request_progress(&self) {
        let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
        // If the queue is full, others like it wait to be sent. If the stream is gone, `next` says so.
        let _ = self.requests.try_send(wrap(request));
    }

    /// The member's state when the watch began.
    pub fn created(&self) -> &ResponseHeader {
        &self.created
    }

    /// Every change up to this revision has been delivered. To continue later, watch from the next revision on.
    pub fn last_revision(&self) -> i64 {
        self.last_revision
    }

    /// The whole revisions that have arrived; none if the last one goes on in the next answer, and is the only one.
    fn take(&mut self, mut answer: WatchResponse) -> Option<Batch> {
        if self.pieces.is_empty() && answer.events.is_empty() {
            self.last_revision = self.last_revision.max(revision(&answer.header));
            return Some(Batch {
                revision: self.last_revision,
                events: Vec::new(),
            });
        }
        self.pieces.append(&mut answer.events);
        // While a watcher catches up, the header names a later revision than its events. So here only they count.
        let newest = self.pieces.last().map_or(0, of_event);
        let whole = if answer.fragment {
            let is_whole = |event: &Event| of_event(event) != newest;
            self.pieces
                .iter()
                .rposition(is_whole)
                .map_or(0, |at| at + 1)
        } else {
            self.pieces.len()
        };
        let rest = self.pieces.split_off(whole);
        let mut events = std::mem::replace(&mut self.pieces, rest);
        // Some versions of etcd tell old events to a watcher that starts in the future of a member that lags behind.
        let last = self.last_revision;
        events.retain(|event| of_event(event) > last);
        self.last_revision = events.last().map_or(last, of_event);
        (!events.is_empty()).then_some(Batch {
            revision: self.last_revision,
            events,
        })
    }
}

impl End {
    fn of(answer: WatchResponse) -> End {
        if answer.compact_revision > 0 {
            End::Compacted(answer.compact_revision)
        } else {
            End::Refused(answer.cancel_reason)
        }
    }
}

fn ended() -> Status {
    Status::unavailable("the server ended the stream")
}

/// The revision of a change.
pub(crate) fn of_event(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn create_request(keys: Keys, options: &StreamOptions) -> WatchCreateRequest {
    let (key, range_end) = keys.into_wire();
    let filters = [
        (options.no_put, FilterType::Noput),
        (options.no_delete, FilterType::Nodelete),
    ];
    WatchCreateRequest {
        key,
        range_end,
        start_revision: options.start_revision,
        progress_notify: options.progress_notify,
        filters: filters
            .into_iter()
            .filter(|(is_on, _)| *is_on)
            .map(|(_, filter)| filter.into())
            .collect(),
        prev_kv: options.prev_kv,
        watch_id: 0,
        fragment: options.fragment,
    }
}

fn wrap(request: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(request),
    }
}

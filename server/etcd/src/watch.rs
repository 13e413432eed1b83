//! The Watch service.
//!
//! A stream has no task of its own. When the connection polls the response, the stream reads the client's requests and
//! writes what the hub has queued. Many small responses share one data frame, and large events are sent from buffers
//! that all streams share.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use holdfast_net::listener::Peer;
use holdfast_proto::etcd::etcdserverpb::watch_create_request::FilterType;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
};
use holdfast_store::auth::Caller;
use holdfast_store::watch::{
    Create, End, Events, Hub, Identity, Item, KeyRange, NoticeKind, Stream, TakeResult,
};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};

use crate::grpc::codec::InboundBody;
use crate::grpc::metrics::MethodMetrics;
use crate::grpc::reader::MessageReader;
use crate::grpc::{GrpcBody, Rpc, Status, codec, status};
use crate::registry_guard::RegistryGuard;
use crate::service::Service;

/// A data frame is closed once it is this long.
const FRAME_BYTES: usize = 64 * 1024;
/// The maximum size of the head of a response: prefix, header, watch ID and fragment flag.
const HEAD_BYTES: usize = 72;

const HEADER: u8 = 0x0a;
const WATCH_ID: u8 = 0x10;
const FRAGMENT: [u8; 2] = [0x38, 0x01];

/// Handles `Watch`.
pub(crate) fn open(
    service: &Service,
    inbound: GrpcBody,
    peer: &Peer,
    caller: Caller,
) -> Result<WatchStream<GrpcBody>, Status> {
    let hub = service.store.hub();
    if hub.is_full() {
        return Err(status::TOO_MANY_STREAMS);
    }
    let method = service.method_metrics(Rpc::Watch).clone();
    let guard = service.guard_for(peer, &caller);
    Ok(WatchStream::new(inbound, hub, caller, method).with_guard(guard))
}

/// A `Watch` call: reads the request body and yields the chunks of the response.
pub struct WatchStream<B> {
    caller: Caller,
    guard: Option<RegistryGuard>,
    /// The watchers stay active after the client closes its side of the stream.
    requests: MessageReader<B>,
    stream: Stream,
    /// Items taken from the stream's queue. The first may be partially written.
    items: VecDeque<Item>,
    /// The number of watchers of the first item whose response has been written.
    done: usize,
    /// Shared bytes that must follow directly after the last frame.
    shared: VecDeque<Bytes>,
    /// The status that ends the call once everything is written.
    failure: Option<Status>,
    method: MethodMetrics,
}

impl<B> WatchStream<B>
where
    B: InboundBody,
{
    /// Opens a stream on the hub on behalf of `caller`. Only messages are recorded in `method`, not the call itself.
    pub fn new(inbound: B, hub: &Hub, caller: Caller, method: MethodMetrics) -> Self {
        let stream = hub.open();
        let limit = stream.options().message_bytes;
        Self {
            caller,
            guard: None,
            requests: MessageReader::new(inbound, limit, method.clone()),
            stream,
            items: VecDeque::new(),
            done: 0,
            shared: VecDeque::new(),
            failure: None,
            method,
        }
    }

    /// Applies the registry guard to the stream's watchers.
    fn with_guard(self, guard: RegistryGuard) -> Self {
        Self {
            guard: Some(guard),
            ..self
        }
    }

    /// Reads requests while any are available and the hub accepts them.
    fn read(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        while self.stream.accepts_requests() {
            match self.requests.poll_next::<WatchRequest>(context)? {
                // An empty request is ignored.
                Poll::Ready(Some(request)) => match request
                    .request_union
                    .map(|request| convert_request(request, &self.caller, self.guard.as_ref()))
                {
                    Some(holdfast_store::watch::Request::Progress)
                        if self.stream.try_notify_progress(&mut self.items) => {}
                    Some(request) => self.stream.request(request),
                    None => {}
                },
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// Builds the next data frame from the dequeued items.
    fn next_data(&mut self) -> Option<Bytes> {
        if let Some(bytes) = self.shared.pop_front() {
            return Some(bytes);
        }
        if self.items.is_empty() {
            return None;
        }
        let mut buffer = BytesMut::with_capacity(self.next_frame_capacity());
        let mut responses = 0;
        while buffer.len() < FRAME_BYTES && self.shared.is_empty() {
            let Some(item) = self.items.front() else {
                break;
            };
            let is_written = match item {
                Item::Notice(notice) => {
                    let message = response(self.stream.identity(), notice);
                    codec::put_prefix(&mut buffer, message.encoded_len());
                    message.encode_raw(&mut buffer);
                    responses += 1;
                    true
                }
                Item::Events(events) => {
                    let head = Head::new(self.stream.identity(), events);
                    let ids = &events.watch_ids[self.done..];
                    if let Some(body) = events.payload.short() {
                        for watch_id in ids {
                            head.put(&mut buffer, *watch_id, body.len());
                            buffer.put_slice(body);
                            self.done += 1;
                            responses += 1;
                            if buffer.len() >= FRAME_BYTES {
                                break;
                            }
                        }
                    } else if let Some(watch_id) = ids.first() {
                        head.put(&mut buffer, *watch_id, events.payload.len());
                        self.shared.extend(events.payload.parts().iter().cloned());
                        self.done += 1;
                        responses += 1;
                    }
                    self.done == events.watch_ids.len()
                }
            };
            if is_written {
                self.done = 0;
                if let Some(item) = self.items.pop_front() {
                    self.stream.sent(&item);
                }
            }
        }
        if self.items.is_empty() && self.items.capacity() > 16 {
            self.items = VecDeque::new();
        }
        let shared: usize = self.shared.iter().map(Bytes::len).sum();
        self.method.sent_batch(responses, buffer.len() + shared);
        Some(buffer.freeze())
    }

    /// Estimates the size of the next frame, so that its buffer is allocated only once.
    fn next_frame_capacity(&self) -> usize {
        let mut bytes = 0;
        let mut done = self.done;
        for item in &self.items {
            bytes += match item {
                // Notices are rare, and the buffer grows if one is larger.
                Item::Notice(_) => HEAD_BYTES,
                Item::Events(events) => match events.payload.short() {
                    Some(body) => (HEAD_BYTES + body.len()) * (events.watch_ids.len() - done),
                    None => return (bytes + HEAD_BYTES).min(FRAME_BYTES + HEAD_BYTES),
                },
            };
            done = 0;
            if bytes >= FRAME_BYTES {
                return FRAME_BYTES + holdfast_store::watch::SHARED_BYTES;
            }
        }
        bytes
    }
}

impl<B> futures_util::Stream for WatchStream<B>
where
    B: InboundBody,
{
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.failure.is_none()
            && let Err(status) = this.read(context)
        {
            this.failure = Some(status);
        }
        loop {
            if let Some(data) = this.next_data() {
                return Poll::Ready(Some(Ok(data)));
            }
            let status = match (
                this.stream.take(&mut this.items, context.waker()),
                &this.failure,
            ) {
                (TakeResult::Items, _) => continue,
                (_, Some(status)) => status.clone(),
                (TakeResult::Nothing, None) => return Poll::Pending,
                (TakeResult::End(End::Stopped), None) => status::STOPPED,
                (TakeResult::End(End::StoreFailed), None) => status::STORE_FAILURE,
            };
            return Poll::Ready(Some(Err(status)));
        }
    }
}

/// The start of an events response, up to the watch ID. Only the ID differs between watchers.
struct Head {
    bytes: [u8; HEAD_BYTES],
    len: usize,
    has_more: bool,
}

impl Head {
    fn new(identity: &Identity, events: &Events) -> Self {
        let header = header(identity, events.revision, events.term);
        let mut bytes = [0; HEAD_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_u8(HEADER);
        // Four fields of at most eleven bytes each: the header fits, and its length takes one byte.
        encode_varint(header.encoded_len() as u64, &mut rest);
        header.encode_raw(&mut rest);
        let unused = rest.len();
        Self {
            bytes,
            len: HEAD_BYTES - unused,
            has_more: events.has_more,
        }
    }

    /// Writes the prefix and head of a response with `events` bytes of events.
    fn put(&self, buffer: &mut BytesMut, watch_id: i64, events: usize) {
        let id = watch_id.cast_unsigned();
        let id_len = if id == 0 {
            0
        } else {
            1 + encoded_len_varint(id)
        };
        let flag_len = if self.has_more { FRAGMENT.len() } else { 0 };
        codec::put_prefix(buffer, self.len + id_len + flag_len + events);
        buffer.put_slice(&self.bytes[..self.len]);
        if id != 0 {
            buffer.put_u8(WATCH_ID);
            encode_varint(id, buffer);
        }
        if self.has_more {
            buffer.put_slice(&FRAGMENT);
        }
    }
}

fn header(identity: &Identity, revision: i64, raft_term: u64) -> ResponseHeader {
    ResponseHeader {
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        revision,
        raft_term,
    }
}

/// Builds a response without events.
fn response(identity: &Identity, notice: &holdfast_store::watch::Notice) -> WatchResponse {
    let mut response = WatchResponse {
        header: Some(header(identity, notice.revision, notice.term)),
        watch_id: notice.watch_id,
        ..WatchResponse::default()
    };
    match notice.kind {
        NoticeKind::Created => response.created = true,
        NoticeKind::Rejected(reason) => {
            response.created = true;
            response.canceled = true;
            response.cancel_reason = status::watch_rejected_reason(reason).to_owned();
        }
        NoticeKind::Canceled => response.canceled = true,
        NoticeKind::Compacted(revision) => {
            response.canceled = true;
            response.compact_revision = revision;
        }
        NoticeKind::Forbidden(auth_error) => {
            response.canceled = true;
            response.cancel_reason = status::watch_denied_reason(auth_error).to_owned();
        }
        NoticeKind::Progress => {}
    }
    response
}

fn convert_request(
    request: RequestUnion,
    caller: &Caller,
    guard: Option<&RegistryGuard>,
) -> holdfast_store::watch::Request {
    use holdfast_store::watch::Request;
    match request {
        RequestUnion::CreateRequest(create) => {
            Request::Create(convert_create(&create, caller, guard))
        }
        RequestUnion::CancelRequest(cancel) => Request::Cancel(cancel.watch_id),
        RequestUnion::ProgressRequest(_) => Request::Progress,
    }
}

fn convert_create(
    create: &WatchCreateRequest,
    caller: &Caller,
    guard: Option<&RegistryGuard>,
) -> Create {
    let has_filter = |filter: FilterType| create.filters.contains(&(filter as i32));
    Create {
        caller: caller.clone(),
        range: KeyRange::new(&create.key, &create.range_end),
        start_revision: create.start_revision,
        watch_id: create.watch_id,
        progress_notify: create.progress_notify,
        no_put: has_filter(FilterType::Noput),
        no_delete: has_filter(FilterType::Nodelete),
        prev_kv: create.prev_kv,
        fragment: create.fragment,
        is_local: false,
        rule: guard
            .map(|guard| guard.watch_rule(&create.key, &create.range_end))
            .unwrap_or_default(),
    }
}

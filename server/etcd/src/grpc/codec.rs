//! The gRPC wire format: reads messages from request bodies, and builds response bodies with as few frames as possible.
//!
//! A unary response is a single data frame followed by the trailers. Only range responses larger than `CHUNK_BYTES`
//! are split into chunks. These are encoded when the connection polls for them, so a response of any size keeps only a
//! few chunks in memory and reuses warm buffers.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::Stream;
use holdfast_net::body::{Body, Chunks, GRPC_STATUS, ok_trailers};
use holdfast_proto::etcd::etcdserverpb::ResponseHeader;
use holdfast_state::Record;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use prost::Message;
use tonic::Code;

use super::metrics::{CallMetrics, MethodMetrics};
use super::{Status, status};

/// The approximate chunk size of large responses.
pub(crate) const CHUNK_BYTES: usize = 128 * 1024;

/// The size of the compression flag and length that precede each message.
pub const PREFIX_LEN: usize = 5;

/// The buffer for a message that arrives in several frames is at most this many times the size received so far.
const MAX_BUFFER_GROWTH: usize = 8;

/// The maximum size of a sent message, as in etcd. Client libraries do not accept larger ones.
pub(crate) const MAX_MESSAGE_BYTES: usize = 0x7fff_ffff;

static APPLICATION_GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
static GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// The body of a request.
pub trait InboundBody: http_body::Body<Data = Bytes, Error: Into<Status>> + Unpin {}

impl<B: http_body::Body<Data = Bytes, Error: Into<Status>> + Unpin> InboundBody for B {}

/// A response that is produced while it is sent. Chunks need not align with messages. An error ends the stream.
pub(crate) type ResponseStream = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// A response body that sends a stream of chunks, then the final status as trailers, and records that status.
pub struct StreamingBody<S> {
    /// `None` once the trailers are sent.
    chunks: Option<S>,
    call: CallMetrics<MethodMetrics>,
}

impl<S> StreamingBody<S> {
    /// Creates the response body of `call`.
    pub fn new(chunks: S, call: CallMetrics<MethodMetrics>) -> Self {
        let chunks = Some(chunks);
        Self { chunks, call }
    }
}

impl<S> http_body::Body for StreamingBody<S>
where
    S: Stream<Item = Result<Bytes, Status>> + Unpin,
{
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Self { chunks, call } = self.get_mut();
        let Some(stream) = chunks else {
            return Poll::Ready(None);
        };
        let (code, trailers) = match ready!(Pin::new(stream).poll_next(context)) {
            Some(Ok(chunk)) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
            Some(Err(status)) => (status.code(), failure(&status)),
            None => (Code::Ok, ok_trailers()),
        };
        *chunks = None;
        call.finish(code);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

/// Returns the trailers of a call that failed after its response had started.
pub(crate) fn failure(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    trailers.insert(GRPC_STATUS.clone(), HeaderValue::from(status.code() as i32));
    trailers.insert(GRPC_MESSAGE.clone(), status.encoded_message());
    trailers
}

/// Builds a gRPC response. Its status follows in the trailers of `body`.
pub(crate) fn respond(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, APPLICATION_GRPC.clone());
    response
}

/// Builds a gRPC response from a stream of chunks.
pub(crate) fn streaming_response<S>(chunks: S, call: CallMetrics<MethodMetrics>) -> Response<Body>
where
    S: Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
{
    respond(Body::Other(Box::pin(StreamingBody::new(chunks, call))))
}

/// Builds a trailers-only gRPC response.
pub fn error_response(status: &Status) -> Response<Body> {
    let mut response = Response::new(Body::Empty);
    let headers = response.headers_mut();
    *headers = failure(status);
    headers.insert(CONTENT_TYPE, APPLICATION_GRPC.clone());
    response
}

/// Encodes a message with its prefix in a single allocation. Use `try_frame` for messages of unbounded size.
pub fn frame(message: &impl Message) -> Bytes {
    framed(message, message.encoded_len())
}

/// Like [`frame`], but fails without allocating if the message exceeds [`MAX_MESSAGE_BYTES`].
pub(crate) fn try_frame(message: &impl Message) -> Result<Bytes, Status> {
    let length = message.encoded_len();
    check_length(length)?;
    Ok(framed(message, length))
}

fn framed(message: &impl Message, length: usize) -> Bytes {
    let mut buffer = BytesMut::with_capacity(PREFIX_LEN + length);
    put_prefix(&mut buffer, length);
    message
        .encode(&mut buffer)
        .expect("the buffer has capacity for the message");
    buffer.freeze()
}

/// Fails if `length` exceeds [`MAX_MESSAGE_BYTES`].
pub(crate) fn check_length(length: usize) -> Result<(), Status> {
    if length > MAX_MESSAGE_BYTES {
        return Err(status::response_message_too_large(
            length,
            MAX_MESSAGE_BYTES,
        ));
    }
    Ok(())
}

/// Writes the prefix of an uncompressed message. The length saturates at `u32::MAX`, which every client rejects, so the
/// call fails but the node keeps running. [`check_length`] catches this earlier, with a better error.
pub(crate) fn put_prefix(buffer: &mut BytesMut, length: usize) {
    buffer.put_u8(0);
    buffer.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

/// Reads the single message of a unary call. Its length is checked against `limit` before anything is allocated.
pub async fn read(mut body: impl InboundBody, limit: usize) -> Result<Bytes, Status> {
    let mut head = next_data(&mut body).await?.ok_or(status::NO_MESSAGE)?;
    while head.len() < PREFIX_LEN {
        let mut longer = BytesMut::from(&head[..]);
        longer.extend_from_slice(&next_data(&mut body).await?.ok_or(status::NO_MESSAGE)?);
        head = longer.freeze();
    }
    if head[0] != 0 {
        return Err(status::COMPRESSED);
    }
    let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
    if length > limit {
        return Err(status::request_message_too_large(length, limit));
    }
    let rest = head.split_off(PREFIX_LEN);
    let message = if rest.len() >= length {
        rest
    } else {
        let mut message = BytesMut::new();
        let mut next = rest;
        loop {
            let received = message.len() + next.len();
            if message.capacity() < received {
                // Do not trust the announced length: grow with the data actually received.
                let capacity = length.min(MAX_BUFFER_GROWTH * received).max(received);
                message.reserve(capacity - message.len());
            }
            message.extend_from_slice(&next);
            if message.len() >= length {
                break;
            }
            next = next_data(&mut body).await?.ok_or(status::NO_MESSAGE)?;
        }
        message.freeze()
    };
    // Wait for the client to half-close: responding earlier could reset the stream.
    let has_excess =
        message.len() > length || (!body.is_end_stream() && next_data(&mut body).await?.is_some());
    if has_excess {
        Err(status::MULTIPLE_MESSAGES)
    } else {
        Ok(message)
    }
}

/// Returns the next non-empty data frame, or `None` at the end of the stream.
async fn next_data(body: &mut impl InboundBody) -> Result<Option<Bytes>, Status> {
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(Into::into)?;
        if let Ok(data) = frame.into_data()
            && !data.is_empty()
        {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// The fields of a `RangeResponse` other than `kvs`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RangeSummary {
    /// `None` in all but the last message of a stream.
    pub(crate) header: Option<ResponseHeader>,
    /// Whether the limit truncated the result.
    pub(crate) more: bool,
    /// The number of keys in the range.
    pub(crate) count: i64,
}

/// Encodes a `RangeResponse` from pre-encoded records. If `is_range_stream`, it is nested in a `RangeStreamResponse`.
pub(crate) fn range_response(
    summary: &RangeSummary,
    records: Vec<Record>,
    is_range_stream: bool,
) -> Result<Body, Status> {
    let encoder = RangeEncoder::new(summary, records, is_range_stream)?;
    Ok(if encoder.remaining <= CHUNK_BYTES {
        Body::Message(encoder.encode_all())
    } else {
        Body::Chunked(Box::new(encoder))
    })
}

/// Encodes one gRPC message with a `RangeResponse`, chunk by chunk.
pub(crate) struct RangeEncoder {
    /// Prefix and header; empty once written.
    head: BytesMut,
    records: std::vec::IntoIter<Record>,
    /// `more` and `count`; empty once written.
    tail: Tail,
    /// The number of bytes not yet written.
    remaining: usize,
}

/// The fields that follow the records.
#[derive(Clone, Copy, Default)]
struct Tail {
    more: bool,
    count: u64,
}

/// The field keys (number and wire type) of `RangeResponse` and `RangeStreamResponse`.
mod tag {
    pub(crate) const HEADER: u8 = 0x0a;
    pub(crate) const KVS: u8 = 0x12;
    pub(crate) const MORE: u8 = 0x18;
    pub(crate) const COUNT: u8 = 0x20;
    pub(crate) const RANGE_RESPONSE: u8 = 0x0a;
}

impl RangeEncoder {
    /// Creates an encoder, reading only the length of each record. Fails if the message exceeds [`MAX_MESSAGE_BYTES`].
    pub(crate) fn new(
        summary: &RangeSummary,
        records: Vec<Record>,
        is_range_stream: bool,
    ) -> Result<Self, Status> {
        let lens = records.iter().map(|record| record.encoded().len());
        let mut encoder = Self::with_lengths(summary, lens, is_range_stream)?;
        encoder.feed(records);
        Ok(encoder)
    }

    /// Creates an encoder for records of the given lengths, to be supplied later with [`RangeEncoder::feed`].
    pub(crate) fn with_lengths(
        summary: &RangeSummary,
        lens: impl Iterator<Item = usize>,
        is_range_stream: bool,
    ) -> Result<Self, Status> {
        let tail = Tail {
            more: summary.more,
            count: u64::try_from(summary.count).unwrap_or(0),
        };
        let header_length = summary.header.as_ref().map_or(0, |header| {
            let length = header.encoded_len();
            1 + prost::length_delimiter_len(length) + length
        });
        let pairs: usize = lens.map(field_length).fold(0, usize::saturating_add);
        let inner = pairs.saturating_add(header_length + tail.length());
        check_length(inner)?;
        let outer = if is_range_stream {
            field_length(inner)
        } else {
            inner
        };
        check_length(outer)?;

        let mut head = BytesMut::with_capacity(PREFIX_LEN + (outer - inner) + header_length);
        put_prefix(&mut head, outer);
        if is_range_stream {
            head.put_u8(tag::RANGE_RESPONSE);
            put_varint(&mut head, inner as u64);
        }
        if let Some(header) = &summary.header {
            head.put_u8(tag::HEADER);
            header
                .encode_length_delimited(&mut head)
                .expect("the buffer has capacity for the header");
        }
        Ok(Self {
            head,
            records: Vec::new().into_iter(),
            tail,
            remaining: PREFIX_LEN + outer,
        })
    }

    /// Supplies the next records. The previous ones must have been written.
    pub(crate) fn feed(&mut self, records: Vec<Record>) {
        self.records = records.into_iter();
    }

    /// Returns whether more records must be supplied before the next chunk.
    pub(crate) fn needs_records(&self) -> bool {
        self.records.len() == 0 && self.remaining > self.head.len() + self.tail.length()
    }

    /// Encodes the whole message into one buffer.
    pub(crate) fn encode_all(mut self) -> Bytes {
        let mut buffer = BytesMut::with_capacity(self.remaining);
        buffer.put_slice(&self.head);
        for record in self.records.by_ref() {
            put_record(&mut buffer, &record);
        }
        self.tail.put(&mut buffer);
        debug_assert_eq!(
            buffer.len(),
            self.remaining,
            "the length must match the prefix"
        );
        buffer.freeze()
    }
}

impl Chunks for RangeEncoder {
    fn remaining(&self) -> usize {
        self.remaining
    }

    /// Encodes as many records as fit, and at least one.
    fn next_chunk(&mut self) -> Option<Bytes> {
        if self.remaining == 0 {
            return None;
        }
        let mut length = self.head.len();
        let mut taken = 0;
        for record in self.records.as_slice() {
            let next = field_length(record.encoded().len());
            if taken > 0 && length + next > CHUNK_BYTES {
                break;
            }
            length += next;
            taken += 1;
        }
        let is_last = self.remaining == length + self.tail.length();
        let mut buffer =
            BytesMut::with_capacity(length + if is_last { self.tail.length() } else { 0 });
        buffer.put_slice(&self.head);
        self.head.clear();
        for record in self.records.by_ref().take(taken) {
            put_record(&mut buffer, &record);
        }
        if is_last {
            self.tail.put(&mut buffer);
            self.tail = Tail::default();
        }
        self.remaining -= buffer.len();
        Some(buffer.freeze())
    }
}

impl Tail {
    fn length(self) -> usize {
        let more = if self.more { 2 } else { 0 };
        let count = if self.count == 0 {
            0
        } else {
            1 + varint_length(self.count)
        };
        more + count
    }

    fn put(self, buffer: &mut BytesMut) {
        if self.more {
            buffer.put_slice(&[tag::MORE, 1]);
        }
        if self.count != 0 {
            buffer.put_u8(tag::COUNT);
            put_varint(buffer, self.count);
        }
    }
}

/// Returns the encoded length of a length-delimited field with a one-byte key.
fn field_length(length: usize) -> usize {
    1 + varint_length(length as u64) + length
}

fn put_record(buffer: &mut BytesMut, record: &Record) {
    let encoded = record.encoded();
    buffer.put_u8(tag::KVS);
    put_varint(buffer, encoded.len() as u64);
    buffer.put_slice(encoded);
}

fn varint_length(value: u64) -> usize {
    // Seven bits per byte; zero also takes one byte.
    (70 - (value | 1).leading_zeros() as usize) / 7
}

fn put_varint(buffer: &mut BytesMut, mut value: u64) {
    while value >= 0x80 {
        buffer.put_u8((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    buffer.put_u8((value & 0x7f) as u8);
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures_util::stream;
    use holdfast_proto::etcd::etcdserverpb::{RangeResponse, RangeStreamResponse};
    use holdfast_state::types::record::Fields;
    use holdfast_store::metrics::Metrics;
    use http_body::Body as _;
    use tonic::Code;

    use super::*;
    use crate::grpc::Rpc;

    /// A request body that yields the given data frames.
    struct MockBody(VecDeque<Result<Bytes, Status>>);

    impl MockBody {
        fn new(frames: impl IntoIterator<Item = Vec<u8>>) -> Self {
            Self(frames.into_iter().map(|frame| Ok(frame.into())).collect())
        }
    }

    impl http_body::Body for MockBody {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.pop_front().map(|frame| frame.map(Frame::data)))
        }

        fn is_end_stream(&self) -> bool {
            self.0.is_empty()
        }
    }

    async fn read_frames(
        frames: impl IntoIterator<Item = Vec<u8>>,
        limit: usize,
    ) -> Result<Bytes, Status> {
        read(MockBody::new(frames), limit).await
    }

    /// A framed message of `length` bytes of `x`.
    fn framed(length: u8) -> Vec<u8> {
        let mut bytes = vec![0, 0, 0, 0, length];
        bytes.resize(PREFIX_LEN + usize::from(length), b'x');
        bytes
    }

    #[tokio::test]
    async fn a_message_is_read_however_it_is_split() {
        let message = framed(9);
        for cut in 0..message.len() {
            let frames = [message[..cut].to_vec(), vec![], message[cut..].to_vec()];
            assert_eq!(
                read_frames(frames, 9).await,
                Ok(Bytes::from("xxxxxxxxx")),
                "cut at {cut}"
            );
        }
        let bytes = message.iter().map(|&byte| vec![byte]);
        assert_eq!(read_frames(bytes, 9).await, Ok(Bytes::from("xxxxxxxxx")));
        assert_eq!(read_frames([framed(0)], 9).await, Ok(Bytes::new()));
    }

    #[tokio::test]
    async fn a_message_in_one_frame_is_not_copied() {
        let frame = Bytes::from(framed(9));
        let address = frame[PREFIX_LEN..].as_ptr();
        let message = read(MockBody([Ok(frame)].into()), 9).await.unwrap();
        assert_eq!(message.as_ptr(), address);
    }

    #[tokio::test]
    async fn an_oversized_message_is_rejected_by_its_prefix() {
        let status = read_frames([vec![0, 0, 0, 1, 0]], 255).await.unwrap_err();
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(
            status.message(),
            "grpc: received message larger than max (256 vs. 255)"
        );
    }

    #[tokio::test]
    async fn a_request_must_be_exactly_one_uncompressed_message() {
        assert_eq!(read_frames([], 9).await, Err(status::NO_MESSAGE));
        assert_eq!(read_frames([vec![0, 0]], 9).await, Err(status::NO_MESSAGE));
        assert_eq!(
            read_frames([framed(9)[..8].to_vec()], 9).await,
            Err(status::NO_MESSAGE)
        );
        assert_eq!(
            read_frames([vec![1, 0, 0, 0, 0]], 9).await,
            Err(status::COMPRESSED)
        );
        assert_eq!(
            read_frames([framed(2), framed(2)], 9).await,
            Err(status::MULTIPLE_MESSAGES)
        );
        assert_eq!(
            read_frames([[framed(2), framed(2)].concat()], 9).await,
            Err(status::MULTIPLE_MESSAGES)
        );
        let broken = MockBody([Ok(framed(9)[..6].to_vec().into()), Err(status::CANCELED)].into());
        assert_eq!(read(broken, 9).await, Err(status::CANCELED));
    }

    /// Collects the data frames and trailers of a body.
    async fn collect(mut body: Body) -> (Vec<Bytes>, HeaderMap) {
        let mut data = Vec::new();
        let mut trailers = HeaderMap::new();
        while let Some(Ok(frame)) = body.frame().await {
            match frame.into_data() {
                Ok(chunk) => data.push(chunk),
                Err(frame) => trailers = frame.into_trailers().unwrap(),
            }
        }
        assert!(body.is_end_stream());
        (data, trailers)
    }

    fn message_from(frames: &[Bytes]) -> Bytes {
        let bytes = frames.concat();
        let length = u32::from_be_bytes(bytes[1..PREFIX_LEN].try_into().unwrap()) as usize;
        assert_eq!((bytes[0], bytes.len()), (0, PREFIX_LEN + length));
        Bytes::from(bytes).slice(PREFIX_LEN..)
    }

    fn records(count: i64, value: &[u8]) -> Vec<Record> {
        let record = |number: i64| {
            let key = format!("key/{number:05}");
            Record::new(&Fields {
                key: key.as_bytes(),
                create_revision: 2,
                mod_revision: number + 2,
                version: 1,
                value,
                lease: 0,
            })
        };
        (0..count).map(record).collect()
    }

    fn summary_with(count: i64, more: bool) -> RangeSummary {
        let header = ResponseHeader {
            cluster_id: u64::MAX,
            member_id: 1,
            revision: 1 << 40,
            raft_term: 0,
        };
        RangeSummary {
            header: Some(header),
            more,
            count,
        }
    }

    fn range_body(summary: &RangeSummary, records: Vec<Record>, is_range_stream: bool) -> Body {
        range_response(summary, records, is_range_stream).expect("the response is within the limit")
    }

    /// A message that reports the given length, and panics if it is encoded.
    #[derive(Debug)]
    struct FakeLength(usize);

    impl Message for FakeLength {
        fn encode_raw(&self, _buffer: &mut impl BufMut) {
            panic!("a message of {} bytes was encoded", self.0);
        }

        fn merge_field(
            &mut self,
            _tag: u32,
            _wire_type: prost::encoding::WireType,
            _buffer: &mut impl bytes::Buf,
            _context: prost::encoding::DecodeContext,
        ) -> Result<(), prost::DecodeError> {
            Ok(())
        }

        fn encoded_len(&self) -> usize {
            self.0
        }

        fn clear(&mut self) {}
    }

    #[test]
    fn an_oversized_response_is_rejected_before_encoding() {
        for length in [MAX_MESSAGE_BYTES + 1, 1 << 32, 128 << 32] {
            let status = try_frame(&FakeLength(length)).unwrap_err();
            assert_eq!(status.code(), Code::ResourceExhausted);
            assert_eq!(
                status.message(),
                format!("grpc: trying to send message larger than max ({length} vs. 2147483647)")
            );
        }
        assert_eq!(check_length(MAX_MESSAGE_BYTES), Ok(()));
    }

    #[test]
    fn an_oversized_range_response_is_rejected() {
        // Clone a single record, so that the test needs almost no memory.
        let record = records(1, &vec![7; 1 << 20]).remove(0);
        let error_code = |count| {
            let encoder =
                RangeEncoder::new(&RangeSummary::default(), vec![record.clone(); count], true);
            encoder.err().map(|status| status.code())
        };
        assert_eq!(error_code(2047), None);
        assert_eq!(error_code(2048), Some(Code::ResourceExhausted));
        assert_eq!(error_code(4097), Some(Code::ResourceExhausted));
    }

    #[test]
    fn a_length_that_is_too_large_for_the_prefix_becomes_the_maximum() {
        let mut buffer = BytesMut::new();
        put_prefix(&mut buffer, 1 << 32);
        assert_eq!(buffer[..], [0, 255, 255, 255, 255]);
    }

    #[tokio::test]
    async fn range_encoding_matches_prost() {
        for (count, value, more) in [
            (0, 0, false),
            (1, 0, true),
            (3, 127, false),
            (40, 128, true),
            (300, 3000, true),
        ] {
            let records = records(count, &vec![b'v'; value]);
            let summary = summary_with(count * 1000, more);
            let expected = RangeResponse {
                header: summary.header,
                kvs: records.iter().map(Record::to_key_value).collect(),
                more,
                count: count * 1000,
            };
            let (data, trailers) = collect(range_body(&summary, records.clone(), false)).await;
            assert_eq!(message_from(&data), expected.encode_to_vec());
            assert_eq!(trailers, ok_trailers());

            let (data, _) = collect(range_body(&summary, records, true)).await;
            let wrapped = RangeStreamResponse {
                range_response: Some(expected),
            };
            assert_eq!(message_from(&data), wrapped.encode_to_vec());
        }
    }

    #[tokio::test]
    async fn a_large_response_is_sent_in_bounded_chunks() {
        let (data, _) = collect(range_body(
            &summary_with(1000, false),
            records(1000, &[7; 1024]),
            false,
        ))
        .await;
        assert!(data.len() > 4, "{} chunks", data.len());
        assert!(data.iter().all(|chunk| chunk.len() <= CHUNK_BYTES + 64));
        let huge = records(3, &vec![7; 2 * CHUNK_BYTES]);
        let (data, _) = collect(range_body(&summary_with(3, false), huge, false)).await;
        assert_eq!(data.len(), 3, "a record is never split");
    }

    #[tokio::test]
    async fn an_empty_message_is_sent_with_its_prefix() {
        let (data, _) = collect(range_body(&RangeSummary::default(), Vec::new(), false)).await;
        assert_eq!(data, [Bytes::from_static(&[0; PREFIX_LEN])]);
    }

    #[tokio::test]
    async fn a_streaming_body_ends_with_its_status_and_records_it() {
        let method = &crate::grpc::metrics::methods(&Metrics::new().registrar(), false)
            [Rpc::Snapshot as usize];
        for (end, trailers, succeeded) in [
            (Some(Err(status::CANCELED)), failure(&status::CANCELED), 0),
            (None, ok_trailers(), 1),
        ] {
            let chunks = stream::iter([Ok(Bytes::from_static(b"chunk"))].into_iter().chain(end));
            let mut body = StreamingBody::new(chunks, method.begin().into_owned());
            assert!(body.frame().await.unwrap().unwrap().is_data());
            let last = body.frame().await.unwrap().unwrap();
            assert_eq!(last.into_trailers().unwrap(), trailers);
            assert!(body.frame().await.is_none());
            assert_eq!(method.succeeded(), succeeded);
        }
    }

    #[test]
    fn an_error_response_is_trailers_only() {
        let response = error_response(&status::EMPTY_KEY);
        assert!(response.body().is_end_stream());
        let headers = response.headers();
        assert_eq!(headers["content-type"], "application/grpc");
        assert_eq!(headers["grpc-status"], "3");
        assert_eq!(headers["grpc-message"], "etcdserver: key is not provided");
    }

    #[test]
    fn the_computed_length_of_a_varint_is_correct() {
        for shift in 0..64 {
            for value in [1u64 << shift, (1 << shift) - 1, (1 << shift) | 1] {
                let mut buffer = BytesMut::new();
                put_varint(&mut buffer, value);
                assert_eq!(buffer.len(), varint_length(value), "{value}");
                assert_eq!(
                    prost::decode_length_delimiter(buffer).unwrap() as u64,
                    value
                );
            }
        }
    }
}

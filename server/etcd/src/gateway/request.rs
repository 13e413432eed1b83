//! Converts the request body of a client-streaming call from concatenated JSON objects to gRPC frames.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use http_body::{Body, Frame};
use prost_reflect::MessageDescriptor;

use super::encode_request;
use crate::grpc::{Status, status};

/// Passes an error in the request stream to the code that writes the response.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorSlot(Arc<OnceLock<Status>>);

impl ErrorSlot {
    fn set(&self, status: Status) {
        // Only the first error is kept.
        let _ = self.0.set(status);
    }

    /// The error, if any.
    pub(super) fn get(&self) -> Option<&Status> {
        self.0.get()
    }
}

/// Adapts a body of JSON values to a body of gRPC frames. It ends at the first invalid value.
pub(super) struct RequestFrames<B> {
    body: Option<B>,
    buffer: BytesMut,
    /// Finds the end of the first value in `buffer`.
    scanner: ObjectScanner,
    descriptor: MessageDescriptor,
    /// The maximum size of one JSON value.
    limit: usize,
    request_error: ErrorSlot,
}

impl<B> RequestFrames<B> {
    pub(super) fn new(
        body: B,
        descriptor: MessageDescriptor,
        limit: usize,
        request_error: ErrorSlot,
    ) -> Self {
        Self {
            body: Some(body),
            buffer: BytesMut::new(),
            scanner: ObjectScanner::default(),
            descriptor,
            limit,
            request_error,
        }
    }

    /// Converts the next value if it has arrived completely.
    fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(end) = self.scanner.find(&self.buffer) else {
            if self.buffer.len() > self.limit {
                return Err(status::request_message_too_large(
                    self.buffer.len(),
                    self.limit,
                ));
            }
            return Ok(None);
        };
        let frame = encode_request(&self.descriptor, &self.buffer[..end])?;
        self.buffer.advance(end);
        Ok(Some(frame))
    }
}

impl<B> Body for RequestFrames<B>
where
    B: Body<Data = Bytes> + Unpin,
{
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        loop {
            match this.next() {
                Ok(Some(frame)) => return Poll::Ready(Some(Ok(Frame::data(frame)))),
                Ok(None) => {}
                Err(status) => {
                    this.request_error.set(status);
                    this.body = None;
                    this.buffer.clear();
                }
            }
            let Some(body) = &mut this.body else {
                return Poll::Ready(None);
            };
            match Pin::new(body).poll_frame(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(data) = frame.into_data() {
                        this.buffer.extend_from_slice(&data);
                    }
                }
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => {
                    this.body = None;
                    if !this.buffer.trim_ascii().is_empty() {
                        this.request_error
                            .set(status::invalid_json(&"the last request is truncated"));
                    }
                }
            }
        }
    }
}

/// Finds the end of a JSON object that arrives in chunks, scanning each byte only once. It does not validate the
/// object.
#[derive(Debug, Default)]
pub(super) struct ObjectScanner {
    /// The number of bytes scanned so far.
    scanned: usize,
    /// The number of open braces and brackets.
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl ObjectScanner {
    /// Returns the length of the first object in `json`, including leading whitespace, and resets the scanner. Returns
    /// `None` if the object is incomplete, in which case the next call must pass the same bytes with more appended.
    /// Any value other than an object ends at its first byte.
    pub(super) fn find(&mut self, json: &[u8]) -> Option<usize> {
        while let Some(&byte) = json.get(self.scanned) {
            self.scanned += 1;
            if self.in_string {
                self.in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                continue;
            }
            match byte {
                b' ' | b'\t' | b'\n' | b'\r' => continue,
                b'{' => self.depth += 1,
                _ if self.depth == 0 => {}
                b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                b'"' => self.in_string = true,
                _ => {}
            }
            if self.depth == 0 {
                return Some(std::mem::take(self).scanned);
            }
        }
        None
    }
}

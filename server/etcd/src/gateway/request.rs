//! The request body of a call that takes many messages: JSON values, one after the other, as gRPC frames.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use http_body::{Body, Frame};
use prost_reflect::MessageDescriptor;

use super::encode_request;
use super::read::ObjectScanner;
use crate::grpc::Status;
use crate::grpc::status;

/// What was wrong with the requests, for the code that writes the answer.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorSlot(Arc<OnceLock<Status>>);

impl ErrorSlot {
    fn set(&self, status: Status) {
        // Only the first one counts.
        let _ = self.0.set(status);
    }

    /// The complaint, if there is one.
    pub(super) fn get(&self) -> Option<&Status> {
        self.0.get()
    }
}

/// A body of JSON values as a body of gRPC frames. It ends at the first invalid value.
pub(super) struct RequestFrames<B> {
    body: Option<B>,
    buffer: BytesMut,
    /// Finds the end of the first value in `buffer`.
    end: ObjectScanner,
    descriptor: MessageDescriptor,
    /// Longest value.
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
            end: ObjectScanner::default(),
            descriptor,
            limit,
            request_error,
        }
    }

    /// The next value that is fully there.
    fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(end) = self.end.find(&self.buffer) else {
            if self.buffer.len() > self.limit {
                return Err(status::request_message_too_large(self.buffer.len(), self.limit));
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
        let requests = self.get_mut();
        loop {
            match requests.next() {
                Ok(Some(frame)) => return Poll::Ready(Some(Ok(Frame::data(frame)))),
                Ok(None) => {}
                Err(status) => {
                    requests.request_error.set(status);
                    requests.body = None;
                    requests.buffer.clear();
                }
            }
            let Some(body) = &mut requests.body else {
                return Poll::Ready(None);
            };
            match Pin::new(body).poll_frame(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(Ok(frame))) => {
                    if let Ok(data) = frame.into_data() {
                        requests.buffer.extend_from_slice(&data);
                    }
                }
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error))),
                Poll::Ready(None) => {
                    requests.body = None;
                    if !requests.buffer.trim_ascii().is_empty() {
                        requests
                            .request_error
                            .set(status::invalid_json(&"the last request is cut off"));
                    }
                }
            }
        }
    }
}

//! Answers of gRPC calls as JSON: one object, or one per line for a call that answers more than once.

use std::convert::Infallible;
use std::io::Write as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use holdfast_net::body::{Body, BrokenOff};
use http_body::Frame;
use http_body_util::Full;
use prost_reflect::MessageDescriptor;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Code;

use super::check_status;
use super::request::ErrorSlot;
use super::write::{self, Malformed, Writer};
use crate::grpc::codec::PREFIX_LEN;
use crate::grpc::Status;
use crate::grpc::status;

/// Writes an error as etcd's gateway does; it never has details.
pub(super) fn put_error(status: &Status, json: &mut Vec<u8>) {
    // Writing to a vector cannot fail.
    let _ = write!(json, r#"{{"code":{},"message":"#, status.code() as i32);
    write::text(status.message(), json);
    json.push(b'}');
}

/// The length that a gRPC message says it has.
fn announced_len(frame: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *frame.first_chunk::<PREFIX_LEN>()?;
    Some(u32::from_be_bytes(length) as usize)
}

/// The answer of a call that answers once. `first` is what was taken from its body.
pub(super) fn unary_body(
    body: Body,
    first: Bytes,
    descriptor: &MessageDescriptor,
) -> Result<Body, Status> {
    if announced_len(&first) == Some(first.len().saturating_sub(PREFIX_LEN)) {
        let mut json = Vec::new();
        write::message(descriptor, &first[PREFIX_LEN..], &mut json).map_err(|error| conversion_failure(&error))?;
        return Ok(Body::Other(Box::pin(Full::from(json))));
    }
    let mut json = Vec::new();
    let this = ChunkedJson {
        body,
        buffer: first.into(),
        left: None,
        writer: Some(Writer::new(descriptor.clone(), &mut json)),
        json,
    };
    Ok(Body::Fragile(Box::pin(this)))
}

fn conversion_failure(error: &Malformed) -> Status {
    tracing::error!(%error, "the JSON gateway cannot write an answer; please report this");
    status::STORE_FAILURE
}

/// A long answer, written as its pieces come. If the answer ends too early, the body breaks off, because the status was
/// sent already.
struct ChunkedJson {
    body: Body,
    /// The prefix at first, then the part of a field that is not complete.
    buffer: BytesMut,
    /// How much of the message is not written yet; unknown before its prefix.
    left: Option<usize>,
    /// None at the end.
    writer: Option<Writer>,
    json: Vec<u8>,
}

impl ChunkedJson {
    fn write(&mut self) -> Result<(), Malformed> {
        if let (None, Some(length)) = (self.left, announced_len(&self.buffer)) {
            self.buffer.advance(PREFIX_LEN);
            self.left = Some(length);
        }
        if let (Some(left), Some(writer)) = (&mut self.left, &mut self.writer) {
            let written = writer.fields(&self.buffer, &mut self.json)?;
            self.buffer.advance(written);
            *left = left.saturating_sub(written);
        }
        Ok(())
    }
}

impl http_body::Body for ChunkedJson {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        let this = self.get_mut();
        loop {
            if let Err(error) = this.write() {
                let _ = conversion_failure(&error);
                this.writer = None;
                this.json.clear();
                return Poll::Ready(Some(Err(BrokenOff)));
            }
            if !this.json.is_empty() {
                let json = std::mem::take(&mut this.json);
                return Poll::Ready(Some(Ok(Frame::data(json.into()))));
            }
            if this.writer.is_none() {
                return Poll::Ready(None);
            }
            let frame = ready!(Pin::new(&mut this.body).poll_frame(context)).transpose()?;
            let has_succeeded = match frame.map(Frame::into_data) {
                Some(Ok(data)) => {
                    this.buffer.extend_from_slice(&data);
                    continue;
                }
                Some(Err(trailers)) => is_success(&trailers),
                None => false,
            };
            let is_whole = this.left == Some(0) && this.buffer.is_empty();
            match this.writer.take() {
                Some(writer) if has_succeeded && is_whole => writer.end(&mut this.json),
                _ => return Poll::Ready(Some(Err(BrokenOff))),
            }
        }
    }
}

/// Whether a frame of trailers says that the call succeeded.
fn is_success(end: &Frame<Bytes>) -> bool {
    let status = end.trailers_ref().and_then(tonic::Status::from_header_map);
    status.is_some_and(|status| status.code() == Code::Ok)
}

/// The answers of a call that answers more than once, one object per line.
pub(super) struct JsonLines {
    body: Body,
    buffer: BytesMut,
    descriptor: MessageDescriptor,
    /// Until when the client waits.
    deadline: Option<Pin<Box<Sleep>>>,
    request_error: ErrorSlot,
    is_finished: bool,
}

impl JsonLines {
    /// `first` is what was taken from the body.
    pub(super) fn new(
        body: Body,
        first: Bytes,
        descriptor: MessageDescriptor,
        deadline: Option<Instant>,
        request_error: ErrorSlot,
    ) -> Self {
        Self {
            body,
            buffer: first.into(),
            descriptor,
            deadline: deadline.map(|deadline| Box::pin(sleep_until(deadline))),
            request_error,
            is_finished: false,
        }
    }

    /// The lines of all messages that are fully there.
    fn lines(&mut self) -> Result<Vec<u8>, Malformed> {
        let mut json = Vec::new();
        while let Some(length) = announced_len(&self.buffer) {
            if self.buffer.len() < PREFIX_LEN + length {
                break;
            }
            let message = &self.buffer[PREFIX_LEN..PREFIX_LEN + length];
            json.extend_from_slice(br#"{"result":"#);
            write::message(&self.descriptor, message, &mut json)?;
            json.extend_from_slice(b"}\n");
            self.buffer.advance(PREFIX_LEN + length);
        }
        Ok(json)
    }
}

/// The last line of a stream that failed.
pub(super) fn error_line(status: &Status) -> Vec<u8> {
    let mut json = br#"{"error":"#.to_vec();
    put_error(status, &mut json);
    json.extend_from_slice(b"}\n");
    json
}

impl http_body::Body for JsonLines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let lines = self.get_mut();
        let line = |json: Vec<u8>| Poll::Ready(Some(Ok(Frame::data(json.into()))));
        loop {
            if lines.is_finished {
                return Poll::Ready(None);
            }
            match lines.lines() {
                Ok(json) if json.is_empty() => {}
                Ok(json) => return line(json),
                Err(error) => {
                    lines.is_finished = true;
                    return line(error_line(&conversion_failure(&error)));
                }
            }
            if let Some(deadline) = &mut lines.deadline
                && deadline.as_mut().poll(context).is_ready()
            {
                lines.is_finished = true;
                return line(error_line(&status::DEADLINE_EXCEEDED));
            }
            // The body reads the requests, too, and so may find an invalid one.
            let polled = Pin::new(&mut lines.body).poll_frame(context);
            if let (true, Some(status)) = (polled.is_pending(), lines.request_error.get()) {
                lines.is_finished = true;
                return line(error_line(status));
            }
            match ready!(polled) {
                None => lines.is_finished = true,
                Some(Err(BrokenOff)) => {
                    lines.is_finished = true;
                    return line(error_line(&status::STORE_FAILURE));
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => lines.buffer.extend_from_slice(&data),
                    Err(frame) => {
                        lines.is_finished = true;
                        let reply = frame.trailers_ref().map_or(Ok(()), check_status);
                        if let Err(status) = reply {
                            return line(error_line(&status));
                        }
                    }
                },
            }
        }
    }
}

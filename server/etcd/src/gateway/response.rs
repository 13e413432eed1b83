//! Converts gRPC responses to JSON: one object for a unary call, and one object per line for a streaming call.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use holdfast_net::body::{Body, BodyAborted};
use http_body::Frame;
use http_body_util::Full;
use prost_reflect::MessageDescriptor;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Code;

use super::check_status;
use super::json::{self, EncodeError, Encoder};
use super::request::ErrorSlot;
use crate::grpc::codec::PREFIX_LEN;
use crate::grpc::{Status, status};

/// Returns the JSON of an error in the format of etcd's gateway. It never has details.
pub(super) fn error_json(status: &Status) -> String {
    serde_json::json!({"code": status.code() as i32, "message": status.message()}).to_string()
}

/// Returns the length in the prefix of a gRPC message.
fn announced_len(frame: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *frame.first_chunk::<PREFIX_LEN>()?;
    Some(u32::from_be_bytes(length) as usize)
}

/// Converts the response of a unary call. `first` is the data already read from `body`.
pub(super) fn unary_body(
    body: Body,
    first: Bytes,
    descriptor: &MessageDescriptor,
) -> Result<Body, Status> {
    if announced_len(&first) == Some(first.len().saturating_sub(PREFIX_LEN)) {
        let mut json = Vec::new();
        json::encode(descriptor, &first[PREFIX_LEN..], &mut json)
            .map_err(|error| conversion_failure(&error))?;
        return Ok(Body::Other(Box::pin(Full::from(json))));
    }
    let mut json = Vec::new();
    let this = ChunkedJson {
        body,
        buffer: first.into(),
        remaining: None,
        encoder: Some(Encoder::new(descriptor.clone(), &mut json)),
        json,
    };
    Ok(Body::Abortable(Box::pin(this)))
}

fn conversion_failure(error: &EncodeError) -> Status {
    tracing::error!(%error, "the JSON gateway cannot encode a response; please report this");
    status::STORE_FAILURE
}

/// A large response, converted as its chunks arrive. If the call fails, the body is aborted, because the HTTP status
/// has already been sent.
struct ChunkedJson {
    body: Body,
    /// Unconverted bytes: the message prefix at first, then an incomplete field.
    buffer: BytesMut,
    /// The number of message bytes not yet converted. `None` until the prefix is read.
    remaining: Option<usize>,
    /// `None` once the body has ended.
    encoder: Option<Encoder>,
    json: Vec<u8>,
}

impl ChunkedJson {
    fn write(&mut self) -> Result<(), EncodeError> {
        if let (None, Some(length)) = (self.remaining, announced_len(&self.buffer)) {
            self.buffer.advance(PREFIX_LEN);
            self.remaining = Some(length);
        }
        if let (Some(remaining), Some(encoder)) = (&mut self.remaining, &mut self.encoder) {
            let written = encoder.write(&self.buffer, &mut self.json)?;
            self.buffer.advance(written);
            *remaining = remaining.saturating_sub(written);
        }
        Ok(())
    }
}

impl http_body::Body for ChunkedJson {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let this = self.get_mut();
        loop {
            if let Err(error) = this.write() {
                let _ = conversion_failure(&error);
                this.encoder = None;
                this.json.clear();
                return Poll::Ready(Some(Err(BodyAborted)));
            }
            if !this.json.is_empty() {
                let json = std::mem::take(&mut this.json);
                return Poll::Ready(Some(Ok(Frame::data(json.into()))));
            }
            if this.encoder.is_none() {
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
            let is_complete = this.remaining == Some(0) && this.buffer.is_empty();
            match this.encoder.take() {
                Some(encoder) if has_succeeded && is_complete => encoder.finish(&mut this.json),
                _ => return Poll::Ready(Some(Err(BodyAborted))),
            }
        }
    }
}

/// Returns whether a trailers frame reports success.
fn is_success(end: &Frame<Bytes>) -> bool {
    let status = end.trailers_ref().and_then(tonic::Status::from_header_map);
    status.is_some_and(|status| status.code() == Code::Ok)
}

/// The response of a streaming call, with one JSON object per line.
pub(super) struct JsonLines {
    body: Body,
    buffer: BytesMut,
    descriptor: MessageDescriptor,
    /// Fires at the client's deadline.
    deadline: Option<Pin<Box<Sleep>>>,
    request_error: ErrorSlot,
    is_finished: bool,
}

impl JsonLines {
    /// `first` is the data already read from `body`.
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

    /// Converts all complete messages in the buffer.
    fn lines(&mut self) -> Result<Vec<u8>, EncodeError> {
        let mut json = Vec::new();
        while let Some(length) = announced_len(&self.buffer) {
            if self.buffer.len() < PREFIX_LEN + length {
                break;
            }
            let message = &self.buffer[PREFIX_LEN..PREFIX_LEN + length];
            json.extend_from_slice(br#"{"result":"#);
            json::encode(&self.descriptor, message, &mut json)?;
            json.extend_from_slice(b"}\n");
            self.buffer.advance(PREFIX_LEN + length);
        }
        Ok(json)
    }
}

/// Returns the last line of a failed stream.
pub(super) fn error_line(status: &Status) -> Vec<u8> {
    format!("{{\"error\":{}}}\n", error_json(status)).into_bytes()
}

impl http_body::Body for JsonLines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        let line = |json: Vec<u8>| Poll::Ready(Some(Ok(Frame::data(json.into()))));
        loop {
            if this.is_finished {
                return Poll::Ready(None);
            }
            match this.lines() {
                Ok(json) if json.is_empty() => {}
                Ok(json) => return line(json),
                Err(error) => {
                    this.is_finished = true;
                    return line(error_line(&conversion_failure(&error)));
                }
            }
            if let Some(deadline) = &mut this.deadline
                && deadline.as_mut().poll(context).is_ready()
            {
                this.is_finished = true;
                return line(error_line(&status::DEADLINE_EXCEEDED));
            }
            // Polling the response also reads the requests, which may turn out to be invalid.
            let polled = Pin::new(&mut this.body).poll_frame(context);
            if let (true, Some(status)) = (polled.is_pending(), this.request_error.get()) {
                this.is_finished = true;
                return line(error_line(status));
            }
            match ready!(polled) {
                None => this.is_finished = true,
                Some(Err(BodyAborted)) => {
                    this.is_finished = true;
                    return line(error_line(&status::STORE_FAILURE));
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.buffer.extend_from_slice(&data),
                    Err(frame) => {
                        this.is_finished = true;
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

//! Response bodies.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::{Frame, SizeHint};
use hyper_util::rt::TokioIo;

use crate::BoxFuture;
use crate::panics::Panicked;

/// The trailer that carries the status code of a gRPC call.
pub static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
static STATUS_OK: HeaderValue = HeaderValue::from_static("0");

/// A boxed body that cannot fail, such as that of a streaming RPC or an HTTP endpoint.
pub type InfallibleBody = Pin<Box<dyn http_body::Body<Data = Bytes, Error = Infallible> + Send>>;

/// A boxed body that has no trailers to report a failure in, and aborts instead.
pub type AbortableBody = Pin<Box<dyn http_body::Body<Data = Bytes, Error = BodyAborted> + Send>>;

/// An HTTP/1.1 connection that has switched to another protocol.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// Serves an upgraded connection.
pub type UpgradeHandler = Box<dyn FnOnce(Upgraded) -> BoxFuture<()> + Send>;

/// The response ended prematurely. Its stream is reset, so that the client cannot mistake it for a complete one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response body was aborted")]
pub struct BodyAborted;

/// A long message that is encoded chunk by chunk, as the connection polls for it.
pub trait Chunks: Send {
    /// Returns the next chunk, or `None` after the last one.
    fn next_chunk(&mut self) -> Option<Bytes>;

    /// Returns the number of bytes that have not been returned yet.
    fn remaining(&self) -> usize;
}

/// The body of every response.
pub enum Body {
    /// No body.
    Empty,
    /// One complete gRPC message, followed by OK trailers.
    Message(Bytes),
    /// Only the OK trailers remain.
    Trailers,
    /// One gRPC message in chunks, followed by OK trailers.
    Chunked(Box<dyn Chunks>),
    /// Any other body. These are not on the hot path.
    Other(InfallibleBody),
    /// Any other body that may abort.
    Abortable(AbortableBody),
    /// No body. The response has status 101, and the handler takes over the connection.
    Upgrade(UpgradeHandler),
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let body = self.get_mut();
        let frame = match body {
            Self::Empty | Self::Upgrade(_) => None,
            Self::Message(message) => {
                let message = std::mem::take(message);
                *body = Self::Trailers;
                Some(Frame::data(message))
            }
            Self::Trailers => {
                *body = Self::Empty;
                Some(Frame::trailers(ok_trailers()))
            }
            Self::Chunked(chunks) => match chunks.next_chunk() {
                Some(chunk) => Some(Frame::data(chunk)),
                None => {
                    *body = Self::Empty;
                    Some(Frame::trailers(ok_trailers()))
                }
            },
            Self::Other(other) => {
                let polled = other.as_mut().poll_frame(context);
                return polled.map_err(|never| match never {});
            }
            Self::Abortable(abortable) => return abortable.as_mut().poll_frame(context),
        };
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty | Self::Upgrade(_) => true,
            Self::Other(other) => other.is_end_stream(),
            Self::Abortable(abortable) => abortable.is_end_stream(),
            Self::Message(_) | Self::Trailers | Self::Chunked(_) => false,
        }
    }

    /// gRPC bodies report no exact size, because that would add a `content-length` header.
    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Other(other) => other.size_hint(),
            Self::Abortable(abortable) => abortable.size_hint(),
            Self::Empty
            | Self::Upgrade(_)
            | Self::Message(_)
            | Self::Trailers
            | Self::Chunked(_) => SizeHint::default(),
        }
    }
}

/// Returns the trailers of a successful call.
pub fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS.clone(), STATUS_OK.clone());
    trailers
}

/// Returns the trailers of a call that panicked, with the status `INTERNAL`.
pub(crate) fn panic_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert(GRPC_STATUS.clone(), (tonic::Code::Internal as i32).into());
    trailers.insert("grpc-message", HeaderValue::from_static(Panicked::MESSAGE));
    trailers
}

//! Response bodies.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::{Frame, SizeHint};

/// The trailer that carries the status code of a gRPC call.
pub static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
static STATUS_OK: HeaderValue = HeaderValue::from_static("0");

/// A body that is made elsewhere: by a call that answers in pieces, or an HTTP endpoint.
pub type OtherBody = Pin<Box<dyn http_body::Body<Data = Bytes, Error = Infallible> + Send>>;

/// A body that has no trailers to say that it failed, and breaks off instead.
pub type FragileBody = Pin<Box<dyn http_body::Body<Data = Bytes, Error = BrokenOff> + Send>>;

/// An answer that ends too early: its stream is reset, so that nobody takes it for a complete one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the answer broke off")]
pub struct BrokenOff;

/// A long message that is encoded chunk by chunk, as the connection polls for it.
pub trait Chunks: Send {
    /// The next chunk, or `None` after the last one.
    fn next_chunk(&mut self) -> Option<Bytes>;

    /// The number of bytes that have not been returned yet.
    fn remaining(&self) -> usize;
}

/// The body of every response.
pub enum Body {
    /// Nothing: the headers say it all.
    Empty,
    /// One whole gRPC message, then the trailers of success.
    Message(Bytes),
    /// Only the trailers of success are left.
    Trailers,
    /// One gRPC message in pieces, then the trailers of success.
    Chunked(Box<dyn Chunks>),
    /// Anything that is not worth a case of its own on the hot path.
    Other(OtherBody),
    /// The same for a body that may break off.
    Fragile(FragileBody),
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        let body = self.get_mut();
        let frame = match body {
            Self::Empty => None,
            Self::Message(message) => {
                let message = std::mem::take(message);
                *body = Self::Trailers;
                Some(Frame::data(message))
            }
            Self::Trailers => {
                *body = Self::Empty;
                Some(Frame::trailers(success()))
            }
            Self::Chunked(chunks) => match chunks.next_chunk() {
                Some(chunk) => Some(Frame::data(chunk)),
                None => {
                    *body = Self::Empty;
                    Some(Frame::trailers(success()))
                }
            },
            Self::Other(other) => {
                let polled = other.as_mut().poll_frame(context);
                return polled.map_err(|never| match never {});
            }
            Self::Fragile(fragile) => return fragile.as_mut().poll_frame(context),
        };
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Other(other) => other.is_end_stream(),
            Self::Fragile(fragile) => fragile.is_end_stream(),
            Self::Message(_) | Self::Trailers | Self::Chunked(_) => false,
        }
    }

    /// Bodies of gRPC give no exact size: it would cost a `content-length` header.
    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Other(other) => other.size_hint(),
            Self::Fragile(fragile) => fragile.size_hint(),
            Self::Empty | Self::Message(_) | Self::Trailers | Self::Chunked(_) => {
                SizeHint::default()
            }
        }
    }
}

/// The trailers of a call that succeeded.
pub fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS.clone(), STATUS_OK.clone());
    trailers
}

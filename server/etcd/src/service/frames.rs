//! One type for the body of a call, wherever it comes from. So the code of all RPCs is compiled once.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use holdfast_net::listener::Arriving;
use http_body::Frame;
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;

use super::Status;
use super::codec::Inbound;

/// What a client sends.
pub(crate) enum Frames {
    /// From a client of gRPC.
    Wire(Arriving),
    /// Made by the JSON gateway.
    Made(UnsyncBoxBody<Bytes, Status>),
}

impl Frames {
    pub(crate) fn made(body: impl Inbound + Send + 'static) -> Self {
        Self::Made(body.map_err(Into::into).boxed_unsync())
    }
}

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Wire(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            Self::Made(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Wire(body) => body.is_end_stream(),
            Self::Made(body) => body.is_end_stream(),
        }
    }
}

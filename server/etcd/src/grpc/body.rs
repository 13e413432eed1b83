//! A single request body type for gRPC and the JSON gateway, so that the RPC code is compiled only once.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use holdfast_net::listener::RequestBody;
use http_body::Frame;
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;

use super::Status;
use super::codec::InboundBody;

/// The request body of a gRPC call.
pub(crate) enum GrpcBody {
    /// Received from a gRPC client.
    Grpc(RequestBody),
    /// Produced by the JSON gateway.
    Gateway(UnsyncBoxBody<Bytes, Status>),
}

impl GrpcBody {
    pub(crate) fn from_gateway(body: impl InboundBody + Send + 'static) -> Self {
        Self::Gateway(body.map_err(Into::into).boxed_unsync())
    }
}

impl http_body::Body for GrpcBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Grpc(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            Self::Gateway(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Grpc(body) => body.is_end_stream(),
            Self::Gateway(body) => body.is_end_stream(),
        }
    }
}

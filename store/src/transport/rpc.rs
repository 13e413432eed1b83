//! The RPCs between members, as one table.

use std::pin::Pin;

use futures_util::{FutureExt as _, Stream};
use holdfast_net::BoxFuture;
use holdfast_proto::peer as pb;

use super::PeerError;

/// An ordered stream of requests.
pub type RequestStream<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

/// An ordered stream of responses. It ends after an error.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, PeerError>> + Send>>;

/// A member that receives RPCs. `dyn Peer` has a typed method for each.
pub trait Peer: Send + Sync + 'static {
    /// Performs an RPC.
    fn call(&self, request: Request) -> BoxFuture<Result<Response, PeerError>>;
}

/// Passes the RPCs of `proto/holdfast/peer.proto` to a macro: first the unary ones, then the streams.
macro_rules! with_rpcs {
    ($expand:ident) => {
        $expand! {
            Hello hello(HandshakeRequest) -> HandshakeResponse,
            Vote vote(VoteRequest) -> VoteResponse,
            TransferLeader transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse,
            ReadIndex read_index(ReadIndexRequest) -> ReadIndexResponse,
            Term term(TermRequest) -> TermResponse,
            Hash hash(HashRequest) -> HashResponse,
            Health health(HealthRequest) -> HealthResponse,
            Leases leases(LeasesRequest) -> LeasesResponse;
            Append append(AppendRequest) -> AppendResponse,
            Forward forward(ForwardRequest) -> ForwardResponse,
            Snapshot snapshot(SnapshotRequest) -> SnapshotResponse
        }
    };
}
pub(super) use with_rpcs;

macro_rules! define {
    ($($name:ident $method:ident($request:ident) -> $response:ident),*;
     $($stream:ident $open:ident($sent:ident) -> $received:ident),*) => {
        define! { @typed
            $($name $method(pb::$request) -> pb::$response,)*
            $($stream $open(RequestStream<pb::$sent>) -> ResponseStream<pb::$received>,)*
        }
    };
    (@typed $($name:ident $method:ident($request:ty) -> $response:ty,)*) => {
        /// The request of an RPC.
        pub enum Request {
            $(#[doc = concat!("`", stringify!($name), "`.")] $name($request),)*
        }

        /// The response to the [`Request`] of the same name.
        pub enum Response {
            $(#[doc = concat!("`", stringify!($name), "`.")] $name($response),)*
        }

        impl dyn Peer {$(
            #[doc = concat!("Calls `", stringify!($name), "`.")]
            pub fn $method(&self, request: $request) -> impl Future<Output = Result<$response, PeerError>> + Unpin + use<> {
                self.call(Request::$name(request)).map(|response| match response? {
                    Response::$name(response) => Ok(response),
                    _ => Err(PeerError::interrupted("the response is of another type")),
                })
            }
        )*}
    };
}
with_rpcs!(define);

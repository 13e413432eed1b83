//! The interface between a client and a store. Its messages are those of etcd's v3 API.

use std::fmt::Debug;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb as pb;
use holdfast_proto::etcd::mvccpb::Event;

use crate::Error;

/// A boxed future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A store, embedded or remote.
pub trait Backend: Debug + Send + Sync + 'static {
    /// Executes a request. A write is never repeated unless it is known to have had no effect.
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, Error>>;

    /// Creates a watcher. The request must have a start revision.
    fn watch(
        &self,
        request: pb::WatchCreateRequest,
    ) -> BoxFuture<'_, Result<Box<dyn Watcher>, WatchError>>;

    /// Returns how long a request may take.
    fn request_timeout(&self) -> Duration;
}

/// Delivers the events of a key range in order, with a bounded buffer. Dropping it cancels it.
pub trait Watcher: Send {
    /// Polls for the next batch. None follows an error.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch, WatchError>>;

    /// Requests a batch without events. The store may ignore this, so repeat it until one arrives.
    fn request_progress(&self);
}

/// The events of zero or more complete revisions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Batch {
    /// Every change up to this revision has been delivered.
    pub revision: i64,
    /// Ordered by revision, then by order within the transaction.
    pub events: Vec<Event>,
}

/// Why a watcher ended, or could not be created.
#[derive(Clone, Debug)]
pub enum WatchError {
    /// The history before this revision has been compacted.
    Compacted(i64),
    /// Any other reason. If it is transient, a new watcher can continue where this one ended.
    Failed(Error),
}

/// The message of a [`Request`].
pub trait Call: Into<Request> {
    /// The message of its response.
    type Response;

    /// Returns that message, or `None` if the response belongs to another type of request.
    fn response(response: Response) -> Option<Self::Response>;
}

macro_rules! calls {
    ($($name:ident($request:ident) -> $response:ident,)*) => {
        /// A request with a single response.
        #[derive(Clone, Debug)]
        pub enum Request {
            $(#[doc = concat!("etcd's `", stringify!($name), "`.")] $name(pb::$request),)*
        }

        /// The response to the [`Request`] of the same name.
        #[derive(Clone, Debug)]
        pub enum Response {
            $(#[doc = concat!("etcd's `", stringify!($name), "`.")] $name(pb::$response),)*
        }

        $(
            impl From<pb::$request> for Request {
                fn from(request: pb::$request) -> Self {
                    Self::$name(request)
                }
            }

            impl From<pb::$response> for Response {
                fn from(response: pb::$response) -> Self {
                    Self::$name(response)
                }
            }

            impl Call for pb::$request {
                type Response = pb::$response;

                fn response(response: Response) -> Option<pb::$response> {
                    match response {
                        Response::$name(response) => Some(response),
                        _ => None,
                    }
                }
            }
        )*
    };
}

calls! {
    Range(RangeRequest) -> RangeResponse,
    Put(PutRequest) -> PutResponse,
    DeleteRange(DeleteRangeRequest) -> DeleteRangeResponse,
    Txn(TxnRequest) -> TxnResponse,
    Compact(CompactionRequest) -> CompactionResponse,
    LeaseGrant(LeaseGrantRequest) -> LeaseGrantResponse,
    LeaseRevoke(LeaseRevokeRequest) -> LeaseRevokeResponse,
    LeaseKeepAlive(LeaseKeepAliveRequest) -> LeaseKeepAliveResponse,
    LeaseTimeToLive(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse,
    LeaseLeases(LeaseLeasesRequest) -> LeaseLeasesResponse,
    MemberList(MemberListRequest) -> MemberListResponse,
    MemberAdd(MemberAddRequest) -> MemberAddResponse,
    MemberRemove(MemberRemoveRequest) -> MemberRemoveResponse,
    MemberUpdate(MemberUpdateRequest) -> MemberUpdateResponse,
    MemberPromote(MemberPromoteRequest) -> MemberPromoteResponse,
    Status(StatusRequest) -> StatusResponse,
    Alarm(AlarmRequest) -> AlarmResponse,
    Defragment(DefragmentRequest) -> DefragmentResponse,
    MoveLeader(MoveLeaderRequest) -> MoveLeaderResponse,
}

impl Request {
    /// Returns whether the request may be repeated even if its outcome is unknown.
    pub fn is_idempotent(&self) -> bool {
        match self {
            Self::Range(_)
            | Self::LeaseKeepAlive(_)
            | Self::LeaseTimeToLive(_)
            | Self::LeaseLeases(_)
            | Self::MemberList(_)
            | Self::Status(_) => true,
            Self::Alarm(alarm) => alarm.action() == pb::alarm_request::AlarmAction::Get,
            Self::Txn(txn) => {
                let mut ops = txn.success.iter().chain(&txn.failure);
                ops.all(|op| matches!(op.request, Some(pb::request_op::Request::RequestRange(_))))
            }
            _ => false,
        }
    }
}

//! Commands for both servers and their responses, in a form that can be compared and printed.

use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse, DeleteRangeRequest,
    DeleteRangeResponse, HashKvRequest, HashKvResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
};
use holdfast_proto::etcd::mvccpb::Event;
use tonic::{Code, Status};

/// One step of a run.
#[derive(Clone, Debug)]
pub(crate) enum Command {
    Range(RangeRequest),
    RangeStream(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    HashKv(HashKvRequest),
    Alarm(AlarmRequest),
    /// Watches from a revision until all events so far have arrived.
    Watch(WatchCreateRequest),
    /// Starts a watch in the background. Its events are compared at the next [`Command::StopWatch`].
    StartWatch(WatchCreateRequest),
    StopWatch,
}

/// A server's response to a command.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Response {
    Range(RangeResponse),
    RangeStream(RangeStreamResult),
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    Compact(CompactionResponse),
    HashKv(HashKvResponse),
    Alarm(AlarmResponse),
    WatchResult(WatchResult),
    Error(Code, String),
    /// Nothing to compare.
    Empty,
}

/// The merged chunks of a `RangeStream`. Each server may chunk the stream differently.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RangeStreamResult {
    pub(crate) merged: RangeResponse,
    /// Protocol violations in the chunks.
    pub(crate) violations: Vec<&'static str>,
    /// The error that ended the stream.
    pub(crate) error: Option<(Code, String)>,
}

/// Everything that a watcher received.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WatchResult {
    pub(crate) created_at: i64,
    pub(crate) watch_id: i64,
    pub(crate) create_error: Option<String>,
    pub(crate) events: Vec<Event>,
    /// The compact revision and reason, if the watcher was canceled.
    pub(crate) canceled: Option<(i64, String)>,
    /// Protocol violations in the responses.
    pub(crate) violations: Vec<&'static str>,
}

impl Command {
    /// Returns the command's label for the statistics.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Range(_) => "Range",
            Self::RangeStream(_) => "RangeStream",
            Self::Put(_) => "Put",
            Self::DeleteRange(_) => "DeleteRange",
            Self::Txn(_) => "Txn",
            Self::Compact(_) => "Compact",
            Self::HashKv(_) => "HashKV",
            Self::Alarm(_) => "Alarm",
            Self::Watch(_) => "Watch",
            Self::StartWatch(_) => "StartWatch",
            Self::StopWatch => "StopWatch",
        }
    }
}

impl Response {
    /// Converts a gRPC result, using `wrap` for a successful one.
    pub(crate) fn from_result<T>(
        result: Result<tonic::Response<T>, Status>,
        wrap: impl FnOnce(T) -> Self,
    ) -> Self {
        match result {
            Ok(response) => wrap(response.into_inner()),
            Err(status) => Self::Error(status.code(), status.message().to_owned()),
        }
    }

    /// Returns the revision in the response header, if there is one.
    pub(crate) fn revision(&self) -> Option<i64> {
        let header = match self {
            Self::Range(response) => &response.header,
            Self::RangeStream(response) => &response.merged.header,
            Self::Put(response) => &response.header,
            Self::DeleteRange(response) => &response.header,
            Self::Txn(response) => &response.header,
            Self::Compact(response) => &response.header,
            Self::HashKv(response) => &response.header,
            Self::Alarm(response) => &response.header,
            Self::WatchResult(_) | Self::Error(..) | Self::Empty => return None,
        };
        header.as_ref().map(|header| header.revision)
    }

    /// Returns the response's label for the statistics: the error message, or `ok`.
    pub(crate) fn outcome(&self) -> &str {
        match self {
            Self::Error(_, text) => text,
            Self::RangeStream(streamed) => streamed.error.as_ref().map_or("ok", |(_, text)| text),
            Self::WatchResult(watched) => match (&watched.create_error, &watched.canceled) {
                (Some(reason), _) => reason,
                (None, Some(_)) => "canceled",
                (None, None) => "ok",
            },
            _ => "ok",
        }
    }
}

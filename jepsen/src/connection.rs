//! A client's connection to one member. It never retries, and classifies each error as failed or indeterminate.

use std::error::Error as StdError;
use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, TxnRequest,
};
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_testkit::raw::{Client, Keys, Options};
use tonic::{Code, ConnectError, Status};

use super::history::Outcome;
use super::model::{Body, Change, Condition, Kv, Op, Step, StepResult};

/// Errors that mean the write was never proposed, although the status code does not show that.
const NEVER_PROPOSED: [&str; 1] = ["etcdserver: too many requests"];
/// Errors after which the write may have been applied, although the status code suggests a rejection.
const MAYBE_APPLIED: [&str; 1] = ["etcdserver: mvcc: database space exceeded"];

/// The response to a successful operation.
#[derive(Clone, Debug)]
pub(crate) struct OpResponse {
    pub(crate) revision: i64,
    pub(crate) term: u64,
    pub(crate) body: Body,
}

/// A request that returned an error or timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Not [`Outcome::Ok`].
    pub(crate) outcome: Outcome,
    pub(crate) error: String,
}

/// Connects lazily. After a disconnect, the underlying channel reconnects before the next request. It never resends a
/// request.
#[derive(Debug)]
pub(crate) struct Connection {
    endpoint: String,
    timeout: Duration,
    client: Option<Client>,
    rejection: Option<&'static str>,
}

impl Connection {
    pub(crate) fn new(endpoint: String, timeout: Duration) -> Connection {
        Connection {
            endpoint,
            timeout,
            client: None,
            rejection: None,
        }
    }

    /// Counts one more error message as a definite failure, for a server that promises more than etcd.
    pub(crate) fn rejected_with(mut self, message: &'static str) -> Connection {
        self.rejection = Some(message);
        self
    }

    /// Returns the client, connecting first if necessary.
    pub(crate) async fn client(&mut self) -> Result<Client, Failure> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let options = Options {
            timeout: self.timeout,
            ..Options::default()
        };
        match options.connect(&self.endpoint).await {
            Ok(client) => {
                self.client = Some(client.clone());
                Ok(client)
            }
            // Nothing was sent.
            Err(error) => Err(Failure {
                outcome: Outcome::Failed,
                error: format!("{:#}", anyhow::Error::from(error)),
            }),
        }
    }

    /// Sends `op` and waits for the response.
    pub(crate) async fn call(&mut self, op: &Op) -> Result<OpResponse, Failure> {
        let timeout = self.timeout;
        let client = self.client().await?;
        match tokio::time::timeout(timeout, send(&client, op)).await {
            Ok(Err(failure))
                if self
                    .rejection
                    .is_some_and(|message| failure.error.ends_with(message)) =>
            {
                Err(Failure {
                    outcome: Outcome::Failed,
                    ..failure
                })
            }
            Ok(response) => response,
            Err(_) => Err(Failure {
                outcome: Outcome::Indeterminate,
                error: format!("no response in {timeout:?}"),
            }),
        }
    }
}

/// Classifies the outcome of a request that returned this error status.
pub(crate) fn classify(status: &Status) -> Outcome {
    if StdError::source(status).is_some() {
        // The client derived this status from a transport error, so its code says nothing about the outcome.
        return if was_never_connected(status) {
            Outcome::Failed
        } else {
            Outcome::Indeterminate
        };
    }
    if NEVER_PROPOSED.contains(&status.message()) {
        return Outcome::Failed;
    }
    if MAYBE_APPLIED.contains(&status.message()) {
        return Outcome::Indeterminate;
    }
    match status.code() {
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => Outcome::Failed,
        // This includes Unavailable: the leader can be lost after it accepted the request.
        _ => Outcome::Indeterminate,
    }
}

fn was_never_connected(status: &Status) -> bool {
    let mut cause = StdError::source(status);
    while let Some(error) = cause {
        if error.is::<ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

fn failure(status: &Status) -> Failure {
    Failure {
        outcome: classify(status),
        error: format!("{:?}: {}", status.code(), status.message()),
    }
}

fn protocol_error(error: &str) -> Failure {
    Failure {
        outcome: Outcome::Indeterminate,
        error: error.to_owned(),
    }
}

async fn send(client: &Client, op: &Op) -> Result<OpResponse, Failure> {
    let mut kv = client.kv();
    match op {
        Op::Put {
            key,
            value,
            previous,
            lease,
        } => {
            let request = PutRequest {
                key: bytes(key),
                value: expand(value),
                prev_kv: *previous,
                lease: *lease,
                ..PutRequest::default()
            };
            let response = kv.put(request).await.map_err(|s| failure(&s))?.into_inner();
            let previous = response.prev_kv.map(Kv::from);
            finish(response.header, Body::Put { previous })
        }
        Op::Delete { key, previous } => {
            let request = DeleteRangeRequest {
                key: bytes(key),
                prev_kv: *previous,
                ..DeleteRangeRequest::default()
            };
            let response = kv.delete_range(request).await;
            let response = response.map_err(|s| failure(&s))?.into_inner();
            let body = Body::Delete {
                deleted: response.deleted,
                previous: response.prev_kvs.into_iter().map(Kv::from).collect(),
            };
            finish(response.header, body)
        }
        Op::Get { key, serializable } => {
            read(client, range(key.clone().into(), *serializable)).await
        }
        Op::List {
            prefix,
            serializable,
        } => {
            let keys = match prefix.as_str() {
                "" => Keys::all(),
                prefix => Keys::prefix(prefix),
            };
            read(client, range(keys, *serializable)).await
        }
        Op::Txn {
            when,
            then,
            otherwise,
        } => {
            let request = TxnRequest {
                compare: when.iter().map(compare).collect(),
                success: then.iter().map(request_op).collect(),
                failure: otherwise.iter().map(request_op).collect(),
            };
            let response = kv.txn(request).await.map_err(|s| failure(&s))?.into_inner();
            let steps = response.responses.into_iter().map(|step| {
                Some(match step.response? {
                    Response::ResponsePut(_) => StepResult::Put,
                    Response::ResponseDeleteRange(delete) => StepResult::Delete(delete.deleted),
                    Response::ResponseRange(range) => {
                        StepResult::Get(range.kvs.into_iter().next().map(Kv::from))
                    }
                    Response::ResponseTxn(_) => return None,
                })
            });
            let steps = steps.collect::<Option<Vec<StepResult>>>();
            let body = Body::Txn {
                succeeded: response.succeeded,
                steps: steps
                    .ok_or_else(|| protocol_error("a response to a step that was not requested"))?,
            };
            finish(response.header, body)
        }
        Op::Compact { revision } => {
            let request = CompactionRequest {
                revision: *revision,
                physical: false,
            };
            let response = kv.compact(request).await;
            finish(
                response.map_err(|s| failure(&s))?.into_inner().header,
                Body::Compact,
            )
        }
        Op::Grant { .. } | Op::Revoke { .. } | Op::KeepAlive { .. } | Op::TimeToLive { .. } => {
            lease(client, op).await
        }
    }
}

async fn lease(client: &Client, op: &Op) -> Result<OpResponse, Failure> {
    let mut leases = LeaseClient::new(client.channel());
    match *op {
        Op::Grant { lease, ttl } => {
            let response = leases.lease_grant(LeaseGrantRequest { ttl, id: lease });
            let response = response.await.map_err(|s| failure(&s))?.into_inner();
            if response.id != lease {
                return Err(protocol_error("a response for another lease"));
            }
            finish(response.header, Body::Grant { ttl: response.ttl })
        }
        Op::Revoke { lease } => {
            let response = leases.lease_revoke(LeaseRevokeRequest { id: lease }).await;
            let response = response.map_err(|s| failure(&s))?.into_inner();
            finish(response.header, Body::Revoke)
        }
        Op::KeepAlive { lease } => {
            let request = futures_util::stream::iter([LeaseKeepAliveRequest { id: lease }]);
            let responses = leases.lease_keep_alive(request).await;
            let mut responses = responses.map_err(|s| failure(&s))?.into_inner();
            let response = responses.message().await.map_err(|s| failure(&s))?;
            let response =
                response.ok_or_else(|| protocol_error("the stream ended without a response"))?;
            finish(response.header, Body::KeepAlive { ttl: response.ttl })
        }
        Op::TimeToLive { lease } => {
            let request = LeaseTimeToLiveRequest {
                id: lease,
                keys: true,
            };
            let response = leases.lease_time_to_live(request).await;
            let response = response.map_err(|s| failure(&s))?.into_inner();
            let keys = response.keys.iter();
            let mut keys: Vec<String> = keys
                .map(|key| String::from_utf8_lossy(key).into_owned())
                .collect();
            // The order is unspecified.
            keys.sort_unstable();
            let body = Body::TimeToLive {
                ttl: response.ttl,
                granted: response.granted_ttl,
                keys,
            };
            finish(response.header, body)
        }
        _ => Err(protocol_error("the operation is not about a lease")),
    }
}

async fn read(client: &Client, request: RangeRequest) -> Result<OpResponse, Failure> {
    let response = client.kv().range(request).await;
    let response = response.map_err(|s| failure(&s))?.into_inner();
    let body = Body::Read {
        kvs: response.kvs.into_iter().map(Kv::from).collect(),
        count: response.count,
    };
    finish(response.header, body)
}

fn finish(header: Option<ResponseHeader>, body: Body) -> Result<OpResponse, Failure> {
    let header = header.ok_or_else(|| protocol_error("a response without a header"))?;
    Ok(OpResponse {
        revision: header.revision,
        term: header.raft_term,
        body,
    })
}

fn range(keys: Keys, serializable: bool) -> RangeRequest {
    let Keys(key, range_end) = keys;
    RangeRequest {
        key,
        range_end,
        serializable,
        ..RangeRequest::default()
    }
}

fn compare(condition: &Condition) -> Compare {
    let (key, target, than) = match condition {
        Condition::Modified(key, revision) => {
            (key, CompareTarget::Mod, TargetUnion::ModRevision(*revision))
        }
        Condition::Value(key, value) => {
            (key, CompareTarget::Value, TargetUnion::Value(expand(value)))
        }
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: bytes(key),
        target_union: Some(than),
        ..Compare::default()
    }
}

fn request_op(step: &Step) -> RequestOp {
    let request = match step {
        Step::Put(key, value) => Request::RequestPut(PutRequest {
            key: bytes(key),
            value: expand(value),
            ..PutRequest::default()
        }),
        Step::Delete(key) => Request::RequestDeleteRange(DeleteRangeRequest {
            key: bytes(key),
            ..DeleteRangeRequest::default()
        }),
        Step::Get(key) => Request::RequestRange(range(key.clone().into(), false)),
    };
    RequestOp {
        request: Some(request),
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Expands a value for sending: `7~1000` stands for the thousand bytes `7~7~7~..`. This keeps histories with large
/// values small, and no substring of one value resembles a substring of another.
fn expand(value: &str) -> Bytes {
    let Some((name, length)) = value.split_once('~') else {
        return bytes(value);
    };
    let length: usize = length.parse().unwrap_or(0);
    let mut text = format!("{name}~").into_bytes();
    text = text.repeat(length / text.len() + 1);
    text.truncate(length);
    text.into()
}

/// The inverse of `expand`.
fn abbreviate(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let name = text.split_once('~').map(|(name, _)| name);
    let abbreviate = name.map(|name| format!("{name}~{}", value.len()));
    match abbreviate {
        Some(abbreviate) if expand(&abbreviate) == value => abbreviate,
        _ => text.into_owned(),
    }
}

/// Converts a watch event to the model's representation.
pub(crate) fn change(event: Event) -> Option<Change> {
    let is_put = event.r#type() == EventType::Put;
    let kv = event.kv?;
    Some(Change {
        revision: kv.mod_revision,
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        after: is_put.then(|| Kv::from(kv)),
        previous: event.prev_kv.map(Kv::from),
    })
}

impl From<KeyValue> for Kv {
    fn from(kv: KeyValue) -> Kv {
        Kv {
            key: String::from_utf8_lossy(&kv.key).into_owned(),
            value: abbreviate(&kv.value),
            created: kv.create_revision,
            modified: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_definite_only_if_the_request_was_not_proposed() {
        let outcome = |code, message: &str| classify(&Status::new(code, message));
        for (code, message) in [
            (Code::InvalidArgument, "etcdserver: key is not provided"),
            (Code::Unknown, "etcdserver: too many requests"),
            (
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
        ] {
            assert_eq!(outcome(code, message), Outcome::Failed, "{message}");
        }
        for (code, message) in [
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::Unavailable, "etcdserver: no leader"),
            (Code::Unknown, "raft proposal dropped"),
            (
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (Code::DeadlineExceeded, ""),
            (Code::Cancelled, ""),
        ] {
            assert_eq!(outcome(code, message), Outcome::Indeterminate, "{message}");
        }
    }

    #[test]
    fn long_values_have_a_short_form() {
        for value in ["7", "7~3", "100#7", ""] {
            assert_eq!(abbreviate(&expand(value)), value);
        }
        assert_eq!(expand("7~3"), "7~7");
        assert_eq!(abbreviate(b"7~~x"), "7~~x");
    }

    #[tokio::test]
    async fn a_failed_connection_is_a_definite_failure() {
        let mut connection =
            Connection::new("http://127.0.0.1:1".to_owned(), Duration::from_secs(1));
        let op = Op::Delete {
            key: "k".into(),
            previous: false,
        };
        let failure = connection.call(&op).await.unwrap_err();
        assert_eq!(failure.outcome, Outcome::Failed, "{}", failure.error);
    }
}

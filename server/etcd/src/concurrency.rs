//! Helpers shared by the Lock and Election services, modeled on etcd's `concurrency` package.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_net::offload::{CancellationFlag, Offload};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as OpResponse;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse,
};
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_state::auth::Access;
use holdfast_state::{CommandResponse, Record};
use holdfast_store::Store;
use holdfast_store::auth::Caller;
use holdfast_store::request::{NodeError, RequestContext};
use holdfast_store::watch::{Create, End, KeyRange, LocalWatcher, WatchUpdate, end_of_prefix};

use crate::grpc::{Status, status};
use crate::registry_guard::RegistryGuard;
use crate::service::{Context, MAX_INLINE_READ_COST, Service, store_failure, unexpected_response};

/// The TTL in seconds of the lease that is granted for a caller without one, as in etcd.
const DEFAULT_SESSION_TTL: i64 = 60;

/// An in-process client that reads, writes and watches on behalf of a caller.
pub(crate) struct LocalClient {
    store: Store,
    caller: Caller,
    /// The timeout of each operation.
    timeout: Duration,
    /// The caller's deadline.
    deadline: Option<Instant>,
    guard: RegistryGuard,
    queue_scans: Arc<Offload>,
}

impl LocalClient {
    /// Creates a client. The caller's deadline applies to all operations together, and the server's timeout to each
    /// one.
    pub(crate) fn new(service: &Service, context: &Context) -> Self {
        Self {
            store: service.store.clone(),
            caller: context.ctx.caller.clone(),
            timeout: service.store.config().request_timeout,
            deadline: context
                .client_remaining()
                .map(|remaining| Instant::now() + remaining),
            guard: context.guard.clone(),
            queue_scans: service.queue_scans.clone(),
        }
    }

    /// Returns a client that acts as the node itself, since the caller may have disconnected or lost its permissions.
    pub(crate) fn for_cleanup(&self) -> Self {
        Self {
            store: self.store.clone(),
            caller: Caller::Node,
            timeout: self.timeout,
            deadline: None,
            guard: self.guard.clone(),
            queue_scans: self.queue_scans.clone(),
        }
    }

    fn request_context(&self) -> RequestContext {
        let remaining = self
            .deadline
            .map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let timeout = remaining.map_or(self.timeout, |remaining| remaining.min(self.timeout));
        RequestContext::for_caller(self.caller.clone(), timeout)
    }

    /// Performs a linearizable range read.
    pub(crate) async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        let access = Access::Read(&request.key, &request.range_end);
        let view = self.store.read(&self.request_context(), access).await;
        let view = view.map_err(call_error)?;
        let mut revision = view.revision;
        let inline =
            self.store
                .reader()
                .range_with_budget(&view, request, MAX_INLINE_READ_COST, &|| true);
        drop(view);
        let result = match inline {
            Ok(Ok(Some(output))) => Ok(Ok(output)),
            // Scanning thousands of waiters must not block the other connections of this thread.
            Ok(Ok(None)) => {
                self.store.metrics().lock_queue_scans.inc();
                let (reader, request) = (self.store.reader().clone(), request.clone());
                let scan = move |_: &CancellationFlag| {
                    let view = reader.view();
                    (view.revision, reader.range(&view, &request))
                };
                let (scanned_revision, result) = self
                    .with_deadline(self.queue_scans.run(None, scan))
                    .await??;
                revision = scanned_revision;
                result
            }
            Ok(Err(rejection)) => Ok(Err(rejection)),
            Err(error) => Err(error),
        };
        self.guard.check_read(&request.key, &request.range_end)?;
        let output = result
            .map_err(|error| store_failure(&self.store, &error))?
            .map_err(|rejection| status::as_unknown(&Status::from(&rejection)))?;
        Ok(RangeResponse {
            header: Some(self.store.header(revision)),
            kvs: output.records.iter().map(Record::to_key_value).collect(),
            more: output.more,
            count: output.count,
        })
    }

    /// Executes a transaction and fills in its response header.
    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.guard.check_txn(&request)?;
        let response = self
            .store
            .propose(&self.request_context(), Op::Txn(request))
            .await;
        match response.map_err(call_error)? {
            CommandResponse::Txn(mut response) => {
                let revision = response.header.map_or(0, |header| header.revision);
                response.header = Some(self.store.header(revision));
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    /// Returns `requested_id`, or grants a new lease if it is 0.
    pub(crate) async fn lease(&self, service: &Service, requested_id: i64) -> Result<i64, Status> {
        if requested_id != 0 {
            return Ok(requested_id);
        }
        let request = LeaseGrantRequest {
            ttl: DEFAULT_SESSION_TTL,
            id: 0,
        };
        let ctx = self.request_context();
        let granted = service.store.grant_lease(&ctx, request).await;
        granted
            .map(|granted| granted.id)
            .map_err(|error| status::as_unknown(&error.into()))
    }

    /// Waits until no key with the prefix was created before the revision `created`.
    pub(crate) async fn wait_for_predecessors(
        &self,
        prefix: &[u8],
        created: i64,
    ) -> Result<(), Status> {
        let predecessor_request = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: created - 1,
            ..first_created(prefix)
        };
        while let found = self.range(&predecessor_request).await?
            && let Some(predecessor) = found.kvs.first()
        {
            let revision = found.header.map_or(0, |header| header.revision);
            let mut watcher =
                Watcher::new(self, KeyRange::new(&predecessor.key, &[]), revision + 1);
            loop {
                let events = self.with_deadline(watcher.next()).await??;
                // `None` means that a compaction canceled the watcher, so read the range again.
                if events.is_none_or(|batch| batch.events.iter().any(is_delete)) {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Awaits `future` until the caller's deadline.
    pub(crate) async fn with_deadline<F: Future>(&self, future: F) -> Result<F::Output, Status> {
        let Some(deadline) = self.deadline else {
            return Ok(future.await);
        };
        tokio::time::timeout_at(deadline.into(), future)
            .await
            .map_err(|_| status::DEADLINE_EXCEEDED)
    }
}

/// Converts an error the way etcd's Lock and Election services pass it on.
fn call_error(error: NodeError) -> Status {
    status::as_unknown(&Status::from(error))
}

/// Builds a request for the key with the lowest create revision under `prefix`.
pub(crate) fn first_created(prefix: &[u8]) -> RangeRequest {
    RangeRequest {
        key: prefix.to_vec().into(),
        range_end: end_of_prefix(prefix).into(),
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        limit: 1,
        ..RangeRequest::default()
    }
}

/// Returns the key of a lock waiter or election candidate. There is one per name and lease.
pub(crate) fn waiter_key(name: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    [
        name,
        format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes(),
    ]
    .concat()
}

/// Returns the prefix of all keys of a lock or election.
pub(crate) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// Builds a comparison on the key's create revision. Revision 0 means that the key does not exist.
pub(crate) fn created_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Builds a transaction that deletes a key, unless it has been recreated since revision `created`.
pub(crate) fn remove(key: &Bytes, created: i64) -> TxnRequest {
    let delete = DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    };
    TxnRequest {
        compare: vec![created_at(key, created)],
        success: vec![operation(Operation::RequestDeleteRange(delete))],
        failure: Vec::new(),
    }
}

/// Wraps a request as a transaction operation.
pub(crate) fn operation(request: Operation) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// Returns the keys read by the transaction's operation at `index`.
pub(crate) fn range_result(response: &TxnResponse, index: usize) -> &[KeyValue] {
    match response
        .responses
        .get(index)
        .and_then(|op| op.response.as_ref())
    {
        Some(OpResponse::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

/// Returns whether an event is a deletion.
pub(crate) fn is_delete(event: &Event) -> bool {
    event.r#type == holdfast_proto::etcd::mvccpb::event::EventType::Delete as i32
}

/// A watcher on one range.
pub(crate) struct Watcher {
    listener: LocalWatcher,
    cluster_id: u64,
    member_id: u64,
}

/// The events of one watch response.
pub(crate) struct EventBatch {
    pub(crate) header: ResponseHeader,
    pub(crate) events: Vec<Event>,
}

impl Watcher {
    /// Watches a range starting at `start_revision`.
    pub(crate) fn new(client: &LocalClient, range: Option<KeyRange>, start_revision: i64) -> Self {
        let create = Create {
            caller: client.caller.clone(),
            ..Create::new(range, start_revision)
        };
        let hub = client.store.hub();
        let identity = hub.identity();
        Self {
            listener: LocalWatcher::new(hub, create),
            cluster_id: identity.cluster_id,
            member_id: identity.member_id,
        }
    }

    /// Returns the next events, or `None` if a compaction canceled the watcher.
    pub(crate) async fn next(&mut self) -> Result<Option<EventBatch>, Status> {
        loop {
            match self.listener.next().await {
                Ok(WatchUpdate::Events {
                    revision,
                    term,
                    events,
                }) => {
                    let header = ResponseHeader {
                        cluster_id: self.cluster_id,
                        member_id: self.member_id,
                        revision,
                        raft_term: term,
                    };
                    return Ok(Some(EventBatch { header, events }));
                }
                Ok(WatchUpdate::Progress(_)) => {}
                Ok(WatchUpdate::Compacted(_) | WatchUpdate::Ended) => return Ok(None),
                Err(End::Stopped) => return Err(status::STOPPED),
                Err(End::StoreFailed) => return Err(status::STORE_FAILURE),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_locks_and_elections_are_named_as_in_etcd_clients() {
        assert_eq!(waiter_key(b"name", 0x1f), b"name/1f");
        assert_eq!(waiter_key(b"", -8), b"/-8");
    }
}

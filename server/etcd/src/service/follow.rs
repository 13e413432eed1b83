//! Reads, writes and waits for keys inside the server, for the services that are built on keys: locks and elections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_net::offload::{Offload, Wanted};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as Answered;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse,
};
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_state::auth::Access;
use holdfast_state::{CommandResponse, Record};
use holdfast_store::auth::Caller;
use holdfast_store::raft::node::{Call, Node};
use holdfast_store::types::CallError;
use holdfast_store::watch::{Create, End, KeyRange, Listener, Told, end_of_prefix};

use super::error::{self, Status};
use super::guard::Guard;
use super::{Context, Service, kv};

/// Time to live of a lease that the server grants for a caller without one, in seconds; as in etcd.
const OWN_LEASE: i64 = 60;

/// What a service does in the caller's name.
pub(super) struct Inside {
    node: Node,
    caller: Caller,
    /// The time limit of each step.
    timeout: Duration,
    /// When the caller's own time is up.
    until: Option<Instant>,
    guard: Guard,
    queue_scans: Arc<Offload>,
}

impl Inside {
    /// All steps together must meet the caller's own deadline, and each step the server's.
    pub(super) fn new(service: &Service, context: &Context) -> Self {
        Self {
            node: service.node.clone(),
            caller: context.call.caller.clone(),
            timeout: service.member.config.request_timeout,
            until: context.client_left().map(|left| Instant::now() + left),
            guard: context.guard.clone(),
            queue_scans: service.queue_scans.clone(),
        }
    }

    /// The same to clean up, in the node's own name: the caller may be gone, or have lost its right.
    pub(super) fn alone(&self) -> Self {
        Self {
            node: self.node.clone(),
            caller: Caller::Node,
            timeout: self.timeout,
            until: None,
            guard: self.guard.clone(),
            queue_scans: self.queue_scans.clone(),
        }
    }

    fn call(&self) -> Call {
        let left = self
            .until
            .map(|until| until.saturating_duration_since(Instant::now()));
        let timeout = left.map_or(self.timeout, |left| left.min(self.timeout));
        Call::of(self.caller.clone(), timeout)
    }

    /// The keys of a range, of the newest state.
    pub(super) async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        let asked = Access::Read(&request.key, &request.range_end);
        let view = self.node.read(&self.call(), asked, false).await;
        let view = view.map_err(inner)?;
        let mut revision = view.revision;
        let short = self
            .node
            .reader()
            .range_within(&view, request, kv::SHORT_READ, &|| true);
        drop(view);
        let found = match short {
            Ok(Ok(Some(answer))) => Ok(Ok(answer)),
            // Finding one's place among thousands of waiters must not hold up the other connections of this thread.
            Ok(Ok(None)) => {
                self.node.metrics().lock_queue_scans.inc();
                let (reader, request) = (self.node.reader().clone(), request.clone());
                let scan = move |_: &Wanted| {
                    let view = reader.view();
                    (view.revision, reader.range(&view, &request))
                };
                let (newer, found) = self.in_time(self.queue_scans.run(None, scan)).await??;
                revision = newer;
                found
            }
            Ok(Err(refusal)) => Ok(Err(refusal)),
            Err(error) => Err(error),
        };
        self.guard.read(&request.key, &request.range_end)?;
        let answer = found
            .map_err(|error| kv::fault(&self.node, &error))?
            .map_err(|refusal| error::inner(&Status::from(&refusal)))?;
        Ok(RangeResponse {
            header: Some(self.node.header(revision)),
            kvs: answer.records.iter().map(Record::to_key_value).collect(),
            more: answer.more,
            count: answer.count,
        })
    }

    /// Carries out a transaction; its header is filled in.
    pub(super) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.guard.txn(&request)?;
        let answer = self.node.propose(&self.call(), Op::Txn(request)).await;
        match answer.map_err(inner)? {
            CommandResponse::Txn(mut answer) => {
                let revision = answer.header.map_or(0, |header| header.revision);
                answer.header = Some(self.node.header(revision));
                Ok(answer)
            }
            _ => Err(kv::mismatch()),
        }
    }

    /// The lease that a caller names, or one that is granted for it.
    pub(super) async fn lease(&self, service: &Service, named: i64) -> Result<i64, Status> {
        if named != 0 {
            return Ok(named);
        }
        let request = LeaseGrantRequest {
            ttl: OWN_LEASE,
            id: 0,
        };
        let granted = service.grant_lease(&self.call(), request).await;
        granted
            .map(|granted| granted.id)
            .map_err(|status| error::inner(&status))
    }

    /// Waits until no key with the prefix was created before the revision `created`.
    pub(super) async fn wait_for_turn(&self, prefix: &[u8], created: i64) -> Result<(), Status> {
        let newest_before = RangeRequest {
            sort_order: SortOrder::Descend as i32,
            max_create_revision: created - 1,
            ..oldest(prefix)
        };
        while let found = self.range(&newest_before).await?
            && let Some(before) = found.kvs.first()
        {
            let revision = found.header.map_or(0, |header| header.revision);
            let mut watching = Watching::new(self, KeyRange::new(&before.key, &[]), revision + 1);
            loop {
                let events = self.in_time(watching.next()).await??;
                // None: a compaction ended the watcher, so read the range again.
                if events.is_none_or(|seen| seen.events.iter().any(is_delete)) {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Waits for `future`, but only until the caller's time is up.
    pub(super) async fn in_time<F: Future>(&self, future: F) -> Result<F::Output, Status> {
        let Some(until) = self.until else {
            return Ok(future.await);
        };
        tokio::time::timeout_at(until.into(), future)
            .await
            .map_err(|_| error::DEADLINE_EXCEEDED)
    }
}

/// The error of another service of this server, as etcd's locks and elections pass it on.
fn inner(error: CallError) -> Status {
    error::inner(&Status::from(error))
}

/// Asks for the key with a prefix that was created first.
pub(super) fn oldest(prefix: &[u8]) -> RangeRequest {
    RangeRequest {
        key: prefix.to_vec().into(),
        range_end: end_of_prefix(prefix).into(),
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        limit: 1,
        ..RangeRequest::default()
    }
}

/// The key of a client that takes part under a name: one for each lease.
pub(super) fn place(name: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    [
        name,
        format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes(),
    ]
    .concat()
}

/// What all keys under a name begin with.
pub(super) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// A condition: the key was created at this revision. With 0, the condition is that there is no such key.
pub(super) fn created_at(key: &[u8], revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Removes a key that was created at this revision. If somebody has made it again since, it stays.
pub(super) fn remove(key: &Bytes, created: i64) -> TxnRequest {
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

/// An operation of a transaction.
pub(super) fn operation(request: Operation) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// The keys that an operation of a transaction found.
pub(super) fn found(answer: &TxnResponse, place: usize) -> &[KeyValue] {
    match answer
        .responses
        .get(place)
        .and_then(|op| op.response.as_ref())
    {
        Some(Answered::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

/// Whether an event is the end of a key.
pub(super) fn is_delete(event: &Event) -> bool {
    event.r#type == holdfast_proto::etcd::mvccpb::event::EventType::Delete as i32
}

/// One watcher of one range.
pub(super) struct Watching {
    listener: Listener,
    cluster_id: u64,
    member_id: u64,
}

/// Events of one response.
pub(super) struct Seen {
    pub(super) header: ResponseHeader,
    pub(super) events: Vec<Event>,
}

impl Watching {
    /// Watches a range from a revision on.
    pub(super) fn new(inside: &Inside, range: Option<KeyRange>, start_revision: i64) -> Self {
        let create = Create {
            caller: inside.caller.clone(),
            ..Create::plain(range, start_revision)
        };
        let hub = inside.node.hub();
        let identity = hub.identity();
        Self {
            listener: Listener::new(hub, create),
            cluster_id: identity.cluster_id,
            member_id: identity.member_id,
        }
    }

    /// The next events; none if a compaction ended the watcher.
    pub(super) async fn next(&mut self) -> Result<Option<Seen>, Status> {
        loop {
            match self.listener.next().await {
                Ok(Told::Events {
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
                    return Ok(Some(Seen { header, events }));
                }
                Ok(Told::Progress(_)) => {}
                Ok(Told::Compacted(_) | Told::Ended) => return Ok(None),
                Err(End::Stopped) => return Err(error::STOPPED),
                Err(End::Fault) => return Err(error::STORE_FAULT),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_locks_and_elections_are_named_as_in_etcd_clients() {
        assert_eq!(place(b"name", 0x1f), b"name/1f");
        assert_eq!(place(b"", -8), b"/-8");
    }
}

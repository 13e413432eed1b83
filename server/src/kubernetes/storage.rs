//! Implements the API server's [`Storage`] trait for a [`Store`].

use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::future::BoxFuture;
use holdfast_apiserver::storage::codec::Encoded;
use holdfast_apiserver::storage::keys::{OBJECT_PREFIX, end_of_prefix};
use holdfast_apiserver::storage::{
    Compare, Event, KeyRange, KeyValue, KeyVersion, Op, PAGE_BYTES, RangeRequest, RangeResponse,
    Snapshot, Storage, StorageError, Txn, WatchClosed, WatchRequest, WatchResponse, Watcher,
};
use holdfast_etcd::registry_guard;
use holdfast_proto::command::command;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::{etcdserverpb, mvccpb};
use holdfast_state::{CommandResponse, Record, RequestError, StoreError, View};
use holdfast_store::request::{InvalidRequest, NodeError, RequestContext};
use holdfast_store::watch::{Create, LocalWatcher, WatchUpdate};
use holdfast_store::{Store, watch};

/// The storage of the Kubernetes API.
pub(crate) struct NodeStorage {
    store: Store,
}

impl NodeStorage {
    pub(crate) fn new(store: Store) -> Self {
        Self { store }
    }

    /// Converts the errors of a read. A read error of the database stops the member.
    fn check_read<T>(
        &self,
        result: Result<Result<T, RequestError>, StoreError>,
    ) -> Result<T, StorageError> {
        let result = result.map_err(|error| {
            self.store
                .stop_with_error(format!("an object cannot be read: {error}"));
            StorageError::Unreadable
        })?;
        result.map_err(|rejection| from_node_error(rejection.into()))
    }

    /// Fails if another program, such as kube-apiserver, owns the keys under `/registry/`.
    pub(crate) fn check_ownership(&self) -> Result<(), String> {
        let snapshot = self.snapshot();
        if registry_guard::MARKER.is_set(view(&snapshot)) {
            return Ok(());
        }
        let first = |prefix: &'static str| {
            let request = RangeRequest {
                limit: 1,
                ..RangeRequest::prefix(prefix)
            };
            let found = self.range(&snapshot, &request);
            found
                .map(|mut found| found.records.next())
                .map_err(|error| format!("cannot read {prefix}: {error:?}"))
        };
        // Data that predates the marker has no key of Holdfast's own if tokens were signed with a key from a file.
        let is_own = first("/registry/services/specs/default/kubernetes")?.is_some_and(|service| {
            String::from_utf8_lossy(&service.value.into_storage())
                .contains(r#""manager":"holdfast""#)
        });
        match first(OBJECT_PREFIX)? {
            Some(record) if !is_own => Err(format!(
                "cannot serve the Kubernetes API: kube-apiserver or another etcd client wrote the keys under {OBJECT_PREFIX}, \
                 such as {}, and Holdfast's API cannot take them over. They are unchanged. To serve them through \
                 kube-apiserver, turn the API off with --listen-api-urls=''. To use Holdfast's API, start with an empty data \
                 directory and apply your manifests",
                record.key.escape_ascii()
            )),
            _ => Ok(()),
        }
    }
}

fn to_range(request: &RangeRequest) -> etcdserverpb::RangeRequest {
    etcdserverpb::RangeRequest {
        key: request.key.clone(),
        range_end: request.range_end.clone(),
        revision: request.revision,
        limit: request.limit,
        keys_only: request.keys_only,
        count_only: request.count_only,
        ..Default::default()
    }
}

impl Storage for NodeStorage {
    fn snapshot(&self) -> Snapshot {
        let view = self.store.reader().view();
        Snapshot {
            revision: view.revision,
            compact_revision: view.compact_revision,
            handle: view,
        }
    }

    fn range(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<RangeResponse, StorageError> {
        let response = self
            .store
            .reader()
            .range(view(snapshot), &to_range(request));
        let response = self.check_read(response)?;
        Ok(RangeResponse {
            records: Box::new(response.records.into_iter().map(from_record)),
            count: response.count,
        })
    }

    fn page(
        &self,
        snapshot: &Snapshot,
        request: &RangeRequest,
    ) -> Result<Vec<KeyValue>, StorageError> {
        let reader = self.store.reader();
        let is_past = ![0, snapshot.revision].contains(&request.revision);
        let pin = is_past.then(|| reader.pin(request.revision)).transpose();
        let pin = self.check_read(Ok(pin))?;
        let page = reader.page(
            view(snapshot),
            pin.as_ref(),
            &to_range(request),
            PAGE_BYTES as u64,
            u64::MAX,
            &|| true,
        );
        let records = self.check_read(page)?.expect("the work is not limited");
        Ok(records.into_iter().map(from_record).collect())
    }

    fn revisions(&self, snapshot: &Snapshot, key: &str) -> Option<(i64, i64)> {
        view(snapshot).index.revisions(key.as_bytes())
    }

    fn stored_size(&self, snapshot: &Snapshot, key: &str) -> usize {
        view(snapshot).index.stored_len(key.as_bytes())
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), StorageError>> {
        Box::pin(async {
            // Yield, so that requests that arrived together share one ReadIndex round trip.
            tokio::task::yield_now().await;
            let ctx = self.store.context();
            self.store.read_barrier(&ctx).await.map_err(from_node_error)
        })
    }

    fn txn(
        &self,
        mut txn: Txn,
        author: String,
    ) -> BoxFuture<'_, Result<Option<i64>, StorageError>> {
        Box::pin(async move {
            let marker = registry_guard::KEY.as_bytes();
            let is_object = |op: &Op| matches!(op, Op::Put { key, .. } if key.starts_with(OBJECT_PREFIX.as_bytes()));
            if self.store.reader().view().index.revisions(marker).is_none()
                && txn.ops.iter().any(is_object)
            {
                self.check_ownership().map_err(StorageError::Internal)?;
                txn.ops.push(Op::Put {
                    key: Bytes::from_static(marker),
                    value: Encoded::from_storage(Bytes::from_static(b"{}")),
                    lease: 0,
                });
            }
            let request = etcdserverpb::TxnRequest {
                compare: txn.compares.into_iter().map(to_compare).collect(),
                success: txn.ops.into_iter().map(to_request_op).collect(),
                failure: Vec::new(),
            };
            let ctx = RequestContext {
                author,
                has_relaxed_limits: true,
                ..self.store.context()
            };
            // Yield, so that requests that arrived together share one log entry. Otherwise the first ones would each get
            // an entry while this thread still works on the others.
            tokio::task::yield_now().await;
            match self
                .store
                .propose(&ctx, command::Op::Txn(request))
                .await
                .map_err(from_node_error)?
            {
                CommandResponse::Txn(response) => {
                    let revision = response.header.map_or(0, |header| header.revision);
                    Ok(response.succeeded.then_some(revision))
                }
                _ => Err(StorageError::Unreadable),
            }
        })
    }

    fn watch(&self, request: WatchRequest) -> Box<dyn Watcher> {
        let range = match &request.keys {
            KeyRange::Key(key) => watch::KeyRange::new(key.as_bytes(), &[]),
            KeyRange::Prefix(prefix) => {
                watch::KeyRange::new(prefix.as_bytes(), &end_of_prefix(prefix))
            }
            KeyRange::All => Some(watch::KeyRange::All),
        };
        let create = Create {
            prev_kv: request.with_prev_value,
            ..Create::new(range, request.start_revision)
        };
        Box::new(NodeWatcher(LocalWatcher::new(self.store.hub(), create)))
    }

    fn grant_lease(&self, id: i64, ttl: i64) -> BoxFuture<'_, Result<i64, StorageError>> {
        Box::pin(async move {
            let op = command::Op::LeaseGrant(etcdserverpb::LeaseGrantRequest { ttl, id });
            let ctx = self.store.context();
            match self
                .store
                .propose(&ctx, op)
                .await
                .map_err(from_node_error)?
            {
                CommandResponse::LeaseGrant(response) => Ok(response.id),
                _ => Err(StorageError::Unreadable),
            }
        })
    }

    fn lease_exists(&self, id: i64) -> bool {
        self.store.reader().leases().lease_ttl(id).is_some()
    }

    fn previous_value(&self, key: &[u8], revision: i64) -> Result<Option<Encoded>, StorageError> {
        let previous = self
            .store
            .reader()
            .previous(key, revision)
            .map_err(|_| StorageError::Unreadable)?;
        Ok(previous.map(|record| from_record(record).value))
    }

    fn history(
        &self,
        key: &[u8],
        max_revision: i64,
        visit: &mut dyn FnMut(KeyVersion) -> bool,
    ) -> Result<(), StorageError> {
        let result = self
            .store
            .reader()
            .versions(key, max_revision, &mut |version| {
                visit(KeyVersion {
                    record: from_record(version.record),
                    is_delete: version.is_delete,
                    time_ms: version.time_ms,
                    author: version.author,
                })
            });
        result.map_err(|error| {
            self.store
                .stop_with_error(format!("a history cannot be read: {error}"));
            StorageError::Unreadable
        })
    }

    fn is_leader(&self) -> bool {
        self.store.status().is_leader
    }

    fn has_leader(&self) -> bool {
        !self.store.is_isolated()
    }

    fn cut_off(&self) -> tokio::sync::watch::Receiver<bool> {
        self.store.cut_off()
    }

    fn now(&self) -> i64 {
        i64::try_from(self.store.wall_ms() / 1000).unwrap_or(i64::MAX)
    }

    fn monotonic_now(&self) -> Duration {
        self.store.now()
    }
}

struct NodeWatcher(LocalWatcher);

impl Watcher for NodeWatcher {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchResponse, WatchClosed>> {
        // The future keeps no state of its own, so it can be recreated for each poll.
        pin!(self.0.next()).poll(context).map(|response| {
            Ok(match response.map_err(|_| WatchClosed)? {
                WatchUpdate::Events {
                    revision, events, ..
                } => WatchResponse::Events {
                    revision,
                    events: events.into_iter().filter_map(from_event).collect(),
                },
                WatchUpdate::Progress(revision) => WatchResponse::Progress(revision),
                WatchUpdate::Compacted(revision) => WatchResponse::Compacted(revision),
                WatchUpdate::Ended => WatchResponse::Canceled,
            })
        })
    }

    fn request_progress(&self) {
        self.0.request_progress();
    }
}

fn view(snapshot: &Snapshot) -> &View {
    snapshot
        .handle
        .downcast_ref()
        .expect("snapshots come from NodeStorage::snapshot")
}

/// Converts a record without copying it: the key and the value are slices of its buffer.
fn from_record(record: Record) -> KeyValue {
    struct Owner(Record);

    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            self.0.encoded()
        }
    }

    let fields = record.fields();
    let range_of = |field: &[u8]| -> Range<usize> {
        // An empty field does not point into the buffer.
        if field.is_empty() {
            return 0..0;
        }
        let start = field.as_ptr().addr() - record.encoded().as_ptr().addr();
        start..start + field.len()
    };
    let (key_range, value_range) = (range_of(fields.key), range_of(fields.value));
    let (create_revision, mod_revision, lease) =
        (fields.create_revision, fields.mod_revision, fields.lease);
    let mut key = Bytes::from_owner(Owner(record));
    let value = Encoded::from_storage(key.slice(value_range));
    key.truncate(key_range.end);
    key.advance(key_range.start);
    KeyValue {
        key,
        value,
        create_revision,
        mod_revision,
        lease,
    }
}

fn from_event(event: mvccpb::Event) -> Option<Event> {
    let kv = event.kv?;
    Some(Event {
        is_delete: event.r#type == mvccpb::event::EventType::Delete as i32,
        kv: KeyValue {
            key: kv.key,
            value: Encoded::from_storage(kv.value),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            lease: kv.lease,
        },
        prev_value: event.prev_kv.map(|kv| Encoded::from_storage(kv.value)),
    })
}

fn to_compare(compare: Compare) -> etcdserverpb::Compare {
    let (key, range_end, result, target, value) = match compare {
        Compare::ModRevision(key, revision) => (
            key,
            Bytes::new(),
            CompareResult::Equal,
            CompareTarget::Mod,
            TargetUnion::ModRevision(revision),
        ),
        Compare::CreateRevision(key, revision) => (
            key,
            Bytes::new(),
            CompareResult::Equal,
            CompareTarget::Create,
            TargetUnion::CreateRevision(revision),
        ),
        Compare::UnmodifiedSince(keys, revision) => (
            keys.start,
            keys.end,
            CompareResult::Less,
            CompareTarget::Mod,
            TargetUnion::ModRevision(revision + 1),
        ),
    };
    etcdserverpb::Compare {
        result: result as i32,
        target: target as i32,
        key,
        range_end,
        target_union: Some(value),
    }
}

fn to_request_op(op: Op) -> etcdserverpb::RequestOp {
    use etcdserverpb::request_op::Request;
    let request = match op {
        Op::Put { key, value, lease } => Request::RequestPut(etcdserverpb::PutRequest {
            key,
            value: value.into_storage(),
            lease,
            ..Default::default()
        }),
        Op::Delete(key) => Request::RequestDeleteRange(etcdserverpb::DeleteRangeRequest {
            key,
            ..Default::default()
        }),
    };
    etcdserverpb::RequestOp {
        request: Some(request),
    }
}

fn from_node_error(error: NodeError) -> StorageError {
    match error {
        NodeError::Rejected(RequestError::Compacted {
            requested,
            compacted,
        }) => StorageError::Compacted {
            requested,
            compacted,
        },
        NodeError::Rejected(RequestError::FutureRevision { requested, current }) => {
            StorageError::FutureRevision { requested, current }
        }
        NodeError::Invalid(InvalidRequest::TooLarge) => StorageError::TooLarge,
        NodeError::Invalid(_) | NodeError::Rejected(_) | NodeError::Store(_) => {
            StorageError::Internal(error.to_string())
        }
        NodeError::TooManyRequests => StorageError::TooManyRequests,
        NodeError::NoSpace => StorageError::NoSpace,
        NodeError::UnsupportedByCluster => StorageError::Unsupported(error.to_string()),
        NodeError::TooLarge => StorageError::TooLarge,
        NodeError::NoLeader => StorageError::NoLeader,
        NodeError::LeaderChanged | NodeError::Timeout => {
            StorageError::Interrupted(error.to_string())
        }
        NodeError::Stopped => StorageError::Stopped,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_apiserver::storage::keys;

    use super::*;

    #[test]
    fn the_etcd_port_guards_the_key_that_the_api_server_signs_with() {
        assert_eq!(registry_guard::SIGNING_KEY, keys::SIGNING_KEY);
    }
}

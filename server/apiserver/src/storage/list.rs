//! The cursor of a list, which holds a bounded part of it in memory. If the selector determines the candidate keys, no
//! other objects are read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::cacher::has_node_index;
use super::client::StorageClient;
use super::codec::with_key;
use super::keys::next_key;
use super::predicate::SelectionPredicate;
use super::{KeyValue, PAGE_BYTES, RangeRequest, Snapshot};

/// How long objects are filtered or encoded before yielding to the other connections on the thread.
pub(crate) const YIELD_INTERVAL: Duration = Duration::from_millis(2);

/// How much of a list is read before the response begins. The rest is read while the client receives it.
pub(crate) const MAX_BUFFERED_BYTES: usize = 32 << 20;

/// The minimum number of objects that a filtered list with a limit reads at once.
const MIN_FILTERED_PAGE: i64 = 500;

/// The field by which pods are indexed.
const NODE_NAME_FIELD: &str = "spec.nodeName";

/// Makes a long loop yield every [`YIELD_INTERVAL`].
#[derive(Clone)]
pub(crate) struct TimeSlice(Instant);

impl TimeSlice {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) async fn yield_if_used(&mut self) {
        if self.0.elapsed() >= YIELD_INTERVAL {
            tokio::task::yield_now().await;
            *self = Self::start();
        }
    }
}

/// The parameters of a list.
pub(crate) struct ListQuery<'a> {
    pub(crate) resource: &'a Arc<ApiResource>,
    /// Empty for all namespaces, and for cluster-scoped resources.
    pub(crate) namespace: &'a str,
    pub(crate) predicate: &'a SelectionPredicate,
    /// The first key.
    pub(crate) from: &'a str,
    /// The revision to read at. It must not be newer than the snapshot.
    pub(crate) revision: i64,
    /// The maximum number of objects to buffer; 0 for no limit.
    pub(crate) limit: i64,
}

impl ListQuery<'_> {
    /// Returns the range of all keys that can match.
    pub(crate) fn range(&self) -> RangeRequest {
        RangeRequest {
            key: Bytes::copy_from_slice(self.from.as_bytes()),
            revision: self.revision,
            ..RangeRequest::prefix(&self.resource.key(self.namespace, ""))
        }
    }

    /// Returns the only key that can match, if the selector requires a name.
    pub(crate) fn key(&self) -> Option<String> {
        let is_single_namespace = !self.resource.namespaced || !self.namespace.is_empty();
        let name = self
            .predicate
            .selector
            .name()
            .filter(|_| is_single_namespace)?;
        Some(self.resource.key(self.namespace, name))
    }
}

/// Returns the node name if a predicate selects exactly the pods on one node.
pub(crate) fn selected_node<'a>(
    resource: &ApiResource,
    predicate: &'a SelectionPredicate,
) -> Option<&'a str> {
    let selector = &predicate.selector;
    let node = selector.fields.sole_exact_match(NODE_NAME_FIELD);
    node.filter(|_| has_node_index(resource) && selector.labels.is_everything())
}

/// The objects of a list, in key order.
///
/// It holds no snapshot, so a slow client delays no garbage collection. If a compaction overtakes it, it fails.
#[derive(Clone, Default)]
pub(crate) struct Cursor {
    buffer: VecDeque<KeyValue>,
    /// The source of the objects after the buffered ones.
    rest: Option<Box<Scanner>>,
}

impl Cursor {
    /// Returns the objects that have been read, but not returned yet.
    pub(crate) fn buffered(&self) -> &VecDeque<KeyValue> {
        &self.buffer
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.iter().map(|record| record.value.size()).sum()
    }

    /// Ends the list after the buffered objects. Returns whether more may have followed.
    pub(crate) fn truncate(&mut self) -> bool {
        self.rest.take().is_some()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<KeyValue>, Status> {
        while self.buffer.is_empty()
            && let Some(rest) = &mut self.rest
        {
            let page = rest.read(&rest.storage.snapshot(), 0)?;
            if page.is_empty() {
                self.rest = None;
            } else {
                self.buffer = Box::pin(rest.filter(page, i64::MAX)).await?.into();
            }
        }
        Ok(self.buffer.pop_front())
    }
}

/// Reads, converts and filters a list page by page.
#[derive(Clone)]
struct Scanner {
    storage: StorageClient,
    resource: Arc<ApiResource>,
    predicate: SelectionPredicate,
    /// The keys that have not been examined yet.
    range: RangeRequest,
    /// The only keys that can match, in order, if they are known.
    candidates: Option<Vec<Bytes>>,
    slice: TimeSlice,
}

impl Scanner {
    /// Reads the next page, which is empty at the end. `limit` is a hint.
    fn read(&mut self, snapshot: &Snapshot, limit: i64) -> Result<Vec<KeyValue>, Status> {
        let Some(candidates) = &self.candidates else {
            self.range.limit = limit;
            return self.storage.next_page(snapshot, &mut self.range);
        };
        let (mut page, mut bytes) = (Vec::new(), 0);
        for key in &candidates[candidates.partition_point(|key| *key < self.range.key)..] {
            let request = RangeRequest {
                key: key.clone(),
                revision: self.range.revision,
                ..RangeRequest::default()
            };
            let found = self.storage.range(snapshot, &request)?.records;
            page.extend(found.inspect(|record| bytes += record.value.size()));
            self.range.key = next_key(key);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        Ok(page)
    }

    /// Returns up to `limit` matches of the page that was just read. The scan continues after them.
    async fn filter(
        &mut self,
        mut page: Vec<KeyValue>,
        limit: i64,
    ) -> Result<Vec<KeyValue>, Status> {
        self.storage
            .convert_records(&self.resource, &mut page)
            .await?;
        if self.predicate.selector.is_everything() && page.len() as i64 <= limit {
            self.slice.yield_if_used().await;
            return Ok(page);
        }
        let mut matched = Vec::new();
        for record in page {
            if matched.len() as i64 == limit {
                self.range.key = record.key;
                break;
            }
            self.slice.yield_if_used().await;
            if self
                .predicate
                .matches(&record.value, &self.resource)
                .map_err(with_key(&record))?
            {
                matched.push(record);
            }
        }
        Ok(matched)
    }
}

impl StorageClient {
    /// Starts a list, and buffers its first objects: up to the limit, and about [`MAX_BUFFERED_BYTES`].
    pub(crate) async fn list(
        &self,
        snapshot: &Snapshot,
        query: &ListQuery<'_>,
    ) -> Result<Cursor, Status> {
        let candidates = self.candidate_keys(snapshot, query).await;
        let mut scanner = Box::new(Scanner {
            storage: self.clone(),
            resource: query.resource.clone(),
            predicate: query.predicate.clone(),
            range: query.range(),
            candidates,
            slice: TimeSlice::start(),
        });
        let min_page = if query.predicate.selector.is_everything() {
            1
        } else {
            MIN_FILTERED_PAGE
        };
        let limit = if query.limit > 0 {
            query.limit
        } else {
            i64::MAX
        };
        let (mut buffer, mut bytes) = (VecDeque::new(), 0);
        loop {
            let wanted = limit - buffer.len() as i64;
            let is_full = wanted == 0 || bytes >= MAX_BUFFERED_BYTES;
            let page = scanner.read(snapshot, if is_full { 1 } else { wanted.max(min_page) })?;
            let Some(first) = page.first() else {
                return Ok(Cursor { buffer, rest: None });
            };
            if is_full {
                scanner.range.key = Bytes::copy_from_slice(&first.key);
                return Ok(Cursor {
                    buffer,
                    rest: Some(scanner),
                });
            }
            let matched = scanner.filter(page, wanted).await?;
            bytes += matched
                .iter()
                .map(|record| record.value.size())
                .sum::<usize>();
            buffer.extend(matched);
        }
    }

    /// Returns the keys of all objects that can match, if they are known.
    async fn candidate_keys(
        &self,
        snapshot: &Snapshot,
        query: &ListQuery<'_>,
    ) -> Option<Vec<Bytes>> {
        if let Some(key) = query.key() {
            return Some(vec![key.into()]);
        }
        let ListQuery {
            resource, revision, ..
        } = *query;
        let fields = &query.predicate.selector.fields;
        let is_latest = revision == snapshot.revision;
        let node = fields.requires_exact_match(NODE_NAME_FIELD);
        let node = node.filter(|_| has_node_index(resource) && is_latest)?;
        let pods = self.cacher.pod_keys_on_node(self, resource, node, revision);
        let mut keys = pods.await?;
        let prefix = resource.key(query.namespace, "");
        keys.retain(|key| key.starts_with(prefix.as_bytes()));
        Some(keys)
    }
}

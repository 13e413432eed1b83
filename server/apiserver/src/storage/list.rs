//! Filtered lists. If the selector determines the candidate keys, no other objects are read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::cacher::has_node_index;
use super::client::{PAGE_SIZE, StorageClient};
use super::codec::with_key;
use super::keys::{end_of_prefix, next_key};
use super::predicate::SelectionPredicate;
use super::{KeyValue, RangeRequest, Snapshot};

/// How long objects are filtered or encoded before yielding to the other connections on the thread.
pub(crate) const YIELD_INTERVAL: Duration = Duration::from_millis(2);

/// The field by which pods are indexed.
const NODE_NAME_FIELD: &str = "spec.nodeName";

/// The parameters of a filtered list.
pub(crate) struct ListQuery<'a> {
    pub(crate) resource: &'a Arc<ApiResource>,
    /// Empty for all namespaces, and for cluster-scoped resources.
    pub(crate) namespace: &'a str,
    pub(crate) predicate: &'a SelectionPredicate,
    /// The first key.
    pub(crate) from: &'a str,
    /// The revision to read at. It must not be newer than the snapshot.
    pub(crate) revision: i64,
    /// The maximum number of objects; 0 for no limit.
    pub(crate) limit: i64,
}

impl ListQuery<'_> {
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

impl StorageClient {
    /// Returns the matching objects in key order, and whether there may be more.
    pub(crate) async fn list_matching(
        &self,
        snapshot: &Snapshot,
        query: &ListQuery<'_>,
    ) -> Result<(Vec<KeyValue>, bool), Status> {
        let ListQuery {
            resource,
            predicate,
            limit,
            ..
        } = *query;
        let keys = self.candidate_keys(snapshot, query).await;
        let prefix = resource.key(query.namespace, "");
        let mut request = RangeRequest {
            key: Bytes::copy_from_slice(query.from.as_bytes()),
            range_end: end_of_prefix(&prefix),
            revision: query.revision,
            limit: PAGE_SIZE.max(limit),
            ..RangeRequest::default()
        };
        let (mut matched, mut running_since) = (Vec::new(), Instant::now());
        loop {
            let page = match &keys {
                Some(keys) => self.get_many(snapshot, keys, query.revision)?,
                None => self.range(snapshot, &request)?,
            };
            let records = self.convert_records(resource, page.records).await?;
            let records: Vec<_> = records.collect();
            for (index, record) in records.iter().enumerate() {
                if running_since.elapsed() >= YIELD_INTERVAL {
                    tokio::task::yield_now().await;
                    running_since = Instant::now();
                }
                if !predicate
                    .matches(&record.value, resource)
                    .map_err(with_key(record))?
                {
                    continue;
                }
                matched.push(record.clone());
                let is_last = index + 1 == records.len() && !page.has_more;
                if limit > 0 && matched.len() as i64 == limit && !is_last {
                    return Ok((matched, true));
                }
            }
            match records.last() {
                Some(last) if page.has_more => request.key = next_key(&last.key),
                _ => return Ok((matched, false)),
            }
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
        let from = query.from.as_bytes();
        keys.retain(|key| key.starts_with(prefix.as_bytes()) && key[..] >= *from);
        Some(keys)
    }
}

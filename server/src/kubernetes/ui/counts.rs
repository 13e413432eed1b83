//! `/holdfast/counts`: the number of objects of each resource. `/holdfast/keys`: the keys that are not objects.

use bytes::Bytes;
use holdfast_apiserver::storage::keys::{OBJECT_PREFIX, end_of_prefix};
use holdfast_apiserver::storage::{RangeRequest, Snapshot};
use holdfast_apiserver::{Query, ResourceSet};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_store::Store;

use super::{Ui, Viewer};

/// The ranges of all keys that are not objects: those before `/registry/`, and those after it.
const ETCD_KEY_RANGES: [[&str; 2]; 2] = [["\0", OBJECT_PREFIX], ["/registry0", "\0"]];

/// The maximum number of keys in one response.
const MAX_KEYS: i64 = 1000;

impl Ui {
    /// Counts the objects in the index, without reading them.
    pub(super) fn counts(
        &self,
        resource_set: &ResourceSet,
        query: &Query,
        viewer: Viewer,
    ) -> Result<Value, Status> {
        let snapshot = self.storage.snapshot();
        let mut known = 0;
        let mut resources = Vec::new();

        for resource in resource_set.keys.resources() {
            let prefix = format!("{OBJECT_PREFIX}{}/", resource.prefix);
            let count = self.count(&snapshot, &prefix)?;
            known += count;
            let count = match query.get("namespace") {
                "" => count,
                namespace if resource.namespaced => {
                    self.count(&snapshot, &resource.key(namespace, ""))?
                }
                _ => 0,
            };
            let root = if resource.group.is_empty() {
                "api"
            } else {
                "apis"
            };
            resources.push(json!({
                "kind": resource.kind,
                "apiVersion": resource.api_version(),
                "namespaced": resource.namespaced,
                "path": format!("/{root}/{}/{}", resource.api_version(), resource.plural),
                "prefix": prefix,
                "count": count,
            }));
        }
        let mut etcd_key_count = 0;
        for range in etcd_key_ranges(viewer, &self.store) {
            etcd_key_count += self.storage.range(&snapshot, &request(range, true))?.count;
        }
        Ok(json!({
            "revision": snapshot.revision,
            "compacted": snapshot.compact_revision.max(0),
            "kinds": resources,
            // Objects of resources that this server does not know.
            "others": self.count(&snapshot, OBJECT_PREFIX)? - known,
            "plain": etcd_key_count,
        }))
    }

    /// Returns the first keys that etcd clients have written.
    pub(super) fn etcd_keys(&self, query: &Query, viewer: Viewer) -> Result<Value, Status> {
        let limit = query.get_int("limit").unwrap_or(MAX_KEYS);
        let limit = limit.clamp(1, MAX_KEYS);
        let snapshot = self.storage.snapshot();
        let mut keys: Vec<Value> = Vec::new();
        for range in etcd_key_ranges(viewer, &self.store) {
            let range_request = RangeRequest {
                keys_only: true,
                // Request one extra key to find out whether there are more.
                limit: limit + 1,
                ..request(range, false)
            };
            let found = self.storage.range(&snapshot, &range_request)?;
            let names = found.records.map(|record| {
                let name = String::from_utf8_lossy(&record.key);
                name.into_owned().into()
            });
            keys.extend(names);
        }
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let has_more = keys.len() > limit;
        keys.truncate(limit);
        Ok(json!({ "keys": keys, "hasMore": has_more }))
    }

    fn count(&self, snapshot: &Snapshot, prefix: &str) -> Result<i64, Status> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(self.storage.range(snapshot, &request)?.count)
    }
}

fn etcd_key_ranges(viewer: Viewer, store: &Store) -> impl Iterator<Item = [&'static str; 2]> {
    viewer
        .may_see_etcd_keys(store)
        .then_some(ETCD_KEY_RANGES)
        .into_iter()
        .flatten()
}

fn request([key, range_end]: [&'static str; 2], count_only: bool) -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(key.as_bytes()),
        range_end: Bytes::from_static(range_end.as_bytes()),
        count_only,
        ..RangeRequest::default()
    }
}

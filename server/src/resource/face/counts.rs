//! `/holdfast/counts`: the kinds, and the number of objects of each; `/holdfast/keys`: keys that are not objects.

use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_state::View;

use super::Viewer;
use super::keys::ALL;
use crate::resource::Api;
use crate::resource::objects::end_of_prefix;
use crate::resource::request::path::Query;

/// The ranges of all keys that are not objects: those before `/registry/`, and those after it.
const PLAIN: [[&str; 2]; 2] = [["\0", ALL], ["/registry0", "\0"]];

/// The most keys in one answer.
const MOST_KEYS: i64 = 1000;

impl Api {
    /// Counts in the index: no object is read.
    pub(super) fn counts(&self, viewer: Viewer) -> Result<Value, Status> {
        let view = self.registry.reader().view();
        let mut known = 0;
        let mut kinds = Vec::new();
        let catalogue = self.live.now();
        for kind in catalogue.keys.kinds() {
            let prefix = format!("{ALL}{}/", kind.prefix);
            let count = self.count(&view, &prefix)?;
            known += count;
            let place = if kind.group.is_empty() { "api" } else { "apis" };
            kinds.push(json!({
                "kind": kind.kind,
                "apiVersion": kind.api_version(),
                "namespaced": kind.namespaced,
                "path": format!("/{place}/{}/{}", kind.api_version(), kind.plural),
                "prefix": prefix,
                "count": count,
            }));
        }
        let mut plain = 0;
        for part in plain_ranges(viewer, &view) {
            plain += self.registry.range(&view, &request(part, true))?.count;
        }
        Ok(json!({
            "revision": view.revision,
            "compacted": view.compact_revision.max(0),
            "kinds": kinds,
            // Objects of kinds that this server does not know.
            "others": self.count(&view, ALL)? - known,
            "plain": plain,
        }))
    }

    /// The names of the first keys that etcd's clients made.
    pub(super) fn plain_keys(&self, query: &Query, viewer: Viewer) -> Result<Value, Status> {
        let limit = query.number("limit").unwrap_or(MOST_KEYS);
        let limit = limit.clamp(1, MOST_KEYS);
        let view = self.registry.reader().view();
        let mut keys: Vec<Value> = Vec::new();
        for part in plain_ranges(viewer, &view) {
            let wanted = RangeRequest {
                keys_only: true,
                // Ask for one more than needed: if it comes, there are more.
                limit: limit + 1,
                ..request(part, false)
            };
            let found = self.registry.range(&view, &wanted)?;
            let names = found.records.iter().map(|record| {
                let name = String::from_utf8_lossy(record.key());
                name.into_owned().into()
            });
            keys.extend(names);
        }
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let has_more = keys.len() > limit;
        keys.truncate(limit);
        Ok(json!({ "keys": keys, "hasMore": has_more }))
    }

    fn count(&self, view: &View, prefix: &str) -> Result<i64, Status> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(self.registry.range(view, &request)?.count)
    }
}

fn plain_ranges(viewer: Viewer, view: &View) -> impl Iterator<Item = [&'static str; 2]> {
    viewer
        .sees_plain_keys(view)
        .then_some(PLAIN)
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

//! Finds the objects of a collection that a selector takes. It looks at no others if their keys can be known.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_state::{Record, View};

use crate::resource::objects::glance::Selection;
use crate::resource::objects::{PAGE, after, end_of_prefix};
use crate::resource::{Api, strategy};

/// After so many objects, other connections on this thread get their turn.
pub(crate) const TURN: usize = 100;

/// The field that pods are kept by.
const NODE: &str = "spec.nodeName";

/// What is wanted of a collection.
pub(crate) struct Wanted<'a> {
    pub(crate) kind: &'a Arc<Kind>,
    /// Empty for all namespaces, and for kinds that have none.
    pub(crate) namespace: &'a str,
    pub(crate) selection: &'a Selection,
    /// Where to begin.
    pub(crate) from: &'a str,
    /// As of this revision, which is not newer than the view.
    pub(crate) revision: i64,
    /// The most objects; 0 for all.
    pub(crate) limit: i64,
}

impl Wanted<'_> {
    /// The only key that can be taken, if the selector names it.
    pub(crate) fn key(&self) -> Option<String> {
        let is_known = !self.kind.namespaced || !self.namespace.is_empty();
        let name = self.selection.selector.name().filter(|_| is_known)?;
        Some(self.kind.key(self.namespace, name))
    }
}

/// The node whose pods a selection takes: all of them, and no others.
pub(crate) fn node<'a>(kind: &Kind, selection: &'a Selection) -> Option<&'a str> {
    let selector = &selection.selector;
    let node = selector.fields.only(NODE);
    node.filter(|_| strategy::is_pod(kind) && selector.labels.is_everything())
}

impl Api {
    /// The objects that are wanted, in the order of their keys, and whether there may be more.
    pub(crate) async fn pick(
        &self,
        view: &View,
        wanted: &Wanted<'_>,
    ) -> Result<(Vec<Record>, bool), Status> {
        let Wanted {
            kind,
            selection,
            limit,
            ..
        } = *wanted;
        let keys = self.keys(view, wanted).await;
        let prefix = kind.key(wanted.namespace, "");
        let mut request = RangeRequest {
            key: Bytes::copy_from_slice(wanted.from.as_bytes()),
            range_end: end_of_prefix(&prefix),
            revision: wanted.revision,
            limit: PAGE.max(limit),
            ..RangeRequest::default()
        };
        let mut taken = Vec::new();
        loop {
            let mut page = match &keys {
                Some(keys) => self.registry.read(view, keys, wanted.revision)?,
                None => self.registry.range(view, &request)?,
            };
            let records = &mut page.records;
            self.registry.convert_records(kind, records).await?;
            for (place, record) in page.records.iter().enumerate() {
                if place % TURN == TURN - 1 {
                    tokio::task::yield_now().await;
                }
                if !selection.takes(record.value(), kind)? {
                    continue;
                }
                taken.push(record.clone());
                let is_last = place + 1 == page.records.len() && !page.has_more;
                if limit > 0 && taken.len() as i64 == limit && !is_last {
                    return Ok((taken, true));
                }
            }
            match page.records.last() {
                Some(last) if page.has_more => request.key = after(last.key()),
                _ => return Ok((taken, false)),
            }
        }
    }

    /// The keys of all objects that can be taken, if they are known.
    async fn keys(&self, view: &View, wanted: &Wanted<'_>) -> Option<Vec<Bytes>> {
        if let Some(key) = wanted.key() {
            return Some(vec![key.into()]);
        }
        let Wanted { kind, revision, .. } = *wanted;
        let fields = &wanted.selection.selector.fields;
        let is_newest = revision == view.revision;
        let node = fields.required(NODE);
        let node = node.filter(|_| strategy::is_pod(kind) && is_newest)?;
        let pods = self.feeds.pods_of(&self.registry, kind, node, revision);
        let mut keys = pods.await?;
        let prefix = kind.key(wanted.namespace, "");
        let from = wanted.from.as_bytes();
        keys.retain(|key| key.starts_with(prefix.as_bytes()) && key[..] >= *from);
        Some(keys)
    }
}

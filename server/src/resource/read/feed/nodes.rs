//! Which pods are on which node. So a list or a watch of a node's pods need not look at all others, as in kube-apiserver.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

/// How long pods that are gone are remembered: a list of the state before may still need them.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The pods of each node, by their keys.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    /// Where each pod is that has a node.
    places: HashMap<Bytes, Arc<str>>,
    /// For each pod of a node, since when it is gone.
    pods: HashMap<Arc<str>, BTreeMap<Bytes, Option<Instant>>>,
    gone: VecDeque<(Instant, Arc<str>, Bytes)>,
}

impl Nodes {
    /// Notes where a pod is: on a node, or nowhere. Returns where it was.
    pub(super) fn put(&mut self, key: &[u8], node: Option<&str>, now: Instant) -> Option<Arc<str>> {
        self.forget(now);
        let before = self.places.get(key).cloned();
        if before.as_deref() == node {
            return before;
        }
        // A copy, as a slice would keep the whole object in memory.
        let key = Bytes::copy_from_slice(key);
        if let Some(before) = &before {
            self.places.remove(&key);
            self.note(before, &key, Some(now));
            self.gone.push_back((now, before.clone(), key.clone()));
        }
        if let Some(node) = node {
            let known = self.pods.get_key_value(node);
            let node = known.map_or_else(|| Arc::from(node), |(name, _)| name.clone());
            self.note(&node, &key, None);
            self.places.insert(key, node);
        }
        before
    }

    /// The keys of all pods that are on a node now, or were lately, in their order.
    pub(super) fn of(&self, node: &str) -> Vec<Bytes> {
        let pods = self.pods.get(node).into_iter().flatten();
        pods.map(|(key, _)| key.clone()).collect()
    }

    fn note(&mut self, node: &Arc<str>, key: &Bytes, gone: Option<Instant>) {
        let pods = self.pods.entry(node.clone()).or_default();
        pods.insert(key.clone(), gone);
    }

    fn forget(&mut self, now: Instant) {
        let is_old = |gone: &(Instant, Arc<str>, Bytes)| now.duration_since(gone.0) > REMEMBERED;
        while self.gone.front().is_some_and(is_old)
            && let Some((since, node, key)) = self.gone.pop_front()
        {
            let Some(pods) = self.pods.get_mut(&node) else {
                continue;
            };
            // It may have come back since.
            if pods.get(&key) == Some(&Some(since)) {
                pods.remove(&key);
            }
            if pods.is_empty() {
                self.pods.remove(&node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_are_found_by_their_node_until_some_time_after_they_are_gone() {
        let mut nodes = Nodes::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(nodes.put(b"a", None, at(0)), None);
        assert_eq!(nodes.put(b"a", Some("n"), at(0)), None);
        assert_eq!(nodes.put(b"b", Some("n"), at(0)), None);
        assert_eq!(nodes.put(b"a", Some("n"), at(1)).as_deref(), Some("n"));
        assert_eq!(nodes.of("n"), ["a", "b"]);
        assert_eq!(nodes.put(b"a", None, at(2)).as_deref(), Some("n"));
        assert_eq!(nodes.put(b"b", None, at(2)).as_deref(), Some("n"));
        assert_eq!(nodes.of("n"), ["a", "b"]);
        // One of them comes back, and one is made again on another node.
        nodes.put(b"a", Some("n"), at(3));
        nodes.put(b"b", Some("m"), at(3));
        nodes.put(b"c", None, at(100));
        assert_eq!(nodes.of("n"), ["a"]);
        assert_eq!(nodes.of("m"), ["b"]);
        nodes.put(b"a", None, at(100));
        nodes.put(b"b", None, at(100));
        nodes.put(b"c", None, at(200));
        assert!(nodes.pods.is_empty() && nodes.places.is_empty() && nodes.gone.is_empty());
    }
}

//! The index of pods by node. As in kube-apiserver, it spares lists and watches of one node's pods from scanning all
//! pods.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

/// How long removed pods stay in the index, for lists at a slightly older revision.
const RETENTION: Duration = Duration::from_secs(60);

/// The keys of the pods on each node.
#[derive(Debug, Default)]
pub(super) struct NodeIndex {
    /// The node of each scheduled pod.
    node_by_pod: HashMap<Bytes, Arc<str>>,
    /// The pods of each node, with the time of their removal.
    pods: HashMap<Arc<str>, BTreeMap<Bytes, Option<Instant>>>,
    removed: VecDeque<(Instant, Arc<str>, Bytes)>,
}

impl NodeIndex {
    /// Sets the node of a pod, and returns its previous node.
    pub(super) fn put(&mut self, key: &[u8], node: Option<&str>, now: Instant) -> Option<Arc<str>> {
        self.evict_expired(now);
        let previous = self.node_by_pod.get(key).cloned();
        if previous.as_deref() == node {
            return previous;
        }
        // Copy the key, because a slice would keep the whole object in memory.
        let key = Bytes::copy_from_slice(key);
        if let Some(previous) = &previous {
            self.node_by_pod.remove(&key);
            self.set_entry(previous, &key, Some(now));
            self.removed.push_back((now, previous.clone(), key.clone()));
        }
        if let Some(node) = node {
            let known = self.pods.get_key_value(node);
            let node = known.map_or_else(|| Arc::from(node), |(name, _)| name.clone());
            self.set_entry(&node, &key, None);
            self.node_by_pod.insert(key, node);
        }
        previous
    }

    /// Returns the sorted keys of all pods that are, or recently were, on a node.
    pub(super) fn pods_on(&self, node: &str) -> Vec<Bytes> {
        let pods = self.pods.get(node).into_iter().flatten();
        pods.map(|(key, _)| key.clone()).collect()
    }

    fn set_entry(&mut self, node: &Arc<str>, key: &Bytes, removed: Option<Instant>) {
        let pods = self.pods.entry(node.clone()).or_default();
        pods.insert(key.clone(), removed);
    }

    fn evict_expired(&mut self, now: Instant) {
        let is_expired =
            |removed: &(Instant, Arc<str>, Bytes)| now.duration_since(removed.0) > RETENTION;
        while self.removed.front().is_some_and(is_expired)
            && let Some((since, node, key)) = self.removed.pop_front()
        {
            let Some(pods) = self.pods.get_mut(&node) else {
                continue;
            };
            // The pod may have been added again since.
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
    fn removed_pods_stay_indexed_for_the_retention_time() {
        let mut nodes = NodeIndex::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(nodes.put(b"a", None, at(0)), None);
        assert_eq!(nodes.put(b"a", Some("n"), at(0)), None);
        assert_eq!(nodes.put(b"b", Some("n"), at(0)), None);
        assert_eq!(nodes.put(b"a", Some("n"), at(1)).as_deref(), Some("n"));
        assert_eq!(nodes.pods_on("n"), ["a", "b"]);
        assert_eq!(nodes.put(b"a", None, at(2)).as_deref(), Some("n"));
        assert_eq!(nodes.put(b"b", None, at(2)).as_deref(), Some("n"));
        assert_eq!(nodes.pods_on("n"), ["a", "b"]);
        // One pod returns, and the other is recreated on another node.
        nodes.put(b"a", Some("n"), at(3));
        nodes.put(b"b", Some("m"), at(3));
        nodes.put(b"c", None, at(100));
        assert_eq!(nodes.pods_on("n"), ["a"]);
        assert_eq!(nodes.pods_on("m"), ["b"]);
        nodes.put(b"a", None, at(100));
        nodes.put(b"b", None, at(100));
        nodes.put(b"c", None, at(200));
        assert!(nodes.pods.is_empty() && nodes.node_by_pod.is_empty() && nodes.removed.is_empty());
    }
}

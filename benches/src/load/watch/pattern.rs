//! Assigns each watcher a range of key numbers.

use std::ops::Range;

use crate::load::Plan;

/// A Kubernetes cluster has few controllers for many nodes.
const WATCHERS_PER_CONTROLLER: usize = 100;

/// How watchers map to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchPattern {
    /// Every watcher watches all keys.
    All,
    /// Each watcher watches its own key.
    OwnKey,
    /// As in Kubernetes: nodes watch their own pods, and a few controllers watch everything.
    Nodes,
    /// Each watcher watches one of the written resources, assigned round-robin.
    Resources,
}

impl WatchPattern {
    /// Returns how many of `watchers` are controllers.
    pub(crate) fn controllers(watchers: usize) -> usize {
        watchers.div_ceil(WATCHERS_PER_CONTROLLER)
    }

    /// Returns the key numbers that `watcher` watches.
    pub(super) fn keys(self, plan: &Plan, watcher: usize) -> Range<u64> {
        let controllers = WatchPattern::controllers(plan.watchers);
        match (self, watcher.checked_sub(controllers)) {
            (WatchPattern::OwnKey, _) => watcher as u64..watcher as u64 + 1,
            (WatchPattern::Nodes, Some(node)) => {
                let (keys, nodes) = (plan.keys, plan.watchers - controllers);
                let [first, end] = [node, node + 1].map(|node| keys * node as u64 / nodes as u64);
                first..end
            }
            (WatchPattern::Resources, _) => {
                let written = plan.mix.iter().filter(|entry| entry.value_size.is_some());
                let mut resources = written.map(|entry| entry.keys.clone()).cycle();
                resources.nth(watcher).unwrap_or_default()
            }
            _ => 0..plan.keys,
        }
    }
}

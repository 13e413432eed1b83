//! The most recent revisions in memory. A watcher that lags a little reads them instead of the store's history.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_state::ChangeSet;

/// Consecutive change sets, oldest first, bounded by bytes.
pub(super) struct Ring {
    sets: VecDeque<Arc<ChangeSet>>,
    bytes: usize,
    limit: usize,
}

impl Ring {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            sets: VecDeque::new(),
            bytes: 0,
            limit,
        }
    }

    /// Appends the next revision, evicting the oldest. While no watcher lags, the ring uses only a quarter of its
    /// limit.
    pub(super) fn push(&mut self, set: Arc<ChangeSet>, is_needed: bool) {
        let limit = if is_needed {
            self.limit
        } else {
            self.limit / 4
        };
        self.bytes += size_of_set(&set);
        self.sets.push_back(set);
        while self.bytes > limit {
            let Some(oldest) = self.sets.pop_front() else {
                break;
            };
            self.bytes -= size_of_set(&oldest);
        }
    }

    /// Removes all revisions.
    pub(super) fn clear(&mut self) {
        self.sets.clear();
        self.bytes = 0;
    }

    /// Returns the memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the oldest retained revision.
    pub(super) fn first(&self) -> Option<i64> {
        self.sets.front().map(|set| set.revision)
    }

    /// Returns the retained revisions in `(after, up_to]`.
    pub(super) fn range(&self, after: i64, up_to: i64) -> Vec<Arc<ChangeSet>> {
        let start = self.sets.partition_point(|set| set.revision <= after);
        let end = self.sets.partition_point(|set| set.revision <= up_to);
        self.sets.range(start..end.max(start)).cloned().collect()
    }
}

/// Returns the memory used by a change set. Its records count, because they may have no other owner by now.
pub(super) fn size_of_set(set: &ChangeSet) -> usize {
    const CHANGE: usize = 160;
    let changes = set
        .changes
        .iter()
        .map(|change| CHANGE + change.record_bytes());
    64 + changes.sum::<usize>()
}

//! Flushes the state when the log has grown, and purges the entries that are no longer needed.

use std::sync::Arc;

use holdfast_state::wal::Wal;

use crate::apply::Applied;
use crate::raft::{Raft, Trigger};
use crate::storage::disk_monitor::{DiskSpace, SpaceLevel};
use crate::storage::log_pins::LogPins;

/// Bounds the log.
pub(crate) struct LogRetention {
    pub(crate) raft: Raft,
    pub(crate) wal: Wal,
    pub(crate) applied: Arc<Applied>,
    pub(crate) pins: LogPins,
    pub(crate) space: Arc<DiskSpace>,
    /// The state is flushed once the log has grown by this many bytes, which bounds the replay after a restart.
    pub(crate) flush_bytes: u64,
    /// How many bytes of flushed log are retained for lagging members.
    pub(crate) keep_bytes: u64,
    /// The applied index at which the last flush was requested.
    pub(crate) requested_flush: u64,
}

impl LogRetention {
    /// Called periodically.
    pub(crate) async fn check(&mut self) {
        let (flushed, applied) = (self.raft.status().flushed_index, self.applied.index());
        // Run one flush at a time. Skip it on a full disk: it would fail, and RocksDB then checks for free space only
        // every five seconds.
        if self.requested_flush <= flushed
            && self.space.level() != SpaceLevel::Exhausted
            && applied > flushed
            && self.wal.bytes_since(flushed) > self.flush_bytes
        {
            self.requested_flush = applied;
            self.raft.trigger(Trigger::Flush).await;
        }
        if let Some(index) = self.purgeable(flushed) {
            self.raft.trigger(Trigger::Purge(index)).await;
        }
    }

    /// Returns the index up to which the log can be purged, if purging is worthwhile.
    fn purgeable(&self, flushed: u64) -> Option<u64> {
        // When disk space is low, restarting one member's snapshot is better than rejecting all writes.
        let flushed = match self.space.level() {
            SpaceLevel::Sufficient => flushed.min(self.pins.oldest()),
            SpaceLevel::Low | SpaceLevel::Exhausted => flushed,
        };
        let first = self.wal.last_purged().map_or(0, |id| id.index + 1);
        let excess = self.wal.bytes_since(first.saturating_sub(1));
        // Only whole files are deleted, so purging more often gains nothing.
        if flushed <= first || excess < self.keep_bytes.saturating_mul(2) {
            return None;
        }
        let (mut low, mut high) = (first, flushed);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            if self.wal.bytes_since(middle) >= self.keep_bytes {
                low = middle
            } else {
                high = middle - 1
            }
        }
        (low > first).then_some(low)
    }
}

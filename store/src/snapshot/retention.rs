//! Flushes the state when the log has grown, and purges the entries that are no longer needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::wal::Wal;

use crate::apply::Applied;
use crate::raft::{Raft, Trigger};
use crate::storage::disk_monitor::SpaceLevel;
use crate::storage::log_pins::LogPins;
use crate::storage::peer_progress::PeerProgressStore;
use crate::storage::write_gate::WriteGate;

/// A member is catching up if it has acknowledged a new entry within this time, and was far behind then.
const PROGRESS_WINDOW: Duration = Duration::from_secs(10);

/// How far another member's log reaches.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    index: u64,
    catching_up_until: Duration,
}

impl Position {
    /// Returns how many bytes of log are retained for this member. Beyond the size of the state, a snapshot is cheaper,
    /// unless the member is already catching up.
    fn allowance(&self, state_bytes: u64, disk_share: u64, now: Duration) -> u64 {
        match now < self.catching_up_until {
            true => disk_share,
            false => disk_share.min(state_bytes),
        }
    }
}

/// Bounds the log.
pub(crate) struct LogRetention {
    pub(crate) member_id: u64,
    pub(crate) raft: Raft,
    pub(crate) wal: Wal,
    pub(crate) applied: Arc<Applied>,
    pub(crate) pins: LogPins,
    pub(crate) write_gate: Arc<WriteGate>,
    pub(crate) peer_progress: Arc<PeerProgressStore>,
    pub(crate) positions: BTreeMap<u64, Position>,
    /// The state is flushed once the log has grown by this many bytes, which bounds the replay after a restart.
    pub(crate) flush_bytes: u64,
    /// How many bytes of flushed log are retained at least.
    pub(crate) keep_bytes: u64,
    /// The applied index at which the last flush was requested.
    pub(crate) requested_flush: u64,
}

impl LogRetention {
    /// Called periodically.
    pub(crate) async fn check(&mut self, leader: Option<u64>, now: Duration) {
        let (flushed, applied) = (self.raft.status().flushed_index, self.applied.index());
        // Run one flush at a time. Skip it on a full disk: it would fail, and RocksDB then checks for free space only
        // every five seconds.
        if self.requested_flush <= flushed
            && self.write_gate.space.level() != SpaceLevel::Exhausted
            && applied > flushed
            && self.wal.bytes_since(flushed) > self.flush_bytes
        {
            self.requested_flush = applied;
            self.raft.trigger(Trigger::Flush).await;
        }
        self.update_positions(leader, now);
        if let Some(index) = self.purgeable(flushed, now) {
            self.raft.trigger(Trigger::Purge(index)).await;
        }
    }

    /// Followers learn the positions from the leader's handshakes, and retain as much, because they may lead next.
    fn update_positions(&mut self, leader: Option<u64>, now: Duration) {
        let mut members = self.raft.config().members;
        members.remove(&self.member_id);
        self.positions.retain(|id, _| members.contains(id));
        for id in members {
            let index = match leader == Some(id) {
                true => self.applied.index(),
                false => self.peer_progress.acknowledged(id),
            };
            if index > self.positions.get(&id).map_or(0, |position| position.index) {
                let is_behind = self.wal.bytes_since(index) > self.keep_bytes;
                let catching_up_until = if is_behind {
                    now + PROGRESS_WINDOW
                } else {
                    now
                };
                self.positions.insert(
                    id,
                    Position {
                        index,
                        catching_up_until,
                    },
                );
            }
        }
    }

    /// Returns the position of the slowest member for which the log from `first` on is retained.
    fn slowest(&self, first: u64, now: Duration) -> u64 {
        // A quarter of what would be free without the log.
        let log_bytes = self.wal.bytes_since(first.saturating_sub(1));
        let free = self
            .write_gate
            .space
            .statuses()
            .iter()
            .map(|volume| volume.free)
            .min();
        let disk_share = free.map_or(u64::MAX, |free| free.saturating_add(log_bytes) / 4);
        let state_bytes = self.write_gate.quota.size();
        let retained = self.positions.values().filter(|position| {
            position.index.saturating_add(1) >= first
                && self.wal.bytes_since(position.index)
                    <= position.allowance(state_bytes, disk_share, now)
        });
        retained
            .map(|position| position.index)
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Returns the index up to which the log can be purged, if purging is worthwhile.
    fn purgeable(&self, flushed: u64, now: Duration) -> Option<u64> {
        let first = self.wal.last_purged().map_or(0, |id| id.index + 1);
        // When disk space is low, restarting one member's snapshot is better than rejecting all writes.
        let flushed = match self.write_gate.space.level() {
            SpaceLevel::Sufficient => flushed
                .min(self.pins.oldest())
                .min(self.slowest(first, now)),
            SpaceLevel::Low | SpaceLevel::Exhausted => flushed,
        };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_that_is_catching_up_retains_more_than_the_state() {
        let position = Position {
            index: 1,
            catching_up_until: Duration::from_secs(10),
        };
        let allowance =
            |state, disk, now| position.allowance(state, disk, Duration::from_secs(now));
        assert_eq!(
            [allowance(5, 9, 0), allowance(5, 9, 10), allowance(5, 2, 10)],
            [9, 5, 2]
        );
    }
}

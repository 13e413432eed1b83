//! Unsynced watchers: they catch up from the ring or from history, or are cancelled if their revision is compacted.

use std::sync::Arc;

use holdfast_state::StoreError;

use super::{Core, Reached, stage};
use crate::watch::catch_up::{Delivery, HISTORY_WINDOW, Job, MAX_SCAN_REVISIONS, Scan, ScanSource};
use crate::watch::watcher::{State, Watcher};

impl Core {
    /// Advances unsynced watchers: inline from the ring, and through the catch-up worker from history.
    pub(super) fn catch_up(&mut self) -> Result<bool, StoreError> {
        if self.unsynced.is_empty() {
            return Ok(false);
        }
        self.cancel_compacted();
        let first = self.ring.first().unwrap_or(self.revision + 1);
        let mut has_worked = false;
        if !self.is_scanning
            && let Some(after) = self.next_scan(first)
        {
            let up_to = (first - 1).min(after + HISTORY_WINDOW);
            let (scan, taken) = self.take_unsynced(after, up_to);
            self.set_scanning(taken);
            let source = ScanSource::History;
            let job = Job {
                scan,
                after,
                up_to,
                source,
            };
            if self.jobs.push(job).is_ok() {
                self.is_scanning = true;
                has_worked = true;
            }
        }
        if let Some(&(after, _)) = self.unsynced.range((first - 1, 0)..).next() {
            let up_to = self.revision.min(after + MAX_SCAN_REVISIONS);
            let (scan, taken) = self.take_unsynced(after, up_to);
            let sets = self.ring.range(after, up_to);
            if scan.must_read(&sets) {
                // This also delays the other watchers of the scan, but usually there are none.
                self.set_scanning(taken);
                let source = ScanSource::Changes(sets);
                let job = Job {
                    scan,
                    after,
                    up_to,
                    source,
                };
                // A closed queue means that the hub is shutting down.
                let _ = self.jobs.push(job);
            } else {
                // Deferred watchers stay unsynced.
                let (deliveries, _) = scan.run(&sets, &self.shared)?;
                self.deliver(deliveries, up_to);
            }
            has_worked = true;
        }
        Ok(has_worked)
    }

    /// Returns where the next history scan starts; the ring covers revisions from `first` on. Scans alternate between
    /// the oldest cursor, which passes most other watchers, and the newest, so that it is not starved.
    fn next_scan(&mut self, first: i64) -> Option<i64> {
        let mut unsynced = self.unsynced.range(..(first - 1, 0));
        let next = if self.is_nearest_next {
            unsynced.next_back()
        } else {
            unsynced.next()
        };
        let (after, _) = next?;
        self.is_nearest_next = !self.is_nearest_next;
        Some(*after)
    }

    /// Returns the watchers with cursors in `[after, up_to)`, as a scan and as a list.
    fn take_unsynced(&self, after: i64, up_to: i64) -> (Scan, Vec<(i64, u64)>) {
        let mut scan = Scan::default();
        let taken: Vec<(i64, u64)> = self
            .unsynced
            .range((after, 0)..(up_to, 0))
            .copied()
            .collect();
        for &(cursor, key) in &taken {
            if let Some(watcher) = self.watchers.get(&key) {
                scan.add(&watcher.spec, cursor, key);
            }
        }
        (scan, taken)
    }

    /// Marks these watchers as handed to the catch-up worker.
    fn set_scanning(&mut self, taken: Vec<(i64, u64)>) {
        for (cursor, key) in taken {
            self.set_state(key, State::Scanning(cursor));
        }
    }

    fn cancel_compacted(&mut self) {
        let compacted = self.shared.reader.view().compact_revision;
        while let Some(&(cursor, key)) = self.unsynced.first()
            && cursor + 1 < compacted
        {
            self.unsynced.remove(&(cursor, key));
            let Some(watcher) = self.forget(key) else {
                continue;
            };
            self.streams[watcher.stream]
                .watchers
                .remove(&watcher.watch_id);
            self.notify_compacted(watcher.stream, watcher.watch_id, compacted);
        }
    }

    /// Requeues a watcher that a scan did not advance, because it was deferred or the scan hit a compaction.
    pub(super) fn scan_again(&mut self, key: u64) {
        if let Some(State::Scanning(cursor)) = self.watchers.get(&key).map(|watcher| watcher.state)
        {
            self.set_state(key, State::Unsynced(cursor));
        }
    }

    /// Delivers the results of a scan up to `up_to`.
    pub(super) fn deliver(&mut self, deliveries: Vec<Delivery>, up_to: i64) {
        let term = self.term();
        for Delivery {
            after,
            watchers,
            responses,
        } in deliveries
        {
            let mut receivers: Vec<(usize, i64, u64)> = watchers
                .into_iter()
                // Some may have been cancelled since.
                .filter_map(|key| {
                    self.watchers
                        .get(&key)
                        .map(|watcher| (watcher.stream, watcher.watch_id, key))
                })
                .collect();
            receivers.sort_unstable();
            for on_stream in receivers.chunk_by(|a, b| a.0 == b.0) {
                let slot = on_stream[0].0;
                let ids = Arc::new(on_stream.iter().map(|(_, watch_id, _)| *watch_id).collect());
                let up_to = up_to.max(after);
                let reached = stage(
                    &mut self.streams[slot],
                    &ids,
                    &responses,
                    after,
                    up_to,
                    term,
                );
                self.mark_dirty(slot);
                for (_, _, key) in on_stream {
                    if let Some(watcher) = self.watchers.get_mut(key) {
                        watcher.was_sent |= !responses.is_empty();
                    }
                    self.set_state(
                        *key,
                        match reached {
                            Reached::All => State::Unsynced(up_to),
                            Reached::Only(cursor) => State::Blocked(cursor),
                        },
                    );
                }
                if matches!(reached, Reached::All) {
                    self.count_events(&responses, on_stream.len());
                }
            }
        }
    }

    /// Marks all synced watchers as unsynced, so that they read the skipped changes from history.
    pub(super) fn mark_all_unsynced(&mut self) {
        let synced =
            |(key, watcher): (&u64, &Watcher)| (watcher.state == State::Synced).then_some(*key);
        let keys: Vec<u64> = self.watchers.iter().filter_map(synced).collect();
        for key in keys {
            self.leave_state(key);
            if let Some(watcher) = self.watchers.get_mut(&key) {
                watcher.state = State::Unsynced(self.revision);
                self.unsynced.insert((self.revision, key));
            }
        }
    }
}

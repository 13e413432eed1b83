//! Tracks the revisions that running reads need, so that GC does not remove them.
//!
//! A view needs its own revision while it is held, because evicted values are read from the engine. A read at an older
//! revision holds a [`Pin`] for it. Holding a view costs nothing beyond the `Arc`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::reader::View;

/// The minimum queue length at which dropped views are pruned.
const MIN_PRUNE_LEN: usize = 64;

/// All running reads of one state machine's state.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    views: Mutex<Views>,
    /// The number of pins per revision.
    revisions: Mutex<BTreeMap<i64, usize>>,
    /// Held during engine writes other than applying entries: a GC step or a snapshot installation.
    exclusive: Mutex<()>,
}

/// Published views in their order. All but the last are kept alive by their readers alone.
#[derive(Debug, Default)]
struct Views {
    queue: VecDeque<(i64, Weak<View>)>,
    /// The queue length at which to prune: one long read must not make the queue grow without bound.
    prune_at: usize,
}

/// Keeps one revision readable until it is dropped.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<Pins>,
    revision: i64,
}

impl Pins {
    /// Registers a view that is about to be published.
    ///
    /// The publishing `ArcSwap` counts as a holder. By the time another view replaces it there, every reader that
    /// loaded it has been counted.
    pub(crate) fn published(&self, view: &Arc<View>) {
        let mut views = self.views.lock();
        views.trim();
        views.queue.push_back((view.revision, Arc::downgrade(view)));
    }

    /// Pins a revision, readable or not: the caller checks that afterwards.
    pub(crate) fn pin(self: &Arc<Self>, revision: i64) -> Pin {
        *self.revisions.lock().entry(revision).or_default() += 1;
        Pin {
            pins: self.clone(),
            revision,
        }
    }

    /// The oldest revision that a read needs; the latest revision if no read runs.
    pub(crate) fn oldest(&self) -> i64 {
        let pinned = self.revisions.lock().keys().next().copied();
        let mut views = self.views.lock();
        views.trim();
        let held = views.queue.front().map(|&(revision, _)| revision);
        let oldest = [pinned, held].into_iter().flatten().min();
        oldest.unwrap_or(i64::MAX)
    }

    /// Takes the lock that serializes GC steps and snapshot installations.
    pub(crate) fn exclusive(&self) -> MutexGuard<'_, ()> {
        self.exclusive.lock()
    }
}

impl Views {
    fn trim(&mut self) {
        let is_held = |(_, view): &(i64, Weak<View>)| view.strong_count() > 0;
        while self.queue.front().is_some_and(|view| !is_held(view)) {
            self.queue.pop_front();
        }
        if self.queue.len() >= self.prune_at.max(MIN_PRUNE_LEN) {
            self.queue.retain(is_held);
            self.prune_at = self.queue.len() * 2;
        }
    }
}

impl Pin {
    /// The revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut revisions = self.pins.revisions.lock();
        if let Some(count) = revisions.get_mut(&self.revision) {
            *count -= 1;
            if *count == 0 {
                revisions.remove(&self.revision);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use arc_swap::ArcSwap;

    use super::*;
    use crate::engine::memory::MemoryEngine;
    use crate::mvcc::index::Index;
    use crate::mvcc::pagination_views::EditCounts;
    use crate::types::response::OperationCounts;

    fn view(revision: i64) -> Arc<View> {
        Arc::new(View {
            revision,
            compact_revision: -1,
            applied: None,
            feature_level: crate::types::feature_level::OLDEST,
            index: Index::default(),
            engine: Arc::new(MemoryEngine::new()),
            cached_bytes: 0,
            index_bytes: 0,
            edits: EditCounts::default(),
            operations: OperationCounts::default(),
            alarms: Arc::default(),
            members: Arc::default(),
            auth: Arc::default(),
            terms: Arc::default(),
        })
    }

    fn publish(pins: &Pins, slot: &ArcSwap<View>, revision: i64) {
        let view = view(revision);
        pins.published(&view);
        slot.store(view);
    }

    #[test]
    fn the_oldest_held_view_counts_and_the_newest_view_is_always_held() {
        let (pins, slot) = (Pins::default(), ArcSwap::new(view(0)));
        assert_eq!(pins.oldest(), i64::MAX);
        publish(&pins, &slot, 1);
        assert_eq!(pins.oldest(), 1);
        let first = slot.load_full();
        publish(&pins, &slot, 2);
        // Without a reference count of its own: short reads take views like this.
        let second = slot.load();
        publish(&pins, &slot, 3);
        assert_eq!(pins.oldest(), 1);
        drop(first);
        assert_eq!(pins.oldest(), 2);
        drop(second);
        assert_eq!(pins.oldest(), 3);
    }

    #[test]
    fn a_revision_stays_pinned_until_all_its_pins_are_dropped() {
        let (pins, slot) = (Arc::new(Pins::default()), ArcSwap::new(view(0)));
        publish(&pins, &slot, 9);
        let (one, other, newer) = (pins.pin(4), pins.pin(4), pins.pin(7));
        assert_eq!((one.revision(), pins.oldest()), (4, 4));
        drop(one);
        assert_eq!(pins.oldest(), 4);
        drop(other);
        assert_eq!(pins.oldest(), 7);
        drop(newer);
        assert_eq!(pins.oldest(), 9);
        assert!(pins.revisions.lock().is_empty());
    }

    #[test]
    fn a_long_read_does_not_keep_newer_views() {
        let (pins, slot) = (Pins::default(), ArcSwap::new(view(0)));
        publish(&pins, &slot, 1);
        let long = slot.load_full();
        for revision in 2..10_000 {
            publish(&pins, &slot, revision);
        }
        assert!(pins.views.lock().queue.len() <= MIN_PRUNE_LEN);
        assert_eq!(pins.oldest(), long.revision);
    }
}

//! Knows what running reads still need, so that compaction does not remove it.
//!
//! A view needs its own revision as long as anybody holds it: values that are not in memory are read from the engine. A
//! read at an older revision holds a [`Pin`] for it. To hold a view costs nothing beyond the `Arc`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::reader::View;

/// How many views are remembered before those that nobody holds any more are cleaned up.
const FEW: usize = 64;

/// All running reads of one machine's state.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    views: Mutex<Views>,
    /// How many pins each revision has.
    revisions: Mutex<BTreeMap<i64, usize>>,
    /// Held while something other than applying entries changes the engine's state: one step of a sweep, or the
    /// installation of another state.
    exclusive: Mutex<()>,
}

/// Published views in their order. All but the last are kept alive by their readers alone.
#[derive(Debug, Default)]
struct Views {
    queue: VecDeque<(i64, Weak<View>)>,
    /// How long the queue may get before it is cleaned: a long read must not keep all the views after its own.
    clean_at: usize,
}

/// Keeps one revision readable until it is dropped.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<Pins>,
    revision: i64,
}

impl Pins {
    /// Remembers a view that is about to be published.
    ///
    /// The place where a view is published counts as a holder. When another view replaces it there, every reader that
    /// has taken it is counted already.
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

    /// The oldest revision that a read needs; the newest revision if no read runs.
    pub(crate) fn oldest(&self) -> i64 {
        let pinned = self.revisions.lock().keys().next().copied();
        let mut views = self.views.lock();
        views.trim();
        let held = views.queue.front().map(|&(revision, _)| revision);
        let oldest = [pinned, held].into_iter().flatten().min();
        oldest.unwrap_or(i64::MAX)
    }

    /// See [`Pins::exclusive`].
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
        if self.queue.len() >= self.clean_at.max(FEW) {
            self.queue.retain(is_held);
            self.clean_at = self.queue.len() * 2;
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
    use crate::mvcc::retained::Edits;
    use crate::types::response::Operations;

    fn view(revision: i64) -> Arc<View> {
        Arc::new(View {
            revision,
            compact_revision: -1,
            applied: None,
            level: crate::types::feature_level::OLDEST,
            index: Index::default(),
            engine: Arc::new(MemoryEngine::new()),
            cached_bytes: 0,
            index_bytes: 0,
            edits: Edits::default(),
            operations: Operations::default(),
            alarms: Arc::default(),
            members: Arc::default(),
            auth: Arc::default(),
            terms: Arc::default(),
        })
    }

    fn publish(pins: &Pins, place: &ArcSwap<View>, revision: i64) {
        let view = view(revision);
        pins.published(&view);
        place.store(view);
    }

    #[test]
    fn the_oldest_held_view_counts_and_the_newest_view_is_always_held() {
        let (pins, place) = (Pins::default(), ArcSwap::new(view(0)));
        assert_eq!(pins.oldest(), i64::MAX);
        publish(&pins, &place, 1);
        assert_eq!(pins.oldest(), 1);
        let first = place.load_full();
        publish(&pins, &place, 2);
        // Without a reference count of its own: short reads take views like this.
        let second = place.load();
        publish(&pins, &place, 3);
        assert_eq!(pins.oldest(), 1);
        drop(first);
        assert_eq!(pins.oldest(), 2);
        drop(second);
        assert_eq!(pins.oldest(), 3);
    }

    #[test]
    fn a_revision_stays_pinned_until_all_its_pins_are_dropped() {
        let (pins, place) = (Arc::new(Pins::default()), ArcSwap::new(view(0)));
        publish(&pins, &place, 9);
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
        let (pins, place) = (Pins::default(), ArcSwap::new(view(0)));
        publish(&pins, &place, 1);
        let long = place.load_full();
        for revision in 2..10_000 {
            publish(&pins, &place, revision);
        }
        assert!(pins.views.lock().queue.len() <= FEW);
        assert_eq!(pins.oldest(), long.revision);
    }
}

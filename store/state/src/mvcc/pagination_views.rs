//! Views retained for the next pages of paginated lists.
//!
//! A paginating client requests all later pages at the revision of its first page. While the view of that revision is
//! retained, such a page is read and counted from its index; without it, the count needs an engine scan to the end of
//! the range. This is only an optimization: results are the same without a view.
//!
//! A retained view makes the writer copy the nodes that it modifies, and keeps replaced records in memory. Both costs
//! are bounded by limits on the number of views, their rate and their estimated size. The caller passes the time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};

use super::reader::View;

/// How long an unused view is retained.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of retained views.
const MAX_VIEWS: usize = 16;
/// The number of views that may be retained in a burst; further ones must be [`MIN_INTERVAL`] apart.
const BURST: usize = 4;
/// The writer copies each modified node once per view, so new views are rate-limited.
const MIN_INTERVAL: Duration = Duration::from_millis(50);

/// Bytes of a leaf of the index.
const LEAF_BYTES: u64 = 1024;
/// Keys of a leaf, on average.
const LEAF_KEYS: u64 = 24;
/// Bytes of a record with a tiny value.
const KEY_BYTES: u64 = 96;

/// Index edits since the state machine was opened. The difference between two views estimates the memory that the older
/// one retains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EditCounts {
    /// Keys set or removed.
    pub count: u64,
    /// Bytes of the records that were replaced or removed.
    pub bytes: u64,
}

/// Statistics of the retained views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetainedStats {
    /// The number of views.
    pub views: usize,
    /// Their estimated memory use in addition to the latest view.
    pub bytes: u64,
}

/// The retained views.
#[derive(Debug)]
pub(crate) struct RetainedViews {
    views: Mutex<Vec<RetainedView>>,
    /// The number of views, for skipping the lock when there are none.
    len: AtomicUsize,
    budget_bytes: u64,
}

#[derive(Debug)]
struct RetainedView {
    view: Arc<View>,
    created_at: Duration,
    used_at: Duration,
    /// The number of unfinished lists that started at this view.
    lists: usize,
}

impl RetainedViews {
    /// Requests change the views. If one of them panics meanwhile, so does the periodic expiry, which fails the node.
    fn lock(&self) -> MutexGuard<'_, Vec<RetainedView>> {
        self.views
            .lock()
            .expect("a panic interrupted a change of the retained views")
    }

    pub(crate) fn new(budget_bytes: u64) -> Self {
        Self {
            views: Mutex::default(),
            len: AtomicUsize::new(0),
            budget_bytes,
        }
    }

    /// Returns the view of a revision, if it is retained.
    pub(crate) fn find(&self, revision: i64) -> Option<Arc<View>> {
        if self.len.load(Ordering::Acquire) == 0 {
            return None;
        }
        let views = self.lock();
        let retained = views
            .iter()
            .find(|retained| retained.view.revision == revision)?;
        Some(retained.view.clone())
    }

    /// Records a served range: `view` was the latest when it was read, and `more` is whether the limit left keys out.
    pub(crate) fn record_page(
        &self,
        view: &Arc<View>,
        request: &RangeRequest,
        more: bool,
        now: Duration,
    ) {
        // Only a request in key order, and for more than one key, can continue from its last key.
        let is_page = request.limit > 1
            && !request.range_end.is_empty()
            && request.sort_order() != SortOrder::Descend
            && request.sort_target() == SortTarget::Key;
        if !is_page || (!more && self.len.load(Ordering::Acquire) == 0) {
            return;
        }
        let is_first = request.revision <= 0;
        let revision = if is_first {
            view.revision
        } else {
            request.revision
        };
        let mut views = self.lock();
        let found = views
            .iter()
            .position(|retained| retained.view.revision == revision);
        match (found, more) {
            (Some(pos), true) => {
                let retained = &mut views[pos];
                retained.used_at = now;
                retained.lists += usize::from(is_first);
            }
            // A later page without `more` ends its list; a first page without `more` never started one.
            (Some(pos), false) if !is_first => {
                let retained = &mut views[pos];
                retained.used_at = now;
                retained.lists = retained.lists.saturating_sub(1);
                if retained.lists == 0 {
                    views.remove(pos);
                }
            }
            (None, true) if revision == view.revision => {
                retain_view(&mut views, view.clone(), usize::from(is_first), now);
                self.shrink(&mut views, view);
            }
            _ => {}
        }
        self.len.store(views.len(), Ordering::Release);
    }

    /// Drops idle and compacted views, then the oldest views until the rest fit the memory budget.
    pub(crate) fn expire(&self, latest: &View, now: Duration) {
        if self.len.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut views = self.lock();
        // No page is read at a compacted revision, but its view would block GC.
        let is_readable =
            |retained: &RetainedView| retained.view.revision >= latest.compact_revision;
        views.retain(|retained| {
            is_readable(retained) && now.saturating_sub(retained.used_at) < IDLE_TIMEOUT
        });
        self.shrink(&mut views, latest);
        self.len.store(views.len(), Ordering::Release);
    }

    /// Drops all views: the engine's state was replaced.
    pub(crate) fn clear(&self) {
        self.lock().clear();
        self.len.store(0, Ordering::Release);
    }

    pub(crate) fn retained_stats(&self, latest: &View) -> RetainedStats {
        let views = self.lock();
        RetainedStats {
            views: views.len(),
            bytes: bytes(&views, latest),
        }
    }

    fn shrink(&self, views: &mut Vec<RetainedView>, latest: &View) {
        while bytes(views, latest) > self.budget_bytes {
            // Evict by age, not by last use: the oldest view retains the most.
            let Some(oldest) = position_of_min(views, |retained| retained.view.revision) else {
                return;
            };
            views.remove(oldest);
        }
    }
}

fn retain_view(views: &mut Vec<RetainedView>, view: Arc<View>, lists: usize, now: Duration) {
    let last = views.iter().map(|retained| retained.created_at).max();
    let is_too_soon = last.is_some_and(|last| now.saturating_sub(last) < MIN_INTERVAL);
    if views.len() >= BURST && is_too_soon {
        return;
    }
    if views.len() >= MAX_VIEWS
        && let Some(idle) = position_of_min(views, |retained| retained.used_at)
    {
        views.remove(idle);
    }
    views.push(RetainedView {
        view,
        created_at: now,
        used_at: now,
        lists,
    });
}

fn position_of_min<K: Ord>(
    views: &[RetainedView],
    by: impl Fn(&RetainedView) -> K,
) -> Option<usize> {
    (0..views.len()).min_by_key(|&pos| by(&views[pos]))
}

/// Estimates the memory that views retain in addition to the latest one. Each has its own copies of nodes, at most all
/// of both of the writer's indexes. Replaced records are shared: the oldest view has all of them.
fn bytes(views: &[RetainedView], latest: &View) -> u64 {
    let kept = |retained: &RetainedView| {
        let (view, since) = (&*retained.view, latest.edits.since(retained.view.edits));
        let keys = view.index.len() as u64;
        let nodes = since.count.min(2 * keys / LEAF_KEYS + 1) * LEAF_BYTES;
        let records = since.bytes.min(view.cached_bytes as u64 + keys * KEY_BYTES);
        (nodes, records)
    };
    let nodes: u64 = views.iter().map(|retained| kept(retained).0).sum();
    let records = views.iter().map(|retained| kept(retained).1).max();
    nodes + records.unwrap_or(0)
}

impl EditCounts {
    fn since(self, older: Self) -> Self {
        Self {
            count: self.count.saturating_sub(older.count),
            bytes: self.bytes.saturating_sub(older.bytes),
        }
    }
}

//! Gives up history as the database nears its quota, for `Retention::WithinQuota`.
//!
//! The quota counts the files of each member, so each member runs its own rounds. A round compacts the older half of the
//! history, waits for garbage collection, and defragments.

use std::time::Duration;

use holdfast_state::Reader;
use tokio::time::{sleep, timeout};

use super::compact;
use crate::node::Store;
use crate::storage::reclaim::{Demand, Outcome, Reclaim};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often the task checks whether running reads have released the compacted history.
const GC_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often it checks before the round frees only what no read needs.
const MAX_GC_POLLS: usize = 100;

/// An upper bound on the size of a change, without its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 256;

pub(super) async fn run(node: &Store) {
    let gate = &node.inner.write_gate;
    let (Some(reclaim), Some(limit)) = (&gate.reclaim, gate.quota.limit()) else {
        return;
    };
    // The files may still hold the history from this revision on. Halving starts here, not at the compacted revision, so
    // that members do not each halve what another has left.
    let mut reclaimed = node.reader().view().compact_revision.max(0);
    // The smallest size since the last round.
    let mut floor = 0;
    loop {
        let demand = timeout(POLL_INTERVAL, reclaim.demand())
            .await
            .ok()
            .flatten();
        let size = gate.quota.size();
        floor = size.min(floor);
        // A round rewrites the database, so it waits until half of the remaining space is used.
        let threshold = (limit / 4 * 3)
            .max(floor.midpoint(limit))
            .max(floor + limit / 20);
        if demand.is_none() && size < threshold {
            continue;
        }
        let latest = node.reader().view().revision;
        let target = match demand {
            Some(Demand::All) => latest,
            _ => reclaimed.midpoint(latest),
        };
        if !compact(node, target).await {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        tracing::warn!(
            size_bytes = size,
            revision = target,
            "the database is near its quota, so history is removed early; raise --quota-backend-bytes to keep more"
        );
        let compacted = node.reader().view().compact_revision.max(0);
        let collected = collect(node, reclaim, compacted).await;
        let is_pinned = collected < compacted;
        let outcome = if is_pinned && collected <= reclaimed {
            Outcome::Pinned
        } else if !defragment(node).await {
            // Rejected writes must not start rounds in a tight loop.
            sleep(POLL_INTERVAL).await;
            Outcome::NotRewritten
        } else {
            reclaimed = collected;
            if is_pinned {
                Outcome::Pinned
            } else if target == latest {
                Outcome::Reclaimed(live_bytes(node, collected).await)
            } else {
                Outcome::Reclaimed(None)
            }
        };
        floor = gate.quota.size();
        reclaim.finish_round(outcome);
    }
}

/// Waits for garbage collection, but only briefly for running reads. Returns the revision that it has reached.
async fn collect(node: &Store, reclaim: &Reclaim, compacted: i64) -> i64 {
    for _ in 0..MAX_GC_POLLS {
        if node.wait_for_gc(compacted, None).await.is_err()
            || node.inner.queues.gc.collected() >= compacted
        {
            break;
        }
        reclaim.abort_reads_on_demand(compacted);
        sleep(GC_POLL_INTERVAL).await;
    }
    node.inner.queues.gc.collected()
}

/// Returns whether the database was rewritten. A failure is logged.
async fn defragment(node: &Store) -> bool {
    let owned = node.clone();
    let result = node
        .inner
        .runtime
        .blocking(move || owned.defragment())
        .await;
    matches!(result, Ok(Ok(())))
}

/// Estimates the size of the database without the history after a revision.
async fn live_bytes(node: &Store, revision: i64) -> Option<u64> {
    let (size, reader) = (node.inner.write_gate.quota.size(), node.reader().clone());
    let recent = node
        .inner
        .runtime
        .blocking(move || bytes_written_after(&reader, revision));
    Some(size.saturating_sub(recent.await.ok()??))
}

/// Estimates the size of the history after a revision. Returns `None` if it cannot be read.
fn bytes_written_after(reader: &Reader, mut revision: i64) -> Option<u64> {
    const PAGE_REVISIONS: usize = 16;
    let (view, mut bytes) = (reader.view(), 0);
    while revision < view.revision {
        let page = reader.history(&view, revision, view.revision, PAGE_REVISIONS, &mut |_| {
            true
        });
        let page = page.ok()?.ok()?;
        for change in page.sets.iter().flat_map(|set| &set.changes) {
            bytes +=
                change.record.key().len() + change.record.value().len() + CHANGE_OVERHEAD_BYTES;
        }
        revision = page.up_to;
    }
    Some(bytes as u64)
}

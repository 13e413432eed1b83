//! Proposes compactions on the leader, on the schedule of the compactor.

mod reclaim;

use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_state::{Reader, RequestError};

use super::{RequestContext, Store};
use crate::storage::compactor::{CompactionSchedule, HOUR, REVISIONS_INTERVAL, Retention};
use crate::types::NodeError;

/// The timeout for proposing one compaction.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a member that has recently started checks whether it has become the leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Compacts until the node stops. It needs tokio, so the simulation proposes its own compactions.
pub(crate) async fn run(node: Store, retention: Retention) {
    let scheduled = async {
        let revision = || node.reader().view().revision;
        let mut schedule = CompactionSchedule::new(retention, node.now(), revision());
        loop {
            tokio::time::sleep(schedule.next().saturating_sub(node.now())).await;
            if let Some(due) = schedule.poll(node.now(), revision(), node.status().is_leader)
                && compact(&node, due).await
            {
                schedule.compacted(node.now(), due);
            }
        }
    };
    tokio::join!(
        scheduled,
        compact_inherited(&node, retention),
        reclaim::run(&node)
    );
}

/// Compacts the history from before this member started, until the schedule, which knows only later revisions, takes over.
async fn compact_inherited(node: &Store, retention: Retention) {
    let (started_at, inherited) = (node.now(), node.reader().view().revision);
    let period = match retention {
        Retention::Time(period) | Retention::WithinQuota(period) => period,
        Retention::Revisions(_) => REVISIONS_INTERVAL,
    };
    let due = async || {
        if let Retention::Revisions(kept) = retention {
            return Some(inherited - kept);
        }
        let time_ms = node
            .wall_ms()
            .checked_sub(period.as_millis().try_into().ok()?)?;
        let reader = node.reader().clone();
        let found = node
            .inner
            .runtime
            .blocking(move || revision_at(&reader, time_ms, inherited));
        found.await.ok()?
    };
    while node.now() - started_at < period {
        let is_done = node.status().is_leader && compact(node, due().await.unwrap_or(0)).await;
        let delay = if is_done {
            period.min(HOUR)
        } else {
            LEADER_POLL_INTERVAL
        };
        tokio::time::sleep(delay).await;
    }
}

/// Returns the last revision up to `high` that is known to have been written by a Unix time.
fn revision_at(reader: &Reader, time_ms: u64, mut high: i64) -> Option<i64> {
    let view = reader.view();
    let (mut low, mut found) = (view.compact_revision.max(0), None);
    while low < high {
        let middle = low.midpoint(high);
        // One change tells the time of its revision.
        let mut is_first = true;
        let history = reader.history(&view, middle, high, 1, &mut |_| {
            std::mem::take(&mut is_first)
        });
        let Some(set) = history.ok()?.ok()?.sets.pop() else {
            high = middle;
            continue;
        };
        match reader
            .time_of(set.changes.first()?.record.key(), set.revision)
            .ok()?
        {
            // Revisions from a snapshot file have no time.
            0 => low = set.revision,
            written if written <= time_ms => (low, found) = (set.revision, Some(set.revision)),
            _ => high = middle,
        }
    }
    found
}

/// Returns whether the history before `revision` is now compacted.
pub(super) async fn compact(node: &Store, revision: i64) -> bool {
    if revision <= node.reader().view().compact_revision.max(0) {
        return true;
    }
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    let context = RequestContext::new(PROPOSAL_TIMEOUT);
    match node.propose(&context, Op::Compact(request)).await {
        Ok(_) | Err(NodeError::Rejected(RequestError::Compacted { .. })) => {
            tracing::info!(revision, "automatic compaction removed old history");
            true
        }
        Err(NodeError::Stopped) => false,
        Err(error) => {
            tracing::warn!(%error, revision, "automatic compaction failed; will retry");
            false
        }
    }
}

//! Proposes compactions on the leader, on the schedule of the compactor.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_state::RequestError;

use super::node::{Node, RequestContext};
use crate::runtime::Clock;
use crate::storage::compactor::{CompactionSchedule, Retention};
use crate::types::NodeError;

/// The timeout for proposing one compaction.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Proposes the scheduled compactions until the node stops.
pub(crate) async fn run<S, F>(node: Node, clock: Arc<dyn Clock>, retention: Retention, sleep: S)
where
    S: Fn(Duration) -> F,
    F: Future<Output = ()>,
{
    let revision = || node.reader().view().revision;
    let mut schedule = CompactionSchedule::new(retention, clock.now(), revision());
    loop {
        sleep(schedule.next().saturating_sub(clock.now())).await;
        let is_leader = node.status().is_leader;
        let Some(due) = schedule.poll(clock.now(), revision(), is_leader) else {
            continue;
        };
        let request = CompactionRequest {
            revision: due,
            physical: false,
        };
        match node
            .propose(&RequestContext::new(PROPOSAL_TIMEOUT), Op::Compact(request))
            .await
        {
            Ok(_) | Err(NodeError::Rejected(RequestError::Compacted { .. })) => {
                tracing::info!(revision = due, "automatic compaction removed old history");
                schedule.compacted(clock.now(), due);
            }
            Err(NodeError::Stopped) => return,
            Err(error) => {
                tracing::warn!(%error, revision = due, "automatic compaction failed; will retry");
            }
        }
    }
}

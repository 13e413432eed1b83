//! Proposes compactions on the leader, on the schedule of the compactor.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_state::RequestError;

use super::node::{Call, Node};
use crate::runtime::Clock;
use crate::storage::compactor::{Retention, Schedule};
use crate::types::CallError;

/// How long one compaction may take to be agreed on.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Follows a schedule for as long as the node lives.
pub(crate) async fn run<S, F>(node: Node, clock: Arc<dyn Clock>, retention: Retention, sleep: S)
where
    S: Fn(Duration) -> F,
    F: Future<Output = ()>,
{
    let revision = || node.reader().view().revision;
    let mut schedule = Schedule::new(retention, clock.now(), revision());
    loop {
        sleep(schedule.next().saturating_sub(clock.now())).await;
        let is_leader = node.status().is_leader;
        let Some(due) = schedule.look(clock.now(), revision(), is_leader) else {
            continue;
        };
        let request = CompactionRequest {
            revision: due,
            physical: false,
        };
        match node
            .propose(&Call::new(TIMEOUT), Op::Compact(request))
            .await
        {
            Ok(_) | Err(CallError::Refused(RequestError::Compacted { .. })) => {
                tracing::info!(revision = due, "automatic compaction removed old history");
                schedule.compacted(clock.now(), due);
            }
            Err(CallError::Stopped) => return,
            Err(error) => {
                tracing::warn!(%error, revision = due, "automatic compaction failed; will retry");
            }
        }
    }
}

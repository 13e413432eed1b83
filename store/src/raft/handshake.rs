//! Greets the other members once a second, so that each hears in time what others remember of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::connectivity::Round;
use super::{Core, RaftOf, feature_level};
use crate::transport::Transport;
use crate::transport::handshake::Greeter;

/// Between two looks whether a greeting is due.
const LOOK: Duration = Duration::from_millis(100);

/// Looks between two greetings, unless a leader contradicts what this member has applied.
const LOOKS: u32 = 10;

/// How long a greeting may take.
const PATIENCE: Duration = Duration::from_secs(1);

/// Greets until the node stops.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    transport: Arc<dyn Transport>,
    greeter: Arc<Greeter>,
) {
    let mut looks = 0;
    while !core.is_stopping() {
        R::sleep(LOOK).await;
        looks += 1;
        if looks < LOOKS && !core.is_contradicted() {
            continue;
        }
        looks = 0;
        let others: Vec<u64> = {
            let receiver = raft.metrics();
            let metrics = receiver.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            nodes
                .map(|(id, _)| *id)
                .filter(|id| *id != core.member_id)
                .collect()
        };
        let greetings = others
            .iter()
            .map(|&to| greet::<R>(&core, &*transport, &greeter, to));
        // A member that is away is greeted when its connection is made again.
        let reports = others.iter().zip(join_all(greetings).await);
        let responses = reports
            .filter_map(|(&to, report)| Some((to, report?)))
            .collect();
        core.connectivity
            .update(&round::<R>(&raft, &core, responses));
        feature_level::raise::<R>(&raft, &core, greeter.memory());
    }
}

fn round<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core, responses: BTreeMap<u64, u64>) -> Round {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let committed = metrics.local_committed.as_ref().map_or(0, |id| id.index);
    Round {
        own: core.member_id,
        term: metrics.current_term,
        leader: core.leader(),
        voters: metrics.membership_config.voter_ids().collect(),
        responses,
        uncommitted_after: (metrics.last_log_index > Some(committed)).then_some(committed),
    }
}

/// Returns the leader that the other member reports as unreachable, or 0; none if that member does not respond.
async fn greet<R: AsyncRuntime>(
    core: &Core,
    transport: &dyn Transport,
    greeter: &Greeter,
    to: u64,
) -> Option<u64> {
    let greeting = greeter.greet(to).ok()?;
    let reply = R::timeout(PATIENCE, transport.control(to).hello(greeting.request())).await;
    let reply = reply.ok().and_then(Result::ok);
    // Note this before `answered` writes: that takes long on the slow disk for which another member should lead.
    core.note_fit_to_lead(to, reply.as_ref().is_some_and(|reply| !reply.unfit_to_lead));
    let reply = reply?;
    let report = reply.unreachable_leader;
    // A refusal has its effect in `answered`, and the link logs it when it connects.
    let _ = R::timeout(PATIENCE, greeter.answered(greeting, reply)).await;
    Some(report)
}

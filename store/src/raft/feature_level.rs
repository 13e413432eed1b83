//! The cluster's level: the highest one that all members know. `store/src/level.rs` says what levels are.
//!
//! Members tell each other theirs when they say hello. The leader writes the common one into each entry, and by the first
//! entry that carries it, the cluster rises.

use holdfast_proto::command::command::Op;
use holdfast_proto::peer::ForwardRequest;
use holdfast_state::FEATURE_LEVEL;
use holdfast_state::types::feature_level;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Core, RaftOf};
use crate::storage::peer_progress::Memory;
use crate::types::CallError;

/// The level of the next entry that this member proposes as the leader.
pub(super) fn next<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core, memory: &Memory) -> u32 {
    let view = core.reader.view();
    // The usual case: nobody needs to know more than the cluster's level.
    if view.feature_level >= core.newest_level {
        return core.newest_level;
    }
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    // A member that was just added is in the table only, one that was just removed in raft's configuration only.
    let nodes = metrics.membership_config.membership().nodes();
    let members = view.members.iter().map(|member| member.id);
    let others = nodes.map(|(id, _)| *id).chain(members);
    let others = others.filter(|id| *id != core.member_id);
    common(
        view.feature_level,
        core.newest_level,
        others.map(|id| memory.level(id)),
    )
}

/// The highest level that this member and all others know (0: never heard of), but never less than the cluster has.
fn common(present: u32, own: u32, others: impl Iterator<Item = u32>) -> u32 {
    others.fold(own, u32::min).max(present)
}

/// Has an idle cluster rise: without this, it would stay at its old level until the next write.
pub(super) fn raise<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core, memory: &Memory) {
    if core.is_leader() && next::<R>(raft, core, memory) > core.level() {
        // An entry without commands. If it gets lost, the next look makes another one.
        drop(core.propose_for_peer(ForwardRequest::default()));
    }
}

/// Checks that all members know a command, before it is proposed or sent to the leader.
pub(crate) fn check(core: &Core, op: &mut Op) -> Result<(), CallError> {
    // Only tests have a next version. It writes puts in a form that this one does not know.
    if core.newest_level > FEATURE_LEVEL
        && core.level() > FEATURE_LEVEL
        && let Op::Put(put) = op
    {
        *op = Op::NextPut(std::mem::take(put));
    }
    match feature_level::required_by(Some(&*op)) {
        Some(feature_level::OLDEST) => Ok(()),
        Some(needed) if needed <= core.level() => Ok(()),
        _ => Err(CallError::NotKnownToAll),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use holdfast_proto::command::{Batch, Command};
    use holdfast_proto::etcd::etcdserverpb::PutRequest;
    use holdfast_proto::peer::forward_reply::Outcome;
    use prost::Message as _;

    use super::*;
    use crate::raft::bare;
    use crate::raft::node::Call;
    use crate::storage::write_gate::Admission;

    #[test]
    fn a_command_that_not_all_members_know_is_neither_proposed_nor_taken_from_others() {
        let (node, core) = bare::node(Admission::default());
        let next = Op::NextPut(PutRequest::default());
        let call = Call::new(Duration::ZERO);
        let proposed = node.propose(&call, next.clone()).now_or_never();
        assert!(matches!(proposed, Some(Err(CallError::NotKnownToAll))));
        let command = Command {
            op: Some(next),
            ..Command::default()
        };
        let batch = Batch {
            commands: vec![command],
            ..Batch::default()
        };
        let forwarded = ForwardRequest {
            commands: batch.encode_to_vec().into(),
            count: 1,
            ..ForwardRequest::default()
        };
        let refused = core.propose_for_peer(forwarded).err();
        assert_eq!(refused, Some(Outcome::TooManyRequests));
    }

    #[test]
    fn the_cluster_rises_to_what_all_members_know_and_never_falls() {
        let common = |present, others: &[u32]| common(present, 7, others.iter().copied());
        assert_eq!(common(4, &[]), 7, "a member that is alone");
        assert_eq!(common(4, &[7, 9]), 7);
        assert_eq!(common(4, &[7, 6]), 6);
        assert_eq!(common(4, &[7, 0]), 4, "one was never heard of");
        assert_eq!(common(6, &[7, 5]), 6, "one went back to an old version");
    }
}

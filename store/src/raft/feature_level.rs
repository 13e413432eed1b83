//! The cluster feature level: the highest one that all members support. See [`holdfast_state::types::feature_level`].
//!
//! Members exchange their feature levels in the handshake. The leader writes the common one into each entry, and the
//! first entry that carries a higher level raises the cluster's.

use holdfast_proto::command::command::Op;
use holdfast_proto::peer::ForwardRequest;
use holdfast_state::FEATURE_LEVEL;
use holdfast_state::types::feature_level;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Core, RaftOf};
use crate::storage::peer_progress::PeerProgressStore;
use crate::types::NodeError;

/// Returns the feature level for the next entry that this member proposes as the leader.
pub(super) fn next<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    peer_progress: &PeerProgressStore,
) -> u32 {
    let view = core.reader.view();
    // The common case: the cluster is already at this member's maximum.
    if view.feature_level >= core.max_feature_level {
        return core.max_feature_level;
    }
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    // A newly added member is only in the member table, and a newly removed one only in the Raft configuration.
    let nodes = metrics.membership_config.membership().nodes();
    let members = view.members.iter().map(|member| member.id);
    let others = nodes.map(|(id, _)| *id).chain(members);
    let others = others.filter(|id| *id != core.member_id);
    common(
        view.feature_level,
        core.max_feature_level,
        others.map(|id| peer_progress.feature_level(id)),
    )
}

/// Returns the highest feature level that all members support, but at least `current`. A member that has never been
/// contacted counts as 0.
fn common(current: u32, local_max: u32, others: impl Iterator<Item = u32>) -> u32 {
    others.fold(local_max, u32::min).max(current)
}

/// Raises the feature level of an idle cluster, which would otherwise keep the old one until the next write.
pub(super) fn raise<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    peer_progress: &PeerProgressStore,
) {
    if core.is_leader() && next::<R>(raft, core, peer_progress) > core.feature_level() {
        // Propose an entry without commands. If it is lost, the next handshake round proposes another.
        drop(core.propose_for_peer(ForwardRequest::default()));
    }
}

/// Checks that all members support a command, before it is proposed or forwarded.
pub(crate) fn check(core: &Core, op: &mut Op) -> Result<(), NodeError> {
    // Only tests run at the next feature level. It encodes puts in a form that this version does not support.
    if core.max_feature_level > FEATURE_LEVEL
        && core.feature_level() > FEATURE_LEVEL
        && let Op::Put(put) = op
    {
        *op = Op::NextPut(std::mem::take(put));
    }
    match feature_level::required_by(Some(&*op)) {
        Some(feature_level::OLDEST) => Ok(()),
        Some(needed) if needed <= core.feature_level() => Ok(()),
        _ => Err(NodeError::UnsupportedByCluster),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use holdfast_proto::command::{Batch, Command};
    use holdfast_proto::etcd::etcdserverpb::PutRequest;
    use holdfast_proto::peer::forward_response::Outcome;
    use prost::Message as _;

    use super::*;
    use crate::raft::node::RequestContext;
    use crate::raft::test_node;
    use crate::storage::write_gate::WriteGate;

    #[test]
    fn an_unsupported_command_is_neither_proposed_nor_accepted_from_peers() {
        let (node, core) = test_node::node(WriteGate::default());
        let next = Op::NextPut(PutRequest::default());
        let ctx = RequestContext::new(Duration::ZERO);
        let proposed = node.propose(&ctx, next.clone()).now_or_never();
        assert!(matches!(
            proposed,
            Some(Err(NodeError::UnsupportedByCluster))
        ));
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
        let rejected = core.propose_for_peer(forwarded).err();
        assert_eq!(rejected, Some(Outcome::TooManyRequests));
    }

    #[test]
    fn the_feature_level_rises_to_the_common_maximum_and_never_falls() {
        let common = |current, others: &[u32]| common(current, 7, others.iter().copied());
        assert_eq!(common(4, &[]), 7, "a single member");
        assert_eq!(common(4, &[7, 9]), 7);
        assert_eq!(common(4, &[7, 6]), 6);
        assert_eq!(common(4, &[7, 0]), 4, "one was never contacted");
        assert_eq!(common(6, &[7, 5]), 6, "one was downgraded");
    }
}

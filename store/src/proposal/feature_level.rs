//! The cluster feature level: the highest one that all members support. See [`holdfast_state::types::feature_level`].
//!
//! Members exchange their feature levels in the handshake. The leader writes the common one into each entry, and the
//! first entry that carries a higher level raises the cluster's.

use std::sync::Arc;

use holdfast_proto::command::command::Op;
use holdfast_proto::peer::ForwardRequest;
use holdfast_state::types::feature_level;
use holdfast_state::{FEATURE_LEVEL, Reader};

use super::{Origin, Proposals};
use crate::raft::Raft;
use crate::storage::peer_progress::PeerProgressStore;
use crate::types::NodeError;

/// Chooses the feature level of new entries, on the leader.
pub(crate) struct FeatureLevels {
    pub(crate) proposals: Arc<Proposals>,
    pub(crate) raft: Raft,
    pub(crate) peer_progress: Arc<PeerProgressStore>,
}

impl FeatureLevels {
    /// Returns the feature level for the next entry.
    pub(super) fn next(&self) -> u32 {
        let Origin {
            member_id,
            max_feature_level,
            ..
        } = self.proposals.origin;
        let view = self.proposals.reader.view();
        // The common case: the cluster is already at this member's maximum.
        if view.feature_level >= max_feature_level {
            return max_feature_level;
        }
        // A newly added member is only in the member table, and a newly removed one only in the Raft configuration.
        let mut others = self.raft.config().members;
        others.extend(view.members.iter().map(|member| member.id));
        others.remove(&member_id);
        let levels = others
            .into_iter()
            .map(|id| self.peer_progress.feature_level(id));
        common(view.feature_level, max_feature_level, levels)
    }

    /// Raises the feature level of an idle cluster, which would otherwise keep the old one until the next write.
    pub(crate) fn raise(&self) {
        if self.next() > self.proposals.reader.view().feature_level {
            // Propose an entry without commands. If it is lost, the next handshake round proposes another.
            drop(self.proposals.submit_forwarded(ForwardRequest::default()));
        }
    }
}

/// Returns the highest feature level that all members support, but at least `current`. A member that has never been
/// contacted counts as 0.
fn common(current: u32, local_max: u32, others: impl Iterator<Item = u32>) -> u32 {
    others.fold(local_max, u32::min).max(current)
}

/// Checks that all members support a command, before it is proposed or forwarded.
pub(super) fn check(reader: &Reader, max_feature_level: u32, op: &mut Op) -> Result<(), NodeError> {
    // Only tests run at the next feature level. It encodes puts in a form that this version does not support.
    if max_feature_level > FEATURE_LEVEL
        && reader.view().feature_level > FEATURE_LEVEL
        && let Op::Put(put) = op
    {
        *op = Op::NextPut(std::mem::take(put));
    }
    match feature_level::required_by(Some(&*op)) {
        Some(feature_level::OLDEST) => Ok(()),
        Some(needed) if needed <= reader.view().feature_level => Ok(()),
        _ => Err(NodeError::UnsupportedByCluster),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

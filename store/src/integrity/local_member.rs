//! What this member reports in a handshake, and how it acts on the reports of its peers.

use std::sync::Arc;

use holdfast_proto::peer::{HandshakeRequest, HandshakeResponse, LogId, PeerProgress};
use holdfast_state::Reader;
use holdfast_state::wal::Wal;

use crate::apply::Applied;
use crate::leadership::Leadership;
use crate::membership::{REMOVED_MESSAGE, may_vote};
use crate::proposal::Origin;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::storage::write_gate::WriteGate;
use crate::transport::PeerError;
use crate::transport::authorization::MembershipStatus;
use crate::transport::handshake::{Handshaker, LocalMember, unsupported_feature_level};

/// The sources of this member's report.
pub(crate) struct LocalState {
    pub(crate) origin: Origin,
    pub(crate) handshaker: Arc<Handshaker>,
    pub(crate) reader: Reader,
    pub(crate) applied: Arc<Applied>,
    pub(crate) wal: Wal,
    pub(crate) raft: Raft,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) write_gate: Arc<WriteGate>,
    pub(crate) runtime: Runtime,
}

impl LocalState {
    /// Returns this member's progress and the progress recorded for its peers. Rejects the handshake if this member is
    /// behind the progress that the caller expects.
    pub(crate) fn respond(
        &self,
        request: &HandshakeRequest,
    ) -> Result<HandshakeResponse, PeerError> {
        let expected_progress = request.expected_progress.clone().unwrap_or_default();
        if let Some(missing) = self.handshaker.find_data_loss(self, &expected_progress) {
            let reason = format!("its data directory was lost, or is an old copy: {missing}");
            return Err(PeerError::Rejected(reason));
        }
        let (term, last) = self.log_position();
        let local_vote = self.wal.vote().unwrap_or_default();
        // The vote alone is not proof: after a restart, a former leader may lack entries committed since its last sync.
        let is_leader = self.leadership.is_leader()
            && local_vote.committed
            && local_vote.voted_for == Some(self.origin.member_id);
        let applied = request.applied.map(|applied| applied.index);
        let applied_term = applied.and_then(|index| self.reader.view().term_at(index));
        Ok(HandshakeResponse {
            progress: Some(PeerProgress {
                boot_count: self.origin.boot_count,
                feature_level: self.origin.max_feature_level,
                boot_ids: vec![self.handshaker.boot_id()],
                term,
                last_log_id: (last.1 > 0).then_some(LogId {
                    term: last.0,
                    index: last.1,
                }),
                ..PeerProgress::default()
            }),
            peer_progress: self.handshaker.peer_progress().all(),
            leader_term: if is_leader { local_vote.term } else { 0 },
            applied_term: applied_term.unwrap_or(0),
            applied: self.applied(),
            disk_unhealthy: self.write_gate.is_disk_full(),
            feature_level: self.feature_level(),
            unreachable_leader: 0,
        })
    }
}

impl LocalMember for LocalState {
    fn log_position(&self) -> (u64, (u64, u64)) {
        let term = self.wal.term();
        // A newly installed snapshot may be ahead of the log.
        let ids = [self.wal.last(), self.wal.last_purged(), self.applied.id()];
        let last = ids.into_iter().flatten().max().unwrap_or_default();
        (term, (last.term, last.index))
    }

    fn status_of(&self, member: u64) -> MembershipStatus {
        let view = self.reader.view();
        if !view.members.is_removed(member) {
            return MembershipStatus::Current;
        }
        if may_vote(&self.raft, &self.applied, member) {
            return MembershipStatus::NeededForQuorum;
        }
        match self.wal.vote() {
            Some(vote) if vote.committed && vote.voted_for == Some(member) => {
                MembershipStatus::Leading(vote.term)
            }
            _ => MembershipStatus::Removed,
        }
    }

    fn applied(&self) -> Option<LogId> {
        self.applied.id().map(|applied| LogId {
            term: applied.term,
            index: applied.index,
        })
    }

    fn quarantine(&self, reason: String) {
        let revision = self.reader.view().revision;
        tracing::warn!(revision, "this member keeps its data up to this revision");
        self.runtime.supervisor.quarantine(reason);
    }

    fn on_removed(&self, reporter: u64) {
        // No peer reports this while this member is needed for a quorum. If it was offline, it will never receive the
        // removal through the log.
        self.runtime.supervisor.fail(format!(
            "{REMOVED_MESSAGE} (reported by member {reporter:x})"
        ));
    }

    fn feature_level(&self) -> u32 {
        self.reader.view().feature_level
    }

    fn check_feature_level(&self, feature_level: u32) -> Result<(), String> {
        match unsupported_feature_level(feature_level, self.origin.max_feature_level) {
            Some(reason) => {
                self.runtime.supervisor.fail(reason.clone());
                Err(reason)
            }
            None => Ok(()),
        }
    }
}

//! The peer handshake, which detects members that have lost data.
//!
//! The handshake is the first RPC on a connection, and is repeated once a second. The caller sends the progress that it
//! has recorded for the callee, and receives the progress that the callee has recorded for all members.
//!
//! - A callee that is behind its recorded progress rejects the handshake, so the caller does not count its votes and
//!   acknowledgements.
//! - A caller that is behind its recorded progress is *quarantined*: it stops participating, even after a restart.
//!
//! Only responses are trusted, because they come from the peer's known address. Anyone could forge a request, so a
//! request has no effect other than its rejection.
//!
//! Responses also carry the highest feature level that the callee supports, and the cluster's feature level.

use std::sync::{Arc, Weak};

use holdfast_proto::peer::{HandshakeRequest, HandshakeResponse, LogId, PeerProgress};
use holdfast_state::types::feature_level::OLDEST;

use super::authorization::MembershipStatus;
use super::{Inbound, PeerError};
use crate::storage::data_dir::BootIds;
use crate::storage::peer_progress::{LocalProgress, PeerProgressStore, REPLACE_MEMBER_HINT};
use crate::version::HOLDFAST_VERSION;

/// The local member's state, for comparison with the progress that peers have recorded for it.
pub trait LocalMember: Send + Sync + 'static {
    /// Returns the current term, and the term and index of the last entry in the log or the state machine.
    fn log_position(&self) -> (u64, (u64, u64));

    /// Returns another member's membership status.
    fn status_of(&self, member_id: u64) -> MembershipStatus;

    /// Returns the last applied log ID.
    fn applied(&self) -> Option<LogId>;

    /// Stops this member permanently, even across restarts, because its data cannot be trusted.
    fn quarantine(&self, reason: String);

    /// Handles a peer's report that this member was removed from the cluster.
    fn on_removed(&self, by: u64);

    /// Returns the cluster feature level as of the applied index.
    fn feature_level(&self) -> u32;

    /// Checks the cluster feature level that a peer reported. If this version does not support it, stops the member and
    /// returns the reason.
    fn check_feature_level(&self, feature_level: u32) -> Result<(), String>;
}

/// Returns an error message unless this version, whose highest level is `newest`, supports the cluster's feature level.
pub(crate) fn unsupported_feature_level(cluster: u32, newest: u32) -> Option<String> {
    // A peer that has not started yet reports 0.
    (cluster != 0 && !(OLDEST..=newest).contains(&cluster)).then(|| {
        format!(
            "the cluster has feature level {cluster}, but this version of Holdfast ({HOLDFAST_VERSION}) supports only \
             {OLDEST} up to {newest}; start the version that the other members run"
        )
    })
}

/// Performs the caller's side of handshakes.
pub struct Handshaker {
    member_id: u64,
    boot_ids: BootIds,
    peer_progress: Arc<PeerProgressStore>,
    /// Weak, because `Inbound` holds this handshaker.
    inbound: Weak<Inbound>,
}

/// A handshake that awaits its response.
pub struct PendingHandshake {
    to: u64,
    request: HandshakeRequest,
    local_member: Arc<dyn LocalMember>,
}

impl PendingHandshake {
    /// Returns the request to send.
    pub fn request(&self) -> HandshakeRequest {
        self.request.clone()
    }

    /// Completes a handshake that was rejected because this member was removed.
    pub fn rejected_as_removed(self) {
        self.local_member.on_removed(self.to);
    }

    /// Completes a handshake whose rejection proves that this member must no longer serve.
    pub(crate) fn quarantine(self, reason: String) {
        self.local_member.quarantine(reason);
    }
}

impl Handshaker {
    /// Creates a handshaker. The caller must keep `inbound` alive. It provides the local state once Raft is running.
    pub fn new(
        member_id: u64,
        boot_ids: BootIds,
        peer_progress: Arc<PeerProgressStore>,
        inbound: &Arc<Inbound>,
    ) -> Self {
        Self {
            member_id,
            boot_ids,
            peer_progress,
            inbound: Arc::downgrade(inbound),
        }
    }

    /// The boot ID of this run.
    pub fn boot_id(&self) -> u64 {
        self.boot_ids.current
    }

    /// The progress recorded for the peers.
    pub fn peer_progress(&self) -> &Arc<PeerProgressStore> {
        &self.peer_progress
    }

    /// Describes the data that this member has lost relative to the expected progress, if any.
    pub fn find_data_loss(
        &self,
        local_member: &dyn LocalMember,
        expected_progress: &PeerProgress,
    ) -> Option<String> {
        let (term, last) = local_member.log_position();
        let local = LocalProgress {
            boot_ids: &self.boot_ids.all,
            term,
            last,
        };
        local.find_lost_data(expected_progress)
    }

    /// Begins a handshake.
    pub fn begin(&self, to: u64) -> Result<PendingHandshake, PeerError> {
        let starting = || PeerError::NotConnected(to);
        let inbound = self.inbound.upgrade();
        let local_member = inbound
            .and_then(|inbound| inbound.local_member())
            .ok_or_else(starting)?;
        let request = HandshakeRequest {
            expected_progress: Some(self.peer_progress.get(to)),
            applied: local_member.applied(),
        };
        Ok(PendingHandshake {
            to,
            request,
            local_member,
        })
    }

    /// Completes a handshake with a response from the peer's known address. On return, the boot IDs and votes that it
    /// reports have been persisted.
    ///
    /// An error means that the two members must not communicate.
    pub async fn finish(
        &self,
        handshake: PendingHandshake,
        response: HandshakeResponse,
    ) -> Result<(), PeerError> {
        let PendingHandshake {
            to,
            request,
            local_member,
        } = handshake;
        local_member
            .check_feature_level(response.feature_level)
            .map_err(PeerError::Rejected)?;
        let recorded = response
            .peer_progress
            .iter()
            .find(|progress| progress.member_id == self.member_id);
        if recorded
            .is_some_and(|expected_progress| self.boot_ids.is_from_other_restore(expected_progress))
        {
            // This data directory is intact, so it is not quarantined. The member waits for peers from the same
            // restore.
            return Err(PeerError::Rejected(format!(
                "member {to:x} runs on another restore of the same backup; restore that member too. If the others are \
                 healthy and only this member was to be repaired, {REPLACE_MEMBER_HINT}"
            )));
        }
        let missing = recorded
            .and_then(|expected_progress| self.find_data_loss(&*local_member, expected_progress));
        let data_loss = missing
            .map(|missing| format!("its data directory was lost, or is an old copy: {missing}"))
            .or_else(|| find_divergence(request.applied, local_member.log_position().0, &response));
        if let Some(reason) = data_loss {
            let reason = format!("{reason} (detected by member {to:x})");
            local_member.quarantine(reason.clone());
            return Err(PeerError::Rejected(reason));
        }
        let expected = request.expected_progress.unwrap_or_default();
        let progress = response.progress.unwrap_or_default();
        self.peer_progress
            .record_handshake(to, &expected, &progress);
        for other in &response.peer_progress {
            if other.member_id != self.member_id && other.member_id != to && other.member_id != 0 {
                self.peer_progress.merge(other);
            }
        }
        // If this fails on a full disk, the cluster must keep running. The worker has logged the error.
        let _ = self.peer_progress.flush().await;
        // Entries are acknowledged only to the leader, so a follower learns its peers' progress here. It is saved
        // asynchronously.
        if let Some(applied) = response.applied {
            self.peer_progress.record_ack(to, progress.term, applied);
        }
        Ok(())
    }
}

/// Describes how this member diverges from a leader of the same or a later term: it has applied an entry that the
/// leader lacks, or has with a different term. Returns `None` if it does not diverge.
fn find_divergence(
    applied: Option<LogId>,
    local_term: u64,
    response: &HandshakeResponse,
) -> Option<String> {
    let applied = applied?;
    if response.leader_term == 0 || response.leader_term < local_term {
        return None;
    }
    let last = response
        .progress
        .as_ref()
        .and_then(|progress| progress.last_log_id);
    let detail = match response.applied_term {
        0 if last.is_some_and(|last| last.index < applied.index) => {
            "the leader's log ends before it".to_owned()
        }
        // The leader no longer knows that entry's term, or has not applied it yet.
        0 => return None,
        term if term == applied.term => return None,
        term => format!("on the leader it has term {term}"),
    };
    Some(format!(
        "it has applied an entry that the cluster does not have: entry {} of term {} ({detail}). Its data \
         directory may have the only copy of an acknowledged write",
        applied.index, applied.term
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_feature_level_returns_a_helpful_error() {
        assert_eq!(
            unsupported_feature_level(0, 5),
            None,
            "the peer reports no feature level"
        );
        assert_eq!(unsupported_feature_level(15, 15), None);
        assert!(unsupported_feature_level(OLDEST - 1, 15).is_some());
        let message = unsupported_feature_level(16, 15).unwrap();
        assert!(
            message.contains("level 16") && message.contains("up to 15; start"),
            "{message}"
        );
    }

    #[test]
    fn a_leader_that_lacks_applied_entries_is_detected() {
        let id = |term, index| Some(LogId { term, index });
        let leader = |leader_term, last, applied_term| HandshakeResponse {
            progress: Some(PeerProgress {
                last_log_id: last,
                ..PeerProgress::default()
            }),
            leader_term,
            applied_term,
            ..HandshakeResponse::default()
        };
        for consistent in [
            leader(5, id(5, 90), 4),
            leader(5, id(5, 80), 0),
            // A deposed leader, and a follower.
            leader(4, id(4, 70), 3),
            leader(0, id(5, 70), 3),
        ] {
            assert_eq!(
                find_divergence(id(4, 80), 5, &consistent),
                None,
                "{consistent:?}"
            );
        }
        for other in [leader(5, id(5, 79), 0), leader(6, id(6, 90), 5)] {
            let message = find_divergence(id(4, 80), 5, &other).unwrap();
            assert!(message.contains("entry 80 of term 4 ("), "{message}");
        }
    }
}

//! etcd's strict reconfiguration checks. They cannot run during apply, because they depend on which members are running
//! and connected.
//!
//! Missing information does not block a change: without any peer status, only the member table is checked.

use std::time::Duration;

use holdfast_state::Members;

use super::MembershipError;
use crate::types::{LeaderView, PeerStatus};

/// How long a peer must have been connected to count as healthy.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// The member table, and the leader's view of the cluster.
pub(crate) struct ClusterState<'a> {
    pub(crate) members: &'a Members,
    pub(crate) cluster: &'a LeaderView,
}

/// Checks whether a member may be added. A new voter counts as down.
pub(crate) fn check_add(state: &ClusterState<'_>, is_learner: bool) -> Result<(), MembershipError> {
    let voters = state.members.voters().count();
    // A single member may always add a second one. Otherwise the cluster could never grow.
    if voters == 1 && started(state.members, None) == 1 {
        return Ok(());
    }
    if !is_learner && started(state.members, None) < quorum(voters + 1) {
        return Err(MembershipError::NotEnoughStarted);
    }
    if !state.cluster.peers.is_empty() && voters > 1 && connected(state) < quorum(voters + 1) {
        return Err(MembershipError::Unhealthy);
    }
    Ok(())
}

/// Checks whether a member may be removed.
pub(crate) fn check_remove(state: &ClusterState<'_>, id: u64) -> Result<(), MembershipError> {
    if state
        .members
        .get(id)
        .is_some_and(|member| member.is_learner)
    {
        return Ok(());
    }
    let voters = state.members.voters().count();
    let others = state.members.voters().filter(|member| member.id != id);
    if started(state.members, Some(id)) < quorum(others.count()) {
        return Err(MembershipError::NotEnoughStarted);
    }
    // A member that is down is not part of the active quorum, so it may be removed.
    let is_connected = |peer: &PeerStatus| peer.id == id && peer.is_connected;
    if state.cluster.peers.is_empty()
        || id != state.cluster.leader && !state.cluster.peers.iter().any(is_connected)
    {
        return Ok(());
    }
    // As in etcd: without this member, the connected voters must still be a quorum.
    if connected(state) < 2 + voters.saturating_sub(1) / 2 {
        return Err(MembershipError::Unhealthy);
    }
    Ok(())
}

/// Checks that a learner has nearly caught up with the leader.
pub(crate) fn check_learner_ready(
    state: &ClusterState<'_>,
    id: u64,
) -> Result<(), MembershipError> {
    let Some(member) = state.members.get(id) else {
        return Err(MembershipError::MemberNotFound);
    };
    // If the member is already a voter, the command itself reports the error.
    if !member.is_learner {
        return Ok(());
    }
    let peer = state.cluster.peers.iter().find(|peer| peer.id == id);
    let matched = peer.map_or(0, |peer| peer.matched_index);
    // Require at least 90% of the leader's log.
    if u128::from(matched) * 10 < u128::from(state.cluster.last_index) * 9 {
        return Err(MembershipError::LearnerNotReady);
    }
    Ok(())
}

/// Checks that the started voters are still a quorum after a running learner is promoted.
pub(crate) fn check_promote(state: &ClusterState<'_>) -> Result<(), MembershipError> {
    let voters = state.members.voters().count();
    if started(state.members, None) + 1 < quorum(voters + 1) {
        return Err(MembershipError::NotEnoughStarted);
    }
    Ok(())
}

/// Returns the number of voters that have ever been started, excluding `except`.
fn started(members: &Members, except: Option<u64>) -> usize {
    let others = members.voters().filter(|member| Some(member.id) != except);
    others.filter(|member| !member.name.is_empty()).count()
}

/// Returns the number of voters that have a healthy connection to the leader, including the leader.
fn connected(state: &ClusterState<'_>) -> usize {
    let is_healthy = |peer: &&PeerStatus| peer.is_connected && peer.connected_for > HEALTH_INTERVAL;
    let healthy = state.cluster.peers.iter().filter(is_healthy);
    let healthy: Vec<u64> = healthy.map(|peer| peer.id).collect();
    let voters = state.members.voters();
    voters
        .filter(|member| member.id == state.cluster.leader || healthy.contains(&member.id))
        .count()
}

fn quorum(members: usize) -> usize {
    members / 2 + 1
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::Member;

    use super::*;

    /// Builds a member table: `V` is a started voter, `v` an unstarted one, and `L` a learner. IDs start at 1, which is
    /// the leader.
    fn members(kinds: &str) -> Members {
        let kinds = kinds.chars().zip(1..);
        kinds
            .map(|(kind, id)| Member {
                id,
                name: if kind == 'v' { "" } else { "name" }.to_owned(),
                is_learner: kind == 'L',
                ..Member::default()
            })
            .collect()
    }

    /// Builds the peers from ID 2 on, each connected for the given seconds. A negative number means disconnected.
    fn peers(seconds: &[i64]) -> Vec<PeerStatus> {
        let peers = seconds.iter().zip(2..);
        peers
            .map(|(&seconds, id)| PeerStatus {
                id,
                is_connected: seconds >= 0,
                connected_for: Duration::from_secs(seconds.unsigned_abs()),
                matched_index: 0,
            })
            .collect()
    }

    fn with_state<T>(
        kinds: &str,
        seconds: &[i64],
        with_state: impl FnOnce(&ClusterState<'_>) -> T,
    ) -> T {
        with_state(&ClusterState {
            members: &members(kinds),
            cluster: &LeaderView {
                leader: 1,
                last_index: 0,
                peers: peers(seconds),
            },
        })
    }

    const NOT_STARTED: Result<(), MembershipError> = Err(MembershipError::NotEnoughStarted);
    const UNHEALTHY: Result<(), MembershipError> = Err(MembershipError::Unhealthy);

    #[test]
    fn a_voter_is_added_only_if_the_running_members_remain_a_quorum() {
        let table = [
            ("", NOT_STARTED),
            ("V", Ok(())),
            ("v", NOT_STARTED),
            ("VL", Ok(())),
            ("VV", Ok(())),
            ("Vv", NOT_STARTED),
            ("VVv", NOT_STARTED),
            ("VVV", Ok(())),
            ("VVVv", Ok(())),
            ("VVVvv", NOT_STARTED),
        ];
        for (kinds, expected) in table {
            let result = with_state(kinds, &[], |state| check_add(state, false));
            assert_eq!(result, expected, "{kinds}");
        }
        for kinds in ["V", "v", "Vv", "VVv"] {
            let result = with_state(kinds, &[], |state| check_add(state, true));
            assert_eq!(result, Ok(()), "a learner added to {kinds}");
        }
    }

    #[test]
    fn a_member_is_added_only_if_a_quorum_was_connected_for_five_seconds() {
        let table: [(&str, &[i64], _); 9] = [
            ("VV", &[6], Ok(())),
            ("VV", &[5], UNHEALTHY),
            ("VV", &[-1], UNHEALTHY),
            ("VVV", &[6, 6], Ok(())),
            // Two of three are up, but they would not be a quorum of four.
            ("VVV", &[6, -9], UNHEALTHY),
            ("VVVV", &[6, 6, -9], Ok(())),
            ("VVVV", &[6, -9, -9], UNHEALTHY),
            ("VVL", &[-9, 6], UNHEALTHY),
            ("VL", &[-9], Ok(())),
        ];
        for (kinds, seconds, expected) in table {
            for is_learner in [false, true] {
                let result = with_state(kinds, seconds, |state| check_add(state, is_learner));
                assert_eq!(result, expected, "{kinds} {seconds:?}");
            }
        }
    }

    #[test]
    fn a_member_is_removed_only_if_the_other_running_members_are_a_quorum() {
        let table = [
            ("V", 1, NOT_STARTED),
            ("V", 9, Ok(())),
            ("VL", 1, NOT_STARTED),
            ("VL", 2, Ok(())),
            ("VV", 2, Ok(())),
            ("Vv", 2, Ok(())),
            ("Vv", 1, NOT_STARTED),
            ("VVv", 2, NOT_STARTED),
            ("VVv", 3, Ok(())),
            ("VVVv", 1, Ok(())),
        ];
        for (kinds, id, expected) in table {
            let result = with_state(kinds, &[], |state| check_remove(state, id));
            assert_eq!(result, expected, "{kinds} without {id}");
        }
    }

    #[test]
    fn a_live_member_is_removed_only_if_the_others_are_healthy() {
        let table: [(&str, &[i64], u64, _); 7] = [
            ("VVV", &[6, 6], 1, Ok(())),
            ("VVV", &[6, 6], 3, Ok(())),
            ("VVV", &[6, -9], 3, Ok(())),
            ("VVV", &[6, -9], 2, UNHEALTHY),
            ("VVV", &[6, -9], 1, UNHEALTHY),
            ("VVV", &[1, 1], 2, UNHEALTHY),
            ("VVL", &[-9, -9], 3, Ok(())),
        ];
        for (kinds, seconds, id, expected) in table {
            let result = with_state(kinds, seconds, |state| check_remove(state, id));
            assert_eq!(result, expected, "{kinds} {seconds:?} without {id}");
        }
    }

    #[test]
    fn a_learner_is_promoted_only_if_the_running_members_are_a_quorum() {
        for (kinds, expected) in [
            ("VL", Ok(())),
            ("VvL", Ok(())),
            ("VvvL", NOT_STARTED),
            ("VVvL", Ok(())),
        ] {
            assert_eq!(with_state(kinds, &[], check_promote), expected, "{kinds}");
        }
    }

    #[test]
    fn a_learner_is_ready_with_nine_tenths_of_the_log_of_the_leader() {
        let ready = |peers: &[PeerStatus], id, last_index| {
            let cluster = LeaderView {
                leader: 1,
                last_index,
                peers: peers.to_vec(),
            };
            let state = ClusterState {
                members: &members("VL"),
                cluster: &cluster,
            };
            check_learner_ready(&state, id)
        };
        let at = |id, matched_index| PeerStatus {
            id,
            matched_index,
            ..PeerStatus::default()
        };
        let lags = Err(MembershipError::LearnerNotReady);
        assert_eq!(ready(&[at(2, 90)], 2, 100), Ok(()));
        assert_eq!(ready(&[at(2, 89)], 2, 100), lags);
        assert_eq!(ready(&[at(2, u64::MAX)], 2, u64::MAX), Ok(()));
        assert_eq!(ready(&[at(7, 100)], 2, 100), lags, "not connected");
        assert_eq!(ready(&[], 2, 100), lags, "it has no status");
        assert_eq!(ready(&[], 9, 100), Err(MembershipError::MemberNotFound));
        assert_eq!(ready(&[at(2, 0)], 1, 100), Ok(()), "it is already a voter");
    }
}

//! Reconciles the Raft configuration with the member table, one step at a time, on the leader.
//!
//! The table specifies the desired voters. A new voter starts as a learner and is promoted once it has nearly caught
//! up, so a member that was added but never started does not endanger the quorum. A removed member is demoted
//! immediately, and keeps receiving entries until it has learned of its removal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::Members;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::impls::EmptyNode;
use openraft::{AsyncRuntime, ChangeMembers, ServerState};

use super::{Core, RaftOf};
use crate::types::NodeError;

/// How often the member table is checked.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(100);

/// How often a pending removal polls the Raft configuration.
const DEMOTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A learner is promoted once it lags by at most this many entries.
const MAX_PROMOTION_LAG: u64 = 100;

/// How long replication to a removed member continues, so that it learns of its removal.
const REMOVAL_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// How long replication continues once the removed member has the entry, so that it learns that it is committed.
const REMOVAL_COMMIT_GRACE_PERIOD: Duration = Duration::from_millis(300);

/// The current Raft configuration, and the replication progress of its members.
struct RaftConfig {
    voters: BTreeSet<u64>,
    members: BTreeSet<u64>,
    /// The match index of each member.
    matched: BTreeMap<u64, u64>,
    last_index: u64,
}

/// One step towards the configuration that the member table specifies.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Nothing,
    AddLearner(u64),
    Promote(BTreeSet<u64>),
    Demote(u64),
    Remove(u64),
}

/// Returns the next configuration change.
fn next_step(members: &Members, current_config: &RaftConfig, local_id: u64) -> Step {
    // The member table has not been bootstrapped yet.
    if members.is_empty() {
        return Step::Nothing;
    }
    if let Some(new) = members
        .iter()
        .find(|member| !current_config.members.contains(&member.id))
    {
        return Step::AddLearner(new.id);
    }
    let is_caught_up = |id: &u64| {
        let matched = current_config.matched.get(id).copied();
        matched.is_some_and(|matched| matched + MAX_PROMOTION_LAG >= current_config.last_index)
    };
    let new: BTreeSet<u64> = members
        .voters()
        .map(|member| member.id)
        .filter(|id| !current_config.voters.contains(id) && is_caught_up(id))
        .collect();
    if !new.is_empty() {
        return Step::Promote(new);
    }
    // The leader never removes itself. The next leader does that.
    let is_removed = |id: &&u64| members.is_removed(**id) && **id != local_id;
    if let Some(&id) = current_config.voters.iter().find(is_removed) {
        return Step::Demote(id);
    }
    match current_config.members.iter().find(is_removed) {
        // A removed leader transfers leadership first.
        Some(&id) if !members.is_removed(local_id) => Step::Remove(id),
        _ => Step::Nothing,
    }
}

/// Reconciles the configuration until the node stops.
pub(super) async fn run<R: AsyncRuntime>(raft: RaftOf<R>, core: Arc<Core>) {
    let mut pending_removals = BTreeMap::new();
    while !core.is_stopping() {
        R::sleep(RECONCILE_INTERVAL).await;
        if is_stuck_in_joint_config(&raft) {
            // An earlier leader started a configuration change and did not finish it.
            let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
            if let Err(error) = raft.change_membership(no_change, false).await {
                tracing::debug!(%error, "failed to leave the joint configuration");
            }
            continue;
        }
        let Some(current_config) = current_config(&raft) else {
            continue;
        };
        if !current_config.members.contains(&core.member_id) {
            // This member was elected before its own removal was committed. It may no longer change the configuration.
            super::leadership::transfer_before_stop::<R>(&raft, &core).await;
            continue;
        }
        let members = core.reader.view().members.clone();
        let changed = match next_step(&members, &current_config, core.member_id) {
            Step::Nothing => {
                if members.is_removed(core.member_id) && current_config.voters.len() > 1 {
                    super::leadership::transfer_before_stop::<R>(&raft, &core).await;
                }
                continue;
            }
            Step::AddLearner(id) => {
                tracing::info!(
                    member = format!("{id:x}"),
                    "started replicating to a new member"
                );
                raft.add_learner(id, EmptyNode {}, false).await
            }
            Step::Promote(ids) => {
                for id in &ids {
                    tracing::info!(
                        member = format!("{id:x}"),
                        "promoting a new member that has caught up"
                    );
                }
                raft.change_membership(ChangeMembers::AddVoterIds(ids), true)
                    .await
            }
            Step::Demote(id) => {
                // It still receives entries, so that it learns that its vote is no longer needed.
                let voters = ChangeMembers::RemoveVoters([id].into());
                raft.change_membership(voters, true).await
            }
            Step::Remove(id) => {
                let now = core.clock.now();
                let (index, until) = pending_removals
                    .entry(id)
                    .or_insert((current_config.last_index, now + REMOVAL_GRACE_PERIOD));
                if current_config
                    .matched
                    .get(&id)
                    .is_some_and(|matched| matched >= index)
                {
                    *until = (*until).min(now + REMOVAL_COMMIT_GRACE_PERIOD);
                }
                if now < *until {
                    continue;
                }
                pending_removals.remove(&id);
                tracing::info!(
                    member = format!("{id:x}"),
                    "stopped replicating to a removed member"
                );
                let nodes = ChangeMembers::RemoveNodes([id].into());
                raft.change_membership(nodes, false).await
            }
        };
        if let Err(error) = changed {
            // The leader has changed, or another change is in progress. The next iteration sees the new state.
            tracing::debug!(%error, "failed to change the raft configuration");
        }
    }
}

/// Returns whether this member is the leader of an applied joint configuration, which means that the leader that
/// started the change is gone.
fn is_stuck_in_joint_config<R: AsyncRuntime>(raft: &RaftOf<R>) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let stored = &metrics.membership_config;
    metrics.state == ServerState::Leader
        && stored.membership().get_joint_config().len() > 1
        && stored.log_id().as_ref().map(|id| id.index)
            <= metrics.last_applied.as_ref().map(|id| id.index)
}

/// Returns the voter sets that may decide an election: those of the applied configuration, and those of the latest one,
/// which may still be truncated.
fn voter_sets<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core) -> Vec<BTreeSet<u64>> {
    let mut sets = {
        let receiver = raft.metrics();
        let metrics = receiver.borrow_watched();
        metrics
            .membership_config
            .membership()
            .get_joint_config()
            .clone()
    };
    let applied = core.applied().1.membership.voters;
    sets.extend(applied.iter().map(|set| set.iter().copied().collect()));
    sets
}

/// Returns whether this removed member can stop. It can if it is no longer a voter, or if it has lost contact with the
/// leader and the remaining voters are a quorum of every set that it may still belong to.
pub(super) fn can_stop_after_removal<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    members: &Members,
    is_leader_silent: bool,
) -> bool {
    let is_removed = |id| members.is_removed(id);
    is_dispensable(
        &voter_sets(raft, core),
        core.member_id,
        is_removed,
        is_leader_silent,
    )
}

fn is_dispensable(
    sets: &[BTreeSet<u64>],
    local_id: u64,
    is_removed: impl Fn(u64) -> bool,
    is_leader_silent: bool,
) -> bool {
    let mut own_sets = sets.iter().filter(|set| set.contains(&local_id));
    own_sets.all(|set| is_leader_silent && has_remaining_quorum(set, &is_removed))
}

fn has_remaining_quorum(voters: &BTreeSet<u64>, is_removed: impl Fn(u64) -> bool) -> bool {
    2 * voters.iter().filter(|id| !is_removed(**id)).count() > voters.len()
}

/// Returns whether a removed member is still a voter, and the remaining voters cannot form a quorum without removed
/// members.
pub(super) fn is_needed_for_quorum<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    id: u64,
    members: &Members,
) -> bool {
    !is_dispensable(
        &voter_sets(raft, core),
        id,
        |id| members.is_removed(id),
        true,
    )
}

/// Waits until this member has applied a configuration in which the removed member is not a voter.
pub(super) async fn wait_until_demoted<R: AsyncRuntime>(
    core: &Core,
    id: u64,
    until: Duration,
) -> Result<(), NodeError> {
    while core
        .applied()
        .1
        .membership
        .voters
        .iter()
        .any(|set| set.contains(&id))
    {
        if core.is_stopping() {
            return Err(NodeError::Stopped);
        }
        if core.clock.now() >= until {
            return Err(NodeError::Timeout);
        }
        R::sleep(DEMOTION_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the Raft configuration, if this member is the leader and no change is in progress.
fn current_config<R: AsyncRuntime>(raft: &RaftOf<R>) -> Option<RaftConfig> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    if metrics.state != ServerState::Leader {
        return None;
    }
    let stored = &metrics.membership_config;
    let is_done = stored.membership().get_joint_config().len() == 1
        && stored.log_id().as_ref().map(|id| id.index)
            <= metrics.last_applied.as_ref().map(|id| id.index);
    is_done.then(|| RaftConfig {
        voters: stored.voter_ids().collect(),
        members: stored.nodes().map(|(&id, _)| id).collect(),
        matched: metrics
            .replication
            .iter()
            .flatten()
            .filter_map(|(&id, matched)| Some((id, matched.as_ref()?.index)))
            .collect(),
        last_index: metrics.last_log_index.unwrap_or(0),
    })
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::Member;

    use super::*;

    fn table(voters: &[u64], learners: &[u64]) -> Members {
        let member = |(&id, is_learner)| Member {
            id,
            is_learner,
            ..Member::default()
        };
        let voters = voters.iter().zip(std::iter::repeat(false));
        let learners = learners.iter().zip(std::iter::repeat(true));
        voters.chain(learners).map(member).collect()
    }

    fn raft(voters: &[u64], learners: &[u64], matched: &[(u64, u64)]) -> RaftConfig {
        RaftConfig {
            voters: voters.iter().copied().collect(),
            members: voters.iter().chain(learners).copied().collect(),
            matched: matched.iter().copied().collect(),
            last_index: 1_000,
        }
    }

    #[test]
    fn each_step_brings_the_raft_membership_closer_to_the_member_table() {
        let step =
            |members: &Members, current_config: &RaftConfig| next_step(members, current_config, 1);
        assert_eq!(
            step(&Members::default(), &raft(&[1], &[], &[])),
            Step::Nothing
        );
        assert_eq!(
            step(&table(&[1, 2], &[]), &raft(&[1], &[], &[])),
            Step::AddLearner(2)
        );
        let slow = raft(&[1], &[2], &[(2, 10)]);
        assert_eq!(step(&table(&[1, 2], &[]), &slow), Step::Nothing);
        let caught_up = raft(&[1], &[2], &[(2, 950)]);
        assert_eq!(
            step(&table(&[1, 2], &[]), &caught_up),
            Step::Promote([2].into())
        );
        assert_eq!(step(&table(&[1], &[2]), &caught_up), Step::Nothing);
        let both = raft(&[1, 2], &[3], &[(2, 1_000)]);
        assert_eq!(
            step(&table(&[1, 2], &[]), &both),
            Step::Nothing,
            "it was not removed"
        );
        assert_eq!(
            step(&table(&[2], &[]), &raft(&[1, 2], &[], &[])),
            Step::Nothing
        );
    }

    #[test]
    fn a_removed_member_stays_while_its_vote_is_needed() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
        let dispensable = |sets: &[&[u64]], staying: &[u64], is_leader_silent| {
            let sets: Vec<_> = sets.iter().map(|ids| set(ids)).collect();
            is_dispensable(&sets, 1, |id| !staying.contains(&id), is_leader_silent)
        };
        assert!(dispensable(&[&[2]], &[2], false), "raft has dropped it");
        assert!(!dispensable(&[&[1, 2, 3]], &[2, 3], false));
        assert!(dispensable(&[&[1, 2, 3]], &[2, 3], true), "two of three");
        assert!(!dispensable(&[&[1, 2]], &[2], true), "one of two");
        assert!(
            !dispensable(&[&[2], &[1, 2]], &[2], true),
            "the latest configuration may still be truncated"
        );
        assert!(
            !dispensable(&[&[1, 2, 3]], &[3], true),
            "one of the others was removed, too"
        );
    }
}

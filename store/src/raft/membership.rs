//! Reconciles the Raft configuration with the member table, one step at a time, on the leader.
//!
//! The table specifies the desired voters. A new set of voters takes effect as soon as it is appended, and only a
//! majority of it can undo that. So the voters change only if that majority has just passed a [`Probe`]. Until then a
//! new voter stays a learner, and a removed one keeps voting. See "Membership changes" in `docs/internals/consensus.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::wal::Wal;
use holdfast_state::{Entry, Members, Payload, member_changes, mutant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::impls::EmptyNode;
use openraft::{AsyncRuntime, ChangeMembers, Instant as _, ServerState};

use super::leadership::{best_transferee, transfer, transfer_before_stop};
use super::{Core, RaftOf};
use crate::types::NodeError;

/// How often the member table is checked.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(100);

/// A probe must last several iterations, or it would be replaced before any response to it is seen.
const MIN_PROBE_TIMEOUT: Duration = RECONCILE_INTERVAL.saturating_mul(5);

/// How often a pending removal polls the Raft configuration.
const DEMOTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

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

/// Finds the members that are alive and caught up. A member passes by responding to a message that was sent after the
/// probe began, and by having every entry that was applied by then.
struct Probe<R: AsyncRuntime> {
    began: R::Instant,
    index: u64,
    /// The term and the version of the member table for which the result is valid.
    scope: (u64, u64),
}

impl<R: AsyncRuntime> Probe<R> {
    /// Returns the members that have passed so far, including the leader.
    fn passed(&self, raft: &RaftOf<R>, config: &RaftConfig) -> BTreeSet<u64> {
        let receiver = raft.metrics();
        let metrics = receiver.borrow_watched();
        let passed = metrics.heartbeat.iter().flatten().filter(|(id, sent)| {
            sent.is_some_and(|sent| *sent >= self.began)
                && config.matched.get(id) >= Some(&self.index)
        });
        passed.map(|(&id, _)| id).chain([metrics.id]).collect()
    }
}

/// Returns whether the live members are a majority of `voters`.
pub(crate) fn has_live_majority(voters: &BTreeSet<u64>, live: &BTreeSet<u64>) -> bool {
    2 * voters.intersection(live).count() > voters.len()
        || mutant::is_enabled("voters-changed-without-majority")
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

/// Returns the next configuration change that the `live` members can commit.
fn next_step(
    members: &Members,
    current_config: &RaftConfig,
    live: &BTreeSet<u64>,
    local_id: u64,
) -> Step {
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
    let voters = &current_config.voters;
    let new: BTreeSet<u64> = members
        .voters()
        .map(|member| member.id)
        .filter(|id| !voters.contains(id) && live.contains(id))
        .collect();
    if !new.is_empty() && has_live_majority(&(voters | &new), live) {
        return Step::Promote(new);
    }
    // The leader never removes itself. The next leader does that.
    let is_removed = |id: &&u64| members.is_removed(**id) && **id != local_id;
    let is_dispensable = |id: &&u64| has_live_majority(&(voters - &[**id].into()), live);
    if let Some(&id) = voters.iter().filter(is_removed).find(is_dispensable) {
        return Step::Demote(id);
    }
    match current_config.members.difference(voters).find(is_removed) {
        // A removed leader transfers leadership first.
        Some(&id) if !members.is_removed(local_id) => Step::Remove(id),
        _ => Step::Nothing,
    }
}

/// Reconciles the configuration until the node stops. A probe is repeated after `probe_timeout`.
pub(super) async fn run<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    wal: Wal,
    probe_timeout: Duration,
) {
    let mut probe: Option<Probe<R>> = None;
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
            transfer_before_stop::<R>(&raft, &core).await;
            continue;
        }
        let (members, applied) = {
            let view = core.reader.view();
            (view.members.clone(), view.applied.map_or(0, |id| id.index))
        };
        let scope = (core.term(), members.version());
        if probe.take_if(|probe| probe.scope != scope).is_some() {
            // This only speeds the probe up. The heartbeat is sent once this task yields.
            let _ = raft.trigger().heartbeat().await;
        }
        probe.take_if(|probe| probe.began.elapsed() > probe_timeout.max(MIN_PROBE_TIMEOUT));
        let probe = probe.get_or_insert_with(|| Probe {
            began: R::Instant::now(),
            index: applied,
            scope,
        });
        let live = probe.passed(&raft, &current_config);
        let changed = match next_step(&members, &current_config, &live, core.member_id) {
            Step::Nothing => {
                let is_eligible = |id| live.contains(&id) && !members.is_removed(id);
                if members.is_removed(core.member_id)
                    && let Some(to) = best_transferee::<R>(&raft, &core, is_eligible)
                {
                    tracing::info!(
                        to = format!("{to:x}"),
                        "transferring leadership, because this member was removed"
                    );
                    // After a failure, a later iteration tries again.
                    let _ = transfer::<R>(&raft, &core, to).await;
                }
                continue;
            }
            // A learner whose removal is already in the log may stop at any moment.
            Step::Promote(_) if has_member_changes_after(&wal, &core, applied) => continue,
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

/// Returns whether the entries after `applied` may change the member table.
fn has_member_changes_after(wal: &Wal, core: &Core, applied: u64) -> bool {
    let has_none = |entry: &Entry| match &entry.payload {
        Payload::Commands(encoded) => {
            member_changes(entry.id.index, encoded, core.max_feature_level)
                .is_ok_and(|changes| changes.is_empty())
        }
        Payload::Blank | Payload::Membership(_) => true,
    };
    let unapplied = applied + 1..wal.range().end;
    !unapplied.is_empty()
        && !wal
            .entries(unapplied, usize::MAX)
            .is_ok_and(|entries| entries.iter().all(has_none))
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

/// Returns whether a member's vote may be needed: it is a voter in the applied configuration, or in the latest one,
/// which may still be truncated.
pub(super) fn is_voter<R: AsyncRuntime>(raft: &RaftOf<R>, core: &Core, id: u64) -> bool {
    let latest = raft.metrics().borrow_watched().membership_config.clone();
    latest.voter_ids().any(|voter| voter == id) || core.voters().contains(&id)
}

/// Waits until a removed member is no longer a voter.
pub(super) async fn wait_until_demoted<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    id: u64,
    until: Duration,
) -> Result<(), NodeError> {
    while is_voter(raft, core, id) {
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
    use holdfast_proto::command::member_change::{Change, Remove};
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

    /// Returns the next step of leader 1.
    fn step(members: &Members, voters: &[u64], learners: &[u64], live: &[u64]) -> Step {
        let config = RaftConfig {
            voters: voters.iter().copied().collect(),
            members: voters.iter().chain(learners).copied().collect(),
            matched: BTreeMap::new(),
            last_index: 0,
        };
        next_step(members, &config, &live.iter().copied().collect(), 1)
    }

    #[test]
    fn a_new_voter_is_a_learner_until_it_has_caught_up() {
        assert_eq!(step(&Members::default(), &[1], &[], &[1]), Step::Nothing);
        let two = table(&[1, 2], &[]);
        assert_eq!(step(&two, &[1], &[], &[1]), Step::AddLearner(2));
        assert_eq!(step(&two, &[1], &[2], &[1]), Step::Nothing);
        assert_eq!(step(&two, &[1], &[2], &[1, 2]), Step::Promote([2].into()));
        assert_eq!(step(&table(&[1], &[2]), &[1], &[2], &[1, 2]), Step::Nothing);
        assert_eq!(
            step(&two, &[1, 2], &[3], &[1, 2]),
            Step::Nothing,
            "it was not removed"
        );
    }

    #[test]
    fn a_removed_member_stays_while_its_vote_is_needed() {
        let mut members = table(&[1, 2, 3, 4], &[]);
        members.apply(&Change::Remove(Remove { id: 2 })).unwrap();
        assert_eq!(step(&members, &[1, 2, 3], &[4], &[1, 2]), Step::Nothing);
        let live = [1, 2, 4];
        assert_eq!(
            step(&members, &[1, 2, 3], &[4], &live),
            Step::Promote([4].into())
        );
        assert_eq!(step(&members, &[1, 2, 3, 4], &[], &live), Step::Demote(2));
        assert_eq!(step(&members, &[1, 3, 4], &[2], &live), Step::Remove(2));

        members.apply(&Change::Remove(Remove { id: 3 })).unwrap();
        assert_eq!(step(&members, &[1, 2, 3], &[4], &[1, 2]), Step::Demote(3));
    }
}

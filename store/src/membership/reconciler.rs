//! Reconciles the Raft configuration with the member table, one step at a time, on the leader.
//!
//! The table specifies the desired voters. A new set of voters takes effect as soon as it is appended, and only a
//! majority of it can undo that. So the voters change only if that majority has just passed a [`Probe`]. Until then a
//! new voter stays a learner, and a removed one keeps voting. See "Membership changes" in `docs/internals/consensus.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::wal::Wal;
use holdfast_state::{Entry, Members, Payload, Reader, member_changes, mutant};

use crate::leadership::{Leadership, Transfer};
use crate::raft::{Config, ConfigChange, Raft, Trigger};
use crate::runtime::Runtime;

/// How often the member table is checked.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(100);

/// A probe must last several iterations, or it would be replaced before any response to it is seen.
const MIN_PROBE_TIMEOUT: Duration = RECONCILE_INTERVAL.saturating_mul(5);

/// How long replication to a removed member continues, so that it learns of its removal.
const REMOVAL_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// How long replication continues once the removed member has the entry, so that it learns that it is committed.
const REMOVAL_COMMIT_GRACE_PERIOD: Duration = Duration::from_millis(300);

/// Finds the members that are alive and caught up. A member passes by responding to a message that was sent after the
/// probe began, and by having every entry that was applied by then.
struct Probe {
    began: Duration,
    index: u64,
    /// The term and the version of the member table for which the result is valid.
    scope: (u64, u64),
}

/// Returns whether the live members are a majority of `voters`.
pub(crate) fn has_live_majority(voters: &BTreeSet<u64>, live: &BTreeSet<u64>) -> bool {
    2 * voters.intersection(live).count() > voters.len()
        || mutant::is_enabled("voters-changed-without-majority")
}

/// Returns the next configuration change that the `live` members can commit.
fn next_step(
    members: &Members,
    config: &Config,
    live: &BTreeSet<u64>,
    local_id: u64,
) -> Option<ConfigChange> {
    // The member table has not been bootstrapped yet.
    if members.is_empty() {
        return None;
    }
    if let Some(new) = members
        .iter()
        .find(|member| !config.members.contains(&member.id))
    {
        return Some(ConfigChange::AddLearner(new.id));
    }
    let voters = &config.voters;
    let new: BTreeSet<u64> = members
        .voters()
        .map(|member| member.id)
        .filter(|id| !voters.contains(id) && live.contains(id))
        .collect();
    if !new.is_empty() && has_live_majority(&(voters | &new), live) {
        return Some(ConfigChange::Promote(new));
    }
    // The leader never removes itself. The next leader does that.
    let is_removed = |id: &&u64| members.is_removed(**id) && **id != local_id;
    let is_dispensable = |id: &&u64| has_live_majority(&(voters - &[**id].into()), live);
    if let Some(&id) = voters.iter().filter(is_removed).find(is_dispensable) {
        return Some(ConfigChange::Demote(id));
    }
    match config.members.difference(voters).find(is_removed) {
        // A removed leader transfers leadership first.
        Some(&id) if !members.is_removed(local_id) => Some(ConfigChange::Remove(id)),
        _ => None,
    }
}

/// Changes the Raft configuration.
pub(crate) struct Reconciler {
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) transfer: Transfer,
    pub(crate) raft: Raft,
    pub(crate) reader: Reader,
    pub(crate) wal: Wal,
    pub(crate) max_feature_level: u32,
    pub(crate) runtime: Runtime,
}

/// For each learner that is about to be removed: the last index at that time, and when replication to it ends.
type Removals = BTreeMap<u64, (u64, Duration)>;

impl Reconciler {
    /// Reconciles the configuration until the node stops.
    pub(crate) async fn run(self) {
        let (mut probe, mut removals) = (None, Removals::new());
        while !self.runtime.has_stopped() {
            self.runtime.sleep(RECONCILE_INTERVAL).await;
            if let Some(change) = self.next_change(&mut probe, &mut removals).await
                && let Err(error) = self.raft.change_config(change).await
            {
                // The leader has changed, or another change is in progress. The next iteration sees the new state.
                tracing::debug!(%error, "failed to change the raft configuration");
            }
        }
    }

    /// Returns the change that can be made now, if any. A removed leader transfers leadership instead.
    async fn next_change(
        &self,
        probe: &mut Option<Probe>,
        removals: &mut Removals,
    ) -> Option<ConfigChange> {
        let (config, local) = (self.raft.config(), self.leadership.member_id);
        if !self.raft.status().is_leader || !config.is_applied {
            return None;
        }
        if config.voter_sets.len() > 1 {
            return Some(ConfigChange::LeaveJoint);
        }
        if !config.members.contains(&local) {
            // This member was elected before its own removal was committed. It may no longer change the configuration.
            self.transfer.before_stop().await;
            return None;
        }
        let (members, applied) = {
            let view = self.reader.view();
            (view.members.clone(), view.applied.map_or(0, |id| id.index))
        };
        let (scope, now) = (
            (self.leadership.term(), members.version()),
            self.runtime.now(),
        );
        if probe.take_if(|probe| probe.scope != scope).is_some() {
            // This only speeds the probe up. The heartbeat is sent once this task yields.
            self.raft.trigger(Trigger::Heartbeat).await;
        }
        probe.take_if(|probe| now - probe.began > self.leadership.timeout().max(MIN_PROBE_TIMEOUT));
        let live = self.passed(probe.get_or_insert(Probe {
            began: now,
            index: applied,
            scope,
        }));
        let Some(change) = next_step(&members, &config, &live, local) else {
            if members.is_removed(local) {
                // After a failure, a later iteration tries again.
                let transferees = self.transfer.transferees(|id| live.contains(&id));
                self.transfer
                    .to_any(transferees, "because this member was removed")
                    .await;
            }
            return None;
        };
        let log = |id: &u64, message: &str| tracing::info!(member = format!("{id:x}"), "{message}");
        match &change {
            ConfigChange::AddLearner(id) => log(id, "started replicating to a new member"),
            // A learner whose removal is already in the log may stop at any moment.
            ConfigChange::Promote(_) if self.has_member_changes_after(applied) => return None,
            ConfigChange::Promote(ids) => ids
                .iter()
                .for_each(|id| log(id, "promoting a new member that has caught up")),
            ConfigChange::Remove(id) if !self.is_removal_due(*id, removals) => return None,
            ConfigChange::Remove(id) => log(id, "stopped replicating to a removed member"),
            // A demoted member still receives entries, so that it learns that its vote is no longer needed.
            ConfigChange::Demote(_) | ConfigChange::LeaveJoint => {}
        }
        Some(change)
    }

    /// Returns the members that have passed a probe so far, including the leader.
    fn passed(&self, probe: &Probe) -> BTreeSet<u64> {
        // Read first, so that the time between the two calls cannot make an older message pass.
        let probe_age = self.runtime.now() - probe.began;
        let passed = self.raft.followers().into_iter().filter(|(_, follower)| {
            follower.ack_age.is_some_and(|age| age <= probe_age)
                && follower.matched >= Some(probe.index)
        });
        passed
            .map(|(id, _)| id)
            .chain([self.leadership.member_id])
            .collect()
    }

    /// Returns whether a removed learner has had the time to learn of its removal.
    fn is_removal_due(&self, id: u64, removals: &mut Removals) -> bool {
        let now = self.runtime.now();
        let (index, until) = removals
            .entry(id)
            .or_insert((self.raft.status().last_index, now + REMOVAL_GRACE_PERIOD));
        if self
            .raft
            .followers()
            .get(&id)
            .is_some_and(|follower| follower.matched >= Some(*index))
        {
            *until = (*until).min(now + REMOVAL_COMMIT_GRACE_PERIOD);
        }
        now >= *until && removals.remove(&id).is_some()
    }

    /// Returns whether the entries after `applied` may change the member table.
    fn has_member_changes_after(&self, applied: u64) -> bool {
        let has_none = |entry: &Entry| match &entry.payload {
            Payload::Commands(encoded) => {
                member_changes(entry.id.index, encoded, self.max_feature_level)
                    .is_ok_and(|changes| changes.is_empty())
            }
            Payload::Blank | Payload::Membership(_) => true,
        };
        let unapplied = applied + 1..self.wal.range().end;
        !unapplied.is_empty()
            && !self
                .wal
                .entries(unapplied, usize::MAX)
                .is_ok_and(|entries| entries.iter().all(has_none))
    }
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
    fn step(
        members: &Members,
        voters: &[u64],
        learners: &[u64],
        live: &[u64],
    ) -> Option<ConfigChange> {
        let config = Config::of(voters, learners);
        next_step(members, &config, &live.iter().copied().collect(), 1)
    }

    #[test]
    fn a_new_voter_is_a_learner_until_it_has_caught_up() {
        assert_eq!(step(&Members::default(), &[1], &[], &[1]), None);
        let two = table(&[1, 2], &[]);
        assert_eq!(
            step(&two, &[1], &[], &[1]),
            Some(ConfigChange::AddLearner(2))
        );
        assert_eq!(step(&two, &[1], &[2], &[1]), None);
        assert_eq!(
            step(&two, &[1], &[2], &[1, 2]),
            Some(ConfigChange::Promote([2].into()))
        );
        assert_eq!(step(&table(&[1], &[2]), &[1], &[2], &[1, 2]), None);
        assert_eq!(
            step(&two, &[1, 2], &[3], &[1, 2]),
            None,
            "it was not removed"
        );
    }

    #[test]
    fn a_removed_member_stays_while_its_vote_is_needed() {
        let mut members = table(&[1, 2, 3, 4], &[]);
        members.apply(&Change::Remove(Remove { id: 2 })).unwrap();
        assert_eq!(step(&members, &[1, 2, 3], &[4], &[1, 2]), None);
        let live = [1, 2, 4];
        assert_eq!(
            step(&members, &[1, 2, 3], &[4], &live),
            Some(ConfigChange::Promote([4].into()))
        );
        assert_eq!(
            step(&members, &[1, 2, 3, 4], &[], &live),
            Some(ConfigChange::Demote(2))
        );
        assert_eq!(
            step(&members, &[1, 3, 4], &[2], &live),
            Some(ConfigChange::Remove(2))
        );

        members.apply(&Change::Remove(Remove { id: 3 })).unwrap();
        assert_eq!(
            step(&members, &[1, 2, 3], &[4], &[1, 2]),
            Some(ConfigChange::Demote(3))
        );
    }
}

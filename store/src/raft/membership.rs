//! Makes raft's configuration follow the table of members, one step at a time, on the leader.
//!
//! The table says who is to vote. A new voter first learns, and votes once it has nearly the whole log: so a member
//! that was added but never started does not endanger the quorum. A removed member loses its vote at
//! once, and gets the log until it has learned of that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_state::Members;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::impls::EmptyNode;
use openraft::{AsyncRuntime, ChangeMembers, ServerState};

use super::{Core, RaftOf};
use crate::types::CallError;

/// Between two looks at the table.
const LOOK: Duration = Duration::from_millis(100);

/// How often a removal that waits for its acknowledgement looks at raft's configuration.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A learner votes once no more entries than this are missing.
const NEARLY_ALL: u64 = 100;

/// How long a removed member is given to hear of its removal.
const FAREWELL: Duration = Duration::from_secs(2);

/// A removed member that has the entry gets messages for this much longer, to hear that it is committed.
const FAREWELL_COMMIT: Duration = Duration::from_millis(300);

/// Raft's own configuration, and how far its members' logs go.
struct Present {
    voters: BTreeSet<u64>,
    members: BTreeSet<u64>,
    /// How far each member's log goes.
    matched: BTreeMap<u64, u64>,
    last: u64,
}

/// One step towards the table.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Nothing,
    Learn(u64),
    Vote(BTreeSet<u64>),
    Demote(u64),
    Drop(u64),
}

/// What to do next.
fn next(members: &Members, present: &Present, own: u64) -> Next {
    // An empty table: nobody has told the cluster its members yet.
    if members.is_empty() {
        return Next::Nothing;
    }
    if let Some(new) = members
        .iter()
        .find(|one| !present.members.contains(&one.id))
    {
        return Next::Learn(new.id);
    }
    let is_near = |id: &u64| {
        let matched = present.matched.get(id).copied();
        matched.is_some_and(|matched| matched + NEARLY_ALL >= present.last)
    };
    let new: BTreeSet<u64> = members
        .voters()
        .map(|one| one.id)
        .filter(|id| !present.voters.contains(id) && is_near(id))
        .collect();
    if !new.is_empty() {
        return Next::Vote(new);
    }
    // The leader drops the others, but never itself: the next leader does that.
    let gone = |id: &&u64| members.is_removed(**id) && **id != own;
    if let Some(&id) = present.voters.iter().find(gone) {
        return Next::Demote(id);
    }
    match present.members.iter().find(gone) {
        // A removed leader hands over first.
        Some(&id) if !members.is_removed(own) => Next::Drop(id),
        _ => Next::Nothing,
    }
}

/// Follows the table until the node stops.
pub(super) async fn run<R: AsyncRuntime>(raft: RaftOf<R>, core: Arc<Core>) {
    let mut farewells = BTreeMap::new();
    while !core.is_stopping() {
        R::sleep(LOOK).await;
        if is_stuck(&raft) {
            // An earlier leader began a change and did not end it.
            let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
            if let Err(error) = raft.change_membership(nobody, false).await {
                tracing::debug!(%error, "cannot finish a change of raft's configuration");
            }
            continue;
        }
        let Some(present) = present(&raft) else {
            continue;
        };
        let members = core.reader.view().members.clone();
        let changed = match next(&members, &present, core.member_id) {
            Next::Nothing => {
                if members.is_removed(core.member_id) && present.voters.len() > 1 {
                    super::leadership::hand_over::<R>(&raft, &core).await;
                }
                continue;
            }
            Next::Learn(id) => {
                tracing::info!(
                    member = format!("{id:x}"),
                    "sending the log to a new member"
                );
                raft.add_learner(id, EmptyNode {}, false).await
            }
            Next::Vote(ids) => {
                for id in &ids {
                    tracing::info!(
                        member = format!("{id:x}"),
                        "a new member has the log, and gets a vote"
                    );
                }
                raft.change_membership(ChangeMembers::AddVoterIds(ids), true)
                    .await
            }
            Next::Demote(id) => {
                // It still gets the log, so that it learns that its vote is not needed any more.
                let voters = ChangeMembers::RemoveVoters([id].into());
                raft.change_membership(voters, true).await
            }
            Next::Drop(id) => {
                let now = core.clock.now();
                let (index, until) = farewells
                    .entry(id)
                    .or_insert((present.last, now + FAREWELL));
                if present
                    .matched
                    .get(&id)
                    .is_some_and(|matched| matched >= index)
                {
                    *until = (*until).min(now + FAREWELL_COMMIT);
                }
                if now < *until {
                    continue;
                }
                farewells.remove(&id);
                tracing::info!(
                    member = format!("{id:x}"),
                    "sending no more of the log to a removed member"
                );
                let nodes = ChangeMembers::RemoveNodes([id].into());
                raft.change_membership(nodes, false).await
            }
        };
        if let Err(error) = changed {
            // Another member leads, or a change is under way: the next look sees the new state.
            tracing::debug!(%error, "cannot change raft's configuration");
        }
    }
}

/// Whether this member leads with two sets of voters that are both settled: the leader that began this change is gone.
fn is_stuck<R: AsyncRuntime>(raft: &RaftOf<R>) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let stored = &metrics.membership_config;
    metrics.state == ServerState::Leader
        && stored.membership().get_joint_config().len() > 1
        && stored.log_id().as_ref().map(|id| id.index)
            <= metrics.last_applied.as_ref().map(|id| id.index)
}

/// The sets of voters that may decide an election: those of the applied configuration, and those of the newest one, which
/// may still be lost.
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

/// Whether the cluster can do without this removed member: it is no voter any more, or it hears nothing any more
/// (`is_silent`) and the others are a majority in every set that it may still be part of.
pub(super) fn can_be_spared<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    members: &Members,
    is_silent: bool,
) -> bool {
    let is_removed = |id| members.is_removed(id);
    is_spared(
        &voter_sets(raft, core),
        core.member_id,
        is_removed,
        is_silent,
    )
}

fn is_spared(
    sets: &[BTreeSet<u64>],
    own: u64,
    is_removed: impl Fn(u64) -> bool,
    is_silent: bool,
) -> bool {
    let mut own_sets = sets.iter().filter(|set| set.contains(&own));
    own_sets.all(|set| is_silent && has_quorum_left(set, &is_removed))
}

fn has_quorum_left(voters: &BTreeSet<u64>, is_removed: impl Fn(u64) -> bool) -> bool {
    2 * voters.iter().filter(|id| !is_removed(**id)).count() > voters.len()
}

/// Whether a removed member is still a voter, and the remaining voters cannot elect a leader without removed ones.
pub(super) fn is_needed_for_quorum<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Core,
    id: u64,
    members: &Members,
) -> bool {
    !is_spared(
        &voter_sets(raft, core),
        id,
        |id| members.is_removed(id),
        true,
    )
}

/// Returns once this member has applied a configuration in which a removed member has no vote.
pub(super) async fn wait_until_demoted<R: AsyncRuntime>(
    core: &Core,
    id: u64,
    until: Duration,
) -> Result<(), CallError> {
    while core
        .applied()
        .1
        .membership
        .voters
        .iter()
        .any(|set| set.contains(&id))
    {
        if core.is_stopping() {
            return Err(CallError::Stopped);
        }
        if core.clock.now() >= until {
            return Err(CallError::Timeout);
        }
        R::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Raft's configuration, if this member leads and its last change is done.
fn present<R: AsyncRuntime>(raft: &RaftOf<R>) -> Option<Present> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    if metrics.state != ServerState::Leader {
        return None;
    }
    let stored = &metrics.membership_config;
    let is_done = stored.membership().get_joint_config().len() == 1
        && stored.log_id().as_ref().map(|id| id.index)
            <= metrics.last_applied.as_ref().map(|id| id.index);
    is_done.then(|| Present {
        voters: stored.voter_ids().collect(),
        members: stored.nodes().map(|(&id, _)| id).collect(),
        matched: metrics
            .replication
            .iter()
            .flatten()
            .filter_map(|(&id, matched)| Some((id, matched.as_ref()?.index)))
            .collect(),
        last: metrics.last_log_index.unwrap_or(0),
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

    fn raft(voters: &[u64], learners: &[u64], matched: &[(u64, u64)]) -> Present {
        Present {
            voters: voters.iter().copied().collect(),
            members: voters.iter().chain(learners).copied().collect(),
            matched: matched.iter().copied().collect(),
            last: 1_000,
        }
    }

    #[test]
    fn each_step_brings_the_raft_membership_closer_to_the_member_table() {
        let one = |members: &Members, present: &Present| next(members, present, 1);
        assert_eq!(
            one(&Members::default(), &raft(&[1], &[], &[])),
            Next::Nothing
        );
        assert_eq!(
            one(&table(&[1, 2], &[]), &raft(&[1], &[], &[])),
            Next::Learn(2)
        );
        let slow = raft(&[1], &[2], &[(2, 10)]);
        assert_eq!(one(&table(&[1, 2], &[]), &slow), Next::Nothing);
        let near = raft(&[1], &[2], &[(2, 950)]);
        assert_eq!(one(&table(&[1, 2], &[]), &near), Next::Vote([2].into()));
        assert_eq!(one(&table(&[1], &[2]), &near), Next::Nothing);
        let both = raft(&[1, 2], &[3], &[(2, 1_000)]);
        assert_eq!(
            one(&table(&[1, 2], &[]), &both),
            Next::Nothing,
            "nobody removed it"
        );
        assert_eq!(
            one(&table(&[2], &[]), &raft(&[1, 2], &[], &[])),
            Next::Nothing
        );
    }

    #[test]
    fn a_removed_member_stays_while_its_vote_is_needed() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>();
        let spared = |sets: &[&[u64]], staying: &[u64], is_silent| {
            let sets: Vec<_> = sets.iter().map(|ids| set(ids)).collect();
            is_spared(&sets, 1, |id| !staying.contains(&id), is_silent)
        };
        assert!(spared(&[&[2]], &[2], false), "raft has dropped it");
        assert!(!spared(&[&[1, 2, 3]], &[2, 3], false));
        assert!(spared(&[&[1, 2, 3]], &[2, 3], true), "two of three");
        assert!(!spared(&[&[1, 2]], &[2], true), "one of two");
        assert!(
            !spared(&[&[2], &[1, 2]], &[2], true),
            "the newest set may be lost yet"
        );
        assert!(
            !spared(&[&[1, 2, 3]], &[3], true),
            "one of the others was removed, too"
        );
    }
}

//! Compares what this member holds with what the others hold, soon after the start and then now and again.
//!
//! Equal entries make equal states, so members that differ at one revision have a damaged disk, a fault in the program or
//! a broken past. A member that differs from what most hold is quarantined. If there is no majority for either state,
//! nobody can tell which one is right: the leader raises the alarm CORRUPT, which refuses writes until somebody decides.
//! Those that do not answer are asked again for a while before that: they may make a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType};
use holdfast_proto::peer::{HashReply, HashRequest};
use holdfast_state::KvHash;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;

use super::node::{Call, Node};
use super::{Core, RaftOf};
use crate::transport::{LinkError, Transport};
use crate::types::error_chain;

/// The first comparison comes this long after the start.
const FIRST: Duration = Duration::from_secs(1);

/// Between two looks whether a comparison is due.
const LOOK: Duration = Duration::from_millis(200);

/// Comparisons that others ask for come no more often than this.
const LEAST: Duration = Duration::from_secs(10);

/// A member's hashes take at most one part in this many of its time: each comparison costs one hash on every member.
const SHARE: u32 = 300;

/// How long another member may take. It reads all that it holds.
const PATIENCE: Duration = Duration::from_secs(600);

/// How long a member waits until it has a revision that another one has.
const CATCH_UP: Duration = Duration::from_secs(5);

/// How long a member that differs from others asks those that did not answer: they may be busy with a comparison of
/// their own.
const DOUBT: Duration = Duration::from_secs(10);

/// Between two tries to find out.
const AGAIN: Duration = Duration::from_secs(2);

/// What a comparison has shown.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All members that could be compared hold the same.
    Same,
    /// More than half of the voters hold the same, and this member does not.
    Outvoted,
    /// These differ from this member, and most members do not.
    TheyDiffer(Vec<u64>),
    /// These differ from this member, and those that did not answer decide which state has the majority.
    Open(Vec<u64>),
    /// These differ from this member, and there is no majority.
    Divided(Vec<u64>),
}

/// Learners are compared, but only `voters` make a majority.
fn judge((id, own): (u64, KvHash), others: &[(u64, HashReply)], voters: &BTreeSet<u64>) -> Verdict {
    let vote = |id| usize::from(voters.contains(&id));
    let mut holders = BTreeMap::from([(own.hash, vote(id))]);
    let mut differing = Vec::new();
    for (id, other) in others.iter().filter(|(_, other)| is_comparable(own, other)) {
        *holders.entry(other.hash).or_default() += vote(*id);
        if other.hash != own.hash {
            differing.push(*id);
        }
    }
    let majority = holders.iter().find(|(_, count)| **count * 2 > voters.len());
    let silent = voters.len().saturating_sub(holders.values().sum());
    let most = holders.values().max().map_or(0, |count| count + silent);
    match majority {
        _ if differing.is_empty() => Verdict::Same,
        Some((hash, _)) if *hash == own.hash => Verdict::TheyDiffer(differing),
        Some(_) => Verdict::Outvoted,
        None if !differing.iter().any(|id| voters.contains(id)) => Verdict::TheyDiffer(differing),
        None if most * 2 > voters.len() => Verdict::Open(differing),
        None => Verdict::Divided(differing),
    }
}

/// States that were compacted at different revisions cannot be compared.
fn is_comparable(own: KvHash, other: &HashReply) -> bool {
    other.compact_revision == own.compact_revision
}

/// Compares this member with the others.
pub(super) struct Comparer<R: AsyncRuntime> {
    pub(super) raft: RaftOf<R>,
    pub(super) core: Arc<Core>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) node: Node,
}

impl<R: AsyncRuntime> Comparer<R> {
    /// Compares every so often until the node stops.
    pub(super) async fn run(self, interval: Duration) {
        let clock = self.core.clock.clone();
        let mut next = clock.now() + FIRST;
        let mut last = Duration::ZERO;
        let mut in_doubt_since = None;
        while !self.core.is_stopping() {
            R::sleep(LOOK).await;
            let now = clock.now();
            let asked = (now >= last + LEAST).then(|| self.core.to_compare());
            let asked = asked.flatten();
            if now < next && asked.is_none() {
                continue;
            }
            last = now;
            let doubt = in_doubt_since.map(|since| now.saturating_sub(since));
            let (took, is_open) = self.compare(asked, doubt).await;
            in_doubt_since = is_open.then(|| in_doubt_since.unwrap_or(now));
            let pause = if is_open {
                AGAIN + took * 10
            } else {
                interval.max(took * SHARE)
            };
            next = clock.now() + pause;
        }
    }

    /// Compares once, at the revision that was asked for: the others may never get this member's newest one. Returns
    /// how long the hash took, and whether to try again soon.
    async fn compare(&self, asked: Option<i64>, doubt: Option<Duration>) -> (Duration, bool) {
        let (voters, others) = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let membership = metrics.membership_config.membership();
            let ids = membership.nodes().map(|(id, _)| *id);
            let others: Vec<u64> = ids.filter(|id| *id != self.core.member_id).collect();
            let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
            (voters, others)
        };
        if others.is_empty() {
            return (Duration::ZERO, false);
        }
        let is_in_doubt = doubt.is_some_and(|doubt| doubt < DOUBT);
        let (newest, applied) = {
            let view = self.core.reader.view();
            (view.revision, view.applied.map_or(0, |id| id.index))
        };
        let revision = asked.map_or(newest, |asked| asked.min(newest));
        let began = self.core.clock.now();
        let Ok(Some(own)) = hash::<R>(&self.core, revision).await else {
            return (Duration::ZERO, is_in_doubt);
        };
        let took = self.core.clock.now().saturating_sub(began);
        let answers = others.iter().map(|&id| async move {
            let asked = self.ask(id, revision, applied, false);
            Some((id, asked.await.ok()?))
        });
        let answers: Vec<_> = join_all(answers).await.into_iter().flatten().collect();
        let comparable = answers
            .iter()
            .filter(|(_, other)| is_comparable(own, other));
        let compared = comparable.count();
        match judge((self.core.member_id, own), &answers, &voters) {
            Verdict::Open(ids) if doubt.is_none() || is_in_doubt => {
                // Let them compare themselves meanwhile: if one of them leads, it has decided by then, too.
                if doubt.is_none() {
                    self.tell(&ids, revision).await;
                }
                return (took, true);
            }
            // The member that differed before may be silent now.
            Verdict::Same if is_in_doubt && compared < others.len() => return (took, true),
            Verdict::Same => tracing::debug!(revision, members = answers.len(), "same data"),
            // Hashes do not tell which side is wrong, and this may come before the leader's greeting, which would.
            Verdict::Outvoted => self.core.quarantine(format!(
                "its data differs from that of most members at revision {revision}. Either it is damaged, or the others \
                 have lost something: then the folder may have the only copy of an acknowledged write"
            )),
            Verdict::TheyDiffer(ids) => {
                tracing::error!(
                    members = ?ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>(),
                    revision,
                    "some members have different data than most; telling them to compare their data"
                );
                self.tell(&ids, revision).await;
            }
            Verdict::Open(ids) | Verdict::Divided(ids) => self.decide(ids, revision).await,
        }
        (took, false)
    }

    async fn ask(
        &self,
        id: u64,
        revision: i64,
        applied: u64,
        differs: bool,
    ) -> Result<HashReply, LinkError> {
        let request = HashRequest {
            revision,
            differs,
            applied,
        };
        let asked = self.transport.control(id).hash(request);
        let late = |_| LinkError::Broken("no answer in time".to_owned());
        R::timeout(PATIENCE, asked).await.map_err(late)?
    }

    async fn tell(&self, ids: &[u64], revision: i64) {
        // A member that does not hear this compares itself later all the same.
        join_all(ids.iter().map(|&id| self.ask(id, revision, 0, true))).await;
    }

    async fn decide(&self, ids: Vec<u64>, revision: i64) {
        if !self.core.is_leader() {
            return self.tell(&ids, revision).await;
        }
        for id in ids {
            let alarm = Op::Alarm(AlarmRequest {
                action: AlarmAction::Activate as i32,
                member_id: id,
                alarm: AlarmType::Corrupt as i32,
            });
            let raised = self.node.propose(&Call::new(CATCH_UP), alarm).await;
            tracing::error!(
                member = format!("{id:x}"),
                revision,
                error = raised.err().map(|error| error.to_string()),
                "a member has different data than the leader, and no majority agrees: the alarm CORRUPT stops writes. Find \
                 out which member is right, remove the other one, and clear the alarm (etcdctl alarm disarm)"
            );
        }
    }
}

/// The hash of what this member holds up to a revision; none if it does not have that or has compacted it.
async fn hash<R: AsyncRuntime>(
    core: &Arc<Core>,
    revision: i64,
) -> Result<Option<KvHash>, LinkError> {
    let core = core.clone();
    let hashed = R::spawn_blocking(move || {
        let view = core.reader.view();
        let goes_on = || !core.is_stopping();
        let hashed = core.reader.hash_kv(&view, revision, &goes_on);
        hashed.map_err(|error| {
            core.stop_for_state("a comparison of the state", &error);
            LinkError::Refused(error_chain(&error))
        })
    });
    let hashed = hashed
        .await
        .map_err(|error| LinkError::Refused(error.to_string()))?;
    Ok(hashed?.ok().flatten())
}

/// Answers another member that compares itself.
pub(super) async fn answer<R: AsyncRuntime>(
    core: Arc<Core>,
    request: HashRequest,
) -> Result<HashReply, LinkError> {
    if request.differs {
        core.compare_soon(request.revision);
    }
    let until = core.clock.now() + CATCH_UP;
    // This member has the revision, or has applied every entry that the asking member had.
    let is_there = || {
        let view = core.reader.view();
        let applied = view.applied.map_or(0, |id| id.index);
        view.revision >= request.revision || (request.applied > 0 && applied >= request.applied)
    };
    while !is_there() && core.clock.now() < until {
        R::sleep(LOOK).await;
    }
    let Some(_one_at_a_time) = core.begin_hash() else {
        return Err(LinkError::Refused(
            "another comparison is under way".to_owned(),
        ));
    };
    let revision = if is_there() {
        request.revision.min(core.reader.view().revision)
    } else {
        request.revision
    };
    let hash = hash::<R>(&core, revision).await?;
    let refused = || LinkError::Refused("the revision cannot be read here".to_owned());
    let hash = hash.ok_or_else(refused)?;
    Ok(HashReply {
        hash: hash.hash,
        compact_revision: hash.compact_revision,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(own: u32, others: &[(u64, u32)], voters: u64) -> Verdict {
        let own = KvHash {
            hash: own,
            compact_revision: 5,
            revision: 9,
        };
        let reply = |&(id, hash): &(u64, u32)| {
            let compact_revision = 5;
            (
                id,
                HashReply {
                    hash,
                    compact_revision,
                },
            )
        };
        let others: Vec<_> = others.iter().map(reply).collect();
        judge((1, own), &others, &(1..=voters).collect())
    }

    #[test]
    fn a_member_is_outvoted_only_by_a_majority_with_the_same_hash() {
        assert_eq!(judged(1, &[(2, 1), (3, 1)], 3), Verdict::Same);
        assert_eq!(judged(1, &[], 3), Verdict::Same);
        assert_eq!(judged(1, &[(2, 7), (3, 7)], 3), Verdict::Outvoted);
        assert_eq!(
            judged(1, &[(2, 1), (3, 7)], 3),
            Verdict::TheyDiffer(vec![3])
        );
        assert_eq!(judged(1, &[(2, 7)], 3), Verdict::Open(vec![2]));
        assert_eq!(
            judged(1, &[(2, 7), (3, 8)], 3),
            Verdict::Divided(vec![2, 3])
        );
        assert_eq!(judged(1, &[(2, 7)], 2), Verdict::Divided(vec![2]));
        assert_eq!(
            judged(1, &[(2, 7), (3, 7), (4, 1)], 5),
            Verdict::Open(vec![2, 3])
        );
        assert_eq!(
            judged(1, &[(2, 7), (3, 7), (4, 1), (5, 8)], 5),
            Verdict::Divided(vec![2, 3, 5])
        );
    }

    #[test]
    fn learners_decide_nothing() {
        // With the third voter away, the learner 4 holds wrong data, too.
        assert_eq!(judged(1, &[(2, 7), (4, 7)], 3), Verdict::Open(vec![2, 4]));
        assert_eq!(judged(1, &[(4, 7)], 3), Verdict::TheyDiffer(vec![4]));
        assert_eq!(
            judged(1, &[(2, 1), (4, 7), (5, 7), (6, 7)], 3),
            Verdict::TheyDiffer(vec![4, 5, 6])
        );
    }

    #[test]
    fn hashes_after_different_compactions_are_not_compared() {
        let own = KvHash {
            hash: 1,
            compact_revision: 5,
            revision: 9,
        };
        let other = HashReply {
            hash: 7,
            compact_revision: 6,
        };
        let voters = (1..=3).collect();
        assert_eq!(
            judge((1, own), &[(2, other), (3, other)], &voters),
            Verdict::Same
        );
    }
}

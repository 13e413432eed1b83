//! Compares this member's KV hash with those of the other members, shortly after startup and then periodically.
//!
//! Apply is deterministic, so different hashes at the same revision indicate disk corruption, a bug or diverged logs. A
//! member that differs from the majority is quarantined. If no hash has a majority, the correct one is unknown, so the
//! leader raises the CORRUPT alarm, which rejects writes until an operator intervenes. Unresponsive members are first
//! retried for a while, because they may complete a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, AlarmType};
use holdfast_proto::peer::{HashRequest, HashResponse};
use holdfast_state::{KvHash, Reader};
use tokio::sync::Semaphore;

use crate::leadership::Leadership;
use crate::proposal::Proposals;
use crate::raft::{Config, Raft};
use crate::runtime::Runtime;
use crate::transport::{PeerError, Transport};
use crate::types::error_chain;

/// The delay between startup and the first check.
const INITIAL_DELAY: Duration = Duration::from_secs(1);

/// How often to poll whether a check is due.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The minimum interval between checks that peers request.
const MIN_REQUESTED_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The interval between checks is at least this multiple of the hash duration, because each check costs one hash on
/// every member.
const HASH_TIME_FACTOR: u32 = 300;

/// The timeout for a peer's hash, which reads all of its data.
const HASH_TIMEOUT: Duration = Duration::from_secs(600);

/// How long a member waits to reach the revision that a peer requested.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to retry unresponsive members after a mismatch. They may be busy with their own check.
const INCONCLUSIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The minimum delay before an inconclusive check is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The result of a corruption check.
#[derive(Debug, PartialEq, Eq)]
enum CheckResult {
    /// All comparable members have the same hash.
    Consistent,
    /// A majority of the voters share a hash that differs from this member's.
    LocalMismatch,
    /// These members differ from this member, but the majority does not.
    PeerMismatch(Vec<u64>),
    /// These members differ from this member, and the majority depends on unresponsive members.
    Inconclusive(Vec<u64>),
    /// These members differ from this member, and no hash can have a majority.
    NoMajority(Vec<u64>),
}

/// Compares the hashes. Learners are compared too, but only `voters` count towards a majority.
fn evaluate(
    (id, local): (u64, KvHash),
    others: &[(u64, HashResponse)],
    voters: &BTreeSet<u64>,
) -> CheckResult {
    let vote = |id| usize::from(voters.contains(&id));
    let mut votes = BTreeMap::from([(local.hash, vote(id))]);
    let mut differing = Vec::new();
    for (id, other) in others
        .iter()
        .filter(|(_, other)| is_comparable(local, other))
    {
        *votes.entry(other.hash).or_default() += vote(*id);
        if other.hash != local.hash {
            differing.push(*id);
        }
    }
    let majority = votes.iter().find(|(_, count)| **count * 2 > voters.len());
    let unresponsive = voters.len().saturating_sub(votes.values().sum());
    let max_votes = votes.values().max().map_or(0, |count| count + unresponsive);
    match majority {
        _ if differing.is_empty() => CheckResult::Consistent,
        Some((hash, _)) if *hash == local.hash => CheckResult::PeerMismatch(differing),
        Some(_) => CheckResult::LocalMismatch,
        None if !differing.iter().any(|id| voters.contains(id)) => {
            CheckResult::PeerMismatch(differing)
        }
        None if max_votes * 2 > voters.len() => CheckResult::Inconclusive(differing),
        None => CheckResult::NoMajority(differing),
    }
}

/// Returns whether two hashes have the same compact revision. Otherwise they cannot be compared.
fn is_comparable(local: KvHash, other: &HashResponse) -> bool {
    other.compact_revision == local.compact_revision
}

/// Runs this member's corruption checks.
pub(crate) struct CorruptionChecker {
    leadership: Arc<Leadership>,
    proposals: Arc<Proposals>,
    raft: Raft,
    reader: Reader,
    transport: Arc<dyn Transport>,
    runtime: Runtime,
    /// The revision at which a check was requested, or 0.
    requested: AtomicI64,
    /// Limits peers to one hash computation at a time.
    hashing: Semaphore,
}

impl CorruptionChecker {
    pub(crate) fn new(
        leadership: Arc<Leadership>,
        proposals: Arc<Proposals>,
        raft: Raft,
        reader: Reader,
        transport: Arc<dyn Transport>,
        runtime: Runtime,
    ) -> Self {
        Self {
            leadership,
            proposals,
            raft,
            reader,
            transport,
            runtime,
            requested: AtomicI64::new(0),
            hashing: Semaphore::new(1),
        }
    }

    /// Requests a check at a revision that the other members have.
    pub(crate) fn request(&self, revision: i64) {
        self.requested.store(revision, Ordering::Release);
    }

    /// Runs periodic checks until the node stops.
    pub(crate) async fn run(self: Arc<Self>, interval: Duration) {
        let clock = &self.runtime.clock;
        let mut next = clock.now() + INITIAL_DELAY;
        let mut last = Duration::ZERO;
        let mut inconclusive_since = None;
        while !self.runtime.has_stopped() {
            self.runtime.sleep(POLL_INTERVAL).await;
            let now = clock.now();
            let requested = (now >= last + MIN_REQUESTED_CHECK_INTERVAL)
                .then(|| self.requested.swap(0, Ordering::AcqRel));
            let requested = requested.filter(|revision| *revision > 0);
            if now < next && requested.is_none() {
                continue;
            }
            last = now;
            let inconclusive_for = inconclusive_since.map(|since| now.saturating_sub(since));
            let (elapsed, is_inconclusive) = self.compare(requested, inconclusive_for).await;
            inconclusive_since = is_inconclusive.then(|| inconclusive_since.unwrap_or(now));
            let delay = if is_inconclusive {
                RETRY_DELAY + elapsed * 10
            } else {
                interval.max(elapsed * HASH_TIME_FACTOR)
            };
            next = clock.now() + delay;
        }
    }

    /// Runs one check, at the requested revision if there is one, because the others may never reach this member's
    /// latest. Returns the hash duration, and whether to retry soon.
    async fn compare(
        &self,
        requested: Option<i64>,
        inconclusive_for: Option<Duration>,
    ) -> (Duration, bool) {
        let Config {
            voters,
            members: mut others,
            ..
        } = self.raft.config();
        others.remove(&self.leadership.member_id);
        if others.is_empty() {
            return (Duration::ZERO, false);
        }
        let should_retry = inconclusive_for
            .is_some_and(|inconclusive_for| inconclusive_for < INCONCLUSIVE_TIMEOUT);
        let (newest, applied) = {
            let view = self.reader.view();
            (view.revision, view.applied.map_or(0, |id| id.index))
        };
        let revision = requested.map_or(newest, |requested| requested.min(newest));
        let started = self.runtime.now();
        let Ok(Some(local)) = self.hash(revision).await else {
            return (Duration::ZERO, should_retry);
        };
        let elapsed = self.runtime.now().saturating_sub(started);
        let responses = others.iter().map(|&id| async move {
            let requested = self.request_hash(id, revision, applied, false);
            Some((id, requested.await.ok()?))
        });
        let responses: Vec<_> = join_all(responses).await.into_iter().flatten().collect();
        let comparable = responses
            .iter()
            .filter(|(_, other)| is_comparable(local, other));
        let compared = comparable.count();
        match evaluate((self.leadership.member_id, local), &responses, &voters) {
            CheckResult::Inconclusive(ids) if inconclusive_for.is_none() || should_retry => {
                // Have them run their own checks meanwhile, so that a leader among them has a result by then.
                if inconclusive_for.is_none() {
                    self.notify_mismatch(&ids, revision).await;
                }
                return (elapsed, true);
            }
            // The member that differed earlier may not have responded this time.
            CheckResult::Consistent if should_retry && compared < others.len() => return (elapsed, true),
            CheckResult::Consistent => tracing::debug!(revision, members = responses.len(), "corruption check passed"),
            // Hashes do not show which side is wrong. The handshake with the leader would, but it may not have happened
            // yet.
            CheckResult::LocalMismatch => self.runtime.supervisor.quarantine(format!(
                "its data differs from that of most members at revision {revision}. Either it is corrupt, or the \
                 others have lost data, in which case its data directory may have the only copy of an acknowledged \
                 write"
            )),
            CheckResult::PeerMismatch(ids) => {
                tracing::error!(
                    members = ?ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>(),
                    revision,
                    "some members' hashes differ from the majority's; requesting a corruption check on them"
                );
                self.notify_mismatch(&ids, revision).await;
            }
            CheckResult::Inconclusive(ids) | CheckResult::NoMajority(ids) => self.raise_alarm(ids, revision).await,
        }
        (elapsed, false)
    }

    async fn request_hash(
        &self,
        id: u64,
        revision: i64,
        applied_index: u64,
        mismatch_detected: bool,
    ) -> Result<HashResponse, PeerError> {
        let request = HashRequest {
            revision,
            mismatch_detected,
            applied_index,
        };
        let response = self.transport.control(id).hash(request);
        let response = self.runtime.timeout(HASH_TIMEOUT, response).await;
        response.ok_or_else(|| PeerError::interrupted("the request timed out"))?
    }

    async fn notify_mismatch(&self, ids: &[u64], revision: i64) {
        // A member that misses the notification still runs its own periodic check.
        join_all(
            ids.iter()
                .map(|&id| self.request_hash(id, revision, 0, true)),
        )
        .await;
    }

    async fn raise_alarm(&self, ids: Vec<u64>, revision: i64) {
        if !self.leadership.is_leader() {
            return self.notify_mismatch(&ids, revision).await;
        }
        for id in ids {
            let alarm = Op::Alarm(AlarmRequest {
                action: AlarmAction::Activate as i32,
                member_id: id,
                alarm: AlarmType::Corrupt as i32,
            });
            let raised = self.proposals.submit_own(alarm, CATCH_UP_TIMEOUT).await;
            tracing::error!(
                member = format!("{id:x}"),
                revision,
                error = raised.err().map(|error| error.to_string()),
                "a member's hash differs from the leader's, and no hash has a majority: the CORRUPT alarm blocks \
                 writes. Determine which member is correct, remove the other one, and clear the alarm (etcdctl alarm \
                 disarm)"
            );
        }
    }

    /// Hashes the local data up to a revision. Returns `None` if the revision is compacted or in the future.
    async fn hash(&self, revision: i64) -> Result<Option<KvHash>, PeerError> {
        let (reader, runtime) = (self.reader.clone(), self.runtime.clone());
        let hashed = self.runtime.blocking(move || {
            let hashed = reader.hash_kv(&reader.view(), revision, &|| !runtime.has_stopped());
            hashed.map_err(|error| {
                runtime
                    .supervisor
                    .state_failed("the corruption check", &error);
                PeerError::Rejected(error_chain(&error))
            })
        });
        Ok(hashed.await.map_err(PeerError::rejected)??.ok().flatten())
    }

    /// Handles a peer's `Hash` request.
    pub(crate) async fn handle(&self, request: HashRequest) -> Result<HashResponse, PeerError> {
        if request.mismatch_detected {
            self.request(request.revision);
        }
        let until = self.runtime.now() + CATCH_UP_TIMEOUT;
        // This member has the revision, or has applied every entry that the caller has.
        let has_caught_up = || {
            let view = self.reader.view();
            let applied = view.applied.map_or(0, |id| id.index);
            view.revision >= request.revision
                || (request.applied_index > 0 && applied >= request.applied_index)
        };
        while !has_caught_up() && self.runtime.now() < until {
            self.runtime.sleep(POLL_INTERVAL).await;
        }
        let Ok(_permit) = self.hashing.try_acquire() else {
            return Err(PeerError::Rejected(
                "another corruption check is in progress".to_owned(),
            ));
        };
        let revision = if has_caught_up() {
            request.revision.min(self.reader.view().revision)
        } else {
            request.revision
        };
        let hash = self.hash(revision).await?;
        let rejected =
            || PeerError::Rejected("the revision is not available on this member".to_owned());
        let hash = hash.ok_or_else(rejected)?;
        Ok(HashResponse {
            hash: hash.hash,
            compact_revision: hash.compact_revision,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluated(local: u32, others: &[(u64, u32)], voters: u64) -> CheckResult {
        let local = KvHash {
            hash: local,
            compact_revision: 5,
            revision: 9,
        };
        let response = |&(id, hash): &(u64, u32)| {
            let compact_revision = 5;
            (
                id,
                HashResponse {
                    hash,
                    compact_revision,
                },
            )
        };
        let others: Vec<_> = others.iter().map(response).collect();
        evaluate((1, local), &others, &(1..=voters).collect())
    }

    #[test]
    fn a_member_is_outvoted_only_by_a_majority_with_the_same_hash() {
        assert_eq!(evaluated(1, &[(2, 1), (3, 1)], 3), CheckResult::Consistent);
        assert_eq!(evaluated(1, &[], 3), CheckResult::Consistent);
        assert_eq!(
            evaluated(1, &[(2, 7), (3, 7)], 3),
            CheckResult::LocalMismatch
        );
        assert_eq!(
            evaluated(1, &[(2, 1), (3, 7)], 3),
            CheckResult::PeerMismatch(vec![3])
        );
        assert_eq!(
            evaluated(1, &[(2, 7)], 3),
            CheckResult::Inconclusive(vec![2])
        );
        assert_eq!(
            evaluated(1, &[(2, 7), (3, 8)], 3),
            CheckResult::NoMajority(vec![2, 3])
        );
        assert_eq!(evaluated(1, &[(2, 7)], 2), CheckResult::NoMajority(vec![2]));
        assert_eq!(
            evaluated(1, &[(2, 7), (3, 7), (4, 1)], 5),
            CheckResult::Inconclusive(vec![2, 3])
        );
        assert_eq!(
            evaluated(1, &[(2, 7), (3, 7), (4, 1), (5, 8)], 5),
            CheckResult::NoMajority(vec![2, 3, 5])
        );
    }

    #[test]
    fn learners_do_not_count_towards_the_majority() {
        // The third voter is down, and learner 4 is also corrupt.
        assert_eq!(
            evaluated(1, &[(2, 7), (4, 7)], 3),
            CheckResult::Inconclusive(vec![2, 4])
        );
        assert_eq!(
            evaluated(1, &[(4, 7)], 3),
            CheckResult::PeerMismatch(vec![4])
        );
        assert_eq!(
            evaluated(1, &[(2, 1), (4, 7), (5, 7), (6, 7)], 3),
            CheckResult::PeerMismatch(vec![4, 5, 6])
        );
    }

    #[test]
    fn hashes_after_different_compactions_are_not_compared() {
        let local = KvHash {
            hash: 1,
            compact_revision: 5,
            revision: 9,
        };
        let other = HashResponse {
            hash: 7,
            compact_revision: 6,
        };
        let voters = (1..=3).collect();
        assert_eq!(
            evaluate((1, local), &[(2, other), (3, other)], &voters),
            CheckResult::Consistent
        );
    }
}

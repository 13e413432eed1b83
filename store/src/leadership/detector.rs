//! The failure detector, as a state machine without I/O and without a clock.
//!
//! A member *supports* the leader or candidate that its vote names, which may be itself, until there is evidence against
//! that member. Meanwhile it neither campaigns nor grants pre-votes. Only availability depends on these decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_proto::peer::term_response::Role;
use holdfast_state::{Vote, mutant};

use super::round_trips::RoundTrips;
use crate::raft::{Config, Status};

/// A follower stops supporting its leader when two forwarding streams broke within this time, and for this long.
const FORWARD_FAILURE_WINDOW: Duration = Duration::from_secs(10);

/// An election takes at most this many syncs: of the votes, of the peer progress, and of whatever they wait behind.
const SYNCS_PER_ELECTION: u32 = 12;

/// A member's deadlines double each time that one expires, this many times at most, until none has for a while.
const MAX_DOUBLINGS: u32 = 8;
const DOUBLING_MEMORY: Duration = Duration::from_secs(120);

/// Why a member no longer supports another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Evidence {
    #[error("it cannot be connected to")]
    Refused,
    #[error("it does not respond")]
    Silent,
    #[error("it reports that it does not lead")]
    NotLeading,
    #[error("its disk has stalled")]
    Stalled,
}

/// This member's own campaign, and then its leadership.
struct Claim {
    began: Duration,
    /// Progress moves this forward.
    deadline: Duration,
    /// The number of consecutive checks after the deadline. One is no evidence: the whole machine may have been paused.
    overdue_checks: u32,
    /// The voters that refused their votes, and later those to which replication has broken since the last commit.
    lost: BTreeSet<u64>,
    /// The commit index, and since when later entries have waited.
    stalled: Option<(u64, Duration)>,
    /// Whether the remaining voters are too few.
    is_hopeless: bool,
    /// Whether a quorum has acknowledged it as the leader.
    is_established: bool,
}

/// What this member knows about its leader.
pub(super) struct Detector {
    member_id: u64,
    election_timeout: Duration,
    links: BTreeMap<u64, RoundTrips>,
    vote: Vote,
    /// When the sync of the vote began, until it ends.
    syncing_since: Option<Duration>,
    /// How long an election may take, going by the last such sync.
    sync_allowance: Duration,
    /// A candidate gets until then to learn that it has this member's vote.
    quiet_until: Duration,
    claim: Option<Claim>,
    /// The number of doublings, and the time of the last one.
    doublings: (u32, Duration),
    evidence: Option<Evidence>,
    /// The last two times at which a forwarding stream broke.
    forward_failures: [Option<Duration>; 2],
    /// When the last append of the leader was accepted.
    heard_at: Duration,
    /// When a quorum was last known to exist.
    contact_at: Duration,
    silent_checks: u32,
}

impl Detector {
    /// `vote` is the one from before the restart.
    pub(super) fn new(
        member_id: u64,
        election_timeout: Duration,
        vote: Vote,
        now: Duration,
    ) -> Self {
        Self {
            member_id,
            election_timeout,
            links: BTreeMap::new(),
            vote,
            syncing_since: None,
            sync_allowance: Duration::ZERO,
            quiet_until: now,
            claim: None,
            doublings: (0, now),
            evidence: None,
            forward_failures: [None; 2],
            heard_at: now,
            contact_at: now,
            silent_checks: 0,
        }
    }

    pub(super) fn vote(&self) -> Vote {
        self.vote
    }

    pub(super) fn heard_at(&self) -> Duration {
        self.heard_at
    }

    /// Returns the other member that the vote names.
    pub(super) fn followed(&self) -> Option<u64> {
        self.vote.voted_for.filter(|&id| id != self.member_id)
    }

    /// Returns the winner of the latest election. A member that has restarted does not resume its term.
    pub(super) fn leader(&self) -> Option<u64> {
        let elected = self
            .followed()
            .or(self.claim.as_ref().map(|_| self.member_id));
        elected.filter(|_| self.vote.committed)
    }

    /// Returns what this member reports to those that follow it.
    pub(super) fn role(&self) -> Role {
        let is_alive = |claim: &Claim| claim.overdue_checks < 2 && !claim.is_hopeless;
        match (
            self.claim.as_ref().is_some_and(is_alive),
            self.vote.committed,
        ) {
            (_, true) if self.claim.is_some() && mutant::is_enabled("quorum-loss-unnoticed") => {
                Role::Leader
            }
            (true, true) => Role::Leader,
            (true, false) => Role::Candidate,
            (false, _) => Role::None,
        }
    }

    /// Returns whether this member supports a leader or a candidate.
    pub(super) fn is_supporting(&self, now: Duration) -> bool {
        let cannot_forward =
            self.forward_failures[0].is_some_and(|at| now < at + FORWARD_FAILURE_WINDOW);
        let is_following = self.followed().is_some() && self.evidence.is_none() && !cannot_forward;
        let is_voting =
            self.syncing_since.is_some() && !self.vote.committed || now < self.quiet_until;
        is_following || is_voting || self.role() != Role::None
    }

    /// Returns whether there has been no sign of a quorum for [`Self::timeout`].
    pub(super) fn is_isolated(&self) -> bool {
        self.silent_checks >= 2
    }

    /// Returns how long to wait for a response of a peer.
    pub(super) fn response_timeout(&self, peer: u64, now: Duration) -> Duration {
        let link = self.links.get(&peer).copied().unwrap_or_default();
        link.response_timeout(self.election_timeout, now)
    }

    fn max_response_timeout(&self, now: Duration) -> Duration {
        let peers = self.links.keys().chain([&self.member_id]);
        peers
            .map(|&peer| self.response_timeout(peer, now))
            .max()
            .unwrap_or_default()
    }

    /// Returns two election timeouts, or more on a slow network.
    pub(super) fn timeout(&self, now: Duration) -> Duration {
        self.election_timeout.max(self.max_response_timeout(now)) * 2
    }

    pub(super) fn responded(&mut self, peer: u64, took: Duration, now: Duration) {
        self.links.entry(peer).or_default().record(took, now);
    }

    /// This member is about to vote for itself.
    pub(super) fn campaigning(&mut self, now: Duration) {
        self.quiet_until = now + self.response_timeout(self.member_id, now);
    }

    /// Raft has begun to save a new vote.
    pub(super) fn voting(&mut self, vote: Vote, now: Duration) {
        if vote.term != self.vote.term || vote.voted_for != Some(self.member_id) {
            self.claim = None;
        }
        (self.vote, self.syncing_since, self.quiet_until) = (vote, Some(now), now);
        (self.evidence, self.forward_failures, self.heard_at) = (None, [None; 2], now);
        self.record_contact(now);
        if self.followed().is_some() {
            return;
        }
        if now > self.doublings.1 + DOUBLING_MEMORY {
            self.doublings.0 = 0;
        }
        let began = self.claim.as_ref().map_or(now, |claim| claim.began);
        self.claim = Some(Claim {
            began,
            deadline: now,
            overdue_checks: 0,
            lost: BTreeSet::new(),
            stalled: None,
            is_hopeless: false,
            is_established: false,
        });
        // The first entry of a term takes about as long as the election did.
        self.extend(
            self.election_timeout + (now - began).min(self.sync_allowance + self.timeout(now)) * 2,
            now,
        );
    }

    /// That vote is synced.
    pub(super) fn voted(&mut self, now: Duration) {
        let took = now.saturating_sub(self.syncing_since.take().unwrap_or(now));
        if self.vote.committed {
            return;
        }
        self.sync_allowance = took.min(self.election_timeout) * SYNCS_PER_ELECTION;
        if let Some(candidate) = self.followed() {
            self.quiet_until = now + self.response_timeout(candidate, now);
        } else if let Some(claim) = &mut self.claim {
            claim.deadline = now;
            self.extend(self.max_response_timeout(now) + self.sync_allowance, now);
        }
    }

    /// A voter has responded to this member's request for its vote, or cannot.
    pub(super) fn vote_received(&mut self, term: u64, voter: u64, is_granted: bool, now: Duration) {
        let Some(claim) = self
            .claim
            .as_mut()
            .filter(|_| self.vote.term == term && !self.vote.committed)
        else {
            return;
        };
        match is_granted {
            true => self.extend(self.max_response_timeout(now) + self.sync_allowance, now),
            false => drop(claim.lost.insert(voter)),
        }
    }

    fn extend(&mut self, time: Duration, now: Duration) {
        if let Some(claim) = &mut self.claim {
            claim.deadline = claim.deadline.max(now + time * (1 << self.doublings.0));
            claim.overdue_checks = 0;
        }
    }

    /// A probe of the followed member has found its role, or evidence against it. Returns whether that is new.
    pub(super) fn probed(&mut self, result: Result<Role, Evidence>, now: Duration) -> bool {
        if result == Ok(Role::Candidate) {
            self.record_contact(now);
        }
        std::mem::replace(&mut self.evidence, result.err()).is_none() && result.is_err()
    }

    /// An append of the leader was accepted.
    pub(super) fn heard(&mut self, now: Duration) {
        self.heard_at = now;
        if matches!(self.evidence, None | Some(Evidence::Stalled)) {
            self.record_contact(now);
        }
    }

    pub(super) fn record_contact(&mut self, now: Duration) {
        (self.contact_at, self.silent_checks) = (now, 0);
    }

    /// A forwarding stream broke. Small probes may get through although large messages do not.
    pub(super) fn forward_failed(&mut self, term: u64, now: Duration) {
        if term == self.vote.term {
            self.forward_failures = [self.forward_failures[1], Some(now)];
        }
    }

    /// A replication stream broke, or failed to open.
    pub(super) fn replication_failed(&mut self, follower: u64) {
        if let Some(claim) = self.claim.as_mut().filter(|claim| claim.stalled.is_some()) {
            claim.lost.insert(follower);
        }
    }

    /// Time has passed. Returns whether this member has just stopped leading although its heartbeats arrive.
    pub(super) fn check(&mut self, status: &Status, config: &Config, now: Duration) -> bool {
        let (timeout, response_timeout, before) = (
            self.timeout(now),
            self.max_response_timeout(now),
            self.role(),
        );
        if let Some(claim) = &mut self.claim {
            let is_leading = status.is_leader && status.term == self.vote.term;
            let ack_age = match config.is_quorum(&[self.member_id].into()) {
                true => Some(Duration::ZERO),
                false => status.quorum_ack_age,
            };
            if let Some(acked_at) = ack_age
                .filter(|_| is_leading)
                .map(|age| now.saturating_sub(age))
            {
                // The time that was allowed for the election no longer counts.
                if !std::mem::replace(&mut claim.is_established, true) {
                    claim.deadline = acked_at;
                }
                claim.deadline = claim
                    .deadline
                    .max(acked_at + self.election_timeout + response_timeout * 2);
                self.contact_at = self.contact_at.max(acked_at);
            }
            let waiting = (is_leading && status.last_index > status.committed_index)
                .then_some(status.committed_index);
            if self.vote.committed && claim.stalled.map(|(index, _)| index) != waiting {
                claim.stalled = waiting.map(|index| (index, now));
                claim.lost.clear();
            }
            claim.is_hopeless = !claim.lost.is_empty()
                && !config.is_quorum(&(&config.voters - &claim.lost))
                && claim
                    .stalled
                    .is_none_or(|(_, since)| now >= since + timeout);
            claim.overdue_checks = if now > claim.deadline {
                claim.overdue_checks.saturating_add(1)
            } else {
                0
            };
            if claim.overdue_checks == 2 && !claim.is_hopeless && !claim.is_established {
                self.doublings = ((self.doublings.0 + 1).min(MAX_DOUBLINGS), now);
            }
        }
        let is_silent = now > self.contact_at + timeout && self.role() == Role::None;
        self.silent_checks = if is_silent {
            self.silent_checks.saturating_add(1)
        } else {
            0
        };
        before == Role::Leader
            && self
                .claim
                .as_ref()
                .is_some_and(|claim| claim.is_hopeless && claim.overdue_checks == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn vote(term: u64, voted_for: u64, committed: bool) -> Vote {
        Vote {
            term,
            voted_for: Some(voted_for),
            committed,
        }
    }

    /// Returns member 1 of three, which has followed member 2.
    fn follower() -> Detector {
        Detector::new(1, ms(1_000), vote(1, 2, true), ms(0))
    }

    /// Checks twice. A leader has the given age of its last acknowledgement, and an entry that is not committed.
    fn check(detector: &mut Detector, now: u64, quorum_ack_age: Option<u64>) -> Role {
        let status = Status {
            is_leader: detector.leader() == Some(1),
            term: detector.vote.term,
            last_index: 8,
            committed_index: 7,
            flushed_index: 0,
            quorum_ack_age: quorum_ack_age.map(ms),
        };
        for _ in 0..2 {
            detector.check(&status, &Config::of(&[1, 2, 3], &[]), ms(now));
        }
        detector.role()
    }

    fn campaign(detector: &mut Detector, term: u64, [from, to]: [u64; 2]) {
        detector.voting(vote(term, 1, false), ms(from));
        detector.voted(ms(to));
    }

    #[test]
    fn a_false_alarm_ends_with_the_next_response() {
        let mut detector = follower();
        assert!(
            detector.probed(Err(Evidence::Silent), ms(200)) && !detector.is_supporting(ms(200))
        );
        detector.probed(Ok(Role::Leader), ms(300));
        assert!(detector.is_supporting(ms(300)));
    }

    #[test]
    fn a_restarted_leader_does_not_lead() {
        let detector = Detector::new(1, ms(1_000), vote(1, 1, true), ms(0));
        assert_eq!((detector.leader(), detector.role()), (None, Role::None));
        assert!(!detector.is_supporting(ms(0)));
    }

    #[test]
    fn a_campaign_lasts_longer_on_a_slow_disk_and_after_each_failure() {
        let detector = &mut follower();
        campaign(detector, 2, [0, 0]);
        assert_eq!(
            [200, 201].map(|now| check(detector, now, None)),
            [Role::Candidate, Role::None]
        );
        campaign(detector, 3, [1_000, 1_000]);
        assert_eq!(
            [1_400, 1_401].map(|now| check(detector, now, None)),
            [Role::Candidate, Role::None]
        );

        let detector = &mut follower();
        campaign(detector, 2, [0, 100]);
        assert_eq!(
            [1_500, 1_501].map(|now| check(detector, now, None)),
            [Role::Candidate, Role::None]
        );
    }

    #[test]
    fn a_candidate_gives_up_once_it_cannot_win() {
        let detector = &mut follower();
        campaign(detector, 2, [0, 0]);
        detector.vote_received(2, 2, false, ms(1));
        detector.vote_received(1, 3, false, ms(1));
        assert_eq!(check(detector, 1, None), Role::Candidate);
        detector.vote_received(2, 3, false, ms(1));
        assert_eq!(check(detector, 1, None), Role::None);
    }

    #[test]
    fn a_leader_resigns_without_acknowledgements_or_without_replication() {
        let leader = || {
            let mut detector = follower();
            campaign(&mut detector, 2, [0, 0]);
            detector.voting(vote(2, 1, true), ms(0));
            assert_eq!(check(&mut detector, 1_000, Some(0)), Role::Leader);
            detector
        };
        let detector = &mut leader();
        assert_eq!(check(detector, 2_500, Some(1_500)), Role::None);
        assert!(!detector.is_isolated());
        check(detector, 3_001, Some(2_001));
        assert!(detector.is_isolated());
        assert_eq!(check(detector, 4_000, Some(0)), Role::Leader);

        let detector = &mut leader();
        detector.replication_failed(2);
        assert_eq!(check(detector, 3_000, Some(0)), Role::Leader);
        detector.replication_failed(3);
        assert_eq!(check(detector, 3_000, Some(0)), Role::None);
    }

    #[test]
    fn a_leader_that_keeps_losing_its_quorum_gains_no_time() {
        let detector = &mut follower();
        campaign(detector, 2, [0, 0]);
        detector.voting(vote(2, 1, true), ms(0));
        for now in (0..8).map(|round| round * 3_000) {
            assert_eq!(check(detector, now, Some(0)), Role::Leader);
            assert_eq!(check(detector, now + 1_500, Some(1_500)), Role::None);
        }
        campaign(detector, 3, [30_000, 30_000]);
        assert_eq!(check(detector, 30_201, None), Role::None);
    }

    #[test]
    fn forwarding_failures_count_only_in_their_own_term() {
        let mut detector = follower();
        detector.forward_failed(1, ms(0));
        assert!(detector.is_supporting(ms(0)));
        detector.forward_failed(1, ms(1));
        assert!(!detector.is_supporting(ms(1)));
        detector.voting(vote(3, 2, true), ms(2));
        (0..2).for_each(|_| detector.forward_failed(1, ms(2)));
        assert!(detector.is_supporting(ms(2)));
    }
}

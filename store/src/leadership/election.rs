//! Probes the leader, and campaigns when there is evidence against it.
//!
//! A campaign begins with a pre-vote, which changes no state: a majority must have such evidence too. So one bad link
//! deposes nobody.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use holdfast_proto::peer::term_response::Role;
use holdfast_proto::peer::{LogId, TermRequest, TermResponse, Vote, VoteRequest, VoteResponse};
use holdfast_state::wal::Wal;
use parking_lot::Mutex;

use super::Leadership;
use super::detector::Evidence;
use crate::raft::{Raft, Trigger};
use crate::runtime::Runtime;
use crate::transport::{PeerError, Transport};

/// Starts the elections, in place of openraft's timer.
pub(crate) struct Election {
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) raft: Raft,
    pub(crate) wal: Wal,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) runtime: Runtime,
    pub(crate) probe_interval: Duration,
    /// Until then a better candidate goes first, so that the votes are not split.
    pub(crate) yield_until: Mutex<Duration>,
}

impl Election {
    /// Probes the member that this one follows, until the node stops.
    pub(crate) async fn run_probes(self: Arc<Self>) {
        while !self.runtime.has_stopped() {
            let (vote, followed) = self
                .leadership
                .with(|detector, _| (detector.vote(), detector.followed()));
            let probes = async {
                let Some(peer) = followed else {
                    return pending::<()>().await;
                };
                loop {
                    let next = self.runtime.sleep(self.probe_interval);
                    let result = self.probe(peer, vote.term).await;
                    self.report(peer, result);
                    futures_util::future::select(next, self.transport.disconnected(peer)).await;
                }
            };
            let is_current = || self.leadership.with(|detector, _| detector.vote() == vote);
            self.leadership.as_long_as(is_current, probes).await;
        }
    }

    fn report(&self, peer: u64, result: Result<Role, Evidence>) {
        let is_new = self
            .leadership
            .update(|detector, now| detector.probed(result, now));
        if let (true, Err(reason)) = (is_new, result) {
            tracing::info!(peer = format!("{peer:x}"), %reason, "no longer supporting the leader or candidate");
            self.leadership.changed.notify_waiters();
        }
    }

    /// Asks a peer for its role. Reports a long silence, and goes on waiting.
    async fn probe(&self, peer: u64, term: u64) -> Result<Role, Evidence> {
        let (leadership, runtime) = (&self.leadership, &self.runtime);
        // Of an unknown member, and of one with an earlier version, only the heartbeats tell whether it leads.
        let by_heartbeats = || match leadership
            .with(|detector, now| now <= detector.heard_at() + detector.timeout(now) / 2)
        {
            true => Ok(Role::Leader),
            false => Err(Evidence::Silent),
        };
        if !self.raft.config().members.contains(&peer) {
            return by_heartbeats();
        }
        let mut response = pin!(async {
            let probe =
                || leadership.timed(&*self.transport, peer, |link| link.term(TermRequest {}));
            match probe().await {
                // Only a new connection shows whether the peer is gone.
                Err(PeerError::Interrupted(_)) => probe().await,
                response => response,
            }
        });
        let (response_timeout, timeout) = leadership.with(|detector, now| {
            (
                detector.response_timeout(peer, now),
                detector.timeout(now) / 2,
            )
        });
        let (step, mut unanswered, mut silent) =
            (response_timeout / 4, Duration::ZERO, Duration::ZERO);
        loop {
            let began = runtime.now();
            match runtime.timeout(step, response.as_mut()).await {
                Some(Ok(response)) => {
                    let wait = Duration::from_millis(response.unsynced_ms);
                    let is_stalled = leadership.disk_lag.lock().is_faster_than(
                        wait,
                        leadership.election_timeout,
                        runtime.now(),
                    );
                    return match response.role() {
                        Role::Unspecified => by_heartbeats(),
                        // It would have transferred its leadership, if it could reach enough members to commit.
                        Role::Leader if is_stalled => Err(Evidence::Stalled),
                        role if role != Role::None && response.term >= term => Ok(role),
                        _ => Err(Evidence::NotLeading),
                    };
                }
                Some(Err(_)) => return Err(Evidence::Refused),
                None => {}
            }
            // Steps are counted instead of time, because this member may have been paused itself.
            let has_heard = leadership.with(|detector, _| detector.heard_at() > began);
            unanswered += step;
            silent = if has_heard {
                Duration::ZERO
            } else {
                silent + step
            };
            if silent >= step * 4 || unanswered >= timeout {
                self.report(peer, Err(Evidence::Silent));
            }
        }
    }

    /// Responds to a probe, or to a leader that confirms a read.
    pub(crate) fn term(&self) -> TermResponse {
        let wait = self.leadership.disk_lag.lock().wait(self.runtime.now());
        let state = self.leadership.state.lock();
        // The peer port stays open while a stopping member flushes its state.
        let role = if state.is_closed {
            Role::None
        } else {
            state.detector.role()
        };
        drop(state);
        TermResponse {
            term: self.wal.term(),
            unsynced_ms: wait.as_millis().try_into().unwrap_or(u64::MAX),
            role: role.into(),
        }
    }

    fn is_supporting(&self) -> bool {
        self.leadership
            .with(|detector, now| detector.is_supporting(now))
    }

    /// Campaigns whenever this member supports nobody, until the node stops.
    pub(crate) async fn run_campaigns(self: Arc<Self>) {
        // A peer may know that this member must not take part: it has lost data, or its cluster was superseded.
        let others = self
            .raft
            .config()
            .members
            .into_iter()
            .filter(|id| *id != self.leadership.member_id);
        let contacts = join_all(others.map(|id| self.transport.control(id).term(TermRequest {})));
        self.runtime
            .timeout(self.leadership.election_timeout / 2, contacts)
            .await;
        let is_wanted = || !self.is_supporting() && !self.leadership.is_elected();
        while !self.runtime.has_stopped() {
            let changed = self.leadership.changed.notified();
            if !is_wanted() {
                self.runtime.timeout(self.probe_interval, changed).await;
                continue;
            }
            let vote = self.leadership.with(|detector, _| detector.vote());
            let round = self
                .runtime
                .timeout(self.leadership.timeout(), self.pre_vote());
            if self
                .leadership
                .as_long_as(is_wanted, round)
                .await
                .flatten()
                .is_some()
                && is_wanted()
            {
                // No pre-vote may be granted between here and the vote.
                self.leadership
                    .update(|detector, now| detector.campaigning(now));
                self.raft.trigger(Trigger::Elect).await;
                let has_voted = || {
                    self.leadership
                        .with(|detector, _| detector.vote() != vote)
                        .then_some(())
                };
                self.runtime
                    .timeout(self.probe_interval, self.leadership.until(has_voted))
                    .await;
            }
        }
    }

    /// Waits until a quorum would vote for this member.
    async fn pre_vote(&self) {
        // A member with a stalled disk could not finish its election. Raft's core waits for the sync of a vote.
        loop {
            let is_synced = self.wal.synced_index() >= self.wal.last().map(|id| id.index);
            if is_synced && self.raft.may_campaign().await {
                break;
            }
            self.runtime
                .sleep(if is_synced {
                    self.probe_interval
                } else {
                    self.probe_interval / 20
                })
                .await;
        }
        let (config, mut granted) = (
            self.raft.config(),
            BTreeSet::from([self.leadership.member_id]),
        );
        let others = &config.voters - &granted;
        let mut requests: FuturesUnordered<_> = others
            .into_iter()
            .map(|voter| self.request_pre_vote(voter))
            .collect();
        while !config.is_quorum(&granted) {
            match requests.next().await {
                Some(voter) => granted.insert(voter),
                None => pending().await,
            };
        }
        self.leadership
            .update(|detector, now| detector.record_contact(now));
        let delay = self.yield_until.lock().saturating_sub(self.runtime.now());
        if !delay.is_zero() {
            self.runtime.sleep(delay).await;
        }
    }

    /// Asks a voter until it grants its pre-vote, and returns it.
    async fn request_pre_vote(&self, voter: u64) -> u64 {
        let (mut term, mut delay) = (self.wal.term(), self.probe_interval / 8);
        loop {
            let request = VoteRequest {
                vote: Some(Vote {
                    term: term.saturating_add(1),
                    voted_for: self.leadership.member_id,
                    committed: false,
                }),
                last_log_id: self.last_log_id(),
                is_pre_vote: true,
                transferred_from: None,
            };
            match self
                .leadership
                .timed(&*self.transport, voter, |link| link.vote(request))
                .await
            {
                Ok(response) if response.is_granted => return voter,
                // Earlier versions grant a pre-vote only for a term after their own.
                Ok(response) => term = term.max(response.vote.map_or(0, |vote| vote.term)),
                Err(_) => {}
            }
            self.runtime.sleep(delay).await;
            delay = (delay * 2).min(self.probe_interval * 2);
        }
    }

    /// Responds to a pre-vote, without waiting for the disk.
    pub(crate) fn respond_to_pre_vote(&self, request: &VoteRequest) -> VoteResponse {
        let position = |id: Option<LogId>| id.map(|id| (id.term, id.index));
        let (candidate, local) = (
            request.vote.map_or(0, |vote| vote.voted_for),
            self.leadership.member_id,
        );
        let (theirs, ours) = (position(request.last_log_id), position(self.last_log_id()));
        let is_granted = theirs >= ours && !self.is_supporting();
        if is_granted && (theirs, candidate) > (ours, local) {
            *self.yield_until.lock() = self
                .leadership
                .with(|detector, now| now + detector.response_timeout(candidate, now));
        }
        let vote = self.wal.vote().unwrap_or_default();
        VoteResponse {
            vote: Some(Vote {
                term: vote.term,
                voted_for: vote.voted_for.unwrap_or(local),
                committed: vote.committed,
            }),
            is_granted,
            last_log_id: self.last_log_id(),
        }
    }

    fn last_log_id(&self) -> Option<LogId> {
        self.wal.last().map(|id| LogId {
            term: id.term,
            index: id.index,
        })
    }
}

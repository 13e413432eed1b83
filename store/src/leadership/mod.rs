//! Who leads in which term, and whether this member is in contact with a quorum. See "Elections" in
//! `docs/internals/consensus.md`.
//!
//! - `detector`: decides whether the leader works. `round_trips`, `disk_lag`: what it goes by.
//! - `election`: probes the leader, and campaigns.
//! - `peers`: the leader's view of the other members.
//! - `transfer`: hands leadership to another member.

mod detector;
mod disk_lag;
mod election;
mod peers;
mod round_trips;
mod transfer;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use holdfast_state::Vote;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use self::detector::Detector;
use self::disk_lag::DiskLag;
pub(crate) use self::election::Election;
pub(crate) use self::peers::Peers;
pub(crate) use self::transfer::Transfer;
use crate::raft::{LinkObserver, LogObserver, Raft};
use crate::runtime::Runtime;
use crate::transport::{Peer, PeerError, Transport};
use crate::types::NodeError;

/// The delay before a call to an unchanged leader is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Where requests go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) term: u64,
    /// The leader of that term, if it is known and this member is not isolated.
    pub(crate) leader: Option<u64>,
    /// Whether no leader is to be expected soon, so that requests fail instead of waiting.
    pub(crate) is_isolated: bool,
    /// Whether this member is transferring its leadership, and appends no entries.
    pub(crate) is_paused: bool,
}

/// The current term and leader. Feeds the events of all threads to the failure detector.
pub(crate) struct Leadership {
    pub(crate) member_id: u64,
    election_timeout: Duration,
    runtime: Runtime,
    /// Shared with the code that writes response headers.
    term: Arc<AtomicU64>,
    /// [`Route::leader`] or 0, because every request reads it.
    leader: AtomicU64,
    state: Mutex<State>,
    disk_lag: Mutex<DiskLag>,
    changed: Notify,
}

struct State {
    detector: Detector,
    route: Route,
    /// The number of leadership transfers in progress.
    transfers: usize,
    /// The number of leaders since startup.
    changes: u64,
    is_closed: bool,
}

impl Leadership {
    /// `vote` is the one in the WAL.
    pub(crate) fn new(
        member_id: u64,
        election_timeout: Duration,
        vote: Vote,
        term: Arc<AtomicU64>,
        runtime: Runtime,
    ) -> Self {
        let detector = Detector::new(member_id, election_timeout, vote, runtime.now());
        let changes = detector.leader().is_some().into();
        let this = Self {
            member_id,
            election_timeout,
            runtime,
            term,
            leader: AtomicU64::new(0),
            state: Mutex::new(State {
                detector,
                route: Route::default(),
                transfers: 0,
                changes,
                is_closed: false,
            }),
            disk_lag: Mutex::default(),
            changed: Notify::new(),
        };
        this.change(|_| {});
        this
    }

    pub(crate) fn route(&self) -> Route {
        self.state.lock().route
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    /// Returns the leader, if one is known and this member is not isolated.
    pub(crate) fn leader(&self) -> Option<u64> {
        Some(self.leader.load(Ordering::Acquire)).filter(|&leader| leader != 0)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader() == Some(self.member_id)
    }

    /// Returns whether this member has won the latest election that it knows of, even if it has lost its quorum since.
    pub(crate) fn is_elected(&self) -> bool {
        self.with(|detector, _| detector.leader() == Some(self.member_id))
    }

    /// Returns the number of leader changes since startup.
    pub(crate) fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Returns how long without a sign of a quorum counts as isolation: two election timeouts, or more on a slow network.
    pub(crate) fn timeout(&self) -> Duration {
        self.with(Detector::timeout)
    }

    /// Returns whether the other members commit entries long before this one has synced them.
    pub(crate) fn is_disk_lagging(&self) -> bool {
        self.disk_lag
            .lock()
            .is_lagging(self.election_timeout / 5, self.runtime.now())
    }

    /// Records that an append of the leader was accepted.
    pub(crate) fn heard(&self) {
        self.update(Detector::heard);
    }

    /// Records that a forwarding stream to the leader of `term` broke.
    pub(crate) fn forward_failed(&self, term: u64) {
        self.update(|detector, now| detector.forward_failed(term, now));
    }

    /// Called periodically.
    pub(crate) fn check(&self, raft: &Raft) {
        let (status, config) = (raft.status(), raft.config());
        if self.update(|detector, now| detector.check(&status, &config, now)) {
            tracing::warn!(
                "stepping down: a majority of the members receive this leader's heartbeats, but not its entries; check \
                 this machine's firewall and MTU"
            );
        }
    }

    /// Fails all calls, because the node has stopped.
    pub(crate) fn close(&self) {
        self.change(|state| state.is_closed = true);
    }

    fn with<T>(&self, read: impl FnOnce(&Detector, Duration) -> T) -> T {
        read(&self.state.lock().detector, self.runtime.now())
    }

    fn update<T>(&self, transition: impl FnOnce(&mut Detector, Duration) -> T) -> T {
        self.change(|state| transition(&mut state.detector, self.runtime.now()))
    }

    /// Changes the state, and publishes the resulting route.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let (before, vote, leader) = (state.route, state.detector.vote(), state.detector.leader());
        let output = change(&mut state);
        let is_isolated = state.detector.is_isolated() || state.is_closed;
        let route = Route {
            term: state.detector.vote().term,
            leader: state.detector.leader().filter(|_| !is_isolated),
            is_isolated,
            is_paused: state.transfers > 0 && state.detector.leader() == Some(self.member_id),
        };
        if route == before && vote == state.detector.vote() {
            return output;
        }
        state.changes += u64::from(
            state
                .detector
                .leader()
                .is_some_and(|new| Some(new) != leader),
        );
        state.route = route;
        self.term.store(route.term, Ordering::Relaxed);
        self.leader
            .store(route.leader.unwrap_or(0), Ordering::Release);
        let is_reported = is_isolated != before.is_isolated && !state.is_closed;
        drop(state);
        self.changed.notify_waiters();
        if is_reported && is_isolated {
            tracing::warn!(
                "lost contact with the quorum: writes and linearizable reads are rejected until it is restored"
            );
        } else if is_reported {
            tracing::info!("restored contact with the quorum");
        }
        output
    }

    /// Waits until `condition` returns a value. It is evaluated after each change of the route or the vote.
    pub(crate) async fn until<T>(&self, condition: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(output) = condition() {
                return output;
            }
            changed.await;
        }
    }

    async fn as_long_as<F: Future>(
        &self,
        holds: impl Fn() -> bool,
        operation: F,
    ) -> Option<F::Output> {
        match select(
            pin!(self.until(|| (!holds()).then_some(()))),
            pin!(operation),
        )
        .await
        {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        }
    }

    /// Awaits `operation`. Returns `None` if the leader of `term` is lost first.
    pub(crate) async fn during<F: Future>(&self, term: u64, operation: F) -> Option<F::Output> {
        self.as_long_as(|| self.term() == term && self.leader().is_some(), operation)
            .await
    }

    /// Makes an idempotent call to the leader, which may be this member. Waits for a leader, and starts again if the
    /// call fails or the leader changes.
    pub(crate) async fn call<T, F>(
        &self,
        timeout: Duration,
        attempt: impl Fn(u64) -> F,
    ) -> Result<T, NodeError>
    where
        F: Future<Output = Result<T, NodeError>>,
    {
        let decided =
            || Some(self.route()).filter(|route| route.leader.is_some() || route.is_isolated);
        let attempts = async {
            loop {
                let Route {
                    term,
                    leader: Some(leader),
                    ..
                } = self.until(decided).await
                else {
                    return Err(if self.state.lock().is_closed {
                        NodeError::Stopped
                    } else {
                        NodeError::NoLeader
                    });
                };
                match self.during(term, attempt(leader)).await {
                    Some(result @ (Ok(_) | Err(NodeError::Stopped))) => return result,
                    Some(Err(_)) => drop(self.during(term, self.runtime.sleep(RETRY_DELAY)).await),
                    None => {}
                }
            }
        };
        self.runtime
            .timeout(timeout, attempts)
            .await
            .unwrap_or(Err(NodeError::Timeout))
    }

    /// Makes a call that the peer answers from memory, and records its round trip. A late response is recorded even if
    /// the caller has stopped waiting.
    pub(crate) fn timed<T, F, C>(
        self: &Arc<Self>,
        transport: &dyn Transport,
        peer: u64,
        call: C,
    ) -> impl Future<Output = Result<T, PeerError>> + use<T, F, C>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, PeerError>> + Send + 'static,
        C: FnOnce(&dyn Peer) -> F,
    {
        let sent_at = (!transport.connected_for(peer).is_zero()).then(|| self.runtime.now());
        let (this, call, (sender, response)) = (
            self.clone(),
            call(&*transport.control(peer)),
            oneshot::channel(),
        );
        self.runtime.spawn(async move {
            let response = call.await;
            if let (Ok(_), Some(sent_at)) = (&response, sent_at) {
                this.update(|detector, now| {
                    detector.responded(peer, now.saturating_sub(sent_at), now)
                });
            }
            drop(sender.send(response));
        });
        async { response.await.map_err(PeerError::interrupted)? }
    }
}

impl LogObserver for Leadership {
    fn voting(&self, vote: Vote) {
        self.update(|detector, now| detector.voting(vote, now));
    }

    fn voted(&self) {
        self.update(Detector::voted);
    }

    fn appended(&self, last_index: u64) {
        self.disk_lag
            .lock()
            .appended(last_index, self.runtime.now());
    }

    fn committed(&self, index: u64) {
        self.disk_lag.lock().committed(index, self.runtime.now());
    }

    fn synced(&self) {
        self.disk_lag.lock().synced(self.runtime.now());
    }
}

impl LinkObserver for Leadership {
    fn replication_failed(&self, follower: u64) {
        self.update(|detector, _| detector.replication_failed(follower));
    }

    fn vote_received(&self, term: u64, voter: u64, is_granted: bool) {
        self.update(|detector, now| detector.vote_received(term, voter, is_granted, now));
    }
}

//! The simulated network. It delays, drops and duplicates messages, and supports one-way and two-way partitions.
//!
//! It replaces gRPC over TCP, and has the same guarantees and failure modes:
//!
//! - A stream delivers its messages in order and once, or breaks for both sides. There is no order between different
//!   streams and calls.
//! - A cut delays messages. If it heals soon, they arrive late, as after retransmissions. A connection breaks if it is
//!   cut, or its peer is silent, for longer than the keepalive timeout.
//! - A call may lose its request or its response, and the caller cannot tell which. Vote and read index requests may be
//!   duplicated, which must be harmless.
//! - A machine whose process died resets connections immediately. A machine without power does not respond.
//!
//! A call runs in the group of the called member, so it is killed and paused with that member.

mod acknowledged;
mod link;

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, Either, select};
use futures_util::{FutureExt, StreamExt, TryFutureExt, stream};
use holdfast_net::BoxFuture;
use holdfast_store::simulation::{
    Handshaker, Inbound, Peer, PeerError, Request, RequestStream, Response, ResponseStream,
    Transport,
};
use openraft_rt::{AsyncRuntime, Instant, Watch, WatchReceiver, WatchSender};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::async_runtime::joined;
use super::executor::Shared;
use super::{
    SimInstant, SimRng, SimWatch, SimWatchReceiver, SimWatchSender, Simulation, TaskGroup,
};
pub(crate) use acknowledged::AcknowledgedState;
use acknowledged::AcknowledgedStates;
use acknowledged::RecordingPeer;
use link::Link;

/// The quality of a directed link.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LinkQuality {
    /// The range of message delays, in microseconds.
    pub(crate) delay: Range<u64>,
    /// The probability that a message is lost.
    pub(crate) loss: f64,
    /// The probability that an idempotent request is duplicated.
    pub(crate) duplication: f64,
}

impl Default for LinkQuality {
    fn default() -> Self {
        LinkQuality {
            delay: 100..1_000,
            loss: 0.0,
            duplication: 0.01,
        }
    }
}

/// A member as the network sees it.
struct Host {
    group: TaskGroup,
    inbound: Arc<Inbound>,
    state: HostState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostState {
    Up,
    /// The process is paused and does not respond.
    Paused(SimInstant),
    /// The process is dead, and the machine resets connections.
    Killed,
    /// The machine is off and does not respond.
    PoweredOff(SimInstant),
}

#[derive(Default)]
struct Direction {
    quality: LinkQuality,
    /// The number of active cuts, since partitions may overlap.
    cuts: u32,
    since: Option<SimInstant>,
    /// The second in which the last append stream was opened, and the number opened in that second.
    streams: (u64, u32),
}

struct State {
    rng: SimRng,
    directions: BTreeMap<(u64, u64), Direction>,
    hosts: BTreeMap<u64, Host>,
}

/// The current state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    Open,
    Silent { since: SimInstant },
    Closed,
}

/// The simulated network. Clones share their state.
#[derive(Clone)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
    changes: SimWatchSender<u64>,
    keep_alive: Duration,
    acknowledged_states: AcknowledgedStates,
    snapshots: Arc<AtomicU64>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Network").finish_non_exhaustive()
    }
}

/// How long a call waits for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long it takes until the next connection attempt is refused.
const REDIAL_DELAY: Duration = Duration::from_millis(20);
/// A leader that opens more streams to one member per second is retrying without backoff.
const MAX_STREAMS_PER_SECOND: u32 = 300;

impl Network {
    /// Creates an empty network whose connections break after `keep_alive` of silence.
    #[must_use]
    pub(crate) fn new(rng: SimRng, keep_alive: Duration) -> Network {
        Network {
            state: Arc::new(Mutex::new(State {
                rng,
                directions: BTreeMap::new(),
                hosts: BTreeMap::new(),
            })),
            changes: SimWatch::channel(0).0,
            keep_alive,
            acknowledged_states: AcknowledgedStates::default(),
            snapshots: Arc::default(),
        }
    }

    /// Returns what a member has acknowledged to others as durable.
    #[must_use]
    pub(crate) fn acknowledged_state(&self, member: u64) -> AcknowledgedState {
        self.acknowledged_states.get(member)
    }

    /// Returns the number of snapshots that members have installed.
    #[must_use]
    pub(crate) fn snapshots_installed(&self) -> u64 {
        self.snapshots.load(Ordering::Relaxed)
    }

    /// Creates the transport for one incarnation of a member.
    #[must_use]
    pub(crate) fn transport(&self, from: u64, handshaker: Arc<Handshaker>) -> Arc<dyn Transport> {
        Arc::new(SimTransport {
            network: self.clone(),
            from,
            handshakes: Arc::new(Handshakes {
                handshaker,
                incarnations: Mutex::default(),
            }),
        })
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changes.send_if_modified(|version| {
            *version += 1;
            true
        });
    }

    /// Registers a started member, which serves requests from `inbound` in its group.
    pub(crate) fn up(&self, member: u64, group: TaskGroup, inbound: Arc<Inbound>) {
        let state = HostState::Up;
        self.change(|network| {
            let host = Host {
                group,
                inbound,
                state,
            };
            network.hosts.insert(member, host);
        });
    }

    /// Marks a member as killed, with its machine either on or powered off.
    pub(crate) fn down(&self, member: u64, is_powered_off: bool, now: SimInstant) {
        let state = if is_powered_off {
            HostState::PoweredOff(now)
        } else {
            HostState::Killed
        };
        self.set_host(member, state);
    }

    /// Marks a member as paused.
    pub(crate) fn pause(&self, member: u64, now: SimInstant) {
        self.set_host(member, HostState::Paused(now));
    }

    /// Marks a paused member as running.
    pub(crate) fn resume(&self, member: u64) {
        self.set_host(member, HostState::Up);
    }

    fn set_host(&self, member: u64, state: HostState) {
        self.change(|network| {
            if let Some(host) = network.hosts.get_mut(&member) {
                host.state = state;
            }
        });
    }

    /// Cuts the link from one member to another. Each cut must be healed once.
    pub(crate) fn cut(&self, from: u64, to: u64, now: SimInstant) {
        self.change(|network| {
            let direction = network.directions.entry((from, to)).or_default();
            direction.cuts += 1;
            direction.since.get_or_insert(now);
        });
    }

    /// Heals one cut.
    pub(crate) fn heal(&self, from: u64, to: u64) {
        self.change(|network| {
            let direction = network.directions.entry((from, to)).or_default();
            direction.cuts = direction.cuts.saturating_sub(1);
            if direction.cuts == 0 {
                direction.since = None;
            }
        });
    }

    /// Sets the quality of a link.
    pub(crate) fn set_quality(&self, from: u64, to: u64, quality: LinkQuality) {
        self.change(|network| {
            network.directions.entry((from, to)).or_default().quality = quality;
        });
    }

    /// Draws the arrival time of a message sent now. Returns `None` if it is lost.
    fn draw_arrival(&self, from: u64, to: u64) -> Option<SimInstant> {
        let now = SimInstant::now();
        let mut state = self.state.lock();
        let State {
            rng, directions, ..
        } = &mut *state;
        let quality = &directions.entry((from, to)).or_default().quality;
        let micros = rng.random_range(quality.delay.clone());
        let is_lost = rng.random_bool(quality.loss);
        (!is_lost).then_some(now + Duration::from_micros(micros))
    }

    /// Counts a new stream, and panics above the limit, which fails the run.
    fn count_stream(&self, from: u64, to: u64) {
        let now = SimInstant::now().since_epoch().as_secs();
        let mut state = self.state.lock();
        let (second, count) = &mut state.directions.entry((from, to)).or_default().streams;
        (*second, *count) = (now, if *second == now { *count + 1 } else { 1 });
        assert!(
            *count <= MAX_STREAMS_PER_SECOND,
            "member {from:x} opens streams to {to:x} without backoff"
        );
    }

    fn is_duplicated(&self, from: u64, to: u64) -> bool {
        let mut state = self.state.lock();
        let State {
            rng, directions, ..
        } = &mut *state;
        let duplication = directions
            .entry((from, to))
            .or_default()
            .quality
            .duplication;
        rng.random_bool(duplication)
    }

    fn random(&self, range: Range<u64>) -> u64 {
        self.state.lock().rng.random_range(range)
    }
}

/// A connection between a member and one incarnation of another.
#[derive(Clone)]
struct Connection {
    network: Network,
    from: u64,
    to: u64,
    incarnation: TaskGroup,
}

impl Connection {
    fn reverse(&self) -> Connection {
        Connection {
            network: self.network.clone(),
            from: self.to,
            to: self.from,
            incarnation: self.incarnation,
        }
    }

    /// Returns the called member, if it is serving. It is identified by its incarnation, which cannot end during this
    /// call.
    fn callee(&self, inbound: &Inbound) -> Option<Arc<dyn Peer>> {
        let member = {
            let state = self.network.state.lock();
            let mut connection = [self.from, self.to].into_iter();
            connection.find(|member| state.hosts[member].group == self.incarnation)?
        };
        let caller = if member == self.to {
            self.from
        } else {
            self.to
        };
        let local = inbound.local(caller)?;
        Some(Arc::new(RecordingPeer {
            member,
            local,
            acknowledged_states: self.network.acknowledged_states.clone(),
            snapshots: Arc::clone(&self.network.snapshots),
        }))
    }

    /// Returns whether the other end is reachable.
    fn link_state(&self) -> LinkState {
        let state = self.network.state.lock();
        let cut = |from, to| {
            let direction: Option<&Direction> = state.directions.get(&(from, to));
            direction.and_then(|direction| direction.since)
        };
        let silent = [cut(self.from, self.to), cut(self.to, self.from)];
        let mut since = silent.into_iter().flatten().min();
        // Both ends must be up, regardless of which one was called.
        for member in [self.from, self.to] {
            let Some(host) = state.hosts.get(&member) else {
                return LinkState::Closed;
            };
            match host.state {
                HostState::Up => {}
                HostState::Paused(at) | HostState::PoweredOff(at) => {
                    since = Some(since.map_or(at, |since| since.min(at)));
                }
                HostState::Killed if since.is_none() => return LinkState::Closed,
                HostState::Killed => {}
            }
        }
        let is_same = [self.from, self.to]
            .iter()
            .any(|member| state.hosts[member].group == self.incarnation);
        match since {
            Some(since) => LinkState::Silent { since },
            // A restarted machine does not know the connection.
            None if !is_same => LinkState::Closed,
            None => LinkState::Open,
        }
    }

    /// Returns whether this direction is cut.
    fn is_cut(&self) -> bool {
        let state = self.network.state.lock();
        let direction = state.directions.get(&(self.from, self.to));
        direction.is_some_and(|direction| direction.cuts > 0)
    }

    fn changes(&self) -> SimWatchReceiver<u64> {
        self.network.changes.subscribe()
    }

    /// Waits until the other end is reachable.
    async fn open(&self) {
        let mut changes = self.changes();
        while self.link_state() != LinkState::Open {
            changes.changed().await.ok();
        }
    }

    /// Waits until this end considers the connection broken.
    async fn broken(&self) {
        loop {
            let mut changes = self.changes();
            match self.link_state() {
                LinkState::Open => {
                    changes.changed().await.ok();
                }
                LinkState::Silent { since } => {
                    let until = since + self.network.keep_alive;
                    if SimInstant::now() >= until {
                        return;
                    }
                    Simulation::timeout_at(until, changes.changed()).await.ok();
                }
                LinkState::Closed => {
                    let micros = self.network.random(50..1_000);
                    return Simulation::sleep(Duration::from_micros(micros)).await;
                }
            }
        }
    }

    /// Waits until a message that is due at `at` is delivered. Returns false if the connection breaks first.
    async fn arrival(&self, at: SimInstant) -> bool {
        Simulation::sleep_until(at).await;
        loop {
            let mut changes = self.changes();
            if !self.is_cut() {
                return true;
            }
            let broken = std::pin::pin!(self.broken());
            let changed = std::pin::pin!(changes.changed());
            if let Either::Left(_) = select(broken, changed).await {
                return false;
            }
        }
    }

    /// Returns the output of `wanted`, or `None` if the connection breaks first.
    async fn unless_broken<T>(&self, wanted: impl Future<Output = T>) -> Option<T> {
        let wanted = std::pin::pin!(wanted);
        let broken = std::pin::pin!(self.broken());
        match select(wanted, broken).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }
}

/// Spawns a task in the called member.
fn spawn_in_callee(group: TaskGroup, future: impl Future<Output = ()> + Send + 'static) {
    let shared = Shared::current();
    let (handle, task) = joined(future, Arc::downgrade(&shared));
    drop(handle);
    shared.spawn_in(group, task);
}

fn broken() -> PeerError {
    PeerError::Interrupted("the connection broke (simulated)".to_owned())
}

struct SimTransport {
    network: Network,
    from: u64,
    handshakes: Arc<Handshakes>,
}

/// Tracks the handshakes of a member, which precede all other requests on a connection.
struct Handshakes {
    handshaker: Arc<Handshaker>,
    /// The incarnation of each peer at its last handshake.
    incarnations: Mutex<BTreeMap<u64, TaskGroup>>,
}

impl Transport for SimTransport {
    fn peer_client(&self, to: u64, _: &'static str) -> Arc<dyn Peer> {
        Arc::new(Link {
            network: self.network.clone(),
            from: self.from,
            to,
            handshakes: Arc::clone(&self.handshakes),
        })
    }

    fn control(&self, to: u64) -> Arc<dyn Peer> {
        self.peer_client(to, "control")
    }

    /// Only tells whether the handshake is done.
    fn connected_for(&self, to: u64) -> Duration {
        let incarnation = self
            .network
            .state
            .lock()
            .hosts
            .get(&to)
            .map(|host| host.group);
        let is_known = incarnation.is_some()
            && self.handshakes.incarnations.lock().get(&to) == incarnation.as_ref();
        Duration::from_millis(is_known.into())
    }

    fn disconnected(&self, to: u64) -> BoxFuture<()> {
        let incarnation = self
            .network
            .state
            .lock()
            .hosts
            .get(&to)
            .map(|host| host.group);
        let connection = incarnation.map(|incarnation| Connection {
            network: self.network.clone(),
            from: self.from,
            to,
            incarnation,
        });
        Box::pin(async move {
            match connection.filter(|connection| connection.link_state() == LinkState::Open) {
                Some(connection) => connection.broken().await,
                None => std::future::pending().await,
            }
        })
    }
}

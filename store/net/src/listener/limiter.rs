//! Limits connections and open requests. A full port evicts connections, and a few slots are reserved for loopback.
//! Large responses yield periodically, so that they do not starve small ones.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use http::Request;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{AcquireError, Notify, OwnedSemaphorePermit, Semaphore};

use super::client::{Client, ClientId};
use super::fair_queue::FairQueues;
use crate::body::{BodyAborted, panic_trailers};
use crate::panics;

/// One in this many slots is kept free, but at least [`MIN_HEADROOM`].
const HEADROOM_DIVISOR: usize = 16;
const MIN_HEADROOM: usize = 4;

/// A client that has at most one in this many connections keeps its busy ones.
const SHARE_DIVISOR: usize = 64;

/// Anyone can open a connection without credentials, so it counts as this many when clients are compared.
const ANONYMOUS_WEIGHT: usize = 4;

/// A connection that has been idle for less than this may have a request in flight, and is not evicted.
const MIN_IDLE_MS: u64 = 50;

/// How long a new connection is kept without a request, while another client can make room.
const HANDSHAKE_GRACE_MS: u64 = 2000;

/// The maximum weight of the open requests of a shard. A small request weighs one, even if its client sends nothing.
const MAX_OPEN_REQUESTS: u32 = 100_000;

/// The weight of open requests that every connection may have, regardless of the others.
const GUARANTEED_REQUESTS: u32 = 64;

/// The same for all connections of an authenticated client on a shard. A controller has hundreds of watches on one.
const GUARANTEED_CLIENT_REQUESTS: u32 = 1024;

/// Each time that a request holds this much more memory, it weighs one more.
const WEIGHT_UNIT_BYTES: usize = 4096;

/// Parsing a query, a selector or a token can multiply its size by this much.
const PARSED_HEAD_FACTOR: usize = 32;

/// A URI and headers of these sizes are a part of a small request.
const SMALL_URI_BYTES: usize = 256;
const SMALL_HEADER_BYTES: usize = 2048;

/// The minimum intervals between scans for idle connections, and between warnings about too many connections.
const EVICTION_INTERVAL: Duration = Duration::from_millis(10);
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// The connection slots of a listener.
pub(super) struct ConnectionLimiter {
    max: u32,
    /// The free slots.
    slots: Arc<Semaphore>,
    send_permits: Arc<Semaphore>,
    open: Vec<Arc<OpenRequests>>,
    queues: Vec<Arc<FairQueues>>,
    epoch: Instant,
    registry: Mutex<Registry>,
}

/// The weight of the open requests of a shard.
struct OpenRequests {
    total: AtomicU32,
    by_client: [AtomicU32; ClientId::BUCKETS as usize],
}

impl Default for OpenRequests {
    fn default() -> Self {
        Self {
            total: AtomicU32::new(0),
            by_client: std::array::from_fn(|_| AtomicU32::new(0)),
        }
    }
}

#[derive(Default)]
struct Registry {
    connections: BTreeMap<u64, Arc<ConnectionState>>,
    next: u64,
    /// When the last scan for idle connections ran.
    last_scan: Option<Instant>,
    last_warning: Option<Instant>,
}

/// The activity of a connection.
pub(super) struct ConnectionState {
    epoch: Instant,
    send_permits: Arc<Semaphore>,
    /// The weight of the requests whose response is not complete.
    requests: AtomicU32,
    open: Arc<OpenRequests>,
    pub(super) queues: Arc<FairQueues>,
    pub(super) client: Client,
    /// Milliseconds since `epoch`.
    idle_since: AtomicU64,
    is_evicted: AtomicBool,
    is_aborted: AtomicBool,
    eviction: Notify,
}

impl ConnectionState {
    /// Returns whether the connection must close without a graceful shutdown.
    pub(super) fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Relaxed)
    }

    /// Returns whether a request is in progress.
    pub(super) fn is_busy(&self) -> bool {
        self.requests.load(Ordering::Relaxed) > 0
    }
}

/// A free slot, reserved for the next connection.
pub(super) struct ConnectionPermit(OwnedSemaphorePermit);

/// The slot of one connection.
pub(super) struct ConnectionSlot {
    limiter: Arc<ConnectionLimiter>,
    id: u64,
    pub(super) state: Arc<ConnectionState>,
    _slot: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    /// Creates a limiter for `max` connections on `shards` shards.
    pub(super) fn new(max: usize, shards: usize) -> Arc<Self> {
        let max = u32::try_from(max)
            .unwrap_or(u32::MAX)
            .clamp(1, u32::MAX >> 3);
        Arc::new(Self {
            max,
            slots: Arc::new(Semaphore::new(max as usize)),
            send_permits: Arc::new(Semaphore::new(SEND_PERMITS_PER_SHARD * shards)),
            open: (0..shards).map(|_| Arc::default()).collect(),
            queues: (0..shards).map(|_| FairQueues::new()).collect(),
            epoch: Instant::now(),
            registry: Mutex::default(),
        })
    }

    /// Waits for a free slot, evicting connections in the meantime.
    pub(super) async fn acquire(&self) -> ConnectionPermit {
        loop {
            let slot = tokio::time::timeout(EVICTION_INTERVAL, self.slots.clone().acquire_owned());
            // The semaphore is never closed.
            if let Ok(Ok(slot)) = slot.await {
                return ConnectionPermit(slot);
            }
            self.evict_if_needed(&mut self.registry.lock());
        }
    }

    /// Assigns the slot to a connection from `address` that will run on `shard`. Returns `None` if only the reserved
    /// slots remain and the address is not loopback.
    pub(super) fn register(
        self: &Arc<Self>,
        permit: ConnectionPermit,
        address: SocketAddr,
        shard: usize,
    ) -> Option<ConnectionSlot> {
        let mut registry = self.registry.lock();
        self.evict_if_needed(&mut registry);
        let is_last = registry.connections.len() + self.headroom() / 2 >= self.max as usize;
        if is_last && !address.ip().to_canonical().is_loopback() {
            return None;
        }
        let id = registry.next;
        registry.next += 1;
        let state = Arc::new(ConnectionState {
            epoch: self.epoch,
            send_permits: self.send_permits.clone(),
            requests: AtomicU32::new(0),
            open: self.open[shard].clone(),
            queues: self.queues[shard].clone(),
            client: Client::default(),
            idle_since: AtomicU64::new(millis_since(self.epoch)),
            is_evicted: AtomicBool::new(false),
            is_aborted: AtomicBool::new(false),
            eviction: Notify::new(),
        });
        registry.connections.insert(id, state.clone());
        Some(ConnectionSlot {
            limiter: self.clone(),
            id,
            state,
            _slot: permit.0,
        })
    }

    /// Aborts all connections, like a network failure.
    pub(super) fn abort_connections(&self) {
        for state in self.registry.lock().connections.values() {
            state.is_aborted.store(true, Ordering::Relaxed);
            state.eviction.notify_one();
        }
    }

    /// Waits up to `timeout` for all slots to become free. Returns how many are still in use.
    pub(super) async fn drain(&self, timeout: Duration) -> usize {
        match tokio::time::timeout(timeout, self.slots.acquire_many(self.max)).await {
            Ok(_) => 0,
            Err(_) => self.max as usize - self.slots.available_permits(),
        }
    }

    /// Returns how many slots to keep free.
    fn headroom(&self) -> usize {
        (self.max as usize / HEADROOM_DIVISOR).max(MIN_HEADROOM)
    }

    /// Evicts connections if too few slots are free.
    fn evict_if_needed(&self, registry: &mut Registry) {
        let now = Instant::now();
        let is_due =
            |last: Option<Instant>, interval| last.is_none_or(|last| now >= last + interval);
        let open = registry.connections.len();
        if open + self.headroom() < self.max as usize
            || !is_due(registry.last_scan, EVICTION_INTERVAL)
        {
            return;
        }
        let evicted = registry.evict(2 * self.headroom(), millis_since(self.epoch));
        registry.last_scan = Some(now);
        if is_due(registry.last_warning, WARN_INTERVAL) {
            registry.last_warning = Some(now);
            tracing::warn!(
                open,
                max = self.max,
                closed = evicted,
                "too many connections; closing idle ones or those of the client with the most. The limit follows the open \
                 file limit and, for the Kubernetes API, --api-max-connections"
            );
        }
    }
}

fn millis_since(epoch: Instant) -> u64 {
    u64::try_from(epoch.elapsed().as_millis()).unwrap_or(u64::MAX)
}

impl Registry {
    /// Evicts up to `count` connections, the longest idle ones first, and returns how many. A busy one is evicted only
    /// if it belongs to the client with the most connections, and that client has more than [`SHARE_DIVISOR`] allows.
    fn evict(&self, count: usize, now: u64) -> usize {
        let all = self.connections.values();
        let (leaving, mut candidates): (Vec<_>, Vec<_>) =
            all.partition(|state| state.is_evicted.load(Ordering::Relaxed));
        let mut weights = HashMap::<ClientId, usize>::new();
        for state in &candidates {
            match state.client.id() {
                ClientId::UNKNOWN | ClientId::ANONYMOUS => {
                    *weights.entry(ClientId::ANONYMOUS).or_default() += ANONYMOUS_WEIGHT
                }
                client => *weights.entry(client).or_default() += 1,
            }
        }
        let share = 1 + candidates.len() / SHARE_DIVISOR;
        let largest = weights.into_iter().max_by_key(|&(_, weight)| weight);
        let largest = largest
            .filter(|&(_, weight)| weight > share)
            .map(|(client, _)| client);
        let idle_since = |state: &ConnectionState| state.idle_since.load(Ordering::Relaxed);
        candidates.retain(|state| match (state.client.id(), largest) {
            // These are the new connections, for which the largest client has to make room.
            (ClientId::UNKNOWN, Some(largest))
                if largest != ClientId::ANONYMOUS
                    && now < idle_since(state) + HANDSHAKE_GRACE_MS =>
            {
                false
            }
            (client, _) => {
                Some(client) == largest
                    || !state.is_busy() && idle_since(state) + MIN_IDLE_MS <= now
            }
        });
        // Other threads change these keys meanwhile, so each is read once.
        candidates.sort_by_cached_key(|state| (state.is_busy(), idle_since(state)));
        let kept = candidates
            .iter()
            .rev()
            .take(share)
            .take_while(|state| state.is_busy())
            .count();
        candidates.truncate(candidates.len() - kept);
        candidates.truncate(count.saturating_sub(leaving.len()));
        for state in &candidates {
            // A watch would use all of the time for a graceful shutdown, while new clients wait.
            state.is_aborted.fetch_or(
                Some(state.client.id()) == largest && state.is_busy(),
                Ordering::Relaxed,
            );
            state.is_evicted.store(true, Ordering::Relaxed);
            state.eviction.notify_one();
        }
        candidates.len()
    }
}

impl ConnectionSlot {
    /// Resolves when the connection is evicted.
    pub(super) async fn evicted(&self) {
        if !self.state.is_evicted.load(Ordering::Relaxed) {
            self.state.eviction.notified().await;
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.registry.lock().connections.remove(&self.id);
    }
}

/// A request in progress. Its connection is not idle while this exists.
pub(super) struct ActiveRequest {
    state: Arc<ConnectionState>,
    /// The bucket of the client, if the connection had one when the request began.
    bucket: Option<usize>,
    weight: u32,
}

impl ActiveRequest {
    pub(super) fn new(state: &Arc<ConnectionState>) -> Self {
        let mut request = Self {
            state: state.clone(),
            bucket: state.client.id().bucket(),
            weight: 0,
        };
        request.charge(WEIGHT_UNIT_BYTES);
        request
    }

    /// Adds the weight of a request's head.
    pub(super) fn charge_head<B>(&mut self, request: &Request<B>) {
        let uri = request.uri();
        let uri = uri.path_and_query().map_or(0, |path| path.as_str().len())
            + uri
                .authority()
                .map_or(0, |authority| authority.as_str().len());
        // The size of a header list, as HTTP/2 defines it.
        let headers = request
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 32);
        let excess = uri.saturating_sub(SMALL_URI_BYTES)
            + headers.sum::<usize>().saturating_sub(SMALL_HEADER_BYTES);
        self.charge(excess * PARSED_HEAD_FACTOR);
    }

    fn charge(&mut self, bytes: usize) {
        let weight = u32::try_from(bytes / WEIGHT_UNIT_BYTES).unwrap_or(MAX_OPEN_REQUESTS);
        self.weight += weight;
        for counter in self.counters() {
            counter.fetch_add(weight, Ordering::Relaxed);
        }
    }

    /// Returns the counters that include this request.
    fn counters(&self) -> impl Iterator<Item = &AtomicU32> {
        let ConnectionState { open, requests, .. } = &*self.state;
        [requests, &open.total]
            .into_iter()
            .chain(self.client_counter())
    }

    fn client_counter(&self) -> Option<&AtomicU32> {
        self.bucket.map(|bucket| &self.state.open.by_client[bucket])
    }

    /// Returns whether the connection has more open requests than its shard has capacity left. One connection thus gets
    /// at most half of the capacity, and the next one half of the rest, so a greedy client leaves enough for those that
    /// need a few hundred. With many connections it does not, so the other clients have a guarantee.
    pub(super) fn exceeds_limit(&self) -> bool {
        let ConnectionState { open, requests, .. } = &*self.state;
        let available = MAX_OPEN_REQUESTS.saturating_sub(open.total.load(Ordering::Relaxed));
        requests.load(Ordering::Relaxed) > available.max(GUARANTEED_REQUESTS)
            && self
                .client_counter()
                .is_none_or(|client| client.load(Ordering::Relaxed) > GUARANTEED_CLIENT_REQUESTS)
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let now = millis_since(self.state.epoch);
        self.state.idle_since.store(now, Ordering::Relaxed);
        for counter in self.counters() {
            counter.fetch_sub(self.weight, Ordering::Relaxed);
        }
    }
}

/// After sending this many bytes without blocking, a response must acquire a send permit.
const YIELD_AFTER_BYTES: usize = 128 * 1024;

/// The number of responses per shard that may hold a send permit concurrently.
const SEND_PERMITS_PER_SHARD: usize = 2;

/// A pending acquisition of a send permit.
type AcquirePermit =
    Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// A response body. Its connection counts as busy until the body is dropped.
pub(super) struct ResponseBody {
    body: crate::body::Body,
    is_grpc: bool,
    /// Bytes returned since the body last blocked.
    sent: usize,
    permit: Option<AcquirePermit>,
    busy: ActiveRequest,
    /// The weight of a body that is complete in memory.
    buffered: Option<ActiveRequest>,
}

/// A complete body, which counts as open until the connection has sent it.
struct Unsent {
    bytes: Bytes,
    _weight: ActiveRequest,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ResponseBody {
    pub(super) fn new(body: crate::body::Body, busy: ActiveRequest, is_grpc: bool) -> Self {
        let size = body
            .size_hint()
            .exact()
            .filter(|&size| size >= WEIGHT_UNIT_BYTES as u64 || size > 0 && !is_grpc);
        let buffered = size.map(|size| {
            let mut weight = ActiveRequest::new(&busy.state);
            weight.charge(usize::try_from(size).unwrap_or(usize::MAX));
            weight
        });
        Self {
            buffered,
            body,
            is_grpc,
            sent: 0,
            permit: None,
            busy,
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let this = self.get_mut();
        // Hold the permit only while producing the next chunk: the client may stop reading.
        let mut _permit = None;
        if this.sent >= YIELD_AFTER_BYTES {
            let Some(permit) = &mut this.permit else {
                this.permit = Some(Box::pin(
                    this.busy.state.send_permits.clone().acquire_owned(),
                ));
                context.waker().wake_by_ref();
                return Poll::Pending;
            };
            _permit = ready!(permit.as_mut().poll(context)).ok();
            (this.sent, this.permit) = (0, None);
        }
        let Ok(polled) = panics::catch("response", || Pin::new(&mut this.body).poll_frame(context))
        else {
            this.body = crate::body::Body::Empty;
            let trailers = this.is_grpc.then(|| Frame::trailers(panic_trailers()));
            return Poll::Ready(Some(trailers.ok_or(BodyAborted)));
        };
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                this.sent += frame.data_ref().map_or(0, Buf::remaining);
            }
            _ => this.sent = 0,
        }
        polled.map_ok(|frame| match this.buffered.take() {
            Some(_weight) => frame.map_data(|bytes| Bytes::from_owner(Unsent { bytes, _weight })),
            None => frame,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
    const REMOTE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 1);

    fn register(limiter: &Arc<ConnectionLimiter>, address: SocketAddr) -> Option<ConnectionSlot> {
        let slot = limiter.slots.clone().try_acquire_owned();
        limiter.register(ConnectionPermit(slot.unwrap()), address, 0)
    }

    fn is_evicted(slot: &ConnectionSlot) -> bool {
        slot.state.is_evicted.load(Ordering::Relaxed)
    }

    #[test]
    fn the_longest_idle_connections_are_evicted_and_busy_ones_stay() {
        let mut limiter = Arc::into_inner(ConnectionLimiter::new(20, 1)).unwrap();
        limiter.epoch -= Duration::from_secs(10);
        let limiter = Arc::new(limiter);
        let open: Vec<_> = (0..16).filter_map(|_| register(&limiter, REMOTE)).collect();
        for (id, slot) in (0..).zip(&open) {
            slot.state.idle_since.store(100 - id, Ordering::Relaxed);
        }
        let _busy = [
            ActiveRequest::new(&open[15].state),
            ActiveRequest::new(&open[13].state),
        ];
        drop(ActiveRequest::new(&open[14].state));
        open[14].state.idle_since.store(1000, Ordering::Relaxed);
        let just_now = millis_since(limiter.epoch);
        open[0].state.idle_since.store(just_now, Ordering::Relaxed);
        assert!(register(&limiter, REMOTE).is_some());
        let evicted: Vec<_> = (0..16).filter(|&id| is_evicted(&open[id])).collect();
        assert_eq!(evicted, [5, 6, 7, 8, 9, 10, 11, 12]);
    }

    #[test]
    fn a_full_port_closes_busy_connections_only_of_a_client_that_has_many() {
        // Each case has a DaemonSet, sockets that send nothing, and kubelets in the remaining slots.
        for (daemons, silent, expected) in [
            (300, 200, [false, true, false]),
            (100, 10, [true, true, false]),
            (5, 0, [false; 3]),
        ] {
            let limiter = ConnectionLimiter::new(2000, 1);
            let slots: Vec<_> = (0..1000)
                .filter_map(|_| register(&limiter, REMOTE))
                .collect();
            let (daemons, rest) = slots.split_at(daemons);
            let (silent, kubelets) = rest.split_at(silent);
            daemons
                .iter()
                .for_each(|slot| slot.state.client.set_authenticated("kube-proxy"));
            kubelets
                .iter()
                .for_each(|slot| slot.state.client.set_authenticated(&slot.id.to_string()));
            let _watches: Vec<_> = daemons
                .iter()
                .chain(kubelets)
                .map(|slot| ActiveRequest::new(&slot.state))
                .collect();
            limiter.registry.lock().evict(125, u64::MAX);
            assert!(!daemons.iter().all(is_evicted));
            assert_eq!(
                [daemons, silent, kubelets].map(|slots| slots.iter().any(is_evicted)),
                expected
            );
        }
    }

    /// Opens requests until one is rejected.
    fn open(slot: &ConnectionSlot) -> Vec<ActiveRequest> {
        let begin =
            || Some(ActiveRequest::new(&slot.state)).filter(|request| !request.exceeds_limit());
        std::iter::from_fn(begin).collect()
    }

    #[test]
    fn a_client_that_fills_a_shard_leaves_the_others_their_watches() {
        let limiter = ConnectionLimiter::new(100, 1);
        let connect = |name: &str| {
            let slot = register(&limiter, REMOTE).unwrap();
            slot.state.client.set_authenticated(name);
            slot
        };
        let tenant: Vec<_> = (0..20).map(|_| connect("tenant")).collect();
        let watches: Vec<_> = tenant.iter().map(open).collect();
        assert_eq!(watches[19].len(), GUARANTEED_REQUESTS as usize);
        let bucket = |slot: &ConnectionSlot| slot.state.client.id().bucket();
        let mut others = (0..).map(|number| connect(&format!("controller-{number}")));
        let controller = others
            .find(|slot| bucket(slot) != bucket(&tenant[0]))
            .unwrap();
        assert_eq!(open(&controller).len(), GUARANTEED_CLIENT_REQUESTS as usize);
    }

    #[test]
    fn open_requests_per_connection_are_limited() {
        let limiter = ConnectionLimiter::new(20, 1);
        let [greedy, other, modest] = [(); 3].map(|()| register(&limiter, REMOTE).unwrap());
        let half = open(&greedy);
        assert_eq!(half.len(), MAX_OPEN_REQUESTS as usize / 2);
        let quarter = open(&other);
        assert_eq!(quarter.len(), MAX_OPEN_REQUESTS as usize / 4);
        assert!(open(&modest).len() > 1_000);
        let _rest: Vec<_> = (0..MAX_OPEN_REQUESTS)
            .map(|_| ActiveRequest::new(&other.state))
            .collect();
        assert_eq!(open(&modest).len(), GUARANTEED_REQUESTS as usize);
        assert!(open(&greedy).is_empty());
        drop(half);
        assert_eq!(open(&greedy).len(), GUARANTEED_REQUESTS as usize);
    }

    #[test]
    fn the_last_slots_are_reserved_for_loopback() {
        let limiter = ConnectionLimiter::new(20, 1);
        let open: Vec<_> = std::iter::from_fn(|| register(&limiter, REMOTE)).collect();
        assert_eq!(open.len(), 18);
        assert!(register(&limiter, LOOPBACK).is_some());
        drop(open);
        assert!(register(&limiter, REMOTE).is_some());
    }

    #[tokio::test]
    async fn a_large_head_and_an_unsent_body_weigh_more() {
        use http_body_util::{BodyExt as _, Full};

        let limiter = ConnectionLimiter::new(100, 1);
        let slot = limiter
            .register(limiter.acquire().await, ([127, 0, 0, 1], 1).into(), 0)
            .unwrap();
        let weight = || slot.state.open.total.load(Ordering::Relaxed);
        let mut request = ActiveRequest::new(&slot.state);
        request.charge_head(
            &Request::get(format!("/?{}", "a&".repeat(30_000)))
                .body(())
                .unwrap(),
        );
        assert!(weight() > 400);
        let body = crate::body::Body::Other(Box::pin(Full::from(vec![0; 10 * WEIGHT_UNIT_BYTES])));
        let unsent = ResponseBody::new(body, request, false).frame().await;
        assert_eq!(weight(), 11);
        drop(unsent);
        assert_eq!(weight(), 0);
    }
}

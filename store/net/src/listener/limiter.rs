//! Places for connections: idle connections make room for new ones, and the last places are for this machine. Long
//! answers take turns, so that short ones need not wait for all of them. No connection can open requests without end.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Buf;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{AcquireError, Notify, OwnedSemaphorePermit, Semaphore};

/// One place in this many is kept free, but at least [`LEAST_FREE`].
const FREE: usize = 16;
const LEAST_FREE: usize = 4;

/// A connection that was idle for fewer milliseconds may have a request on its way.
const SETTLED: u64 = 50;

/// Requests that may be open on the connections of one shard. Each takes some KiB, even if its client sends nothing.
const MOST_OPEN: u32 = 100_000;

/// Requests that each connection may have open, however many others have.
const FEW_OPEN: u32 = 16;

/// Shortest time between two searches for idle connections, and between two warnings about too many connections.
const LOOK: Duration = Duration::from_millis(10);
const TELL: Duration = Duration::from_secs(10);

/// All places of a listener.
pub(super) struct Places {
    most: u32,
    /// The free places.
    slots: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    /// The open requests of each shard.
    open: Vec<Arc<AtomicU32>>,
    begun: Instant,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    connections: BTreeMap<u64, Arc<Usage>>,
    next: u64,
    /// When idle connections were last searched for.
    searched: Option<Instant>,
    told: Option<Instant>,
}

/// What a connection does.
pub(super) struct Usage {
    begun: Instant,
    turns: Arc<Semaphore>,
    /// Requests that have not been answered to their end.
    requests: AtomicU32,
    /// The same for all connections of the shard.
    open: Arc<AtomicU32>,
    /// Milliseconds after `begun`.
    idle_since: AtomicU64,
    is_to_leave: AtomicBool,
    is_cut: AtomicBool,
    leave: Notify,
}

impl Usage {
    /// Whether the connection is to end without a word.
    pub(super) fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Relaxed)
    }

    /// Whether a request is being answered.
    pub(super) fn is_busy(&self) -> bool {
        self.requests.load(Ordering::Relaxed) > 0
    }
}

/// A free place, for the next connection.
pub(super) struct Room(OwnedSemaphorePermit);

/// The place of one connection.
pub(super) struct Place {
    places: Arc<Places>,
    number: u64,
    pub(super) usage: Arc<Usage>,
    _slot: OwnedSemaphorePermit,
}

impl Places {
    /// Places for `most` connections, on this many shards.
    pub(super) fn new(most: usize, shards: usize) -> Arc<Self> {
        let most = u32::try_from(most)
            .unwrap_or(u32::MAX)
            .clamp(1, u32::MAX >> 3);
        Arc::new(Self {
            most,
            slots: Arc::new(Semaphore::new(most as usize)),
            turns: Arc::new(Semaphore::new(TURNS * shards)),
            open: (0..shards).map(|_| Arc::default()).collect(),
            begun: Instant::now(),
            taken: Mutex::default(),
        })
    }

    /// Waits until a place is free. Meanwhile, idle connections are asked to leave.
    pub(super) async fn room(&self) -> Room {
        loop {
            let slot = tokio::time::timeout(LOOK, self.slots.clone().acquire_owned());
            // The semaphore is never closed.
            if let Ok(Ok(slot)) = slot.await {
                return Room(slot);
            }
            self.make_room(&mut self.taken.lock());
        }
    }

    /// Gives the place to a connection from `address`, which goes to the shard with this number. None if only the last
    /// places are left, and it is not from here.
    pub(super) fn take(
        self: &Arc<Self>,
        room: Room,
        address: SocketAddr,
        shard: usize,
    ) -> Option<Place> {
        let mut taken = self.taken.lock();
        self.make_room(&mut taken);
        let is_last = taken.connections.len() + self.free() / 2 >= self.most as usize;
        if is_last && !address.ip().to_canonical().is_loopback() {
            return None;
        }
        let number = taken.next;
        taken.next += 1;
        let usage = Arc::new(Usage {
            begun: self.begun,
            turns: self.turns.clone(),
            requests: AtomicU32::new(0),
            open: self.open[shard].clone(),
            idle_since: AtomicU64::new(since(self.begun)),
            is_to_leave: AtomicBool::new(false),
            is_cut: AtomicBool::new(false),
            leave: Notify::new(),
        });
        taken.connections.insert(number, usage.clone());
        Some(Place {
            places: self.clone(),
            number,
            usage,
            _slot: room.0,
        })
    }

    /// Cuts all connections, as a network does that breaks.
    pub(super) fn cut(&self) {
        for usage in self.taken.lock().connections.values() {
            usage.is_cut.store(true, Ordering::Relaxed);
            usage.leave.notify_one();
        }
    }

    /// Waits until all places are free, but not for longer than `patience`. Returns how many are still taken.
    pub(super) async fn empty(&self, patience: Duration) -> usize {
        match tokio::time::timeout(patience, self.slots.acquire_many(self.most)).await {
            Ok(_) => 0,
            Err(_) => self.most as usize - self.slots.available_permits(),
        }
    }

    /// How many places to keep free.
    fn free(&self) -> usize {
        (self.most as usize / FREE).max(LEAST_FREE)
    }

    /// Asks idle connections to leave if too few places are free.
    fn make_room(&self, taken: &mut Taken) {
        let now = Instant::now();
        let is_due = |last: Option<Instant>, pause| last.is_none_or(|last| now >= last + pause);
        let open = taken.connections.len();
        if open + self.free() < self.most as usize || !is_due(taken.searched, LOOK) {
            return;
        }
        let left = taken.send_home(2 * self.free(), since(self.begun));
        taken.searched = Some(now);
        if is_due(taken.told, TELL) {
            taken.told = Some(now);
            tracing::warn!(
                open,
                most = self.most,
                closed = left,
                "too many connections; those that were idle for longest are closed, and new ones wait until there is room"
            );
        }
    }
}

fn since(begun: Instant) -> u64 {
    u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX)
}

impl Taken {
    /// Asks up to `count` connections to leave: those idle for longest before `now`. Returns how many it asked.
    fn send_home(&self, count: usize, now: u64) -> usize {
        let is_leaving = |usage: &Arc<Usage>| usage.is_to_leave.load(Ordering::Relaxed);
        let all = self.connections.values();
        let (leaving, staying): (Vec<_>, Vec<_>) = all.partition(|usage| is_leaving(usage));
        let is_idle = |usage: &&Arc<Usage>| {
            !usage.is_busy() && usage.idle_since.load(Ordering::Relaxed) + SETTLED <= now
        };
        let mut idle: Vec<_> = staying.into_iter().filter(is_idle).collect();
        let count = count.saturating_sub(leaving.len());
        if count < idle.len() {
            idle.select_nth_unstable_by_key(count, |usage| {
                usage.idle_since.load(Ordering::Relaxed)
            });
            idle.truncate(count);
        }
        for usage in &idle {
            usage.is_to_leave.store(true, Ordering::Relaxed);
            usage.leave.notify_one();
        }
        idle.len()
    }
}

impl Place {
    /// Resolves when the connection must make room.
    pub(super) async fn is_needed(&self) {
        self.usage.leave.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.places.taken.lock().connections.remove(&self.number);
    }
}

/// A request that is being answered; its connection is not idle.
pub(super) struct Busy(Arc<Usage>);

impl Busy {
    pub(super) fn new(usage: &Arc<Usage>) -> Self {
        usage.requests.fetch_add(1, Ordering::Relaxed);
        usage.open.fetch_add(1, Ordering::Relaxed);
        Self(usage.clone())
    }

    /// Whether this connection has more requests than its shard has room for. So it gets half of the room at most, and
    /// the next one half of the rest: a greedy client leaves enough to those that need some hundreds.
    pub(super) fn is_too_much(&self) -> bool {
        let Usage { open, requests, .. } = &*self.0;
        let room = MOST_OPEN.saturating_sub(open.load(Ordering::Relaxed));
        requests.load(Ordering::Relaxed) > room.max(FEW_OPEN)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let now = since(self.0.begun);
        self.0.idle_since.store(now, Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Relaxed);
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// After this many bytes without a pause, an answer waits for its turn.
const TURN: usize = 128 * 1024;

/// This many answers for each shard have a turn at the same time.
const TURNS: usize = 2;

/// A turn that is waited for.
type Turn = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// The body of an answer; its connection is busy until the answer ends.
pub(super) struct Answer<B> {
    body: B,
    /// Bytes given since it last waited for anything.
    given: usize,
    turn: Option<Turn>,
    busy: Busy,
}

impl<B> Answer<B> {
    pub(super) fn new(body: B, busy: Busy) -> Self {
        Self {
            body,
            given: 0,
            turn: None,
            busy,
        }
    }
}

impl<B: Body + Unpin> Body for Answer<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let answer = self.get_mut();
        // Keep the turn only while the next piece is made: the client may read nothing for a while.
        let mut _turn = None;
        if answer.given >= TURN {
            let Some(turn) = &mut answer.turn else {
                answer.turn = Some(Box::pin(answer.busy.0.turns.clone().acquire_owned()));
                context.waker().wake_by_ref();
                return Poll::Pending;
            };
            _turn = ready!(turn.as_mut().poll(context)).ok();
            (answer.given, answer.turn) = (0, None);
        }
        let polled = Pin::new(&mut answer.body).poll_frame(context);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                answer.given += frame.data_ref().map_or(0, Buf::remaining);
            }
            _ => answer.given = 0,
        }
        polled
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

    const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
    const THERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 1);

    fn take(places: &Arc<Places>, address: SocketAddr) -> Option<Place> {
        let slot = places.slots.clone().try_acquire_owned();
        places.take(Room(slot.unwrap()), address, 0)
    }

    fn left(place: &Place) -> bool {
        place.usage.is_to_leave.load(Ordering::Relaxed)
    }

    #[test]
    fn the_longest_idle_connections_make_room_and_busy_connections_stay() {
        let mut places = Arc::into_inner(Places::new(20, 1)).unwrap();
        places.begun -= Duration::from_secs(10);
        let places = Arc::new(places);
        let open: Vec<_> = (0..16).filter_map(|_| take(&places, THERE)).collect();
        for (number, place) in (0..).zip(&open) {
            place
                .usage
                .idle_since
                .store(100 - number, Ordering::Relaxed);
        }
        let _busy = [Busy::new(&open[15].usage), Busy::new(&open[13].usage)];
        drop(Busy::new(&open[14].usage));
        open[14].usage.idle_since.store(1000, Ordering::Relaxed);
        let just_now = since(places.begun);
        open[0].usage.idle_since.store(just_now, Ordering::Relaxed);
        assert!(take(&places, THERE).is_some());
        let gone: Vec<_> = (0..16).filter(|&number| left(&open[number])).collect();
        assert_eq!(gone, [5, 6, 7, 8, 9, 10, 11, 12]);
    }

    #[test]
    fn a_connection_cannot_open_requests_without_end() {
        let places = Places::new(20, 1);
        let [greedy, other, modest] = [(); 3].map(|()| take(&places, THERE).unwrap());
        // Opens requests until one is refused.
        let open = |place: &Place| {
            let begin = || Some(Busy::new(&place.usage)).filter(|request| !request.is_too_much());
            std::iter::from_fn(begin).collect::<Vec<_>>()
        };
        let half = open(&greedy);
        assert_eq!(half.len(), MOST_OPEN as usize / 2);
        let quarter = open(&other);
        assert_eq!(quarter.len(), MOST_OPEN as usize / 4);
        assert!(open(&modest).len() > 1_000);
        let _rest: Vec<_> = (0..MOST_OPEN).map(|_| Busy::new(&other.usage)).collect();
        assert_eq!(open(&modest).len(), FEW_OPEN as usize);
        assert!(open(&greedy).is_empty());
        drop(half);
        assert_eq!(open(&greedy).len(), FEW_OPEN as usize);
    }

    #[test]
    fn the_last_connections_are_reserved_for_this_machine() {
        let places = Places::new(20, 1);
        let open: Vec<_> = std::iter::from_fn(|| take(&places, THERE)).collect();
        assert_eq!(open.len(), 18);
        assert!(take(&places, HERE).is_some());
        drop(open);
        assert!(take(&places, THERE).is_some());
    }
}

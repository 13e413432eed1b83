//! Limits the memory of long answers, and gives up answers that their clients do not read: after a while, or soon if
//! others wait for the memory.
//!
//! A connection asks a body for its next piece when its client has taken those before. It says nothing when a client
//! stops reading, so each long answer has a timer. Short answers are ready when they begin, and need none.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::codec::Pieces;
use super::error::{self, Status};

/// How long a client may read nothing of its answer while others wait for memory.
const SOON: Duration = Duration::from_secs(3);

/// How often to look whether another answer waits for memory.
const LOOK: Duration = Duration::from_secs(1);

/// What all long answers together may hold, in KiB.
pub(super) struct ListMemory {
    free: Arc<Semaphore>,
    /// How many answers wait for memory.
    waiting: AtomicUsize,
}

impl ListMemory {
    pub(super) fn new(kib: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(kib as usize)),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Waits for `kib` of memory, first come, first served, but no longer than `patience`.
    pub(super) async fn take(
        &self,
        kib: u32,
        patience: Duration,
    ) -> Result<OwnedSemaphorePermit, Status> {
        if let Some(taken) = self.try_take(kib) {
            return Ok(taken);
        }
        let _waits = Waits::new(&self.waiting);
        let taken = self.free.clone().acquire_many_owned(kib);
        let taken = tokio::time::timeout(patience, taken).await;
        // The semaphore is never closed.
        taken
            .map_err(|_| error::TIMEOUT)?
            .map_err(|_| error::STOPPED)
    }

    /// Takes `kib` of memory if that much is free.
    pub(super) fn try_take(&self, kib: u32) -> Option<OwnedSemaphorePermit> {
        self.free.clone().try_acquire_many_owned(kib).ok()
    }

    fn is_scarce(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// Counts as one that waits, for as long as it lives.
struct Waits<'w>(&'w AtomicUsize);

impl<'w> Waits<'w> {
    fn new(waiting: &'w AtomicUsize) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Self(waiting)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Pieces of an answer that are dropped, with all that they hold, when their client reads nothing for too long. The
/// client then gets an error instead of the rest.
pub(super) struct Impatient {
    state: Arc<Mutex<State>>,
    timer: AbortHandle,
}

struct State {
    /// None once they were given up.
    pieces: Option<Pieces>,
    /// Since when the client could take the next piece; none while the node is still making it.
    waits_since: Option<Instant>,
}

impl Impatient {
    /// Gives the client `patience` to ask for the next piece, and less while others wait for `memory`, if `pieces` hold
    /// some. Call this where the connection of `peer` runs.
    pub(super) fn new(
        pieces: Pieces,
        patience: Duration,
        memory: Option<Arc<ListMemory>>,
        peer: SocketAddr,
    ) -> Self {
        let state = Arc::new(Mutex::new(State {
            pieces: Some(pieces),
            waits_since: Some(Instant::now()),
        }));
        let watching = watch(Arc::downgrade(&state), patience, memory, peer);
        let timer = tokio::spawn(watching).abort_handle();
        Self { state, timer }
    }
}

impl Drop for Impatient {
    fn drop(&mut self) {
        self.timer.abort();
    }
}

/// Gives pieces up once they have waited for too long.
async fn watch(
    state: Weak<Mutex<State>>,
    patience: Duration,
    memory: Option<Arc<ListMemory>>,
    peer: SocketAddr,
) {
    let mut until = Instant::now() + patience;
    loop {
        let look = memory.as_ref().map_or(until, |_| Instant::now() + LOOK);
        sleep_until(until.min(look)).await;
        let is_scarce = memory.as_ref().is_some_and(|memory| memory.is_scarce());
        let Some(state) = state.upgrade() else {
            return;
        };
        let given_up = {
            let mut state = state.lock();
            let now = Instant::now();
            let since = state.waits_since.unwrap_or(now);
            until = since + patience;
            if now < until && !(is_scarce && now >= since + SOON) {
                continue;
            }
            state.pieces.take()
        };
        if given_up.is_some() {
            tracing::info!(%peer, "a client stopped reading a long answer; the rest was dropped");
        }
        return;
    }
}

impl Stream for Impatient {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.state.lock();
        let Some(pieces) = &mut state.pieces else {
            return Poll::Ready(Some(Err(error::UNREAD)));
        };
        let polled = pieces.as_mut().poll_next(context);
        state.waits_since = polled.is_ready().then(Instant::now);
        polled
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use tonic::Code;

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(30);
    const PEER: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    /// Pieces without an end, or one that never comes.
    struct Endless {
        is_ready: bool,
        _holds: OwnedSemaphorePermit,
    }

    impl Stream for Endless {
        type Item = Result<Bytes, Status>;

        fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            if self.is_ready {
                Poll::Ready(Some(Ok(Bytes::from_static(b"piece"))))
            } else {
                Poll::Pending
            }
        }
    }

    async fn holding(places: &Arc<Semaphore>, is_ready: bool) -> Impatient {
        let pieces = Endless {
            is_ready,
            _holds: places.clone().acquire_owned().await.unwrap(),
        };
        Impatient::new(Box::pin(pieces), PATIENCE, None, PEER)
    }

    #[tokio::test]
    async fn an_unread_answer_soon_frees_its_place_and_ends_with_an_error() {
        let places = Arc::new(Semaphore::new(3));
        let mut untouched = holding(&places, true).await;
        let mut begun = holding(&places, true).await;
        assert!(begun.next().await.unwrap().is_ok());
        let gone = holding(&places, true).await;
        drop(gone);
        // None of them is asked for anything any more.
        let all = tokio::time::timeout(Duration::from_secs(20), places.acquire_many(3));
        drop(all.await.expect("their places come free").unwrap());
        for pieces in [&mut untouched, &mut begun] {
            let status = pieces.next().await.unwrap().unwrap_err();
            assert_eq!(status.code(), Code::Unavailable);
            assert!(status.text().starts_with("holdfast: "), "{status:?}");
        }
    }

    #[tokio::test]
    async fn an_unread_answer_frees_its_memory_sooner_if_others_wait() {
        let memory = Arc::new(ListMemory::new(1));
        let pieces = Endless {
            is_ready: true,
            _holds: memory.take(1, PATIENCE).await.unwrap(),
        };
        let minute = Duration::from_secs(60);
        let _unread = Impatient::new(Box::pin(pieces), minute, Some(memory.clone()), PEER);
        let taken = memory.take(1, minute / 2).await;
        assert!(taken.is_ok(), "it comes free before the minute is over");
        assert!(!memory.is_scarce());
    }

    #[tokio::test]
    async fn an_answer_that_is_still_being_prepared_keeps_its_place() {
        let places = Arc::new(Semaphore::new(1));
        let mut working = holding(&places, false).await;
        let first = tokio::time::timeout(4 * PATIENCE, working.next()).await;
        assert!(first.is_err(), "there is no piece yet");
        assert_eq!(places.available_permits(), 0);
    }
}

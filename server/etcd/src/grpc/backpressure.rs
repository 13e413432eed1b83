//! Limits the memory of large responses, and abandons responses that their clients stop reading.
//!
//! A connection polls a body for the next chunk once the client has consumed the previous ones. Nothing signals that a
//! client has stopped reading, so each large response has a timer. Small responses are complete from the start, and
//! need none.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::codec::ResponseStream;
use super::{Status, status};

/// The idle timeout that applies while other responses are waiting for memory.
const CONTENDED_IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often to check whether another response is waiting for memory.
const CONTENTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The memory budget shared by all large responses, in KiB.
pub(crate) struct MemoryBudget {
    free: Arc<Semaphore>,
    /// The number of responses that are waiting for memory.
    waiting: AtomicUsize,
}

impl MemoryBudget {
    pub(crate) fn new(kib: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(kib as usize)),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Reserves `kib` of memory, waiting in FIFO order for at most `timeout`.
    pub(crate) async fn acquire(
        &self,
        kib: u32,
        timeout: Duration,
    ) -> Result<OwnedSemaphorePermit, Status> {
        if let Some(permit) = self.try_acquire(kib) {
            return Ok(permit);
        }
        let _waiter = WaiterGuard::new(&self.waiting);
        let permit = self.free.clone().acquire_many_owned(kib);
        let permit = tokio::time::timeout(timeout, permit).await;
        // The semaphore is never closed.
        permit
            .map_err(|_| status::TIMEOUT)?
            .map_err(|_| status::STOPPED)
    }

    /// Reserves `kib` of memory if it is available immediately.
    pub(crate) fn try_acquire(&self, kib: u32) -> Option<OwnedSemaphorePermit> {
        self.free.clone().try_acquire_many_owned(kib).ok()
    }

    fn is_contended(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// Counts as a waiter until dropped.
struct WaiterGuard<'w>(&'w AtomicUsize);

impl<'w> WaiterGuard<'w> {
    fn new(waiting: &'w AtomicUsize) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Self(waiting)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A response stream that is dropped, releasing its resources, if the client reads nothing for too long. The client
/// then receives an error instead of the rest.
pub(crate) struct IdleTimeout {
    state: Arc<Mutex<State>>,
    timer: AbortHandle,
}

struct State {
    /// The rest of the response, or why it was dropped.
    chunks: Result<ResponseStream, Status>,
    /// The task that waits for the next chunk, which a dropped stream would never wake.
    waker: Option<Waker>,
    /// When the last chunk was yielded. `None` while the node is still producing the next one.
    idle_since: Option<Instant>,
}

impl IdleTimeout {
    /// Gives the client `timeout` to poll for each chunk. If `chunks` holds a reservation from `memory`, the timeout is
    /// shorter while that budget is contended. If `aborted` resolves, the response fails with its status, however fast
    /// the client reads. Must be called on the connection's runtime.
    pub(crate) fn new(
        chunks: ResponseStream,
        timeout: Duration,
        memory: Option<Arc<MemoryBudget>>,
        peer: SocketAddr,
        aborted: impl Future<Output = Status> + Send + 'static,
    ) -> Self {
        let state = Arc::new(Mutex::new(State {
            chunks: Ok(chunks),
            waker: None,
            idle_since: Some(Instant::now()),
        }));
        let shared = Arc::downgrade(&state);
        let timer = async move {
            let status = tokio::select! {
                () = wait_until_idle(&shared, timeout, memory, peer) => status::RESPONSE_IDLE_TIMEOUT,
                status = aborted => status,
            };
            if let Some(state) = shared.upgrade() {
                let mut state = state.lock();
                state.chunks = Err(status);
                if let Some(waker) = state.waker.take() {
                    waker.wake();
                }
            }
        };
        let timer = tokio::spawn(timer).abort_handle();
        Self { state, timer }
    }
}

impl Drop for IdleTimeout {
    fn drop(&mut self) {
        self.timer.abort();
    }
}

/// Waits until the stream has been idle for too long, or is gone.
async fn wait_until_idle(
    state: &Weak<Mutex<State>>,
    timeout: Duration,
    memory: Option<Arc<MemoryBudget>>,
    peer: SocketAddr,
) {
    let mut deadline = Instant::now() + timeout;
    loop {
        let next_check = memory
            .as_ref()
            .map_or(deadline, |_| Instant::now() + CONTENTION_CHECK_INTERVAL);
        sleep_until(deadline.min(next_check)).await;
        let is_contended = memory.as_ref().is_some_and(|memory| memory.is_contended());
        let Some(state) = state.upgrade() else {
            return;
        };
        let now = Instant::now();
        let since = state.lock().idle_since.unwrap_or(now);
        deadline = since + timeout;
        if now >= deadline || (is_contended && now >= since + CONTENDED_IDLE_TIMEOUT) {
            tracing::info!(%peer, "a client stopped reading a large response; the rest was dropped");
            return;
        }
    }
}

impl Stream for IdleTimeout {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.state.lock();
        let polled = match &mut state.chunks {
            Ok(chunks) => chunks.as_mut().poll_next(context),
            Err(status) => return Poll::Ready(Some(Err(status.clone()))),
        };
        state.waker = polled.is_pending().then(|| context.waker().clone());
        state.idle_since = polled.is_ready().then(Instant::now);
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::StreamExt as _;
    use tonic::Code;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(30);
    const PEER: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    /// A stream that is either always ready or always pending.
    struct Endless {
        is_ready: bool,
        _permit: OwnedSemaphorePermit,
    }

    impl Stream for Endless {
        type Item = Result<Bytes, Status>;

        fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            if self.is_ready {
                Poll::Ready(Some(Ok(Bytes::from_static(b"chunk"))))
            } else {
                Poll::Pending
            }
        }
    }

    async fn stream_with_permit(permits: &Arc<Semaphore>, is_ready: bool) -> IdleTimeout {
        let chunks = Endless {
            is_ready,
            _permit: permits.clone().acquire_owned().await.unwrap(),
        };
        IdleTimeout::new(Box::pin(chunks), TIMEOUT, None, PEER, pending())
    }

    #[tokio::test]
    async fn an_idle_response_releases_its_permit_and_fails() {
        let permits = Arc::new(Semaphore::new(3));
        let mut untouched = stream_with_permit(&permits, true).await;
        let mut started = stream_with_permit(&permits, true).await;
        assert!(started.next().await.unwrap().is_ok());
        let dropped = stream_with_permit(&permits, true).await;
        drop(dropped);
        // None of the streams is polled from here on.
        let all = tokio::time::timeout(Duration::from_secs(20), permits.acquire_many(3));
        drop(all.await.expect("the permits should be released").unwrap());
        for chunks in [&mut untouched, &mut started] {
            let status = chunks.next().await.unwrap().unwrap_err();
            assert_eq!(status.code(), Code::Unavailable);
            assert!(status.message().starts_with("holdfast: "), "{status:?}");
        }
    }

    #[tokio::test]
    async fn an_idle_response_releases_its_memory_sooner_under_contention() {
        let memory = Arc::new(MemoryBudget::new(1));
        let chunks = Endless {
            is_ready: true,
            _permit: memory.acquire(1, TIMEOUT).await.unwrap(),
        };
        let minute = Duration::from_secs(60);
        let _unread = IdleTimeout::new(
            Box::pin(chunks),
            minute,
            Some(memory.clone()),
            PEER,
            pending(),
        );
        let permit = memory.acquire(1, minute / 2).await;
        assert!(
            permit.is_ok(),
            "the memory should be released before the idle timeout"
        );
        assert!(!memory.is_contended());
    }

    #[tokio::test]
    async fn a_response_that_is_still_being_produced_keeps_its_permit() {
        let permits = Arc::new(Semaphore::new(1));
        let mut working = stream_with_permit(&permits, false).await;
        let first = tokio::time::timeout(4 * TIMEOUT, working.next()).await;
        assert!(first.is_err(), "no chunk should be ready");
        assert_eq!(permits.available_permits(), 0);
    }
}

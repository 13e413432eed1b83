//! Contains panics, so that a bug in one request or controller does not stop the member.
//!
//! Locks do not poison. Code that runs under these functions therefore changes shared state in one step, or rebuilds it
//! when it restarts. The state of the store is different: its supervisor stops the member.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

/// The delay before a task that panicked starts again. It doubles each time, because the cause may be stored.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(100);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);

static COUNT: AtomicU64 = AtomicU64::new(0);

/// A panic that has been logged and counted. Its message is not for clients, because it may quote other data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", Self::MESSAGE)]
pub struct Panicked;

impl Panicked {
    pub(crate) const MESSAGE: &str = "the request hit a bug in the server, and may or may not have taken effect; see the server's log";

    /// Continues to unwind in the task that waited for the work.
    pub fn resume(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

/// Returns the number of panics that this process has contained.
pub fn count() -> u64 {
    COUNT.load(Ordering::Relaxed)
}

/// Runs `work`. If it panics, logs that with the name `task`.
pub fn catch<T>(task: &str, work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|payload| {
        if !payload.is::<Panicked>() {
            COUNT.fetch_add(1, Ordering::Relaxed);
            tracing::error!(task, "recovered from a panic; please report this bug");
        }
        Panicked
    })
}

/// Like [`catch`], for a future. The caller pins it, so that a large one is not stored twice.
pub fn catch_async<F: Future + ?Sized>(
    task: &str,
    mut future: Pin<&mut F>,
) -> impl Future<Output = Result<F::Output, Panicked>> {
    std::future::poll_fn(
        move |context| match catch(task, || future.as_mut().poll(context)) {
            Ok(polled) => polled.map(Ok),
            Err(panicked) => Poll::Ready(Err(panicked)),
        },
    )
}

/// Spawns a task that belongs to one request.
pub fn spawn(task: &'static str, future: impl Future<Output = ()> + Send + 'static) {
    let mut future = Box::pin(future);
    tokio::spawn(async move { catch_async(task, future.as_mut()).await });
}

/// Runs a background task, and starts it again whenever it panics.
pub async fn restarting<F: Future<Output = ()>>(task: &str, start: impl Fn() -> F) {
    let mut delay = MIN_RESTART_DELAY;
    while catch_async(task, pin!(start())).await.is_err() {
        tokio::time::sleep(delay).await;
        delay = (2 * delay).min(MAX_RESTART_DELAY);
    }
}

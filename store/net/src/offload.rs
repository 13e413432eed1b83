//! Runs expensive reads on blocking threads, with limited concurrency and cancellation.
//!
//! A shard serves many connections, and a large read would block all of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::panics;

/// Why offloaded work returned no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffloadError {
    /// No thread became free in time.
    #[error("timed out waiting for a worker thread")]
    Timeout,
    /// The runtime is shutting down.
    #[error("the worker thread stopped")]
    Stopped,
}

/// Runs a limited number of expensive reads concurrently. The others wait in FIFO order.
pub struct Offload {
    permits: Arc<Semaphore>,
}

/// Lets the blocking thread check whether its caller has been cancelled.
#[derive(Clone)]
pub struct CancellationFlag(Arc<AtomicBool>);

impl CancellationFlag {
    /// Returns whether the caller has been cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Dropped with the caller's future.
struct CancelOnDrop(CancellationFlag);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

impl Offload {
    /// Runs at most `permits` reads concurrently.
    pub fn new(permits: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
        }
    }

    /// Runs `read` on a blocking thread once a permit is available. Waits up to `max_wait` for the permit, or
    /// indefinitely if that is `None`. If `read` panics, so does the caller.
    pub async fn run<T: Send + 'static>(
        &self,
        max_wait: Option<Duration>,
        read: impl FnOnce(&CancellationFlag) -> T + Send + 'static,
    ) -> Result<T, OffloadError> {
        let permit = self.permits.clone().acquire_owned();
        let permit = match max_wait {
            Some(max_wait) => timeout(max_wait, permit)
                .await
                .map_err(|_| OffloadError::Timeout)?,
            None => permit.await,
        };
        // The semaphore is never closed.
        let permit = permit.map_err(|_| OffloadError::Stopped)?;
        let guard = CancelOnDrop(CancellationFlag(Arc::new(AtomicBool::new(false))));
        let flag = guard.0.clone();
        let task = spawn_blocking(move || {
            let result = panics::catch("offloaded request", || read(&flag));
            // A read holds its permit until it returns, even if its caller has been cancelled.
            drop(permit);
            result
        });
        let result = task.await.map_err(|_| OffloadError::Stopped)?;
        Ok(result.unwrap_or_else(|panicked| panicked.resume()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[tokio::test]
    async fn a_read_waits_for_a_permit_and_stops_when_its_caller_is_cancelled() {
        let offload = Arc::new(Offload::new(1));
        let (started, is_started) = channel();
        let (ended, has_ended) = channel();
        let first = tokio::spawn({
            let offload = offload.clone();
            async move {
                let reading = offload.run(None, move |caller| {
                    started.send(()).unwrap();
                    while !caller.is_cancelled() {
                        std::thread::sleep(Duration::from_millis(1));
                    }
                    ended.send(()).unwrap();
                });
                reading.await
            }
        });
        tokio::task::yield_now().await;
        spawn_blocking(move || is_started.recv())
            .await
            .unwrap()
            .unwrap();
        let timed_out = offload.run(Some(Duration::from_millis(20)), |_| ());
        assert_eq!(timed_out.await, Err(OffloadError::Timeout));
        let second = offload.run(None, |caller| !caller.is_cancelled());
        let mut second = std::pin::pin!(second);
        let early = timeout(Duration::from_millis(20), second.as_mut()).await;
        assert!(early.is_err(), "two reads ran concurrently");
        first.abort();
        assert_eq!(second.await, Ok(true));
        has_ended.try_recv().unwrap();
    }
}

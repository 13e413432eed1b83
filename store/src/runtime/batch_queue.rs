//! The queue in front of the proposer, the read index loop and the keep-alive loop.
//!
//! Many tasks push requests, and one consumer takes them in batches. There is no timer: requests that arrive while the
//! consumer is busy form its next batch.

use std::sync::{Mutex, MutexGuard};
use std::task::{Poll, Waker};

use crate::types::NodeError;

/// How many commands, reads or lease ids may be queued. Beyond that, requests fail with [`NodeError::TooManyRequests`].
pub(crate) const MAX_QUEUED: usize = 50_000;

/// Pending requests of type `T`, with a single consumer.
#[derive(Default)]
pub(crate) struct BatchQueue<T>(Mutex<State<T>>);

#[derive(Default)]
struct State<T> {
    pending: T,
    /// Set while the consumer waits.
    consumer: Option<Waker>,
    closed: Option<NodeError>,
}

impl<T> BatchQueue<T> {
    /// A panic under the lock may leave the requests inconsistent. It closes the queue, so the consumer ends without
    /// taking them, which fails the node.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(|poisoned| {
            let mut state = poisoned.into_inner();
            state.closed = Some(NodeError::Stopped);
            state.consumer.take().into_iter().for_each(Waker::wake);
            state
        })
    }

    /// Adds requests with `add`, unless the queue is closed. `add` returns whether the consumer may now have a batch.
    pub(crate) fn push(
        &self,
        add: impl FnOnce(&mut T) -> Result<bool, NodeError>,
    ) -> Result<(), NodeError> {
        let mut state = self.lock();
        if let Some(error) = &state.closed {
            return Err(error.clone());
        }
        let is_ready = add(&mut state.pending)?;
        let consumer = state.consumer.take_if(|_| is_ready);
        drop(state);
        consumer.into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Accesses the pending requests without waking the consumer.
    pub(crate) fn with<R>(&self, access: impl FnOnce(&mut T) -> R) -> R {
        access(&mut self.lock().pending)
    }

    /// Wakes the consumer, because a condition outside of the queue has changed.
    pub(crate) fn wake(&self) {
        let consumer = self.lock().consumer.take();
        consumer.into_iter().for_each(Waker::wake);
    }

    /// Fails all later pushes with `error`, and ends the consumer. The caller fails the pending requests.
    pub(crate) fn close(&self, error: &NodeError) {
        self.lock().closed = Some(error.clone());
        self.wake();
    }

    /// Waits until `take` returns a batch. Returns `None` once the queue is closed.
    pub(crate) async fn next<B>(&self, mut take: impl FnMut(&mut T) -> Option<B>) -> Option<B> {
        std::future::poll_fn(|context| {
            let mut state = self.lock();
            if state.closed.is_some() {
                return Poll::Ready(None);
            }
            let batch = take(&mut state.pending);
            state.consumer = batch.is_none().then(|| context.waker().clone());
            batch.map_or(Poll::Pending, |batch| Poll::Ready(Some(batch)))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_panic_during_a_push_ends_the_consumer() {
        let queue = BatchQueue::<Vec<u8>>::default();
        std::panic::catch_unwind(|| queue.push(|_| panic!("interrupted"))).unwrap_err();
        let next = pin!(queue.next(|_| Some(())));
        assert_eq!(
            next.poll(&mut Context::from_waker(Waker::noop())),
            Poll::Ready(None)
        );
    }

    #[test]
    fn the_consumer_is_woken_once_per_batch_and_by_close() {
        let queue = BatchQueue::<Vec<u8>>::default();
        let push = |item| {
            queue.push(|pending| {
                pending.push(item);
                Ok(true)
            })
        };
        let wakeups = Arc::new(Wakeups::default());
        let waker = Waker::from(wakeups.clone());
        let poll = || {
            let next = queue.next(|pending| (!pending.is_empty()).then(|| std::mem::take(pending)));
            pin!(next).poll(&mut Context::from_waker(&waker))
        };
        let count = || wakeups.0.load(Ordering::Relaxed);

        assert_eq!(poll(), Poll::Pending);
        assert_eq!((push(1), push(2), count()), (Ok(()), Ok(()), 1));
        assert_eq!(poll(), Poll::Ready(Some(vec![1, 2])));
        assert_eq!((push(3), count()), (Ok(()), 1), "the consumer is busy");
        assert_eq!(poll(), Poll::Ready(Some(vec![3])));

        assert_eq!(poll(), Poll::Pending);
        queue.close(&NodeError::Stopped);
        assert_eq!((push(4), count()), (Err(NodeError::Stopped), 2));
        assert_eq!(poll(), Poll::Ready(None));
    }
}

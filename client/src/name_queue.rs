//! A deduplicating FIFO queue of names.

use std::collections::{HashSet, VecDeque};
use std::future::poll_fn;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

/// A FIFO queue of names. A name that is already queued keeps its position, so the length is bounded by the number of
/// distinct names.
#[derive(Debug, Default)]
pub(crate) struct NameQueue {
    waiting: Mutex<Waiting>,
    waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct Waiting {
    order: VecDeque<String>,
    queued: HashSet<String>,
}

impl NameQueue {
    /// Enqueues names.
    pub(crate) fn extend<'a>(&self, names: impl IntoIterator<Item = &'a String>) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        for name in names {
            if waiting.queued.insert(name.clone()) {
                waiting.order.push_back(name.clone());
            }
        }
        drop(waiting);
        self.waker.wake();
    }

    /// Waits for the next name. Supports a single consumer, and is cancel safe.
    pub(crate) async fn next(&self) -> String {
        poll_fn(|context| self.poll_next(context)).await
    }

    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<String> {
        self.waker.register(context.waker());
        self.take().map_or(Poll::Pending, Poll::Ready)
    }

    fn take(&self) -> Option<String> {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let name = waiting.order.pop_front()?;
        waiting.queued.remove(&name);
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn duplicate_names_keep_their_position() {
        let names = NameQueue::default();
        let [a, b] = ["a", "b"].map(str::to_owned);
        names.extend([&b, &a, &b]);
        assert_eq!((names.next().await, names.next().await), (b.clone(), a));
        assert_eq!(names.take(), None);
        names.extend([&b]);
        assert_eq!(names.next().await, b, "a name can be requeued");
    }
}

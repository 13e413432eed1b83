//! The memory budget that all streams share for queued responses.
//!
//! Only memory that is actually held counts: events that are queued on many streams are shared, and count once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A stream may always queue its maximum divided by this, so it makes progress however many others are stalled.
const MIN_SHARE_DIVISOR: usize = 32;

/// Tracks the bytes queued on all streams, and limits how much each may queue.
///
/// Each stream may exceed `all` by the minimum share and one response, until the budget is overdrawn.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    all: usize,
    stream: usize,
}

impl Budget {
    pub(super) fn new(all: usize, stream: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            all,
            stream,
        })
    }

    /// Returns how much one stream may queue now. The limit shrinks as the budget fills up.
    pub(super) fn stream_limit(&self) -> usize {
        let free = self.all.saturating_sub(self.used());
        self.stream.min(free.max(self.stream / MIN_SHARE_DIVISOR))
    }

    /// Returns whether so many streams are stalled that responses are queued only for readers that wait for one.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.used() / 2 > self.all
    }

    /// Returns the bytes in use.
    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(super) fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Bytes that count against the budget until this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Reservation {
    pub(super) fn new(budget: &Arc<Budget>, bytes: usize) -> Self {
        budget.take(bytes);
        Self {
            budget: budget.clone(),
            bytes,
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_may_queue_less_when_memory_is_short_but_always_something() {
        let budget = Budget::new(1000, 640);
        assert_eq!(budget.stream_limit(), 640);
        let half = Reservation::new(&budget, 500);
        assert_eq!(budget.stream_limit(), 500);
        let more = Reservation::new(&budget, 900);
        assert_eq!((budget.stream_limit(), budget.used()), (20, 1400));
        drop((half, more));
        assert_eq!((budget.stream_limit(), budget.used()), (640, 0));
    }
}

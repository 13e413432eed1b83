//! The send queue of a stream, which passes items from the hub's thread to the connection's.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Waker;

use holdfast_state::types::auth_error::AuthError;
use parking_lot::Mutex;

use super::budget::Budget;
use super::frame::Payload;

/// The memory overhead per item.
const ITEM_BYTES: usize = 96;
/// The maximum number of requests waiting for the hub. Beyond it, no more are read from the connection.
const MAX_PENDING_REQUESTS: usize = 256;

/// An item to send on a stream. The order of items is part of the contract.
#[derive(Debug)]
pub enum Item {
    /// The same events for several watchers: one response each.
    Events(Events),
    /// A notice about one watcher or the whole stream.
    Notice(Notice),
}

/// Events for the watchers of one spec on one stream.
#[derive(Debug)]
pub struct Events {
    /// The receiving watchers.
    pub watch_ids: Arc<Vec<i64>>,
    /// The watchers have now received all events up to this revision.
    pub revision: i64,
    /// The Raft term.
    pub term: u64,
    /// Whether more fragments of this response follow.
    pub has_more: bool,
    /// The events.
    pub payload: Arc<Payload>,
}

/// A response without events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The watch ID, or -1 for the whole stream.
    pub watch_id: i64,
    /// The store's revision.
    pub revision: i64,
    /// The Raft term.
    pub term: u64,
    /// The type of notice.
    pub kind: NoticeKind,
}

/// The type of a notice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoticeKind {
    /// The watcher was created.
    Created,
    /// The create request was rejected.
    Rejected(WatchRejection),
    /// The watcher was cancelled at the client's request.
    Canceled,
    /// The watcher was cancelled because history is compacted up to this revision.
    Compacted(i64),
    /// The watcher was cancelled because its client may no longer read all of its keys.
    Forbidden(AuthError),
    /// Everything up to the notice's revision was sent.
    Progress,
}

/// Why a create request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchRejection {
    /// A negative start revision.
    InvalidRevision,
    /// The range is empty.
    EmptyRange,
    /// The ID is already in use on this stream.
    DuplicateId,
    /// The memory limit for watchers has been reached.
    TooManyWatchers,
    /// The client may not read all of the keys.
    Denied(AuthError),
    /// The range includes keys of the Kubernetes API, which the client may not read.
    RegistryGuarded,
}

/// Why the hub ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node is shutting down.
    Stopped,
    /// The store could not be read.
    StoreFailed,
}

/// The result of [`super::Stream::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeResult {
    /// Items were returned.
    Items,
    /// The queue is empty, and the waker is registered.
    Nothing,
    /// The queue is empty, and the stream has ended.
    End(End),
}

impl Item {
    /// Returns the size that counts against the queue limit. Actual use is lower, because payloads are shared.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Events(events) => ITEM_BYTES + events.payload.len(),
            Self::Notice(_) => ITEM_BYTES,
        }
    }
}

/// The queue of a stream, bounded by bytes.
pub(super) struct Outbox {
    state: Mutex<State>,
    budget: Arc<Budget>,
    /// The size of all items that are staged or queued, and not sent yet.
    bytes: AtomicUsize,
    items: AtomicUsize,
    /// Whether the hub found the queue full and must be notified when it drains.
    is_awaited: AtomicBool,
    /// Whether the reader found the queue empty when it last looked.
    is_reader_waiting: AtomicBool,
    requests: AtomicUsize,
    /// Whether the stream has watchers, and all of them have every event up to the hub's revision.
    is_complete: AtomicBool,
}

#[derive(Default)]
struct State {
    items: VecDeque<Item>,
    waker: Option<Waker>,
    end: Option<End>,
}

impl Outbox {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Self {
            state: Mutex::new(State::default()),
            budget,
            bytes: AtomicUsize::new(0),
            items: AtomicUsize::new(0),
            is_awaited: AtomicBool::new(false),
            is_reader_waiting: AtomicBool::new(false),
            requests: AtomicUsize::new(0),
            is_complete: AtomicBool::new(false),
        }
    }

    /// Hub: returns whether another response may be queued.
    pub(super) fn has_capacity(&self) -> bool {
        self.bytes() < self.budget.stream_limit() && !self.is_held_back()
    }

    /// Hub: accounts for an item that [`Outbox::extend`] will add.
    pub(super) fn reserve(&self, item: &Item) {
        self.bytes.fetch_add(item.bytes(), Ordering::SeqCst);
        self.items.fetch_add(1, Ordering::Relaxed);
        self.budget.take(ITEM_BYTES);
    }

    /// Hub: adds reserved items. `requests` is the number of requests processed, whose responses are among the items.
    /// Returns the reader's waker, if it is waiting.
    pub(super) fn extend(&self, items: &mut Vec<Item>, requests: usize) -> Option<Waker> {
        let mut state = self.state.lock();
        state.items.extend(items.drain(..));
        self.requests.fetch_sub(requests, Ordering::SeqCst);
        state.waker.take()
    }

    /// Hub: ends the stream.
    pub(super) fn end(&self, end: End) -> Option<Waker> {
        let mut state = self.state.lock();
        state.end.get_or_insert(end);
        state.waker.take()
    }

    /// Hub: requests a notification when the queue drains. Returns false if it has already drained.
    pub(super) fn await_capacity(&self) -> bool {
        // Set the flag, then read the size; the reader does the opposite. So at least one of them sees the other.
        self.is_awaited.store(true, Ordering::SeqCst);
        if self.has_drained() {
            !self.is_awaited.swap(false, Ordering::SeqCst)
        } else {
            true
        }
    }

    /// Hub: sets whether all watchers of the stream are up to date. Set it to true only after their events are queued.
    /// Set it to false before the request that causes this counts as processed, and before other watchers receive more.
    pub(super) fn set_complete(&self, is_complete: bool) {
        self.is_complete.store(is_complete, Ordering::SeqCst);
    }

    /// Reader: takes all items, or registers the waker if there are none.
    pub(super) fn take(&self, into: &mut VecDeque<Item>, waker: &Waker) -> TakeResult {
        let mut state = self.state.lock();
        self.is_reader_waiting
            .store(state.items.is_empty(), Ordering::SeqCst);
        if !state.items.is_empty() {
            into.append(&mut state.items);
            return TakeResult::Items;
        }
        // An idle stream releases its buffer.
        if state.items.capacity() > 16 {
            state.items = VecDeque::new();
        }
        if let Some(end) = state.end {
            return TakeResult::End(end);
        }
        match &mut state.waker {
            Some(known) => known.clone_from(waker),
            None => state.waker = Some(waker.clone()),
        }
        TakeResult::Nothing
    }

    /// Reader: takes all items if no request is pending and all watchers are up to date.
    pub(super) fn take_if_complete(&self, into: &mut VecDeque<Item>) -> bool {
        let mut state = self.state.lock();
        // Check the requests first: once a request counts as processed, the flag reflects the watcher that it created.
        let is_open = self.requests.load(Ordering::SeqCst) > 0;
        let is_complete = self.is_complete.load(Ordering::SeqCst);
        if is_open || !is_complete || state.end.is_some() || into.len() >= MAX_PENDING_REQUESTS {
            return false;
        }
        into.append(&mut state.items);
        true
    }

    /// Reader: releases a sent item. Returns true if the hub is waiting for the queue to drain and it now has.
    pub(super) fn sent(&self, item: &Item) -> bool {
        self.bytes.fetch_sub(item.bytes(), Ordering::SeqCst);
        self.items.fetch_sub(1, Ordering::Relaxed);
        self.budget.release(ITEM_BYTES);
        self.should_notify()
    }

    /// Reader: returns true, once, if the hub is waiting for the queue to drain and it has.
    pub(super) fn should_notify(&self) -> bool {
        self.is_awaited.load(Ordering::SeqCst)
            && self.has_drained()
            && self.is_awaited.swap(false, Ordering::SeqCst)
    }

    /// Reader: counts a pending request. The hub decrements the count.
    pub(super) fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::SeqCst);
    }

    /// Reader: returns whether more requests may be read.
    pub(super) fn accepts_requests(&self) -> bool {
        self.requests.load(Ordering::SeqCst) < MAX_PENDING_REQUESTS
            && self.bytes() < self.budget.stream_limit()
    }

    fn has_drained(&self) -> bool {
        self.bytes() <= self.budget.stream_limit() / 2 && !self.is_held_back()
    }

    fn is_held_back(&self) -> bool {
        self.budget.is_overdrawn()
            && (self.bytes() > 0 || !self.is_reader_waiting.load(Ordering::SeqCst))
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Ordering::SeqCst)
    }
}

impl Drop for Outbox {
    /// Releases the budget of items that were never sent.
    fn drop(&mut self) {
        self.budget.release(*self.items.get_mut() * ITEM_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress() -> Item {
        Item::Notice(Notice {
            watch_id: -1,
            revision: 1,
            term: 1,
            kind: NoticeKind::Progress,
        })
    }

    fn outbox() -> Outbox {
        Outbox::new(Budget::new(usize::MAX, ITEM_BYTES))
    }

    fn queue(outbox: &Outbox) {
        outbox.reserve(&progress());
        outbox.extend(&mut vec![progress()], 0);
    }

    #[test]
    fn the_hub_is_notified_once_when_the_queue_drains() {
        let outbox = outbox();
        queue(&outbox);
        queue(&outbox);
        assert!(
            outbox.await_capacity(),
            "the queue is full, so the reader will notify"
        );
        assert!(!outbox.sent(&progress()), "the queue has not drained yet");
        assert!(outbox.sent(&progress()));
        queue(&outbox);
        assert!(!outbox.sent(&progress()), "it notifies only once");
        assert!(
            !outbox.await_capacity(),
            "the reader was first, so it will not notify"
        );
        queue(&outbox);
        assert!(!outbox.sent(&progress()));
    }

    #[test]
    fn requests_are_read_only_while_hub_and_reader_keep_up() {
        let outbox = outbox();
        (0..MAX_PENDING_REQUESTS).for_each(|_| outbox.count_request());
        assert!(!outbox.accepts_requests());
        outbox.extend(&mut Vec::new(), 1);
        assert!(outbox.accepts_requests());
        queue(&outbox);
        assert!(!outbox.accepts_requests());
    }

    #[test]
    fn a_stream_is_complete_only_without_open_requests_and_before_its_end() {
        let outbox = Outbox::new(Budget::new(1 << 20, 1 << 20));
        let mut taken = VecDeque::new();
        assert!(!outbox.take_if_complete(&mut taken), "not yet");
        outbox.set_complete(true);
        assert!(outbox.take_if_complete(&mut taken));
        outbox.count_request();
        outbox.reserve(&progress());
        assert!(!outbox.take_if_complete(&mut taken), "a request is pending");
        outbox.extend(&mut vec![progress()], 1);
        assert!(outbox.take_if_complete(&mut taken));
        assert_eq!(taken.len(), 1, "its response comes first");
        outbox.set_complete(false);
        assert!(!outbox.take_if_complete(&mut taken), "a watcher was added");
        outbox.set_complete(true);
        outbox.end(End::Stopped);
        assert!(!outbox.take_if_complete(&mut taken), "the stream has ended");
    }

    #[test]
    fn a_dropped_stream_frees_its_memory() {
        let budget = Budget::new(10 * ITEM_BYTES, 5 * ITEM_BYTES);
        let outbox = Outbox::new(budget.clone());
        (0..3).for_each(|_| queue(&outbox));
        outbox.sent(&progress());
        assert_eq!(budget.used(), 2 * ITEM_BYTES);
        drop(outbox);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn an_overdrawn_budget_serves_only_a_waiting_reader() {
        let budget = Budget::new(1000, 1000);
        let outbox = Outbox::new(budget.clone());
        budget.take(3000);
        assert!(!outbox.has_capacity() && outbox.await_capacity() && outbox.accepts_requests());
        assert_eq!(
            outbox.take(&mut VecDeque::new(), Waker::noop()),
            TakeResult::Nothing
        );
        assert!(outbox.should_notify() && outbox.has_capacity());
    }
}

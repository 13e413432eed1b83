//! The hub's state for watchers and streams.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::outbox::{Item, Outbox};
use super::watch_spec::WatchSpec;
use crate::auth::Caller;
use crate::auth::WatchRule;

/// A cursor in the history of some keys.
pub(super) struct Watcher {
    /// The slot of its stream.
    pub(super) stream: usize,
    /// Its ID on the stream.
    pub(super) watch_id: i64,
    pub(super) spec: Arc<WatchSpec>,
    pub(super) caller: Caller,
    /// See [`super::Create::rule`].
    pub(super) rule: WatchRule,
    pub(super) state: State,
    /// The requested start revision, or 0. Nothing is sent before it, not even progress.
    pub(super) not_before: i64,
    pub(super) wants_progress: bool,
    /// Whether catch-up has sent it events since the stream's last progress tick.
    pub(super) was_sent: bool,
}

impl Watcher {
    /// Returns an upper bound on its memory use, including index entries. Watchers with equal specs share part of
    /// it.
    pub(super) fn bytes(&self) -> usize {
        const LISTS: usize = 512;
        LISTS + self.spec.range.bytes()
    }
}

/// The state of a watcher, with its cursor: the last revision that was delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// At the hub's revision, and in a group.
    Synced,
    /// Starts at this revision, which the hub has not reached.
    Waiting(i64),
    /// Behind the hub's revision, and queued for catch-up.
    Unsynced(i64),
    /// Part of a scan in progress.
    Scanning(i64),
    /// Behind the hub's revision, and the stream's queue is full.
    Blocked(i64),
}

/// The hub's state for one stream.
pub(super) struct StreamState {
    /// Its serial number. Unlike slots, these are never reused.
    pub(super) serial: u64,
    pub(super) outbox: Arc<Outbox>,
    /// The index of its shard, or `None` if it is woken individually.
    pub(super) shard: Option<usize>,
    /// Maps watch IDs to the hub's watcher keys.
    pub(super) watchers: HashMap<i64, u64>,
    /// The next watch ID to try.
    pub(super) next_id: i64,
    /// The items staged in this step.
    pub(super) staged: Vec<Item>,
    /// Whether it is in the list of streams to flush.
    pub(super) is_dirty: bool,
    /// Watchers in the state `Blocked`. Some may have been cancelled.
    pub(super) blocked: Vec<u64>,
    /// Whether the hub is waiting for the queue to drain.
    pub(super) awaits_capacity: bool,
    /// The number of requests processed in this step.
    pub(super) requests: usize,
    /// When the next progress notifications are due, if any watcher requested them.
    pub(super) progress_at: Option<Duration>,
    /// Set when progress was requested and the stream had watchers, all of them started and synced.
    pub(super) is_complete: bool,
}

impl StreamState {
    pub(super) fn new(serial: u64, outbox: Arc<Outbox>, shard: Option<usize>) -> Self {
        Self {
            serial,
            outbox,
            shard,
            watchers: HashMap::new(),
            next_id: 0,
            staged: Vec::new(),
            is_dirty: false,
            blocked: Vec::new(),
            awaits_capacity: false,
            requests: 0,
            progress_at: None,
            is_complete: false,
        }
    }

    /// Clears `is_complete`. Call this when a watcher is added, removed, or stops being synced.
    pub(super) fn set_incomplete(&mut self) {
        if self.is_complete {
            self.is_complete = false;
            self.outbox.set_complete(false);
        }
    }

    /// Stages an item for the next flush.
    pub(super) fn stage(&mut self, item: Item) {
        self.outbox.reserve(&item);
        self.staged.push(item);
    }
}

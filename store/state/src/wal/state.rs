//! The in-memory state that the handles and the worker share, under one lock that is never held during I/O.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use super::Callback;
use super::index::{Index, Location};
use super::preallocator::Preallocator;
use crate::fs::{WalFile, WalFs};
use crate::types::entry::{Entry, LogId, Payload, Vote};

pub(super) struct Shared {
    pub(super) fs: Arc<dyn WalFs>,
    pub(super) state: Mutex<State>,
    /// The worker has something to do.
    pub(super) queued: Condvar,
    /// More entries are durable, or the log has failed.
    pub(super) synced: Condvar,
    pub(super) preallocator: Preallocator,
}

/// A change queued for the worker. The queue is bounded by its callers, which wait for their callbacks; queued entries
/// are also in the tail.
pub(super) enum Op {
    Append(Vec<Entry>, Callback),
    Vote(Vote, Callback),
    Truncate(Option<LogId>, Callback),
    Purge(LogId, Callback),
}

impl Op {
    pub(super) fn into_callback(self) -> Callback {
        match self {
            Self::Append(_, callback)
            | Self::Vote(_, callback)
            | Self::Truncate(_, callback)
            | Self::Purge(_, callback) => callback,
        }
    }
}

/// A segment that can be read.
#[derive(Clone)]
pub(super) struct Segment {
    pub(super) sequence: u32,
    pub(super) file: Arc<dyn WalFile>,
    /// Bytes of all segments before this one since the log was opened, to compute distances.
    pub(super) base: u64,
}

pub(super) struct State {
    pub(super) index: Index,
    /// The latest entries; always ends with the last.
    pub(super) tail: VecDeque<Entry>,
    pub(super) tail_bytes: usize,
    pub(super) tail_limit: usize,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// `committed` waits for the next write.
    pub(super) is_committed_queued: bool,
    pub(super) queue: Vec<Op>,
    /// A queued truncation removes the entries from this index on. The write in flight does not make entries durable
    /// that were later appended at the same indexes.
    pub(super) queued_truncation: u64,
    /// Entries below this index are durable.
    pub(super) synced_end: u64,
    /// The number of truncations, so that a reader that released the lock can detect one.
    pub(super) truncations: u64,
    pub(super) segments: VecDeque<Segment>,
    /// One past the last durable byte, counted as [`Segment::base`].
    pub(super) end: u64,
    pub(super) failure: Option<Failure>,
    pub(super) is_closed: bool,
    /// Whether the worker is waiting without a timeout.
    pub(super) is_worker_parked: bool,
    /// Whether there is synced data that no later batch header covers yet.
    pub(super) needs_marker: bool,
    /// The number of batches written, used to detect idleness.
    pub(super) batches: u64,
}

/// The first error. `io::Error` cannot be cloned, so its kind and message are kept to report it again.
#[derive(Clone)]
pub(super) struct Failure {
    kind: io::ErrorKind,
    message: Arc<str>,
}

impl Failure {
    pub(super) fn new(error: &io::Error) -> Self {
        Self {
            kind: error.kind(),
            message: error.to_string().into(),
        }
    }

    pub(super) fn to_error(&self) -> io::Error {
        io::Error::new(self.kind, &*self.message)
    }
}

impl State {
    pub(super) fn new(
        index: Index,
        vote: Option<Vote>,
        committed: Option<LogId>,
        tail_limit: usize,
    ) -> Self {
        Self {
            synced_end: index.end(),
            index,
            tail: VecDeque::new(),
            tail_bytes: 0,
            tail_limit,
            vote,
            committed,
            is_committed_queued: false,
            queue: Vec::new(),
            queued_truncation: u64::MAX,
            truncations: 0,
            segments: VecDeque::new(),
            end: 0,
            failure: None,
            is_closed: false,
            is_worker_parked: false,
            needs_marker: true,
            batches: 0,
        }
    }

    /// The index of the first entry in the tail.
    pub(super) fn tail_first(&self) -> u64 {
        self.index.end() - self.tail.len() as u64
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.tail_bytes += weight(&entry);
        self.tail.push_back(entry);
    }

    /// Keeps the tail in step with entries removed from the end.
    pub(super) fn pop_back(&mut self, count: usize) {
        for _ in 0..count.min(self.tail.len()) {
            if let Some(entry) = self.tail.pop_back() {
                self.tail_bytes -= weight(&entry);
            }
        }
    }

    /// Keeps the tail in step with entries removed from the start.
    pub(super) fn pop_purged(&mut self) {
        while self.tail.len() as u64 > self.index.end() - self.index.first() {
            self.pop_front();
        }
    }

    /// Evicts entries until the tail fits its limit. Entries that are not durable always stay: they exist nowhere else.
    pub(super) fn evict(&mut self) {
        while self.tail_bytes > self.tail_limit
            && self.tail_first() < self.synced_end
            && !self.tail.is_empty()
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.tail.pop_front() {
            self.tail_bytes -= weight(&entry);
        }
    }

    pub(super) fn segment(&self, sequence: u32) -> Option<&Segment> {
        let first = self.segments.front()?.sequence;
        self.segments
            .get(usize::try_from(sequence.checked_sub(first)?).ok()?)
    }

    /// Converts a location to a byte distance from the start of the log as it was when opened.
    pub(super) fn position(&self, location: Location) -> Option<u64> {
        Some(self.segment(location.sequence)?.base + u64::from(location.offset))
    }
}

/// Returns the size of an entry in the tail: its payload plus the approximate overhead.
pub(super) fn weight(entry: &Entry) -> usize {
    size_of::<Entry>() + payload_size(entry)
}

pub(super) fn payload_size(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Blank => 0,
        Payload::Commands(bytes) => bytes.len(),
        Payload::Membership(membership) => {
            8 * (membership.members.len()
                + membership
                    .voters
                    .iter()
                    .map(|voters| voters.len())
                    .sum::<usize>())
        }
    }
}

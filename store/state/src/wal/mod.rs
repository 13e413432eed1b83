//! The write-ahead log (WAL) that stores the Raft log: segments of typed, checksummed records, with group commit.
//!
//! Votes, entries, truncations and purges are records in one sequence, so their order on disk is the order of the
//! calls. [`Wal`] handles update memory immediately and queue the write; the [`Worker`] writes, syncs, and runs the
//! callbacks in order. Guarantees:
//! - if a callback receives `Ok`, everything up to it survives any crash;
//! - after a crash the log is a prefix of the calls that includes everything acknowledged;
//! - a torn tail is truncated and reported; any other corruption fails [`Wal::open`] (see `recover.rs`);
//! - after a failed write or sync every call fails, and nothing is retried.
//!
//! The WAL never reads a clock and knows nothing of consensus: the caller decides what to append, truncate or purge.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::fs::{BLOCK, WalFs};
use crate::types::entry::{Entry, LogId, Vote};

pub mod dump;
mod error;
mod frame;
mod index;
mod preallocator;
mod read;
mod recover;
mod segment;
mod state;
mod verify;
mod worker;
mod writer;

pub use error::{TornTail, WalError};
use parking_lot::{Condvar, Mutex};
use state::{Failure, Op, Segment, Shared, State};
pub use verify::{WalPosition, WalVerifyProgress};
pub use worker::Worker;
use writer::BatchWriter;

/// Called once a change is durable or has failed. Runs on the writer thread, so it must be quick; if the WAL has
/// already failed, it runs on the caller's thread.
pub type Callback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// WAL settings.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The size of a segment. The first ones of a log are smaller.
    pub segment_bytes: u64,
    /// The size of the in-memory cache of the latest entries.
    pub tail_bytes: usize,
    /// The cluster that the log belongs to; checked when the log is opened.
    pub cluster_id: u64,
    /// The member that the log belongs to; checked when the log is opened.
    pub member_id: u64,
    /// How long the queue must be empty before [`Worker::run`] syncs the committed id and a *sync marker*: an empty
    /// batch that lets recovery distinguish corruption of the previous batch from a torn tail.
    pub idle_interval: Duration,
}

impl WalOptions {
    /// Creates options with the default sizes.
    pub fn new(cluster_id: u64, member_id: u64) -> Self {
        Self {
            segment_bytes: 64 << 20,
            tail_bytes: 16 << 20,
            cluster_id,
            member_id,
            idle_interval: worker::IDLE_INTERVAL,
        }
    }

    /// Returns the size of a new segment. The first ones start small and double: a new node need not wait for 64 MiB of
    /// zeros, and one that has written little need not read them at each start.
    fn segment_size(&self, sequence: u32) -> u64 {
        self.segment_bytes.min((2 << 20) << sequence.min(10))
    }
}

/// The state that [`Wal::open`] recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The last saved vote.
    pub vote: Option<Vote>,
    /// The last committed id that reached the disk; never beyond `last`.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub last_purged: Option<LogId>,
    /// The last entry; the last purged one if there is none after it.
    pub last: Option<LogId>,
    /// The torn tail that was truncated, if any.
    pub torn_tail: Option<TornTail>,
}

/// A handle on the log. Clones share it; it is closed when the last one is dropped, or by [`Wal::close`].
#[derive(Clone)]
pub struct Wal {
    shared: Arc<Shared>,
    _closer: Arc<Closer>,
}

struct Closer(Arc<Shared>);

impl Drop for Closer {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Shared {
    fn close(&self) {
        self.state.lock().is_closed = true;
        self.queued.notify_all();
        self.preallocator.wake();
    }
}

impl Wal {
    /// Recovers the WAL: truncates a torn tail and fails on corruption. Returns once all recovered data is durable.
    pub fn open(
        fs: Arc<dyn WalFs>,
        mut options: WalOptions,
    ) -> Result<(Self, Worker, Recovered), WalError> {
        // Offsets are 32 bits wide, and a segment must hold more than its own header, in whole blocks.
        let blocks = options.segment_bytes.clamp(1, 1 << 31);
        options.segment_bytes = blocks.next_multiple_of(BLOCK as u64);
        let found = recover::recover(&*fs, &options)?;
        let log_state = found.log_state;
        // Entries below the committed id may have been lost with the tail; the remaining ones are committed. The lower
        // id is written immediately: otherwise new entries could later be mistaken for committed ones.
        let end = log_state.last.map_or(0, |last| last.index + 1);
        let committed = log_state.committed.map(|id| {
            if id.index < end {
                Some(id)
            } else {
                log_state.last
            }
        });
        let committed = committed.flatten();
        let recovered = Recovered {
            vote: log_state.vote,
            committed,
            last_purged: log_state.purged,
            last: log_state.last,
            torn_tail: found.torn_tail,
        };
        let mut state = State::new(found.index, log_state.vote, committed, options.tail_bytes);
        state.is_committed_queued = committed != log_state.committed;
        for (sequence, file, end) in found.segments {
            state.segments.push_back(Segment {
                sequence,
                file,
                base: state.end,
            });
            state.end += end;
        }
        let shared = Arc::new(Shared {
            fs,
            state: Mutex::new(state),
            queued: Condvar::new(),
            synced: Condvar::new(),
            preallocator: preallocator::Preallocator::default(),
        });
        if let Some(empty) = found.empty {
            shared.preallocator.offer(empty);
        }
        shared.preallocator.remove(found.leftover.into_iter());
        let idle_interval = options.idle_interval;
        let mut batch_writer =
            BatchWriter::new(Arc::clone(&shared), options, found.active, log_state);
        // Marks everything recovered as synced. This also detects an unwritable disk early.
        batch_writer.write_first_marker()?;
        let worker = Worker::new(Arc::clone(&shared), batch_writer, idle_interval);
        let wal = Self {
            _closer: Arc::new(Closer(Arc::clone(&shared))),
            shared,
        };
        Ok((wal, worker, recovered))
    }

    /// Appends entries, which must follow the last one. They can be read on return.
    pub fn append(&self, entries: Vec<Entry>, callback: Callback) {
        self.change(callback, |state, callback| {
            for entry in &entries {
                if let Err(error) = state.index.append(entry.id, index::Location::UNWRITTEN) {
                    return Err((error, callback));
                }
                state.push(entry.clone());
            }
            Ok(Op::Append(entries, callback))
        });
    }

    /// Saves the vote.
    pub fn save_vote(&self, vote: Vote, callback: Callback) {
        self.change(callback, |state, callback| {
            state.vote = Some(vote);
            Ok(Op::Vote(vote, callback))
        });
    }

    /// Saves the committed id. Triggers no sync: it reaches the disk with the next write, when the WAL is idle, or when
    /// it is closed.
    pub fn save_committed(&self, committed: LogId) {
        let mut state = self.shared.state.lock();
        state.committed = Some(committed);
        state.is_committed_queued = true;
        if state.is_worker_parked {
            self.shared.queued.notify_one();
        }
    }

    /// Removes all entries after `last`; `None` removes all.
    pub fn truncate_after(&self, last: Option<LogId>, callback: Callback) {
        self.change(callback, |state, callback| {
            let last = last.or(state.index.purged());
            let removed = match state.index.truncate(last) {
                Ok(removed) => removed,
                Err(error) => return Err((error, callback)),
            };
            state.pop_back(removed);
            let end = state.index.end();
            state.truncations += 1;
            state.queued_truncation = state.queued_truncation.min(end);
            state.synced_end = state.synced_end.min(end);
            Ok(Op::Truncate(last, callback))
        });
    }

    /// Purges all entries up to `to`, even beyond the last one. Their segments are removed once that is durable.
    pub fn purge(&self, to: LogId, callback: Callback) {
        self.change(callback, |state, callback| {
            state.index.purge(to);
            state.pop_purged();
            state.synced_end = state.synced_end.max(state.index.first());
            Ok(Op::Purge(state.index.purged().unwrap_or(to), callback))
        });
    }

    fn change(
        &self,
        callback: Callback,
        change: impl FnOnce(&mut State, Callback) -> Result<Op, (index::InvalidChange, Callback)>,
    ) {
        let mut state = self.shared.state.lock();
        if let Some(failure) = &state.failure {
            let error = failure.to_error();
            drop(state);
            callback(Err(error));
            return;
        }
        match change(&mut state, callback) {
            Ok(op) => {
                state.queue.push(op);
                drop(state);
                self.shared.queued.notify_one();
            }
            Err((invalid, callback)) => {
                // The caller is wrong about the contents of the log; continuing would only hide the bug.
                let failure = Failure::new(&io::Error::new(io::ErrorKind::InvalidInput, invalid));
                state.failure = Some(failure.clone());
                drop(state);
                self.shared.synced.notify_all();
                callback(Err(failure.to_error()));
            }
        }
    }

    /// The last saved vote.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.state.lock().vote
    }

    /// Returns the term of the latest vote, or 0 if there is none.
    pub fn term(&self) -> u64 {
        self.vote().map_or(0, |vote| vote.term)
    }

    /// The last saved committed id.
    pub fn committed(&self) -> Option<LogId> {
        self.shared.state.lock().committed
    }

    /// The last entry; the last purged one if there is none after it.
    pub fn last(&self) -> Option<LogId> {
        self.shared.state.lock().index.last()
    }

    /// The last purged entry.
    pub fn last_purged(&self) -> Option<LogId> {
        self.shared.state.lock().index.purged()
    }

    /// The range of available indexes.
    pub fn range(&self) -> Range<u64> {
        let state = self.shared.state.lock();
        state.index.first()..state.index.end()
    }

    /// The last index up to which everything is durable.
    pub fn synced_index(&self) -> Option<u64> {
        self.shared.state.lock().synced_end.checked_sub(1)
    }

    /// Blocks until everything up to `index` is durable. Fails if the log has failed.
    pub fn wait_synced(&self, index: u64) -> Result<(), WalError> {
        let mut state = self.shared.state.lock();
        while state.synced_end <= index {
            if let Some(failure) = &state.failure {
                return Err(WalError::Stopped(failure.to_error()));
            }
            self.shared.synced.wait(&mut state);
        }
        Ok(())
    }

    /// Returns the bytes of durable log after the entry `index`: what a restart would replay from there.
    pub fn bytes_since(&self, index: u64) -> u64 {
        let state = self.shared.state.lock();
        let next = index.saturating_add(1).max(state.index.first());
        let location = state
            .index
            .location(next)
            .filter(|location| *location != index::Location::UNWRITTEN);
        location
            .and_then(|location| state.position(location))
            .map_or(0, |position| state.end - position)
    }

    /// Returns whether the next segment is preallocated, so that a segment's worth of appends needs no more disk space.
    pub fn is_next_ready(&self) -> bool {
        self.shared.preallocator.is_ready()
    }

    /// Returns whether appends wait for space on the disk.
    pub fn is_waiting_for_space(&self) -> bool {
        self.shared.preallocator.is_waiting_for_space()
    }

    /// Returns whether the entries from `index` on can be read without I/O.
    pub fn is_cached(&self, index: u64) -> bool {
        index >= self.shared.state.lock().tail_first()
    }

    /// The size of the cached entries.
    pub fn tail_bytes(&self) -> usize {
        self.shared.state.lock().tail_bytes
    }

    /// The error that stopped the WAL, if any.
    pub fn failure(&self) -> Option<io::Error> {
        self.shared
            .state
            .lock()
            .failure
            .as_ref()
            .map(Failure::to_error)
    }

    /// Closes the WAL. The worker exits once everything queued is written.
    pub fn close(&self) {
        self.shared.close();
    }
}

//! Group commit: everything queued becomes one buffer, one write and one sync, then the callbacks run in order.

use std::io;
use std::sync::Arc;

use super::frame::{HEADER_BYTES, Kind, MAX_PAYLOAD, Writer};
use super::index::Location;
use super::segment::{self, EmptySegment, FORMAT, Header, LogState};
use super::state::{Failure, Op, Segment, Shared};
use super::{WalError, WalOptions};
use crate::fs::WalFile;
use crate::mutant;
use crate::types::entry::{Entry, LogId, Payload};

/// Bytes of a segment reserved for votes, sync markers and entries without commands: enough for about ten restarts.
const RESERVED_BYTES: usize = 4 << 10;

/// Writes what the [`Wal`](super::Wal) handles queue.
pub(super) struct BatchWriter {
    shared: Arc<Shared>,
    options: WalOptions,
    segment: ActiveSegment,
    writer: Writer,
    /// The state of the log after everything in `writer`.
    log_state: LogState,
    ops: Vec<Op>,
    /// The locations of this batch's entries, in write order. For a repeated index the later one wins.
    new_locations: Vec<(u64, Location)>,
    /// Whether to wait on a full disk instead of failing.
    waits_for_space: bool,
}

/// The segment being written.
pub(super) struct ActiveSegment {
    pub(super) sequence: u32,
    pub(super) file: Arc<dyn WalFile>,
    pub(super) size: u64,
    /// One past the last durable byte.
    pub(super) end: u64,
    /// The contents of the last, partly filled block.
    pub(super) held: Vec<u8>,
}

impl From<EmptySegment> for ActiveSegment {
    fn from(
        EmptySegment {
            sequence,
            file,
            size,
        }: EmptySegment,
    ) -> Self {
        Self {
            sequence,
            file,
            size,
            end: 0,
            held: Vec::new(),
        }
    }
}

impl BatchWriter {
    pub(super) fn new(
        shared: Arc<Shared>,
        options: WalOptions,
        segment: ActiveSegment,
        log_state: LogState,
    ) -> Self {
        let mut writer = Writer::default();
        writer.reset_to(&segment.held);
        Self {
            shared,
            options,
            segment,
            writer,
            log_state,
            ops: Vec::new(),
            new_locations: Vec::new(),
            waits_for_space: false,
        }
    }

    /// Writes the first sync marker, which also gives a new segment its header, and requests the next segment.
    pub(super) fn write_first_marker(&mut self) -> Result<(), WalError> {
        self.request_next();
        // The preallocator creates the next segment, so startup does not wait for 64 MiB of zeros.
        self.write_marker_batch();
        match &self.shared.state.lock().failure {
            None => Ok(()),
            Some(failure) => {
                let file = self
                    .shared
                    .fs
                    .describe(&segment::name(self.segment.sequence));
                Err(WalError::Io {
                    operation: "write to",
                    file,
                    source: failure.to_error(),
                })
            }
        }
    }

    /// Makes queued writes wait when the disk has no space for the next segment.
    pub(super) fn wait_for_space(&mut self) {
        self.waits_for_space = true;
    }

    /// Writes and syncs everything queued, runs the callbacks, and returns how many there were; 0 if nothing was
    /// queued. After a failure every callback gets the error.
    pub(super) fn run_once(&mut self) -> usize {
        let committed = {
            let mut state = self.shared.state.lock();
            std::mem::swap(&mut state.queue, &mut self.ops);
            state.queued_truncation = u64::MAX;
            if self.ops.is_empty() {
                return 0;
            }
            std::mem::take(&mut state.is_committed_queued).then_some(state.committed)
        };
        let count = self.ops.len();
        let ops = std::mem::take(&mut self.ops);
        match self.write(&ops, committed) {
            Ok(()) => {
                self.publish(&ops);
                self.ops = ops;
                for op in self.ops.drain(..) {
                    op.into_callback()(Ok(()));
                }
            }
            Err(error) => self.fail(&error, ops),
        }
        self.shared.preallocate_inline();
        count
    }

    /// Writes the committed id and a sync marker. Does nothing if nothing is new, after a failure, or if something is
    /// queued: the next batch has the same effect.
    pub(super) fn write_marker(&mut self) {
        self.write_marker_batch();
        self.shared.preallocate_inline();
    }

    fn write_marker_batch(&mut self) {
        let committed = {
            let mut state = self.shared.state.lock();
            let is_needed = state.needs_marker || state.is_committed_queued;
            if state.failure.is_some() || !state.queue.is_empty() || !is_needed {
                return;
            }
            std::mem::take(&mut state.is_committed_queued).then_some(state.committed)
        };
        match self.write(&[], committed) {
            Ok(()) => {
                self.publish(&[]);
            }
            Err(error) => self.fail(&error, Vec::new()),
        }
    }

    fn write(&mut self, ops: &[Op], committed: Option<Option<LogId>>) -> io::Result<()> {
        self.new_locations.clear();
        self.begin()?;
        for op in ops {
            match op {
                Op::Append(entries, _) => {
                    for entry in entries {
                        self.entry(entry)?;
                    }
                }
                Op::Vote(vote, _) => {
                    self.reserve(HEADER_BYTES + 1)?;
                    self.writer.vote(*vote);
                    self.log_state.vote = Some(*vote);
                }
                Op::Truncate(last, _) => {
                    self.reserve(HEADER_BYTES + 1)?;
                    self.writer.optional_id(Kind::Truncate, *last);
                    self.log_state.last = *last;
                }
                Op::Purge(id, _) => {
                    self.reserve(HEADER_BYTES)?;
                    self.writer.id(Kind::Purge, *id);
                    self.log_state.purged = Some(*id);
                    if self.log_state.last.is_none_or(|last| last.index < id.index) {
                        self.log_state.last = Some(*id);
                    }
                }
            }
        }
        if let Some(id) = committed {
            self.reserve(HEADER_BYTES + 1)?;
            self.writer.optional_id(Kind::Committed, id);
            self.log_state.committed = id;
        }
        self.flush()
    }

    fn entry(&mut self, entry: &Entry) -> io::Result<()> {
        let membership;
        let (kind, payload) = match &entry.payload {
            Payload::Blank => (Kind::Blank, &[][..]),
            Payload::Commands(bytes) => (Kind::Commands, &bytes[..]),
            Payload::Membership(value) => {
                membership = value.encode();
                (Kind::Membership, &membership[..])
            }
        };
        if payload.len() > MAX_PAYLOAD {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "an entry is larger than 1 GiB",
            ));
        }
        // Commands leave a reserve at the end: the node must still start on a full disk, without a next segment.
        let kept = match entry.payload {
            Payload::Commands(_) => usize::try_from(self.segment.size / 16)
                .map_or(RESERVED_BYTES, |part| RESERVED_BYTES.min(part)),
            Payload::Blank | Payload::Membership(_) => 0,
        };
        self.reserve(HEADER_BYTES + payload.len() + kept)?;
        let offset = u32::try_from(self.position()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        self.new_locations.push((
            entry.id.index,
            Location {
                sequence: self.segment.sequence,
                offset,
            },
        ));
        self.writer
            .frame(kind, entry.id.index, entry.id.term, payload);
        self.log_state.last = Some(entry.id);
        Ok(())
    }

    /// Where the next frame will begin.
    fn position(&self) -> u64 {
        self.segment.end + self.writer.len() as u64
    }

    /// Starts a batch with its header, preceded by the segment header if it is the first.
    fn begin(&mut self) -> io::Result<()> {
        self.writer.rewind();
        self.writer.epoch = self.segment.sequence;
        if self.segment.end == 0 {
            self.first_frame();
            self.batch_frame();
        } else if !self.reserve(HEADER_BYTES)? {
            self.batch_frame();
        }
        Ok(())
    }

    fn first_frame(&mut self) {
        let WalOptions {
            cluster_id: cluster,
            member_id: member,
            ..
        } = self.options;
        let header = Header {
            format: FORMAT,
            cluster,
            member,
            size: self.segment.size,
            log_state: self.log_state,
        };
        self.writer.frame(
            Kind::Segment,
            u64::from(self.segment.sequence),
            0,
            &header.encode(),
        );
    }

    fn batch_frame(&mut self) {
        // Everything up to `segment.end` is synced: only one batch is written at a time.
        self.writer
            .frame(Kind::Batch, self.position(), self.segment.end, &[]);
    }

    /// Rolls to the next segment if a frame of this size and the seal no longer fit. A frame too large for any segment
    /// gets its own, which grows beyond its size: slower, but correct. Returns whether a new segment, including a batch
    /// header, was started.
    fn reserve(&mut self, size: usize) -> io::Result<bool> {
        let is_fresh = self.position() <= (Header::FRAME + HEADER_BYTES) as u64;
        if is_fresh || self.position() + (size + HEADER_BYTES) as u64 <= self.segment.size {
            return Ok(false);
        }
        self.roll(size)?;
        Ok(true)
    }

    /// Seals the segment and starts the next, for a frame of this size. The new file is durable before the seal refers
    /// to it, and the seal is durable before anything is written there.
    fn roll(&mut self, frame: usize) -> io::Result<()> {
        let sequence = self
            .segment
            .sequence
            .checked_add(1)
            .ok_or(io::ErrorKind::FileTooLarge)?;
        // A segment must not grow while it is written: on a full disk, that would fail and not wait.
        let usual = self.options.segment_size(sequence);
        let fits = (Header::FRAME + 2 * HEADER_BYTES + frame) as u64 <= usual;
        let size = if fits {
            usual
        } else {
            self.options.segment_bytes
        };
        let empty = self
            .shared
            .take_segment(sequence, size, self.waits_for_space)?;
        self.writer.frame(Kind::Seal, 0, 0, &[]);
        self.flush()?;
        self.segment = empty.into();
        self.writer.reset_to(&self.segment.held);
        {
            let mut state = self.shared.state.lock();
            let (file, base) = (Arc::clone(&self.segment.file), state.end);
            state.segments.push_back(Segment {
                sequence,
                file,
                base,
            });
        }
        self.writer.epoch = sequence;
        self.first_frame();
        self.batch_frame();
        self.request_next();
        Ok(())
    }

    /// Requests preallocation of the next segment.
    fn request_next(&self) {
        if let Some(next) = self.segment.sequence.checked_add(1) {
            self.shared
                .preallocator
                .request(next, self.options.segment_size(next));
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let len = self.writer.len();
        let (held, blocks) = self.writer.blocks();
        let at = self.segment.end - held as u64;
        let file = &*self.segment.file;
        if mutant::is_enabled("skip-fsync") {
            file.write_at(at, blocks)?;
        } else {
            file.write_synced(at, blocks)?;
        }
        self.writer.written(len);
        self.segment.end += len as u64;
        self.shared.state.lock().end += len as u64;
        Ok(())
    }

    /// Publishes the durable state to the handles.
    fn publish(&mut self, ops: &[Op]) {
        let mut state = self.shared.state.lock();
        let durable = self.log_state.last.map_or(0, |last| last.index + 1);
        let cut = state.queued_truncation.min(durable);
        for (index, location) in self.new_locations.drain(..) {
            if index < cut {
                state.index.set_location(index, location);
            }
        }
        let purged = state.index.purged();
        state.synced_end = cut.max(purged.map_or(0, |purged| purged.index + 1));
        // A batch that holds only a header, and perhaps the committed id, is the sync marker.
        state.needs_marker = !ops.is_empty();
        state.batches += 1;
        state.evict();
        // While a later purge is still queued, no segment is removed: the durable log may need it.
        if ops.iter().any(|op| matches!(op, Op::Purge(..))) && self.log_state.purged == purged {
            let needed = state
                .index
                .first_location()
                .map_or(self.segment.sequence, |location| location.sequence);
            let count = state
                .segments
                .iter()
                .take_while(|segment| segment.sequence < needed)
                .count();
            self.shared.preallocator.remove(
                state
                    .segments
                    .drain(..count)
                    .map(|segment| segment.sequence),
            );
        }
        drop(state);
        self.shared.synced.notify_all();
    }

    /// Fails the WAL. The data of a failed write or sync is in an unknown state, so nothing is retried: the callbacks
    /// receive the error, and no more writes are accepted.
    fn fail(&mut self, error: &io::Error, ops: Vec<Op>) {
        let failure = Failure::new(error);
        let queue = {
            let mut state = self.shared.state.lock();
            state.failure = Some(failure.clone());
            std::mem::take(&mut state.queue)
        };
        self.shared.synced.notify_all();
        for op in ops.into_iter().chain(queue) {
            op.into_callback()(Err(failure.to_error()));
        }
    }
}

//! Reads entries: the latest from memory, older ones from their segments, with checksums verified.

use std::ops::Range;
use std::sync::Arc;

use super::error::WalError;
use super::state::{State, payload_size};
use super::{Wal, frame, segment};
use crate::fs::WalFile;
use crate::types::entry::{Entry, LogId};

/// The maximum size of one read from a segment.
const MAX_READ_BYTES: usize = 1 << 20;
/// Bytes to read past the start of the last requested frame, whose length is not known yet.
const LAST_FRAME_ESTIMATE: usize = 16 << 10;
/// The maximum number of locations copied per lock acquisition.
const MAX_LOCATIONS_PER_LOCK: u64 = 4096;

/// Consecutive entries of one segment.
struct SegmentRun {
    sequence: u32,
    file: Arc<dyn WalFile>,
    first: u64,
    offsets: Vec<u32>,
}

impl Wal {
    /// Returns all entries of `range`, or an error. Returns fewer, but at least one, only if their payloads would
    /// exceed `max_bytes`.
    pub fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, WalError> {
        let mut found = Collector {
            entries: Vec::new(),
            bytes: 0,
            max_bytes,
        };
        let mut truncations = None;
        while range.start + (found.entries.len() as u64) < range.end {
            let next = range.start + found.entries.len() as u64;
            let run = {
                let state = self.shared.state.lock();
                // Entries read before and after a truncation may not belong together.
                if *truncations.get_or_insert(state.truncations) != state.truncations {
                    truncations = None;
                    found.clear();
                    continue;
                }
                state.check(next)?;
                state.check(range.end - 1)?;
                if next >= state.tail_first() {
                    let skipped = usize::try_from(next - state.tail_first()).unwrap_or(usize::MAX);
                    let wanted = usize::try_from(range.end - next).unwrap_or(usize::MAX);
                    for entry in state.tail.iter().skip(skipped).take(wanted) {
                        if !found.add(|| payload_size(entry), || entry.clone()) {
                            break;
                        }
                    }
                    return Ok(found.entries);
                }
                state.run(
                    next,
                    range
                        .end
                        .min(state.tail_first())
                        .min(next + MAX_LOCATIONS_PER_LOCK),
                )
            };
            // A segment is removed only after its entries, so this cannot happen. If it did, an error is better than a
            // short read.
            let run = run.map_err(|sequence| WalError::Missing {
                file: self.shared.fs.describe(&segment::name(sequence)),
            })?;
            if !self.read_run(&run, &mut found)? {
                break;
            }
        }
        Ok(found.entries)
    }

    /// The id of an entry, or of the last purged one; `None` if there is no such entry.
    pub fn entry_id(&self, index: u64) -> Result<Option<LogId>, WalError> {
        {
            let state = self.shared.state.lock();
            if let Some(id) = state.index.last().filter(|last| last.index == index) {
                return Ok(Some(id));
            }
            if let Some(id) = state.index.purged().filter(|purged| purged.index == index) {
                return Ok(Some(id));
            }
            if state.index.location(index).is_none() {
                return Ok(None);
            }
        }
        match self.entries(index..index + 1, 0) {
            Ok(entries) => Ok(entries.first().map(|entry| entry.id)),
            // The entry was removed in between.
            Err(WalError::Unavailable { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads entries of one segment; `false` when the limit is reached.
    fn read_run(&self, run: &SegmentRun, found: &mut Collector) -> Result<bool, WalError> {
        let mut buffer = Vec::new();
        let mut buffer_start = 0;
        for (nth, &offset) in run.offsets.iter().enumerate() {
            let offset = offset as usize;
            let mut at = offset.saturating_sub(buffer_start);
            let is_buffered = |buffer: &[u8], at: usize| {
                frame::size_at(buffer, at).is_some_and(|size| at + size <= buffer.len())
            };
            if !is_buffered(&buffer, at) {
                let last = run.offsets[run.offsets.len() - 1] as usize;
                self.read(
                    run,
                    offset,
                    (last - offset + LAST_FRAME_ESTIMATE).min(MAX_READ_BYTES),
                    &mut buffer,
                )?;
                let size = frame::size_at(&buffer, 0).unwrap_or(0);
                if size > buffer.len() && size <= frame::HEADER_BYTES + frame::MAX_PAYLOAD {
                    self.read(run, offset, size, &mut buffer)?;
                }
                (buffer_start, at) = (offset, 0);
            }
            let index = run.first + nth as u64;
            let frame = match frame::parse(&buffer, at, run.sequence) {
                Ok(frame) if frame.index == index && frame.is_entry() => frame,
                Ok(_) => {
                    return Err(self.corrupt(run, offset, format!("entry {index} is not there")));
                }
                Err(frame_error) => {
                    return Err(self.corrupt(run, offset, format!("entry {index}: {frame_error}")));
                }
            };
            if found.is_full(frame.payload.len()) {
                return Ok(false);
            }
            let Some(entry) = frame.to_entry() else {
                return Err(self.corrupt(run, offset, format!("entry {index} cannot be decoded")));
            };
            found.add(|| frame.payload.len(), || entry);
        }
        Ok(true)
    }

    fn read(
        &self,
        run: &SegmentRun,
        offset: usize,
        size: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<(), WalError> {
        buffer.resize(size, 0);
        let read = run
            .file
            .read_at(offset as u64, buffer)
            .map_err(|source| WalError::Io {
                operation: "read",
                file: self.shared.fs.describe(&segment::name(run.sequence)),
                source,
            })?;
        buffer.truncate(read);
        Ok(())
    }

    fn corrupt(&self, run: &SegmentRun, offset: usize, reason: String) -> WalError {
        let file = self.shared.fs.describe(&segment::name(run.sequence));
        WalError::Corrupt {
            file,
            offset: offset as u64,
            reason,
        }
    }
}

impl State {
    fn check(&self, index: u64) -> Result<(), WalError> {
        match self.index.location(index) {
            Some(_) => Ok(()),
            None => Err(WalError::Unavailable {
                index,
                first: self.index.first(),
                end: self.index.end(),
            }),
        }
    }

    /// Returns the entries of `first..end` that are in the same segment as the first. `Err` is the number of a missing
    /// segment.
    fn run(&self, first: u64, end: u64) -> Result<SegmentRun, u32> {
        let sequence = self
            .index
            .location(first)
            .map_or(0, |location| location.sequence);
        let file = Arc::clone(&self.segment(sequence).ok_or(sequence)?.file);
        let locations = (first..end).map_while(|index| self.index.location(index));
        let offsets = locations
            .take_while(|location| location.sequence == sequence)
            .map(|location| location.offset)
            .collect();
        Ok(SegmentRun {
            sequence,
            file,
            first,
            offsets,
        })
    }
}

struct Collector {
    entries: Vec<Entry>,
    bytes: usize,
    max_bytes: usize,
}

impl Collector {
    fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    fn is_full(&self, size: usize) -> bool {
        !self.entries.is_empty() && self.bytes + size > self.max_bytes
    }

    /// Adds an entry, unless that would exceed the limit.
    fn add(&mut self, size: impl FnOnce() -> usize, entry: impl FnOnce() -> Entry) -> bool {
        let size = size();
        if self.is_full(size) {
            return false;
        }
        self.bytes += size;
        self.entries.push(entry());
        true
    }
}

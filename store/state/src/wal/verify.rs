//! Scrubs sealed segments, so that corruption is found before their entries are needed.

use std::sync::Arc;

use super::error::WalError;
use super::frame::{self, FrameError, Kind};
use super::{Wal, segment};
use crate::fs::WalFile;

/// A position in the log's files; the default is the start of the oldest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalPosition {
    sequence: u32,
    offset: u64,
}

/// The result of [`Wal::verify`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalVerifyProgress {
    /// Bytes of records.
    pub bytes: u64,
    /// Where to continue; `None` if all sealed segments were read.
    pub next: Option<WalPosition>,
}

impl Wal {
    /// Verifies every record from `from` on, until about `budget` bytes were read. Reads only sealed segments: they are
    /// immutable, so anything incomplete in them is corruption.
    pub fn verify(&self, from: WalPosition, budget: usize) -> Result<WalVerifyProgress, WalError> {
        let Some((sequence, file)) = self.closed(from.sequence) else {
            return Ok(WalVerifyProgress::default());
        };
        // The requested segment may have been purged.
        let offset = if sequence == from.sequence {
            from.offset
        } else {
            0
        };
        let next = |sequence, offset| Some(WalPosition { sequence, offset });
        let mut bytes = Vec::new();
        let mut wanted = budget.max(frame::HEADER_BYTES);
        loop {
            self.read_chunk(sequence, &*file, offset, wanted, &mut bytes)?;
            let is_whole_file = bytes.len() < wanted;
            let mut at = 0;
            let missing = loop {
                let location = offset + at as u64;
                match frame::parse(&bytes, at, sequence) {
                    Ok(found) if found.kind == Kind::Batch && found.index != location => {
                        let reason =
                            format!("found the batch that belongs at byte {}", found.index);
                        return Err(self.corrupt_at(sequence, location, reason));
                    }
                    Ok(found) => {
                        at += found.size();
                        if found.kind == Kind::Seal {
                            return Ok(WalVerifyProgress {
                                bytes: at as u64,
                                next: next(sequence.saturating_add(1), 0),
                            });
                        }
                    }
                    Err(_) if at + 4 > bytes.len() && !is_whole_file => break frame::HEADER_BYTES,
                    Err(FrameError::Length(_)) if !is_whole_file => {
                        break frame::size_at(&bytes, at).unwrap_or(0);
                    }
                    Err(frame_error) => {
                        return Err(self.corrupt_at(sequence, location, frame_error.to_string()));
                    }
                }
            };
            if at > 0 {
                return Ok(WalVerifyProgress {
                    bytes: at as u64,
                    next: next(sequence, offset + at as u64),
                });
            }
            // One record is larger than the budget, or its length is corrupt and the file ends before it does.
            if missing <= wanted || missing > frame::HEADER_BYTES + frame::MAX_PAYLOAD {
                return Err(self.corrupt_at(sequence, offset, "its length is wrong".to_owned()));
            }
            wanted = missing;
        }
    }

    /// The first sealed segment from `sequence` on.
    fn closed(&self, sequence: u32) -> Option<(u32, Arc<dyn WalFile>)> {
        let state = self.shared.state.lock();
        let closed = state.segments.len().saturating_sub(1);
        let mut segments = state.segments.iter().take(closed);
        let found = segments.find(|segment| segment.sequence >= sequence)?;
        Some((found.sequence, Arc::clone(&found.file)))
    }

    fn read_chunk(
        &self,
        sequence: u32,
        file: &dyn WalFile,
        offset: u64,
        size: usize,
        bytes: &mut Vec<u8>,
    ) -> Result<(), WalError> {
        bytes.resize(size, 0);
        let read = file.read_at(offset, bytes);
        let read = read.map_err(|source| WalError::Io {
            operation: "read",
            file: self.shared.fs.describe(&segment::name(sequence)),
            source,
        })?;
        bytes.truncate(read);
        Ok(())
    }

    fn corrupt_at(&self, sequence: u32, offset: u64, reason: String) -> WalError {
        WalError::Corrupt {
            file: self.shared.fs.describe(&segment::name(sequence)),
            offset,
            reason,
        }
    }
}

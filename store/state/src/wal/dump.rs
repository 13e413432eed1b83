//! Read-only, record-by-record inspection of a WAL directory, even a corrupt one.

use std::io;

use bytes::Bytes;

use super::frame::{self, Frame, FrameError, Kind};
use super::segment::{self, Header};
use super::{WalError, recover};
use crate::fs::WalFs;
use crate::types::entry::{LogId, Vote};

/// One item found in a WAL.
#[derive(Debug)]
pub struct Item {
    /// The name of the segment.
    pub segment: String,
    /// The offset in the segment.
    pub offset: u64,
    /// The content at that offset.
    pub content: Content,
}

/// A record or an anomaly in a WAL.
#[derive(Debug)]
pub enum Content {
    /// A segment header: the owner of the log, and its state before this segment.
    Segment {
        /// The log format.
        format: u32,
        /// The cluster.
        cluster_id: u64,
        /// The member.
        member_id: u64,
        /// The last entry before this segment.
        last: Option<LogId>,
        /// Committed up to here before this segment.
        committed: Option<LogId>,
        /// Purged up to here before this segment.
        purged: Option<LogId>,
        /// The vote before this segment.
        vote: Option<Vote>,
    },
    /// A batch header.
    Batch {
        /// This segment was durable up to here when the batch was written.
        synced: u64,
    },
    /// An entry.
    Entry {
        /// Its position.
        id: LogId,
        /// The payload type.
        kind: EntryKind,
        /// Its payload, encoded.
        payload: Bytes,
    },
    /// A vote.
    Vote(Vote),
    /// Entries after this one are gone.
    Truncate(Option<LogId>),
    /// Entries up to this one are no longer needed.
    Purge(LogId),
    /// Entries up to this one are committed.
    Committed(Option<LogId>),
    /// The end of a segment that has a successor.
    Seal,
    /// Synced bytes that differ from what was written.
    Corruption {
        /// The estimated length.
        bytes: u64,
        /// The reason.
        reason: String,
    },
    /// An incomplete write from a crash; recovery truncates it.
    TornTail {
        /// The length.
        bytes: u64,
        /// The reason that these bytes are not a valid record.
        reason: String,
    },
    /// This segment is missing, though earlier and later ones exist.
    Missing,
    /// This segment cannot be read at all.
    Unreadable(io::Error),
}

/// The type of an entry's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// Empty.
    Blank,
    /// An encoded `holdfast_proto::command::Batch`.
    Commands,
    /// An encoded [`Membership`](crate::types::entry::Membership).
    Membership,
}

/// An iterator over everything in a log directory, in order.
pub struct Dump<'a> {
    fs: &'a dyn WalFs,
    sequences: Vec<u32>,
    /// The index in `sequences` of the current segment. `at` is the offset in it; `None` before it is loaded.
    current: usize,
    at: Option<usize>,
    bytes: Vec<u8>,
    /// The next number expected.
    expected: Option<u32>,
}

/// Starts reading.
pub fn read(fs: &dyn WalFs) -> Result<Dump<'_>, WalError> {
    let sequences = recover::sequences(fs)?;
    Ok(Dump {
        fs,
        sequences,
        current: 0,
        at: None,
        bytes: Vec::new(),
        expected: None,
    })
}

impl Iterator for Dump<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        loop {
            let &sequence = self.sequences.get(self.current)?;
            let Some(at) = self.at else {
                if let Some(item) = self.load(sequence) {
                    return Some(item);
                }
                continue;
            };
            match frame::parse(&self.bytes, at, sequence) {
                Ok(found) => {
                    let content = content(&found);
                    let is_last = found.kind == Kind::Seal;
                    let size = found.size();
                    self.at = Some(at + size);
                    if is_last {
                        self.advance();
                    }
                    return Some(Item {
                        segment: segment::name(sequence),
                        offset: at as u64,
                        content,
                    });
                }
                Err(frame_error) => {
                    if let Some(item) = self.pass(sequence, at, frame_error) {
                        return Some(item);
                    }
                }
            }
        }
    }
}

impl Dump<'_> {
    /// Loads the current segment. Returns an item if it is unreadable or an earlier one is missing.
    fn load(&mut self, sequence: u32) -> Option<Item> {
        if let Some(expected) = self.expected
            && expected < sequence
        {
            self.expected = expected.checked_add(1);
            return Some(Item {
                segment: segment::name(expected),
                offset: 0,
                content: Content::Missing,
            });
        }
        self.expected = sequence.checked_add(1);
        match recover::load(self.fs, sequence, &mut self.bytes) {
            Ok(_) => {
                self.at = Some(0);
                None
            }
            Err(error) => {
                self.advance();
                let error = match error {
                    WalError::Io { source, .. } => source,
                    other => io::Error::other(other),
                };
                Some(Item {
                    segment: segment::name(sequence),
                    offset: 0,
                    content: Content::Unreadable(error),
                })
            }
        }
    }

    /// Skips invalid bytes, up to the next frame or the next segment.
    fn pass(&mut self, sequence: u32, at: usize, frame_error: FrameError) -> Option<Item> {
        let written = frame::written_end(&self.bytes);
        let is_proven =
            frame::find_sync_proof(&self.bytes, at, sequence).is_some() || self.is_followed();
        let next = frame::find_frame(&self.bytes, at + 1, sequence);
        if written <= at && !is_proven {
            self.advance();
            return None;
        }
        let bytes = (next.unwrap_or(written).max(at) - at) as u64;
        let reason = frame_error.to_string();
        let content = if is_proven {
            Content::Corruption { bytes, reason }
        } else {
            Content::TornTail { bytes, reason }
        };
        match next {
            Some(next) => self.at = Some(next),
            None => self.advance(),
        }
        Some(Item {
            segment: segment::name(sequence),
            offset: at as u64,
            content,
        })
    }

    /// Returns whether a later segment was started, which happens only after this one was fully synced.
    fn is_followed(&self) -> bool {
        let mut bytes = Vec::new();
        self.sequences[self.current + 1..].iter().any(|&later| {
            let loaded = recover::load(self.fs, later, &mut bytes);
            loaded.is_ok()
                && (frame::parse(&bytes, 0, later).is_ok()
                    || frame::find_sync_proof(&bytes, 0, later).is_some())
        })
    }

    fn advance(&mut self) {
        self.current += 1;
        self.at = None;
    }
}

fn content(found: &Frame<'_>) -> Content {
    let entry = |kind| Content::Entry {
        id: found.id(),
        kind,
        payload: Bytes::copy_from_slice(found.payload),
    };
    let unreadable = || Content::Corruption {
        bytes: found.size() as u64,
        reason: "a record cannot be decoded".to_owned(),
    };
    match found.kind {
        Kind::Segment => match Header::decode(found) {
            Ok(Some(Header {
                format,
                cluster: cluster_id,
                member: member_id,
                log_state,
                ..
            })) => Content::Segment {
                format,
                cluster_id,
                member_id,
                last: log_state.last,
                committed: log_state.committed,
                purged: log_state.purged,
                vote: log_state.vote,
            },
            Ok(None) => unreadable(),
            Err(format) => Content::Corruption {
                bytes: found.size() as u64,
                reason: format!("log format {format} is not known"),
            },
        },
        Kind::Batch => Content::Batch { synced: found.term },
        Kind::Blank => entry(EntryKind::Blank),
        Kind::Commands => entry(EntryKind::Commands),
        Kind::Membership => entry(EntryKind::Membership),
        Kind::Vote => found.to_vote().map_or_else(unreadable, Content::Vote),
        Kind::Truncate => Content::Truncate(found.to_optional_id()),
        Kind::Purge => Content::Purge(found.id()),
        Kind::Committed => Content::Committed(found.to_optional_id()),
        Kind::Seal => Content::Seal,
    }
}

//! WAL recovery. Truncates a torn tail; fails if any synced data is missing or corrupt.
//!
//! A power failure may keep any subset of unsynced data, so a bad frame alone proves nothing. It is corruption if
//! something later proves that these bytes were synced: a batch header, a later segment, or the original length of the
//! file. Otherwise it is a torn tail, and nothing after it was ever acknowledged.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::WalOptions;
use super::error::{TornTail, WalError};
use super::frame::{self, FrameError, Kind, MAX_INDEX};
use super::index::{Index, Location};
use super::segment::{self, EmptySegment, FORMAT, Header, LogState};
use super::writer::ActiveSegment;
use crate::fs::{BLOCK, WalFile, WalFs};
use crate::types::entry::Membership;

/// The result of recovery.
pub(super) struct RecoveredState {
    pub(super) index: Index,
    pub(super) log_state: LogState,
    /// All segments that are needed, the active one last, each with where its records end.
    pub(super) segments: Vec<(u32, Arc<dyn WalFile>, u64)>,
    pub(super) active: ActiveSegment,
    pub(super) empty: Option<EmptySegment>,
    /// Segments that are no longer needed.
    pub(super) leftover: Vec<u32>,
    pub(super) torn_tail: Option<TornTail>,
}

/// Sequence numbers of all segments in a directory, in order.
pub(super) fn sequences(fs: &dyn WalFs) -> Result<Vec<u32>, WalError> {
    let names = fs
        .list()
        .map_err(|source| failed(fs, "list the directory of", 0, source))?;
    let mut sequences: Vec<u32> = names
        .iter()
        .filter_map(|name| segment::parse_name(name))
        .collect();
    sequences.sort_unstable();
    Ok(sequences)
}

/// Recovers the WAL and prepares it for the next append.
pub(super) fn recover(fs: &dyn WalFs, options: &WalOptions) -> Result<RecoveredState, WalError> {
    remove_unfinished(fs)?;
    let sequences = sequences(fs)?;
    if sequences.is_empty() {
        return fresh(fs, options);
    }
    // Removals of purged segments may have reached the disk in any order, so the log is the last contiguous run of
    // numbers. Whether an earlier segment is missing is checked later, when the purged id is known.
    let start = (1..sequences.len())
        .rev()
        .find(|at| sequences[at - 1] + 1 != sequences[*at])
        .unwrap_or(0);
    let recovery = Recovery {
        fs,
        options,
        index: Index::default(),
        log_state: LogState::default(),
        knows_start: false,
        segments: Vec::new(),
        bytes: Vec::new(),
        unproven: None,
        empty_segments: Vec::new(),
    };
    recovery.run(&sequences[..start], &sequences[start..])
}

/// Builds the error for a failed operation on a segment, or on the directory if `sequence` is 0.
fn failed(fs: &dyn WalFs, operation: &'static str, sequence: u32, source: io::Error) -> WalError {
    let file = if sequence == 0 {
        String::new()
    } else {
        segment::name(sequence)
    };
    WalError::Io {
        operation,
        file: fs.describe(&file),
        source,
    }
}

fn corrupt(fs: &dyn WalFs, sequence: u32, at: usize, reason: String) -> WalError {
    WalError::Corrupt {
        file: fs.describe(&segment::name(sequence)),
        offset: at as u64,
        reason,
    }
}

fn remove_unfinished(fs: &dyn WalFs) -> Result<(), WalError> {
    let names = fs
        .list()
        .map_err(|source| failed(fs, "list the directory of", 0, source))?;
    for name in names.iter().filter(|name| segment::is_unfinished(name)) {
        let remove = fs.remove(name);
        remove.map_err(|source| WalError::Io {
            operation: "remove",
            file: fs.describe(name),
            source,
        })?;
    }
    Ok(())
}

fn fresh(fs: &dyn WalFs, options: &WalOptions) -> Result<RecoveredState, WalError> {
    let size = options.segment_size(1);
    let empty = segment::prepare(fs, 1, size, &AtomicBool::new(false));
    let empty = empty.map_err(|source| failed(fs, "create", 1, source))?;
    Ok(RecoveredState {
        index: Index::default(),
        log_state: LogState::default(),
        segments: vec![(1, Arc::clone(&empty.file), 0)],
        active: empty.into(),
        empty: None,
        leftover: Vec::new(),
        torn_tail: None,
    })
}

struct Recovery<'a> {
    fs: &'a dyn WalFs,
    options: &'a WalOptions,
    index: Index,
    log_state: LogState,
    /// Whether the first segment read starts with the very first entry.
    knows_start: bool,
    segments: Vec<(u32, Arc<dyn WalFile>, u64)>,
    /// The segment being read.
    bytes: Vec<u8>,
    /// The last batch of the previous segment, as long as nothing proves that it was synced.
    unproven: Option<Unproven>,
    /// The segments after the active one that hold nothing but zeros.
    empty_segments: Vec<EmptySegment>,
}

/// Bytes that were read, but perhaps only from the page cache: the process may have died before or during their sync.
struct Unproven {
    file: Arc<dyn WalFile>,
    sequence: u32,
    offset: u64,
    bytes: Vec<u8>,
}

/// The end of the records in a segment.
struct SegmentEnd {
    at: usize,
    /// `None` if they end with a seal.
    frame_error: Option<FrameError>,
    /// The synced offset according to this segment's batch headers.
    synced: usize,
    size: u64,
}

impl Recovery<'_> {
    fn run(mut self, older: &[u32], run: &[u32]) -> Result<RecoveredState, WalError> {
        for (at, &sequence) in run.iter().enumerate() {
            let file = self.load(sequence)?;
            let segment_end = self.replay(sequence, at == 0)?;
            if segment_end.at == 0 && at == 0 && !(sequence == 1 && older.is_empty()) {
                // The segment's header should describe the earlier log, but the segment is empty.
                self.check_torn_tail(sequence, 0, &segment_end, &run[1..])?;
                return Err(self.missing(sequence - 1));
            }
            self.segments
                .push((sequence, Arc::clone(&file), segment_end.at as u64));
            if segment_end.frame_error.is_none() {
                self.unproven = Some(Unproven {
                    file,
                    sequence,
                    offset: segment_end.synced as u64,
                    bytes: self.bytes[segment_end.synced..segment_end.at].to_vec(),
                });
                continue;
            }
            self.check_torn_tail(sequence, segment_end.at, &segment_end, &run[at + 1..])?;
            return self.finish(sequence, &file, &segment_end, older, &run[at + 1..]);
        }
        // Every segment is sealed, so the last one must have a successor.
        Err(self.missing(run[run.len() - 1].saturating_add(1)))
    }

    fn load(&mut self, sequence: u32) -> Result<Arc<dyn WalFile>, WalError> {
        let mut bytes = std::mem::take(&mut self.bytes);
        let loaded = load(self.fs, sequence, &mut bytes);
        self.bytes = bytes;
        loaded
    }

    /// Replays all records of the loaded segment.
    fn replay(&mut self, sequence: u32, is_first: bool) -> Result<SegmentEnd, WalError> {
        let mut segment_end = SegmentEnd {
            at: 0,
            frame_error: None,
            synced: 0,
            size: self.bytes.len() as u64,
        };
        let bytes = std::mem::take(&mut self.bytes);
        let replayed = self.replay_frames(&bytes, sequence, is_first, &mut segment_end);
        self.bytes = bytes;
        replayed.map(|()| segment_end)
    }

    fn replay_frames(
        &mut self,
        bytes: &[u8],
        sequence: u32,
        is_first: bool,
        segment_end: &mut SegmentEnd,
    ) -> Result<(), WalError> {
        let fs = self.fs;
        let corrupt = |at: usize, reason: String| corrupt(fs, sequence, at, reason);
        loop {
            let at = segment_end.at;
            let found = match frame::parse(bytes, at, sequence) {
                // The checksum is valid, so this is not a torn write.
                Err(frame_error @ FrameError::Kind(_)) => {
                    return Err(corrupt(at, frame_error.to_string()));
                }
                Err(frame_error) => {
                    segment_end.frame_error = Some(frame_error);
                    return Ok(());
                }
                Ok(found) => found,
            };
            let is_misplaced = match found.kind {
                Kind::Segment => at != 0,
                Kind::Batch => at == 0 || found.index != at as u64 || found.term > found.index,
                _ => at <= Header::FRAME,
            };
            if is_misplaced {
                return Err(corrupt(
                    at,
                    format!("a {:?} record is not allowed at this offset", found.kind),
                ));
            }
            // In a vote this is a member's id.
            if found.index > MAX_INDEX && found.kind != Kind::Vote {
                return Err(corrupt(at, "the index is impossibly high".to_owned()));
            }
            match found.kind {
                Kind::Segment => {
                    let header = match Header::decode(&found) {
                        Ok(Some(header)) if found.index == u64::from(sequence) => header,
                        Ok(_) => {
                            return Err(corrupt(
                                at,
                                "the segment header is of another segment".to_owned(),
                            ));
                        }
                        Err(found) => {
                            let file = self.fs.describe(&segment::name(sequence));
                            return Err(WalError::NewerFormat {
                                file,
                                found,
                                known: FORMAT,
                            });
                        }
                    };
                    self.check_header(sequence, &header, bytes.len(), is_first)?;
                    segment_end.size = header.size;
                    if is_first {
                        self.index =
                            Index::starting_after(header.log_state.last, header.log_state.purged);
                        self.log_state = header.log_state;
                        self.knows_start = header.log_state.last.is_none();
                    }
                    // Its first frame was written after the previous segment was synced to its end.
                    self.unproven = None;
                }
                Kind::Batch => {
                    segment_end.synced = usize::try_from(found.term).unwrap_or(at).min(at)
                }
                Kind::Blank | Kind::Commands | Kind::Membership => {
                    if found.kind == Kind::Membership && Membership::decode(found.payload).is_err()
                    {
                        return Err(corrupt(at, "a membership cannot be decoded".to_owned()));
                    }
                    let offset = u32::try_from(at)
                        .map_err(|_| corrupt(at, "the segment is too large".to_owned()))?;
                    let appended = self.index.append(found.id(), Location { sequence, offset });
                    appended.map_err(|error| corrupt(at, error.to_string()))?;
                }
                Kind::Vote => {
                    let vote = found.to_vote();
                    self.log_state.vote =
                        Some(vote.ok_or_else(|| corrupt(at, "a vote cannot be read".to_owned()))?);
                }
                Kind::Truncate => {
                    let truncated = self.index.truncate(found.to_optional_id());
                    truncated.map_err(|error| corrupt(at, error.to_string()))?;
                }
                Kind::Purge => {
                    self.index.purge(found.id());
                }
                Kind::Committed => self.log_state.committed = found.to_optional_id(),
                Kind::Seal => {
                    segment_end.at += found.size();
                    return Ok(());
                }
            }
            self.log_state.last = self.index.last();
            self.log_state.purged = self.index.purged();
            segment_end.at += found.size();
        }
    }

    fn check_header(
        &self,
        sequence: u32,
        header: &Header,
        size: usize,
        is_first: bool,
    ) -> Result<(), WalError> {
        let WalOptions {
            cluster_id: cluster,
            member_id: member,
            ..
        } = *self.options;
        if (header.cluster, header.member) != (cluster, member) {
            let file = self.fs.describe(&segment::name(sequence));
            let (found_cluster, found_member) = (header.cluster, header.member);
            return Err(WalError::IdMismatch {
                file,
                found_cluster,
                found_member,
                cluster,
                member,
            });
        }
        if (size as u64) < header.size {
            let reason = format!(
                "the file ends here, but it was created with {} bytes",
                header.size
            );
            return Err(corrupt(self.fs, sequence, size, reason));
        }
        if !is_first && header.log_state != self.log_state {
            let reason = "the segment does not continue the one before it".to_owned();
            return Err(corrupt(self.fs, sequence, 0, reason));
        }
        Ok(())
    }

    /// A bad frame is corruption if anything after it proves that it was synced.
    fn check_torn_tail(
        &mut self,
        sequence: u32,
        at: usize,
        segment_end: &SegmentEnd,
        later: &[u32],
    ) -> Result<(), WalError> {
        let reason = segment_end
            .frame_error
            .map_or_else(String::new, |frame_error| frame_error.to_string());
        if let Some(proof) = frame::find_sync_proof(&self.bytes, at, sequence) {
            let reason = format!(
                "{reason}, though the record at byte {proof} was written after it was synced"
            );
            return Err(corrupt(self.fs, sequence, at, reason));
        }
        let mut bytes = Vec::new();
        for &later in later {
            let empty = empty(self.fs, later);
            if let Some(empty) = empty.map_err(|source| failed(self.fs, "read", later, source))? {
                self.empty_segments.push(empty);
                continue;
            }
            load(self.fs, later, &mut bytes)?;
            let begins = frame::parse(&bytes, 0, later).is_ok();
            if begins || frame::find_sync_proof(&bytes, 0, later).is_some() {
                let reason = format!(
                    "{reason}, though the log continues in {}",
                    segment::name(later)
                );
                return Err(corrupt(self.fs, sequence, at, reason));
            }
        }
        Ok(())
    }

    /// Truncates the torn tail, makes the rest durable, and checks that no segment is missing at the start.
    fn finish(
        mut self,
        sequence: u32,
        file: &Arc<dyn WalFile>,
        segment_end: &SegmentEnd,
        older: &[u32],
        later: &[u32],
    ) -> Result<RecoveredState, WalError> {
        // The log may begin in the middle only if everything before is purged.
        let begins = self.log_state.purged.map_or(0, |purged| purged.index + 1);
        if !self.knows_start && self.index.first() > begins {
            return Err(self.missing(self.segments[0].0.saturating_sub(1)));
        }
        let held = self.bytes[segment_end.at / BLOCK * BLOCK..segment_end.at].to_vec();
        let wrote = |source| failed(self.fs, "repair the end of", sequence, source);
        let written = frame::written_end(&self.bytes);
        let mut torn_tail = None;
        if written > segment_end.at {
            // If the tail stayed, its frames could later be mistaken for the continuation of a shorter batch.
            zero(&**file, segment_end.at, written).map_err(wrote)?;
            torn_tail = Some(TornTail {
                file: self.fs.describe(&segment::name(sequence)),
                offset: segment_end.at as u64,
                bytes: (written - segment_end.at) as u64,
                reason: segment_end
                    .frame_error
                    .map_or_else(String::new, |frame_error| frame_error.to_string()),
            });
        }
        // The last batch may have been read from the page cache after its sync failed or never ran. The kernel may
        // consider such pages clean, so they are rewritten before they are synced.
        if let Some(Unproven {
            file,
            sequence,
            offset,
            bytes,
        }) = self.unproven.take()
        {
            let again = file
                .write_at(offset, &bytes)
                .and_then(|()| file.sync_data());
            again.map_err(|source| failed(self.fs, "write the end of", sequence, source))?;
        }
        file.write_at(
            segment_end.synced as u64,
            &self.bytes[segment_end.synced..segment_end.at],
        )
        .map_err(wrote)?;
        file.sync_data().map_err(wrote)?;
        let empty = self.keep_one_empty(later)?;
        self.fs
            .sync_dir()
            .map_err(|source| failed(self.fs, "sync the directory of", 0, source))?;

        let needed = self
            .index
            .first_location()
            .map_or(sequence, |location| location.sequence);
        let unneeded = self
            .segments
            .iter()
            .take_while(|(sequence, ..)| *sequence < needed)
            .count();
        let mut leftover = older.to_vec();
        leftover.extend(
            self.segments
                .drain(..unneeded)
                .map(|(sequence, ..)| sequence),
        );
        let end = segment_end.at as u64;
        Ok(RecoveredState {
            index: self.index,
            log_state: self.log_state,
            segments: self.segments,
            active: ActiveSegment {
                sequence,
                file: Arc::clone(file),
                size: segment_end.size,
                end,
                held,
            },
            empty,
            leftover,
            torn_tail,
        })
    }

    /// Segments after the active one hold nothing. Keeps the next one, cleared if necessary, and removes the others.
    fn keep_one_empty(&mut self, later: &[u32]) -> Result<Option<EmptySegment>, WalError> {
        let mut kept = None;
        for (at, &sequence) in later.iter().enumerate() {
            let known = self
                .empty_segments
                .iter()
                .position(|one| one.sequence == sequence);
            let (empty, written) = match known {
                Some(location) => (self.empty_segments.swap_remove(location), 0),
                None => {
                    let file = self.load(sequence)?;
                    let size = self.bytes.len() as u64;
                    let empty = EmptySegment {
                        sequence,
                        file,
                        size,
                    };
                    (empty, frame::written_end(&self.bytes))
                }
            };
            let repair = |source| failed(self.fs, "clear", sequence, source);
            if at > 0 || empty.size < 2 * Header::FRAME as u64 {
                self.fs.remove(&segment::name(sequence)).map_err(repair)?;
                continue;
            }
            if written > 0 {
                zero(&*empty.file, 0, written)
                    .and_then(|()| empty.file.sync_data())
                    .map_err(repair)?;
            }
            kept = Some(empty);
        }
        Ok(kept)
    }

    fn missing(&self, sequence: u32) -> WalError {
        WalError::Missing {
            file: self.fs.describe(&segment::name(sequence)),
        }
    }
}

/// Reads a whole segment.
pub(super) fn load(
    fs: &dyn WalFs,
    sequence: u32,
    bytes: &mut Vec<u8>,
) -> Result<Arc<dyn WalFile>, WalError> {
    let mut read = || {
        let file = fs.open(&segment::name(sequence))?;
        let size = usize::try_from(file.size()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        bytes.resize(size, 0);
        let read = file.read_at(0, bytes)?;
        bytes.truncate(read);
        Ok(file)
    };
    read().map_err(|source| failed(fs, "read", sequence, source))
}

/// Returns the segment if it holds only zeros. Nearly every start finds one, and this avoids loading its 64 MiB.
fn empty(fs: &dyn WalFs, sequence: u32) -> io::Result<Option<EmptySegment>> {
    const STEP: usize = 256 << 10;
    let file = fs.open(&segment::name(sequence))?;
    let size = file.size()?;
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(STEP).min(STEP)];
    for at in (0..size).step_by(STEP) {
        let read = file.read_at(at, &mut bytes)?;
        if frame::written_end(&bytes[..read]) > 0 {
            return Ok(None);
        }
    }
    Ok(Some(EmptySegment {
        sequence,
        file,
        size,
    }))
}

fn zero(file: &dyn WalFile, from: usize, to: usize) -> io::Result<()> {
    const STEP: usize = 1 << 20;
    let zeros = vec![0; STEP.min(to - from)];
    let mut at = from;
    while at < to {
        let step = STEP.min(to - at);
        file.write_at(at as u64, &zeros[..step])?;
        at += step;
    }
    Ok(())
}

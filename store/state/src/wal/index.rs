//! The in-memory index of the WAL: its entries and their locations on disk.
//!
//! Recovery and the running WAL use the same index, so a replayed record has the same effect as when it was written.
//! Invariants:
//! - entries `first..end` are contiguous; `last` is the id of `end - 1`, or of the purged entry before `first` if there
//!   are none;
//! - everything up to `purged` is gone, so `first > purged`;
//! - locations are monotonic: an entry is in the same segment as its predecessor or in a later one.

use std::collections::VecDeque;

use crate::types::entry::LogId;

/// Where an entry's frame starts. Eight bytes, since there is one for each entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    /// The segment; 0 if the entry is not written yet.
    pub(super) sequence: u32,
    pub(super) offset: u32,
}

impl Location {
    pub(super) const UNWRITTEN: Self = Self {
        sequence: 0,
        offset: 0,
    };
}

#[derive(Debug, Default)]
pub(super) struct Index {
    first: u64,
    locations: VecDeque<Location>,
    last: Option<LogId>,
    purged: Option<LogId>,
}

/// A change that would leave a gap in the log or restore purged entries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidChange {
    #[error("entry {found} follows entry {last}")]
    Gap { found: u64, last: u64 },
    #[error("the log cannot be truncated before entry {to}, which it does not have")]
    Truncate { to: u64 },
}

impl Index {
    /// Creates an index that starts after the entries of earlier segments.
    pub(super) fn starting_after(last: Option<LogId>, purged: Option<LogId>) -> Self {
        let first = last.map_or(0, |last| last.index + 1);
        Self {
            first,
            locations: VecDeque::new(),
            last,
            purged,
        }
    }

    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn end(&self) -> u64 {
        self.first + self.locations.len() as u64
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.last
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// Returns the location of an entry, if it exists.
    pub(super) fn location(&self, index: u64) -> Option<Location> {
        let at = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.locations.get(at).copied()
    }

    /// Records where an entry was written. Does nothing if the entry has since been removed.
    pub(super) fn set_location(&mut self, index: u64, location: Location) {
        let at = index
            .checked_sub(self.first)
            .and_then(|at| usize::try_from(at).ok());
        if let Some(slot) = at.and_then(|at| self.locations.get_mut(at)) {
            *slot = location;
        }
    }

    /// Appends an entry. An empty log accepts any first index: the caller decides where the log starts.
    pub(super) fn append(&mut self, id: LogId, location: Location) -> Result<(), InvalidChange> {
        match self.last {
            Some(last) if id.index != last.index + 1 => {
                return Err(InvalidChange::Gap {
                    found: id.index,
                    last: last.index,
                });
            }
            Some(_) => {}
            None => self.first = id.index,
        }
        self.locations.push_back(location);
        self.last = Some(id);
        Ok(())
    }

    /// Removes everything after `last`, and returns how many entries that were. Replay may truncate to before
    /// the first entry it has seen: into segments that are gone because all they held was purged later.
    pub(super) fn truncate(&mut self, last: Option<LogId>) -> Result<usize, InvalidChange> {
        let end = last.map_or(0, |last| last.index + 1);
        if end > self.end() || self.purged.is_some_and(|purged| end <= purged.index) {
            return Err(InvalidChange::Truncate { to: end });
        }
        let kept = usize::try_from(end.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let removed = self.locations.len().saturating_sub(kept);
        self.locations.truncate(kept);
        self.first = self.first.min(end);
        self.last = last;
        Ok(removed)
    }

    /// Removes everything up to `to`, even beyond the last entry, and returns the number of entries removed.
    pub(super) fn purge(&mut self, to: LogId) -> usize {
        if self.purged.is_some_and(|purged| purged.index >= to.index) {
            return 0;
        }
        self.purged = Some(to);
        let gone = usize::try_from((to.index + 1).saturating_sub(self.first)).unwrap_or(usize::MAX);
        let removed = gone.min(self.locations.len());
        self.locations.drain(..removed);
        self.first = self.first.max(to.index + 1);
        if self.last.is_none_or(|last| last.index < to.index) {
            self.last = Some(to);
        }
        removed
    }

    /// Returns the location of the first entry, if it is written. Earlier segments are no longer needed.
    pub(super) fn first_location(&self) -> Option<Location> {
        self.locations
            .front()
            .copied()
            .filter(|location| *location != Location::UNWRITTEN)
    }
}

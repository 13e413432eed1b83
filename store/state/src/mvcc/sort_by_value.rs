//! Sorting by value. Only this sort target has to read values, so its memory use is bounded.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::response_budget::{KEY_OVERHEAD, MAX_RESPONSE_BYTES};
use crate::types::record::{IndexEntry, Record};

/// The first `limit` records in value order, of those added so far.
pub(super) struct TopK {
    /// A max-heap: the top record is evicted next.
    kept: BinaryHeap<Ranked>,
    limit: usize,
    descends: bool,
    /// The total size of the kept records.
    bytes: u64,
}

/// A record in a sort by value. The greater one of two comes later.
struct Ranked {
    /// The index entry as the range found it, possibly without its value.
    entry: IndexEntry,
    record: Record,
    descends: bool,
}

impl TopK {
    pub(super) fn new(limit: usize, descends: bool) -> Self {
        Self {
            kept: BinaryHeap::new(),
            limit,
            descends,
            bytes: 0,
        }
    }

    /// Adds `record`, the full record of an index entry. Returns false if the kept records exceed the response limit.
    pub(super) fn add(&mut self, entry: IndexEntry, record: Record) -> bool {
        self.bytes += weight(&record);
        self.kept.push(Ranked {
            entry,
            record,
            descends: self.descends,
        });
        if self.kept.len() > self.limit
            && let Some(last) = self.kept.pop()
        {
            self.bytes -= weight(&last.record);
        }
        self.bytes <= MAX_RESPONSE_BYTES
    }

    /// Returns the kept index entries with their full records, in order.
    pub(super) fn into_sorted(self) -> impl Iterator<Item = (IndexEntry, Record)> {
        let mut kept = self.kept.into_vec();
        kept.sort_unstable();
        kept.into_iter().map(|ranked| (ranked.entry, ranked.record))
    }
}

fn weight(record: &Record) -> u64 {
    record.encoded().len() as u64 + KEY_OVERHEAD
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_value = self.record.value().cmp(other.record.value());
        let by_value = if self.descends {
            by_value.reverse()
        } else {
            by_value
        };
        // Equal values stay in the order of keys.
        by_value.then_with(|| self.record.key().cmp(other.record.key()))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

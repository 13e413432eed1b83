//! Sorting by value. Only this order has to read the values, so the bytes that it holds are bounded.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::room::{ANSWER_BYTES, KEY_BYTES};
use crate::types::record::{Record, Tip};

/// The first records of a sort by value, as many as the limit wants, of those added so far.
pub(super) struct First {
    /// On top is the record that is left out next.
    kept: BinaryHeap<Ranked>,
    limit: usize,
    descends: bool,
    /// The weight of all kept records.
    bytes: u64,
}

/// A record in a sort by value. The greater one of two comes later.
struct Ranked {
    /// As the range found it, perhaps without the value.
    tip: Tip,
    record: Record,
    descends: bool,
}

impl First {
    pub(super) fn new(limit: usize, descends: bool) -> Self {
        Self {
            kept: BinaryHeap::new(),
            limit,
            descends,
            bytes: 0,
        }
    }

    /// Adds a record; false if the kept ones weigh more than an answer may. `record` is the whole record of `tip`.
    pub(super) fn add(&mut self, tip: Tip, record: Record) -> bool {
        self.bytes += weight(&record);
        self.kept.push(Ranked {
            tip,
            record,
            descends: self.descends,
        });
        if self.kept.len() > self.limit
            && let Some(last) = self.kept.pop()
        {
            self.bytes -= weight(&last.record);
        }
        self.bytes <= ANSWER_BYTES
    }

    /// All kept records in their order: each tip as it was found, and the whole record.
    pub(super) fn into_sorted(self) -> impl Iterator<Item = (Tip, Record)> {
        let mut kept = self.kept.into_vec();
        kept.sort_unstable();
        kept.into_iter().map(|ranked| (ranked.tip, ranked.record))
    }
}

fn weight(record: &Record) -> u64 {
    record.encoded().len() as u64 + KEY_BYTES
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

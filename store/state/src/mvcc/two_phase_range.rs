//! Two-phase ranges: first select the keys and their sizes, then read values on demand.
//!
//! The first phase reads no values from the engine. So a response of any size needs about 16 bytes per key, plus the
//! key itself at an older revision whose view is not retained.

use std::ops::Range;
use std::sync::Arc;

use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_proto::etcd::etcdserverpb::range_request::SortTarget;

use super::pins::Pin;
use super::range::{self, Interval, RangeOptions, RangeTotals, Selection, load_record};
use super::reader::View;
use crate::engine::{StateEngine, Step};
use crate::types::error::StoreError;
use crate::types::record::{IndexEntry, Record};

/// The maximum size of a page, unless a single record is larger.
const MAX_PAGE_BYTES: u64 = 1 << 20;
/// The maximum number of records in a page.
const MAX_PAGE_KEYS: usize = 10_000;
/// Up to this many values of a page use point reads; more use one scan.
const MAX_POINT_READS: usize = 16;

/// Size of the reference counts of an `Arc` allocation.
const ARC_OVERHEAD: usize = 16;

/// The keys of a range response, in response order.
#[derive(Debug)]
pub struct SelectedKeys {
    entries: Vec<IndexEntry>,
    /// Live keys in the range, and whether the limit left any out.
    pub totals: RangeTotals,
    /// Bytes of memory that this takes in addition to the index.
    pub memory_bytes: usize,
    revision: i64,
    is_in_key_order: bool,
    keys_only: bool,
    keep_lease: bool,
    /// The view to read from, and the pin that keeps its revision readable.
    source: (Arc<View>, Option<Pin>),
}

impl SelectedKeys {
    pub(crate) fn new(
        request: &RangeRequest,
        mut entries: Vec<IndexEntry>,
        totals: RangeTotals,
        source: (Arc<View>, Option<Pin>),
    ) -> Self {
        let options = RangeOptions::new(request);
        let revision = if request.revision <= 0 {
            source.0.revision
        } else {
            request.revision
        };
        entries.shrink_to_fit();
        let own = entries.iter().filter(|entry| !entry.is_shared());
        let own: usize = own.map(|entry| entry.memory_bytes() + ARC_OVERHEAD).sum();
        Self {
            memory_bytes: entries.len() * size_of::<IndexEntry>() + own,
            entries,
            totals,
            revision,
            is_in_key_order: options.is_in_key_order(),
            keys_only: options.keys_only,
            keep_lease: options.target == SortTarget::Value,
            source,
        }
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The lengths of the encoded records, in their order.
    pub fn encoded_lens(&self) -> impl Iterator<Item = usize> {
        let mut scratch = Vec::new();
        self.entries.iter().map(move |entry| {
            let len = if self.keys_only {
                let record = entry.without_value(&mut scratch, self.keep_lease);
                record.encoded().len() as u64
            } else {
                entry.encoded_len()
            };
            usize::try_from(len).unwrap_or(usize::MAX)
        })
    }

    /// Returns the page that starts at `from`, and whether all of its values are in memory.
    pub fn page(&self, from: usize) -> (Range<usize>, bool) {
        let (mut end, mut bytes, mut is_in_memory) = (from, 0, true);
        for entry in self.entries.iter().skip(from).take(MAX_PAGE_KEYS) {
            bytes += entry.encoded_len();
            if end > from && bytes > MAX_PAGE_BYTES {
                break;
            }
            is_in_memory &= self.keys_only || entry.record().is_some();
            end += 1;
        }
        (from..end, is_in_memory)
    }

    /// The records of a page.
    pub(crate) fn read(&self, page: Range<usize>) -> Result<Vec<Record>, StoreError> {
        let engine = &*self.source.0.engine;
        let entries = self.entries.get(page).unwrap_or_default();
        let mut scratch = Vec::new();
        if self.keys_only {
            let without_value =
                |entry: &IndexEntry| entry.without_value(&mut scratch, self.keep_lease);
            return Ok(entries.iter().map(without_value).collect());
        }
        let missing = entries
            .iter()
            .filter(|entry| entry.record().is_none())
            .count();
        if self.is_in_key_order && missing > MAX_POINT_READS {
            self.scan(engine, entries)
        } else {
            entries
                .iter()
                .map(|entry| load_record(engine, entry))
                .collect()
        }
    }

    fn scan(
        &self,
        engine: &dyn StateEngine,
        entries: &[IndexEntry],
    ) -> Result<Vec<Record>, StoreError> {
        let mut records = Vec::with_capacity(entries.len());
        let Some(first) = entries.first() else {
            return Ok(records);
        };
        let all = Selection::Interval(Interval {
            start: first.key(),
            end: None,
        });
        range::versions(engine, &all, self.revision, &mut |stored| {
            let Some(entry) = entries.get(records.len()) else {
                return Ok(Step::Stop);
            };
            let (_, _, record) = crate::schema::kv_value(stored)?;
            // A filter may have left keys out.
            if record.key() == entry.key() {
                records.push(record);
            }
            let is_done = records.len() == entries.len();
            Ok(if is_done { Step::Stop } else { Step::Next })
        })?;
        if records.len() < entries.len() {
            return Err(StoreError::corrupt(
                "a key of the index has no version in column family kv",
            ));
        }
        Ok(records)
    }
}

//! Evaluation of range requests: key selection, revision, filters, sorting and limit.

use std::cell::RefCell;
use std::cmp::Ordering;

use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};

use super::index::Index;
use super::pagination_views::RetainedViews;
use super::response_budget::ResponseBudget;
use super::sort_by_value::TopK;
use super::work_budget::WorkBudget;
use crate::engine::{StateEngine, Step};
use crate::schema;
use crate::schema::{ColumnFamily, Op};
use crate::types::error::StoreError;
use crate::types::record::{IndexEntry, Record};
use crate::types::response::RequestError;

/// The number of point reads of evicted values after which a range or compare switches to a scan.
pub(super) const MAX_POINT_READS: usize = 16;
/// Bytes of values that a range at an older revision buffers; further values are read again later.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// Unneeded versions that a scan steps over before it seeks.
const MAX_STEPS_BEFORE_SEEK: usize = 4;

/// The result of a range.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeResult {
    /// The records, in the requested order.
    pub records: Vec<Record>,
    /// Live keys in the range, including those that limit and filters left out.
    pub count: i64,
    /// Whether the limit left keys out.
    pub more: bool,
}

/// The result of a range, without its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeTotals {
    /// Live keys in the range, including those that limit and filters left out.
    pub count: i64,
    /// Whether the limit left keys out.
    pub more: bool,
}

/// The totals of a range, or the request error. The totals are meaningless if a budget was exceeded.
pub(crate) type RangeOutcome = Result<Result<RangeTotals, RequestError>, StoreError>;

/// The result of an aborted range. The caller detects the abort from the budget that it passed.
const ABORTED: RangeOutcome = Ok(Ok(RangeTotals {
    count: 0,
    more: false,
}));

/// A half-open key range, optionally unbounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// The exclusive end.
    pub end: Option<&'a [u8]>,
}

/// The keys that a request selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection<'a> {
    /// One key.
    Key(&'a [u8]),
    /// All keys of an interval.
    Interval(Interval<'a>),
}

/// The data sources and limits of a read.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) index: &'a Index,
    /// The revision that `index` shows.
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) engine: &'a dyn StateEngine,
    /// Whether the engine already holds all that `index` shows.
    pub(crate) is_written: bool,
    /// Called with each record whose value was not in memory.
    pub(crate) missed: Option<&'a dyn Fn(&Record)>,
    /// The limit on the response size, if any.
    pub(crate) budget: Option<&'a ResponseBudget>,
    /// The limit on the work done, if any.
    pub(crate) work_budget: Option<&'a WorkBudget<'a>>,
    /// If set, collects the index entries of the response, and evicted values are not read.
    pub(crate) entries: Option<&'a RefCell<Vec<IndexEntry>>>,
    /// Views that show older revisions.
    pub(crate) retained: Option<&'a RetainedViews>,
}

impl<'a> Selection<'a> {
    /// By etcd's convention: an empty `range_end` means one key, a single zero byte means that there is no end.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::Key(key),
            [0] => Self::Interval(Interval {
                start: key,
                end: None,
            }),
            end => Self::Interval(Interval {
                start: key,
                end: Some(end),
            }),
        }
    }

    /// Returns whether a key is selected.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => key == *only,
            Self::Interval(Interval { start, end }) => {
                key >= *start && end.is_none_or(|end| key < end)
            }
        }
    }

    /// The bounds in column family `kv`.
    fn bounds(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let (mut from, mut to) = (Vec::new(), Vec::new());
        match *self {
            Self::Key(key) => {
                schema::put_kv_prefix(&mut from, key);
                schema::put_kv_after(&mut to, key);
                (from, Some(to))
            }
            Self::Interval(Interval { start, end }) => {
                schema::put_kv_bound(&mut from, start);
                let to = end.map(|end| {
                    schema::put_kv_bound(&mut to, end);
                    to
                });
                (from, to)
            }
        }
    }
}

impl Source<'_> {
    /// Charges for items in memory. Returns false if the work budget is exceeded.
    pub(super) fn spend(&self, items: usize) -> bool {
        self.work_budget
            .is_none_or(|work_budget| work_budget.spend(items as u64))
    }

    /// Like [`Source::spend`], for one item read from the engine.
    pub(super) fn reads(&self, len: u64) -> bool {
        self.work_budget
            .is_none_or(|work_budget| work_budget.read(len))
    }

    /// Returns whether only one page is read, which may end anywhere and does not count the keys of the range.
    fn is_page(&self) -> bool {
        self.budget.is_some_and(|budget| budget.is_page)
    }
}

/// The normalized options of a range request.
pub(super) struct RangeOptions<'a> {
    selection: Selection<'a>,
    limit: usize,
    order: SortOrder,
    pub(super) target: SortTarget,
    pub(super) keys_only: bool,
    request: &'a RangeRequest,
}

impl<'a> RangeOptions<'a> {
    pub(super) fn new(request: &'a RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).unwrap_or(0);
        Self {
            selection: Selection::new(&request.key, &request.range_end),
            limit: if limit == 0 { usize::MAX } else { limit },
            order: request.sort_order(),
            target: request.sort_target(),
            keys_only: request.keys_only,
            request,
        }
    }

    fn has_filters(&self) -> bool {
        let request = self.request;
        request.min_mod_revision != 0
            || request.max_mod_revision != 0
            || request.min_create_revision != 0
            || request.max_create_revision != 0
    }

    /// Returns whether the response is the first keys in key order, so that nothing has to be buffered.
    fn is_plain(&self) -> bool {
        self.is_in_key_order() && !self.has_filters()
    }

    pub(super) fn is_in_key_order(&self) -> bool {
        self.target == SortTarget::Key && self.order != SortOrder::Descend
    }

    /// How many keys, in key order, are collected before sorting.
    ///
    /// Without an order but with a target other than the key, etcd sorts only the first `limit + 1`.
    fn collected(&self) -> usize {
        if self.order == SortOrder::None && !self.has_filters() {
            self.limit.saturating_add(1)
        } else {
            usize::MAX
        }
    }

    /// Returns how many of the `keys` keys in the range are examined at the latest revision.
    pub(super) fn keys_examined(&self, keys: u64) -> u64 {
        let max = if self.is_plain() {
            self.limit
        } else {
            self.collected()
        };
        keys.min(max as u64)
    }

    fn passes_filters(&self, entry: &IndexEntry) -> bool {
        let meta = entry.meta();
        let within =
            |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
        let request = self.request;
        within(
            meta.mod_revision,
            request.min_mod_revision,
            request.max_mod_revision,
        ) && within(
            meta.create_revision,
            request.min_create_revision,
            request.max_create_revision,
        )
    }
}

/// Evaluates a range; the records go to `visit` in the requested order.
pub(crate) fn range(
    source: &Source<'_>,
    request: &RangeRequest,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let requested = request.revision;
    if requested > source.revision {
        return Ok(Err(RequestError::FutureRevision {
            requested,
            current: source.revision,
        }));
    }
    if requested > 0 && requested < source.compact_revision {
        let compacted = source.compact_revision;
        return Ok(Err(RequestError::Compacted {
            requested,
            compacted,
        }));
    }
    let options = RangeOptions::new(request);
    if requested <= 0 || requested == source.revision {
        range_in_index(source, &options, visit)
    } else if let Some(retained_view) = source
        .retained
        .and_then(|retained| retained.find(requested))
    {
        let retained_view = Source {
            index: &retained_view.index,
            revision: requested,
            missed: None,
            ..*source
        };
        range_in_index(&retained_view, &options, visit)
    } else {
        range_in_engine(source, &options, requested, visit)
    }
}

/// Evaluates a range over index entries from the caller, which must be the whole selection in key order.
pub(crate) fn range_over(
    source: &Source<'_>,
    request: &RangeRequest,
    entries: Vec<IndexEntry>,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let options = RangeOptions::new(request);
    let count = entries.len();
    if request.count_only {
        return totals(count, false);
    }
    sort_and_emit(
        source,
        &options,
        entries.into_iter().take(options.collected()).collect(),
        count,
        visit,
    )
}

/// Evaluates a range at the revision of the index.
fn range_in_index(
    source: &Source<'_>,
    options: &RangeOptions<'_>,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let interval = match options.selection {
        Selection::Key(key) => {
            let entry = source.index.get(key);
            let count = usize::from(entry.is_some());
            return match entry {
                Some(entry) if !options.request.count_only => {
                    if options.passes_filters(entry) {
                        Emitter::new(source, options).emit(entry, visit)?;
                    }
                    totals(count, false)
                }
                _ => totals(count, false),
            };
        }
        Selection::Interval(interval) => interval,
    };
    if options.request.count_only {
        return totals(source.index.count(&interval), false);
    }
    let entries = source.index.range(&interval);
    let count = entries.len();
    if !options.is_plain() {
        // Collecting and sorting cost more than streaming.
        if !source.spend(4 * count.min(options.collected())) {
            return ABORTED;
        }
        let collected = entries.take(options.collected());
        return sort_and_emit(
            source,
            options,
            candidates(options, collected),
            count,
            visit,
        );
    }
    if !source.is_page() && !source.spend(count.min(options.limit)) {
        return ABORTED;
    }
    let mut emitter = Emitter::new(source, options);
    for (pos, entry) in entries.take(options.limit).enumerate() {
        if source.is_page() && !source.spend(1) {
            return ABORTED;
        }
        if emitter.point_reads == MAX_POINT_READS && source.is_written && !options.keys_only {
            let rest = Selection::Interval(Interval {
                start: entry.key(),
                ..interval
            });
            let mut remaining = count.min(options.limit) - pos;
            let work_budget = source.work_budget;
            versions_within(
                source.engine,
                &rest,
                source.revision,
                work_budget,
                &mut |stored| {
                    emitter.emit_stored(stored, visit)?;
                    remaining -= 1;
                    let is_done = remaining == 0 || emitter.is_full();
                    Ok(if is_done { Step::Stop } else { Step::Next })
                },
            )?;
            break;
        }
        emitter.emit(entry, visit)?;
        if emitter.is_full() {
            break;
        }
    }
    totals(count, count > options.limit)
}

/// Evaluates a range at a revision that only the engine shows.
fn range_in_engine(
    source: &Source<'_>,
    options: &RangeOptions<'_>,
    revision: i64,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let is_counting = options.request.count_only;
    if options.is_plain() && !is_counting {
        return range_in_engine_by_key(source, options, revision, visit);
    }
    let mut entries = Vec::new();
    let mut count = 0;
    let wanted = if is_counting { 0 } else { options.collected() };
    // In a transaction only emitted records count against the response budget, as in `range_in_index`: which of the two
    // evaluates a range depends on batch boundaries, and must not change the response. So memory is bounded by
    // evicting values.
    let strips_values =
        source.entries.is_some() || (options.keys_only && options.target != SortTarget::Value);
    let mut kept = 0;
    let (selection, work_budget) = (&options.selection, source.work_budget);
    let mut scratch = Vec::new();
    versions_within(
        source.engine,
        selection,
        revision,
        work_budget,
        &mut |stored| {
            count += 1;
            if entries.len() < wanted {
                let record = schema::kv_value(stored)?.2;
                kept += record.encoded().len();
                let entry = IndexEntry::from(record);
                entries.push(if strips_values || kept > MAX_BUFFERED_BYTES {
                    entry.evict_value(&mut scratch)
                } else {
                    entry
                });
            }
            Ok(Step::Next)
        },
    )?;
    if is_counting {
        return totals(count, false);
    }
    sort_and_emit(source, options, entries, count, visit)
}

/// Like [`range_in_engine`], for a plain range, whose response is in scan order.
fn range_in_engine_by_key(
    source: &Source<'_>,
    options: &RangeOptions<'_>,
    revision: i64,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let mut emitter = Emitter::new(source, options);
    let mut count = 0;
    let (selection, work_budget) = (&options.selection, source.work_budget);
    versions_within(
        source.engine,
        selection,
        revision,
        work_budget,
        &mut |stored| {
            count += 1;
            if count <= options.limit {
                emitter.emit_stored(stored, visit)?;
            }
            // Otherwise the rest is read for the count.
            let is_done = emitter.is_full() || (source.is_page() && count >= options.limit);
            Ok(if is_done { Step::Stop } else { Step::Next })
        },
    )?;
    totals(count, count > options.limit)
}

/// Returns the index entries that can be in the response, in key order, plus one more if there is one. A lock requests
/// the first of thousands of waiters, which needs neither a copy nor a sort of them all.
fn candidates<'a>(
    options: &RangeOptions<'_>,
    entries: impl Iterator<Item = &'a IndexEntry>,
) -> Vec<IndexEntry> {
    let mut entries: Vec<&IndexEntry> = entries
        .filter(|entry| options.passes_filters(entry))
        .collect();
    let kept = options.limit.saturating_add(1);
    if options.target != SortTarget::Value && kept < entries.len() {
        entries.select_nth_unstable_by(kept, |left, right| {
            let order = match options.order {
                SortOrder::Descend => compare(options.target, right, left),
                SortOrder::None | SortOrder::Ascend => compare(options.target, left, right),
            };
            order.then_with(|| left.key().cmp(right.key()))
        });
        entries.truncate(kept);
        entries.sort_unstable_by_key(|entry| entry.key());
    }
    entries.into_iter().cloned().collect()
}

/// Filters, sorts, limits and emits the collected entries.
fn sort_and_emit(
    source: &Source<'_>,
    options: &RangeOptions<'_>,
    mut entries: Vec<IndexEntry>,
    count: usize,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    if options.has_filters() {
        entries.retain(|entry| options.passes_filters(entry));
    }
    if options.target == SortTarget::Value {
        return sort_by_value_and_emit(source, options, entries, count, visit);
    }
    if options.target != SortTarget::Key || options.order == SortOrder::Descend {
        let compare = |left: &IndexEntry, right: &IndexEntry| compare(options.target, left, right);
        match options.order {
            SortOrder::Descend => entries.sort_by(|left, right| compare(right, left)),
            SortOrder::None | SortOrder::Ascend => entries.sort_by(compare),
        }
    }
    let mut emitter = Emitter::new(source, options);
    for entry in entries.iter().take(options.limit) {
        emitter.emit(entry, visit)?;
        if emitter.is_full() {
            break;
        }
    }
    totals(count, entries.len() > options.limit)
}

/// Reads the values of the collected entries, sorts by them, limits and emits.
fn sort_by_value_and_emit(
    source: &Source<'_>,
    options: &RangeOptions<'_>,
    entries: Vec<IndexEntry>,
    count: usize,
    visit: &mut dyn FnMut(&Record),
) -> RangeOutcome {
    let found = entries.len();
    // In a transaction all values count, even those that the limit leaves out: a replay must decide the same.
    let lens = entries.iter().map(IndexEntry::encoded_len);
    if source.budget.is_some_and(|budget| !budget.fits(lens)) {
        return ABORTED;
    }
    let mut top = TopK::new(options.limit, options.order == SortOrder::Descend);
    for entry in entries {
        if entry.record().is_none() && !source.reads(entry.encoded_len()) {
            return ABORTED;
        }
        let record = load_record(source.engine, &entry)?;
        if !top.add(entry, record) {
            return Ok(Err(RequestError::ResponseTooLarge));
        }
    }
    let mut emitter = Emitter::new(source, options);
    for (entry, record) in top.into_sorted() {
        // A caller that collects index entries reads the values again, page by page.
        let entry = if source.entries.is_some() {
            entry
        } else {
            IndexEntry::from(record)
        };
        emitter.emit(&entry, visit)?;
        if emitter.is_full() {
            break;
        }
    }
    totals(count, found > options.limit)
}

fn compare(target: SortTarget, left: &IndexEntry, right: &IndexEntry) -> Ordering {
    match target {
        SortTarget::Key => left.key().cmp(right.key()),
        SortTarget::Version => left.meta().version.cmp(&right.meta().version),
        SortTarget::Create => left
            .meta()
            .create_revision
            .cmp(&right.meta().create_revision),
        SortTarget::Mod => left.meta().mod_revision.cmp(&right.meta().mod_revision),
        // Sorted by `sort_by_value_and_emit`, which has the values.
        SortTarget::Value => Ordering::Equal,
    }
}

/// Turns index entries into the records of a response.
struct Emitter<'a> {
    source: Source<'a>,
    keys_only: bool,
    keep_lease: bool,
    scratch: Vec<u8>,
    /// The number of values read from the engine.
    point_reads: usize,
}

impl<'a> Emitter<'a> {
    fn new(source: &Source<'a>, options: &RangeOptions<'_>) -> Self {
        Self {
            source: *source,
            keys_only: options.keys_only,
            // Sorting by value reads whole versions, of which etcd then strips only the value.
            keep_lease: options.target == SortTarget::Value,
            scratch: Vec::new(),
            point_reads: 0,
        }
    }

    /// Returns whether a record of this length goes into the response.
    fn admits(&self, encoded_len: u64) -> bool {
        let budget = self.source.budget;
        budget.is_none_or(|budget| budget.take(encoded_len) && budget.is_needed)
    }

    /// Returns whether a budget is exhausted.
    fn is_full(&self) -> bool {
        let source = &self.source;
        source.budget.is_some_and(ResponseBudget::is_exceeded)
            || source.work_budget.is_some_and(WorkBudget::is_exceeded)
    }

    fn emit(
        &mut self,
        entry: &IndexEntry,
        visit: &mut dyn FnMut(&Record),
    ) -> Result<(), StoreError> {
        if let Some(entries) = self.source.entries {
            entries.borrow_mut().push(entry.clone());
            return Ok(());
        }
        if self.keys_only {
            let record = entry.without_value(&mut self.scratch, self.keep_lease);
            if self.admits(record.encoded().len() as u64) {
                visit(&record);
            }
        } else if !self.admits(entry.encoded_len()) {
            // Over budget, or the response is not needed.
        } else if let Some(record) = entry.record() {
            visit(record);
        } else {
            self.point_reads += 1;
            if !self.source.reads(entry.encoded_len()) {
                return Ok(());
            }
            let record = load_record(self.source.engine, entry)?;
            if let Some(missed) = self.source.missed {
                missed(&record);
            }
            visit(&record);
        }
        Ok(())
    }

    /// Like [`Emitter::emit`], for a stored version from a scan.
    fn emit_stored(
        &mut self,
        stored: &[u8],
        visit: &mut dyn FnMut(&Record),
    ) -> Result<(), StoreError> {
        let (_, _, encoded) = schema::kv_parts(stored)?;
        if self.source.entries.is_some() || self.keys_only {
            let entry = IndexEntry::from(Record::from_encoded(encoded)?);
            let evicted = entry.evict_value(&mut self.scratch);
            return self.emit(&evicted, visit);
        }
        if self.admits(encoded.len() as u64) {
            visit(&Record::from_encoded(encoded)?);
        }
        Ok(())
    }
}

/// Returns the full record of an index entry, reading it from the engine if its value is evicted.
pub(crate) fn load_record(
    engine: &dyn StateEngine,
    entry: &IndexEntry,
) -> Result<Record, StoreError> {
    if let Some(record) = entry.record() {
        return Ok(record.clone());
    }
    let mut stored_key = Vec::with_capacity(entry.key().len() + 16);
    schema::put_kv_key(&mut stored_key, entry.key(), entry.mod_revision());
    let mut found = None;
    engine.get(ColumnFamily::Kv, &stored_key, &mut |stored| {
        found = Some(schema::kv_value(stored))
    })?;
    match found.transpose()? {
        Some((Op::Put, _, record)) => Ok(record),
        _ => Err(StoreError::corrupt(
            "a key of column family tip has no version in family kv",
        )),
    }
}

/// Visits the stored version, in effect at `revision`, of each live key of a selection, in key order.
pub(crate) fn versions(
    engine: &dyn StateEngine,
    selection: &Selection<'_>,
    revision: i64,
    visit: &mut dyn FnMut(&[u8]) -> Result<Step, StoreError>,
) -> Result<(), StoreError> {
    versions_within(engine, selection, revision, None, visit)
}

/// Like [`versions`], but stops early if the work budget is exceeded.
pub(super) fn versions_within(
    engine: &dyn StateEngine,
    selection: &Selection<'_>,
    revision: i64,
    work_budget: Option<&WorkBudget<'_>>,
    visit: &mut dyn FnMut(&[u8]) -> Result<Step, StoreError>,
) -> Result<(), StoreError> {
    let (from, to) = selection.bounds();
    // The escaped key whose version in effect has been seen.
    let mut done = Vec::new();
    let mut steps = 0;
    let mut failure = None;
    engine.scan(
        ColumnFamily::Kv,
        &from,
        to.as_deref(),
        &mut |stored_key, stored, target| {
            if work_budget.is_some_and(|work_budget| !work_budget.read(stored.len() as u64)) {
                return Step::Stop;
            }
            let step = (|| {
                let found = schema::split_kv_key(stored_key)?;
                let key = found.escaped;
                if key == done {
                    steps += 1;
                    if steps <= MAX_STEPS_BEFORE_SEEK {
                        return Ok(Step::Next);
                    }
                    target.extend_from_slice(key);
                    // Seek past all versions of this key by incrementing its terminator.
                    *target.last_mut().expect("a terminator has two bytes") = 1;
                    return Ok(Step::Seek);
                }
                if found.mod_revision > revision {
                    steps += 1;
                    if steps <= MAX_STEPS_BEFORE_SEEK {
                        return Ok(Step::Next);
                    }
                    steps = 0;
                    target.extend_from_slice(key);
                    target.extend_from_slice(&(!revision.cast_unsigned()).to_be_bytes());
                    return Ok(Step::Seek);
                }
                if found.superseded.is_some() {
                    return Ok(Step::Next);
                }
                steps = 0;
                done.clear();
                done.extend_from_slice(key);
                match schema::kv_op(stored)? {
                    Op::Put => visit(stored),
                    Op::Delete => Ok(Step::Next),
                }
            })();
            step.unwrap_or_else(|error| {
                failure = Some(error);
                Step::Stop
            })
        },
    )?;
    failure.map_or(Ok(()), Err)
}

fn totals(count: usize, more: bool) -> RangeOutcome {
    Ok(Ok(RangeTotals {
        count: i64::try_from(count).unwrap_or(i64::MAX),
        more,
    }))
}

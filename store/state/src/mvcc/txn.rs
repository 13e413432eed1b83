//! Transactions: compares choose the path, checks cover the whole path, then its operations run in order.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};

use super::range::{
    self, Interval, MAX_POINT_READS, RangeTotals, Selection, Source, load_record, versions_within,
};
use super::writer::{Writer, header};
use crate::engine::Step;
use crate::schema;
use crate::types::error::StoreError;
use crate::types::record::{IndexEntry, Record, VersionMeta};
use crate::types::response::RequestError;

/// The maximum bytes of stored values that a transaction writes again with `ignore_value`.
const MAX_REWRITTEN_BYTES: u64 = 64 << 20;

/// The branch that the compares chose, nested transactions included.
pub(super) struct Path<'a> {
    pub(super) succeeded: bool,
    pub(super) steps: Vec<PathStep<'a>>,
}

/// One operation of a path.
pub(super) enum PathStep<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    DeleteRange(&'a DeleteRangeRequest),
    Txn(Path<'a>),
    /// An empty operation.
    Nothing,
}

impl Path<'_> {
    /// Returns whether the response holds keys and values.
    fn has_data(&self) -> bool {
        self.steps.iter().any(|step| match step {
            PathStep::Range(_) => true,
            PathStep::Put(request) => request.prev_kv,
            PathStep::DeleteRange(request) => request.prev_kv,
            PathStep::Txn(path) => path.has_data(),
            PathStep::Nothing => false,
        })
    }
}

impl Writer<'_> {
    /// Applies a transaction atomically.
    pub(crate) fn txn(
        &mut self,
        request: &TxnRequest,
    ) -> Result<Result<TxnResponse, RequestError>, StoreError> {
        // The whole path is chosen by the state before the transaction.
        let path = compare_to_path(&self.source(), request)?;
        if let Err(error) = self.check_path(&path) {
            return Ok(Err(error));
        }
        if self.rewritten_bytes(&path) > MAX_REWRITTEN_BYTES {
            return Ok(Err(RequestError::TooLarge));
        }
        // Reads see earlier writes of the transaction, so the response size is known only after executing it.
        let savepoint = self.batch.savepoint();
        self.undo_log = path.has_data().then(Vec::new);
        let mut response = self.run(&path)?;
        if self.budget.is_exceeded() {
            self.roll_back(savepoint);
            return Ok(Err(RequestError::ResponseTooLarge));
        }
        self.undo_log = None;
        self.keep_superseded();
        response.header = self.header();
        Ok(Ok(response))
    }

    /// Checks the preconditions of a path before any of it is written.
    fn check_path(&self, path: &Path<'_>) -> Result<(), RequestError> {
        for step in &path.steps {
            match step {
                PathStep::Range(request) => check_range(&self.source(), request)?,
                PathStep::Put(request) => self.check_put(request)?,
                PathStep::Txn(path) => self.check_path(path)?,
                PathStep::DeleteRange(_) | PathStep::Nothing => {}
            }
        }
        Ok(())
    }

    fn rewritten_bytes(&self, path: &Path<'_>) -> u64 {
        let bytes = path.steps.iter().map(|step| match step {
            PathStep::Put(request) if request.ignore_value => {
                let entry = self.indexes.working().get(&request.key);
                entry.map_or(0, |entry| entry.meta().value_len)
            }
            PathStep::Txn(path) => self.rewritten_bytes(path),
            _ => 0,
        });
        bytes.sum()
    }

    fn run(&mut self, path: &Path<'_>) -> Result<TxnResponse, StoreError> {
        let mut responses = Vec::with_capacity(path.steps.len());
        for step in &path.steps {
            if self.budget.is_exceeded() {
                break;
            }
            let response = match step {
                PathStep::Range(request) => Some(Response::ResponseRange(self.txn_range(request)?)),
                PathStep::Put(request) => Some(Response::ResponsePut(self.put_checked(request)?)),
                PathStep::DeleteRange(request) => {
                    Some(Response::ResponseDeleteRange(self.delete_range(request)?))
                }
                PathStep::Txn(path) => Some(Response::ResponseTxn(self.run(path)?)),
                PathStep::Nothing => None,
            };
            responses.push(ResponseOp { response });
        }
        // The header of a nested transaction stays empty.
        let header = Some(ResponseHeader::default());
        Ok(TxnResponse {
            header,
            succeeded: path.succeeded,
            responses,
        })
    }

    /// A range inside a transaction sees the writes before it, unless it names a revision.
    fn txn_range(&mut self, request: &RangeRequest) -> Result<RangeResponse, StoreError> {
        let visible = self.visible_revision();
        let source = Source {
            revision: visible,
            budget: Some(&self.budget),
            ..self.source()
        };
        let mut kvs = Vec::new();
        let mut visit = |record: &Record| kvs.push(record.to_key_value());
        let requested = request.revision;
        let totals = if requested <= 0 || requested == visible {
            range::range(&source, request, &mut visit)?
        } else if requested <= self.written_revision {
            let index = self.indexes.published();
            let revision = self.written_revision;
            let written = Source {
                index,
                revision,
                is_written: true,
                ..source
            };
            range::range(&written, request, &mut visit)?
        } else {
            let entries = self.entries_at(request, requested);
            range::range_over(&source, request, entries, &mut visit)?
        };
        // Revisions were checked before the first write, and the caller checks the response budget.
        let RangeTotals { count, more } = totals.unwrap_or_default();
        Ok(RangeResponse {
            header: header(visible),
            kvs,
            more,
            count,
        })
    }

    /// The index entries of a selection at a revision of this batch, which neither an index nor the engine shows.
    fn entries_at(&self, request: &RangeRequest, revision: i64) -> Vec<IndexEntry> {
        let selection = Selection::new(&request.key, &request.range_end);
        let mut entries: BTreeMap<Vec<u8>, IndexEntry> = BTreeMap::new();
        let mut add = |entry: &IndexEntry| entries.insert(entry.key().to_vec(), entry.clone());
        match selection {
            Selection::Key(key) => {
                self.indexes.published().get(key).map(&mut add);
            }
            Selection::Interval(interval) => {
                self.indexes.published().range(&interval).for_each(|entry| {
                    add(entry);
                });
            }
        }
        let changes = self.sets.iter().take_while(|set| set.revision <= revision);
        for change in changes.flat_map(|set| &set.changes) {
            let key = change.record.key();
            if !selection.contains(key) {
                continue;
            }
            if change.is_delete {
                entries.remove(key);
            } else {
                entries.insert(key.to_vec(), IndexEntry::from(change.record.clone()));
            }
        }
        entries.into_values().collect()
    }
}

/// Evaluates the compares against `source` and returns the resulting path.
pub(super) fn compare_to_path<'r>(
    source: &Source<'_>,
    request: &'r TxnRequest,
) -> Result<Path<'r>, StoreError> {
    let mut succeeded = true;
    for compare in &request.compare {
        if !holds(source, compare)? {
            succeeded = false;
            break;
        }
    }
    let ops = if succeeded {
        &request.success
    } else {
        &request.failure
    };
    let step = |op: &'r RequestOp| {
        Ok(match &op.request {
            Some(Request::RequestRange(request)) => PathStep::Range(request),
            Some(Request::RequestPut(request)) => PathStep::Put(request),
            Some(Request::RequestDeleteRange(request)) => PathStep::DeleteRange(request),
            Some(Request::RequestTxn(request)) => PathStep::Txn(compare_to_path(source, request)?),
            None => PathStep::Nothing,
        })
    };
    let steps = ops.iter().map(step).collect::<Result<_, StoreError>>()?;
    Ok(Path { succeeded, steps })
}

/// Returns whether every key of a compare satisfies it; an empty range counts as one missing key. Also false once the
/// work budget is exceeded.
fn holds(source: &Source<'_>, compare: &Compare) -> Result<bool, StoreError> {
    let interval = match Selection::new(&compare.key, &compare.range_end) {
        Selection::Key(key) => return entry_holds(source, compare, source.index.get(key)),
        Selection::Interval(interval) => interval,
    };
    let entries = source.index.range(&interval);
    if entries.len() == 0 {
        return entry_holds(source, compare, None);
    }
    let is_value_compare = compare.target == CompareTarget::Value as i32;
    let mut point_reads = 0;
    for entry in entries {
        if is_value_compare && entry.record().is_none() {
            if point_reads == MAX_POINT_READS {
                let start = entry.key();
                return values_hold(source, compare, Interval { start, ..interval });
            }
            point_reads += 1;
        }
        if !entry_holds(source, compare, Some(entry))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Like [`holds`], for many evicted values: reads them in one scan.
fn values_hold(
    source: &Source<'_>,
    compare: &Compare,
    interval: Interval<'_>,
) -> Result<bool, StoreError> {
    let check = |entry: &IndexEntry, stored: Option<&Record>| {
        if !source.spend(1) {
            return Ok(false);
        }
        // What this batch has written is in the index and in memory, but not in the engine yet.
        let stored = stored.filter(|stored| stored.key() == entry.key());
        let record = entry.record().or(stored);
        let missing =
            || StoreError::corrupt("a key of the index has no version in column family kv");
        let value = record.ok_or_else(missing)?.value();
        Ok(satisfies(compare, value.cmp(expected_value(compare))))
    };
    let mut entries = source.index.range(&interval).peekable();
    let mut holds = true;
    versions_within(
        source.engine,
        &Selection::Interval(interval),
        source.revision,
        source.work_budget,
        &mut |stored| {
            let record = schema::kv_value(stored)?.2;
            // A key that the batch has deleted has no index entry.
            while holds && let Some(entry) = entries.next_if(|entry| entry.key() <= record.key()) {
                holds = check(entry, Some(&record))?;
            }
            Ok(if holds { Step::Next } else { Step::Stop })
        },
    )?;
    while holds && let Some(entry) = entries.next() {
        holds = check(entry, None)?;
    }
    Ok(holds)
}

fn entry_holds(
    source: &Source<'_>,
    compare: &Compare,
    entry: Option<&IndexEntry>,
) -> Result<bool, StoreError> {
    if !source.spend(1) {
        return Ok(false);
    }
    let meta = entry.map_or(VersionMeta::default(), IndexEntry::meta);
    let union = compare.target_union.as_ref();
    let number = |found: i64, expected: Option<i64>| found.cmp(&expected.unwrap_or(0));
    let order = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => number(
            meta.version,
            union.and_then(|union| match union {
                TargetUnion::Version(version) => Some(*version),
                _ => None,
            }),
        ),
        Ok(CompareTarget::Create) => number(
            meta.create_revision,
            union.and_then(|union| match union {
                TargetUnion::CreateRevision(revision) => Some(*revision),
                _ => None,
            }),
        ),
        Ok(CompareTarget::Mod) => number(
            meta.mod_revision,
            union.and_then(|union| match union {
                TargetUnion::ModRevision(revision) => Some(*revision),
                _ => None,
            }),
        ),
        Ok(CompareTarget::Lease) => number(
            meta.lease,
            union.and_then(|union| match union {
                TargetUnion::Lease(lease) => Some(*lease),
                _ => None,
            }),
        ),
        Ok(CompareTarget::Value) => {
            // A missing key has no value that could equal or differ.
            let Some(entry) = entry else { return Ok(false) };
            if entry.record().is_none() && !source.reads(entry.encoded_len()) {
                return Ok(false);
            }
            load_record(source.engine, entry)?
                .value()
                .cmp(expected_value(compare))
        }
        // etcd treats unknown targets the same way.
        Err(_) => Ordering::Equal,
    };
    Ok(satisfies(compare, order))
}

/// The expected value of a compare.
fn expected_value(compare: &Compare) -> &[u8] {
    match &compare.target_union {
        Some(TargetUnion::Value(value)) => value,
        _ => &[],
    }
}

/// Returns whether the ordering of the actual and the expected value satisfies a compare.
fn satisfies(compare: &Compare, order: Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        Err(_) => true,
    }
}

/// Checks that the revision of a range in a transaction is readable.
pub(super) fn check_range(source: &Source<'_>, request: &RangeRequest) -> Result<(), RequestError> {
    let requested = request.revision;
    if requested > source.revision {
        return Err(RequestError::FutureRevision {
            requested,
            current: source.revision,
        });
    }
    // A negative revision is checked here, though outside of transactions it means the latest.
    if requested != 0 && requested < source.compact_revision {
        return Err(RequestError::Compacted {
            requested,
            compacted: source.compact_revision,
        });
    }
    Ok(())
}

//! Lock-free reads. A view shows one revision, regardless of concurrent writes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_proto::etcd::etcdserverpb::{RangeRequest, TxnRequest, TxnResponse};
use parking_lot::Mutex;

use super::engine_handle::EngineHandle;
use super::hash::KvHash;
use super::history::{History, Version};
use super::index::Index;
use super::pagination_views::EditCounts;
use super::pagination_views::RetainedStats;
use super::pagination_views::RetainedViews;
use super::pins::{Pin, Pins};
use super::range::{Interval, RangeResult, RangeTotals, Source};
use super::read_txn::read_txn;
use super::response_budget::ResponseBudget;
use super::two_phase_range::SelectedKeys;
use super::work_budget::WorkBudget;
use super::{hash, history, range, read_txn, scan_estimate};
use crate::auth::Auth;
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::TermHistory;
use crate::engine::StateEngine;
use crate::lease::Leases;
use crate::schema::{self, ColumnFamily};
use crate::types::entry::LogId;
use crate::types::error::StoreError;
use crate::types::record::Record;
use crate::types::response::{OperationCounts, RequestError};

/// The state after one batch.
#[derive(Debug)]
pub struct View {
    /// The latest revision.
    pub revision: i64,
    /// The oldest revision that can be read; -1 when nothing was compacted yet.
    pub compact_revision: i64,
    /// The last entry applied.
    pub applied: Option<LogId>,
    /// The cluster's feature level as of that entry; see [`crate::types::feature_level`].
    pub feature_level: u32,
    /// The alarms that are active.
    pub alarms: Arc<Alarms>,
    /// The desired members.
    pub members: Arc<Members>,
    /// Users, roles and permissions.
    pub auth: Arc<Auth>,
    /// The first entry of each Raft term.
    pub terms: Arc<TermHistory>,
    /// The live keys.
    pub index: Index,
    /// The engine of the same database as the index, even if the state machine has switched to another one since.
    /// Holding the view keeps its database open.
    pub engine: Arc<dyn StateEngine>,
    /// Bytes of values held in memory.
    pub cached_bytes: usize,
    /// The approximate size of the index, excluding those values.
    pub index_bytes: usize,
    /// Index edits since the state machine was opened.
    pub edits: EditCounts,
    /// Operations executed since the state machine was opened.
    pub operations: OperationCounts,
}

impl View {
    /// Returns the term of the applied entry at an index; `None` if it is not applied yet or predates the history.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let is_applied = self.applied.is_some_and(|applied| index <= applied.index);
        is_applied.then(|| self.terms.at(index)).flatten()
    }
}

/// Reads the latest and older states. Cheap to clone; any thread may use it.
#[derive(Clone)]
pub struct Reader {
    pub(crate) view: Arc<ArcSwap<View>>,
    /// Records that readers fetched from the engine, for the writer to cache.
    pub(crate) missed: Arc<Mutex<VecDeque<Record>>>,
    /// Older views, for the next pages of lists.
    pub(crate) retained: Arc<RetainedViews>,
    pub(crate) pins: Arc<Pins>,
    pub(crate) leases: Leases,
}

/// The maximum number of queued cache misses; dropping further ones only slows later reads.
const MAX_MISSED: usize = 256;

impl Reader {
    /// The latest state. It stays readable at its own revision for as long as it is held.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// The leases as of the last command.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Publishes a view: readers get it from now on.
    pub(crate) fn publish(&self, view: Arc<View>) {
        self.pins.published(&view);
        self.view.store(view);
    }

    /// Keeps an older revision readable for [`Reader::page`], unless it is already compacted.
    ///
    /// A pin blocks GC of later compactions, so hold it only for the duration of a read.
    pub fn pin(&self, revision: i64) -> Result<Pin, RequestError> {
        self.pin_in_view(revision).map(|(pin, _)| pin)
    }

    /// Like [`Reader::pin`], with the view in whose database the revision is readable.
    fn pin_in_view(&self, revision: i64) -> Result<(Pin, Arc<View>), RequestError> {
        let (pin, view) = self.pin_from(revision);
        let compacted = view.compact_revision;
        if revision < compacted {
            return Err(RequestError::Compacted {
                requested: revision,
                compacted,
            });
        }
        Ok((pin, view))
    }

    /// Pins the revision of a range, unless it is the view's own: the view keeps that one readable.
    fn pin_older(&self, view: &View, request: &RangeRequest) -> Result<Option<Pin>, RequestError> {
        let is_past = request.revision > 0 && request.revision < view.revision;
        is_past.then(|| self.pin(request.revision)).transpose()
    }

    /// Pins a revision and returns the latest view. Revisions at or above both the pin and the view's compacted
    /// revision stay readable in that view's database. GC does not run in the databases of older views.
    ///
    /// The order matters: if the horizon was computed without this pin, that happened before the view was loaded here,
    /// and from a compaction that was already published.
    fn pin_from(&self, revision: i64) -> (Pin, Arc<View>) {
        let pin = self.pins.pin(revision);
        (pin, self.view())
    }

    /// The oldest revision that a running read, or a read of the latest view, needs.
    pub fn oldest_needed(&self) -> i64 {
        self.pins.oldest()
    }

    /// Evaluates a range. Every option is honoured, but `serializable` is left to the caller.
    pub fn range(
        &self,
        view: &View,
        request: &RangeRequest,
    ) -> Result<Result<RangeResult, RequestError>, StoreError> {
        let mut records = Vec::new();
        let totals = self.range_visit(view, request, &mut |record| records.push(record.clone()))?;
        Ok(totals.map(|RangeTotals { count, more }| RangeResult {
            records,
            count,
            more,
        }))
    }

    /// Evaluates a range and passes each record to `visit`, so that it can be encoded without buffering.
    ///
    /// `visit` must not read the store.
    pub fn range_visit(
        &self,
        view: &View,
        request: &RangeRequest,
        visit: &mut dyn FnMut(&Record),
    ) -> Result<Result<RangeTotals, RequestError>, StoreError> {
        let _pin = match self.pin_older(view, request) {
            Ok(pin) => pin,
            Err(error) => return Ok(Err(error)),
        };
        self.with_source(view, |source| range::range(source, request, visit))
    }

    /// Returns the first records of a range in key order: up to `bytes` and the limit, but at least one if there is
    /// any. Reads at the revision of `pin`, even if that has since been compacted. The cost is proportional to the
    /// result.
    ///
    /// Returns `None` if it would exceed `work`, as in [`Reader::range_with_budget`].
    pub fn page(
        &self,
        view: &View,
        pin: Option<&Pin>,
        request: &RangeRequest,
        bytes: u64,
        work: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Result<Option<Vec<Record>>, RequestError>, StoreError> {
        let request = RangeRequest {
            revision: pin.map_or(view.revision, Pin::revision),
            ..request.clone()
        };
        let (budget, work_budget) = (
            ResponseBudget::for_page(bytes),
            WorkBudget::new(work, should_continue),
        );
        let mut records = Vec::new();
        let totals = self.with_source(view, |source| {
            let source = Source {
                compact_revision: source.compact_revision.min(request.revision),
                budget: Some(&budget),
                work_budget: Some(&work_budget),
                ..*source
            };
            let visit = &mut |record: &Record| records.push(record.clone());
            range::range(&source, &request, visit)
        })?;
        Ok(totals.map(|_| (!work_budget.is_exceeded()).then_some(records)))
    }

    /// Evaluates a range within a work budget: a key in memory costs 1, any other key 8 plus 1 per 256 bytes.
    ///
    /// Returns `None` if `work` is exceeded or `should_continue` returns false. Use a small budget on latency-sensitive
    /// threads.
    pub fn range_with_budget(
        &self,
        view: &View,
        request: &RangeRequest,
        work: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Result<Option<RangeResult>, RequestError>, StoreError> {
        let _pin = match self.pin_older(view, request) {
            Ok(pin) => pin,
            Err(error) => return Ok(Err(error)),
        };
        let work_budget = WorkBudget::new(work, should_continue);
        let mut records = Vec::new();
        let totals = self.with_source(view, |source| {
            let work_budget = Some(&work_budget);
            let visit = &mut |record: &Record| records.push(record.clone());
            range::range(
                &Source {
                    work_budget,
                    ..*source
                },
                request,
                visit,
            )
        })?;
        Ok(totals.map(|RangeTotals { count, more }| {
            (!work_budget.is_exceeded()).then_some(RangeResult {
                records,
                count,
                more,
            })
        }))
    }

    /// Selects the keys of a range; [`Reader::read_page`] reads their values. Returns `None` if `should_continue`
    /// returns false.
    pub fn select_keys(
        &self,
        view: &Arc<View>,
        request: &RangeRequest,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Result<Option<SelectedKeys>, RequestError>, StoreError> {
        let pin = match self.pin_older(view, request) {
            Ok(pin) => pin,
            Err(error) => return Ok(Err(error)),
        };
        let work_budget = WorkBudget::new(u64::MAX, should_continue);
        let entries = RefCell::default();
        let totals = self.with_source(view, |source| {
            let (work_budget, entries) = (Some(&work_budget), Some(&entries));
            let source = Source {
                work_budget,
                entries,
                ..*source
            };
            range::range(&source, request, &mut |_| {})
        })?;
        Ok(totals.map(|totals| {
            let source = (view.clone(), pin);
            let selected = SelectedKeys::new(request, entries.into_inner(), totals, source);
            (!work_budget.is_exceeded()).then_some(selected)
        }))
    }

    /// Reads the records of one page of the selected keys.
    pub fn read_page(
        &self,
        selected: &SelectedKeys,
        page: Range<usize>,
    ) -> Result<Vec<Record>, StoreError> {
        selected.read(page)
    }

    /// Like [`Reader::txn`], with the work budget and cancellation of [`Reader::range_with_budget`].
    pub fn txn_with_budget(
        &self,
        view: &View,
        request: &TxnRequest,
        work: u64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Result<Option<TxnResponse>, RequestError>, StoreError> {
        let work_budget = WorkBudget::new(work, should_continue);
        let response = self.evaluate_txn(view, request, Some(&work_budget))?;
        Ok(if work_budget.is_exceeded() {
            Ok(None)
        } else {
            response.map(Some)
        })
    }

    /// Estimates the number of keys that a transaction scans, over all branches.
    pub fn estimate_scanned_keys(&self, request: &TxnRequest) -> u64 {
        scan_estimate::estimate_scanned_keys(&self.view().index, request)
    }

    /// Evaluates a read-only transaction; write operations get empty responses. The header and responses are the same
    /// as from the state machine.
    pub fn txn(
        &self,
        view: &View,
        request: &TxnRequest,
    ) -> Result<Result<TxnResponse, RequestError>, StoreError> {
        self.evaluate_txn(view, request, None)
    }

    fn evaluate_txn(
        &self,
        view: &View,
        request: &TxnRequest,
        work_budget: Option<&WorkBudget<'_>>,
    ) -> Result<Result<TxnResponse, RequestError>, StoreError> {
        let lowest = read_txn::lowest_revision(request).filter(|&lowest| lowest < view.revision);
        let pinned = lowest.map(|lowest| self.pin_from(lowest));
        let compacted = pinned
            .as_ref()
            .map_or(-1, |(_, latest)| latest.compact_revision);
        let budget = ResponseBudget::new(true);
        let response = self.with_source(view, |source| {
            let source = Source {
                compact_revision: source.compact_revision.max(compacted),
                budget: Some(&budget),
                work_budget,
                ..*source
            };
            read_txn(&source, request)
        });
        if budget.is_exceeded() {
            return Ok(Err(RequestError::ResponseTooLarge));
        }
        response
    }

    fn with_source<T>(&self, view: &View, read: impl FnOnce(&Source<'_>) -> T) -> T {
        read(&Source {
            index: &view.index,
            revision: view.revision,
            compact_revision: view.compact_revision,
            engine: &*view.engine,
            is_written: true,
            missed: Some(&|record| self.record_miss(record)),
            retained: Some(&self.retained),
            budget: None,
            work_budget: None,
            entries: None,
        })
    }

    /// Records a served range, so that its next pages can use the same view. `view` is the view that it was read from,
    /// `more` is whether the limit left keys out, and `now` comes from any monotonic clock.
    pub fn record_page(&self, view: &Arc<View>, request: &RangeRequest, more: bool, now: Duration) {
        self.retained.record_page(view, request, more, now);
    }

    /// Returns the view of an older revision, if it is retained for pagination and not compacted.
    pub fn retained_view(&self, view: &View, revision: i64) -> Option<Arc<View>> {
        let is_readable = revision >= view.compact_revision && revision < view.revision;
        is_readable.then(|| self.retained.find(revision)).flatten()
    }

    /// Drops retained views that have been idle for too long. Call this periodically.
    pub fn expire_pages(&self, now: Duration) {
        self.retained.expire(&self.view.load(), now);
    }

    /// Returns statistics of the retained views.
    pub fn retained_stats(&self) -> RetainedStats {
        self.retained.retained_stats(&self.view.load())
    }

    /// Queues a fetched record for the writer to cache. Never blocks.
    fn record_miss(&self, record: &Record) {
        if let Some(mut missed) = self.missed.try_lock()
            && missed.len() < MAX_MISSED
        {
            missed.push_back(record.clone());
        }
    }

    /// Returns the change sets of the revisions `after + 1 ..= up_to`, for keys that match `filter`.
    ///
    /// Returns at most `limit_revisions` sets and never splits a revision. The result includes the last revision
    /// scanned, which may be before `up_to` even if few revisions match. `filter` must not read the store.
    pub fn history(
        &self,
        view: &View,
        after: i64,
        up_to: i64,
        limit_revisions: usize,
        filter: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<Result<History, RequestError>, StoreError> {
        // The first changes replaced versions that were in effect at `after`: pin those, too.
        let (_pin, latest) = self.pin_from(after);
        let revisions = (after, up_to.min(view.revision));
        let compacted = latest.compact_revision;
        history::read(&*view.engine, compacted, revisions, limit_revisions, filter)
    }

    /// The version of `key` that was in effect just before `before_revision`; `None` if there was none or it is
    /// compacted.
    pub fn previous(&self, key: &[u8], before_revision: i64) -> Result<Option<Record>, StoreError> {
        match self.pin_in_view(before_revision - 1) {
            Ok((pin, view)) => history::version_at(&*view.engine, key, pin.revision()),
            Err(_) => Ok(None),
        }
    }

    /// Visits the versions of `key` up to a revision, latest first, until `visit` returns false or the history ends.
    /// The cost is proportional to the versions visited. `visit` must not read the store.
    pub fn versions(
        &self,
        key: &[u8],
        up_to: i64,
        visit: &mut dyn FnMut(Version) -> bool,
    ) -> Result<(), StoreError> {
        // The version in effect at the compacted revision is the last one that is visited.
        let (_pin, latest) = self.pin_from(self.view().compact_revision);
        let compacted = latest.compact_revision;
        let up_to = up_to.min(latest.revision);
        if up_to < compacted {
            return Ok(());
        }
        history::versions(&*latest.engine, compacted, key, up_to, visit)
    }

    /// Returns the time at which `key` was changed at a revision, in Unix milliseconds; 0 if unknown.
    pub fn time_of(&self, key: &[u8], revision: i64) -> Result<u64, StoreError> {
        let mut time_ms = 0;
        self.versions(key, revision, &mut |version| {
            if version.record.mod_revision() == revision {
                time_ms = version.time_ms;
            }
            false
        })?;
        Ok(time_ms)
    }

    /// Computes etcd's hash of the history up to a revision (0 for the latest). Returns `None` if `should_continue`
    /// returns false. After a newer compaction it uses the latest view instead.
    ///
    /// Reads all stored data, so it may block for a long time.
    pub fn hash_kv(
        &self,
        view: &View,
        revision: i64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Result<Option<KvHash>, RequestError>, StoreError> {
        let (_pin, latest) = self.pin_from(view.compact_revision);
        if latest.compact_revision > view.compact_revision {
            return self.hash_kv(&latest, revision, should_continue);
        }
        let compacted = view.compact_revision;
        hash::kv(&*view.engine, view, compacted, revision, should_continue)
    }

    /// Hashes all that is identical on every member. Returns `None` if `should_continue` returns false. Reads all
    /// stored data.
    pub fn hash_all(
        &self,
        view: &View,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Option<u32>, StoreError> {
        let (_pin, latest) = self.pin_from(view.compact_revision);
        if latest.compact_revision > view.compact_revision {
            return self.hash_all(&latest, should_continue);
        }
        hash::all(&*view.engine, view, view.compact_revision, should_continue)
    }

    /// Counts the live keys whose lease does not exist, and which therefore never expire. Visits all keys.
    pub fn count_keys_with_missing_lease(&self) -> Result<u64, StoreError> {
        let (view, mut count) = (self.view(), 0);
        for entry in view.index.range(&Interval {
            start: &[],
            end: None,
        }) {
            let id = entry.meta().lease;
            if id == 0 || self.leases.lease_ttl(id).is_some() {
                continue;
            }
            // The lease may have been revoked since the view. The same batch has then deleted the key.
            let mut lease_key = Vec::new();
            schema::put_lease_key(&mut lease_key, id);
            if !view
                .engine
                .get(ColumnFamily::Meta, &lease_key, &mut |_| {})?
            {
                let latest = history::version_at(&*view.engine, entry.key(), i64::MAX)?;
                count += u64::from(
                    latest.is_some_and(|latest| latest.mod_revision() == entry.mod_revision()),
                );
            }
        }
        Ok(count)
    }

    /// The engine of the latest view. Do not keep it: see [`Reader::engine_handle`].
    pub fn engine(&self) -> Arc<dyn StateEngine> {
        self.view.load().engine.clone()
    }

    /// An engine that is always that of the latest view.
    pub fn engine_handle(&self) -> EngineHandle {
        EngineHandle::new(self.view.clone())
    }
}

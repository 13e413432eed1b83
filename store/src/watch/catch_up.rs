//! Catches up unsynced watchers. One scan of changes serves all of them.
//!
//! A worker reads from the store's history what the ring no longer holds, so that neither apply nor the hub blocks. It
//! also reads previous values that are not in memory, and matches and encodes events, so that the hub only delivers the
//! result.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use holdfast_state::{ChangeSet, MAX_HISTORY_BYTES, Reader, StoreError};

use super::frame::{self, Batch, Response};
use super::hub::{Command, Shared};
use super::index::Index;
use super::watch_spec::WatchSpec;
use crate::runtime::{BackgroundWorker, Queue};

/// The maximum number of revisions that one scan delivers, so that synced watchers are not delayed for long.
pub(super) const MAX_SCAN_REVISIONS: i64 = 1000;
/// The maximum number of revisions that one history scan examines. Most of them match nothing.
pub(super) const HISTORY_WINDOW: i64 = 10_000;
/// A scan that has produced this many response bytes defers the remaining watchers to the next scan.
const MAX_RESPONSE_BYTES_PER_SCAN: usize = 8 * 1024 * 1024;
const MAX_READ_LIMIT: usize = 1000;

/// Watchers that catch up together, grouped by spec.
#[derive(Default)]
pub(super) struct Scan {
    index: Index,
    groups: Vec<ScanGroup>,
    by_spec: HashMap<Arc<WatchSpec>, usize>,
}

struct ScanGroup {
    spec: Arc<WatchSpec>,
    /// Watchers by their cursor.
    cursors: BTreeMap<i64, Vec<u64>>,
    hits: Vec<usize>,
}

/// The responses for watchers with the same spec and cursor.
pub(super) struct Delivery {
    pub(super) after: i64,
    pub(super) watchers: Vec<u64>,
    pub(super) responses: Vec<Response>,
}

impl Scan {
    pub(super) fn add(&mut self, spec: &Arc<WatchSpec>, cursor: i64, watcher: u64) {
        let index = *self.by_spec.entry(spec.clone()).or_insert_with(|| {
            let index = self.groups.len();
            self.index.insert(&spec.range, index);
            self.groups.push(ScanGroup {
                spec: spec.clone(),
                cursors: BTreeMap::new(),
                hits: Vec::new(),
            });
            index
        });
        self.groups[index]
            .cursors
            .entry(cursor)
            .or_default()
            .push(watcher);
    }

    /// Returns whether delivering these changes requires reading from the store.
    pub(super) fn must_read(&self, sets: &[Arc<ChangeSet>]) -> bool {
        let wants_previous = |group: &ScanGroup| group.spec.prev_kv;
        if !self.groups.iter().any(wants_previous) {
            return false;
        }
        let changes = sets
            .iter()
            .flat_map(|set| set.changes.iter().map(|change| (set.revision, change)));
        changes
            .filter(|(revision, change)| frame::needs_prev_kv_read(change, *revision))
            .any(|(_, change)| {
                let mut must = false;
                self.index.for_each(change.record.key(), |index| {
                    must |= wants_previous(&self.groups[index]);
                });
                must
            })
    }

    /// Matches and encodes. Returns the deliveries, and the watchers deferred to the next scan. Every watcher is in one
    /// of the two, even if it has no response.
    pub(super) fn run(
        mut self,
        sets: &[Arc<ChangeSet>],
        shared: &Shared,
    ) -> Result<(Vec<Delivery>, Vec<u64>), StoreError> {
        let mut batch = Batch::new(sets, &shared.budget);
        for (event, key) in batch.keys().enumerate() {
            self.index
                .for_each(key, |index| self.groups[index].hits.push(event));
        }
        let mut deliveries = Vec::new();
        let mut deferred = Vec::new();
        let mut bytes = 0;
        for group in self.groups {
            for (after, watchers) in group.cursors {
                if bytes > MAX_RESPONSE_BYTES_PER_SCAN {
                    deferred.extend(watchers);
                    continue;
                }
                let events = batch.after_revision(&group.hits, after);
                let responses = batch.responses(
                    events,
                    &group.spec,
                    shared.options.message_bytes,
                    &shared.reader,
                )?;
                bytes += responses.iter().map(Response::bytes).sum::<usize>();
                deliveries.push(Delivery {
                    after,
                    watchers,
                    responses,
                });
            }
        }
        Ok((deliveries, deferred))
    }

    /// Returns how many of these sets can be delivered before the previous values that must be read get too large.
    fn affordable(&self, sets: &[Arc<ChangeSet>], reader: &Reader) -> Result<usize, StoreError> {
        let mut bytes = 0;
        for (index, set) in sets.iter().enumerate() {
            for change in &set.changes {
                let key = change.record.key();
                if frame::needs_prev_kv_read(change, set.revision) && self.wants(key) {
                    bytes += reader
                        .previous(key, set.revision)?
                        .map_or(0, |record| record.encoded().len());
                }
                if bytes >= MAX_HISTORY_BYTES {
                    return Ok(index + 1);
                }
            }
        }
        Ok(sets.len())
    }

    fn wants(&self, key: &[u8]) -> bool {
        let mut is_wanted = false;
        self.index.for_each(key, |_| is_wanted = true);
        is_wanted
    }

    fn into_watchers(self) -> Vec<u64> {
        self.groups
            .into_iter()
            .flat_map(|group| group.cursors.into_values().flatten())
            .collect()
    }
}

/// A request to scan the revisions `(after, up_to]`.
pub(super) struct Job {
    pub(super) scan: Scan,
    pub(super) after: i64,
    pub(super) up_to: i64,
    pub(super) source: ScanSource,
}

/// Where a scan gets its changes from.
pub(super) enum ScanSource {
    History,
    /// These changes. Only previous values must be read.
    Changes(Vec<Arc<ChangeSet>>),
}

/// The result of a scan.
pub(super) enum ScanResult {
    /// All changes up to a revision, and the watchers that need another scan.
    Delivery {
        is_from_history: bool,
        up_to: i64,
        deliveries: Vec<Delivery>,
        deferred: Vec<u64>,
    },
    /// The history that some of these watchers need has been compacted.
    Compacted(Vec<u64>),
    /// The store could not be read.
    Failed(StoreError),
}

/// Reads history for the hub.
pub struct CatchUpWorker {
    jobs: Arc<Queue<Job>>,
    shared: Arc<Shared>,
}

impl CatchUpWorker {
    pub(super) fn new(jobs: Arc<Queue<Job>>, shared: Arc<Shared>) -> Self {
        Self { jobs, shared }
    }

    fn read(&mut self, job: Job) -> Result<ScanResult, StoreError> {
        let Job {
            scan,
            after,
            up_to,
            source,
        } = job;
        if let ScanSource::Changes(sets) = source {
            let (sets, rest) = sets.split_at(scan.affordable(&sets, &self.shared.reader)?);
            let up_to = rest.first().map_or(up_to, |next| next.revision - 1);
            let (deliveries, deferred) = scan.run(sets, &self.shared)?;
            return Ok(ScanResult::Delivery {
                is_from_history: false,
                up_to,
                deliveries,
                deferred,
            });
        }
        let reader = &self.shared.reader;
        let mut wants = |key: &[u8]| scan.wants(key);
        let history =
            match reader.history(&reader.view(), after, up_to, MAX_READ_LIMIT, &mut wants)? {
                Ok(history) => history,
                // The revisions exist, so the only possible cause is a concurrent compaction.
                Err(_) => return Ok(ScanResult::Compacted(scan.into_watchers())),
            };
        let (deliveries, deferred) = scan.run(&history.sets, &self.shared)?;
        Ok(ScanResult::Delivery {
            is_from_history: true,
            up_to: history.up_to,
            deliveries,
            deferred,
        })
    }
}

impl BackgroundWorker for CatchUpWorker {
    /// It ends with the hub.
    fn may_end_early(&self) -> bool {
        true
    }

    fn step(&mut self) -> bool {
        let jobs = self.jobs.take();
        let has_worked = !jobs.is_empty();
        for job in jobs {
            let result = self.read(job).unwrap_or_else(ScanResult::Failed);
            self.shared.command(Command::ScanResult(result));
        }
        has_worked
    }

    fn wait(&mut self) -> bool {
        self.jobs.wait()
    }

    fn has_work(&self) -> bool {
        !self.jobs.is_empty()
    }
}

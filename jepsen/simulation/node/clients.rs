//! The workload of simulated nodes: clients that contend on a few keys, compactions, and flushes at arbitrary times.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, TxnRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{CommandResponse, Reader, Record, RequestError};
use holdfast_store::Store;
use holdfast_store::request::{NodeError, RequestContext};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use rand::RngExt;

use crate::checker::{Change, Checker, Operation, OperationId, Outcome, Version, Violation};
use crate::runtime::{SimRng, Simulation};

/// The number of keys.
const KEYS: u32 = 12;
/// The compaction timeout. Longer than any incarnation, because the run also checks that requests complete.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The state shared by the clients of all incarnations.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) checker: Mutex<Checker>,
    pub(crate) violation: Mutex<Option<Violation>>,
    pub(crate) compacted: Mutex<i64>,
    pub(crate) is_over: Mutex<bool>,
    next_value: Mutex<u64>,
    /// The last observed mod revision of each key, which may be stale.
    mod_revisions: Mutex<BTreeMap<Bytes, i64>>,
}

impl Shared {
    pub(crate) fn fail(&self, violation: Violation) {
        self.violation.lock().get_or_insert(violation);
    }

    fn value(&self, rng: &mut SimRng) -> Bytes {
        let number = {
            let mut next = self.next_value.lock();
            *next += 1;
            *next
        };
        // Mostly within one sector, but sometimes across several, so that writes can be torn.
        let padding = match rng.random_range(0..20) {
            0 => rng.random_range(0..6_000),
            1..5 => rng.random_range(0..600),
            _ => rng.random_range(0..60),
        };
        format!("{number}-{}", "x".repeat(padding)).into()
    }

    fn operation(&self, rng: &mut SimRng) -> Operation {
        let key = key(rng);
        match rng.random_range(0..100) {
            0..40 => Operation::Put {
                key,
                value: self.value(rng),
            },
            40..60 => {
                let expected = self.mod_revisions.lock().get(&key).copied().unwrap_or(0);
                Operation::Update {
                    key,
                    value: self.value(rng),
                    expected,
                }
            }
            60..70 => Operation::Delete { key },
            70..80 => {
                let mut puts = BTreeMap::new();
                for _ in 0..rng.random_range(1..4) {
                    puts.insert(self::key(rng), self.value(rng));
                }
                let deletes = if puts.contains_key(&key) {
                    Vec::new()
                } else {
                    vec![key]
                };
                Operation::Batch {
                    puts: puts.into_iter().collect(),
                    deletes,
                }
            }
            _ => Operation::Get { key },
        }
    }

    /// Returns whether clients must stop.
    pub(crate) fn is_over(&self) -> bool {
        *self.is_over.lock()
    }

    fn remember(&self, operation: &Operation, outcome: &Outcome) {
        let (key, mod_revisions) = match (operation, outcome) {
            (Operation::Get { key }, Outcome::Read { found, .. }) => {
                (key, found.as_ref().map_or(0, |found| found.mod_revision))
            }
            (Operation::Delete { key }, Outcome::Written { .. }) => (key, 0),
            (
                Operation::Put { key, .. } | Operation::Update { key, .. },
                Outcome::Written {
                    revision,
                    is_changed: true,
                },
            ) => (key, *revision),
            _ => return,
        };
        self.mod_revisions.lock().insert(key.clone(), mod_revisions);
    }

    fn complete(&self, id: OperationId, operation: &Operation, outcome: Outcome) {
        self.remember(operation, &outcome);
        if let Err(violation) = self.checker.lock().complete(id, outcome) {
            self.fail(violation);
        }
    }
}

fn key(rng: &mut SimRng) -> Bytes {
    format!("key/{:02}", rng.random_range(0..KEYS)).into()
}

/// A client that sends one request at a time while its node runs. It never retries.
pub(crate) struct Client {
    pub(crate) node: Store,
    pub(crate) shared: Arc<Shared>,
    /// The highest revision that this member has served, in any incarnation.
    pub(crate) max_served: Arc<AtomicI64>,
    /// The request timeout.
    pub(crate) timeout: Duration,
    /// The range of exponents for the maximum delay between requests, which is a power of two in microseconds.
    pub(crate) pause: RangeInclusive<u32>,
    /// Whether it waits for every response. Other clients cancel some requests, as if their connection had broken.
    pub(crate) never_cancels: bool,
}

impl Client {
    pub(crate) async fn run(self) {
        let mut rng = Simulation::thread_rng();
        // Mix fast and slow clients, to cover both a full and an empty proposer queue.
        let pause = 1_u64 << rng.random_range(self.pause.clone());
        while !self.shared.is_over() {
            Simulation::sleep(Duration::from_micros(rng.random_range(0..pause))).await;
            let operation = self.shared.operation(&mut rng);
            let is_local = matches!(operation, Operation::Get { .. }) && rng.random_ratio(1, 4);
            let call = self.call(operation, is_local);
            let result = if self.never_cancels || rng.random_ratio(19, 20) {
                call.await
            } else {
                let cancel_after = Duration::from_micros(1 << rng.random_range(6..18));
                Simulation::timeout(cancel_after, call)
                    .await
                    .unwrap_or(None)
            };
            if result.is_none() {
                // A stopping node fails every request, so back off.
                Simulation::sleep(Duration::from_millis(5)).await;
            }
        }
    }

    /// Executes one operation and records it in the checker. Returns whether it succeeded, or `None` if indeterminate.
    pub(crate) async fn call(&self, operation: Operation, is_local: bool) -> Option<bool> {
        let shared = &self.shared;
        if is_local {
            // A serializable read may be stale, but never older than what this member served before.
            let max_served = self.max_served.load(Ordering::Relaxed);
            let id = shared
                .checker
                .lock()
                .invoke_with_floor(operation.clone(), max_served);
            if let Operation::Get { key } = &operation
                && let Ok(outcome) = read_local(&self.node, key)
            {
                self.on_response(id, &operation, outcome);
            }
            return Some(true);
        }
        let id = shared.checker.lock().invoke(operation.clone());
        match run(&self.node, &operation, self.timeout).await {
            Ok(outcome) => {
                self.on_response(id, &operation, outcome);
                Some(true)
            }
            Err(
                NodeError::Invalid(_)
                | NodeError::Rejected(_)
                | NodeError::TooManyRequests
                | NodeError::UnsupportedByCluster
                | NodeError::TooLarge
                | NodeError::NoSpace
                | NodeError::NoLeader,
            ) => {
                shared.complete(id, &operation, Outcome::Rejected);
                Some(false)
            }
            // Indeterminate.
            Err(
                NodeError::LeaderChanged
                | NodeError::Stopped
                | NodeError::Timeout
                | NodeError::Store(_),
            ) => None,
        }
    }

    fn on_response(&self, id: OperationId, operation: &Operation, outcome: Outcome) {
        if let Outcome::Written { revision, .. } | Outcome::Read { revision, .. } = outcome {
            self.max_served.fetch_max(revision, Ordering::Relaxed);
        }
        self.shared.complete(id, operation, outcome);
    }
}

async fn run(node: &Store, operation: &Operation, timeout: Duration) -> Result<Outcome, NodeError> {
    let op = match operation {
        Operation::Put { key, value } => Op::Put(put(key, value)),
        Operation::Delete { key } => Op::DeleteRange(delete(key)),
        Operation::Update {
            key,
            value,
            expected,
        } => Op::Txn(TxnRequest {
            compare: vec![Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(*expected)),
                ..Compare::default()
            }],
            success: vec![request(Request::RequestPut(put(key, value)))],
            failure: Vec::new(),
        }),
        Operation::Batch { puts, deletes } => {
            let puts = puts
                .iter()
                .map(|(key, value)| Request::RequestPut(put(key, value)));
            let deletes = deletes
                .iter()
                .map(|key| Request::RequestDeleteRange(delete(key)));
            Op::Txn(TxnRequest {
                success: puts.chain(deletes).map(request).collect(),
                ..TxnRequest::default()
            })
        }
        Operation::Get { key } => return read(node, key, timeout).await,
    };
    let response = node.propose(&RequestContext::new(timeout), op).await?;
    let revision = |header: Option<ResponseHeader>| header.map_or(0, |header| header.revision);
    Ok(match response {
        CommandResponse::Put(put) => Outcome::Written {
            revision: revision(put.header),
            is_changed: true,
        },
        CommandResponse::DeleteRange(deleted) => Outcome::Written {
            revision: revision(deleted.header),
            is_changed: deleted.deleted > 0,
        },
        CommandResponse::Txn(txn) => Outcome::Written {
            revision: revision(txn.header),
            is_changed: txn.succeeded,
        },
        CommandResponse::Compact(_)
        | CommandResponse::Alarm(_)
        | CommandResponse::Members(_)
        | CommandResponse::LeaseGrant(_)
        | CommandResponse::LeaseRevoke(_)
        | CommandResponse::LeaseCheckpoints
        | CommandResponse::Auth(_) => Outcome::Rejected,
    })
}

fn put(key: &Bytes, value: &Bytes) -> PutRequest {
    PutRequest {
        key: key.clone(),
        value: value.clone(),
        ..PutRequest::default()
    }
}

fn delete(key: &Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    }
}

fn request(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

async fn read(node: &Store, key: &Bytes, timeout: Duration) -> Result<Outcome, NodeError> {
    node.read_barrier(&RequestContext::new(timeout)).await?;
    read_local(node, key)
}

fn read_local(node: &Store, key: &Bytes) -> Result<Outcome, NodeError> {
    let view = node.reader().view();
    let request = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let found = node.reader().range(&view, &request);
    let found = found.map_err(|error| NodeError::Store(error.to_string().into()))??;
    Ok(Outcome::Read {
        revision: view.revision,
        found: found.records.first().map(version_of),
    })
}

pub(crate) fn version_of(record: &Record) -> Version {
    Version {
        value: Bytes::copy_from_slice(record.value()),
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
    }
}

/// Compacts at random intervals, never beyond the revision that the checker has observed.
pub(crate) async fn compactor(node: Store, shared: Arc<Shared>, max_interval: Duration) {
    let mut rng = Simulation::thread_rng();
    let max_interval = u64::try_from(max_interval.as_millis()).unwrap_or(u64::MAX);
    while !shared.is_over() {
        Simulation::sleep(Duration::from_millis(rng.random_range(1..=max_interval))).await;
        if let Err(violation) = observe(node.reader(), &shared) {
            return shared.fail(violation);
        }
        let (low, high) = (*shared.compacted.lock(), shared.checker.lock().revision());
        if low >= high {
            continue;
        }
        let revision = rng.random_range(low + 1..=high);
        let op = Op::Compact(CompactionRequest {
            revision,
            physical: false,
        });
        match node.propose(&RequestContext::new(TIMEOUT), op).await {
            Ok(_) => {
                let mut compacted = shared.compacted.lock();
                *compacted = revision.max(*compacted);
            }
            // An indeterminate compaction in an earlier incarnation may have gone further.
            Err(NodeError::Rejected(RequestError::Compacted { compacted, .. })) => {
                *shared.compacted.lock() = compacted;
            }
            Err(NodeError::Rejected(error)) => {
                let message = format!(
                    "a compaction at the visible revision {revision} was rejected: {error}"
                );
                return shared.fail(Violation(message));
            }
            Err(_) => Simulation::sleep(Duration::from_millis(5)).await,
        }
    }
}

/// Flushes the engine at random times, as RocksDB does in the background.
pub(crate) async fn flusher(node: Store) {
    let mut rng = Simulation::thread_rng();
    // Some incarnations flush constantly and some never, so that only the node's own flushes survive a crash.
    let longest = 1_u64 << rng.random_range(8..24);
    let applied = || node.status().applied_index;
    loop {
        let flushed = applied();
        Simulation::sleep(Duration::from_micros(rng.random_range(100..=longest))).await;
        // Empty flushes would otherwise account for a quarter of all steps.
        if applied() == flushed {
            Simulation::sleep(Duration::from_micros(rng.random_range(0..4_000))).await;
        }
        // The node must detect a failure itself, on its next write.
        node.reader().engine().flush().ok();
    }
}

/// Compacts a random subset of the engine's data at random times, as RocksDB does in the background.
pub(crate) async fn engine_compactor(engine: Arc<MemoryEngine>) {
    let mut rng = Simulation::thread_rng();
    loop {
        Simulation::sleep(Duration::from_micros(rng.random_range(100..50_000))).await;
        let share = rng.random_range(0.2..1.0);
        engine.compact(&mut |_| rng.random_bool(share));
    }
}

/// Passes the newly visible revisions to the checker.
pub(crate) fn observe(reader: &Reader, shared: &Shared) -> Result<(), Violation> {
    let after = shared.checker.lock().revision();
    observe_after(reader, shared, after)
}

/// Passes all changes after a revision to the checker.
pub(crate) fn observe_after(reader: &Reader, shared: &Shared, after: i64) -> Result<(), Violation> {
    let view = reader.view();
    let mut after = after;
    while after < view.revision {
        let history = reader
            .history(&view, after, view.revision, usize::MAX, &mut |_| true)
            .map_err(|error| Violation(format!("the history cannot be read: {error}")))?
            .map_err(|error| Violation(format!("the history after {after}: {error}")))?;
        let mut checker = shared.checker.lock();
        for set in &history.sets {
            let mut changes: Vec<Change> = set
                .changes
                .iter()
                .map(|change| Change {
                    key: Bytes::copy_from_slice(change.record.key()),
                    version: (!change.is_delete).then(|| version_of(&change.record)),
                })
                .collect();
            changes.sort_by(|a, b| a.key.cmp(&b.key));
            checker.observe(set.revision, changes)?;
        }
        if history.up_to <= after {
            return Err(Violation(format!(
                "the history is stuck after revision {after}"
            )));
        }
        after = history.up_to;
    }
    Ok(())
}

/// Compares the entire latest state, and samples of older states, with the history.
pub(crate) fn compare(reader: &Reader, shared: &Shared, rng: &mut SimRng) -> Result<(), Violation> {
    let view = reader.view();
    let mut checker = shared.checker.lock();
    checker.check()?;
    let range = |request: &RangeRequest| {
        reader
            .range(&view, request)
            .map_err(|error| Violation(format!("{request:?} cannot be read: {error}")))?
            .map_err(|error| Violation(format!("{request:?} was rejected: {error}")))
    };
    let all = range(&RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..RangeRequest::default()
    })?;
    let found: BTreeMap<Bytes, Version> = all
        .records
        .iter()
        .map(|record| (Bytes::copy_from_slice(record.key()), version_of(record)))
        .collect();
    let expected = checker.live();
    if found != expected {
        let message = format!("the state is {found:?}, but the history has {expected:?}");
        return Err(Violation(message));
    }
    for _ in 0..4 {
        let oldest = view.compact_revision.max(1);
        let revision = rng.random_range(oldest..=view.revision);
        let key = key(rng);
        let found = range(&RangeRequest {
            key: key.clone(),
            revision,
            ..RangeRequest::default()
        })?;
        let found = found.records.first().map(version_of);
        let expected = checker.at(&key, revision);
        if found.as_ref() != expected {
            let message = format!(
                "{key:?} at revision {revision} is {found:?}, but the history has {expected:?}"
            );
            return Err(Violation(message));
        }
    }
    Ok(())
}

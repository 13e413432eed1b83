//! The shared state of a run: the clock, the members' endpoints and incarnations, and the history so far.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::connection::Connection;
use super::history::{History, Operation, Outcome, Status};
use super::model::Op;

/// The state shared by clients, watchers, observers and the nemesis.
#[derive(Debug)]
pub(crate) struct World {
    start: Instant,
    /// The client URL of each member.
    pub(crate) endpoints: Vec<String>,
    /// The number of times that each member has been started.
    pub(crate) incarnations: Vec<Arc<AtomicU64>>,
    /// Whether each slot currently holds a member of the cluster.
    pub(crate) members: Vec<AtomicBool>,
    pub(crate) timeout: Duration,
    pub(crate) history: Mutex<History>,
    pub(crate) counts: Counts,
    /// Notified on each successful response.
    pub(crate) responded: Notify,
    next_process: AtomicU64,
    next_value: AtomicU64,
    is_stopped: AtomicBool,
    /// The current fault, for the progress line.
    pub(crate) active_fault: Mutex<String>,
    latest: Mutex<Vec<Option<Status>>>,
    /// The revision up to which each member's recorder has received all events.
    pub(crate) recorders: Vec<Arc<AtomicI64>>,
    /// The same for the other persistent watchers.
    pub(crate) persistent_watchers: Mutex<Vec<Arc<AtomicI64>>>,
    /// Held during a compaction, and by tasks that briefly need old revisions.
    pub(crate) compaction: tokio::sync::Mutex<()>,
    newest: AtomicI64,
    compacted: AtomicI64,
}

/// The number of operations so far, by outcome.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) ok: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) indeterminate: AtomicU64,
}

impl World {
    /// Creates the state. The first `members` endpoints are the initial members, and the rest are spares.
    pub(crate) fn new(endpoints: Vec<String>, members: usize, timeout: Duration) -> Arc<World> {
        let count = endpoints.len();
        Arc::new(World {
            start: Instant::now(),
            endpoints,
            incarnations: (0..count).map(|_| Arc::default()).collect(),
            members: (0..count)
                .map(|node| AtomicBool::new(node < members))
                .collect(),
            timeout,
            history: Mutex::default(),
            counts: Counts::default(),
            responded: Notify::new(),
            next_process: AtomicU64::new(0),
            next_value: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
            active_fault: Mutex::default(),
            latest: Mutex::new(vec![None; count]),
            recorders: (0..count).map(|_| Arc::default()).collect(),
            persistent_watchers: Mutex::default(),
            compaction: tokio::sync::Mutex::default(),
            newest: AtomicI64::new(1),
            compacted: AtomicI64::new(0),
        })
    }

    /// Returns the highest revision that any client has observed.
    pub(crate) fn newest(&self) -> i64 {
        self.newest.load(Ordering::Relaxed)
    }

    /// Records that a client has observed a revision.
    pub(crate) fn observe_revision(&self, revision: i64) {
        self.newest.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the revision below which the history may be compacted, or 0.
    pub(crate) fn compacted(&self) -> i64 {
        self.compacted.load(Ordering::Relaxed)
    }

    /// Records that a compaction at this revision is about to start.
    pub(crate) fn compacting(&self, revision: i64) {
        self.compacted.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the nanoseconds since the start of the run.
    pub(crate) fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Allocates a logical process ID.
    pub(crate) fn new_process(&self) -> u64 {
        self.next_process.fetch_add(1, Ordering::Relaxed)
    }

    /// Allocates a number for a unique value.
    pub(crate) fn unique(&self) -> u64 {
        self.next_value.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn incarnation(&self, node: usize) -> u64 {
        self.incarnations[node].load(Ordering::SeqCst)
    }

    /// Returns the indices of the current members.
    pub(crate) fn members(&self) -> Vec<usize> {
        let is_in = |node: &usize| self.members[*node].load(Ordering::SeqCst);
        (0..self.members.len()).filter(is_in).collect()
    }

    /// Signals the clients to stop after their current operation.
    pub(crate) fn end(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }

    /// Sends an operation once and records its outcome.
    pub(crate) async fn invoke(
        &self,
        connection: &mut Connection,
        process: u64,
        node: usize,
        op: Op,
    ) -> Operation {
        let incarnation = self.incarnation(node);
        let invoke = self.now();
        let response = connection.call(&op).await;
        let mut operation = Operation {
            process,
            node,
            incarnation: (incarnation, self.incarnation(node)),
            invoke,
            returned: self.now(),
            op,
            outcome: Outcome::Ok,
            revision: 0,
            term: 0,
            body: None,
            error: None,
        };
        match response {
            Ok(response) => {
                self.responded.notify_waiters();
                operation.revision = response.revision;
                self.observe_revision(response.revision);
                operation.term = response.term;
                operation.body = Some(response.body);
                self.counts.ok.fetch_add(1, Ordering::Relaxed);
            }
            Err(failure) => {
                operation.outcome = failure.outcome;
                operation.error = Some(failure.error);
                let count = match failure.outcome {
                    Outcome::Failed => &self.counts.failed,
                    _ => &self.counts.indeterminate,
                };
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.history.lock().operations.push(operation.clone());
        operation
    }

    pub(crate) fn observe(&self, status: Status) {
        self.history.lock().statuses.push(status);
        self.latest.lock()[status.node] = Some(status);
    }

    /// Returns the leader and its term according to the latest statuses, which may be stale.
    pub(crate) fn last_known_leader(&self) -> Option<(usize, u64)> {
        let latest = self.latest.lock();
        let leads = latest.iter().flatten().filter(|status| status.leads());
        let newest = leads.max_by_key(|status| (status.term, status.time));
        newest.map(|status| (status.node, status.term))
    }
}

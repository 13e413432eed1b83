//! The watch hub: receives change sets and requests, which its worker passes to the core.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use holdfast_net::shard::Mailbox;
use holdfast_state::{ChangeSet, Reader};
use parking_lot::{Condvar, Mutex};

use super::budget::Budget;
use super::catch_up::{CatchUpWorker, ScanResult};
use super::core::Core;
use super::outbox::{End, Item, Notice, NoticeKind, Outbox, TakeResult};
use super::ring;
use super::watch_spec::KeyRange;
use super::watch_spec::WatchSpec;
use crate::auth::Caller;
use crate::auth::WatchRule;
use crate::runtime::{BackgroundWorker, Clock, Queue};

/// While no stream is open, the worker is not woken until this much has been published.
const IDLE_BYTES: usize = 1024 * 1024;
const IDLE_SETS: usize = 1024;

/// The fields of response headers that identify the responder.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub member_id: u64,
    /// The Raft term, kept up to date by its owner.
    pub term: Arc<AtomicU64>,
}

/// Limits and intervals.
#[derive(Clone, Debug)]
pub struct Options {
    /// Memory for recent revisions.
    pub ring_bytes: usize,
    /// The bytes that may be queued on one stream before its watchers are blocked.
    pub stream_bytes: usize,
    /// The bytes that may be queued on all streams before the per-stream limit shrinks. Shared events count once.
    pub queued_bytes: usize,
    /// Memory for change sets that the hub has not processed yet. On overflow, the hub reads the store's history
    /// instead.
    pub inbox_bytes: usize,
    /// Memory for watchers. Beyond it, new watchers are rejected.
    pub watcher_bytes: usize,
    /// The maximum number of streams.
    pub streams: usize,
    /// The maximum message size. Larger responses are fragmented for watchers that requested it.
    pub message_bytes: usize,
    /// The interval between progress notifications for idle watchers.
    pub progress_interval: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            ring_bytes: 16 * 1024 * 1024,
            stream_bytes: 1024 * 1024,
            queued_bytes: 64 * 1024 * 1024,
            inbox_bytes: 32 * 1024 * 1024,
            watcher_bytes: 1024 * 1024 * 1024,
            streams: 262_144,
            message_bytes: 2 * 1024 * 1024,
            progress_interval: Duration::from_secs(600),
        }
    }
}

/// Counters for metrics.
#[derive(Debug, Default)]
pub struct Stats {
    /// Open streams.
    pub streams: AtomicUsize,
    /// Watchers of all streams.
    pub watchers: AtomicUsize,
    /// Unsynced and blocked watchers.
    pub slow_watchers: AtomicUsize,
    /// Events queued, counted once per watcher.
    pub events: AtomicU64,
    /// Memory used by the ring.
    pub ring_bytes: AtomicUsize,
}

/// A request on a watch stream.
#[derive(Clone, Debug)]
pub enum Request {
    /// Creates a watcher.
    Create(Create),
    /// Cancels a watcher.
    Cancel(i64),
    /// Requests the revision that all watchers of the stream have reached.
    Progress,
}

/// A request to create a watcher.
#[derive(Clone, Debug)]
pub struct Create {
    /// The caller to authorize.
    pub caller: Caller,
    /// The keys to watch, or `None` if the requested range is empty.
    pub range: Option<KeyRange>,
    /// The first revision to report; 0 for the next one.
    pub start_revision: i64,
    /// The watch ID, or 0 to let the hub assign one.
    pub watch_id: i64,
    /// Whether to send periodic progress notifications.
    pub progress_notify: bool,
    /// Whether to filter out put events.
    pub no_put: bool,
    /// Whether to filter out delete events.
    pub no_delete: bool,
    /// Whether events include the previous key-value pair.
    pub prev_kv: bool,
    /// Whether large responses may be fragmented.
    pub fragment: bool,
    /// Whether the watcher is in-process, and receives records instead of encoded bytes.
    pub is_local: bool,
    /// The requirement of the `/registry/` guard. The hub rejects or cancels the watcher if the caller does not satisfy
    /// it.
    pub rule: WatchRule,
}

impl Create {
    /// Creates a request on behalf of the node for all events in `range` from `start_revision` on.
    pub fn new(range: Option<KeyRange>, start_revision: i64) -> Self {
        Self {
            caller: Caller::Node,
            range,
            start_revision,
            watch_id: 0,
            progress_notify: false,
            no_put: false,
            no_delete: false,
            prev_kv: false,
            fragment: false,
            is_local: false,
            rule: WatchRule::default(),
        }
    }

    pub(super) fn spec(&self) -> Option<WatchSpec> {
        Some(WatchSpec {
            range: self.range.clone()?,
            no_put: self.no_put,
            no_delete: self.no_delete,
            prev_kv: self.prev_kv,
            fragment: self.fragment,
            is_local: self.is_local,
        })
    }
}

/// The worker's input other than change sets. Streams are identified by their serial numbers.
pub(super) enum Command {
    Open {
        stream: u64,
        outbox: Arc<Outbox>,
        /// The reader's shard, for batched wake-ups.
        mailbox: Option<Arc<Mailbox>>,
    },
    Request {
        stream: u64,
        request: Request,
    },
    Drained {
        stream: u64,
    },
    Close {
        stream: u64,
    },
    ScanResult(ScanResult),
}

pub(super) struct Shared {
    pub(super) reader: Reader,
    pub(super) options: Options,
    pub(super) identity: Identity,
    pub(super) stats: Stats,
    pub(super) budget: Arc<Budget>,
    inbox: Mutex<Inbox>,
    failure: Mutex<Failure>,
    ready: Condvar,
    next_stream: AtomicU64,
    /// All events up to this revision are queued for the synced watchers.
    pub(super) delivered_revision: AtomicI64,
}

#[derive(Default)]
struct Inbox {
    published: Vec<Arc<ChangeSet>>,
    /// The revision to which the store advanced without change sets, or 0. The sets in `published` follow it.
    jumped: i64,
    /// Whether users, roles or the auth setting have changed.
    permissions_changed: bool,
    /// The size of `published`.
    bytes: usize,
    commands: Vec<Command>,
    is_closed: bool,
}

impl Inbox {
    /// Drops the undelivered sets: they are also in the history, and a gap would follow them.
    fn jump(&mut self, revision: i64) {
        self.published = Vec::new();
        self.bytes = 0;
        self.jumped = revision;
    }
}

/// A store error and the callback to notify. They may be set in either order.
#[derive(Default)]
struct Failure {
    reason: Option<String>,
    callback: Option<ErrorCallback>,
}

type ErrorCallback = Box<dyn FnOnce(String) + Send>;

impl Failure {
    /// Takes the callback once both are set. Call it without holding the lock.
    fn take(&mut self) -> Option<(ErrorCallback, String)> {
        self.reason.as_ref()?;
        self.callback.take().zip(self.reason.clone())
    }
}

impl Shared {
    /// Records that the store cannot be read.
    fn fail(&self, reason: String) {
        let ready = {
            let mut failure = self.failure.lock();
            failure.reason = Some(reason);
            failure.take()
        };
        if let Some((callback, reason)) = ready {
            callback(reason);
        }
    }

    pub(super) fn command(&self, command: Command) {
        let mut inbox = self.inbox.lock();
        if inbox.is_closed {
            return;
        }
        inbox.commands.push(command);
        if inbox.commands.len() == 1 {
            self.ready.notify_one();
        }
    }
}

/// A handle to the watch hub. Cheap to clone.
#[derive(Clone)]
pub struct Hub {
    shared: Arc<Shared>,
    jobs: Arc<Queue<super::catch_up::Job>>,
}

impl Hub {
    /// Creates a hub at the store's current revision, and its two workers, which the caller must run.
    pub fn new(
        reader: Reader,
        identity: Identity,
        options: Options,
        clock: Arc<dyn Clock>,
    ) -> (Self, HubWorker, CatchUpWorker) {
        let shared = Arc::new(Shared {
            reader,
            budget: Budget::new(options.queued_bytes, options.stream_bytes),
            options,
            identity,
            stats: Stats::default(),
            inbox: Mutex::default(),
            failure: Mutex::default(),
            ready: Condvar::new(),
            next_stream: AtomicU64::new(1),
            delivered_revision: AtomicI64::new(0),
        });
        let jobs = Queue::new();
        let hub = Self {
            shared: shared.clone(),
            jobs: jobs.clone(),
        };
        let core = Core::new(shared.clone(), jobs.clone());
        let catch_up = CatchUpWorker::new(jobs, shared.clone());
        (
            hub,
            HubWorker {
                shared,
                core,
                clock,
                has_ended: false,
            },
            catch_up,
        )
    }

    /// Publishes the next revisions, in order. Called by the apply thread after it has published their view.
    pub fn publish(&self, sets: Vec<Arc<ChangeSet>>) {
        if sets.is_empty() {
            return;
        }
        let mut inbox = self.shared.inbox.lock();
        if inbox.is_closed {
            return;
        }
        // Read under the lock: a stream that is not counted yet then wakes the worker after these sets were added.
        let has_streams = self.shared.stats.streams.load(Ordering::Relaxed) > 0;
        let was_empty = inbox.published.is_empty();
        inbox.bytes += sets.iter().map(|set| ring::size_of_set(set)).sum::<usize>();
        // Without streams, the ring can be filled later, which saves a wake-up per put.
        let wakes = if has_streams {
            was_empty
        } else {
            inbox.bytes > IDLE_BYTES || inbox.published.len() + sets.len() > IDLE_SETS
        };
        if was_empty {
            inbox.published = sets;
        } else {
            inbox.published.extend(sets);
        }
        if inbox.bytes > self.shared.options.inbox_bytes
            && let Some(last) = inbox.published.last().map(|set| set.revision)
        {
            // The hub is not keeping up, and apply does not wait for it.
            inbox.jump(last);
        }
        if wakes {
            self.shared.ready.notify_one();
        }
    }

    /// Notifies the hub that a snapshot at `revision` was installed, so the skipped changes must be read from history.
    /// Called by the apply thread after it has published the view.
    pub fn jumped(&self, revision: i64) {
        self.shared.inbox.lock().jump(revision);
        self.shared.ready.notify_one();
    }

    /// Notifies the hub that permissions have changed. Watchers that are no longer authorized receive nothing that is
    /// published afterwards. Called by the apply thread after it has published the view.
    pub fn permissions_changed(&self) {
        self.shared.inbox.lock().permissions_changed = true;
        self.shared.ready.notify_one();
    }

    /// Returns whether the stream limit has been reached.
    pub fn is_full(&self) -> bool {
        self.shared.stats.streams.load(Ordering::Relaxed) >= self.shared.options.streams
    }

    /// Opens a stream for the calling task. If the task runs on a shard, it is woken through that shard's mailbox.
    pub fn open(&self) -> Stream {
        let number = self.shared.next_stream.fetch_add(1, Ordering::Relaxed);
        let outbox = Arc::new(Outbox::new(self.shared.budget.clone()));
        self.shared.stats.streams.fetch_add(1, Ordering::Relaxed);
        let stream = Stream {
            number,
            outbox: outbox.clone(),
            shared: self.shared.clone(),
        };
        if self.shared.inbox.lock().is_closed {
            outbox.end(End::Stopped);
        } else {
            self.shared.command(Command::Open {
                stream: number,
                outbox,
                mailbox: Mailbox::current(),
            });
        }
        stream
    }

    /// Registers a callback that runs once if the store's history cannot be read. All streams have ended by then, and a
    /// node that cannot serve watches must stop.
    pub fn on_error(&self, callback: impl FnOnce(String) + Send + 'static) {
        let ready = {
            let mut failure = self.shared.failure.lock();
            failure.callback = Some(Box::new(callback));
            failure.take()
        };
        if let Some((callback, reason)) = ready {
            callback(reason);
        }
    }

    /// Ends all streams, then stops the workers.
    pub fn close(&self) {
        self.shared.inbox.lock().is_closed = true;
        self.shared.ready.notify_all();
        self.jobs.close();
    }

    /// Returns the bytes queued on all streams and in the hub's inbox.
    pub fn queued_bytes(&self) -> usize {
        self.shared.budget.used() + self.shared.inbox.lock().bytes
    }

    /// Returns the counters for metrics.
    pub fn stats(&self) -> &Stats {
        &self.shared.stats
    }

    /// Returns the response header fields.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }
}

/// The reader's handle to a stream. Dropping it cancels its watchers.
pub struct Stream {
    number: u64,
    outbox: Arc<Outbox>,
    shared: Arc<Shared>,
}

impl Stream {
    /// Submits a request. The response is ordered with the events.
    pub fn request(&self, request: Request) {
        self.outbox.count_request();
        self.shared.command(Command::Request {
            stream: self.number,
            request,
        });
    }

    /// Returns whether more requests may be submitted. If not, wait for the waker passed to [`Stream::take`].
    pub fn accepts_requests(&self) -> bool {
        self.outbox.accepts_requests()
    }

    /// Takes all queued items. Pass each one to [`Stream::sent`] after sending it.
    pub fn take(&self, into: &mut VecDeque<Item>, waker: &Waker) -> TakeResult {
        let taken = self.outbox.take(into, waker);
        if taken == TakeResult::Nothing && self.outbox.should_notify() {
            self.shared.command(Command::Drained {
                stream: self.number,
            });
        }
        taken
    }

    /// Responds to a progress request immediately, after all queued items, if the hub would give the same response.
    /// This avoids waiting for the hub's thread. Returns false if the request must go to the hub.
    pub fn try_notify_progress(&self, into: &mut VecDeque<Item>) -> bool {
        // The order matters. The hub's revision is read first, so anything that the hub delivers meanwhile is later.
        // The store's revision is read last, so it shows whether anything later exists.
        let revision = self.shared.delivered_revision.load(Ordering::SeqCst);
        if !self.outbox.take_if_complete(into) || self.shared.reader.view().revision > revision {
            return false;
        }
        let item = Item::Notice(Notice {
            watch_id: -1,
            revision,
            term: self.shared.identity.term.load(Ordering::Relaxed),
            kind: NoticeKind::Progress,
        });
        self.outbox.reserve(&item);
        into.push_back(item);
        true
    }

    /// Releases the queue capacity of an item that has been sent.
    pub fn sent(&self, item: &Item) {
        if self.outbox.sent(item) {
            self.shared.command(Command::Drained {
                stream: self.number,
            });
        }
    }

    /// Returns the response header fields.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// Returns the hub's options.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.shared.stats.streams.fetch_sub(1, Ordering::Relaxed);
        self.shared.command(Command::Close {
            stream: self.number,
        });
    }
}

/// The worker that owns and advances all watchers.
pub struct HubWorker {
    shared: Arc<Shared>,
    core: Core,
    clock: Arc<dyn Clock>,
    has_ended: bool,
}

impl HubWorker {
    fn end(&mut self, end: End) {
        self.has_ended = true;
        let late = {
            let mut inbox = self.shared.inbox.lock();
            inbox.is_closed = true;
            inbox.published = Vec::new();
            std::mem::take(&mut inbox.commands)
        };
        self.core.end(late, end);
    }
}

impl BackgroundWorker for HubWorker {
    /// A server ends its watches before it drains its connections.
    fn may_end_early(&self) -> bool {
        true
    }

    fn step(&mut self) -> bool {
        if self.has_ended {
            return false;
        }
        let (permissions_changed, sets, jumped, commands, is_closed) = {
            let mut inbox = self.shared.inbox.lock();
            inbox.bytes = 0;
            (
                std::mem::take(&mut inbox.permissions_changed),
                std::mem::take(&mut inbox.published),
                std::mem::take(&mut inbox.jumped),
                std::mem::take(&mut inbox.commands),
                inbox.is_closed,
            )
        };
        let has_input =
            permissions_changed || !sets.is_empty() || !commands.is_empty() || jumped > 0;
        if permissions_changed {
            self.core.permissions_changed();
        }
        match self.core.step(sets, jumped, commands, self.clock.now()) {
            Ok(_) if is_closed => {
                self.end(End::Stopped);
                true
            }
            Ok(has_worked) => has_worked || has_input,
            Err(error) => {
                self.end(End::StoreFailed);
                self.shared.fail(format!(
                    "watches ended, because the store's history cannot be read: {}",
                    crate::types::error_chain(&error)
                ));
                true
            }
        }
    }

    fn wait(&mut self) -> bool {
        if self.has_ended {
            return false;
        }
        // If a reader drained its queue during the last step, there is work without a command.
        if self.core.has_work(self.clock.now()) {
            return true;
        }
        let due = self.core.next_tick();
        let mut inbox = self.shared.inbox.lock();
        loop {
            let has_streams = self.shared.stats.streams.load(Ordering::Relaxed) > 0;
            let is_idle =
                !has_streams && inbox.published.len() <= IDLE_SETS && inbox.bytes <= IDLE_BYTES;
            if inbox.is_closed
                || !inbox.commands.is_empty()
                || inbox.permissions_changed
                || inbox.jumped > 0
                || !(inbox.published.is_empty() || is_idle)
            {
                return true;
            }
            let Some(due) = due else {
                self.shared.ready.wait(&mut inbox);
                continue;
            };
            let remaining = due.saturating_sub(self.clock.now());
            if remaining.is_zero() {
                return true;
            }
            self.shared.ready.wait_for(&mut inbox, remaining);
        }
    }

    fn has_work(&self) -> bool {
        if self.has_ended {
            return false;
        }
        let inbox = self.shared.inbox.lock();
        inbox.is_closed
            || !inbox.commands.is_empty()
            || inbox.permissions_changed
            || inbox.jumped > 0
            || !inbox.published.is_empty()
            || self.core.has_work(self.clock.now())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::StateMachine;
    use holdfast_state::engine::memory::MemoryEngine;

    use super::*;
    use crate::runtime::SystemClock;

    #[test]
    fn a_stream_that_opens_during_a_publish_does_not_lose_the_wake_up() {
        let engine = Arc::new(MemoryEngine::new());
        let machine = StateMachine::open(engine, holdfast_state::Options::default()).unwrap();
        let clock = Arc::new(SystemClock::default());
        let (hub, ..) = Hub::new(
            machine.reader(),
            Identity::default(),
            Options::default(),
            clock,
        );
        let set = ChangeSet {
            revision: 2,
            changes: Vec::new(),
        };
        std::thread::scope(|scope| {
            let mut inbox = hub.shared.inbox.lock();
            scope.spawn(|| hub.publish(vec![Arc::new(set)]));
            // Lets the publisher reach the lock. The test also passes if it is late.
            std::thread::sleep(Duration::from_millis(50));
            hub.shared.stats.streams.store(1, Ordering::Relaxed);
            let result = hub
                .shared
                .ready
                .wait_for(&mut inbox, holdfast_testkit::TIMEOUT);
            assert!(!result.timed_out());
        });
    }
}

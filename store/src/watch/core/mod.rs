//! The hub's state, and delivery to synced watchers. A single thread owns it and passes in the current time.
//!
//! `requests` handles stream requests, and `unsynced` the watchers that are catching up.

mod requests;
mod unsynced;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use holdfast_net::shard::Mailbox;
use holdfast_state::{ChangeSet, StoreError, mutant};
use slab::Slab;

use super::catch_up::Job;
use super::frame::{Batch, Response};
use super::group::Groups;
use super::hub::{Command, Shared};
use super::outbox::{End, Events, Item, Notice, NoticeKind};
use super::ring::Ring;
use super::watcher::{State, StreamState, Watcher};
use crate::runtime::Queue;

/// All streams and watchers.
///
/// - A synced watcher has all events up to `revision` queued or staged.
/// - A watcher in `unsynced` has a cursor below `revision`; one in `waiting` starts above `revision + 1`.
/// - The ring, if it holds anything, ends at `revision`.
pub(super) struct Core {
    shared: Arc<Shared>,
    jobs: Arc<Queue<Job>>,
    /// The last revision that was delivered.
    revision: i64,
    ring: Ring,
    groups: Groups,
    streams: Slab<StreamState>,
    by_serial: HashMap<u64, usize>,
    watchers: HashMap<u64, Watcher>,
    next_key: u64,
    synced: usize,
    /// Watchers in the state `Unsynced`, by cursor.
    unsynced: BTreeSet<(i64, u64)>,
    /// Watchers in the state `Waiting`, by start revision.
    waiting: BTreeSet<(i64, u64)>,
    /// The memory used by watchers.
    watcher_bytes: usize,
    /// Whether a history scan is in progress. Watchers that become unsynced meanwhile share the next one.
    is_scanning: bool,
    /// Whether the next scan starts at the newest cursor instead of the oldest.
    is_nearest_next: bool,
    /// When each stream's next progress notification is due.
    ticks: BTreeSet<(Duration, usize)>,
    /// Pending progress requests, each with the store revision that the hub must reach before responding.
    progress_due: Vec<(i64, u64)>,
    dirty: Vec<usize>,
    shards: Vec<Shard>,
    /// Groups with events in the current batch.
    touched: Vec<usize>,
}

struct Shard {
    mailbox: Arc<Mailbox>,
    /// Readers to be woken at the end of the step.
    batch: Vec<Waker>,
}

/// How many of the responses a stream accepted.
enum Reached {
    All,
    /// Everything up to this revision.
    Only(i64),
}

impl Core {
    pub(super) fn new(shared: Arc<Shared>, jobs: Arc<Queue<Job>>) -> Self {
        Self {
            revision: shared.reader.view().revision,
            ring: Ring::new(shared.options.ring_bytes),
            jobs,
            shared,
            groups: Groups::default(),
            streams: Slab::new(),
            by_serial: HashMap::new(),
            watchers: HashMap::new(),
            next_key: 0,
            synced: 0,
            unsynced: BTreeSet::new(),
            waiting: BTreeSet::new(),
            watcher_bytes: 0,
            is_scanning: false,
            is_nearest_next: false,
            ticks: BTreeSet::new(),
            progress_due: Vec::new(),
            dirty: Vec::new(),
            shards: Vec::new(),
            touched: Vec::new(),
        }
    }

    /// Runs one step. Returns whether there may be more work immediately.
    ///
    /// `jumped` is the revision to which the store advanced without change sets, or 0. `sets` follow it.
    pub(super) fn step(
        &mut self,
        sets: Vec<Arc<ChangeSet>>,
        jumped: i64,
        commands: Vec<Command>,
        now: Duration,
    ) -> Result<bool, StoreError> {
        if jumped > self.revision {
            self.jump(jumped);
        }
        self.publish(sets)?;
        for command in commands {
            self.command(command, now)?;
        }
        let has_worked = self.catch_up()?;
        self.respond_to_progress_requests();
        self.tick(now);
        self.flush();
        self.shared
            .delivered_revision
            .store(self.revision, Ordering::SeqCst);
        self.update_stats();
        Ok(has_worked)
    }

    /// Returns when the next progress notification is due.
    pub(super) fn next_tick(&self) -> Option<Duration> {
        self.ticks.first().map(|(due, _)| *due)
    }

    /// Returns whether a step without input would do anything.
    pub(super) fn has_work(&self, now: Duration) -> bool {
        let first = self.ring.first().unwrap_or(self.revision + 1);
        let in_ring = self.unsynced.range((first - 1, 0)..).next().is_some();
        let in_history = !self.is_scanning
            && self
                .unsynced
                .first()
                .is_some_and(|(cursor, _)| cursor + 1 < first);
        in_ring || in_history || self.next_tick().is_some_and(|due| due <= now)
    }

    /// Ends every stream, including those whose `Open` command is still pending.
    pub(super) fn end(&mut self, pending: Vec<Command>, end: End) {
        self.flush();
        let mut wakers: Vec<Waker> = Vec::new();
        for command in pending {
            if let Command::Open { outbox, .. } = command {
                wakers.extend(outbox.end(end));
            }
        }
        for (_, stream) in &self.streams {
            wakers.extend(stream.outbox.end(end));
        }
        wakers.into_iter().for_each(Waker::wake);
        self.streams.clear();
        self.watchers.clear();
        self.watcher_bytes = 0;
        self.groups = Groups::default();
    }

    fn publish(&mut self, mut sets: Vec<Arc<ChangeSet>>) -> Result<(), StoreError> {
        sets.retain(|set| set.revision > self.revision);
        let (Some(first), Some(last)) = (sets.first(), sets.last()) else {
            return Ok(());
        };
        let (first, last) = (first.revision, last.revision);
        if first > self.revision + 1 {
            self.jump(first - 1);
        }
        let after = first - 1;
        if !self.groups.is_empty() {
            self.notify_synced(&sets, after, last)?;
        }
        for set in sets {
            self.ring.push(set, self.slow() > 0);
        }
        self.reach(last);
        Ok(())
    }

    /// Skips to a revision without its change sets, for example after a snapshot was installed. The skipped changes are
    /// read from history. The ring is cleared, because it must not have gaps.
    fn jump(&mut self, to: i64) {
        self.mark_all_unsynced();
        self.ring.clear();
        self.reach(to);
    }

    /// Advances the hub to `revision`, and starts the watchers that were waiting for it.
    fn reach(&mut self, revision: i64) {
        self.revision = revision;
        while let Some(&(start, key)) = self.waiting.first()
            && start <= revision + 1
        {
            self.set_state(key, State::Unsynced(start - 1));
        }
    }

    /// Delivers the changes in `(after, up_to]` to the matching synced watchers.
    fn notify_synced(
        &mut self,
        sets: &[Arc<ChangeSet>],
        after: i64,
        up_to: i64,
    ) -> Result<(), StoreError> {
        let mut batch = Batch::new(sets, &self.shared.budget);
        let mut touched = std::mem::take(&mut self.touched);
        self.groups.find(&batch, &mut touched);
        let term = self.term();
        let mut demoted = Vec::new();
        for number in touched.drain(..) {
            let hits = self.groups.take_hits(number);
            let group = self.groups.get(number);
            if batch.must_read(&hits, &group.spec) {
                // Reading here would block all watchers, so these become unsynced instead.
                let members = group.members.iter();
                demoted.extend(members.map(|member| {
                    let spec = group.spec.clone();
                    (spec, member.stream, State::Unsynced(after))
                }));
                self.groups.reuse(number, hits);
                continue;
            }
            let options = &self.shared.options;
            let responses = batch.responses(
                &hits,
                &group.spec,
                options.message_bytes,
                &self.shared.reader,
            )?;
            if !responses.is_empty() {
                for member in &mut group.members {
                    let stream = &mut self.streams[member.stream];
                    let ids = &member.watch_ids;
                    member.was_sent = true;
                    if !stream.is_dirty {
                        stream.is_dirty = true;
                        self.dirty.push(member.stream);
                    }
                    if let Reached::Only(cursor) =
                        stage(stream, ids, &responses, after, up_to, term)
                    {
                        let state = State::Blocked(cursor);
                        demoted.push((group.spec.clone(), member.stream, state));
                    }
                }
                let receivers: usize = group
                    .members
                    .iter()
                    .map(|member| member.watch_ids.len())
                    .sum();
                self.count_events(&responses, receivers);
            }
            self.groups.reuse(number, hits);
        }
        self.touched = touched;
        for (spec, slot, state) in demoted {
            let watch_ids = self.groups.leave_all(&spec, slot);
            let stream = &mut self.streams[slot];
            stream.set_incomplete();
            for watch_id in watch_ids.iter() {
                let Some(&key) = stream.watchers.get(watch_id) else {
                    continue;
                };
                if let Some(watcher) = self.watchers.get_mut(&key) {
                    watcher.state = state;
                    match state {
                        State::Unsynced(cursor) => drop(self.unsynced.insert((cursor, key))),
                        _ => stream.blocked.push(key),
                    }
                    self.synced -= 1;
                }
            }
        }
        Ok(())
    }

    /// Returns whether the watcher has started and has all events up to the hub's revision.
    fn is_up_to_date(&self, watcher: &Watcher) -> bool {
        watcher.state == State::Synced && watcher.not_before <= self.revision
    }

    /// Sends progress notifications to idle watchers that requested them. Each stream has its own timer.
    fn tick(&mut self, now: Duration) {
        while let Some(&(due, slot)) = self.ticks.first()
            && due <= now
        {
            self.ticks.remove(&(due, slot));
            let mut idle = Vec::new();
            let mut is_wanted = false;
            for (watch_id, key) in &self.streams[slot].watchers {
                let Some(watcher) = self
                    .watchers
                    .get(key)
                    .filter(|watcher| watcher.wants_progress)
                else {
                    continue;
                };
                is_wanted = true;
                let was_sent = watcher.was_sent
                    || self
                        .groups
                        .member(&watcher.spec, slot)
                        .is_some_and(|member| member.was_sent);
                if !was_sent && self.is_up_to_date(watcher) {
                    idle.push(*watch_id);
                }
            }
            for key in self.streams[slot].watchers.values() {
                let Some(watcher) = self.watchers.get_mut(key) else {
                    continue;
                };
                watcher.was_sent = false;
                if let Some(member) = self.groups.member(&watcher.spec, slot) {
                    member.was_sent = false;
                }
            }
            idle.sort_unstable();
            for watch_id in idle {
                self.notify(slot, watch_id, self.revision, NoticeKind::Progress);
            }
            self.streams[slot].progress_at = None;
            if is_wanted {
                self.schedule_tick(slot, now);
            }
        }
    }

    fn schedule_tick(&mut self, slot: usize, now: Duration) {
        let interval = self.shared.options.progress_interval;
        let stream = &mut self.streams[slot];
        // Deterministic jitter of up to a tenth of the interval.
        let part =
            u32::try_from(stream.serial.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54).unwrap_or(0);
        let due = now + interval + interval * part / 10_240;
        stream.progress_at = Some(due);
        self.ticks.insert((due, slot));
    }

    fn set_state(&mut self, key: u64, state: State) {
        self.leave_state(key);
        self.enter_state(key, state);
    }

    fn leave_state(&mut self, key: u64) {
        let Some(watcher) = self.watchers.get(&key) else {
            return;
        };
        match watcher.state {
            State::Synced => {
                self.synced -= 1;
                if let Some(stream) = self.streams.get_mut(watcher.stream) {
                    stream.set_incomplete();
                }
                self.groups
                    .leave(&watcher.spec, watcher.stream, watcher.watch_id);
            }
            State::Unsynced(cursor) => drop(self.unsynced.remove(&(cursor, key))),
            State::Waiting(start) => drop(self.waiting.remove(&(start, key))),
            // These lists may keep the watcher, because their consumers check its state.
            State::Scanning(_) | State::Blocked(_) => {}
        }
    }

    /// Enters `state`. An unsynced watcher whose cursor is at the hub's revision becomes synced.
    fn enter_state(&mut self, key: u64, state: State) {
        let Some(watcher) = self.watchers.get_mut(&key) else {
            return;
        };
        watcher.state = match state {
            State::Unsynced(cursor) if cursor >= self.revision => State::Synced,
            other => other,
        };
        match watcher.state {
            State::Synced => {
                self.synced += 1;
                // The watchers of a group share one copy of their spec.
                watcher.spec = self
                    .groups
                    .join(&watcher.spec, watcher.stream, watcher.watch_id);
            }
            State::Unsynced(cursor) => drop(self.unsynced.insert((cursor, key))),
            State::Waiting(start) => drop(self.waiting.insert((start, key))),
            State::Blocked(_) => self.streams[watcher.stream].blocked.push(key),
            State::Scanning(_) => {}
        }
    }

    /// Unblocks the watchers of a stream whose queue has drained.
    fn has_capacity(&mut self, slot: usize) {
        let stream = &mut self.streams[slot];
        stream.awaits_capacity = false;
        for key in std::mem::take(&mut stream.blocked) {
            if let Some(State::Blocked(cursor)) =
                self.watchers.get(&key).map(|watcher| watcher.state)
            {
                let cursor = cursor - i64::from(mutant::is_enabled("events-repeated"));
                self.set_state(key, State::Unsynced(cursor));
            }
        }
    }

    /// As in etcd, the notice has no revision: the watcher has reached none from which its client could resume.
    fn notify_compacted(&mut self, slot: usize, watch_id: i64, compacted: i64) {
        self.notify(slot, watch_id, 0, NoticeKind::Compacted(compacted));
    }

    fn notify(&mut self, slot: usize, watch_id: i64, revision: i64, kind: NoticeKind) {
        let notice = Notice {
            watch_id,
            revision,
            term: self.term(),
            kind,
        };
        self.streams[slot].stage(Item::Notice(notice));
        self.mark_dirty(slot);
    }

    fn mark_dirty(&mut self, slot: usize) {
        let stream = &mut self.streams[slot];
        if !stream.is_dirty {
            stream.is_dirty = true;
            self.dirty.push(slot);
        }
    }

    /// Flushes the staged items, with one push per stream and one wake-up per shard.
    fn flush(&mut self) {
        let mut unsharded: Vec<Waker> = Vec::new();
        for slot in std::mem::take(&mut self.dirty) {
            // The stream may be closed, and its slot empty or reused. Flushing another stream is harmless.
            let Some(stream) = self.streams.get_mut(slot) else {
                continue;
            };
            stream.is_dirty = false;
            let requests = std::mem::take(&mut stream.requests);
            let waker = stream.outbox.extend(&mut stream.staged, requests);
            if stream.is_complete {
                stream.outbox.set_complete(true);
            }
            if stream.staged.capacity() > 16 {
                stream.staged = Vec::new();
            }
            match stream.shard.and_then(|number| self.shards.get_mut(number)) {
                Some(shard) => shard.batch.extend(waker),
                None => unsharded.extend(waker),
            }
            if !stream.blocked.is_empty() && !stream.awaits_capacity {
                stream.awaits_capacity = stream.outbox.await_capacity();
                if !stream.awaits_capacity {
                    self.has_capacity(slot);
                }
            }
        }
        for shard in &mut self.shards {
            shard.mailbox.wake(&mut shard.batch);
        }
        unsharded.into_iter().for_each(Waker::wake);
    }

    /// Returns the number of unsynced and blocked watchers.
    fn slow(&self) -> usize {
        self.watchers.len() - self.synced - self.waiting.len()
    }

    fn update_stats(&self) {
        let stats = &self.shared.stats;
        stats.watchers.store(self.watchers.len(), Ordering::Relaxed);
        stats.slow_watchers.store(self.slow(), Ordering::Relaxed);
        stats.ring_bytes.store(self.ring.bytes(), Ordering::Relaxed);
    }

    fn count_events(&self, responses: &[Response], receivers: usize) {
        let events: usize = responses
            .iter()
            .flat_map(|response| &response.fragments)
            .map(|fragment| fragment.events())
            .sum();
        self.shared
            .stats
            .events
            .fetch_add((events * receivers) as u64, Ordering::Relaxed);
    }

    /// Returns the revision that a client may already have seen. The hub may lag slightly behind the store.
    fn store_revision(&self) -> i64 {
        self.shared.reader.view().revision.max(self.revision)
    }

    fn term(&self) -> u64 {
        self.shared.identity.term.load(Ordering::Relaxed)
    }
}

/// Stages the responses that advance some watchers of a stream from `after` to `up_to`, as far as capacity allows.
fn stage(
    stream: &mut StreamState,
    watch_ids: &Arc<Vec<i64>>,
    responses: &[Response],
    after: i64,
    up_to: i64,
    term: u64,
) -> Reached {
    let mut cursor = after;
    for (number, response) in responses.iter().enumerate() {
        if !stream.outbox.has_capacity() {
            if mutant::is_enabled("overflow-lost") {
                return Reached::All;
            }
            return Reached::Only(cursor);
        }
        cursor = if number + 1 == responses.len() {
            up_to
        } else {
            response.revision
        };
        let events = |watch_ids: &Arc<Vec<i64>>, number: usize| {
            Item::Events(Events {
                watch_ids: watch_ids.clone(),
                revision: cursor,
                term,
                has_more: number + 1 < response.fragments.len(),
                payload: response.fragments[number].clone(),
            })
        };
        if response.fragments.len() == 1 {
            stream.stage(events(watch_ids, 0));
            continue;
        }
        // The fragments of a response must be consecutive, because clients rely on that to reassemble them.
        for watch_id in watch_ids.iter() {
            let watch_id = Arc::new(vec![*watch_id]);
            (0..response.fragments.len())
                .for_each(|number| stream.stage(events(&watch_id, number)));
        }
    }
    Reached::All
}

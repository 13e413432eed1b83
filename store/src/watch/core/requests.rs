//! Handles stream requests: opening and closing streams, creating and cancelling watchers, and progress requests.

use std::sync::Arc;
use std::time::Duration;

use holdfast_net::shard::Mailbox;
use holdfast_state::auth::{Access, Caller as ResolvedCaller};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Reader, StoreError};

use super::{Core, Shard};
use crate::auth::Caller;
use crate::auth::WatchRule;
use crate::watch::catch_up::ScanResult;
use crate::watch::hub::{Command, Create, Request};
use crate::watch::outbox::{NoticeKind, Outbox, WatchRejection};
use crate::watch::watcher::{State, StreamState, Watcher};

impl Core {
    pub(super) fn command(&mut self, command: Command, now: Duration) -> Result<(), StoreError> {
        match command {
            Command::Open {
                stream,
                outbox,
                mailbox,
            } => self.open(stream, outbox, mailbox),
            Command::Close { stream } => self.close(stream),
            Command::Drained { stream } => {
                if let Some(&slot) = self.by_serial.get(&stream) {
                    self.has_capacity(slot);
                }
            }
            Command::Request { stream, request } => {
                if let Some(&slot) = self.by_serial.get(&stream) {
                    self.streams[slot].requests += 1;
                    self.mark_dirty(slot);
                    match request {
                        Request::Create(create) => self.create(slot, create, now),
                        Request::Cancel(watch_id) => self.cancel(slot, watch_id),
                        Request::Progress => self.progress(slot),
                    }
                }
            }
            Command::ScanResult(result) => {
                let is_from_ring = matches!(
                    result,
                    ScanResult::Delivery {
                        is_from_history: false,
                        ..
                    }
                );
                self.is_scanning &= is_from_ring;
                match result {
                    ScanResult::Delivery {
                        up_to,
                        deliveries,
                        deferred,
                        ..
                    } => {
                        self.deliver(deliveries, up_to);
                        deferred.into_iter().for_each(|key| self.scan_again(key));
                    }
                    ScanResult::Compacted(watchers) => {
                        watchers.into_iter().for_each(|key| self.scan_again(key))
                    }
                    ScanResult::Failed(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn open(&mut self, serial: u64, outbox: Arc<Outbox>, mailbox: Option<Arc<Mailbox>>) {
        let shard = mailbox.map(|mailbox| {
            let mut known = self.shards.iter();
            let slot = known.position(|shard| Arc::ptr_eq(&shard.mailbox, &mailbox));
            slot.unwrap_or_else(|| {
                let batch = Vec::new();
                self.shards.push(Shard { mailbox, batch });
                self.shards.len() - 1
            })
        });
        let slot = self.streams.insert(StreamState::new(serial, outbox, shard));
        self.by_serial.insert(serial, slot);
    }

    fn close(&mut self, serial: u64) {
        let Some(slot) = self.by_serial.remove(&serial) else {
            return;
        };
        let stream = self.streams.remove(slot);
        for key in stream.watchers.into_values() {
            let Some(watcher) = self.forget(key) else {
                continue;
            };
            match watcher.state {
                State::Synced => {
                    self.synced -= 1;
                    // This also removes the stream's other watchers with the same spec.
                    self.groups.leave_all(&watcher.spec, slot);
                }
                State::Unsynced(cursor) => drop(self.unsynced.remove(&(cursor, key))),
                State::Waiting(start) => drop(self.waiting.remove(&(start, key))),
                State::Scanning(_) | State::Blocked(_) => {}
            }
        }
        if let Some(due) = stream.progress_at {
            self.ticks.remove(&(due, slot));
        }
    }

    fn create(&mut self, slot: usize, create: Create, now: Duration) {
        let compacted = self.shared.reader.view().compact_revision;
        let store_revision = self.store_revision();
        let rejection = if create.start_revision < 0 {
            Some(WatchRejection::InvalidRevision)
        } else if let Err(error) = self.authorize(&create, now) {
            Some(WatchRejection::Denied(error))
        } else if !satisfies(create.rule, &create.caller, &self.shared.reader) {
            Some(WatchRejection::RegistryGuarded)
        } else if create.range.is_none() {
            Some(WatchRejection::EmptyRange)
        } else if create.watch_id != 0 && self.streams[slot].watchers.contains_key(&create.watch_id)
        {
            Some(WatchRejection::DuplicateId)
        } else if self.watcher_bytes > self.shared.options.watcher_bytes {
            Some(WatchRejection::TooManyWatchers)
        } else {
            None
        };
        let (Some(spec), None) = (create.spec(), rejection) else {
            let reason = rejection.unwrap_or(WatchRejection::EmptyRange);
            self.notify(slot, -1, store_revision, NoticeKind::Rejected(reason));
            return;
        };
        let stream = &mut self.streams[slot];
        let watch_id = if create.watch_id == 0 {
            while stream.watchers.contains_key(&stream.next_id) {
                stream.next_id += 1;
            }
            stream.next_id += 1;
            stream.next_id - 1
        } else {
            create.watch_id
        };
        self.notify(slot, watch_id, store_revision, NoticeKind::Created);
        if create.start_revision > 0 && create.start_revision < compacted {
            self.notify_compacted(slot, watch_id, compacted);
            return;
        }
        let start = if create.start_revision == 0 {
            store_revision + 1
        } else {
            create.start_revision
        };
        let key = self.next_key;
        self.next_key += 1;
        let state = if start > self.revision + 1 {
            State::Waiting(start)
        } else {
            State::Unsynced(start - 1)
        };
        self.streams[slot].set_incomplete();
        self.streams[slot].watchers.insert(watch_id, key);
        let watcher = Watcher {
            stream: slot,
            watch_id,
            spec: Arc::new(spec),
            caller: create.caller,
            rule: create.rule,
            state,
            not_before: create.start_revision,
            wants_progress: create.progress_notify,
            was_sent: false,
        };
        self.watcher_bytes += watcher.bytes();
        self.watchers.insert(key, watcher);
        self.enter_state(key, state);
        if create.progress_notify && self.streams[slot].progress_at.is_none() {
            self.schedule_tick(slot, now);
        }
    }

    /// Checks that the caller may create the watcher.
    fn authorize(&self, create: &Create, now: Duration) -> Result<(), AuthError> {
        let reader = &self.shared.reader;
        let auth = &reader.view().auth;
        let known = create.caller.resolve(auth, || now)?;
        match &create.range {
            Some(range) => {
                let (key, end) = range.bounds();
                auth.authorize(known, Access::Read(key, &end), reader.leases())
            }
            None => auth.authorize(known, Access::Authenticated, reader.leases()),
        }
    }

    /// Cancels watchers whose users may no longer read their whole range. The user is checked, not the token, which a
    /// watcher may outlive.
    pub(in crate::watch) fn permissions_changed(&mut self) {
        let reader = &self.shared.reader;
        let view = reader.view();
        let auth = &view.auth;
        let mut ended = Vec::new();
        for watcher in self.watchers.values() {
            let known = match &watcher.caller {
                Caller::Node => ResolvedCaller::Node,
                client => ResolvedCaller::Client {
                    user: client.name(),
                    revision: auth.revision(),
                },
            };
            let (key, end) = watcher.spec.range.bounds();
            if let Err(error) = auth.authorize(known, Access::Read(key, &end), reader.leases()) {
                ended.push((watcher.stream, watcher.watch_id, error));
            } else if !satisfies(watcher.rule, &watcher.caller, reader) {
                ended.push((
                    watcher.stream,
                    watcher.watch_id,
                    AuthError::PermissionDenied,
                ));
            }
        }
        // The map's iteration order is random.
        ended.sort_unstable_by_key(|(slot, watch_id, _)| (*slot, *watch_id));
        for (slot, watch_id, error) in ended {
            self.remove(slot, watch_id);
            self.notify(slot, watch_id, self.revision, NoticeKind::Forbidden(error));
        }
    }

    fn cancel(&mut self, slot: usize, watch_id: i64) {
        if self.remove(slot, watch_id) {
            // As for a new watcher, report the revision that a client may already have seen.
            let revision = self.store_revision();
            self.notify(slot, watch_id, revision, NoticeKind::Canceled);
        }
    }

    pub(super) fn remove(&mut self, slot: usize, watch_id: i64) -> bool {
        let Some(key) = self.streams[slot].watchers.remove(&watch_id) else {
            return false;
        };
        self.streams[slot].set_incomplete();
        self.leave_state(key);
        self.forget(key);
        true
    }

    pub(super) fn forget(&mut self, key: u64) -> Option<Watcher> {
        let watcher = self.watchers.remove(&key)?;
        self.watcher_bytes -= watcher.bytes();
        Some(watcher)
    }

    /// Queues a progress request at the store's current revision, which the hub may not have reached yet.
    fn progress(&mut self, slot: usize) {
        let due = (self.store_revision(), self.streams[slot].serial);
        if self.progress_due.last() != Some(&due) {
            self.progress_due.push(due);
        }
    }

    /// Responds to progress requests whose revision has been reached, if all watchers of the stream are synced.
    /// Otherwise there is no response, and the client retries.
    pub(super) fn respond_to_progress_requests(&mut self) {
        if self
            .progress_due
            .first()
            .is_none_or(|(revision, _)| *revision > self.revision)
        {
            return;
        }
        // The list is sorted, because the store's revision never decreases.
        let end = self
            .progress_due
            .partition_point(|(revision, _)| *revision <= self.revision);
        let due: Vec<(i64, u64)> = self.progress_due.drain(..end).collect();
        for (_, serial) in due {
            let Some(&slot) = self.by_serial.get(&serial) else {
                continue;
            };
            let keys = &self.streams[slot].watchers;
            let is_up_to_date = |key| {
                self.watchers
                    .get(key)
                    .is_none_or(|watcher| self.is_up_to_date(watcher))
            };
            if !keys.is_empty() && keys.values().all(is_up_to_date) {
                self.streams[slot].is_complete = true;
                self.notify(slot, -1, self.revision, NoticeKind::Progress);
            }
        }
    }
}

/// Returns whether the caller's current roles satisfy a rule of the registry guard.
fn satisfies(rule: WatchRule, caller: &Caller, reader: &Reader) -> bool {
    let view = reader.view();
    if !rule.enforcement.applies(&view) {
        return true;
    }
    let user = ResolvedCaller::Client {
        user: caller.name(),
        revision: view.auth.revision(),
    };
    let access = if rule.needs_root {
        Access::Root
    } else {
        Access::Authenticated
    };
    view.auth.is_enabled()
        && !caller.name().is_empty()
        && view.auth.authorize(user, access, reader.leases()).is_ok()
}

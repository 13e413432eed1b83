//! Carries out what streams ask for: to open and close, to create and cancel watchers, and to tell progress.

use std::sync::Arc;
use std::time::Duration;

use holdfast_net::shard::Mailbox;
use holdfast_state::auth::{Access, Caller as Known};
use holdfast_state::types::auth_error::AuthError;
use holdfast_state::{Reader, StoreError};

use super::{Core, Shard};
use crate::auth::Caller;
use crate::auth::registry_guard::WatchRule;
use crate::watch::catch_up::Scanned;
use crate::watch::hub::{Command, Create, Request};
use crate::watch::outbox::{NoticeKind, Outbox, Refused};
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
                if let Some(&place) = self.by_serial.get(&stream) {
                    self.has_room(place);
                }
            }
            Command::Request { stream, request } => {
                if let Some(&place) = self.by_serial.get(&stream) {
                    self.streams[place].requests += 1;
                    self.mark_dirty(place);
                    match request {
                        Request::Create(create) => self.create(place, create, now),
                        Request::Cancel(watch_id) => self.cancel(place, watch_id),
                        Request::Progress => self.progress(place),
                    }
                }
            }
            Command::Scanned(scanned) => {
                let is_of_changes = matches!(
                    scanned,
                    Scanned::Told {
                        is_of_history: false,
                        ..
                    }
                );
                self.is_scanning &= is_of_changes;
                match scanned {
                    Scanned::Told {
                        up_to, told, left, ..
                    } => {
                        self.tell(told, up_to);
                        left.into_iter().for_each(|key| self.scan_again(key));
                    }
                    Scanned::Compacted(watchers) => {
                        watchers.into_iter().for_each(|key| self.scan_again(key))
                    }
                    Scanned::Fault(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn open(&mut self, serial: u64, outbox: Arc<Outbox>, mailbox: Option<Arc<Mailbox>>) {
        let shard = mailbox.map(|mailbox| {
            let mut known = self.shards.iter();
            let place = known.position(|shard| Arc::ptr_eq(&shard.mailbox, &mailbox));
            place.unwrap_or_else(|| {
                let batch = Vec::new();
                self.shards.push(Shard { mailbox, batch });
                self.shards.len() - 1
            })
        });
        let place = self.streams.insert(StreamState::new(serial, outbox, shard));
        self.by_serial.insert(serial, place);
    }

    fn close(&mut self, serial: u64) {
        let Some(place) = self.by_serial.remove(&serial) else {
            return;
        };
        let stream = self.streams.remove(place);
        for key in stream.watchers.into_values() {
            let Some(watcher) = self.forget(key) else {
                continue;
            };
            match watcher.state {
                State::Live => {
                    self.live -= 1;
                    // This also removes the stream's other watchers with the same interest.
                    self.groups.leave_all(&watcher.interest, place);
                }
                State::Behind(cursor) => drop(self.behind.remove(&(cursor, key))),
                State::Waiting(start) => drop(self.waiting.remove(&(start, key))),
                State::Scanning(_) | State::Stuck(_) => {}
            }
        }
        if let Some(due) = stream.progress_at {
            self.ticks.remove(&(due, place));
        }
    }

    fn create(&mut self, place: usize, create: Create, now: Duration) {
        let compacted = self.shared.reader.view().compact_revision;
        let store_revision = self.store_revision();
        let refused = if create.start_revision < 0 {
            Some(Refused::Revision)
        } else if let Err(denial) = self.judge(&create, now) {
            Some(Refused::Denied(denial))
        } else if !meets(create.rule, &create.caller, &self.shared.reader) {
            Some(Refused::Hidden)
        } else if create.range.is_none() {
            Some(Refused::EmptyRange)
        } else if create.watch_id != 0
            && self.streams[place].watchers.contains_key(&create.watch_id)
        {
            Some(Refused::DuplicateId)
        } else if self.watcher_bytes > self.shared.options.watcher_bytes {
            Some(Refused::TooMany)
        } else {
            None
        };
        let (Some(interest), None) = (create.interest(), refused) else {
            let why = refused.unwrap_or(Refused::EmptyRange);
            self.notify(place, -1, store_revision, NoticeKind::Refused(why));
            return;
        };
        let stream = &mut self.streams[place];
        let watch_id = if create.watch_id == 0 {
            while stream.watchers.contains_key(&stream.next_id) {
                stream.next_id += 1;
            }
            stream.next_id += 1;
            stream.next_id - 1
        } else {
            create.watch_id
        };
        self.notify(place, watch_id, store_revision, NoticeKind::Created);
        if create.start_revision > 0 && create.start_revision < compacted {
            self.notify_compacted(place, watch_id, compacted);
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
            State::Behind(start - 1)
        };
        self.streams[place].set_incomplete();
        self.streams[place].watchers.insert(watch_id, key);
        let watcher = Watcher {
            stream: place,
            watch_id,
            interest: Arc::new(interest),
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
        if create.progress_notify && self.streams[place].progress_at.is_none() {
            self.schedule_tick(place, now);
        }
    }

    /// Whether a client may have a watcher.
    fn judge(&self, create: &Create, now: Duration) -> Result<(), AuthError> {
        let reader = &self.shared.reader;
        let auth = &reader.view().auth;
        let known = create.caller.known(auth, || now)?;
        match &create.range {
            Some(range) => {
                let (key, end) = range.bounds();
                auth.authorize(known, Access::Read(key, &end), reader.leases())
            }
            None => auth.authorize(known, Access::Authenticated, reader.leases()),
        }
    }

    /// Ends watchers whose clients may no longer read all of the keys. What counts is the user: a watcher may outlive the
    /// token with which it was made.
    pub(in crate::watch) fn rights_changed(&mut self) {
        let reader = &self.shared.reader;
        let view = reader.view();
        let auth = &view.auth;
        let mut ended = Vec::new();
        for watcher in self.watchers.values() {
            let known = match &watcher.caller {
                Caller::Node => Known::Node,
                client => Known::Client {
                    user: client.name(),
                    revision: auth.revision(),
                },
            };
            let (key, end) = watcher.interest.range.bounds();
            if let Err(denial) = auth.authorize(known, Access::Read(key, &end), reader.leases()) {
                ended.push((watcher.stream, watcher.watch_id, denial));
            } else if !meets(watcher.rule, &watcher.caller, reader) {
                ended.push((
                    watcher.stream,
                    watcher.watch_id,
                    AuthError::PermissionDenied,
                ));
            }
        }
        // The order in the map is random.
        ended.sort_unstable_by_key(|(place, watch_id, _)| (*place, *watch_id));
        for (place, watch_id, denial) in ended {
            self.remove(place, watch_id);
            self.notify(
                place,
                watch_id,
                self.revision,
                NoticeKind::Forbidden(denial),
            );
        }
    }

    fn cancel(&mut self, place: usize, watch_id: i64) {
        if self.remove(place, watch_id) {
            // As for a new watcher: the revision that a client may already have seen.
            let revision = self.store_revision();
            self.notify(place, watch_id, revision, NoticeKind::Canceled);
        }
    }

    pub(super) fn remove(&mut self, place: usize, watch_id: i64) -> bool {
        let Some(key) = self.streams[place].watchers.remove(&watch_id) else {
            return false;
        };
        self.streams[place].set_incomplete();
        self.leave_state(key);
        self.forget(key);
        true
    }

    pub(super) fn forget(&mut self, key: u64) -> Option<Watcher> {
        let watcher = self.watchers.remove(&key)?;
        self.watcher_bytes -= watcher.bytes();
        Some(watcher)
    }

    /// Asks for an answer at the store's current revision, which the hub may not have reached yet.
    fn progress(&mut self, place: usize) {
        let due = (self.store_revision(), self.streams[place].serial);
        if self.progress_due.last() != Some(&due) {
            self.progress_due.push(due);
        }
    }

    /// Answers streams whose revision is reached, if all their watchers were told everything. Otherwise there is no
    /// answer: the client asks again.
    pub(super) fn answer_progress(&mut self) {
        if self
            .progress_due
            .first()
            .is_none_or(|(revision, _)| *revision > self.revision)
        {
            return;
        }
        // In order of revisions, because the store's never goes back.
        let end = self
            .progress_due
            .partition_point(|(revision, _)| *revision <= self.revision);
        let due: Vec<(i64, u64)> = self.progress_due.drain(..end).collect();
        for (_, serial) in due {
            let Some(&place) = self.by_serial.get(&serial) else {
                continue;
            };
            let keys = &self.streams[place].watchers;
            let has_all = |key| {
                self.watchers
                    .get(key)
                    .is_none_or(|watcher| self.has_all(watcher))
            };
            if !keys.is_empty() && keys.values().all(has_all) {
                self.streams[place].is_complete = true;
                self.notify(place, -1, self.revision, NoticeKind::Progress);
            }
        }
    }
}

/// Whether a client meets a rule of the guard, by its user's current roles.
fn meets(rule: WatchRule, caller: &Caller, reader: &Reader) -> bool {
    let view = reader.view();
    if !rule.enforcement.applies(&view) {
        return true;
    }
    let user = Known::Client {
        user: caller.name(),
        revision: view.auth.revision(),
    };
    let asked = if rule.needs_root {
        Access::Root
    } else {
        Access::Authenticated
    };
    view.auth.is_enabled()
        && !caller.name().is_empty()
        && view.auth.authorize(user, asked, reader.leases()).is_ok()
}

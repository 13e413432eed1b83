//! The batch that is being built: commands change the working index and the engine batch; nothing is published yet.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::command::Authenticate;
use holdfast_proto::command::auth_change::Change as AuthChange;
use holdfast_proto::command::member_change::Change as MemberChange;
use holdfast_proto::etcd::etcdserverpb::{AlarmRequest, AlarmResponse, ResponseHeader};

use super::double_buffer::DoubleBuffer;
use super::history::{Change, ChangeSet, Previous};
use super::range::Source;
use super::response_budget::ResponseBudget;
use crate::auth::{Auth, Caller, Edit, TokenChange, has_no_password};
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::engine::{Batch, StateEngine};
use crate::lease::{LeaseChange, Leases};
use crate::schema;
use crate::schema::{AuthItem, ColumnFamily, Op, WriteInfo};
use crate::types::auth_error::AuthError;
use crate::types::record::{Fields, IndexEntry, Record, VersionMeta};
use crate::types::response::{CommandResponse, RequestError};

/// Evaluates commands one after the other; each sees what those before it did.
pub(crate) struct Writer<'a> {
    pub(crate) engine: &'a dyn StateEngine,
    pub(crate) indexes: &'a mut DoubleBuffer,
    pub(crate) batch: &'a mut Batch,
    pub(crate) scratch: &'a mut Vec<u8>,
    /// The latest finished revision.
    pub(crate) revision: i64,
    /// The revision that the published index and the engine show.
    pub(crate) written_revision: i64,
    /// The revision after the last bump in this batch.
    pub(crate) bumped_to: Option<i64>,
    pub(crate) compact_revision: i64,
    pub(crate) alarms: &'a mut Arc<Alarms>,
    pub(crate) members: &'a mut Arc<Members>,
    pub(crate) auth: &'a mut Arc<Auth>,
    /// The auth token changes of this batch.
    pub(crate) token_changes: Vec<TokenChange>,
    pub(crate) leases: &'a Leases,
    /// The lease changes of this batch.
    pub(crate) lease_changes: Vec<LeaseChange>,
    /// The cluster's feature level as of the current entry.
    pub(crate) feature_level: u32,
    /// The leader's time when the current entry was proposed, in Unix milliseconds.
    pub(crate) time_ms: u64,
    /// The user of the current command; empty if there is none.
    pub(crate) author: String,
    /// Changes of the current command; they become one revision.
    pub(crate) changes: Vec<Change>,
    /// The previous index entries of those changes, in order, while the command may have to be rolled back.
    pub(crate) undo_log: Option<Vec<Option<IndexEntry>>>,
    /// The response budget of the current command.
    pub(crate) budget: ResponseBudget,
    /// Finished revisions of this batch.
    pub(crate) sets: Vec<Arc<ChangeSet>>,
}

impl Writer<'_> {
    /// Ends a command: its changes, if any, become a revision.
    pub(crate) fn finish_command(&mut self) {
        if !self.changes.is_empty() {
            self.revision += 1;
            let changes = std::mem::take(&mut self.changes);
            self.sets.push(Arc::new(ChangeSet {
                revision: self.revision,
                changes,
            }));
        }
    }

    /// The revision that the current command sees at this point.
    pub(crate) fn visible_revision(&self) -> i64 {
        self.revision + i64::from(!self.changes.is_empty())
    }

    /// A header as of this point of the current command.
    pub(crate) fn header(&self) -> Option<ResponseHeader> {
        header(self.visible_revision())
    }

    pub(crate) fn source(&self) -> Source<'_> {
        Source {
            index: self.indexes.working(),
            revision: self.revision,
            compact_revision: self.compact_revision,
            engine: self.engine,
            is_written: false,
            missed: None,
            retained: None,
            budget: None,
            work_budget: None,
            entries: None,
        }
    }

    /// Sets a key; returns its previous index entry.
    pub(crate) fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        lease: impl FnOnce(i64) -> i64,
    ) -> Option<IndexEntry> {
        let mod_revision = self.revision + 1;
        let mut written = None;
        let (scratch, batch, changes) = (&mut *self.scratch, &mut *self.batch, &mut self.changes);
        let prev = self.indexes.update(key, |prev| {
            let prev = prev.map(IndexEntry::meta);
            let (create_revision, version) = prev.map_or((mod_revision, 1), |meta| {
                (meta.create_revision, meta.version + 1)
            });
            let lease = lease(prev.map_or(0, |meta| meta.lease));
            let fields = Fields {
                key,
                create_revision,
                mod_revision,
                version,
                value,
                lease,
            };
            let record = Record::encode(scratch, &fields);
            written = Some((record.clone(), prev));
            let value_len = value.len() as u64;
            let meta = VersionMeta {
                create_revision,
                mod_revision,
                version,
                lease,
                value_len,
            };
            batch.put(
                ColumnFamily::Index,
                |out| out.extend_from_slice(key),
                |out| schema::put_index_entry(out, &meta),
            );
            IndexEntry::from(record)
        });
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.push(prev.clone());
        }
        if let Some((record, meta)) = written {
            self.leases
                .move_key(key, meta.map_or(0, |meta| meta.lease), record.lease());
            let write_info = WriteInfo {
                time_ms: self.time_ms,
                author: &self.author,
            };
            put_version(batch, Op::Put, write_info, sub(changes.len()), &record);
            let previous = meta.map(|meta| {
                Previous::new(&meta, prev.as_ref().and_then(IndexEntry::record).cloned())
            });
            changes.push(Change {
                record,
                is_delete: false,
                previous,
            });
        }
        prev
    }

    /// Applies an alarm request.
    pub(crate) fn alarm(&mut self, request: &AlarmRequest) -> AlarmResponse {
        let mut changed = Alarms::clone(self.alarms);
        let (alarms, has_changed) = changed.apply(request);
        if has_changed {
            self.batch.put(
                ColumnFamily::Meta,
                |out| out.extend_from_slice(schema::META_ALARMS),
                |out| schema::put_alarms(out, &changed),
            );
            *self.alarms = Arc::new(changed);
        }
        AlarmResponse {
            header: self.header(),
            alarms,
        }
    }

    /// Applies a membership change.
    pub(crate) fn member(
        &mut self,
        change: &MemberChange,
    ) -> Result<CommandResponse, RequestError> {
        let mut changed = Members::clone(self.members);
        if changed.apply(change)? {
            self.batch.put(
                ColumnFamily::Meta,
                |out| out.extend_from_slice(schema::META_MEMBERS),
                |out| schema::put_members(out, &changed),
            );
            *self.members = Arc::new(changed);
        }
        Ok(CommandResponse::Members(self.members.list()))
    }

    fn put_auth_item(&mut self, item: &AuthItem) {
        self.batch.put(
            ColumnFamily::Meta,
            |out| schema::put_auth_key(out, item),
            |out| out.extend_from_slice(&item.value()),
        );
    }

    /// Applies a change of users and roles.
    pub(crate) fn auth_change(
        &mut self,
        change: &AuthChange,
    ) -> Result<CommandResponse, RequestError> {
        let mut changed = Auth::clone(self.auth);
        let edits = changed.apply(change)?;
        for edit in &edits {
            match edit {
                Edit::Put(item) => self.put_auth_item(item),
                Edit::Remove(item) => self
                    .batch
                    .delete(ColumnFamily::Meta, |out| schema::put_auth_key(out, item)),
            }
        }
        if !edits.is_empty() {
            *self.auth = Arc::new(changed);
            self.token_changes.extend(match change {
                AuthChange::Disable(_) => Some(TokenChange::AllRevoked),
                AuthChange::DeleteUser(request) => Some(TokenChange::Revoked {
                    user: request.name.clone(),
                }),
                AuthChange::ChangePassword(user) => Some(TokenChange::Revoked {
                    user: String::from_utf8_lossy(&user.name).into_owned(),
                }),
                _ => None,
            });
        }
        Ok(CommandResponse::Auth(self.header()))
    }

    /// Issues a token, unless the password may have changed since it was verified.
    pub(crate) fn authenticate(
        &mut self,
        caller: Caller<'_>,
        request: &Authenticate,
    ) -> Result<CommandResponse, RequestError> {
        if !self.auth.is_enabled() {
            return Err(AuthError::NotEnabled.into());
        }
        let Caller::Client { user, revision } = caller else {
            return Err(AuthError::AuthFailed.into());
        };
        if revision != self.auth.revision() {
            return Err(AuthError::OldRevision.into());
        }
        let known = self.auth.user(user);
        if known.is_none_or(has_no_password) {
            return Err(AuthError::AuthFailed.into());
        }
        self.token_changes.push(TokenChange::Issued {
            user: user.to_owned(),
            token: Bytes::copy_from_slice(&request.token_hash),
        });
        Ok(CommandResponse::Auth(self.header()))
    }

    /// Deletes a key; returns its previous index entry.
    pub(crate) fn delete(&mut self, key: &[u8]) -> Option<IndexEntry> {
        let prev = self.indexes.remove(key)?;
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.push(Some(prev.clone()));
        }
        let record = Record::tombstone(self.scratch, key, self.revision + 1);
        self.batch
            .delete(ColumnFamily::Index, |out| out.extend_from_slice(key));
        self.leases.move_key(key, prev.meta().lease, 0);
        let sub = sub(self.changes.len());
        let write_info = WriteInfo {
            time_ms: self.time_ms,
            author: &self.author,
        };
        put_version(self.batch, Op::Delete, write_info, sub, &record);
        let previous = Some(Previous::new(&prev.meta(), prev.record().cloned()));
        self.changes.push(Change {
            record,
            is_delete: true,
            previous,
        });
        Some(prev)
    }

    /// Rolls back the current command using [`Writer::undo_log`]. `savepoint` is the batch savepoint from before the
    /// command.
    pub(crate) fn roll_back(&mut self, savepoint: (usize, usize)) {
        let undo_log = self.undo_log.take().unwrap_or_default();
        let changes = std::mem::take(&mut self.changes);
        for (change, prev) in changes.iter().zip(undo_log).rev() {
            let lease = if change.is_delete {
                0
            } else {
                change.record.lease()
            };
            let before = prev.as_ref().map_or(0, |entry| entry.meta().lease);
            self.leases.move_key(change.record.key(), lease, before);
            match prev {
                Some(entry) => self.indexes.insert(entry),
                None => drop(self.indexes.remove(change.record.key())),
            }
        }
        self.batch.rollback_to(savepoint);
    }

    /// Completes a transaction, which may have written a key more than once: each superseded version gets a `kv` key of
    /// its own, and the previous version of all these changes is the one before this revision.
    pub(crate) fn keep_superseded(&mut self) {
        if !self.may_have_superseded() {
            return;
        }
        let write_info = WriteInfo {
            time_ms: self.time_ms,
            author: &self.author,
        };
        let (batch, changes) = (&mut *self.batch, &mut self.changes);
        let mut positions: Vec<usize> = (0..changes.len()).collect();
        let key = |pos: usize| changes[pos].record.key();
        positions
            .sort_unstable_by(|&left, &right| key(left).cmp(key(right)).then(left.cmp(&right)));
        let writes: Vec<_> = positions
            .chunk_by(|&left, &right| key(left) == key(right))
            .filter(|writes| writes.len() > 1)
            .collect();
        for write in writes {
            let before = changes[write[0]].previous.clone();
            for pair in write.windows(2) {
                put_superseded(batch, write_info, pair[0], &changes[pair[0]]);
                let change = &mut changes[pair[1]];
                change.previous = before.clone().filter(|_| !creates(change));
            }
        }
    }

    /// False only if no key was written more than once; also true for a deletion followed by a put of a new key.
    fn may_have_superseded(&self) -> bool {
        let mut has_deleted = false;
        self.changes.iter().any(|change| {
            let may_have = match &change.previous {
                Some(previous) => previous.mod_revision == change.record.mod_revision(),
                // A put of a new key, unless the command deleted it.
                None => has_deleted,
            };
            has_deleted |= change.is_delete;
            may_have
        })
    }
}

fn creates(change: &Change) -> bool {
    let record = &change.record;
    !change.is_delete && record.create_revision() == record.mod_revision()
}

/// Returns a header with only the revision; the server fills in the rest.
pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision,
        ..ResponseHeader::default()
    })
}

/// Converts the index of a change within its command to a sub-revision.
fn sub(pos: usize) -> u32 {
    u32::try_from(pos).expect("a request of bounded size does not make 2^32 changes")
}

fn put_superseded(batch: &mut Batch, write_info: WriteInfo<'_>, pos: usize, change: &Change) {
    let (record, sub) = (&change.record, sub(pos));
    let op = if change.is_delete {
        Op::Delete
    } else {
        Op::Put
    };
    let (key, revision) = (record.key(), record.mod_revision());
    batch.put(
        ColumnFamily::Kv,
        |out| schema::put_superseded_kv_key(out, key, revision, sub),
        |out| schema::put_kv_value_with_info(out, op, write_info, sub, record),
    );
}

fn put_version(batch: &mut Batch, op: Op, write_info: WriteInfo<'_>, sub: u32, record: &Record) {
    let (key, revision) = (record.key(), record.mod_revision());
    batch.put(
        ColumnFamily::Kv,
        |out| schema::put_kv_key(out, key, revision),
        |out| schema::put_kv_value_with_info(out, op, write_info, sub, record),
    );
    batch.put(
        ColumnFamily::Changelog,
        |out| schema::put_log_key(out, revision, sub),
        |out| schema::put_log_value(out, op, key),
    );
}

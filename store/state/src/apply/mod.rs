//! The single writer: turns log entries into one engine batch, a new view, responses and change sets.

mod copy_budget;
mod install;

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::command::{AuthChange, Batch as Envelope, Command, MemberChange};
use prost::Message;

use self::copy_budget::MAX_COPIED_BYTES;
use crate::auth::{Access, Auth, Caller, TokenChange};
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::TermHistory;
use crate::engine::{Batch, StateEngine, Step, meta};
use crate::lease::{LeaseChange, Leases};
use crate::mvcc::double_buffer::DoubleBuffer;
use crate::mvcc::history::ChangeSet;
use crate::mvcc::index::{Builder, Index};
use crate::mvcc::pagination_views::EditCounts;
use crate::mvcc::pagination_views::RetainedViews;
use crate::mvcc::range::{Interval, Selection, versions};
use crate::mvcc::reader::{Reader, View};
use crate::mvcc::response_budget::ResponseBudget;
use crate::mvcc::writer::Writer;
use crate::schema;
use crate::schema::ColumnFamily;
use crate::types::entry::{Entry, LogId, Payload};
use crate::types::error::{StoreError, Unsupported};
use crate::types::feature_level;
use crate::types::record::{IndexEntry, Record};
use crate::types::response::{CommandResponse, CommandResult, OperationCounts, RequestError};
use crate::types::snapshot_meta::{SnapshotMeta, StoredMembership};

/// The envelope format that this version writes and reads.
pub const BATCH_FORMAT: u32 = 1;

/// The revision of an empty store.
const FIRST_REVISION: i64 = 1;

/// A longer user name is truncated, because one range delete stores it once for each key.
const MAX_AUTHOR_BYTES: usize = 512;

/// Memory settings of the state machine.
#[derive(Clone, Debug)]
pub struct Options {
    /// Memory budget for the index and values, in bytes. Keys always stay in memory. Values get the rest, but at least
    /// an eighth; values beyond that are read from the engine.
    pub value_budget_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            value_budget_bytes: 256 << 20,
        }
    }
}

/// The result of [`StateMachine::apply`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ApplyResult {
    /// The revision after a bump. Only later revisions are among the changes.
    pub bumped_to: Option<i64>,
    /// One result per command, in order.
    pub results: Vec<CommandResult>,
    /// One change set per new revision, in order.
    pub changes: Vec<Arc<ChangeSet>>,
    /// Lease changes, in order.
    pub leases: Vec<LeaseChange>,
    /// Auth token changes, in order.
    pub tokens: Vec<TokenChange>,
}

/// The write side of the state machine, owned by one thread.
///
/// - The published view never shows anything that the engine has not accepted.
/// - After an error the state machine stops, because memory and engine may differ by a batch.
pub struct StateMachine {
    engine: Arc<dyn StateEngine>,
    reader: Reader,
    indexes: DoubleBuffer,
    applied: Option<LogId>,
    membership: StoredMembership,
    encoded_membership: Bytes,
    revision: i64,
    compact_revision: i64,
    /// The cluster's feature level as of the last entry applied.
    feature_level: u32,
    /// The highest feature level that this version supports.
    max_feature_level: u32,
    /// Shared with the views; copied on write.
    alarms: Arc<Alarms>,
    /// Shared with the views; copied on write.
    members: Arc<Members>,
    /// Shared with the views; copied on write.
    auth: Arc<Auth>,
    /// Shared with the views; copied on write.
    terms: Arc<TermHistory>,
    /// Shared with the readers, which see each change immediately.
    leases: Leases,
    batch: Batch,
    scratch: Vec<u8>,
    cache: Cache,
    operations: OperationCounts,
    /// The member and boot counter set by [`StateMachine::respond_only_to`]. If `None`, all commands get full
    /// responses.
    respond_to: Option<(u64, u64)>,
    is_stopped: bool,
}

/// State of the value cache, which uses CLOCK eviction.
struct Cache {
    budget: usize,
    /// The key at which the clock hand continues.
    hand: Vec<u8>,
    /// The key at which cache warm-up continues; `None` when it is done.
    warm_from: Option<Vec<u8>>,
}

impl StateMachine {
    /// Opens the state that the engine holds, and rebuilds the index; values stay in the engine for now.
    pub fn open(engine: Arc<dyn StateEngine>, options: Options) -> Result<Self, StoreError> {
        Self::open_with(engine, options, feature_level::max_supported())
    }

    /// Like [`StateMachine::open`], for a version that supports feature levels up to `max_feature_level`. A simulation
    /// runs several versions side by side.
    pub fn open_with(
        engine: Arc<dyn StateEngine>,
        options: Options,
        max_feature_level: u32,
    ) -> Result<Self, StoreError> {
        let feature_level = read_feature_level(&*engine, max_feature_level)?;
        let leases = Leases::read(&*engine)?;
        let (index, index_bytes) = read_index(&*engine, &leases)?;
        let indexes = DoubleBuffer::new(index, index_bytes);
        let state = meta::current(&*engine)?;
        let alarms = Arc::new(meta::alarms(&*engine)?);
        let members = Arc::new(meta::members(&*engine)?);
        let auth = Arc::new(Auth::read(&*engine)?);
        let terms = Arc::new(meta::terms(&*engine)?);
        let applied = state.as_ref().map(|state| state.applied);
        let revision = state
            .as_ref()
            .map_or(FIRST_REVISION, |state| state.revision);
        let compact_revision = state.as_ref().map_or(-1, |state| state.compact_revision);
        let membership = state.map(|state| state.membership).unwrap_or_default();
        let view = Arc::new(View {
            revision,
            compact_revision,
            applied,
            feature_level,
            alarms: alarms.clone(),
            members: members.clone(),
            auth: auth.clone(),
            terms: terms.clone(),
            index: indexes.published().clone(),
            engine: engine.clone(),
            cached_bytes: 0,
            index_bytes: indexes.index_bytes(),
            edits: EditCounts::default(),
            operations: OperationCounts::default(),
        });
        let reader = Reader {
            view: Arc::new(ArcSwap::new(view)),
            missed: Arc::default(),
            retained: Arc::new(RetainedViews::new(retained_bytes(&options))),
            pins: Arc::default(),
            leases: leases.clone(),
        };
        reader.pins.published(&reader.view.load());
        let budget = options.value_budget_bytes;
        Ok(Self {
            engine,
            reader,
            encoded_membership: membership.membership.encode(),
            cache: Cache {
                budget,
                hand: Vec::new(),
                warm_from: Some(Vec::new()),
            },
            indexes,
            applied,
            membership,
            revision,
            compact_revision,
            feature_level,
            max_feature_level,
            alarms,
            members,
            auth,
            terms,
            leases,
            batch: Batch::default(),
            scratch: Vec::new(),
            operations: OperationCounts::default(),
            respond_to: None,
            is_stopped: false,
        })
    }

    /// A handle that reads what this state machine publishes.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Includes keys and values only in responses to commands of this member and boot; other members respond to the
    /// rest. Does not affect what commands do or whether they are rejected.
    pub fn respond_only_to(&mut self, member: u64, boot: u64) {
        self.respond_to = Some((member, boot));
    }

    /// The last entry applied.
    pub fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The membership as of that entry.
    pub fn membership(&self) -> &StoredMembership {
        &self.membership
    }

    /// The cluster's feature level as of that entry.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// The highest feature level that this version supports.
    pub fn max_feature_level(&self) -> u32 {
        self.max_feature_level
    }

    /// Applies entries: writes all their changes as one engine batch, then publishes the new view.
    ///
    /// Entries at or below [`StateMachine::applied`] are skipped, so a replay may start anywhere.
    pub fn apply(&mut self, entries: &[Entry]) -> Result<ApplyResult, StoreError> {
        self.apply_within(entries, u64::MAX)
    }

    /// Like [`StateMachine::apply`], but with bounded memory: it may end the batch after any new entry. Call it again
    /// until [`StateMachine::applied`] is the last one.
    pub fn apply_some(&mut self, entries: &[Entry]) -> Result<ApplyResult, StoreError> {
        self.apply_within(entries, MAX_COPIED_BYTES)
    }

    fn apply_within(
        &mut self,
        entries: &[Entry],
        max_copied: u64,
    ) -> Result<ApplyResult, StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        // Nothing is rolled back after an error, so an early return leaves the state machine stopped.
        self.is_stopped = true;
        let outcome = self.apply_batch(entries, max_copied)?;
        self.is_stopped = false;
        Ok(outcome)
    }

    fn apply_batch(
        &mut self,
        entries: &[Entry],
        max_copied: u64,
    ) -> Result<ApplyResult, StoreError> {
        self.indexes.begin();
        self.batch.clear();
        let mut results = Vec::new();
        let mut applied = self.applied;
        let mut has_new_term = false;
        let (respond_to, max_feature_level) = (self.respond_to, self.max_feature_level);
        let mut writer = Writer {
            engine: &*self.engine,
            indexes: &mut self.indexes,
            batch: &mut self.batch,
            scratch: &mut self.scratch,
            revision: self.revision,
            written_revision: self.revision,
            bumped_to: None,
            compact_revision: self.compact_revision,
            alarms: &mut self.alarms,
            members: &mut self.members,
            auth: &mut self.auth,
            token_changes: Vec::new(),
            leases: &self.leases,
            lease_changes: Vec::new(),
            feature_level: self.feature_level,
            time_ms: 0,
            author: String::new(),
            changes: Vec::new(),
            undo_log: None,
            budget: ResponseBudget::new(true),
            sets: Vec::new(),
        };
        let mut copied = 0;
        for entry in entries {
            if applied.is_some_and(|applied| entry.id.index <= applied.index) {
                continue;
            }
            match &entry.payload {
                Payload::Blank => {}
                Payload::Membership(membership) => {
                    self.encoded_membership = membership.encode();
                    self.membership = StoredMembership {
                        log_id: Some(entry.id),
                        membership: membership.clone(),
                    };
                }
                Payload::Commands(encoded) => {
                    let envelope = envelope(entry.id.index, encoded, max_feature_level)?;
                    copied +=
                        apply_commands(&mut writer, entry.id, &envelope, respond_to, &mut results)?;
                }
            }
            if self.terms.latest() != Some(entry.id.term) {
                Arc::make_mut(&mut self.terms).begin(entry.id);
                has_new_term = true;
            }
            applied = Some(entry.id);
            if copied >= max_copied {
                break;
            }
        }
        let (revision, compact_revision) = (writer.revision, writer.compact_revision);
        let feature_level = writer.feature_level;
        let (mut changes, leases) = (writer.sets, writer.lease_changes);
        let bumped_to = writer.bumped_to;
        let base = bumped_to.unwrap_or(self.revision);
        let tokens = writer.token_changes;
        // Checked before the write, so that a violation reaches neither the disk nor a client.
        assert!(
            changes
                .iter()
                .map(|set| set.revision)
                .filter(|&revision| bumped_to.is_none_or(|bumped| revision > bumped))
                .eq(base + 1..=revision),
            "the revisions from {base} to {revision} must be consecutive"
        );
        assert!(
            (self.compact_revision..=revision).contains(&compact_revision),
            "the compacted revision {compact_revision} must neither decrease nor exceed {revision}"
        );
        if let Some(applied) = applied
            && self.applied != Some(applied)
        {
            if has_new_term {
                self.batch.put(
                    ColumnFamily::Meta,
                    |out| out.extend_from_slice(schema::META_TERMS),
                    |out| schema::put_terms(out, &self.terms),
                );
            }
            if feature_level != self.feature_level {
                self.batch.put(
                    ColumnFamily::Meta,
                    |out| out.extend_from_slice(schema::META_FORMAT),
                    |out| schema::put_feature_level(out, feature_level),
                );
            }
            let membership = (self.membership.log_id, &*self.encoded_membership);
            self.batch.put(
                ColumnFamily::Meta,
                |out| out.extend_from_slice(schema::META_STATE),
                |out| {
                    // Currently the retained revision always equals the compacted revision.
                    let retained_revision = compact_revision;
                    schema::put_state(
                        out,
                        applied,
                        membership,
                        revision,
                        compact_revision,
                        retained_revision,
                    );
                },
            );
            self.engine.write(&self.batch)?;
        }
        (self.applied, self.revision, self.compact_revision) =
            (applied, revision, compact_revision);
        self.feature_level = feature_level;
        for response in results
            .iter()
            .filter_map(|command_result| command_result.result.as_ref().ok())
        {
            self.operations.add(response);
        }
        self.cache_missed();
        self.strip_large(&changes);
        self.strip_beyond_budget();
        self.publish();
        changes.retain(|set| set.revision > base);
        Ok(ApplyResult {
            bumped_to,
            results,
            changes,
            leases,
            tokens,
        })
    }

    /// Makes everything applied so far durable and returns its snapshot metadata.
    pub fn flush(&mut self) -> Result<Option<SnapshotMeta>, StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        self.engine.flush()?;
        self.durable()
    }

    /// The state that a crash at this moment would leave; `None` if nothing applied is durable yet.
    pub fn durable(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        meta::durable(&*self.engine)
    }

    /// Warms the value cache after a restart with at most `max_items` values, within the budget.
    ///
    /// Returns the number loaded; 0 means that warm-up is complete. The apply thread calls this when it is idle.
    pub fn warm(&mut self, max_items: usize) -> Result<usize, StoreError> {
        let Some(from) = self.cache.warm_from.take() else {
            return Ok(0);
        };
        if self.is_stopped || self.indexes.cached_bytes() >= self.value_budget() {
            return Ok(0);
        }
        let mut records = Vec::new();
        let mut remaining_bytes = self.value_budget() - self.indexes.cached_bytes();
        let all = Selection::Interval(Interval {
            start: &from,
            end: None,
        });
        versions(&*self.engine, &all, self.revision, &mut |stored| {
            let (_, _, record) = schema::kv_value(stored)?;
            let len = record.encoded().len();
            let fits = records.len() < max_items && len <= remaining_bytes;
            if fits {
                remaining_bytes -= len;
                records.push(record);
            }
            Ok(if fits { Step::Next } else { Step::Stop })
        })?;
        // Fewer than `max_items` means that the budget is full or all values are loaded, so warm-up is complete.
        if records.len() == max_items
            && let Some(last) = records.last()
        {
            self.cache.warm_from = Some([last.key(), &[0]].concat());
        }
        self.indexes.begin();
        let loaded = records.len();
        for record in records {
            self.cache_record(record);
        }
        self.publish();
        Ok(loaded)
    }

    /// Caches the values that readers had to fetch from the engine.
    fn cache_missed(&mut self) {
        let missed = match self.reader.missed.try_lock() {
            Some(mut missed) if !missed.is_empty() => std::mem::take(&mut *missed),
            _ => return,
        };
        for record in missed {
            self.cache_record(record);
        }
    }

    /// Reloads the evicted value of an index entry, if that is still the latest version.
    fn cache_record(&mut self, record: Record) {
        let entry = self.indexes.working().get(record.key());
        if !self.is_too_large(&record)
            && entry.is_some_and(|entry| {
                entry.record().is_none() && entry.mod_revision() == record.mod_revision()
            })
        {
            self.indexes.insert(IndexEntry::from(record));
        }
    }

    /// Returns the bytes available for values: the budget minus the index, but at least an eighth of the budget.
    fn value_budget(&self) -> usize {
        let budget = self.cache.budget;
        let remaining = budget.saturating_sub(self.indexes.index_bytes());
        remaining.max(budget / 8)
    }

    /// Large values are cached only while at most a quarter of the value budget is used, so that they cannot evict the
    /// many small values, which gain far more from caching.
    fn is_too_large(&self, record: &Record) -> bool {
        const LARGE_VALUE_BYTES: usize = 128 * 1024;
        record.encoded().len() >= LARGE_VALUE_BYTES
            && self.indexes.cached_bytes() > self.value_budget() / 4
    }

    fn strip_large(&mut self, sets: &[Arc<ChangeSet>]) {
        for change in sets.iter().flat_map(|set| &set.changes) {
            if self.is_too_large(&change.record)
                && let Some(entry) = self.indexes.working().get(change.record.key())
                && entry.is_evictable()
            {
                let evicted = entry.evict_value(&mut self.scratch);
                self.indexes.insert(evicted);
            }
        }
    }

    /// Evicts values leaf by leaf, until the rest fits. Skips leaves that were used since the clock hand last passed.
    fn strip_beyond_budget(&mut self) {
        let mut wraps = 0;
        // The first pass may find only recently used leaves. After the second, every evictable value is evicted.
        while self.indexes.cached_bytes() > self.value_budget() && wraps < 3 {
            let Some((is_used, entries)) = self.indexes.working().clock(&self.cache.hand) else {
                self.cache.hand.clear();
                wraps += 1;
                continue;
            };
            let evicted: Vec<IndexEntry> = if is_used {
                Vec::new()
            } else {
                let entries = entries.iter().filter(|entry| entry.is_evictable());
                entries
                    .map(|entry| entry.evict_value(&mut self.scratch))
                    .collect()
            };
            self.cache.hand.clear();
            if let Some(last) = entries.last() {
                self.cache.hand.extend_from_slice(last.key());
                self.cache.hand.push(0);
            }
            for entry in evicted {
                self.indexes.insert(entry);
            }
        }
    }

    fn publish(&mut self) {
        let index = self.indexes.finish();
        self.reader.publish(Arc::new(View {
            revision: self.revision,
            compact_revision: self.compact_revision,
            applied: self.applied,
            feature_level: self.feature_level,
            alarms: self.alarms.clone(),
            members: self.members.clone(),
            auth: self.auth.clone(),
            terms: self.terms.clone(),
            index,
            engine: self.engine.clone(),
            cached_bytes: self.indexes.cached_bytes(),
            index_bytes: self.indexes.index_bytes(),
            edits: self.indexes.total(),
            operations: self.operations,
        }));
    }
}

/// Returns the memory budget of retained views, in addition to the latest view.
fn retained_bytes(options: &Options) -> u64 {
    const MIN_BYTES: usize = 16 << 20;
    (options.value_budget_bytes / 4).max(MIN_BYTES) as u64
}

/// Returns the feature level of a database, and initializes it in a new one. Fails unless this version supports it.
fn read_feature_level(engine: &dyn StateEngine, max_level: u32) -> Result<u32, StoreError> {
    match meta::feature_level(engine)? {
        Some(found) if found > max_level => {
            return Err(StoreError::NewerFeatureLevel {
                found,
                known: max_level,
            });
        }
        Some(found) if found < feature_level::OLDEST => {
            return Err(StoreError::OlderFeatureLevel { found });
        }
        Some(found) => return Ok(found),
        None => {}
    }
    let mut batch = Batch::default();
    batch.put(
        ColumnFamily::Meta,
        |out| out.extend_from_slice(schema::META_FORMAT),
        |out| schema::put_feature_level(out, feature_level::OLDEST),
    );
    engine.write(&batch)?;
    Ok(feature_level::OLDEST)
}

/// Builds the index without values and returns it with the size of its entries. Attaches keys to their leases.
fn read_index(engine: &dyn StateEngine, leases: &Leases) -> Result<(Index, usize), StoreError> {
    let (mut builder, mut bytes) = (Builder::default(), 0);
    let mut scratch = Vec::new();
    let mut failure = None;
    engine.scan(ColumnFamily::Index, &[], None, &mut |key, stored, _| {
        match schema::decode_index_entry(&mut scratch, key, stored) {
            Ok(entry) => {
                bytes += entry.fixed_bytes();
                leases.move_key(key, 0, entry.meta().lease);
                builder.push(entry);
                Step::Next
            }
            Err(error) => {
                failure = Some(error);
                Step::Stop
            }
        }
    })?;
    failure.map_or_else(|| Ok((builder.finish(), bytes)), Err)
}

/// Decodes the commands of an entry. Fails unless all are supported at `max_feature_level`.
fn envelope(index: u64, encoded: &Bytes, max_feature_level: u32) -> Result<Envelope, StoreError> {
    let envelope = Envelope::decode(encoded.clone())
        .map_err(|source| StoreError::Undecodable { index, source })?;
    let unsupported = |unsupported| StoreError::UnknownCommand { index, unsupported };
    if envelope.format != BATCH_FORMAT {
        return Err(unsupported(Unsupported::Format(envelope.format)));
    }
    if envelope.feature_level > max_feature_level {
        return Err(unsupported(Unsupported::FeatureLevel(
            envelope.feature_level,
        )));
    }
    let mut ops = envelope.commands.iter().map(|command| command.op.as_ref());
    match ops.position(|op| !feature_level::is_supported(op, max_feature_level)) {
        Some(pos) => Err(unsupported(Unsupported::Command(pos))),
        None => Ok(envelope),
    }
}

/// Returns the membership changes in an entry, in order, for callers that look ahead in the log. Fails if a version
/// that supports feature levels up to `max_feature_level` could not apply the entry.
pub fn member_changes(
    index: u64,
    encoded: &Bytes,
    max_feature_level: u32,
) -> Result<Vec<Change>, StoreError> {
    let commands = envelope(index, encoded, max_feature_level)?.commands;
    let changes = commands.into_iter().filter_map(|command| match command.op {
        Some(Op::MemberChange(MemberChange { change })) => change,
        _ => None,
    });
    Ok(changes.collect())
}

/// Applies the commands of one entry, and returns their charge for the stored data that they copied.
fn apply_commands(
    writer: &mut Writer<'_>,
    id: LogId,
    envelope: &Envelope,
    respond_to: Option<(u64, u64)>,
    results: &mut Vec<CommandResult>,
) -> Result<u64, StoreError> {
    writer.feature_level = writer.feature_level.max(envelope.feature_level);
    writer.time_ms = envelope.leader_time_ms;
    results.reserve(envelope.commands.len());
    let mut copied = 0;
    for command in &envelope.commands {
        let origin = (command.member_id, command.boot_count);
        writer.budget = ResponseBudget::new(respond_to.is_none_or(|here| here == origin));
        writer.author.clone_from(&command.user);
        while writer.author.len() > MAX_AUTHOR_BYTES {
            writer.author.pop();
        }
        let op = command.op.as_ref();
        let op = op.expect("unknown commands were rejected before");
        let (may_copy, before) = (copy_budget::may_copy(op), writer.batch.bytes());
        let result = if may_copy && copied >= MAX_COPIED_BYTES {
            Err(RequestError::TooManyRequests)
        } else {
            apply_command(writer, id, caller_of(command), op)?
        };
        if may_copy && let Ok(response) = &result {
            let written = writer.batch.bytes() - before;
            copied += copy_budget::charge(response, writer.budget.used(), written);
        }
        writer.finish_command();
        let &Command {
            member_id: member,
            boot_count: boot,
            sequence,
            ..
        } = command;
        results.push(CommandResult {
            member,
            boot,
            sequence,
            result,
        });
    }
    Ok(copied)
}

/// Returns the identity under which a command was proposed.
fn caller_of(command: &Command) -> Caller<'_> {
    match command.auth_revision {
        0 => Caller::Node,
        revision => Caller::Client {
            user: &command.user,
            revision,
        },
    }
}

fn apply_command(
    writer: &mut Writer<'_>,
    LogId { term, index }: LogId,
    caller: Caller<'_>,
    op: &Op,
) -> Result<Result<CommandResponse, RequestError>, StoreError> {
    if let Some(error) = writer.alarms.error_for(op) {
        return Ok(Err(error));
    }
    let access = Access::Command(op);
    if let Err(error) = writer.auth.authorize(caller, access, writer.leases) {
        return Ok(Err(error.into()));
    }
    Ok(match op {
        Op::Put(request) | Op::NextPut(request) => writer.put(request)?.map(CommandResponse::Put),
        Op::DeleteRange(request) => {
            let response = writer.delete_range(request)?;
            if writer.budget.is_exceeded() {
                return Ok(Err(RequestError::ResponseTooLarge));
            }
            Ok(CommandResponse::DeleteRange(response))
        }
        Op::Txn(request) => writer.txn(request)?.map(CommandResponse::Txn),
        Op::Compact(request) => writer.compact(request).map(CommandResponse::Compact),
        &Op::BumpRevision(by) => writer.bump_revision(by).map(CommandResponse::Compact),
        Op::Alarm(request) => Ok(CommandResponse::Alarm(writer.alarm(request))),
        Op::MemberChange(MemberChange { change }) => {
            let change = change.as_ref();
            writer.member(change.expect("unknown commands were rejected before"))
        }
        Op::LeaseGrant(request) => writer
            .lease_grant(request, index)
            .map(CommandResponse::LeaseGrant),
        Op::LeaseRevoke(request) => writer
            .lease_revoke(request.id)
            .map(CommandResponse::LeaseRevoke),
        Op::LeaseCheckpoints(request) => {
            if request.term != term {
                return Ok(Err(RequestError::LeaderChanged));
            }
            writer.lease_checkpoint(&request.checkpoints);
            Ok(CommandResponse::LeaseCheckpoints)
        }
        Op::LeaseExpiry(expiry) => {
            if expiry.term != term {
                return Ok(Err(RequestError::LeaderChanged));
            }
            writer
                .lease_expire(expiry)
                .map(CommandResponse::LeaseRevoke)
        }
        Op::AuthChange(AuthChange { change }) => {
            let change = change.as_ref();
            writer.auth_change(change.expect("unknown commands were rejected before"))
        }
        Op::Authenticate(request) => writer.authenticate(caller, request),
    })
}

//! The single writer: log entries in; one engine batch, a new view, answers and change sets out.

mod install;

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::command::{AuthChange, Batch as Envelope, Command, MemberChange};
use prost::Message;

use crate::auth::{Asked, Auth, Caller, LoginChange};
use crate::cluster::alarms::Alarms;
use crate::cluster::members::Members;
use crate::cluster::term_history::Terms;
use crate::engine::{Batch, Family, StateEngine, Step};
use crate::lease::{LeaseChange, Leases};
use crate::mvcc::double_buffer::Twin;
use crate::mvcc::history::ChangeSet;
use crate::mvcc::index::{Builder, Index};
use crate::mvcc::range::{Interval, Selection, versions};
use crate::mvcc::reader::{Reader, View};
use crate::mvcc::retained::{Edits, Retained};
use crate::mvcc::room::Room;
use crate::mvcc::writer::Writer;
use crate::schema;
use crate::snapshot::{self, SnapshotName, StoredMembership};
use crate::types::entry::{Entry, LogId, Payload};
use crate::types::error::{Need, StoreError};
use crate::types::feature_level;
use crate::types::record::{Record, Tip};
use crate::types::response::{Answer, Answered, Operations, Refusal};

/// The envelope format that this version writes and reads.
pub const BATCH_FORMAT: u32 = 1;

/// The revision of a store that was never written.
const FIRST_REVISION: i64 = 1;

/// How a machine uses memory.
#[derive(Clone, Debug)]
pub struct Options {
    /// Bytes for the index and for values. Keys always stay in memory. Values get the rest, but at least an eighth;
    /// values beyond that are read from the engine.
    pub value_budget_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            value_budget_bytes: 256 << 20,
        }
    }
}

/// What a call of [`Machine::apply`] did.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// One for each command, in their order.
    pub answers: Vec<Answered>,
    /// One for each new revision, in their order.
    pub changes: Vec<Arc<ChangeSet>>,
    /// What happened to leases, in order.
    pub leases: Vec<LeaseChange>,
    /// What happened to the tokens of users, in order.
    pub logins: Vec<LoginChange>,
}

/// The state machine's writing side; one thread owns it.
///
/// - The published view never shows anything that the engine has not accepted.
/// - After a fault the machine refuses to continue: memory and engine may differ by a batch.
pub struct Machine {
    engine: Arc<dyn StateEngine>,
    reader: Reader,
    twin: Twin,
    applied: Option<LogId>,
    membership: StoredMembership,
    encoded_membership: Bytes,
    revision: i64,
    compact_revision: i64,
    /// The cluster's level as of the last entry applied.
    level: u32,
    /// The newest level that this version knows.
    newest_level: u32,
    /// Shared with the views: a change makes a new one.
    alarms: Arc<Alarms>,
    /// Shared with the views, too.
    members: Arc<Members>,
    /// Shared with the views, too.
    auth: Arc<Auth>,
    /// Shared with the views, too.
    terms: Arc<Terms>,
    /// Shared with the readers, who see each change at once.
    leases: Leases,
    batch: Batch,
    scratch: Vec<u8>,
    cache: Cache,
    operations: Operations,
    /// The member and boot of [`Machine::answer_only`]; none: all commands get full answers.
    answers_to: Option<(u64, u64)>,
    is_stopped: bool,
}

/// Which values stay in memory.
struct Cache {
    budget: usize,
    /// The key at which the clock hand continues.
    hand: Vec<u8>,
    /// The key at which loading values after a start continues; none when it is done.
    warm_from: Option<Vec<u8>>,
}

impl Machine {
    /// Opens the state that the engine holds, and rebuilds the index; values stay in the engine for now.
    pub fn open(engine: Arc<dyn StateEngine>, options: Options) -> Result<Self, StoreError> {
        Self::open_with(engine, options, feature_level::newest())
    }

    /// The same for a version that knows the levels up to `newest_level`: a simulation has several versions at once.
    pub fn open_with(
        engine: Arc<dyn StateEngine>,
        options: Options,
        newest_level: u32,
    ) -> Result<Self, StoreError> {
        let level = read_level(&*engine, newest_level)?;
        let leases = Leases::read(&*engine)?;
        let (index, index_bytes) = read_index(&*engine, &leases)?;
        let twin = Twin::new(index, index_bytes);
        let state = snapshot::current(&*engine)?;
        let alarms = Arc::new(snapshot::alarms(&*engine)?);
        let members = Arc::new(snapshot::members(&*engine)?);
        let auth = Arc::new(Auth::read(&*engine, level)?);
        let terms = Arc::new(snapshot::terms(&*engine)?);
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
            level,
            alarms: alarms.clone(),
            members: members.clone(),
            auth: auth.clone(),
            terms: terms.clone(),
            index: twin.published().clone(),
            engine: engine.clone(),
            cached_bytes: 0,
            index_bytes: twin.index_bytes(),
            edits: Edits::default(),
            operations: Operations::default(),
        });
        let reader = Reader {
            view: Arc::new(ArcSwap::new(view)),
            missed: Arc::default(),
            retained: Arc::new(Retained::new(retained_bytes(&options))),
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
            twin,
            applied,
            membership,
            revision,
            compact_revision,
            level,
            newest_level,
            alarms,
            members,
            auth,
            terms,
            leases,
            batch: Batch::default(),
            scratch: Vec::new(),
            operations: Operations::default(),
            answers_to: None,
            is_stopped: false,
        })
    }

    /// A handle that reads what this machine publishes.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// From now on only the commands of this member and boot get keys and values in their answers: all others are
    /// answered by the machine of another member. What commands do, and whether they are refused, does not change.
    pub fn answer_only(&mut self, member: u64, boot: u64) {
        self.answers_to = Some((member, boot));
    }

    /// The last entry applied.
    pub fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The membership as of that entry.
    pub fn membership(&self) -> &StoredMembership {
        &self.membership
    }

    /// The cluster's level as of that entry.
    pub fn level(&self) -> u32 {
        self.level
    }

    /// The newest level that this version knows.
    pub fn newest_level(&self) -> u32 {
        self.newest_level
    }

    /// Applies entries: writes all their changes as one engine batch, then publishes the new view.
    ///
    /// Entries at or below [`Machine::applied`] are skipped, so a replay may start anywhere.
    pub fn apply(&mut self, entries: &[Entry]) -> Result<Outcome, StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        // Nothing is undone after a fault, so an early return leaves the machine stopped.
        self.is_stopped = true;
        let outcome = self.apply_batch(entries)?;
        self.is_stopped = false;
        Ok(outcome)
    }

    fn apply_batch(&mut self, entries: &[Entry]) -> Result<Outcome, StoreError> {
        self.twin.begin();
        self.batch.clear();
        let mut answers = Vec::new();
        let mut applied = self.applied;
        let mut has_new_term = false;
        let (answers_to, newest_level) = (self.answers_to, self.newest_level);
        let mut writer = Writer {
            engine: &*self.engine,
            twin: &mut self.twin,
            batch: &mut self.batch,
            scratch: &mut self.scratch,
            revision: self.revision,
            written_revision: self.revision,
            compact_revision: self.compact_revision,
            alarms: &mut self.alarms,
            members: &mut self.members,
            auth: &mut self.auth,
            login_changes: Vec::new(),
            leases: &self.leases,
            lease_changes: Vec::new(),
            level: self.level,
            time_ms: 0,
            author: String::new(),
            changes: Vec::new(),
            formers: None,
            room: Room::new(true),
            sets: Vec::new(),
        };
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
                    let envelope = envelope(entry.id.index, encoded, newest_level)?;
                    apply_commands(&mut writer, entry.id, &envelope, answers_to, &mut answers)?;
                }
            }
            if self.terms.newest() != Some(entry.id.term) {
                Arc::make_mut(&mut self.terms).begin(entry.id);
                has_new_term = true;
            }
            applied = Some(entry.id);
        }
        let (revision, compact_revision) = (writer.revision, writer.compact_revision);
        let level = writer.level;
        let (changes, leases) = (writer.sets, writer.lease_changes);
        let logins = writer.login_changes;
        if let Some(applied) = applied
            && self.applied != Some(applied)
        {
            if has_new_term {
                self.batch.put(
                    Family::Meta,
                    |out| out.extend_from_slice(schema::META_TERMS),
                    |out| schema::put_terms(out, &self.terms),
                );
            }
            if level != self.level {
                self.batch.put(
                    Family::Meta,
                    |out| out.extend_from_slice(schema::META_FORMAT),
                    |out| schema::put_level(out, level),
                );
            }
            let membership = (self.membership.log_id, &*self.encoded_membership);
            self.batch.put(
                Family::Meta,
                |out| out.extend_from_slice(schema::META_STATE),
                |out| {
                    // Everything that is readable is also retained, for now.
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
        self.level = level;
        for answer in answers
            .iter()
            .filter_map(|answered| answered.outcome.as_ref().ok())
        {
            self.operations.add(answer);
        }
        self.recall_missed();
        self.strip_large(&changes);
        self.strip_beyond_budget();
        self.publish();
        Ok(Outcome {
            answers,
            changes,
            leases,
            logins,
        })
    }

    /// Makes everything applied so far durable and names it.
    pub fn flush(&mut self) -> Result<Option<SnapshotName>, StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        self.engine.flush()?;
        self.durable()
    }

    /// The state that a crash at this moment would leave; none if nothing applied is durable yet.
    pub fn durable(&self) -> Result<Option<SnapshotName>, StoreError> {
        snapshot::durable(&*self.engine)
    }

    /// Loads values back into memory after a start, at most `max_items` of them, while the budget lasts.
    ///
    /// Returns how many it loaded; after 0 there is nothing left to do. The apply thread calls this when it is idle.
    pub fn warm(&mut self, max_items: usize) -> Result<usize, StoreError> {
        let Some(from) = self.cache.warm_from.take() else {
            return Ok(0);
        };
        if self.is_stopped || self.twin.cached_bytes() >= self.room_for_values() {
            return Ok(0);
        }
        let mut records = Vec::new();
        let mut room = self.room_for_values() - self.twin.cached_bytes();
        let all = Selection::Interval(Interval {
            start: &from,
            end: None,
        });
        versions(&*self.engine, &all, self.revision, &mut |stored| {
            let (_, _, record) = schema::kv_value(stored)?;
            let len = record.encoded().len();
            let has_room = records.len() < max_items && len <= room;
            if has_room {
                room -= len;
                records.push(record);
            }
            Ok(if has_room { Step::Next } else { Step::Stop })
        })?;
        // Fewer than `max_items`: the budget is full or no version is left, so loading is over.
        if records.len() == max_items
            && let Some(last) = records.last()
        {
            self.cache.warm_from = Some([last.key(), &[0]].concat());
        }
        self.twin.begin();
        let loaded = records.len();
        for record in records {
            self.recall(record);
        }
        self.publish();
        Ok(loaded)
    }

    /// Takes back into memory what readers had to fetch from the engine.
    fn recall_missed(&mut self) {
        let missed = match self.reader.missed.try_lock() {
            Some(mut missed) if !missed.is_empty() => std::mem::take(&mut *missed),
            _ => return,
        };
        for record in missed {
            self.recall(record);
        }
    }

    /// Puts a record in place of its stripped tip, if that is still the newest version.
    fn recall(&mut self, record: Record) {
        let tip = self.twin.working().get(record.key());
        if !self.is_too_large(&record)
            && tip.is_some_and(|tip| {
                tip.record().is_none() && tip.mod_revision() == record.mod_revision()
            })
        {
            self.twin.insert(Tip::from(record));
        }
    }

    /// Bytes that values may take: what the index leaves of the budget, but at least an eighth of the budget.
    fn room_for_values(&self) -> usize {
        let budget = self.cache.budget;
        let left = budget.saturating_sub(self.twin.index_bytes());
        left.max(budget / 8)
    }

    /// Large values come into memory only while a quarter of the room is enough. So they cannot push out the many small ones,
    /// which gain far more from being there.
    fn is_too_large(&self, record: &Record) -> bool {
        const LARGE: usize = 128 * 1024;
        record.encoded().len() >= LARGE && self.twin.cached_bytes() > self.room_for_values() / 4
    }

    fn strip_large(&mut self, sets: &[Arc<ChangeSet>]) {
        for change in sets.iter().flat_map(|set| &set.changes) {
            if self.is_too_large(&change.record)
                && let Some(tip) = self.twin.working().get(change.record.key())
                && tip.is_strippable()
            {
                let stripped = tip.strip(&mut self.scratch);
                self.twin.insert(stripped);
            }
        }
    }

    /// Strips values leaf by leaf, until the rest fits. Skips leaves that were used since the clock hand last passed.
    fn strip_beyond_budget(&mut self) {
        let mut wraps = 0;
        // The first round may find only leaves in use. After the second round, everything that can be stripped is.
        while self.twin.cached_bytes() > self.room_for_values() && wraps < 3 {
            let Some((is_used, tips)) = self.twin.working().clock(&self.cache.hand) else {
                self.cache.hand.clear();
                wraps += 1;
                continue;
            };
            let stripped: Vec<Tip> = if is_used {
                Vec::new()
            } else {
                let tips = tips.iter().filter(|tip| tip.is_strippable());
                tips.map(|tip| tip.strip(&mut self.scratch)).collect()
            };
            self.cache.hand.clear();
            if let Some(last) = tips.last() {
                self.cache.hand.extend_from_slice(last.key());
                self.cache.hand.push(0);
            }
            for tip in stripped {
                self.twin.insert(tip);
            }
        }
    }

    fn publish(&mut self) {
        let index = self.twin.finish();
        self.reader.publish(Arc::new(View {
            revision: self.revision,
            compact_revision: self.compact_revision,
            applied: self.applied,
            level: self.level,
            alarms: self.alarms.clone(),
            members: self.members.clone(),
            auth: self.auth.clone(),
            terms: self.terms.clone(),
            index,
            engine: self.engine.clone(),
            cached_bytes: self.twin.cached_bytes(),
            index_bytes: self.twin.index_bytes(),
            edits: self.twin.total(),
            operations: self.operations,
        }));
    }
}

/// Bytes that older views may keep in memory in addition to the newest one.
fn retained_bytes(options: &Options) -> u64 {
    const LEAST: usize = 16 << 20;
    (options.value_budget_bytes / 4).max(LEAST) as u64
}

/// The level of a database. One above `newest` is refused: a newer version wrote it.
fn read_level(engine: &dyn StateEngine, newest: u32) -> Result<u32, StoreError> {
    match snapshot::level(engine)? {
        Some(found) if found > newest => Err(StoreError::NewerLevel {
            found,
            known: newest,
        }),
        Some(found) => Ok(found),
        // A new database. Its level rises with the first entry that carries a higher one.
        None => {
            let mut batch = Batch::default();
            batch.put(
                Family::Meta,
                |out| out.extend_from_slice(schema::META_FORMAT),
                |out| schema::put_level(out, feature_level::OLDEST),
            );
            engine.write(&batch)?;
            Ok(feature_level::OLDEST)
        }
    }
}

/// Builds the index without values, and counts the bytes of its tips. Tells the leases which keys they have.
fn read_index(engine: &dyn StateEngine, leases: &Leases) -> Result<(Index, usize), StoreError> {
    let (mut builder, mut bytes) = (Builder::default(), 0);
    let mut scratch = Vec::new();
    let mut fault = None;
    engine.scan(
        Family::Tip,
        &[],
        None,
        &mut |key, stored, _| match schema::tip(&mut scratch, key, stored) {
            Ok(tip) => {
                bytes += tip.fixed_bytes();
                leases.moved(key, 0, tip.tags().lease);
                builder.push(tip);
                Step::Next
            }
            Err(error) => {
                fault = Some(error);
                Step::Stop
            }
        },
    )?;
    fault.map_or_else(|| Ok((builder.finish(), bytes)), Err)
}

/// The commands of an entry, if a version that knows the levels up to `newest_level` can apply all of them.
fn envelope(index: u64, encoded: &Bytes, newest_level: u32) -> Result<Envelope, StoreError> {
    let envelope = Envelope::decode(encoded.clone())
        .map_err(|source| StoreError::Undecodable { index, source })?;
    let needs = |needs| StoreError::UnknownCommand { index, needs };
    if envelope.format != BATCH_FORMAT {
        return Err(needs(Need::Format(envelope.format)));
    }
    if envelope.feature_level > newest_level {
        return Err(needs(Need::FeatureLevel(envelope.feature_level)));
    }
    let mut ops = envelope.commands.iter().map(|command| command.op.as_ref());
    match ops.position(|op| !feature_level::is_known(op, newest_level)) {
        Some(place) => Err(needs(Need::Command(place))),
        None => Ok(envelope),
    }
}

/// The changes of members in an entry's commands, in their order. For code that looks ahead in the log, before the
/// entry is applied. If applying the entry would fail in a version that knows the levels up to `newest_level`, this fails,
/// too.
pub fn member_changes(
    index: u64,
    encoded: &Bytes,
    newest_level: u32,
) -> Result<Vec<Change>, StoreError> {
    let commands = envelope(index, encoded, newest_level)?.commands;
    let changes = commands.into_iter().filter_map(|command| match command.op {
        Some(Op::MemberChange(MemberChange { change })) => change,
        _ => None,
    });
    Ok(changes.collect())
}

fn apply_commands(
    writer: &mut Writer<'_>,
    id: LogId,
    envelope: &Envelope,
    answers_to: Option<(u64, u64)>,
    answers: &mut Vec<Answered>,
) -> Result<(), StoreError> {
    writer.rise(envelope.feature_level);
    writer.time_ms = if writer.level >= feature_level::TIMES {
        envelope.leader_time_ms
    } else {
        0
    };
    answers.reserve(envelope.commands.len());
    for command in &envelope.commands {
        let origin = (command.member, command.boot);
        writer.room = Room::new(answers_to.is_none_or(|here| here == origin));
        if writer.level >= feature_level::AUTHORS {
            writer.author.clone_from(&command.user);
        }
        let op = command.op.as_ref();
        let op = op.expect("unknown commands were rejected before");
        let outcome = apply_command(writer, id, caller_of(command), op)?;
        writer.finish_command();
        let &Command {
            member,
            boot,
            sequence,
            ..
        } = command;
        answers.push(Answered {
            member,
            boot,
            sequence,
            outcome,
        });
    }
    Ok(())
}

/// In whose name a command was sent.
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
) -> Result<Result<Answer, Refusal>, StoreError> {
    if let Some(refusal) = writer.alarms.refuses(op) {
        return Ok(Err(refusal));
    }
    let asked = Asked::Command(op);
    if let Err(denial) = writer.auth.permits(caller, asked, writer.leases) {
        return Ok(Err(denial.into()));
    }
    Ok(match op {
        Op::Put(request) | Op::NextPut(request) => writer.put(request)?.map(Answer::Put),
        Op::DeleteRange(request) => {
            let answer = writer.delete_range(request)?;
            if writer.room.is_over() {
                return Ok(Err(Refusal::AnswerTooLong));
            }
            Ok(Answer::DeleteRange(answer))
        }
        Op::Txn(request) => writer.txn(request)?.map(Answer::Txn),
        Op::Compact(request) => writer.compact(request).map(Answer::Compact),
        Op::Alarm(request) => Ok(Answer::Alarm(writer.alarm(request))),
        Op::MemberChange(MemberChange { change }) => {
            let change = change.as_ref();
            writer.member(change.expect("unknown commands were rejected before"))
        }
        Op::LeaseGrant(request) => writer.lease_grant(request, index).map(Answer::LeaseGrant),
        Op::LeaseRevoke(request) => writer.lease_end(request.id).map(Answer::LeaseRevoke),
        Op::LeaseCheckpoints(request) => {
            if request.term != term {
                return Ok(Err(Refusal::LeaderGone));
            }
            writer.lease_checkpoint(&request.checkpoints);
            Ok(Answer::LeaseCheckpoints)
        }
        Op::LeaseExpiry(expiry) => {
            if expiry.term != term {
                return Ok(Err(Refusal::LeaderGone));
            }
            writer.lease_expire(expiry).map(Answer::LeaseRevoke)
        }
        Op::AuthChange(AuthChange { change }) => {
            let change = change.as_ref();
            writer.auth_change(change.expect("unknown commands were rejected before"))
        }
        Op::Login(login) => writer.login(caller, login),
    })
}

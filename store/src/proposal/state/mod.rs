//! The life of a proposal, as a state machine without I/O and without a clock.
//!
//! ```text
//! submit --> queued --start--> in flight --resolve--> committed --applied--> responded
//!             |  ^                 |                      |
//!             |  +-----------------+----------------------+--> failed: the outcome is unknown
//!             v    it can never commit
//!    failed: it had no effect
//! ```
//!
//! All queued commands form one *attempt*, which becomes one Raft entry or is forwarded to the leader. Its ID is the
//! sequence number of its first command. It is sent once, and may be appended only in its term and before any later
//! attempt. So it can never commit once this member has applied an entry of a later term, or a later attempt. Only
//! then, or after a rejection, are its commands queued again. See "Writes" in `docs/internals/consensus.md`.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::shard::{Reply, ReplyBatch};
use holdfast_proto::command::command::Op;
use holdfast_proto::command::member_change::Change;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::etcd::etcdserverpb::AlarmRequest;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::{CommandResult, RequestError, mutant};
use prost::Message as _;

use super::Origin;
use crate::leadership::Route;
use crate::runtime::batch_queue::MAX_QUEUED;
use crate::storage::quota::QuotaReservation;
use crate::storage::write_gate::tolerated_level;
use crate::types::{NodeError, ProposalResult};

/// The maximum size of the batches that are not committed yet. On a slow link, further commands wait in the queue.
const MAX_INFLIGHT_BYTES: usize = 8 << 20;
/// The maximum number of entries that are proposed but not applied. If apply stalls, new commands wait in the queue
/// instead of the log, where they can be counted and rejected.
pub(crate) const MAX_OPEN_ENTRIES: usize = 128;
/// An entry is closed at this size, so that replication and apply proceed in bounded steps.
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The maximum size of all queued commands.
const MAX_QUEUED_BYTES: usize = 256 << 20;

/// A command of this member that has not been proposed yet.
pub(super) struct Queued {
    pub(super) command: Command,
    /// The encoded size of the command.
    pub(super) bytes: usize,
    pub(super) waiter: Waiter,
    pub(super) reservation: Option<QuotaReservation>,
}

/// A request that awaits a command's response.
pub(super) struct Waiter {
    pub(super) reply: Reply<ProposalResult>,
    pub(super) since: Duration,
    pub(super) deadline: Duration,
}

/// Commands forwarded by another member.
pub(super) struct Forwarded {
    /// An encoded batch in which only `commands` is set.
    pub(super) commands: Bytes,
    pub(super) count: usize,
    /// The only term in which they may be appended. `None` if the sender never repeats them.
    pub(super) term: Option<u64>,
    pub(super) member_id: u64,
    /// The sender's boot counter, and the ID of its attempt.
    pub(super) position: (u64, u64),
    pub(super) reply: Reply<Outcome>,
}

/// What the proposer must append or forward.
pub(super) struct Attempt {
    pub(super) id: u64,
    pub(super) term: u64,
    /// Only `commands` is set.
    pub(super) commands: Arc<Batch>,
    /// The encoded batches of other members, on the leader.
    pub(super) forwarded: Vec<Bytes>,
    /// The leader to which it is forwarded, and the stream, which is named after its first attempt.
    pub(super) stream: Option<(u64, u64)>,
}

/// An attempt whose outcome is not known yet.
struct InFlight {
    bytes: usize,
    stream: Option<u64>,
    /// Notifies the members that forwarded a part of it.
    forwarders: Vec<Reply<Outcome>>,
}

/// An attempt that has neither been applied nor failed.
struct Open {
    term: u64,
    commands: Arc<Batch>,
    /// One for each command. `None` once it has timed out.
    waiters: Vec<Option<Waiter>>,
    /// One for each command. Held until the attempt is closed, which may be after its waiters have timed out.
    reservations: Vec<Option<QuotaReservation>>,
    /// Whether its leader keeps to the term and the order. One with an earlier version may not.
    is_ordered: bool,
    /// Whether the leader's response was lost.
    is_in_doubt: bool,
    proposed: Duration,
    committed: Option<Duration>,
}

/// The responses that the transitions have produced.
#[derive(Default)]
pub(super) struct Responses {
    clients: ReplyBatch<ProposalResult>,
    forwarders: Vec<(Reply<Outcome>, Outcome)>,
    failures: u64,
    /// Freed outside of the lock.
    applied: Vec<Arc<Batch>>,
}

impl Responses {
    fn fail(&mut self, waiters: impl IntoIterator<Item = Waiter>, error: &NodeError) {
        for waiter in waiters {
            self.failures += 1;
            self.clients.add(
                waiter.reply,
                ProposalResult {
                    result: Err(error.clone()),
                    stages: [Duration::ZERO; 3],
                },
            );
        }
    }

    fn notify(&mut self, forwarders: impl IntoIterator<Item = Reply<Outcome>>, outcome: Outcome) {
        self.forwarders
            .extend(forwarders.into_iter().map(|reply| (reply, outcome)));
    }

    /// Sends the responses. Returns how many of them were failures of this member's commands.
    pub(super) fn send(self) -> u64 {
        self.clients.send();
        for (reply, outcome) in self.forwarders {
            reply.send(outcome);
        }
        self.failures
    }
}

/// All proposals of this member.
#[derive(Default)]
pub(super) struct State {
    origin: Origin,
    route: Route,
    /// The term of the last applied entry.
    applied_term: u64,
    /// Whether the last attempt was rejected or lost, so that the next one waits for a tick.
    is_held: bool,
    /// Whether an attempt is needed even without commands, to decide those that are in doubt.
    is_fence_due: bool,
    /// The position of the last batch that each member has forwarded in this term.
    positions: BTreeMap<u64, (u64, u64)>,
    queued: Vec<Queued>,
    forwarded: Vec<Forwarded>,
    queued_bytes: usize,
    in_flight: BTreeMap<u64, InFlight>,
    in_flight_bytes: usize,
    open: BTreeMap<u64, Open>,
    open_commands: usize,
    last_sequence: u64,
    /// The attempt that the leader is syncing. The WAL could not start on another one meanwhile.
    syncing: Option<u64>,
    /// The term in which attempts are forwarded, and their stream.
    stream: Option<(u64, u64)>,
    /// The caller sends these after each transition.
    pub(super) responses: Responses,
}

impl State {
    pub(super) fn new(origin: Origin) -> Self {
        Self {
            origin,
            ..Self::default()
        }
    }

    pub(super) fn submit(&mut self, queued: Queued) -> Result<(), NodeError> {
        if self.route.is_isolated {
            return Err(NodeError::NoLeader);
        }
        self.admit(queued.bytes)?;
        self.queued.push(queued);
        Ok(())
    }

    pub(super) fn submit_forwarded(&mut self, forwarded: Forwarded) -> Result<(), NodeError> {
        // The sender may have repeated such a batch.
        let is_outdated = forwarded.term.is_some_and(|term| {
            let is_overtaken =
                self.positions.get(&forwarded.member_id) >= Some(&forwarded.position);
            term != self.route.term && !mutant::is_enabled("forward-term-unchecked") || is_overtaken
        });
        if is_outdated || self.route.leader != Some(self.origin.member_id) {
            return Err(NodeError::NoLeader);
        }
        self.admit(forwarded.commands.len())?;
        if forwarded.term.is_some() {
            self.positions
                .insert(forwarded.member_id, forwarded.position);
        }
        self.forwarded.push(forwarded);
        Ok(())
    }

    /// The term, the leader, or this member's contact with it may have changed.
    pub(super) fn set_route(&mut self, route: Route) {
        let before = std::mem::replace(&mut self.route, route);
        if route.term != before.term {
            self.positions.clear();
            self.is_fence_due = false;
        }
        if (route.term, route.leader) != (before.term, before.leader) {
            self.is_held = false;
            self.reject_forwarded();
        }
        if route.is_isolated {
            self.fail_open(u64::MAX, &NodeError::Timeout);
            self.fail_queued(&NodeError::NoLeader);
        }
        if route.term > before.term && mutant::is_enabled("repeated-after-higher-vote") {
            self.repeat_before(u64::MAX);
        }
    }

    fn admit(&mut self, bytes: usize) -> Result<(), NodeError> {
        let forwarded: usize = self.forwarded.iter().map(|batch| batch.count).sum();
        if self.pending() + forwarded >= MAX_QUEUED || self.queued_bytes >= MAX_QUEUED_BYTES {
            return Err(NodeError::TooManyRequests);
        }
        self.queued_bytes += bytes;
        Ok(())
    }

    /// Returns the number of this member's commands that are queued or await a response.
    pub(super) fn pending(&self) -> usize {
        self.queued.len() + self.open_commands
    }

    /// Returns whether an attempt should be started.
    pub(super) fn is_ready(&self) -> bool {
        (!self.queued.is_empty() || !self.forwarded.is_empty() || self.is_fence_due)
            && self.has_leader()
            && !self.route.is_paused
            && !self.is_held
            && self.syncing.is_none()
            && self.in_flight_bytes < MAX_INFLIGHT_BYTES
            // A fence must get past the attempts that it decides.
            && self.open.len() < MAX_OPEN_ENTRIES + usize::from(self.is_fence_due)
    }

    /// Returns whether there is a leader, and this member has applied its first entry. A member that is further behind
    /// could not respond yet, and might learn of its own writes only from a snapshot.
    fn has_leader(&self) -> bool {
        self.route.leader.is_some() && self.applied_term == self.route.term
    }

    /// Starts an attempt with as much as fits into one entry. `is_ordered` tells whether all members keep to the term
    /// and the order of forwarded attempts.
    pub(super) fn start(&mut self, is_ordered: bool, now: Duration) -> Option<Attempt> {
        let (term, leader) = (
            self.route.term,
            self.route.leader.filter(|_| self.is_ready())?,
        );
        let (queued, forwarded, bytes) = if self.open.len() < MAX_OPEN_ENTRIES {
            self.take()
        } else {
            Default::default()
        };
        let id = self.last_sequence + 1;
        let (mut commands, mut waiters, mut reservations): (Vec<_>, Vec<_>, Vec<_>) = (id..)
            .zip(queued)
            .map(|(sequence, queued)| {
                (
                    Command {
                        sequence,
                        ..queued.command
                    },
                    Some(queued.waiter),
                    queued.reservation,
                )
            })
            .collect();
        if take(&mut self.is_fence_due) && commands.is_empty() {
            // Listing the alarms changes nothing, and is accepted even on a full disk.
            commands.push(Command {
                sequence: id,
                ..self.origin.command(Op::Alarm(AlarmRequest::default()))
            });
            waiters.push(None);
            reservations.push(None);
        }
        // An attempt without commands of this member needs an ID too.
        self.last_sequence += commands.len().max(1) as u64;
        self.open_commands += commands.len();
        let commands = Arc::new(Batch {
            commands,
            ..Batch::default()
        });
        let stream = (leader != self.origin.member_id).then(|| {
            self.stream.take_if(|(stream_term, _)| *stream_term != term);
            self.stream.get_or_insert((term, id)).1
        });
        self.syncing = stream.is_none().then_some(id);
        let (forwarded, forwarders) = forwarded
            .into_iter()
            .map(|batch| (batch.commands, batch.reply))
            .unzip();
        self.in_flight.insert(
            id,
            InFlight {
                bytes,
                stream,
                forwarders,
            },
        );
        self.in_flight_bytes += bytes;
        let open = Open {
            term,
            commands: commands.clone(),
            waiters,
            reservations,
            is_ordered: is_ordered || stream.is_none(),
            is_in_doubt: false,
            proposed: now,
            committed: None,
        };
        self.open.insert(id, open);
        Some(Attempt {
            id,
            term,
            commands,
            forwarded,
            stream: stream.map(|stream| (leader, stream)),
        })
    }

    /// Takes as much as fits into one entry, from both queues, and returns it with its size.
    fn take(&mut self) -> (Vec<Queued>, Vec<Forwarded>, usize) {
        if self.queued_bytes <= MAX_ENTRY_BYTES {
            return (
                take(&mut self.queued),
                take(&mut self.forwarded),
                take(&mut self.queued_bytes),
            );
        }
        // Forwarded batches go first, and each may be as large as an entry. Half of the entry is reserved for local
        // commands, which a steady stream of forwarded ones would otherwise starve.
        let lengths = self.forwarded.iter().map(|batch| batch.commands.len());
        let (forwarded, taken) = count_within(lengths, MAX_ENTRY_BYTES / 2);
        let budget = (MAX_ENTRY_BYTES / 2).max(MAX_ENTRY_BYTES.saturating_sub(taken));
        let (queued, local) = count_within(self.queued.iter().map(|queued| queued.bytes), budget);
        self.queued_bytes -= taken + local;
        (
            self.queued.drain(..queued).collect(),
            self.forwarded.drain(..forwarded).collect(),
            taken + local,
        )
    }

    /// The WAL has synced an entry.
    pub(super) fn synced(&mut self) {
        self.syncing = None;
    }

    /// Raft or the leader has reported the outcome of an attempt. `stream` is the one on which the report arrived.
    pub(super) fn resolve(
        &mut self,
        id: u64,
        stream: Option<u64>,
        outcome: Outcome,
        now: Duration,
    ) {
        if stream.is_some()
            && self
                .in_flight
                .get(&id)
                .is_none_or(|attempt| attempt.stream != stream)
        {
            return;
        }
        self.land(id, outcome);
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        self.is_held |= outcome != Outcome::Committed && open.term == self.route.term;
        match outcome {
            Outcome::Committed => {
                // The responses follow when this member has applied it.
                open.committed.get_or_insert(now);
                return;
            }
            Outcome::Unknown if open.is_ordered && open.waiters.iter().any(Option::is_some) => {
                open.is_in_doubt = true
            }
            Outcome::Unknown => self.fail(id, &NodeError::LeaderChanged),
            Outcome::TooManyRequests => self.fail(id, &NodeError::TooManyRequests),
            Outcome::NoLeader => self.repeat(id),
            Outcome::NoSpace => {
                // The leader lacks the space at least for the commands that need the most.
                let levels = || {
                    open.commands
                        .commands
                        .iter()
                        .map(|command| command.op.as_ref().map(tolerated_level))
                };
                let (levels, lowest) = (Vec::from_iter(levels()), levels().min());
                let rejected = open
                    .waiters
                    .iter_mut()
                    .zip(levels)
                    .filter(|(_, level)| Some(*level) == lowest);
                self.responses.fail(
                    rejected.filter_map(|(waiter, _)| waiter.take()),
                    &NodeError::NoSpace,
                );
                self.repeat(id);
            }
        }
        self.is_fence_due = self
            .open
            .values()
            .any(|open| open.is_in_doubt && open.term == self.route.term);
    }

    /// Raft has applied an attempt, or no longer tracks it.
    pub(super) fn released(&mut self, id: u64) {
        self.land(id, Outcome::Unknown);
        if self
            .open
            .get(&id)
            .is_some_and(|open| open.waiters.is_empty())
        {
            self.close(id);
        }
    }

    /// A forwarding stream has ended, so `outcome` applies to the attempts in flight on it. Returns whether there were
    /// any.
    pub(super) fn stream_ended(&mut self, stream: u64, outcome: Outcome, now: Duration) -> bool {
        self.stream.take_if(|(_, current)| *current == stream);
        let on_stream = self
            .in_flight
            .iter()
            .filter(|(_, attempt)| attempt.stream == Some(stream));
        let ids: Vec<u64> = on_stream.map(|(&id, _)| id).collect();
        // In reverse, because each is put at the front of the queue.
        for &id in ids.iter().rev() {
            self.resolve(id, Some(stream), outcome, now);
        }
        !ids.is_empty()
    }

    /// This member has applied entries up to one of `term`. `results` are those of all its own commands in them.
    pub(super) fn applied(
        &mut self,
        term: u64,
        results: impl IntoIterator<Item = CommandResult>,
        now: Duration,
    ) {
        let (mut results, mut last_id) = (results.into_iter().peekable(), 0);
        while let Some(id) = results.peek().map(|result| result.sequence) {
            last_id = last_id.max(id);
            let Some(open) = self.close(id) else {
                // The attempt has been given up.
                results.next();
                continue;
            };
            let committed = open.committed.unwrap_or(open.proposed);
            self.responses.applied.push(open.commands);
            // The commands of an attempt have consecutive sequence numbers, and are applied together.
            for (sequence, waiter) in (id..).zip(open.waiters) {
                let (Some(applied), Some(waiter)) = (
                    results.next_if(|result| result.sequence == sequence),
                    waiter,
                ) else {
                    continue;
                };
                let stages = [
                    open.proposed.saturating_sub(waiter.since),
                    committed.saturating_sub(open.proposed),
                    now.saturating_sub(committed),
                ];
                let result = applied.result.map_err(|error| match error {
                    RequestError::TooManyRequests => NodeError::TooManyRequests,
                    RequestError::TooLarge => NodeError::TooLarge,
                    error => NodeError::Rejected(error),
                });
                self.responses
                    .clients
                    .add(waiter.reply, ProposalResult { result, stages });
            }
        }
        self.applied_term = term;
        // Terms do not decrease from one attempt to the next.
        let current = self
            .open
            .iter()
            .find(|&(&id, open)| id > last_id && open.term >= term);
        self.repeat_before(current.map_or(u64::MAX, |(&id, _)| id));
    }

    /// A snapshot that ends in `term` was installed. It hides whether the attempts up to that term were applied.
    pub(super) fn snapshot_installed(&mut self, term: u64) {
        self.applied_term = term;
        if mutant::is_enabled("repeated-after-snapshot") {
            self.repeat_before(u64::MAX);
        }
        self.fail_open(term, &NodeError::LeaderChanged);
    }

    /// Time has passed. Fails the requests that are past their deadline.
    pub(super) fn tick(&mut self, now: Duration) {
        self.is_held = false;
        for open in self.open.values_mut() {
            let waiters = open.waiters.iter_mut();
            let expired =
                waiters.filter_map(|waiter| waiter.take_if(|waiter| waiter.deadline <= now));
            self.responses.fail(expired, &NodeError::Timeout);
        }
        // These had no effect, and their errors say so.
        let error = if self.has_leader() {
            NodeError::TooManyRequests
        } else {
            NodeError::NoLeader
        };
        for queued in self
            .queued
            .extract_if(.., |queued| queued.waiter.deadline <= now)
        {
            self.queued_bytes -= queued.bytes;
            self.responses.fail([queued.waiter], &error);
        }
    }

    /// The node is shutting down. The open attempts may still complete.
    pub(super) fn draining(&mut self) {
        self.fail_queued(&NodeError::Stopped);
    }

    /// The node has stopped.
    pub(super) fn stopped(&mut self) {
        self.draining();
        self.fail_open(u64::MAX, &NodeError::Stopped);
    }

    /// Ends the flight of an attempt, and tells its forwarders.
    fn land(&mut self, id: u64, outcome: Outcome) {
        if let Some(attempt) = self.in_flight.remove(&id) {
            self.in_flight_bytes -= attempt.bytes;
            self.responses.notify(attempt.forwarders, outcome);
        }
        // The followers may commit an entry before the leader's disk has it. A slow disk must not hold them back.
        self.syncing.take_if(|syncing| *syncing == id);
    }

    fn close(&mut self, id: u64) -> Option<Open> {
        let open = self.open.remove(&id)?;
        self.open_commands -= open.waiters.len();
        Some(open)
    }

    fn fail(&mut self, id: u64, error: &NodeError) {
        if let Some(open) = self.close(id) {
            self.responses
                .fail(open.waiters.into_iter().flatten(), error);
        }
    }

    /// Handles the attempts before `end`, none of which will commit if its leader keeps to the term and the order.
    fn repeat_before(&mut self, end: u64) {
        while let Some((&id, open)) = self.open.range(..end).next_back() {
            match open.is_ordered {
                true => self.repeat(id),
                false => self.fail(id, &NodeError::LeaderChanged),
            }
            self.land(id, Outcome::Unknown);
        }
    }

    /// Puts the commands of an attempt that can never commit back at the front of the queue.
    fn repeat(&mut self, id: u64) {
        let Some(open) = self.close(id) else { return };
        let commands = Arc::unwrap_or_clone(open.commands).commands.into_iter();
        let mut queued = Vec::new();
        for ((command, waiter), reservation) in commands.zip(open.waiters).zip(open.reservations) {
            match waiter {
                Some(waiter) if is_repeatable(&command) => {
                    let bytes = command.encoded_len();
                    self.queued_bytes += bytes;
                    queued.push(Queued {
                        command,
                        bytes,
                        waiter,
                        reservation,
                    });
                }
                waiter => self.responses.fail(waiter, &NodeError::NoLeader),
            }
        }
        self.queued.splice(..0, queued);
    }

    /// Fails the attempts up to a term. They may still be applied.
    fn fail_open(&mut self, term: u64, error: &NodeError) {
        while let Some((&id, _)) = self
            .open
            .first_key_value()
            .filter(|(_, open)| open.term <= term)
        {
            self.fail(id, error);
        }
    }

    /// Forwarded batches are not forwarded again: their senders repeat them.
    fn reject_forwarded(&mut self) {
        for batch in take(&mut self.forwarded) {
            self.queued_bytes -= batch.commands.len();
            self.responses.notify([batch.reply], Outcome::NoLeader);
        }
    }

    fn fail_queued(&mut self, error: &NodeError) {
        self.reject_forwarded();
        self.queued_bytes = 0;
        self.responses
            .fail(self.queued.drain(..).map(|queued| queued.waiter), error);
    }
}

/// Returns false for a command that rests on what the last leader knew. Its sender decides anew.
fn is_repeatable(command: &Command) -> bool {
    match &command.op {
        Some(Op::LeaseExpiry(_) | Op::LeaseCheckpoints(_)) => false,
        Some(Op::MemberChange(change)) => !matches!(
            change.change,
            Some(Change::Add(_) | Change::Remove(_) | Change::Promote(_))
        ),
        _ => true,
    }
}

/// Returns how many of the consecutive items start within the budget, and their total length.
fn count_within(lengths: impl Iterator<Item = usize>, budget: usize) -> (usize, usize) {
    let mut sum = 0;
    let count = lengths
        .take_while(|length| {
            let begins = sum < budget;
            sum += if begins { *length } else { 0 };
            begins
        })
        .count();
    (count, sum)
}

#[cfg(test)]
mod tests;

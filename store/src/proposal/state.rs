//! The life of a proposal, as a state machine without I/O and without a clock.
//!
//! ```text
//! submit --> queued --start--> in flight --resolve--> committed --applied--> responded
//!              |                   |                      |
//!              v                   +----------------------+
//!    failed: it had no effect      failed: rejected by the leader, or with an unknown outcome
//! ```
//!
//! All queued commands form one *attempt*, which becomes one Raft entry or is forwarded to the leader. An attempt is
//! made once and never repeated. Its ID is the sequence number of its first command.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::shard::{Reply, ReplyBatch};
use holdfast_proto::command::Command;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::{CommandResult, RequestError};

use crate::leadership::Losses;
use crate::runtime::batch_queue::MAX_QUEUED;
use crate::storage::quota::QuotaReservation;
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
    pub(super) reply: Reply<Outcome>,
}

/// The destination of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Local,
    Forward(u64),
    NoLeader,
}

/// What the proposer must append or forward.
pub(super) struct Attempt {
    pub(super) id: u64,
    pub(super) commands: Vec<Command>,
    /// The encoded batches of other members, on the leader.
    pub(super) forwarded: Vec<Bytes>,
    /// The stream that it is forwarded on, which is named after its first attempt.
    pub(super) stream: Option<u64>,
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
    /// One for each command of this member. `None` once it has timed out.
    waiters: Vec<Option<Waiter>>,
    /// Held until the attempt is closed, which may be after its waiters have timed out.
    _reservations: Vec<QuotaReservation>,
    proposed: Duration,
    committed: Option<Duration>,
}

/// The responses that the transitions have produced.
#[derive(Default)]
pub(super) struct Responses {
    clients: ReplyBatch<ProposalResult>,
    forwarders: Vec<(Reply<Outcome>, Outcome)>,
    failures: u64,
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
    /// The leader to which attempts are forwarded, and the stream to it.
    stream: Option<(u64, u64)>,
    /// The caller sends these after each transition.
    pub(super) responses: Responses,
}

impl State {
    pub(super) fn submit(&mut self, queued: Queued) -> Result<(), NodeError> {
        self.admit(queued.bytes)?;
        self.queued.push(queued);
        Ok(())
    }

    pub(super) fn submit_forwarded(&mut self, forwarded: Forwarded) -> Result<(), NodeError> {
        self.admit(forwarded.commands.len())?;
        self.forwarded.push(forwarded);
        Ok(())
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
        !(self.queued.is_empty() && self.forwarded.is_empty())
            && self.syncing.is_none()
            && self.in_flight_bytes < MAX_INFLIGHT_BYTES
            && self.open.len() < MAX_OPEN_ENTRIES
    }

    /// Starts an attempt with as much as fits into one entry. Returns `None` if there is nothing to send.
    pub(super) fn start(&mut self, route: Route, now: Duration) -> Option<Attempt> {
        let (queued, mut forwarded, bytes) = self.take();
        if route != Route::Local {
            // They are not forwarded again, because their clients would wait twice.
            self.responses.notify(
                forwarded.drain(..).map(|batch| batch.reply),
                Outcome::NoLeader,
            );
        }
        if route == Route::NoLeader || queued.is_empty() && forwarded.is_empty() {
            self.responses.fail(
                queued.into_iter().map(|queued| queued.waiter),
                &NodeError::NoLeader,
            );
            return None;
        }
        let (id, count) = (self.last_sequence + 1, queued.len());
        // An attempt without commands of this member needs an ID too.
        self.last_sequence += count.max(1) as u64;
        let (mut commands, mut waiters) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let mut reservations = Vec::with_capacity(count);
        for (sequence, queued) in (id..).zip(queued) {
            commands.push(Command {
                sequence,
                ..queued.command
            });
            waiters.push(Some(queued.waiter));
            reservations.extend(queued.reservation);
        }
        let stream = match route {
            Route::Forward(leader) => {
                self.stream.take_if(|(to, _)| *to != leader);
                Some(self.stream.get_or_insert((leader, id)).1)
            }
            _ => None,
        };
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
        self.open.insert(
            id,
            Open {
                waiters,
                _reservations: reservations,
                proposed: now,
                committed: None,
            },
        );
        self.open_commands += count;
        Some(Attempt {
            id,
            commands,
            forwarded,
            stream,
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
        let error = match outcome {
            Outcome::Committed => {
                // The responses follow when this member has applied it.
                if let Some(open) = self.open.get_mut(&id) {
                    open.committed.get_or_insert(now);
                }
                return;
            }
            Outcome::NoLeader => NodeError::NoLeader,
            Outcome::TooManyRequests => NodeError::TooManyRequests,
            Outcome::NoSpace => NodeError::NoSpace,
            Outcome::Unknown => NodeError::LeaderChanged,
        };
        self.fail(id, &error);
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
        for &id in &ids {
            self.resolve(id, Some(stream), outcome, now);
        }
        !ids.is_empty()
    }

    /// This member has applied these of its own commands.
    pub(super) fn applied(
        &mut self,
        results: impl IntoIterator<Item = CommandResult>,
        now: Duration,
    ) {
        let mut results = results.into_iter().peekable();
        while let Some(id) = results.peek().map(|result| result.sequence) {
            let Some(open) = self.close(id) else {
                // The attempt has been given up.
                results.next();
                continue;
            };
            let committed = open.committed.unwrap_or(open.proposed);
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
    }

    /// A snapshot was installed, which hides whether the open attempts were applied.
    pub(super) fn snapshot_installed(&mut self) {
        self.fail_open(Duration::MAX, &NodeError::LeaderChanged);
    }

    /// Time has passed. Fails the requests that are past their deadline, or that have lost their leader or quorum.
    pub(super) fn tick(&mut self, now: Duration, losses: &Losses) {
        for open in self.open.values_mut() {
            let waiters = open.waiters.iter_mut();
            let expired =
                waiters.filter_map(|waiter| waiter.take_if(|waiter| waiter.deadline <= now));
            self.responses.fail(expired, &NodeError::Timeout);
        }
        for queued in self
            .queued
            .extract_if(.., |queued| queued.waiter.deadline <= now)
        {
            self.queued_bytes -= queued.bytes;
            self.responses.fail([queued.waiter], &NodeError::Timeout);
        }
        if let Some(at) = losses.leader {
            self.fail_open(at, &NodeError::LeaderChanged);
        }
        if let Some(at) = losses.quorum {
            self.fail_open(at, &NodeError::Timeout);
            self.fail_queued(&NodeError::NoLeader);
        }
    }

    /// The node is shutting down. The open attempts may still complete.
    pub(super) fn draining(&mut self) {
        self.fail_queued(&NodeError::Stopped);
    }

    /// The node has stopped.
    pub(super) fn stopped(&mut self) {
        self.draining();
        self.fail_open(Duration::MAX, &NodeError::Stopped);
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

    /// Fails the attempts that were started at or before `until`. They may still be applied.
    fn fail_open(&mut self, until: Duration, error: &NodeError) {
        let old = self.open.iter().filter(|(_, open)| open.proposed <= until);
        for id in old.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.fail(id, error);
        }
    }

    fn fail_queued(&mut self, error: &NodeError) {
        self.queued_bytes = 0;
        self.responses.notify(
            self.forwarded.drain(..).map(|batch| batch.reply),
            Outcome::NoLeader,
        );
        self.responses
            .fail(self.queued.drain(..).map(|queued| queued.waiter), error);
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
mod tests {
    use holdfast_net::shard::reply;
    use holdfast_state::engine::memory::MemoryEngine;
    use tokio::sync::oneshot::Receiver;

    use super::*;
    use crate::storage::quota::Quota;

    const NOW: Duration = Duration::ZERO;
    const DEADLINE: Duration = Duration::from_secs(5);
    const APPLIED: Option<NodeError> = Some(NodeError::Rejected(RequestError::KeyNotFound));

    fn submit_with(
        state: &mut State,
        bytes: usize,
        reservation: Option<QuotaReservation>,
    ) -> Receiver<ProposalResult> {
        let (reply, response) = reply();
        let waiter = Waiter {
            reply,
            since: NOW,
            deadline: DEADLINE,
        };
        state
            .submit(Queued {
                command: Command::default(),
                bytes,
                waiter,
                reservation,
            })
            .unwrap();
        response
    }

    fn submit(state: &mut State) -> Receiver<ProposalResult> {
        submit_with(state, 1, None)
    }

    fn forward(state: &mut State, bytes: usize) -> Receiver<Outcome> {
        let (reply, outcome) = reply();
        state
            .submit_forwarded(Forwarded {
                commands: vec![0; bytes].into(),
                count: 2,
                reply,
            })
            .unwrap();
        outcome
    }

    fn apply(state: &mut State, sequences: &[u64]) {
        let result = |&sequence| CommandResult {
            member: 1,
            boot: 1,
            sequence,
            result: Err(RequestError::KeyNotFound),
        };
        state.applied(sequences.iter().map(result), NOW);
    }

    fn response(state: &mut State, receiver: &mut Receiver<ProposalResult>) -> Option<NodeError> {
        take(&mut state.responses).send();
        receiver.try_recv().ok()?.result.err()
    }

    #[test]
    fn a_response_follows_the_apply_and_not_the_commit() {
        let state = &mut State::default();
        let (mut first, mut second) = (submit(state), submit(state));
        let attempt = state.start(Route::Local, NOW).unwrap();
        state.resolve(attempt.id, None, Outcome::Committed, NOW);
        state.released(attempt.id);
        assert_eq!(response(state, &mut first), None);
        apply(state, &[1, 2]);
        assert_eq!(
            [response(state, &mut first), response(state, &mut second)],
            [APPLIED; 2]
        );
        assert_eq!(state.pending(), 0);
    }

    #[test]
    fn only_what_was_never_sent_fails_as_not_proposed() {
        let state = &mut State::default();
        let mut sent = submit(state);
        state.start(Route::Local, NOW).unwrap();
        let mut queued = submit(state);
        state.tick(
            NOW,
            &Losses {
                leader: None,
                quorum: Some(NOW),
            },
        );
        assert_eq!(response(state, &mut sent), Some(NodeError::Timeout));
        assert_eq!(response(state, &mut queued), Some(NodeError::NoLeader));
    }

    #[test]
    fn a_late_apply_of_a_failed_attempt_reaches_no_other_waiter() {
        let state = &mut State::default();
        let (mut failed, _also_failed) = (submit(state), submit(state));
        state.start(Route::Forward(2), NOW).unwrap();
        state.snapshot_installed();
        let mut later = submit(state);
        state.start(Route::Forward(2), NOW).unwrap();
        apply(state, &[1, 2]);
        assert_eq!(response(state, &mut failed), Some(NodeError::LeaderChanged));
        assert_eq!(response(state, &mut later), None);
        apply(state, &[3]);
        assert_eq!(response(state, &mut later), APPLIED);
    }

    #[test]
    fn a_stream_decides_only_about_its_own_attempts() {
        let state = &mut State::default();
        let mut start = |leader| {
            (
                submit(state),
                state.start(Route::Forward(leader), NOW).unwrap(),
            )
        };
        let [
            (mut committed, first),
            (mut lost, second),
            (mut other, third),
        ] = [2, 2, 3].map(&mut start);
        assert_eq!(
            [first.stream, second.stream, third.stream],
            [1, 1, 3].map(Some)
        );
        state.resolve(first.id, first.stream, Outcome::Committed, NOW);
        state.resolve(third.id, first.stream, Outcome::NoLeader, NOW);
        assert!(state.stream_ended(1, Outcome::Unknown, NOW));
        assert_eq!(response(state, &mut lost), Some(NodeError::LeaderChanged));
        assert_eq!(
            [response(state, &mut committed), response(state, &mut other)],
            [None, None]
        );
    }

    #[test]
    fn forwarded_commands_are_never_forwarded_again() {
        let state = &mut State::default();
        let mut outcome = forward(state, 1);
        assert!(state.start(Route::Forward(2), NOW).is_none());
        take(&mut state.responses).send();
        assert_eq!(outcome.try_recv(), Ok(Outcome::NoLeader));
    }

    #[test]
    fn a_cancelled_write_counts_against_the_quota_until_it_completes() {
        let (state, quota, engine) = (
            &mut State::default(),
            Quota::new(10_000),
            MemoryEngine::new(),
        );
        let fits = |charge| {
            quota.refresh(&engine);
            quota.reserve(charge).is_some()
        };
        drop(submit_with(state, 1, quota.reserve(6_000)));
        assert!(!fits(5_000), "it is queued");
        state.start(Route::Local, NOW).unwrap();
        state.tick(DEADLINE, &Losses::default());
        assert!(!fits(5_000), "it is in the log, and has no waiter");
        apply(state, &[1]);
        assert!(fits(5_000), "it has completed");
    }

    #[test]
    fn large_batches_from_other_members_do_not_delay_own_commands() {
        let state = &mut State::default();
        for _ in 0..10 {
            drop((
                forward(state, MAX_ENTRY_BYTES),
                forward(state, MAX_ENTRY_BYTES),
            ));
            drop(submit_with(state, MAX_ENTRY_BYTES / 2, None));
            let attempt = state.start(Route::Local, NOW).unwrap();
            assert_eq!((attempt.forwarded.len(), attempt.commands.len()), (1, 1));
        }
        assert_eq!(state.queued_bytes, 10 * MAX_ENTRY_BYTES);
    }

    #[test]
    fn a_batch_waits_for_the_disk_but_not_for_the_network() {
        let state = &mut State::default();
        let propose = |state: &mut State, route, bytes| {
            drop(submit_with(state, bytes, None));
            state.is_ready().then(|| state.start(route, NOW).unwrap())
        };
        let first = propose(state, Route::Local, 1).unwrap();
        assert!(
            propose(state, Route::Local, 1).is_none(),
            "the leader is syncing"
        );
        state.synced();
        let second = propose(state, Route::Local, 1).expect("the entry need not be committed");
        assert_eq!(second.commands.len(), 2);
        state.resolve(first.id, None, Outcome::Committed, NOW);
        assert!(
            propose(state, Route::Local, 0).is_none(),
            "only an earlier entry is committed"
        );
        state.resolve(second.id, None, Outcome::Committed, NOW);

        let route = Route::Forward(2);
        propose(state, route, MAX_INFLIGHT_BYTES - 1).expect("the followers were faster");
        let last = propose(state, route, 1).unwrap();
        assert!(propose(state, route, 1).is_none(), "too much is in flight");
        state.resolve(last.id, last.stream, Outcome::Committed, NOW);
        assert!(state.is_ready());
    }
}

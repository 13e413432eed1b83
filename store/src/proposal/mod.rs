//! Writes, from their submission to their response.
//!
//! - `state`: the life of a proposal, as a state machine. Every response to a write comes from there.
//! - `proposer`: the task that turns queued commands into Raft entries.
//! - `forward`: sends them to the leader instead, on a follower.
//! - `feature_level`: restricts proposals in a cluster of mixed versions.

mod feature_level;
mod forward;
mod proposer;
mod state;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_net::shard::reply;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{Batch, Command};
use holdfast_proto::peer::ForwardRequest;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::types::feature_level::is_supported;
use holdfast_state::{CommandResult, Reader};
use prost::Message as _;
use tokio::sync::oneshot;

pub(crate) use self::feature_level::FeatureLevels;
pub(crate) use self::forward::Forwarder;
pub(crate) use self::proposer::Proposer;
pub(crate) use self::state::MAX_OPEN_ENTRIES;
use self::state::{Forwarded, Queued, State, Waiter};
use crate::leadership::Leadership;
use crate::raft::LogObserver;
use crate::runtime::Clock;
use crate::runtime::batch_queue::BatchQueue;
use crate::storage::quota::QuotaReservation;
use crate::storage::write_gate::WriteGate;
use crate::types::{NodeError, ProposalResult};

/// Identifies the commands of this run of this member, and what they may contain.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin {
    pub(crate) member_id: u64,
    pub(crate) boot_count: u64,
    /// The highest feature level that this version supports.
    pub(crate) max_feature_level: u32,
}

impl Origin {
    /// Returns a command of the node itself.
    fn command(self, op: Op) -> Command {
        Command {
            member_id: self.member_id,
            boot_count: self.boot_count,
            op: Some(op),
            ..Command::default()
        }
    }
}

/// The proposals of this member. Feeds the events of all threads to their state machine, and sends its responses.
pub(crate) struct Proposals {
    state: BatchQueue<State>,
    failures: AtomicU64,
    /// The term of the last applied entry.
    applied_term: AtomicU64,
    origin: Origin,
    leadership: Arc<Leadership>,
    reader: Reader,
    write_gate: Arc<WriteGate>,
    clock: Arc<dyn Clock>,
}

impl Proposals {
    pub(crate) fn new(
        origin: Origin,
        leadership: Arc<Leadership>,
        reader: Reader,
        write_gate: Arc<WriteGate>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let state = BatchQueue::default();
        state.with(|state| *state = State::new(origin));
        Self {
            state,
            failures: AtomicU64::new(0),
            applied_term: AtomicU64::new(0),
            origin,
            leadership,
            reader,
            write_gate,
            clock,
        }
    }

    /// Queues a command. It names its user, because permissions may change before it is applied. The quota reservation
    /// is held until the command completes, even if the receiver of the response is dropped.
    pub(crate) fn submit(
        &self,
        mut op: Op,
        (user, auth_revision): (&str, u64),
        timeout: Duration,
        reservation: Option<QuotaReservation>,
    ) -> Result<oneshot::Receiver<ProposalResult>, NodeError> {
        feature_level::check(&self.reader, self.origin.max_feature_level, &mut op)?;
        let command = Command {
            user: user.to_owned(),
            auth_revision,
            ..self.origin.command(op)
        };
        let ((reply, response), since) = (reply(), self.clock.now());
        let queued = Queued {
            bytes: command.encoded_len(),
            command,
            waiter: Waiter {
                reply,
                since,
                deadline: since + timeout,
            },
            reservation,
        };
        let pushed = self
            .state
            .push(|state| state.submit(queued).map(|()| state.is_ready()));
        if pushed.is_err() {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        pushed.map(|()| response)
    }

    /// Proposes a command of the node itself, without checking for space. It is queued even if the future is dropped.
    pub(crate) fn submit_own(
        &self,
        op: Op,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), NodeError>> + use<> {
        let response = self.submit(op, ("", 0), timeout, None);
        async {
            response?
                .await
                .map_err(|_| NodeError::Stopped)?
                .result
                .map(drop)
        }
    }

    /// Queues commands that another member has forwarded. The receiver gets their outcome.
    pub(crate) fn submit_forwarded(
        &self,
        request: ForwardRequest,
    ) -> Result<oneshot::Receiver<Outcome>, Outcome> {
        let count = usize::try_from(request.count).unwrap_or(usize::MAX);
        let feature_level = self.reader.view().feature_level;
        // Reject commands that some members do not support: such a follower would reject the entry, or stop when
        // applying it.
        let decoded = Batch::decode(request.commands.clone()).ok();
        let decoded = decoded.and_then(|mut batch| {
            let commands = std::mem::take(&mut batch.commands);
            let is_valid = batch == Batch::default()
                && commands.len() == count
                && commands
                    .iter()
                    .all(|command| is_supported(command.op.as_ref(), feature_level));
            is_valid.then_some(commands)
        });
        let Some(commands) = decoded else {
            tracing::warn!("rejected forwarded commands that not all members support");
            return Err(Outcome::TooManyRequests);
        };
        // The forwarding member has checked only its own disk.
        let mut ops = commands.iter().filter_map(|command| command.op.as_ref());
        if !ops.all(|op| self.write_gate.has_space_for(op)) {
            return Err(Outcome::NoSpace);
        }
        let (reply, response) = reply();
        let forwarded = Forwarded {
            commands: request.commands,
            count,
            term: Some(request.term).filter(|&term| term != 0),
            member_id: request.member_id,
            position: (request.boot_count, request.id),
            reply,
        };
        match self
            .state
            .push(|state| state.submit_forwarded(forwarded).map(|()| state.is_ready()))
        {
            Ok(()) => Ok(response),
            Err(NodeError::TooManyRequests) => Err(Outcome::TooManyRequests),
            Err(_) => Err(Outcome::NoLeader),
        }
    }

    /// Responds to the commands of this run that are among the applied ones. The last applied entry is of `term`.
    pub(crate) fn applied(&self, term: u64, mut results: Vec<CommandResult>) {
        results.retain(|result| {
            (result.member, result.boot) == (self.origin.member_id, self.origin.boot_count)
        });
        if self.applied_term.swap(term, Ordering::Relaxed) != term || !results.is_empty() {
            let now = self.clock.now();
            self.update(|state| state.applied(term, results, now));
        }
    }

    pub(crate) fn snapshot_installed(&self, term: u64) {
        self.update(|state| state.snapshot_installed(term));
    }

    /// Called periodically.
    pub(crate) fn tick(&self) {
        let now = self.clock.now();
        self.update(|state| state.tick(now));
    }

    /// Passes each change of the leader on to the state machine.
    pub(crate) async fn follow_route(self: Arc<Self>) {
        let update = || {
            self.update(|state| state.set_route(self.leadership.route()));
            None
        };
        self.leadership.until(update).await
    }

    /// Fails the commands that have not been proposed yet, and all later ones.
    pub(crate) fn drain(&self) {
        self.state.close(&NodeError::Stopped);
        self.update(State::draining);
    }

    /// Fails all commands.
    pub(crate) fn close(&self) {
        self.drain();
        self.update(State::stopped);
    }

    /// Returns the number of commands that are queued or await a response.
    pub(crate) fn pending(&self) -> usize {
        self.state.with(|state| state.pending())
    }

    /// Returns the number of commands that were rejected before they reached the log, or whose outcome is unknown.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Makes a transition. Then, outside of the lock, sends its responses and wakes the proposer if it has work.
    fn update<T>(&self, transition: impl FnOnce(&mut State) -> T) -> T {
        let (output, responses, is_ready) = self.state.with(|state| {
            let output = transition(state);
            (
                output,
                std::mem::take(&mut state.responses),
                state.is_ready(),
            )
        });
        if is_ready {
            self.state.wake();
        }
        self.failures.fetch_add(responses.send(), Ordering::Relaxed);
        output
    }
}

impl LogObserver for Proposals {
    fn synced(&self) {
        self.update(State::synced);
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::etcdserverpb::PutRequest;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::{FEATURE_LEVEL, Options, StateMachine};

    use super::*;
    use crate::runtime::{Runtime, SystemClock};

    #[test]
    fn an_unsupported_command_is_neither_proposed_nor_accepted_from_peers() {
        let machine =
            StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        let origin = Origin {
            member_id: 1,
            boot_count: 1,
            max_feature_level: FEATURE_LEVEL,
        };
        let runtime = Runtime {
            executor: crate::raft::executor::<crate::raft::SupervisedRuntime>(),
            clock: Arc::new(SystemClock::default()),
            supervisor: Default::default(),
        };
        let leadership = Leadership::new(
            1,
            Duration::ZERO,
            Default::default(),
            Arc::default(),
            runtime,
        );
        let proposals = Proposals::new(
            origin,
            Arc::new(leadership),
            machine.reader(),
            Arc::default(),
            Arc::new(SystemClock::default()),
        );
        let next = Op::NextPut(PutRequest::default());
        let proposed = proposals.submit(next.clone(), ("", 0), Duration::ZERO, None);
        assert_eq!(proposed.err(), Some(NodeError::UnsupportedByCluster));
        let command = Command {
            op: Some(next),
            ..Command::default()
        };
        let batch = Batch {
            commands: vec![command],
            ..Batch::default()
        };
        let forwarded = ForwardRequest {
            commands: batch.encode_to_vec().into(),
            count: 1,
            ..ForwardRequest::default()
        };
        let rejected = proposals.submit_forwarded(forwarded).err();
        assert_eq!(rejected, Some(Outcome::TooManyRequests));
    }
}

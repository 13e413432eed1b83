//! The handle through which the rest of the store uses Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_proto::peer::forward_response::Outcome;
use holdfast_state::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::impls::EmptyNode;
use openraft::raft::ClientWriteResult;
use openraft::{AsyncRuntime, ChangeMembers, Instant as _, RaftMetrics, RaftState, ServerState};

use super::inbound::Rpcs;
use super::state_machine::StateMachineAdapter;
use super::types::{Commands, EntryObserver, Responder, Types, raft_id};

/// A running instance of Raft.
pub(crate) type Raft = Arc<dyn Handle>;

/// The operations of Raft. An error is a message for the log.
pub(crate) trait Handle: Rpcs {
    fn status(&self) -> Status;

    /// Returns the latest configuration, which may still be truncated.
    fn config(&self) -> Config;

    /// Returns the progress of the members, on the leader.
    fn followers(&self) -> BTreeMap<u64, Follower>;

    /// Waits until Raft has stopped, and returns its error, if any.
    fn stopped(&self) -> BoxFuture<'_, Option<String>>;

    /// Returns whether this member is a voter that may campaign. Waits while Raft's core waits for the disk.
    fn may_campaign(&self) -> BoxFuture<'_, bool>;

    /// Returns `None` unless this member is the leader. Unlike the methods above, this never lags behind Raft's core.
    fn leader_state(&self) -> BoxFuture<'_, Result<Option<LeaderState>, String>>;

    /// Proposes an entry that may be appended only in `term`, without waiting for the outcome. Fails only if Raft has
    /// stopped.
    fn propose(
        &self,
        term: u64,
        commands: Bytes,
        observer: Box<dyn EntryObserver>,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Changes the configuration, and waits until that is applied.
    fn change_config(&self, change: ConfigChange) -> BoxFuture<'_, Result<(), String>>;

    /// Starts an action, without waiting for it. It has no effect if Raft has stopped.
    fn trigger(&self, trigger: Trigger) -> BoxFuture<'_, ()>;

    /// Starts a new cluster with these voters, unless this member already has a log. Returns whether it is the only
    /// voter.
    fn bootstrap(&self, voters: Option<BTreeSet<u64>>) -> BoxFuture<'_, Result<bool, String>>;

    fn shutdown(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// The role and the log position of this member.
pub(crate) struct Status {
    pub(crate) is_leader: bool,
    pub(crate) term: u64,
    pub(crate) last_index: u64,
    pub(crate) committed_index: u64,
    /// The last index that the flushed state includes.
    pub(crate) flushed_index: u64,
    /// On the leader, the age of the latest message that a quorum has acknowledged.
    pub(crate) quorum_ack_age: Option<Duration>,
}

/// A Raft configuration.
pub(crate) struct Config {
    pub(crate) voters: BTreeSet<u64>,
    /// The voters and the learners.
    pub(crate) members: BTreeSet<u64>,
    /// One set of voters, or two during a change.
    pub(crate) voter_sets: Vec<BTreeSet<u64>>,
    pub(crate) is_applied: bool,
}

impl Config {
    /// Returns whether `members` include a majority of each set of voters.
    pub(crate) fn is_quorum(&self, members: &BTreeSet<u64>) -> bool {
        !self.voters.is_empty() && is_quorum(&self.voter_sets, members)
    }

    #[cfg(test)]
    pub(crate) fn of(voters: &[u64], learners: &[u64]) -> Self {
        Self {
            voters: voters.iter().copied().collect(),
            members: voters.iter().chain(learners).copied().collect(),
            voter_sets: vec![voters.iter().copied().collect()],
            is_applied: true,
        }
    }
}

/// Returns whether `members` include a majority of each set of voters.
pub(crate) fn is_quorum(voter_sets: &[BTreeSet<u64>], members: &BTreeSet<u64>) -> bool {
    voter_sets
        .iter()
        .all(|voters| 2 * voters.intersection(members).count() > voters.len())
}

/// What the leader knows about a member.
pub(crate) struct Follower {
    /// The highest index that is known to be replicated to it.
    pub(crate) matched: Option<u64>,
    /// The age of the latest message that it has acknowledged.
    pub(crate) ack_age: Option<Duration>,
}

/// What a leader needs to confirm a read.
pub(crate) struct LeaderState {
    pub(crate) term: u64,
    /// At least the index of every committed entry.
    pub(crate) read_index: u64,
    /// One set of voters, or two during a configuration change.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    pub(crate) is_config_committed: bool,
}

/// One change of the Raft configuration.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ConfigChange {
    AddLearner(u64),
    Promote(BTreeSet<u64>),
    /// Makes a voter a learner.
    Demote(u64),
    /// Removes a learner.
    Remove(u64),
    /// Completes the change that an earlier leader has begun.
    LeaveJoint,
}

/// An action of Raft.
pub(crate) enum Trigger {
    Heartbeat,
    /// Flushes the state, so that the log before it can be purged.
    Flush,
    /// Purges the log up to this index.
    Purge(u64),
    /// Votes for this member in the next term, and requests the votes of the others.
    Elect,
}

/// Implements [`Handle`] with openraft.
pub(super) struct Adapter<R: AsyncRuntime> {
    pub(super) raft: openraft::Raft<Types<R>, StateMachineAdapter>,
    pub(super) wal: Wal,
    pub(super) member_id: u64,
    pub(super) max_feature_level: u32,
}

impl<R: AsyncRuntime> Adapter<R> {
    fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<Types<R>>) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }
}

fn message(error: impl ToString) -> String {
    error.to_string()
}

impl<R: AsyncRuntime> Handle for Adapter<R> {
    fn status(&self) -> Status {
        self.with_metrics(|metrics| Status {
            is_leader: metrics.state == ServerState::Leader,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.map_or(0, |id| id.index),
            flushed_index: metrics.snapshot.map_or(0, |id| id.index),
            quorum_ack_age: metrics.last_quorum_acked.map(|at| at.elapsed()),
        })
    }

    fn config(&self) -> Config {
        self.with_metrics(|metrics| {
            let stored = &metrics.membership_config;
            Config {
                voters: stored.voter_ids().collect(),
                members: stored.nodes().map(|(&id, _)| id).collect(),
                voter_sets: stored.get_joint_config().clone(),
                is_applied: stored.log_id().map(|id| id.index)
                    <= metrics.last_applied.map(|id| id.index),
            }
        })
    }

    fn followers(&self) -> BTreeMap<u64, Follower> {
        self.with_metrics(|metrics| {
            let acked_at = |id| *metrics.heartbeat.as_ref()?.get(&id)?;
            let followers = metrics.replication.iter().flatten().map(|(&id, matched)| {
                let follower = Follower {
                    matched: matched.map(|id| id.index),
                    ack_age: acked_at(id).map(|at| at.elapsed()),
                };
                (id, follower)
            });
            followers.collect()
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            let mut metrics = self.raft.server_metrics();
            while metrics.changed().await.is_ok() {}
            self.with_metrics(|metrics| metrics.running_state.as_ref().err().map(message))
        })
    }

    fn may_campaign(&self) -> BoxFuture<'_, bool> {
        let id = self.member_id;
        // A voter campaigns until its removal is committed, because it may be the only one that has that entry.
        let is_voter = self.raft.with_raft_state(move |state| {
            let configs = [
                state.membership_state.effective(),
                state.membership_state.committed(),
            ];
            configs
                .iter()
                .any(|config| config.voter_ids().any(|voter| voter == id))
        });
        Box::pin(async { is_voter.await.unwrap_or(false) })
    }

    fn leader_state(&self) -> BoxFuture<'_, Result<Option<LeaderState>, String>> {
        Box::pin(async {
            self.raft
                .with_raft_state(leader_state::<R>)
                .await
                .map_err(message)
        })
    }

    fn propose(
        &self,
        term: u64,
        commands: Bytes,
        observer: Box<dyn EntryObserver>,
    ) -> BoxFuture<'_, Result<(), String>> {
        let responder = Responder {
            observer,
            outcome: outcome::<R>,
        };
        let leader = raft_id(holdfast_state::LogId { term, index: 0 }).leader_id;
        Box::pin(async move {
            let write = self.raft.write(Commands(commands)).responder(responder);
            write.with_leader(leader).await.map_err(message)
        })
    }

    fn change_config(&self, change: ConfigChange) -> BoxFuture<'_, Result<(), String>> {
        let (change, keeps_as_learners) = match change {
            ConfigChange::AddLearner(id) => {
                (ChangeMembers::AddNodes([(id, EmptyNode {})].into()), true)
            }
            ConfigChange::Promote(ids) => (ChangeMembers::AddVoterIds(ids), true),
            ConfigChange::Demote(id) => (ChangeMembers::RemoveVoters([id].into()), true),
            ConfigChange::Remove(id) => (ChangeMembers::RemoveNodes([id].into()), false),
            ConfigChange::LeaveJoint => (ChangeMembers::AddVoterIds(BTreeSet::new()), false),
        };
        Box::pin(async move {
            self.raft
                .change_membership(change, keeps_as_learners)
                .await
                .map(drop)
                .map_err(message)
        })
    }

    fn trigger(&self, action: Trigger) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let trigger = self.raft.trigger();
            // `stopped` reports that Raft has stopped.
            let _ = match action {
                Trigger::Heartbeat => trigger.heartbeat().await,
                Trigger::Flush => trigger.snapshot().await,
                Trigger::Purge(index) => trigger.purge_log(index).await,
                Trigger::Elect => trigger.elect(false).await,
            };
        })
    }

    fn bootstrap(&self, voters: Option<BTreeSet<u64>>) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            if !self.raft.is_initialized().await.map_err(message)? {
                let Some(voters) = voters else {
                    return Ok(false);
                };
                let is_sole_voter = voters.iter().eq([&self.member_id]);
                return match self.raft.initialize(voters).await {
                    // Another member initialized first, and has already replicated its log.
                    Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                        Ok(is_sole_voter)
                    }
                    Err(error) => Err(message(error)),
                };
            }
            Ok(self.config().voters.iter().eq([&self.member_id]))
        })
    }

    fn shutdown(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.raft.shutdown().await.map_err(message) })
    }
}

fn outcome<R: AsyncRuntime>(result: &ClientWriteResult<Types<R>>) -> Outcome {
    match result {
        Ok(_) => Outcome::Committed,
        Err(ClientWriteError::ForwardToLeader(_)) => Outcome::NoLeader,
        // Another leader may have committed the entry.
        Err(_) => Outcome::Unknown,
    }
}

fn leader_state<R: AsyncRuntime>(state: &RaftState<Types<R>>) -> Option<LeaderState> {
    if state.server_state != ServerState::Leader {
        return None;
    }
    let term = state.vote_ref().leader_id.term;
    // A new leader knows the commit index only once it has committed an entry of its own term. Until then, the end
    // of its log is an upper bound.
    let committed = state.cluster_committed();
    let committed = committed.filter(|id| id.leader_id.term == term);
    let config = state.membership_state.effective();
    Some(LeaderState {
        term,
        read_index: committed.or(state.log_ids.last())?.index,
        voters: config.get_joint_config().clone(),
        is_config_committed: config.log_id() == state.membership_state.committed().log_id(),
    })
}

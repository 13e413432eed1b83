//! The store's machine as openraft wants it: entries go to the apply worker, a snapshot is a name.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use futures_util::{Stream, TryStreamExt};
use holdfast_state::engine::checkpoint::Checkpoint;
use holdfast_state::snapshot::Received;
use holdfast_state::wal::Wal;
use holdfast_state::{Entry, Payload, SnapshotMeta, StateEngine, StoreError};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{AsyncRuntime, OptionalSend};
use tokio::sync::oneshot;

use super::Core;
use super::apply::{Job, Jobs, Source};
use super::flush::Flushes;
use super::holds::Hold;
use super::types::{
    RaftLogId, RaftStoredMembership, Types, raft_id, raft_stored_membership, store_entry, store_id,
};

/// Entries given to the apply worker at once, in bytes: bounds what a long replay holds in memory.
const APPLY_BYTES: usize = 4 << 20;

/// A snapshot's content, or the way to get it.
///
/// A snapshot of this node is only a name until it is sent: then a [`Checkpoint`] is made. While this handle lives, the
/// log keeps the entries after the snapshot.
pub struct SnapshotHandle(Content);

enum Content {
    Here {
        engine: Arc<dyn StateEngine>,
        _hold: Hold,
    },
    Received(Box<Received>),
}

impl SnapshotHandle {
    /// Makes the files of the snapshot, for a leader of `term` to send. Blocks on the disk.
    ///
    /// The files hold the state as it is now. So [`Checkpoint::name`] may be newer than the meta that came with this
    /// handle. None if this node has applied entries of a later term: the leader that asked is deposed then, and must
    /// not send anything newer than its own vote.
    pub fn checkpoint(&self, term: u64) -> Result<Option<Checkpoint>, StoreError> {
        let Content::Here { engine, .. } = &self.0 else {
            return Err(StoreError::Engine {
                operation: "send a snapshot",
                source: "it was received, and is not installed yet".into(),
            });
        };
        let checkpoint = engine.checkpoint()?;
        Ok(Some(checkpoint).filter(|made| made.meta().applied.term <= term))
    }
}

/// A snapshot that arrived from a leader of `term`, to be given to openraft. None if it cannot be that leader's: it
/// ends in an entry of a later term.
pub fn received<R: AsyncRuntime>(
    received: Received,
    term: u64,
) -> Option<SnapshotOf<Types<R>, SnapshotHandle>> {
    if received.meta().applied.term > term {
        return None;
    }
    Some(openraft::Snapshot {
        meta: meta::<R>(received.meta()),
        snapshot: SnapshotHandle(Content::Received(Box::new(received))),
    })
}

/// The state machine's side of openraft.
pub struct StateMachineAdapter {
    core: Arc<Core>,
    jobs: Jobs,
    flushes: Flushes,
    /// Entries are applied only once this log has synced them, so that the state on disk is never
    /// ahead of the log. openraft's storage suite applies entries it never logged: none there.
    log: Option<Wal>,
}

/// Makes a snapshot: flushes the state, and names what is durable then.
pub struct SnapshotBuilder {
    core: Arc<Core>,
    flushes: Flushes,
}

impl StateMachineAdapter {
    /// openraft's view of the machine behind `jobs`.
    pub fn new(core: Arc<Core>, jobs: Jobs, flushes: Flushes, log: Option<Wal>) -> Self {
        Self {
            core,
            jobs,
            flushes,
            log,
        }
    }

    /// Waits until the entries are synced to the local log, then applies them in order.
    async fn apply_now(&self, entries: Vec<Entry>) -> Result<(), io::Error> {
        let Some(last) = entries.last().map(|entry| entry.id.index) else {
            return Ok(());
        };
        if let Some(log) = &self.log {
            std::future::poll_fn(|context| {
                self.core.synced_waker.register(context.waker());
                if log.synced_index().is_some_and(|synced| synced >= last) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
        self.jobs.run(|done| Job::Apply { entries, done }).await
    }
}

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for StateMachineAdapter {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<RaftLogId>, RaftStoredMembership), io::Error> {
        let (applied, membership) = self.core.applied();
        Ok((applied.map(raft_id), raft_stored_membership(&membership)))
    }

    async fn apply<S>(&mut self, mut stream: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types<R>>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = Vec::new();
        let mut responders = Vec::new();
        let mut bytes = 0;
        while let Some((entry, responder)) = stream.try_next().await? {
            let entry = store_entry(entry);
            if let Payload::Commands(encoded) = &entry.payload {
                bytes += encoded.len();
            }
            entries.push(entry);
            responders.extend(responder);
            if bytes >= APPLY_BYTES {
                self.apply_now(std::mem::take(&mut entries)).await?;
                bytes = 0;
            }
        }
        self.apply_now(entries).await?;
        // The callers get their answers from the apply worker; this only ends openraft's own bookkeeping.
        for responder in responders {
            responder.send(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            core: self.core.clone(),
            flushes: self.flushes.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types<R>>,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        let source = match snapshot.0 {
            Content::Here { engine, .. } => Source::Engine(engine),
            Content::Received(received) => {
                let expected = meta.last_log_id.as_ref().map(store_id);
                if expected != Some(received.meta().applied) {
                    return Err(io::Error::other(
                        "the snapshot to be installed is not the one that arrived",
                    ));
                }
                Source::Received(received)
            }
        };
        self.jobs.run(|done| Job::Install { source, done }).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types<R>, SnapshotHandle>>, io::Error> {
        let (done, named) = oneshot::channel();
        self.jobs.run(|ended| Job::Durable { done, ended }).await?;
        let name = named.await.map_err(|_| ended())?;
        Ok(name.map(|name| snapshot::<R>(&self.core, Some(&name))))
    }
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<Types<R>> for SnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types<R>, SnapshotHandle>, io::Error> {
        let name = self.flushes.flush().await?;
        Ok(snapshot::<R>(&self.core, name.as_ref()))
    }
}

fn ended() -> io::Error {
    io::Error::other("the apply worker ended")
}

/// Without a name: the state before the first entry.
fn snapshot<R: AsyncRuntime>(
    core: &Core,
    name: Option<&SnapshotMeta>,
) -> SnapshotOf<Types<R>, SnapshotHandle> {
    let index = name.map_or(0, |name| name.applied.index);
    openraft::Snapshot {
        meta: name.map(meta::<R>).unwrap_or_default(),
        snapshot: SnapshotHandle(Content::Here {
            engine: core.engine.clone(),
            _hold: core.holds.hold(index),
        }),
    }
}

fn meta<R: AsyncRuntime>(name: &SnapshotMeta) -> SnapshotMetaOf<Types<R>> {
    openraft::SnapshotMeta {
        last_log_id: Some(raft_id(name.applied)),
        last_membership: raft_stored_membership(&name.membership),
    }
}

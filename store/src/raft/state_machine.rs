//! Implements openraft's state machine traits. Entries go to the apply worker, and a local snapshot is only metadata.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use futures_util::task::AtomicWaker;
use futures_util::{Stream, TryStreamExt};
use holdfast_state::engine::checkpoint::Checkpoint;
use holdfast_state::snapshot::Received;
use holdfast_state::wal::Wal;
use holdfast_state::{Entry, LogId, Payload, SnapshotMeta, StateEngine, StoreError};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{AsyncRuntime, OptionalSend};
use tokio::sync::oneshot;

use super::log_storage::LogStorage;
use super::types::{
    RaftLogId, RaftStoredMembership, Types, raft_id, raft_stored_membership, store_entry, store_id,
};
use crate::apply::{Applied, ApplyHandle, ApplyJob, FlushHandle, SnapshotSource};
use crate::storage::log_pins::{LogPin, LogPins};

/// The maximum size of one batch for the apply worker. Bounds the memory that a long replay uses.
const MAX_APPLY_BYTES: usize = 4 << 20;

/// A handle to a snapshot's data.
///
/// A local snapshot is only metadata until it is sent, when a [`Checkpoint`] is created. While this handle exists, the
/// log retains the entries after the snapshot.
pub(crate) struct SnapshotHandle(Content);

enum Content {
    Local {
        engine: Arc<dyn StateEngine>,
        _pin: LogPin,
    },
    Received(Box<Received>),
}

impl SnapshotHandle {
    /// Creates the snapshot's files, for a leader of `term` to send. Blocks on disk I/O.
    ///
    /// The files contain the current state, so [`Checkpoint::meta`] may be newer than the metadata that came with this
    /// handle. Returns `None` if this node has applied entries of a later term: the requesting leader is then deposed,
    /// and must not send anything newer than its own vote.
    pub(crate) fn checkpoint(&self, term: u64) -> Result<Option<Checkpoint>, StoreError> {
        let Content::Local { engine, .. } = &self.0 else {
            return Err(StoreError::Engine {
                operation: "send a snapshot",
                source: "it was received, and is not installed yet".into(),
            });
        };
        let checkpoint = engine.checkpoint()?;
        Ok(Some(checkpoint).filter(|checkpoint| checkpoint.meta().applied.term <= term))
    }
}

/// Wraps a snapshot received from a leader of `term` for openraft. Returns `None` if it ends at an entry of a later
/// term, and so cannot be that leader's.
pub(super) fn received<R: AsyncRuntime>(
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

/// Adapts the state machine to openraft.
pub(crate) struct StateMachineAdapter {
    applied: Arc<Applied>,
    apply_handle: ApplyHandle,
    snapshots: SnapshotBuilder,
    /// Entries are applied only after this log has synced them, so that the state on disk is never ahead of the log.
    /// `None` in openraft's storage test suite, which applies entries that it never appended.
    log: Option<(Wal, Arc<AtomicWaker>)>,
}

/// Builds a snapshot by flushing the state and returning its metadata.
#[derive(Clone)]
pub(crate) struct SnapshotBuilder {
    engine: Arc<dyn StateEngine>,
    log_pins: LogPins,
    flush_handle: FlushHandle,
}

impl SnapshotBuilder {
    /// Creates a local snapshot. Without metadata, it is the empty state before the first entry.
    fn snapshot<R: AsyncRuntime>(
        &self,
        stored: Option<&SnapshotMeta>,
    ) -> SnapshotOf<Types<R>, SnapshotHandle> {
        let index = stored.map_or(0, |stored| stored.applied.index);
        openraft::Snapshot {
            meta: stored.map(meta::<R>).unwrap_or_default(),
            snapshot: SnapshotHandle(Content::Local {
                engine: self.engine.clone(),
                _pin: self.log_pins.pin(index),
            }),
        }
    }
}

impl StateMachineAdapter {
    /// Wraps the state machine behind `apply_handle` for openraft.
    pub(crate) fn new(
        applied: Arc<Applied>,
        apply_handle: ApplyHandle,
        flush_handle: FlushHandle,
        engine: Arc<dyn StateEngine>,
        log_pins: LogPins,
        log: Option<&LogStorage>,
    ) -> Self {
        Self {
            applied,
            apply_handle,
            snapshots: SnapshotBuilder {
                engine,
                log_pins,
                flush_handle,
            },
            log: log.map(|log| (log.wal.clone(), log.synced.clone())),
        }
    }

    /// Waits until the entries are synced to the local log, then applies them in order.
    async fn apply_now(&self, entries: Vec<Entry>) -> Result<(), io::Error> {
        let Some(last) = entries.last().map(|entry| entry.id.index) else {
            return Ok(());
        };
        if let Some((wal, synced)) = &self.log {
            assert_continues(self.applied.id(), &entries);
            std::future::poll_fn(|context| {
                synced.register(context.waker());
                if wal.synced_index().is_some_and(|synced| synced >= last) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
        self.apply_handle
            .run(|done| ApplyJob::Apply { entries, done })
            .await
    }
}

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for StateMachineAdapter {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<RaftLogId>, RaftStoredMembership), io::Error> {
        let (applied, membership) = self.applied.with_membership();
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
            if bytes >= MAX_APPLY_BYTES {
                self.apply_now(std::mem::take(&mut entries)).await?;
                bytes = 0;
            }
        }
        self.apply_now(entries).await?;
        // The apply worker responds to the clients. This only completes openraft's own bookkeeping.
        for responder in responders {
            responder.send(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshots.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types<R>>,
        snapshot: SnapshotHandle,
    ) -> Result<(), io::Error> {
        let source = match snapshot.0 {
            Content::Local { engine, .. } => SnapshotSource::Engine(engine),
            Content::Received(received) => {
                let expected = meta.last_log_id.as_ref().map(store_id);
                if expected != Some(received.meta().applied) {
                    return Err(io::Error::other(
                        "the received snapshot does not match its metadata",
                    ));
                }
                SnapshotSource::Received(received)
            }
        };
        self.apply_handle
            .run(|done| ApplyJob::Install { source, done })
            .await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types<R>, SnapshotHandle>>, io::Error> {
        let (meta_sender, meta_receiver) = oneshot::channel();
        self.apply_handle
            .run(|done| ApplyJob::Durable { meta_sender, done })
            .await?;
        let stored = meta_receiver.await.map_err(|_| worker_stopped())?;
        Ok(stored.map(|stored| self.snapshots.snapshot::<R>(Some(&stored))))
    }
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<Types<R>> for SnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types<R>, SnapshotHandle>, io::Error> {
        let stored = self.flush_handle.flush().await?;
        Ok(self.snapshot::<R>(stored.as_ref()))
    }
}

/// Panics unless the entries follow `applied` without a gap, in terms that never decrease.
fn assert_continues(mut applied: Option<LogId>, entries: &[Entry]) {
    for &Entry { id, .. } in entries {
        assert!(
            applied.is_none_or(|last| id.index == last.index + 1 && id.term >= last.term),
            "entry {id:?} must not be applied after {applied:?}"
        );
        applied = Some(id);
    }
}

fn worker_stopped() -> io::Error {
    io::Error::other("the apply worker has stopped")
}

fn meta<R: AsyncRuntime>(stored: &SnapshotMeta) -> SnapshotMetaOf<Types<R>> {
    openraft::SnapshotMeta {
        last_log_id: Some(raft_id(stored.applied)),
        last_membership: raft_stored_membership(&stored.membership),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_a_repeated_index_or_a_lower_term_is_never_applied() {
        let follows = |term, index| {
            let entry = Entry {
                id: LogId { term, index },
                payload: Payload::Blank,
            };
            let check = || assert_continues(Some(LogId { term: 2, index: 5 }), &[entry]);
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(check)).is_ok()
        };
        assert!(follows(2, 6) && follows(3, 6));
        assert!(!follows(2, 7) && !follows(2, 5) && !follows(1, 6));
    }
}

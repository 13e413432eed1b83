//! Receives a snapshot from the leader. It is staged, verified, and installed atomically.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use holdfast_proto::peer::snapshot_request::Part;
use holdfast_proto::peer::snapshot_response::{Result as SnapshotResult, ResumePosition};
use holdfast_proto::peer::{SnapshotRequest, SnapshotResponse};
use holdfast_state::engine::checkpoint::Manifest;
use holdfast_state::snapshot::{ReceiveError, Receiver};
use holdfast_state::{LogId, TermHistory};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::integrity::Divergence;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::storage::databases::Databases;
use crate::transport::{PeerError, RequestStream, ResponseStream};
use crate::types::error_chain;

/// Receives snapshots.
pub(crate) struct SnapshotReceiver {
    raft: Raft,
    databases: Arc<Databases>,
    divergence: Arc<Divergence>,
    runtime: Runtime,
    /// A partially received snapshot whose connection broke.
    partial: Mutex<Option<Receiver>>,
}

impl SnapshotReceiver {
    pub(crate) fn new(
        raft: Raft,
        databases: Arc<Databases>,
        divergence: Arc<Divergence>,
        runtime: Runtime,
    ) -> Self {
        Self {
            raft,
            databases,
            divergence,
            runtime,
            partial: Mutex::default(),
        }
    }

    /// Stores the receiver so that the sender can resume, unless another stream has progressed further.
    fn keep(&self, receiver: Receiver) {
        let mut kept = self.partial.lock();
        let at = |receiver: &Receiver| (receiver.position().file, receiver.position().offset);
        if kept.as_ref().is_none_or(|other| {
            other.manifest() != receiver.manifest() || at(other) < at(&receiver)
        }) {
            *kept = Some(receiver);
        }
    }

    /// Receives a snapshot on one stream. The first response is the resume position, and the last confirms the
    /// installation.
    pub(crate) fn receive(
        self: Arc<Self>,
        mut requests: RequestStream<SnapshotRequest>,
    ) -> ResponseStream<SnapshotResponse> {
        let (responses, mut receiver) = mpsc::unbounded_channel();
        // Detached: the task ends with the request stream or the node.
        self.runtime.clone().spawn(async move {
            if let Err(error) = self.receive_and_install(&mut requests, &responses).await {
                tracing::warn!(%error, "failed to install a snapshot; the local data is unchanged");
                // The send fails if the connection broke.
                let _ = responses.send(Err(error));
            }
        });
        Box::pin(stream::poll_fn(move |context| receiver.poll_recv(context)))
    }

    async fn receive_and_install(
        &self,
        requests: &mut RequestStream<SnapshotRequest>,
        responses: &mpsc::UnboundedSender<Result<SnapshotResponse, PeerError>>,
    ) -> Result<(), PeerError> {
        let disconnected = || PeerError::Interrupted("the snapshot sender disconnected".to_owned());
        let Some(Part::Begin(begin)) = requests.next().await.and_then(|request| request.part)
        else {
            return Err(PeerError::Rejected(
                "the first part of a snapshot is missing".to_owned(),
            ));
        };
        self.raft.check_vote(begin.vote)?;
        let manifest = Manifest::decode(&begin.manifest).map_err(|error| rejected(&error))?;
        let first_entries = begin.terms.iter().map(|first| LogId {
            term: first.term,
            index: first.index,
        });
        let terms = TermHistory::from_first_entries(first_entries.collect()).ok_or_else(|| {
            PeerError::Rejected("the snapshot's term history is invalid".to_owned())
        })?;
        if self
            .divergence
            .check_snapshot(manifest.meta.applied, &terms)
        {
            return Err(PeerError::Rejected(
                "this member has applied an entry that is not in the snapshot".to_owned(),
            ));
        }
        let resumed = self.partial.lock().take();
        let mut receiver = match resumed.filter(|receiver| *receiver.manifest() == manifest) {
            Some(receiver) => receiver,
            None => {
                tracing::info!(
                    bytes = manifest.size(),
                    applied_index = manifest.meta.applied.index,
                    "receiving a snapshot from the leader"
                );
                let databases = self.databases.clone();
                self.blocking(move || databases.receive(manifest)).await?
            }
        };
        let position = receiver.position();
        let _ = responses.send(respond_with(SnapshotResult::Resume(ResumePosition {
            file: u32::try_from(position.file).unwrap_or(u32::MAX),
            offset: position.offset,
        })));
        let files = receiver.manifest().files.len();
        while receiver.position().file < files {
            let Some(part) = requests.next().await.and_then(|request| request.part) else {
                self.keep(receiver);
                return Err(disconnected());
            };
            let (returned, result) = self
                .blocking(move || {
                    let result = match part {
                        Part::Chunk(chunk) => {
                            receiver.write(chunk.file as usize, chunk.offset, &chunk.data)
                        }
                        Part::EndFile(end) => receiver.end_file(end.file as usize, end.crc32c),
                        Part::Begin(_) => Ok(()),
                    };
                    Ok((receiver, result))
                })
                .await?;
            receiver = returned;
            if let Err(error) = result {
                return Err(match error {
                    // These errors are retryable: the sender requests the resume position and continues from there.
                    ReceiveError::OutOfOrder { .. } | ReceiveError::Checksum { .. } => {
                        self.keep(receiver);
                        PeerError::Interrupted(error_chain(&error))
                    }
                    _ => rejected(&error),
                });
            }
        }
        let complete = self.blocking(move || receiver.finish()).await?;
        let index = complete.meta().applied.index;
        let vote = self.raft.install_snapshot(begin.vote, complete).await?;
        tracing::info!(
            applied_index = index,
            "installed a snapshot from the leader"
        );
        let _ = responses.send(respond_with(SnapshotResult::Installed(vote)));
        Ok(())
    }

    /// Runs blocking disk I/O on another thread, so that it does not block Raft.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
    ) -> Result<T, PeerError> {
        let result = self
            .runtime
            .blocking(work)
            .await
            .map_err(PeerError::interrupted)?;
        result.map_err(|error| rejected(&error))
    }
}

fn rejected(error: &ReceiveError) -> PeerError {
    PeerError::Rejected(error_chain(error))
}

fn respond_with(result: SnapshotResult) -> Result<SnapshotResponse, PeerError> {
    Ok(SnapshotResponse {
        result: Some(result),
    })
}

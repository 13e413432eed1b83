//! Receives a snapshot from the leader. It is staged, verified, and installed atomically.

use std::sync::Arc;

use futures_util::StreamExt as _;
use holdfast_proto::peer::snapshot_request::Part;
use holdfast_proto::peer::snapshot_response::{Result as SnapshotResult, ResumePosition};
use holdfast_proto::peer::{SnapshotRequest, SnapshotResponse};
use holdfast_state::engine::checkpoint::Manifest;
use holdfast_state::snapshot::{ReceiveError, Receiver};
use holdfast_state::{LogId, TermHistory};
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::state_machine::received;
use super::{Core, RaftOf, divergence, wire};
use crate::transport::{PeerError, RequestStream};
use crate::types::error_chain;

/// A partially received snapshot whose connection broke.
#[derive(Clone, Default)]
pub(super) struct PartialSnapshot(Arc<Mutex<Option<Receiver>>>);

impl PartialSnapshot {
    /// Stores the receiver so that the sender can resume, unless another stream has progressed further.
    fn keep(&self, receiver: Receiver) {
        let mut kept = self.0.lock();
        let at = |receiver: &Receiver| (receiver.position().file, receiver.position().offset);
        if kept.as_ref().is_none_or(|other| {
            other.manifest() != receiver.manifest() || at(other) < at(&receiver)
        }) {
            *kept = Some(receiver);
        }
    }
}

/// Receives a snapshot on one stream. The first response is the resume position, and the last confirms the
/// installation.
pub(super) async fn receive<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    partial_snapshot: PartialSnapshot,
    mut requests: RequestStream<SnapshotRequest>,
    responses: mpsc::UnboundedSender<Result<SnapshotResponse, PeerError>>,
) {
    let result =
        receive_and_install::<R>(&raft, &core, &partial_snapshot, &mut requests, &responses).await;
    if let Err(error) = result {
        tracing::warn!(%error, "failed to install a snapshot; the local data is unchanged");
        // The send fails if the connection broke.
        let _ = responses.send(Err(error));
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

async fn receive_and_install<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Arc<Core>,
    partial_snapshot: &PartialSnapshot,
    requests: &mut RequestStream<SnapshotRequest>,
    responses: &mpsc::UnboundedSender<Result<SnapshotResponse, PeerError>>,
) -> Result<(), PeerError> {
    let disconnected = || PeerError::Interrupted("the snapshot sender disconnected".to_owned());
    let Some(Part::Begin(begin)) = requests.next().await.and_then(|request| request.part) else {
        return Err(PeerError::Rejected(
            "the first part of a snapshot is missing".to_owned(),
        ));
    };
    let recipient = wire::Recipient {
        member: core.member_id,
        term: raft.metrics().borrow_watched().current_term,
        max_feature_level: core.max_feature_level,
    };
    let vote = wire::validate_request_vote(begin.vote, recipient)
        .map_err(|error| PeerError::Rejected(error.to_string()))?;
    let manifest = Manifest::decode(&begin.manifest).map_err(|error| rejected(&error))?;
    let first_entries = begin.terms.iter().map(|first| LogId {
        term: first.term,
        index: first.index,
    });
    let terms = TermHistory::from_first_entries(first_entries.collect())
        .ok_or_else(|| PeerError::Rejected("the snapshot's term history is invalid".to_owned()))?;
    if divergence::snapshot_diverges(&core.reader.view(), manifest.meta.applied, &terms) {
        core.report_divergence();
        return Err(PeerError::Rejected(
            "this member has applied an entry that is not in the snapshot".to_owned(),
        ));
    }
    let resumed = partial_snapshot.0.lock().take();
    let mut receiver = match resumed.filter(|receiver| *receiver.manifest() == manifest) {
        Some(receiver) => receiver,
        None => {
            tracing::info!(
                bytes = manifest.size(),
                applied_index = manifest.meta.applied.index,
                "receiving a snapshot from the leader"
            );
            let core = core.clone();
            blocking::<R, _>(move || core.databases.receive(manifest)).await??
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
            partial_snapshot.keep(receiver);
            return Err(disconnected());
        };
        let (returned, result) = blocking::<R, _>(move || {
            let result = match part {
                Part::Chunk(chunk) => {
                    receiver.write(chunk.file as usize, chunk.offset, &chunk.data)
                }
                Part::EndFile(end) => receiver.end_file(end.file as usize, end.crc32c),
                Part::Begin(_) => Ok(()),
            };
            Ok((receiver, result))
        })
        .await??;
        receiver = returned;
        if let Err(error) = result {
            return Err(match error {
                // These errors are retryable: the sender requests the resume position and continues from there.
                ReceiveError::OutOfOrder { .. } | ReceiveError::Checksum { .. } => {
                    partial_snapshot.keep(receiver);
                    PeerError::Interrupted(error_chain(&error))
                }
                _ => rejected(&error),
            });
        }
    }
    let complete = blocking::<R, _>(move || receiver.finish()).await??;
    let index = complete.meta().applied.index;
    let snapshot = received::<R>(complete, vote.leader_id.term).ok_or_else(|| {
        PeerError::Rejected("the snapshot has a later term than its sender".to_owned())
    })?;
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|error| PeerError::Interrupted(error.to_string()))?;
    tracing::info!(
        applied_index = index,
        "installed a snapshot from the leader"
    );
    let _ = responses.send(respond_with(SnapshotResult::Installed(wire::vote(
        &response.vote,
    ))));
    Ok(())
}

/// Runs blocking disk I/O on another thread, so that it does not block Raft.
async fn blocking<R: AsyncRuntime, T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
) -> Result<Result<T, PeerError>, PeerError> {
    let done = R::spawn_blocking(work)
        .await
        .map_err(|error| PeerError::Interrupted(error.to_string()))?;
    Ok(done.map_err(|error| rejected(&error)))
}

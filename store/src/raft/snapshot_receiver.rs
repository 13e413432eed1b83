//! Receives the state of another member: it is stored aside, verified, and put in force only as a whole.

use std::sync::Arc;

use futures_util::StreamExt as _;
use holdfast_proto::peer::snapshot_reply::{Have, Result as Answered};
use holdfast_proto::peer::snapshot_request::Part;
use holdfast_proto::peer::{SnapshotReply, SnapshotRequest};
use holdfast_state::engine::checkpoint::Manifest;
use holdfast_state::snapshot::{ReceiveError, Receiver};
use holdfast_state::{LogId, TermHistory};
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::state_machine::received;
use super::{Core, RaftOf, divergence, wire};
use crate::transport::{LinkError, Requests};
use crate::types::error_chain;

/// What has arrived of a snapshot whose connection broke.
#[derive(Clone, Default)]
pub(super) struct Incoming(Arc<Mutex<Option<Receiver>>>);

impl Incoming {
    /// Keeps what arrived, so that the sender can resume there, unless another stream is further by now.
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

/// Receives a snapshot on one connection. Answers first how much of it is here already, and last that it is in force.
pub(super) async fn take<R: AsyncRuntime>(
    raft: RaftOf<R>,
    core: Arc<Core>,
    incoming: Incoming,
    mut requests: Requests<SnapshotRequest>,
    replies: mpsc::UnboundedSender<Result<SnapshotReply, LinkError>>,
) {
    let taken = take_all::<R>(&raft, &core, &incoming, &mut requests, &replies).await;
    if let Err(error) = taken {
        tracing::warn!(%error, "cannot install a snapshot; this member keeps the data that it has");
        // Nobody listens if the connection broke.
        let _ = replies.send(Err(error));
    }
}

fn refused(error: &ReceiveError) -> LinkError {
    LinkError::Refused(error_chain(error))
}

fn reply(result: Answered) -> Result<SnapshotReply, LinkError> {
    Ok(SnapshotReply {
        result: Some(result),
    })
}

async fn take_all<R: AsyncRuntime>(
    raft: &RaftOf<R>,
    core: &Arc<Core>,
    incoming: &Incoming,
    requests: &mut Requests<SnapshotRequest>,
    replies: &mpsc::UnboundedSender<Result<SnapshotReply, LinkError>>,
) -> Result<(), LinkError> {
    let left = || LinkError::Broken("the sender of a snapshot is gone".to_owned());
    let Some(Part::Begin(begin)) = requests.next().await.and_then(|request| request.part) else {
        return Err(LinkError::Refused(
            "the first part of a snapshot is missing".to_owned(),
        ));
    };
    let here = wire::Here {
        member: core.member_id,
        term: raft.metrics().borrow_watched().current_term,
        newest_level: core.newest_level,
    };
    let vote =
        wire::asked(begin.vote, here).map_err(|error| LinkError::Refused(error.to_string()))?;
    let manifest = Manifest::decode(&begin.manifest).map_err(|error| refused(&error))?;
    let firsts = begin.terms.iter().map(|first| LogId {
        term: first.term,
        index: first.index,
    });
    let terms = TermHistory::from_first_entries(firsts.collect())
        .ok_or_else(|| LinkError::Refused("the terms of a snapshot make no sense".to_owned()))?;
    if divergence::contradicts_state(&core.reader.view(), manifest.meta.applied, &terms) {
        core.contradicted();
        return Err(LinkError::Refused(
            "this member has applied an entry that is not in the snapshot".to_owned(),
        ));
    }
    let resumed = incoming.0.lock().take();
    let mut receiver = match resumed.filter(|receiver| *receiver.manifest() == manifest) {
        Some(receiver) => receiver,
        None => {
            tracing::info!(
                bytes = manifest.size(),
                applied_index = manifest.meta.applied.index,
                "this member is far behind: receiving the leader's state"
            );
            let core = core.clone();
            blocking::<R, _>(move || core.databases.receive(manifest)).await??
        }
    };
    let have = receiver.position();
    let _ = replies.send(reply(Answered::Have(Have {
        file: u32::try_from(have.file).unwrap_or(u32::MAX),
        offset: have.offset,
    })));
    let files = receiver.manifest().files.len();
    while receiver.position().file < files {
        let Some(part) = requests.next().await.and_then(|request| request.part) else {
            incoming.keep(receiver);
            return Err(left());
        };
        let (back, taken) = blocking::<R, _>(move || {
            let taken = match part {
                Part::Chunk(chunk) => {
                    receiver.write(chunk.file as usize, chunk.offset, &chunk.data)
                }
                Part::EndFile(end) => receiver.end_file(end.file as usize, end.crc32c),
                Part::Begin(_) => Ok(()),
            };
            Ok((receiver, taken))
        })
        .await??;
        receiver = back;
        if let Err(error) = taken {
            return Err(match error {
                // Worth another try: the sender asks how far it is, and goes on from there.
                ReceiveError::OutOfOrder { .. } | ReceiveError::Checksum { .. } => {
                    incoming.keep(receiver);
                    LinkError::Broken(error_chain(&error))
                }
                _ => refused(&error),
            });
        }
    }
    let arrived = blocking::<R, _>(move || receiver.finish()).await??;
    let index = arrived.meta().applied.index;
    let snapshot = received::<R>(arrived, vote.leader_id.term).ok_or_else(|| {
        LinkError::Refused("the snapshot is of a later term than its sender".to_owned())
    })?;
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|error| LinkError::Broken(error.to_string()))?;
    tracing::info!(applied_index = index, "installed the leader's state");
    let _ = replies.send(reply(Answered::Installed(wire::vote(&response.vote))));
    Ok(())
}

/// Runs work that blocks on the disk on another thread: this one belongs to consensus.
async fn blocking<R: AsyncRuntime, T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
) -> Result<Result<T, LinkError>, LinkError> {
    let done = R::spawn_blocking(work)
        .await
        .map_err(|error| LinkError::Broken(error.to_string()))?;
    Ok(done.map_err(|error| refused(&error)))
}

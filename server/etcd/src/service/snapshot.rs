//! `Snapshot`: the state as a database file of etcd, which `etcdctl` saves and `etcdutl` restores.
//!
//! The file is made on a thread of its own. It has no name in the data folder, so a crash leaves nothing behind. Then
//! it is sent in messages of etcd's size, as fast as the client takes them. If the client goes away, the work ends.

use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::task::{Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use holdfast_state::StoreError;
use holdfast_state::backup::export::ExportError;
use holdfast_store::backup::save;
use holdfast_store::bootstrap::MemberHandle;
use holdfast_store::raft::node::Node;
use holdfast_store::version::ETCD_CLUSTER_VERSION;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc::{Sender, channel};

use super::error::{self, Status};
use super::kv::fault;
use super::{Context, Outcome, Rpc, Service, codec};

/// Bytes of the file in one message, as in etcd.
const BLOB: usize = 32 * 1024;

/// Messages that wait for the client.
const WAITING: usize = 16;

/// What the thread sends: a message, or how it ended. None is a good end.
type Piece = Result<Option<Bytes>, Status>;

/// Answers `Snapshot`.
pub(super) async fn snapshot(
    service: &Service,
    _context: &Context,
    _request: SnapshotRequest,
) -> Result<Outcome, Status> {
    // Refuse the call instead of letting it wait for a place: its client would see nothing but silence.
    let place = service.snapshots.clone().try_acquire_owned();
    let place = place.map_err(|_| error::TOO_MANY_REQUESTS)?;
    let (pieces, mut received) = channel::<Piece>(WAITING);
    let member = service.member.clone();
    tokio::task::spawn_blocking(move || {
        let done = make_and_send(&member, &pieces);
        if let Err(status) = &done {
            tracing::warn!(reason = status.text(), "a snapshot was not sent completely");
        }
        // The receiver may be gone.
        let _ = pieces.blocking_send(done.map(|()| None));
        drop(place);
    });
    let messages = stream::poll_fn(move |context| {
        // If the thread ended without a result, it panicked, and the log says so.
        let piece = ready!(received.poll_recv(context)).unwrap_or(Err(error::STORE_FAULT));
        Poll::Ready(piece.transpose())
    });
    let method = service.counters(Rpc::Snapshot);
    Ok(Outcome::of_messages(method, messages))
}

fn make_and_send(member: &MemberHandle, pieces: &Sender<Piece>) -> Result<(), Status> {
    let folder = &member.temp_dir();
    let began = Instant::now();
    let failed = |error: std::io::Error| {
        error::snapshot_failed(&format!(
            "cannot use a file in {}: {error}",
            folder.display()
        ))
    };
    let mut file = tempfile::tempfile_in(folder).map_err(failed)?;
    let check_cancelled = || match pieces.is_closed() {
        true => Err("the client is gone".to_owned()),
        false => Ok(()),
    };
    let exported = save::export(member, &mut file, folder, check_cancelled)
        .map_err(|error| export_failed(&member.node, error))?;
    tracing::info!(
        bytes = exported.size,
        revision = exported.revision,
        versions = exported.versions,
        took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
        "made a snapshot; sending it"
    );
    file.rewind().map_err(failed)?;
    send(&mut file, exported.size, pieces).map_err(failed)?;
    tracing::info!(
        bytes = exported.size,
        took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
        "sent a snapshot"
    );
    Ok(())
}

/// Sends the file, then its digest. Ends early, without an error, if the client is gone.
fn send(file: &mut File, size: u64, pieces: &Sender<Piece>) -> std::io::Result<()> {
    let mut digest = Sha256::new();
    let mut left = size;
    let message = |left, blob: &[u8]| {
        let response = SnapshotResponse {
            header: None,
            remaining_bytes: left,
            blob: Bytes::copy_from_slice(blob),
            version: ETCD_CLUSTER_VERSION.to_owned(),
        };
        pieces
            .blocking_send(Ok(Some(codec::frame(&response))))
            .is_ok()
    };
    let mut buffer = vec![0; BLOB];
    while left > 0 {
        let len = usize::try_from(left).map_or(BLOB, |left| left.min(BLOB));
        let blob = &mut buffer[..len];
        file.read_exact(blob)?;
        digest.update(&*blob);
        left -= len as u64;
        if !message(left, blob) {
            return Ok(());
        }
    }
    message(0, &digest.finalize());
    Ok(())
}

fn export_failed(node: &Node, error: ExportError) -> Status {
    match error {
        ExportError::Store(error @ (StoreError::Corrupt { .. } | StoreError::Engine { .. })) => {
            fault(node, &error)
        }
        error => error::snapshot_failed(&error.to_string()),
    }
}

//! `Snapshot`: streams the state as an etcd database file, which `etcdctl` can save and `etcdutl` can restore.
//!
//! The file is written on a blocking thread. It is an unlinked file in the data directory, so a crash leaves nothing
//! behind. It is then sent as fast as the client reads it. The work stops if the client disconnects.

use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::task::{Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use futures_util::stream;
use holdfast_net::panics;
use holdfast_proto::etcd::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use holdfast_state::StoreError;
use holdfast_state::backup::export::ExportError;
use holdfast_store::Store;
use holdfast_store::version::ETCD_CLUSTER_VERSION;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc::{Sender, channel};

use crate::grpc::{Rpc, Status, codec, status};
use crate::service::{Context, Reply, Service, store_failure};

/// The number of file bytes per message, as in etcd.
const BLOB_BYTES: usize = 32 * 1024;

/// The number of messages buffered for the client.
const CHANNEL_CAPACITY: usize = 16;

/// A message, an error, or `None` for successful completion.
type Chunk = Result<Option<Bytes>, Status>;

/// Handles `Snapshot`.
pub(crate) async fn snapshot(
    service: &Service,
    _context: &Context,
    _request: SnapshotRequest,
) -> Result<Reply, Status> {
    // Reject the call instead of queueing it, which would look like a hang to the client.
    let permit = service.snapshots.clone().try_acquire_owned();
    let permit = permit.map_err(|_| status::TOO_MANY_REQUESTS)?;
    let (chunks, mut received) = channel::<Chunk>(CHANNEL_CAPACITY);
    let store = service.store.clone();
    tokio::task::spawn_blocking(move || {
        let Ok(done) = panics::catch("snapshot", || export_and_send(&store, &chunks)) else {
            return;
        };
        if let Err(status) = &done {
            tracing::warn!(
                reason = status.message(),
                "a snapshot was not sent completely"
            );
        }
        // The receiver may have been dropped.
        let _ = chunks.blocking_send(done.map(|()| None));
        drop(permit);
    });
    let messages = stream::poll_fn(move |context| {
        // If the thread exited without a result, it panicked, and the panic was logged.
        let chunk = ready!(received.poll_recv(context)).unwrap_or(Err(status::STORE_FAILURE));
        Poll::Ready(chunk.transpose())
    });
    let method = service.method_metrics(Rpc::Snapshot);
    Ok(Reply::streaming(method, messages))
}

fn export_and_send(store: &Store, chunks: &Sender<Chunk>) -> Result<(), Status> {
    let dir = &store.temp_dir();
    let started = Instant::now();
    let failed = |error: std::io::Error| {
        status::snapshot_failed(&format!("cannot use a file in {}: {error}", dir.display()))
    };
    let mut file = tempfile::tempfile_in(dir).map_err(failed)?;
    let check_cancelled = || match chunks.is_closed() {
        true => Err("the client disconnected".to_owned()),
        false => Ok(()),
    };
    let exported = store
        .export_snapshot(&mut file, check_cancelled)
        .map_err(|error| export_failed(store, error))?;
    tracing::info!(
        bytes = exported.size,
        revision = exported.revision,
        versions = exported.versions,
        took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        "created a snapshot; sending it"
    );
    file.rewind().map_err(failed)?;
    send(&mut file, exported.size, chunks).map_err(failed)?;
    tracing::info!(
        bytes = exported.size,
        took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        "sent a snapshot"
    );
    Ok(())
}

/// Sends the file, then its digest. Returns early, without an error, if the client has disconnected.
fn send(file: &mut File, size: u64, chunks: &Sender<Chunk>) -> std::io::Result<()> {
    let mut digest = Sha256::new();
    let mut remaining = size;
    let message = |remaining, blob: &[u8]| {
        let response = SnapshotResponse {
            header: None,
            remaining_bytes: remaining,
            blob: Bytes::copy_from_slice(blob),
            version: ETCD_CLUSTER_VERSION.to_owned(),
        };
        chunks
            .blocking_send(Ok(Some(codec::frame(&response))))
            .is_ok()
    };
    let mut buffer = vec![0; BLOB_BYTES];
    while remaining > 0 {
        let len =
            usize::try_from(remaining).map_or(BLOB_BYTES, |remaining| remaining.min(BLOB_BYTES));
        let blob = &mut buffer[..len];
        file.read_exact(blob)?;
        digest.update(&*blob);
        remaining -= len as u64;
        if !message(remaining, blob) {
            return Ok(());
        }
    }
    message(0, &digest.finalize());
    Ok(())
}

fn export_failed(store: &Store, error: ExportError) -> Status {
    match error {
        ExportError::Store(error @ (StoreError::Corrupt { .. } | StoreError::Engine { .. })) => {
            store_failure(store, &error)
        }
        error => status::snapshot_failed(&error.to_string()),
    }
}

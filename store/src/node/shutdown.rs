//! Stops a node.

use std::pin::pin;
use std::sync::Arc;

use holdfast_api::{Error, ErrorKind};
use holdfast_state::wal::Wal;

use super::Store;
use super::maintenance::TICK_INTERVAL;
use crate::apply::{ApplyHandle, FlushHandle};
use crate::leadership::Leadership;
use crate::lease::Leases;
use crate::proposal::Proposals;
use crate::read::ReadQueue;
use crate::runtime::Phase;
use crate::storage::disk_monitor::DiskSpace;
use crate::storage::gc::GcHandle;
use crate::storage::peer_progress::PeerProgressStore;
use crate::watch::Hub;

pub(super) const STOPPED_MESSAGE: &str = "the store has stopped";

/// The queues of a node's requests and workers, which must be closed even if it fails to start.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) leadership: Arc<Leadership>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) reads: Arc<ReadQueue>,
    pub(super) leases: Arc<Leases>,
    pub(super) gc: GcHandle,
    pub(super) space: Arc<DiskSpace>,
    pub(super) apply: ApplyHandle,
    pub(super) flush: FlushHandle,
    pub(super) peer_progress: Arc<PeerProgressStore>,
    pub(super) wal: Wal,
    pub(super) hub: Hub,
}

impl Queues {
    /// Fails all pending requests and all later ones.
    pub(super) fn fail_requests(&self) {
        self.proposals.close();
        self.reads.close();
        self.leases.close();
        self.leadership.close();
    }

    /// Fails all requests, and makes the workers exit. Raft must have stopped.
    pub(super) fn close(&self) {
        self.fail_requests();
        self.gc.close();
        self.space.stop();
        self.apply.close();
        self.flush.close();
        self.peer_progress.close();
        self.wal.close();
        self.hub.close();
    }
}

impl Store {
    /// Shuts the member down, for all clones and clients.
    ///
    /// A leader first transfers leadership. Pending requests and watches fail. When this returns, the member's
    /// threads have ended and the peer port is closed. The data directory is unlocked once no clone of the store is
    /// left; clients do not count. RocksDB's two background threads and the TLS handshake threads are shared by the
    /// whole process, and stay.
    pub async fn shutdown(self) {
        let Some(owner) = self.owner.clone() else {
            return self.stop_parts().await;
        };
        drop(self);
        if let Err(error) = tokio::task::spawn_blocking(move || owner.stop()).await {
            tracing::error!(%error, "shutdown failed");
        }
    }

    /// Waits until the member stops, and returns the reason.
    ///
    /// A member stops by itself if its disk fails, if its data is corrupt, if one of its threads panics, or if it is
    /// removed from the cluster. When this returns, Raft has stopped and the peer port is closed, so the other members
    /// elect a leader without it. It keeps its data directory until it is shut down or dropped.
    pub fn stopped(&self) -> impl Future<Output = Error> + use<> {
        let supervisor = self.inner.runtime.supervisor.clone();
        async move {
            supervisor.reached(Phase::Stopped).await;
            Error::new(
                ErrorKind::Stopped,
                supervisor.failure().unwrap_or(STOPPED_MESSAGE),
            )
        }
    }

    /// Returns the reason if the member has failed. It then serves no requests.
    pub fn failure(&self) -> Option<String> {
        self.inner.runtime.supervisor.failure().map(str::to_owned)
    }

    /// Fails with the reason if the member has stopped.
    pub(super) fn check_running(&self) -> Result<(), Error> {
        match self.failure() {
            Some(reason) => Err(Error::new(ErrorKind::Stopped, reason)),
            None if self.inner.runtime.has_stopped() => {
                Err(Error::new(ErrorKind::Stopped, STOPPED_MESSAGE))
            }
            None => Ok(()),
        }
    }

    /// Makes the member fail, as when its state cannot be read.
    pub fn stop_with_error(&self, reason: String) {
        self.inner.runtime.supervisor.fail(reason);
    }

    /// Stops Raft, flushes the state to disk and stops the workers. Pending requests fail.
    pub(super) async fn stop_parts(&self) {
        let node = &self.inner;
        let (runtime, queues, wal) = (&node.runtime, &node.queues, &node.queues.wal);
        runtime.supervisor.advance(Phase::ShuttingDown);
        // Otherwise the shutdown would wait for writes that are blocked on a full disk.
        queues.space.stop();
        node.transfer.before_stop().await;
        queues.proposals.drain();
        queues.leadership.close();
        if wal.is_waiting_for_space() {
            // Raft may be waiting for the WAL, and the WAL for space that is never freed. Abort that wait first.
            wal.close();
        }
        if let Err(error) = node.raft.shutdown().await {
            tracing::warn!(%error, "raft did not shut down cleanly");
        }
        queues.fail_requests();
        queues.gc.close();
        // Flush so that the next start replays nothing. As above, apply may be waiting for the WAL, and the WAL for
        // space. The state of a failed node is not trusted, so it is not flushed.
        if !runtime.has_stopped() {
            let mut flush = pin!(queues.apply.flush());
            while runtime
                .timeout(TICK_INTERVAL, flush.as_mut())
                .await
                .is_none()
            {
                if wal.is_waiting_for_space() {
                    wal.close();
                }
            }
        }
        queues.close();
    }
}

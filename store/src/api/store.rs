//! The handle to a running member, and its lifecycle.

use futures_util::future::BoxFuture;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Weak};

use holdfast_proto::command::command::Op;
use holdfast_state::CommandResponse;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;

use super::{Builder, Error, ErrorKind, Revision};
use crate::backup::save;
use crate::bootstrap::{MemberHandle, RunningMember};
use crate::node::RequestContext;
use crate::validation;
use crate::watch::LocalWatcher;

/// A running member of a cluster.
///
/// Clones are cheap and share the member. Dropping the last clone shuts it down, and blocks until its threads have
/// ended and its data directory is unlocked. In async code, call [`Store::shutdown`] instead.
#[derive(Clone)]
pub struct Store {
    pub(super) shared: Arc<Shared>,
}

/// The registration of a watch. The store clears it at shutdown, so that no watch keeps the database open.
pub(super) type WatchSlot = Mutex<Option<Registration>>;

pub(super) struct Registration {
    pub(super) watcher: LocalWatcher,
    /// Resolves when the member stops, with the reason if it has failed.
    pub(super) stopped: BoxFuture<'static, Option<String>>,
}

pub(super) struct Shared {
    /// `None` once shutdown has begun.
    handle: RwLock<Option<MemberHandle>>,
    /// Locked for the whole shutdown, so that concurrent callers wait for its end.
    member: Mutex<Option<RunningMember>>,
    watches: Mutex<Vec<Weak<WatchSlot>>>,
}

impl Shared {
    /// Registers a watch, unless shutdown has begun.
    pub(super) fn register_watch(
        &self,
        create: impl FnOnce(&MemberHandle) -> LocalWatcher,
    ) -> Result<Arc<WatchSlot>, Error> {
        let handle = self.handle.read();
        let handle = handle.as_ref().ok_or_else(Error::stopped)?;
        let slot = Arc::new(Mutex::new(Some(Registration {
            watcher: create(handle),
            stopped: Box::pin(handle.node.stop_reason()),
        })));
        let mut watches = self.watches.lock();
        if watches.len() == watches.capacity() {
            watches.retain(|watch| watch.strong_count() > 0);
        }
        watches.push(Arc::downgrade(&slot));
        Ok(slot)
    }

    fn stop(&self) {
        let mut guard = self.member.lock();
        *self.handle.write() = None;
        if let Some(mut member) = guard.take() {
            // This closes the watch hub, which wakes the tasks that poll watches.
            member.stop();
            let watches = std::mem::take(&mut *self.watches.lock());
            for slot in watches.iter().filter_map(Weak::upgrade) {
                *slot.lock() = None;
            }
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Store {
    /// Returns a builder that configures and starts a member.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(super) fn new(member: RunningMember) -> Self {
        Self {
            shared: Arc::new(Shared {
                handle: RwLock::new(Some(member.handle().clone())),
                member: Mutex::new(Some(member)),
                watches: Mutex::default(),
            }),
        }
    }

    /// Shuts the member down, for all clones.
    ///
    /// A leader first transfers leadership. Pending requests fail and watches end. When this returns, the member's
    /// threads have ended, the peer port is closed and the data directory is unlocked. RocksDB's two background threads
    /// and the TLS handshake threads are shared by the whole process, and stay.
    pub async fn shutdown(&self) {
        let shared = self.shared.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || shared.stop()).await {
            tracing::error!(%error, "shutdown failed");
        }
    }

    /// Waits until the member stops, and returns the reason.
    ///
    /// A member stops by itself if its disk fails, if its data is corrupt, if one of its threads panics, or if it is
    /// removed from the cluster. When this returns, Raft has stopped and the peer port is closed, so the other members
    /// elect a leader without it. It keeps its data directory until it is shut down or dropped.
    pub async fn stopped(&self) -> Error {
        // This future owns no handle, so it does not keep the database open.
        let reason = self
            .shared
            .handle
            .read()
            .as_ref()
            .map(|handle| handle.node.stop_reason());
        let Some(reason) = reason else {
            return Error::stopped();
        };
        reason.await.map_or_else(Error::stopped, |reason| {
            Error::new(ErrorKind::Stopped, reason)
        })
    }

    /// Saves a snapshot of this member's state to a file, and returns the revision of the snapshot.
    ///
    /// The snapshot contains every write that was acknowledged before the call, unless the cluster has no quorum. The
    /// file appears atomically and has etcd's format. [`Builder::restore`] creates a data directory from it.
    pub async fn save_snapshot(&self, path: impl AsRef<Path>) -> Result<Revision, Error> {
        let (handle, path) = (self.handle()?, path.as_ref().to_owned());
        // A backup is most valuable when the quorum is lost, so the local state is used in that case.
        if let Err(error) = handle.node.read_barrier(&request_context(&handle)).await {
            tracing::warn!(%error, "saving a snapshot that may lack recent writes");
        }
        let revision = run_blocking(move || save::save(&handle, &path)).await?;
        revision
            .map(Revision::from_state)
            .map_err(|error| Error::new(ErrorKind::Io, error))
    }

    /// Returns the handle for one request.
    pub(crate) fn handle(&self) -> Result<MemberHandle, Error> {
        let handle = self
            .shared
            .handle
            .read()
            .clone()
            .ok_or_else(Error::stopped)?;
        match handle.node.failure() {
            Some(reason) => Err(Error::new(ErrorKind::Stopped, reason)),
            None => Ok(handle),
        }
    }

    /// Checks the size of a validated write, proposes it, and waits until it is applied on this member.
    pub(super) async fn propose(&self, op: Op) -> Result<CommandResponse, Error> {
        let handle = self.handle()?;
        let size = match &op {
            Op::Put(request) => request.encoded_len(),
            Op::DeleteRange(request) => request.encoded_len(),
            Op::Txn(request) => request.encoded_len(),
            _ => 0,
        };
        validation::size(size, handle.own.id, handle.config.max_request_bytes)
            .map_err(Error::from_validation)?;
        handle
            .node
            .propose(&request_context(&handle), op)
            .await
            .map_err(Error::from_write)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self
            .shared
            .handle
            .read()
            .as_ref()
            .map(|handle| handle.config.name.clone());
        f.debug_struct("Store")
            .field("name", &name)
            .finish_non_exhaustive()
    }
}

/// Returns the context of a request with the configured timeout.
pub(super) fn request_context(handle: &MemberHandle) -> RequestContext {
    RequestContext::new(handle.config.request_timeout)
}

/// Runs blocking work on tokio's blocking pool, and propagates its panic.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => Error::stopped(),
        })
}

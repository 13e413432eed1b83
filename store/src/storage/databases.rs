//! The databases of a node: the current one, one that is being received, and the old one until its last reader is done.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use holdfast_state::engine::checkpoint::{Kind, Manifest};
use holdfast_state::engine::dirs::DbDirs;
use holdfast_state::snapshot::{ReceiveError, Received, ReceivedState, Receiver};
use holdfast_state::{StateEngine, StateMachine, StoreError};
use parking_lot::Mutex;

use super::instrumented::Closed;

/// The maximum size of a snapshot that is received into memory.
const MAX_IN_MEMORY_SNAPSHOT_BYTES: u64 = 4 << 30;

/// Opens the database in a directory. Also returns a receiver that resolves when it is closed.
pub(crate) type Open =
    dyn Fn(&Path) -> Result<(Arc<dyn StateEngine>, Closed), StoreError> + Send + Sync + 'static;

/// Replaces the state of a node with a received snapshot.
#[derive(Default)]
pub struct Databases {
    /// `None` if the state is kept in memory. A received snapshot is then copied into it.
    on_disk: Option<OnDisk>,
}

struct OnDisk {
    db_dirs: Arc<DbDirs>,
    open: Box<Open>,
    /// The disk space that a received snapshot must leave free.
    reserve: u64,
    current: Mutex<Current>,
}

struct Current {
    dir: PathBuf,
    closed: Closed,
}

impl Databases {
    /// Opens the current database. Later ones are also opened with `open`, and must leave `reserve` bytes free.
    pub fn open(
        db_dirs: Arc<DbDirs>,
        dir: &Path,
        reserve: u64,
        open: Box<Open>,
    ) -> Result<(Self, Arc<dyn StateEngine>), StoreError> {
        let (engine, closed) = open(dir)?;
        let current = Current {
            dir: dir.to_owned(),
            closed,
        };
        let on_disk = OnDisk {
            db_dirs,
            open,
            reserve,
            current: Mutex::new(current),
        };
        let databases = Self {
            on_disk: Some(on_disk),
        };
        Ok((databases, engine))
    }

    /// Starts receiving a snapshot. Partial data is removed when the receiver is dropped, or at the next start.
    pub fn receive(&self, manifest: Manifest) -> Result<Receiver, ReceiveError> {
        match (&self.on_disk, manifest.kind) {
            (Some(on_disk), Kind::Database) => {
                Receiver::begin(&on_disk.db_dirs.next_path(), manifest, on_disk.reserve)
            }
            // The items of an image can be copied into any engine.
            _ => Receiver::in_memory(manifest, MAX_IN_MEMORY_SNAPSHOT_BYTES),
        }
    }

    /// Durably switches the state machine to a received snapshot. After an error, it keeps the old state or is stopped.
    pub fn install(
        &self,
        machine: &mut StateMachine,
        mut received: Received,
    ) -> Result<(), StoreError> {
        let applied = received.meta().applied;
        let dir = match received.state() {
            ReceivedState::Items(source) => return machine.install(source),
            ReceivedState::Database(dir) => dir.to_owned(),
        };
        let on_disk = self.on_disk.as_ref().ok_or_else(|| StoreError::Engine {
            operation: "switch to a received database",
            source: "this node keeps its state in memory".into(),
        })?;
        let (engine, closed) = (on_disk.open)(&dir)?;
        machine.switch_engine(engine, applied, || {
            // From here on, the next start may open the received database, so it must not be removed.
            received.keep();
            let switched = on_disk.db_dirs.switch(&dir);
            switched.map_err(|error| StoreError::Engine {
                operation: "activate a received database",
                source: Box::new(error),
            })
        })?;
        let new = Current { dir, closed };
        let old = std::mem::replace(&mut *on_disk.current.lock(), new);
        on_disk.remove_when_closed(old);
        Ok(())
    }
}

impl OnDisk {
    /// Removes an obsolete database on a separate thread, because readers may hold it for a long time and removing 100
    /// GiB is slow. If removal fails, the next start retries.
    fn remove_when_closed(&self, old: Current) {
        let db_dirs = self.db_dirs.clone();
        let Current { dir, closed } = old;
        let path = dir.display().to_string();
        let remover = thread::Builder::new().name("db-remove".to_owned());
        let spawned = remover.spawn(move || {
            // The engine drops the sender when it is closed, which shows up as an error.
            let _ = closed.blocking_recv();
            match db_dirs.remove(&dir) {
                Ok(()) => tracing::info!(dir = %dir.display(), "removed the old database"),
                Err(error) => tracing::warn!(
                    dir = %dir.display(),
                    %error,
                    "cannot remove the old database; will retry at the next start"
                ),
            }
        });
        if let Err(error) = spawned {
            tracing::warn!(dir = path, %error, "cannot start the removal of the old database; will retry at the next start");
        }
    }
}

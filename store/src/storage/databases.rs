//! A node's databases: the current one, one that is being received, and the old one until its last reader is gone.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use holdfast_state::engine::checkpoint::{Kind, Manifest};
use holdfast_state::engine::dirs::DbDirs;
use holdfast_state::snapshot::{ReceiveError, Received, ReceivedState, Receiver};
use holdfast_state::{StateEngine, StateMachine, StoreError};
use parking_lot::Mutex;

use super::instrumented::Closed;

/// The most bytes of a snapshot that is received into memory.
const IMAGE_BYTES: u64 = 4 << 30;

/// Opens the database in a folder, and says when it is closed.
pub type Open =
    dyn Fn(&Path) -> Result<(Arc<dyn StateEngine>, Closed), StoreError> + Send + Sync + 'static;

/// Replaces a node's state by one that it received.
#[derive(Default)]
pub struct Databases {
    /// None: the state is kept in memory, and a received one is copied into it.
    on_disk: Option<OnDisk>,
}

struct OnDisk {
    place: Arc<DbDirs>,
    open: Box<Open>,
    /// Bytes of the disk that a received snapshot must leave free.
    reserve: u64,
    current: Mutex<Current>,
}

struct Current {
    folder: PathBuf,
    closed: Closed,
}

impl Databases {
    /// Opens the current database. Later ones are opened in the same way, and leave `reserve` bytes of the disk free.
    pub fn open(
        place: Arc<DbDirs>,
        folder: &Path,
        reserve: u64,
        open: Box<Open>,
    ) -> Result<(Self, Arc<dyn StateEngine>), StoreError> {
        let (engine, closed) = open(folder)?;
        let current = Current {
            folder: folder.to_owned(),
            closed,
        };
        let on_disk = OnDisk {
            place,
            open,
            reserve,
            current: Mutex::new(current),
        };
        let databases = Self {
            on_disk: Some(on_disk),
        };
        Ok((databases, engine))
    }

    /// Begins to receive a snapshot. What has arrived is removed when the receiver is dropped, or at the next start.
    pub fn receive(&self, manifest: Manifest) -> Result<Receiver, ReceiveError> {
        match (&self.on_disk, manifest.kind) {
            (Some(on_disk), Kind::Database) => {
                Receiver::begin(&on_disk.place.next_path(), manifest, on_disk.reserve)
            }
            // The items of an image can be copied into any engine.
            _ => Receiver::in_memory(manifest, IMAGE_BYTES),
        }
    }

    /// Switches the machine to a received state, durably. After an error, the machine keeps the old state or is
    /// stopped.
    pub fn install(
        &self,
        machine: &mut StateMachine,
        mut received: Received,
    ) -> Result<(), StoreError> {
        let applied = received.meta().applied;
        let folder = match received.state() {
            ReceivedState::Items(source) => return machine.install(source),
            ReceivedState::Database(folder) => folder.to_owned(),
        };
        let on_disk = self.on_disk.as_ref().ok_or_else(|| StoreError::Engine {
            operation: "switch to a received database",
            source: "this node keeps its state in memory".into(),
        })?;
        let (engine, closed) = (on_disk.open)(&folder)?;
        machine.switch_engine(engine, applied, || {
            // From here on, the next start may open the received database: it must not be removed any more.
            received.keep();
            let switched = on_disk.place.switch(&folder);
            switched.map_err(|error| StoreError::Engine {
                operation: "activate a received database",
                source: Box::new(error),
            })
        })?;
        let new = Current { folder, closed };
        let old = std::mem::replace(&mut *on_disk.current.lock(), new);
        on_disk.remove_when_closed(old);
        Ok(())
    }
}

impl OnDisk {
    /// Removes a database that is no longer used, on a thread of its own: readers may need it for long, and removing
    /// 100 GiB takes long, too. If the removal fails, the next start does it.
    fn remove_when_closed(&self, old: Current) {
        let place = self.place.clone();
        let Current { folder, closed } = old;
        let shown = folder.display().to_string();
        let remover = thread::Builder::new().name("db-remove".to_owned());
        let spawned = remover.spawn(move || {
            // The engine drops the sender when it is closed, which is an error here.
            let _ = closed.blocking_recv();
            match place.remove(&folder) {
                Ok(()) => tracing::info!(folder = %folder.display(), "removed the old database"),
                Err(error) => tracing::warn!(
                    folder = %folder.display(),
                    %error,
                    "the old database cannot be removed; the next start tries again"
                ),
            }
        });
        if let Err(error) = spawned {
            tracing::warn!(folder = shown, %error, "the old database stays until the next start");
        }
    }
}

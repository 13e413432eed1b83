//! The file system below the WAL: one directory, real or simulated.
//!
//! It is a trait so that the simulation can lose unsynced bytes, tear writes, flip bits and fail syncs, and so that the
//! server can time syncs ([`observed`]) while this crate reads no clock. It guarantees no more than POSIX:
//! - written bytes are durable only after [`WalFile::sync_data`]; until then any subset of sectors may survive;
//! - created, renamed and removed names are durable only after [`WalFs::sync_dir`];
//! - after a failed sync the data is in an unknown state: the caller must not retry the sync and continue.

mod blocks;
mod memory;
mod real;
mod sim;

use std::io;
use std::sync::Arc;

pub use blocks::{BLOCK, Blocks};
pub use memory::MemoryFs;
pub use real::RealFs;
pub use sim::{InDoubt, SimFs};

/// One directory.
pub trait WalFs: Send + Sync {
    /// The names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates an empty file; fails if the name exists.
    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>>;
    /// Opens a file that exists.
    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>>;
    /// Renames a file, replacing the target if it exists.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a name. A file that is open can still be read.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all creations, renames and removals so far durable.
    fn sync_dir(&self) -> io::Result<()>;
    /// Returns the full path of a file, for messages.
    fn describe(&self, name: &str) -> String;
}

/// One open file. Offsets are explicit, so that readers and the writer share a handle without a lock.
pub trait WalFile: Send + Sync {
    /// Its length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads until `buffer` is full or the file ends, and returns how much it read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes`, growing the file when they reach beyond its end.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Preallocates space and sets the length; new bytes read as zero. The allocation may be only a hint.
    fn preallocate(&self, size: u64) -> io::Result<()>;
    /// Makes everything written so far durable, with the length.
    fn sync_data(&self) -> io::Result<()>;
    /// Writes all of `bytes` and makes them durable.
    fn write_synced(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync_data()
    }
}

/// A hook that runs a sync and returns its result, for example to time it.
pub type SyncHook = dyn Fn(&mut dyn FnMut() -> io::Result<()>) -> io::Result<()> + Send + Sync;

/// Wraps a directory so that `around` runs every sync of an *opened* file, together with its write: with direct I/O the
/// write takes time, too. Files being created are excluded: the WAL preallocates its next segment in the background,
/// and those syncs would mask the ones that writes wait for.
pub fn observed(inner: Arc<dyn WalFs>, around: Arc<SyncHook>) -> Arc<dyn WalFs> {
    Arc::new(ObservedFs { inner, around })
}

struct ObservedFs {
    inner: Arc<dyn WalFs>,
    around: Arc<SyncHook>,
}

struct ObservedFile {
    inner: Arc<dyn WalFile>,
    around: Arc<SyncHook>,
}

impl WalFs for ObservedFs {
    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        self.inner.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        Ok(Arc::new(ObservedFile {
            inner: self.inner.open(name)?,
            around: Arc::clone(&self.around),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.inner.sync_dir()
    }

    fn describe(&self, name: &str) -> String {
        self.inner.describe(name)
    }
}

impl WalFile for ObservedFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_at(offset, bytes)
    }

    fn preallocate(&self, size: u64) -> io::Result<()> {
        self.inner.preallocate(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        (self.around)(&mut || self.inner.sync_data())
    }

    fn write_synced(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        (self.around)(&mut || self.inner.write_synced(offset, bytes))
    }
}

//! Receives a snapshot: it is staged, verified and complete before anything refers to it.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::statvfs;

use crate::engine::StateEngine;
use crate::engine::checkpoint::{Kind, Manifest};
use crate::engine::dirs;
use crate::engine::meta::current;
use crate::engine::serialized_snapshot;
use crate::types::error::StoreError;
use crate::types::snapshot_meta::SnapshotMeta;

/// Why a snapshot is rejected. The state of this node is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The manifest is invalid.
    #[error("invalid snapshot manifest: {0}")]
    Manifest(String),
    /// The snapshot comes from a different kind of engine.
    #[error("the snapshot comes from another kind of storage engine")]
    Kind,
    /// The snapshot does not fit. Can be retried when there is more space.
    #[error(
        "a snapshot of {size} bytes does not fit: {free} bytes are free, and {reserve} must stay free"
    )]
    InsufficientSpace {
        /// Bytes of its files.
        size: u64,
        /// Bytes free.
        free: u64,
        /// Bytes that must stay free.
        reserve: u64,
    },
    /// The chunk is not at the expected position. Nothing is lost: the sender resumes from the given position.
    #[error("expected the next chunk in file {} at offset {}", .0.file, .0.offset)]
    OutOfOrder(Position),
    /// A file is longer than the manifest states.
    #[error("{file} is longer than its size in the manifest")]
    TooLong {
        /// The file.
        file: String,
    },
    /// A file's checksum does not match. The sender restarts this file.
    #[error("checksum mismatch in {file}")]
    Checksum {
        /// The file.
        file: String,
    },
    /// Not everything was sent.
    #[error("the snapshot is not complete: it ends in file {} at {}", .0.file, .0.offset)]
    Incomplete(Position),
    /// The received database does not hold the announced state.
    #[error("the snapshot does not match its manifest: it is at entry {found}, not {expected}")]
    StateMismatch {
        /// The last applied index according to the manifest.
        expected: u64,
        /// The last applied index according to the database; 0 if there is none.
        found: u64,
    },
    /// An earlier sync failed: the written data is uncertain, so the whole snapshot is abandoned.
    #[error("an earlier write of the snapshot failed")]
    Failed,
    /// The disk failed, or is full.
    #[error("cannot {operation} {}", path.display())]
    Disk {
        /// The operation that failed.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The received database cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The transfer position: everything before it has been received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The index of the next file; the number of files when all are complete.
    pub file: usize,
    /// The offset in that file.
    pub offset: u64,
}

/// Receives a snapshot file by file, in order. Its files are removed when it is dropped.
///
/// After a broken connection the transfer resumes at [`Receiver::position`]. A process restart discards an incomplete
/// snapshot.
pub struct Receiver {
    manifest: Manifest,
    sink: Sink,
    position: Position,
    /// The running checksum of the current file.
    crc: u32,
    has_failed: bool,
}

enum Sink {
    Dir { dir: Dir, open: Option<File> },
    Memory(Vec<u8>),
}

/// Removed when dropped.
#[derive(Debug)]
struct Dir(Option<PathBuf>);

impl Dir {
    fn path(&self) -> &Path {
        self.0.as_deref().unwrap_or(Path::new(""))
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        if let Some(dir) = self.0.take() {
            // On failure, the next start removes it.
            let _ = dirs::remove(&dir);
        }
    }
}

impl Receiver {
    /// Starts receiving a database into a new directory, whose parent must exist. `reserve` bytes must stay free on its
    /// disk.
    pub fn begin(dir: &Path, manifest: Manifest, reserve: u64) -> Result<Self, ReceiveError> {
        manifest.check()?;
        if manifest.kind != Kind::Database {
            return Err(ReceiveError::Kind);
        }
        let parent = dir.parent().unwrap_or(Path::new("."));
        let volume = statvfs(parent).map_err(|error| {
            let source = error.into();
            disk_error("check the free space of", parent, source)
        })?;
        let free = volume.f_bavail.saturating_mul(volume.f_frsize);
        let size = manifest.size();
        if size.saturating_add(reserve) > free {
            return Err(ReceiveError::InsufficientSpace {
                size,
                free,
                reserve,
            });
        }
        let created = DirBuilder::new().mode(0o700).create(dir);
        created.map_err(|source| disk_error("create", dir, source))?;
        let dir = Dir(Some(dir.to_owned()));
        Ok(Self::new(manifest, Sink::Dir { dir, open: None }))
    }

    /// Starts receiving an image of at most `max` bytes, for an engine without files.
    pub fn in_memory(manifest: Manifest, max_bytes: u64) -> Result<Self, ReceiveError> {
        manifest.check()?;
        if manifest.kind != Kind::Image {
            return Err(ReceiveError::Kind);
        }
        let size = manifest.size();
        if size > max_bytes {
            return Err(ReceiveError::InsufficientSpace {
                size,
                free: max_bytes,
                reserve: 0,
            });
        }
        Ok(Self::new(manifest, Sink::Memory(Vec::new())))
    }

    fn new(manifest: Manifest, sink: Sink) -> Self {
        Self {
            manifest,
            sink,
            position: Position { file: 0, offset: 0 },
            crc: 0,
            has_failed: false,
        }
    }

    /// The manifest of the snapshot.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The position at which the sender must continue.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Writes the next chunk. After an error the position is unchanged, and the chunk may be sent again.
    pub fn write(&mut self, file: usize, offset: u64, bytes: &[u8]) -> Result<(), ReceiveError> {
        self.check()?;
        let entry = match self.manifest.files.get(file) {
            Some(entry) if self.position == (Position { file, offset }) => entry,
            _ => return Err(ReceiveError::OutOfOrder(self.position)),
        };
        let end = offset.saturating_add(bytes.len() as u64);
        if end > entry.size {
            let file = entry.name.clone();
            return Err(ReceiveError::TooLong { file });
        }
        match &mut self.sink {
            Sink::Memory(image) => image.extend_from_slice(bytes),
            Sink::Dir { dir, open } => {
                let path = dir.path().join(&entry.name);
                let file = open_file(open, &path)?;
                let written = file.write_all_at(bytes, offset);
                written.map_err(|source| disk_error("write", &path, source))?;
            }
        }
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.position.offset = end;
        Ok(())
    }

    /// Finishes the current file: checks its CRC-32C, makes it durable and advances to the next file.
    pub fn end_file(&mut self, file: usize, crc: u32) -> Result<(), ReceiveError> {
        self.check()?;
        let entry = match self.manifest.files.get(file) {
            Some(entry) if self.position.file == file && self.position.offset == entry.size => {
                entry
            }
            _ => return Err(ReceiveError::OutOfOrder(self.position)),
        };
        let is_valid = self.crc == crc;
        self.crc = 0;
        self.position.offset = 0;
        if !is_valid {
            let file = entry.name.clone();
            match &mut self.sink {
                Sink::Memory(image) => image.clear(),
                // The file will be overwritten from the start, to the same length.
                Sink::Dir { .. } => {}
            }
            return Err(ReceiveError::Checksum { file });
        }
        if let Sink::Dir { dir, open } = &mut self.sink {
            let path = dir.path().join(&entry.name);
            let file = open_file(open, &path)?;
            if let Err(source) = file.sync_all() {
                self.has_failed = true;
                return Err(disk_error("sync", &path, source));
            }
            *open = None;
        }
        self.position.file += 1;
        Ok(())
    }

    /// Verifies that the snapshot is complete and holds the announced state, and makes it durable. Blocks on disk I/O.
    pub fn finish(self) -> Result<Received, ReceiveError> {
        self.check()?;
        if self.position.file < self.manifest.files.len() {
            return Err(ReceiveError::Incomplete(self.position));
        }
        let expected = self.manifest.meta;
        let (content, found) = match self.sink {
            Sink::Memory(image) => {
                let engine = serialized_snapshot::read(&image)?;
                let found = current(&*engine)?;
                (Content::Items(engine), found)
            }
            Sink::Dir { dir, .. } => {
                let path = dir.path();
                let parent = path.parent().unwrap_or(Path::new("."));
                for synced in [path, parent] {
                    dirs::sync(synced).map_err(|source| disk_error("sync", synced, source))?;
                }
                let found = read_snapshot_meta(path)?;
                (Content::Database(dir), found)
            }
        };
        if found.as_ref() != Some(&expected) {
            return Err(ReceiveError::StateMismatch {
                expected: expected.applied.index,
                found: found.map_or(0, |found| found.applied.index),
            });
        }
        let meta = expected;
        Ok(Received { meta, content })
    }

    fn check(&self) -> Result<(), ReceiveError> {
        if self.has_failed {
            return Err(ReceiveError::Failed);
        }
        Ok(())
    }
}

/// A complete, durable and verified snapshot that is not installed yet. Its directory is removed on drop.
#[derive(Debug)]
pub struct Received {
    meta: SnapshotMeta,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Database(Dir),
    Items(Arc<dyn StateEngine>),
}

/// The contents of a received snapshot.
pub enum ReceivedState<'a> {
    /// A database in a directory.
    Database(&'a Path),
    /// An engine that holds the items.
    Items(&'a dyn StateEngine),
}

impl Received {
    /// The snapshot metadata.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// The state to install.
    pub fn state(&self) -> ReceivedState<'_> {
        match &self.content {
            Content::Database(dir) => ReceivedState::Database(dir.path()),
            Content::Items(engine) => ReceivedState::Items(&**engine),
        }
    }

    /// Keeps the directory on drop, because its database may have become the current one.
    pub fn keep(&mut self) {
        if let Content::Database(Dir(dir)) = &mut self.content {
            *dir = None;
        }
    }
}

/// Returns the file that is being written, creating it on first use.
fn open_file<'a>(open: &'a mut Option<File>, path: &Path) -> Result<&'a File, ReceiveError> {
    if open.is_none() {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(0o600);
        let created = options.open(path);
        *open = Some(created.map_err(|source| disk_error("create", path, source))?);
    }
    open.as_ref().ok_or(ReceiveError::Failed)
}

fn disk_error(operation: &'static str, path: &Path, source: io::Error) -> ReceiveError {
    ReceiveError::Disk {
        operation,
        path: path.to_owned(),
        source,
    }
}

/// Reads the snapshot metadata of a database. Also checks that every SST file exists and has the right size.
fn read_snapshot_meta(dir: &Path) -> Result<Option<SnapshotMeta>, StoreError> {
    crate::engine::rocks::read_snapshot_meta(dir)
}

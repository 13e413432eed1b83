//! A point-in-time copy of the state, which the snapshot sender reads in chunks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::dirs;
use crate::types::error::StoreError;
use crate::types::snapshot_meta::SnapshotMeta;

/// The maximum size of a snapshot chunk.
pub const MAX_CHUNK_BYTES: usize = 1 << 20;

/// The one file of an image.
pub(crate) const IMAGE: &str = "image";

/// The format of a checkpoint's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The files of a RocksDB database.
    Database,
    /// All items of an engine that keeps no files.
    Image,
}

/// One file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileEntry {
    /// Its name, without a directory.
    pub name: String,
    /// Its length in bytes.
    pub size: u64,
}

/// The metadata and files of a snapshot. Files are numbered and sent in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The format of the files.
    pub kind: Kind,
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// The files.
    pub files: Vec<FileEntry>,
}

impl Manifest {
    /// Bytes of all files.
    pub fn size(&self) -> u64 {
        // Real sizes never overflow; a sender that claims more is rejected for lack of space.
        let sizes = self.files.iter().map(|file| file.size);
        sizes.fold(0, u64::saturating_add)
    }
}

/// An immutable point-in-time copy of the state. Its files are removed when it is dropped.
///
/// Until then, files that the database deletes still use disk space.
pub struct Checkpoint {
    manifest: Manifest,
    content: Content,
    state: Mutex<ReadState>,
}

enum Content {
    Dir(Dir),
    Image(Vec<u8>),
}

/// Removed when dropped.
struct Dir(PathBuf);

impl Drop for Dir {
    fn drop(&mut self) {
        // On failure, the next start removes it.
        let _ = dirs::remove_checkpoint(&self.0);
    }
}

#[derive(Default)]
struct ReadState {
    /// The file that was read last; chunks are usually read sequentially.
    open: Option<(usize, File)>,
    /// The running checksum of the prefix of each file that was read sequentially.
    checksums: Vec<RunningChecksum>,
}

#[derive(Clone, Copy, Default)]
struct RunningChecksum {
    len: u64,
    crc: u32,
}

impl Checkpoint {
    /// Takes ownership of a directory from [`dirs::checkpoint_path`] that holds a database without a writer. The
    /// directory is removed on drop or on error. `read_meta` reads its snapshot metadata.
    pub fn from_dir(
        dir: PathBuf,
        read_meta: impl FnOnce(&Path) -> Result<Option<SnapshotMeta>, StoreError>,
    ) -> Result<Self, StoreError> {
        let dir = Dir(dir);
        let meta = read_meta(&dir.0)?.ok_or_else(nothing_applied)?;
        let files = list(&dir.0).map_err(|error| io_error("list a checkpoint", error))?;
        Ok(Self::new(Kind::Database, meta, files, Content::Dir(dir)))
    }

    /// Creates a checkpoint from an image of all items of an engine.
    pub(crate) fn from_image(
        image: Vec<u8>,
        meta: Option<SnapshotMeta>,
    ) -> Result<Self, StoreError> {
        let file = FileEntry {
            name: IMAGE.to_owned(),
            size: image.len() as u64,
        };
        let meta = meta.ok_or_else(nothing_applied)?;
        Ok(Self::new(
            Kind::Image,
            meta,
            vec![file],
            Content::Image(image),
        ))
    }

    fn new(kind: Kind, meta: SnapshotMeta, files: Vec<FileEntry>, content: Content) -> Self {
        let state = ReadState {
            open: None,
            checksums: vec![RunningChecksum::default(); files.len()],
        };
        Self {
            manifest: Manifest { kind, meta, files },
            content,
            state: Mutex::new(state),
        }
    }

    /// The snapshot metadata. The engine may have advanced since.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.manifest.meta
    }

    /// The manifest of its files.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Reads from a file until the buffer is full or the file ends, and returns the bytes read. Blocks on disk I/O.
    pub fn read(&self, file: usize, offset: u64, buffer: &mut [u8]) -> Result<usize, StoreError> {
        self.read_in(&mut self.state.lock(), file, offset, buffer)
    }

    /// Returns the CRC-32C of a whole file. A prefix that was already read sequentially is not read again.
    pub fn checksum(&self, file: usize) -> Result<u32, StoreError> {
        let mut state = self.state.lock();
        let mut buffer = Vec::new();
        loop {
            let entry = self.manifest.files.get(file).ok_or_else(no_such_file)?;
            let checksum = state.checksums[file];
            if checksum.len >= entry.size {
                return Ok(checksum.crc);
            }
            buffer.resize(MAX_CHUNK_BYTES, 0);
            if self.read_in(&mut state, file, checksum.len, &mut buffer)? == 0 {
                return Err(io_error(
                    "read a checkpoint",
                    io::ErrorKind::UnexpectedEof.into(),
                ));
            }
        }
    }

    fn read_in(
        &self,
        state: &mut ReadState,
        file: usize,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<usize, StoreError> {
        let entry = self.manifest.files.get(file).ok_or_else(no_such_file)?;
        let len = match &self.content {
            Content::Image(image) => {
                let start = usize::try_from(offset).unwrap_or(usize::MAX);
                let rest = image.get(start..).unwrap_or_default();
                let len = rest.len().min(buffer.len());
                buffer[..len].copy_from_slice(&rest[..len]);
                len
            }
            Content::Dir(Dir(dir)) => {
                let opened = match state.open.take() {
                    Some((number, opened)) if number == file => Ok(opened),
                    _ => open(&dir.join(&entry.name)),
                };
                let read = opened.and_then(|opened| {
                    let len = read_at(&opened, offset, buffer)?;
                    state.open = Some((file, opened));
                    Ok(len)
                });
                read.map_err(|error| io_error("read a checkpoint", error))?
            }
        };
        let checksum = &mut state.checksums[file];
        if offset == checksum.len {
            checksum.crc = crc32c::crc32c_append(checksum.crc, &buffer[..len]);
            checksum.len += len as u64;
        }
        Ok(len)
    }
}

/// Opens a file and advises the kernel that it is read only once, so that it does not pollute the page cache.
fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    #[cfg(target_os = "linux")]
    for advice in [rustix::fs::Advice::Sequential, rustix::fs::Advice::NoReuse] {
        // Only a hint.
        let _ = rustix::fs::fadvise(&file, 0, None, advice);
    }
    Ok(file)
}

fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut len = 0;
    while len < buffer.len() {
        match file.read_at(&mut buffer[len..], offset + len as u64) {
            Ok(0) => break,
            Ok(read) => len += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(len)
}

fn list(dir: &Path) -> io::Result<Vec<FileEntry>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let name = entry.file_name().into_string();
        if let (true, Ok(name)) = (metadata.is_file(), name) {
            let size = metadata.len();
            files.push(FileEntry { name, size });
        }
    }
    files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

fn nothing_applied() -> StoreError {
    StoreError::Engine {
        operation: "create a checkpoint",
        source: "nothing has been applied yet".into(),
    }
}

fn no_such_file() -> StoreError {
    io_error("read a checkpoint", io::ErrorKind::NotFound.into())
}

fn io_error(operation: &'static str, source: io::Error) -> StoreError {
    StoreError::Engine {
        operation,
        source: Box::new(source),
    }
}

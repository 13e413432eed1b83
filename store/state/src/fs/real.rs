//! The real file system.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::blocks::is_aligned;
use super::{WalFile, WalFs};

/// A directory on the real file system.
#[derive(Debug)]
pub struct RealFs {
    dir: PathBuf,
    is_direct: bool,
}

impl RealFs {
    /// Uses the given directory, which must exist.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            is_direct: true,
        }
    }

    /// Writes everything through the page cache.
    #[must_use]
    pub fn without_direct_writes(mut self) -> Self {
        self.is_direct = false;
        self
    }

    fn file(&self, options: &OpenOptions, name: &str) -> io::Result<Arc<dyn WalFile>> {
        let path = self.dir.join(name);
        let file = options.open(&path)?;
        let direct = if self.is_direct {
            open_direct(&path)?
        } else {
            None
        };
        Ok(Arc::new(RealFile { file, direct }))
    }
}

impl WalFs for RealFs {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            // A name that is not UTF-8 is not one of ours.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        self.file(&options, name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        self.file(&options, name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.dir.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn describe(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }
}

/// Writes whole blocks with direct I/O: in a microbenchmark, a 300-byte batch is durable in 49 us instead of 63, and
/// costs 13 us of CPU instead of 31. Everything else uses the page cache; the kernel keeps the two coherent.
struct RealFile {
    file: File,
    /// `None` if direct I/O is unsupported or disabled.
    direct: Option<File>,
}

/// Opens a second handle for direct I/O, if the file system supports it.
#[cfg(target_os = "linux")]
fn open_direct(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    let flag = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    match options.write(true).custom_flags(flag).open(path) {
        Ok(direct) => Ok(Some(direct)),
        Err(error) if is_not_direct(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_: &Path) -> io::Result<Option<File>> {
    Ok(None)
}

/// Returns whether an error means that direct I/O, or this block size, is unsupported.
fn is_not_direct(error: &io::Error) -> bool {
    [Errno::INVAL, Errno::OPNOTSUPP]
        .iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

impl WalFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self
                .file
                .read_at(&mut buffer[filled..], offset + filled as u64)
            {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Some(direct) = &self.direct
            && is_aligned(offset, bytes)
        {
            match direct.write_all_at(bytes, offset) {
                Err(error) if is_not_direct(&error) => {}
                written => return written,
            }
        }
        self.file.write_all_at(bytes, offset)
    }

    fn preallocate(&self, size: u64) -> io::Result<()> {
        match fallocate(&self.file, FallocateFlags::empty(), 0, size) {
            // Without fallocate, the space is still allocated when the caller writes zeros.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => self.file.set_len(size),
            Err(error) => Err(error.into()),
            Ok(()) => Ok(()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BLOCK, Blocks};
    use super::*;

    #[test]
    fn direct_and_cached_reads_and_writes_see_the_same_data() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let direct = RealFs::new(dir.path());
        let cached = RealFs::new(dir.path()).without_direct_writes();
        let (writer, other) = (direct.create("log")?, cached.open("log")?);
        writer.preallocate(16 * BLOCK as u64)?;
        let mut expected = vec![0; 16 * BLOCK];
        let mut found = vec![1; 16 * BLOCK];
        for round in 0..64_u8 {
            // This fills the page cache: the next direct write must not leave old bytes in it.
            assert_eq!(other.read_at(0, &mut found)?, 16 * BLOCK);
            assert_eq!(found, expected, "before round {round}");
            let mut blocks = Blocks::zeros(usize::from(round % 3 + 1) * BLOCK);
            blocks.fill(round + 1);
            let at = usize::from(round % 13) * BLOCK;
            if round % 2 == 0 {
                writer.write_synced(at as u64, &blocks)?;
                expected[at..at + blocks.len()].copy_from_slice(&blocks);
            } else {
                // Not whole blocks: written through the page cache, whichever handle it is.
                let (file, part) = (
                    if round % 4 == 1 { &writer } else { &other },
                    &blocks[..777],
                );
                file.write_at(at as u64 + 5, part)?;
                expected[at + 5..at + 5 + 777].copy_from_slice(part);
            }
        }
        // A write after the end makes the file longer by whole blocks.
        writer.write_synced(16 * BLOCK as u64, &Blocks::zeros(BLOCK))?;
        assert_eq!(other.size()?, 17 * BLOCK as u64);
        assert_eq!(writer.read_at(0, &mut found)?, 16 * BLOCK);
        assert_eq!(found, expected);
        Ok(())
    }
}

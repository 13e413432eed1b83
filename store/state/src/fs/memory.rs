//! An in-memory directory for diskless nodes. It never fails; see `sim` for fault injection.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::sim::to_usize;
use super::{WalFile, WalFs};

/// A directory in memory.
#[derive(Default)]
pub struct MemoryFs {
    files: Mutex<BTreeMap<String, Arc<MemoryFile>>>,
}

#[derive(Default)]
struct MemoryFile(RwLock<Vec<u8>>);

impl WalFs for MemoryFs {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        let mut files = self.files.lock();
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::new(MemoryFile::default());
        files.insert(name.to_owned(), file.clone());
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn WalFile>> {
        let file = self.files.lock().get(name).cloned();
        Ok(file.ok_or(io::ErrorKind::NotFound)?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match self.files.lock().remove(name) {
            Some(_) => Ok(()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn describe(&self, name: &str) -> String {
        format!("{name} (in memory)")
    }
}

impl MemoryFile {
    /// Makes the file at least this long.
    fn grow(bytes: &mut Vec<u8>, size: usize) {
        if size > bytes.len() {
            bytes.resize(size, 0);
        }
    }
}

impl WalFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.read().len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.read();
        let rest = bytes.get(to_usize(offset)?..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, offset: u64, new: &[u8]) -> io::Result<()> {
        let start = to_usize(offset)?;
        let end = start + new.len();
        let mut bytes = self.0.write();
        Self::grow(&mut bytes, end);
        bytes[start..end].copy_from_slice(new);
        Ok(())
    }

    fn preallocate(&self, size: u64) -> io::Result<()> {
        Self::grow(&mut self.0.write(), to_usize(size)?);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_found_by_name_and_a_removed_file_can_be_read_to_its_end() -> io::Result<()> {
        let dir = MemoryFs::default();
        let file = dir.create("a")?;
        assert!(dir.create("a").is_err());
        file.preallocate(4)?;
        file.write_at(2, b"four")?;
        dir.rename("a", "b")?;
        assert!(dir.open("a").is_err() && dir.rename("a", "c").is_err());
        assert_eq!(dir.list()?, ["b"]);
        let again = dir.open("b")?;
        dir.remove("b")?;
        assert!(dir.remove("b").is_err());
        let mut found = [9; 8];
        assert_eq!((again.size()?, again.read_at(1, &mut found)?), (6, 5));
        assert_eq!(found, *b"\0four\x09\x09\x09");
        assert_eq!(again.read_at(7, &mut found)?, 0);
        Ok(())
    }
}

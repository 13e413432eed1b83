//! Boot IDs: a random ID for each start of a data directory, by which peers detect a stale copy of it.
//!
//! ```text
//! 5f0c1b7a9d3e2468 1795770725016000000 9c1d04aa     boot ID, creation time of the lock file, checksum
//! ```
//!
//! The current record is also stored in the WAL directory, to detect a stale copy of the WAL alone.
//!
//! Copying a file gives it a new creation time. If that of the lock file differs from the last boot, the directory has
//! been copied.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

use holdfast_proto::peer::PeerProgress;

use super::{DataDirError, io_error, sync_dir};
use crate::storage::disk_monitor;

/// The boot IDs of a data directory.
#[derive(Clone, Debug, Default)]
pub struct BootIds {
    /// The IDs of all boots.
    pub all: BTreeSet<u64>,
    /// The ID of this boot.
    pub current: u64,
}

/// The low half of an ID. It is zero in the ID that a snapshot restore writes, and never in that of a boot.
const LOW_HALF: u64 = u32::MAX as u64;

impl BootIds {
    /// Returns the first ID of a directory that is restored from a snapshot.
    pub fn restore_id(random: u64) -> u64 {
        (random & !LOW_HALF).max(LOW_HALF + 1)
    }

    /// Returns the ID of the next boot. In a restored directory, all IDs share their high half.
    pub fn next_id(&self, random: u64) -> u64 {
        self.restore()
            .map_or(random, |restore| restore | (random & LOW_HALF))
            | 1
    }

    fn restore(&self) -> Option<u64> {
        self.all.iter().copied().find(|id| id & LOW_HALF == 0)
    }

    /// Returns whether this directory was restored and a peer has recorded one from a different restore. Restoring one
    /// backup with the same flags yields the same member and cluster IDs, because each machine derives them
    /// independently.
    pub(crate) fn is_from_other_restore(&self, recorded: &PeerProgress) -> bool {
        let is_other = |restore| {
            recorded
                .boot_ids
                .iter()
                .any(|boot| boot & !LOW_HALF != restore)
        };
        self.restore().is_some_and(is_other)
    }
}

/// The file name in the member directory.
const FILE: &str = "starts";

/// The file in the WAL directory that holds the record of the latest boot.
pub(super) const WAL_BOOT_FILE: &str = "start";

/// One line of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BootRecord {
    id: u64,
    /// The creation time of the lock file in Unix nanoseconds, or 0 if the file system does not record it.
    created_at: u128,
}

impl BootRecord {
    fn line(self) -> String {
        let text = format!("{:016x} {}", self.id, self.created_at);
        let sum = crc32c::crc32c(text.as_bytes());
        format!("{text} {sum:08x}\n")
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let boot = Self {
            id: u64::from_str_radix(words.next()?, 16).ok()?,
            created_at: words.next()?.parse().ok()?,
        };
        (boot.line().trim_end() == line).then_some(boot)
    }
}

/// The recorded boots of a directory.
pub(super) struct BootHistory {
    boot_ids: Vec<BootRecord>,
    /// The offset after the last complete line.
    end: u64,
}

/// Returns the creation time of a file.
fn created_at(file: &File) -> u128 {
    let created = file.metadata().and_then(|metadata| metadata.created());
    let since = created
        .ok()
        .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_nanos())
}

impl BootHistory {
    /// Reads the recorded boots. A torn last line is ignored, because that boot had done nothing yet.
    pub(super) fn read(member: &Path) -> Result<Self, DataDirError> {
        let path = member.join(FILE);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            text => text.map_err(|error| io_error(&path, error))?,
        };
        let end = text
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |last| last + 1);
        let lines = text[..end].split(|byte| *byte == b'\n');
        let lines = lines.take_while(|line| !line.is_empty());
        let boot_ids = lines.map(|line| BootRecord::parse(std::str::from_utf8(line).ok()?));
        let boot_ids: Option<Vec<_>> = boot_ids.collect();
        let boot_ids = boot_ids.filter(|boot_ids| {
            // Every line must have been parsed.
            boot_ids.len() == text[..end].iter().filter(|byte| **byte == b'\n').count()
        });
        let Some(boot_ids) = boot_ids else {
            return Err(DataDirError::Corrupt {
                path,
                reason: "one of its lines does not match its checksum".to_owned(),
            });
        };
        Ok(Self {
            boot_ids,
            end: end as u64,
        })
    }

    /// Returns the confirmation token if the directory was copied since the last boot. `lock` must have existed before
    /// this boot.
    pub(super) fn copy_token(&self, lock: &File) -> Option<String> {
        let last = self.boot_ids.last().map_or(0, |last| last.created_at);
        let now = created_at(lock);
        let is_copied = last != 0 && now != 0 && now != last;
        is_copied.then(|| format!("{:08x}", crc32c::crc32c(&now.to_be_bytes())))
    }

    /// Returns whether the WAL is a copy from before the last boot. A WAL with an unknown boot ID is newer: a crash
    /// occurred between the writes of the two files.
    pub(super) fn is_wal_stale(&self, wal: &Path) -> Result<bool, DataDirError> {
        let path = wal.join(WAL_BOOT_FILE);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            text => text.map_err(|error| io_error(&path, error))?,
        };
        let text = std::str::from_utf8(&text).ok();
        let in_wal = text.and_then(|text| BootRecord::parse(text.trim_end()));
        let mut earlier = self.boot_ids.iter().rev().skip(1);
        Ok(in_wal.is_some_and(|in_wal| earlier.any(|boot| boot.id == in_wal.id)))
    }

    /// Durably records this boot.
    pub(super) fn add(
        self,
        member: &Path,
        wal: &Path,
        lock: &File,
    ) -> Result<BootIds, DataDirError> {
        let mut boot_ids = BootIds {
            all: self.boot_ids.iter().map(|boot| boot.id).collect(),
            current: 0,
        };
        let boot = BootRecord {
            id: boot_ids.next_id(random()),
            created_at: created_at(lock),
        };
        // The WAL directory comes first: see `is_wal_stale`.
        for (dir, name, end) in [(wal, WAL_BOOT_FILE, 0), (member, FILE, self.end)] {
            let path = dir.join(name);
            let mut written = append(&path, end, boot);
            if let Err(error) = &written
                && disk_monitor::is_full(error)
                && disk_monitor::release_ballast(member)
            {
                written = append(&path, end, boot);
            }
            written.map_err(|error| io_error(&path, error))?;
            sync_dir(dir).map_err(|error| io_error(dir, error))?;
        }
        boot_ids.all.insert(boot.id);
        boot_ids.current = boot.id;
        Ok(boot_ids)
    }
}

/// Creates the file for a directory that is restored from a snapshot.
pub(super) fn init_restored(member: &Path) -> Result<(), DataDirError> {
    let boot = BootRecord {
        id: BootIds::restore_id(random()),
        created_at: 0,
    };
    let path = member.join(FILE);
    append(&path, 0, boot).map_err(|error| io_error(&path, error))
}

fn random() -> u64 {
    // Each half of a UUID has some fixed bits.
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    high ^ low
}

fn append(path: &Path, end: u64, boot: BootRecord) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    file.set_len(end)?;
    file.seek(io::SeekFrom::Start(end))?;
    file.write_all(boot.line().as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tempfile::TempDir;

    use super::*;

    fn boot(dir: &TempDir) -> BootIds {
        let lock = File::open(dir.path().join("lock")).unwrap();
        let history = BootHistory::read(dir.path()).unwrap();
        assert_eq!(history.copy_token(&lock), None);
        history.add(dir.path(), dir.path(), &lock).unwrap()
    }

    #[test]
    fn each_boot_gets_a_new_id_and_keeps_the_earlier_ids() {
        let dir = TempDir::new().unwrap();
        File::create(dir.path().join("lock")).unwrap();
        let first = boot(&dir);
        let second = boot(&dir);
        assert_eq!(second.all, BTreeSet::from([first.current, second.current]));
        // A crash tears the third record, and the fourth overwrites it.
        let path = dir.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("{text}{}", &text[..20])).unwrap();
        let fourth = boot(&dir);
        assert_eq!(fourth.all.len(), 3);
        let corrupt = fs::read_to_string(&path).unwrap().replacen(' ', "1", 1);
        fs::write(&path, corrupt).unwrap();
        assert!(matches!(
            BootHistory::read(dir.path()),
            Err(DataDirError::Corrupt { .. })
        ));
    }

    #[test]
    fn a_copied_directory_is_detected() {
        let (dir, copy) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        File::create(dir.path().join("lock")).unwrap();
        boot(&dir);
        fs::copy(dir.path().join(FILE), copy.path().join(FILE)).unwrap();
        let original = created_at(&File::open(dir.path().join("lock")).unwrap());
        if original == 0 {
            // The file system does not record creation times.
            return;
        }
        // File timestamps have a resolution of a few milliseconds.
        let lock = loop {
            let lock = File::create(copy.path().join("lock")).unwrap();
            if created_at(&lock) != original {
                break lock;
            }
            fs::remove_file(copy.path().join("lock")).unwrap();
        };
        let history = BootHistory::read(copy.path()).unwrap();
        let token = history.copy_token(&lock).unwrap();
        assert_eq!(history.copy_token(&lock), Some(token), "the same each time");
        history.add(copy.path(), copy.path(), &lock).unwrap();
        boot(&copy);
        boot(&dir);
    }
}

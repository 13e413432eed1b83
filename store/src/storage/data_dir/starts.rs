//! The starts of a folder: a random number for each, so that other members recognise an older copy of it.
//!
//! ```text
//! 5f0c1b7a9d3e2468 1795770725016000000 9c1d04aa     number, when the lock file was made, checksum
//! ```
//!
//! The newest one is also in the folder of the log, so that an older copy of the log alone is recognised.
//!
//! A copy of a file is a new file, made at the time of the copy. So if the lock file is younger than at the last start,
//! the folder was copied since.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

use holdfast_proto::peer::Remembered;

use super::{DataDirError, sync_folder, system};
use crate::storage::disk_monitor;

/// The starts of a member's folder: a random number for each.
#[derive(Clone, Debug, Default)]
pub struct Starts {
    /// All of them.
    pub all: BTreeSet<u64>,
    /// The number of this start.
    pub newest: u64,
}

/// The low half of a number. It is 0 in the number that a snapshot restore leaves, and in no number of a start.
const LOW_HALF: u64 = u32::MAX as u64;

impl Starts {
    /// The first number of a folder that is restored from a snapshot.
    pub fn number_of_restore(random: u64) -> u64 {
        (random & !LOW_HALF).max(LOW_HALF + 1)
    }

    /// The number of the next start. In a restored folder, all numbers have the same high half.
    pub fn next_number(&self, random: u64) -> u64 {
        self.restore()
            .map_or(random, |restore| restore | (random & LOW_HALF))
            | 1
    }

    fn restore(&self) -> Option<u64> {
        self.all
            .iter()
            .copied()
            .find(|number| number & LOW_HALF == 0)
    }

    /// Whether this folder was restored, and another member remembers one that came from another restore. Restores of one
    /// backup with the same flags give the same ids, because each machine must arrive at them on its own.
    pub(crate) fn is_of_other_restore(&self, remembered: &Remembered) -> bool {
        let is_other = |restore| {
            remembered
                .starts
                .iter()
                .any(|start| start & !LOW_HALF != restore)
        };
        self.restore().is_some_and(is_other)
    }
}

/// The file's name in the member's folder.
const FILE: &str = "starts";

/// The name of the file in the log's folder that holds the line of the newest start.
pub(super) const IN_LOG: &str = "start";

/// One start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Start {
    number: u64,
    /// When the lock file was made, in nanoseconds since 1970; 0 where the file system does not know.
    born: u128,
}

impl Start {
    fn line(self) -> String {
        let text = format!("{:016x} {}", self.number, self.born);
        let sum = crc32c::crc32c(text.as_bytes());
        format!("{text} {sum:08x}\n")
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let start = Self {
            number: u64::from_str_radix(words.next()?, 16).ok()?,
            born: words.next()?.parse().ok()?,
        };
        (start.line().trim_end() == line).then_some(start)
    }
}

/// What a folder says of its starts so far.
pub(super) struct Past {
    starts: Vec<Start>,
    /// The end of the last line that was written whole.
    end: u64,
}

/// When a file was made.
fn born(file: &File) -> u128 {
    let made = file.metadata().and_then(|metadata| metadata.created());
    let since = made.ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_nanos())
}

impl Past {
    /// Reads the starts of a folder. If a crash cut a line short, that start had done nothing yet.
    pub(super) fn read(member: &Path) -> Result<Self, DataDirError> {
        let path = member.join(FILE);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            text => text.map_err(|error| system(&path, error))?,
        };
        let end = text
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |last| last + 1);
        let lines = text[..end].split(|byte| *byte == b'\n');
        let lines = lines.take_while(|line| !line.is_empty());
        let starts = lines.map(|line| Start::parse(std::str::from_utf8(line).ok()?));
        let starts: Option<Vec<_>> = starts.collect();
        let starts = starts.filter(|starts| {
            // Each line must have given a start.
            starts.len() == text[..end].iter().filter(|byte| **byte == b'\n').count()
        });
        let Some(starts) = starts else {
            return Err(DataDirError::Damaged {
                path,
                reason: "one of its lines does not match its checksum".to_owned(),
            });
        };
        Ok(Self {
            starts,
            end: end as u64,
        })
    }

    /// If the folder was copied since the last start: the text with which its operator accepts the copy. `lock` must
    /// have been there before this start.
    pub(super) fn copied(&self, lock: &File) -> Option<String> {
        let last = self.starts.last().map_or(0, |last| last.born);
        let now = born(lock);
        let is_copied = last != 0 && now != 0 && now != last;
        is_copied.then(|| format!("{:08x}", crc32c::crc32c(&now.to_be_bytes())))
    }

    /// Whether the log is a copy from before the last start. If it names a start that is not known here, it is newer: a
    /// crash came between the two files.
    pub(super) fn has_older_log(&self, wal: &Path) -> Result<bool, DataDirError> {
        let path = wal.join(IN_LOG);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            text => text.map_err(|error| system(&path, error))?,
        };
        let text = std::str::from_utf8(&text).ok();
        let of_log = text.and_then(|text| Start::parse(text.trim_end()));
        let mut earlier = self.starts.iter().rev().skip(1);
        Ok(of_log.is_some_and(|of_log| earlier.any(|start| start.number == of_log.number)))
    }

    /// Adds this start, durably.
    pub(super) fn add(
        self,
        member: &Path,
        wal: &Path,
        lock: &File,
    ) -> Result<Starts, DataDirError> {
        let mut starts = Starts {
            all: self.starts.iter().map(|start| start.number).collect(),
            newest: 0,
        };
        let start = Start {
            number: starts.next_number(random()),
            born: born(lock),
        };
        // The log first: see `has_older_log`.
        for (folder, name, end) in [(wal, IN_LOG, 0), (member, FILE, self.end)] {
            let path = folder.join(name);
            let mut written = append(&path, end, start);
            if let Err(error) = &written
                && disk_monitor::is_full(error)
                && disk_monitor::give_up_ballast(member)
            {
                written = append(&path, end, start);
            }
            written.map_err(|error| system(&path, error))?;
            sync_folder(folder).map_err(|error| system(folder, error))?;
        }
        starts.all.insert(start.number);
        starts.newest = start.number;
        Ok(starts)
    }
}

/// Begins the file of a folder that is restored from a snapshot.
pub(super) fn begin_restored(member: &Path) -> Result<(), DataDirError> {
    let start = Start {
        number: Starts::number_of_restore(random()),
        born: 0,
    };
    let path = member.join(FILE);
    append(&path, 0, start).map_err(|error| system(&path, error))
}

fn random() -> u64 {
    // Each half of a UUID has some fixed bits.
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    high ^ low
}

fn append(path: &Path, end: u64, start: Start) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    file.set_len(end)?;
    file.seek(io::SeekFrom::Start(end))?;
    file.write_all(start.line().as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tempfile::TempDir;

    use super::*;

    fn start(folder: &TempDir) -> Starts {
        let lock = File::open(folder.path().join("lock")).unwrap();
        let past = Past::read(folder.path()).unwrap();
        assert_eq!(past.copied(&lock), None);
        past.add(folder.path(), folder.path(), &lock).unwrap()
    }

    #[test]
    fn each_start_has_its_own_number_and_keeps_the_earlier_numbers() {
        let folder = TempDir::new().unwrap();
        File::create(folder.path().join("lock")).unwrap();
        let first = start(&folder);
        let second = start(&folder);
        assert_eq!(second.all, BTreeSet::from([first.newest, second.newest]));
        // A crash cuts the third short, and the fourth begins in its place.
        let path = folder.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("{text}{}", &text[..20])).unwrap();
        let fourth = start(&folder);
        assert_eq!(fourth.all.len(), 3);
        let damaged = fs::read_to_string(&path).unwrap().replacen(' ', "1", 1);
        fs::write(&path, damaged).unwrap();
        assert!(matches!(
            Past::read(folder.path()),
            Err(DataDirError::Damaged { .. })
        ));
    }

    #[test]
    fn a_folder_that_was_copied_is_recognised() {
        let (folder, copy) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        File::create(folder.path().join("lock")).unwrap();
        start(&folder);
        fs::copy(folder.path().join(FILE), copy.path().join(FILE)).unwrap();
        let original = born(&File::open(folder.path().join("lock")).unwrap());
        if original == 0 {
            // The file system does not tell.
            return;
        }
        // Its clock ticks some hundred times a second.
        let lock = loop {
            let lock = File::create(copy.path().join("lock")).unwrap();
            if born(&lock) != original {
                break lock;
            }
            fs::remove_file(copy.path().join("lock")).unwrap();
        };
        let past = Past::read(copy.path()).unwrap();
        let token = past.copied(&lock).unwrap();
        assert_eq!(past.copied(&lock), Some(token), "the same each time");
        past.add(copy.path(), copy.path(), &lock).unwrap();
        start(&copy);
        start(&folder);
    }
}

//! The directory that holds the database, and its atomic replacement.
//!
//! ```text
//! <parent>/db             the first database
//! <parent>/db-<n>         one that was received, or is being received
//! <parent>/db.current     names the current database; if absent, db
//! <parent>/checkpoint-<n> a copy by hard links that is being sent
//! ```
//!
//! A new database is prepared under an unreferenced name. Then the pointer file is replaced atomically, so a crash at
//! any point leaves either the old database or the new one. All other databases and checkpoints are removed at the next
//! start.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The first database.
const FIRST_DB: &str = "db";
/// Prefix of the names of all later databases.
const DB_PREFIX: &str = "db-";
/// The pointer file, which names the current database.
const POINTER_FILE: &str = "db.current";
/// The new pointer file, before it is renamed.
const POINTER_TMP_FILE: &str = "db.current.tmp";
/// Prefix of the names of checkpoints.
const CHECKPOINT_PREFIX: &str = "checkpoint-";
/// A file that every RocksDB directory contains.
const CURRENT_FILE: &str = "CURRENT";

/// The number of this process's next checkpoint, across all databases.
static NEXT_CHECKPOINT: AtomicU64 = AtomicU64::new(1);

/// The parent directory of all databases. Only one process uses it.
#[derive(Debug)]
pub struct DbDirs {
    parent: PathBuf,
    /// The number of the next database.
    next: AtomicU64,
}

impl DbDirs {
    /// Opens the directory, which must exist, and removes what an earlier process left unfinished.
    pub fn open(parent: &Path) -> io::Result<Self> {
        let current = find_current(parent)?;
        let mut next = 1;
        let mut is_changed = false;
        for name in names(parent)? {
            let path = parent.join(&name);
            next = next.max(number(&name, DB_PREFIX).map_or(0, |number| number.saturating_add(1)));
            let is_stale = is_database(&name) && path != current
                || name.starts_with(CHECKPOINT_PREFIX)
                || name == POINTER_TMP_FILE;
            if is_stale {
                remove(&path)?;
                is_changed = true;
            }
        }
        if is_changed {
            sync(parent)?;
        }
        Ok(Self {
            parent: parent.to_owned(),
            next: AtomicU64::new(next),
        })
    }

    /// The parent directory.
    pub fn parent(&self) -> &Path {
        &self.parent
    }

    /// Returns the directory of the current database. Its name is durable once a database in it is.
    pub fn current(&self) -> io::Result<PathBuf> {
        find_current(&self.parent)
    }

    /// Returns a new, unused path for a database.
    pub fn next_path(&self) -> PathBuf {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.parent.join(format!("{DB_PREFIX}{number}"))
    }

    /// Durably makes another database the current one. It must already be complete and durable.
    ///
    /// After an error either database may be current: the node must not acknowledge further writes, and a restart opens
    /// whichever one the pointer file names.
    pub fn switch(&self, dir: &Path) -> io::Result<()> {
        let name = dir
            .strip_prefix(&self.parent)
            .ok()
            .and_then(Path::to_str)
            .filter(|name| is_database(name))
            .ok_or_else(|| {
                invalid(format!(
                    "{} is not a valid database directory",
                    dir.display()
                ))
            })?;
        let next = self.parent.join(POINTER_TMP_FILE);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&next)?;
        file.write_all(name.as_bytes())?;
        file.sync_all()?;
        // The new directory's name must be durable before anything refers to it.
        sync(&self.parent)?;
        fs::rename(&next, self.parent.join(POINTER_FILE))?;
        sync(&self.parent)
    }

    /// Removes a database that is neither current nor open.
    pub fn remove(&self, dir: &Path) -> io::Result<()> {
        if dir == self.current()? {
            return Err(invalid(format!(
                "{} is the current database",
                dir.display()
            )));
        }
        remove(dir)?;
        sync(&self.parent)
    }
}

/// Returns the directory of the current database without changing anything.
///
/// Fails if that is ambiguous, so that no new database is created where one already exists.
pub fn find_current(parent: &Path) -> io::Result<PathBuf> {
    let pointer = parent.join(POINTER_FILE);
    let mut text = String::new();
    // Our names are short: more than 256 bytes need not be read.
    match File::open(&pointer).and_then(|file| file.take(256).read_to_string(&mut text)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let first = parent.join(FIRST_DB);
            if !holds_database(&first)
                && let Some(other) = names(parent)?
                    .into_iter()
                    .find(|name| is_database(name) && holds_database(&parent.join(name)))
            {
                return Err(invalid(format!(
                    "{} is missing, and {other} may be the database that it named",
                    pointer.display()
                )));
            }
            return Ok(first);
        }
        Err(error) => return Err(in_file(&pointer, &error)),
    }
    let dir = parent.join(&text);
    if !is_database(&text) || !holds_database(&dir) {
        return Err(invalid(format!(
            "{} names {text:?}, which is not a database in the same directory",
            pointer.display()
        )));
    }
    Ok(dir)
}

/// Returns whether this is a valid name for a database directory.
pub fn is_database(name: &str) -> bool {
    name == FIRST_DB || number(name, DB_PREFIX).is_some()
}

/// Returns an unused path for a checkpoint next to a database. For engines with files.
pub fn checkpoint_path(database: &Path) -> PathBuf {
    let number = NEXT_CHECKPOINT.fetch_add(1, Ordering::Relaxed);
    database.with_file_name(format!("{CHECKPOINT_PREFIX}{number}"))
}

/// Removes a checkpoint, even an unfinished one: RocksDB first creates it under a temporary name.
pub fn remove_checkpoint(dir: &Path) -> io::Result<()> {
    let mut temporary = dir.as_os_str().to_owned();
    temporary.push(".tmp");
    remove(Path::new(&temporary)).and(remove(dir))
}

/// Makes creations, renames and removals in a directory durable.
pub(crate) fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn number(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    let number: u64 = digits.parse().ok()?;
    // Only the form that we write: no sign, no leading zeros.
    (number.to_string() == digits).then_some(number)
}

fn holds_database(dir: &Path) -> bool {
    dir.join(CURRENT_FILE).exists()
}

/// The names in a directory. Names that are not UTF-8 are not ours.
fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.extend(entry?.file_name().into_string());
    }
    Ok(names)
}

/// Removes a file or a directory tree, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(in_file(path, &error)),
        _ => Ok(()),
    }
}

fn in_file(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// Creates the minimum that this module recognizes as a database.
    fn create_database(dir: &Path) {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join(CURRENT_FILE), "MANIFEST-000001\n").unwrap();
    }

    fn found(dir: &TempDir) -> Vec<String> {
        let mut names = names(dir.path()).unwrap();
        names.sort();
        names
    }

    #[test]
    fn without_a_pointer_file_the_database_is_in_the_directory_db() {
        let dir = TempDir::new().unwrap();
        let dirs = DbDirs::open(dir.path()).unwrap();
        assert_eq!(dirs.current().unwrap(), dir.path().join("db"));
        create_database(&dirs.current().unwrap());
        let dirs = DbDirs::open(dir.path()).unwrap();
        assert_eq!(dirs.current().unwrap(), dir.path().join("db"));
        assert_eq!(found(&dir), ["db"]);
    }

    #[test]
    fn the_switch_activates_the_new_database_and_the_next_start_removes_the_old_one() {
        let dir = TempDir::new().unwrap();
        create_database(&dir.path().join("db"));
        let dirs = DbDirs::open(dir.path()).unwrap();
        let (one, two) = (dirs.next_path(), dirs.next_path());
        assert_eq!(one, dir.path().join("db-1"));
        create_database(&one);
        create_database(&two);
        dirs.switch(&two).unwrap();
        assert_eq!(dirs.current().unwrap(), two);
        assert!(dirs.remove(&two).is_err());
        dirs.remove(&one).unwrap();
        assert_eq!(found(&dir), ["db", "db-2", "db.current"]);
        let dirs = DbDirs::open(dir.path()).unwrap();
        assert_eq!(found(&dir), ["db-2", "db.current"]);
        assert_eq!(dirs.next_path(), dir.path().join("db-3"));
        create_database(&dir.path().join("db-3"));
        dirs.switch(&dir.path().join("db-3")).unwrap();
        drop(DbDirs::open(dir.path()).unwrap());
        assert_eq!(found(&dir), ["db-3", "db.current"]);
    }

    #[test]
    fn unfinished_databases_are_removed_and_unknown_directories_stay() {
        let dir = TempDir::new().unwrap();
        for name in [
            "db",
            "db-1",
            "checkpoint-4",
            "checkpoint-5.tmp",
            "db-x",
            "db-01",
            "wal",
        ] {
            create_database(&dir.path().join(name));
        }
        fs::write(dir.path().join(POINTER_TMP_FILE), "db-1").unwrap();
        let dirs = DbDirs::open(dir.path()).unwrap();
        assert_eq!(dirs.current().unwrap(), dir.path().join("db"));
        assert_eq!(found(&dir), ["db", "db-01", "db-x", "wal"]);
    }

    #[test]
    fn a_missing_or_wrong_pointer_is_an_error_and_no_new_database_is_made() {
        let dir = TempDir::new().unwrap();
        create_database(&dir.path().join("db-7"));
        let lost = DbDirs::open(dir.path()).unwrap_err().to_string();
        assert!(
            lost.contains("db.current is missing, and db-7 may be"),
            "{lost}"
        );
        // An empty directory `db` is not a database: the directory is created first.
        fs::create_dir(dir.path().join("db")).unwrap();
        assert!(DbDirs::open(dir.path()).is_err());
        for text in ["db-8", "db", "", "../db-7", "db-7\n", "wal"] {
            fs::write(dir.path().join(POINTER_FILE), text).unwrap();
            let error = DbDirs::open(dir.path()).unwrap_err().to_string();
            assert!(error.contains(&format!("names {text:?}")), "{error}");
        }
        fs::write(dir.path().join(POINTER_FILE), "db-7").unwrap();
        assert!(DbDirs::open(dir.path()).is_ok());
        assert_eq!(found(&dir), ["db-7", "db.current"]);
    }

    #[test]
    fn only_a_valid_database_name_can_be_activated() {
        let dir = TempDir::new().unwrap();
        let dirs = DbDirs::open(dir.path()).unwrap();
        for name in ["x", "db-1/x", "../db-1", ""] {
            assert!(dirs.switch(&dir.path().join(name)).is_err(), "{name:?}");
        }
        assert!(found(&dir).is_empty());
    }
}

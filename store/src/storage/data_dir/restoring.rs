//! The target directory of a snapshot restore. No node can start on it until the restore is complete.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::identity::{IdentityFile, write_identity};
use super::{
    DataDirError, FORMAT, Identity, RESTORING, create_private_dir, io_error, lock,
    remove_if_exists, sync_dir, sync_parent,
};

/// A data directory that is being restored from a snapshot. Until [`RestoreDir::finish`], no node can start on it, and
/// another restore starts over.
#[derive(Debug)]
pub(crate) struct RestoreDir {
    data_dir: PathBuf,
    member: PathBuf,
    wal_dir: PathBuf,
    identity: Identity,
    /// Held for its lock.
    _lock: File,
}

impl RestoreDir {
    /// Creates the directory, or clears an incomplete restore. Any other content is an error.
    pub(crate) fn begin(
        data_dir: &Path,
        wal_dir: Option<&Path>,
        identity: Identity,
    ) -> Result<Self, DataDirError> {
        let member = data_dir.join("member");
        let marker = member.join(RESTORING);
        let is_unfinished = marker.exists() && !member.join("identity.json").exists();
        // If there is only a lock file, a restore crashed before it wrote its marker.
        if !is_unfinished
            && !contains_only(data_dir, "member", |_| {
                contains_only(&member, "lock", |_| true)
            })
        {
            require_empty(data_dir)?;
        }
        let wal_path = wal_dir.map_or_else(|| PathBuf::from("wal"), Path::to_owned);
        let wal = member.join(&wal_path);
        create_private_dir(data_dir)?;
        create_private_dir(&member)?;
        let lock = lock(&member.join("lock"), data_dir)?;
        if is_unfinished {
            let known = fs::read_to_string(&marker).map_err(|error| io_error(&marker, error))?;
            // An external WAL directory is cleared only if the incomplete restore created it.
            if wal_dir.is_some() && Path::new(&known) != wal {
                require_empty(&wal)?;
            }
            for dir in [&member.join("db"), &wal] {
                empty(dir).map_err(|error| io_error(dir, error))?;
            }
        } else if wal_dir.is_some() {
            require_empty(&wal)?;
        }
        let text = wal.as_os_str().as_encoded_bytes();
        let written = File::create(&marker).and_then(|mut file| {
            file.write_all(text)?;
            file.sync_all()
        });
        written.map_err(|error| io_error(&marker, error))?;
        sync_dir(&member).map_err(|error| io_error(&member, error))?;
        create_private_dir(&wal)?;
        create_private_dir(&member.join("db"))?;
        Ok(Self {
            data_dir: data_dir.to_owned(),
            member,
            wal_dir: wal_path,
            identity,
            _lock: lock,
        })
    }

    /// Returns the WAL directory, which is initially empty.
    pub(crate) fn wal(&self) -> PathBuf {
        self.member.join(&self.wal_dir)
    }

    /// Returns the database directory, which is initially empty.
    pub(crate) fn database(&self) -> PathBuf {
        self.member.join("db")
    }

    /// Completes the restore, so that nodes can start. The WAL and the database must be complete and durable.
    pub(crate) fn finish(self) -> Result<(), DataDirError> {
        super::boot_ids::init_restored(&self.member)?;
        for dir in [&self.wal(), &self.database(), &self.member, &self.data_dir] {
            sync_dir(dir).map_err(|error| io_error(dir, error))?;
        }
        sync_parent(&self.data_dir)?;
        sync_parent(&self.wal())?;
        let stored = IdentityFile {
            format: FORMAT,
            cluster_id: format!("{:x}", self.identity.cluster_id),
            member_id: format!("{:x}", self.identity.member_id),
            boot: 0,
            wal_dir: self.wal_dir,
            has_log: true,
            log_cluster_id: None,
            is_recovering: false,
            checksum: String::new(),
        };
        let path = self.member.join("identity.json");
        write_identity(&self.member, &stored).map_err(|error| io_error(&path, error))?;
        remove_if_exists(&self.member.join(RESTORING))?;
        sync_dir(&self.member).map_err(|error| io_error(&self.member, error))
    }
}

/// Removes the contents of a directory, if it exists. The directory itself stays, because it may be a mount point.
fn empty(dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Fails if `path` exists and is not an empty directory.
fn require_empty(path: &Path) -> Result<(), DataDirError> {
    match fs::read_dir(path) {
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => Err(DataDirError::NotEmpty(path.to_owned())),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            Err(DataDirError::NotEmpty(path.to_owned()))
        }
        Err(error) => Err(io_error(path, error)),
    }
}

/// Returns whether the only entry of a directory has this name and satisfies `accepts`.
fn contains_only(dir: &Path, name: &str, accepts: impl FnOnce(&Path) -> bool) -> bool {
    let Ok(mut entries) = fs::read_dir(dir) else {
        return false;
    };
    let first = entries.next().and_then(Result::ok);
    entries.next().is_none()
        && first.is_some_and(|entry| entry.file_name() == *name && accepts(&entry.path()))
}

//! Recovery of a data directory into a new cluster. No node can start on it while the recovery is in progress.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::identity::{
    IdentityFile, parse_identity, parse_log_cluster_id, read_identity, write_identity_on_full_disk,
};
use super::{
    DataDirError, Identity, QUARANTINED, contains_wal, existing_database, io_error, lineage, lock,
    quarantined, reject_foreign, remove_if_exists, supersede, sync_dir, try_lock,
};
use crate::storage::peer_progress;

/// The data directory of a stopped member, opened for inspection or recovery.
///
/// WAL segments contain the ID of the cluster that they were created for. They are left unchanged, because each can be
/// 64 MiB and several cannot be rewritten atomically. The directory therefore records that ID next to the new one.
#[derive(Debug)]
pub struct RecoveryDir {
    data_dir: PathBuf,
    member: PathBuf,
    stored: IdentityFile,
    identity: Identity,
    log_cluster_id: u64,
    /// Held for its lock. `None` only if there is no lock file and nothing will be written.
    _lock: Option<File>,
}

impl RecoveryDir {
    /// Opens the directory read-only.
    pub fn inspect(data_dir: &Path) -> Result<Self, DataDirError> {
        let path = data_dir.join("member/lock");
        let lock = match File::open(&path) {
            Ok(mut file) => {
                try_lock(&mut file, &path, data_dir)?;
                Some(file)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error(&path, error)),
        };
        Self::read(data_dir, lock)
    }

    /// Opens the directory for recovery. This changes only the PID in the lock file.
    pub fn open(data_dir: &Path) -> Result<Self, DataDirError> {
        let member = data_dir.join("member");
        // Create nothing if there is no data directory.
        if !member.is_dir() {
            return Err(DataDirError::Missing(data_dir.to_owned()));
        }
        let lock = lock(&member.join("lock"), data_dir)?;
        Self::read(data_dir, Some(lock))
    }

    fn read(data_dir: &Path, lock: Option<File>) -> Result<Self, DataDirError> {
        let member = data_dir.join("member");
        let path = member.join("identity.json");
        let Some(stored) = read_identity(&path)? else {
            reject_foreign(&member)?;
            return Err(DataDirError::Missing(data_dir.to_owned()));
        };
        let dir = Self {
            data_dir: data_dir.to_owned(),
            identity: parse_identity(&path, &stored)?,
            log_cluster_id: parse_log_cluster_id(&path, &stored)?,
            member,
            stored,
            _lock: lock,
        };
        if !contains_wal(&dir.wal())? {
            return Err(if dir.stored.has_log {
                DataDirError::WalMissing(dir.wal())
            } else {
                // The first start crashed before it wrote any data.
                DataDirError::Missing(data_dir.to_owned())
            });
        }
        Ok(dir)
    }

    /// Returns the member and cluster IDs.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns the cluster ID in the WAL.
    pub fn log_cluster_id(&self) -> u64 {
        self.log_cluster_id
    }

    /// Returns the boot counter. Beginning a recovery increments it.
    pub fn boot(&self) -> u64 {
        self.stored.boot
    }

    /// Returns whether a recovery is in progress.
    pub fn has_begun(&self) -> bool {
        self.stored.is_recovering
    }

    /// Returns the reason why the member is quarantined, if it is.
    pub fn quarantined(&self) -> Result<Option<String>, DataDirError> {
        quarantined(&self.member)
    }

    /// Returns the WAL directory.
    pub fn wal(&self) -> PathBuf {
        self.member.join(&self.stored.wal_dir)
    }

    /// Returns whether the WAL is outside the data directory, so that every start needs `--wal-dir`.
    pub fn has_external_wal(&self) -> bool {
        self.stored.wal_dir != Path::new("wal")
    }

    /// Returns the database directory.
    pub fn database(&self) -> Result<PathBuf, DataDirError> {
        existing_database(&self.data_dir)
    }

    /// Durably assigns a new cluster ID. No node can start until [`RecoveryDir::finish`].
    pub fn begin(&mut self, cluster_id: u64) -> Result<(), DataDirError> {
        supersede(&self.data_dir, &lineage(&self.data_dir)?)?;
        let stored = IdentityFile {
            cluster_id: format!("{cluster_id:x}"),
            log_cluster_id: Some(format!("{:x}", self.log_cluster_id)),
            boot: self.stored.boot.saturating_add(1),
            is_recovering: true,
            ..self.stored.clone()
        };
        self.write(stored)?;
        self.identity.cluster_id = cluster_id;
        Ok(())
    }

    /// Durably removes the peer progress and the quarantine marker.
    pub fn forget_peers(&self) -> Result<(), DataDirError> {
        for file in peer_progress::FILES {
            remove_if_exists(&self.member.join(file))?;
        }
        remove_if_exists(&self.member.join(QUARANTINED))?;
        sync_dir(&self.member).map_err(|error| io_error(&self.member, error))
    }

    /// Completes the recovery, so that nodes can start again.
    pub fn finish(&mut self) -> Result<(), DataDirError> {
        let stored = IdentityFile {
            is_recovering: false,
            ..self.stored.clone()
        };
        self.write(stored)
    }

    fn write(&mut self, stored: IdentityFile) -> Result<(), DataDirError> {
        write_identity_on_full_disk(&self.member, &stored)?;
        self.stored = stored;
        Ok(())
    }
}

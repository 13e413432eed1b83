//! The data directory: its lock, format, identity and boot counter.
//!
//! ```text
//! <data-dir>/member/lock            held while a node runs; contains its PID
//! <data-dir>/member/identity.json   format, cluster ID, member ID, boot counter
//! <data-dir>/member/wal/            the WAL, unless --wal-dir is set
//! <data-dir>/member/db/             the database, unless db.current names another: see `holdfast_state::engine::dirs`
//! <data-dir>/member/starts          boot IDs
//! <data-dir>/member/remembered.json peer progress
//! <data-dir>/member/supersedes      the former clusters, after a recovery or a restore
//! <data-dir>/member/quarantined     the reason why this member is quarantined
//! <data-dir>/member/ballast         reserved space for starting on a full disk
//! <data-dir>/member/restoring       exists while a snapshot is being restored
//! ```
//!
//! A directory whose contents are in doubt is rejected. Each error names the path and a remedy.

mod boot_ids;
mod identity;
mod lineage;
mod recovering;
mod restoring;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

pub use boot_ids::BootIds;
use holdfast_state::engine::dirs;
use holdfast_state::engine::dirs::DbDirs;
use identity::{
    IdentityFile, parse_identity, parse_log_cluster_id, read_identity, write_identity_on_full_disk,
};
pub use lineage::{lineage, supersede};
pub(crate) use lineage::{superseded, superseded_message};
pub use recovering::RecoveryDir;
pub(crate) use restoring::RestoreDir;

use super::peer_progress::REPLACE_MEMBER_HINT;
use super::{disk_monitor, peer_progress};

/// Marks a directory with a restore in progress. It contains the path of the WAL.
const RESTORING: &str = "restoring";

/// Contains the reason why the member is quarantined. No node can start while this file exists.
const QUARANTINED: &str = "quarantined";

/// The format of the directory. Lower ones belong to versions that were never released.
const FORMAT: u32 = 3;

/// The delay between the ten attempts to take the lock, which a probe may be holding briefly.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The IDs of a member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub member_id: u64,
}

/// An open data directory, locked until it is dropped.
#[derive(Debug)]
pub struct DataDir {
    member: PathBuf,
    wal: PathBuf,
    db_dirs: Arc<DbDirs>,
    database: PathBuf,
    identity: Identity,
    log_cluster_id: u64,
    boot: u64,
    boot_ids: BootIds,
    is_new: bool,
    /// The identity file, as written at this start.
    stored: IdentityFile,
    warning: Option<String>,
    /// Held for its lock.
    _lock: File,
}

/// Why a data directory cannot be used. The message names the path and a remedy.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("{} is in use by {holder}; stop it first, or give this node its own data directory (--data-dir)", path.display())]
    InUse {
        /// The data directory.
        path: PathBuf,
        /// The process that holds the lock.
        holder: String,
    },
    /// The process has no write permission.
    #[error("{} is not writable for this user: {source}; change its owner to the user that runs holdfast, or choose another directory (--data-dir)", path.display())]
    NotWritable {
        /// The directory or file.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// The file system is read-only.
    #[error("{} is on a file system that is mounted read-only; mount it writable, or choose another directory (--data-dir). If the file system became read-only by itself, it has had an error: check the kernel log (dmesg) first", .0.display())]
    ReadOnly(PathBuf),
    /// Other users have write permission.
    #[error("{} may be written by other users (mode {mode:04o}); run: chmod 700 {}", path.display(), path.display())]
    InsecurePermissions {
        /// The directory.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// A newer version wrote the directory.
    #[error("{} was written by a newer Holdfast (format {found}, this version supports {FORMAT}); start it with that version", path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The format in the file.
        found: u64,
    },
    /// A version that is no longer supported wrote the directory.
    #[error("{} was written by an older Holdfast (format {found}, this version needs {FORMAT}), and is left as it is; save a snapshot or a backup with that version, and restore it with this one", path.display())]
    OlderFormat {
        /// The file.
        path: PathBuf,
        /// The format in the file.
        found: u64,
    },
    /// The directory does not belong to Holdfast.
    #[error("{} does not belong to Holdfast (found {found}); choose another directory (--data-dir)", path.display())]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The unexpected entry.
        found: String,
    },
    /// The directory belongs to etcd.
    #[error("{} is an etcd data directory, and Holdfast cannot use it directly", .0.display())]
    EtcdDataDir(PathBuf),
    /// A required file is corrupt.
    #[error("{} is corrupt: {reason}; restore it from a backup, or move the whole directory away to start empty", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The configured WAL directory differs from the recorded one.
    #[error("the raft log of {} is kept in {}, but this start expects it in {}; set --wal-dir to the directory that contains the log", path.display(), recorded.display(), requested.display())]
    WalDirMismatch {
        /// The data directory.
        path: PathBuf,
        /// The recorded WAL directory.
        recorded: PathBuf,
        /// The configured WAL directory.
        requested: PathBuf,
    },
    /// The WAL existed before and is missing.
    #[error("there is no log in {}, although this member kept its raft log there. The log may hold the only copy of acknowledged writes. Is the disk mounted? If the log is lost and there are other members, {REPLACE_MEMBER_HINT}. If there are none, restore the data directory and the log from the same backup, or move the data directory away to start empty", .0.display())]
    WalMissing(PathBuf),
    /// The WAL was replaced by an older copy.
    #[error("the log in {} is an old copy: this member ran again after the copy was made, and writes that it acknowledged since then are missing. Put the newest log back. If it is lost and there are other members, {REPLACE_MEMBER_HINT}. If there are none, restore the data directory and the log from the same backup", .0.display())]
    StaleWal(PathBuf),
    /// There is no data directory.
    #[error("no data directory at {}; specify the directory of a node that has run (--data-dir)", .0.display())]
    Missing(PathBuf),
    /// The member is quarantined.
    #[error("this member ({member_id:x}) is quarantined: {reason}. It does not participate in the cluster or serve requests, and its data directory is left unchanged. {}", quarantine_advice(path, *member_id, reason))]
    Quarantined {
        /// The data directory.
        path: PathBuf,
        /// The member ID.
        member_id: u64,
        /// The reason for the quarantine.
        reason: String,
    },
    /// The directory is a copy, and the operator has not confirmed that it is the latest one.
    #[error("{}, the data directory of member {member_id:x}, was copied here since the last start. If the original was still used after it was copied, acknowledged writes can be lost. If this is the newest copy, and the original will never be started again, start once more with --accept-copied-data={token}. If not, remove this member from the cluster (etcdctl member remove {member_id:x}), add it as a new one (etcdctl member add), and start it with a new data directory and --initial-cluster-state=existing; keep this directory until you are sure that no data is missing", path.display())]
    Copied {
        /// The data directory.
        path: PathBuf,
        /// The member ID.
        member_id: u64,
        /// The token that confirms this copy. Every copy has a different one.
        token: String,
    },
    /// A restore was interrupted.
    #[error("a restore of a snapshot into {} was not finished; run it again", .0.display())]
    RestoreIncomplete(PathBuf),
    /// A recovery was interrupted.
    #[error("a recovery of {} was not finished; run it again: holdfast recover --data-dir {}", .0.display(), .0.display())]
    RecoveryIncomplete(PathBuf),
    /// A restore requires a new or empty directory.
    #[error("{} is not empty, and a restore never overwrites anything; choose another directory, or move this one away", .0.display())]
    NotEmpty(PathBuf),
    /// Any other I/O error.
    #[error("cannot use {}: {source}", path.display())]
    Io {
        /// The directory or file.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
}

/// Returns the WAL directory of a stopped node, for read-only tools. Takes no lock.
pub fn existing_wal(data_dir: &Path, wal_dir: Option<&Path>) -> Result<PathBuf, DataDirError> {
    let member = data_dir.join("member");
    let path = member.join("identity.json");
    match read_identity(&path)? {
        Some(stored) => Ok(wal_dir.map_or_else(|| member.join(stored.wal_dir), Path::to_owned)),
        None => Err(DataDirError::Missing(data_dir.to_owned())),
    }
}

/// Returns the database directory of a stopped node, for read-only tools. Takes no lock.
pub fn existing_database(data_dir: &Path) -> Result<PathBuf, DataDirError> {
    let member = data_dir.join("member");
    dirs::find_current(&member).map_err(|error| db_dirs_error(&member, error))
}

/// Returns whether the directory is marked as quarantined.
pub fn is_quarantined(data_dir: &Path) -> bool {
    data_dir.join("member").join(QUARANTINED).exists()
}

/// Describes the process that holds the directory's lock, if a node is running.
pub fn lock_holder(data_dir: &Path) -> Option<String> {
    let mut lock = File::open(data_dir.join("member/lock")).ok()?;
    match lock.try_lock_shared() {
        Ok(()) => None,
        Err(_) => Some(describe_holder(&mut lock)),
    }
}

impl DataDir {
    /// Opens a data directory and increments its boot counter. A missing directory is created with the identity that
    /// `bootstrap` returns.
    ///
    /// The new boot counter is durable on return, so no two boots share one. A copied directory is rejected unless
    /// `accepted` is its token.
    pub fn open<E: From<DataDirError>>(
        data_dir: &Path,
        wal_dir: Option<&Path>,
        accepted: Option<&str>,
        bootstrap: impl FnOnce() -> Result<Identity, E>,
    ) -> Result<Self, E> {
        let member = data_dir.join("member");
        let path = member.join("identity.json");
        // Validate before creating anything, so that a failed start leaves nothing behind.
        let found = if member.exists() {
            read_identity(&path)?
        } else {
            None
        };
        if found.is_none() {
            reject_foreign(&member)?;
        }
        reject_recovering(data_dir, found.as_ref())?;
        let identity = match &found {
            Some(stored) => parse_identity(&path, stored)?,
            None => bootstrap()?,
        };
        let mut warning = create_private_dir(data_dir)?;
        create_private_dir(&member)?;
        // A lock file that is new because the old one was deleted does not indicate a copy.
        let had_lock = member.join("lock").exists();
        let lock = lock(&member.join("lock"), data_dir)?;

        // Read again: another process may have used the directory before the lock was taken.
        let found = read_identity(&path)?;
        reject_recovering(data_dir, found.as_ref())?;
        reject_quarantined(data_dir, identity.member_id)?;
        let history = boot_ids::BootHistory::read(&member)?;
        if let Some(token) = history
            .copy_token(&lock)
            .filter(|_| had_lock && found.is_some())
        {
            // A copy is dangerous only if the member has had peers.
            if member.join(peer_progress::FILE).exists() && accepted != Some(&*token) {
                return Err(DataDirError::Copied {
                    path: data_dir.to_owned(),
                    member_id: identity.member_id,
                    token,
                }
                .into());
            }
            warning = Some(format!(
                "{} was copied here since the last start; it lacks any writes that the original accepted later",
                data_dir.display()
            ));
        }
        let requested = wal_dir.map_or_else(|| PathBuf::from("wal"), Path::to_owned);
        let (identity, boot) = match &found {
            Some(stored) => {
                if member.join(&stored.wal_dir) != member.join(&requested) {
                    let (recorded, requested) =
                        (member.join(&stored.wal_dir), member.join(&requested));
                    return Err(DataDirError::WalDirMismatch {
                        path: data_dir.to_owned(),
                        recorded,
                        requested,
                    }
                    .into());
                }
                let wal = member.join(&requested);
                if stored.has_log && !contains_wal(&wal)? {
                    return Err(DataDirError::WalMissing(wal).into());
                }
                let boot = stored
                    .boot
                    .checked_add(1)
                    .ok_or_else(|| DataDirError::Corrupt {
                        path: path.clone(),
                        reason: "its boot counter is too large".to_owned(),
                    })?;
                (parse_identity(&path, stored)?, boot)
            }
            None => (identity, 1),
        };
        let wal = member.join(&requested);
        if history.is_wal_stale(&wal)? {
            return Err(DataDirError::StaleWal(wal).into());
        }
        create_private_dir(&wal)?;
        let db_dirs = DbDirs::open(&member).map_err(|error| db_dirs_error(&member, error))?;
        let database = db_dirs
            .current()
            .map_err(|error| db_dirs_error(&member, error))?;
        create_private_dir(&database)?;
        // A restore writes the identity file last, so any restore is complete.
        remove_if_exists(&member.join(RESTORING))?;
        let log_cluster_id = found
            .as_ref()
            .and_then(|found| found.log_cluster_id.clone());
        let stored = IdentityFile {
            format: FORMAT,
            cluster_id: format!("{:x}", identity.cluster_id),
            member_id: format!("{:x}", identity.member_id),
            boot,
            wal_dir: requested,
            has_log: found.as_ref().is_some_and(|found| found.has_log),
            log_cluster_id,
            is_recovering: false,
            checksum: String::new(),
        };
        let log_cluster_id = parse_log_cluster_id(&path, &stored)?;
        let boot_ids = history.add(&member, &wal, &lock)?;
        write_identity_on_full_disk(&member, &stored)?;
        sync_dir(data_dir).map_err(|error| io_error(data_dir, error))?;
        if found.is_none() {
            sync_parent(data_dir)?;
            sync_parent(&wal)?;
        }
        Ok(Self {
            member,
            wal,
            db_dirs: Arc::new(db_dirs),
            database,
            identity,
            log_cluster_id,
            boot,
            boot_ids,
            is_new: found.is_none(),
            stored,
            warning,
            _lock: lock,
        })
    }

    /// Durably records that a WAL exists. Call this before any entry in it is acknowledged.
    pub fn mark_wal_created(&self) -> Result<(), DataDirError> {
        if self.stored.has_log {
            return Ok(());
        }
        let stored = IdentityFile {
            has_log: true,
            ..self.stored.clone()
        };
        write_identity_on_full_disk(&self.member, &stored)
    }

    /// Returns the member and cluster IDs.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Returns the cluster ID in the WAL segments, which a recovery does not change.
    pub fn log_cluster_id(&self) -> u64 {
        self.log_cluster_id
    }

    /// Returns how many times the directory has been opened, including this time.
    pub fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns the IDs of all boots, including this one.
    pub fn boot_ids(&self) -> &BootIds {
        &self.boot_ids
    }

    /// Returns a function that durably marks the member as quarantined. After that, no node can start in the directory.
    pub fn quarantine(&self) -> impl Fn(&str) + Send + Sync + use<> {
        let member = self.member.clone();
        move |reason| {
            let written = File::create(member.join(QUARANTINED)).and_then(|mut file| {
                writeln!(file, "{reason}")?;
                file.sync_all()?;
                sync_dir(&member)
            });
            if let Err(error) = written {
                tracing::error!(%error, "cannot write the quarantine marker to the data directory");
            }
        }
    }

    /// Returns whether this start created the directory.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the WAL directory.
    pub fn wal(&self) -> &Path {
        &self.wal
    }

    /// Returns the member directory, which holds everything except an external WAL.
    pub fn member(&self) -> &Path {
        &self.member
    }

    /// Returns the database directory as of startup.
    pub fn database(&self) -> &Path {
        &self.database
    }

    /// Returns the handle that tracks and switches the current database directory.
    pub fn db_dirs(&self) -> &Arc<DbDirs> {
        &self.db_dirs
    }

    /// Returns a non-fatal problem that the operator should fix.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }
}

fn remove_if_exists(path: &Path) -> Result<(), DataDirError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path, error)),
        _ => Ok(()),
    }
}

/// Creates a directory with mode 0700. Rejects one that others can write to, and returns a warning if they can read it.
fn create_private_dir(path: &Path) -> Result<Option<String>, DataDirError> {
    match DirBuilder::new().recursive(true).mode(0o700).create(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let found = "a file of that name".to_owned();
            return Err(DataDirError::Foreign {
                path: path.to_owned(),
                found,
            });
        }
        Err(error) => return Err(io_error(path, error)),
    }
    let metadata = fs::metadata(path).map_err(|error| io_error(path, error))?;
    let mode = metadata.permissions().mode() & 0o7777;
    if mode & 0o022 != 0 {
        return Err(DataDirError::InsecurePermissions {
            path: path.to_owned(),
            mode,
        });
    }
    let path = path.display();
    Ok((mode & 0o055 != 0).then(|| {
        format!("{path} may be read by other users (mode {mode:04o}); run: chmod 700 {path}")
    }))
}

fn quarantine_advice(path: &Path, member_id: u64, reason: &str) -> String {
    let path = path.display();
    match reason.contains(lineage::SUPERSEDED) {
        true => format!(
            "Add this machine to the new cluster with an empty data directory; keep {path} until you are sure that no \
             data is missing. To return to the old cluster instead, stop the members of both clusters, remove \
             member/{QUARANTINED} from the data directory of each old member, and start only the old members. \
             That loses the writes to the new cluster, and the revision goes back, so restart all clients"
        ),
        false => format!(
            "If a member with this id runs elsewhere, this directory is an old copy of that member's data directory: \
             do not start it again, and leave the other member alone. If not, check the other members first (holdfast \
             status --endpoints=...). If they are healthy, replace this member: etcdctl member remove {member_id:x}, \
             etcdctl member add, then start it with another data directory and --initial-cluster-state=existing; keep \
             {path} until you are sure that no data is missing. If they are lost, {path} may be the best copy that is \
             left: see holdfast recover --dry-run"
        ),
    }
}

fn reject_quarantined(data_dir: &Path, member_id: u64) -> Result<(), DataDirError> {
    match quarantined(&data_dir.join("member"))? {
        Some(reason) => Err(DataDirError::Quarantined {
            path: data_dir.to_owned(),
            member_id,
            reason,
        }),
        None => Ok(()),
    }
}

/// Returns the reason why the member is quarantined, if it is.
fn quarantined(member: &Path) -> Result<Option<String>, DataDirError> {
    let path = member.join(QUARANTINED);
    match fs::read(&path) {
        Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(&path, error)),
    }
}

fn reject_recovering(data_dir: &Path, found: Option<&IdentityFile>) -> Result<(), DataDirError> {
    if found.is_some_and(|found| found.is_recovering) {
        return Err(DataDirError::RecoveryIncomplete(data_dir.to_owned()));
    }
    Ok(())
}

/// Takes the directory lock and writes the PID into the lock file.
fn lock(path: &Path, data_dir: &Path) -> Result<File, DataDirError> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600);
    let mut file = options.open(path).map_err(|error| io_error(path, error))?;
    try_lock(&mut file, path, data_dir)?;
    // The PID is informational; only the lock matters.
    let written = file
        .set_len(0)
        .and_then(|()| write!(file, "{}", std::process::id()));
    match written {
        // The lock is held even if the disk is too full for the PID.
        Err(error) if !disk_monitor::is_full(&error) => Err(io_error(path, error)),
        _ => Ok(file),
    }
}

/// Locks an open file, retrying briefly.
fn try_lock(file: &mut File, path: &Path, data_dir: &Path) -> Result<(), DataDirError> {
    let mut attempts = 0;
    let locked = loop {
        attempts += 1;
        match file.try_lock() {
            // A probe for a running node holds the lock for a moment.
            Err(fs::TryLockError::WouldBlock) if attempts < 10 => {
                thread::sleep(LOCK_RETRY_INTERVAL)
            }
            locked => break locked,
        }
    };
    match locked {
        Ok(()) => Ok(()),
        Err(fs::TryLockError::WouldBlock) => {
            let holder = describe_holder(file);
            Err(DataDirError::InUse {
                path: data_dir.to_owned(),
                holder,
            })
        }
        Err(fs::TryLockError::Error(error)) => Err(io_error(path, error)),
    }
}

fn describe_holder(lock: &mut File) -> String {
    let mut text = String::new();
    let read = lock.take(32).read_to_string(&mut text);
    match (read, text.trim().parse::<u32>()) {
        (Ok(_), Ok(pid)) => format!("process {pid}"),
        _ => "another process".to_owned(),
    }
}

/// Rejects a directory with content that Holdfast did not create. The lock, empty directories and temporary file left
/// by a crash before the identity was written are accepted.
fn reject_foreign(member: &Path) -> Result<(), DataDirError> {
    let entries = match fs::read_dir(member) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_error(member, error)),
    };
    let mut names: Vec<_> = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    // Databases first, then by name, so that the error is deterministic and as helpful as possible.
    names.sort_unstable_by_key(|name| (!dirs::is_database(name), name.clone()));
    let path = member.to_owned();
    if names.iter().any(|name| name == "snap") {
        return Err(DataDirError::EtcdDataDir(path));
    }
    for name in names.iter().filter(|name| *name == RESTORING).chain(&names) {
        let has_content = || {
            fs::read_dir(member.join(name)).map_or(true, |mut content| {
                // The boot ID is written there before anything else.
                let is_start = |entry: io::Result<fs::DirEntry>| {
                    entry.is_ok_and(|entry| entry.file_name() == boot_ids::WAL_BOOT_FILE)
                };
                !content.all(is_start)
            })
        };
        match name.as_str() {
            "lock" | "starts" | "identity.json.tmp" => {}
            RESTORING => return Err(DataDirError::RestoreIncomplete(path)),
            "wal" | "db" if !has_content() => {}
            name if name == "wal" || dirs::is_database(name) => {
                let reason = format!("it is missing, but {name}/ beside it has data");
                return Err(DataDirError::Corrupt {
                    path: member.join("identity.json"),
                    reason,
                });
            }
            _ => {
                return Err(DataDirError::Foreign {
                    path,
                    found: name.clone(),
                });
            }
        }
    }
    Ok(())
}

/// Returns whether the directory exists and contains a WAL segment.
fn contains_wal(wal: &Path) -> Result<bool, DataDirError> {
    let entries = match fs::read_dir(wal) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(|error| io_error(wal, error))?,
    };
    for entry in entries {
        let name = entry.map_err(|error| io_error(wal, error))?.file_name();
        if Path::new(&name)
            .extension()
            .is_some_and(|extension| extension == "wal")
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes the entry of a new directory durable.
fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    match sync_dir(parent) {
        // A user who cannot open the parent directory cannot sync it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(|error| io_error(parent, error)),
    }
}

fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Converts an error of [`DbDirs`] into one that names the member directory.
fn db_dirs_error(member: &Path, error: io::Error) -> DataDirError {
    match error.kind() {
        io::ErrorKind::InvalidData => DataDirError::Corrupt {
            path: member.to_owned(),
            reason: error.to_string(),
        },
        _ => io_error(member, error),
    }
}

fn io_error(path: &Path, source: io::Error) -> DataDirError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied => DataDirError::NotWritable { path, source },
        io::ErrorKind::ReadOnlyFilesystem => DataDirError::ReadOnly(path),
        _ => DataDirError::Io { path, source },
    }
}

#[cfg(test)]
mod tests;

//! The data folder: its lock, its format, whose data it holds, and how often it was opened.
//!
//! ```text
//! <data-dir>/member/lock            held while a node runs; names its process
//! <data-dir>/member/identity.json   format, cluster, member, boot counter
//! <data-dir>/member/wal/            the raft log (or elsewhere: --wal-dir)
//! <data-dir>/member/db/             the database, or another one that db.current names: see `holdfast_state::engine::dirs`
//! <data-dir>/member/starts          a random number for each start
//! <data-dir>/member/remembered.json what other members were seen to have
//! <data-dir>/member/quarantined     why this member may not take part any more
//! <data-dir>/member/ballast         space given up by a start on a full disk
//! <data-dir>/member/restoring       while a snapshot is restored into the folder
//! ```
//!
//! If it is unclear what a folder holds, the folder is refused. Each refusal names the path and says what to do.

mod identity;
mod recovering;
mod restoring;
mod starts;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use holdfast_state::engine::dirs;
use holdfast_state::engine::dirs::DbDirs;
use identity::{Stored, identity_of, log_cluster_of, read_identity, write_identity_on_full_disk};
pub use recovering::Recovering;
pub use restoring::Restoring;
pub use starts::Starts;

use super::peer_progress::REPLACE;
use super::{disk_monitor, peer_progress};

/// Marks a folder whose restore is under way; holds the path of its log.
const RESTORING: &str = "restoring";

/// A file that tells people why the member may not take part any more. While it is there, no node starts in the folder.
const QUARANTINED: &str = "quarantined";

/// The newest format of the folder that this program knows: the format of a recovered folder (see [`Recovering`]).
pub const FORMAT: u32 = 2;

/// The format of any other folder.
const FIRST_FORMAT: u32 = 1;

/// How long a start waits, ten times, for somebody who only looks at the lock.
const LOOK: Duration = Duration::from_millis(10);

/// The ids of a member and of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster_id: u64,
    /// The member.
    pub member_id: u64,
}

/// An open data folder, locked until it is dropped.
#[derive(Debug)]
pub struct DataDir {
    member: PathBuf,
    wal: PathBuf,
    place: Arc<DbDirs>,
    database: PathBuf,
    identity: Identity,
    log_cluster_id: u64,
    boot: u64,
    starts: Starts,
    is_new: bool,
    /// The identity file, as written at this start.
    stored: Stored,
    warning: Option<String>,
    /// Held for its lock.
    _lock: File,
}

/// Why a data folder cannot be used. The text names the path and what to do.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process has it.
    #[error("{} is in use by {holder}; stop that one first, or give this node a data folder of its own (--data-dir)", path.display())]
    InUse {
        /// The folder.
        path: PathBuf,
        /// Who holds the lock.
        holder: String,
    },
    /// The process may not write there.
    #[error("{} is not writable for this user: {source}; make it belong to the user that runs holdfast, or choose another folder (--data-dir)", path.display())]
    NotWritable {
        /// The folder or file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// Nobody may write there.
    #[error("{} is on a file system that is mounted read-only; mount it writable, or choose another folder (--data-dir). If the file system became read-only by itself, it has had an error: look at the kernel's log (dmesg) first", .0.display())]
    ReadOnly(PathBuf),
    /// Other users may change the data.
    #[error("{} may be written by other users (mode {mode:04o}); run: chmod 700 {}", path.display(), path.display())]
    TooOpen {
        /// The folder.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// A later version wrote it.
    #[error("{} was written by a newer Holdfast (format {found}, this one knows {FORMAT}); start it with that version", path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The format it names.
        found: u64,
    },
    /// Not a folder of ours.
    #[error("{} does not belong to Holdfast (found {found}); choose another folder (--data-dir)", path.display())]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// What was found in it.
        found: String,
    },
    /// The folder of an etcd.
    #[error("{} is the data folder of an etcd, and Holdfast cannot use it directly", .0.display())]
    OfEtcd(PathBuf),
    /// A file that is needed to use the data cannot be read.
    #[error("{} is damaged: {reason}; restore it from a backup, or move the whole folder away to start empty", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The log is elsewhere than this start says.
    #[error("the raft log of {} is kept in {}, but this start expects it in {}; set --wal-dir to the folder that has the log", path.display(), kept.display(), asked.display())]
    OtherWal {
        /// The data folder.
        path: PathBuf,
        /// Where the log is.
        kept: PathBuf,
        /// Where this start looks for it.
        asked: PathBuf,
    },
    /// The log that was there is gone.
    #[error("there is no log in {}, although this member kept its raft log there. The log may be the only place with acknowledged writes. Is the disk mounted? If the log is lost and there are other members, {REPLACE}. If there are none, restore data folder and log from the same backup, or move the data folder away to start empty", .0.display())]
    LogMissing(PathBuf),
    /// The log was copied back.
    #[error("the log in {} is an old copy: this member ran again after the copy was made, and writes that it acknowledged since then are missing. Put the newest log back. If it is lost and there are other members, {REPLACE}. If there are none, restore data folder and log from the same backup", .0.display())]
    OlderLog(PathBuf),
    /// No data there.
    #[error("no data folder at {}; name the folder of a node that has run (--data-dir)", .0.display())]
    Missing(PathBuf),
    /// The member may not take part in its cluster any more.
    #[error("this member ({member_id:x}) is quarantined: {reason}. It takes no part in the cluster and serves nothing, and its data folder stays as it is. If a member with this id runs elsewhere, this folder is an old copy of that member's folder: do not start it again, and leave the other member alone. If not, check the other members first (holdfast status --endpoints=...). If they are healthy, replace this member: etcdctl member remove {member_id:x}, etcdctl member add, then start it with another data folder and --initial-cluster-state=existing; keep {path} until you are sure that no data is missing. If they are lost, {path} may be the best copy that is left: see holdfast recover --dry-run", path = path.display())]
    Quarantined {
        /// The folder.
        path: PathBuf,
        /// The member.
        member_id: u64,
        /// Why.
        reason: String,
    },
    /// The folder is a copy, and the operator has not confirmed that it is the newest one.
    #[error("{}, the folder of member {member_id:x}, was copied here since the last start. If the original was still used after it was copied, acknowledged writes can be lost. If this is the newest copy, and the original will never be started again, start once more with --accept-copied-data={token}. If not, remove this member from the cluster (etcdctl member remove {member_id:x}), add it as a new one (etcdctl member add), and start it with a new data folder and --initial-cluster-state=existing; keep this folder until you are sure that no data is missing", path.display())]
    Copied {
        /// The folder.
        path: PathBuf,
        /// Whose it is.
        member_id: u64,
        /// What the operator passes to confirm this copy. Another copy has another token.
        token: String,
    },
    /// A restore was cut short.
    #[error("a restore of a snapshot into {} was not finished; run it again", .0.display())]
    Unfinished(PathBuf),
    /// A recovery was cut short.
    #[error("a recovery of {} was not finished; run it again: holdfast recover --data-dir {}", .0.display(), .0.display())]
    Recovering(PathBuf),
    /// A restore needs a new or empty folder.
    #[error("{} is not empty, and a restore never overwrites anything; choose another folder, or move this one away", .0.display())]
    NotEmpty(PathBuf),
    /// The disk failed.
    #[error("cannot use {}: {source}", path.display())]
    Io {
        /// The folder or file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
}

/// Where a stopped node's log is, for tools that only read. Takes no lock.
pub fn existing_wal(data_dir: &Path, wal_dir: Option<&Path>) -> Result<PathBuf, DataDirError> {
    let member = data_dir.join("member");
    let path = member.join("identity.json");
    match read_identity(&path)? {
        Some(stored) => Ok(wal_dir.map_or_else(|| member.join(stored.wal_dir), Path::to_owned)),
        None => Err(DataDirError::Missing(data_dir.to_owned())),
    }
}

/// Where a stopped node's database is, for tools that only read. Takes no lock.
pub fn existing_database(data_dir: &Path) -> Result<PathBuf, DataDirError> {
    let member = data_dir.join("member");
    dirs::find_current(&member).map_err(|error| in_place(&member, error))
}

/// Whether the folder says that its member may not take part any more.
pub fn is_quarantined(data_dir: &Path) -> bool {
    data_dir.join("member").join(QUARANTINED).exists()
}

/// The process that holds the folder's lock, if a node is running.
pub fn holder(data_dir: &Path) -> Option<String> {
    let mut lock = File::open(data_dir.join("member/lock")).ok()?;
    match lock.try_lock_shared() {
        Ok(()) => None,
        Err(_) => Some(name_of_holder(&mut lock)),
    }
}

impl DataDir {
    /// Opens a folder and counts the start. If there is no folder, it is made for the member that `bootstrap` names.
    ///
    /// The raised boot counter is durable on return: no two starts have the same. A copy of a member's folder is
    /// refused, unless `accepted` names it.
    pub fn open<E: From<DataDirError>>(
        data_dir: &Path,
        wal_dir: Option<&Path>,
        accepted: Option<&str>,
        bootstrap: impl FnOnce() -> Result<Identity, E>,
    ) -> Result<Self, E> {
        let member = data_dir.join("member");
        let path = member.join("identity.json");
        // Check before anything is made: a refused start leaves no trace.
        let found = if member.exists() {
            read_identity(&path)?
        } else {
            None
        };
        if found.is_none() {
            refuse_foreign(&member)?;
        }
        refuse_recovering(data_dir, found.as_ref())?;
        let identity = match &found {
            Some(stored) => identity_of(&path, stored)?,
            None => bootstrap()?,
        };
        let mut warning = make_folder(data_dir)?;
        make_folder(&member)?;
        // A lock file that is new because somebody removed the old one does not mean that the folder was copied.
        let had_lock = member.join("lock").exists();
        let lock = lock(&member.join("lock"), data_dir)?;

        // Read again: another process may have used the folder before this one got the lock.
        let found = read_identity(&path)?;
        refuse_recovering(data_dir, found.as_ref())?;
        refuse_quarantined(data_dir, identity.member_id)?;
        let past = starts::Past::read(&member)?;
        if let Some(token) = past.copied(&lock).filter(|_| had_lock && found.is_some()) {
            // Only a member that has met others can do harm to them.
            if member.join(peer_progress::FILE).exists() && accepted != Some(&*token) {
                return Err(DataDirError::Copied {
                    path: data_dir.to_owned(),
                    member_id: identity.member_id,
                    token,
                }
                .into());
            }
            warning = Some(format!(
                "{} was copied here since the last start; writes that the original took later are not in it",
                data_dir.display()
            ));
        }
        let asked = wal_dir.map_or_else(|| PathBuf::from("wal"), Path::to_owned);
        let (identity, boot) = match &found {
            Some(stored) => {
                if member.join(&stored.wal_dir) != member.join(&asked) {
                    let (kept, asked) = (member.join(&stored.wal_dir), member.join(&asked));
                    return Err(DataDirError::OtherWal {
                        path: data_dir.to_owned(),
                        kept,
                        asked,
                    }
                    .into());
                }
                let wal = member.join(&asked);
                if stored.has_log && !holds_log(&wal)? {
                    return Err(DataDirError::LogMissing(wal).into());
                }
                let boot = stored
                    .boot
                    .checked_add(1)
                    .ok_or_else(|| DataDirError::Damaged {
                        path: path.clone(),
                        reason: "its boot counter is too large".to_owned(),
                    })?;
                (identity_of(&path, stored)?, boot)
            }
            None => (identity, 1),
        };
        let wal = member.join(&asked);
        if past.has_older_log(&wal)? {
            return Err(DataDirError::OlderLog(wal).into());
        }
        make_folder(&wal)?;
        let place = DbDirs::open(&member).map_err(|error| in_place(&member, error))?;
        let database = place.current().map_err(|error| in_place(&member, error))?;
        make_folder(&database)?;
        // A restore writes the identity last. The identity is there, so the restore is complete.
        remove_if_there(&member.join(RESTORING))?;
        let log_cluster_id = found
            .as_ref()
            .and_then(|found| found.log_cluster_id.clone());
        let stored = Stored {
            format: Stored::format(log_cluster_id.as_ref()),
            cluster_id: format!("{:x}", identity.cluster_id),
            member_id: format!("{:x}", identity.member_id),
            boot,
            wal_dir: asked,
            has_log: found.as_ref().is_some_and(|found| found.has_log),
            log_cluster_id,
            is_recovering: false,
            checksum: None,
        };
        let log_cluster_id = log_cluster_of(&path, &stored)?;
        let starts = past.add(&member, &wal, &lock)?;
        write_identity_on_full_disk(&member, &stored)?;
        sync_folder(data_dir).map_err(|error| system(data_dir, error))?;
        if found.is_none() {
            sync_parent(data_dir)?;
            sync_parent(&wal)?;
        }
        Ok(Self {
            member,
            wal,
            place: Arc::new(place),
            database,
            identity,
            log_cluster_id,
            boot,
            starts,
            is_new: found.is_none(),
            stored,
            warning,
            _lock: lock,
        })
    }

    /// Remembers, durably, that there is a log. To be called before anything in it is acknowledged.
    pub fn note_log(&self) -> Result<(), DataDirError> {
        if self.stored.has_log {
            return Ok(());
        }
        let stored = Stored {
            has_log: true,
            ..self.stored.clone()
        };
        write_identity_on_full_disk(&self.member, &stored)
    }

    /// Whose data it is.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// The cluster id in the log's segments. A recovery gives the folder a new cluster id, but does not change these.
    pub fn log_cluster_id(&self) -> u64 {
        self.log_cluster_id
    }

    /// How often the folder was opened, this time included.
    pub fn boot(&self) -> u64 {
        self.boot
    }

    /// The numbers of all starts, this one included.
    pub fn starts(&self) -> &Starts {
        &self.starts
    }

    /// Returns a function that durably marks the member as quarantined. After that, no node starts in the folder.
    pub fn quarantine(&self) -> impl Fn(&str) + Send + Sync + use<> {
        let member = self.member.clone();
        move |reason| {
            let written = File::create(member.join(QUARANTINED)).and_then(|mut file| {
                writeln!(file, "{reason}")?;
                file.sync_all()?;
                sync_folder(&member)
            });
            if let Err(error) = written {
                tracing::error!(%error, "cannot note in the data folder that this member is quarantined");
            }
        }
    }

    /// Whether this start made the folder.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// The raft log's folder.
    pub fn wal(&self) -> &Path {
        &self.wal
    }

    /// The member's folder, with everything but a log that is kept elsewhere.
    pub fn member(&self) -> &Path {
        &self.member
    }

    /// The database's folder, as of the start.
    pub fn database(&self) -> &Path {
        &self.database
    }

    /// Which folder holds the database, and how another one takes its place.
    pub fn place(&self) -> &Arc<DbDirs> {
        &self.place
    }

    /// A problem that the operator should fix. The node starts anyway.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }
}

fn remove_if_there(path: &Path) -> Result<(), DataDirError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(system(path, error)),
        _ => Ok(()),
    }
}

/// Makes a folder that only its owner can use; refuses one that others can write, warns of one that others can read.
fn make_folder(path: &Path) -> Result<Option<String>, DataDirError> {
    match DirBuilder::new().recursive(true).mode(0o700).create(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let found = "a file of that name".to_owned();
            return Err(DataDirError::Foreign {
                path: path.to_owned(),
                found,
            });
        }
        Err(error) => return Err(system(path, error)),
    }
    let metadata = fs::metadata(path).map_err(|error| system(path, error))?;
    let mode = metadata.permissions().mode() & 0o7777;
    if mode & 0o022 != 0 {
        return Err(DataDirError::TooOpen {
            path: path.to_owned(),
            mode,
        });
    }
    let path = path.display();
    Ok((mode & 0o055 != 0).then(|| {
        format!("{path} may be read by other users (mode {mode:04o}); run: chmod 700 {path}")
    }))
}

fn refuse_quarantined(data_dir: &Path, member_id: u64) -> Result<(), DataDirError> {
    match quarantined(&data_dir.join("member"))? {
        Some(reason) => Err(DataDirError::Quarantined {
            path: data_dir.to_owned(),
            member_id,
            reason,
        }),
        None => Ok(()),
    }
}

/// Why a member is quarantined, if it is.
fn quarantined(member: &Path) -> Result<Option<String>, DataDirError> {
    let path = member.join(QUARANTINED);
    match fs::read(&path) {
        Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(system(&path, error)),
    }
}

fn refuse_recovering(data_dir: &Path, found: Option<&Stored>) -> Result<(), DataDirError> {
    if found.is_some_and(|found| found.is_recovering) {
        return Err(DataDirError::Recovering(data_dir.to_owned()));
    }
    Ok(())
}

/// Takes the folder's lock and writes this process into it.
fn lock(path: &Path, data_dir: &Path) -> Result<File, DataDirError> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600);
    let mut file = options.open(path).map_err(|error| system(path, error))?;
    hold(&mut file, path, data_dir)?;
    // The number is for people; the lock is what counts.
    let written = file
        .set_len(0)
        .and_then(|()| write!(file, "{}", std::process::id()));
    match written {
        // The lock holds even if the disk is too full to write the number.
        Err(error) if !disk_monitor::is_full(&error) => Err(system(path, error)),
        _ => Ok(file),
    }
}

/// Takes the lock of an open file.
fn hold(file: &mut File, path: &Path, data_dir: &Path) -> Result<(), DataDirError> {
    let mut tries = 0;
    let locked = loop {
        tries += 1;
        match file.try_lock() {
            // Whoever looks whether a node runs here holds the lock for a moment.
            Err(fs::TryLockError::WouldBlock) if tries < 10 => thread::sleep(LOOK),
            locked => break locked,
        }
    };
    match locked {
        Ok(()) => Ok(()),
        Err(fs::TryLockError::WouldBlock) => {
            let holder = name_of_holder(file);
            Err(DataDirError::InUse {
                path: data_dir.to_owned(),
                holder,
            })
        }
        Err(fs::TryLockError::Error(error)) => Err(system(path, error)),
    }
}

fn name_of_holder(lock: &mut File) -> String {
    let mut text = String::new();
    let read = lock.take(32).read_to_string(&mut text);
    match (read, text.trim().parse::<u32>()) {
        (Ok(_), Ok(pid)) => format!("process {pid}"),
        _ => "another process".to_owned(),
    }
}

/// Refuses a folder with content that no Holdfast made. A start that died before it wrote the identity leaves a lock,
/// empty folders and half a file; those are ours.
fn refuse_foreign(member: &Path) -> Result<(), DataDirError> {
    let entries = match fs::read_dir(member) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(system(member, error)),
    };
    let mut names: Vec<_> = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    // Databases first, then by name: the error is the same each time, and as helpful as possible.
    names.sort_unstable_by_key(|name| (!dirs::is_database(name), name.clone()));
    let path = member.to_owned();
    if names.iter().any(|name| name == "snap") {
        return Err(DataDirError::OfEtcd(path));
    }
    for name in names.iter().filter(|name| *name == RESTORING).chain(&names) {
        let has_content = || {
            fs::read_dir(member.join(name)).map_or(true, |mut content| {
                // A start writes its number there before anything else.
                let is_start = |entry: io::Result<fs::DirEntry>| {
                    entry.is_ok_and(|entry| entry.file_name() == starts::IN_LOG)
                };
                !content.all(is_start)
            })
        };
        match name.as_str() {
            "lock" | "starts" | "identity.json.tmp" => {}
            RESTORING => return Err(DataDirError::Unfinished(path)),
            "wal" | "db" if !has_content() => {}
            name if name == "wal" || dirs::is_database(name) => {
                let reason = format!("it is missing, but {name}/ beside it has data");
                return Err(DataDirError::Damaged {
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

/// Whether a folder is there and holds a segment of the log.
fn holds_log(wal: &Path) -> Result<bool, DataDirError> {
    let entries = match fs::read_dir(wal) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(|error| system(wal, error))?,
    };
    for entry in entries {
        let name = entry.map_err(|error| system(wal, error))?.file_name();
        if Path::new(&name)
            .extension()
            .is_some_and(|ending| ending == "wal")
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes a new folder's name durable.
fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    match sync_folder(parent) {
        // A user who may not open the parent folder cannot sync it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(|error| system(parent, error)),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Turns an error of [`DbDirs`] into one that names the member's folder.
fn in_place(member: &Path, error: io::Error) -> DataDirError {
    match error.kind() {
        io::ErrorKind::InvalidData => DataDirError::Damaged {
            path: member.to_owned(),
            reason: error.to_string(),
        },
        _ => system(member, error),
    }
}

fn system(path: &Path, source: io::Error) -> DataDirError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::PermissionDenied => DataDirError::NotWritable { path, source },
        io::ErrorKind::ReadOnlyFilesystem => DataDirError::ReadOnly(path),
        _ => DataDirError::Io { path, source },
    }
}

#[cfg(test)]
mod tests;

//! The identity file, which records the member and cluster that a data directory belongs to.

use std::cmp::Ordering;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{DataDirError, FORMAT, Identity, io_error, sync_dir};
use crate::storage::disk_monitor;

/// `identity.json`. IDs are hexadecimal, as etcd prints them. Any format change increments [`FORMAT`], so an unknown
/// field can only be corruption.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IdentityFile {
    pub(super) format: u32,
    pub(super) cluster_id: String,
    pub(super) member_id: String,
    pub(super) boot: u64,
    pub(super) wal_dir: PathBuf,
    /// Whether a WAL has been created. If it is missing afterwards, it was lost.
    pub(super) has_log: bool,
    /// The cluster ID in the WAL segments, if a recovery has since assigned a new one.
    pub(super) log_cluster_id: Option<String>,
    /// Whether a recovery is in progress. No node can start until it finishes.
    pub(super) is_recovering: bool,
    /// The checksum of the other fields.
    pub(super) checksum: String,
}

impl IdentityFile {
    /// Computes the checksum of all other fields.
    pub(super) fn sum(&self) -> Result<String, serde_json::Error> {
        let checksum = String::new();
        let fields = serde_json::to_vec(&Self {
            checksum,
            ..self.clone()
        })?;
        Ok(format!("{:08x}", crc32c::crc32c(&fields)))
    }
}

pub(super) fn read_identity(path: &Path) -> Result<Option<IdentityFile>, DataDirError> {
    #[derive(Deserialize)]
    struct Format {
        format: u64,
    }
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_error(path, error)),
    };
    let corrupt = |error: serde_json::Error| DataDirError::Corrupt {
        path: path.to_owned(),
        reason: error.to_string(),
    };
    // Check the format first: another one may have different fields.
    let Format { format } = serde_json::from_slice(&text).map_err(corrupt)?;
    let (found, file) = (format, path.to_owned());
    match found.cmp(&FORMAT.into()) {
        Ordering::Greater => return Err(DataDirError::NewerFormat { path: file, found }),
        Ordering::Less => return Err(DataDirError::OlderFormat { path: file, found }),
        Ordering::Equal => {}
    }
    let stored: IdentityFile = serde_json::from_slice(&text).map_err(corrupt)?;
    let sum = stored.sum().map_err(corrupt)?;
    if stored.checksum != sum {
        return Err(DataDirError::Corrupt {
            path: path.to_owned(),
            reason: "its checksum does not match".to_owned(),
        });
    }
    Ok(Some(stored))
}

pub(super) fn parse_identity(path: &Path, stored: &IdentityFile) -> Result<Identity, DataDirError> {
    Ok(Identity {
        cluster_id: id(path, &stored.cluster_id)?,
        member_id: id(path, &stored.member_id)?,
    })
}

/// Returns the cluster ID in the WAL segments.
pub(super) fn parse_log_cluster_id(
    path: &Path,
    stored: &IdentityFile,
) -> Result<u64, DataDirError> {
    let named = stored.log_cluster_id.as_ref();
    id(path, named.unwrap_or(&stored.cluster_id))
}

fn id(path: &Path, text: &str) -> Result<u64, DataDirError> {
    match u64::from_str_radix(text, 16) {
        Ok(id) if id != 0 => Ok(id),
        _ => Err(DataDirError::Corrupt {
            path: path.to_owned(),
            reason: format!("{text:?} is not an id"),
        }),
    }
}

/// Adds the checksum and replaces the file atomically.
pub(super) fn write_identity(member: &Path, stored: &IdentityFile) -> io::Result<()> {
    let temporary = member.join("identity.json.tmp");
    let stored = IdentityFile {
        checksum: stored.sum()?,
        ..stored.clone()
    };
    let mut text = serde_json::to_vec_pretty(&stored)?;
    text.push(b'\n');
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(&text)?;
    file.sync_all()?;
    fs::rename(&temporary, member.join("identity.json"))?;
    sync_dir(member)
}

/// Like [`write_identity`], but releases the ballast if the disk is full.
pub(super) fn write_identity_on_full_disk(
    member: &Path,
    stored: &IdentityFile,
) -> Result<(), DataDirError> {
    let mut written = write_identity(member, stored);
    if let Err(error) = &written
        && disk_monitor::is_full(error)
        && disk_monitor::release_ballast(member)
    {
        written = write_identity(member, stored);
    }
    written.map_err(|error| io_error(&member.join("identity.json"), error))
}

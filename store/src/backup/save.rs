//! Exports the state of a running member as a snapshot file.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, Write as _};
use std::path::Path;

use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::Reader;
use holdfast_state::backup::export::{self, ExportError, ExportStats};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::BackupError;

/// Memory for sorting the state; the rest is sorted on disk.
const SORT_BYTES: usize = 64 << 20;

/// The disk space that a snapshot must leave free. It exceeds what the disk monitor requires for writes.
const DISK_RESERVE_BYTES: u64 = 512 << 20;

/// The storage and cluster version written to the file. etcd 3.6 rejects newer ones, which would prevent migrating
/// back. etcd 3.7 also accepts this one, because the file format is the same.
const CLAIMED_VERSION: &str = "3.6.0";

/// Writes a snapshot with its checksum to `path`, atomically and durably. Returns its revision.
pub(crate) fn save(reader: &Reader, own: &Member, path: &Path) -> Result<i64, BackupError> {
    let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(directory).map_err(failed)?;
    let exported = export(reader, own, file.as_file_mut(), directory, || Ok(()))?;
    append_checksum(file.as_file_mut()).map_err(failed)?;
    file.persist(path).map_err(|error| failed(error.error))?;
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(failed)?;
    Ok(exported.revision)
}

fn append_checksum(file: &mut File) -> io::Result<()> {
    let (mut digest, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
    file.rewind()?;
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            length => digest.update(&buffer[..length]),
        }
    }
    file.write_all(&digest.finalize())?;
    file.sync_all()
}

/// Writes the database, without a checksum, to `out`. This blocks.
///
/// `dir` holds a temporary file, and the export fails if its volume runs low on space. `check_cancelled` is called
/// periodically, and its error aborts the export.
pub(crate) fn export(
    reader: &Reader,
    own: &Member,
    out: &mut File,
    dir: &Path,
    check_cancelled: impl Fn() -> Result<(), String>,
) -> Result<ExportStats, ExportError> {
    let options = export::Options {
        storage_version: CLAIMED_VERSION.to_owned(),
        cluster_version: CLAIMED_VERSION.to_owned(),
        initial_members: [own.clone()].into_iter().collect(),
        encode_member: attributes,
        sort_bytes: SORT_BYTES,
    };
    let mut check = || {
        check_cancelled()?;
        let space = rustix::fs::statvfs(dir).map_err(|error| error.to_string())?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        if free < DISK_RESERVE_BYTES {
            return Err(format!(
                "{} has only {free} bytes of free disk space left, and the node needs them; free as much space as \
                 the database takes",
                dir.display()
            ));
        }
        Ok(())
    };
    check().map_err(ExportError::Cancelled)?;
    let temporary = tempfile::tempfile_in(dir)?;
    let out = BufWriter::with_capacity(1 << 20, out);
    let (mut out, exported) = export::export(reader, out, &temporary, &options, &mut check)?;
    out.flush()?;
    Ok(exported)
}

/// Encodes a member as etcd stores it.
fn attributes(member: &Member) -> String {
    let mut attributes = json!({
        "id": member.id,
        "peerURLs": member.peer_urls,
    });
    // Empty fields are omitted.
    if member.is_learner {
        attributes["isLearner"] = true.into();
    }
    if !member.name.is_empty() {
        attributes["name"] = member.name.clone().into();
    }
    if !member.client_urls.is_empty() {
        attributes["clientURLs"] = member.client_urls.clone().into();
    }
    attributes.to_string()
}

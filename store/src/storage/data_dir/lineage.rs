//! The clusters that this one has superseded, by a recovery or a restore. Their members are told so when they call.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use super::identity::{parse_identity, read_identity};
use super::{DataDirError, io_error, sync_dir};

/// The file in the member directory. It has one hexadecimal cluster ID on each line.
const SUPERSEDES: &str = "supersedes";

/// Returns the words by which a member is told that its cluster was superseded.
pub(crate) fn superseded_message(cluster_id: u64) -> String {
    format!("cluster {cluster_id:x} {SUPERSEDED}")
}

pub(super) const SUPERSEDED: &str = "was superseded by a recovery or a restore";

/// Returns the IDs of the superseded clusters.
pub(crate) fn superseded(member: &Path) -> Result<Vec<u64>, DataDirError> {
    let path = member.join(SUPERSEDES);
    let parse = |line| u64::from_str_radix(line, 16).map_err(io::Error::other);
    match fs::read_to_string(&path) {
        Ok(text) => text
            .lines()
            .map(parse)
            .collect::<io::Result<_>>()
            .map_err(|error| io_error(&path, error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(io_error(&path, error)),
    }
}

/// Returns the IDs of the clusters that a data directory has superseded, and its own. The member may be running.
pub fn lineage(data_dir: &Path) -> Result<Vec<u64>, DataDirError> {
    let member = data_dir.join("member");
    let path = member.join("identity.json");
    let stored = read_identity(&path)?.ok_or_else(|| DataDirError::Missing(data_dir.to_owned()))?;
    let mut ids = superseded(&member)?;
    ids.push(parse_identity(&path, &stored)?.cluster_id);
    Ok(ids)
}

/// Durably records which clusters a data directory supersedes.
pub fn supersede(data_dir: &Path, cluster_ids: &[u64]) -> Result<(), DataDirError> {
    let member = data_dir.join("member");
    let (path, temporary) = (
        member.join(SUPERSEDES),
        member.join(SUPERSEDES).with_extension("new"),
    );
    let write = || {
        let mut file = fs::File::create(&temporary)?;
        cluster_ids
            .iter()
            .try_for_each(|id| writeln!(file, "{id:x}"))?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        sync_dir(&member)
    };
    write().map_err(|error| io_error(&path, error))
}

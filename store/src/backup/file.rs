//! A snapshot file: a database, followed by its SHA-256.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::{BackupError, Progress};

/// The length of the digest.
pub const DIGEST_LEN: usize = 32;

/// A database consists of whole sectors, so the remainder of the size shows whether a digest follows.
const SECTOR: u64 = 512;

/// Opens a file for reading.
pub fn open(path: &Path) -> Result<File, BackupError> {
    File::open(path).map_err(|error| format!("cannot open {}: {error}", path.display()).into())
}

/// Returns whether a file of this size ends in a digest.
pub fn has_digest(size: u64) -> bool {
    size % SECTOR == DIGEST_LEN as u64
}

/// Returns the digest of the database in a file. Unless `skips_hash_check` is set, it must match the trailing one.
pub fn digest(
    path: &Path,
    file: &File,
    skips_hash_check: bool,
    report: &mut dyn FnMut(Progress<'_>),
) -> Result<[u8; DIGEST_LEN], BackupError> {
    let name = path.display();
    let failed = |error: io::Error| BackupError::from(format!("cannot read {name}: {error}"));
    let size = file.metadata().map_err(failed)?.len();
    if !skips_hash_check && !has_digest(size) {
        return Err(format!(
            "{name} has no digest at its end: it is an incomplete snapshot, or a copy of a database file; \
             to use such a copy, add --skip-hash-check"
        )
        .into());
    }
    let mut digest = Sha256::new();
    let mut remaining = size
        - if has_digest(size) {
            DIGEST_LEN as u64
        } else {
            0
        };
    let mut buffer = vec![0; 1 << 20];
    let mut reader = file;
    while remaining > 0 {
        let len = usize::try_from(remaining)
            .map_or(buffer.len(), |remaining| remaining.min(buffer.len()));
        reader.read_exact(&mut buffer[..len]).map_err(failed)?;
        digest.update(&buffer[..len]);
        remaining -= len as u64;
        report(Progress::Verifying {
            bytes: size - remaining,
            total: size,
        });
    }
    let found = digest.finalize();
    if skips_hash_check {
        return Ok(found.into());
    }
    let mut expected = [0; DIGEST_LEN];
    reader.read_exact(&mut expected).map_err(failed)?;
    if found[..] != expected {
        let hex = |bytes: &[u8]| {
            bytes
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
        };
        return Err(format!(
            "{name} is corrupt: its SHA-256 is {}, but the one at its end is {}",
            hex(&found),
            hex(&expected)
        )
        .into());
    }
    Ok(found.into())
}

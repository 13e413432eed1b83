//! Snapshot files in etcd's format: a bbolt database followed by its SHA-256.

pub mod file;
pub mod restore;
pub(crate) mod save;

/// The error of an operation on a snapshot file. Its message is meant for the operator.
pub type BackupError = Box<dyn std::error::Error + Send + Sync>;

/// Progress of an operation on a snapshot file.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The checksum is being verified.
    Verifying {
        /// The bytes read so far.
        bytes: u64,
        /// The size of the file.
        total: u64,
    },
    /// The keys are being imported.
    Importing {
        /// The key versions imported so far.
        versions: u64,
        /// The bytes imported so far.
        bytes: u64,
        /// The size of the database.
        total: u64,
    },
    /// Something that the operator should know about the result.
    Note(&'a str),
}

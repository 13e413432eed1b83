//! The bbolt file format, which etcd uses for its state and snapshots. Supports only reading and bulk writing.
//!
//! A file consists of equally sized pages. Pages 0 and 1 are *meta* pages: two checksummed copies of the entry point,
//! of which the valid one with the later transaction id is used. All other pages form B+trees: *branch* pages point to
//! their children by first key, and *leaf* pages hold keys and values. A large page continues in the following pages
//! (*overflow*). A *bucket* is a separate tree, referenced by an item of its parent; a small one is stored *inline* in
//! that item's value. The *freelist* lists unused pages.
//!
//! Numbers are little-endian; the format is that of 64-bit machines, as etcd writes it.

pub mod read;
pub mod write;

use std::io;

/// First field of a meta page.
const MAGIC: u32 = 0xED0C_DAED;
/// The only version of the format.
const VERSION: u32 = 2;
/// Size of a page header: id, flags, count and overflow.
const PAGE_HEADER: usize = 16;
/// Size of an element. Leaf: flags, position, key length, value length. Branch: position, key length, page id.
const ELEMENT: usize = 16;
/// Size of a bucket header: root page and sequence number.
const BUCKET_HEADER: usize = 16;
/// Bytes of a meta page that its checksum covers.
const META_CHECKSUMMED: usize = 56;
/// Freelist page id of a file that does not persist its freelist.
const NO_FREELIST: u64 = u64::MAX;
/// Count of a freelist page whose real count is the first number in the list.
const LONG_FREELIST: u16 = 0xFFFF;
/// Leaf element flag: the value is a bucket.
const BUCKET_FLAG: u32 = 1;
/// The maximum key length.
const MAX_KEY_LEN: usize = 32 * 1024;

/// The page type; the discriminant is stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Branch = 0x01,
    Leaf = 0x02,
    Meta = 0x04,
    Freelist = 0x10,
}

/// An error while reading or writing a bbolt file.
#[derive(Debug, thiserror::Error)]
pub enum BoltError {
    /// An I/O error.
    #[error("cannot {operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// The file is not a bbolt database.
    #[error("this is not an etcd database: {0}")]
    NotBolt(String),
    /// The file is shorter than its meta page states.
    #[error("the file is truncated: expected {expected} bytes, found {found}")]
    Truncated {
        /// The expected size in bytes.
        expected: u64,
        /// The actual size in bytes.
        found: u64,
    },
    /// The file is corrupt.
    #[error("the file is corrupt at page {page}: {reason}")]
    Corrupt {
        /// The page.
        page: u64,
        /// The reason.
        reason: String,
    },
    /// An item that the format cannot hold, or that is out of order.
    #[error("an item cannot be written: {0}")]
    Unwritable(String),
}

fn read_failed(source: io::Error) -> BoltError {
    BoltError::Io {
        operation: "read the database file",
        source,
    }
}

fn write_failed(source: io::Error) -> BoltError {
    BoltError::Io {
        operation: "write the database file",
        source,
    }
}

/// 64-bit FNV-1a.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

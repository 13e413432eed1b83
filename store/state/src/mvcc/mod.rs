//! The MVCC key-value store: the index of live keys, reads, writes, history and garbage collection.

pub(crate) mod compact;
pub(crate) mod delete;
pub(crate) mod double_buffer;
pub mod engine_handle;
pub mod gc;
pub mod hash;
pub mod history;
pub mod index;
pub(crate) mod key_heads;
pub(crate) mod lease;
pub mod pagination_views;
pub mod pins;
pub(crate) mod put;
pub mod range;
pub(crate) mod read_txn;
pub mod reader;
pub mod response_budget;
pub(crate) mod scan_estimate;
pub(crate) mod sort_by_value;
pub mod two_phase_range;
pub(crate) mod txn;
pub(crate) mod work_budget;
pub(crate) mod writer;

/// A revision that no cluster reaches. A file with a higher one is corrupt, and further revisions could overflow.
pub(crate) const MAX_REVISION: i64 = 1 << 62;

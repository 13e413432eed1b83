//! Local storage of a member: the data directory, its databases, and the background work that maintains them.
//!
//! [`write_gate`] decides whether a write is accepted, based on the [`quota`] and the [`disk_monitor`]. [`compactor`]
//! schedules compactions, [`gc`] removes compacted history, and [`scrub`] verifies checksums.

pub(crate) mod compactor;
pub(crate) mod data_dir;
pub(crate) mod databases;
pub(crate) mod defragment;
pub(crate) mod disk_monitor;
pub(crate) mod gc;
pub(crate) mod instrumented;
pub(crate) mod log_pins;
pub(crate) mod peer_progress;
pub(crate) mod quota;
pub(crate) mod reclaim;
pub(crate) mod wal;
pub(crate) mod write_gate;

//! TODO

pub mod compactor;
pub mod data_dir;
pub mod databases;
pub mod disk_monitor;
pub mod fsync_latency;
pub mod gc;
pub mod instrumented;
pub mod peer_progress;
pub mod quota;
pub mod scrub;
pub mod write_gate;

//! Single-node tests with a full, corrupted or slow disk. The node never returns wrong data, and its errors are
//! actionable.

mod corruption;
mod disk;
mod disk_full;
mod dump_state;
mod snapshot_install;

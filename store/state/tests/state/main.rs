//! The state machine as a whole, on both engines.
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::cast_possible_truncation, reason = "test values are small")]

mod alarms;
mod apply;
mod auth;
mod bolt;
mod check;
mod commands;
mod compaction;
mod counting_engine;
mod dump;
mod engines;
mod etcd_files;
mod faulty_engine;
mod feature_level;
mod generate;
mod hostile_commands;
mod leases;
mod members;
mod model;
mod pagination;
mod random;
mod range;
mod read_txn;
mod repeated_writes;
mod response_size;
mod snapshot_transfer;

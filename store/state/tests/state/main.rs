//! The state machine as a whole, on both engines.
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(
    clippy::cast_possible_truncation,
    reason = "the numbers of tests are small"
)]

mod alarms;
mod apply;
mod auth;
mod check;
mod commands;
mod compaction;
mod counting;
mod dump;
mod engines;
mod etcd_files;
mod faulty;
mod feature_level;
mod generate;
mod leases;
mod members;
mod model;
mod pages;
mod random;
mod range;
mod read_txn;
mod repeated_writes;
mod response_size;
mod transfer;

//! The state machine as a whole, on both engines.
#![allow(clippy::unwrap_used, reason = "a test may fail where it stands")]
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
mod generate;
mod leases;
mod level;
mod members;
mod model;
mod pages;
mod random;
mod range;
mod read_txn;
mod room;
mod transfer;
mod twice;

//! The commands of the binary: flags, messages and exit codes.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod dev;
mod flags;
mod migrate;
mod ports;
mod takeover;
mod units;

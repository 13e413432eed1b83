//! Runs the benchmark tool against real servers.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod existing_cluster;
mod smoke;

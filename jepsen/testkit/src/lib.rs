//! What the tests of all packages share: seeds, ports, waiting, real servers and clusters, disks, faults and fuzzing.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod certificates;
mod cluster;
pub mod disk;
pub mod fault;
pub mod fuzz;
pub mod http;
mod node;
mod ports;
mod programs;
pub mod real;
mod seeds;
mod wait;

use std::io::Write as _;

pub use cluster::{Cluster, NAMES};
pub use node::{Node, Signal};
pub use ports::{free_base_port, free_port, free_ports};
pub use programs::{built, etcdctl, holdfast, tool, tools};
pub use seeds::{each_seed, from_env, noise, seed, seeds};
pub use wait::{Attempt, TIMEOUT, check, eventually, eventually_async, retry};

/// Says that a test cannot do its work on this machine. In CI, nobody would read that, so there the test fails.
pub fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "{reason}");
    // The test runner hides what `eprintln` prints in a test that passes.
    let _ = writeln!(std::io::stderr(), "SKIPPED: {reason}");
}

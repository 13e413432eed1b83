//! What the tests of all packages share: seeds, ports, the places of programs, and servers that end with their test.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod node;
mod ports;
mod programs;
mod seeds;

use std::io::Write as _;

pub use node::{Node, Signal};
pub use ports::{free_port, free_ports};
pub use programs::{built, holdfast, tool, tools};
pub use seeds::{each_seed, from_env, seed, seeds};

/// Says that a test cannot do its work on this machine. In CI, nobody would read that, so there the test fails.
pub fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "{reason}");
    // The test runner hides what `eprintln` prints in a test that passes.
    let _ = writeln!(std::io::stderr(), "SKIPPED: {reason}");
}

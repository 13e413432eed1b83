//! The fuzz targets. `make fuzz` runs them under libFuzzer, and `make test` replays their seeds and `regressions/`.
//!
//! A target is a group of harnesses with their seeds. The first line of an input names its harness, which gets the
//! rest. Structured inputs are JSON, so that one [`Mutator`] serves all targets and a failing input is readable.
#![allow(clippy::unwrap_used, reason = "a harness fails by panicking")]
#![allow(clippy::cast_possible_truncation, reason = "inputs are small")]

mod mutator;
mod seeds;
mod server;
mod targets;

use holdfast_testkit::corruption::check_output_size;
pub use mutator::Mutator;
pub use targets::{TARGETS, Target};

/// Runs one input, and panics if it shows a bug. Returns whether it names a harness.
pub fn run(input: &[u8]) -> bool {
    let (name, payload) = seeds::split(input);
    let mut harnesses = TARGETS.iter().flat_map(|target| target.harnesses);
    let found = harnesses.find(|(known, _)| known.as_bytes() == name);
    found
        .inspect(|(_, harness)| check_output_size(payload, harness))
        .is_some()
}

//! One module for each target.

mod cel;
mod codecs;
mod crd;
mod etcd;
mod kubernetes;
mod parsers;
mod patch;
mod storage;

/// Runs a payload, and panics on a bug. A decoder returns the size of its output, which must be proportional to the input.
type Harness = fn(&[u8]) -> usize;

/// Harnesses that are fuzzed together.
pub struct Target {
    /// The name for `make fuzz TARGET=`.
    pub name: &'static str,
    /// Returns valid inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
    pub(crate) harnesses: &'static [(&'static str, Harness)],
}

macro_rules! targets {
    ($($name:ident),*) => {
        [$(Target { name: stringify!($name), seeds: $name::seeds, harnesses: $name::HARNESSES }),*]
    };
}

/// All targets.
pub static TARGETS: [Target; 8] =
    targets![kubernetes, etcd, cel, crd, codecs, patch, parsers, storage];

//! Seeds for randomized tests.
//!
//! `make test` always uses the same seeds, so a failure points to the change under test. `make explore` sets `EXPLORE`,
//! which picks new seeds for each run. `SEED` reproduces one run.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};

/// The seed of each test in `make test`.
const DEFAULT_SEED: u64 = 15;

/// Reads a number from an environment variable, such as a seed or an iteration count.
#[must_use]
pub fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Returns how often to repeat something: `long` times if `LONG` is set, as in `make test-long`, or else `short` times.
#[must_use]
pub fn repetitions<T>(short: T, long: T) -> T {
    if std::env::var_os("LONG").is_some() {
        long
    } else {
        short
    }
}

/// Returns the seed for a test: `SEED`, else `FIRST_SEED`, else a random seed if `EXPLORE` is set, else a fixed one.
///
/// Prints the seed, so that a failure can be reproduced.
#[must_use]
pub fn seed() -> u64 {
    let seed = from_env("SEED")
        .or_else(|| from_env("FIRST_SEED"))
        .unwrap_or_else(|| match std::env::var_os("EXPLORE") {
            // Short enough to type.
            Some(_) => RandomState::new().hash_one(()) >> 32,
            None => DEFAULT_SEED,
        });
    eprintln!("SEED={seed}");
    seed
}

/// Returns the seeds for `runs` runs, or only `SEED` if that is set.
#[must_use]
pub fn seeds(runs: u64) -> Range<u64> {
    let first = seed();
    let runs = if from_env("SEED").is_some() { 1 } else { runs };
    first..first + runs
}

/// Like [`seeds`], but prints each seed before its run, so the last one printed is the one that failed.
pub fn each_seed(runs: u64) -> impl Iterator<Item = u64> {
    seeds(runs).inspect(|seed| eprintln!("SEED={seed}"))
}

/// Returns incompressible bytes that differ on each call.
pub fn noise(length: usize) -> Vec<u8> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let mut bytes = vec![0; length];
    StdRng::seed_from_u64(CALLS.fetch_add(1, Ordering::Relaxed)).fill_bytes(&mut bytes);
    bytes
}

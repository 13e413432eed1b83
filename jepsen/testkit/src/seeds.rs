//! The seeds of tests that choose at random.
//!
//! `make test` always takes the same seeds, so a red test means that the change under test is at fault. `make explore`
//! sets `EXPLORE`, and then each run takes others. `SEED` repeats one run.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};

/// The seed of each test in `make test`.
const FIXED: u64 = 15;

/// A number from the environment: how a run is repeated or made longer.
#[must_use]
pub fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The seed of a test: `SEED`, else `FIRST_SEED`, else the same each time or, with `EXPLORE`, another each time.
///
/// It is printed, so that a failed run can be repeated.
#[must_use]
pub fn seed() -> u64 {
    let seed = from_env("SEED")
        .or_else(|| from_env("FIRST_SEED"))
        .unwrap_or_else(|| match std::env::var_os("EXPLORE") {
            // Short enough to type.
            Some(_) => RandomState::new().hash_one(()) >> 32,
            None => FIXED,
        });
    eprintln!("SEED={seed}");
    seed
}

/// The seeds of so many runs; with `SEED`, only that one.
#[must_use]
pub fn seeds(runs: u64) -> Range<u64> {
    let first = seed();
    let runs = if from_env("SEED").is_some() { 1 } else { runs };
    first..first + runs
}

/// The same as [`seeds`], but each one is printed before its run. So a test that fails has printed the bad one last.
pub fn each_seed(runs: u64) -> impl Iterator<Item = u64> {
    seeds(runs).inspect(|seed| eprintln!("SEED={seed}"))
}

/// Bytes that do not compress. Each call returns different ones.
pub fn noise(length: usize) -> Vec<u8> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let mut bytes = vec![0; length];
    StdRng::seed_from_u64(CALLS.fetch_add(1, Ordering::Relaxed)).fill_bytes(&mut bytes);
    bytes
}

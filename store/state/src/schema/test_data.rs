//! Random keys and revisions for the tests of the column families.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use rand::Rng;
use rand::rngs::StdRng;

pub(super) fn random_key(random: &mut StdRng) -> Vec<u8> {
    let len = random.random_range(0..6);
    (0..len)
        .map(|_| {
            *[0, 1, 0x7f, 0xfe, 0xff]
                .get(random.random_range(0..5))
                .unwrap()
        })
        .collect()
}

pub(super) fn random_revision(random: &mut StdRng) -> i64 {
    if random.random_bool(0.5) {
        random.random_range(0..5)
    } else {
        random.random_range(0..=i64::MAX)
    }
}

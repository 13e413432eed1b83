//! Systematic corruptions of valid inputs, for tests of decoders. `jepsen/fuzz` searches further.

use std::path::Path;

/// The number of positions at which a long input is corrupted.
const MAX_POSITIONS: usize = 256;

/// Reads the files in `jepsen/fuzz/seeds/<name>`.
pub fn samples(name: &str) -> Vec<Vec<u8>> {
    let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/seeds");
    let files = std::fs::read_dir(seeds.join(name)).unwrap();
    let read = files.map(|file| std::fs::read(file.unwrap().path()).unwrap());
    let mut samples: Vec<_> = read.collect();
    samples.sort();
    samples
}

/// Returns the input, its truncations, and copies with one changed byte.
pub fn corruptions(input: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let positions = (0..input.len()).step_by((input.len() / MAX_POSITIONS) | 1);
    let corrupt = positions.flat_map(|at| {
        let with = |byte| [&input[..at], &[byte], &input[at + 1..]].concat();
        [
            input[..at].to_vec(),
            with(input[at] ^ 1),
            with(0),
            with(0xff),
        ]
    });
    std::iter::once(input.to_vec()).chain(corrupt)
}

/// Runs `decode`, which returns the size of its output, and checks that the output is proportional to the input.
pub fn check_output_size(input: &[u8], decode: impl Fn(&[u8]) -> usize) {
    let size = decode(input);
    assert!(
        size <= (1 << 16) + 64 * input.len(),
        "{size} bytes of output"
    );
}

/// Runs [`check_output_size`] on the [`corruptions`] of the [`samples`].
pub fn each_corruption(name: &str, decode: impl Fn(&[u8]) -> usize) {
    for sample in samples(name) {
        corruptions(&sample).for_each(|input| check_output_size(&input, &decode));
    }
}

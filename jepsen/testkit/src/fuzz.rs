//! A mutation fuzzer for the stable toolchain. Inputs are mutated corpus files and random bytes.
//!
//! Each case is determined by the seed and its number, so a seed reproduces a failure. `ITERATIONS` sets the number of
//! cases. A case that panics is saved to a file. A case that hangs or allocates gigabytes aborts the process.

use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Timeout for one case, generous enough for the slowest machines.
const CASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Address space that a test may use in addition to what it has at startup.
const MAX_EXTRA_MEMORY: u64 = 4 << 30;
/// Maximum bytes of decoder output per byte of input.
const MAX_AMPLIFICATION: usize = 64;
const MAX_RANDOM_LENGTH: usize = 300;

/// Boundary values for lengths, shifts and signs.
const INTERESTING: [u64; 16] = [
    0,
    1,
    7,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x10000,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    0x1_0000_0000,
    0x7fff_ffff_ffff_ffff,
    0x8000_0000_0000_0000,
    0xffff_ffff_ffff_ffff,
];

/// Returns the directory `tests/corpus/<name>` of the package under test.
pub fn corpus_dir(name: &str) -> PathBuf {
    // Cargo runs a test in the directory of its package.
    Path::new("tests/corpus").join(name)
}

/// Reads the files of a corpus.
pub fn files(name: &str) -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(corpus_dir(name)).expect("the corpus exists");
    let mut paths: Vec<_> = files
        .map(|file| file.expect("the directory entry is readable").path())
        .collect();
    paths.sort();
    let corpus: Vec<_> = paths
        .iter()
        .map(|path| std::fs::read(path).expect("the corpus file is readable"))
        .collect();
    assert!(!corpus.is_empty(), "no corpus for {name}");
    corpus
}

/// Replaces the corpus of a decoder.
pub fn write_corpus(name: &str, files: &[Vec<u8>]) {
    let dir = corpus_dir(name);
    std::fs::remove_dir_all(&dir).ok();
    std::fs::create_dir_all(&dir).expect("the directory can be created");
    for (index, file) in files.iter().enumerate() {
        std::fs::write(dir.join(format!("{index:02}")), file).expect("the file can be written");
    }
}

/// Runs `decode` on `executions` cases derived from the corpus `name`. `decode` returns its output size in bytes.
pub fn fuzz(name: &str, executions: u64, decode: impl Fn(&[u8]) -> usize) {
    limit_memory();
    fuzz_unlimited(name, executions, decode);
}

/// Like [`fuzz`], but without a memory limit for the process: for unit tests, which share it with many others.
pub fn fuzz_unlimited(name: &str, executions: u64, decode: impl Fn(&[u8]) -> usize) {
    let corpus = files(name);
    let generate = |seed, number| case(seed, number, &corpus);
    run(name, executions, &generate, decode);
}

/// Like [`fuzz`], but takes its cases from `generate`. Useful for formats with checksums, where most blind mutations
/// would only exercise the checksum. Returns the number of cases.
pub fn fuzz_generated(
    name: &str,
    executions: u64,
    generate: impl Fn(&mut StdRng) -> Vec<u8> + Sync,
    decode: impl Fn(&[u8]) -> usize,
) -> u64 {
    limit_memory();
    let generate = |seed, number| generate(&mut case_rng(seed, number));
    run(name, executions, &generate, decode)
}

/// Generates the input for a seed and a case number.
type Generator<'a> = dyn Fn(u64, u64) -> Vec<u8> + Sync + 'a;

fn run(
    name: &str,
    executions: u64,
    generate: &Generator<'_>,
    decode: impl Fn(&[u8]) -> usize,
) -> u64 {
    let seed = crate::seed();
    let executions = crate::from_env("ITERATIONS").unwrap_or(executions);
    eprintln!("{name}: SEED={seed}, {executions} cases");
    let (number, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            watchdog(name, &number, &is_done, &|number| generate(seed, number));
        });
        for index in 0..executions {
            number.store(index, Ordering::Relaxed);
            let input = generate(seed, index);
            let output_bytes =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| decode(&input)));
            let is_ok = output_bytes.as_ref().is_ok_and(|output_bytes| {
                *output_bytes <= (1 << 16) + MAX_AMPLIFICATION * input.len()
            });
            if !is_ok {
                is_done.store(true, Ordering::Relaxed);
                let saved = save(name, index, &input);
                panic!(
                    "{name}: SEED={seed}, case {index} returned {output_bytes:?}; input saved to {}",
                    saved.display()
                );
            }
        }
        is_done.store(true, Ordering::Relaxed);
    });
    executions
}

fn save(name: &str, number: u64, input: &[u8]) -> PathBuf {
    let path = std::env::temp_dir().join(format!("{name}-{number}"));
    std::fs::write(&path, input).expect("the case can be saved");
    path
}

/// Aborts the process if a case hangs.
fn watchdog(name: &str, number: &AtomicU64, is_done: &AtomicBool, case: &dyn Fn(u64) -> Vec<u8>) {
    let mut last = (u64::MAX, Instant::now());
    while !is_done.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(20));
        let now = number.load(Ordering::Relaxed);
        if now != last.0 {
            last = (now, Instant::now());
        } else if last.1.elapsed() > CASE_TIMEOUT {
            let saved = save(name, now, &case(now));
            eprintln!(
                "{name}: case {now} timed out; input saved to {}",
                saved.display()
            );
            std::process::abort();
        }
    }
}

/// Limits the address space, so that an excessive allocation aborts the process.
fn limit_memory() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let pages = statm
            .split(' ')
            .next()
            .and_then(|pages| pages.parse::<u64>().ok());
        let limit = pages.unwrap_or(0) * 4096 + MAX_EXTRA_MEMORY;
        let maximum = getrlimit(Resource::As).maximum;
        let current = Some(maximum.map_or(limit, |maximum| maximum.min(limit)));
        setrlimit(Resource::As, Rlimit { current, maximum }).expect("a lower limit is allowed");
    });
}

fn case_rng(seed: u64, number: u64) -> StdRng {
    StdRng::seed_from_u64(seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// Returns the input for a case number: first the unmodified corpus files, then mutations of them.
fn case(seed: u64, number: u64, corpus: &[Vec<u8>]) -> Vec<u8> {
    if let Some(file) = usize::try_from(number)
        .ok()
        .and_then(|index| corpus.get(index))
    {
        return file.clone();
    }
    let mut random = case_rng(seed, number);
    if random.random_ratio(1, 20) {
        let length = random.random_range(0..MAX_RANDOM_LENGTH);
        return (0..length).map(|_| random.random()).collect();
    }
    let mut bytes = corpus[random.random_range(0..corpus.len())].clone();
    let max_mutations = [2, 4, 12][random.random_range(0..3)];
    for _ in 0..random.random_range(1..max_mutations) {
        mutate(&mut bytes, corpus, &mut random);
    }
    bytes
}

fn mutate(bytes: &mut Vec<u8>, corpus: &[Vec<u8>], random: &mut StdRng) {
    let length = bytes.len();
    let at = random.random_range(0..=length);
    // Most fields are short, so prefer short mutations.
    let max_length = [2, 9, 64, 4096][random.random_range(0..4)].min(length - at + 1);
    let end = at + random.random_range(0..max_length);
    match random.random_range(0..10) {
        0 if length > 0 => bytes[at % length] ^= 1 << random.random_range(0..8),
        1 if length > 0 => bytes[at % length] = random.random(),
        2 => bytes.truncate(at),
        3 => drop(bytes.drain(at..end)),
        4 => {
            let copy = bytes[at..end].to_vec();
            let to = random.random_range(0..=length);
            bytes.splice(to..to, copy);
        }
        5 => {
            let other = &corpus[random.random_range(0..corpus.len())];
            let from = random.random_range(0..=other.len());
            bytes.splice(at.., other[from..].iter().copied());
        }
        6 => {
            let filler = [0, 0xff, b'9', b'{', random.random()][random.random_range(0..5)];
            let count = random.random_range(0..40);
            bytes.splice(at..at, std::iter::repeat_n(filler, count));
        }
        7 if length > 0 => {
            let step = random.random_range(1..5);
            let byte = &mut bytes[at % length];
            *byte = if random.random() {
                byte.wrapping_add(step)
            } else {
                byte.wrapping_sub(step)
            };
        }
        _ => {
            // Overwrite a field, or insert before it.
            let new = number(random);
            let replaced = if random.random() {
                new.len().min(length - at)
            } else {
                0
            };
            bytes.splice(at..at + replaced, new);
        }
    }
}

/// Returns a boundary value, encoded as little-endian, big-endian, decimal or varint.
fn number(random: &mut StdRng) -> Vec<u8> {
    let delta = random.random_range(0..3_u64).wrapping_sub(1);
    let number = INTERESTING[random.random_range(0..INTERESTING.len())].wrapping_add(delta);
    let width = [1, 2, 4, 8][random.random_range(0..4)];
    match random.random_range(0..4) {
        0 => number.to_le_bytes()[..width].to_vec(),
        1 => number.to_be_bytes()[8 - width..].to_vec(),
        2 => number.to_string().into_bytes(),
        _ => {
            let (mut rest, mut varint) = (number, Vec::new());
            while rest >= 0x80 {
                varint.push((rest & 0x7f) as u8 | 0x80);
                rest >>= 7;
            }
            varint.push((rest & 0x7f) as u8);
            varint
        }
    }
}

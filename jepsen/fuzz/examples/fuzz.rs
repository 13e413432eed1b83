//! The libFuzzer program, which `run.sh` builds and runs. With a file as its argument, it runs only that input.
#![no_main]

use std::env::var;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::LazyLock;

use holdfast_fuzz::{Mutator, TARGETS};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

static SEEDS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let name = var("FUZZ_TARGET").unwrap_or_default();
    let Some(target) = TARGETS.iter().find(|target| target.name == name) else {
        let names = TARGETS.each_ref().map(|target| target.name);
        eprintln!(
            "Unknown target {name:?}. The targets are: {}",
            names.join(" ")
        );
        std::process::exit(2);
    };
    (target.seeds)()
});

static MUTATOR: LazyLock<Mutator> = LazyLock::new(|| Mutator::new(&SEEDS, fuzzer_mutate));

fn write_seeds() {
    let Ok(corpus) = var("FUZZ_CORPUS") else {
        return;
    };
    for (number, seed) in SEEDS.iter().enumerate() {
        std::fs::write(format!("{corpus}/seed-{number}"), seed).expect("the corpus is writable");
    }
}

/// Keeps the current input in a file, because a stack overflow kills the process before libFuzzer can save it.
fn save(input: &[u8]) -> std::io::Result<()> {
    static FILE: LazyLock<Option<File>> =
        LazyLock::new(|| File::create(var("FUZZ_CORPUS").ok()? + "/../last-input").ok());
    let Some(file) = &*FILE else {
        return Ok(());
    };
    file.write_all_at(input, 0)?;
    file.set_len(input.len() as u64)
}

fuzz_target!(init: write_seeds(), |input: &[u8]| {
    save(input).expect("the input can be saved");
    holdfast_fuzz::run(input);
});

fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let mutated = MUTATOR.mutate(&data[..size], seed);
    if mutated.len() > max_size {
        return fuzzer_mutate(data, size, max_size);
    }
    data[..mutated.len()].copy_from_slice(&mutated);
    mutated.len()
});

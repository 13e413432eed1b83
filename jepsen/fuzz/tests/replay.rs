//! Runs the fuzz targets on fixed inputs.

use std::panic::catch_unwind;

use holdfast_fuzz::{TARGETS, run};
use holdfast_testkit::corruption::corruptions;

fn seeds(name: &str) -> Vec<Vec<u8>> {
    let target = TARGETS.iter().find(|target| target.name == name);
    (target.expect("the target exists").seeds)()
}

#[test]
fn inputs_that_once_failed() {
    for file in std::fs::read_dir("regressions").unwrap() {
        let path = file.unwrap().path();
        eprintln!("{}", path.display());
        assert!(run(&std::fs::read(path).unwrap()), "unknown harness");
    }
}

#[test]
fn the_seeds_of_every_target() {
    for seed in TARGETS.iter().flat_map(|target| (target.seeds)()) {
        let result = catch_unwind(|| run(&seed));
        assert!(matches!(result, Ok(true)), "{}", seed.escape_ascii());
    }
}

#[test]
fn corrupt_logs_databases_and_snapshots() {
    for seed in seeds("storage") {
        for input in corruptions(&seed) {
            run(&input);
        }
    }
}

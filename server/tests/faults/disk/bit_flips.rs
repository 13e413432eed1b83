//! Flips one random bit in one file. The node must either detect it or be unaffected.
//!
//! `SEED` replays a run, and `FLIPS` sets the number of flips.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::faults::disk::template::{Outcome, Template, file_name, files, flip, outcome};

/// Classifies a file, for sampling and statistics.
fn kind(file: &Path) -> &'static str {
    let name = file_name(file);
    match &*name {
        "identity.json" | "lock" | "CURRENT" | "IDENTITY" | "LOCK" => match &*name {
            "identity.json" => "identity.json",
            "CURRENT" => "CURRENT",
            _ => "lock or name",
        },
        "ballast" => "ballast",
        _ if name.ends_with(".wal") => "log segment",
        _ if name.ends_with(".sst") => "table",
        _ if name.starts_with("MANIFEST") => "manifest",
        _ if name.starts_with("OPTIONS") => "options",
        _ => "text log",
    }
}

/// Returns the offset after the last non-zero byte.
fn used_length(file: &Path) -> u64 {
    let bytes = fs::read(file).unwrap();
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last as u64 + 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_flipped_bit_in_any_file_is_detected_or_harmless() {
    let seed = holdfast_testkit::seed();
    let flips =
        holdfast_testkit::from_env("FLIPS").unwrap_or(holdfast_testkit::repetitions(60, 200));
    eprintln!("bit flips: SEED={seed}, {flips} flips");
    let template = Arc::new(Template::new().await);
    // Choose all flips up front, so that they do not depend on timing.
    let mut rng = StdRng::seed_from_u64(seed);
    let mut kinds: BTreeMap<&'static str, Vec<_>> = BTreeMap::new();
    for file in files(&template.data()) {
        let size = fs::metadata(&file).unwrap().len();
        // Include only a little of the zero padding after the records.
        let size = size.min(used_length(&file) + 64);
        if size > 0 {
            let path = file.strip_prefix(template.data()).unwrap().to_owned();
            kinds.entry(kind(&file)).or_default().push((path, size));
        }
    }
    for needed in [
        "log segment",
        "table",
        "manifest",
        "CURRENT",
        "options",
        "identity.json",
    ] {
        assert!(kinds.contains_key(needed), "{needed}: {kinds:?}");
    }
    let names: Vec<&str> = kinds.keys().copied().collect();
    let cases: Vec<_> = (0..flips)
        .map(|case| {
            // Tables and segments hold the most data.
            let kind = match case % 3 {
                0 => "table",
                1 => "log segment",
                _ => names[rng.random_range(0..names.len())],
            };
            let of_kind = &kinds[kind];
            let (path, size) = &of_kind[rng.random_range(0..of_kind.len())];
            (kind, path.clone(), rng.random_range(0..size * 8))
        })
        .collect();

    let cases = Arc::new(std::sync::Mutex::new(cases));
    let workers: Vec<_> = (0..3)
        .map(|_| {
            let (cases, template) = (cases.clone(), template.clone());
            tokio::spawn(async move {
                let mut counts: BTreeMap<(&str, &str), u64> = BTreeMap::new();
                loop {
                    let Some((kind, path, bit)) = cases.lock().unwrap().pop() else {
                        return counts;
                    };
                    let copy = template.copy();
                    flip(&copy.path().join(&path), bit);
                    let found = outcome(copy.path(), &template.expected).await;
                    let location = format!("{} bit {bit} (SEED={seed})", path.display());
                    let label = match &found {
                        Outcome::Harmless => "harmless",
                        Outcome::FailedToStart(_) => "failed at startup",
                        Outcome::Stopped(_) => "stopped on detection",
                        Outcome::WrongData => panic!("{location}: the node returned wrong data"),
                    };
                    if let Some(message) = found.message() {
                        // Corruption in a file that refers to another file may be reported for that other file.
                        let dir = path.parent().unwrap().to_string_lossy();
                        assert!(message.contains(&*dir), "{location}: {message}");
                    }
                    *counts.entry((kind, label)).or_default() += 1;
                }
            })
        })
        .collect();
    let mut counts: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for worker in workers {
        for (label, count) in worker.await.unwrap() {
            *counts.entry(label).or_default() += count;
        }
    }
    eprintln!("{flips} flips: {counts:#?}");
    let detected = |kind: &str| -> u64 {
        let of_kind = counts
            .iter()
            .filter(|((k, label), _)| *k == kind && *label != "harmless");
        of_kind.map(|(_, count)| count).sum()
    };
    assert!(
        flips < 60 || (detected("table") > 0 && detected("log segment") > 0),
        "the test proves nothing if no flip is detected"
    );
}

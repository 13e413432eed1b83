//! What the documents say about tests and dependencies must be true.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;
use std::path::{Path, PathBuf};

/// Documents with tables that name the tests for what they say.
const DOCUMENTS: [&str; 2] = ["guarantees.md", "audit.md"];

/// Crates that had a fault which could reach a node, and the first version without it. `make audit` knows more, but needs
/// the net.
const REPAIRED: [(&str, [u32; 3]); 5] = [
    ("h2", [0, 4, 16]),
    ("rustls", [0, 23, 46]),
    ("rustls-webpki", [0, 103, 16]),
    ("tokio", [1, 54, 1]),
    ("tonic", [0, 12, 3]),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Finds the tests below a folder. `way` leads there: folders and files that only hold others together do not count.
fn find(folder: &Path, way: &str, tests: &mut Vec<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let way = match path.file_stem().and_then(|stem| stem.to_str()).unwrap() {
            "src" | "tests" | "mod" | "main" | "lib" => way.to_owned(),
            stem => format!("{way}::{stem}"),
        };
        if path.is_dir() {
            find(&path, &way, tests);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            for attribute in ["#[test]", "#[tokio::test"] {
                for behind in text.split(attribute).skip(1) {
                    let name = behind.split("fn ").nth(1).unwrap_or_default();
                    let name = name.split('(').next().unwrap_or_default();
                    tests.push(format!("{way}::{name}"));
                }
            }
        }
    }
}

/// The tests that a row of a table names. Other words between backticks are shorter.
fn named(row: &str) -> Vec<&str> {
    let quoted = row.split('`').skip(1).step_by(2);
    quoted
        .filter(|name| name.contains("::") || name.matches('_').count() > 2)
        .collect()
}

#[test]
fn every_test_that_a_document_names_exists() {
    let mut tests = Vec::new();
    for folder in ["client", "jepsen", "proto", "server", "store"] {
        find(&root().join(folder), &format!("::{folder}"), &mut tests);
    }
    for document in DOCUMENTS {
        let text = fs::read_to_string(root().join("docs").join(document)).unwrap();
        for row in text.lines().filter(|line| line.starts_with('|')) {
            for name in named(row) {
                // A name may end early, as on the command line.
                let name = format!("::{}", name.trim_end_matches('*'));
                let exists = tests.iter().any(|test| test.contains(&name));
                assert!(exists, "docs/{document} names {name}");
            }
        }
    }
}

#[test]
fn every_fault_of_the_audit_has_a_test() {
    let text = fs::read_to_string(root().join("docs/audit.md")).unwrap();
    let rows = text.lines().filter(|line| line.starts_with('|'));
    // The first two make the head of the table.
    let rows: Vec<_> = rows.skip(2).collect();
    assert!(rows.len() > 20);
    for row in rows {
        assert!(!named(row).is_empty(), "no test: {row}");
    }
}

#[test]
fn dependencies_come_from_the_registry_and_have_no_known_fault() {
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    for package in lock.split("[[package]]").skip(1) {
        let field = |name: &str| {
            let (_, rest) = package.split_once(&*format!("\n{name} = \""))?;
            rest.split('"').next()
        };
        let (name, version) = (field("name").unwrap(), field("version").unwrap());
        // What has no source is a part of this workspace.
        if let Some(source) = field("source") {
            let registry = "registry+https://github.com/rust-lang/crates.io-index";
            assert_eq!(source, registry, "{name}");
            assert!(field("checksum").is_some(), "{name}");
        }
        if let Some((_, least)) = REPAIRED.iter().find(|(known, _)| *known == name) {
            let numbers = version.split(['.', '-', '+']).take(3);
            let numbers: Vec<u32> = numbers.map(|number| number.parse().unwrap()).collect();
            assert!(numbers[..] >= least[..], "{name} {version}: cargo update");
        }
    }
}

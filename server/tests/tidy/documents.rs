//! Checks the claims that the documentation makes about tests and dependencies.

use std::fs;
use std::path::{Path, PathBuf};

use crate::root;

/// Documents whose tables name the tests that back each claim.
const DOCUMENTS: [&str; 2] = [
    "reference/guarantees.md",
    "internals/vulnerability-classes.md",
];

/// Crates with a security advisory that affected the server, and the first patched version. `make audit` is more
/// complete, but needs network access.
const PATCHED_VERSIONS: [(&str, [u32; 3]); 5] = [
    ("h2", [0, 4, 16]),
    ("rustls", [0, 23, 46]),
    ("rustls-webpki", [0, 103, 16]),
    ("tokio", [1, 54, 1]),
    ("tonic", [0, 12, 3]),
];

/// Collects the tests under `dir`. `prefix` is its module path, which omits `src`, `tests`, `mod`, `main` and `lib`.
fn collect_tests(dir: &Path, prefix: &str, tests: &mut Vec<String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let prefix = match path.file_stem().and_then(|stem| stem.to_str()).unwrap() {
            "src" | "tests" | "mod" | "main" | "lib" => prefix.to_owned(),
            stem => format!("{prefix}::{stem}"),
        };
        if path.is_dir() {
            collect_tests(&path, &prefix, tests);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let content = fs::read_to_string(&path).unwrap();
            for rest in content.split("on_each_backend!(").skip(1) {
                let names = rest.split(')').next().unwrap_or_default().split(',');
                tests.extend(names.map(|name| format!("{prefix}::{}::", name.trim())));
            }
            for attribute in ["#[test]", "#[tokio::test"] {
                for rest in content.split(attribute).skip(1) {
                    let name = rest.split("fn ").nth(1).unwrap_or_default();
                    let name = name.split('(').next().unwrap_or_default();
                    tests.push(format!("{prefix}::{name}"));
                }
            }
        }
    }
}

/// Returns the test names in a table row. Other code spans have no `::` and fewer underscores.
fn test_names(row: &str) -> Vec<&str> {
    let quoted = row.split('`').skip(1).step_by(2);
    quoted
        .filter(|name| name.contains("::") || name.matches('_').count() > 2)
        .collect()
}

#[test]
fn every_test_that_a_document_names_exists() {
    let mut tests = Vec::new();
    for dir in ["client", "jepsen", "proto", "server", "store"] {
        collect_tests(&root().join(dir), &format!("::{dir}"), &mut tests);
    }
    for document in DOCUMENTS {
        let content = fs::read_to_string(root().join("docs").join(document)).unwrap();
        for row in content.lines().filter(|line| line.starts_with('|')) {
            for name in test_names(row) {
                // A name may be a prefix, like a test filter on the command line.
                let name = format!("::{}", name.trim_end_matches('*'));
                let exists = tests.iter().any(|test| test.contains(&name));
                assert!(exists, "docs/{document} names {name}");
            }
        }
    }
}

#[test]
fn every_audit_finding_has_a_test() {
    let content =
        fs::read_to_string(root().join("docs/internals/vulnerability-classes.md")).unwrap();
    let rows = content.lines().filter(|line| line.starts_with('|'));
    // Skip the table header and the separator.
    let rows: Vec<_> = rows.skip(2).collect();
    assert!(rows.len() > 20);
    for row in rows {
        assert!(!test_names(row).is_empty(), "no test: {row}");
    }
}

#[test]
fn dependencies_come_from_the_registry_and_have_no_known_advisory() {
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    for package in lock.split("[[package]]").skip(1) {
        let field = |name: &str| {
            let (_, rest) = package.split_once(&*format!("\n{name} = \""))?;
            rest.split('"').next()
        };
        let (name, version) = (field("name").unwrap(), field("version").unwrap());
        // Packages without a source are workspace members.
        if let Some(source) = field("source") {
            let registry = "registry+https://github.com/rust-lang/crates.io-index";
            assert_eq!(source, registry, "{name}");
            assert!(field("checksum").is_some(), "{name}");
        }
        if let Some((_, minimum)) = PATCHED_VERSIONS.iter().find(|(known, _)| *known == name) {
            let numbers = version.split(['.', '-', '+']).take(3);
            let numbers: Vec<u32> = numbers.map(|number| number.parse().unwrap()).collect();
            assert!(numbers[..] >= minimum[..], "{name} {version}: cargo update");
        }
    }
}

#[test]
fn the_runbook_has_a_section_for_every_alert() {
    let runbook = include_str!("../../../docs/operations/monitor.md");
    let rules = include_str!("../../../server/deploy/alerts.yaml");
    for alert in rules
        .lines()
        .filter_map(|line| line.strip_prefix("  - alert: "))
    {
        assert!(runbook.contains(&format!("\n### {alert}\n")), "{alert}");
    }
}

fn pages(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let paths = paths.flat_map(|path| {
        if path.is_dir() {
            pages(&path)
        } else {
            vec![path]
        }
    });
    paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"))
        .collect()
}

fn has_heading(page: &Path, anchor: &str) -> bool {
    let text = fs::read_to_string(page).unwrap().to_lowercase();
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| {
        line.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "")
            .trim()
            .replace(' ', "-")
            == anchor
    })
}

#[test]
fn every_link_leads_somewhere_and_the_index_has_every_page() {
    let (docs, mut broken) = (root().join("docs"), Vec::new());
    let index = fs::read_to_string(docs.join("README.md")).unwrap();
    for page in pages(&docs)
        .into_iter()
        .chain(["README.md", "jepsen/README.md"].map(|name| root().join(name)))
    {
        assert!(
            page.ends_with("README.md")
                || index.contains(page.strip_prefix(&docs).unwrap().to_str().unwrap()),
            "the index lacks {page:?}"
        );
        let text = fs::read_to_string(&page).unwrap();
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            if !target.exists() || !anchor.is_empty() && !has_heading(&target, anchor) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

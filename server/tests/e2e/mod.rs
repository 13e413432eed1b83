//! The scripts in this directory run other people's suites. These tests check how conformance results are judged.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

const ORDINARY: &str = "[sig-apps] Deployment should work [Conformance]";
const EXPECTED_FAILURE: &str = "[sig-node] Sysctls should support sysctls [Conformance]";

fn succeeds(results: &Path, argument: &str) -> bool {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/cluster/results.py");
    let output = Command::new("python3")
        .arg(script)
        .arg(results)
        .arg(argument)
        .output()
        .unwrap();
    assert!(
        !String::from_utf8_lossy(&output.stderr).contains("Traceback"),
        "{output:?}"
    );
    output.status.success()
}

/// Writes the report of a dry run, and then one for each attempt.
fn write_reports(results: &Path, name: &str, attempts: &[&str]) {
    for (number, state) in ["passed"].iter().chain(attempts).enumerate() {
        let spec = json!({ "ContainerHierarchyTexts": null, "LeafNodeText": name, "State": state });
        let report = json!([{ "SuiteConfig": { "DryRun": number == 0 }, "SpecReports": [spec] }]);
        fs::write(
            results.join(format!("{name}-{number}.json")),
            report.to_string(),
        )
        .unwrap();
    }
}

#[test]
fn conformance_passes_only_if_each_selected_test_has_its_expected_result() {
    for (ordinary, expected_failure, focus, passes) in [
        (&["passed"][..], &["failed"][..], "", true),
        (&["passed"], &[], "sig-apps", true),
        (&["passed"], &[], "", false),
        (&["passed"], &["passed"], "", false),
        (&["failed"], &["failed"], "", false),
        (&["failed", "passed"], &["failed"], "", false),
        (&["passed"], &["failed"], "misspelled", false),
    ] {
        let results = tempfile::tempdir().unwrap();
        write_reports(results.path(), ORDINARY, ordinary);
        write_reports(results.path(), EXPECTED_FAILURE, expected_failure);
        assert_eq!(
            succeeds(results.path(), &format!("--focus={focus}")),
            passes,
            "{ordinary:?} {expected_failure:?} {focus}"
        );
    }
}

#[test]
fn conformance_starts_empty_and_resumes_only_with_the_same_binary() {
    let results = tempfile::tempdir().unwrap();
    write_reports(results.path(), ORDINARY, &["passed"]);
    for (argument, expected) in [
        ("--focus=", true),
        ("--start=/bin/true", true),
        ("--focus=", false),
        ("--resume=/bin/true", true),
        ("--resume=/bin/sh", false),
    ] {
        assert_eq!(succeeds(results.path(), argument), expected, "{argument}");
    }
}

//! The store as a dependency of a project outside of this workspace.

use std::fs;
use std::path::Path;
use std::process::Command;

/// No workspace setting reaches that project: not the lock file, `[patch]`, profiles or the features of other crates.
#[test]
#[ignore = "builds all dependencies again: make test-long PARTS=library"]
fn the_failover_example_builds_and_runs_in_a_foreign_project() {
    let store = Path::new(env!("CARGO_MANIFEST_DIR"));
    let project = tempfile::tempdir().unwrap();
    let manifest = format!(
        r#"
        [package]
        name = "foreign"
        edition = "2024"

        [dependencies]
        holdfast-store = {{ path = {store:?}, default-features = false }}
        futures-util = "0.3"
        tokio = {{ version = "1", features = ["macros", "rt"] }}

        [profile.dev]
        debug = false
        "#
    );
    fs::write(project.path().join("Cargo.toml"), manifest).unwrap();
    fs::create_dir(project.path().join("src")).unwrap();
    fs::copy(
        store.join("examples/failover.rs"),
        project.path().join("src/main.rs"),
    )
    .unwrap();

    let output = Command::new(env!("CARGO"))
        .args(["run", "--target-dir"])
        .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("foreign"))
        .current_dir(&project)
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        stdout.contains("blue") && stdout.contains("green"),
        "{stdout}"
    );
}

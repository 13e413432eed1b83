//! Where the programs are that tests run.

use std::env::{self, var_os};
use std::path::PathBuf;

/// The server that is built with the tests, unless `HOLDFAST_BIN` names another one.
#[must_use]
pub fn holdfast() -> PathBuf {
    var_os("HOLDFAST_BIN").map_or_else(|| built("holdfast-tested"), PathBuf::from)
}

/// A program of the workspace. Cargo builds it beside the tests.
#[must_use]
pub fn built(name: &str) -> PathBuf {
    // A test is target/<profile>/deps/<test>, and a program is target/<profile>/<name>.
    let test = env::current_exe().unwrap();
    existing(test.ancestors().nth(2).unwrap().join(name), "tests-built")
}

/// The folder that the Makefile puts other people's programs into.
#[must_use]
pub fn tools() -> PathBuf {
    let usual = || PathBuf::from(var_os("HOME").unwrap()).join(".cache/holdfast");
    let cache = var_os("HOLDFAST_CACHE").map_or_else(usual, PathBuf::from);
    cache.join("tools")
}

/// A program that the Makefile installs, such as `etcd` or `kubectl`. `ETCD` names another etcd.
#[must_use]
pub fn tool(name: &str) -> PathBuf {
    match (name, var_os("ETCD")) {
        ("etcd", Some(chosen)) => chosen.into(),
        _ => existing(tools().join("bin").join(name), "tools"),
    }
}

fn existing(path: PathBuf, target: &str) -> PathBuf {
    let shown = path.display();
    assert!(
        path.exists(),
        "{shown} is missing: run `make {target}` once"
    );
    path
}

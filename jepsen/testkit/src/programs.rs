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
    existing(
        test.ancestors().nth(2).unwrap().join(name),
        "`make test-build` builds it",
    )
}

/// The folder that `.ci/tools.sh` puts other people's programs into.
#[must_use]
pub fn tools() -> PathBuf {
    let usual = || PathBuf::from(var_os("HOME").unwrap()).join(".cache/holdfast");
    let cache = var_os("HOLDFAST_CACHE").map_or_else(usual, PathBuf::from);
    cache.join("tools")
}

/// A program that `.ci/tools.sh` installs, such as `etcd` or `kubectl`. `ETCD` names another etcd.
#[must_use]
pub fn tool(name: &str) -> PathBuf {
    match (name, var_os("ETCD")) {
        ("etcd", Some(chosen)) => chosen.into(),
        _ => existing(tools().join("bin").join(name), "`.ci/tools.sh` installs it"),
    }
}

/// The real etcdctl.
#[must_use]
pub fn etcdctl() -> PathBuf {
    tool("etcdctl")
}

fn existing(path: PathBuf, hint: &str) -> PathBuf {
    assert!(path.exists(), "{} is missing: {hint}", path.display());
    path
}

//! Locates the binaries that tests run.

use std::env::{self, var_os};
use std::path::PathBuf;

/// Returns the server binary that is built with the tests. `HOLDFAST_BIN` overrides it.
#[must_use]
pub fn holdfast() -> PathBuf {
    var_os("HOLDFAST_BIN").map_or_else(|| workspace_binary("holdfast-tested"), PathBuf::from)
}

/// Returns the path of a binary that Cargo builds in this workspace.
#[must_use]
pub fn workspace_binary(name: &str) -> PathBuf {
    // Tests are in target/<profile>/deps/, and binaries in target/<profile>/.
    let test = env::current_exe().unwrap();
    existing(
        test.ancestors().nth(2).unwrap().join(name),
        "`make test-build` builds it",
    )
}

/// Returns the directory where `.ci/tools.sh` installs third-party tools.
#[must_use]
pub fn tools() -> PathBuf {
    let default = || PathBuf::from(var_os("HOME").unwrap()).join(".cache/holdfast");
    let cache = var_os("HOLDFAST_CACHE").map_or_else(default, PathBuf::from);
    cache.join("tools")
}

/// Returns the path of a tool that `.ci/tools.sh` installs, such as `etcd` or `kubectl`. `ETCD` overrides etcd's path.
#[must_use]
pub fn tool(name: &str) -> PathBuf {
    match (name, var_os("ETCD")) {
        ("etcd", Some(path)) => path.into(),
        _ => existing(tools().join("bin").join(name), "`.ci/tools.sh` installs it"),
    }
}

/// Returns the path of upstream etcdctl.
#[must_use]
pub fn etcdctl() -> PathBuf {
    tool("etcdctl")
}

fn existing(path: PathBuf, hint: &str) -> PathBuf {
    assert!(path.exists(), "{} is missing: {hint}", path.display());
    path
}

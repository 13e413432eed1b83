//! Locates third-party programs.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

/// Finds a file on the `PATH` or in the tools directory. `package` is what `.ci/tools.sh` installs it with.
pub(crate) fn find(name: &str, package: &str) -> Result<PathBuf> {
    let default = || Some(PathBuf::from(env::var_os("HOME")?).join(".cache/holdfast"));
    let cache = env::var_os("HOLDFAST_CACHE")
        .map(PathBuf::from)
        .or_else(default);
    let tools = cache
        .context("neither HOLDFAST_CACHE nor HOME is set")?
        .join("tools/bin");
    let path = env::var_os("PATH").unwrap_or_default();
    let mut directories = env::split_paths(&path).chain([tools.clone()]);
    let found =
        directories.find_map(|directory| Some(directory.join(name)).filter(|file| file.is_file()));
    found.with_context(|| {
        format!(
            "{name} is neither on the PATH nor in {}: install it with `.ci/tools.sh {package}`",
            tools.display()
        )
    })
}

/// Finds etcd. The variable `ETCD` overrides the search.
pub(crate) fn etcd() -> Result<PathBuf> {
    let Some(path) = env::var_os("ETCD").map(PathBuf::from) else {
        return find("etcd", "etcd");
    };
    ensure!(path.is_file(), "ETCD={}: no such file", path.display());
    Ok(path)
}

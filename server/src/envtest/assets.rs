//! The directory for `KUBEBUILDER_ASSETS`: links to this binary, and to kubectl.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Marks a directory whose `etcd` is a placeholder.
const MARKER: &str = ".holdfast-envtest";

/// Returns whether a program is in a directory of assets.
pub(super) fn contains(program: &Path) -> bool {
    let directory = program.parent().filter(|path| !path.as_os_str().is_empty());
    directory.is_some_and(|directory| directory.join(MARKER).exists())
}

/// Creates or updates the directory, and returns its absolute path.
pub(super) fn install(directory: Option<&Path>) -> Result<PathBuf, String> {
    let binary = env::current_exe().map_err(|error| format!("cannot find this binary: {error}"))?;
    let directory = directory.map_or_else(|| default_directory(&binary), |path| Ok(path.into()))?;
    let mut links = vec![("etcd", binary.clone()), ("kube-apiserver", binary)];
    let mut install = || {
        fs::create_dir_all(&directory)?;
        let directory = directory.canonicalize()?;
        links.extend(find_kubectl(&directory).map(|kubectl| ("kubectl", kubectl)));
        if !directory.join(MARKER).exists() {
            // The marker comes first, so a concurrent call cannot have created the link without it.
            let exists = |name: &&str| directory.join(name).symlink_metadata().is_ok();
            let existing = links.iter().map(|(name, _)| *name).find(exists);
            if let Some(name) = existing.filter(|_| !directory.join(MARKER).exists()) {
                return Err(io::Error::other(format!(
                    "it already has a file named {name}"
                )));
            }
            fs::write(directory.join(MARKER), "")?;
        }
        for (name, target) in &links {
            if directory
                .join(name)
                .symlink_metadata()
                .is_ok_and(|file| !file.is_symlink())
            {
                return Err(io::Error::other(format!(
                    "it already has a file named {name}"
                )));
            }
            // Other tests may be using the link, so it is replaced atomically.
            let temporary = directory.join(format!(".{name}.{}", std::process::id()));
            symlink(target, &temporary)?;
            fs::rename(temporary, directory.join(name))?;
        }
        Ok(directory)
    };
    install().map_err(|error: io::Error| {
        format!(
            "cannot use {}: {error}; choose another --dir",
            directory.display()
        )
    })
}

/// Each installation of Holdfast gets its own directory.
fn default_directory(binary: &Path) -> Result<PathBuf, String> {
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.filter(|path| path.is_absolute());
    let cache = cache.or_else(|| Some(env::home_dir()?.join(".cache")));
    let cache = cache.ok_or("there is no home directory; pass --dir")?;
    let name = format!("{:08x}", crc32c::crc32c(binary.as_os_str().as_bytes()));
    Ok(cache.join("holdfast/envtest").join(name))
}

fn find_kubectl(assets: &Path) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        fs::metadata(path)
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    env::split_paths(&env::var_os("PATH")?)
        .filter_map(|directory| directory.canonicalize().ok())
        .filter(|directory| directory != assets && !directory.join(MARKER).exists())
        .map(|directory| directory.join("kubectl"))
        .find(is_executable)
}

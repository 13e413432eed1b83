//! `holdfast dev restart`: requests a node restart from a running `holdfast dev`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use holdfast_store::internal::storage::data_dir;

use super::dir::{self, Topology};
use super::{BoxError, DEFAULT_DIR};

/// How long the node may take to exit and start again. Longer than a node's own shutdown timeouts.
const RESTART_TIMEOUT: Duration = Duration::from_secs(40);

/// How often to check whether the node has restarted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
pub(super) struct RestartArgs {
    /// The node, such as n1
    #[arg(value_name = "NODE")]
    pub(super) name: String,
    /// The directory that `holdfast dev` was started with
    #[arg(long, default_value = DEFAULT_DIR)]
    pub(super) data_dir: PathBuf,
}

/// Requests the restart and waits until the node has locked its data directory again.
pub(super) fn restart(args: &RestartArgs) -> Result<(), BoxError> {
    let (name, path) = (&args.name, &args.data_dir);
    let topology = running_topology(path)?;
    if !topology.names().any(|known| known == *name) {
        let names: Vec<_> = topology.names().collect();
        return Err(format!("there is no node {name:?}; there are {}", names.join(", ")).into());
    }
    let restart_file = dir::restart_file(path, name);
    File::create(&restart_file)
        .map_err(|error| format!("cannot write {}: {error}", restart_file.display()))?;
    let deadline = Instant::now() + RESTART_TIMEOUT;
    while restart_file.exists() || data_dir::lock_holder(&path.join(name)).is_none() {
        let still_running = running_topology(path).map(|_| ());
        let is_timed_out = Instant::now() >= deadline;
        if is_timed_out || still_running.is_err() {
            // Otherwise the next `holdfast dev` would find a stale request.
            let _ = fs::remove_file(&restart_file);
            still_running?;
            let log = path.join(format!("{name}.log"));
            return Err(format!("{name} did not restart; see {}", log.display()).into());
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns the topology of the cluster that is running in a directory.
fn running_topology(path: &Path) -> Result<Topology, BoxError> {
    dir::running_topology(path)?.ok_or_else(|| {
        format!(
            "no holdfast dev is running in {}; start it with: holdfast dev --data-dir {}",
            path.display(),
            path.display()
        )
        .into()
    })
}

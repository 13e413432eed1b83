//! `holdfast dev restart`: asks a running `holdfast dev` to start a node again.

use std::fs::{self, File};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use holdfast_store::storage::data_dir;

use super::Failure;
use super::folder::{self, Plan};
use crate::config::DevRestartOptions;

/// How long the node may take to end and to begin: longer than a node gives its own parts.
const PATIENCE: Duration = Duration::from_secs(40);

/// How often to check whether the node runs again.
const PERIOD: Duration = Duration::from_millis(50);

/// Asks for the restart, and waits until the node has its folder again.
pub(super) fn restart(options: &DevRestartOptions) -> Result<(), Failure> {
    let (name, path) = (&options.name, &options.data_dir);
    let plan = running(path)?;
    if !plan.names().any(|known| known == *name) {
        let names: Vec<_> = plan.names().collect();
        return Err(format!("there is no node {name:?}; there are {}", names.join(", ")).into());
    }
    let request = folder::request(path, name);
    File::create(&request)
        .map_err(|error| format!("cannot write {}: {error}", request.display()))?;
    let until = Instant::now() + PATIENCE;
    while request.exists() || data_dir::holder(&path.join(name)).is_none() {
        let went_on = running(path).map(|_| ());
        let is_over = Instant::now() >= until;
        if is_over || went_on.is_err() {
            // Otherwise the next start would find the request.
            let _ = fs::remove_file(&request);
            went_on?;
            let log = path.join(format!("{name}.log"));
            return Err(format!("{name} has not started again; see {}", log.display()).into());
        }
        thread::sleep(PERIOD);
    }
    Ok(())
}

/// Which nodes run in a folder.
fn running(path: &Path) -> Result<Plan, Failure> {
    folder::running(path)?.ok_or_else(|| {
        format!(
            "no holdfast dev runs with its data in {}; start it with: holdfast dev --data-dir {}",
            path.display(),
            path.display()
        )
        .into()
    })
}

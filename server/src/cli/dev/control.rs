//! The commands that control a running `holdfast dev`. Each writes a request file, which is removed once it is done.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use holdfast_store::data_dir;

use super::BoxError;
use super::dir::{self, Topology};

/// How long a request may take. Longer than a node's own shutdown timeouts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// How often to check whether a request is done.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, PartialEq, Eq, clap::Subcommand)]
pub(super) enum Control {
    /// Restart a node of the running cluster
    Restart {
        /// The node, such as n1
        node: String,
    },
    /// Cut the links between these nodes and the others. Clients still reach all nodes
    Partition {
        /// The nodes on one side, such as n1. This replaces an earlier partition
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// End the partition
    Heal,
}

impl Control {
    /// Sends the request to the cluster in `path`, waits until it is done, and returns a message for the user.
    pub(super) fn run(&self, path: &Path) -> Result<String, BoxError> {
        let names: Vec<_> = running_topology(path)?.names().collect();
        let nodes = match self {
            Self::Restart { node } => std::slice::from_ref(node),
            Self::Partition { nodes } => nodes,
            Self::Heal => &[],
        };
        if let Some(name) = nodes.iter().find(|name| !names.contains(name)) {
            return Err(
                format!("there is no node {name:?}; there are {}", names.join(", ")).into(),
            );
        }
        if let Self::Restart { node } = self {
            let is_running = || data_dir::lock_holder(&path.join(node)).is_some();
            request(path, &dir::restart_file(path, node), "", is_running)?;
            return Ok(format!("{node} has restarted."));
        }
        if names.iter().all(|name| nodes.contains(name)) {
            return Err("a partition needs a node on each side; name fewer nodes".into());
        }
        request(path, &dir::partition_file(path), &nodes.join(" "), || true)?;
        Ok(describe_partition(names, nodes))
    }
}

/// Describes the two sides of a partition, and which of them has a quorum.
pub(super) fn describe_partition(names: Vec<String>, side: &[String]) -> String {
    let mut sides = <[_; 2]>::from(
        names
            .into_iter()
            .partition::<Vec<_>, _>(|name| side.contains(name)),
    );
    sides.sort_by_key(Vec::len);
    match sides.map(|names| names.join(", ")) {
        [minority, _] if minority.is_empty() => "All nodes can reach each other.".to_owned(),
        [minority, majority] => {
            format!("Partitioned: {minority} | {majority}. Only {majority} can form a quorum.")
        }
    }
}

/// Writes a request file, and waits until it has been removed and `is_done` holds.
fn request(
    path: &Path,
    file: &Path,
    content: &str,
    is_done: impl Fn() -> bool,
) -> Result<(), BoxError> {
    let write = || {
        let complete = tempfile::NamedTempFile::new_in(path)?;
        fs::write(&complete, content)?;
        // This fails if another request is pending, which must not be lost.
        fs::hard_link(&complete, file)
    };
    write().map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => {
            "an earlier request is still pending; try again".to_owned()
        }
        _ => format!("cannot write {}: {error}", file.display()),
    })?;
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    while file.exists() || !is_done() {
        let still_running = running_topology(path);
        if Instant::now() >= deadline || still_running.is_err() {
            // Otherwise the next `holdfast dev` would find a stale request.
            let _ = fs::remove_file(file);
            still_running?;
            return Err(format!(
                "timed out; see the output of holdfast dev, and the logs in {}",
                path.display()
            )
            .into());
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

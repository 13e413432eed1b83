//! Creates, starts and supervises the members of a cluster, with their network and disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use holdfast_testkit::delay::Delays;

use super::mount::Disk;
use super::network::Network;
use super::node::{Membership, Node, Setup, name};
use super::world::World;

/// The names and values of environment variables.
pub(crate) type Environment = Vec<(String, String)>;

/// Disk images are sparse, so only written data takes space.
const DISK_BYTES: u64 = 2 << 30;

/// The specification of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterSpec {
    pub(crate) binary: PathBuf,
    pub(crate) dir: PathBuf,
    /// Prepares a member's directory for the planned faults, and returns its environment variables.
    pub(crate) environment: fn(&Path) -> anyhow::Result<Environment>,
    /// With fake syncs, a WAL only loses data if it goes through the page cache.
    pub(crate) always_caches_log: bool,
    /// Number of initial members.
    pub(crate) members: usize,
    /// Number of slots for members that join later.
    pub(crate) spares: usize,
    /// Whether each member has its own network namespace.
    pub(crate) has_network: bool,
    /// Whether each member has its own file system.
    pub(crate) has_disks: bool,
    pub(crate) delays: Delays,
    pub(crate) flags: Vec<String>,
    /// The client request timeout.
    pub(crate) timeout: Duration,
}

/// A byte range of a member's log during which it may exit and log fatal errors.
#[derive(Clone, Copy, Debug)]
struct ExitWindow {
    node: usize,
    from: u64,
    /// `None` while the window is open.
    to: Option<u64>,
}

/// A running cluster. Dropping it kills the processes first, and then removes the disks and the network.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    disks: Vec<Disk>,
    network: Option<Network>,
    exit_windows: Vec<ExitWindow>,
    /// Errors that no fault explains.
    pub(crate) unexpected_errors: Vec<String>,
    first: Membership,
    /// The membership flags of members that joined later.
    joined: BTreeMap<usize, Membership>,
}

impl Cluster {
    /// Creates the directories, network and disks, but starts no process.
    pub(crate) fn new(spec: &ClusterSpec) -> anyhow::Result<(Cluster, Arc<World>)> {
        let slots = spec.members + spec.spares;
        let network = match spec.has_network {
            true => Some(Network::new(slots)?),
            false => None,
        };
        let urls = (0..slots)
            .map(|node| urls(network.as_ref(), node))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let endpoints = urls.iter().map(|(client, _)| client.clone()).collect();
        let world = World::new(endpoints, spec.members, spec.timeout);
        let (mut nodes, mut disks) = (Vec::new(), Vec::new());
        for (index, (client_url, peer_url)) in urls.into_iter().enumerate() {
            let dir = spec.dir.join(name(index));
            std::fs::create_dir_all(&dir)
                .with_context(|| format!("cannot create {}", dir.display()))?;
            let mut data_dir = dir.join("data");
            if spec.has_disks {
                let disk = Disk::new(&dir, &dir.join("disk"), DISK_BYTES);
                disks.push(disk.context("cannot create a separate disk for a member")?);
                // Not the mount point itself, which contains `lost+found` and cannot be removed.
                data_dir = dir.join("disk/data");
            }
            let setup = Setup {
                binary: spec.binary.clone(),
                environment: (spec.environment)(&dir)?,
                always_caches_log: spec.always_caches_log,
                dir,
                data_dir,
                namespace: network.as_ref().map(|network| network.namespace(index)),
                client_url,
                peer_url,
                delays: spec.delays,
                flags: spec.flags.clone(),
            };
            nodes.push(Node::new(
                index,
                setup,
                Arc::clone(&world.incarnations[index]),
            )?);
        }
        let mut cluster = Cluster {
            nodes,
            disks,
            network,
            exit_windows: Vec::new(),
            unexpected_errors: Vec::new(),
            first: Membership {
                initial_cluster: String::new(),
                state: "new",
            },
            joined: BTreeMap::new(),
        };
        let all: Vec<usize> = (0..spec.members).collect();
        cluster.first.initial_cluster = cluster.initial_cluster(&all);
        Ok((cluster, world))
    }

    /// Returns the `--initial-cluster` value for these members.
    pub(crate) fn initial_cluster(&self, nodes: &[usize]) -> String {
        let pairs: Vec<String> = nodes
            .iter()
            .map(|&node| format!("{}={}", name(node), self.nodes[node].setup.peer_url))
            .collect();
        pairs.join(",")
    }

    /// Starts a member with its latest membership flags. An existing data directory takes precedence.
    pub(crate) fn start(&mut self, node: usize) -> anyhow::Result<()> {
        let joined = self.joined.get(&node).unwrap_or(&self.first).clone();
        self.nodes[node].start(&joined)
    }

    /// Configures the member to join the existing cluster of `members` on its next start.
    pub(crate) fn joins(&mut self, node: usize, members: &[usize]) {
        let membership = Membership {
            initial_cluster: self.initial_cluster(members),
            state: "existing",
        };
        self.joined.insert(node, membership);
    }

    /// Returns the network, or an error if the members have no network namespaces.
    pub(crate) fn network(&self) -> anyhow::Result<&Network> {
        self.network
            .as_ref()
            .context("members without separate networks cannot be partitioned: run as root")
    }

    pub(crate) fn disk(&mut self, node: usize) -> anyhow::Result<&mut Disk> {
        self.disks
            .get_mut(node)
            .context("the power of a member without a separate disk cannot be cut")
    }

    /// Starts those of `members` that are not running, and records unexpected exits.
    pub(crate) fn restart(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &index in members {
            let mut exit_windows = self.exit_windows.iter();
            let may_exit = exit_windows.any(|window| window.node == index && window.to.is_none());
            let node = &mut self.nodes[index];
            if let Some(exit_status) = node.exited()?
                && !may_exit
            {
                let tail = node.log_tail();
                let last: Vec<&str> = tail.lines().rev().take(3).collect();
                self.unexpected_errors.push(format!(
                    "{exit_status}, without being killed: {}",
                    last.join(" / ")
                ));
            }
            if !node.is_running() {
                // The fault is over, so the first restart must succeed.
                self.disallow_exit(&[index]);
                self.start(index)?;
            }
        }
        Ok(())
    }

    /// Allows the member to exit until its next start, because of a fault that it need not survive.
    pub(crate) fn allow_exit(&mut self, node: usize) {
        let from = self.nodes[node].log_bytes();
        self.exit_windows.push(ExitWindow {
            node,
            from,
            to: None,
        });
    }

    /// Treats any further exit of these members as an error.
    pub(crate) fn disallow_exit(&mut self, nodes: &[usize]) {
        for window in &mut self.exit_windows {
            if window.to.is_none() && nodes.contains(&window.node) {
                window.to = Some(self.nodes[window.node].log_bytes());
            }
        }
    }

    /// Returns the log lines outside of exit windows that indicate a bug.
    pub(crate) fn unexpected_log_errors(&self) -> Vec<String> {
        const MARKERS: [&str; 5] = [
            "panic:",
            "panicked at",
            "\"level\":\"panic\"",
            "\"level\":\"fatal\"",
            "data inconsistency",
        ];
        let mut found = Vec::new();
        for node in &self.nodes {
            let log = std::fs::read(node.log_path()).unwrap_or_default();
            let mut at = 0;
            for line in log.split_inclusive(|&byte| byte == b'\n') {
                let exit_windows = self.exit_windows.iter().any(|window| {
                    window.node == node.index
                        && at >= window.from
                        && window.to.is_none_or(|to| at < to)
                });
                at += line.len() as u64;
                let line = String::from_utf8_lossy(line);
                if !exit_windows && MARKERS.iter().any(|mark| line.contains(mark)) {
                    let excerpt: String = line.trim_end().chars().take(400).collect();
                    found.push(format!("{} wrote: {excerpt}", node.name()));
                }
            }
        }
        found
    }
}

fn urls(network: Option<&Network>, node: usize) -> anyhow::Result<(String, String)> {
    if let Some(network) = network {
        let address = network.address(node);
        return Ok((
            format!("http://{address}:2379"),
            format!("http://{address}:2380"),
        ));
    }
    let first = holdfast_testkit::free_ports(2)?;
    Ok((
        format!("http://127.0.0.1:{first}"),
        format!("http://127.0.0.1:{}", first + 1),
    ))
}

/// Returns the first line of the binary's `--version` output.
pub(crate) fn version(binary: &Path) -> anyhow::Result<String> {
    let output = std::process::Command::new(binary)
        .arg("--version")
        .output()
        .with_context(|| format!("cannot run {}: build it first", binary.display()))?;
    ensure!(
        output.status.success(),
        "{} --version failed",
        binary.display()
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    match stdout.lines().next() {
        Some(line) if !line.trim().is_empty() => Ok(line.trim().to_owned()),
        _ => bail!("{} --version printed nothing", binary.display()),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn failed_restart_after_a_fault_is_an_unexpected_error() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let spec = ClusterSpec {
            // A server that exits immediately.
            binary: PathBuf::from("/bin/false"),
            dir: dir.path().to_owned(),
            environment: |_| Ok(Vec::new()),
            always_caches_log: false,
            members: 1,
            spares: 0,
            has_network: false,
            delays: Delays::default(),
            has_disks: false,
            flags: Vec::new(),
            timeout: Duration::from_secs(1),
        };
        let (mut cluster, _world) = Cluster::new(&spec)?;
        cluster.allow_exit(0);
        holdfast_testkit::eventually("an unexpected error", || {
            cluster.restart(&[0]).unwrap();
            !cluster.unexpected_errors.is_empty()
        });
        Ok(())
    }
}

//! The cluster itself: all members with their network and disks, made, started and looked after.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use super::fault::{self, Kind};
use super::mount::Disk;
use super::network::Network;
use super::node::{Membership, Node, Setup, name};
use super::world::World;

/// An image is sparse: only what is written takes space.
const DISK_BYTES: u64 = 2 << 30;

/// How a cluster is made.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) binary: PathBuf,
    pub(crate) folder: PathBuf,
    /// The faults that are planned.
    pub(crate) faults: Vec<&'static Kind>,
    /// Members at the start.
    pub(crate) members: usize,
    /// Places for members that join later.
    pub(crate) spares: usize,
    /// Whether each has a network namespace of its own.
    pub(crate) has_network: bool,
    /// Whether the data of each is on a file system of its own.
    pub(crate) has_disks: bool,
    pub(crate) flags: Vec<String>,
    /// How long a client waits for an answer.
    pub(crate) timeout: Duration,
}

/// A stretch of a member's log, in bytes. Within it the member may have ended by itself, whatever its last lines say.
#[derive(Clone, Copy, Debug)]
struct Forgiven {
    node: usize,
    from: u64,
    /// `None` while the stretch is still open.
    to: Option<u64>,
}

/// All of it is taken down when dropped: processes first, then what they ran on.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    disks: Vec<Disk>,
    network: Option<Network>,
    forgiven: Vec<Forgiven>,
    /// What went wrong without being intended.
    pub(crate) alarming: Vec<String>,
    first: Membership,
    /// For members that joined later.
    joined: BTreeMap<usize, Membership>,
}

impl Cluster {
    /// Makes folders, network and disks; starts nothing.
    pub(crate) fn new(shape: &Shape) -> anyhow::Result<(Cluster, Arc<World>)> {
        let places = shape.members + shape.spares;
        let network = match shape.has_network {
            true => Some(Network::new(places)?),
            false => None,
        };
        let urls = (0..places)
            .map(|node| urls(network.as_ref(), node))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let endpoints = urls.iter().map(|(client, _)| client.clone()).collect();
        let world = World::new(endpoints, shape.members, shape.timeout);
        let (mut nodes, mut disks) = (Vec::new(), Vec::new());
        for (index, (client_url, peer_url)) in urls.into_iter().enumerate() {
            let folder = shape.folder.join(name(index));
            std::fs::create_dir_all(&folder)
                .with_context(|| format!("cannot make {}", folder.display()))?;
            let mut data_dir = folder.join("data");
            if shape.has_disks {
                let disk = Disk::new(&folder, &folder.join("disk"), DISK_BYTES);
                disks.push(disk.context("cannot make a separate disk for a member")?);
                // Not the mount itself, which holds `lost+found` and cannot be removed.
                data_dir = folder.join("disk/data");
            }
            let setup = Setup {
                binary: shape.binary.clone(),
                environment: fault::environment(&shape.faults, &folder)?,
                // If syncs lie, only a cached log can lose data.
                always_caches_log: shape.faults.iter().any(|kind| kind.is_control),
                folder,
                data_dir,
                namespace: network.as_ref().map(|network| network.namespace(index)),
                client_url,
                peer_url,
                flags: shape.flags.clone(),
            };
            nodes.push(Node::new(index, setup, Arc::clone(&world.lives[index])));
        }
        let mut cluster = Cluster {
            nodes,
            disks,
            network,
            forgiven: Vec::new(),
            alarming: Vec::new(),
            first: Membership {
                initial_cluster: String::new(),
                state: "new",
            },
            joined: BTreeMap::new(),
        };
        let all: Vec<usize> = (0..shape.members).collect();
        cluster.first.initial_cluster = cluster.initial_cluster(&all);
        Ok((cluster, world))
    }

    /// The flag value `n1=http://..,n2=..` for these members.
    pub(crate) fn initial_cluster(&self, nodes: &[usize]) -> String {
        let pairs: Vec<String> = nodes
            .iter()
            .map(|&node| format!("{}={}", name(node), self.nodes[node].setup.peer_url))
            .collect();
        pairs.join(",")
    }

    /// Starts a member with its latest membership. What its data folder says takes precedence.
    pub(crate) fn start(&mut self, node: usize) -> anyhow::Result<()> {
        let joined = self.joined.get(&node).unwrap_or(&self.first).clone();
        self.nodes[node].start(&joined)
    }

    /// From now on the member starts by joining a cluster of `members`.
    pub(crate) fn joins(&mut self, node: usize, members: &[usize]) {
        let membership = Membership {
            initial_cluster: self.initial_cluster(members),
            state: "existing",
        };
        self.joined.insert(node, membership);
    }

    /// The network, for faults that need one.
    pub(crate) fn network(&self) -> anyhow::Result<&Network> {
        self.network
            .as_ref()
            .context("members without separate networks cannot be cut off: run as root")
    }

    pub(crate) fn disk(&mut self, node: usize) -> anyhow::Result<&mut Disk> {
        self.disks
            .get_mut(node)
            .context("the power of a member without a separate disk cannot be cut")
    }

    /// Starts those of `members` that do not run, and notes those that ended without being asked to.
    pub(crate) fn restart(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &index in members {
            let mut forgiven = self.forgiven.iter();
            let is_forgiven = forgiven.any(|stretch| stretch.node == index && stretch.to.is_none());
            let node = &mut self.nodes[index];
            if let Some(how) = node.exited()?
                && !is_forgiven
            {
                let tail = node.log_tail();
                let last: Vec<&str> = tail.lines().rev().take(3).collect();
                self.alarming
                    .push(format!("{how}, without being killed: {}", last.join(" / ")));
            }
            if !node.is_running() {
                // What it suffered is over: the first start must succeed.
                self.forgive_no_more(&[index]);
                self.start(index)?;
            }
        }
        Ok(())
    }

    /// Until it is started again, this member may end by itself: it suffered something that it need not survive.
    pub(crate) fn forgive(&mut self, node: usize) {
        let from = self.nodes[node].log_bytes();
        self.forgiven.push(Forgiven {
            node,
            from,
            to: None,
        });
    }

    /// From now on these members may not end by themselves any more.
    pub(crate) fn forgive_no_more(&mut self, nodes: &[usize]) {
        for stretch in &mut self.forgiven {
            if stretch.to.is_none() && nodes.contains(&stretch.node) {
                stretch.to = Some(self.nodes[stretch.node].log_bytes());
            }
        }
    }

    /// Lines of the logs that tell of a defect and are not forgiven.
    pub(crate) fn alarming_lines(&self) -> Vec<String> {
        const MARKS: [&str; 5] = [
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
                let forgiven = self.forgiven.iter().any(|stretch| {
                    stretch.node == node.index
                        && at >= stretch.from
                        && stretch.to.is_none_or(|to| at < to)
                });
                at += line.len() as u64;
                let line = String::from_utf8_lossy(line);
                if !forgiven && MARKS.iter().any(|mark| line.contains(mark)) {
                    let shown: String = line.trim_end().chars().take(400).collect();
                    found.push(format!("{} wrote: {shown}", node.name()));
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

/// The first line that the binary prints for `--version`.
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
    let said = String::from_utf8_lossy(&output.stdout);
    match said.lines().next() {
        Some(line) if !line.trim().is_empty() => Ok(line.trim().to_owned()),
        _ => bail!("{} --version says nothing", binary.display()),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_member_that_fails_its_first_start_after_a_fault_is_not_forgiven() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let shape = Shape {
            // A server that ends at once.
            binary: PathBuf::from("/bin/false"),
            folder: folder.path().to_owned(),
            faults: Vec::new(),
            members: 1,
            spares: 0,
            has_network: false,
            has_disks: false,
            flags: Vec::new(),
            timeout: Duration::from_secs(1),
        };
        let (mut cluster, _world) = Cluster::new(&shape)?;
        cluster.forgive(0);
        holdfast_testkit::eventually("an alarm", || {
            cluster.restart(&[0]).unwrap();
            !cluster.alarming.is_empty()
        });
        Ok(())
    }
}

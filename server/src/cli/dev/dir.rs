//! The directory of `holdfast dev`. It records what was created in it, so that nothing else is ever removed.
//!
//! A marker file records that the nodes' data directories were created here, and for which ports. It is written before
//! the first of them is created, and only if none of them existed. It is locked while the nodes run.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use holdfast_store::data_dir;
use serde::{Deserialize, Serialize};

use super::{BoxError, DevArgs};

const MARKER_FILE: &str = "holdfast-dev.json";

/// The number of nodes, their ports and their protocols. Fixed at the first start, because members identify each other
/// by address, and because Holdfast's Kubernetes API and a kube-apiserver must not share objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Topology {
    pub(super) nodes: u16,
    pub(super) base_port: u16,
    #[serde(default)]
    pub(super) tls: bool,
    #[serde(default)]
    pub(super) etcd_only: bool,
}

impl Topology {
    fn from_args(args: &DevArgs) -> Self {
        Self {
            nodes: args.nodes.unwrap_or(3),
            base_port: args.base_port.unwrap_or(2379),
            tls: args.tls.unwrap_or(false),
            etcd_only: args.etcd_only.unwrap_or(!crate::config::HAS_KUBERNETES),
        }
    }

    /// Returns whether the values are within the ranges of the flags.
    fn is_valid(&self) -> bool {
        (1..=5).contains(&self.nodes) && (1..=65_000).contains(&self.base_port)
    }

    /// Returns the node names: `n1`, `n2`, ...
    pub(super) fn names(self) -> impl Iterator<Item = String> {
        (1..=self.nodes).map(|number| format!("n{number}"))
    }

    /// Returns the ports of the node with this zero-based index: for clients, for peers, for the Kubernetes API, and the
    /// one to which the proxy forwards peers.
    pub(super) fn ports(self, index: u16) -> [u16; 4] {
        [0, 1, 2, 3].map(|offset| self.base_port + 10 * index + offset)
    }
}

/// Returns the path of the file that requests a restart of a node from the running `holdfast dev`.
pub(super) fn restart_file(path: &Path, name: &str) -> PathBuf {
    path.join(format!("{name}.restart"))
}

/// Returns the path of the file that requests a partition. It lists the nodes of one side, or none to heal.
pub(super) fn partition_file(path: &Path) -> PathBuf {
    path.join("partition.request")
}

/// Returns the topology of the `holdfast dev` that is running in a directory, if any.
pub(super) fn running_topology(path: &Path) -> Result<Option<Topology>, BoxError> {
    let marker = path.join(MARKER_FILE);
    let file = match File::open(&marker) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot read {}: {error}", marker.display()).into()),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::WouldBlock) => Ok(Some(serde_json::from_reader(file)?)),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// The locked directory.
pub(super) struct DevDir {
    path: PathBuf,
    marker: File,
    topology: Topology,
    has_nodes: bool,
}

impl DevDir {
    /// Creates or opens the directory and determines its topology. Removes nothing.
    pub(super) fn open(args: &DevArgs) -> Result<Self, BoxError> {
        let path = args.data_dir.clone();
        fs::create_dir_all(&path)
            .map_err(|error| format!("cannot create the directory {}: {error}", path.display()))?;
        let requested = Topology::from_args(args);
        let marker = path.join(MARKER_FILE);
        if !marker.exists() {
            // Check this before anything is written.
            reject_foreign_files(&path, requested.names())?;
        }
        let mut marker = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&marker)
            .map_err(|error| format!("cannot write {}: {error}", marker.display()))?;
        match marker.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(format!(
                    "another holdfast dev is running in {}; use a different --data-dir and --base-port",
                    path.display()
                )
                .into());
            }
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
        let mut content = String::new();
        marker.read_to_string(&mut content)?;
        let has_nodes = !content.trim().is_empty();
        let stored: Topology = if has_nodes {
            let topology = serde_json::from_str(&content).ok();
            topology
                .filter(Topology::is_valid)
                .ok_or_else(|| format!("{} is corrupt", path.join(MARKER_FILE).display()))?
        } else {
            reject_foreign_files(&path, requested.names())?;
            requested
        };
        let topology = Topology {
            nodes: args.nodes.unwrap_or(stored.nodes),
            base_port: args.base_port.unwrap_or(stored.base_port),
            tls: args.tls.unwrap_or(stored.tls),
            etcd_only: args.etcd_only.unwrap_or(stored.etcd_only),
        };
        if has_nodes && !args.fresh && topology != stored {
            let Topology {
                nodes,
                base_port,
                tls,
                etcd_only,
                ..
            } = stored;
            return Err(format!(
                "{} has a cluster with --nodes {nodes} --base-port {base_port} --tls={tls} --etcd-only={etcd_only}; use \
                 these flags (or omit them), start from scratch with --fresh, or choose another --data-dir",
                path.display()
            )
            .into());
        }
        let dir = Self {
            path,
            marker,
            topology: stored,
            has_nodes,
        };
        Ok(dir)
    }

    /// Returns whether there is an existing cluster to resume.
    pub(super) fn has_nodes(&self) -> bool {
        self.has_nodes
    }

    pub(super) fn topology(&self) -> Topology {
        self.topology
    }

    /// The data directory of a node.
    pub(super) fn data_dir(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The directory of the certificates that all nodes share.
    pub(super) fn certificates(&self) -> PathBuf {
        self.path.join("pki")
    }

    /// The directory of the peer certificates. They have their own CA, because the Kubernetes API's CA also signs user
    /// certificates.
    pub(super) fn peer_certificates(&self) -> PathBuf {
        self.certificates().join("peer")
    }

    /// The log file of a node.
    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.log"))
    }

    /// The file that requests a restart of a node.
    pub(super) fn restart_file(&self, name: &str) -> PathBuf {
        restart_file(&self.path, name)
    }

    /// Removes the nodes that were created here, and nothing else. Fails if one of them is running.
    pub(super) fn clear(&mut self, args: &DevArgs) -> Result<(), BoxError> {
        let requested = Topology::from_args(args);
        if self.has_nodes {
            let added = requested.names().skip(self.topology.nodes.into());
            reject_foreign_files(&self.path, added)?;
            for name in self.topology.names() {
                let data_dir = self.data_dir(&name);
                if let Some(holder) = data_dir::lock_holder(&data_dir) {
                    return Err(format!(
                        "{} is in use by {holder}; nothing is removed",
                        data_dir.display()
                    )
                    .into());
                }
            }
            for name in self.topology.names() {
                ignore_not_found(fs::remove_dir_all(self.data_dir(&name)), &name)?;
                ignore_not_found(fs::remove_file(self.log(&name)), &name)?;
            }
            self.marker.set_len(0)?;
            self.has_nodes = false;
        }
        self.topology = requested;
        Ok(())
    }

    /// Writes the marker file. Must be called before the nodes are created.
    pub(super) fn write_marker(&mut self) -> Result<(), BoxError> {
        if self.has_nodes {
            return Ok(());
        }
        self.marker.rewind()?;
        serde_json::to_writer(&self.marker, &self.topology)?;
        self.marker.write_all(b"\n")?;
        self.marker.sync_all()?;
        self.has_nodes = true;
        Ok(())
    }
}

fn reject_foreign_files(
    path: &Path,
    mut names: impl Iterator<Item = String>,
) -> Result<(), BoxError> {
    names.try_for_each(|name| {
        for found in [path.join(&name), path.join(format!("{name}.log"))] {
            if found.symlink_metadata().is_ok() {
                return Err(format!(
                    "{} exists and was not created by holdfast dev; choose another --data-dir",
                    found.display()
                )
                .into());
            }
        }
        Ok(())
    })
}

fn ignore_not_found(removed: io::Result<()>, name: &str) -> Result<(), BoxError> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("cannot remove {name}: {error}").into())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn args(dir: &TempDir, nodes: Option<u16>, fresh: bool) -> DevArgs {
        DevArgs {
            command: None,
            nodes,
            data_dir: dir.path().to_owned(),
            base_port: None,
            tls: None,
            etcd_only: None,
            fresh,
        }
    }

    fn create_cluster(dir: &TempDir, nodes: u16) {
        let mut dev_dir = DevDir::open(&args(dir, Some(nodes), false)).unwrap();
        dev_dir.write_marker().unwrap();
        for name in dev_dir.topology().names() {
            fs::create_dir(dev_dir.data_dir(&name)).unwrap();
            fs::write(dev_dir.log(&name), "line").unwrap();
        }
    }

    fn open_error(args: &DevArgs) -> String {
        match DevDir::open(args) {
            Ok(_) => panic!("expected an error"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn ports_are_ten_apart_and_peers_come_after_clients() {
        let topology = Topology {
            nodes: 3,
            base_port: 2379,
            tls: false,
            etcd_only: false,
        };
        assert_eq!(topology.ports(0), [2379, 2380, 2381, 2382]);
        assert_eq!(topology.ports(2), [2399, 2400, 2401, 2402]);
    }

    #[test]
    fn existing_directory_keeps_its_topology() {
        let dir = TempDir::new().unwrap();
        create_cluster(&dir, 5);
        let opened = DevDir::open(&args(&dir, None, false)).unwrap();
        assert_eq!(opened.topology().nodes, 5);
        assert!(opened.has_nodes());
        drop(opened);
        let message = open_error(&args(&dir, Some(3), false));
        assert!(message.contains("--nodes 5 --base-port 2379"), "{message}");
    }

    #[test]
    fn fresh_removes_only_the_files_of_the_dev_cluster() {
        let dir = TempDir::new().unwrap();
        create_cluster(&dir, 3);
        fs::create_dir(dir.path().join("n4")).unwrap();
        fs::write(dir.path().join("notes"), "mine").unwrap();
        let args = args(&dir, Some(1), true);
        let mut opened = DevDir::open(&args).unwrap();
        opened.clear(&args).unwrap();
        opened.write_marker().unwrap();
        assert_eq!(opened.topology().nodes, 1);
        let mut remaining: Vec<_> = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        remaining.sort();
        assert_eq!(remaining, [MARKER_FILE, "n4", "notes"]);
    }

    #[test]
    fn foreign_directory_is_not_touched() {
        let dir = TempDir::new().unwrap();
        fs::create_dir(dir.path().join("n2")).unwrap();
        for fresh in [false, true] {
            let message = open_error(&args(&dir, None, fresh));
            assert!(message.contains("was not created by"), "{message}");
        }
        assert!(dir.path().join("n2").exists());
    }

    #[test]
    fn failed_start_persists_no_topology() {
        let dir = TempDir::new().unwrap();
        drop(DevDir::open(&args(&dir, Some(5), false)).unwrap());
        let opened = DevDir::open(&args(&dir, Some(3), false)).unwrap();
        assert!(!opened.has_nodes());
        assert_eq!(opened.topology().nodes, 3);
    }

    #[test]
    fn directory_in_use_is_rejected() {
        let dir = TempDir::new().unwrap();
        let args = args(&dir, None, true);
        let _opened = DevDir::open(&args).unwrap();
        let message = open_error(&args);
        assert!(message.contains("another holdfast dev"), "{message}");
    }
}

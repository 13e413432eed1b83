//! The files that `holdfast init` and `holdfast join` put in a data directory.

use std::path::{Path, PathBuf};

use crate::pki::Pki;

/// The data directory of a member that root or systemd runs.
pub(crate) const SYSTEM_DATA_DIR: &str = "/var/lib/holdfast";

/// The paths in a data directory.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub(crate) data_dir: PathBuf,
}

impl Layout {
    pub(crate) fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
        }
    }

    /// Returns the given directory, or else that of this machine's member, or else the node's default.
    pub(crate) fn find(data_dir: Option<&Path>) -> Self {
        let system = Self::new(SYSTEM_DATA_DIR);
        match data_dir {
            Some(data_dir) => Self::new(data_dir),
            None if system.is_initialized() => system,
            None => Self::new("default.etcd"),
        }
    }

    /// The config file is written last, so its existence means that the others are complete.
    pub(crate) fn is_initialized(&self) -> bool {
        self.config_file().exists()
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.data_dir.join("holdfast.yaml")
    }

    /// This file is created first, and becomes the config file in the end. While it exists, no member has run in the
    /// directory.
    pub(crate) fn unfinished_config_file(&self) -> PathBuf {
        self.data_dir.join("holdfast.yaml.unfinished")
    }

    /// The certificates of the Kubernetes API.
    pub(crate) fn api_pki(&self) -> Pki {
        Pki::new(self.data_dir.join("pki"))
    }

    /// The certificates of the client and peer ports, and of the cluster API. They have their own CA, because that of the
    /// Kubernetes API also signs for kubelets and users.
    pub(crate) fn etcd_pki(&self) -> Pki {
        Pki::new(self.data_dir.join("pki/etcd"))
    }

    pub(crate) fn state_file(&self) -> PathBuf {
        self.data_dir.join("pki/cluster.json")
    }

    pub(crate) fn encryption_file(&self) -> PathBuf {
        self.data_dir.join("pki/encryption.yaml")
    }

    pub(crate) fn etcdctl_file(&self) -> PathBuf {
        self.data_dir.join("etcdctl.env")
    }
}

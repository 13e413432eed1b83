//! The files that `holdfast init` and `holdfast join` put in a data directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::pki::Pki;
use crate::shell;

/// The data directory of a member that root or systemd runs.
pub(crate) const SYSTEM_DATA_DIR: &str = "/var/lib/holdfast";

/// Holds that member's settings for kubectl and etcdctl. They can run commands, so the unit's user must not own them.
pub(crate) const SYSTEM_CLIENT_DIR: &str = "/etc/holdfast";

pub(crate) const ETCDCTL_ENV: &str = "etcdctl.env";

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

    pub(crate) fn is_system(&self) -> bool {
        self.data_dir == Path::new(SYSTEM_DATA_DIR)
    }

    /// Returns the directory with the settings for kubectl and etcdctl.
    pub(crate) fn client_dir(&self) -> &Path {
        let system = Path::new(SYSTEM_CLIENT_DIR);
        match self.is_system() && system.join(ETCDCTL_ENV).exists() {
            true => system,
            false => &self.data_dir,
        }
    }

    /// Fails if this process is root and another user owns the directory. That user's links and settings would decide
    /// what root writes or runs.
    pub(crate) fn check_owner(&self) -> Result<(), String> {
        match self.data_dir.metadata() {
            Ok(found) if found.uid() != 0 && rustix::process::geteuid().is_root() => Err(format!(
                "{0} belongs to another user, so root must not trust its files. Run this command as that user: \
                 runuser -u $(stat -Lc%U {0}) -- {1} ...",
                shell::path(&self.data_dir),
                shell::program()
            )),
            _ => Ok(()),
        }
    }

    /// Like [`Self::check_owner`], but accepts a directory that is used with etcd's flags: hardening guides for Kubernetes
    /// give it to another user, while etcd runs as root.
    pub(crate) fn check_managed_owner(&self) -> Result<(), String> {
        if self.is_system() || self.is_initialized() {
            return self.check_owner();
        }
        Ok(())
    }
}

//! The storage of a member: a data directory, or memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_state::fs::{MemoryFs, RealFs, WalFs};

use super::StartError;
use crate::config::Config;
use crate::storage::data_dir::{BootIds, DataDir, Identity};
use crate::storage::disk_monitor;

/// See [`MemberStorage::log_bytes`].
const DISK_SEGMENT_BYTES: u64 = 64 << 20;
const MEMORY_SEGMENT_BYTES: u64 = 256 << 10;

/// The identity and storage of a member at startup.
pub(super) struct MemberStorage {
    pub(super) identity: Identity,
    /// The cluster ID in the WAL segments.
    pub(super) log_cluster_id: u64,
    /// The boot counter, including this start.
    pub(super) boot: u64,
    pub(super) boot_ids: BootIds,
    /// Holds the member's small files.
    pub(super) files: Arc<dyn WalFs>,
    /// Holds the WAL.
    pub(super) wal: Arc<dyn WalFs>,
    /// The size of a WAL segment. The state is flushed whenever the log has grown by this much, which bounds the replay
    /// at startup. About this much log is also retained for lagging members.
    pub(super) log_bytes: u64,
    /// `None` if everything is in memory.
    pub(super) dir: Option<DataDir>,
}

impl MemberStorage {
    /// Opens the configured data directory, or empty in-memory storage. New storage gets the identity that `bootstrap`
    /// returns.
    pub(super) fn open(
        config: &Config,
        bootstrap: impl FnOnce() -> Result<Identity, StartError>,
    ) -> Result<Self, StartError> {
        if config.is_in_memory {
            return Ok(Self::in_memory(bootstrap()?));
        }
        let dir = DataDir::open(
            &config.data_dir,
            config.wal_dir.as_deref(),
            config.accepted_copy.as_deref(),
            bootstrap,
        )?;
        if let Some(warning) = dir.warning() {
            tracing::warn!("{warning}");
        }
        let identity = dir.identity();
        tracing::info!(
            data_dir = %config.data_dir.display(),
            wal_dir = %dir.wal().display(),
            cluster_id = format!("{:x}", identity.cluster_id),
            member_id = format!("{:x}", identity.member_id),
            boot = dir.boot(),
            is_new = dir.is_new(),
            "opened the data directory"
        );
        disk_monitor::release_ballast_if_full(dir.member());
        let mut wal = RealFs::new(dir.wal());
        if !config.wal_direct_io {
            wal = wal.without_direct_writes();
        }
        Ok(Self {
            identity,
            log_cluster_id: dir.log_cluster_id(),
            boot: dir.boot(),
            boot_ids: dir.boot_ids().clone(),
            files: Arc::new(RealFs::new(dir.member())),
            wal: Arc::new(wal),
            log_bytes: DISK_SEGMENT_BYTES,
            dir: Some(dir),
        })
    }

    fn in_memory(identity: Identity) -> Self {
        // As with a data directory, peers use the boot ID to detect that a member has lost its data.
        let start = uuid::Uuid::new_v4().as_u64_pair().0.max(1);
        Self {
            identity,
            log_cluster_id: identity.cluster_id,
            boot: 1,
            boot_ids: BootIds {
                all: BTreeSet::from([start]),
                current: start,
            },
            files: Arc::new(MemoryFs::default()),
            wal: Arc::new(MemoryFs::default()),
            log_bytes: MEMORY_SEGMENT_BYTES,
            dir: None,
        }
    }

    /// Returns a function that persists the reason for a quarantine. In memory, it does nothing.
    pub(super) fn quarantine(&self) -> Box<dyn Fn(&str) + Send + Sync> {
        match &self.dir {
            Some(dir) => Box::new(dir.quarantine()),
            None => Box::new(|_: &str| {}),
        }
    }
}

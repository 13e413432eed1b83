//! Where a member keeps its data: in a folder, or in memory until it stops.

use std::path::Path;
use holdfast_state::StoreError;
use holdfast_state::engine::rocks::RocksEngine;
use holdfast_state::types::feature_level;
use crate::storage::data_dir;
use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_state::fs::{MemoryFs, RealFs, WalFs};

use super::{Config, StartError};
use crate::storage::data_dir::{DataDir, Identity, Starts};
use crate::storage::disk_monitor;

/// See [`Home::log_bytes`].
const LOG_ON_DISK: u64 = 64 << 20;
const LOG_IN_MEMORY: u64 = 256 << 10;

/// What is known of a member when it starts, and where it keeps more.
pub(super) struct Home {
    pub(super) identity: Identity,
    /// The cluster id in the log's segments.
    pub(super) log_cluster_id: u64,
    /// How often it was started, this time included.
    pub(super) boot: u64,
    pub(super) starts: Starts,
    /// Has the member's small files.
    pub(super) files: Arc<dyn WalFs>,
    /// Has the raft log.
    pub(super) log: Arc<dyn WalFs>,
    /// The size of a log segment. The state is flushed once the log has grown by this, so a restart replays about this
    /// much at most. About this much log is kept at least, for members that are away for a while.
    pub(super) log_bytes: u64,
    /// None: everything is in memory.
    pub(super) folder: Option<DataDir>,
}

impl Home {
    /// Opens the folder that the settings name, or begins anew in memory. If there is no data, it is made for the member
    /// that `bootstrap` names.
    pub(super) fn open(
        config: &Config,
        bootstrap: impl FnOnce() -> Result<Identity, StartError>,
    ) -> Result<Self, StartError> {
        if config.is_in_memory {
            return Ok(Self::in_memory(bootstrap()?));
        }
        check_feature_level(&config.data_dir)?;
        let folder = DataDir::open(
            &config.data_dir,
            config.wal_dir.as_deref(),
            config.accepted_copy.as_deref(),
            bootstrap,
        )?;
        if let Some(warning) = folder.warning() {
            tracing::warn!("{warning}");
        }
        let identity = folder.identity();
        tracing::info!(
            data_dir = %config.data_dir.display(),
            wal_dir = %folder.wal().display(),
            cluster_id = format!("{:x}", identity.cluster_id),
            member_id = format!("{:x}", identity.member_id),
            boot = folder.boot(),
            is_new = folder.is_new(),
            "opened the data folder"
        );
        disk_monitor::make_room_for_start(folder.member());
        let mut log = RealFs::new(folder.wal());
        if !config.has_direct_log {
            log = log.without_direct_writes();
        }
        Ok(Self {
            identity,
            log_cluster_id: folder.log_cluster_id(),
            boot: folder.boot(),
            starts: folder.starts().clone(),
            files: Arc::new(RealFs::new(folder.member())),
            log: Arc::new(log),
            log_bytes: LOG_ON_DISK,
            folder: Some(folder),
        })
    }

    fn in_memory(identity: Identity) -> Self {
        // As in a folder: if a member comes back without its data, others recognise that by this number.
        let start = uuid::Uuid::new_v4().as_u64_pair().0.max(1);
        Self {
            identity,
            log_cluster_id: identity.cluster_id,
            boot: 1,
            starts: Starts {
                all: BTreeSet::from([start]),
                newest: start,
            },
            files: Arc::new(MemoryFs::default()),
            log: Arc::new(MemoryFs::default()),
            log_bytes: LOG_IN_MEMORY,
            folder: None,
        }
    }

    /// Returns a function that remembers why the member may not take part any more, for as long as there are data.
    pub(super) fn quarantine(&self) -> Box<dyn Fn(&str) + Send + Sync> {
        match &self.folder {
            Some(folder) => Box::new(folder.quarantine()),
            None => Box::new(|_: &str| {}),
        }
    }
}

/// Rejects a database of an unsupported feature level before anything in the data directory is modified.
///
/// All other errors are left to the regular open, which has the lock and reports them in detail.
fn check_feature_level(data_dir: &Path) -> Result<(), StartError> {
    let Ok(database) = data_dir::existing_database(data_dir) else {
        return Ok(());
    };
    let checked = RocksEngine::open_read_only(&database).and_then(|engine| holdfast_state::check_feature_level(&engine, feature_level::max_supported()));
    match checked {
        Err(source @ StoreError::OlderFeatureLevel { .. }) => Err(StartError::Store {
            folder: database.display().to_string(),
            source,
        }),
        _ => Ok(()),
    }
}

//! Configures and starts openraft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::{AsyncRuntime, SnapshotPolicy};

use super::handle::{Adapter, Raft};
use super::log_storage::LogStorage;
use super::network::NetworkFactory;
use super::state_machine::StateMachineAdapter;
use super::types::Types;

/// One year. Nothing relies on the lease: reads use ReadIndex, and pre-votes protect a working leader.
const LEADER_LEASE_MS: u64 = 365 * 24 * 3_600_000;

/// How a member without data starts. A member with data ignores this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapMode {
    /// Bootstrap a new cluster with these voters. Each of them must be given the same set.
    New(BTreeSet<u64>),
    /// Wait for the leader of an existing cluster, to which this member must have been added.
    Join,
}

/// The settings of Raft.
pub(crate) struct Options {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    /// Entries that need a higher feature level are rejected.
    pub(crate) max_feature_level: u32,
    pub(crate) election_timeout: Duration,
    pub(crate) heartbeat: Duration,
}

/// Starts Raft on the current runtime.
pub(crate) async fn start<R: AsyncRuntime>(
    options: Options,
    network: NetworkFactory,
    log: LogStorage,
    machine: StateMachineAdapter,
) -> Result<Raft, String> {
    let Options {
        member_id,
        max_feature_level,
        ..
    } = options;
    let config = config(
        options.cluster_id,
        options.election_timeout,
        options.heartbeat,
    );
    let config = Arc::new(config.validate().map_err(|error| error.to_string())?);
    let wal = log.wal.clone();
    let raft = openraft::Raft::<Types<R>, _>::new(member_id, config, network, log, machine).await;
    let raft = raft.map_err(|error| error.to_string())?;
    Ok(Arc::new(Adapter {
        raft,
        wal,
        member_id,
        max_feature_level,
    }))
}

fn config(cluster_id: u64, election: Duration, heartbeat: Duration) -> openraft::Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let election = millis(election);
    openraft::Config {
        cluster_name: format!("{cluster_id:x}"),
        // `leadership::Election` holds the pre-votes and starts the elections.
        enable_elect: false,
        // This limits only how long a transferee waits for its log.
        election_timeout_min: election,
        // This is also the leader lease, without which a leader appends nothing. It must outlast any delay.
        election_timeout_max: LEADER_LEASE_MS.max(election * 2),
        // Followers probe their leader more often. Heartbeats tell the leader that it still has a quorum.
        heartbeat_interval: millis(heartbeat).max(election / 4),
        install_snapshot_timeout: 60_000,
        max_payload_entries: 4096,
        // Snapshots are triggered by the size of the log. openraft counts entries, which are batches here.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        // A restarted leader would campaign at once, without a pre-vote, and depose its successor.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    }
}

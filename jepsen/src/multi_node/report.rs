//! The parameters and the result of a run.

use std::time::Duration;

use crate::checker::Counts;
use crate::sim::Trace;

/// The parameters of a run. Equal plans produce equal runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed of all randomness.
    pub seed: u64,
    /// Whether to print timestamped events to stderr.
    pub verbose: bool,
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// A digest of the schedule, for comparing runs.
    pub trace: Trace,
    /// Statistics of the client operations.
    pub counts: Counts,
    /// The faults and events that the run covered.
    pub coverage: Coverage,
    /// The time until every member accepted a write again.
    pub recovery: Duration,
}

/// Counts the faults and events that a run covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Power failures between two steps.
    pub power_losses: u64,
    /// Power failures in the middle of a step.
    pub power_losses_during_io: u64,
    /// Processes killed.
    pub kills: u64,
    /// Crashes of all members at the same time.
    pub blackouts: u64,
    /// Members that stopped because of a failed sync.
    pub failed_syncs: u64,
    /// Graceful shutdowns.
    pub stops: u64,
    /// Crashes during startup.
    pub unfinished_starts: u64,
    /// Starts that truncated a torn WAL tail.
    pub torn_tails: u64,
    /// Process pauses.
    pub pauses: u64,
    /// Periods with a slow disk.
    pub slow_disks: u64,
    /// Partitions. A flapping partition counts once.
    pub partitions: u64,
    /// Persistent partitions that left a majority connected.
    pub persistent_partitions: u64,
    /// Periods with a slow or lossy network.
    pub degraded_links: u64,
    /// Members that restarted as the next version.
    pub upgrades: u64,
    /// Snapshots that members installed.
    pub snapshots: u64,
    /// Members that were added.
    pub members_added: u64,
    /// Members that were removed.
    pub members_removed: u64,
    /// Removed members that were shut down in the step in which their removal was acknowledged.
    pub removed_switched_off: u64,
    /// Keep-alive responses that renewed a lease.
    pub leases_renewed: u64,
    /// Keep-alive responses that reported an expired lease.
    pub leases_expired: u64,
    /// Terms that had a leader.
    pub terms: u64,
    /// Distinct states that were compared.
    pub states: u64,
}

impl Coverage {
    /// Returns the counters with their names.
    #[must_use]
    pub fn counters(&self) -> [(&'static str, u64); 22] {
        [
            ("power losses", self.power_losses),
            ("power losses during I/O", self.power_losses_during_io),
            ("kills", self.kills),
            ("blackouts", self.blackouts),
            ("failed syncs", self.failed_syncs),
            ("stops", self.stops),
            ("unfinished starts", self.unfinished_starts),
            ("torn tails", self.torn_tails),
            ("pauses", self.pauses),
            ("slow disks", self.slow_disks),
            ("partitions", self.partitions),
            ("persistent partitions", self.persistent_partitions),
            ("degraded links", self.degraded_links),
            ("upgrades", self.upgrades),
            ("snapshots", self.snapshots),
            ("members added", self.members_added),
            ("members removed", self.members_removed),
            ("members switched off", self.removed_switched_off),
            ("leases renewed", self.leases_renewed),
            ("leases expired", self.leases_expired),
            ("terms", self.terms),
            ("states", self.states),
        ]
    }
}

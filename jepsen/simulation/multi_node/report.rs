//! The parameters and the result of a run.

use std::time::Duration;

use crate::checker::Counts;
use crate::runtime::Trace;

/// The parameters of a run. Equal plans produce equal runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The seed of all randomness.
    pub(crate) seed: u64,
    /// Whether to print timestamped events to stderr.
    pub(crate) verbose: bool,
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// A digest of the schedule, for comparing runs.
    pub(crate) trace: Trace,
    /// Statistics of the client operations.
    pub(crate) counts: Counts,
    /// The faults and events that the run covered.
    pub(crate) coverage: Coverage,
    /// The time until every member accepted a write again.
    pub(crate) recovery: Duration,
}

/// Counts the faults and events that a run covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// Power failures between two steps.
    pub(crate) power_losses: u64,
    /// Power failures in the middle of a step.
    pub(crate) power_losses_during_io: u64,
    /// Processes killed.
    pub(crate) kills: u64,
    /// Crashes of all members at the same time.
    pub(crate) blackouts: u64,
    /// Members that stopped because of a failed sync.
    pub(crate) failed_syncs: u64,
    /// Graceful shutdowns.
    pub(crate) stops: u64,
    /// Crashes during startup.
    pub(crate) unfinished_starts: u64,
    /// Starts that truncated a torn WAL tail.
    pub(crate) torn_tails: u64,
    /// Process pauses.
    pub(crate) pauses: u64,
    /// Periods with a slow disk.
    pub(crate) slow_disks: u64,
    /// Partitions. A flapping partition counts once.
    pub(crate) partitions: u64,
    /// Persistent partitions that left a majority connected.
    pub(crate) persistent_partitions: u64,
    /// Periods with a slow or lossy network.
    pub(crate) degraded_links: u64,
    /// Members that restarted as the next version.
    pub(crate) upgrades: u64,
    /// Snapshots that members installed.
    pub(crate) snapshots: u64,
    /// Members that were added.
    pub(crate) members_added: u64,
    /// Members that were removed.
    pub(crate) members_removed: u64,
    /// Removed members that were shut down in the step in which their removal was acknowledged.
    pub(crate) removed_switched_off: u64,
    /// Keep-alive responses that renewed a lease.
    pub(crate) leases_renewed: u64,
    /// Keep-alive responses that reported an expired lease.
    pub(crate) leases_expired: u64,
    /// Terms that had a leader.
    pub(crate) terms: u64,
    /// Distinct states that were compared.
    pub(crate) states: u64,
}

impl Coverage {
    /// Returns the counters with their names.
    #[must_use]
    pub(crate) fn counters(&self) -> [(&'static str, u64); 22] {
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

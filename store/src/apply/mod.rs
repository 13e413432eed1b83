//! Applies committed entries to the state machine.
//!
//! - `worker`: the only writer of the state machine.
//! - `flush`: the worker that makes the state durable.

mod flush;
mod worker;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_state::lease::LeaseChange;
use holdfast_state::{CommandResult, LogId, StoredMembership};
use parking_lot::Mutex;

pub(crate) use self::flush::{FlushHandle, FlushWorker};
pub(crate) use self::worker::{ApplyHandle, ApplyJob, ApplyWorker, Outputs, SnapshotSource};

/// Is told what the apply worker has applied, after the new view is published.
pub(crate) trait Observer: Send {
    fn leases_changed(&self, changes: &[LeaseChange]);

    /// The entries up to `last` are applied, with these results of their commands.
    fn applied(&self, last: LogId, results: Vec<CommandResult>);

    /// A snapshot that ends at `last` is installed. Which commands it includes is unknown.
    fn snapshot_installed(&self, last: LogId);
}

/// How far the apply worker has got. Only that worker changes it.
#[derive(Default)]
pub(crate) struct Applied {
    /// The last applied log ID, and the Raft configuration at that entry.
    last: Mutex<(Option<LogId>, StoredMembership)>,
    index: AtomicU64,
    commands: AtomicU64,
    /// Cached from the view, because every write reads it.
    is_auth_enabled: AtomicBool,
    /// Cached from the view, because every request reads it.
    is_learner: AtomicBool,
}

impl Applied {
    pub(crate) fn id(&self) -> Option<LogId> {
        self.last.lock().0
    }

    pub(crate) fn index(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// Returns the last applied log ID, and the Raft configuration at that entry.
    pub(crate) fn with_membership(&self) -> (Option<LogId>, StoredMembership) {
        self.last.lock().clone()
    }

    /// Returns the voters of the applied Raft configuration, which lags behind the member table.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        let last = self.last.lock();
        last.1.membership.voters.iter().flatten().copied().collect()
    }

    /// Returns the number of commands applied since startup.
    pub(crate) fn commands(&self) -> u64 {
        self.commands.load(Ordering::Relaxed)
    }

    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.is_auth_enabled.load(Ordering::Relaxed)
    }

    /// Returns whether the member table lists this member as a learner.
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, id: Option<LogId>, membership: &StoredMembership) {
        let mut last = self.last.lock();
        last.0 = id;
        if last.1 != *membership {
            last.1 = membership.clone();
        }
        self.index
            .store(id.map_or(0, |id| id.index), Ordering::Release);
    }
}

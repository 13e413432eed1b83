//! Checks at startup that the state machine and the log are consistent, and repairs the log after a crash during
//! snapshot installation.
//!
//! Apply waits for the WAL sync, so a locally applied state is never ahead of the log. An installed snapshot is ahead
//! until Raft has purged the log up to it. Installation has three steps:
//!
//! 1. If the log has a different entry at the snapshot's last index, it is truncated there.
//! 2. The new database durably becomes the current one.
//! 3. The log is purged up to the snapshot's last entry, and continues after it.
//!
//! A crash between 2 and 3 leaves a log that ends before the state. Its last entries may even have a later term than
//! the state's: a leader of term 7 wrote entry 90 only to this member, and the leader of term 8 sent a snapshot that
//! ends at entry 100 of term 5. Comparing log IDs, Raft would consider the log newer, so the log is reset before
//! Raft sees it. The dropped entries are either in the snapshot or were never committed, because the snapshot was.
//! If step 1 did not happen, the same holds for conflicting entries at and after the snapshot's last index, so they are
//! all dropped.
//!
//! The state records the log ID at which it was installed. This distinguishes such a crash from a log that was restored
//! from an old copy: once a later entry has been applied, the log had been purged up to that ID, so a log that ends
//! before it has lost data.

use std::io;

use holdfast_state::wal::{Wal, WalError};
use holdfast_state::{LogId, Reader, StoreError};

use crate::storage::peer_progress::REPLACE_MEMBER_HINT;
use crate::storage::wal::write_and_sync;

/// Why a member cannot start from its log and its state.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The state is ahead of the log.
    #[error(
        "the state on disk has applied log entry {applied}, but the log ends at {last}: one of them is an old copy, \
         or was lost. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    AheadOfLog {
        /// The last applied index.
        applied: u64,
        /// The last index in the log.
        last: u64,
    },
    /// The log has purged entries that the state has not applied.
    #[error(
        "the log begins after entry {purged}, but the state on disk ends at {applied}: the state is an old copy, or \
         was lost. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    BehindLog {
        /// The last applied index.
        applied: u64,
        /// The last purged index.
        purged: u64,
    },
    /// State and log have different entries at the same index.
    #[error(
        "entry {applied} in the log is not the one that the state on disk has applied: the log or the state is an old \
         copy. Restore the newer one. If it is lost and there are other members, {REPLACE_MEMBER_HINT}"
    )]
    LogMismatch {
        /// The last applied index.
        applied: u64,
    },
    /// The log has a vote with a term so high that no election can follow.
    #[error(
        "the raft log has a vote in term {0}, which is impossibly high, so the member cannot continue. If a \
         majority of the other members runs, remove this one and add it again with an empty data directory. \
         Otherwise, run `holdfast recover` on this directory"
    )]
    InvalidTerm(u64),
    /// The log cannot be read.
    #[error("the raft log cannot be read")]
    Log(#[from] WalError),
    /// The state cannot be read.
    #[error("the state cannot be read")]
    State(#[from] StoreError),
}

/// The action required before Raft starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reconciliation {
    /// The log and the state are consistent.
    Consistent,
    /// The log must be emptied, and continue after this entry.
    ResetLogAfter(LogId),
}

/// Compares the state machine's position with the log.
pub(crate) fn check(reader: &Reader, wal: &Wal) -> Result<Reconciliation, CheckError> {
    if wal.term() > LogId::MAX_VALUE {
        return Err(CheckError::InvalidTerm(wal.term()));
    }
    let state = StatePosition {
        applied: reader.view().applied,
        installed: holdfast_state::engine::meta::installed(&*reader.engine())?,
    };
    let purged = wal.last_purged().map_or(0, |id| id.index);
    let last = wal.last().map_or(0, |id| id.index);
    compare(state, purged, last, |id| contains(wal, id))
}

/// The position of a state machine in the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct StatePosition {
    /// The last entry applied.
    pub applied: Option<LogId>,
    /// The last entry of the most recently installed snapshot, if any.
    pub installed: Option<LogId>,
}

/// Compares a state with a log that is purged up to `purged` and ends at `last`. `contains` returns whether the log has
/// an entry.
pub fn compare(
    state: StatePosition,
    purged: u64,
    last: u64,
    contains: impl FnOnce(LogId) -> Result<bool, CheckError>,
) -> Result<Reconciliation, CheckError> {
    let Some(applied) = state.applied else {
        return match purged {
            0 => Ok(Reconciliation::Consistent),
            purged => Err(CheckError::BehindLog { applied: 0, purged }),
        };
    };
    if applied.index < purged {
        return Err(CheckError::BehindLog {
            applied: applied.index,
            purged,
        });
    }
    let last = last.max(purged);
    let is_ahead = applied.index > last;
    if !is_ahead && (applied.index == purged || contains(applied)?) {
        return Ok(Reconciliation::Consistent);
    }
    if state.installed == Some(applied) {
        return Ok(Reconciliation::ResetLogAfter(applied));
    }
    if is_ahead {
        return Err(CheckError::AheadOfLog {
            applied: applied.index,
            last,
        });
    }
    Err(CheckError::LogMismatch {
        applied: applied.index,
    })
}

fn contains(wal: &Wal, id: LogId) -> Result<bool, CheckError> {
    let entries = wal.entries(id.index..id.index + 1, usize::MAX)?;
    Ok(entries.first().is_some_and(|entry| entry.id == id))
}

impl Reconciliation {
    /// Durably resets the log if required. The WAL worker must be running.
    pub(crate) async fn execute(self, wal: &Wal) -> io::Result<()> {
        let Self::ResetLogAfter(entry) = self else {
            return Ok(());
        };
        tracing::info!(
            applied_index = entry.index,
            last_index = wal.last().map_or(0, |id| id.index),
            "the log does not match the last installed snapshot; resetting it to continue after the snapshot"
        );
        // After a crash between the two steps, the next start repeats both.
        write_and_sync(wal, |wal, done| wal.truncate_after(None, done)).await?;
        write_and_sync(wal, |wal, done| wal.purge(entry, done)).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use holdfast_state::engine::StateEngine as _;
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::fs::SimFs;
    use holdfast_state::wal::{WalOptions, Worker};
    use holdfast_state::{Entry, Options, Payload, StateMachine, Vote};

    use super::*;

    fn check(machine: &StateMachine, wal: &Wal) -> Result<Reconciliation, CheckError> {
        super::check(&machine.reader(), wal)
    }

    fn entry(term: u64, index: u64) -> Entry {
        Entry {
            id: LogId { term, index },
            payload: Payload::Blank,
        }
    }

    const VOTE: Vote = Vote {
        term: 8,
        voted_for: Some(2),
        committed: true,
    };

    /// Creates a log with the given entries, optionally purged up to one of them.
    fn wal_with(ids: &[(u64, u64)], purged: Option<(u64, u64)>) -> (SimFs, Wal, Worker) {
        let disk = SimFs::new(1);
        let (wal, mut worker, _) = open(&disk);
        wal.save_vote(VOTE, Box::new(|done| done.unwrap()));
        let entries = ids.iter().map(|&(term, index)| entry(term, index));
        wal.append(entries.collect(), Box::new(|done| done.unwrap()));
        if let Some((term, index)) = purged {
            wal.purge(LogId { term, index }, Box::new(|done| done.unwrap()));
        }
        worker.run_once();
        (disk, wal, worker)
    }

    fn open(disk: &SimFs) -> (Wal, Worker, holdfast_state::wal::Recovered) {
        Wal::open(Arc::new(disk.clone()), WalOptions::new(1, 1)).unwrap()
    }

    /// Creates a state machine that installed a snapshot at the first entry, and then applied the others.
    fn installed_at(ids: &[(u64, u64)]) -> StateMachine {
        let other = Arc::new(MemoryEngine::new());
        let mut source = StateMachine::open(other.clone(), Options::default()).unwrap();
        let (term, index) = ids[0];
        source.apply(&[entry(term, index)]).unwrap();
        other.flush().unwrap();
        let mut machine = applied(&[]);
        machine.install(&*other).unwrap();
        for &(term, index) in &ids[1..] {
            machine.apply(&[entry(term, index)]).unwrap();
        }
        machine
    }

    fn applied(ids: &[(u64, u64)]) -> StateMachine {
        let mut machine =
            StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        for &(term, index) in ids {
            machine.apply(&[entry(term, index)]).unwrap();
        }
        machine
    }

    /// Asserts that the log is reset and is then consistent with the state, even after a crash at any point.
    fn assert_log_is_reset(machine: &StateMachine, (disk, wal, mut worker): (SimFs, Wal, Worker)) {
        let expected = machine.applied().unwrap();
        let reconciliation = check(machine, &wal).unwrap();
        assert_eq!(reconciliation, Reconciliation::ResetLogAfter(expected));
        let mut executing = Box::pin(reconciliation.execute(&wal));
        while (&mut executing).now_or_never().is_none() {
            worker.run_once();
            let (crashed, _, _) = open(&disk);
            let found = check(machine, &crashed).unwrap();
            assert!(
                [reconciliation, Reconciliation::Consistent].contains(&found),
                "{found:?}"
            );
        }
        drop(executing);
        for wal in [wal, open(&disk).0] {
            assert_eq!(check(machine, &wal).unwrap(), Reconciliation::Consistent);
            assert_eq!(
                (wal.last(), wal.last_purged()),
                (Some(expected), Some(expected))
            );
            assert_eq!(wal.vote(), Some(VOTE));
            assert!(wal.range().is_empty());
        }
        let (wal, mut worker, _) = open(&disk);
        wal.append(
            vec![entry(8, expected.index + 1)],
            Box::new(|done| done.unwrap()),
        );
        worker.run_once();
        assert_eq!(check(machine, &wal).unwrap(), Reconciliation::Consistent);
    }

    #[test]
    fn a_log_that_ends_before_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 100)]);
        assert_log_is_reset(&machine, wal_with(&[(1, 1), (1, 2)], None));
        assert_log_is_reset(&machine, wal_with(&[(1, 1), (1, 2), (1, 3)], Some((1, 2))));
        assert_log_is_reset(&machine, wal_with(&[], None));
    }

    #[test]
    fn a_log_that_ends_in_a_later_term_than_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 100)]);
        assert_log_is_reset(&machine, wal_with(&[(1, 1), (7, 2)], None));
    }

    #[test]
    fn a_log_with_another_entry_at_the_end_of_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 3)]);
        for term in [4, 7] {
            assert_log_is_reset(&machine, wal_with(&[(1, 1), (1, 2), (term, 3)], None));
            let longer = [(1, 1), (1, 2), (term, 3), (term, 4), (term, 5)];
            assert_log_is_reset(&machine, wal_with(&longer, Some((1, 1))));
        }
    }

    #[test]
    fn a_log_that_contains_the_last_entry_of_the_state_is_kept() {
        for machine in [installed_at(&[(5, 3)]), applied(&[(1, 1), (1, 2), (5, 3)])] {
            for (_, wal, _worker) in [
                wal_with(&[(1, 1), (1, 2), (5, 3)], None),
                wal_with(&[(1, 1), (1, 2), (5, 3), (7, 4)], None),
                wal_with(&[(1, 1), (1, 2), (5, 3), (7, 4)], Some((5, 3))),
                wal_with(&[(1, 1), (1, 2), (5, 3)], Some((5, 3))),
            ] {
                assert_eq!(check(&machine, &wal).unwrap(), Reconciliation::Consistent);
            }
        }
        let (_, fresh, _worker) = wal_with(&[], None);
        assert_eq!(
            check(&applied(&[]), &fresh).unwrap(),
            Reconciliation::Consistent
        );
    }

    #[test]
    fn a_lost_or_stale_log_is_rejected() {
        let (_, short, _worker) = wal_with(&[(1, 1), (1, 2)], None);
        for machine in [
            applied(&[(1, 1), (1, 2), (1, 3)]),
            // Entries applied after the snapshot must have been in the log.
            installed_at(&[(5, 100), (5, 101)]),
        ] {
            let error = check(&machine, &short).unwrap_err();
            assert!(
                matches!(error, CheckError::AheadOfLog { last: 2, .. }),
                "{error}"
            );
        }
        let (_, other, _worker) = wal_with(&[(1, 1), (2, 2), (2, 3)], None);
        let error = check(&applied(&[(1, 1), (1, 2)]), &other).unwrap_err();
        assert!(
            matches!(error, CheckError::LogMismatch { applied: 2 }),
            "{error}"
        );
        let (_, purged, _worker) = wal_with(&[(1, 1), (1, 2), (1, 3)], Some((1, 2)));
        for machine in [applied(&[]), applied(&[(1, 1)]), installed_at(&[(1, 1)])] {
            let error = check(&machine, &purged).unwrap_err();
            assert!(
                matches!(error, CheckError::BehindLog { purged: 2, .. }),
                "{error}"
            );
        }
    }
}

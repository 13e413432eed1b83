//! Whether state and log belong together, and how that is repaired after a crash during the installation of a snapshot.
//!
//! Apply waits for the log's sync, so a state that was applied here is never ahead of the log. A state that was
//! installed is ahead until consensus has purged the log up to it. These are the steps:
//!
//! 1. if the log has another entry in the place of the snapshot's last one, it is truncated there;
//! 2. the new database is put in force, durably;
//! 3. the log is purged up to the snapshot's last entry, and continues after it.
//!
//! A crash between 2 and 3 leaves a log that ends before the state. Its last entries may even be of a later term than
//! the state's last one: a leader of term 7 wrote entry 90 here and nowhere else, and the next leader, of term 8, sent
//! a snapshot that ends in entry 100 of term 5. Going by log ids, openraft would then take the log for newer: so the
//! log is cleared before openraft sees it. The dropped entries are in the snapshot, or were never committed, since the
//! snapshot was. If step 1 is missing, the same holds for entries at and after the snapshot's last one that do not
//! follow from it: all of them go.
//!
//! A mark in the state tells such a crash from a log that somebody copied back: the entry that the state was installed
//! at. Once a later entry was applied, the log had been purged up to the mark: if it ends before the mark now, it was
//! lost.

use holdfast_state::wal::Wal;
use holdfast_state::{LogId, StateMachine};

use super::error::StartError;
use super::log_storage::LogStorage;

/// What is to be done before consensus starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// Nothing.
    Reached,
    /// The log is to be emptied, and to begin after this entry.
    LogBeginsBehind(LogId),
}

/// Compares what the state says with what the log holds.
pub(super) fn of(machine: &StateMachine, log: &Wal) -> Result<Agreement, StartError> {
    let state = State {
        applied: machine.applied(),
        installed: holdfast_state::engine::meta::installed(&*machine.reader().engine())?,
    };
    let purged = log.last_purged().map_or(0, |id| id.index);
    let last = log.last().map_or(0, |id| id.index);
    judge(state, purged, last, |id| holds(log, id))
}

/// Where a state stands.
#[derive(Clone, Copy, Debug, Default)]
pub struct State {
    /// The last entry applied.
    pub applied: Option<LogId>,
    /// The entry that it was installed at, if it ever was.
    pub installed: Option<LogId>,
}

/// Compares a state with a log that is purged up to `purged` and ends at `last`. `holds` says whether it has an entry.
pub fn judge(
    state: State,
    purged: u64,
    last: u64,
    holds: impl FnOnce(LogId) -> Result<bool, StartError>,
) -> Result<Agreement, StartError> {
    let Some(applied) = state.applied else {
        return match purged {
            0 => Ok(Agreement::Reached),
            purged => Err(StartError::BehindLog { applied: 0, purged }),
        };
    };
    if applied.index < purged {
        return Err(StartError::BehindLog {
            applied: applied.index,
            purged,
        });
    }
    let last = last.max(purged);
    let is_ahead = applied.index > last;
    if !is_ahead && (applied.index == purged || holds(applied)?) {
        return Ok(Agreement::Reached);
    }
    if state.installed == Some(applied) {
        return Ok(Agreement::LogBeginsBehind(applied));
    }
    if is_ahead {
        return Err(StartError::AheadOfLog {
            applied: applied.index,
            last,
        });
    }
    Err(StartError::OtherLog {
        applied: applied.index,
    })
}

fn holds(log: &Wal, id: LogId) -> Result<bool, StartError> {
    let entries = log.entries(id.index..id.index + 1, usize::MAX)?;
    Ok(entries.first().is_some_and(|entry| entry.id == id))
}

impl Agreement {
    /// Changes the log as needed, durably. The log's worker must run.
    pub(super) async fn establish(self, log: &Wal) -> Result<(), StartError> {
        let Self::LogBeginsBehind(entry) = self else {
            return Ok(());
        };
        tracing::info!(
            applied_index = entry.index,
            last_index = log.last().map_or(0, |id| id.index),
            "the log does not match the state that was installed last; it is emptied and continues after that state"
        );
        let storage = LogStorage::new(log.clone(), None);
        // After a crash between the two, the next start does both again.
        let truncated = storage.durably(|log, done| log.truncate_after(None, done));
        truncated.await?;
        storage.durably(|log, done| log.purge(entry, done)).await?;
        Ok(())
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
    use holdfast_state::{Entry, Options, Payload, Vote};

    use super::*;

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

    /// A log with these entries, purged up to one of them.
    fn log(ids: &[(u64, u64)], purged: Option<(u64, u64)>) -> (SimFs, Wal, Worker) {
        let disk = SimFs::new(1);
        let (log, mut worker, _) = open(&disk);
        log.save_vote(VOTE, Box::new(|done| done.unwrap()));
        let entries = ids.iter().map(|&(term, index)| entry(term, index));
        log.append(entries.collect(), Box::new(|done| done.unwrap()));
        if let Some((term, index)) = purged {
            log.purge(LogId { term, index }, Box::new(|done| done.unwrap()));
        }
        worker.run_once();
        (disk, log, worker)
    }

    fn open(disk: &SimFs) -> (Wal, Worker, holdfast_state::wal::Recovered) {
        Wal::open(Arc::new(disk.clone()), WalOptions::new(1, 1)).unwrap()
    }

    /// A machine that goes on from a state that was installed at the first of these entries.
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

    /// Checks that the log is emptied and then agrees with the state, also after a crash at any point.
    fn is_cleared_up(machine: &StateMachine, (disk, log, mut worker): (SimFs, Wal, Worker)) {
        let expected = machine.applied().unwrap();
        let agreement = of(machine, &log).unwrap();
        assert_eq!(agreement, Agreement::LogBeginsBehind(expected));
        let mut establishing = Box::pin(agreement.establish(&log));
        while (&mut establishing).now_or_never().is_none() {
            worker.run_once();
            let (crashed, _, _) = open(&disk);
            let found = of(machine, &crashed).unwrap();
            assert!(
                [agreement, Agreement::Reached].contains(&found),
                "{found:?}"
            );
        }
        drop(establishing);
        for log in [log, open(&disk).0] {
            assert_eq!(of(machine, &log).unwrap(), Agreement::Reached);
            assert_eq!(
                (log.last(), log.last_purged()),
                (Some(expected), Some(expected))
            );
            assert_eq!(log.vote(), Some(VOTE));
            assert!(log.range().is_empty());
        }
        let (log, mut worker, _) = open(&disk);
        log.append(
            vec![entry(8, expected.index + 1)],
            Box::new(|done| done.unwrap()),
        );
        worker.run_once();
        assert_eq!(of(machine, &log).unwrap(), Agreement::Reached);
    }

    #[test]
    fn a_log_that_ends_before_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 100)]);
        is_cleared_up(&machine, log(&[(1, 1), (1, 2)], None));
        is_cleared_up(&machine, log(&[(1, 1), (1, 2), (1, 3)], Some((1, 2))));
        is_cleared_up(&machine, log(&[], None));
    }

    #[test]
    fn a_log_that_ends_in_a_later_term_than_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 100)]);
        is_cleared_up(&machine, log(&[(1, 1), (7, 2)], None));
    }

    #[test]
    fn a_log_with_another_entry_at_the_end_of_the_installed_state_is_emptied() {
        let machine = installed_at(&[(5, 3)]);
        for term in [4, 7] {
            is_cleared_up(&machine, log(&[(1, 1), (1, 2), (term, 3)], None));
            let longer = [(1, 1), (1, 2), (term, 3), (term, 4), (term, 5)];
            is_cleared_up(&machine, log(&longer, Some((1, 1))));
        }
    }

    #[test]
    fn a_log_that_contains_the_last_entry_of_the_state_is_kept() {
        for machine in [installed_at(&[(5, 3)]), applied(&[(1, 1), (1, 2), (5, 3)])] {
            for (_, log, _worker) in [
                log(&[(1, 1), (1, 2), (5, 3)], None),
                log(&[(1, 1), (1, 2), (5, 3), (7, 4)], None),
                log(&[(1, 1), (1, 2), (5, 3), (7, 4)], Some((5, 3))),
                log(&[(1, 1), (1, 2), (5, 3)], Some((5, 3))),
            ] {
                assert_eq!(of(&machine, &log).unwrap(), Agreement::Reached);
            }
        }
        let (_, fresh, _worker) = log(&[], None);
        assert_eq!(of(&applied(&[]), &fresh).unwrap(), Agreement::Reached);
    }

    #[test]
    fn a_log_that_was_lost_or_copied_back_is_refused() {
        let (_, short, _worker) = log(&[(1, 1), (1, 2)], None);
        for machine in [
            applied(&[(1, 1), (1, 2), (1, 3)]),
            // What was applied since had to be in the log, behind the installed entry.
            installed_at(&[(5, 100), (5, 101)]),
        ] {
            let refused = of(&machine, &short).unwrap_err();
            assert!(
                matches!(refused, StartError::AheadOfLog { last: 2, .. }),
                "{refused}"
            );
        }
        let (_, other, _worker) = log(&[(1, 1), (2, 2), (2, 3)], None);
        let refused = of(&applied(&[(1, 1), (1, 2)]), &other).unwrap_err();
        assert!(
            matches!(refused, StartError::OtherLog { applied: 2 }),
            "{refused}"
        );
        let (_, purged, _worker) = log(&[(1, 1), (1, 2), (1, 3)], Some((1, 2)));
        for machine in [applied(&[]), applied(&[(1, 1)]), installed_at(&[(1, 1)])] {
            let refused = of(&machine, &purged).unwrap_err();
            assert!(
                matches!(refused, StartError::BehindLog { purged: 2, .. }),
                "{refused}"
            );
        }
    }
}

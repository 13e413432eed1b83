//! Detects a leader whose log diverges from the entries that this member has applied.
//!
//! Applied entries are committed, so every later leader has them. If a leader has a different entry at the same index,
//! one side has lost an acknowledged write. Nothing is accepted from that leader, because this member may have the only
//! copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_proto::peer::AppendRequest;
use holdfast_state::wal::Wal;
use holdfast_state::{LogId, Reader, TermHistory, View};

use crate::apply::Applied;

/// Checks what leaders send. Any caller can claim to be the leader, so a divergence only triggers a handshake with the
/// members at their known addresses.
pub(crate) struct Divergence {
    reader: Reader,
    applied: Arc<Applied>,
    wal: Wal,
    is_reported: AtomicBool,
}

impl Divergence {
    pub(crate) fn new(reader: Reader, applied: Arc<Applied>, wal: Wal) -> Self {
        Self {
            reader,
            applied,
            wal,
            is_reported: AtomicBool::new(false),
        }
    }

    /// Returns whether a leader that is not deposed sent an entry that differs from the locally applied one.
    pub(crate) fn check_append(&self, request: &AppendRequest) -> bool {
        let entries = request.entries.iter().map(|entry| &entry.id);
        let applied = self.applied.index();
        let mut ids = std::iter::once(&request.prev_log_id)
            .chain(entries)
            .flatten()
            .take_while(|id| id.index <= applied)
            .peekable();
        // The common case: all entries are after the applied index.
        if ids.peek().is_none() {
            return false;
        }
        let (term, view) = (request.vote.map_or(0, |vote| vote.term), self.reader.view());
        self.report(
            term >= self.wal.term()
                && ids.any(|id| {
                    diverges(
                        &view,
                        LogId {
                            term: id.term,
                            index: id.index,
                        },
                    )
                }),
        )
    }

    /// Returns whether a snapshot conflicts with the applied entries.
    pub(crate) fn check_snapshot(&self, last: LogId, terms: &TermHistory) -> bool {
        self.report(snapshot_diverges(&self.reader.view(), last, terms))
    }

    fn report(&self, has_diverged: bool) -> bool {
        self.is_reported.fetch_or(has_diverged, Ordering::AcqRel);
        has_diverged
    }

    /// Returns whether a divergence was found since the last call.
    pub(super) fn take_report(&self) -> bool {
        self.is_reported.swap(false, Ordering::AcqRel)
    }
}

/// Returns whether this member has applied a different entry at the index of the leader's entry `id`.
fn diverges(view: &View, id: LogId) -> bool {
    let applied = view.term_at(id.index);
    applied.is_some_and(|term| term != id.term)
}

/// Returns whether a snapshot that ends at `last` and has the term history `terms` conflicts with the applied entries.
fn snapshot_diverges(view: &View, last: LogId, terms: &TermHistory) -> bool {
    match view.applied {
        Some(applied) if applied.index <= last.index => {
            let sent = terms.at(applied.index);
            sent.is_some_and(|term| term != applied.term)
        }
        _ => diverges(view, last),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::{Entry, Options, Payload, StateMachine};

    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index }
    }

    fn applied(ids: &[(u64, u64)]) -> Arc<View> {
        let mut machine =
            StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        for &(term, index) in ids {
            let entry = Entry {
                id: id(term, index),
                payload: Payload::Blank,
            };
            machine.apply(&[entry]).unwrap();
        }
        machine.reader().view()
    }

    #[test]
    fn only_an_applied_entry_with_another_term_diverges() {
        let view = applied(&[(1, 1), (1, 2), (3, 3)]);
        for matching in [id(1, 2), id(3, 3), id(7, 4), id(1, 0)] {
            assert!(!diverges(&view, matching), "{matching:?}");
        }
        for divergent in [id(2, 2), id(4, 3), id(1, 3)] {
            assert!(diverges(&view, divergent), "{divergent:?}");
        }
    }

    #[test]
    fn a_snapshot_with_another_term_history_diverges() {
        let view = applied(&[(1, 1), (1, 2), (3, 3)]);
        let terms = |firsts: &[(u64, u64)]| {
            let firsts = firsts.iter().map(|&(term, index)| id(term, index));
            TermHistory::from_first_entries(firsts.collect()).unwrap()
        };
        assert!(!snapshot_diverges(
            &view,
            id(5, 9),
            &terms(&[(1, 1), (3, 3), (5, 7)])
        ));
        assert!(snapshot_diverges(
            &view,
            id(5, 9),
            &terms(&[(1, 1), (4, 3), (5, 7)])
        ));
        assert!(snapshot_diverges(
            &view,
            id(2, 2),
            &terms(&[(1, 1), (2, 2)])
        ));
        // The term history does not go back far enough to detect a divergence.
        assert!(!snapshot_diverges(&view, id(5, 9), &terms(&[(5, 7)])));
    }
}

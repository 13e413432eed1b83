//! Detects a leader whose log diverges from the entries that this member has applied.
//!
//! Applied entries are committed, so every later leader has them. If a leader has a different entry at the same index,
//! one side has lost an acknowledged write. Nothing is accepted from that leader, because this member may have the only
//! copy.

use holdfast_state::{LogId, TermHistory, View};

/// Returns whether this member has applied a different entry at the index of the leader's entry `id`.
pub(super) fn diverges(view: &View, id: LogId) -> bool {
    let applied = view.term_at(id.index);
    applied.is_some_and(|term| term != id.term)
}

/// Returns whether a snapshot that ends at `last` and has the term history `terms` conflicts with the applied entries.
pub(super) fn snapshot_diverges(view: &View, last: LogId, terms: &TermHistory) -> bool {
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
    use std::sync::Arc;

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

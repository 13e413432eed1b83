//! Whether what a leader sends fits what this member has applied.
//!
//! Every later leader has what is applied here, since it was committed. If a leader has another entry in its place, an
//! acknowledged write was lost, here or there. Nothing is taken from it then: this member may hold the only copy.

use holdfast_state::{LogId, TermHistory, View};

/// Whether an entry of the leader's stands where this member has applied another one.
pub(super) fn contradicts(view: &View, id: LogId) -> bool {
    let applied = view.term_at(id.index);
    applied.is_some_and(|term| term != id.term)
}

/// Whether a leader's state, which ends with the entry `last` and knows where each term began, lacks what is applied here.
pub(super) fn contradicts_state(view: &View, last: LogId, terms: &TermHistory) -> bool {
    match view.applied {
        Some(applied) if applied.index <= last.index => {
            let sent = terms.at(applied.index);
            sent.is_some_and(|term| term != applied.term)
        }
        _ => contradicts(view, last),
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
    fn only_an_applied_entry_with_another_term_is_a_contradiction() {
        let view = applied(&[(1, 1), (1, 2), (3, 3)]);
        for fine in [id(1, 2), id(3, 3), id(7, 4), id(1, 0)] {
            assert!(!contradicts(&view, fine), "{fine:?}");
        }
        for other in [id(2, 2), id(4, 3), id(1, 3)] {
            assert!(contradicts(&view, other), "{other:?}");
        }
    }

    #[test]
    fn a_state_with_another_history_contradicts_the_applied_entries() {
        let view = applied(&[(1, 1), (1, 2), (3, 3)]);
        let terms = |firsts: &[(u64, u64)]| {
            let firsts = firsts.iter().map(|&(term, index)| id(term, index));
            TermHistory::from_first_entries(firsts.collect()).unwrap()
        };
        assert!(!contradicts_state(
            &view,
            id(5, 9),
            &terms(&[(1, 1), (3, 3), (5, 7)])
        ));
        assert!(contradicts_state(
            &view,
            id(5, 9),
            &terms(&[(1, 1), (4, 3), (5, 7)])
        ));
        assert!(contradicts_state(
            &view,
            id(2, 2),
            &terms(&[(1, 1), (2, 2)])
        ));
        // The sent terms do not go back far enough to tell.
        assert!(!contradicts_state(&view, id(5, 9), &terms(&[(5, 7)])));
    }
}

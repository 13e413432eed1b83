//! The first applied entry of each Raft term, used to detect diverged members.
//!
//! A term has one leader, which writes each log index once. So two logs with an entry of the same term at the same
//! index are identical up to there. Members that applied different terms at one index have diverged: one of them lost
//! acknowledged entries.

use crate::types::entry::LogId;

/// The number of terms kept; older ones are dropped.
const MAX_TERMS: usize = 1024;

/// The first applied entry of each term, oldest first. Replicated like the rest of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermHistory {
    first_entries: Vec<LogId>,
}

impl TermHistory {
    /// The term of the last applied entry.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.first_entries.last().map(|last| last.term)
    }

    /// Records the first applied entry of a new term.
    pub(crate) fn begin(&mut self, id: LogId) {
        if self.first_entries.len() >= MAX_TERMS {
            self.first_entries.remove(0);
        }
        self.first_entries.push(id);
    }

    /// Returns the term of the entry at an index, or `None` if it predates the history. Valid only for applied entries:
    /// a later one may belong to a term that is not known yet.
    pub fn at(&self, index: u64) -> Option<u64> {
        let after = self
            .first_entries
            .partition_point(|first| first.index <= index);
        Some(self.first_entries[after.checked_sub(1)?].term)
    }

    /// The first applied entry of each term.
    pub fn first_entries(&self) -> &[LogId] {
        &self.first_entries
    }

    /// Builds a history from stored or received entries. Returns `None` if they are out of order or too many.
    pub fn from_first_entries(first_entries: Vec<LogId>) -> Option<Self> {
        let is_ordered = first_entries
            .windows(2)
            .all(|pair| pair[0].term < pair[1].term && pair[0].index < pair[1].index);
        (is_ordered && first_entries.len() <= MAX_TERMS).then_some(Self { first_entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index }
    }

    #[test]
    fn the_term_of_each_applied_entry_is_known() {
        let mut terms = TermHistory::default();
        assert_eq!(terms.at(7), None);
        for (term, index) in [(2, 5), (4, 7), (9, 9)] {
            terms.begin(id(term, index));
        }
        let found = [4, 5, 6, 7, 8, 9, 10].map(|index| terms.at(index));
        assert_eq!(
            found,
            [None, Some(2), Some(2), Some(4), Some(4), Some(9), Some(9)]
        );
        assert_eq!(
            TermHistory::from_first_entries(terms.first_entries().to_vec()),
            Some(terms)
        );
    }

    #[test]
    fn the_oldest_terms_are_dropped() {
        let mut terms = TermHistory::default();
        for term in 1..=MAX_TERMS as u64 + 1 {
            terms.begin(id(term, term * 10));
        }
        assert_eq!((terms.at(19), terms.at(20)), (None, Some(2)));
        assert_eq!(terms.first_entries().len(), MAX_TERMS);
    }

    #[test]
    fn out_of_order_terms_are_rejected() {
        for first_entries in [[(2, 5), (2, 6)], [(3, 5), (2, 6)], [(2, 5), (3, 5)]] {
            let first_entries = first_entries.map(|(term, index)| id(term, index));
            assert_eq!(
                TermHistory::from_first_entries(first_entries.to_vec()),
                None
            );
        }
    }
}

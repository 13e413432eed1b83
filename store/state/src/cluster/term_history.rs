//! Where each raft term began, as far as it was applied. It shows whether two members have the same past.
//!
//! A term has one leader, and a leader writes each place of the log once. So two logs that hold an entry of the same term
//! at the same index are the same up to there. Members that applied different terms at one index have diverged: one of
//! them lost what it had acknowledged.

use crate::types::entry::LogId;

/// How many terms are remembered; older ones are forgotten.
const KEPT: usize = 1024;

/// The first applied entry of each term, oldest first. Replicated like the rest of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    firsts: Vec<LogId>,
}

impl Terms {
    /// The term of the last applied entry.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.firsts.last().map(|last| last.term)
    }

    /// Notes the first applied entry of a later term.
    pub(crate) fn begin(&mut self, id: LogId) {
        if self.firsts.len() >= KEPT {
            self.firsts.remove(0);
        }
        self.firsts.push(id);
    }

    /// The term of the entry at an index. Ask only for applied entries: a later one may be of a term that is not known
    /// yet. None if the entry is older than what is remembered.
    pub fn at(&self, index: u64) -> Option<u64> {
        let after = self.firsts.partition_point(|first| first.index <= index);
        Some(self.firsts[after.checked_sub(1)?].term)
    }

    /// The first applied entry of each term.
    pub fn firsts(&self) -> &[LogId] {
        &self.firsts
    }

    /// Terms as they were stored or sent. None if entries do not follow each other.
    pub fn from_firsts(firsts: Vec<LogId>) -> Option<Self> {
        let is_ordered = firsts
            .windows(2)
            .all(|pair| pair[0].term < pair[1].term && pair[0].index < pair[1].index);
        (is_ordered && firsts.len() <= KEPT).then_some(Self { firsts })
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
        let mut terms = Terms::default();
        assert_eq!(terms.at(7), None);
        for (term, index) in [(2, 5), (4, 7), (9, 9)] {
            terms.begin(id(term, index));
        }
        let found = [4, 5, 6, 7, 8, 9, 10].map(|index| terms.at(index));
        assert_eq!(
            found,
            [None, Some(2), Some(2), Some(4), Some(4), Some(9), Some(9)]
        );
        assert_eq!(Terms::from_firsts(terms.firsts().to_vec()), Some(terms));
    }

    #[test]
    fn the_oldest_terms_are_forgotten() {
        let mut terms = Terms::default();
        for term in 1..=KEPT as u64 + 1 {
            terms.begin(id(term, term * 10));
        }
        assert_eq!((terms.at(19), terms.at(20)), (None, Some(2)));
        assert_eq!(terms.firsts().len(), KEPT);
    }

    #[test]
    fn terms_that_do_not_follow_each_other_are_refused() {
        for firsts in [[(2, 5), (2, 6)], [(3, 5), (2, 6)], [(2, 5), (3, 5)]] {
            let firsts = firsts.map(|(term, index)| id(term, index));
            assert_eq!(Terms::from_firsts(firsts.to_vec()), None);
        }
    }
}

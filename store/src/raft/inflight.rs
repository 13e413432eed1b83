//! The unanswered requests of a stream, so that openraft does not take one request's answer for a later one's.
//!
//! openraft remembers when it sent each request. An answer that matches up to an entry counts for every request that
//! ends there. A request without entries ends where the one before it did. So an answer from before a pause of this
//! member could seem to prove that it still leads after the pause, and reads would be too old. Such an answer is kept
//! back if it would also count for a later request; that one's own answer follows.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::types::RaftLogId;

/// The requests that were sent and not answered, in their order.
#[derive(Default)]
pub(super) struct OnItsWay {
    /// For each request: the entry before its first one, and its last entry.
    requests: Mutex<VecDeque<(Option<RaftLogId>, Option<RaftLogId>)>>,
}

impl OnItsWay {
    /// A request is being sent.
    pub(super) fn sent(&self, previous: Option<RaftLogId>, last: Option<RaftLogId>) {
        self.requests.lock().push_back((previous, last));
    }

    /// Whether all are answered.
    pub(super) fn is_empty(&self) -> bool {
        self.requests.lock().is_empty()
    }

    /// The oldest request is answered: the logs match up to an entry. Returns whether openraft may hear of that.
    pub(super) fn answered(&self, matched: &Option<RaftLogId>) -> bool {
        let mut requests = self.requests.lock();
        requests.pop_front();
        requests
            .front()
            .is_none_or(|(previous, last)| matched < last && matched <= previous)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_not_mistaken_for_the_answer_to_a_later_request() {
        let id = |index| Some(openraft::LogId::new_term_index(1, index));
        let requests = OnItsWay::default();
        requests.sent(id(0), id(5));
        requests.sent(id(5), id(9));
        assert!(
            requests.answered(&id(5)),
            "the next one has entries of its own"
        );
        requests.sent(id(9), id(9));
        assert!(!requests.answered(&id(9)), "the next one ends there, too");
        assert!(requests.answered(&id(9)));
        requests.sent(id(9), id(9));
        requests.sent(id(9), id(9));
        assert!(!requests.answered(&id(9)));
        assert!(requests.answered(&id(9)));
    }
}

//! Tracks the in-flight appends of a stream, so that openraft does not attribute a response to a later request.
//!
//! openraft records when it sent each request. A response that matches up to an entry acknowledges every request that
//! ends there, and a request without entries ends where the previous one did. So a response from before a process pause
//! could appear to confirm leadership after the pause, which would allow stale reads. A response is therefore
//! suppressed if it would also acknowledge a later request, whose own response follows.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::types::RaftLogId;

/// The requests that await a response, in the order in which they were sent.
#[derive(Default)]
pub(super) struct InflightAppends {
    /// The previous and the last log ID of each request.
    requests: Mutex<VecDeque<(Option<RaftLogId>, Option<RaftLogId>)>>,
}

impl InflightAppends {
    /// Records that a request is being sent.
    pub(super) fn sent(&self, prev_log_id: Option<RaftLogId>, last: Option<RaftLogId>) {
        self.requests.lock().push_back((prev_log_id, last));
    }

    /// Returns whether all requests have been acknowledged.
    pub(super) fn is_empty(&self) -> bool {
        self.requests.lock().is_empty()
    }

    /// Completes the oldest request, whose response matched up to `matched`. Returns whether the response may be passed
    /// to openraft.
    pub(super) fn acknowledge(&self, matched: &Option<RaftLogId>) -> bool {
        let mut requests = self.requests.lock();
        requests.pop_front();
        requests
            .front()
            .is_none_or(|(prev_log_id, last)| matched < last && matched <= prev_log_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_not_attributed_to_a_later_request() {
        let id = |index| Some(openraft::LogId::new_term_index(1, index));
        let requests = InflightAppends::default();
        requests.sent(id(0), id(5));
        requests.sent(id(5), id(9));
        assert!(
            requests.acknowledge(&id(5)),
            "the next one has entries of its own"
        );
        requests.sent(id(9), id(9));
        assert!(
            !requests.acknowledge(&id(9)),
            "the next one ends there, too"
        );
        assert!(requests.acknowledge(&id(9)));
        requests.sent(id(9), id(9));
        requests.sent(id(9), id(9));
        assert!(!requests.acknowledge(&id(9)));
        assert!(requests.acknowledge(&id(9)));
    }
}

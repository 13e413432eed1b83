//! Verifies that every event is delivered exactly once and in order.
//!
//! Each put creates its own revision. If a watcher's revisions strictly increase, no event was duplicated or reordered.
//! If it also received as many events as there were puts to its keys, none was lost.

use std::collections::HashMap;

use anyhow::{Result, ensure};

/// Tracks the last revision of each watcher on a stream.
#[derive(Default)]
pub(super) struct OrderCheck {
    /// The watcher and revision of the last event. Cached, because consecutive events mostly go to the same watcher.
    watcher: u64,
    last: u64,
    others: HashMap<u64, u64>,
}

impl OrderCheck {
    /// Records an event. Fails unless it is newer than the watcher's previous event.
    pub(super) fn record(&mut self, watcher: u64, revision: u64) -> Result<()> {
        if watcher != self.watcher {
            self.others.insert(self.watcher, self.last);
            self.watcher = watcher;
            self.last = self.others.get(&watcher).copied().unwrap_or(0);
        }
        ensure!(
            revision > self.last,
            "EVENTS OUT OF ORDER: a watcher got revision {revision} after {}",
            self.last
        );
        self.last = revision;
        Ok(())
    }
}

/// Fails unless each stream received exactly the expected number of events.
pub(super) fn check(actual: &[u64], expected: &[u64]) -> Result<()> {
    let pairs = || actual.iter().zip(expected);
    let missing: u64 = pairs()
        .map(|(actual, expected)| expected.saturating_sub(*actual))
        .sum();
    let all: u64 = expected.iter().sum();
    ensure!(
        missing == 0,
        "EVENTS LOST: {missing} of {all} never arrived"
    );
    let surplus: u64 = pairs()
        .map(|(actual, expected)| actual.saturating_sub(*expected))
        .sum();
    ensure!(
        surplus == 0,
        "TOO MANY EVENTS: {surplus} more arrived than the {all} expected"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{OrderCheck, check};

    #[test]
    fn duplicate_and_reordered_events_are_detected_per_watcher() {
        let mut order = OrderCheck::default();
        for (watcher, revision) in [(0, 5), (1, 5), (0, 6), (1, 7), (1, 8)] {
            order.record(watcher, revision).unwrap();
        }
        assert!(order.record(0, 6).is_err());
        let error = order.record(1, 7).unwrap_err().to_string();
        assert!(error.contains("revision 7 after 8"), "{error}");
    }

    #[test]
    fn a_surplus_on_one_stream_does_not_hide_a_loss_on_another() {
        let result = |actual: [u64; 3]| {
            let checked = check(&actual, &[10, 10, 5]);
            checked.map_err(|error| error.to_string())
        };
        assert_eq!(result([10, 10, 5]), Ok(()));
        let lost = "EVENTS LOST: 1 of 25 never arrived";
        assert_eq!(result([9, 11, 5]).unwrap_err(), lost);
        assert!(result([10, 10, 7]).unwrap_err().contains("2 more arrived"));
    }
}

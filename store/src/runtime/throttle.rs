//! Limits a rate without reading a clock: it pauses in proportion to the work that was done.

use std::time::Duration;

/// Says how long to pause, so that at most `rate` bytes are processed per second.
pub(crate) struct Pace {
    rate: u64,
    done: u64,
}

/// Shorter pauses are not worth their cost.
const STEP: Duration = Duration::from_millis(20);

impl Pace {
    /// Allows `rate` bytes per second.
    pub(crate) fn new(rate: u64) -> Self {
        Self { rate, done: 0 }
    }

    /// Counts `bytes` more. Returns the pause that is due, if any.
    pub(crate) fn pause(&mut self, bytes: u64) -> Option<Duration> {
        self.done += bytes;
        let due = Duration::from_micros(self.done.saturating_mul(1_000_000) / self.rate.max(1));
        (due >= STEP).then(|| {
            self.done = 0;
            due
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_of_all_pauses_matches_the_rate() {
        let mut pace = Pace::new(1 << 20);
        let paused: Duration = (0..100).filter_map(|_| pace.pause(10 << 10)).sum();
        assert!(paused > Duration::from_millis(900) && paused < Duration::from_millis(1_000));
    }
}

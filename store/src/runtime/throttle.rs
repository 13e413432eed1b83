//! A rate limiter that reads no clock: it delays in proportion to the work done.

use std::time::Duration;

/// Computes the delays that limit processing to `rate` bytes per second.
pub(crate) struct Throttle {
    rate: u64,
    done: u64,
}

/// Shorter delays are not worth their overhead.
const MIN_DELAY: Duration = Duration::from_millis(20);

impl Throttle {
    /// Allows `rate` bytes per second.
    pub(crate) fn new(rate: u64) -> Self {
        Self { rate, done: 0 }
    }

    /// Accounts for `bytes`. Returns the delay that is due, if any.
    pub(crate) fn delay(&mut self, bytes: u64) -> Option<Duration> {
        self.done += bytes;
        let due = Duration::from_micros(self.done.saturating_mul(1_000_000) / self.rate.max(1));
        (due >= MIN_DELAY).then(|| {
            self.done = 0;
            due
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_delay_matches_the_rate() {
        let mut throttle = Throttle::new(1 << 20);
        let total: Duration = (0..100).filter_map(|_| throttle.delay(10 << 10)).sum();
        assert!(total > Duration::from_millis(900) && total < Duration::from_millis(1_000));
    }
}

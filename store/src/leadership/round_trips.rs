//! How long a silence is long for a link.

use std::time::Duration;

/// After this time, a slow response counts a third as much.
const PEAK_MEMORY: Duration = Duration::from_secs(60);

/// The recent response times of one peer.
#[derive(Clone, Copy, Default)]
pub(super) struct RoundTrips {
    mean: Duration,
    peak: Duration,
    peak_at: Duration,
}

impl RoundTrips {
    pub(super) fn record(&mut self, took: Duration, now: Duration) {
        self.mean = (self.mean * 3 + took) / 4;
        if took >= self.peak(now) {
            (self.peak, self.peak_at) = (took, now);
        }
    }

    fn peak(&self, now: Duration) -> Duration {
        let age = now.saturating_sub(self.peak_at);
        self.peak
            .mul_f64((-age.div_duration_f64(PEAK_MEMORY)).exp())
    }

    /// Returns how long to wait for a response. Only a link that is always slow gets more than the election timeout.
    pub(super) fn response_timeout(&self, election_timeout: Duration, now: Duration) -> Duration {
        (self.peak(now) * 3).clamp(election_timeout / 5, election_timeout.max(self.mean * 4))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout_ms(samples_ms: &[u64], after_secs: u64) -> u128 {
        let mut link = RoundTrips::default();
        for &sample in samples_ms {
            link.record(Duration::from_millis(sample), Duration::ZERO);
        }
        link.response_timeout(Duration::from_secs(1), Duration::from_secs(after_secs))
            .as_millis()
    }

    #[test]
    fn the_timeout_follows_the_link_and_forgets_a_slow_response() {
        assert_eq!(timeout_ms(&[], 0), 200);
        assert_eq!(timeout_ms(&[1, 20, 1], 0), 200);
        assert_eq!(timeout_ms(&[1, 250, 1], 0), 750);
        assert_eq!(timeout_ms(&[1, 250, 1], 120), 200);
        assert_eq!(timeout_ms(&[1, 1_400, 1, 1], 0), 1_000);
        assert_eq!(timeout_ms(&[2_000; 20], 0), 6_000);
    }
}

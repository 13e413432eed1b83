//! Latency recording, and the percentiles that reports show.

use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

/// Bounds the error of a recorded value to 1 %.
const SIGNIFICANT_DIGITS: u8 = 2;

/// An HDR histogram of nanoseconds that workers can share.
pub(crate) struct Histogram(Mutex<hdrhistogram::Histogram<u64>>);

impl Histogram {
    pub(crate) fn new() -> Histogram {
        // Covers the whole range up front, so that recording never allocates.
        let histogram = hdrhistogram::Histogram::new_with_max(u64::MAX, SIGNIFICANT_DIGITS);
        Histogram(Mutex::new(histogram.expect("the bounds are valid")))
    }

    fn lock(&self) -> MutexGuard<'_, hdrhistogram::Histogram<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record(&self, nanoseconds: u64) {
        self.lock().saturating_record(nanoseconds);
    }

    pub(crate) fn merge(&self, other: &Histogram) {
        *self.lock() += &*other.lock();
    }

    pub(crate) fn count(&self) -> u64 {
        self.lock().len()
    }

    /// Returns the summary, which is all zero if nothing was recorded.
    pub(crate) fn latency(&self) -> Latency {
        let histogram = self.lock();
        let quantile = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
        Latency {
            mean_us: histogram.mean() / 1e3,
            p50_us: quantile(0.5),
            p90_us: quantile(0.9),
            p99_us: quantile(0.99),
            p999_us: quantile(0.999),
            max_us: histogram.max() as f64 / 1e3,
        }
    }
}

/// A latency summary, in microseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Latency {
    pub(crate) mean_us: f64,
    pub(crate) p50_us: f64,
    pub(crate) p90_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) max_us: f64,
}

#[cfg(test)]
mod tests {
    use super::Histogram;

    #[test]
    fn merged_histograms_report_percentiles_in_microseconds() {
        let (all, part) = (Histogram::new(), Histogram::new());
        assert_eq!(all.latency().p99_us, 0.0);
        (1..=500).for_each(|micros| all.record(micros * 1000));
        (501..=1000).for_each(|micros| part.record(micros * 1000));
        all.merge(&part);
        assert_eq!(all.count(), 1000);
        let latency = all.latency();
        for (found, expected) in [
            (latency.p50_us, 500.0),
            (latency.p99_us, 990.0),
            (latency.max_us, 1000.0),
        ] {
            assert!((found - expected).abs() <= expected / 100.0, "{found}");
        }
    }
}

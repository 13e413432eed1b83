//! Sends arbitrary unary requests, at a fixed rate or as fast as possible, and records latency per time interval.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use crate::latency::{Histogram, Latency};
use crate::load::drive::{self, ConnectionSpec, RunControl, Schedule, WorkerId};
use crate::load::pacer::Pacer;
use crate::load::unary::nanoseconds;
use crate::wire::{Channel, Endpoint, Method, ResponseSummary};

/// The parameters of a timed load.
#[derive(Clone)]
pub(crate) struct TimedLoad {
    pub(crate) endpoint: Endpoint,
    pub(crate) connections: usize,
    /// Concurrent requests per connection.
    pub(crate) in_flight: usize,
    /// Operations per second, or `None` for no limit.
    pub(crate) rate: Option<f64>,
    pub(crate) duration: Duration,
    /// The length of each reporting interval.
    pub(crate) interval: Duration,
    /// The gRPC method path.
    pub(crate) path: &'static str,
}

/// Statistics of the operations that were scheduled in one interval.
#[derive(Clone, Debug)]
pub(crate) struct Interval {
    /// Start of the interval, relative to the start of the load.
    pub(crate) at_seconds: f64,
    pub(crate) operations: u64,
    pub(crate) latency: Latency,
}

/// Per-interval and overall results of a timed load.
#[derive(Clone, Debug)]
pub(crate) struct TimeSeries {
    /// In chronological order.
    pub(crate) intervals: Vec<Interval>,
    /// Latency of all operations.
    pub(crate) latency: Latency,
    /// Overall throughput.
    pub(crate) per_second: f64,
}

/// Builds the request for an operation, given its sequence number.
pub(crate) type RequestFactory = Box<dyn FnMut(u64, &mut SmallRng) -> Bytes + Send>;

/// Runs a timed load. Calls `on_tick` periodically on the calling thread, with the elapsed time.
pub(crate) fn run(
    timed: &TimedLoad,
    factory: impl Fn() -> RequestFactory + Sync,
    check: fn(&ResponseSummary) -> Result<()>,
    mut on_tick: impl FnMut(Duration) -> Result<()>,
) -> Result<TimeSeries> {
    let count = timed
        .duration
        .div_duration_f64(timed.interval)
        .ceil()
        .max(1.0);
    #[allow(clippy::cast_possible_truncation, reason = "a run has few intervals")]
    let histograms: Arc<Vec<Histogram>> =
        Arc::new((0..count as usize).map(|_| Histogram::new()).collect());
    let pacer = Arc::new(Pacer::new(timed.rate));
    let workers = std::iter::repeat_n(timed.in_flight, timed.connections);
    let connection_specs = ConnectionSpec::round_robin(&[timed.endpoint], workers);
    let method = Method::new(timed.endpoint, timed.path)?;
    let interval = timed.interval;
    let worker = |id: WorkerId, mut channel: Channel, control: RunControl| {
        let (histograms, pacer, method) = (histograms.clone(), pacer.clone(), method.clone());
        let (mut factory, mut random) = (factory(), SmallRng::seed_from_u64(id.worker as u64));
        async move {
            let schedule = control.schedule().await?;
            while let Some(slot) = pacer.next_slot(&control, schedule).await {
                check(
                    &channel
                        .call(&method, factory(slot.number, &mut random))
                        .await?,
                )?;
                let index = slot.due.duration_since(schedule.start);
                let index = index.div_duration_f64(interval);
                #[allow(clippy::cast_possible_truncation, reason = "a run has few intervals")]
                #[allow(clippy::cast_sign_loss, reason = "a duration is not negative")]
                if let Some(histogram) = histograms.get(index as usize) {
                    histogram.record(nanoseconds(slot.begin.elapsed()));
                }
            }
            Ok(())
        }
    };
    drive::drive(&connection_specs, 1, worker, |control| {
        let start = Instant::now();
        let stop = start + timed.duration;
        control.begin(Schedule { start, stop });
        while Instant::now() < stop {
            on_tick(start.elapsed())?;
            let next_tick = Instant::now() + Duration::from_millis(100);
            control.sleep_until(next_tick.min(stop))?;
        }
        Ok(())
    })?;
    let all = Histogram::new();
    let intervals = histograms.iter().enumerate().map(|(index, histogram)| {
        all.merge(histogram);
        Interval {
            at_seconds: index as f64 * timed.interval.as_secs_f64(),
            operations: histogram.count(),
            latency: histogram.latency(),
        }
    });
    let intervals: Vec<_> = intervals.collect();
    ensure!(all.count() > 0, "no operation completed");
    Ok(TimeSeries {
        intervals,
        latency: all.latency(),
        per_second: all.count() as f64 / timed.duration.as_secs_f64(),
    })
}

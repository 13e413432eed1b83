//! Operations of any kind at a fixed rate, or as fast as they go, with their latencies by stretch of time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde::Serialize;

use crate::latency::{Histogram, Latency};
use crate::load::drive::{self, Link, Place, Schedule, Signals};
use crate::load::pace::Pace;
use crate::load::unary::nanoseconds;
use crate::wire::{Answer, Channel, Endpoint, Method};

/// What to do and how often.
#[derive(Clone)]
pub(crate) struct Flow {
    /// Client port.
    pub(crate) endpoint: Endpoint,
    /// Connections.
    pub(crate) connections: usize,
    /// Operations at once on each.
    pub(crate) in_flight: usize,
    /// Operations a second; `None` for as many as possible.
    pub(crate) rate: Option<f64>,
    /// How long.
    pub(crate) duration: Duration,
    /// Length of a stretch.
    pub(crate) stretch: Duration,
    /// gRPC path.
    pub(crate) path: &'static str,
}

/// The operations that were due within a stretch.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Stretch {
    /// Seconds from the start of the flow to the start of the stretch.
    pub(crate) at_seconds: f64,
    /// How many.
    pub(crate) operations: u64,
    /// Their latency.
    pub(crate) latency: Latency,
}

/// All stretches, and all operations together.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Flowed {
    /// In their order.
    pub(crate) stretches: Vec<Stretch>,
    /// Latency of all operations.
    pub(crate) latency: Latency,
    /// Operations a second.
    pub(crate) per_second: f64,
}

/// Makes the request of one operation, by its number.
pub(crate) type Make = Box<dyn FnMut(u64, &mut SmallRng) -> Bytes + Send>;

/// Runs a flow; `beside` is called again and again on this thread, with the time since the start.
pub(crate) fn run(
    flow: &Flow,
    make: impl Fn() -> Make + Sync,
    check: fn(&Answer) -> Result<()>,
    mut beside: impl FnMut(Duration) -> Result<()>,
) -> Result<Flowed> {
    let count = flow.duration.div_duration_f64(flow.stretch).ceil().max(1.0);
    #[allow(clippy::cast_possible_truncation, reason = "a run has few stretches")]
    let histograms: Arc<Vec<Histogram>> =
        Arc::new((0..count as usize).map(|_| Histogram::new()).collect());
    let pace = Arc::new(Pace::new(flow.rate));
    let workers = std::iter::repeat_n(flow.in_flight, flow.connections);
    let links = Link::in_turn(&[flow.endpoint], workers);
    let method = Method::new(flow.endpoint, flow.path)?;
    let stretch = flow.stretch;
    let worker = |place: Place, mut channel: Channel, signals: Signals| {
        let (histograms, pace, method) = (histograms.clone(), pace.clone(), method.clone());
        let (mut make, mut random) = (make(), SmallRng::seed_from_u64(place.worker as u64));
        async move {
            let schedule = signals.schedule().await?;
            while let Some(turn) = pace.turn(&signals, schedule).await {
                check(
                    &channel
                        .call(&method, make(turn.number, &mut random))
                        .await?,
                )?;
                let place = turn.due.duration_since(schedule.start);
                let place = place.div_duration_f64(stretch);
                #[allow(clippy::cast_possible_truncation, reason = "a run has few stretches")]
                #[allow(clippy::cast_sign_loss, reason = "a duration is not negative")]
                if let Some(histogram) = histograms.get(place as usize) {
                    histogram.record(nanoseconds(turn.begin.elapsed()));
                }
            }
            Ok(())
        }
    };
    drive::drive(&links, 1, worker, |signals| {
        let start = Instant::now();
        let stop = start + flow.duration;
        signals.begin(Schedule { start, stop });
        while Instant::now() < stop {
            beside(start.elapsed())?;
            let pause = Instant::now() + Duration::from_millis(100);
            signals.sleep_until(pause.min(stop))?;
        }
        Ok(())
    })?;
    let all = Histogram::new();
    let stretches = histograms.iter().enumerate().map(|(place, histogram)| {
        all.merge(histogram);
        Stretch {
            at_seconds: place as f64 * flow.stretch.as_secs_f64(),
            operations: histogram.count(),
            latency: histogram.latency(),
        }
    });
    let stretches: Vec<_> = stretches.collect();
    ensure!(all.count() > 0, "no operation ended");
    Ok(Flowed {
        stretches,
        latency: all.latency(),
        per_second: all.count() as f64 / flow.duration.as_secs_f64(),
    })
}
